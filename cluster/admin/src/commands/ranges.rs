//! `leasehold ranges`: lists ranges and the frontends that own them.

use leasehold_client::selectors::parse_lease;
use leasehold_client::view::address;
use leasehold_client::{AdminError, StoreAccess};
use leasehold_common::exit::Failure;
use leasehold_common::table::{dash_if_empty, table, text};
use leasehold_proto::v1;

use crate::options::GlobalOptions;

/// A large site has more ranges than fit in one message.
const RANGES_PER_CALL: u32 = 10_000;

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    pool: Option<&str>,
) -> Result<String, Failure> {
    let first = global
        .selection
        .name()
        .map(parse_lease)
        .transpose()
        .map_err(Failure::usage)?;
    let request = v1::ListRangesRequest {
        stale: global.stale,
        pool: pool.unwrap_or_default().to_owned(),
        first: first
            .map(|first| first.octets().to_vec())
            .unwrap_or_default(),
        limit: RANGES_PER_CALL,
        ..Default::default()
    };

    let ranges = fetch(access, request, global.rows_needed()).await?;
    global.render_messages(&ranges, format_table)
}

/// Reads pages until there are no more, or it has the `needed` ranges.
async fn fetch(
    access: &StoreAccess,
    mut request: v1::ListRangesRequest,
    needed: Option<usize>,
) -> Result<Vec<v1::RangeInfo>, AdminError> {
    let access = access.sticky();
    let mut ranges = Vec::new();
    while needed.is_none_or(|needed| ranges.len() < needed) {
        let response = access
            .call(async |mut store| store.list_ranges(request.clone()).await)
            .await?;

        // A page starts with the last pool of the previous one.
        let mut page = response.ranges;
        page.retain(|range| range.pool > request.from_name);

        let Some(last) = page.iter().map(|range| &range.pool).max() else {
            break;
        };
        request.from_name.clone_from(last);
        ranges.extend(page);
    }
    Ok(ranges)
}

fn format_table(ranges: &[v1::RangeInfo]) -> String {
    let mut rows = table([
        "pool", "index", "first", "last", "state", "frontend", "epoch", "leases",
    ]);
    for range in ranges {
        let bound = |bytes: &[u8]| match (address(bytes), range.length_bits) {
            (None, _) => "-".to_owned(),
            (Some(address), 128) => address.to_string(),
            (Some(address), length) => format!("{address}/{length}"),
        };
        rows.add_row([
            range.pool.clone(),
            range.slice.to_string(),
            bound(&range.first),
            bound(&range.last),
            if range.state == "free" {
                "not granted".to_owned()
            } else {
                range.state.clone()
            },
            dash_if_empty(&range.frontend),
            range.epoch.to_string(),
            range.leases.to_string(),
        ]);
    }
    text(&rows)
}
