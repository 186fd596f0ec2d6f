//! Draining a frontend: it gives its ranges back and gets no new ones until it is told to serve again.
//!
//! Owns the set of drained frontends, which outlasts their restarts. Does not know when a frontend has given everything
//! back: its ranges and its heartbeats show that. Its leases do not change, and its partners renew them (R5).

use crate::machine::Machine;
use crate::machine::outcome::{Applied, Audience, Outcome};
use crate::machine::row_key::RowKey;
use leasehold_proto::session::StoreEvent;
use leasehold_proto::words::FrontendId;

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
                out.tell(Audience::Session(epoch), StoreEvent::Draining { on });
            }
            self.respread(out);
        }
        Outcome::Drained { changed }
    }

    /// Whether a frontend is being drained.
    #[must_use]
    pub fn is_draining(&self, frontend: &FrontendId) -> bool {
        self.draining.contains(frontend)
    }

    /// The frontends that are being drained.
    pub fn draining(&self) -> impl Iterator<Item = &FrontendId> {
        self.draining.iter()
    }
}
