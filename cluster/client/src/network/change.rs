//! The outcome of a network change, and its effects on leases.

use leasehold_proto::v1;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The outcome of a change to the network, or of its dry run.
#[derive(JsonSchema, Serialize)]
pub struct NetworkChange {
    /// Whether the configuration or its source text changes.
    pub changed: bool,
    pub dry_run: bool,
    /// The version that is active, or would be.
    pub version: u64,
    /// The version that it replaces, or 0.
    pub based_on: u64,
    /// One sentence per change. Null for the first network.
    pub differences: Option<Vec<String>>,
    /// What clients will notice.
    pub effects: Vec<String>,
    pub warnings: Vec<String>,
    /// Whether clients would lose their leases or their server. The HTTP API then requires `allow_lease_loss`.
    pub disruptive: bool,
    /// The edits from the console or the API that this file would undo. It is refused if there are any.
    pub undone: Vec<String>,
    /// The differences that `only` leaves out.
    pub left_out: Vec<String>,
    /// The edited source, in a dry run for a link or for options.
    pub files: Option<Vec<NetworkFile>>,
}

#[derive(Deserialize, JsonSchema, Serialize)]
#[serde(deny_unknown_fields)]
pub struct NetworkFile {
    /// Relative to the main file's directory.
    pub name: String,
    pub text: String,
}

impl NetworkFile {
    pub fn list(files: Vec<v1::SourceFile>) -> Vec<Self> {
        files
            .into_iter()
            .map(|v1::SourceFile { name, text }| Self { name, text })
            .collect()
    }
}

/// Describes the effects on clients that the store has found, one per line.
pub(super) fn effects(answer: &v1::ApplyNetworkAnswer) -> Vec<String> {
    let mut lines = Vec::from_iter(answer.changes.iter().map(pool_effect));
    lines.extend_from_slice(&answer.renumbered);
    lines.extend_from_slice(&answer.displaced);
    lines
}

fn pool_effect(change: &v1::PoolChange) -> String {
    let run_out = format!(
        "{} will expire because they match no pool on their link (clients get new leases on \
         renewal, if available)",
        change.run_out
    );
    let other_server = format!(
        "{} will move to another logical server, which some clients will find only when they rebind",
        change.other_server
    );
    let by_class = format!(
        "up to {} will be withdrawn on renewal, where the client is not in the pool's classes and \
         another pool can serve it",
        change.by_class
    );
    let reserved = format!(
        "{} overlap new host reservations (clients that do not match the reservation get new leases \
         on renewal)",
        change.reserved
    );

    let parts = [
        (change.run_out, run_out),
        (change.other_server, other_server),
        (change.by_class, by_class),
        (change.reserved, reserved),
    ];
    let mut texts = Vec::new();
    for (count, text) in parts {
        if count > 0 {
            texts.push(text);
        }
    }
    format!(
        "pool {}: of {} leases, {}",
        change.pool,
        change.leases,
        texts.join("; ")
    )
}
