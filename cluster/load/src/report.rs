//! The report of a run, as JSON or text.
//!
//! Field names are stable. Latencies are in microseconds, from a message's first transmission to its response. Waits
//! are in milliseconds, from a client's first Solicit or Renew to its Reply.
//!
//! Refusals alone do not fail a run. The lease count is a count of clients. Final Releases count as exchanges but not
//! towards the rate. An interrupted run prints no report.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::Serialize;

use crate::avalanche::AvalancheReport;
use crate::cpu::CpuTime;
use crate::generator::Generator;
use crate::stats::{Exchange, Percentiles};

/// The longest time that any client waited, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LongestWaits {
    pub new_lease_ms: u64,
    pub renewal_ms: u64,
    /// Among requests still unanswered at the end.
    pub unanswered_new_lease_ms: u64,
    /// Among renewals still unanswered at the end.
    pub unanswered_renewal_ms: u64,
}

/// CPU time of one process during the run.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct CpuReport {
    pub pid: u32,
    /// The name of the program.
    pub name: String,
    pub cpu_seconds: f64,
    pub us_per_exchange: f64,
}

/// The results of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Report {
    /// Whether at least one exchange completed, with no invalid responses or duplicate assignments.
    pub passed: bool,
    /// Length of the measurement period, during which exchanges were started.
    pub seconds: f64,
    pub clients: u32,
    /// How many clients held leases at the end.
    pub clients_bound: u64,
    /// Clients still without a response after the grace period.
    pub clients_unanswered: u64,
    /// Completed exchanges, including those after the measurement period.
    pub exchanges: u64,
    /// The rate during the measurement period.
    pub exchanges_per_second: f64,
    /// New leases, with or without Rapid Commit.
    pub leases_given: u64,
    /// The rate during the measurement period.
    pub leases_given_per_second: f64,
    /// Renewals that extended the leases.
    pub renewals_answered: u64,
    /// The latency of each kind of exchange that occurred.
    pub latency: BTreeMap<&'static str, Percentiles>,
    /// How long clients waited for new leases.
    pub new_lease: Percentiles,
    /// How long clients waited for renewals.
    pub renewal: Percentiles,
    pub longest_waits: LongestWaits,
    /// Datagrams sent. A message to two servers counts twice.
    pub datagrams_sent: u64,
    pub datagrams_received: u64,
    /// Datagrams that the kernel dropped because this process was too slow. Any drops invalidate the measurement.
    pub datagrams_dropped_here: u64,
    /// Messages answered by each server, in relay mode. Only the first response to a message counts.
    pub answers_by_server: BTreeMap<String, u64>,
    /// Retransmissions by kind of message.
    pub retransmissions: BTreeMap<&'static str, u64>,
    /// Responses to messages that were already answered.
    pub late_answers: u64,
    /// Datagrams discarded, by reason.
    pub discards: BTreeMap<&'static str, u64>,
    /// Refusals by status code.
    pub refusals: BTreeMap<u16, u64>,
    /// Leases that a server revoked or did not recognise.
    pub leases_lost: u64,
    /// Leases that expired without being extended.
    pub leases_expired: u64,
    /// Invalid responses, by fault.
    pub wrong_answers: BTreeMap<String, u64>,
    /// Examples of invalid responses.
    pub wrong_examples: Vec<String>,
    /// Assignments of an address or prefix that another client held.
    pub double_promises: u64,
    /// Examples of duplicate assignments.
    pub double_examples: Vec<String>,
    /// Avalanche results. If present, the other fields also cover only the avalanche.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub avalanche: Option<AvalancheReport>,
    /// CPU time of the processes passed to `--report-cpu`.
    pub cpu: Vec<CpuReport>,
}

impl Report {
    pub(crate) fn new(generator: &Generator, bound: u64, dropped_here: u64) -> Self {
        let stats = &generator.stats;
        let seconds = generator
            .ended
            .saturating_since(generator.started)
            .as_secs_f64();
        let per_second = |count: u64| {
            if seconds > 0.0 {
                as_f64(count) / seconds
            } else {
                0.0
            }
        };
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);

        let mut latency = BTreeMap::new();
        for exchange in Exchange::ALL {
            let percentiles = Percentiles::from_histogram(&stats.exchanges[exchange as usize]);
            if percentiles.count > 0 {
                latency.insert(exchange.name(), percentiles);
            }
        }
        let new_lease = Percentiles::from_histogram(&stats.new_lease);
        let renewal = Percentiles::from_histogram(&stats.renewal);
        let exchanges = stats.exchanges_done();

