//! Human-readable trace output: one block per message, with a header line and a line per detail.
//!
//! [`super::view`] has already escaped all text. Times are UTC, from the frontend's clock.

use std::fmt::Write;

use super::view::{Event, Ia, Lease, Line, Relay};

const DAY_MS: u64 = 86_400_000;
/// An infinite lifetime, T1 or T2.
const INFINITY_SECS: u32 = u32::MAX;

/// Formats one trace line, without a trailing newline.
pub fn block(line: &Line) -> String {
    match line {
        Line::Started { node, frontends } if frontends.is_empty() => {
            format!("-- trace started by leader {node}; no connected frontend can run it")
        }
        Line::Started { node, frontends } => {
            format!(
                "-- trace started by leader {node} on {}",
                frontends.join(", ")
            )
        }
        Line::Listening { frontend } => format!("-- {frontend} is tracing"),
        Line::Dropped { by, events } => format!("-- {by} dropped {events} trace events"),
        Line::Interrupted { reason } => format!("-- interrupted ({reason}); reconnecting"),
        Line::Event(event) => event_block(event),
    }
}

fn event_block(event: &Event) -> String {
    let mut out = header(event);
    let mut field = |label: &str, value: String| {
        if !value.is_empty() {
            // Writing into a String cannot fail.
            let _ = write!(out, "\n    {label:<9} {value}");
        }
    };

    field("decision", decision(event));
    field("client", client(event));
    for relay in &event.relays {
        field("relay", relay_text(relay));
    }
    field("requested", requested(event));
    field("link", link(event));
    for ia in &event.answered {
        field(&format!("{} {}", ia.kind, ia.iaid), reply_ia(ia));
    }
    field("options", options(event));
    for test in &event.tests {
        field("class", test.clone());
    }
    for note in &event.notes {
        field("note", note.clone());
    }
    out
}

fn header(event: &Event) -> String {
    let mut out = format!(
        "{} {} #{}",
        time_of_day(event.wall_ms),
        event.frontend,
        event.number
    );

    if let Some(follows) = event.follows {
        let _ = write!(out, " (after #{follows})");
    }
    let message = event.message.as_deref().unwrap_or("message");
    let _ = write!(out, " {message} {}", event.transaction_id);
    if let Some(source) = event.source {
        let _ = write!(out, " from {source}");
    }
    if let Some(interface) = &event.interface {
        let _ = write!(out, " on {interface}");
    }
    if event.trigger != "arrived" {
        let _ = write!(out, ", {}", trigger_label(&event.trigger));
    }
    out
}

/// The human-readable form of the JSON field `occasion`, whose values are stable.
fn trigger_label(trigger: &str) -> &str {
    match trigger {
        "judged-anew" => "re-evaluated",
        "asked-anew" => "adoption query retried",
        "undecided-in-time" => "adoption query timed out",
        "partner-had-its-time" => "timed out waiting for the partner",
        "partner-gave-no-sign" => "no binding update from the partner",
        "range-came" => "range granted",
        "no-range-in-time" => "timed out waiting for a range",
        "partner-had-two-seconds" => "two-second hold ended",
        "caught-up" => "after waiting for missed updates",
        "outside-system" => "after waiting for the link's lookup",
        "looked-up" => "after waiting for a store lookup",
        "decided" => "adoption query completed",
        "held-answer" => "outcome of the held Reply",
        other => other,
    }
}

fn decision(event: &Event) -> String {
    let mut out = match event.decision.as_str() {
        "kept" => "held",
        "not-sent" => "not sent",
        other => other,
    }
    .to_owned();

    if let Some(answer) = &event.answer {
        let rapid = if event.rapid_reply {
            " (rapid commit)"
        } else {
            ""
        };
        let answer = match answer.as_str() {
            "advertise" => "an Advertise",
            "reply" => "a Reply",
            other => other,
        };
        let _ = write!(out, " with {answer}{rapid}");
    }

    match (event.reason.as_str(), event.text.as_str()) {
        ("", "") => {}
        (reason, "") => {
            let _ = write!(out, ": {reason}");
        }
        (_, text) if event.decision == "kept" => {
            let _ = write!(out, ": {text}");
        }
        (reason, text) => {
            let _ = write!(out, ": {text} ({reason})");
        }
    }

    if let Some(status) = &event.status {
        let _ = write!(out, "; status {} {}", status.code, status.text);
    }
    out
}

