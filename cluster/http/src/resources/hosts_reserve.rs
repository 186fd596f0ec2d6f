//! Turns a lease into a host reservation.

use axum::Json;
use axum::response::IntoResponse;
use leasehold_client::hosts::resources;
use leasehold_client::lease;
use leasehold_client::model::HostReservation;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::hosts::{self, HostOutcome};
use super::leases;
use crate::call::Call;
use crate::problem::Problem;
use crate::route::Route;

pub(super) fn routes() -> Vec<Route> {
    let summary = "Reserves an active lease for its client, adding to the client's reservation if it has one.";
    vec![
        Route::new("POST /v1/leases/{address}/reservation", summary, reserve)
            .calls(&["Admin/PutHosts"])
            .query::<ReserveQuery>()
            .query::<leases::ExpectedClient>()
            .returns::<ReservedLease>(),
    ]
}

#[derive(Deserialize, JsonSchema)]
struct ReserveQuery {
    /// The name of a new reservation. By default it is derived from the client's name or DUID.
    name: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct ReservedLease {
    #[serde(flatten)]
    outcome: HostOutcome,
    /// `null` if someone else has already removed it.
    host: Option<HostReservation>,
}

async fn reserve(call: Call) -> Result<impl IntoResponse, Problem> {
    let ReserveQuery { name } = call.query()?;
    let access = &call.access;

    let info = leases::find(&call, false).await?;
    let (name, response) = lease::reserve(access, info, name).await?;
    let outcome = HostOutcome::new(access, response).await?;

    let stored = Vec::from_iter(hosts::find(access, &name, false).await?);
    Ok(Json(ReservedLease {
        outcome,
        host: resources(access, false, stored).await?.pop(),
    }))
}
