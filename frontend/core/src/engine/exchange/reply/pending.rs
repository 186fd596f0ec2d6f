//! Encoded Replies that wait for the store to commit their leases, in pools with `commit_wait` (FO-903, FO-210).
//!
//! A Reply is due when its updates are committed or its wait times out. [`Leases`] then checks whether it may still
//! be sent (R4). The queue holds at most [`PENDING_MAX`] Replies and reuses buffers, so it does not allocate in
//! steady state.

use crate::engine::counters::Cause;
use crate::engine::exchange::allocate::plan::Plan;
use crate::engine::exchange::message::Prefixes;
use crate::engine::leases::{CommitWait, Leases};
use crate::engine::packet::ReplyTo;
use crate::engine::trace::TraceMark;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::Epoch;
use smallvec::SmallVec;
use std::collections::VecDeque;

/// Further Replies are sent immediately. 1024 take about 1.5 MB, and at 20,000 new leases per second the queue fills
/// only if a commit takes 50 ms.
pub(super) const PENDING_MAX: usize = 1024;

#[derive(Debug)]
pub(crate) struct PendingReply {
    pub(crate) bytes: Vec<u8>,
    pub(crate) meta: ReplyMeta,
}

/// Metadata of a pending reply.
#[derive(Debug)]
pub(crate) struct ReplyMeta {
    pub(crate) to: ReplyTo,
    /// When it was computed (R4).
    pub(crate) computed: LocalTime,
    pub(crate) waits_for: CommitWait,
    pub(crate) message_type: u8,
    pub(crate) cause: Option<Cause>,
    /// Set if the client is being traced.
    pub(crate) traced: Option<Box<TraceMark>>,
    client: SmallVec<u8, 32>,
    promised: Prefixes,
}

impl ReplyMeta {
    pub(crate) fn new(
        now: LocalTime,
        to: ReplyTo,
        waits_for: CommitWait,
        plan: &Plan,
        client: &[u8],
        cause: Option<Cause>,
    ) -> Self {
        let promised = plan
            .ias
            .iter()
            .flat_map(|ia| &ia.entries)
            .filter(|entry| entry.extended);
        Self {
            to,
            computed: now,
            waits_for,
            message_type: plan.message_type,
            cause,
            traced: None,
            client: SmallVec::from(client),
            promised: promised.map(|entry| entry.prefix).collect(),
        }
    }

    /// Whether all promised leases still belong to the client. The store may have refused one.
    pub(crate) fn is_valid(&self, leases: &Leases) -> bool {
        self.promised.iter().all(|prefix| {
            // The store never refuses a fixed lease.
            leases.records().is_reserved(*prefix)
                || leases
                    .records()
                    .binding_and_state(*prefix)
                    .is_some_and(|(binding, state)| {
                        state == LeaseState::Active
                            && binding.duid.as_bytes() == self.client.as_slice()
                    })
        })
    }

    fn due(&self) -> LocalTime {
        self.computed + self.waits_for.wait()
    }
}

/// Pending replies, in the order in which they were computed.
#[derive(Debug, Default)]
pub(crate) struct PendingReplies {
    ring: VecDeque<PendingReply>,
    spare: Vec<Vec<u8>>,
    /// The commit position at the last complete scan.
    scanned: (Epoch, u64),
    /// The last scan stopped early.
    more: bool,
}

impl PendingReplies {
    pub(crate) fn len(&self) -> usize {
        self.ring.len()
    }

    /// Queues a copy of a Reply. Returns false if the queue is full.
    pub(crate) fn push(&mut self, reply: &[u8], meta: ReplyMeta) -> bool {
        if self.ring.len() >= PENDING_MAX {
            return false;
        }

        let mut bytes = self.spare.pop().unwrap_or_default();
        bytes.clear();
        bytes.extend_from_slice(reply);
        self.ring.push_back(PendingReply { bytes, meta });
        true
    }

    /// Removes the first due Reply at or after `from`. Also returns its position, from which to continue.
    pub(crate) fn take_due(
        &mut self,
        now: LocalTime,
        leases: &Leases,
        from: usize,
    ) -> Option<(usize, PendingReply)> {
        let at = (from..self.ring.len()).find(|at| {
            let meta = &self.ring[*at].meta;
            meta.due() <= now || leases.session().is_committed(&meta.waits_for)
        })?;
        self.ring.remove(at).map(|reply| (at, reply))
    }

    /// Whether a wait has timed out or the commit position has changed.
    pub(crate) fn needs_scan(&self, now: LocalTime, leases: &Leases) -> bool {
        !self.ring.is_empty()
            && (self.scanned != leases.session().committed()
                || self.next_due().is_some_and(|due| due <= now))
    }

    /// Records a complete or partial scan.
    pub(crate) fn scanned(&mut self, leases: &Leases, is_complete: bool) {
        self.more = !is_complete;
        if is_complete {
            self.scanned = leases.session().committed();
        }
    }

    /// When to scan even if nothing is committed.
    pub(crate) fn next_due(&self) -> Option<LocalTime> {
        let next = self.ring.iter().map(|reply| reply.meta.due()).min();
        if self.more {
            next.map(|_| LocalTime::ZERO)
        } else {
            next
        }
    }

    /// Keeps a Reply's buffer for reuse.
    pub(crate) fn recycle(&mut self, reply: PendingReply) {
        if self.spare.len() < PENDING_MAX {
            self.spare.push(reply.bytes);
        }
    }

    /// Drops all Replies; returns how many there were.
    pub(crate) fn clear(&mut self) -> u64 {
        let count = self.ring.len() as u64;
        while let Some(reply) = self.ring.pop_front() {
            self.recycle(reply);
        }
        count
    }
}
