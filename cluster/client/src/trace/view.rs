//! JSON trace output. Field names are stable.
//!
//! Client-controlled bytes are hex, all text is escaped, and keys are never included (SEC-07).

use std::net::Ipv6Addr;

use leasehold_common::bytes::hex;
use leasehold_model::line::label_of;
use leasehold_proto::v1;
use leasehold_proto::v1::trace_answer::Body;
use serde::Serialize;

use crate::view::{address, prefix_text};

/// A line of JSON, or a block of text.
#[derive(Debug, Serialize)]
#[serde(tag = "line", rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "lives for one line")]
pub enum Line {
    /// The leader, `node`, has started the trace on these frontends.
    Started {
        node: String,
        frontends: Vec<String>,
    },
    /// Another frontend has joined the trace.
    Listening { frontend: String },
    /// Events were dropped because a queue in a frontend or the store was full.
    Dropped { by: String, events: u64 },
    /// The stream broke and is being reopened.
    Interrupted { reason: String },
    /// An immediate or deferred decision on a message.
    Event(Event),
}

impl Line {
    pub(super) fn from_proto(answer: &v1::TraceAnswer) -> Option<Self> {
        Some(match answer.body.as_ref()? {
            Body::Started(started) => Self::Started {
                node: escape(&started.node),
                frontends: started.frontends.iter().map(|f| escape(f)).collect(),
            },
            Body::Listening(listening) => Self::Listening {
                frontend: escape(&listening.frontend),
            },
            Body::Dropped(dropped) => {
                let by = if dropped.by.is_empty() {
                    "the store".to_owned()
                } else {
                    escape(&dropped.by)
                };
                Self::Dropped {
                    by,
                    events: dropped.events,
                }
            }
            Body::Event(event) => Self::Event(Event::from_proto(event)),
        })
    }
}

/// One decision by a frontend on a message.
#[derive(Debug, Serialize)]
pub struct Event {
    pub(super) frontend: String,
    pub(super) number: u64,
    /// The earlier event about the same message.
    pub(super) follows: Option<u64>,
    pub(super) wall_ms: u64,
    pub(super) cluster_ms_at_most: Option<u64>,
    #[serde(rename = "occasion")]
    pub(super) trigger: String,
    pub(super) interface: Option<String>,
    pub(super) source: Option<Ipv6Addr>,
    pub(super) relays: Vec<Relay>,
    pub(super) link_layer: Option<String>,
    pub(super) message: Option<String>,
    pub(super) transaction_id: String,
    pub(super) duid: Option<String>,
    pub(super) server_duid: Option<String>,
    pub(super) elapsed_ms: u32,
    pub(super) rapid_commit: bool,
    pub(super) requested_options: Vec<u32>,
    pub(super) asked: Vec<Ia>,
    pub(super) link: Option<String>,
    pub(super) link_by: Option<String>,
    pub(super) relationship: Option<String>,
    pub(super) decision: String,
    pub(super) reason: String,
    pub(super) text: String,
    pub(super) answer: Option<String>,
    pub(super) status: Option<Status>,
    pub(super) rapid_reply: bool,
    pub(super) answered: Vec<Ia>,
    pub(super) options_sent: Vec<u32>,
    pub(super) options_left_out: Vec<u32>,
    pub(super) notes: Vec<String>,
    pub(super) tests: Vec<String>,
}

/// A relay that forwarded the message, outermost first.
#[derive(Debug, Serialize)]
pub(super) struct Relay {
    pub(super) link_address: Option<Ipv6Addr>,
    pub(super) peer_address: Option<Ipv6Addr>,
    pub(super) interface_id: Option<String>,
    pub(super) remote_id: Option<String>,
    pub(super) relay_id: Option<String>,
    pub(super) subscriber_id: Option<String>,
    pub(super) hop_count: u32,
    /// The identifiers as `find` shows them.
    #[serde(skip)]
    pub(super) labels: Vec<String>,
}

/// A DHCPv6 status code and message.
#[derive(Debug, Serialize)]
pub(super) struct Status {
    pub(super) code: u32,
    pub(super) text: String,
}

/// An IA in the request or the response.
#[derive(Debug, Serialize)]
pub(super) struct Ia {
    pub(super) kind: &'static str,
    pub(super) iaid: u32,
    pub(super) leases: Vec<Lease>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) status: Option<Status>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) t1_secs: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) t2_secs: Option<u32>,
}

/// A lease in the request or the response.
#[derive(Debug, Serialize)]
pub(super) struct Lease {
    pub(super) lease: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) answer: Option<LeaseAnswer>,
}

