//! `leasehold frontend`: adds, drains, retires or removes a frontend, or declares it down.

mod retire;

use clap::Subcommand;
use leasehold_client::json::Wire;
use leasehold_client::membership::{self, FrontendChange};
use leasehold_client::{AdminError, StoreAccess};
use leasehold_common::exit::Failure;
use leasehold_common::output;
use leasehold_proto::v1;

use crate::confirm;
use crate::options::GlobalOptions;

#[derive(Debug, Subcommand)]
pub(crate) enum FrontendAction {
    /// Add a frontend to the network configuration.
    ///
    /// If the configuration has an `[auto]` table, the frontend is added there. Otherwise it becomes the
    /// secondary of every relationship that has none.
    ///
    /// Make the same change in your network file, or the next `network apply` will be refused.
    Add {
        /// Frontend name, as in its certificate.
        frontend: String,
        /// Add the frontend as the secondary of this relationship (repeatable).
        #[arg(long, value_name = "NAME")]
        relationship: Vec<String>,
        /// Do nothing if it has been added already. Without this, a drained frontend returns to service.
        #[arg(long)]
        if_missing: bool,
    },
    /// Drain a frontend, remove it from the network configuration and revoke its certificate.
    ///
    /// Waits until the frontend has returned its ranges and reported its leases. You can then stop it. The
    /// command fails unless another frontend is serving each of its links.
    ///
    /// Make the same change in your network file, or `network apply` will refuse the file.
    Retire {
        /// Frontend name.
        frontend: String,
        /// Skip the confirmation prompt (shown only in a terminal).
        #[arg(long)]
        yes: bool,
    },
    /// Take a frontend out of service for maintenance.
    ///
    /// The frontend returns its ranges, and its partners take over its clients. It stays drained, even across
    /// restarts, until you run `undrain`.
    Drain {
        /// Frontend name.
        frontend: String,
    },
    /// Return a drained frontend to service.
    Undrain {
        /// Frontend name.
        frontend: String,
    },
    /// Declare a crashed frontend down, so that its ranges reopen sooner.
    ///
    /// The ranges reopen as soon as any leases that the frontend may not have reported have expired. The
    /// command fails if the store is still receiving the frontend's heartbeats. If a replacement is running
    /// under the same name, only the earlier processes are declared down.
    ///
    /// If the frontend is still running and is only disconnected from the store, an address may be assigned
    /// twice.
    DeclareDown {
        /// Frontend name.
        frontend: String,
        /// Confirm that the frontend is stopped or cannot reach any client (required without a terminal).
        #[arg(long)]
        i_made_sure: bool,
    },
    /// Remove a frontend that is permanently lost.
    ///
    /// Declares the frontend down, and deletes its sessions once they have fully expired. Remove it from the
    /// network configuration first. For a working frontend, use `retire` instead.
    ///
    /// If the frontend is still running and is only disconnected from the store, an address may be assigned
    /// twice.
    Remove {
        /// Frontend name.
        frontend: String,
        /// Confirm that the frontend is stopped or cannot reach any client (required without a terminal).
        #[arg(long)]
        i_made_sure: bool,
    },
    /// Undo `declare-down`, if the store has not acted on it yet.
    WithdrawDown {
        /// Frontend name.
        frontend: String,
    },
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    action: &FrontendAction,
) -> Result<String, Failure> {
    confirm_down(global, action)?;

    match action {
        FrontendAction::Drain { frontend } => drain(global, access, frontend, true).await,
        FrontendAction::Undrain { frontend } => drain(global, access, frontend, false).await,
        FrontendAction::Add {
            frontend,
            relationship,
            if_missing,
        } => add(global, access, frontend, relationship, *if_missing).await,
        FrontendAction::Retire { frontend, yes } => {
            let change = retire::retire(access, frontend, *yes).await?;
            let outcome = if change.changed {
                "retired"
            } else {
                "already retired"
            };
            global.render(&change, |_| format!("{frontend}: {outcome}"))
        }
        FrontendAction::Remove { frontend, .. } => {
            let request = v1::RemoveFrontendRequest {
                frontend: frontend.clone(),
            };
            let answer = access
                .call(async |mut store| store.remove_frontend(request.clone()).await)
                .await?;
            let text = with_sessions(frontend, "removed", &answer.epochs);
            global.render(&Wire(answer), |_| text)
        }
        FrontendAction::DeclareDown { frontend, .. } => {
            let answer = declare_down(access, frontend, false).await?;
            let text = with_sessions(frontend, "declared down", &answer.epochs);
            global.render(&Wire(answer), |_| text)
        }
        FrontendAction::WithdrawDown { frontend } => {
            let answer = declare_down(access, frontend, true).await?;
            let text = with_sessions(frontend, "no longer declared down", &answer.epochs);
            global.render(&Wire(answer), |_| text)
        }
    }
}

