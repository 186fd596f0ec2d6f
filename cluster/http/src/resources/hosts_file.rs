//! Imports and exports files of host reservations.

use std::time::Duration;

use axum::Json;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use futures::{TryStreamExt, stream};
use leasehold_client::hosts::{
    self, Difference, HeldRemovals, ImportError, ImportOptions, ImportReport, Refusal, SyncOptions,
    Warning,
};
use leasehold_client::model::HostReservation;
use leasehold_common::output::LISTED_MAX;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;

use super::hosts::{Filter, reword, selection};
use super::spreadsheet;
use crate::call::{self, Call};
use crate::problem::Problem;
use crate::route::Route;

// An import uses a store node's memory, and other heavy requests wait for it. The command has none of these limits.
const BYTES_MAX: usize = 8 << 20;
const LINES_MAX: usize = 100_000;
const COPIED_MAX: usize = 200_000;
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(
            "POST /v1/hosts",
            "Adds and replaces host reservations from a CSV or JSON file.",
            import,
        )
        .calls(&["Admin/PutHosts", "Admin/RemoveHosts", "Admin/CheckHosts"])
        .query::<ImportQuery>()
        .body::<Vec<HostReservation>>()
        .accepts("text/csv")
        .body_max(BYTES_MAX)
        .returns::<HostImport>(),
        Route::new(
            "GET /v1/hosts.csv",
            "Exports host reservations, by default those of the store.",
            export,
        )
        .calls(&["Admin/ListHosts"])
        .query::<Filter>()
        .produces("text/csv"),
    ]
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct ImportQuery {
    /// List the changes without making them.
    dry_run: bool,
    /// The `plan` of a dry run. Makes exactly its changes, or fails with 412 if a new dry run would differ.
    expected_plan: Option<String>,
    /// Accept that clients lose their leases.
    allow_lease_loss: bool,
    /// Also remove the reservations that earlier imports from this source added and that the file lacks.
    sync: Option<String>,
    /// With `sync`, take over existing reservations that have the name of a row.
    adopt: bool,
    /// With `sync`, make the removals that were held back, if there are exactly this many.
    confirm_removals: Option<usize>,
}

#[derive(Serialize, JsonSchema)]
struct HostImport {
    /// Whether anything changed, or would change.
    changed: bool,
    dry_run: bool,
    added: u64,
    updated: u64,
    unchanged: u64,
    removed: u64,
    /// The number of rows that are not DHCPv6 reservations.
    skipped: u64,
    refused_count: usize,
    /// Up to 10,000 of the refused rows.
    refused: Vec<Refusal>,
    warnings: Vec<String>,
    /// The first 10,000 changes of a dry run.
    changes: Vec<Difference>,
    /// After a dry run, the value for `expected_plan`.
    plan: Option<String>,
    /// The removals that `sync` did not make.
    held_removals: Option<HeldRemovals>,
}

impl From<ImportReport> for HostImport {
    fn from(
        ImportReport {
            mut totals,
            changes,
            plan,
            warnings,
            held_removals,
            ..
        }: ImportReport,
    ) -> Self {
        for row in &mut totals.refused {
            row.reason = reword(&row.reason);
        }

        Self {
            held_removals,
            plan,
            changed: totals.added + totals.changed + totals.removed > 0,
            dry_run: changes.is_some(),
            added: totals.added,
            updated: totals.changed,
            unchanged: totals.unchanged,
            removed: totals.removed,
            skipped: totals.skipped,
            refused_count: totals.refused_count,
            refused: totals.refused,
            warnings: warnings.into_iter().map(warning_text).collect(),
            changes: changes.into_iter().flatten().take(LISTED_MAX).collect(),
        }
    }
}

fn warning_text(Warning { line, message }: Warning) -> String {
    match line {
        Some(line) => format!("line {line}: {message}"),
        None => message,
    }
}

