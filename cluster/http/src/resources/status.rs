//! The state of the cluster, with the health model's findings.

use axum::Json;
use leasehold_client::health::Snapshot;
use leasehold_client::model::Status;
use leasehold_proto_grpc::identity::Role;

use crate::call::{Call, Stale};
use crate::problem::Problem;
use crate::route::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(
            "GET /v1/status",
            "Returns the leader, lease counts, relationships and health findings.",
            get,
        )
        .calls(&["Admin/Status"])
        .query::<Stale>()
        .returns::<Status>(),
    ]
}

async fn get(call: Call) -> Result<Json<Status>, Problem> {
    let mut cluster = Snapshot::fetch(&call.access, call.query::<Stale>()?.stale).await?;

    // On a store node, the profile describes the node's own certificate, which the status already covers.
    if call
        .access
        .security()
        .identity()
        .is_some_and(|own| own.role() == Role::Store)
    {
        cluster.profile.clear();
    }

    Ok(Json(cluster.into()))
}
