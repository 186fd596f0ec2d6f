//! `leasehold pools`: shows pool usage.

use std::collections::BTreeMap;

use comfy_table::Table;
use leasehold_client::StoreAccess;
use leasehold_client::model::{self, Pool};
use leasehold_client::view::non_empty;
use leasehold_common::exit::Failure;
use leasehold_common::table::{dash_if_empty, or_dash, short_count, table};
use leasehold_proto::time::format_millis;
use leasehold_proto::v1;
use serde::Serialize;

use crate::options::GlobalOptions;
use crate::view::{difference, finite_time, state_name};

pub(crate) const BRIEF_COLUMNS: usize = 6;

/// One generation of a pool, with the state of its ranges.
#[derive(Debug, Serialize)]
pub struct PoolRow {
    #[serde(flatten)]
    pub resource: Pool,
    pub pool: String,
    pub id: u32,
    pub relationship: Option<String>,
    pub retired: bool,
    pub shrinking: bool,
    pub renew_only: bool,
    pub waits_after_restore: bool,
    /// After a restore, how much longer some or all ranges are withheld. The largest value means indefinitely.
    pub restore_hold_ms: Option<i64>,
    pub slots: String,
    pub granted: String,
    pub closed: String,
    pub free: String,
    /// Time until the first and the last closed range reopen. An inner `null` means that operator action is required.
    pub closed_for_ms: Option<(Option<i64>, Option<i64>)>,
    pub leases: BTreeMap<String, u64>,
    /// Reserved, registered or anycast, and without a lease.
    pub set_aside: u64,
    /// Each frontend's reserve. Empty for pools larger than 65,536.
    pub shares: Vec<PoolShareView>,
    /// The parts of `available` that new clients cannot get yet.
    pub withheld: Vec<WithheldView>,
}

/// Unleased space in the ranges of a frontend that is down or has crashed.
#[derive(Debug, Serialize)]
pub struct WithheldView {
    pub frontend: String,
    pub count: String,
    /// Whether the ranges also count as `closed`.
    pub closed: bool,
    /// Time until they reopen. `null` means that operator action is required.
    pub for_ms: Option<i64>,
    /// The same if the frontend were declared down now.
    pub if_declared_ms: Option<i64>,
}

/// A frontend's share of a pool.
#[derive(Debug, Serialize)]
pub struct PoolShareView {
    pub frontend: String,
    pub granted: u64,
    pub free: u64,
}

/// Pools, by name.
pub fn views(response: &v1::ListPoolsAnswer) -> Vec<PoolRow> {
    let count = |bytes: &[u8]| model::count(bytes).to_string();
    let until = |ms| finite_time(ms).map(|at| difference(at, response.cluster_time_ms));
    let share = |share: &v1::PoolShare| PoolShareView {
        frontend: share.frontend.clone(),
        granted: share.granted,
        free: share.free,
    };
    let withheld = |space: &v1::WithheldSpace| WithheldView {
        frontend: space.frontend.clone(),
        count: count(&space.count),
        closed: space.closed,
        for_ms: until(space.until_ms),
        if_declared_ms: until(space.until_if_declared_ms),
    };

    let view = |info: &v1::PoolInfo| PoolRow {
        pool: info.name.clone(),
        id: info.id,
        relationship: non_empty(&info.relationship),
        retired: info.retired,
        shrinking: info.shrinking,
        renew_only: info.renew_only,
        waits_after_restore: info.waits_after_restore,
        restore_hold_ms: (info.restore_hold_until_ms > 0)
            .then(|| until(info.restore_hold_until_ms).unwrap_or(i64::MAX)),
        slots: count(&info.slots),
        granted: count(&info.granted),
        closed: count(&info.closed),
        free: count(&info.free),
        closed_for_ms: (info.closed_first_ms > 0)
            .then(|| (until(info.closed_first_ms), until(info.closed_last_ms))),
        leases: info
            .leases
            .iter()
            .map(|entry| (state_name(entry.state), entry.count))
            .collect(),
        set_aside: info.set_aside,
        shares: info.shares.iter().map(share).collect(),
        withheld: info.withheld.iter().map(withheld).collect(),
        resource: info.into(),
    };
    response.pools.iter().map(view).collect()
}

pub(super) async fn run(global: &GlobalOptions, access: &StoreAccess) -> Result<String, Failure> {
    let request = v1::ListPoolsRequest {
        stale: global.stale,
    };
    let mut response = access
        .call(async |mut store| store.list_pools(request).await)
        .await?;
    if let Some(name) = global.selection.name() {
        response.pools = Vec::from_iter(model::pool_named(&response.pools, name));
    }

    global.render_rows(views(&response), |views| {
        global.layout(&rows(views, global.wide), BRIEF_COLUMNS) + &advice(views)
    })
}

