//! The MCLT and autonomy ("spans") that sessions may still use (R4).
//!
//! A session that is cut off uses the configuration that it read last. So after a change, the larger values count for
//! every session that has not acknowledged the change. For the other sessions the present values count: they have told
//! the store all that they promised before.

use super::pool::PoolState;
use crate::machine::Machine;
use leasehold_proto::pool::Pool;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::v1;
use leasehold_proto::words::{LogIndex, PoolId};
use std::time::Duration;

/// The spans of a pool that bound what a silent session can promise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::machine) struct Spans {
    pub(in crate::machine) mclt: Duration,
    pub(in crate::machine) autonomy: Duration,
}

impl Spans {
    pub(super) fn of(pool: &Pool) -> Self {
        Self { mclt: pool.mclt.span(), autonomy: pool.autonomy }
    }

    /// MCLT in seconds and autonomy in milliseconds, as rows have them.
    pub(super) fn to_wire(self) -> (u32, u64) {
        let mclt = u32::try_from(self.mclt.as_secs()).unwrap_or(u32::MAX);
        (mclt, u64::try_from(self.autonomy.as_millis()).unwrap_or(u64::MAX))
    }

    pub(super) fn from_wire(mclt_secs: u32, autonomy_ms: u64) -> Self {
        let is_endless = autonomy_ms == u64::MAX;
        let autonomy = if is_endless { Duration::MAX } else { Duration::from_millis(autonomy_ms) };
        Self { mclt: Duration::from_secs(u64::from(mclt_secs)), autonomy }
    }

    fn largest(self, other: Self) -> Self {
        Self { mclt: self.mclt.max(other.mclt), autonomy: self.autonomy.max(other.autonomy) }
    }
}

/// The spans that count for sessions which have not acknowledged the last change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::machine) struct Unread {
    largest: Spans,
    /// The log index of the last change.
    since: LogIndex,
}

impl Unread {
    /// All sessions know the present configuration. `largest` is kept, because sessions of a lost cluster may still use
    /// it.
    pub(super) fn all_read(largest: Spans) -> Self {
        Self { largest, since: LogIndex(0) }
    }

    pub(super) fn to_row(self) -> v1::UnreadSpans {
        let (mclt_secs, autonomy_ms) = self.largest.to_wire();
        v1::UnreadSpans { mclt_secs, autonomy_ms, since_index: self.since.0 }
    }

    pub(super) fn from_row(row: v1::UnreadSpans) -> Self {
        Self { largest: Spans::from_wire(row.mclt_secs, row.autonomy_ms), since: LogIndex(row.since_index) }
    }
}

impl PoolState {
    /// The largest spans that the pool ever had.
    pub(super) fn largest_ever(&self) -> Spans {
        Spans { mclt: self.mclt_max, autonomy: self.autonomy_max }
    }

    /// The largest spans that any session may still use.
    pub(in crate::machine) fn spans_unread(&self) -> Spans {
        self.unread.map_or(self.largest_ever(), |unread| unread.largest)
    }

    /// The largest spans that a session may use if it has read the log up to `read`.
    pub(in crate::machine) fn spans_for(&self, read: LogIndex) -> Spans {
        match self.unread {
            Some(unread) if read >= unread.since || is_off(Mechanism::LongerSpans) => Spans::of(&self.pool),
            _ => self.spans_unread(),
        }
    }

    /// Whether a session reads the last change of the spans when it advances from log index `from` to `to`.
    pub(in crate::machine) fn learns_spans(&self, from: LogIndex, to: LogIndex) -> bool {
        self.unread.is_some_and(|unread| from < unread.since && unread.since <= to)
    }

    /// Notes that the pool's spans change to `new` at log index `at`. `all_have_read`: every session has acknowledged
    /// the change before this one.
    pub(super) fn change_spans(&mut self, new: Spans, at: LogIndex, all_have_read: bool) {
        let present = Spans::of(&self.pool);
        let before = if all_have_read { present } else { self.spans_unread().largest(present) };
        if self.unread.is_none() || new != present {
            self.unread = Some(Unread { largest: before.largest(new), since: at });
        }
    }

    /// The pool inherits leases that another pool lost at log index `at`. A session that has not acknowledged this
    /// still uses that pool's spans, `former`.
    pub(super) fn take_spans_of(&mut self, former: Spans, at: LogIndex) {
        let since = self.unread.map_or(at, |unread| unread.since.max(at));
        self.unread = Some(Unread { largest: self.spans_unread().largest(former), since });
    }
}

impl Machine {
    /// Whether every session has read of the last change of a pool's spans.
    pub(super) fn all_have_read_spans(&self, id: PoolId) -> bool {
        let Some(unread) = self.pools.get(&id).and_then(|state| state.unread) else { return false };
        self.sessions.all_have_read(unread.since)
    }

    /// Runs when the log changes to a format that tracks which spans each session has read. In older formats, a pool's
    /// largest values ever count for all sessions.
    pub(in crate::machine) fn find_unread_spans(&mut self) {
        let unknown: Vec<PoolId> =
            self.pools.iter().filter(|(_, state)| state.unread.is_none()).map(|(id, _)| *id).collect();
        let at = self.applied;
        for id in unknown {
            if let Some(state) = self.pools.change(id) {
                state.take_spans_of(state.largest_ever(), at);
            }
        }
    }
}
