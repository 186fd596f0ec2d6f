//! Encodes a client's relay path for its lease record (LQ-07, SV-406).

use crate::codec::wire::{RELAY_HEADER_LEN, msg, opt};
use crate::codec::{RelayChain, RelayLevel};
use leasehold_proto::lease::{LeaseExtra, RelayData};
use std::net::Ipv6Addr;

/// Longest stored chain, in bytes; nine fully populated levels take about 900. Without a limit, anyone acting as a
/// relay could attach 64 KiB to each of a batch's thousand leases. The store would refuse that batch, blocking the
/// session permanently.
const CHAIN_LEN_MAX: usize = 2048;

type ChainBuf = smallvec::SmallVec<u8, CHAIN_LEN_MAX>;

/// Builds a lease's extra fields, with one allocation. A direct client needs them only for Reconfigure, as the next
/// hop of its prefixes, or to replace older ones. `source` is the datagram's source, and `reconfigure` is whether the
/// client has a Reconfigure key.
///
/// Limitations: only the last answered message counts, so on a link served both directly and through a relay, a lease
/// can lose its relay data and escape the port limits. If a client changes port, renews at the partner and changes
/// back during a partition, the store keeps the wrong port until the next renewal.
pub(super) fn extra_of(
    relay: Option<&RelayChain<'_>>,
    source: (Ipv6Addr, u16),
    reconfigure: bool,
) -> LeaseExtra {
    // An oversized chain is not stored, so Reconfigure cannot reach the client.
    let mut relay_chain = ChainBuf::new();
    let fits = relay.is_none_or(|chain| write_chain(chain, &mut relay_chain).is_some());

    let relay = RelayData {
        relay_chain: &relay_chain,
        ..endpoints(relay, source)
    };
    LeaseExtra::new(Some(relay), reconfigure && fits, None)
}

/// Whether [`extra_of`] would store `known`. This is the allocation-free fast path for most renewals.
pub(super) fn is_same(
    known: RelayData<'_>,
    relay: Option<&RelayChain<'_>>,
    source: (Ipv6Addr, u16),
) -> bool {
    read(relay, source, |data| data == known) == Some(true)
}

/// Reads the relay data that a lease would record. `None` if the chain is too long.
pub(super) fn read<T>(
    relay: Option<&RelayChain<'_>>,
    source: (Ipv6Addr, u16),
    read: impl FnOnce(RelayData<'_>) -> T,
) -> Option<T> {
    let mut relay_chain = ChainBuf::new();
    if let Some(chain) = relay {
        write_chain(chain, &mut relay_chain)?;
    }

    Some(read(RelayData {
        relay_chain: &relay_chain,
        ..endpoints(relay, source)
    }))
}

/// The client's address and that of the outermost relay, without the chain between them.
fn endpoints(relay: Option<&RelayChain<'_>>, source: (Ipv6Addr, u16)) -> RelayData<'static> {
    let (address, port) = source;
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

/// Writes the Relay-forward levels as received, each nested in the Relay Message option of the previous one; the
/// innermost has none (RFC 5007 §4.1.2.4). Writes nothing and returns `None` if they are too long.
fn write_chain(chain: &RelayChain<'_>, out: &mut ChainBuf) -> Option<()> {
    const OPTION_HEADER_LEN: usize = 4;

    let inner_levels = chain.levels().len() - 1;
    let options = chain
        .levels()
        .iter()
        .flat_map(kept_options)
        .map(|(_, data)| OPTION_HEADER_LEN + data.len());
    let len = RELAY_HEADER_LEN
        + inner_levels * (OPTION_HEADER_LEN + RELAY_HEADER_LEN)
        + options.sum::<usize>();
    if len > CHAIN_LEN_MAX {
        return None;
    }

    for (depth, level) in chain.levels().iter().enumerate() {
        out.extend_from_slice_copy(&[msg::RELAY_FORWARD, level.header.hop_count]);
        out.extend_from_slice_copy(&level.header.link_address.octets());
        out.extend_from_slice_copy(&level.header.peer_address.octets());

        for (code, data) in kept_options(level) {
            write_option_header(out, code, data.len())?;
            out.extend_from_slice_copy(data);
        }

        // The Relay Message option contains all the remaining levels.
        if depth < inner_levels {
            let inner_len = len - out.len() - OPTION_HEADER_LEN;
            write_option_header(out, opt::RELAY_MESSAGE, inner_len)?;
        }
    }

    Some(())
}

fn write_option_header(out: &mut ChainBuf, code: u16, len: usize) -> Option<()> {
    let len = u16::try_from(len).ok()?;
    out.extend_from_slice_copy([code.to_be_bytes(), len.to_be_bytes()].as_flattened());
    Some(())
}