fn client(event: &Event) -> String {
    let mut parts = Vec::new();
    parts.extend(event.duid.as_ref().map(|duid| format!("duid {duid}")));
    parts.extend(
        event
            .link_layer
            .as_ref()
            .map(|mac| format!("link-layer {mac}")),
    );
    parts.extend(
        event
            .server_duid
            .as_ref()
            .map(|duid| format!("to server {duid}")),
    );
    if event.elapsed_ms > 0 {
        parts.push(format!("elapsed time {} ms", event.elapsed_ms));
    }
    parts.join(", ")
}

fn relay_text(relay: &Relay) -> String {
    let address = |address: Option<std::net::Ipv6Addr>| {
        address.map_or_else(|| "-".to_owned(), |a| a.to_string())
    };
    let mut parts = vec![
        format!("link-address {}", address(relay.link_address)),
        format!("peer-address {}", address(relay.peer_address)),
    ];
    parts.extend_from_slice(&relay.labels);
    parts.join(", ")
}

fn requested(event: &Event) -> String {
    let mut parts: Vec<String> = event
        .asked
        .iter()
        .map(|ia| {
            let leases: Vec<&str> = ia.leases.iter().map(|lease| lease.lease.as_str()).collect();
            format!(
                "{} {}{}{}",
                ia.kind,
                ia.iaid,
                if leases.is_empty() { "" } else { ": " },
                leases.join(" ")
            )
        })
        .collect();

    if event.rapid_commit {
        parts.push("rapid commit".to_owned());
    }
    if !event.requested_options.is_empty() {
        parts.push(format!("options {}", codes(&event.requested_options)));
    }
    parts.join("; ")
}

fn link(event: &Event) -> String {
    let Some(link) = &event.link else {
        return String::new();
    };

    let by = event
        .link_by
        .as_ref()
        .map(|by| format!(" (by {by})"))
        .unwrap_or_default();
    let server = event
        .relationship
        .as_ref()
        .map(|r| format!(", relationship {r}"))
        .unwrap_or_default();
    format!("{link}{by}{server}")
}

fn reply_ia(ia: &Ia) -> String {
    let mut parts: Vec<String> = ia.leases.iter().map(lease).collect();
    if let Some(status) = &ia.status {
        parts.push(format!("status {} {}", status.code, status.text));
    }
    if !ia.leases.is_empty() {
        let timer = |secs: Option<u32>| format_secs(secs.unwrap_or(0));
        parts.push(format!(
            "T1 {}, T2 {}",
            timer(ia.t1_secs),
            timer(ia.t2_secs)
        ));
    }
    parts.join("; ")
}

fn lease(lease: &Lease) -> String {
    let Some(answer) = &lease.answer else {
        return lease.lease.clone();
    };

    let what = match answer.what.as_str() {
        "left" => "not extended",
        "given again" => "reassigned",
        other => other,
    };
    let range = match answer.range.as_str() {
        "own" => "in this frontend's range".to_owned(),
        "closed" => "in a closed range".to_owned(),
        "nobody" => "not in a granted range".to_owned(),
        partner => format!("in {partner}'s range"),
    };

    let preferred = format_secs(answer.preferred_secs);
    let valid = format_secs(answer.valid_secs);
    let pool = answer.pool.as_deref().unwrap_or("none");
    format!(
        "{} {what}, preferred {preferred}, valid {valid}, pool {pool}, {range}",
        lease.lease
    )
}

fn options(event: &Event) -> String {
    let mut parts = Vec::new();
    if !event.options_sent.is_empty() {
        parts.push(codes(&event.options_sent));
    }
    if !event.options_left_out.is_empty() {
        parts.push(format!(
            "omitted (too long): {}",
            codes(&event.options_left_out)
        ));
    }
    parts.join("; ")
}

fn codes(codes: &[u32]) -> String {
    codes
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(" ")
}

fn format_secs(secs: u32) -> String {
    if secs == INFINITY_SECS {
        "forever".to_owned()
    } else {
        format!("{secs} s")
    }
}

fn time_of_day(wall_ms: u64) -> String {
    let ms = wall_ms % DAY_MS;
    let hours = ms / 3_600_000;
    let minutes = ms / 60_000 % 60;
    let seconds = ms / 1000 % 60;
    format!("{hours:02}:{minutes:02}:{seconds:02}.{:03}", ms % 1000)
}
