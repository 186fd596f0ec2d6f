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
        let figures = self.figures.borrow().clone().ok_or("this frontend has only just begun")?;
        match clock::now().saturating_since(figures.budget.as_of) {
            age if age > HANGS_AFTER => {
                Err(format!("the packet thread has stood still for {} s", age.as_secs()))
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
        sheet.counters("frontend_leasequeries", "Leasequeries, by what became of them", ["fate"], queries);
        pools(sheet, &figures.budget.pools);
    }
}

fn messages(sheet: &mut Sheet, figures: &FrontendFigures) {
    let counted = &figures.counters;
    let received = MessageKind::ALL.iter().map(|kind| ([kind.name()], counted.received[kind.index()]));
    sheet.counters("frontend_messages", "Valid messages of clients", ["type"], received);
    let sent = [
        (["advertise"], counted.advertises),
        (["reply"], counted.replies),
        (["reconfigure"], counted.reconfigures_sent),
    ];
    sheet.counters("frontend_messages_sent", "Messages to clients", ["type"], sent);
    let answered = Cause::ALL.iter().map(|cause| ([cause.name()], counted.answered_because(*cause)));
    sheet.counters("frontend_answers", "Answers, by why this frontend gave them", ["cause"], answered);
    let discarded = Discard::ALL.iter().map(|reason| ([reason.name()], counted.discarded(*reason)));
    sheet.counters("frontend_discards", "Messages that got no answer", ["reason"], discarded);
    sheet.counter(
        "frontend_parked",
        "Messages that had to wait, mostly for the partner's answer",
        counted.parked,
    );
    let held = [
        (["committed"], counted.held_committed),
        (["waited_out"], counted.held_waited_out),
        (["no_room"], counted.held_no_room),
    ];
    sheet.counters(
        "frontend_held_replies",
        "Replies of pools with commit_wait, by why they left",
        ["outcome"],
        held,
    );
    sheet.histogram(
        "frontend_answer_seconds",
        "Time from the arrival of a datagram to its answer",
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
    sheet.counters("frontend_datagrams_dropped", "Datagrams that were dropped unread", ["reason"], unread);
    let unsent = [
        (["refused_by_kernel"], counts.replies_failed),
        (["send_buffer_full"], counts.replies_blocked),
        (["outbox_full"], counts.replies_refused),
        (["too_late"], counts.replies_withheld),
    ];
    sheet.counters("frontend_answers_unsent", "Answers that did not leave", ["reason"], unsent);
}

fn session(sheet: &mut Sheet, figures: &FrontendFigures) {
    let (leases, budget) = (&figures.engine.leases, &figures.budget);
    sheet.gauge(
        "frontend_store_in_reach",
        "1 while the store is in reach",
        budget.store == StoreReach::InReach,
    );
    sheet.gauge("frontend_draining", "1 while this frontend is drained", budget.is_draining);
    sheet.gauge("frontend_known_leases", "Lease records in memory, free ones included", leases.known_leases);
    let help = "Links that have three quarters of their leases_per_link, or more";
    sheet.gauge("frontend_crowded_links", help, budget.crowded.len());
    sheet.gauge("frontend_dirty_leases", "Updates that the store has not acknowledged", budget.untold_leases);
    let help = "The age of the oldest update that the store has not acknowledged";
    sheet.gauge("frontend_dirty_age_seconds", help, figures.untold_for);
    let help = "Time from sending a batch of updates to its acknowledgement";
    sheet.histogram("frontend_acknowledgement_seconds", help, &leases.acknowledgements);
    let count = |reason| leases.refused.iter().find(|(of, _)| *of == reason).map_or(0, |(_, count)| *count);
    let refused = UpdateRefusal::NAMED.map(|(reason, name)| ([name], count(reason)));
    sheet.counters("frontend_updates_refused", "Updates that the store refused", ["reason"], refused);
    sheet.counter("frontend_takeovers", "Times that a partner ceased to serve", figures.takeovers);
    sheet.counter(
        "frontend_adoptions",
        "Leases without a record that the store adopted for this frontend",
        leases.adopted,
    );
    sheet.counter(
        "frontend_conflicts",
        "Leases given here that another client has by the record",
        leases.conflicts,
    );
    sheet.counter(
        "frontend_clock_jumps",
        "Times that this machine was paused, or its clock set",
        figures.clock_jumps,
    );
}

fn pools(sheet: &mut Sheet, pools: &[PoolBudget]) {
    let each = || pools.iter().map(|pool| ([pool.name.as_str()], pool));
    let help = "New leases that this frontend can give without the store";
    sheet.gauges(
        "frontend_reserve_slots",
        help,
        ["pool"],
        each().map(|(name, pool)| (name, pool.new_leases)),
    );
    let help = "How long this frontend may go on without the store";
    sheet.gauges(
        "frontend_autonomy_left_seconds",
        help,
        ["pool"],
        each().map(|(name, pool)| (name, pool.autonomy_left)),
    );
    let help = "The autonomy of the pool, as configured";
    sheet.gauges(
        "frontend_autonomy_seconds",
        help,
        ["pool"],
        each().map(|(name, pool)| (name, pool.autonomy)),
    );
}
