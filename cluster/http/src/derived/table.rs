//! The route of each RPC that needs no handler of its own.

use leasehold_client::json::field::NEVER;
use leasehold_config::address::peer_address;
use serde_json::Value;

use super::rpc::{Query, rpc};
use super::streams::{self, BYTES, BackupQuery, EVENTS};
use crate::route::Route;

const DAY_SECS: u32 = 86_400;

pub(crate) fn routes() -> Vec<Route> {
    [
        lists(),
        streams(),
        actions(),
        frontends(),
        nodes(),
        credentials(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn lists() -> Vec<Route> {
    vec![
        rpc("GET /v1/pools", "Admin/ListPools")
            .fixed("name", Value::Null)
            .list(&["name", "id"]),
        rpc("GET /v1/samples", "Admin/ListSamples").list(&["unix_ms"]),
        rpc("GET /v1/ranges", "Admin/ListRanges")
            .fixed("first", Value::Null)
            .list(&["pool", "first", "last", "epoch"]),
        rpc("GET /v1/network/versions", "Admin/ListNetworkVersions").list(&["version"]),
        rpc("GET /v1/events", "Admin/ListEvents").list(&["number"]),
        rpc("GET /v1/conflicts", "Admin/ListConflicts").list(&["number"]),
        rpc("GET /v1/audit", "Admin/ListAudit").list(&["number"]),
        rpc("GET /v1/registrations", "Admin/ListRegistrations").list(&["registration.address"]),
        rpc("GET /v1/reservation-waits", "Admin/ListReservationWaits")
            .fixed("among", Value::Null)
            .list(&["prefix"]),
        rpc("GET /v1/names", "Admin/ListNames").list(&["address"]),
        rpc("GET /v1/hooks", "Admin/ListHooks").list(&["name"]),
        rpc("GET /v1/lookups", "Admin/ListLookups").list(&["name"]),
        rpc("GET /v1/history", "Admin/FindHoldings")
            .rewrite_query(address_as_prefix)
            .or("until", NEVER)
            .list(&["from_unix_ms", "holder"]),
        rpc("GET /v1/history/changes", "Admin/ListChanges")
            .or("until", NEVER)
            .list(&["at_unix_ms", "index", "place"]),
    ]
}

fn streams() -> Vec<Route> {
    vec![
        rpc("GET /v1/watch/leases", "Leases/Watch")
            .summary("Streams lease changes.")
            .fixed("with_info", true)
            .events(),
        rpc("GET /v1/watch/events", "Admin/WatchEvents")
            .summary("Streams new cluster events.")
            .events(),
        rpc("GET /v1/watch/pools", "Admin/WatchPools")
            .summary("Streams all pools, then their changes.")
            .events(),
        rpc("GET /v1/leasequery", "Leases/Query")
            .summary("Streams the matching leases at one revision.")
            .fixed("with_info", true)
            .events(),
        rpc("POST /v1/trace", "Admin/Trace")
            .or("span_ms", 600_000)
            .route(streams::trace)
            .produces(EVENTS),
        Route::new(
            "GET /v1/backup",
            "Downloads a backup. It contains the Reconfigure secret.",
            streams::backup,
        )
        .calls(&["Admin/Backup"])
        .query::<BackupQuery>()
        .produces(BYTES),
    ]
}

fn actions() -> Vec<Route> {
    vec![
        rpc("POST /v1/reconfigure", "Admin/Reconfigure").unary(),
        rpc(
            "POST /v1/reconfigure/replace-secret",
            "Admin/ReplaceReconfigureSecret",
        )
        .confirm("Clients ignore Reconfigure messages until they have renewed.")
        .unary(),
        rpc("POST /v1/lookups/refresh", "Admin/RefreshLookup").unary(),
        rpc("POST /v1/lookups/forget", "Admin/ForgetLookup").unary(),
        rpc("POST /v1/lookups/confirm", "Admin/ConfirmLookup").unary(),
        rpc("POST /v1/names/repeat", "Admin/RepeatNames").unary(),
        rpc("POST /v1/import/leases", "Admin/ImportLeases").unary(),
        rpc("POST /v1/history/merge", "Admin/MergeHistory").unary(),
        rpc("DELETE /v1/hooks/{name}", "Admin/RemoveHook")
            .confirm("The hook's pending events are discarded.")
            .unary(),
        rpc("POST /v1/recovery/skip", "Admin/SkipRecovery")
            .confirm("Addresses that are still in use may be assigned again.")
            .unary(),
        rpc("POST /v1/recovery/override", "Admin/OverrideWait")
            .confirm("Addresses that are still in use may be assigned again.")
            .unary(),
    ]
}

fn frontends() -> Vec<Route> {
    let risk = "If the frontend is still running and is only disconnected from the store, an address may be \
                assigned twice. Make sure that it is stopped or cannot reach any client.";
    vec![
        rpc("GET /v1/frontends", "Admin/ListFrontends").list(&["name", "epoch"]),
        rpc("POST /v1/frontends/{name}/drain", "Admin/DrainFrontend")
            .summary("Takes a frontend out of service. Its partners take over its clients.")
            .fixed("on", true)
            .unary(),
        rpc("POST /v1/frontends/{name}/undrain", "Admin/DrainFrontend")
            .summary("Returns a drained frontend to service.")
            .fixed("on", false)
            .unary(),
        rpc(
            "POST /v1/frontends/{name}/declare-down",
            "Admin/DeclareFrontendDown",
        )
        .summary("Declares a crashed frontend down, so that its ranges reopen sooner.")
        .fixed("withdraw", false)
        .confirm(risk)
        .unary(),
        rpc(
            "POST /v1/frontends/{name}/withdraw-down",
            "Admin/DeclareFrontendDown",
        )
        .summary("Undoes `declare-down`, if the store has not acted on it yet.")
        .fixed("withdraw", true)
        .unary(),
        rpc("DELETE /v1/frontends/{name}", "Admin/RemoveFrontend")
            .summary("Removes a frontend that is permanently lost.")
            .confirm(risk)
            .unary(),
    ]
}

fn nodes() -> Vec<Route> {
    let risk = "The node leaves the store, and its data directory cannot be reused.";
    vec![
        rpc("GET /v1/nodes", "Admin/ListStoreNodes").list(&["name", "raft_id"]),
        rpc("POST /v1/nodes", "Members/AddMember")
            .parse("address", peer_address)
            .unary(),
        rpc("POST /v1/nodes/{name}/promote", "Members/PromoteMember").unary(),
        rpc("POST /v1/nodes/{name}/lead", "Members/MoveLeadership").unary(),
        rpc("POST /v1/nodes/{name}/move", "Members/MoveMember")
            .parse("address", peer_address)
            .unary(),
        rpc("POST /v1/nodes/{name}/replace", "Members/ReplaceMember")
            .parse("address", peer_address)
            .confirm(risk)
            .unary(),
        rpc("DELETE /v1/nodes/{name}", "Members/RemoveMember")
            .summary("Removes a node, whether or not it is running.")
            .confirm(risk)
            .unary(),
    ]
}

fn credentials() -> Vec<Route> {
    vec![
        rpc("GET /v1/access", "Credentials/ListAccess").list(&["owner", "kind", "id"]),
        rpc("GET /v1/tokens", "Credentials/ListTokens").list(&["name", "id"]),
        rpc("POST /v1/tokens", "Credentials/CreateToken")
            .summary("Creates an API token.")
            .fixed("api", true)
            .fixed("replaces", false)
            .fixed("uses", 0)
            .fixed("certificate_secs", 0)
            .or("ttl_secs", 90 * DAY_SECS)
            .unary(),
        rpc("POST /v1/join-tokens", "Credentials/CreateToken")
            .summary("Creates a token for `leasehold join`.")
            .fixed("api", false)
            .or("uses", 1)
            .or("certificate_secs", 365 * DAY_SECS)
            .or("ttl_secs", 3600)
            .unary(),
        rpc("DELETE /v1/tokens/{id}", "Credentials/RevokeToken")
            .parse("id", token_id)
            .unary(),
        rpc(
            "POST /v1/certificates/revoke",
            "Credentials/RevokeCertificates",
        )
        .confirm("The node or user loses access, and so do the tokens that the user has created.")
        .unary(),
    ]
}

/// Treats an `address` with a length as `prefix`, because callers copy the `address` of a delegated lease as it is.
fn address_as_prefix(query: &mut Query) {
    if let Some(address) = query.remove("address") {
        let is_prefix = address.contains('/') && !query.contains_key("prefix");
        let name = if is_prefix { "prefix" } else { "address" };
        query.insert(name.to_owned(), address);
    }
}

/// Keeps a token that is given by mistake out of the audit log.
fn token_id(text: &str) -> Result<String, String> {
    if text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        Ok(text.to_ascii_lowercase())
    } else {
        Err("expected an ID from GET /v1/tokens".to_owned())
    }
}
