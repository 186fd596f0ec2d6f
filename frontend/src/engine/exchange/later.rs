//! Messages that were parked, for the partner or for an answer of the store, and Replies that wait for a commit.
//!
//! Owns when each of them is looked at again, and what becomes of it:
//!
//! - A message left to the partner is judged as if it had just arrived when the store's word on the partners changes.
//!   After two seconds it is dropped in silence. A Release or Decline is answered then if the partner did not act on
//!   it.
//! - A message that came again waits for a sign that the partner has answered it, and is answered if there is none.
//! - A message that waits while this frontend catches up is then judged as if it had just arrived.
//! - A message that waits for a range is answered when one comes, or with what there is.
//! - A message that waits for a look-up or a claim (R7) is answered when the answer comes or takes too long.
//! - A Reply is sent when its leases are committed or it has waited long enough.
//!
//! Does not judge messages: `desk` does. Input: news and the passing of time.

use super::desk::{Desk, Handled, Occasion};
use super::held::HeldReply;
use super::parked::{RELEASED_PER_TURN_MAX, Releasing, Taken, Waiting};
use super::pools::Topology;
use super::traced;
use crate::codec::Discard;
use crate::engine::ReplySink;
use leasehold_proto::words::{FrontendId, LinkId, PoolId};

/// A new range is offered to the messages that wait for one, the oldest first. If it does not help this many of them,
/// the others are not looked at.
const IN_VAIN_MAX: usize = 8;

