//! Explains why a client got no lease, and what to do about it.

use leasehold_model::relay_path;
use leasehold_model::search::Identifiers;
use leasehold_proto::v1::{self, UnservedReason as Reason};
use leasehold_store_formats::history::{ClientView, format_timestamp};
use leasehold_store_formats::lease::mac_text;
use schemars::JsonSchema;
use serde::Serialize;

use crate::view::non_empty;

/// A client that asked for a lease, did not get it, and has not been served since.
#[derive(Serialize, JsonSchema)]
pub struct UnservedClient {
    pub last_asked: Option<String>,
    #[serde(skip)]
    pub last_asked_unix_ms: u64,
    pub first_asked: Option<String>,
    /// The number of messages that the frontend has refused.
    pub attempts: u64,
    /// The type of the client's message, or `malformed`.
    pub message: String,
    pub frontend: String,
    /// Null if no link matches.
    pub link: Option<String>,
    pub duid: Option<String>,
    pub mac: Option<String>,
    pub peer_address: Option<String>,
    /// Null for a directly attached client.
    pub relay: Option<String>,
    pub link_address: Option<String>,
    pub interface_id: Option<String>,
    pub remote_id: Option<String>,
    pub subscriber_id: Option<String>,
    /// What the client did not get: `address`, `prefix` or both.
    pub lacks: Vec<String>,
    /// Whether it got some of the leases that it asked for.
    pub partly_served: bool,
    /// A stable code, such as `pool_full`. Later releases may add codes.
    pub reason: String,
    pub explanation: String,
    /// The text with which a lookup refused the client.
    pub reply_message: Option<String>,
    pub advice: String,
    pub matched_by: String,
    pub partial: bool,
}

/// The unserved clients that a search has found, and why there may be others.
#[must_use]
pub fn of_search(answer: &v1::SearchAnswer) -> (Vec<UnservedClient>, Option<String>) {
    let Some(found) = &answer.unserved else {
        return (Vec::new(), None);
    };

    let clients = found
        .clients
        .iter()
        .map(|client| UnservedClient::new(client, found.unix_ms));
    (clients.collect(), non_empty(&found.gaps.join("; ")))
}

impl UnservedClient {
    fn new(client: &v1::UnservedClient, unix_ms: u64) -> Self {
        let relay = client.relay_data();
        let view = ClientView::from(&v1::Holder {
            duid: client.duid.clone(),
            path: relay.and_then(relay_path::parse),
            ..Default::default()
        });

        let mut lacks = Vec::new();
        if client.lacks_address {
            lacks.push("address".to_owned());
        }
        if client.lacks_prefix {
            lacks.push("prefix".to_owned());
        }

        let reason = client.reason();
        let last_asked_unix_ms = unix_ms.saturating_sub(client.last_asked_ago_ms);
        Self {
            explanation: explanation(client, &view, &lacks.join(" or ")),
            advice: advice(reason).to_owned(),
            reason: reason
                .as_str_name()
                .trim_start_matches("UNSERVED_REASON_")
                .to_lowercase(),
            reply_message: non_empty(&client.detail).filter(|_| reason == Reason::LookupRefused),
            last_asked: format_timestamp(last_asked_unix_ms),
            last_asked_unix_ms,
            first_asked: format_timestamp(unix_ms.saturating_sub(client.first_asked_ago_ms)),
            attempts: client.attempts,
            message: client.message.clone(),
            frontend: client.frontend.clone(),
            link: non_empty(&client.link),
            duid: non_empty(&view.duid),
            mac: mac_text(&Identifiers::of_unserved(client)),
            peer_address: relay.map(|relay| relay.peer_address.to_string()),
            relay: view.relay,
            link_address: view.link_address,
            interface_id: view.interface_id,
            remote_id: view.remote_id,
            subscriber_id: view.subscriber_id,
            lacks,
            partly_served: client.partly_served,
            matched_by: client.matched_by.clone(),
            partial: client.partial,
        }
    }
}

