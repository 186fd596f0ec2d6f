//! `leasehold frontends`: lists frontends and their sessions.

use leasehold_common::exit::Failure;
use leasehold_common::table::{dash_if_empty, table, text, yes_no};
use leasehold_proto::time::format_millis;
use leasehold_proto::v1;

use crate::client::StoreAccess;
use crate::options::GlobalOptions;

pub(super) async fn run(global: &GlobalOptions, access: &StoreAccess) -> Result<String, Failure> {
    let request = v1::ListFrontendsRequest { stale: global.stale };
    let response = access.call(async |mut store| store.list_frontends(request).await).await?;
    global.render(&global.filter.apply(response.frontends)?, |frontends| format_table(frontends))
}

fn format_table(sessions: &[v1::FrontendInfo]) -> String {
    let mut rows = table([
        "frontend",
        "epoch",
        "session",
        "up",
        "autonomy renewed",
        "ranges",
        "closed",
        "unreported",
        "sequence",
        "acked index",
        "network",
        "version",
        "links down",
    ]);
    for info in sessions {
        let was_seen = info.epoch != 0;
        rows.add_row([
            info.name.clone(),
            info.epoch.to_string(),
            state_label(session(info)).to_owned(),
            yes_no(info.live),
            if was_seen { format!("{} ago", format_millis(info.extended_ms_ago)) } else { "-".to_owned() },
            info.ranges_granted.to_string(),
            info.ranges_closed.to_string(),
            info.dirty_leases.to_string(),
            info.applied_sequence.to_string(),
            info.acked_index.to_string(),
            info.network_version.to_string(),
            dash_if_empty(&info.version),
            dash_if_empty(&info.links_down.join("; ")),
        ]);
    }
    text(&rows)
}

/// A short label for the session's state.
pub fn session(info: &v1::FrontendInfo) -> &'static str {
    match info {
        _ if info.epoch == 0 => "never seen",
        v1::FrontendInfo { removed: true, .. } => "removed",
        v1::FrontendInfo { closed: true, .. } => "closed",
        v1::FrontendInfo { declared_down: true, .. } => "declared down",
        v1::FrontendInfo { proven_gone: true, .. } => "proven gone",
        v1::FrontendInfo { current: false, .. } => "superseded",
        v1::FrontendInfo { ended: true, .. } => "ended",
        v1::FrontendInfo { draining: true, .. } => "draining",
        _ => "current",
    }
}

/// The label that tables show for a frontend or session state. The console's JSON keeps the original value.
pub fn state_label(state: &str) -> &str {
    match state {
        "live" => "up",
        "not heard" => "down",
        "closed" => "stopped",
        "proven gone" => "terminated",
        other => other,
    }
}