fn check_lines(text: &str) -> Result<(), Problem> {
    if text.lines().count() > LINES_MAX {
        let detail = format!(
            "the file exceeds {LINES_MAX} lines; split it, or use `leasehold hosts import`"
        );
        return Err(Problem::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "too_large",
            detail,
        ));
    }

    // `curl -d` removes line breaks, which would leave a long header and nothing to import.
    if !text.contains(['\n', '\r']) && !text.trim_start().starts_with(['[', '{']) {
        return Err(Problem::invalid(
            "the file has no rows; with curl, send it with --data-binary @FILE",
        ));
    }
    Ok(())
}

async fn import(call: Call) -> Result<impl IntoResponse, Problem> {
    let ImportQuery {
        dry_run,
        expected_plan,
        allow_lease_loss,
        sync,
        adopt,
        confirm_removals,
    } = call.query()?;
    let Call { access, body, .. } = call;
    if dry_run && expected_plan.is_some() {
        return Err(Problem::invalid(
            "expected_plan: cannot be combined with `dry_run`",
        ));
    }
    if adopt && sync.is_none() {
        return Err(Problem::invalid("adopt: requires `sync`"));
    }
    if confirm_removals.is_some() && sync.is_none() {
        return Err(Problem::invalid("confirm_removals: requires `sync`"));
    }

    let sync = sync.map(|source| SyncOptions {
        source,
        adopt,
        confirm_removals,
        confirmation_syntax: |count| format!("confirm_removals={count}"),
    });
    let options = ImportOptions {
        file: None,
        dry_run,
        expected_plan,
        copied_max: COPIED_MAX,
        refuse_lease_loss: !allow_lease_loss,
        sync,
    };

    let work = move || -> Result<HostImport, Problem> {
        let (text, is_guessed) =
            leasehold_config::spreadsheet::decode(&body).map_err(Problem::invalid)?;
        check_lines(&text)?;

        let import =
            tokio::time::timeout(TIMEOUT, hosts::import(&access, &text, is_guessed, &options));
        let report = Handle::current().block_on(import).map_err(|_| {
            let detail =
                "the import was stopped after a minute; repeat it in parts, or use `leasehold hosts import`";
            Problem::new(StatusCode::GATEWAY_TIMEOUT, "outcome_unknown", detail)
        })?;
        match report {
            Ok(report) => Ok(report.into()),
            Err(ImportError::Failed(failure)) => Err(failure.into()),
            Err(outdated) => Err(Problem::precondition_failed(outdated)),
        }
    };

    let report = call::blocking(work).await??;

    // These are errors, so that a script does not overlook the refused rows or the held removals.
    if report.refused_count > 0 && !dry_run {
        let detail = "some rows were refused, and any others were imported; see `report.refused`";
        return Err(
            Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "rows_refused", detail)
                .with("report", report),
        );
    }
    if !dry_run && let Some(held) = &report.held_removals {
        let problem = Problem::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            "removals_held",
            held.message.clone(),
        );
        return Err(problem.with("report", report));
    }
    Ok(Json(report))
}

async fn export(call: Call) -> Result<impl IntoResponse, Problem> {
    let mut first = selection(&call)?;
    // The others cannot be imported again.
    if first.sources.is_empty() {
        first.sources.push("store".to_owned());
    }
    let notation = hosts::notation(&call.access, first.stale).await?;

    let pages = stream::try_unfold((call.access, first), |(access, mut request)| async move {
        if request.from.is_none() {
            return Ok(None);
        }

        let page = access
            .call(async |mut store| store.list_hosts(request.clone()).await)
            .await;
        page.map(|page| {
            request.from = page.next;
            Some((page.hosts, (access, request)))
        })
    });

    let rows = pages.map_ok(move |page| {
        let found = page.into_iter().filter_map(|info| info.host);
        found.map(|host| hosts::cells(&notation, host)).collect()
    });
    spreadsheet::download("hosts.csv", hosts::titles(), rows).await
}
