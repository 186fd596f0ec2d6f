//! Runs many plans in parallel, one thread per CPU. Each run is single-threaded, so results do not depend on
//! scheduling.

#![expect(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "each seed runs on a single thread"
)]

use super::plan::Plan;
use super::report::{Failure, Report};
use std::panic::{catch_unwind, resume_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Runs `plan(seed)` for seeds starting at `first`, while `keep_going(seed)` is true. Returns the combined report and
/// the failures, sorted by seed.
///
/// # Panics
///
/// Panics if a run does.
pub fn run_all(
    first: u64,
    plan: impl Fn(u64) -> Plan + Sync,
    keep_going: impl Fn(u64) -> bool + Sync,
) -> (Report, Vec<Failure>) {
    // A soak runs for hours, so its findings should not wait for the end.
    run_each(first, plan, keep_going, |failure| {
        eprintln!(
            "seed {} at {:?}: {}",
            failure.seed, failure.at, failure.violation
        );
    })
}

fn run_each(
    first: u64,
    plan: impl Fn(u64) -> Plan + Sync,
    keep_going: impl Fn(u64) -> bool + Sync,
    on_failure: impl Fn(&Failure) + Sync,
) -> (Report, Vec<Failure>) {
    let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let next = AtomicU64::new(first);
    let done = AtomicBool::new(false);
    let results = Mutex::new((Report::empty(), Vec::new()));
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while !done.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if !keep_going(seed) {
                        done.store(true, Ordering::Relaxed);
                        break;
                    }
                    let drawn = plan(seed);
                    let result = catch_unwind(|| super::run(&drawn)).unwrap_or_else(|panic| {
                        eprintln!("seed {seed} panicked");
                        resume_unwind(panic)
                    });
                    let mut all = results
                        .lock()
                        .expect("no run panicked while it added its result");
                    match result {
                        Ok(report) => all.0.add(&report),
                        Err(failure) => {
                            on_failure(&failure);
                            all.1.push(*failure);
                        }
                    }
                }
            });
        }
    });
    let (report, mut failures) = results
        .into_inner()
        .expect("no run panicked while it added its result");
    failures.sort_by_key(|f| f.seed);
    (report, failures)
}

/// Returns the failure with the lowest seed in `0..seeds`, if any.
///
/// # Panics
///
/// Panics if a run does.
pub fn first_failure(seeds: u64, plan: impl Fn(u64) -> Plan + Sync) -> Option<Failure> {
    let limit = AtomicU64::new(seeds);
    let below_limit = |seed: u64| {
        // Every seed below the first failure runs, regardless of scheduling.
        seed < limit.load(Ordering::Relaxed)
    };
    let on_failure = |failure: &Failure| {
        limit.fetch_min(failure.seed, Ordering::Relaxed);
    };
    let (_, mut failures) = run_each(0, plan, below_limit, on_failure);
    (!failures.is_empty()).then(|| failures.swap_remove(0))
}
