//! `leasehold lookups`: lists the lookups, and refreshes or forgets one client's answer.

use clap::{Args, Subcommand};
use leasehold_client::StoreAccess;
use leasehold_client::json::Wire;
use leasehold_client::view::non_empty;
use leasehold_common::bytes::hex;
use leasehold_common::exit::Failure;
use leasehold_common::output::sanitize;
use leasehold_common::table::{or_dash, table, text};
use leasehold_proto::v1::{self, LookupOutcome};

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

pub(super) fn format_table(lookups: &[v1::LookupInfo]) -> String {
    let mut rows = table([
        "lookup", "answers", "pending", "accepted", "refused", "unknown", "invalid", "failed",
        "problem",
    ]);
    for lookup in lookups {
        let counts = [
            lookup.answers,
            lookup.pending,
            lookup.accepted,
            lookup.refused,
            lookup.unknown,
            lookup.invalid,
            lookup.failed,
        ];
        let held = (lookup.removals_held > 0)
            .then(|| format!("removals held back: {}", lookup.removals_held));

        let mut cells = vec![sanitize(&lookup.name)];
        cells.extend(counts.iter().map(ToString::to_string));
        cells.push(sanitize(&or_dash(
            non_empty(&lookup.problem).or(held).as_ref(),
        )));
        rows.add_row(cells);
    }
    text(&rows)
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

    global.render(&Wire(response), |Wire(confirmed)| match confirmed.clients {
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

    global.render(&Wire(response), |Wire(answer)| {
        describe(answer, *reconfigure)
    })
}

fn describe(answer: &v1::LookupClientAnswer, reconfigure: bool) -> String {
    let result = match answer.outcome() {
        LookupOutcome::Accepted if answer.changed => "the answer has changed",
        LookupOutcome::Accepted => "the answer is unchanged",
        LookupOutcome::Refused => "it is now refused",
        LookupOutcome::Unknown => "it is now unknown",
        _ => "it is looked up when it next sends a message, but not within 10 s of a refusal",
    };
    let note = match answer.note.as_str() {
        "" => String::new(),
        note => format!(" ({})", sanitize(note)),
    };
    let next = match (answer.reconfigured, reconfigure) {
        (true, _) => " It is being asked to renew.",
        (false, true) => " It has no lease for which it accepts Reconfigure.",
        (false, false) => "",
    };

    format!(
        "Client {} on link {}: {result}{note}.{next}",
        hex(&answer.duid),
        sanitize(&answer.link)
    )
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
    global.render_messages(&lookups, format_table)
}
