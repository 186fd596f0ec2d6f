//! Says who will have access after a restore. The store nodes see to that themselves, from the copies that they keep
//! outside their data directories.

use leasehold_store_core::recovery::{Options, Survey};

use crate::datetime;

/// Whether those copies may have been reverted along with the data.
pub(super) fn revokes_tokens(survey: &Survey, options: &Options) -> bool {
    let has_lost_entries = survey
        .nodes
        .iter()
        .any(|node| !node.status.data_loss.is_empty() || !node.info.election_blocked.is_empty());
    has_lost_entries || survey.is_reverted(options) && !survey.is_split()
}

pub(super) fn describe(survey: &Survey, options: &Options) -> String {
    let nodes = survey.nodes.iter().map(|node| &node.info);
    let newest = nodes.max_by_key(|node| node.credentials_saved_unix_ms);
    match newest.filter(|node| node.credentials_saved_unix_ms > 0) {
        Some(node) if !revokes_tokens(survey, options) => format!(
            "Access stays as {} knows it, last changed at {}: revocations hold, and API tokens keep working. Repeat any \
             later revocation. Join tokens and console sessions end.",
            node.name,
            datetime::text(node.credentials_saved_unix_ms)
        ),
        _ => "No node is known to have the latest revocations. All API tokens and join tokens must therefore be created \
              again. Certificates that were revoked after the data was saved MAY WORK AGAIN: check `leasehold access` \
              and revoke them."
            .to_owned(),
    }
}
