//! SEC-02: the limits on leases of one client, of one port, and of one link.
//!
//! Owns the check, the notes for the log about clients that are refused and links that fill up, and the removal of free
//! records where there are too many; `records` has the counts. Without a limit for its link, a host that invents new
//! DUIDs could take any number of leases.
//!
//! A client may have forgotten a lease that it never renewed: network boot programs use a new IAID at each start, and
//! release nothing. So such a lease does not count against the limit for its client, unless the present message names
//! its IA. A share of the pool limits these leases instead. None of them is taken back early, since cloned machines
//! share a DUID, and each may be using its own lease.
//!
//! A lease assigned while the store was unreachable may count as never renewed until its next renewal.

use super::records::{ENDED_TIMES, LeaseUse, Record};
use super::{IaRef, Leases, Wanted};
use crate::codec::Ia;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::network::Limits;
use leasehold_proto::words::{Duid, Iaid, LinkId, LogIndex, PoolId, Prefix};

/// One client may have an eighth of a pool in leases that it never renewed ...
const SHARE_OF_POOL: u64 = 8;
/// ... but never more than this. A machine that restarts every half minute makes fewer in a day.
const NEW_MAX: u32 = 4096;

/// A client that was refused a lease because it has as many as it may have on its link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientAtLimit {
    /// The link.
    pub link: LinkId,
    /// The client.
    pub duid: Duid,
    /// The limit (`leases_per_client`).
    pub max: u32,
}

/// A link whose leases come near their limit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CrowdedLink {
    /// The name of the link.
    pub link: String,
    /// Leases on it that are not free, as this frontend knows them.
    pub leases: u32,
    /// The limit (`leases_per_link`).
    pub max: u32,
}

impl CrowdedLink {
    /// Whether no new client gets a lease on this link.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.leases >= self.max
    }
}

impl Leases {
    /// Notes for the log that the client of this IA was refused a lease, if its own limit may be the reason. One client
    /// is noted for each link.
    #[cold]
    pub fn note_refused(&mut self, ia: IaRef<'_>) {
        let max = self.network.limits_of(ia).leases_per_client;
        let is_at_limit = self.records.counts_of_client(ia).is_some_and(|client| client.active() >= max);
        if is_at_limit && let Ok(duid) = Duid::new(ia.duid) {
            self.clients_at_limit.entry(ia.link).or_insert(ClientAtLimit { link: ia.link, duid, max });
        }
    }

    /// Clients that were refused a lease for their limit since the last call.
    pub fn take_clients_at_limit(&mut self) -> Vec<ClientAtLimit> {
        std::mem::take(&mut self.clients_at_limit).into_values().collect()
    }

    /// Links with at least three quarters of the leases that their limit allows.
    #[must_use]
    pub fn crowded_links(&self) -> Vec<CrowdedLink> {
        let links = self.network().into_iter().flat_map(|network| &network.links);
        let crowded = links.filter(|link| link.limits.leases_per_link < u32::MAX).filter_map(|link| {
            let (leases, max) = (self.records.crowd_on(link.id).leases, link.limits.leases_per_link);
            let is_crowded = u64::from(leases) * 4 >= u64::from(max) * 3;
            is_crowded.then(|| CrowdedLink { link: link.name.clone(), leases, max })
        });
        crowded.collect()
    }

    /// Removes a record that was read as Free, if its link has as many free records as it may have leases. The store
    /// does the same.
    pub(super) fn bound_free_records(&mut self, lease: &Lease, as_of: LogIndex) {
        let max = self.network.limits(lease.binding.link).leases_per_link;
        if max < u32::MAX && self.records.crowd_on(lease.binding.link).free > max {
            self.forget_free(lease.prefix, as_of);
        }
    }

    /// Removes a free record that the store has dropped, unless this session has given the address again.
    pub(super) fn forget_free(&mut self, prefix: Prefix, as_of: LogIndex) {
        let Some(at) = self.records.find(prefix) else { return };
        let Some(record) = self.records.get(at).filter(|r| r.state() == LeaseState::Free) else { return };
        // While the leases are loading, older news of this record may still come. Then the record must stay.
        if record.is_told() && self.is_loaded() && record.version() <= as_of {
            self.drop_record(at);
        }
    }

    /// Whether a new lease for this IA would exceed the limit of its link, its client, or its port.
    pub(super) fn has_no_room(&self, ia: IaRef<'_>, wanted: &Wanted<'_>) -> bool {
        let limits = self.network.limits_of(ia);
        self.records.crowd_on(ia.link).leases >= wanted.limit_correction.of(limits.leases_per_link)
            || self.exceeds(&limits, ia, wanted)
    }

    /// Whether a lease that the client claims would exceed the limit of the client or of its port. A full link does
    /// not matter, since a known client keeps its lease.
    pub(super) fn has_too_many(&self, ia: IaRef<'_>, wanted: &Wanted<'_>) -> bool {
        self.exceeds(&self.network.limits_of(ia), ia, wanted)
    }

    fn exceeds(&self, limits: &Limits, ia: IaRef<'_>, wanted: &Wanted<'_>) -> bool {
        let relay = wanted.extra.and_then(|extra| extra.relay());
        self.client_has_too_many(ia, wanted, limits.leases_per_client)
            || relay.is_some_and(|relay| {
                self.records.is_port_full(ia.link, limits, relay, wanted.limit_correction)
            })
    }

    fn client_has_too_many(&self, ia: IaRef<'_>, wanted: &Wanted<'_>, bound: u32) -> bool {
        let Some(client) = self.records.counts_of_client(ia) else {
            return wanted.limit_correction.of(bound) == 0;
        };
        let max = wanted.limit_correction.of(bound);
        if client.active() >= max {
            let counted = client.renewed().saturating_add(self.new_of(ia, wanted.ias));
            if counted >= max
                || client.never_renewed(ia.kind)
                    >= wanted.limit_correction.of(self.share(ia, wanted.pools).max(bound))
            {
                return true;
            }
        }
        let ended_max = max.saturating_mul(ENDED_TIMES);
        client.ended() >= ended_max && client.ended() >= self.share(ia, wanted.pools)
    }

    /// How many leases were never renewed, in those IAs of the client that its message names.
    fn new_of(&self, client: IaRef<'_>, ias: &[Ia<'_>]) -> u32 {
        let is_new =
            |record: &&Record| record.state() == LeaseState::Active && record.usage() != LeaseUse::Renewed;
        let of_ia = |ia: &Ia<'_>| {
            let ia = IaRef { kind: ia.kind, iaid: Iaid(ia.iaid), ..client };
            self.records.held(ia).filter(is_new).count()
        };
        u32::try_from(ias.iter().map(of_ia).sum::<usize>()).unwrap_or(u32::MAX)
    }

    /// How many leases of these pools one client may have without renewing them.
    fn share(&self, ia: IaRef<'_>, pools: &[PoolId]) -> u32 {
        let fitting =
            pools.iter().filter_map(|id| self.network.pool(*id)).filter(|pool| pool.kind == ia.kind);
        let slots =
            fitting.fold(0u64, |sum, pool| sum.saturating_add(pool.geometry.last_slot()).saturating_add(1));
        u32::try_from(slots / SHARE_OF_POOL).unwrap_or(NEW_MAX).min(NEW_MAX)
    }
}
