//! `leasehold status --check`: the cluster's health findings.

use leasehold_client::StoreAccess;
use leasehold_client::health::{self, Finding, Snapshot};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use serde_json::json;

use crate::options::GlobalOptions;

/// Returns the report or, if a finding needs action, prints it and fails.
pub(super) async fn run(global: &GlobalOptions, access: &StoreAccess) -> Result<String, Failure> {
    let findings = health::assess(&Snapshot::fetch(access, global.stale).await?);
    let (actions, information): (Vec<_>, Vec<_>) =
        findings.iter().partition(|found| found.needs_action());

    let texts = |findings: &[&Finding]| Vec::from_iter(findings.iter().map(|found| found.text()));
    let text = global.render(&json!({ "health": findings }), |_| {
        health::sections(&texts(&information), &texts(&actions), "no problems found")
    })?;
    if actions.is_empty() {
        return Ok(text);
    }

    output::print(text)?;
    Err(Failure::new(
        ExitKind::NeedsAttention,
        format!("problems found: {}", actions.len()),
    ))
}
