//! Draining: a frontend returns its ranges and is granted no new ones until draining is turned off, even across
//! restarts.
//!
//! Its leases are unaffected, and its partners renew them (R5). Progress is visible from its ranges and heartbeats.

use crate::machine::Machine;
use crate::machine::outcome::{Applied, Audience, Outcome};
use crate::machine::row_key::RowKey;
use leasehold_proto::session::StoreEvent;
use leasehold_proto::types::FrontendId;

impl Machine {
    pub(in crate::machine) fn drain(
        &mut self,
        frontend: &FrontendId,
        on: bool,
        out: &mut Applied,
    ) -> Outcome {
        let changed =
            if on { self.draining.insert(frontend.clone()) } else { self.draining.remove(frontend) };
        if changed {
            self.touch(RowKey::Draining);
            if let Some(epoch) = self.sessions.current(frontend) {
                out.emit(Audience::Session(epoch), StoreEvent::Draining { on });
            }
            self.rebalance(out);
        }
        Outcome::Drained { changed }
    }

    #[must_use]
    pub fn is_draining(&self, frontend: &FrontendId) -> bool {
        self.draining.contains(frontend)
    }

    pub fn draining(&self) -> impl Iterator<Item = &FrontendId> {
        self.draining.iter()
    }
}
