//! A lease as the HTTP API, watches, searches, the history, hooks and the commands show it. Field names are stable.

use std::net::Ipv6Addr;

use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::v1::{self, ChangeKind, IaKind};
use schemars::JsonSchema;
use serde::Serialize;

use crate::history::{ClientView, hex, non_empty};
use crate::history_record;
use crate::wall_clock::{WallClock, whole_seconds};
use leasehold_model::relay_path;
use leasehold_model::search::Identifiers;

/// A lease. Times are in RFC 3339 format. Relay identifiers are text if printable, otherwise hex prefixed with `0x`.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct ClientLease {
    /// The address or delegated prefix.
    pub address: String,
    /// `active`, `expired`, `released`, `pending_free`, `free`, `abandoned` or `reset`.
    pub state: String,
    /// The name of the client's link.
    pub link: String,
    /// `null` for a fixed lease.
    pub pool: Option<String>,
    /// Whether the lease belongs to a host reservation instead of a pool.
    pub fixed: bool,
    /// The host reservation of a fixed lease.
    pub host: Option<String>,
    /// The host that has reserved the address, even if the lease is not a fixed one yet.
    pub reserved_for: Option<String>,
    /// The client's DUID, in hex.
    pub duid: String,
    /// `na` for an address, `pd` for a prefix.
    pub ia: &'static str,
    /// The IAID that the client chose.
    pub iaid: u32,
    /// The client's MAC address, if it is known.
    pub mac: Option<String>,
    /// The client's DNS name.
    pub fqdn: Option<String>,
    /// `null` if infinite, like the lifetimes.
    pub valid_until: Option<String>,
    /// As last sent to the client.
    pub preferred_lifetime_secs: Option<u32>,
    /// As last sent to the client.
    pub valid_lifetime_secs: Option<u32>,
    /// When the store recorded the state.
    pub state_since: Option<String>,
    /// When the client's last message arrived.
    pub client_last_contact: Option<String>,
    /// The frontend that last changed the lease.
    pub frontend: Option<String>,
    /// The log index of the lease's last change.
    pub version: Option<u64>,
    /// Whether the client accepts Reconfigure.
    pub reconfigure: bool,
    /// Whether the address is kept out of use, after a Decline or by an operator.
    pub in_quarantine: bool,
    /// Whether the quarantine lasts only until the client's lease expires, because an operator has ended either.
    pub awaits_expiry: bool,
    /// `null` if only an operator can end the quarantine, or if there is none.
    pub quarantine_until: Option<String>,
    /// After a restore, why the lease is not known to be current.
    pub unconfirmed: Option<&'static str>,
    /// The address of the access relay. This and the remaining fields are `null` if the client is not relayed.
    pub relay: Option<String>,
    /// The relay's link-address field.
    pub link_address: Option<String>,
    /// The client's source address.
    pub peer_address: Option<Ipv6Addr>,
    /// The Interface-Id.
    pub interface_id: Option<String>,
    /// The Remote-Id, after its enterprise number.
    pub remote_id: Option<String>,
    /// The Subscriber-Id.
    pub subscriber_id: Option<String>,
}

impl From<&v1::LeaseInfo> for ClientLease {
    fn from(info: &v1::LeaseInfo) -> Self {
        let default = v1::Lease::default();
        let lease = info.lease.as_ref().unwrap_or(&default);
        let extra = Lease::try_from(lease).ok().and_then(|lease| lease.extra);
        let binding = lease.binding.clone().unwrap_or_default();
        let holder = v1::Holder {
            prefix: lease.prefix.clone(),
            duid: binding.duid,
            kind: binding.kind,
            iaid: binding.iaid,
            link: info.link_name.clone(),
            pool: info.pool_name.clone(),
            path: extra
                .as_ref()
                .and_then(|extra| relay_path::parse(extra.relay()?)),
            client_interface: 0,
        };

        let clock = WallClock::of_response(&info.clock, info.cluster_time_ms, info.unix_ms);
        let finite = |secs| (secs != u32::MAX).then_some(secs);
        let in_quarantine = info.quarantine_until_ms > 0;
        let name = lease.name.as_ref().filter(|name| !name.is_cleared());
        Self {
            state: match LeaseState::try_from(lease.state) {
                Ok(state) => state.name().to_lowercase().replace('-', "_"),
                Err(_) => format!("unknown_{}", lease.state),
            },
            fixed: info.fixed,
            host: non_empty(info.host.clone()),
            reserved_for: non_empty(info.reserved_for.clone()),
            fqdn: name.map(|name| name.fqdn.escape_default().to_string()),
            valid_until: clock.text(lease.valid_until_ms),
            preferred_lifetime_secs: finite(lease.preferred_lifetime_secs),
            valid_lifetime_secs: finite(lease.valid_lifetime_secs),
            state_since: clock.text(lease.state_since_ms),
            client_last_contact: last_contact_unix_ms(info).and_then(whole_seconds),
            frontend: non_empty(info.frontend.clone()),
            version: (lease.version > 0).then_some(lease.version),
            reconfigure: lease.reconfigure,
            in_quarantine,
            awaits_expiry: info.awaits_expiry,
            quarantine_until: if in_quarantine {
                clock.text(info.quarantine_until_ms)
            } else {
                None
            },
            unconfirmed: match lease.confirmation() {
                v1::Confirmation::Confirmed => None,
                v1::Confirmation::HandedOver | v1::Confirmation::Restored => {
                    Some("awaiting-renewal")
                }
                v1::Confirmation::Outdated => Some("outdated"),
                v1::Confirmation::Disputed => Some("disputed"),
            },
            ..Self::of_client(
                &holder,
                &Identifiers::of_client(&holder.duid, extra.as_ref()),
            )
        }
    }
}

