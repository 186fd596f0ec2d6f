//! `leasehold conflicts`: lists lease conflicts.

use leasehold_client::StoreAccess;
use leasehold_client::view::prefix_text;
use leasehold_common::bytes::hex;
use leasehold_common::exit::Failure;
use leasehold_common::table::{dash_if_empty, or_dash, table, text};
use leasehold_proto::v1;
use leasehold_store_formats::wall_clock::WallClock;

use crate::options::GlobalOptions;
use crate::view::ago;

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    after: u64,
) -> Result<String, Failure> {
    let request = v1::ListConflictsRequest {
        stale: global.stale,
        after,
    };
    let response = access
        .call(async |mut store| store.list_conflicts(request).await)
        .await?;

    let now_ms = response.cluster_time_ms;
    let clock = WallClock::of_response(&response.clock, now_ms, 0);
    global.render_timed(&response.conflicts, &clock, |conflicts| {
        format_table(conflicts, &clock, now_ms)
    })
}

fn format_table(conflicts: &[v1::ConflictInfo], clock: &WallClock, now_ms: u64) -> String {
    let unix_ms = |at_ms| clock.unix_ms(at_ms).unwrap_or(0);
    let mut rows = table([
        "number",
        "detected",
        "kind",
        "lease",
        "kept by",
        "lost by",
        "other lease",
        "frontend",
    ]);
    for conflict in conflicts {
        rows.add_row([
            conflict.number.to_string(),
            ago(unix_ms(now_ms), unix_ms(conflict.at_ms)),
            conflict.kind.clone(),
            conflict
                .prefix
                .as_ref()
                .map(prefix_text)
                .unwrap_or_default(),
            hex(&conflict.kept_duid),
            dash_if_empty(&hex(&conflict.lost_duid)),
            or_dash(conflict.other_prefix.as_ref().map(prefix_text).as_ref()),
            conflict.frontend.clone(),
        ]);
    }
    text(&rows)
}
