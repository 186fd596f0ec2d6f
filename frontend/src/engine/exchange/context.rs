//! What every exchange needs to know about the message that it answers.
//!
//! Owns the view of one message together with its link, the logical server that it is addressed to, and that server's
//! pools on the link. Also answers those questions about an address that need only the configuration, and says which rare
//! fields a lease record gets. Lives for one message; building it allocates nothing.

use super::link_pools::OpenPools;
use super::names::Name;
use super::pools::Topology;
use super::reach;
use super::reconfigure::Offer;
use crate::codec::{ClientMessage, Ia, IaKind, IaLease, MessageKind, RelayChain, TemporaryIa};
use crate::engine::leases::{IaRef, KnownLease, Leases, NoLease};
use leasehold_proto::host::Host;
use leasehold_proto::lease::LeaseExtra;
use leasehold_proto::lifetimes::LifetimeWish;
use leasehold_proto::network::{Limits, Link, Relationship};
use leasehold_proto::pool::Pool;
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::{Iaid, PoolId, Prefix};
use smallvec::SmallVec;
use std::cell::{Cell, OnceCell};
use std::net::Ipv6Addr;

/// Addresses or prefixes of one IA. Few clients have more than two, and room for more would be copied with every
/// message.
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
    /// The pools from which this client may have new leases.
    pub(super) pools: OpenPools<'a>,
    /// The host that this client is.
    pub(super) host: Option<&'a Host>,
    /// Lifetimes that its host and its classes ask for.
    pub(super) lifetimes: LifetimeWish,
    /// Its limits, if they are not those of its link.
    pub(super) limits: Option<&'a Limits>,
    /// The value of the Preference option, once the leases are chosen.
    pub(super) preference: u8,
    /// No other relationship serves this link. So a lease that this relationship does not know is known to none.
    pub(super) sole_server: bool,
    /// The client's DUID; empty only for an Information-request without one.
    pub(super) duid: &'a [u8],
    /// The client's hash in the tables of leases.
    pub(super) client_hash: u64,
    /// Where the datagram came from: address and UDP port of the client or the outermost relay.
    pub(super) source: (Ipv6Addr, u16),
    /// What the answer says of Reconfigure.
    pub(super) reconfigure: Offer,
    /// The client's name, once the leases are chosen.
    pub(super) name: Option<Box<Name>>,
    /// How the client was reached, for a client that does not accept Reconfigure. Built when the first lease needs it.
    pub(super) extra: OnceCell<Option<LeaseExtra>>,
    /// The same for a client that accepts Reconfigure and has its key.
    pub(super) extra_noted: OnceCell<Option<LeaseExtra>>,
    /// Whether the client names a lease from a pool of this frontend. Computed on first use.
    pub(super) names_ours: OnceCell<bool>,
    /// How many leases without a record the store may still be asked about for this message (R7). `None`: it has been
    /// decided who has them, and nothing more is asked.
    pub(super) claims_left: Cell<Option<u8>>,
    /// Why an earlier IA of this message found no lease, for addresses and for prefixes. Later IAs of the same kind
    /// need not search again.
    pub(super) nothing_left: [Cell<Option<NoLease>>; 2],
    /// Whether the message may wait for a range that the store may grant soon.
    pub(super) may_wait: bool,
    /// The message was parked for a while. Its client may have sent others since.
    pub(super) was_parked: bool,
    /// The partner may know more, and the client will send again. So the message is not answered out of ignorance.
    pub(super) leaves_first_copy: bool,
}

