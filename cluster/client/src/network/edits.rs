//! Finds the edits that applying a file would undo.
//!
//! An edit is a version that was made from the store's copy of the network, as by the console. It is protected until an
//! operator's own file replaces it. A copy of a known version must not undo any later one.

use std::collections::BTreeMap;

use leasehold_common::exit::Failure;
use leasehold_common::output::sanitize;
use leasehold_config::{Difference, compare};
use leasehold_model::network::Network;
use leasehold_proto::v1::{self, VersionOrigin};

use super::versions::{fetch_version, require_valid};
use crate::StoreAccess;

/// Maximum number of changes that are named.
const NAMED_MAX: usize = 20;

/// The change from one retained version to the next.
struct Edit {
    version: u64,
    previous: u64,
    about: v1::VersionNote,
}

impl Edit {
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
pub(super) struct Edits(Vec<Edit>);

impl Edits {
    /// Counts every version as an edit.
    pub(super) fn all(versions: &[v1::NetworkVersionInfo]) -> Self {
        let edit = |pair: &[v1::NetworkVersionInfo]| Edit {
            version: pair[1].version,
            previous: pair[0].version,
            about: pair[1].about.clone().unwrap_or_default(),
        };
        Self(versions.windows(2).map(edit).collect())
    }

    /// The edits that a file with this origin must not undo.
    pub(super) fn since_last_file(
        versions: &[v1::NetworkVersionInfo],
        origin: VersionOrigin,
    ) -> Self {
        let mut edits = Vec::new();
        for edit in Self::all(versions).0 {
            match edit.about.origin() {
                VersionOrigin::Unspecified => {}
                VersionOrigin::File => edits.clear(),
                VersionOrigin::Json if origin == VersionOrigin::Json => edits.clear(),
                VersionOrigin::Edit | VersionOrigin::Json => edits.push(edit),
            }
        }
        Self(edits)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Forgets the edits up to a version that the author has seen.
    pub(super) fn forget_until(&mut self, version: u64) {
        self.0.retain(|edit| edit.version > version);
    }

    /// Describes the parts of the edits that replacing the `active` network with `new` would overwrite.
    pub(super) async fn undone_by(
        &self,
        access: &StoreAccess,
        active: &Network,
        new: &Network,
    ) -> Result<Vec<String>, Failure> {
        let Some(first) = self.0.first() else {
            return Ok(Vec::new());
        };

        // Edits that cancel each other out have left nothing to protect.
        let unedited = fetch_network(access, first.previous).await?;
        let at_risk = overlapping(compare(&unedited, active), &compare(active, new));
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
