//! Summarises the session for the next Hello, so that a store that has lost data can detect it (R11).

use super::fixed::Fixed;
use super::session::Session;
use super::table::LeaseTable;
use leasehold_model::session::PreviousSession;
use leasehold_proto::time::LocalTime;
use std::collections::BTreeSet;

/// `handing_over` is the last summary, if the state that it describes has yet to reach this session's cluster.
pub(super) fn summarize(
    session: &Session,
    table: &LeaseTable,
    fixed: &Fixed,
    handing_over: Option<PreviousSession>,
    now: LocalTime,
) -> PreviousSession {
    let state = match handing_over {
        Some(old) if old.handover_from.is_none() => PreviousSession {
            handover_from: old.cluster,
            ..old
        },
        Some(old) => old,
        None => describe_state(session, table, fixed, now),
    };

    PreviousSession {
        cluster: session.cluster(),
        epoch: session.epoch(),
        index: session.events_read(),
        answered: session.last_answered(),
        ..state
    }
}

/// Covers the whole network, because this may be the only frontend that survives.
fn describe_state(
    session: &Session,
    table: &LeaseTable,
    fixed: &Fixed,
    now: LocalTime,
) -> PreviousSession {
    let Some(network) = table.network().network() else {
        return PreviousSession::default();
    };

    let partners = network
        .relationships
        .iter()
        .flat_map(|r| std::iter::once(&r.primary).chain(&r.secondary));

    let promises = network
        .pools
        .iter()
        .map(|pool| pool.longest_promise(pool.autonomy, pool.mclt.as_duration()));
    let longest = promises.max().unwrap_or_default();

    PreviousSession {
        network_version: network.version,
        frontends: partners
            .collect::<BTreeSet<_>>()
            .into_iter()
            .take(PreviousSession::LIST_MAX)
            .cloned()
            .collect(),
        spans: spans(table),
        leases: table.records().len() as u64,
        hosts: fixed.host_count() as u64,
        time: session.cluster_time_at_most(now).unwrap_or_default(),
        since_contact: now.saturating_since(session.time().extended_from().unwrap_or(now)),
        wait: longest.saturating_add(network.timing.margin(longest)),
        is_autonomous: session.is_loaded()
            && !session.is_superseded()
            && table
                .network()
                .pools()
                .all(|pool| session.is_autonomous(table.network(), now, pool.id)),
        ..PreviousSession::default()
    }
}

/// Spans that cover all pools and reservations of the network.
pub(super) fn spans(table: &LeaseTable) -> Vec<(u128, u128)> {
    let network = table.network().network();
    let pools: BTreeSet<_> = network
        .iter()
        .flat_map(|network| &network.pools)
        .map(|pool| (pool.geometry.first_bits(), pool.geometry.last_bits()))
        .collect();
    let reserved = table
        .records()
        .reservations
        .in_order()
        .map(|reserved| (reserved.prefix.bits(), reserved.prefix.last_bits()));

    [cover(pools.into_iter()), cover(reserved)].concat()
}

/// Reduces sorted spans to at most half of `PreviousSession::LIST_MAX`, in bounded time. The last span is widened to
/// cover those that do not fit.
fn cover(mut spans: impl DoubleEndedIterator<Item = (u128, u128)>) -> Vec<(u128, u128)> {
    let mut kept: Vec<_> = spans.by_ref().take(PreviousSession::LIST_MAX / 2).collect();
    if let (Some((_, end)), Some((_, last))) = (kept.last_mut(), spans.next_back()) {
        *end = last.max(*end);
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_beyond_the_limit_stay_covered() {
        let spans = |count: u128| cover((0..count).map(|n| (10 * n, 10 * n + 1)));
        assert_eq!(spans(2), [(0, 1), (10, 11)]);
        assert_eq!(spans(5000)[510..], [(5100, 5101), (5110, 49_991)]);
    }
}
