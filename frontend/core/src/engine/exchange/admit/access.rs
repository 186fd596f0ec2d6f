//! Access control by class (SEC-10) and rate limiting (SEC-01).
//!
//! Both run before any lease lookup. Refused messages are dropped silently.

use super::classes::Classes;
use crate::codec::{ClientMessage, Discard, MessageKind, RelayChain};
use crate::engine::exchange::config::position::LinkAt;
use crate::engine::exchange::config::topology::Topology;
use crate::engine::exchange::message::Sender;
use crate::engine::leases::{path_to_port, write_path};
use crate::engine::packet::Packet;
use leasehold_model::network::Limits;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::LinkId;
use siphasher::sip::SipHasher13;
use std::hash::Hasher as _;
use std::time::Duration;

/// The time over which messages are counted.
const WINDOW: Duration = Duration::from_secs(20);
/// New clients may use `SHARE_OF_NEW / SHARES` of the window. The rest is for clients that have leases to keep.
const SHARE_OF_NEW: u64 = 3;
const SHARES: u64 = 4;
/// Buckets per set. They are adjacent, so that a lookup loads one cache line.
const WAYS: usize = 4;
/// Number of sets: a power of two.
const SETS: usize = 1 << 11;

/// Checks that the link accepts this message from a client of these classes.
pub(crate) fn check_client(
    topology: &Topology,
    link: LinkAt,
    classes: &Classes,
    message: &ClientMessage<'_>,
) -> Result<(), Discard> {
    let is_dropped = classes
        .iter()
        .any(|at| topology.network().classes[*at].drop);
    let lacks_accept = topology.link(link).require_reconfigure_accept
        && message.kind == MessageKind::Solicit
        && !message.reconfigure_accept;

    if is_dropped || lacks_accept || !topology.serves(link, classes) {
        return Err(Discard::ClientNotAllowed);
    }
    Ok(())
}

/// Applies the rate limits of the client and its port. `client` is the client's keyed hash.
pub(crate) fn check_rate(
    rates: &mut RateLimiter,
    hash: SipHasher13,
    now: LocalTime,
    link: LinkId,
    limits: &Limits,
    sender: Sender<'_, '_>,
    client: u64,
) -> Result<(), Discard> {
    let Sender {
        message,
        relay,
        packet,
    } = sender;
    let work = match message.kind {
        MessageKind::Solicit
        | MessageKind::Confirm
        | MessageKind::InformationRequest
        | MessageKind::AddrRegInform => Work::New,
        _ => Work::Leases,
    };
    let on_link = |key: u64| key ^ u64::from(link.0).rotate_left(32);

    let is_port_bounded = limits.messages_per_port != u32::MAX;
    let port = (relay.is_some() || is_port_bounded).then(|| port(hash, relay, packet));

    // The key includes the source address, so that spoofing a DUID from elsewhere does not use up that client's
    // allowance.
    let source = relay.map_or(packet.source, RelayChain::client_address);
    let relay_port = match port {
        Some(port) if relay.is_some() => port.id,
        _ => 0,
    };
    let client_key = mix_source(client, source.to_bits()) ^ relay_port;

    if !rates.try_acquire(now, on_link(client_key), limits.messages_per_client, work) {
        return Err(Discard::RateLimited);
    }

    // If the relays do not identify their ports, this limit would apply to all their clients together.
    if let Some(port) = port
        && is_port_bounded
        && port.is_distinct
        && !rates.try_acquire(now, on_link(port.id), limits.messages_per_port, work)
    {
        return Err(Discard::RateLimited);
    }

    Ok(())
}

/// Mixes a client's hash with its source address. The hash is secret, so an attacker cannot choose an address that
/// collides with another client, and a cheap folded multiply (as in wyhash) is enough.
fn mix_source(client: u64, source: u128) -> u64 {
    let half = |bits: u128| u64::try_from(bits & u128::from(u64::MAX)).unwrap_or_default();
    let network = half(source >> 64) ^ client;
    let host = half(source) ^ client.rotate_left(32);
    let product = u128::from(network) * u128::from(host);
    half(product >> 64) ^ half(product) ^ client
}

/// The port on which a client's message arrived.
#[derive(Debug, Clone, Copy)]
struct Port {
    id: u64,
    /// False if the relays do not identify their ports, in which case all their clients share this one.
    is_distinct: bool,
}

