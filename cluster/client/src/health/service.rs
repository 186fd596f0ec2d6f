//! Rules for client service: frontend states, pool capacity and closed ranges.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use leasehold_proto::time::format_millis;
use leasehold_proto::v1;

use super::code::Code;
use super::finding::Problems;
use super::snapshot::Snapshot;
use crate::model::{count, in_use};

pub(super) fn frontends(cluster: &Snapshot, problems: &mut Problems) {
    let Snapshot {
        status, frontends, ..
    } = cluster;
    if status.network_version == 0 {
        problems.add(Code::NoNetwork, "there is no network configuration");
    }
    if status.grants_held_until_ms > status.cluster_time_ms {
        problems.add(
            Code::RestoreHold,
            "pools are closed to new clients after a restore",
        );
    }

    // RECOVER is transient, and UNKNOWN only means that this node is not the leader.
    for r in status
        .relationships
        .iter()
        .filter(|r| !["NORMAL", "RECOVER", "UNKNOWN"].contains(&&*r.state))
    {
        let partners = [
            (&r.primary, r.primary_live),
            (&r.secondary, r.secondary_live),
        ];
        let (drained, others): (Vec<_>, Vec<_>) = partners
            .into_iter()
            .filter(|(name, _)| !name.is_empty())
            .partition(|(name, _)| {
                frontends
                    .iter()
                    .any(|session| session.name == **name && session.draining)
            });

        let is_planned = !drained.is_empty() && others.iter().all(|(_, is_live)| *is_live);
        let code = if is_planned {
            Code::FrontendDrained
        } else {
            Code::FrontendDown
        };

        problems.add(code, format!("{} is {}: {}", r.name, r.state, r.reason));
        for (name, _) in drained {
            problems.advise(
                code,
                format!("run `leasehold frontend undrain {name}` when maintenance is finished"),
            );
        }
    }
}

fn percent(part: u128, pool: &v1::PoolInfo) -> u128 {
    (part.saturating_mul(100) / count(&pool.slots).max(1)).min(100)
}

/// Matches the alert `LeaseholdPoolNearlyFull`.
fn is_low(left: u128, pool: &v1::PoolInfo) -> bool {
    percent(left, pool) < 10
}

fn available(pool: &v1::PoolInfo) -> u128 {
    count(&pool.slots).saturating_sub(in_use(pool))
}

/// The totals of pools that stand in for each other.
#[derive(Clone, Copy, Default)]
struct Capacity {
    size: u128,
    available: u128,
    /// What is available in pools that are not short of space after a frontend failure.
    usable: u128,
}

impl Capacity {
    fn with(self, pool: &v1::PoolInfo) -> Self {
        let is_short = is_starved(pool) || (count(&pool.closed) > 0 && is_blocked(pool));
        let usable = if is_short { 0 } else { available(pool) };
        Self {
            size: self.size.saturating_add(count(&pool.slots)),
            available: self.available.saturating_add(available(pool)),
            usable: self.usable.saturating_add(usable),
        }
    }

    fn is_low(self, left: u128) -> bool {
        left.saturating_mul(10) < self.size
    }

    fn has_room(self) -> bool {
        !self.is_low(self.usable)
    }
}

/// Lists the worst pools first.
pub(super) fn pools(cluster: &Snapshot, problems: &mut Problems) {
    let mut pools = Vec::from_iter(
        cluster
            .pools
            .iter()
            .filter(|pool| !pool.retired && !pool.renew_only),
    );
    pools.sort_by_key(|pool| percent(available(pool), pool));

    let mut groups = BTreeMap::<&str, Capacity>::new();
    for pool in pools.iter().filter(|pool| !pool.group.is_empty()) {
        let total = groups.entry(&pool.group).or_default();
        *total = total.with(pool);
    }
    let group_of = |pool: &v1::PoolInfo| match groups.get(pool.group.as_str()) {
        Some(total) => *total,
        None => Capacity::default().with(pool),
    };

    for pool in pools.iter().filter(|pool| is_low(available(pool), pool)) {
        let group = group_of(pool);
        if !group.is_low(group.available) {
            continue;
        }

        let (code, state) = match group.available {
            0 => (Code::PoolFull, "full"),
            _ => (Code::PoolNearlyFull, "over 90% full"),
        };
        let size = count(&pool.slots);
        problems.add(
            code,
            format!(
                "pool {} is {state}: {} of {size} in use",
                pool.name,
                size - available(pool)
            ),
        );
    }

    // Each pool is reported once.
    let (starved, mut pools): (Vec<_>, Vec<_>) = pools
        .into_iter()
        .partition(|pool| is_starved(pool) && !group_of(pool).has_room());
    for pool in starved {
        withheld_space(pool, cluster.status.cluster_time_ms, problems);
    }

    pools.retain(|pool| count(&pool.closed) > 0);
    pools.sort_by_key(|pool| Reverse(percent(count(&pool.closed), pool)));
    for pool in pools {
        closed_ranges(
            pool,
            group_of(pool),
            cluster.status.cluster_time_ms,
            problems,
        );
    }

    // An operator can shorten the wait only for these sessions.
    for session in cluster
        .frontends
        .iter()
        .filter(|s| s.ranges_closed > 0 && !s.proven_gone && !s.declared_down)
    {
        let advice = declare_advice(&session.name);
        problems.advise(Code::RangesBlocking, advice.clone());
        problems.advise(Code::RangesStuck, advice);
    }
}

