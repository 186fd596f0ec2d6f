//! Accounts for datagrams that never reached the engine. Overload drops are added to the engine's discard counters,
//! and each second with queue or kernel drops is logged.

use crate::io::PacketCounts;
use leasehold_frontend_core::codec::Discard;
use leasehold_frontend_core::engine::Engine;

#[derive(Debug, Default)]
pub(super) struct ShedReporter {
    reported: PacketCounts,
}

impl ShedReporter {
    /// Reports the drops since the last call.
    pub(super) fn report(&mut self, engine: &mut Engine, counts: &PacketCounts) {
        let since =
            |count: fn(&PacketCounts) -> u64| count(counts).saturating_sub(count(&self.reported));
        let overload = since(|counts| counts.datagrams_shed_full);
        let stale = since(|counts| counts.datagrams_shed_stale);
        let by_kernel = since(|counts| counts.datagrams_dropped_by_kernel);

        engine.shed(Discard::Overload, overload);
        engine.shed(
            Discard::WaitedTooLong,
            stale + since(|counts| counts.datagrams_too_old),
        );
        engine.shed(
            Discard::Superseded,
            since(|counts| counts.datagrams_superseded),
        );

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
        self.reported = *counts;
    }
}