async fn drain(
    global: &GlobalOptions,
    access: &StoreAccess,
    frontend: &str,
    on: bool,
) -> Result<String, Failure> {
    let request = v1::DrainFrontendRequest {
        frontend: frontend.to_owned(),
        on,
    };
    let answer = access
        .call(async |mut store| store.drain_frontend(request.clone()).await)
        .await?;
    for warning in &answer.warnings {
        output::eprint(warning);
    }

    let outcome = match (on, answer.changed) {
        (true, true) => "draining",
        (true, false) => "already draining",
        (false, true) => "back in service",
        (false, false) => "was not draining",
    };
    global.render(&Wire(answer), |_| format!("{frontend}: {outcome}"))
}

async fn add(
    global: &GlobalOptions,
    access: &StoreAccess,
    frontend: &str,
    relationships: &[String],
    if_missing: bool,
) -> Result<String, Failure> {
    let mut change = FrontendChange::default();
    let mut outcome = "already added";

    if !(if_missing && membership::is_added(access, frontend, relationships).await?) {
        let mut warn = |warning| print_and_keep(&mut change.warnings, warning);
        (change.changed, outcome) =
            membership::add(access, frontend, relationships, &mut warn).await?;
    }
    global.render(&change, |_| format!("{frontend}: {outcome}"))
}

/// Prints a warning at once, because a later step may fail.
fn print_and_keep(warnings: &mut Vec<String>, warning: String) {
    output::eprint(&warning);
    warnings.push(warning);
}

pub(super) async fn declare_down(
    access: &StoreAccess,
    frontend: &str,
    withdraw: bool,
) -> Result<v1::DeclareFrontendDownAnswer, AdminError> {
    let request = v1::DeclareFrontendDownRequest {
        frontend: frontend.to_owned(),
        withdraw,
    };
    access
        .call(async |mut store| store.declare_frontend_down(request.clone()).await)
        .await
}

fn with_sessions(frontend: &str, outcome: &str, epochs: &[u64]) -> String {
    if epochs.is_empty() {
        return format!("{frontend}: {outcome}");
    }

    let epochs = Vec::from_iter(epochs.iter().map(ToString::to_string));
    format!("{frontend}: {outcome} (sessions {})", epochs.join(", "))
}

fn confirm_down(global: &GlobalOptions, action: &FrontendAction) -> Result<(), Failure> {
    let (frontend, effect) = match action {
        FrontendAction::DeclareDown {
            frontend,
            i_made_sure: false,
        } => (
            frontend,
            "reopen its ranges once any unreported leases have expired",
        ),
        FrontendAction::Remove {
            frontend,
            i_made_sure: false,
        } => (frontend, "delete its sessions once they have fully expired"),
        _ => return Ok(()),
    };

    let risk = format!(
        "If `{frontend}` is still running and is only disconnected from the store, an address may be \
         assigned twice. Make sure that the frontend is stopped or cannot reach any client. If it has been \
         replaced, this applies to the old machine"
    );
    confirm::safety_override(
        &global.store,
        &format!("declare `{frontend}` down and {effect}"),
        &risk,
    )
}
