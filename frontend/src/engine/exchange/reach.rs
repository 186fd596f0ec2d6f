//! How a client was reached, in the form that its lease record keeps (LQ-07, SV-406).

use crate::codec::wire::{RELAY_HEADER_LEN, msg, opt};
use crate::codec::{EncodeError, RelayChain, RelayLevel, Writer};
use leasehold_proto::lease::{LeaseExtra, RelayData};
use std::net::Ipv6Addr;
use std::sync::Arc;

/// Longest chain kept, in octets. Why 2048: nine levels with all that relays say of a client take some 900. Anybody
/// who can act as a relay can send 64 KiB, and a batch has a thousand leases. The store refuses a batch of that size,
/// and the session could never go on.
const CHAIN_LEN_MAX: usize = 2048;

/// The rare fields of a lease whose client was heard through these relays, or directly. A direct client has them only
/// for Reconfigure, or as the next hop of its prefixes. They cost up to two allocations. `source`: where the datagram
/// came from. `reconfigure`: the client accepts Reconfigure and has its key.
pub(super) fn extra_of(
    relay: Option<&RelayChain<'_>>,
    source: (Ipv6Addr, u16),
    reconfigure: bool,
) -> Arc<LeaseExtra> {
    // If the chain is too long, the lease is recorded without it. Then no Reconfigure can reach the client.
    let written = relay.map_or(Ok(Box::default()), written_chain);
    let reconfigure = reconfigure && written.is_ok();
    let relay = Some(RelayData { relay_chain: written.unwrap_or_default(), ..ends(relay, source) });
    Arc::new(LeaseExtra { relay, reconfigure, name: None })
}

/// Whether [`extra_of`] would give these fields again. It allocates nothing, and most renewals end here.
pub(super) fn is_same(
    known: &LeaseExtra,
    relay: Option<&RelayChain<'_>>,
    source: (Ipv6Addr, u16),
    reconfigure: bool,
) -> bool {
    let LeaseExtra { relay: Some(known), reconfigure: was_noted, name: None } = known else { return false };
    let now = ends(relay, source);
    (known.peer_address, known.relay_source, *was_noted) == (now.peer_address, now.relay_source, reconfigure)
        && relay.map_or(known.relay_chain.is_empty(), |chain| is_stored_form(&known.relay_chain, chain))
}

/// The client's address and that of the outermost relay, without the chain between them.
fn ends(relay: Option<&RelayChain<'_>>, (address, port): (Ipv6Addr, u16)) -> RelayData {
    RelayData {
        peer_address: relay.map_or(address, |chain| chain.innermost().header.peer_address),
        relay_chain: Box::default(),
        relay_source: relay.map(|chain| (address, chain.reply_port(port))),
    }
}

fn is_stored_form(stored: &[u8], chain: &RelayChain<'_>) -> bool {
    let Ok(stored) = RelayChain::decode_stored(stored) else { return false };
    let is_alike = |(one, other): (&RelayLevel<'_>, &RelayLevel<'_>)| {
        one.header == other.header && kept_options(one).eq(kept_options(other))
    };
    stored.levels().len() == chain.levels().len() && stored.levels().iter().zip(chain.levels()).all(is_alike)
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
fn written_chain(chain: &RelayChain<'_>) -> Result<Box<[u8]>, EncodeError> {
    const OPTION_HEADER_LEN: usize = 4;
    let inner_levels = chain.levels().len() - 1;
    let options =
        chain.levels().iter().flat_map(kept_options).map(|(_, data)| OPTION_HEADER_LEN + data.len());
    let len =
        RELAY_HEADER_LEN + inner_levels * (OPTION_HEADER_LEN + RELAY_HEADER_LEN) + options.sum::<usize>();
    let mut octets = Vec::with_capacity(len.min(CHAIN_LEN_MAX));
    let mut writer = Writer::new(&mut octets, CHAIN_LEN_MAX);
    for (depth, level) in chain.levels().iter().enumerate() {
        writer.relay_header(msg::RELAY_FORWARD, &level.header)?;
        kept_options(level).try_for_each(|(code, data)| writer.option(code, data))?;
        if depth < inner_levels {
            writer.begin_option(opt::RELAY_MESSAGE)?;
        }
    }
    for _ in 0..inner_levels {
        writer.end_option()?;
    }
    writer.finish()?;
    Ok(octets.into())
}
