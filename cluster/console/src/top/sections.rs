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
    pub(super) rows: Vec<Row>,
}

pub(super) struct Row {
    /// Whether the row needs attention.
    pub(super) is_alarm: bool,
    pub(super) cells: Vec<String>,
}

pub(super) fn all(board: &Dashboard) -> [Section; 4] {
    [
        relationships(&board.snapshot.status),
        frontends(board),
        pools(&board.snapshot.pools),
        events(board),
    ]
}

fn alarms_first(header: &'static [&'static str], rows: impl Iterator<Item = Row>) -> Section {
    let mut rows: Vec<_> = rows.collect();
    rows.sort_by_key(|row| !row.is_alarm);
    Section { header, rows }
}

fn relationships(status: &v1::StatusAnswer) -> Section {
    let rows = status
        .relationships
        .iter()
        .map(|pair| relationship_row(status, pair));
    alarms_first(
        &["relationship", "state", "partners", "changed", "reason"],
        rows,
    )
}

fn relationship_row(status: &v1::StatusAnswer, pair: &v1::RelationshipStatus) -> Row {
    let partners = format!("{} {}", pair.primary, pair.secondary);
    let since = if pair.since_ms == 0 {
        dash()
    } else {
        age(status, pair.since_ms) + " ago"
    };

    Row {
        is_alarm: pair.state != "NORMAL",
        cells: vec![
            pair.name.clone(),
            pair.state.clone(),
            partners,
            since,
            pair.reason.clone(),
        ],
    }
}

fn frontends(board: &Dashboard) -> Section {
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
    let rows = board
        .snapshot
        .frontends
        .iter()
        .map(|frontend| frontend_row(board, frontend));
    alarms_first(header, rows)
}

fn frontend_row(board: &Dashboard, frontend: &v1::FrontendInfo) -> Row {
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

    if frontend.live {
        cells.push(frontend.dirty_leases.to_string());
        cells.push(frontend.activity.as_ref().map_or_else(dash, reserve_text));
    } else {
        cells.extend([dash(), dash()]);
    }

    Row {
        is_alarm: state != FrontendState::Up,
        cells,
    }
}

fn reserve_text(activity: &v1::FrontendActivity) -> String {
    if activity.reserve_pool.is_empty() {
        return dash();
    }

    let size = short_count(activity.reserve.into());
    let pool = &activity.reserve_pool;
    match activity.reserve_lasts_ms {
        Some(ms) => format!("{size} {pool}, {}", format_millis(ms)),
        None => format!("{size} {pool}"),
    }
}

fn pools(pools: &[v1::PoolInfo]) -> Section {
    let mut pools = Vec::from_iter(pools);
    pools.sort_by_cached_key(|pool| Reverse(usage_percent(pool)));
    Section {
        header: &["pool", "usage", "in use", "available", "size", "closed"],
        rows: pools.into_iter().map(pool_row).collect(),
    }
}

fn pool_row(pool: &v1::PoolInfo) -> Row {
    let percent = usage_percent(pool);
    let usage = if pool.retired {
        "retired".to_owned()
    } else {
        format!("{} {percent:>3}%", usage_bar(percent))
    };
    let mut cells = vec![pool.name.clone(), usage];

    let used = in_use(pool);
    let size = count(&pool.slots);
    cells.extend([used, size.saturating_sub(used), size, count(&pool.closed)].map(short_count));

    Row {
        is_alarm: percent >= NEARLY_FULL_PERCENT,
        cells,
    }
}

fn usage_percent(pool: &v1::PoolInfo) -> u128 {
    (in_use(pool) * 100)
        .checked_div(count(&pool.slots))
        .unwrap_or(0)
        .min(100)
}

fn usage_bar(percent: u128) -> String {
    let filled = percent * BAR_LEN / 100;
    (0..BAR_LEN)
        .map(|at| if at < filled { '█' } else { '·' })
        .collect()
}

fn events(board: &Dashboard) -> Section {
    let status = &board.snapshot.status;
    Section {
        header: &["event", "age", "subject", "description"],
        rows: board
            .events
            .iter()
            .map(|event| event_row(status, event))
            .collect(),
    }
}

fn event_row(status: &v1::StatusAnswer, event: &v1::EventInfo) -> Row {
    let description = if event.reason.is_empty() {
        event_label(&event.what)
    } else {
        format!("{}: {}", event_label(&event.what), event.reason)
    };

    Row {
        is_alarm: event.alarm,
        cells: vec![
            event.number.to_string(),
            age(status, event.at_ms),
            event.subject.clone(),
            description,
        ],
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
