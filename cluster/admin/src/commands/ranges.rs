//! `leasehold ranges`: lists ranges and the frontends that own them.

use leasehold_client::StoreAccess;
use leasehold_client::selectors::parse_lease;
use leasehold_client::view::address;
use leasehold_common::exit::Failure;
use leasehold_common::table::{dash_if_empty, table, text};
use leasehold_proto::v1;

use crate::options::GlobalOptions;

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
        ..Default::default()
    };
    let response = access
        .call(async |mut store| store.list_ranges(request.clone()).await)
        .await?;
    global.render_messages(&response.ranges, format_table)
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
