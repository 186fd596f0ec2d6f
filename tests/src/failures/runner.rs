//! Runs one failure scenario: steady state, the caller's failure, recovery and final checks.
//!
//! Every scenario checks that no lease is assigned twice or withdrawn, that no committed lease is lost, and that
//! every client is answered, including the real client programs. The result is a [`Line`] of the table.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use leasehold_load::Outcome;
use leasehold_proto::types::Prefix;

use super::checker::{Wait, WaitKind};
use super::site::{PREFERRED_SECS, Site, Workload, is_generated, now};
use super::table::{self, Line};
use crate::interop::Setup;
use crate::netns::{Lab, Outcome as Told, Reason, in_lab, wait_until};

/// How long the load continues after the failure.
const COOLDOWN: Duration = Duration::from_secs(3);
/// How long the store may take after the failure to respond with all leases.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for a real client's next extension: T1, plus a retransmission after about 10 s.
const REAL_CLIENT_TIMEOUT: Duration = Duration::from_secs(PREFERRED_SECS + 15);

/// One failure, and how long clients may have to wait because of it.
#[derive(Debug)]
pub struct Failure {
    /// The test's name.
    pub test: &'static str,
    /// What fails: the first column.
    pub what: &'static str,
    /// Maximum wait of a generated client for an extension.
    pub renew_max: Duration,
    /// Maximum wait of a generated client for a first lease.
    pub new_max: Duration,
}