fn declare_advice(name: &str) -> String {
    format!(
        "to reopen {name}'s ranges sooner, make sure that the process that owned them is stopped, and run \
         `leasehold frontend declare-down {name}`"
    )
}

fn withheld(pool: &v1::PoolInfo) -> u128 {
    let all = pool.withheld.iter().map(|space| count(&space.count));
    all.fold(0, u128::saturating_add).min(available(pool))
}

/// Whether a pool that is not nearly full has little room, because a frontend is down but still has its ranges.
fn is_starved(pool: &v1::PoolInfo) -> bool {
    pool.withheld.iter().any(|space| !space.closed)
        && is_low(available(pool) - withheld(pool), pool)
        && !is_low(available(pool), pool)
}

fn withheld_space(pool: &v1::PoolInfo, now_ms: u64, problems: &mut Problems) {
    let until = match pool.withheld.iter().map(|space| space.until_ms).max() {
        None | Some(u64::MAX) => "until it returns or is declared down".to_owned(),
        Some(ms) => format!("for up to {}", format_millis(ms.saturating_sub(now_ms))),
    };
    problems.add(
        Code::RangesBlocking,
        format!(
            "pool {} has {} left for new clients: {} closed while a frontend is down, {until}",
            pool.name,
            available(pool) - withheld(pool),
            withheld(pool)
        ),
    );

    for space in pool.withheld.iter().filter(|space| !space.closed) {
        problems.advise(Code::RangesBlocking, declare_advice(&space.frontend));
    }
}

/// Closed ranges are the normal result of a crash. They need action only if they never reopen, or leave too little.
fn closed_ranges(pool: &v1::PoolInfo, group: Capacity, now_ms: u64, problems: &mut Problems) {
    let wait = format_millis(pool.closed_last_ms.saturating_sub(now_ms));
    let (code, until) = match pool.closed_last_ms {
        u64::MAX => (Code::RangesStuck, "until an operator reopens it".to_owned()),
        _ if is_blocked(pool) && !group.has_room() => (
            Code::RangesBlocking,
            format!("for up to {wait}, leaving little for new clients"),
        ),
        _ => (Code::RangesClosed, format!("for up to {wait}")),
    };

    let share = match percent(count(&pool.closed), pool) {
        0 => "less than 1".to_owned(),
        share => share.to_string(),
    };
    problems.add(
        code,
        format!(
            "{share}% of pool {} is closed after a crash, {until}",
            pool.name
        ),
    );
}

/// Whether a pool that is not nearly full has little room outside its closed ranges.
fn is_blocked(pool: &v1::PoolInfo) -> bool {
    // The store reports the frontends' reserves only for small pools. Ranges that are not granted may be full of
    // leases, so an empty reserve means that nothing is left, whatever `free` says.
    let left = match pool
        .shares
        .iter()
        .map(|share| share.free)
        .reduce(u64::saturating_add)
    {
        Some(0) => 0,
        Some(reserve) => count(&pool.free).saturating_add(reserve.into()),
        None => count(&pool.slots).saturating_sub(count(&pool.closed)),
    };

    let at_least = available(pool).saturating_sub(count(&pool.closed));
    is_low(left.max(at_least), pool) && !is_low(available(pool), pool)
}