fn explanation(client: &v1::UnservedClient, view: &ClientView, lacks: &str) -> String {
    let v1::UnservedClient {
        subject,
        detail,
        link,
        frontend,
        ..
    } = client;
    match client.reason() {
        Reason::LookupRefused => format!("lookup `{subject}` refused the client"),
        Reason::LookupUnknown => format!("lookup `{subject}` does not know the client"),
        Reason::LookupInvalid => format!("lookup `{subject}` gave an invalid answer: {detail}"),
        Reason::LookupFailed => format!("lookup `{subject}` failed: {detail}"),
        Reason::LookupPending => format!("lookup `{subject}` did not answer in time"),
        Reason::PoolFull => {
            format!("the client's pools on link `{link}` are full: no {lacks} is free")
        }
        Reason::NoPool => format!("link `{link}` has no {lacks} pool that the client may use"),
        Reason::NoFreeRange => format!("{frontend} had no free {lacks} in its part of the pools"),
        Reason::ReservationUnavailable => format!(
            "the reservation of host `{subject}` is in use, has not started or does not fit this link"
        ),
        Reason::ReservationUnconfirmed => {
            format!("the reservation of host `{subject}` is unconfirmed after a restore")
        }
        Reason::ClassDrops => format!("the client is dropped by class `{subject}`"),
        Reason::ClassRequired => {
            format!("the client is in none of the classes that link `{link}` serves")
        }
        Reason::ReconfigureRequired => {
            format!("link `{link}` requires Reconfigure Accept, which the client did not send")
        }
        Reason::LeaseLimit => format!("another lease would exceed the limit {subject}"),
        Reason::RateLimit => "the client or its port exceeded the rate limit".to_owned(),
        Reason::UnknownLink => match &view.link_address {
            Some(address) => {
                format!("unknown link: no link matches the relay's link-address {address}")
            }
            None => format!("unknown link: {frontend} has no link on the receiving interface"),
        },
        Reason::RelayNotListed => "the relay is not among the allowed relays".to_owned(),
        Reason::RelayInterface => {
            format!("{frontend} does not accept relays on the receiving interface")
        }
        Reason::NotOnLink => {
            format!("the client asked for an address that is not on link `{link}`")
        }
        Reason::LeaseNotRenewed => {
            "the client asked to keep a lease that is unknown or no longer its own".to_owned()
        }
        Reason::OfferNotTaken => {
            format!("{frontend} offers a lease, but the client keeps soliciting")
        }
        Reason::StoreUnreachable => format!("{frontend} needed the store, and could not reach it"),
        Reason::NotReady => format!("{frontend} was starting, or had no network configuration"),
        Reason::InvalidMessage => format!("the message is invalid: {detail}"),
        Reason::Discarded => format!("the message was discarded: {detail}"),
        Reason::Unspecified => "only a newer release of leasehold can show the reason".to_owned(),
    }
}

const fn advice(reason: Reason) -> &'static str {
    match reason {
        Reason::LookupRefused => {
            "check the subscriber's account in that system, then make the client retry"
        }
        Reason::LookupUnknown => {
            "add the subscriber to that system, or set `lookup_unknown` on the link"
        }
        Reason::LookupInvalid => "correct the subscriber's record in that system",
        Reason::LookupFailed => {
            "see `leasehold status` and `leasehold lookups`; the link's `lookup_fallback` can serve clients meanwhile"
        }
        Reason::LookupPending => "make the client retry; if this lasts, see `leasehold lookups`",
        Reason::PoolFull => "see `leasehold pools`, and add a pool to the link",
        Reason::NoPool => {
            "add such a pool, or check whether the pools have `renew_only` or `empty_by`, or require a class or Prefix Exclude"
        }
        Reason::NoFreeRange => {
            "make the client retry, unless `leasehold pools` shows that space is closed"
        }
        Reason::ReservationUnavailable => {
            "see `leasehold hosts --waiting`, or run `leasehold find` with the host's name to see who has the lease"
        }
        Reason::ReservationUnconfirmed => {
            "see `leasehold hosts --waiting` for the override that confirms it, usually `leasehold recover --same-network`"
        }
        Reason::ClassDrops => {
            "to serve the client, take it out of the class, or remove the class's `drop`"
        }
        Reason::ClassRequired => {
            "add the client to one of the link's `classes`, for example with a host reservation"
        }
        Reason::ReconfigureRequired => {
            "enable Reconfigure on the client, or remove `require_reconfigure_accept`"
        }
        Reason::LeaseLimit => {
            "end unused leases with `leasehold lease end`, or raise the limit in the network file"
        }
        Reason::RateLimit => {
            "look for a faulty client or a loop, or raise `messages_per_client` or `messages_per_port`"
        }
        Reason::UnknownLink => {
            "add the link to the network file, or correct the relay or the frontend's [[interface]]"
        }
        Reason::RelayNotListed => {
            "if the relay is yours, add its address to `server.relays` in the network file"
        }
        Reason::RelayInterface => {
            "if the relay is yours, set `relays = true` on that [[interface]] in the frontend's file"
        }
        Reason::NotOnLink => "restart the client, so that it asks for a new lease",
        Reason::LeaseNotRenewed => {
            "restart the client, so that it asks for a new lease, unless `leasehold pools` shows that the pool is closed after a restore"
        }
        Reason::StoreUnreachable | Reason::NotReady => {
            "see `leasehold status`, then make the client retry"
        }
        Reason::OfferNotTaken => {
            "check the path from the frontend back to the relay and the client; if offers arrive, see why the client rejects them"
        }
        Reason::InvalidMessage => "check the firmware and settings of the client and its relay",
        Reason::Discarded | Reason::Unspecified => {
            "start `leasehold trace`, and make the client retry"
        }
    }
}