/// Injects a failure into a new site and checks the result. `inject` returns the table's note once the failure is
/// over.
///
/// # Errors
///
/// If a check fails or the test cannot run.
pub fn run_failure(
    failure: &Failure,
    setup: impl Fn(&Lab) -> Result<Setup>,
    inject: impl Fn(&mut Site<'_>) -> Result<String>,
) -> Result<()> {
    in_lab(failure.test, |lab| {
        let mut site = Site::start(lab, setup(lab)?, Workload::default())?;
        let before = site.wait_steady()?;
        let baselines = client_baselines(&site)?;
        let started = now()?;
        let note = inject(&mut site)?;
        let ended = now()?;
        site.run_for(COOLDOWN);
        let outcomes = site.stop_loads()?;
        wait_extended(&site, &baselines)?;
        let line = check_leases(failure, &mut site, &before, (started, ended), note)?;
        for outcome in &outcomes {
            ensure!(outcome.report.passed, "wrong answers: {}", outcome.report);
        }

        check_service(failure, &outcomes, &line)
    })
}

/// Each real client's event count and leases.
fn client_baselines(site: &Site<'_>) -> Result<Vec<(usize, Told)>> {
    let baseline = |(_, client): &(_, Box<dyn crate::netns::ScriptedClient>)| {
        Ok((
            client.events()?.len(),
            client.wait_for(0, &Reason::Bound, Duration::ZERO)?,
        ))
    };
    site.clients.iter().map(baseline).collect()
}

/// Waits until each real client has extended its leases since the failure started.
fn wait_extended(site: &Site<'_>, baselines: &[(usize, Told)]) -> Result<()> {
    for ((_, client), (since, before)) in site.clients.iter().zip(baselines) {
        let what = format!("{} to have its leases extended", client.program());
        wait_until(&what, REAL_CLIENT_TIMEOUT, || {
            let events = client.events()?;
            let recent = events.get(*since..).unwrap_or_default();
            if let Some(event) = recent.iter().find(|event| event.reason == Reason::Expired) {
                bail!("{} lost what it held: {event:?}", client.program());
            }
            let is_extension = |event: &&crate::netns::ClientEvent| {
                matches!(event.reason, Reason::Renewed | Reason::Rebound)
            };
            let address = recent
                .iter()
                .filter(is_extension)
                .any(|event| event.address == Some(before.address));
            let prefix = recent
                .iter()
                .filter(is_extension)
                .any(|event| event.prefix == Some(before.prefix));
            Ok((address && prefix).then_some(()))
        })?;
    }
    Ok(())
}

/// Checks that no lease was lost, withdrawn or assigned twice. Returns the table's line.
fn check_leases(
    failure: &Failure,
    site: &mut Site<'_>,
    before: &BTreeMap<Prefix, String>,
    (started, ended): (Duration, Duration),
    note: String,
) -> Result<Line> {
    // The store's first response must contain every committed lease, so do not retry beyond it.
    let after = wait_until("the store's list of leases", RECOVERY_TIMEOUT, || {
        Ok(site.committed().ok())
    })?;
    let held = site.with_checker(|checker| checker.held(ended));
    let lost: Vec<_> = before
        .iter()
        .filter(|(lease, duid)| after.get(*lease) != Some(duid))
        .collect();
    let misattributed: Vec<_> = after
        .iter()
        .filter(|(lease, duid)| held.get(*lease).is_some_and(|owner| owner != *duid))
        .collect();
    // A lease assigned just before a frontend crashed is recorded only when the client renews.
    let unrecorded = held
        .iter()
        .filter(|(lease, duid)| after.get(*lease) != Some(duid))
        .count();
    let missed = site.stop_capture()?;

    let waits: Vec<Wait> = site.with_checker(|checker| checker.waits_since(started).collect());
    let end = now()?;
    let longest = |kind: WaitKind| {
        let generated = waits
            .iter()
            .filter(|wait| wait.kind == kind && is_generated(&wait.duid));
        generated
            .map(|wait| wait.until.unwrap_or(end).saturating_sub(wait.since))
            .max()
            .unwrap_or_default()
    };
    let renew = longest(WaitKind::Renewal);
    let new = longest(WaitKind::New);
    let (duplicates, withdrawn, examples) = site.with_checker(|checker| {
        (
            checker.duplicates(),
            checker.withdrawals().len(),
            checker.examples().to_vec(),
        )
    });
    let (replies, retransmissions) =
        site.with_checker(|checker| (checker.replies(), checker.retransmissions_since(started)));
    let mut notes = vec![format!(
        "{replies} Replies read, {retransmissions} retransmissions"
    )];
    if !note.is_empty() {
        notes.insert(0, note);
    }
    if unrecorded > 0 {
        notes.push(format!("{unrecorded} unrecorded leases"));
    }
    let line = Line {
        failure: failure.what.to_owned(),
        renew_ms: u64::try_from(renew.as_millis())?,
        new_ms: u64::try_from(new.as_millis())?,
        lost: lost.len(),
        duplicates,
        note: notes.join("; "),
    };
    table::add(&line)?;

    ensure!(
        missed == 0,
        "{missed} frames were missed, so the result is inconclusive"
    );
    ensure!(duplicates == 0, "assigned twice: {examples:#?}");
    ensure!(
        misattributed.is_empty(),
        "recorded for the wrong client: {misattributed:?}"
    );
    ensure!(lost.is_empty(), "committed leases were lost: {lost:?}");
    ensure!(withdrawn == 0, "leases were withdrawn: {examples:#?}");
    Ok(line)
}

/// Checks that every client was answered in time.
fn check_service(failure: &Failure, outcomes: &[Outcome], line: &Line) -> Result<()> {
    for outcome in outcomes {
        let report = &outcome.report;
        ensure!(
            report.leases_lost + report.leases_expired == 0,
            "leases lost or expired: {report}"
        );
        ensure!(
            report.clients_unanswered == 0,
            "clients without an answer: {report}"
        );
    }
    let renew = Duration::from_millis(line.renew_ms);
    let new = Duration::from_millis(line.new_ms);
    ensure!(
        renew <= failure.renew_max,
        "a client waited {renew:?} for an extension: {line}"
    );
    ensure!(
        new <= failure.new_max,
        "a client waited {new:?} for a first lease: {line}"
    );
    Ok(())
}
