//! A decoded message with its origin, and the leases that it lists. Every step reads these.

use crate::codec::{ClientMessage, Ia, IaKind, IaLease, RelayChain};
use crate::engine::leases::IaRef;
use crate::engine::packet::Packet;
use leasehold_proto::types::{Iaid, LinkId, Prefix};
use smallvec::SmallVec;
use std::net::Ipv6Addr;

/// A message with its relay chain and packet.
#[derive(Clone, Copy)]
pub(super) struct Sender<'a, 'm> {
    pub(super) message: &'a ClientMessage<'m>,
    pub(super) relay: Option<&'a RelayChain<'m>>,
    pub(super) packet: &'a Packet<'a>,
}

impl Sender<'_, '_> {
    /// The client's own address, normally a link-local one.
    pub(super) fn peer_address(&self) -> Ipv6Addr {
        self.relay
            .map_or(self.packet.source, RelayChain::client_address)
    }

    /// The hardware type and MAC address of a directly attached client.
    pub(super) fn direct_link_layer(&self) -> Option<[u8; 8]> {
        if self.relay.is_some() {
            return None;
        }

        // Hardware type 1 is Ethernet.
        let [a, b, c, d, e, f] = self.packet.link_layer?;
        Some([0, 1, a, b, c, d, e, f])
    }
}

/// Addresses or prefixes of one IA. Few clients have more than two, and a larger inline capacity would be copied with
/// every message.
pub(super) type Prefixes = SmallVec<Prefix, 2>;

/// The address or prefix in an IA option. `None` for `::` and `::/n`.
pub(super) fn listed_prefix(lease: &IaLease<'_>) -> Option<Prefix> {
    if lease.bits == 0 {
        return None;
    }
    Prefix::containing(lease.bits, u32::from(lease.len_bits)).ok()
}

/// The addresses or prefixes listed in an IA, in wire order, including duplicates. Does not allocate.
pub(super) fn listed_prefixes<'m>(ia: &Ia<'m>) -> impl Iterator<Item = Prefix> + use<'m> {
    ia.leases().filter_map(|lease| listed_prefix(&lease))
}

/// Whether any IA of a message lists this address or prefix.
pub(super) fn is_listed_in(message: &ClientMessage<'_>, prefix: Prefix) -> bool {
    message
        .ias
        .iter()
        .flat_map(listed_prefixes)
        .any(|listed| listed == prefix)
}

/// Like [`listed_prefixes`], but collected and deduplicated.
pub(super) fn distinct_prefixes(ia: &Ia<'_>) -> Prefixes {
    let mut all = SmallVec::new();
    // An IA can list hundreds of leases, so comparing each with all others would be slow.
    let mut sorted = Prefixes::new();
    for prefix in listed_prefixes(ia) {
        if let Err(at) = sorted.binary_search(&prefix) {
            sorted.insert(at, prefix);
            all.push(prefix);
        }
    }
    all
}

/// The first length-only hint in an IA_PD (PD-04). It is read from each message and never stored (PD-07).
pub(super) fn length_hint(ia: &Ia<'_>) -> Option<u8> {
    let bare = ia
        .leases()
        .find(|lease| ia.kind == IaKind::Pd && lease.bits == 0 && lease.len_bits > 0);
    bare.map(|lease| lease.len_bits)
}

pub(super) fn ias_of<'m>(
    link: LinkId,
    message: &'m ClientMessage<'_>,
) -> impl Iterator<Item = IaRef<'m>> {
    let duid = message.client_id.unwrap_or_default();
    message.ias.iter().map(move |ia| IaRef {
        link,
        duid,
        kind: ia.kind,
        iaid: Iaid(ia.iaid),
        client_hash: None,
        limits: None,
        line: None,
        device: None,
    })
}

/// The leases listed in a message, each with its IA.
pub(super) fn listed_by_ia<'m>(
    link: LinkId,
    message: &'m ClientMessage<'_>,
) -> impl Iterator<Item = (IaRef<'m>, Prefix)> {
    ias_of(link, message)
        .zip(&message.ias)
        .flat_map(|(ia_ref, ia)| listed_prefixes(ia).map(move |prefix| (ia_ref, prefix)))
}
