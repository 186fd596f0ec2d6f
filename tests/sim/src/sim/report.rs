//! The result of a run: counters of important events, and failures.

use super::counts::Counts;
use super::waiting::WaitTable;
use std::fmt;
use std::time::Duration;

/// One or more runs without a violation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// How many runs this report covers.
    pub seeds: u64,
    /// Events handled.
    pub steps: u64,
    /// Simulated time.
    pub simulated: Duration,
    /// A hash of the kind and time of every event; equal for equal runs.
    pub fingerprint: u64,
    /// A hash of everything sent to clients and committed by the store. Moving or renaming code does not change it.
    pub digest: u64,
    pub counts: Counts,
    /// Empty unless the plan has a single fault.
    pub waits: WaitTable,
}

impl Report {
    #[must_use]
    pub fn empty() -> Self {
        Self {
            seeds: 0,
            steps: 0,
            simulated: Duration::ZERO,
            fingerprint: 0,
            digest: 0,
            counts: Counts::default(),
            waits: WaitTable::default(),
        }
    }

    /// Adds another run.
    pub fn add(&mut self, other: &Self) {
        self.seeds += other.seeds;
        self.steps += other.steps;
        self.simulated += other.simulated;
        self.fingerprint ^= other.fingerprint;
        self.digest = self.digest.wrapping_add(other.digest);
        self.counts.add(&other.counts);
        self.waits.add(&other.waits);
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hours = self.simulated.as_secs_f64() / 3600.0;
        writeln!(
            f,
            "{} seeds, {} steps, {hours:.1} simulated hours, digest {:016x}",
            self.seeds, self.steps, self.digest
        )?;
        self.counts.fmt(f)?;
        self.waits.fmt(f)
    }
}

/// The kind of a violation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Two clients had one address: docs/design/safety.md#guarantees-and-assumptions.
    Safety,
    /// A client that kept renewing lost its lease, or got none although addresses were free.
    Stability,
    /// A rule of the cores was broken, but no client was harmed yet.
    Rule,
}

/// A run with a violation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// Set `LEASEHOLD_SIM_SEED` to this value to reproduce the run.
    pub seed: u64,
    /// True time of the violation.
    pub at: Duration,
    pub kind: Kind,
    pub violation: String,
    /// The events that led to it, oldest first.
    pub trace: Vec<String>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in &self.trace {
            writeln!(f, "{line}")?;
        }
        writeln!(
            f,
            "seed {} at {:.6} s: {}",
            self.seed,
            self.at.as_secs_f64(),
            self.violation
        )?;
        write!(
            f,
            "again: LEASEHOLD_SIM_SEED={} cargo test --test sim simulation::no_address",
            self.seed
        )
    }
}
