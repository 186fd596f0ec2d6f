//! Selects a client's link from the receiving interface, link-addresses and Interface-Ids (SV-151 to SV-157). A
//! neighbour is always on the receiving interface's link, whatever its source address.
//!
//! Also counts messages per link for heartbeats (RFC 7031 §4.7). The store's leader compares both partners' counts to
//! decide whether each is serving.
//!
//! See RFC 9915 §13.1, RFC 6221 §5.1 (bridging relays send `::`) and RFC 7969 §3.2.

use super::config::position::LinkAt;
use super::config::topology::Topology;
use crate::codec::RelayChain;
use crate::engine::packet::Packet;
use leasehold_model::network::Link;
use leasehold_model::session::LinkReport;
use leasehold_proto::types::LinkId;
use std::collections::BTreeMap;

/// Link-local multicast scope (RFC 4291 §2.7).
const LINK_LOCAL_SCOPE: u8 = 2;

/// A client's link within a topology.
#[derive(Clone, Copy)]
pub(super) struct Location<'t> {
    pub(super) topology: &'t Topology,
    pub(super) link: LinkAt,
}

impl<'t> Location<'t> {
    pub(super) fn link(&self) -> &'t Link {
        self.topology.link(self.link)
    }
}

/// How a link was selected, for traces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkSource {
    /// The receiving interface.
    Interface,
    /// The source address of a direct message.
    SourceAddress,
    /// A relay's link-address.
    LinkAddress,
    /// Another relay field that the configuration maps to a link.
    Selector,
}

impl LinkSource {
    /// The displayed name, which is stable across versions.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Interface => "interface",
            Self::SourceAddress => "source-address",
            Self::LinkAddress => "link-address",
            Self::Selector => "selector",
        }
    }
}

type LinkMatch = (LinkAt, LinkSource);

/// Selects a message's link; `None` if none matches (SV-155). `received_on` is the receiving interface's link.
pub(super) fn choose(
    topology: &Topology,
    received_on: Option<LinkAt>,
    packet: &Packet<'_>,
    relay: Option<&RelayChain<'_>>,
) -> Option<LinkMatch> {
    let received_on = received_on.map(|link| (link, LinkSource::Interface));
    let (link, by) = match relay {
        Some(chain) => choose_relayed(topology, packet, chain, received_on),
        None if comes_from_neighbour(packet) => received_on,
        // The group's scope is wider than the link, so the sender may be remote and its source address forged.
        None if packet.destination.is_multicast() => None,
        // Unicast gets at most a UseMulticast response. The source address determines the link.
        None => {
            let by_source = topology.link_of_address(packet.source.to_bits());
            by_source
                .map(|link| (link, LinkSource::SourceAddress))
                .or(received_on)
        }
    }?;

    // Nothing but a link-address tells which segment of such a link the client is on.
    (by == LinkSource::LinkAddress || !topology.link(link).prefix_per_relay).then_some((link, by))
}

/// Whether a datagram originated on the receiving link: it has a link-scoped multicast destination or a link-local
/// source. Routers forward neither.
pub(super) fn comes_from_neighbour(packet: &Packet<'_>) -> bool {
    let [first, flags_and_scope, ..] = packet.destination.octets();
    (first == 0xff && flags_and_scope & 0x0f == LINK_LOCAL_SCOPE)
        || packet.source.is_unicast_link_local()
}

/// The innermost level that identifies a link decides (SV-152). If every link-address is `::`, the relays are bridges
/// on the receiving link.
fn choose_relayed(
    topology: &Topology,
    packet: &Packet<'_>,
    chain: &RelayChain<'_>,
    received_on: Option<LinkMatch>,
) -> Option<LinkMatch> {
    let levels = chain.levels();
    for (at, level) in levels.iter().enumerate().rev() {
        let address = level.header.link_address;
        let is_global = !address.is_unspecified() && !address.is_unicast_link_local();
        if is_global && let Some(link) = topology.link_of_address(address.to_bits()) {
            return Some((link, LinkSource::LinkAddress));
        }

        // Fall back to the configured selectors (SV-153). The relay's own address comes from the enclosing level or
        // the datagram.
        let enclosing = at.checked_sub(1).and_then(|outer| levels.get(outer));
        let relay = enclosing.map_or(packet.source, |outer| outer.header.peer_address);
        let selected = topology.link_by_selector(level, relay.to_bits());

        // A relay that sends a link-address has named the client's link, even if that link is
        // unknown here. An outer level would only give the link of that relay.
        if selected.is_some() || !address.is_unspecified() {
            return selected.map(|link| (link, LinkSource::Selector));
        }
    }

    received_on
}

/// Per-link counts, since the last heartbeat, of messages received and of those that the partner failed to answer.
/// Bounded by the number of configured links.
#[derive(Debug, Default)]
pub(super) struct LinkTraffic(BTreeMap<LinkId, LinkReport>);

impl LinkTraffic {
    pub(super) fn count_received(&mut self, link: LinkId) {
        self.report_mut(link).received += 1;
    }

    /// Counts a message that this frontend answered because the partner apparently did not: it was retransmitted or
    /// had no effect.
    pub(super) fn count_unanswered(&mut self, link: LinkId) {
        self.report_mut(link).unanswered += 1;
    }

    /// The counts since the last call, by link.
    pub(super) fn take(&mut self) -> Vec<LinkReport> {
        std::mem::take(&mut self.0).into_values().collect()
    }

    fn report_mut(&mut self, link: LinkId) -> &mut LinkReport {
        self.0.entry(link).or_insert(LinkReport {
            link,
            received: 0,
            unanswered: 0,
        })
    }
}
