//! A frontend's health and metrics.

use std::sync::Arc;
use std::time::Duration;

use leasehold_frontend::io::clock;
use leasehold_frontend::leasequery::{LeasequeryCounts, QueryOutcome};
use leasehold_frontend::process::FrontendMetrics;
use leasehold_frontend_core::codec::{Discard, MessageKind};
use leasehold_frontend_core::engine::Cause;
use leasehold_frontend_core::engine::budget::{PoolBudget, StoreReachability};
use leasehold_model::session::UpdateRefusal;
use leasehold_proto_grpc::process::CertificateHealth;
use leasehold_proto_grpc::tls::Security;
use tokio::sync::watch;

use super::metric_set::MetricSet;
use super::process::{Monitored, write_common};

/// The packet thread publishes its metrics every second. It is considered stalled once they are this old.
const STALL_THRESHOLD: Duration = Duration::from_secs(10);

/// A running frontend.
pub(crate) struct MonitoredFrontend {
    pub(crate) metrics: watch::Receiver<Option<Arc<FrontendMetrics>>>,
    pub(crate) leasequeries: Option<Arc<LeasequeryCounts>>,
    pub(crate) security: Security,
}

impl MonitoredFrontend {
    fn fresh_metrics(&self) -> Result<Arc<FrontendMetrics>, String> {
        let metrics = self
            .metrics
            .borrow()
            .clone()
            .ok_or("this frontend is starting")?;
        match clock::now().saturating_since(metrics.budget.as_of) {
            age if age > STALL_THRESHOLD => Err(format!(
                "the packet thread has been stalled for {} s",
                age.as_secs()
            )),
            _ => Ok(metrics),
        }
    }
}

impl Monitored for MonitoredFrontend {
    fn liveness(&self) -> Result<(), String> {
        self.fresh_metrics().map(drop)
    }

    fn readiness(&self) -> Result<(), String> {
        let metrics = self.fresh_metrics()?;
        let budget = &metrics.budget;
        if budget.serves_without_pools || budget.pools.iter().any(|pool| pool.new_leases > 0) {
            Ok(())
        } else {
            Err(budget.why_no_new_clients())
        }
    }

    fn write(&self, out: &mut MetricSet) {
        let Some(metrics) = self.metrics.borrow().clone() else {
            return;
        };

        write_common(
            out,
            metrics.network_version,
            CertificateHealth::of(&self.security),
        );
        messages(out, &metrics);
        datagrams(out, &metrics);
        session(out, &metrics);

        let queries = QueryOutcome::LABELS.map(|(outcome, name)| {
            (
                [name],
                self.leasequeries
                    .as_ref()
                    .map_or(0, |counts| counts.get(outcome)),
            )
        });
        out.counters(
            "frontend_leasequeries",
            "Leasequeries received, by outcome",
            ["fate"],
            queries,
        );

        pools(out, &metrics.budget.pools);
    }
}

fn messages(out: &mut MetricSet, metrics: &FrontendMetrics) {
    let counters = &metrics.counters;
    let received = MessageKind::ALL
        .iter()
        .map(|kind| ([kind.name()], counters.received[kind.index()]));
    out.counters(
        "frontend_messages",
        "Valid client messages received",
        ["type"],
        received,
    );

    let sent = [
        (["advertise"], counters.advertises),
        (["reply"], counters.replies),
        (["reconfigure"], counters.reconfigures_sent),
    ];
    out.counters(
        "frontend_messages_sent",
        "Messages sent to clients",
        ["type"],
        sent,
    );

    let answered = Cause::ALL
        .iter()
        .map(|cause| ([cause.name()], counters.answered_because(*cause)));
    out.counters(
        "frontend_answers",
        "Responses, by the reason that this frontend answered",
        ["cause"],
        answered,
    );

    let discarded = Discard::ALL
        .iter()
        .map(|reason| ([reason.name()], counters.discarded(*reason)));
    out.counters(
        "frontend_discards",
        "Messages discarded without a response",
        ["reason"],
        discarded,
    );

    out.counter(
        "frontend_parked",
        "Messages held, usually to let the partner answer first",
        counters.held,
    );
    out.counter(
        "frontend_invalid_options",
        "Computed options omitted because their expression had an invalid result",
        counters.options_invalid,
    );

    let held = [
        (["committed"], counters.commit_waits_completed),
        (["waited_out"], counters.commit_waits_timed_out),
        (["no_room"], counters.commit_waits_skipped),
    ];
    out.counters(
        "frontend_held_replies",
        "Replies held by commit_wait, by the reason that they were released",
        ["outcome"],
        held,
    );

    out.histogram(
        "frontend_answer_seconds",
        "Time from receiving a message to sending the response",
        &metrics.answer_times,
    );
}