        Self {
            passed: stats.faults.is_empty() && stats.duplicates == 0 && exchanges > 0,
            seconds,
            clients: generator.plan.clients,
            clients_bound: bound,
            clients_unanswered: generator.clients_waiting(),
            exchanges,
            exchanges_per_second: per_second(generator.exchanges_in_time),
            leases_given: new_lease.count,
            leases_given_per_second: per_second(generator.leases_in_time),
            renewals_answered: renewal.count,
            latency,
            new_lease,
            renewal,
            longest_waits: LongestWaits {
                new_lease_ms: ms(stats.new_lease.longest),
                renewal_ms: ms(stats.renewal.longest),
                unanswered_new_lease_ms: ms(generator.still_waiting.new_lease),
                unanswered_renewal_ms: ms(generator.still_waiting.renewal),
            },
            datagrams_sent: stats.sent,
            datagrams_received: stats.received,
            datagrams_dropped_here: dropped_here,
            answers_by_server: generator
                .responses_by_server()
                .into_iter()
                .map(|(server, answers)| (server.to_string(), answers))
                .collect(),
            retransmissions: stats.retransmissions.clone(),
            late_answers: stats.late,
            discards: stats.discards.clone(),
            refusals: stats.refused.clone(),
            leases_lost: stats.lost,
            leases_expired: stats.expired,
            wrong_answers: stats
                .faults
                .iter()
                .map(|(fault, count)| (fault.to_string(), *count))
                .collect(),
            wrong_examples: stats.fault_examples.clone(),
            double_promises: stats.duplicates,
            double_examples: stats.duplicate_examples.clone(),
            avalanche: generator.avalanche_report(),
            cpu: Vec::new(),
        }
    }

    /// Adds the CPU time that processes used between two readings.
    pub(crate) fn add_cpu(&mut self, before: &[CpuTime], after: &[CpuTime]) {
        for (before, after) in before.iter().zip(after) {
            let used = after.used.saturating_sub(before.used).as_secs_f64();
            self.cpu.push(CpuReport {
                pid: after.pid,
                name: after.name.clone(),
                cpu_seconds: used,
                us_per_exchange: if self.exchanges > 0 {
                    used * 1e6 / as_f64(self.exchanges)
                } else {
                    0.0
                },
            });
        }
    }
}

#[expect(
    clippy::cast_precision_loss,
    reason = "only for display; exact up to 2^53"
)]
fn as_f64(count: u64) -> f64 {
    count as f64
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = |n: u64, noun: &str| format!("{n} {noun}{}", if n == 1 { "" } else { "s" });
        writeln!(
            f,
            "{} in {:.2} s ({:.0}/s); {} assigned ({:.0}/s), {}; {} of {} clients hold leases",
            plural(self.exchanges, "exchange"),
            self.seconds,
            self.exchanges_per_second,
            plural(self.leases_given, "lease"),
            self.leases_given_per_second,
            plural(self.renewals_answered, "renewal"),
            self.clients_bound,
            self.clients
        )?;

        let mut rows: Vec<(&str, &Percentiles)> =
            self.latency.iter().map(|(name, p)| (*name, p)).collect();
        rows.push(("wait for a new lease", &self.new_lease));
        rows.push(("wait for a renewal", &self.renewal));
        writeln!(
            f,
            "{:<22}{:>10}{:>12}{:>12}{:>12}{:>12}{:>12}",
            "latency (ms)", "count", "p50", "p90", "p99", "p99.9", "max"
        )?;
        for (name, p) in rows.iter().filter(|(_, p)| p.count > 0) {
            write!(f, "{name:<22}{:>10}", p.count)?;
            for us in [p.p50_us, p.p90_us, p.p99_us, p.p99_9_us, p.max_us] {
                write!(f, "{:>12.3}", as_f64(us) / 1e3)?;
            }
            writeln!(f)?;
        }

        if let Some(avalanche) = &self.avalanche {
            write!(f, "{avalanche}")?;
        }

        let waits = &self.longest_waits;
        writeln!(
            f,
            "longest wait: new lease {} ms, renewal {} ms; still waiting at the end: new lease {} ms, \
             renewal {} ms",
            waits.new_lease_ms,
            waits.renewal_ms,
            waits.unanswered_new_lease_ms,
            waits.unanswered_renewal_ms
        )?;

        writeln!(
            f,
            "datagrams: {} sent, {} received, {} dropped by the load generator",
            self.datagrams_sent, self.datagrams_received, self.datagrams_dropped_here
        )?;
        counts(f, "responses by server", &self.answers_by_server)?;
        counts(f, "retransmissions", &self.retransmissions)?;
        counts(f, "discarded", &self.discards)?;
        let refusals = self
            .refusals
            .iter()
            .map(|(code, count)| (status_name(*code), *count));
        counts(f, "refusals by status", &refusals.collect())?;
        if self.late_answers + self.leases_lost + self.leases_expired > 0 {
            writeln!(
                f,
                "late responses: {}; leases lost: {}, expired: {}",
                self.late_answers, self.leases_lost, self.leases_expired
            )?;
        }

        for cpu in &self.cpu {
            writeln!(
                f,
                "CPU time of process {} ({}): {:.2} s, {:.2} us per exchange",
                cpu.pid, cpu.name, cpu.cpu_seconds, cpu.us_per_exchange
            )?;
        }

        counts(f, "INVALID RESPONSES", &self.wrong_answers)?;
        for example in self.wrong_examples.iter().chain(&self.double_examples) {
            writeln!(f, "  {example}")?;
        }

        let verdict = if self.passed { "PASSED" } else { "FAILED" };
        let invalid: u64 = self.wrong_answers.values().sum();
        let reason = if self.exchanges == 0 {
            "no exchange completed; "
        } else {
            ""
        };
        write!(
            f,
            "{verdict}: {reason}{invalid} invalid responses, {} duplicate assignments",
            self.double_promises
        )
    }
}

/// The name of a status code in RFC 9915 §21.13.
fn status_name(code: u16) -> String {
    format!("{:?}", dhcproto::v6::Status::from(code))
}

fn counts<K: fmt::Display>(
    f: &mut fmt::Formatter<'_>,
    label: &str,
    counts: &BTreeMap<K, u64>,
) -> fmt::Result {
    if counts.is_empty() {
        return Ok(());
    }
    let list: Vec<String> = counts
        .iter()
        .map(|(name, count)| format!("{name} {count}"))
        .collect();
    writeln!(f, "{label}: {}", list.join(", "))
}
