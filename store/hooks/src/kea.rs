//! The arguments and environment variables of Kea's `run_script` hook.

use serde_json::{Value, json};

use crate::event::{Event, EventType, colon_hex, plain_text};

const COMMITTED: &str = "leases6_committed";

/// Parts of the client's message that the store does not know. They are set but empty, for scripts with `set -u`.
const UNKNOWN: [&str; 6] = ["TXID", "LOCAL_ADDR", "LOCAL_PORT", "REMOTE_PORT", "IFACE_INDEX", "IFACE_NAME"];

/// The hook points that Kea calls for such an event, in order.
pub(crate) fn hook_points(kind: EventType) -> &'static [&'static str] {
    match kind {
        EventType::Assigned => &[COMMITTED],
        EventType::Renewed => &["lease6_renew", COMMITTED],
        EventType::Released => &["lease6_release", COMMITTED],
        EventType::Declined => &["lease6_decline", COMMITTED],
        EventType::Expired => &["lease6_expire"],
    }
}

/// The variables of a hook point. `data` is that of the event's payload.
pub(crate) fn variables(point: &str, event: &Event, data: &Value) -> Vec<(String, String)> {
    let mut all = Vec::new();
    let mut add = |prefix: &str, fields: Value| {
        for (name, value) in fields.as_object().into_iter().flatten() {
            all.push((format!("{prefix}_{name}"), plain_text(value)));
        }
    };
    let lease = plain_text(&data["lease"]);
    let (address, length) = lease.split_once('/').unwrap_or((&lease, "128"));
    let duid = event.change.holder.as_ref().map(|holder| colon_hex(&holder.duid));
    let hardware_type = data["mac"].is_string().then_some(1);
    let (ia_name, ia_code) = if data["ia"] == "pd" { ("IA_PD", 25) } else { ("IA_NA", 3) };
    let last_contact = match event.kind {
        EventType::Expired => {
            (event.change.until_unix_ms / 1000).saturating_sub(event.valid_lifetime_secs.into())
        }
        _ => event.change.at_unix_ms / 1000,
    };
    let is_deleted = event.kind == EventType::Released;
    let prefix = match point {
        COMMITTED if is_deleted => "DELETED_LEASES6_AT0",
        COMMITTED => "LEASES6_AT0",
        _ => "LEASE6",
    };
    let fields = json!({
        "ADDRESS": address,
        "CLTT": last_contact,
        "DUID": duid,
        "HOSTNAME": data["name"].as_str().map(|name| format!("{}.", name.trim_end_matches('.'))),
        "HWADDR": data["mac"],
        "HWADDR_TYPE": hardware_type,
        "IAID": data["iaid"],
        "PREFERRED_LIFETIME": event.preferred_lifetime_secs,
        "PREFIX_LEN": length,
        "STATE": if (point, event.kind) == (COMMITTED, EventType::Declined) { "declined" } else { "default" },
        "SUBNET_ID": subnet_id(&data["link"]).unwrap_or(event.link_id),
        "TYPE": ia_name,
        "VALID_LIFETIME": event.valid_lifetime_secs,
    });
    add(prefix, fields);
    if point == COMMITTED {
        add("LEASES6", json!({ "SIZE": u8::from(!is_deleted) }));
        add("DELETED_LEASES6", json!({ "SIZE": u8::from(is_deleted) }));
    } else if event.kind == EventType::Renewed {
        add("PKT6_IA", json!({ "IAID": data["iaid"], "IA_TYPE": ia_code, "IA_T1": "", "IA_T2": "" }));
    }
    let message = match event.kind {
        EventType::Assigned => "REQUEST",
        EventType::Renewed => "RENEW",
        EventType::Released => "RELEASE",
        EventType::Declined => "DECLINE",
        EventType::Expired => {
            add("REMOVE", json!({ "LEASE": false }));
            return all;
        }
    };
    let query = json!({
        "CLIENT_ID": duid,
        "PROTO": "UDP",
        "REMOTE_ADDR": data["relay"].as_str().or(data["peer_address"].as_str()),
        "REMOTE_HWADDR": data["mac"],
        "REMOTE_HWADDR_TYPE": hardware_type,
        "TYPE": message,
    });
    add("QUERY6", query);
    add("QUERY6", UNKNOWN.into_iter().map(|name| (name, "")).collect());
    all
}

/// `leasehold import kea` names each link after Kea's subnet.
fn subnet_id(link: &Value) -> Option<u32> {
    link.as_str()?.strip_prefix("subnet-")?.parse().ok()
}
