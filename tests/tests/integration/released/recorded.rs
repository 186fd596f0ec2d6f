//! Brings a release's recorded output and today's into one shape, so that their data can be compared.
//!
//! A recorded field that is not mentioned here keeps its name, and is compared under it.

use leasehold_client::json::field::NEVER;
use leasehold_client::view::{address, prefix_text};
use leasehold_load::local::LocalCluster;
use leasehold_proto::v1;
use serde_json::{Value, json};

/// Moves each value that a release printed to its place in today's output.
pub(super) fn translate(name: &str, mut printed: Value) -> Value {
    match name {
        "leases" => for_each(&mut printed, lease),
        "hosts" => {
            for_each(&mut printed["hosts"], host);
            for_each(&mut printed["waits"], wait);
        }
        "find" => {
            for_each(&mut printed["leases"], lease);
            for_each(&mut printed["hosts"], host);
            for_each(&mut printed["history"], |found| {
                rename(found, "lease", "address");
            });
        }
        "history-address" | "history-client" => for_each(&mut printed["holdings"], holding),
        // The nested lease repeated the line's fields.
        "history-changes" => for_each(&mut printed, |change| drop(take(change, "resource"))),
        "registrations" => for_each(&mut printed, registration),
        "names" => for_each(&mut printed, |name| rename(name, "name", "fqdn")),
        "pools" => for_each(&mut printed, pool),
        "ranges" => for_each(&mut printed, |range| null_to_empty(range, "frontend")),
        "nodes" => for_each(&mut printed, |node| {
            node["raft_id"] = node["raft_id"].to_string().into();
        }),
        "audit" => for_each(&mut printed, audit_record),
        "network-history" => for_each(&mut printed, network_version),
        _ => {}
    }
    printed
}

/// Adds the stored facts that releases printed, and that today only the gRPC API has.
pub(super) fn complete(cluster: &mut LocalCluster, name: &str, mut printed: Value) -> Value {
    match name {
        "leases" => extend(&mut printed, "/address", stored_leases(cluster)),
        "find" => extend(&mut printed["leases"], "/address", stored_leases(cluster)),
        "registrations" => extend(
            &mut printed,
            "/registration/address",
            stored_registrations(cluster),
        ),
        "frontends" => extend(&mut printed, "/epoch", stored_sessions(cluster)),
        "events" => extend(&mut printed, "/number", stored_events(cluster)),
        "pools" => for_each(&mut printed, counts_by_state),
        "status" => counts_by_state(&mut printed),
        // Releases printed whole seconds.
        "network-history" => for_each(&mut printed, |version| {
            if let Some(at) = version["about"]["at"].as_str() {
                version["about"]["at"] = format!("{}Z", &at[..19]).into();
            }
        }),
        _ => {}
    }
    printed
}

fn lease(lease: &mut Value) {
    rename(lease, "lease", "address");
    rename(lease, "relay_peer_address", "peer_address");

    let state = lease["state"].as_str().unwrap();
    lease["state"] = state.to_lowercase().replace('-', "_").into();
    if lease["pool"] == "" {
        lease["pool"] = Value::Null;
    }
    unnest(lease);
}

fn host(host: &mut Value) {
    let first = take(host, "link_layer").filter(|first| !first.is_null());
    host["macs"] = take(host, "link_layers").unwrap_or_else(|| first.into_iter().collect());
    unnest(host);
}

fn wait(wait: &mut Value) {
    rename(wait, "reserved", "prefix");
    rename(wait, "served", "holder_is_host");
    rename(wait, "waits_for", "obstacles");
    null_to_empty(wait, "host");
    for_each(&mut wait["obstacles"], |obstacle| {
        null_to_empty(obstacle, "who")
    });

    for key in ["holder_duid", "contender_duid"] {
        if let Some(duid) = wait[key].as_str() {
            wait[key] = duid.replace(':', "").into();
        }
    }
}

fn holding(holding: &mut Value) {
    rename(holding, "lease", "prefix");
    rename(holding, "ia", "kind");
    null_to_empty(holding, "pool");
    if holding["until"].is_null() {
        holding["until"] = NEVER.into();
    }
    if let Some(digits) = holding["link_layer"].as_str() {
        let octets = (0..digits.len()).step_by(2).map(|at| &digits[at..at + 2]);
        holding["link_layer"] = Vec::from_iter(octets).join(":").into();
    }

    nest(holding, "resource", "mac");
    nest(
        holding,
        "path",
        "relay link_address peer_address interface_id remote_id subscriber_id link_layer",
    );
    nest(holding, "holder", "prefix duid kind iaid link pool path");
}

fn registration(registration: &mut Value) {
    null_to_empty(registration, "frontend");
    nest(registration, "registration", "address duid epoch version");
}

fn pool(pool: &mut Value) {
    rename(pool, "pool", "name");
    rename(pool, "slots", "size");
    rename(pool, "restore_hold_ms", "restore_hold_until");
    null_to_empty(pool, "relationship");
}

