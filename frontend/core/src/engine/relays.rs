//! Relay access control, and reports about ignored relays (SEC-04, SEC-05, SV-155).
//!
//! Relays are accepted by interface and source address. A relay used by a recorded lease also stays accepted on an
//! unlisted interface. Reporting costs nothing for accepted relays. The list of ignored relays is bounded, and each
//! causes at most one extra decode.

use super::exchange::LocalNetwork;
use super::leases::Leases;
use super::packet::Packet;
use crate::codec::wire::msg;
use crate::codec::{RelayChain, RelayHeader, decode};
use leasehold_model::network::Network;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::Prefix;
use std::net::Ipv6Addr;
use std::time::Duration;

/// Maximum relays reported at a time, because source addresses can be spoofed.
const REPORTED_MAX: usize = 64;
/// A relay is reported until it has been silent for this long, or the configuration changes.
const REPORTED_FOR: Duration = Duration::from_secs(15 * 60);

/// Why a relayed message is not accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RelayRefusal {
    /// The relay is not in the network file's list of relays.
    UnlistedRelay,
    /// The interface is for clients only. A relayed message there could be forged by a client.
    ClientsOnly,
    /// The interface is not in the node file's list of interfaces.
    UnlistedInterface,
}

/// Checks whether a Relay-forward is accepted from this source and interface.
pub(super) fn check(
    network: &Network,
    local: &LocalNetwork,
    leases: &Leases,
    packet: &Packet<'_>,
) -> Result<(), RelayRefusal> {
    let source = packet.source.to_bits();
    let is_listed = network
        .relays
        .iter()
        .any(|relays| relays.contains(Prefix::address(source)));
    if !is_listed && !network.relays.is_empty() {
        return Err(RelayRefusal::UnlistedRelay);
    }

    match local.interface(packet.interface_index) {
        Some(interface) if interface.relays || interface.link.is_none() => Ok(()),
        Some(_) => Err(RelayRefusal::ClientsOnly),
        // Without a list of interfaces the frontend serves only relays, on any interface.
        None if local.interfaces().is_empty()
            || is_listed
            || leases.known_relays().has_served_through(source) =>
        {
            Ok(())
        }
        None => Err(RelayRefusal::UnlistedInterface),
    }
}

/// Why a relay gets no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum IgnoreReason {
    Refused(RelayRefusal),
    /// No configured link matches the relay's data.
    NoLink {
        /// The innermost link-address that is not `::`.
        link_address: Ipv6Addr,
    },
}

/// A relay that gets no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct IgnoredRelay {
    /// The receiving interface.
    pub interface_index: u32,
    pub relay: Ipv6Addr,
    pub reason: IgnoreReason,
    /// How many of its messages were ignored.
    pub messages: u32,
}

/// Tracks ignored relays, so that each is logged once and shown in the status.
#[derive(Debug, Default)]
pub(super) struct IgnoredRelays {
    /// In the order in which they were first seen.
    known: Vec<Sighting>,
    unreported: Vec<IgnoredRelay>,
}

#[derive(Debug)]
struct Sighting {
    key: SightingKey,
    relay: IgnoredRelay,
    until: LocalTime,
}

/// The parts of a relayed datagram that are available without decoding it.
#[derive(Debug, PartialEq, Eq)]
struct SightingKey {
    interface_index: u32,
    relay: u128,
    /// That of the outermost level, or 0 if the relay is not accepted.
    link_address: u128,
}

impl IgnoredRelays {
    /// Records a datagram discarded because of its relay or link. `verdict` is the result of [`check`].
    #[cold]
    pub(super) fn record(
        &mut self,
        now: LocalTime,
        packet: &Packet<'_>,
        verdict: Result<(), RelayRefusal>,
    ) {
        if packet.bytes.first() != Some(&msg::RELAY_FORWARD) {
            return;
        }
        let Some(header) = RelayHeader::read(packet.bytes) else {
            return;
        };

        // If the relay is not accepted, its link-address does not matter.
        let link_bits = if verdict.is_ok() {
            header.link_address.to_bits()
        } else {
            0
        };
        let key = SightingKey {
            interface_index: packet.interface_index,
            relay: packet.source.to_bits(),
            link_address: link_bits,
        };

        self.known.retain(|sighting| now < sighting.until);
        if let Some(sighting) = self.known.iter_mut().find(|sighting| sighting.key == key) {
            sighting.until = now + REPORTED_FOR;
            sighting.relay.messages = sighting.relay.messages.saturating_add(1);
            return;
        }

        if self.known.len() >= REPORTED_MAX || self.unreported.len() >= REPORTED_MAX {
            return;
        }

        let reason = match verdict {
            Err(refusal) => IgnoreReason::Refused(refusal),
            Ok(()) => IgnoreReason::NoLink {
                link_address: innermost_link_address(packet.bytes),
            },
        };
        let relay = IgnoredRelay {
            interface_index: packet.interface_index,
            relay: packet.source,
            reason,
            messages: 1,
        };

        self.known.push(Sighting {
            key,
            relay,
            until: now + REPORTED_FOR,
        });
        self.unreported.push(relay);
    }

    pub(super) fn recent(&self, now: LocalTime) -> Vec<IgnoredRelay> {
        self.known
            .iter()
            .filter(|sighting| now < sighting.until)
            .map(|sighting| sighting.relay)
            .collect()
    }

    /// Resets deduplication after a configuration change, so that relays that are still ignored are reported again.
    pub(super) fn reset(&mut self) {
        self.known.clear();
    }

    pub(super) fn take(&mut self) -> Vec<IgnoredRelay> {
        std::mem::take(&mut self.unreported)
    }
}

/// The innermost link-address that is not `::`; `::` if there is none.
fn innermost_link_address(bytes: &[u8]) -> Ipv6Addr {
    let decoded = decode(bytes).ok();
    let chain = decoded.as_ref().and_then(|decoded| decoded.relay.as_ref());
    chain
        .and_then(RelayChain::link_level)
        .map_or(Ipv6Addr::UNSPECIFIED, |level| level.header.link_address)
}
