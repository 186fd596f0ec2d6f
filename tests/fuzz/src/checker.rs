//! Invariants of every response: it decodes, fits the size limit, has valid lifetimes and contains only leases from
//! the pools.

use leasehold_frontend_core::codec::reply::{ServerMessage, ServerMessageKind, unwrap_relay_reply};
use leasehold_frontend_core::codec::wire::{msg, status};
use leasehold_frontend_core::codec::{IaKind, MessageKind, RelayHeader, TransactionId, decode};
use leasehold_proto::types::Prefix;

/// The largest UDP payload that every node can reassemble, in bytes (SV-113).
const PAYLOAD_LEN_MAX: usize = 1452;
/// Prefixes that contain the pools of all configurations (SEC-13).
const POOLS: [(&str, u32); 2] = [("2001:db8:1::", 64), ("2001:db8:8000::", 48)];

/// The request fields that a response must echo.
pub(crate) struct RequestFields {
    kind: MessageKind,
    transaction_id: TransactionId,
    client_id: Option<Vec<u8>>,
    /// The headers of the relay levels, outermost first.
    levels: Vec<RelayHeader>,
}

impl RequestFields {
    /// Returns `None` if the datagram does not decode.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let decoded = decode(bytes).ok()?;
        let message = &decoded.message;
        Some(Self {
            kind: message.kind,
            transaction_id: message.transaction_id,
            client_id: message.client_id.map(<[u8]>::to_vec),
            levels: decoded.relay.as_ref().map_or_else(Vec::new, |chain| {
                chain.levels().iter().map(|level| level.header).collect()
            }),
        })
    }
}

/// Checks a response and returns the leases that its client may use.
///
/// # Panics
///
/// If the response violates a rule. The message identifies the rule.
pub(crate) fn check_response(bytes: &[u8], request: Option<&RequestFields>) -> Vec<Prefix> {
    assert!(
        bytes.len() <= PAYLOAD_LEN_MAX,
        "SV-113: {} bytes",
        bytes.len()
    );
    let mut levels = Vec::new();
    let mut payload = bytes;
    if bytes.first() == Some(&msg::RELAY_REPLY) {
        let relay = unwrap_relay_reply(bytes).expect("SV-171: a Relay-reply can be unwrapped");
        levels = relay.levels.iter().map(|level| level.header).collect();
        payload = relay.payload;
    }
    let message = ServerMessage::decode(payload).expect("the response decodes");
    if let Some(request) = request {
        assert_eq!(message.transaction_id, request.transaction_id, "SV-201");
        assert_eq!(message.client_id, request.client_id.as_deref(), "SV-201");
        assert!(levels == request.levels, "SV-171: each level is mirrored");
        let is_reply = message.kind == ServerMessageKind::Reply;
        assert_eq!(
            is_reply,
            request.kind != MessageKind::Solicit || message.rapid_commit,
            "SV-301, SV-302"
        );
    }
    assert!(message.server_id.is_some(), "SV-201");
    // A Reply to a Solicit follows the same rules as a Reply to a Request (SV-302).
    let requests_leases = |kind: MessageKind| match kind {
        MessageKind::Request | MessageKind::Confirm => true,
        MessageKind::Solicit => message.rapid_commit,
        _ => false,
    };
    let allows_not_on_link = message.kind == ServerMessageKind::Reply
        && request.is_none_or(|request| requests_leases(request.kind));
    let statuses = message
        .ias
        .iter()
        .map(|ia| ia.status)
        .chain([message.status])
        .flatten();
    for status in statuses {
        assert!(
            allows_not_on_link || status.code != status::NOT_ON_LINK,
            "NotOnLink"
        );
        assert!(
            std::str::from_utf8(status.text)
                .is_ok_and(|text| text.chars().all(|c| !c.is_control())),
            "SV-114"
        );
    }
    let mut live = Vec::new();
    let mut timers = Vec::new();
    for ia in &message.ias {
        assert!(
            ia.timers.t1_secs <= ia.timers.t2_secs || ia.timers.t2_secs == 0,
            "SV-209: {:?}",
            ia.timers
        );
        let mut is_empty = true;
        for lease in ia.leases() {
            is_empty = false;
            let prefix =
                Prefix::new(lease.bits, u32::from(lease.len_bits)).expect("PD-02: no host bits");
            assert!(lease.preferred_secs <= lease.valid_secs, "SV-209: {prefix}");
            // A lease with lifetime 0 echoes the client's, which may be outside all pools.
            if lease.valid_secs > 0 {
                assert_eq!(prefix.is_address(), ia.kind == IaKind::Na, "{prefix}");
                assert!(
                    POOLS.iter().any(|within| inside(*within, prefix)),
                    "SEC-13: {prefix}"
                );
                live.push(prefix);
            }
        }
        if is_empty {
            assert!(ia.status.is_some(), "SV-215: an empty IA without a status");
            assert_eq!((ia.timers.t1_secs, ia.timers.t2_secs), (0, 0), "SV-215");
        } else {
            timers.push((ia.timers.t1_secs, ia.timers.t2_secs));
        }
    }
    timers.dedup();
    assert!(timers.len() <= 1, "SV-207: {timers:?}");
    let mut distinct = live.clone();
    distinct.sort_unstable();
    distinct.dedup();
    assert_eq!(distinct.len(), live.len(), "SV-212: one lease twice");
    live
}

fn inside((address, length): (&str, u32), prefix: Prefix) -> bool {
    let bits = address
        .parse::<std::net::Ipv6Addr>()
        .expect("an address")
        .to_bits();
    Prefix::new(bits, length)
        .expect("a prefix")
        .contains(prefix)
}
