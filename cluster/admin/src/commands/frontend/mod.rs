//! `leasehold frontend`: adds, drains, retires or removes a frontend, or declares it down.

mod retire;

use clap::Subcommand;
use leasehold_client::{AdminError, StoreAccess, membership};
use leasehold_common::exit::Failure;
use leasehold_common::output;
use leasehold_proto::v1;
use serde::Serialize;

use crate::confirm;
use crate::options::GlobalOptions;
use crate::view::done_label;

#[derive(Debug, Subcommand)]
pub(crate) enum FrontendAction {
    /// Add a frontend to the network configuration.
    ///
    /// If the configuration has an `[auto]` table, the frontend is added there. Otherwise it becomes the
    /// secondary of every relationship that has none.
    ///
    /// Make the same change in your network file, or the next `network apply` will undo it.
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
    /// Drain a frontend and remove it from the network configuration.
    ///
    /// Waits until the frontend has returned its ranges and reported its leases. You can then stop it. The
    /// command fails unless another frontend is serving each of its links.
    ///
    /// Make the same change in your network file, or the next `network apply` will undo it.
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

/// The result of a `leasehold frontend` command.
#[derive(Debug, Serialize)]
struct ActionView {
    frontend: String,
    done: String,
    /// Epochs of the affected sessions.
    sessions: Vec<u64>,
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    action: &FrontendAction,
) -> Result<String, Failure> {
    confirm_down(global, action)?;

    let (frontend, done, sessions) = match action {
        FrontendAction::Drain { frontend } | FrontendAction::Undrain { frontend } => {
            let on = matches!(action, FrontendAction::Drain { .. });
            let request = v1::DrainFrontendRequest {
                frontend: frontend.clone(),
                on,
            };
            let response = access
                .call(async |mut store| store.drain_frontend(request.clone()).await)
                .await?;
            if !response.warnings.is_empty() {
                output::eprint(response.warnings.join("\n"));
            }

            let done = match (on, response.changed) {
                (true, true) => "draining",
                (true, false) => "was draining already",
                (false, true) => "serves again",
                (false, false) => "was not draining",
            };
            (frontend, done, Vec::new())
        }
        FrontendAction::Add {
            frontend,
            relationship,
            if_missing,
        } => {
            let done = if *if_missing
                && membership::is_added(access, frontend, relationship).await?
            {
                "was added already"
            } else {
                let (_, done) =
                    membership::add(access, frontend, relationship, &mut output::eprint).await?;
                done
            };
            (frontend, done, Vec::new())
        }
        FrontendAction::Retire { frontend, yes } => (
            frontend,
            retire::retire(access, frontend, *yes).await?,
            Vec::new(),
        ),
        FrontendAction::Remove { frontend, .. } => {
            let request = v1::RemoveFrontendRequest {
                frontend: frontend.clone(),
            };
            let response = access
                .call(async |mut store| store.remove_frontend(request.clone()).await)
                .await?;
            (frontend, "removed", response.epochs)
        }
        FrontendAction::DeclareDown { frontend, .. }
        | FrontendAction::WithdrawDown { frontend } => {
            let withdraw = matches!(action, FrontendAction::WithdrawDown { .. });
            let response = declare_down(access, frontend, withdraw).await?;
            let done = if withdraw {
                "not down after all"
            } else {
                "declared down"
            };
            (frontend, done, response.epochs)
        }
    };

    let view = ActionView {
        frontend: frontend.clone(),
        done: done.to_owned(),
        sessions,
    };
    global.render(&view, message)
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

fn message(view: &ActionView) -> String {
    let sessions: Vec<String> = view.sessions.iter().map(ToString::to_string).collect();
    match sessions[..] {
        [] => format!("{}: {}", view.frontend, done_label(&view.done)),
        _ => format!(
            "{}: {} (sessions {})",
            view.frontend,
            done_label(&view.done),
            sessions.join(", ")
        ),
    }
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
