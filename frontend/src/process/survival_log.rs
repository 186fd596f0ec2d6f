//! Writes the survival budget to the log: turns what [`Notices`] reports into lines for people.
//!
//! Does not decide what is logged and when. In: budgets, about one a second. Out: log lines.

use leasehold_proto::time::span_words;

use crate::engine::budget::SurvivalBudget;
use crate::engine::budget::notices::{Notice, Notices};

/// Logs that the store is out of reach.
#[derive(Debug, Default)]
pub(super) struct SurvivalLog {
    notices: Notices,
}

impl SurvivalLog {
    /// Logs what is due.
    pub(super) fn tell(&mut self, budget: &SurvivalBudget) {
        for notice in self.notices.look(budget) {
            match notice {
                Notice::Lost | Notice::StillLost => {
                    // Log reference: The store is unreachable; the message repeats every minute and shows how
                    // long the frontend can keep serving. **Do not restart the frontend.** Bring the store
                    // back as described in docs/guides/recovery.md.
                    tracing::warn!(
                        event = "store_out_of_reach",
                        pools = budget.pool_words(),
                        "{}",
                        budget.sentence()
                    );
                }
                Notice::AutonomyBelow { pool, percent, left } => {
                    let left = words(left);
                    // Log reference: The store is unreachable and a pool has less than 50, 20 or 5 % of its
                    // autonomy left. Bring the store back within the time shown.
                    tracing::warn!(
                        event = "autonomy_low",
                        "store unreachable: pool {pool} has {left} of `autonomy` left (less than {percent} \
                         %). Bring the store back before it expires"
                    );
                }
                // Log reference: The store is unreachable and this frontend has exhausted its reserve in a
                // pool, so it cannot serve new clients from that pool. Bring the store back. Raise `reserve`
                // to prepare for future outages.
                Notice::FreeBelow { pool, percent: 0, .. } => tracing::warn!(
                    event = "reserve_empty",
                    "store unreachable: this frontend's reserve in pool {pool} is exhausted; new clients \
                     cannot be served from this pool"
                ),
                // Log reference: The store is unreachable and less than 25 or 5 % of this frontend's
                // addresses or prefixes in a pool are free. Bring the store back. Raise `reserve` to prepare
                // for future outages.
                Notice::FreeBelow { pool, percent, free } => tracing::warn!(
                    event = "reserve_low",
                    "store unreachable: this frontend's reserve in pool {pool} is down to {free} (less \
                     than {percent} % of its ranges)"
                ),
                Notice::Back { lasted } => {
                    let lasted = words(lasted);
                    tracing::info!(event = "store_in_reach", lasted, "the store is reachable again");
                }
            }
        }
    }
}

/// A limited time as text: the length of an outage, or the rest of autonomy. Unlimited autonomy never falls below a
/// threshold, so it never comes here.
fn words(span: std::time::Duration) -> String {
    span_words(u64::try_from(span.as_millis()).unwrap_or(u64::MAX))
}
