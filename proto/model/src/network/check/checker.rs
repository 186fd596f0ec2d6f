//! Collects the errors of one validation, and checks the names and ids that all items have.

use crate::network::error::{Item, NetworkError};
use crate::options::Dictionary;
use hashbrown::HashSet;
use leasehold_proto::types::{FrontendId, did_you_mean};
use leasehold_proto::v1;
use std::collections::BTreeSet;

/// The number of errors that may suggest a similar name.
const SUGGESTIONS_MAX: usize = 100;

pub(super) struct Checker {
    pub(super) errors: Vec<NetworkError>,
    pub(super) dictionary: Dictionary,
    /// The names of all classes.
    pub(super) classes: BTreeSet<String>,
}

impl Checker {
    pub(super) fn new(wire: &v1::Network) -> Self {
        let classes = wire
            .classes
            .iter()
            .map(|class| class.name.clone())
            .collect();
        Self {
            errors: Vec::new(),
            dictionary: Dictionary::default(),
            classes,
        }
    }

    pub(super) fn fail(&mut self, item: Item, field: &'static str, message: impl Into<String>) {
        self.errors.push(NetworkError {
            item,
            field,
            option: None,
            message: message.into(),
        });
    }

    /// Reports a name that does not exist.
    pub(super) fn unknown<'k>(
        &mut self,
        item: Item,
        field: &'static str,
        (what, name): (&str, &str),
        known: impl IntoIterator<Item = &'k str>,
    ) {
        // Suggestions are expensive, so only the first errors get one.
        let suggestion = if self.errors.len() < SUGGESTIONS_MAX {
            did_you_mean(name, known)
        } else {
            String::new()
        };
        self.fail(item, field, format!("unknown {what} `{name}`{suggestion}"));
    }

    /// Reports an error in the item's option at `index`.
    pub(super) fn fail_option(&mut self, item: Item, index: usize, message: String) {
        self.errors.push(NetworkError {
            item,
            field: "options",
            option: Some(index),
            message,
        });
    }
}

pub(super) fn check_name<'w>(
    c: &mut Checker,
    item: Item,
    name: &'w str,
    seen: &mut HashSet<&'w str>,
) {
    if FrontendId::new(name).is_err() {
        c.fail(
            item,
            "name",
            leasehold_proto::types::InvalidName(name.to_owned()).to_string(),
        );
    }

    if !seen.insert(name) {
        c.fail(
            item,
            "name",
            format!("`{name}` is used twice; names must be unique"),
        );
    }
}

/// An item's id or, if it has none yet, its one-based position in the file.
pub(super) fn id_or_position(id: u32, index: usize) -> u32 {
    if id != 0 {
        id
    } else {
        u32::try_from(index + 1).unwrap_or(u32::MAX)
    }
}
