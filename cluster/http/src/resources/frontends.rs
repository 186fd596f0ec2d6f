//! Adds and retires frontends. The other actions are single RPCs, so their routes are derived.

use axum::Json;
use leasehold_client::membership::{self, FrontendChange};
use leasehold_proto::types::FrontendId;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::call::Call;
use crate::problem::Problem;
use crate::route::Route;

pub(super) fn routes() -> Vec<Route> {
    let calls = &["Admin/ApplyNetwork", "Admin/DrainFrontend"];
    vec![
        Route::new(
            "POST /v1/frontends/{name}/add",
            "Adds a frontend to the network.",
            add,
        )
        .calls(calls)
        .body::<AddFrontend>()
        .returns::<FrontendChange>(),
        Route::new(
            "POST /v1/frontends/{name}/retire",
            "Drains a frontend and removes it from the network. Repeat until `waits_for` is empty.",
            retire,
        )
        .calls(calls)
        .query::<RetireQuery>()
        .returns::<FrontendChange>(),
    ]
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
struct AddFrontend {
    /// The relationships that get it as their secondary. The default is `[auto]`, or else all that have none.
    relationships: Vec<String>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct RetireQuery {
    /// Confirms that the frontend should hand its clients over to its partners.
    confirm: bool,
    /// Does not wait for the ranges of a frontend that is down.
    allow_down: bool,
}

async fn add(call: Call) -> Result<Json<FrontendChange>, Problem> {
    let name = FrontendId::new(call.path()).map_err(Problem::invalid)?;
    let AddFrontend { relationships } = call.json()?;

    let mut change = FrontendChange::default();
    let mut warn = |warning| change.warnings.push(warning);
    (change.changed, _) =
        membership::add(&call.access, name.as_str(), &relationships, &mut warn).await?;
    Ok(Json(change))
}

async fn retire(call: Call) -> Result<Json<FrontendChange>, Problem> {
    let access = &call.access;
    let name = call.path();
    let query = call.query::<RetireQuery>()?;

    let mut change = FrontendChange::default();
    if !membership::check_retirement(access, name).await? {
        // It has been retired already.
        return Ok(Json(change));
    }
    if !query.confirm {
        return Err(Problem::unconfirmed(format!(
            "{name} will hand its clients over and leave the network"
        )));
    }

    change.changed = membership::set_draining(access, name, true).await?;
    let mut warn = |warning| change.warnings.push(warning);
    match membership::remove_if_drained(access, name, query.allow_down, &mut warn).await? {
        Some(reason) => change.waits_for = format!("{reason}; if it is down, add allow_down=true"),
        None => change.changed = true,
    }
    Ok(Json(change))
}
