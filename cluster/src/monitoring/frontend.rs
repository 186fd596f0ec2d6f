//! A frontend's health and metrics.

use std::sync::Arc;
use std::time::Duration;

use leasehold_frontend::codec::{Discard, MessageKind};
use leasehold_frontend::engine::Cause;
use leasehold_frontend::engine::budget::{PoolBudget, StoreReach};
use leasehold_frontend::io::clock;
use leasehold_frontend::leasequery::{Fate, LeasequeryCounts};
use leasehold_frontend::process::FrontendFigures;
use leasehold_proto::session::UpdateRefusal;
use leasehold_proto::tls::Security;
use tokio::sync::watch;

use super::{Sheet, Watched, write_common};

/// The packet thread publishes its figures each second. If they are this old, it hangs.
const HANGS_AFTER: Duration = Duration::from_secs(10);

/// A running frontend.
pub(crate) struct WatchedFrontend {
    pub(crate) figures: watch::Receiver<Option<Arc<FrontendFigures>>>,
    pub(crate) leasequeries: Option<Arc<LeasequeryCounts>>,
    pub(crate) security: Security,
}

impl WatchedFrontend {
    fn fresh(&self) -> Result<Arc<FrontendFigures>, String> {
        let figures = self.figures.borrow().clone().ok_or("this frontend is starting")?;
        match clock::now().saturating_since(figures.budget.as_of) {
            age if age > HANGS_AFTER => {
                Err(format!("the packet thread has been stalled for {} s", age.as_secs()))
            }
            _ => Ok(figures),
        }
    }
}

impl Watched for WatchedFrontend {
    fn liveness(&self) -> Result<(), String> {
        self.fresh().map(drop)
    }

    fn readiness(&self) -> Result<(), String> {
        let figures = self.fresh()?;
        match figures.budget.pools.iter().any(|pool| pool.new_leases > 0) {
            true => Ok(()),
            false => Err(figures.budget.why_no_new_clients()),
        }
    }

    fn write(&self, sheet: &mut Sheet) {
        let Some(figures) = self.figures.borrow().clone() else { return };
        write_common(
            sheet,
            figures.network_version,
            self.security.material().map(|own| own.not_after_unix_secs()),
        );
        messages(sheet, &figures);
        datagrams(sheet, &figures);
        session(sheet, &figures);
        let queries = Fate::NAMED
            .map(|(fate, name)| ([name], self.leasequeries.as_ref().map_or(0, |counts| counts.of(fate))));
        sheet.counters("frontend_leasequeries", "Leasequeries received, by outcome", ["fate"], queries);
        pools(sheet, &figures.budget.pools);
    }
}

fn messages(sheet: &mut Sheet, figures: &FrontendFigures) {
    let counted = &figures.counters;
    let received = MessageKind::ALL.iter().map(|kind| ([kind.name()], counted.received[kind.index()]));
    sheet.counters("frontend_messages", "Valid client messages received", ["type"], received);
    let sent = [
        (["advertise"], counted.advertises),
        (["reply"], counted.replies),
        (["reconfigure"], counted.reconfigures_sent),
    ];
    sheet.counters("frontend_messages_sent", "Messages sent to clients", ["type"], sent);
    let answered = Cause::ALL.iter().map(|cause| ([cause.name()], counted.answered_because(*cause)));
    sheet.counters(
        "frontend_answers",
        "Responses, by the reason that this frontend answered",
        ["cause"],
        answered,
    );
    let discarded = Discard::ALL.iter().map(|reason| ([reason.name()], counted.discarded(*reason)));
    sheet.counters("frontend_discards", "Messages discarded without a response", ["reason"], discarded);
    sheet.counter(
        "frontend_parked",
        "Messages held, usually to let the partner answer first",
        counted.parked,
    );
    let held = [
        (["committed"], counted.held_committed),
        (["waited_out"], counted.held_waited_out),
        (["no_room"], counted.held_no_room),
    ];
    sheet.counters(
        "frontend_held_replies",
        "Replies held by commit_wait, by the reason that they were released",
        ["outcome"],
        held,
    );
    sheet.histogram(
        "frontend_answer_seconds",
        "Time from receiving a message to sending the response",
        &figures.answer_times,
    );
}

