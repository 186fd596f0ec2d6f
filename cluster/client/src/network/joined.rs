//! Keeps frontends that joined by token when a network file does not mention them.

use leasehold_model::network::keep_frontends;
use leasehold_proto::v1;

use crate::{AdminError, StoreAccess};

/// Adds such frontends to `file`, and returns a note for each.
pub async fn keep(
    access: &StoreAccess,
    file: &mut v1::Network,
    active: Option<&v1::Network>,
    stale: bool,
) -> Result<Vec<String>, AdminError> {
    let request = v1::ListFrontendsRequest {
        stale,
        latest: false,
    };
    let joined = match access
        .call(async |mut store| store.list_frontends(request).await)
        .await
    {
        // The caller's own request reports a refusal more clearly.
        Err(AdminError::Refused { .. }) => Vec::new(),
        response => response?.joined,
    };

    let notes = keep_frontends(file, active, &joined).into_iter().map(|name| {
        format!(
            "note: keeping frontend {name}, which joined with a token; list it in the network file, or remove it \
             with `leasehold frontend retire {name}`"
        )
    });
    Ok(notes.collect())
}
