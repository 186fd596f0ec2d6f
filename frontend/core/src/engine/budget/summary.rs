//! Human-readable summaries of the budget, overall and per pool.

use super::{PoolBudget, StoreReachability, SurvivalBudget};
use crate::engine::leases::CrowdedLink;
use leasehold_proto::time::format_millis;
use leasehold_proto::types::IaKind;
use std::collections::BTreeSet;
use std::time::Duration;

/// Maximum pools listed by [`SurvivalBudget::pool_summary`].
const POOLS_LISTED_MAX: usize = 16;

/// Maximum links listed by [`SurvivalBudget::summary`].
const LINKS_LISTED_MAX: usize = 4;

/// Formats a duration, or `an unlimited time` for `Duration::MAX`.
fn duration_text(duration: Duration) -> String {
    match u64::try_from(duration.as_millis()) {
        Ok(ms) if duration != Duration::MAX => format_millis(ms),
        _ => "an unlimited time".to_owned(),
    }
}

impl SurvivalBudget {
    /// Describes the store's reachability, which clients can be served and for how long, and what happens afterwards.
    #[must_use]
    pub fn summary(&self) -> String {
        let mut parts = vec![self.describe_reachability()];

        if self.pools.is_empty() {
            parts.push(if self.serves_without_pools {
                "This frontend has no pools and serves only options and host reservations."
                    .to_owned()
            } else if self.is_draining || self.is_stopping || self.is_superseded {
                self.why_no_new_clients()
            } else {
                "This frontend has no pools and cannot serve clients.".to_owned()
            });
            return parts.join(" ");
        }

        if self.pools.iter().all(|pool| pool.new_leases == 0) {
            parts.push(self.why_no_new_clients());
        } else {
            parts.extend(self.describe_new_clients());
            parts.extend(self.describe_lookups());
        }

        parts.extend(self.describe_existing_leases());
        match self.unreported_leases {
            0 => {}
            1 => parts.push("1 lease has not been reported to the store yet.".to_owned()),
            n => parts.push(format!(
                "{n} leases have not been reported to the store yet."
            )),
        }

        parts.extend(
            self.crowded
                .iter()
                .take(LINKS_LISTED_MAX)
                .map(|link| link.summary()),
        );

        parts.join(" ")
    }

    fn describe_reachability(&self) -> String {
        let StoreReachability::Unreachable { since, was_reached } = self.store else {
            return "The store is reachable.".to_owned();
        };

        let duration = duration_text(self.as_of.saturating_since(since));
        let reason = self
            .store_problem
            .as_ref()
            .map_or_else(String::new, |problem| format!(": {problem}"));

        if was_reached {
            format!("This frontend has been disconnected from the store for {duration}{reason}.")
        } else if self.store_problem.is_some() {
            // A node may have refused the session, so do not claim that the store was never reached.
            format!(
                "This frontend has had no store session since it started {duration} ago{reason}."
            )
        } else {
            format!("The store has not been reached since this frontend started {duration} ago.")
        }
    }

    fn describe_lookups(&self) -> Option<String> {
        let pools = self.pools.iter().filter(|pool| pool.needs_lookup);
        let links = BTreeSet::from_iter(pools.map(|pool| pool.link.as_str()));
        let listed = Vec::from_iter(links.iter().copied().take(LINKS_LISTED_MAX)).join(", ");

        let links = match links.len() {
            0 => return None,
            1 => format!("link {listed}"),
            2..=LINKS_LISTED_MAX => format!("links {listed}"),
            count => format!("links {listed} and {} more", count - LINKS_LISTED_MAX),
        };

        Some(format!(
            "New clients cannot be served on {links} without the store: they need a lookup, and no \
             `lookup_fallback` is set."
        ))
    }

    fn describe_new_clients(&self) -> Option<String> {
        let serving: Vec<&PoolBudget> = self
            .pools
            .iter()
            .filter(|pool| pool.new_leases > 0 && !pool.needs_lookup)
            .collect();

        // The shortest autonomy, and the pool that runs out first (the lowest ID on a tie).
        let shortest = serving.iter().map(|pool| pool.autonomy_left).min()?;
        let lowest = serving
            .iter()
            .min_by_key(|pool| (pool.time_left(), pool.new_leases))?;

        let k = serving.len();
        let n = self.pools.len();
        let noun = if n == 1 { "pool" } else { "pools" };
        let verb = if self.unreachable_for().is_some() {
            "can be"
        } else {
            "could be"
        };
        let without = if self.unreachable_for().is_some() {
            ""
        } else {
            " without the store"
        };
        let at_least = if k > 1 && shortest != Duration::MAX {
            "at least "
        } else {
            ""
        };
        let duration = duration_text(shortest);

        let estimate = match lowest.rate.time_to_exhaust(lowest.new_leases) {
            Some(duration) => format!(
                " (enough for {} at the current rate)",
                duration_text(duration)
            ),
            None => String::new(),
        };

        Some(format!(
            "New clients {verb} served{without} from {k} of {n} {noun} for {at_least}{duration}; pool {} has \
             the lowest reserve, {} free{estimate}.",
            lowest.name, lowest.new_leases
        ))
    }

