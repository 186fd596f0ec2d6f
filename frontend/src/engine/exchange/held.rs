//! Replies that wait until the store has committed their leases, for pools with `commit_wait` (FO-903, FO-210).
//!
//! Owns the bounded ring of encoded Replies and the time at which each is due: when its updates are committed or when
//! it has waited long enough, whichever comes first. Does not judge whether a Reply may still be sent: [`Leases`]
//! judges each one by itself (R4). Bounds: [`HELD_MAX`] Replies. Buffers are reused, so in steady state nothing is
//! allocated.

use super::context::Prefixes;
use super::plan::Plan;
use crate::engine::leases::{CommitWait, Leases};
use crate::engine::trace::TraceMark;
use crate::engine::{Cause, ReplyTo};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::Epoch;
use smallvec::SmallVec;
use std::collections::VecDeque;

/// At most this many Replies are held; further ones are sent at once. Why 1024: they take some 1.5 MB, and at 20,000
/// new leases a second they are full only if a commit takes 50 ms.
pub(super) const HELD_MAX: usize = 1024;

/// One Reply that waits.
#[derive(Debug)]
pub(super) struct HeldReply {
    pub(super) bytes: Vec<u8>,
    pub(super) terms: ReplyTerms,
}

/// What is known of a Reply besides its octets.
#[derive(Debug)]
pub(super) struct ReplyTerms {
    pub(super) to: ReplyTo,
    /// When it was computed (R4).
    pub(super) computed: LocalTime,
    pub(super) waits_for: CommitWait,
    pub(super) message_type: u8,
    pub(super) cause: Option<Cause>,
    /// Set if somebody traces the client.
    pub(super) traced: Option<Box<TraceMark>>,
    client: SmallVec<[u8; 32]>,
    promised: Prefixes,
}

impl ReplyTerms {
    /// The terms of a Reply to this client, just computed.
    pub(super) fn new(
        now: LocalTime,
        to: ReplyTo,
        waits_for: CommitWait,
        plan: &Plan,
        client: &[u8],
        cause: Option<Cause>,
    ) -> Self {
        let promised = plan.ias.iter().flat_map(|ia| &ia.lines).filter(|line| line.extended);
        Self {
            to,
            computed: now,
            waits_for,
            message_type: plan.message_type,
            cause,
            traced: None,
            client: SmallVec::from_slice(client),
            promised: promised.map(|line| line.prefix).collect(),
        }
    }

    /// Whether all promised leases still belong to the client. The store may have refused one.
    pub(super) fn stands(&self, leases: &Leases) -> bool {
        self.promised.iter().all(|prefix| {
            // The store never refuses a fixed lease.
            leases.is_reserved(*prefix)
                || leases.holder_of(*prefix).is_some_and(|(binding, state)| {
                    state == LeaseState::Active && binding.duid.as_bytes() == self.client.as_slice()
                })
        })
    }

    fn due(&self) -> LocalTime {
        self.computed + self.waits_for.wait()
    }
}

/// The Replies that wait, in the order in which they were computed.
#[derive(Debug, Default)]
pub(super) struct HeldReplies {
    ring: VecDeque<HeldReply>,
    spare: Vec<Vec<u8>>,
    /// What was committed when the whole ring was last searched.
    looked: (Epoch, u64),
    /// The last search stopped before the end of the ring.
    more: bool,
}

impl HeldReplies {
    /// How many Replies wait.
    pub(super) fn len(&self) -> usize {
        self.ring.len()
    }

    /// Takes a copy of a Reply; false when there is no room.
    pub(super) fn hold(&mut self, reply: &[u8], terms: ReplyTerms) -> bool {
        if self.ring.len() >= HELD_MAX {
            return false;
        }
        let mut bytes = self.spare.pop().unwrap_or_default();
        bytes.clear();
        bytes.extend_from_slice(reply);
        self.ring.push_back(HeldReply { bytes, terms });
        true
    }

    /// Takes the first Reply at or after position `from` that is due now, together with its position, at which the
    /// search goes on.
    pub(super) fn take_due(
        &mut self,
        now: LocalTime,
        leases: &Leases,
        from: usize,
    ) -> Option<(usize, HeldReply)> {
        let at = (from..self.ring.len()).find(|at| {
            self.ring[*at].terms.due() <= now || leases.is_committed(&self.ring[*at].terms.waits_for)
        })?;
        self.ring.remove(at).map(|reply| (at, reply))
    }

    /// Whether a Reply can be due: a waiting time has ended, or something was committed.
    pub(super) fn is_to_look(&self, now: LocalTime, leases: &Leases) -> bool {
        !self.ring.is_empty()
            && (self.looked != leases.committed() || self.next_due().is_some_and(|due| due <= now))
    }

    /// Notes that the ring was searched, to the end or not.
    pub(super) fn looked(&mut self, leases: &Leases, to_the_end: bool) {
        self.more = !to_the_end;
        if to_the_end {
            self.looked = leases.committed();
        }
    }

    /// When to search the ring even if nothing is committed.
    pub(super) fn next_due(&self) -> Option<LocalTime> {
        let next = self.ring.iter().map(|reply| reply.terms.due()).min();
        if self.more { next.map(|_| LocalTime::ZERO) } else { next }
    }

    /// Gives the buffer of a taken Reply back, to be used again.
    pub(super) fn give_back(&mut self, reply: HeldReply) {
        if self.spare.len() < HELD_MAX {
            self.spare.push(reply.bytes);
        }
    }

    /// Drops all Replies; returns how many there were.
    pub(super) fn clear(&mut self) -> u64 {
        let count = self.ring.len() as u64;
        while let Some(reply) = self.ring.pop_front() {
            self.give_back(reply);
        }
        count
    }
}
