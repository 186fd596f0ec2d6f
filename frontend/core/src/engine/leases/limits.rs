//! SEC-02: lease limits per client, port and link.
//!
//! Checks the counts kept by `records`, and describes refused clients and nearly full links for the log.
//! Without the link limit, a host that invents DUIDs could take any number of leases.
//!
//! A client may have forgotten a lease that it never renewed: network boot programs use a new IAID at each start and
//! release nothing. Such a lease counts against the client's limit only if the current message includes its IA, and
//! is otherwise limited to a share of the pool. It is never reclaimed early, because cloned machines share a DUID and
//! each may be using its own lease.
//!
//! A lease assigned while the store was unreachable may count as never renewed until its next renewal.

use super::api::{IaRef, LeaseRequest};
use super::own_network::OwnNetwork;
use super::records::{ENDED_LIMIT_FACTOR, LeaseUse, Record, Records};
use crate::codec::Ia;
use leasehold_model::network::Limits;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::{Iaid, LinkId, PoolId};

/// A client's never-renewed leases may take up an eighth of a pool.
const SHARE_OF_POOL: u64 = 8;
/// Absolute cap on a client's never-renewed leases. A machine that reboots every 30 seconds takes fewer in a day.
const UNRENEWED_MAX: u32 = 4096;

/// A client that was refused a lease because it has reached its limit on a link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientAtLimit {
    pub link: LinkId,
    /// The limit (`leases_per_client`).
    pub max: u32,
}

/// A link that is close to its lease limit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CrowdedLink {
    /// The name of the link.
    pub link: String,
    /// Known leases on the link that are not free.
    pub leases: u32,
    /// The limit (`leases_per_link`).
    pub max: u32,
}

impl CrowdedLink {
    /// Whether new clients are refused on this link.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.leases >= self.max
    }
}

/// Links that have reached three quarters of their lease limit.
pub(crate) fn crowded_links(network: &OwnNetwork, records: &Records) -> Vec<CrowdedLink> {
    let Some(network) = network.network() else {
        return Vec::new();
    };

    let mut crowded = Vec::new();
    for link in &network.links {
        let max = link.limits.leases_per_link;
        if max == u32::MAX {
            continue;
        }

        let leases = records.counts_of_link(link.id).leases;
        if u64::from(leases) * 4 >= u64::from(max) * 3 {
            crowded.push(CrowdedLink {
                link: link.name.clone(),
                leases,
                max,
            });
        }
    }
    crowded
}

/// Whether a new lease for this IA would exceed the limit of its link, its client, or its port.
pub(super) fn new_lease_exceeds_limits(
    network: &OwnNetwork,
    records: &Records,
    ia: IaRef<'_>,
    wanted: &LeaseRequest<'_>,
) -> bool {
    let limits = network.limits_of(ia);
    records.counts_of_link(ia.link).leases >= wanted.limit_correction.apply(limits.leases_per_link)
        || exceeds(network, records, &limits, ia, wanted)
}

/// Whether a lease that the client claims would exceed the limit of the client or of its port. A full link does
/// not matter, since a known client keeps its lease.
pub(super) fn claim_exceeds_limits(
    network: &OwnNetwork,
    records: &Records,
    ia: IaRef<'_>,
    wanted: &LeaseRequest<'_>,
) -> bool {
    exceeds(network, records, &network.limits_of(ia), ia, wanted)
}

/// Whether one more lease would exceed the limit of the client or of its port.
fn exceeds(
    network: &OwnNetwork,
    records: &Records,
    limits: &Limits,
    ia: IaRef<'_>,
    wanted: &LeaseRequest<'_>,
) -> bool {
    let relay = wanted.extra.and_then(|extra| extra.relay());
    exceeds_client_limit(network, records, ia, wanted, limits.leases_per_client)
        || relay.is_some_and(|relay| {
            records.is_port_full(ia.link, limits, relay, wanted.limit_correction)
        })
}

fn exceeds_client_limit(
    network: &OwnNetwork,
    records: &Records,
    ia: IaRef<'_>,
    wanted: &LeaseRequest<'_>,
    bound: u32,
) -> bool {
    let max = wanted.limit_correction.apply(bound);
    let Some(client) = records.counts_of_client(ia) else {
        return max == 0;
    };

    // Never-renewed leases have their own, higher limit, unless their IAs are in this message.
    if client.active() >= max {
        let unrenewed_max = wanted
            .limit_correction
            .apply(unrenewed_limit(network, ia, wanted.pools).max(bound));
        if client.never_renewed(ia.kind) >= unrenewed_max
            || has_unrenewed(
                records,
                ia,
                wanted.ias,
                max.saturating_sub(client.renewed()),
            )
        {
            return true;
        }
    }

    // Leases that have ended but are not free yet are limited too, or a client that keeps
    // requesting and releasing could exhaust a pool.
    let ended_max = max.saturating_mul(ENDED_LIMIT_FACTOR);
    client.ended() >= ended_max && client.ended() >= unrenewed_limit(network, ia, wanted.pools)
}

/// Whether the client has this many never-renewed leases in `ias`. It runs for each IA of a message, so it stops early.
fn has_unrenewed(records: &Records, client: IaRef<'_>, ias: &[Ia<'_>], count: u32) -> bool {
    let is_new = |record: &&Record| {
        record.state() == LeaseState::Active && record.usage() != LeaseUse::Renewed
    };

    let mut missing = count as usize;
    for ia in ias {
        if missing == 0 {
            break;
        }

        let ia = IaRef {
            kind: ia.kind,
            iaid: Iaid(ia.iaid),
            ..client
        };
        missing = missing.saturating_sub(records.held(ia).filter(is_new).count());
    }
    missing == 0
}

/// How many leases of these pools one client may have without renewing them.
fn unrenewed_limit(network: &OwnNetwork, ia: IaRef<'_>, pools: &[PoolId]) -> u32 {
    let matching = pools
        .iter()
        .filter_map(|id| network.pool(*id))
        .filter(|pool| pool.kind == ia.kind);
    let slots = matching.fold(0u64, |sum, pool| {
        sum.saturating_add(pool.geometry.last_slot())
            .saturating_add(1)
    });

    u32::try_from(slots / SHARE_OF_POOL)
        .unwrap_or(UNRENEWED_MAX)
        .min(UNRENEWED_MAX)
}
