//! `leasehold conflicts`: lists lease conflicts.

use leasehold_client::StoreAccess;
use leasehold_client::view::prefix_text;
use leasehold_common::bytes::hex;
use leasehold_common::exit::Failure;
use leasehold_common::table::{dash_if_empty, or_dash, table, text};
use leasehold_proto::v1;
use leasehold_store_formats::wall_clock::WallClock;

use crate::options::GlobalOptions;
use crate::view::{JsonRecord, ago, finite_time};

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
    let record = |conflict: &_| record(conflict, now_ms, &clock);
    global.render_list(&response.conflicts, record, |conflicts| {
        format_table(conflicts, now_ms)
    })
}

fn record(info: &v1::ConflictInfo, now_ms: u64, clock: &WallClock) -> JsonRecord {
    let lost_duid = non_empty_hex(&info.lost_duid);
    let lost_until = if lost_duid.is_some() {
        finite_time(info.lost_valid_until_ms)
    } else {
        None
    };
    JsonRecord(vec![
        ("number", info.number.into()),
        ("at_ms", info.at_ms.into()),
        ("ago_ms", now_ms.saturating_sub(info.at_ms).into()),
        ("kind", info.kind.as_str().into()),
        (
            "lease",
            info.prefix
                .as_ref()
                .map(prefix_text)
                .unwrap_or_default()
                .into(),
        ),
        (
            "other_lease",
            info.other_prefix.as_ref().map(prefix_text).into(),
        ),
        ("kept_duid", hex(&info.kept_duid).into()),
        ("lost_duid", lost_duid.into()),
        ("lost_valid_until_ms", lost_until.into()),
        ("frontend", info.frontend.as_str().into()),
        ("time", clock.text(info.at_ms).into()),
    ])
}

fn non_empty_hex(bytes: &[u8]) -> Option<String> {
    (!bytes.is_empty()).then(|| hex(bytes))
}

fn format_table(conflicts: &[v1::ConflictInfo], now_ms: u64) -> String {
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
            ago(now_ms, conflict.at_ms),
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
