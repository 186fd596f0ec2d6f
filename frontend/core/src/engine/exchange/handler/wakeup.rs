//! Resumes held messages and pending replies on notifications and timeouts.
//!
//! - A message held by the responder rule is evaluated again when a partner's status changes or the hold ends.
//! - A message waiting for a range, a fetch, an outside system or a claim (R7) is answered on completion or timeout.
//! - A pending reply is sent on commit or timeout.

use super::Handler;
use super::trigger::{Disposition, Trigger};
use crate::codec::Discard;
use crate::engine::exchange::reply::pending::PendingReply;
use crate::engine::exchange::responder::hold_queue::{
    HeldMessage, WAKEUPS_PER_TICK, WaitReason, Wakeup,
};
use leasehold_proto::types::{FrontendId, LinkId, PoolId};
use leasehold_proto::v1;

/// A new range is offered to waiting messages, oldest first, until it has failed to help this many.
const MISSES_MAX: usize = 8;

impl Handler<'_> {
    /// Re-evaluates deferred messages, optionally only those of one link, after a frontend's status has changed.
    ///
    /// The partner may already have answered some of them, which can leave a client with an unused lease (R9). Ruling
    /// that out would delay the takeover.
    pub(crate) fn on_status_change(&mut self, frontend: &FrontendId, link: Option<LinkId>) {
        let partner = (frontend != self.leases.session().frontend()).then(|| frontend.clone());
        self.wake(Wakeup::Deferred { partner, link });
    }

    /// Answers the messages held for this client's leases.
    pub(crate) fn on_fetched(&mut self, link: LinkId, duid: &[u8]) {
        let client = self.leases.records().client_hash(link, duid);
        self.answer_waiting(client, &WaitReason::Fetch(client), Trigger::Fetched);
    }

    /// Answers the messages held for this client's claims (R7).
    pub(crate) fn on_decision(&mut self, link: LinkId, duid: &[u8]) {
        let client = self.leases.records().client_hash(link, duid);
        self.answer_waiting(client, &WaitReason::Decision(client), Trigger::Decided);
    }

    /// Resumes the messages that waited for these results of lookups.
    pub(crate) fn on_query_results(&mut self, results: Vec<v1::QueryResult>) {
        let was_idle = self.exchange.wakeups.is_empty();
        for result in results {
            if let Some(serial) = self
                .exchange
                .hold_queue
                .serial_of(result.tag.unwrap_or_default().message)
            {
                self.exchange
                    .wakeups
                    .push_back((Wakeup::Answers, serial..serial + 1));
            }

            self.exchange.unserved.on_query_result(self.now, &result);
            self.exchange.queries.record(self.now, result);
        }

        if was_idle {
            self.run_wakeups();
        }
    }

    /// Resumes a message that waited for its client's host or for a handover.
    pub(crate) fn on_may_admit(&mut self, message: u64) {
        if let Some((_, WaitReason::Store)) = self.exchange.hold_queue.find(message)
            && let Some(serial) = self.exchange.hold_queue.serial_of(message)
        {
            self.exchange
                .wakeups
                .push_back((Wakeup::Answers, serial..serial + 1));
        }
    }

    /// Re-evaluates deferred messages, because a new configuration may change the responder.
    pub(crate) fn on_network_change(&mut self) {
        self.wake(Wakeup::Deferred {
            partner: None,
            link: None,
        });
    }

    /// Answers the messages waiting for a range of this pool, after a grant or an exhaustion report.
    pub(crate) fn on_range_change(&mut self, pool: PoolId) {
        self.wake(Wakeup::Ranges(pool));
    }

    /// Repeats the claims of held messages once a leader is reachable again.
    pub(crate) fn on_store_reachable(&mut self) {
        self.wake(Wakeup::Decisions);
    }

    /// Re-evaluates the messages held during a catch-up.
    pub(crate) fn on_caught_up(&mut self) {
        self.wake(Wakeup::CaughtUp);
    }

    fn answer_waiting(&mut self, client: u64, reason: &WaitReason, trigger: Trigger<'_>) {
        for serial in self.exchange.hold_queue.serials_of_client(client) {
            if let Some(message) = self
                .exchange
                .hold_queue
                .take_if(serial, |waiting| waiting == reason)
            {
                self.resume(message, trigger);
            }
        }
    }

    /// Answers all messages held for a fetch, now that the load is complete.
    pub(crate) fn on_loaded(&mut self) {
        self.wake(Wakeup::Fetches);
    }

    /// Sends due replies and Reconfigures, continues queued wakeups, and handles held messages that have timed out.
    pub(crate) fn tick(&mut self) {
        self.flush_pending();
        // After the Replies, which may carry the keys that a Reconfigure needs (SV-401).
        self.reconfigure();
        self.run_wakeups();

        let answered_max = self.counters.held_answered + WAKEUPS_PER_TICK as u64;
        while self.counters.held_answered < answered_max
            && let Some(message) = self.exchange.hold_queue.take_due(self.now)
        {
            self.reprocess(&message, timeout_trigger(&message.waiting));
            // Never put it back: it would be due immediately, and this loop would not end.
            self.exchange.hold_queue.recycle(message);
        }
    }

    /// Sends pending replies that are committed or have timed out (FO-903), no more than fit in one batch.
    fn flush_pending(&mut self) {
        if !self.exchange.pending.needs_scan(self.now, self.leases) {
            return;
        }

        let mut at = 0;
        for _ in 0..WAKEUPS_PER_TICK {
            let Some((next, reply)) = self.exchange.pending.take_due(self.now, self.leases, at)
            else {
                return self.exchange.pending.scanned(self.leases, true);
            };
            at = next;
            self.send_pending(&reply);
            self.exchange.pending.recycle(reply);
        }

        self.exchange.pending.scanned(self.leases, false);
    }

    /// Sends a pending reply unless it fails its own R4 check or the store refused its lease.
    fn send_pending(&mut self, reply: &PendingReply) {
        let meta = &reply.meta;
        let is_committed = self.leases.session().is_committed(&meta.waits_for);

        // R4: the wait may have taken the reply past its deadline.
        if !self
            .leases
            .session_mut()
            .may_release(self.now, meta.computed, &meta.waits_for)
        {
            self.trace
                .record_outcome(self.now, meta.traced.as_deref(), Err(Discard::SentTooLate));
            return self.counters.record_discard(Discard::SentTooLate);
        }

        if !meta.is_valid(self.leases) {
            self.trace.record_outcome(
                self.now,
                meta.traced.as_deref(),
                Err(Discard::PromiseRefused),
            );
            return self.counters.record_discard(Discard::PromiseRefused);
        }

        let out = self.replies.begin();
        out.extend_from_slice(&reply.bytes);
        self.replies.commit(meta.to);
        self.counters.record_answer(meta.message_type, meta.cause);

        let why = if is_committed {
            self.counters.commit_waits_completed += 1;
            ("committed", "the store committed the leases")
        } else {
            self.counters.commit_waits_timed_out += 1;
            ("waited-out", "timed out waiting for the commit")
        };
        self.trace
            .record_outcome(self.now, meta.traced.as_deref(), Ok(why));
    }

    /// Queues a wakeup for the messages that are held now. Answering them may hold new ones, which are excluded.
    fn wake(&mut self, wakeup: Wakeup) {
        let serials = self.exchange.hold_queue.serials();
        self.exchange.wakeups.push_back((wakeup, serials));
        // If other wakeups are queued, this round has used up its reply budget.
        if self.exchange.wakeups.len() == 1 {
            self.run_wakeups();
        }
    }

    /// Processes queued wakeups. Deferred messages go newest first, because the partner probably answered the older
    /// ones before it failed. Messages waiting for a range go oldest first, until the range is used up.
    ///
    /// Handles at most [`WAKEUPS_PER_TICK`] messages. Thousands may be held, and a reply that does not fit in the
    /// batch is lost, which costs the client a retransmission (10 s for a Renew).
    fn run_wakeups(&mut self) {
        let mut answered = 0;
        while let Some((wakeup, mut serials)) = self.exchange.wakeups.pop_front() {
            let mut misses = 0;
            let awaited = match wakeup {
                Wakeup::Ranges(pool) => Some(pool),
                _ => None,
            };

            // Thousands of pools may be granted ranges while a standby holds thousands of messages for its partner.
            if awaited.is_some() && !self.exchange.hold_queue.awaits_range() {
                continue;
            }

            // Oldest first for a range, and otherwise newest first.
            while let Some(serial) = if awaited.is_some() {
                serials.next()
            } else {
                serials.next_back()
            } {
                if let Some(message) = self
                    .exchange
                    .hold_queue
                    .take_if(serial, |waiting| wakeup.matches(waiting))
                {
                    let waiting = message.waiting.clone();
                    let outcome = self.resume(message, wakeup_trigger(&waiting));
                    answered += 1;

                    if awaited.is_some()
                        && matches!(outcome, Some(Disposition::AwaitingRange(pools)) if pools.contains(&awaited))
                    {
                        misses += 1;
                        // The rest would keep waiting too. A few misses are normal, because some messages need a
                        // specific range.
                        if misses == MISSES_MAX {
                            break;
                        }
                    }
                }

                if answered == WAKEUPS_PER_TICK {
                    self.exchange.wakeups.push_front((wakeup, serials));
                    return;
                }
            }
        }
    }

    fn resume(&mut self, message: HeldMessage, trigger: Trigger<'_>) -> Option<Disposition> {
        let next_serial = self.exchange.hold_queue.serials().end;
        let outcome = self.reprocess(&message, trigger);

        let is_held = matches!(
            outcome,
            Some(Disposition::MessageHeld | Disposition::AwaitingRange(_))
        );

        // A newly held copy replaces it, even under another key: the key depends on the link id.
        if is_held && self.exchange.hold_queue.serials().end == next_serial {
            self.exchange.hold_queue.put_back(message);
        } else {
            self.exchange.hold_queue.recycle(message);
        }
        outcome
    }

    /// Answers a held message if possible.
    fn reprocess(&mut self, message: &HeldMessage, trigger: Trigger<'_>) -> Option<Disposition> {
        let outcome = self.process(&message.packet(), trigger);
        if matches!(
            outcome,
            Some(Disposition::Answered { .. } | Disposition::ReplyPending)
        ) {
            self.counters.held_answered += 1;
        }
        outcome
    }
}

/// The trigger with which a wakeup resumes a message that is held for this reason.
fn wakeup_trigger(waiting: &WaitReason) -> Trigger<'_> {
    match waiting {
        WaitReason::Partner(deferral) => Trigger::Deferred {
            deferral,
            expired: false,
        },
        WaitReason::Range { is_decided, .. } => Trigger::RangeGranted {
            is_decided: *is_decided,
        },
        WaitReason::Fetch(_) => Trigger::Fetched,
        WaitReason::Answer | WaitReason::Store => Trigger::Admitted,
        WaitReason::Decision(_) => Trigger::RetryClaims,
    }
}

/// The trigger for a message that was held for this reason and has timed out.
fn timeout_trigger(waiting: &WaitReason) -> Trigger<'_> {
    match waiting {
        WaitReason::Partner(deferral) => Trigger::Deferred {
            deferral,
            expired: true,
        },
        WaitReason::Range { is_decided, .. } => Trigger::RangeTimeout {
            is_decided: *is_decided,
        },
        WaitReason::Fetch(_) => Trigger::Fetched,
        WaitReason::Answer | WaitReason::Store => Trigger::Admitted,
        WaitReason::Decision(_) => Trigger::Undecided,
    }
}
