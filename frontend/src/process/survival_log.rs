//! Formats and logs the survival budget's [`Notices`].

use leasehold_proto::time::format_millis;

use leasehold_frontend_core::engine::budget::SurvivalBudget;
use leasehold_frontend_core::engine::budget::notices::{Notice, Notices};

/// Logs store outages.
#[derive(Debug, Default)]
pub(super) struct SurvivalLog {
    notices: Notices,
}

impl SurvivalLog {
    /// Writes any lines that are due. Call about once per second.
    pub(super) fn log(&mut self, budget: &SurvivalBudget) {
        for notice in self.notices.poll(budget) {
            match notice {
                Notice::Unreachable | Notice::StillUnreachable => {
                    // Log reference: The store is unreachable; the message repeats every minute and shows how
                    // long the frontend can keep serving. **Do not restart the frontend.** Bring the store
                    // back, or run `leasehold recover` if its data is lost; see docs/guides/recovery.md.
                    tracing::warn!(
                        event = "store_out_of_reach",
                        pools = budget.pool_summary(),
                        "{}",
                        budget.summary()
                    );
                }
                Notice::AutonomyBelow {
                    pool,
                    percent,
                    left,
                } => {
                    let left = duration_text(left);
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
                Notice::FreeBelow {
                    pool, percent: 0, ..
                } => tracing::warn!(
                    event = "reserve_empty",
                    "store unreachable: this frontend's reserve in pool {pool} is exhausted; new clients \
                     cannot be served from this pool"
                ),
                // Log reference: The store is unreachable and less than 25 or 5 % of this frontend's
                // addresses or prefixes in a pool are free. Bring the store back. Raise `reserve` to prepare
                // for future outages.
                Notice::FreeBelow {
                    pool,
                    percent,
                    free,
                } => tracing::warn!(
                    event = "reserve_low",
                    "store unreachable: this frontend's reserve in pool {pool} is down to {free} (less \
                     than {percent} % of its ranges)"
                ),
                Notice::Recovered { lasted } => {
                    let lasted = duration_text(lasted);
                    tracing::info!(
                        event = "store_in_reach",
                        lasted,
                        "the store is reachable again"
                    );
                }
            }
        }
    }
}

/// Formats a finite duration. Unlimited autonomy never crosses a threshold, so it needs no special case.
fn duration_text(duration: std::time::Duration) -> String {
    format_millis(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}
