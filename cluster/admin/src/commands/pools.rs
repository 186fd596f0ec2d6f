//! `leasehold pools`: shows pool usage.

use std::collections::BTreeMap;

use comfy_table::Table;
use leasehold_client::model::{Pool, count, in_use, pool_named};
use leasehold_client::{StoreAccess, links};
use leasehold_common::exit::Failure;
use leasehold_common::table::{dash_if_empty, or_dash, short_count, table};
use leasehold_proto::time::format_millis;
use leasehold_proto::v1;
use leasehold_store_formats::wall_clock::WallClock;

use crate::datetime;
use crate::options::GlobalOptions;
use crate::view::{lease_counts, time_until};

pub(crate) const BRIEF_COLUMNS: usize = 6;

#[derive(Debug, Clone, clap::Args)]
pub struct PoolFilter {
    /// Show only the pools of these links, separated by commas.
    #[arg(long)]
    link: Option<String>,
    /// Show only this many pools, with the highest usage first. All shards of a pool count as one.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    fullest: Option<u32>,
    /// Show only the pools of links that have closed space, or may have under a fifth left for new clients.
    #[arg(long)]
    short_of_space: bool,
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    filter: &PoolFilter,
) -> Result<String, Failure> {
    if let Some(names) = &filter.link {
        links::require(access, global.stale, names).await?;
    }

    // The store counts rows in the order of their names.
    let limit = match (global.rows_needed(), filter.fullest) {
        (Some(rows), None) => u32::try_from(rows).unwrap_or(0),
        _ => 0,
    };
    let request = v1::ListPoolsRequest {
        stale: global.stale,
        name: global.selection.name().unwrap_or_default().to_owned(),
        link: filter.link.clone().unwrap_or_default(),
        fullest: filter.fullest.unwrap_or_default(),
        short_of_space: filter.short_of_space,
        limit,
        ..Default::default()
    };
    let mut response = access
        .call(async |mut store| store.list_pools(request.clone()).await)
        .await?;
    if let Some(name) = global.selection.name() {
        response.pools = Vec::from_iter(pool_named(&response.pools, name));
    }
    if filter.fullest.is_some() {
        // Comparing cross products is exact, also for the tiny usage of a /64.
        let scaled = |pool: &v1::PoolInfo, other: &v1::PoolInfo| {
            in_use(pool).saturating_mul(count(&other.slots).max(1))
        };
        response
            .pools
            .sort_by(|a, b| scaled(b, a).cmp(&scaled(a, b)));
    }

    let now_ms = response.cluster_time_ms;
    let clock = WallClock::of_response(&response.clock, now_ms, 0);
    global.render_timed(&response.pools, &clock, |pools| {
        global.layout(&rows(pools, now_ms, global.wide), BRIEF_COLUMNS) + &advice(pools, now_ms)
    })
}

/// A paragraph for each frontend whose ranges an operator can reopen sooner.
fn advice(pools: &[v1::PoolInfo], now_ms: u64) -> String {
    let mut waits = BTreeMap::new();
    for space in pools.iter().flat_map(|pool| &pool.withheld) {
        if space.until_if_declared_ms != space.until_ms {
            let wait = space.until_if_declared_ms;
            let (first, last) = waits.entry(&space.frontend).or_insert((wait, wait));
            *first = wait.min(*first);
            *last = wait.max(*last);
        }
    }

    let paragraphs = waits.into_iter().map(|(name, (first, last))| {
        format!(
            "\n\nTo free {name}'s space sooner{}, make sure that the process that owned it is stopped, and run:\n  \
             leasehold frontend declare-down {name}",
            reopens(first, last, now_ms)
        )
    });
    paragraphs.collect()
}

