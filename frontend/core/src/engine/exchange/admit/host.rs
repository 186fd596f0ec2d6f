//! Matches a client to a host reservation.
//!
//! If several relays supply a field, the one nearest the client wins. See RFC 9915 §11, RFC 6939 and RFC 4291
//! appendix A.

use super::line;
use crate::codec::{ClientMessage, Discard, RelayChain, RelayLevel};
use crate::engine::exchange::message::{Sender, listed_prefixes};
use crate::engine::leases::Leases;
use leasehold_model::host::{Host, HostKey, KeyField, KeyFields};
use leasehold_model::line::{Line, PSEUDO_DUID_TYPE, has_pseudo_duid};
use leasehold_model::network::Link;
use leasehold_model::relay_path::inner_relay;
use leasehold_model::session::HOST_KEYS_MAX;
use smallvec::SmallVec;
use std::sync::Arc;

/// Finds the host that sent a message, considering the IAs with these IAIDs, but no answers to lookups. Fails if hosts
/// are not loaded yet.
#[inline]
pub(crate) fn find(
    leases: &Leases,
    link: &Link,
    sender: Sender<'_, '_>,
    line: Option<&Line>,
    iaids: impl Iterator<Item = u32> + Clone,
) -> Result<Option<Arc<Host>>, Discard> {
    let hosts = leases.fixed().hosts().ok_or(Discard::NoConfiguration)?;
    if hosts.is_empty() {
        return Ok(None);
    }

    let found = try_fields(link, sender, |fields, link_layers, is_by_value| {
        let host = hosts.find(fields, link_layers, iaids.clone())?;
        // The attempt with the line's value counts only for a host that is keyed by such a value.
        // Any other host is left to the attempt with the client's own DUID.
        (!is_by_value || has_pseudo_duid(&host.key)).then_some(host)
    });
    if found.is_some_and(|host| !is_only_for_duid(&host.key)) {
        return Ok(found.cloned());
    }

    // A line outranks a DUID, which routers on other lines may have too.
    let of_line = found.and_then(|_| {
        try_fields(link, sender, |mut fields, _, _| {
            fields[KeyField::Duid as usize] = &[];
            hosts.find(fields, &[], iaids.clone())
        })
    });
    if let Some(host) = of_line
        && link.line_setting_of(host).is_some()
    {
        return Ok(Some(Arc::clone(host)));
    }

    let of_line = line.and_then(|line| line::host_behind_other_relay(leases, link, sender, line));
    Ok(of_line.or(found.cloned()))
}

fn is_only_for_duid(key: &HostKey) -> bool {
    KeyField::Duid.is_in(key.shape()) && key.is_without_port() && !has_pseudo_duid(key)
}

/// Every key under which the sender could have a host or an answer to a lookup.
#[cold]
pub(crate) fn keys_of(
    leases: &Leases,
    link: &Link,
    sender: Sender<'_, '_>,
    line: Option<&Line>,
) -> Vec<HostKey> {
    let mut keys = Vec::new();
    try_fields(link, sender, |fields, link_layers, _| {
        let iaids = sender.message.ias.iter().map(|ia| ia.iaid);
        leases
            .fixed()
            .hosts()?
            .try_keys(fields, link_layers, iaids, |key| {
                keys.extend(HostKey::from_bytes(key));
                (keys.len() > HOST_KEYS_MAX).then_some(())
            })
    });

    if link.lookup.is_some()
        && let Some(answer) = line::answer_keys(link, sender, line)
    {
        keys.push(answer.key);
        keys.extend(answer.alias);
    }

    keys
}

/// Calls `visit` with the sender's key fields and link-layer addresses, until it returns something. On a link with
/// `identify_by`, a first call has the line's value in place of the DUID, and `true`.
#[inline]
fn try_fields<T>(
    link: &Link,
    sender: Sender<'_, '_>,
    mut visit: impl FnMut(KeyFields<'_>, &[&[u8]], bool) -> Option<T>,
) -> Option<T> {
    let Sender {
        message,
        relay,
        packet,
    } = sender;
    let duid = message.client_id?;

    let levels = relay.map(RelayChain::levels).unwrap_or_default();
    let innermost = |key: for<'l> fn(&RelayLevel<'l>) -> Option<&'l [u8]>| {
        levels.iter().rev().find_map(key).unwrap_or_default()
    };

    let peers = levels.iter().map(|level| level.header.peer_address);
    let access_relay = relay.map(|_| inner_relay(peers).unwrap_or(packet.source).octets());

    // The fields are in the order of `KeyField`.
    let mut key = [
        link.name.as_bytes(),
        // An empty value must not hide an outer relay's value. A Remote-Id starts with an enterprise number.
        innermost(|level| level.interface_id.filter(|id| !id.is_empty())),
        innermost(|level| level.remote_id.filter(|id| id.len() > 4)),
        innermost(|level| level.subscriber_id.filter(|id| !id.is_empty())),
        &[],
        duid,
        &[],
        access_relay.as_slice().as_flattened(),
    ];

    if let Some(setting) = &link.identify_by {
        if let Some(line) = line::of_sender(setting, sender) {
            let pseudo_duid = line.pseudo_duid();
            let mut key = key;
            key[KeyField::Duid as usize] = &pseudo_duid;
            if let Some(found) = visit(key, &[], true) {
                return Some(found);
            }
        }

        // A client cannot claim a line by its DUID.
        if duid.starts_with(&PSEUDO_DUID_TYPE) {
            key[KeyField::Duid as usize] = &[];
        }
    }

    // If the relay reports the link-layer address, no other source counts. A DUID may hold the
    // address of another interface, or of the machine from which this one was cloned.
    if let Some(from_relay @ [high, low, _, ..]) = relay.and_then(RelayChain::client_link_layer) {
        return visit(
            key,
            &[from_relay, &link_layer([*high, *low], &from_relay[2..])],
            false,
        );
    }

    let from_address = link_layer_in_address(
        relay
            .map_or(packet.source, RelayChain::client_address)
            .octets(),
    );
    // The other sources still count, because wireless bridges and ND proxies substitute their own address.
    let direct = sender.direct_link_layer();
    visit(
        key,
        &[
            direct.as_slice().as_flattened(),
            &from_address,
            &link_layer_in_duid(duid),
        ],
        false,
    )
}