impl<'a> Context<'a, '_> {
    /// Names an IA of this client.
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

    /// The rare fields of a lease that is given to this client now. They note that the client accepts Reconfigure if
    /// this answer gives it its key.
    pub(super) fn extra(&self) -> Option<LeaseExtra> {
        self.extra_if(self.reconfigure.gives_key())
    }

    /// The rare fields of a lease that is extended. A Renew or Rebind gives no key, so the Reconfigure note stays as
    /// it was. Any other message sets it anew.
    pub(super) fn extra_of_held(&self, leases: &Leases, prefix: Prefix) -> Option<LeaseExtra> {
        let known = leases.extra_of(prefix);
        let was_noted = self.link.reconfigure && known.is_some_and(|extra| extra.reconfigure());
        let gives_no_key = matches!(self.message.kind, MessageKind::Renew | MessageKind::Rebind);
        let noted = if gives_no_key { was_noted } else { self.reconfigure.gives_key() };
        let Some(known) = known.filter(|known| known.relay().is_some()) else { return self.extra_if(noted) };
        if reach::is_same(known, self.relay, self.source, noted) {
            return Some(known.clone());
        }
        // The store takes empty fields for "unchanged". So the client's own address replaces old relays or an old note.
        self.extra_if(noted).or_else(|| Some(reach::extra_of(None, self.source, false)))
    }

    fn has_extra(&self, noted: bool) -> bool {
        let is_router = || self.message.ias.iter().any(|ia| ia.kind == IaKind::Pd);
        noted || self.relay.is_some() || is_router()
    }

    fn extra_if(&self, noted: bool) -> Option<LeaseExtra> {
        let cell = if noted { &self.extra_noted } else { &self.extra };
        let extra = || self.has_extra(noted).then(|| reach::extra_of(self.relay, self.source, noted));
        cell.get_or_init(extra).clone()
    }

    /// R7: whether the store may be asked about one more lease. `is_on_record`: the IA is known to have had it. Anybody
    /// can claim a lease that is not on record, so only those claims count against the limit.
    pub(super) fn may_ask(&self, is_on_record: bool) -> bool {
        let Some(left) = self.claims_left.get() else { return false };
        if !is_on_record {
            self.claims_left.set(Some(left.saturating_sub(1)));
        }
        is_on_record || left > 0
    }

    /// As [`Context::extra`], but only if the link limits clients per port and so needs these fields before a lease is
    /// given (SEC-02). Otherwise `None`, which costs nothing.
    pub(super) fn extra_if_bounded(&self) -> Option<LeaseExtra> {
        if self.limits.unwrap_or(&self.link.limits).bounds_ports() { self.extra() } else { None }
    }

    /// The link-address by which the client's relay is known. `None` without a relay, or if no relay gives a
    /// link-address.
    pub(super) fn relay_address(&self) -> Option<u128> {
        self.relay?.link_level().map(|level| level.header.link_address.to_bits())
    }

    /// Whether the configuration says that an address is wrong for this link.
    pub(super) fn is_off_link(&self, prefix: Prefix) -> bool {
        self.link.is_off_link(prefix)
    }

    /// Whether a pool is reserved for classes to which this client does not belong. If the client has a lease from the
    /// pool, it has left these classes (SV-157).
    pub(super) fn is_shut_out_of(&self, pool: PoolId) -> bool {
        !self.topology.admits(pool, self.pools.classes)
    }

    /// Whether this server answers for a lease on record that its client does not name: one of its pools, or of a pool
    /// that was removed.
    pub(super) fn answers_for(&self, lease: &KnownLease) -> bool {
        match self.topology.pool(lease.pool).filter(|pool| pool.range_of(lease.prefix).is_some()) {
            Some(pool) => pool.relationship == self.relationship.id,
            None => self.answers_for_named(lease),
        }
    }

    /// Whether this frontend answers for a lease on record that its client names. It does for those of its
    /// relationships, and for those whose pool was removed.
    ///
    /// The lease's pool, or the heir of a removed pool, may belong to other frontends now. Then the client rebinds to
    /// them at T2, and keeps its lease. If the client also names leases of this frontend, it gets a replacement here: a
    /// client can have only one server.
    pub(super) fn answers_for_named(&self, lease: &KnownLease) -> bool {
        let is_ours = |pool: &Pool| self.topology.mine_of_pool(pool.id).is_some();
        let pool_of = |prefix| self.topology.pool_of(prefix).filter(|pool| pool.link == self.link.id);
        let own = self.topology.pool(lease.pool).filter(|pool| pool.range_of(lease.prefix).is_some());
        let names_ours = || {
            let mut named = self.message.ias.iter().flat_map(Ia::leases).filter_map(|lease| named(&lease));
            named.any(|prefix| pool_of(prefix).is_some_and(is_ours))
        };
        own.or_else(|| pool_of(lease.prefix)).is_none_or(is_ours) || *self.names_ours.get_or_init(names_ours)
    }
}

/// The address or prefix that a client named. `None` for `::` and `::/n`, which name none.
pub(super) fn named(lease: &IaLease<'_>) -> Option<Prefix> {
    if lease.bits == 0 {
        return None;
    }
    Prefix::containing(lease.bits, u32::from(lease.len_bits)).ok()
}

/// The addresses or prefixes that a client named in an IA, in wire order. May repeat. Allocates nothing, so it can be
/// asked again.
pub(super) fn names<'m>(ia: &Ia<'m>) -> impl Iterator<Item = Prefix> + use<'m> {
    ia.leases().filter_map(|lease| named(&lease))
}

/// As [`names`], but each once and in a list.
pub(super) fn all_named(ia: &Ia<'_>) -> Prefixes {
    let mut all = SmallVec::new();
    for prefix in names(ia) {
        if !all.contains(&prefix) {
            all.push(prefix);
        }
    }
    all
}

/// The prefix length that a client asks for without naming a prefix; the first one counts (PD-04). It is read from
/// each message anew and never remembered (PD-07).
pub(super) fn length_hint(ia: &Ia<'_>) -> Option<u8> {
    let bare = ia.leases().find(|lease| ia.kind == IaKind::Pd && lease.bits == 0 && lease.len_bits > 0);
    bare.map(|lease| lease.len_bits)
}
