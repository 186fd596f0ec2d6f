//! The API of the network file editor: load, validate, review and apply.

use leasehold_admin::client::AdminError;
use leasehold_admin::commands::network::{
    Plan, active_network, as_text, config_error, fetch_version, require_valid, source_files, view,
};
use leasehold_common::exit::Failure;
use leasehold_config::parser::{Checked, editable_text};
use leasehold_config::{NetworkConfig, differences, resolve_against};
use leasehold_proto::network::Network;
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Role;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use crate::server::state::Console;

/// Later errors often follow from the first ones and would bury them.
const PROBLEMS_MAX: usize = 200;

#[derive(Deserialize)]
pub(crate) struct VersionQuery {
    /// 0 selects the active version.
    version: u64,
}

#[derive(Deserialize)]
pub(crate) struct CheckRequest {
    text: String,
}

#[derive(Deserialize)]
pub(crate) struct Edit {
    text: String,
    /// The version that the edit is based on; 0 if there was none.
    base: u64,
    note: String,
    /// The operator has accepted that the change affects clients.
    #[serde(default)]
    agreed: bool,
}

pub(crate) async fn show(console: &Console, query: &VersionQuery) -> Result<Value, Failure> {
    Ok(match fetch_version(&console.access, query.version, console.stale()).await {
        Err(AdminError::NotFound { .. }) if query.version == 0 => json!({ "version": 0, "text": "" }),
        Err(error) => return Err(error.into()),
        Ok(network) => json!({ "version": network.version, "text": as_text(&network)? }),
    })
}

pub(crate) async fn versions(console: &Console) -> Result<Value, Failure> {
    let request = v1::ListNetworkVersionsRequest { stale: console.stale() };
    let response = console.access.call(async |mut store| store.list_network_versions(request).await).await?;
    Ok(response.versions.iter().rev().map(|info| json!(view::version(info))).collect())
}

/// Decodes an uploaded file, detecting its encoding.
pub(crate) fn decode(bytes: &[u8]) -> Result<Value, Failure> {
    Ok(json!({ "text": editable_text(bytes).map_err(Failure::usage)? }))
}

/// Validates one file at a time on a blocking thread, since a large file takes seconds.
pub(crate) async fn check(query: CheckRequest) -> Result<Value, Failure> {
    static LIMIT: Semaphore = Semaphore::const_new(1);
    let permit = LIMIT.acquire().await.map_err(Failure::other)?;
    let task = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        problems(&query)
    });
    task.await.map_err(Failure::other)
}

fn problems(query: &CheckRequest) -> Value {
    let mut problems =
        NetworkConfig::check_text("", &query.text).map_or_else(|errors| errors.0, |file| file.warnings);
    problems.sort_by_key(|problem| problem.is_warning);
    let shown = problems.iter().take(PROBLEMS_MAX).map(|problem| {
        json!({ "line": problem.line, "field": problem.field, "message": problem.message, "is_warning": problem.is_warning })
    });
    json!({ "problems": Vec::from_iter(shown), "more": problems.len().saturating_sub(PROBLEMS_MAX) })
}

fn read(text: &str) -> Result<Checked<NetworkConfig>, Failure> {
    NetworkConfig::check_text("network file", text).map_err(config_error)
}

async fn plan(console: &Console, edit: Edit) -> Result<Plan, Failure> {
    let file = read(&edit.text)?;
    let plan = Plan::new(&console.access, &file, source_files(&file), edit.base, None, edit.note).await?;
    // The store treats an expected version of 0 as "any version".
    if edit.base == 0 && plan.based_on > 0 {
        return Err(Failure::other(format!(
            "version {} was applied while you were editing; review it first",
            plan.based_on
        )));
    }
    Ok(plan)
}

pub(crate) async fn review(console: &Console, edit: Edit) -> Result<Value, Failure> {
    if console.access.security().identity().is_some_and(|own| own.role() != Role::Admin) {
        // Only admins may run the store's dry run. Other roles get just the diff.
        let new = read(&edit.text)?.config.to_wire();
        let found = match active_network(&console.access).await? {
            Some(old) => Some(differences(
                &require_valid(Network::from_wire(&old))?,
                &require_valid(resolve_against(&old, new))?,
            )),
            None => None,
        };
        return Ok(json!({ "differences": found, "effects": null, "warnings": [], "is_felt": false }));
    }
    let plan = plan(console, edit).await?;
    let in_file =
        plan.file_warnings.iter().map(|warning| format!("line {}: {}", warning.line, warning.message));
    Ok(json!({
        "differences": plan.change.differences,
        "effects": Vec::from_iter(view::effects(&plan.change)),
        "warnings": Vec::from_iter(plan.warnings.iter().cloned().chain(in_file)),
        "is_felt": plan.is_disruptive,
    }))
}

pub(crate) async fn apply(console: &Console, edit: Edit) -> Result<Value, Failure> {
    let (agreed, plan) = (edit.agreed, plan(console, edit).await?);
    if plan.is_disruptive && !agreed {
        return Err(Failure::other(
            "nothing was changed: this edit would now affect clients; review it again",
        ));
    }
    let applied = plan.apply(&console.access, None, !agreed).await?;
    Ok(json!({ "version": applied.version, "said": view::applied(&applied) }))
}