impl<S: ReplySink> Desk<'_, S> {
    /// The store's word on a frontend has changed, so this frontend may have to answer messages that it left to its
    /// partner. They are judged anew. `link`: only those of this link.
    ///
    /// The partner may already have answered some of them, which can leave a client with an unused lease (R9).
    /// Ruling that out would delay the takeover.
    pub(in crate::engine) fn judged_anew(&mut self, frontend: &FrontendId, link: Option<LinkId>) {
        let partner = (frontend != self.leases.frontend()).then(|| frontend.clone());
        self.release(Releasing::LeftTo { partner, link });
    }

    /// Answers the messages that waited for a look-up of this client.
    pub(in crate::engine) fn looked_up(&mut self, link: LinkId, duid: &[u8]) {
        let client = self.leases.client_hash(link, duid);
        self.answer_waiting(&Waiting::LookUp(client), Occasion::LookedUp);
    }

    /// Answers the messages that waited for an answer about leases without a record that this client claims (R7).
    pub(in crate::engine) fn decided(&mut self, link: LinkId, duid: &[u8]) {
        let client = self.leases.client_hash(link, duid);
        self.answer_waiting(&Waiting::Decision(client), Occasion::Decided);
    }

    /// The configuration has changed, and perhaps who answers. Messages that were left to partners are judged anew.
    pub(in crate::engine) fn reconfigured(&mut self, before: Option<&Topology>) {
        if let (Some(before), Some(after)) = (before, self.local.topology()) {
            self.exchange.newcomers.note(self.now, self.leases.frontend(), before, after);
        }
        self.release(Releasing::LeftTo { partner: None, link: None });
    }

    /// The store has granted a range of a pool, or said that there is none. Answers the messages that waited for it.
    pub(in crate::engine) fn range_came(&mut self, pool: PoolId) {
        self.release(Releasing::Ranges(pool));
    }

    /// A store node that leads answers again. Asks it about the leases without a record for which messages wait.
    pub(in crate::engine) fn store_answers(&mut self) {
        self.release(Releasing::Decisions);
    }

    /// Judges the messages that waited while this frontend caught up with its partner.
    pub(in crate::engine) fn caught_up(&mut self) {
        self.release(Releasing::CaughtUp);
    }

    fn answer_waiting(&mut self, what: &Waiting, occasion: Occasion<'_>) {
        for serial in self.exchange.parked.serials() {
            if let Some(taken) = self.exchange.parked.take_if(serial, |waiting| waiting == what) {
                self.answer_taken(taken, occasion);
            }
        }
    }

    /// Answers all messages that waited for a look-up, since all leases are loaded now.
    pub(in crate::engine) fn loaded(&mut self) {
        self.release(Releasing::LookUps);
    }

    /// Goes on answering released messages, answers those whose look-up takes too long, and drops those that the
    /// partner has had for two seconds.
    pub(in crate::engine) fn turn(&mut self) {
        self.release_held();
        // After the Replies, since these may give clients the keys that a Reconfigure needs (SV-401).
        self.reconfigure();
        self.answer_released();
        let answered_max = self.counters.parked_answered + RELEASED_PER_TURN_MAX as u64;
        while self.counters.parked_answered < answered_max
            && let Some(taken) = self.exchange.parked.take_due(self.now)
        {
            let occasion = match taken.waiting {
                // Without a connection to the store, this frontend does not know what the partner did.
                Waiting::Partner { to_end: Some(leases), .. } if self.leases.is_connected() => {
                    Occasion::Unhandled(leases)
                }
                Waiting::Partner { .. } => {
                    if self.trace.is_on() {
                        traced::begin(self, &taken.packet(), "partner-had-two-seconds");
                        self.trace.discarded(Discard::NotOurs);
                    }
                    self.counters.discard(Discard::NotOurs);
                    self.exchange.parked.give_back(taken);
                    continue;
                }
                Waiting::CatchUp { seen_again } => Occasion::CaughtUp { seen_again },
                Waiting::LookUp(_) => Occasion::LookedUp,
                Waiting::Decision(_) => Occasion::Undecided,
                Waiting::Sign { read, cause, went_unanswered, .. } => {
                    Occasion::NoSign { read, cause, went_unanswered }
                }
                Waiting::Range { is_decided, .. } => Occasion::NoRange { is_decided },
            };
            self.judge_taken(&taken, occasion);
            // It is never put back: it would be due again at once, and this loop would not end.
            self.exchange.parked.give_back(taken);
        }
    }

    /// Sends Replies whose leases are committed, and those that have waited long enough (FO-903). Sends no more at
    /// once than one batch of replies can take.
    fn release_held(&mut self) {
        if !self.exchange.held.is_to_look(self.now, self.leases) {
            return;
        }
        let mut at = 0;
        for _ in 0..RELEASED_PER_TURN_MAX {
            let Some((next, reply)) = self.exchange.held.take_due(self.now, self.leases, at) else {
                return self.exchange.held.looked(self.leases, true);
            };
            at = next;
            self.send_held(&reply);
            self.exchange.held.give_back(reply);
        }
        self.exchange.held.looked(self.leases, false);
    }

    /// Sends one Reply if it is still allowed. R4 is judged for each Reply by itself, and a Reply is dropped if the
    /// store refused its lease.
    fn send_held(&mut self, reply: &HeldReply) {
        let terms = &reply.terms;
        let is_committed = self.leases.is_committed(&terms.waits_for);
        if !self.leases.may_release(self.now, terms.computed, &terms.waits_for) {
            self.trace.fate(self.now, terms.traced.as_deref(), Err(Discard::SentTooLate));
            return self.counters.discard(Discard::SentTooLate);
        }
        if !terms.stands(self.leases) {
            self.trace.fate(self.now, terms.traced.as_deref(), Err(Discard::PromiseRefused));
            return self.counters.discard(Discard::PromiseRefused);
        }
        let out = self.replies.begin();
        out.extend_from_slice(&reply.bytes);
        self.replies.commit(terms.to);
        self.counters.answer(terms.message_type, terms.cause);
        let why = if is_committed {
            self.counters.held_committed += 1;
            ("committed", "the store committed the leases")
        } else {
            self.counters.held_waited_out += 1;
            ("waited-out", "timed out waiting for the commit")
        };
        self.trace.fate(self.now, terms.traced.as_deref(), Ok(why));
    }

    /// Marks parked messages to be answered, but only those that are parked now: answering them may park new ones.
    fn release(&mut self, what: Releasing) {
        let serials = self.exchange.parked.serials();
        self.exchange.releasing.push_back((what, serials));
        // Otherwise this round has had its share of replies.
        if self.exchange.releasing.len() == 1 {
            self.answer_released();
        }
    }

    /// Answers released messages. Those that were left to the partner: the latest first, since the partner has most
    /// likely answered the earlier ones while it lived. Those that wait for a range: the oldest first, until the range
    /// is used up. Answers no more at once than [`RELEASED_PER_TURN_MAX`]. Thousands may have been parked, and a reply
    /// for which the batch has no room would be lost. That costs a client its retransmission time (10 s for a Renew).
    fn answer_released(&mut self) {
        let mut answered = 0;
        while let Some((what, mut serials)) = self.exchange.releasing.pop_front() {
            let mut in_vain = 0;
            let awaited = match what {
                Releasing::Ranges(pool) => Some(pool),
                _ => None,
            };
            while let Some(serial) = if awaited.is_some() { serials.next() } else { serials.next_back() } {
                if let Some(taken) = self.exchange.parked.take_if(serial, |waiting| what.fits(waiting)) {
                    let waiting = taken.waiting.clone();
                    let occasion = match &waiting {
                        Waiting::Partner { partner, .. } | Waiting::Sign { partner, .. } => {
                            let waits_for_sign = matches!(waiting, Waiting::Sign { .. });
                            Occasion::JudgedAnew { left_to: partner, waits_for_sign }
                        }
                        Waiting::Range { is_decided, .. } => Occasion::RangeCame { is_decided: *is_decided },
                        Waiting::CatchUp { seen_again } => Occasion::CaughtUp { seen_again: *seen_again },
                        Waiting::LookUp(_) => Occasion::LookedUp,
                        Waiting::Decision(_) => Occasion::AskedAnew,
                    };
                    self.leases.reply_begin();
                    self.answer_taken(taken, occasion);
                    answered += 1;
                    if awaited.is_some() && self.leases.awaited_ranges().contains(&awaited) {
                        in_vain += 1;
                        // The others would wait on as well. Some wait for one certain range.
                        if in_vain == IN_VAIN_MAX {
                            break;
                        }
                    }
                }
                if answered == RELEASED_PER_TURN_MAX {
                    self.exchange.releasing.push_front((what, serials));
                    return;
                }
            }
        }
    }

    fn answer_taken(&mut self, taken: Taken, occasion: Occasion<'_>) {
        if self.judge_taken(&taken, occasion) {
            self.exchange.parked.put_back(taken);
        } else {
            self.exchange.parked.give_back(taken);
        }
    }

    /// Answers a message if it can be answered now. Returns whether it is to wait on as before.
    fn judge_taken(&mut self, taken: &Taken, occasion: Occasion<'_>) -> bool {
        let next_serial = self.exchange.parked.serials().end;
        match self.look_at(&taken.packet(), occasion) {
            Some(Handled::Answered { .. } | Handled::Held) => self.counters.parked_answered += 1,
            // A new copy takes its place, even under another key: the key changes with the number of the link.
            Some(Handled::Parked) => return self.exchange.parked.serials().end == next_serial,
            None => {}
        }
        false
    }
}
