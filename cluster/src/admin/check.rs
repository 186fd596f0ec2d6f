//! `leasehold admin status --check`: lists problems that need attention.

use super::view::{JsonRecord, StatusView};
use super::{AdminCommand, render};
use crate::exit::{ExitKind, Failure};
use crate::output;

/// Returns a success message, or prints the findings and fails.
pub(super) fn report(command: &AdminCommand, status: &StatusView) -> Result<String, Failure> {
    let found = findings(status);
    let summary = if found.is_empty() { "no problems found".to_owned() } else { found.join("\n") };
    let text = render(command, &JsonRecord(vec![("findings", found.clone().into())]), |_| summary)?;
    if found.is_empty() {
        return Ok(text);
    }
    output::print(text)?;
    Err(Failure::new(ExitKind::NeedsAttention, format!("problems found: {}", found.len())))
}

fn findings(status: &StatusView) -> Vec<String> {
    let mut found = Vec::new();
    if status.leader.is_none() {
        found.push("the store has no leader; bring enough store nodes back to restore quorum".to_owned());
    } else if status.network_version == 0 {
        found.push("there is no network configuration; run `leasehold admin network apply FILE`".to_owned());
    }
    // RECOVER needs no operator action, and UNKNOWN only means that this node is not the leader.
    let failed =
        status.relationships.iter().filter(|r| !["NORMAL", "RECOVER", "UNKNOWN"].contains(&r.state.as_str()));
    found.extend(
        failed.map(|r| format!("{} is {}: {}", r.name, r.state, r.reason.as_deref().unwrap_or_default())),
    );
    if status.grants_held_until_ms.is_some() {
        found.push(
            "new clients are on hold after a restore; `leasehold admin status` shows for how long".to_owned(),
        );
    }
    found.extend(status.warnings.iter().cloned());
    found
}
