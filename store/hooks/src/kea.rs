//! The calls that Kea's `run_script` hook makes, with their arguments and environment variables.

use leasehold_store_formats::history_record;
use serde_json::{Value, json};

use crate::event::{Event, EventType, colon_hex, plain_text};

/// Parts of the client's message that the store does not know. They are set but empty, for scripts with `set -u`.
const UNKNOWN: [&str; 6] = [
    "TXID",
    "LOCAL_ADDR",
    "LOCAL_PORT",
    "REMOTE_PORT",
    "IFACE_INDEX",
    "IFACE_NAME",
];

/// One run of the script.
pub(crate) struct Call {
    pub(crate) point: &'static str,
    pub(crate) variables: Vec<(String, String)>,
    /// The payloads of the events that it reports.
    pub(crate) payloads: Vec<Value>,
}

impl Call {
    fn add(&mut self, prefix: &str, fields: Value) {
        for (name, value) in fields.as_object().into_iter().flatten() {
            self.variables
                .push((format!("{prefix}_{name}"), plain_text(value)));
        }
    }
}

/// The calls for the events of one Reply, or for one expiry. Each renewal, release, decline and expiry has its own
/// call. For a Reply, a call of `leases6_committed` with all its leases follows.
pub(crate) fn calls(events: &[Event]) -> Vec<Call> {
    let mut events: Vec<(&Event, Value)> = events
        .iter()
        .map(|event| (event, event.payload()))
        .collect();
    events.sort_by_key(|(_, payload)| {
        (
            payload["data"]["ia"] == "pd",
            payload["data"]["iaid"].as_u64(),
        )
    });

    let is_renewal = |event: &Event| event.kind == EventType::Renewed && !event.is_requested;
    let message = match events.first().map(|(event, _)| event.kind) {
        Some(EventType::Released) => "RELEASE",
        Some(EventType::Declined) => "DECLINE",
        Some(EventType::Expired) | None => "",
        _ if events.iter().any(|(event, _)| is_renewal(event)) => "RENEW",
        _ => "REQUEST",
    };
    let query = query(message, &events);

    let mut calls = Vec::new();
    let mut committed = Call {
        point: "leases6_committed",
        variables: Vec::new(),
        payloads: Vec::new(),
    };
    let (list, unused_list) = if message == "RELEASE" {
        ("DELETED_LEASES6", "LEASES6")
    } else {
        ("LEASES6", "DELETED_LEASES6")
    };
    for (position, (event, payload)) in events.iter().enumerate() {
        let data = &payload["data"];
        let state = if event.kind == EventType::Declined {
            "declined"
        } else {
            "default"
        };
        committed.add(&format!("{list}_AT{position}"), lease(event, data, state));
        committed.payloads.push(payload.clone());

        let point = match event.kind {
            EventType::Renewed if is_renewal(event) => "lease6_renew",
            EventType::Assigned | EventType::Renewed => continue,
            EventType::Released => "lease6_release",
            EventType::Declined => "lease6_decline",
            EventType::Expired => "lease6_expire",
        };
        let mut call = Call {
            point,
            variables: Vec::new(),
            payloads: vec![payload.clone()],
        };
        call.add("LEASE6", lease(event, data, "default"));
        if event.kind == EventType::Renewed {
            let code = if data["ia"] == "pd" { 25 } else { 3 };
            call.add(
                "PKT6_IA",
                json!({ "IAID": data["iaid"], "IA_TYPE": code, "IA_T1": "", "IA_T2": "" }),
            );
        }
        if event.kind == EventType::Expired {
            call.add("REMOVE", json!({ "LEASE": false }));
        } else {
            call.add("QUERY6", query.clone());
        }
        calls.push(call);
    }

    if !message.is_empty() {
        committed.add(list, json!({ "SIZE": events.len() }));
        committed.add(unused_list, json!({ "SIZE": 0 }));
        committed.add("QUERY6", query);
        calls.push(committed);
    }
    calls
}

fn lease(event: &Event, data: &Value, state: &str) -> Value {
    let lease = plain_text(&data["lease"]);
    let (address, length) = lease.split_once('/').unwrap_or((&lease, "128"));
    let last_contact = match event.kind {
        EventType::Expired => {
            (event.change.until_unix_ms / 1000).saturating_sub(event.valid_lifetime_secs.into())
        }
        _ => history_record::made_unix_ms(&event.change) / 1000,
    };

    json!({
        "ADDRESS": address,
        "CLTT": last_contact,
        "DUID": duid(event),
        "HOSTNAME": data["name"].as_str().map(|name| hostname(name, event)),
        "HWADDR": data["mac"],
        "HWADDR_TYPE": data["mac"].is_string().then_some(1),
        "IAID": data["iaid"],
        "PREFERRED_LIFETIME": event.preferred_lifetime_secs,
        "PREFIX_LEN": length,
        "STATE": state,
        "SUBNET_ID": subnet_id(&data["link"]).unwrap_or(event.link_id),
        "TYPE": if data["ia"] == "pd" { "IA_PD" } else { "IA_NA" },
        "VALID_LIFETIME": event.valid_lifetime_secs,
    })
}

/// Describes the client's message, as far as any of its leases reveals it.
fn query(message: &str, events: &[(&Event, Value)]) -> Value {
    let field = |name: &str| {
        events
            .iter()
            .find_map(|(_, payload)| payload["data"][name].as_str())
    };
    let mut query = json!({
        "CLIENT_ID": events.first().and_then(|(event, _)| duid(event)),
        "PROTO": "UDP",
        "REMOTE_ADDR": field("relay").or(field("peer_address")),
        "REMOTE_HWADDR": field("mac"),
        "REMOTE_HWADDR_TYPE": field("mac").map(|_| 1),
        "TYPE": message,
    });
    for name in UNKNOWN {
        query[name] = Value::Null;
    }
    query
}

/// Kea ends a name with a dot, except for a reservation's single label.
fn hostname(name: &str, event: &Event) -> String {
    let name = name.trim_end_matches('.');
    if event.has_reserved_name && !name.contains('.') {
        name.to_owned()
    } else {
        format!("{name}.")
    }
}

fn duid(event: &Event) -> Option<String> {
    event
        .change
        .holder
        .as_ref()
        .map(|holder| colon_hex(&holder.duid))
}

/// `leasehold import kea` names each link after Kea's subnet.
fn subnet_id(link: &Value) -> Option<u32> {
    link.as_str()?.strip_prefix("subnet-")?.parse().ok()
}
