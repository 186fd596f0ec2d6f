//! Reports datagrams that were dropped before the engine saw them: by the admission queue in an overload, and by the
//! kernel before that.
//!
//! Owns what was reported last. In: the packet thread's counters, once a second. Out: the engine's discards by reason,
//! and a log line for each second in which something was lost.

use crate::codec::Discard;
use crate::engine::Engine;
use crate::io::PacketCounts;

/// What was reported last.
#[derive(Debug, Default)]
pub(super) struct ShedTeller {
    told: PacketCounts,
}

impl ShedTeller {
    /// Reports what is new since the last call.
    pub(super) fn tell(&mut self, engine: &mut Engine, counts: &PacketCounts) {
        let since = |count: fn(&PacketCounts) -> u64| count(counts).saturating_sub(count(&self.told));
        let overload = since(|counts| counts.datagrams_shed_full);
        let stale = since(|counts| counts.datagrams_shed_stale);
        let by_kernel = since(|counts| counts.datagrams_dropped_by_kernel);
        engine.shed(Discard::Overload, overload);
        engine.shed(Discard::WaitedTooLong, stale + since(|counts| counts.datagrams_too_old));
        engine.shed(Discard::Superseded, since(|counts| counts.datagrams_superseded));
        if overload + stale + by_kernel > 0 {
            // Log reference: The frontend dropped messages in the last second, starting with those from new
            // clients. This is expected when a whole network comes back online, and clients retransmit. Add
            // frontends if it persists.
            tracing::warn!(
                event = "overloaded",
                overload,
                waited_too_long = stale,
                by_kernel,
                "overloaded: dropped messages in the last second, starting with new clients; clients will \
                 retransmit"
            );
        }
        self.told = *counts;
    }
}
