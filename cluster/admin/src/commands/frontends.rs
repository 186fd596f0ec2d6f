//! `leasehold frontends`: lists frontends and their sessions.

use clap::Args;
use comfy_table::Table;
use leasehold_client::StoreAccess;
use leasehold_client::model::FrontendState;
use leasehold_common::exit::Failure;
use leasehold_common::format::Output;
use leasehold_common::table::{dash_if_empty, table, yes_no};
use leasehold_proto::time::format_millis;
use leasehold_proto::v1;

use super::frontend::{self, FrontendAction};
use crate::options::GlobalOptions;

pub(crate) const BRIEF_COLUMNS: usize = 6;

#[derive(Args, Debug)]
pub(crate) struct FrontendsCommand {
    /// Leave out earlier sessions, also with --wide and in JSON.
    #[arg(long)]
    latest: bool,
    #[command(subcommand)]
    pub(super) action: Option<FrontendAction>,
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    command: &FrontendsCommand,
) -> Result<String, Failure> {
    if let Some(action) = &command.action {
        return frontend::run(global, access, action).await;
    }

    let is_brief = global.output == Output::Table && !global.wide;
    let request = v1::ListFrontendsRequest {
        stale: global.stale,
        // A limit must not count the sessions that a table hides.
        latest: command.latest
            || global.selection.name().is_some()
            || (is_brief && global.selection.limit.is_some()),
    };
    let response = access
        .call(async |mut store| store.list_frontends(request).await)
        .await?;

    global.render_messages(&response.frontends, |frontends| {
        global.layout(&rows(frontends, global.wide), BRIEF_COLUMNS)
    })
}

pub(crate) fn rows(sessions: &[v1::FrontendInfo], wide: bool) -> Table {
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
        sessions
            .iter()
            .all(|other| other.name != info.name || other.epoch <= info.epoch)
    };
    for info in sessions.iter().filter(|info| wide || is_newest(info)) {
        let was_seen = info.epoch != 0;
        rows.add_row([
            info.name.clone(),
            FrontendState::from(info).label(),
            info.dirty_leases.to_string(),
            info.network_version.to_string(),
            dash_if_empty(&info.version),
            dash_if_empty(&info.links_down.join("; ")),
            info.epoch.to_string(),
            yes_no(info.live),
            if was_seen {
                format!("{} ago", format_millis(info.extended_ms_ago))
            } else {
                "-".to_owned()
            },
            info.ranges_granted.to_string(),
            info.ranges_closed.to_string(),
            info.applied_sequence.to_string(),
            info.acked_index.to_string(),
        ]);
    }
    rows
}