fn datagrams(sheet: &mut Sheet, figures: &FrontendFigures) {
    let counts = &figures.packets;
    let unread = [
        (["receive_buffer_full"], counts.datagrams_dropped_by_kernel),
        (["truncated"], counts.datagrams_truncated),
        (["no_packet_info"], counts.datagrams_without_packet_info),
        (["group_not_joined"], counts.datagrams_not_joined),
    ];
    sheet.counters("frontend_datagrams_dropped", "Datagrams dropped before decoding", ["reason"], unread);
    let unsent = [
        (["refused_by_kernel"], counts.replies_failed),
        (["send_buffer_full"], counts.replies_blocked),
        (["outbox_full"], counts.replies_refused),
        (["too_late"], counts.replies_withheld),
    ];
    sheet.counters("frontend_answers_unsent", "Responses that could not be sent", ["reason"], unsent);
}

fn session(sheet: &mut Sheet, figures: &FrontendFigures) {
    let (leases, budget) = (&figures.engine.leases, &figures.budget);
    sheet.gauge(
        "frontend_store_in_reach",
        "1 if the store is reachable",
        budget.store == StoreReach::InReach,
    );
    sheet.gauge("frontend_draining", "1 if this frontend is drained", budget.is_draining);
    sheet.gauge("frontend_known_leases", "Lease records in memory, including free ones", leases.known_leases);
    let help = "Links at 75% or more of leases_per_link";
    sheet.gauge("frontend_crowded_links", help, budget.crowded.len());
    sheet.gauge("frontend_dirty_leases", "Updates that the store has not acknowledged", budget.untold_leases);
    let help = "Age of the oldest unacknowledged update";
    sheet.gauge("frontend_dirty_age_seconds", help, figures.untold_for);
    let help = "Time from sending a batch of updates to its acknowledgement";
    sheet.histogram("frontend_acknowledgement_seconds", help, &leases.acknowledgements);
    let count = |reason| leases.refused.iter().find(|(of, _)| *of == reason).map_or(0, |(_, count)| *count);
    let refused = UpdateRefusal::NAMED.map(|(reason, name)| ([name], count(reason)));
    sheet.counters("frontend_updates_refused", "Updates rejected by the store", ["reason"], refused);
    sheet.counter("frontend_takeovers", "Takeovers after a partner stopped serving", figures.takeovers);
    sheet.counter(
        "frontend_adoptions",
        "Unknown leases that the store adopted for this frontend",
        leases.adopted,
    );
    sheet.counter(
        "frontend_conflicts",
        "Leases assigned by this frontend that the store has recorded for another client",
        leases.conflicts,
    );
    sheet.counter("frontend_clock_jumps", "Machine pauses and clock steps detected", figures.clock_jumps);
}

fn pools(sheet: &mut Sheet, pools: &[PoolBudget]) {
    let each = || pools.iter().map(|pool| ([pool.name.as_str()], pool));
    let help = "New leases that this frontend can assign without the store";
    sheet.gauges(
        "frontend_reserve_slots",
        help,
        ["pool"],
        each().map(|(name, pool)| (name, pool.new_leases)),
    );
    let help = "Time for which this frontend can keep serving without the store; +Inf if unlimited";
    sheet.gauges(
        "frontend_autonomy_left_seconds",
        help,
        ["pool"],
        each().map(|(name, pool)| (name, pool.autonomy_left)),
    );
    let help = "Configured autonomy of the pool; +Inf if unlimited";
    sheet.gauges(
        "frontend_autonomy_seconds",
        help,
        ["pool"],
        each().map(|(name, pool)| (name, pool.autonomy)),
    );
}
