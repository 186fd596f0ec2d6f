//! How a client was reached, in the form that its lease record keeps (LQ-07, SV-406).

use crate::codec::wire::{RELAY_HEADER_LEN, msg, opt};
use crate::codec::{RelayChain, RelayLevel};
use leasehold_proto::lease::{LeaseExtra, RelayData};
use std::net::Ipv6Addr;

/// Longest chain kept, in octets. Why 2048: nine levels with all that relays say of a client take some 900. Anybody
/// who can act as a relay can send 64 KiB, and a batch has a thousand leases. The store refuses a batch of that size,
/// and the session could never go on.
const CHAIN_LEN_MAX: usize = 2048;

type Octets = smallvec::SmallVec<[u8; CHAIN_LEN_MAX]>;

/// The rare fields of a lease whose client was heard through these relays, or directly. A direct client has them only
/// for Reconfigure, as the next hop of its prefixes, or to replace older ones. They cost one allocation. `source`: where
/// the datagram came from. `reconfigure`: the client accepts Reconfigure and has its key.
///
/// Limitations: only the last answered message counts, so on a link served both directly and through a relay, a
/// lease can lose its relay data and escape the port limits. If a client changes port, renews at the partner and
/// changes back during a partition, the store keeps the wrong port until the next renewal.
pub(super) fn extra_of(
    relay: Option<&RelayChain<'_>>,
    source: (Ipv6Addr, u16),
    reconfigure: bool,
) -> LeaseExtra {
    // If the chain is too long, the lease is recorded without it. Then no Reconfigure can reach the client.
    let mut relay_chain = Octets::new();
    let fits = relay.is_none_or(|chain| write_chain(chain, &mut relay_chain).is_some());
    let relay = RelayData { relay_chain: &relay_chain, ..ends(relay, source) };
    LeaseExtra::new(Some(relay), reconfigure && fits, None)
}

/// Whether [`extra_of`] would give these fields again. It allocates nothing, and most renewals end here.
pub(super) fn is_same(
    known: &LeaseExtra,
    relay: Option<&RelayChain<'_>>,
    source: (Ipv6Addr, u16),
    reconfigure: bool,
) -> bool {
    let mut relay_chain = Octets::new();
    relay.is_none_or(|chain| write_chain(chain, &mut relay_chain).is_some())
        && known.relay() == Some(RelayData { relay_chain: &relay_chain, ..ends(relay, source) })
        && known.reconfigure() == reconfigure
        && known.encoded_name().is_none()
}

/// The client's address and that of the outermost relay, without the chain between them.
fn ends(relay: Option<&RelayChain<'_>>, (address, port): (Ipv6Addr, u16)) -> RelayData<'static> {
    RelayData {
        peer_address: relay.map_or(address, |chain| chain.innermost().header.peer_address),
        relay_chain: &[],
        relay_source: relay.map(|chain| (address, chain.reply_port(port))),
    }
}

fn kept_options<'a>(level: &RelayLevel<'a>) -> impl Iterator<Item = (u16, &'a [u8])> {
    level
        .options
        .into_iter()
        .filter(|option| option.code != opt::RELAY_MESSAGE)
        .map(|option| (option.code, option.data))
}

/// The Relay-forward levels as received, outermost first. Each level stands in the Relay Message option of the level
/// before; the innermost has no Relay Message. Source: RFC 5007 §4.1.2.4.
/// `None` if they are too long, and then nothing is written.
fn write_chain(chain: &RelayChain<'_>, out: &mut Octets) -> Option<()> {
    const OPTION_HEADER_LEN: usize = 4;
    let inner_levels = chain.levels().len() - 1;
    let options =
        chain.levels().iter().flat_map(kept_options).map(|(_, data)| OPTION_HEADER_LEN + data.len());
    let len =
        RELAY_HEADER_LEN + inner_levels * (OPTION_HEADER_LEN + RELAY_HEADER_LEN) + options.sum::<usize>();
    if len > CHAIN_LEN_MAX {
        return None;
    }
    let begin_option = |out: &mut Octets, code: u16, len: usize| {
        out.extend_from_slice([code.to_be_bytes(), u16::try_from(len).ok()?.to_be_bytes()].as_flattened());
        Some(())
    };
    for (depth, level) in chain.levels().iter().enumerate() {
        out.extend_from_slice(&[msg::RELAY_FORWARD, level.header.hop_count]);
        out.extend_from_slice(&level.header.link_address.octets());
        out.extend_from_slice(&level.header.peer_address.octets());
        for (code, data) in kept_options(level) {
            begin_option(out, code, data.len())?;
            out.extend_from_slice(data);
        }
        if depth < inner_levels {
            begin_option(out, opt::RELAY_MESSAGE, len - out.len() - OPTION_HEADER_LEN)?;
        }
    }
    Some(())
}