    /// Whether this frontend has pools but no range in any of them.
    #[must_use]
    pub fn has_no_ranges(&self) -> bool {
        !self.pools.is_empty() && self.pools.iter().all(|pool| pool.slots_owned == 0)
    }

    /// Explains why new clients cannot be served.
    #[must_use]
    pub fn why_no_new_clients(&self) -> String {
        let reason = if self.is_stopping {
            "this frontend is shutting down"
        } else if self.is_superseded {
            "a newer process is running under this frontend's name"
        } else if self.is_draining {
            let name = &self.frontend;
            return format!(
                "New clients cannot be served: {name} is drained; run `leasehold frontend undrain \
                 {name}` to resume."
            );
        } else if self.pools.iter().all(|pool| pool.autonomy_left.is_zero()) {
            match self.store {
                StoreReachability::Unreachable {
                    was_reached: true, ..
                } => "this frontend's `autonomy` has expired",
                _ => "the store has not authorised this frontend to assign leases yet",
            }
        } else if self.has_no_ranges() {
            "the store has granted no ranges to this frontend. Either the pools are full (see `leasehold \
             pools`), or the cluster was restored and is waiting for old leases to expire (see \
             `leasehold status`)"
        } else {
            "the ranges granted to this frontend are exhausted"
        };

        format!("New clients cannot be served: {reason}.")
    }

    fn describe_existing_leases(&self) -> Option<String> {
        if self.is_stopping {
            return None;
        }

        let with_leases = || {
            self.pools
                .iter()
                .filter(|pool| pool.known.is_some_and(|known| known.active > 0))
        };

        let first = with_leases().min_by_key(|pool| pool.autonomy_left)?;
        let all_equal = with_leases().all(|pool| pool.autonomy_left == first.autonomy_left);
        let leases = if all_equal {
            "Existing leases".to_owned()
        } else {
            format!("Existing leases in {}", first.name)
        };

        let left = with_leases()
            .filter_map(|pool| pool.known)
            .map(|known| known.acknowledged_left)
            .max()?;
        let rest = match left {
            Duration::ZERO => "the lifetimes acknowledged by the store have run out".to_owned(),
            Duration::MAX => {
                "renewals are limited to the lifetime acknowledged by the store".to_owned()
            }
            left => format!(
                "renewals are limited to the remaining lifetime acknowledged by the store (at most {})",
                duration_text(left)
            ),
        };

        Some(match first.autonomy_left {
            Duration::ZERO => format!("{leases} cannot be extended: {rest}."),
            Duration::MAX => "Existing leases can be extended indefinitely.".to_owned(),
            duration => format!(
                "{leases} can be extended for another {}; after that, {rest}.",
                duration_text(duration)
            ),
        })
    }

    /// One phrase per pool, starting with those that run out first. Lists at most sixteen and counts the rest.
    #[must_use]
    pub fn pool_summary(&self) -> String {
        let mut pools: Vec<&PoolBudget> = self.pools.iter().collect();
        pools.sort_by_key(|pool| (pool.time_left(), pool.new_leases, pool.pool));

        let listed = pools
            .iter()
            .take(POOLS_LISTED_MAX)
            .map(|pool| pool.summary());
        let rest = pools.len().saturating_sub(POOLS_LISTED_MAX);
        let more = (rest > 0).then(|| format!("{rest} more"));
        listed.chain(more).collect::<Vec<_>>().join("; ")
    }
}

impl CrowdedLink {
    #[must_use]
    pub fn summary(&self) -> String {
        let Self { link, leases, max } = self;
        let rest = if self.is_full() {
            "new clients are being refused"
        } else {
            "new clients will be refused at the limit"
        };
        format!("Link {link} has {leases} of at most {max} leases (leases_per_link): {rest}.")
    }
}

impl PoolBudget {
    fn summary(&self) -> String {
        let noun = match self.kind {
            IaKind::Na => "addresses",
            IaKind::Pd => "prefixes",
        };
        format!(
            "{}: {} {noun} available, autonomy for {}",
            self.name,
            self.new_leases,
            duration_text(self.autonomy_left)
        )
    }
}
