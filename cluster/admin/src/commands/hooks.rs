//! `leasehold hooks`: lists and removes lease hooks.

use clap::{Args, Subcommand};
use leasehold_client::StoreAccess;
use leasehold_client::view::non_empty;
use leasehold_common::exit::Failure;
use leasehold_common::output::sanitize;
use leasehold_common::table::{or_dash, table, text};
use leasehold_proto::time::format_millis;
use leasehold_proto::v1;
use serde::Serialize;

use crate::options::GlobalOptions;

#[derive(Args, Debug)]
pub(crate) struct HooksCommand {
    #[command(subcommand)]
    action: Option<Action>,
}

impl HooksCommand {
    pub(super) fn is_list(&self) -> bool {
        self.action.is_none()
    }
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Remove a hook and discard its pending events.
    ///
    /// First delete the hook from every store node's file, and run `systemctl reload leasehold-store` there.
    Remove {
        /// The hook's name.
        hook: String,
    },
}

/// The JSON form, whose field names are stable.
#[derive(Debug, Serialize)]
pub struct HookView {
    name: String,
    events: Vec<String>,
    links: Vec<String>,
    pools: Vec<String>,
    pending: u64,
    lag_secs: u64,
    delivered: u64,
    dropped: u64,
    queue_bytes: u64,
    queue_limit_bytes: u64,
    problem: Option<String>,
}

impl HookView {
    pub(super) fn new(hook: &v1::HookInfo) -> Self {
        Self {
            name: hook.name.clone(),
            events: hook
                .events()
                .map(|kind| format!("{kind:?}").to_lowercase())
                .collect(),
            links: hook.links.clone(),
            pools: hook.pools.clone(),
            pending: hook.pending,
            lag_secs: hook.lag_secs,
            delivered: hook.delivered,
            dropped: hook.dropped,
            queue_bytes: hook.queue_bytes,
            queue_limit_bytes: hook.queue_limit_bytes,
            problem: non_empty(&hook.problem),
        }
    }
}

#[derive(Serialize)]
struct Removed {
    discarded: u64,
}

pub(super) fn format_table(views: &[HookView]) -> String {
    let mut rows = table([
        "hook",
        "pending",
        "lag",
        "queue",
        "delivered",
        "dropped",
        "problem",
    ]);
    for view in views {
        rows.add_row([
            sanitize(&view.name),
            view.pending.to_string(),
            format_millis(view.lag_secs.saturating_mul(1000)),
            format!(
                "{}%",
                view.queue_bytes.saturating_mul(100) / view.queue_limit_bytes.max(1)
            ),
            view.delivered.to_string(),
            view.dropped.to_string(),
            sanitize(&or_dash(view.problem.as_ref())),
        ]);
    }
    text(&rows)
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    command: &HooksCommand,
) -> Result<String, Failure> {
    if let Some(Action::Remove { hook }) = &command.action {
        let request = v1::RemoveHookRequest { name: hook.clone() };
        let discarded = access
            .call(async |mut store| store.remove_hook(request.clone()).await)
            .await?
            .discarded;
        let message =
            |_: &Removed| format!("Removed hook {hook}. Pending events discarded: {discarded}");
        return global.render(&Removed { discarded }, message);
    }

    let request = v1::ListHooksRequest {
        stale: global.stale,
    };
    let hooks = access
        .call(async |mut store| store.list_hooks(request).await)
        .await?
        .hooks;
    global.render_rows(hooks.iter().map(HookView::new), format_table)
}
