//! Finds which host a client is, and builds its Client FQDN option.
//!
//! If several relays say something of the client, the relay nearest to it counts. Source: RFC 9915 §11, RFC 6939, RFC
//! 4291 appendix A, RFC 4704.

use super::classes::Sender;
use super::context::Context;
use crate::codec::wire::opt;
use crate::codec::{Discard, MessageKind, RelayChain, RelayLevel};
use crate::engine::leases::Leases;
use leasehold_proto::host::Host;
use leasehold_proto::network::Link;
use leasehold_proto::options::encode_name;
use smallvec::SmallVec;
use std::sync::Arc;

/// The flags of the Client FQDN option. S: the server is to update the AAAA record. O: the server has overridden the
/// client's S. N: the server updates nothing.
const FLAG_S: u8 = 1;
const FLAG_O: u8 = 2;
const FLAG_N: u8 = 4;

/// The host that sent a message. Errors: the hosts are not loaded yet.
#[inline]
pub(super) fn find(
    leases: &Leases,
    link: &Link,
    sender: Sender<'_, '_>,
) -> Result<Option<Arc<Host>>, Discard> {
    let hosts = leases.hosts().ok_or(Discard::NoConfiguration)?;
    let Sender { message, relay, packet } = sender;
    let Some(duid) = message.client_id.filter(|_| !hosts.is_empty()) else { return Ok(None) };
    let levels = relay.map(RelayChain::levels).unwrap_or_default();
    let innermost = |said: for<'l> fn(&RelayLevel<'l>) -> Option<&'l [u8]>| {
        levels.iter().rev().find_map(said).unwrap_or_default()
    };
    let said = [
        link.name.as_bytes(),
        // An empty value must not hide what an outer relay says. A Remote-Id begins with an enterprise number.
        innermost(|level| level.interface_id.filter(|id| !id.is_empty())),
        innermost(|level| level.remote_id.filter(|id| id.len() > 4)),
        innermost(|level| level.subscriber_id.filter(|id| !id.is_empty())),
        &[],
        duid,
    ];
    // A DUID may hold the address of another interface, or of the machine from which this one was cloned.
    if let Some(of_relay @ [high, low, _, ..]) = relay.and_then(RelayChain::client_link_layer) {
        return Ok(hosts.find(said, &[of_relay, &link_layer([*high, *low], &of_relay[2..])]).cloned());
    }
    let of_address = link_layer_in_address(relay.map_or(packet.source, RelayChain::client_address).octets());
    Ok(hosts.find(said, &[&of_address, &link_layer_in_duid(duid)]).cloned())
}

/// Hardware type and address; empty if there are none.
type LinkLayer = SmallVec<[u8; 32]>;

fn link_layer(kind: [u8; 2], address: &[u8]) -> LinkLayer {
    // Some senders report Ethernet (1) as "IEEE 802" (6).
    let kind = if kind == [0, 6] { [0, 1] } else { kind };
    kind.iter().chain(address).copied().collect()
}

fn link_layer_in_duid(duid: &[u8]) -> LinkLayer {
    match duid {
        [0, 1, high, low, _, _, _, _, address @ ..] | [0, 3, high, low, address @ ..] => {
            link_layer([*high, *low], address)
        }
        _ => LinkLayer::new(),
    }
}

fn link_layer_in_address(address: [u8; 16]) -> LinkLayer {
    match address {
        [0xfe, 0x80, .., a, b, c, 0xff, 0xfe, d, e, f] => {
            LinkLayer::from_slice(&[0, 1, a ^ 2, b, c, d, e, f])
        }
        _ => LinkLayer::new(),
    }
}

/// The data of the Client FQDN option for a host that has a name. Only a client that sent the option and asked for it
/// gets it (DN-02).
pub(super) fn fqdn_option(cx: &Context<'_, '_>) -> Option<Vec<u8>> {
    let name = Some(&cx.host?.settings().hostname).filter(|name| !name.is_empty())?;
    let sent = cx.message.options.first(opt::CLIENT_FQDN).filter(|_| {
        cx.message.kind != MessageKind::InformationRequest && cx.message.oro.contains(opt::CLIENT_FQDN)
    })?;
    let mut data = vec![if sent.first()? & FLAG_S == 0 { FLAG_N } else { FLAG_N | FLAG_O }];
    data.extend(encode_name(name).ok()?);
    if !name.contains('.') {
        // A name without a domain lacks the last, empty label.
        data.pop();
    }
    Some(data)
}
