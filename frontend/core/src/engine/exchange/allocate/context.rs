//! Per-message context: the link, the logical server and its pools.
//!
//! Also provides address checks that need only the configuration, and builds the extra fields of lease records.
//! Creating a context does not allocate.

use crate::codec::{ClientMessage, Discard, Ia, IaKind, MessageKind, RelayChain, TemporaryIa};
use crate::engine::exchange::admit::host::ClientInterface;
use crate::engine::exchange::config::link_pools::OpenPools;
use crate::engine::exchange::config::local::LocalNetwork;
use crate::engine::exchange::config::topology::Topology;
use crate::engine::exchange::message::{Sender, listed_prefixes};
use crate::engine::exchange::reconfigure::Offer;
use crate::engine::exchange::relay_data;
use crate::engine::leases::{ClientLine, IaRef, KnownLease, Leases, NoLease};
use crate::engine::packet::Packet;
use leasehold_model::host::Host;
use leasehold_model::identity::Device;
use leasehold_model::network::{Limits, Link, Relationship};
use leasehold_model::pool::Pool;
use leasehold_proto::lease::{LeaseExtra, RelayData, StoredExtra};
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{Iaid, PoolId, Prefix};
use std::cell::{Cell, OnceCell};
use std::net::Ipv6Addr;

/// One message with its link, logical server and pools.
#[derive(Debug)]
pub(crate) struct Context<'a, 'm> {
    pub(crate) now: LocalTime,
    pub(crate) message: &'a ClientMessage<'m>,
    pub(crate) relay: Option<&'a RelayChain<'m>>,
    pub(crate) packet: &'a Packet<'a>,
    /// IA_TAs, if they are to be answered (SV-135).
    pub(crate) temporary: &'a [TemporaryIa<'m>],
    pub(crate) topology: &'a Topology,
    pub(crate) link: &'a Link,
    pub(crate) relationship: &'a Relationship,
    /// The pools from which this client may get new leases.
    pub(crate) pools: OpenPools<'a>,
    /// The client's host reservation.
    pub(crate) host: Option<&'a Host>,
    /// Lifetime overrides from its host and classes.
    pub(crate) lifetimes: LifetimeHint,
    /// Overrides the link's limits.
    pub(crate) limits: Option<&'a Limits>,
    /// The value of the Preference option, once the leases are chosen.
    pub(crate) preference: u8,
    /// No other relationship serves this link, so none can know a lease that this one does not.
    pub(crate) sole_server: bool,
    /// The client's DUID; empty only for an Information-request without one.
    pub(crate) duid: &'a [u8],
    /// The client's hash in the lease tables.
    pub(crate) client_hash: u64,
    /// Set if the client is identified by its line.
    pub(crate) line: Option<&'a ClientLine>,
    /// Set on links with `identify_by`.
    pub(crate) device: Option<&'a Device>,
    pub(crate) local: &'a LocalNetwork,
    /// The Reconfigure options to include in the response.
    pub(crate) reconfigure: Offer,
    /// The client's DNS name, once the leases are chosen.
    pub(crate) name: Option<Box<Name>>,
    /// Lazily built extra fields for a client without a Reconfigure key.
    pub(crate) extra: OnceCell<Option<LeaseExtra>>,
    /// The same for a client with a Reconfigure key.
    pub(crate) extra_with_key: OnceCell<Option<LeaseExtra>>,
    /// Whether the client lists a lease from one of this frontend's pools. Computed on first use.
    pub(crate) lists_own_lease: OnceCell<bool>,
    /// Remaining claims to unrecorded leases for this message (R7). `None` once its claims are decided, when no more
    /// may be made.
    pub(crate) claims_left: Cell<Option<u8>>,
    /// Cached allocation failures for addresses and for prefixes, so that later IAs of the same kind skip the search.
    pub(crate) refusals: [Cell<Option<NoLease>>; 2],
    /// Whether the message may wait for a range that the store may grant soon.
    pub(crate) may_wait: bool,
    /// The partner chooses the client's new leases.
    pub(crate) partner_assigns: bool,
    /// An IA awaits the partner's choice.
    pub(crate) is_referred: Cell<bool>,
    /// The message was held, so the client may have sent newer ones.
    pub(crate) was_held: bool,
    pub(crate) is_retransmission: bool,
    /// This frontend is disconnected from the store, or has not yet read the events that it missed.
    pub(crate) may_be_stale: bool,
}

impl<'a, 'm> Context<'a, 'm> {
    pub(crate) fn sender(&self) -> Sender<'a, 'm> {
        Sender {
            message: self.message,
            relay: self.relay,
            packet: self.packet,
        }
    }