fn audit_record(record: &mut Value) {
    let unix_ms = take(record, "unix_ms").unwrap().as_i64().unwrap();
    record["time"] = format!("{:.3}", jiff::Timestamp::from_millisecond(unix_ms).unwrap()).into();
    if record["result"] == "unknown" {
        record["result"] = "".into();
    }

    let texts = "call subject role name certificate token from result reason";
    null_to_empty(record, texts);
    nest(record, "record", texts);
    nest(record, "record", "time");
}

fn network_version(version: &mut Value) {
    null_to_empty(version, "by note");
    nest(version, "about", "at by note");
}

/// Turns the list of counts into an object with the state names of RFC 8156.
fn counts_by_state(item: &mut Value) {
    let mut counts = json!({});
    for entry in item["leases"].as_array().unwrap() {
        let state = entry["state"].as_str().unwrap();
        counts[state.to_uppercase().replace('_', "-")] = entry["count"].clone();
    }
    item["leases"] = counts;
}

/// The value that identifies an item, and an object with fields to add to it.
type Stored = Vec<(Value, Value)>;

fn stored_leases(cluster: &mut LocalCluster) -> Stored {
    let finite = |ms| (ms != u64::MAX).then_some(ms);

    let mut stored = Vec::new();
    for info in cluster.leases().unwrap() {
        let lease = info.lease.unwrap();
        let chain = lease.relay.unwrap_or_default().relay_chain;
        let chain: String = chain.iter().map(|byte| format!("{byte:02x}")).collect();
        let facts = json!({
            "valid_until_ms": finite(lease.valid_until_ms),
            "acked_until_ms": finite(lease.acked_until_ms),
            "state_since_ms": lease.state_since_ms,
            "client_last_contact_ms": lease.client_last_contact_ms,
            "epoch": lease.epoch,
            "relay_chain": (!chain.is_empty()).then_some(chain),
        });
        stored.push((prefix_text(&lease.prefix.unwrap()).into(), facts));
    }
    stored
}

fn stored_registrations(cluster: &mut LocalCluster) -> Stored {
    let answer = cluster.query("the registrations", async |access| {
        access
            .call(async |mut store| {
                store
                    .list_registrations(v1::ListRegistrationsRequest::default())
                    .await
            })
            .await
    });

    let mut stored = Vec::new();
    for info in answer.unwrap().registrations {
        let registration = info.registration.unwrap();
        let facts = json!({ "since_ms": registration.since_ms, "valid_until_ms": registration.valid_until_ms });
        stored.push((json!(address(&registration.address)), facts));
    }
    stored
}

fn stored_sessions(cluster: &mut LocalCluster) -> Stored {
    let mut stored = Vec::new();
    for session in cluster.frontends().unwrap() {
        let facts = json!({ "current": session.current, "closed": session.closed, "proven_gone": session.proven_gone });
        stored.push((session.epoch.into(), facts));
    }
    stored
}

fn stored_events(cluster: &mut LocalCluster) -> Stored {
    let answer = cluster.query("the events", async |access| {
        access
            .call(async |mut store| store.list_events(v1::ListEventsRequest::default()).await)
            .await
    });

    let events = answer.unwrap().events.into_iter();
    events
        .map(|event| (event.number.into(), json!({ "at_ms": event.at_ms })))
        .collect()
}

/// Adds the stored fields to each item of a list, which `key` points into.
fn extend(list: &mut Value, key: &str, stored: Stored) {
    for (id, facts) in stored {
        let mut items = list.as_array_mut().unwrap().iter_mut();
        if let Some(item) = items.find(|item| item.pointer(key) == Some(&id)) {
            for (name, value) in facts.as_object().unwrap() {
                item[name] = value.clone();
            }
        }
    }
}

fn for_each(list: &mut Value, edit: impl Fn(&mut Value)) {
    list.as_array_mut().into_iter().flatten().for_each(edit);
}

fn take(item: &mut Value, key: &str) -> Option<Value> {
    item.as_object_mut().unwrap().remove(key)
}

fn rename(item: &mut Value, old: &str, new: &str) {
    if let Some(value) = take(item, old) {
        item[new] = value;
    }
}

fn null_to_empty(item: &mut Value, keys: &str) {
    for key in keys.split(' ') {
        if item.get(key).is_some_and(Value::is_null) {
            item[key] = "".into();
        }
    }
}

/// Moves fields into the object `parent`.
fn nest(item: &mut Value, parent: &str, keys: &str) {
    for key in keys.split(' ') {
        if let Some(value) = take(item, key) {
            item[parent][key] = value;
        }
    }
}

/// Moves the fields of `resource` up into the item.
fn unnest(item: &mut Value) {
    if let Some(Value::Object(fields)) = take(item, "resource") {
        item.as_object_mut().unwrap().extend(fields);
    }
}
