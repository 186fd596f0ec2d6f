//! Finds the edits that applying a file would undo.
//!
//! An edit is a version that was made from the store's copy of the network, as by the console. It is protected until an
//! operator's own file replaces it. A file that is fetched meanwhile gets a comment, which shows that its author has
//! seen the edit and may change it.

use std::collections::BTreeMap;

use jiff::Timestamp;
use leasehold_common::exit::Failure;
use leasehold_common::output::sanitize;
use leasehold_config::parser::is_json;
use leasehold_config::{Difference, compare};
use leasehold_model::network::Network;
use leasehold_proto::v1::{self, VersionOrigin};

use super::versions::{fetch_version, require_valid};
use crate::{AdminError, StoreAccess};

const COMMENT_START: &str = "# Includes the edits up to network version ";
/// Maximum number of changes that are named.
const NAMED_MAX: usize = 20;

/// A version that is an edit of the one before it.
struct Edit {
    version: u64,
    previous: u64,
    about: v1::VersionNote,
}

impl Edit {
    /// The time keeps the comment from matching a version of another cluster.
    fn comment(&self) -> String {
        let secs = i64::try_from(self.about.at_unix_ms / 1000).unwrap_or_default();
        let time = Timestamp::from_second(secs).unwrap_or_default();
        format!("{COMMENT_START}{} ({time}).", self.version)
    }

    fn describe(&self, difference: &Difference) -> String {
        let author = match self.about.by.as_str() {
            "" => String::new(),
            name => format!(" by {}", sanitize(name)),
        };
        format!("version {}{author}: {}", self.version, difference.text)
    }
}

/// The protected edits, oldest first.
#[derive(Default)]
pub struct Edits(Vec<Edit>);

impl Edits {
    /// Lists the edits that a version with this origin must not undo.
    pub async fn fetch(
        access: &StoreAccess,
        origin: VersionOrigin,
        stale: bool,
    ) -> Result<Self, AdminError> {
        let request = v1::ListNetworkVersionsRequest { stale };
        let answer = access
            .call(async |mut store| store.list_network_versions(request).await)
            .await?;

        let mut edits = Vec::new();
        for pair in answer.versions.windows(2) {
            let about = pair[1].about.clone().unwrap_or_default();
            match about.origin() {
                VersionOrigin::Unspecified => {}
                VersionOrigin::File => edits.clear(),
                VersionOrigin::Json if origin == VersionOrigin::Json => edits.clear(),
                VersionOrigin::Edit | VersionOrigin::Json => edits.push(Edit {
                    version: pair[1].version,
                    previous: pair[0].version,
                    about,
                }),
            }
        }
        Ok(Self(edits))
    }

    /// Adds the comment for the last edit to the text of a main file, in place of an earlier one.
    #[must_use]
    pub fn mark(&self, text: String) -> String {
        let Some(last) = self.0.last().filter(|_| !is_json(&text)) else {
            return text;
        };

        let lines = text.split_inclusive('\n');
        let rest: String = lines
            .filter(|line| !line.starts_with(COMMENT_START))
            .collect();
        format!("{}\n{rest}", last.comment())
    }

    pub(super) fn last_version(&self) -> Option<u64> {
        self.0.last().map(|edit| edit.version)
    }

    /// The edit whose comment is in the text of a main file.
    pub(super) fn marked_in(&self, text: &str) -> Option<u64> {
        let mut newest_first = self.0.iter().rev();
        newest_first
            .find(|edit| text.contains(&edit.comment()))
            .map(|edit| edit.version)
    }

    /// Forgets the edits up to a version that the author has seen.
    pub(super) fn forget_until(&mut self, version: u64) {
        self.0.retain(|edit| edit.version > version);
    }

    /// Describes the parts of the edits that `changes` to the `active` network would overwrite.
    pub(super) async fn undone_by(
        &self,
        access: &StoreAccess,
        active: &Network,
        changes: &[Difference],
    ) -> Result<Vec<String>, Failure> {
        let Some(first) = self.0.first() else {
            return Ok(Vec::new());
        };

        // Edits that cancel each other out have left nothing to protect.
        let unedited = fetch_network(access, first.previous).await?;
        let at_risk = overlapping(compare(&unedited, active), changes);
        if at_risk.is_empty() {
            return Ok(Vec::new());
        }

        let mut undone = Vec::new();
        for edit in &self.0 {
            let before = fetch_network(access, edit.previous).await?;
            let after = fetch_network(access, edit.version).await?;
            let own = overlapping(compare(&before, &after), &at_risk);
            undone.extend(own.iter().map(|difference| edit.describe(difference)));

            if undone.len() > NAMED_MAX {
                undone.truncate(NAMED_MAX);
                undone.push("and more".to_owned());
                break;
            }
        }
        Ok(undone)
    }
}

async fn fetch_network(access: &StoreAccess, version: u64) -> Result<Network, Failure> {
    let stored = fetch_version(access, version, false).await?;
    require_valid(Network::from_wire(&stored))
}

/// Keeps the differences that overlap one of `others`.
fn overlapping(mut differences: Vec<Difference>, others: &[Difference]) -> Vec<Difference> {
    let mut by_item: BTreeMap<_, Vec<&Difference>> = BTreeMap::new();
    for other in others {
        by_item.entry(other.item()).or_default().push(other);
    }

    differences.retain(|difference| {
        let mut of_item = by_item.get(&difference.item()).into_iter().flatten();
        of_item.any(|other| other.overlaps(difference))
    });
    differences
}