pub(crate) fn rows(pools: &[v1::PoolInfo], now_ms: u64, wide: bool) -> Table {
    let mut rows = table([
        "pool",
        "usage",
        "in use",
        "available",
        "size",
        "notes",
        "relationship",
        "granted",
        "not granted",
        "leases",
        "reserve",
        "link",
        "addresses",
    ]);
    let format_count = if wide { exact_count } else { short_count };

    for pool in pools {
        let resource = Pool::from(pool);
        let size = count(&pool.slots);
        let used = in_use(pool);
        let withheld = pool.withheld.iter().map(|space| count(&space.count));
        let available = withheld.fold(size.saturating_sub(used), u128::saturating_sub);

        rows.add_row([
            pool.name.clone(),
            match (used * 100).checked_div(size) {
                Some(percent) => format!("{}%", percent.min(100)),
                None => "-".to_owned(),
            },
            format_count(used.saturating_sub(in_state(pool, v1::LeaseState::Abandoned))),
            format_count(available),
            format_count(size),
            dash_if_empty(&notes(pool, now_ms, format_count).join(", ")),
            dash_if_empty(&pool.relationship),
            count(&pool.granted).to_string(),
            count(&pool.free).to_string(),
            lease_counts(&pool.leases),
            reserves(pool),
            or_dash(resource.link.as_ref()),
            or_dash(resource.addresses.as_ref()),
        ]);
    }
    rows
}

fn in_state(pool: &v1::PoolInfo, state: v1::LeaseState) -> u128 {
    let found = pool.leases.iter().find(|count| count.state() == state);
    found.map_or(0, |found| found.count.into())
}

fn exact_count(count: u128) -> String {
    count.to_string()
}

fn reserves(pool: &v1::PoolInfo) -> String {
    // The store counts the reserve only in small pools.
    if pool.shares.is_empty() && count(&pool.granted) > 0 {
        return "not counted".to_owned();
    }

    let shares = pool
        .shares
        .iter()
        .map(|share| format!("{} {}", share.frontend, share.free));
    dash_if_empty(&Vec::from_iter(shares).join(", "))
}

pub(super) fn when(at_ms: u64, now_ms: u64) -> String {
    match time_until(at_ms, now_ms) {
        None | Some(i64::MAX) => "after operator action".to_owned(),
        Some(ms) => format!("in {}", format_millis(ms.max(0).unsigned_abs())),
    }
}

fn reopens(first_ms: u64, last_ms: u64, now_ms: u64) -> String {
    let first = when(first_ms, now_ms);
    let last = when(last_ms, now_ms);
    if first == last {
        format!(" (reopens {last})")
    } else {
        format!(" (first reopens {first}, last {last})")
    }
}

/// The reasons why new clients cannot use all of the unleased space.
fn notes(pool: &v1::PoolInfo, now_ms: u64, format_count: fn(u128) -> String) -> Vec<String> {
    let mut notes = Vec::new();
    if pool.retired {
        notes.push("retired".to_owned());
    }
    if pool.shrinking {
        notes.push("shrinking".to_owned());
    }
    if pool.empty_by_unix_ms != 0 {
        notes.push(format!(
            "to be empty by {} ({} active)",
            datetime::text(pool.empty_by_unix_ms),
            format_count(in_state(pool, v1::LeaseState::Active)),
        ));
    } else if pool.renew_only {
        notes.push("no new clients (renew_only)".to_owned());
    }

    if pool.waits_after_restore || pool.restore_hold_until_ms > 0 {
        let extent = if pool.waits_after_restore {
            ""
        } else {
            "partly "
        };
        let ends = match pool.restore_hold_until_ms {
            0 => String::new(),
            until_ms => format!(" (reopens {})", when(until_ms, now_ms)),
        };
        notes.push(format!("{extent}closed after a restore{ends}"));
    }

    let quarantined = in_state(pool, v1::LeaseState::Abandoned);
    if quarantined > 0 {
        notes.push(format!("{} in quarantine", format_count(quarantined)));
    }

    let closed = count(&pool.closed);
    if closed > 0 {
        let reopens = match pool.closed_first_ms {
            0 => String::new(),
            first_ms => reopens(first_ms, pool.closed_last_ms, now_ms),
        };
        notes.push(format!(
            "{} closed after a crash{reopens}",
            format_count(closed)
        ));
    }

    for space in pool.withheld.iter().filter(|space| !space.closed) {
        notes.push(format!(
            "{} closed while {} is down (reopens {})",
            format_count(count(&space.count)),
            space.frontend,
            when(space.until_ms, now_ms)
        ));
    }
    notes
}
