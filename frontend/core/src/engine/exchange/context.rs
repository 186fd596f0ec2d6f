//! Per-message context: the link, the logical server and its pools.
//!
//! Also provides address checks that need only the configuration, and builds the extra fields of lease records.
//! Creating a context does not allocate.

use super::link_pools::OpenPools;
use super::names::Name;
use super::reconfigure::Offer;
use super::relay_data;
use super::topology::Topology;
use crate::codec::{ClientMessage, Ia, IaKind, IaLease, MessageKind, RelayChain, TemporaryIa};
use crate::engine::leases::{IaRef, KnownLease, Leases, NoLease};
use leasehold_proto::host::Host;
use leasehold_proto::lease::LeaseExtra;
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::network::{Limits, Link, Relationship};
use leasehold_proto::pool::Pool;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{Iaid, PoolId, Prefix};
use smallvec::SmallVec;
use std::cell::{Cell, OnceCell};
use std::net::Ipv6Addr;

/// Addresses or prefixes of one IA. Few clients have more than two, and a larger inline capacity would be copied with
/// every message.
pub(super) type Prefixes = SmallVec<[Prefix; 2]>;

/// One message with its link, logical server and pools.
#[derive(Debug)]
pub(super) struct Context<'a, 'm> {
    pub(super) now: LocalTime,
    pub(super) message: &'a ClientMessage<'m>,
    pub(super) relay: Option<&'a RelayChain<'m>>,
    /// IA_TAs, if they are to be answered (SV-135).
    pub(super) temporary: &'a [TemporaryIa<'m>],
    pub(super) topology: &'a Topology,
    pub(super) link: &'a Link,
    pub(super) relationship: &'a Relationship,
    /// The pools from which this client may get new leases.
    pub(super) pools: OpenPools<'a>,
    /// The client's host reservation.
    pub(super) host: Option<&'a Host>,
    /// Lifetime overrides from its host and classes.
    pub(super) lifetimes: LifetimeHint,
    /// Overrides the link's limits.
    pub(super) limits: Option<&'a Limits>,
    /// The value of the Preference option, once the leases are chosen.
    pub(super) preference: u8,
    /// No other relationship serves this link, so none can know a lease that this one does not.
    pub(super) sole_server: bool,
    /// The client's DUID; empty only for an Information-request without one.
    pub(super) duid: &'a [u8],
    /// The client's hash in the lease tables.
    pub(super) client_hash: u64,
    /// Where the datagram came from: address and UDP port of the client or the outermost relay.
    pub(super) source: (Ipv6Addr, u16),
    /// The Reconfigure options to include in the response.
    pub(super) reconfigure: Offer,
    /// The client's DNS name, once the leases are chosen.
    pub(super) name: Option<Box<Name>>,
    /// Lazily built extra fields for a client without a Reconfigure key.
    pub(super) extra: OnceCell<Option<LeaseExtra>>,
    /// The same for a client with a Reconfigure key.
    pub(super) extra_with_key: OnceCell<Option<LeaseExtra>>,
    /// Whether the client lists a lease from one of this frontend's pools. Computed on first use.
    pub(super) lists_own_lease: OnceCell<bool>,
    /// Remaining claims to unrecorded leases for this message (R7). `None` once its claims are decided, when no more
    /// may be made.
    pub(super) claims_left: Cell<Option<u8>>,
    /// Cached allocation failures for addresses and for prefixes, so that later IAs of the same kind skip the search.
    pub(super) refusals: [Cell<Option<NoLease>>; 2],
    /// Whether the message may wait for a range that the store may grant soon.
    pub(super) may_wait: bool,
    /// The message was held, so the client may have sent newer ones.
    pub(super) was_held: bool,
    /// Stay silent rather than answer from stale data: the partner may know more, and the client will retransmit.
    pub(super) defers_first_copy: bool,
}

