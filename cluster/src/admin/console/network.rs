//! The network file for the editor: its text, its errors, what an edit would do, and applying it.

use leasehold_proto::identity::Role;
use leasehold_proto::network::Network;
use leasehold_proto::v1;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::{Console, other, unclear};
use crate::admin::connect::AdminError;
use crate::admin::network::plan::{Plan, in_force};
use crate::admin::network::{as_text, understood, version_of, view, wrong_file};
use crate::config::{Checked, NetworkConfig, differences, editable_text, in_place_of};
use crate::exit::Failure;

/// More would bury the first ones, from which the others often follow.
const PROBLEMS_MAX: usize = 200;

#[derive(Deserialize)]
pub(super) struct Version {
    /// 0 is what is in force.
    version: u64,
}

#[derive(Deserialize)]
pub(super) struct Text {
    text: String,
}

#[derive(Deserialize)]
pub(super) struct Edit {
    text: String,
    /// The version that the operator has seen; 0 if there was none.
    base: u64,
    note: String,
    /// The operator has been told that clients will notice it.
    #[serde(default)]
    agreed: bool,
}

pub(super) async fn show(console: &Console, asked: &Version) -> Result<Value, Failure> {
    Ok(match version_of(&console.access, asked.version, console.stale()).await {
        Err(AdminError::NotFound { .. }) if asked.version == 0 => json!({ "version": 0, "text": "" }),
        Err(error) => return Err(error.into()),
        Ok(network) => json!({ "version": network.version, "text": as_text(&network)? }),
    })
}

pub(super) async fn versions(console: &Console) -> Result<Value, Failure> {
    let request = v1::ListNetworkVersionsRequest { stale: console.stale() };
    let answer = console.access.call(async |mut store| store.list_network_versions(request).await).await?;
    Ok(answer.versions.iter().rev().map(|info| json!(view::version(info))).collect())
}

/// A file that the operator opens, in whichever encoding it was saved.
pub(super) fn decode(octets: &[u8]) -> Result<Value, Failure> {
    Ok(json!({ "text": editable_text(octets).map_err(unclear)? }))
}

/// A large file takes seconds, so another thread reads it, one file at a time.
pub(super) async fn check(asked: Text) -> Result<Value, Failure> {
    static TURN: Semaphore = Semaphore::const_new(1);
    let turn = TURN.acquire().await.map_err(other)?;
    let checking = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        problems(&asked)
    });
    checking.await.map_err(other)
}

fn problems(asked: &Text) -> Value {
    let mut problems =
        NetworkConfig::check_text("", &asked.text).map_or_else(|errors| errors.0, |file| file.warnings);
    problems.sort_by_key(|problem| problem.is_warning);
    let shown = problems.iter().take(PROBLEMS_MAX).map(|problem| {
        json!({ "line": problem.line, "field": problem.field, "message": problem.message, "is_warning": problem.is_warning })
    });
    json!({ "problems": Vec::from_iter(shown), "more": problems.len().saturating_sub(PROBLEMS_MAX) })
}

fn read(text: &str) -> Result<Checked<NetworkConfig>, Failure> {
    NetworkConfig::check_text("network file", text).map_err(wrong_file)
}

async fn plan(console: &Console, edit: Edit) -> Result<Plan, Failure> {
    let plan = Plan::make(&console.access, &read(&edit.text)?, edit.base, None, edit.note).await?;
    // To the store, version 0 means whichever is there.
    if edit.base == 0 && plan.based_on > 0 {
        return Err(other(format!(
            "version {} was applied while you were editing; review it first",
            plan.based_on
        )));
    }
    Ok(plan)
}

pub(super) async fn review(console: &Console, edit: Edit) -> Result<Value, Failure> {
    if console.access.security().identity().is_some_and(|own| own.role() != Role::Admin) {
        // The store makes its trial only for those who may apply. The others still see what differs.
        let new = read(&edit.text)?.config.to_wire();
        let found = match in_force(&console.access).await? {
            Some(old) => Some(differences(
                &understood(Network::from_wire(&old))?,
                &understood(in_place_of(&old, new))?,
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
        "is_felt": plan.is_felt,
    }))
}

pub(super) async fn apply(console: &Console, edit: Edit) -> Result<Value, Failure> {
    let (agreed, plan) = (edit.agreed, plan(console, edit).await?);
    if plan.is_felt && !agreed {
        return Err(other("nothing was changed: this edit would now affect clients; review it again"));
    }
    let applied = plan.carry_out(&console.access, None).await?;
    Ok(json!({ "version": applied.version, "said": view::applied(&applied) }))
}
