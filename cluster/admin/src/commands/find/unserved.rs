//! Formats the clients that got no lease.

use leasehold_client::unserved::UnservedClient;
use leasehold_common::output::sanitize;
use leasehold_common::table::{or_dash, table, text};

use crate::datetime;

/// More clients get only a row each.
const DETAILED_MAX: usize = 5;

pub(super) fn format(clients: &[UnservedClient]) -> String {
    if clients.len() <= DETAILED_MAX {
        return Vec::from_iter(clients.iter().map(details)).join("\n\n");
    }

    let mut rows = table(["last asked", "port", "duid", "why"]);
    for client in clients {
        rows.add_row([
            datetime::text(client.last_asked_unix_ms),
            or_dash(client.interface_id.as_ref().or(client.remote_id.as_ref())),
            or_dash(client.duid.as_ref()),
            sanitize(&client.explanation),
        ]);
    }
    format!("{}\n\n{}", details(&clients[0]), text(&rows))
}

fn details(client: &UnservedClient) -> String {
    let identity = list(&[
        ("DUID", &client.duid),
        ("MAC", &client.mac),
        ("from", &client.peer_address),
    ]);
    let line = list(&[
        ("Interface-Id", &client.interface_id),
        ("Remote-Id", &client.remote_id),
        ("Subscriber-Id", &client.subscriber_id),
    ]);
    let path = list(&[
        ("link", &client.link),
        ("relay", &client.relay),
        ("link-address", &client.link_address),
        ("frontend", &Some(client.frontend.clone())),
    ]);
    let asked = format!(
        "{} ({}, attempt {})",
        datetime::text(client.last_asked_unix_ms),
        client.message,
        client.attempts
    );

    let mut lacks = client.lacks.join(" and ");
    if client.partly_served {
        lacks.push_str(" (its other requests were met)");
    }

    let mut lines = Vec::new();
    for (label, value) in [
        ("client", identity),
        ("line", line),
        ("through", path),
        ("last asked", asked),
        ("lacks", lacks),
        ("why", client.explanation.clone()),
        ("message", client.reply_message.clone().unwrap_or_default()),
        ("what to do", client.advice.clone()),
    ] {
        if !value.is_empty() {
            lines.push(format!("{label:<12}{}", sanitize(&value)));
        }
    }
    lines.join("\n")
}

/// The values that are known, each after its label.
fn list(values: &[(&str, &Option<String>)]) -> String {
    let known = values
        .iter()
        .filter_map(|(label, value)| Some(format!("{label} {}", value.as_ref()?)));
    Vec::from_iter(known).join(", ")
}
