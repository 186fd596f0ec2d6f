//! Checks of client service: frontend states, pool capacity and closed ranges.

use std::collections::BTreeSet;

use leasehold_admin::commands::pools::in_use;
use leasehold_proto::time::format_millis;
use leasehold_proto::v1;

use crate::doctor::report::{Verdict, finding};

pub(super) const ENLARGE: &str =
    "enlarge the pool or add another to its link, then run `leasehold network apply FILE`";

pub(super) fn frontends(status: &v1::StatusAnswer, sessions: &[v1::FrontendInfo]) -> Vec<Verdict> {
    // The store's warning gives the only safe remedy.
    if !status.data_loss.is_empty() {
        return Vec::new();
    }
    if status.network_version == 0 {
        return vec![finding("there is no network configuration", "run `leasehold network apply FILE`")];
    }
    let mut verdicts =
        vec![Verdict::Pass(format!("all relationships are NORMAL ({})", status.relationships.len()))];
    for r in status.relationships.iter().filter(|r| r.state != "NORMAL") {
        let state = format!("{} is {}: {}", r.name, r.state, r.reason);
        // Both states are transient.
        if ["RECOVER", "UNKNOWN"].contains(&r.state.as_str()) {
            verdicts.push(Verdict::Unchecked(format!("{state}; try again shortly")));
            continue;
        }
        let remedy = |(name, is_live): (&String, bool)| {
            if sessions.iter().any(|session| session.name == *name && session.draining) {
                return Some(format!("run `leasehold frontend undrain {name}` when maintenance is finished"));
            }
            (!is_live && !name.is_empty()).then(|| {
                format!(
                    "run `leasehold doctor` on {name}'s machine. If the frontend is stopped, run \
                     `systemctl start leasehold-frontend`. If it is running, it may still be serving \
                     clients: do not restart it, and fix its connection to the store"
                )
            })
        };
        let partners = [(&r.primary, r.primary_live), (&r.secondary, r.secondary_live)];
        let remedies: Vec<String> = partners.into_iter().filter_map(remedy).collect();
        let fallback = "run `leasehold events` to find the cause".to_owned();
        verdicts.push(finding(state, if remedies.is_empty() { fallback } else { remedies.join("\n") }));
    }
    if status.grants_held_until_ms > status.cluster_time_ms {
        verdicts.push(finding(
            "the cluster was restored, and new leases are suspended",
            "run `leasehold status` and start any frontends that it is waiting for; it also shows \
             the remaining time",
        ));
    }
    verdicts
}

fn count(bytes: &[u8]) -> u128 {
    <[u8; 16]>::try_from(bytes).map_or(0, u128::from_be_bytes)
}

/// Reports pools that are less than 10% free, like the alert `LeaseholdPoolNearlyFull`. The store's own warning has a
/// higher threshold.
pub(super) fn pools(response: &v1::ListPoolsAnswer, warnings: &[v1::Warning]) -> Vec<Verdict> {
    let mut verdicts = vec![Verdict::Pass("all pools are at least 10% free".to_owned())];
    for pool in response.pools.iter().filter(|pool| !pool.retired && !pool.renew_only) {
        let (taken, slots) = (in_use(pool), count(&pool.slots));
        let already_warned = warnings
            .iter()
            .any(|warning| warning.code() == v1::WarningCode::PoolFull && warning.subject == pool.name);
        if slots.saturating_sub(taken).saturating_mul(10) < slots && !already_warned {
            let problem = format!(
                "pool {} is over 90% full: {taken} of {slots} are leased or waiting to be freed",
                pool.name
            );
            verdicts.push(finding(problem, ENLARGE));
        }
    }
    verdicts
}

/// Closed ranges normally reopen automatically. Reports them if they make up 10% of a pool or require operator
/// action.
pub(super) fn ranges(response: &v1::ListPoolsAnswer, sessions: &[v1::FrontendInfo]) -> Vec<Verdict> {
    // An operator can shorten the wait only for these sessions.
    let unproven = sessions.iter().filter(|s| s.ranges_closed > 0 && !s.proven_gone && !s.declared_down);
    let unproven: BTreeSet<&str> = unproven.map(|session| session.name.as_str()).collect();
    let declare = unproven.iter().map(|name| {
        format!(
            "to reopen {name}'s ranges sooner, stop it, run `leasehold frontend declare-down \
             {name}`, and start it again"
        )
    });
    let wait = format!("wait for the ranges to reopen; if the pool runs low before then, {ENLARGE}");
    let remedy = declare.chain([wait]).collect::<Vec<_>>().join("\n");
    let closed: Vec<_> =
        response.pools.iter().filter(|pool| !pool.retired && count(&pool.closed) > 0).collect();
    let mut verdicts = vec![Verdict::Pass(match closed.len() {
        0 => "no closed ranges".to_owned(),
        pools => format!("pools with temporarily closed ranges: {pools} (each less than 10% closed)"),
    })];
    for pool in closed {
        let (closed, slots) = (count(&pool.closed), count(&pool.slots));
        let until = match pool.closed_last_ms {
            u64::MAX => "until an operator reopens them".to_owned(),
            _ if closed.saturating_mul(10) < slots => continue,
            last => format!("for up to {}", format_millis(last.saturating_sub(response.cluster_time_ms))),
        };
        let problem = format!(
            "{closed} of {slots} addresses or prefixes in pool {} are closed after a crash, {until}",
            pool.name
        );
        verdicts.push(finding(problem, &remedy));
    }
    verdicts
}