fn datagrams(out: &mut MetricSet, metrics: &FrontendMetrics) {
    let counts = &metrics.packets;
    let dropped = [
        (["receive_buffer_full"], counts.datagrams_dropped_by_kernel),
        (["truncated"], counts.datagrams_truncated),
        (["no_packet_info"], counts.datagrams_without_packet_info),
        (["group_not_joined"], counts.datagrams_not_joined),
    ];
    out.counters(
        "frontend_datagrams_dropped",
        "Datagrams dropped before decoding",
        ["reason"],
        dropped,
    );

    let unsent = [
        (["refused_by_kernel"], counts.replies_failed),
        (["send_buffer_full"], counts.replies_blocked),
        (["outbox_full"], counts.replies_refused),
        (["too_late"], counts.replies_withheld),
    ];
    out.counters(
        "frontend_answers_unsent",
        "Responses that could not be sent",
        ["reason"],
        unsent,
    );
}

fn session(out: &mut MetricSet, metrics: &FrontendMetrics) {
    let leases = &metrics.engine.leases;
    let budget = &metrics.budget;

    out.gauge(
        "frontend_store_in_reach",
        "1 if the store is reachable",
        budget.store == StoreReachability::Reachable,
    );
    out.gauge(
        "frontend_draining",
        "1 if this frontend is drained",
        budget.is_draining,
    );
    out.gauge(
        "frontend_known_leases",
        "Lease records in memory, including free ones",
        leases.known_leases,
    );
    let help = "Links at 75% or more of leases_per_link";
    out.gauge("frontend_crowded_links", help, budget.crowded.len());

    out.gauge(
        "frontend_dirty_leases",
        "Updates that the store has not acknowledged",
        budget.unreported_leases,
    );
    let help = "Age of the oldest unacknowledged update";
    out.gauge("frontend_dirty_age_seconds", help, metrics.unreported_for);
    let help = "Time from sending a batch of updates to its acknowledgement";
    out.histogram(
        "frontend_acknowledgement_seconds",
        help,
        &leases.acknowledgements,
    );

    let count = |reason| {
        leases
            .refused
            .iter()
            .find(|(other, _)| *other == reason)
            .map_or(0, |(_, count)| *count)
    };
    let refused = UpdateRefusal::LABELS.map(|(reason, name)| ([name], count(reason)));
    out.counters(
        "frontend_updates_refused",
        "Updates rejected by the store",
        ["reason"],
        refused,
    );

    out.counter(
        "frontend_takeovers",
        "Takeovers after a partner stopped serving",
        metrics.takeovers,
    );
    out.counter(
        "frontend_adoptions",
        "Unknown leases that the store adopted for this frontend",
        leases.adopted,
    );
    out.counter(
        "frontend_conflicts",
        "Leases assigned by this frontend that the store has recorded for another client",
        leases.conflicts,
    );
    out.counter(
        "frontend_clock_jumps",
        "Machine pauses and clock steps detected",
        metrics.clock_jumps,
    );
    out.counter(
        "frontend_invariant_violations",
        "Internal errors found in the lease table",
        metrics.invariant_violations,
    );
}

fn pools(out: &mut MetricSet, pools: &[PoolBudget]) {
    let by_pool = || pools.iter().map(|pool| ([pool.name.as_str()], pool));
    let help = "New leases that this frontend can assign without the store";
    out.gauges(
        "frontend_reserve_slots",
        help,
        ["pool"],
        by_pool().map(|(name, pool)| (name, pool.new_leases)),
    );

    let help = "Time for which this frontend can keep serving without the store; +Inf if unlimited";
    out.gauges(
        "frontend_autonomy_left_seconds",
        help,
        ["pool"],
        by_pool().map(|(name, pool)| (name, pool.autonomy_left)),
    );

    let help = "Configured autonomy of the pool; +Inf if unlimited";
    out.gauges(
        "frontend_autonomy_seconds",
        help,
        ["pool"],
        by_pool().map(|(name, pool)| (name, pool.autonomy)),
    );
}
