//! `leasehold frontends`: lists frontends and their sessions.

use leasehold_common::exit::Failure;
use leasehold_common::table::{brief_text, dash_if_empty, table, yes_no};
use leasehold_proto::time::format_millis;
use leasehold_proto::v1;

use crate::client::StoreAccess;
use crate::options::GlobalOptions;

pub(super) async fn run(global: &GlobalOptions, access: &StoreAccess) -> Result<String, Failure> {
    let request = v1::ListFrontendsRequest { stale: global.stale };
    let response = access.call(async |mut store| store.list_frontends(request).await).await?;
    global.render(&global.filter.apply(response.frontends)?, |frontends| format_table(frontends, global.wide))
}

pub(crate) fn format_table(sessions: &[v1::FrontendInfo], wide: bool) -> String {
    let mut rows = table([
        "frontend",
        "state",
        "unreported",
        "network",
        "version",
        "links down",
        "epoch",
        "up",
        "autonomy renewed",
        "ranges",
        "closed ranges",
        "sequence",
        "acked index",
    ]);
    let is_newest = |info: &v1::FrontendInfo| {
        sessions.iter().all(|other| other.name != info.name || other.epoch <= info.epoch)
    };
    for info in sessions.iter().filter(|info| wide || is_newest(info)) {
        let was_seen = info.epoch != 0;
        rows.add_row([
            info.name.clone(),
            state_label(info).to_owned(),
            info.dirty_leases.to_string(),
            info.network_version.to_string(),
            dash_if_empty(&info.version),
            dash_if_empty(&info.links_down.join("; ")),
            info.epoch.to_string(),
            yes_no(info.live),
            if was_seen { format!("{} ago", format_millis(info.extended_ms_ago)) } else { "-".to_owned() },
            info.ranges_granted.to_string(),
            info.ranges_closed.to_string(),
            info.applied_sequence.to_string(),
            info.acked_index.to_string(),
        ]);
    }
    brief_text(&rows, 6, wide)
}

/// The label that tables show for a frontend or session state.
pub fn state_label(info: &v1::FrontendInfo) -> &'static str {
    match info {
        _ if info.epoch == 0 => "never seen",
        v1::FrontendInfo { removed: true, .. } => "removed",
        v1::FrontendInfo { closed: true, .. } => "stopped",
        v1::FrontendInfo { declared_down: true, .. } => "declared down",
        v1::FrontendInfo { proven_gone: true, .. } => "terminated",
        v1::FrontendInfo { current: false, .. } => "superseded",
        v1::FrontendInfo { ended: true, .. } => "ended",
        v1::FrontendInfo { draining: true, heard: Some(false), .. } => "down (draining)",
        v1::FrontendInfo { draining: true, .. } => "draining",
        v1::FrontendInfo { live: false, heard: Some(true), .. } => "not serving",
        v1::FrontendInfo { live: false, .. } => "down",
        _ if !info.links_down.is_empty() => "link down",
        _ => "up",
    }
}