/// A paragraph for each frontend whose ranges an operator can reopen sooner.
fn advice(views: &[PoolRow]) -> String {
    let mut waits = BTreeMap::new();
    for space in views.iter().flat_map(|view| &view.withheld) {
        if space.if_declared_ms != space.for_ms {
            let wait = space.if_declared_ms;
            let (first, last) = waits.entry(&space.frontend).or_insert((wait, wait));
            *first = wait.min(*first);
            *last = wait.max(*last);
        }
    }

    let paragraphs = waits.into_iter().map(|(name, (first, last))| {
        format!(
            "\n\nTo free {name}'s space sooner{}, make sure that the process that owned it is stopped, and run:\n  \
             leasehold frontend declare-down {name}",
            reopens(first, last)
        )
    });
    paragraphs.collect()
}

pub(crate) fn rows(views: &[PoolRow], wide: bool) -> Table {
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
    let number = |text: &str| text.parse::<u128>().unwrap_or_default();
    let count = |text: &str| {
        if wide {
            text.to_owned()
        } else {
            short_count(number(text))
        }
    };

    for view in views {
        let percent = (number(&view.resource.in_use) * 100).checked_div(number(&view.slots));
        let leases: Vec<String> = view
            .leases
            .iter()
            .map(|(state, count)| format!("{count} {state}"))
            .collect();
        let reserves: Vec<String> = view
            .shares
            .iter()
            .map(|share| format!("{} {}", share.frontend, share.free))
            .collect();
        let withheld = view.withheld.iter().map(|space| number(&space.count));
        let available = withheld.fold(number(&view.resource.available), u128::saturating_sub);

        rows.add_row([
            view.pool.clone(),
            percent.map_or_else(
                || "-".to_owned(),
                |percent| format!("{}%", percent.min(100)),
            ),
            count(&view.resource.in_use),
            count(&available.to_string()),
            count(&view.slots),
            dash_if_empty(&notes(view, count).join(", ")),
            or_dash(view.relationship.as_ref()),
            view.granted.clone(),
            view.free.clone(),
            if leases.is_empty() {
                "none".to_owned()
            } else {
                leases.join(", ")
            },
            // The store counts the reserve only in small pools.
            if reserves.is_empty() && view.granted != "0" {
                "not counted".to_owned()
            } else {
                dash_if_empty(&reserves.join(", "))
            },
            or_dash(view.resource.link.as_ref()),
            or_dash(view.resource.addresses.as_ref()),
        ]);
    }
    rows
}

pub(super) fn when(ms: Option<i64>) -> String {
    match ms {
        None | Some(i64::MAX) => "after operator action".to_owned(),
        Some(ms) => format!("in {}", format_millis(ms.max(0).unsigned_abs())),
    }
}

fn reopens(first: Option<i64>, last: Option<i64>) -> String {
    match (when(first), when(last)) {
        (first, last) if first == last => format!(" (reopens {last})"),
        (first, last) => format!(" (first reopens {first}, last {last})"),
    }
}

/// The reasons why new clients cannot use all of the unleased space.
fn notes(view: &PoolRow, count: impl Fn(&str) -> String) -> Vec<String> {
    let mut notes = Vec::new();
    if view.retired {
        notes.push("retired".to_owned());
    }
    if view.shrinking {
        notes.push("shrinking".to_owned());
    }
    if view.renew_only {
        notes.push("no new clients (renew_only)".to_owned());
    }

    if view.waits_after_restore || view.restore_hold_ms.is_some() {
        let extent = if view.waits_after_restore {
            ""
        } else {
            "partly "
        };
        let ends = match view.restore_hold_ms {
            Some(ms) => format!(" (ends {})", when(Some(ms))),
            None => String::new(),
        };
        notes.push(format!("{extent}on hold after a restore{ends}"));
    }

    let closed = count(&view.closed);
    if closed != "0" {
        let reopens = match view.closed_for_ms {
            Some((first, last)) => reopens(first, last),
            None => String::new(),
        };
        notes.push(format!("{closed} closed{reopens}"));
    }

    for space in view.withheld.iter().filter(|space| !space.closed) {
        notes.push(format!(
            "{} withheld by {} (reopens {})",
            count(&space.count),
            space.frontend,
            when(space.for_ms)
        ));
    }
    notes
}