impl<'a> Context<'a, '_> {
    pub(super) fn ia_ref(&self, ia: &Ia<'_>) -> IaRef<'a> {
        IaRef {
            link: self.link.id,
            duid: self.duid,
            kind: ia.kind,
            iaid: Iaid(ia.iaid),
            client_hash: Some(self.client_hash),
            limits: self.limits,
        }
    }

    /// The extra fields for a new lease. The Reconfigure flag is set if this response carries the key.
    pub(super) fn extra(&self) -> Option<LeaseExtra> {
        self.extra_if(self.reconfigure.includes_key())
    }

    /// The extra fields for an extended lease. Replies to Renew and Rebind carry no key, so they keep the Reconfigure
    /// flag; other messages overwrite it.
    pub(super) fn extra_for_extension(&self, leases: &Leases, prefix: Prefix) -> Option<LeaseExtra> {
        let known = leases.extra_of(prefix);
        let had_key = self.link.reconfigure && known.is_some_and(|extra| extra.reconfigure());
        let is_renewal = matches!(self.message.kind, MessageKind::Renew | MessageKind::Rebind);
        let has_key = if is_renewal { had_key } else { self.reconfigure.includes_key() };
        let Some(known) = known.filter(|known| known.relay().is_some()) else {
            return self.extra_if(has_key);
        };
        if relay_data::is_same(known, self.relay, self.source, has_key) {
            return Some(known.clone());
        }
        // The store treats absent fields as unchanged, so send the client's own address to clear old relay data or an
        // old flag.
        self.extra_if(has_key).or_else(|| Some(relay_data::extra_of(None, self.source, false)))
    }

    fn has_extra(&self, has_key: bool) -> bool {
        let is_router = || self.message.ias.iter().any(|ia| ia.kind == IaKind::Pd);
        has_key || self.relay.is_some() || is_router()
    }

    fn extra_if(&self, has_key: bool) -> Option<LeaseExtra> {
        let cell = if has_key { &self.extra_with_key } else { &self.extra };
        let extra =
            || self.has_extra(has_key).then(|| relay_data::extra_of(self.relay, self.source, has_key));
        cell.get_or_init(extra).clone()
    }

    /// R7: whether this message may make another claim. Only claims to unrecorded leases count against the limit,
    /// because any client can invent them.
    pub(super) fn try_claim(&self, is_recorded: bool) -> bool {
        let Some(left) = self.claims_left.get() else { return false };
        if !is_recorded {
            self.claims_left.set(Some(left.saturating_sub(1)));
        }
        is_recorded || left > 0
    }

    /// Like [`Context::extra`], but `None` unless per-port limits need the fields before a lease is assigned
    /// (SEC-02).
    pub(super) fn extra_if_bounded(&self) -> Option<LeaseExtra> {
        if self.limits.unwrap_or(&self.link.limits).has_port_limits() { self.extra() } else { None }
    }

    /// The link-address of the client's relay, if any relay supplies one.
    pub(super) fn relay_address(&self) -> Option<u128> {
        self.relay?.link_level().map(|level| level.header.link_address.to_bits())
    }

    /// Whether an address is inappropriate for this link.
    pub(super) fn is_off_link(&self, prefix: Prefix) -> bool {
        self.link.is_off_link(prefix)
    }

    /// Whether a pool is restricted to classes that this client is not in. A client with a lease from it has left
    /// those classes (SV-157).
    pub(super) fn is_excluded_from(&self, pool: PoolId) -> bool {
        !self.topology.admits(pool, self.pools.classes)
    }

    /// Whether this server is responsible for a recorded lease that the client does not list: one from its own pools
    /// or a removed pool.
    pub(super) fn answers_for(&self, lease: &KnownLease) -> bool {
        match self.topology.pool(lease.pool).filter(|pool| pool.range_of(lease.prefix).is_some()) {
            Some(pool) => pool.relationship == self.relationship.id,
            None => self.answers_for_listed(lease),
        }
    }

    /// Whether this frontend is responsible for a recorded lease that the client lists: one from its relationships or
    /// a removed pool.
    ///
    /// If the pool or its successor now belongs to other frontends, the client rebinds to them at T2 and keeps its
    /// lease. But if it also lists leases of this frontend, it gets a replacement here, because a client can have
    /// only one server.
    pub(super) fn answers_for_listed(&self, lease: &KnownLease) -> bool {
        let is_ours = |pool: &Pool| self.topology.own_server_of_pool(pool.id).is_some();
        let pool_of = |prefix| self.topology.pool_of(prefix).filter(|pool| pool.link == self.link.id);
        let own = self.topology.pool(lease.pool).filter(|pool| pool.range_of(lease.prefix).is_some());
        let lists_own_lease = || {
            let mut listed =
                self.message.ias.iter().flat_map(Ia::leases).filter_map(|lease| listed_prefix(&lease));
            listed.any(|prefix| pool_of(prefix).is_some_and(is_ours))
        };
        own.or_else(|| pool_of(lease.prefix)).is_none_or(is_ours)
            || *self.lists_own_lease.get_or_init(lists_own_lease)
    }
}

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

/// Like [`listed_prefixes`], but collected and deduplicated.
pub(super) fn distinct_prefixes(ia: &Ia<'_>) -> Prefixes {
    let mut all = SmallVec::new();
    for prefix in listed_prefixes(ia) {
        if !all.contains(&prefix) {
            all.push(prefix);
        }
    }
    all
}

/// The first length-only hint in an IA_PD (PD-04). It is read from each message and never stored (PD-07).
pub(super) fn length_hint(ia: &Ia<'_>) -> Option<u8> {
    let bare = ia.leases().find(|lease| ia.kind == IaKind::Pd && lease.bits == 0 && lease.len_bits > 0);
    bare.map(|lease| lease.len_bits)
}