/// Identifies a client's port by its link-layer address if a relay supplies one, and otherwise by the relays'
/// interface ids. A direct client is identified by its own address.
fn port(mut hash: SipHasher13, relay: Option<&RelayChain<'_>>, packet: &Packet<'_>) -> Port {
    let link_layer = relay.and_then(RelayChain::client_link_layer);
    // No DUID starts with these bytes, so clients and ports never share a bucket.
    hash.write(&[0, 0, 0, u8::from(link_layer.is_some())]);

    let path = relay.and_then(|chain| path_to_port(chain.levels()));
    if let Some(link_layer) = link_layer {
        hash.write(link_layer);
    } else {
        hash.write(&packet.source.octets());
        write_path(&mut hash, path.unwrap_or_default());
    }

    Port {
        id: hash.finish(),
        is_distinct: relay.is_none() || link_layer.is_some() || path.is_some(),
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct Bucket {
    owner: u64,
    /// The time until which the owner's past messages use up its rate, in nanoseconds of local time.
    paid_at: u64,
}

/// A message's priority class.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Work {
    /// Server discovery and configuration requests, which are shed first.
    New,
    /// Requesting, renewing or releasing leases.
    Leases,
}

/// A fixed-size table of rate limit buckets for clients and ports.
///
/// Each bucket stores one time, as in the generic cell rate algorithm. A message advances it by its cost at the
/// configured rate, and is refused if that would put it more than [`WINDOW`] ahead of now.
///
/// A full set evicts the bucket with the earliest time, so heavy senders are retained, and only they need to be.
/// Senders share a bucket only if their keyed 64-bit hashes collide. The 8192 buckets take 128 KiB and fit in the CPU
/// cache.
#[derive(Debug, Default)]
pub(crate) struct RateLimiter {
    sets: Vec<[Bucket; WAYS]>,
}

impl RateLimiter {
    /// Like [`Self::try_acquire`], for work without priorities.
    pub(crate) fn allows(&mut self, now: LocalTime, owner: u64, per_window: u32) -> bool {
        self.try_acquire(now, owner, per_window, Work::Leases)
    }

    /// Charges one message to `owner`, a keyed hash. Returns false if that exceeds `per_window` messages in 20 s;
    /// `u32::MAX` means no limit.
    fn try_acquire(&mut self, now: LocalTime, owner: u64, per_window: u32, work: Work) -> bool {
        if per_window == u32::MAX {
            return true;
        }
        if self.sets.is_empty() {
            self.sets = vec![[Bucket::default(); WAYS]; SETS];
        }

        let now = now.as_nanos();
        let window = u64::try_from(WINDOW.as_nanos()).unwrap_or(u64::MAX);
        let cost = window / u64::from(per_window.max(1));

        // Even a limit of one message must admit a Solicit.
        let room = if work == Work::New {
            (window / SHARES * SHARE_OF_NEW).max(cost)
        } else {
            window
        };

        // Use the owner's bucket, or else the one with the earliest time.
        let set = usize::try_from(owner % SETS as u64).expect("a remainder of a small number");
        let set = &mut self.sets[set];
        let at = set
            .iter()
            .position(|bucket| bucket.owner == owner)
            .unwrap_or_else(|| (0..WAYS).min_by_key(|at| set[*at].paid_at).unwrap_or(0));
        let bucket = &mut set[at];

        let paid_at = if bucket.owner == owner {
            bucket.paid_at.max(now)
        } else {
            now
        };
        if paid_at.saturating_add(cost) > now.saturating_add(room) {
            return false;
        }

        *bucket = Bucket {
            owner,
            paid_at: paid_at.saturating_add(cost),
        };
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> LocalTime {
        LocalTime::from_millis(ms)
    }

    fn burst(rates: &mut RateLimiter, now: u64, owner: u64, work: Work) -> usize {
        (0..100)
            .take_while(|_| rates.try_acquire(at(now), owner, 20, work))
            .count()
    }

    // Covers SEC-01.
    #[test]
    fn limit_of_one_admits_a_new_client() {
        let mut rates = RateLimiter::default();
        assert_eq!(
            [0, 1].map(|ms| rates.try_acquire(at(ms), 7, 1, Work::New)),
            [true, false]
        );
    }

    // Covers SEC-01.
    #[test]
    fn allows_burst_of_twenty_then_one_per_second() {
        let mut rates = RateLimiter::default();
        assert_eq!(burst(&mut rates, 1000, 7, Work::Leases), 20);
        assert_eq!(burst(&mut rates, 3000, 7, Work::Leases), 2);
        assert_eq!(burst(&mut rates, 60_000, 7, Work::Leases), 20);
    }

    // Covers SEC-01.
    #[test]
    fn new_work_is_shed_before_lease_traffic() {
        let mut rates = RateLimiter::default();
        assert_eq!(burst(&mut rates, 1000, 7, Work::New), 15);
        assert_eq!(burst(&mut rates, 1000, 7, Work::Leases), 5);
    }

    // Covers SEC-01.
    #[test]
    fn flood_of_owners_does_not_evict_heavy_sender() {
        let mut rates = RateLimiter::default();
        assert_eq!(burst(&mut rates, 1000, 3, Work::Leases), 20);
        for n in 1..=1000u64 {
            // All these owners fall into the same set.
            assert!(rates.try_acquire(at(1000), 3 + n * SETS as u64, 20, Work::New));
        }
        assert!(
            !rates.try_acquire(at(1000), 3, 20, Work::Leases),
            "the heaviest sender keeps its bucket"
        );
        assert_eq!(rates.sets.len(), SETS);
    }

    // Covers SEC-01.
    #[test]
    fn unlimited_rate_allocates_nothing() {
        let mut rates = RateLimiter::default();
        assert!((0..1000).all(|_| rates.try_acquire(at(0), 1, u32::MAX, Work::New)));
        assert!(rates.sets.is_empty());
    }
}