/// Details of a lease in the response. Lifetimes are wire values: 4294967295 is infinite.
#[derive(Debug, Serialize)]
pub(super) struct LeaseAnswer {
    pub(super) what: String,
    pub(super) preferred_secs: u32,
    pub(super) valid_secs: u32,
    pub(super) pool: Option<String>,
    pub(super) range: String,
}

impl Event {
    fn from_proto(event: &v1::TraceEvent) -> Self {
        Self {
            frontend: escape(&event.frontend),
            number: event.number,
            follows: (event.follows != 0).then_some(event.follows),
            wall_ms: event.wall_ms,
            cluster_ms_at_most: (event.cluster_ms_at_most != 0).then_some(event.cluster_ms_at_most),
            trigger: escape(&event.occasion),
            interface: non_empty(&event.interface),
            source: address(&event.source),
            relays: event.relays.iter().map(relay).collect(),
            link_layer: non_empty_hex(&event.link_layer),
            message: non_empty(&event.message),
            transaction_id: hex(&event.transaction_id),
            duid: non_empty_hex(&event.duid),
            server_duid: non_empty_hex(&event.server_duid),
            elapsed_ms: event.elapsed_ms,
            rapid_commit: event.rapid_commit,
            requested_options: event.requested_options.clone(),
            asked: event.asked.iter().map(|asked| ia(asked, false)).collect(),
            link: non_empty(&event.link),
            link_by: non_empty(&event.link_by),
            relationship: non_empty(&event.relationship),
            decision: escape(&event.decision),
            reason: escape(&event.reason),
            text: escape(&event.text),
            answer: non_empty(&event.answer),
            status: event.status.as_ref().map(status),
            rapid_reply: event.rapid_reply,
            answered: event
                .answered
                .iter()
                .map(|answered| ia(answered, true))
                .collect(),
            options_sent: event.options_sent.clone(),
            options_left_out: event.options_left_out.clone(),
            notes: event.notes.iter().map(|note| escape(note)).collect(),
            tests: event.tests.iter().map(|test| escape(test)).collect(),
        }
    }
}

fn relay(raw: &v1::TraceRelay) -> Relay {
    let mut labels = Vec::new();
    for (name, value) in [
        ("interface-id", &raw.interface_id),
        ("remote-id", &raw.remote_id),
        ("relay-id", &raw.relay_id),
        ("subscriber-id", &raw.subscriber_id),
    ] {
        if !value.is_empty() {
            labels.push(format!("{name} {}", label_of(value)));
        }
    }

    Relay {
        labels,
        link_address: address(&raw.link_address),
        peer_address: address(&raw.peer_address),
        interface_id: non_empty_hex(&raw.interface_id),
        remote_id: non_empty_hex(&raw.remote_id),
        relay_id: non_empty_hex(&raw.relay_id),
        subscriber_id: non_empty_hex(&raw.subscriber_id),
        hop_count: raw.hop_count,
    }
}

fn ia(raw: &v1::TraceIa, is_answer: bool) -> Ia {
    let lease = |lease: &v1::TraceLease| Lease {
        lease: lease.prefix.as_ref().map(prefix_text).unwrap_or_default(),
        answer: is_answer.then(|| LeaseAnswer {
            what: escape(&lease.what),
            preferred_secs: lease.preferred_secs,
            valid_secs: lease.valid_secs,
            pool: non_empty(&lease.pool),
            range: escape(&lease.range),
        }),
    };

    Ia {
        kind: match v1::IaKind::try_from(raw.kind) {
            Ok(v1::IaKind::Na) => "ia_na",
            Ok(v1::IaKind::Pd) => "ia_pd",
            _ => "ia",
        },
        iaid: raw.iaid,
        leases: raw.leases.iter().map(lease).collect(),
        status: raw.status.as_ref().map(status),
        t1_secs: is_answer.then_some(raw.t1_secs),
        t2_secs: is_answer.then_some(raw.t2_secs),
    }
}

fn status(raw: &v1::TraceStatus) -> Status {
    Status {
        code: raw.code,
        text: escape(&raw.text),
    }
}

/// Escapes everything except printable ASCII, so that the text cannot control the terminal.
fn escape(text: &str) -> String {
    text.chars()
        .map(|c| {
            if c == ' ' || c.is_ascii_graphic() {
                c.to_string()
            } else {
                c.escape_unicode().to_string()
            }
        })
        .collect()
}

fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| escape(text))
}

fn non_empty_hex(bytes: &[u8]) -> Option<String> {
    (!bytes.is_empty()).then(|| hex(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trigger_keeps_its_released_json_name() {
        let event = v1::TraceEvent {
            occasion: "arrived".into(),
            ..Default::default()
        };
        assert_eq!(
            serde_json::to_value(Event::from_proto(&event)).unwrap()["occasion"],
            "arrived"
        );
    }
}
