//! The tables of `top`. Rows that need attention come first, because the screen may not fit them all.

use std::cmp::Reverse;

use leasehold_client::model::{FrontendState, count, in_use};
use leasehold_common::table::short_count;
use leasehold_proto::event::event_label;
use leasehold_proto::time::format_millis;
use leasehold_proto::v1;

use crate::dashboard::Dashboard;

/// Width of a pool's usage bar, in cells.
const BAR_LEN: u128 = 10;
/// The usage at which the store reports a pool as nearly full.
const NEARLY_FULL_PERCENT: u128 = 95;

pub(super) struct Section {
    pub(super) header: &'static [&'static str],
    /// Whether the row needs attention, and its cells.
    pub(super) rows: Vec<(bool, Vec<String>)>,
}

pub(super) fn all(board: &Dashboard) -> [Section; 4] {
    [
        relationships(&board.snapshot.status),
        frontends(board),
        pools(&board.snapshot.pools),
        events(board),
    ]
}

fn alarms_first(
    header: &'static [&'static str],
    rows: impl Iterator<Item = (bool, Vec<String>)>,
) -> Section {
    let mut rows: Vec<_> = rows.collect();
    rows.sort_by_key(|(is_alarm, _)| !is_alarm);
    Section { header, rows }
}

fn relationships(status: &v1::StatusAnswer) -> Section {
    let row = |pair: &v1::RelationshipStatus| {
        let partners = format!("{} {}", pair.primary, pair.secondary);
        let since = if pair.since_ms == 0 {
            dash()
        } else {
            age(status, pair.since_ms) + " ago"
        };
        (
            pair.state != "NORMAL",
            vec![
                pair.name.clone(),
                pair.state.clone(),
                partners,
                since,
                pair.reason.clone(),
            ],
        )
    };
    alarms_first(
        &["relationship", "state", "partners", "changed", "reason"],
        status.relationships.iter().map(row),
    )
}

fn frontends(board: &Dashboard) -> Section {
    let row = |frontend: &v1::FrontendInfo| {
        let state = FrontendState::from(frontend);
        let mut cells = vec![frontend.name.clone(), state.label()];
        cells.extend(match board.rates(frontend) {
            Some(rates) => {
                let [p50, p99] = rates.latency_us.map(format_latency);
                [
                    rates.messages.to_string(),
                    rates.answers.to_string(),
                    p50,
                    p99,
                ]
            }
            None => std::array::from_fn(|_| dash()),
        });
        cells.push(if frontend.live {
            frontend.dirty_leases.to_string()
        } else {
            dash()
        });
        let activity = frontend
            .activity
            .as_ref()
            .filter(|told| frontend.live && !told.reserve_pool.is_empty());
        cells.push(activity.map_or_else(dash, |told| {
            let lasts = told
                .reserve_lasts_ms
                .map(|ms| format!(", {}", format_millis(ms)))
                .unwrap_or_default();
            format!(
                "{} {}{lasts}",
                short_count(told.reserve.into()),
                told.reserve_pool
            )
        }));
        (state != FrontendState::Up, cells)
    };
    let header = &[
        "frontend",
        "state",
        "requests/s",
        "replies/s",
        "p50",
        "p99",
        "unreported",
        "reserve",
    ];
    alarms_first(header, board.snapshot.frontends.iter().map(row))
}

fn pools(pools: &[v1::PoolInfo]) -> Section {
    let row = |pool: &v1::PoolInfo| {
        let used = in_use(pool);
        let size = count(&pool.slots);
        let percent = (used * 100).checked_div(size).unwrap_or(0).min(100);
        let bar: String = (0..BAR_LEN)
            .map(|at| {
                if at < percent * BAR_LEN / 100 {
                    '█'
                } else {
                    '·'
                }
            })
            .collect();
        let fill = if pool.retired {
            "retired".to_owned()
        } else {
            format!("{bar} {percent:>3}%")
        };
        let counts = [used, size.saturating_sub(used), size, count(&pool.closed)].map(short_count);
        (
            percent,
            [pool.name.clone(), fill]
                .into_iter()
                .chain(counts)
                .collect::<Vec<_>>(),
        )
    };
    let mut rows: Vec<_> = pools.iter().map(row).collect();
    rows.sort_by_key(|(percent, _)| Reverse(*percent));
    let rows = rows
        .into_iter()
        .map(|(percent, cells)| (percent >= NEARLY_FULL_PERCENT, cells));
    Section {
        header: &["pool", "usage", "in use", "available", "size", "closed"],
        rows: rows.collect(),
    }
}

fn events(board: &Dashboard) -> Section {
    let row = |event: &v1::EventInfo| {
        let description = if event.reason.is_empty() {
            event_label(&event.what)
        } else {
            format!("{}: {}", event_label(&event.what), event.reason)
        };
        let ago = age(&board.snapshot.status, event.at_ms);
        (
            event.alarm,
            vec![
                event.number.to_string(),
                ago,
                event.subject.clone(),
                description,
            ],
        )
    };
    Section {
        header: &["event", "age", "subject", "description"],
        rows: board.events.iter().map(row).collect(),
    }
}

fn age(status: &v1::StatusAnswer, at_ms: u64) -> String {
    format_millis(status.cluster_time_ms.saturating_sub(at_ms).max(1000))
}

fn format_latency(bucket_us: Option<u64>) -> String {
    match bucket_us {
        None => dash(),
        Some(u64::MAX) => ">5s".to_owned(),
        Some(us) => format!("≤{:?}", std::time::Duration::from_micros(us)),
    }
}

fn dash() -> String {
    "-".to_owned()
}