impl ClientLease {
    fn of_client(holder: &v1::Holder, identifiers: &Identifiers) -> Self {
        let client = ClientView::from(holder);
        Self {
            address: client.lease,
            link: client.link,
            pool: client.pool,
            duid: client.duid,
            ia: client.ia,
            iaid: holder.iaid,
            mac: mac_text(identifiers),
            relay: client.relay,
            link_address: client.link_address,
            peer_address: client.peer_address.and_then(|address| address.parse().ok()),
            interface_id: client.interface_id,
            remote_id: client.remote_id,
            subscriber_id: client.subscriber_id,
            ..Self::default()
        }
    }

    /// The lease after a change in the history, which does not record every field. `None` for a registration.
    #[must_use]
    pub fn of_change(change: &v1::Change) -> Option<Self> {
        let made_unix_ms = history_record::made_unix_ms(change);
        let (state, since) = match change.kind() {
            ChangeKind::Leased => ("active", made_unix_ms),
            ChangeKind::Renewed => ("active", change.since_unix_ms),
            ChangeKind::Expired => ("expired", made_unix_ms),
            ChangeKind::Declined => ("abandoned", made_unix_ms),
            _ => ("released", made_unix_ms),
        };

        let lease = Self::recorded(change.holder.as_ref()?, state, since, change.until_unix_ms)?;
        Some(Self {
            frontend: non_empty(change.frontend.clone()),
            ..lease
        })
    }

    /// The lease at the end of an assignment in the history, like [`Self::of_change`].
    #[must_use]
    pub fn of_assignment(assignment: &v1::Holding) -> Option<Self> {
        let until = assignment.until_unix_ms;
        let (state, since) = match assignment.end.as_str() {
            "held" | "moved" => ("active", assignment.from_unix_ms),
            "expired" => ("expired", until),
            "declined" => ("abandoned", until),
            _ => ("released", until),
        };
        Self::recorded(assignment.holder.as_ref()?, state, since, until)
    }

    fn recorded(
        holder: &v1::Holder,
        state: &str,
        since_unix_ms: u64,
        until_unix_ms: u64,
    ) -> Option<Self> {
        (holder.kind() != IaKind::Unspecified).then(|| Self {
            state: state.to_owned(),
            fixed: holder.pool.is_empty(),
            in_quarantine: state == "abandoned",
            state_since: whole_seconds(since_unix_ms),
            valid_until: whole_seconds(until_unix_ms),
            ..Self::of_client(holder, &Identifiers::of_holder(holder))
        })
    }
}

/// When a lease's client was last heard.
#[must_use]
pub fn last_contact_unix_ms(info: &v1::LeaseInfo) -> Option<u64> {
    let lease = info.lease.as_ref()?;
    if lease.contact_unix_ms != 0 {
        return Some(lease.contact_unix_ms);
    }

    // During a store outage, a frontend's estimate of cluster time runs ahead.
    let contact_ms = lease.client_last_contact_ms.min(info.cluster_time_ms);
    WallClock::of_response(&info.clock, info.cluster_time_ms, info.unix_ms).unix_ms(contact_ms)
}

/// A client's MAC address with colons, if it is known.
#[must_use]
pub fn mac_text(identifiers: &Identifiers) -> Option<String> {
    let octets: Vec<_> = identifiers.mac()?.chunks(1).map(hex).collect();
    Some(octets.join(":"))
}