/// The sender's MAC address, from the most reliable source.
pub(crate) fn mac_of(sender: Sender<'_, '_>) -> Option<[u8; 6]> {
    ClientInterface::of(sender)
        .or_from_duid(sender.message.client_id.unwrap_or_default())
        .mac()
}

/// The MAC address recorded in a fixed lease that the client holds and lists. It stands in for a failed lookup.
pub(crate) fn recorded_mac(leases: &Leases, message: &ClientMessage<'_>) -> Option<[u8; 6]> {
    leases.fixed().hosts().filter(|hosts| !hosts.is_empty())?;
    message.ias.iter().find_map(|ia| {
        listed_prefixes(ia)
            .filter_map(|prefix| leases.fixed().holder(leases.records(), prefix))
            .filter(|(holder, _)| {
                Some(holder.duid.as_bytes()) == message.client_id && holder.iaid.0 == ia.iaid
            })
            .find_map(|(_, interface)| ClientInterface(interface).mac())
    })
}

/// Identifies one of a client's interfaces: by the modified EUI-64 of its MAC address, or else by the last 64 bits of
/// its link-local address, which are often the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ClientInterface(pub(crate) u64);

impl ClientInterface {
    pub(crate) const UNKNOWN: Self = Self(0);

    pub(crate) fn of(sender: Sender<'_, '_>) -> Self {
        let reported = match sender.relay {
            Some(relay) => relay.client_link_layer().and_then(Self::from_link_layer),
            None => sender.packet.link_layer.map(Self::from_mac),
        };
        if let Some(reported) = reported {
            return reported;
        }

        let address = sender.peer_address().octets();
        Self(
            address
                .last_chunk()
                .map_or(0, |last| u64::from_be_bytes(*last)),
        )
    }

    /// Converts a two-byte hardware type followed by a MAC address. `None` for any other length.
    pub(crate) fn from_link_layer(typed: &[u8]) -> Option<Self> {
        typed.get(2..)?.try_into().ok().map(Self::from_mac)
    }

    /// The modified EUI-64: `ff:fe` in the middle, and the universal/local bit inverted.
    fn from_mac([a, b, c, d, e, f]: [u8; 6]) -> Self {
        Self(u64::from_be_bytes([a ^ 2, b, c, 0xff, 0xfe, d, e, f]))
    }

    pub(crate) fn mac(self) -> Option<[u8; 6]> {
        let [a, b, c, 0xff, 0xfe, d, e, f] = self.0.to_be_bytes() else {
            return None;
        };
        Some([a ^ 2, b, c, d, e, f])
    }

    pub(crate) fn is_mac(self) -> bool {
        self.mac().is_some()
    }

    /// Falls back on the MAC address in the client's DUID.
    pub(crate) fn or_from_duid(self, duid: &[u8]) -> Self {
        if self.is_mac() {
            self
        } else {
            Self::from_link_layer(&link_layer_in_duid(duid)).unwrap_or(self)
        }
    }
}

/// Hardware type and address; empty if there are none.
type LinkLayer = SmallVec<u8, 32>;

fn link_layer(kind: [u8; 2], address: &[u8]) -> LinkLayer {
    // Some senders report Ethernet (1) as "IEEE 802" (6).
    let kind = if kind == [0, 6] { [0, 1] } else { kind };
    kind.iter().chain(address).copied().collect()
}

/// The link-layer address in a DUID-LLT (type 1) or DUID-LL (type 3).
fn link_layer_in_duid(duid: &[u8]) -> LinkLayer {
    match duid {
        [0, 1, high, low, _, _, _, _, address @ ..] | [0, 3, high, low, address @ ..] => {
            link_layer([*high, *low], address)
        }
        _ => LinkLayer::new(),
    }
}

/// The MAC address from which a link-local address was formed, if it ends in a modified EUI-64.
fn link_layer_in_address(address: [u8; 16]) -> LinkLayer {
    match address {
        [0xfe, 0x80, .., a, b, c, 0xff, 0xfe, d, e, f] => {
            LinkLayer::from(&[0, 1, a ^ 2, b, c, d, e, f])
        }
        _ => LinkLayer::new(),
    }
}