    /// Where the datagram came from: address and UDP port of the client or the outermost relay.
    fn source(&self) -> (Ipv6Addr, u16) {
        (self.packet.source, self.packet.source_port)
    }

    pub(crate) fn ia_ref(&self, ia: &Ia<'_>) -> IaRef<'a> {
        IaRef {
            link: self.link.id,
            duid: self.duid,
            kind: ia.kind,
            iaid: Iaid(ia.iaid),
            client_hash: Some(self.client_hash),
            limits: self.limits,
            line: self.line,
            device: self.device,
        }
    }

    /// The extra fields for a new lease. The Reconfigure flag is set later, once the Reply is certain.
    pub(crate) fn extra(&self) -> Option<LeaseExtra> {
        let extra = self.extra_if(false);
        if self.relay.is_some()
            || !matches!(
                self.message.kind,
                MessageKind::Solicit | MessageKind::Request
            )
        {
            return extra;
        }

        // Operators search by MAC address, which a direct client's lease would otherwise not reveal.
        let interface = ClientInterface::of(self.sender());
        match interface.mac() {
            Some(mac) if !self.duid.ends_with(&mac) => {
                LeaseExtra::with_interface(extra, interface.0)
            }
            _ => extra,
        }
    }

    /// The extra fields for an extended lease. Replies to Renew and Rebind carry no key, so they keep the Reconfigure
    /// flag; others clear it unless they carry one. The name is kept. `None` if the stored fields are still right.
    pub(super) fn extra_for_extension(
        &self,
        leases: &Leases,
        prefix: Prefix,
    ) -> Option<LeaseExtra> {
        // A router inherits neither the name nor the key of its predecessor on the line.
        let binding = leases.records().binding_and_state(prefix);
        if self.line.is_some()
            && binding.is_some_and(|(binding, _)| binding.duid.as_bytes() != self.duid)
        {
            return self.extra().or_else(|| Some(self.extra_without_relay()));
        }

        let known = leases.extra_of(prefix);
        let known = known.as_deref();
        let had_key = self.link.reconfigure && known.is_some_and(|extra| extra.reconfigure());
        let is_renewal = matches!(self.message.kind, MessageKind::Renew | MessageKind::Rebind);
        let has_key = had_key && (is_renewal || self.reconfigure.includes_key());

        let with_name = |extra: LeaseExtra| match known.and_then(StoredExtra::name) {
            Some(name) => LeaseExtra::with_name(Some(&extra), &name),
            None => extra,
        };
        let is_current = known.and_then(|known| self.is_current(leases, prefix, known, has_key));
        match is_current {
            None => self.extra_if(has_key).map(with_name),
            Some(true) => None,
            Some(false) => {
                let extra = self
                    .extra_if(has_key)
                    .unwrap_or_else(|| self.extra_without_relay());
                Some(with_name(extra))
            }
        }
    }

    /// Whether a lease's stored fields need no update. `None` if they have no relay data.
    fn is_current(
        &self,
        leases: &Leases,
        prefix: Prefix,
        known: &StoredExtra,
        has_key: bool,
    ) -> Option<bool> {
        known.with_relay(|relay| {
            let is_same_route = relay_data::is_same(relay, self.relay, self.source())
                && known.has_server_interface(self.server_interface());
            known.reconfigure() == has_key
                && (is_same_route || self.would_lose_line(leases, prefix, relay))
        })
    }

    /// Extra fields with only the client's own address. The store treats absent fields as unchanged, so these are
    /// sent to clear old relay data or an old Reconfigure flag.
    fn extra_without_relay(&self) -> LeaseExtra {
        relay_data::extra_of(None, self.source(), false)
    }

    /// Whether this message comes from the same address as the `recorded` one, but lacks its line's identifier.
    fn would_lose_line(&self, leases: &Leases, prefix: Prefix, recorded: RelayData<'_>) -> bool {
        self.line.is_none()
            && recorded.peer_address == self.sender().peer_address()
            && leases.records().has_line(prefix)
    }

    fn is_router(&self) -> bool {
        self.message.ias.iter().any(|ia| ia.kind == IaKind::Pd)
    }

    /// The interface through which a directly attached router's prefixes are routed. Empty for other clients.
    fn server_interface(&self) -> &'a str {
        if self.relay.is_some() || !self.is_router() {
            return "";
        }
        self.local.name_of(self.packet.interface_index)
    }

