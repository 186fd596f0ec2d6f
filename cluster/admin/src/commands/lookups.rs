//! `leasehold lookups`: lists the lookups, and refreshes or forgets one client's answer.

use clap::{Args, Subcommand};
use leasehold_client::StoreAccess;
use leasehold_client::view::non_empty;
use leasehold_common::bytes::hex;
use leasehold_common::exit::Failure;
use leasehold_common::output::sanitize;
use leasehold_common::table::{or_dash, table, text};
use leasehold_proto::v1::{self, LookupOutcome};
use serde::Serialize;

use crate::options::GlobalOptions;

#[derive(Args, Debug)]
pub(crate) struct LookupsCommand {
    #[command(subcommand)]
    action: Option<Action>,
}

impl LookupsCommand {
    pub(super) fn is_list(&self) -> bool {
        self.action.is_none()
    }
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Ask the outside system about one client again.
    ///
    /// If the system fails or its answer is invalid, the stored answer still applies.
    Refresh(ClientArgs),
    /// Remove one client's stored answer, so that its next message is looked up.
    Forget(ClientArgs),
    /// Apply the removals that a lookup is holding back because there were many at once.
    ///
    /// Each of these clients is looked up again. Those that the system still refuses get no more responses.
    Confirm {
        /// The lookup's name.
        lookup: String,
    },
}

#[derive(Args, Debug)]
struct ClientArgs {
    /// The client's DUID, MAC address, relay identifier, address or prefix, or the name of its answer.
    client: String,
    /// Consider only this link.
    #[arg(long)]
    link: Option<String>,
    /// Then ask the client to renew, if it accepts Reconfigure.
    #[arg(long)]
    reconfigure: bool,
}

/// The JSON form, whose field names are stable.
#[derive(Debug, Serialize)]
pub struct LookupView {
    name: String,
    transport: String,
    links: u64,
    answers: u64,
    answers_limit: u64,
    pending: u64,
    accepted: u64,
    refused: u64,
    unknown: u64,
    invalid: u64,
    failed: u64,
    skipped: u64,
    problem: Option<String>,
    removals_held: u64,
}

impl LookupView {
    pub(super) fn new(info: &v1::LookupInfo) -> Self {
        Self {
            name: info.name.clone(),
            transport: info.transport.clone(),
            links: info.links,
            answers: info.answers,
            answers_limit: info.answers_limit,
            pending: info.pending,
            accepted: info.accepted,
            refused: info.refused,
            unknown: info.unknown,
            invalid: info.invalid,
            failed: info.failed,
            skipped: info.skipped,
            removals_held: info.removals_held,
            problem: non_empty(&info.problem),
        }
    }
}

pub(super) fn format_table(views: &[LookupView]) -> String {
    let mut rows = table([
        "lookup", "answers", "pending", "accepted", "refused", "unknown", "invalid", "failed",
        "problem",
    ]);
    for view in views {
        let counts = [
            view.answers,
            view.pending,
            view.accepted,
            view.refused,
            view.unknown,
            view.invalid,
            view.failed,
        ];
        let held =
            (view.removals_held > 0).then(|| format!("removals held back: {}", view.removals_held));

        let mut cells = vec![sanitize(&view.name)];
        cells.extend(counts.iter().map(ToString::to_string));
        cells.push(sanitize(&or_dash(view.problem.as_ref().or(held.as_ref()))));
        rows.add_row(cells);
    }
    text(&rows)
}

/// The JSON form of a refresh or removal.
#[derive(Serialize)]
struct ClientView {
    host: Option<String>,
    link: String,
    duid: String,
    outcome: Option<String>,
    changed: bool,
    reconfigured: bool,
    note: Option<String>,
}

/// The JSON form of a confirmation.
#[derive(Serialize)]
struct ConfirmView {
    clients: u64,
}

async fn confirm(
    global: &GlobalOptions,
    access: &StoreAccess,
    lookup: &str,
) -> Result<String, Failure> {
    let request = || v1::ConfirmLookupRequest {
        name: lookup.to_owned(),
    };
    let response = access
        .call(async |mut store| store.confirm_lookup(request()).await)
        .await?;

    let view = ConfirmView {
        clients: response.clients,
    };
    global.render(&view, |view| match view.clients {
        0 => "No removals are being held back.".to_owned(),
        clients => {
            format!("Clients being looked up again: {clients}. The system's responses will apply.")
        }
    })
}

async fn run_action(
    global: &GlobalOptions,
    access: &StoreAccess,
    action: &Action,
) -> Result<String, Failure> {
    let arguments = match action {
        Action::Refresh(arguments) | Action::Forget(arguments) => arguments,
        Action::Confirm { lookup } => return confirm(global, access, lookup).await,
    };
    let ClientArgs {
        client,
        link,
        reconfigure,
    } = arguments;

    let request = || v1::LookupClientRequest {
        client: client.clone(),
        link: link.clone().unwrap_or_default(),
        reconfigure: *reconfigure,
    };
    let response = if matches!(action, Action::Refresh(_)) {
        access
            .call(async |mut store| store.refresh_lookup(request()).await)
            .await?
    } else {
        access
            .call(async |mut store| store.forget_lookup(request()).await)
            .await?
    };

    let outcome = response.outcome();
    let view = ClientView {
        host: non_empty(&response.host),
        link: response.link,
        duid: hex(&response.duid),
        outcome: (outcome != LookupOutcome::Unspecified)
            .then(|| format!("{outcome:?}").to_lowercase()),
        changed: response.changed,
        reconfigured: response.reconfigured,
        note: non_empty(&response.note),
    };

    let result = match outcome {
        LookupOutcome::Accepted if view.changed => "the answer has changed",
        LookupOutcome::Accepted => "the answer is unchanged",
        LookupOutcome::Refused => "it is now refused",
        LookupOutcome::Unknown => "it is now unknown",
        _ => "it is looked up when it next sends a message, but not within 10 s of a refusal",
    };
    let note = view
        .note
        .as_ref()
        .map(|note| format!(" ({})", sanitize(note)))
        .unwrap_or_default();
    let next = match (view.reconfigured, reconfigure) {
        (true, _) => " It is being asked to renew.",
        (false, true) => " It has no lease for which it accepts Reconfigure.",
        (false, false) => "",
    };
    global.render(&view, |view| {
        format!(
            "Client {} on link {}: {result}{note}.{next}",
            view.duid,
            sanitize(&view.link)
        )
    })
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    command: &LookupsCommand,
) -> Result<String, Failure> {
    if let Some(action) = &command.action {
        return run_action(global, access, action).await;
    }

    let request = v1::ListLookupsRequest {
        stale: global.stale,
    };
    let lookups = access
        .call(async |mut store| store.list_lookups(request).await)
        .await?
        .lookups;
    global.render_rows(lookups.iter().map(LookupView::new), format_table)
}
