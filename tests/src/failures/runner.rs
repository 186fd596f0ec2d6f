//! Runs one failure scenario: steady state, the caller's failure, recovery and final checks.
//!
//! Every scenario checks that no lease is assigned twice or withdrawn, that no committed lease is lost, and that
//! every client is answered, including the real client programs. The result is a [`Line`] of the table.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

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

/// A larger difference between the wall clock and the monotonic clock means that the machine was paused.
const PAUSE_MIN: Duration = Duration::from_secs(1);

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
/// Waits are measured by the capture's wall-clock timestamps, so they include the time for which a host pauses this
/// virtual machine. Such a run is repeated once, unless a lease was lost or assigned twice.
///
/// # Errors
///
/// If a check fails or the test cannot run.
pub fn run_failure(
    failure: &Failure,
    setup: impl Fn(&Lab) -> Result<Setup>,
    inject: impl Fn(&mut Site<'_>) -> Result<String>,
) -> Result<()> {
    let (wall, monotonic) = (now()?, Instant::now());
    let first = run_once(failure, &setup, &inject)?;
    let pause = now()?.saturating_sub(wall).abs_diff(monotonic.elapsed());
    if let (Err(error), true) = (&first, pause >= PAUSE_MIN) {
        eprintln!(
            "repeating {}, because the machine was paused for {pause:?}: {error}",
            failure.test
        );
        return run_once(failure, &setup, &inject)?;
    }
    first
}

/// The inner result says whether the clients were served in time. All other faults are in the outer one.
fn run_once(
    failure: &Failure,
    setup: impl Fn(&Lab) -> Result<Setup>,
    inject: impl Fn(&mut Site<'_>) -> Result<String>,
) -> Result<Result<()>> {
    let mut is_safe = false;
    let result = in_lab(failure.test, |lab| {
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
        is_safe = true;
        check_service(failure, &outcomes, &line)
    });
    if is_safe { Ok(result) } else { result.map(Ok) }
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
    let (renew, new) = (longest(WaitKind::Renewal), longest(WaitKind::New));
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
    let (renew, new) = (
        Duration::from_millis(line.renew_ms),
        Duration::from_millis(line.new_ms),
    );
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