    /// The extra fields for a client with or without a Reconfigure key. Each is built at most once per message.
    fn extra_if(&self, has_key: bool) -> Option<LeaseExtra> {
        let cell = if has_key {
            &self.extra_with_key
        } else {
            &self.extra
        };
        cell.get_or_init(|| self.build_extra(has_key)).clone()
    }

    fn build_extra(&self, has_key: bool) -> Option<LeaseExtra> {
        let is_needed =
            has_key || self.reconfigure.includes_key() || self.relay.is_some() || self.is_router();
        let extra = is_needed.then(|| relay_data::extra_of(self.relay, self.source(), has_key));
        LeaseExtra::with_server_interface(extra, self.server_interface())
    }

    /// R7: whether this message may make another claim. Only claims to unrecorded leases count against the limit,
    /// because any client can invent them.
    pub(super) fn try_claim(&self, is_recorded: bool) -> bool {
        let Some(left) = self.claims_left.get() else {
            return false;
        };

        if !is_recorded {
            self.claims_left.set(Some(left.saturating_sub(1)));
        }
        is_recorded || left > 0
    }

    /// Like [`Context::extra`], but `None` unless per-port limits need the fields before a lease is assigned
    /// (SEC-02).
    pub(super) fn extra_if_bounded(&self) -> Option<LeaseExtra> {
        if self.limits.unwrap_or(&self.link.limits).has_port_limits() {
            self.extra()
        } else {
            None
        }
    }

    /// The link-address of the client's relay, if any relay supplies one.
    pub(super) fn relay_address(&self) -> Option<u128> {
        self.relay?
            .link_level()
            .map(|level| level.header.link_address.to_bits())
    }

    /// Whether an address is inappropriate for this link. A delegated prefix never is, even with length 128.
    pub(super) fn is_off_link(&self, kind: IaKind, prefix: Prefix) -> bool {
        kind == IaKind::Na
            && match self.pools.segment {
                Some(segment) => !segment.contains(prefix),
                None => self.link.is_off_link(prefix),
            }
    }

    /// Whether a pool is restricted to classes that this client is not in, or its lookup named another. A client with a
    /// lease from it has left those classes (SV-157).
    pub(super) fn is_excluded_from(&self, pool: PoolId) -> bool {
        let is_named = self
            .topology
            .pool(pool)
            .and_then(|pool| self.pools.is_named(pool));
        !is_named.unwrap_or_else(|| self.topology.admits(pool, self.pools.classes))
    }

    /// Whether this server is responsible for a recorded lease that the client does not list: one from its own pools
    /// or a removed pool.
    pub(crate) fn answers_for(&self, lease: &KnownLease) -> bool {
        match self
            .topology
            .pool(lease.pool)
            .filter(|pool| pool.range_of(lease.prefix).is_some())
        {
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
        let pool = self
            .topology
            .pool(lease.pool)
            .filter(|pool| pool.range_of(lease.prefix).is_some())
            .or_else(|| self.pool_on_link(lease.prefix));

        pool.is_none_or(|pool| self.is_own_pool(pool))
            || *self.lists_own_lease.get_or_init(|| self.find_own_lease())
    }

    /// Whether the message lists a lease from one of this frontend's pools on the link.
    fn find_own_lease(&self) -> bool {
        self.message
            .ias
            .iter()
            .flat_map(listed_prefixes)
            .filter_map(|prefix| self.pool_on_link(prefix))
            .any(|pool| self.is_own_pool(pool))
    }

    fn pool_on_link(&self, prefix: Prefix) -> Option<&'a Pool> {
        self.topology
            .pool_of(prefix)
            .filter(|pool| pool.link == self.link.id)
    }

    fn is_own_pool(&self, pool: &Pool) -> bool {
        self.topology.own_server_of_pool(pool.id).is_some()
    }
}

/// A client's DNS name.
#[derive(Debug)]
pub(crate) struct Name {
    /// Lower case, without the trailing dot.
    pub(crate) text: String,
    pub(super) is_qualified: bool,
    /// The flags to send in the response.
    pub(super) flags: u8,
}

/// Guards a response that depends on a lease or link prefix being unknown.
///
/// Fails for a first transmission while this frontend is disconnected: the partner may know more, and its Reply must
/// not lose the race. The retransmission is answered.
pub(super) fn defer_first_copy(cx: &Context<'_, '_>) -> Result<(), Discard> {
    let defers = cx.may_be_stale && !cx.is_retransmission && cx.relationship.secondary.is_some();
    if defers {
        Err(Discard::UnrecordedLease)
    } else {
        Ok(())
    }
}
