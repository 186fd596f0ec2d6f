//! `leasehold hooks`: lists and removes lease hooks.

use clap::{Args, Subcommand};
use leasehold_client::StoreAccess;
use leasehold_client::json::Wire;
use leasehold_common::exit::Failure;
use leasehold_common::output::sanitize;
use leasehold_common::table::{dash_if_empty, table, text};
use leasehold_proto::time::format_millis;
use leasehold_proto::v1;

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

pub(super) fn format_table(hooks: &[v1::HookInfo]) -> String {
    let mut rows = table([
        "hook",
        "pending",
        "lag",
        "queue",
        "delivered",
        "dropped",
        "problem",
    ]);
    for hook in hooks {
        rows.add_row([
            sanitize(&hook.name),
            hook.pending.to_string(),
            format_millis(hook.lag_secs.saturating_mul(1000)),
            format!(
                "{}%",
                hook.queue_bytes.saturating_mul(100) / hook.queue_limit_bytes.max(1)
            ),
            hook.delivered.to_string(),
            hook.dropped.to_string(),
            sanitize(&dash_if_empty(&hook.problem)),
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
        let removed = access
            .call(async |mut store| store.remove_hook(request.clone()).await)
            .await?;
        return global.render(&Wire(removed), |Wire(removed)| {
            format!(
                "Removed hook {hook}. Pending events discarded: {}",
                removed.discarded
            )
        });
    }

    let request = v1::ListHooksRequest {
        stale: global.stale,
    };
    let hooks = access
        .call(async |mut store| store.list_hooks(request).await)
        .await?
        .hooks;
    global.render_messages(&hooks, format_table)
}
