//! The budget as text for people: one or two sentences for the whole, and a phrase for each pool.

use super::{PoolBudget, StoreReach, SurvivalBudget};
use crate::engine::leases::CrowdedLink;
use leasehold_proto::time::span_words;
use leasehold_proto::words::IaKind;
use std::time::Duration;

/// At most this many pools are named in [`SurvivalBudget::pool_words`].
const POOLS_TOLD_MAX: usize = 16;

/// At most this many crowded links are named in [`SurvivalBudget::sentence`].
const LINKS_TOLD_MAX: usize = 4;

/// A span of time as text; `an unlimited time` if it never ends.
fn words(span: Duration) -> String {
    match u64::try_from(span.as_millis()) {
        Ok(ms) if span != Duration::MAX => span_words(ms),
        _ => "an unlimited time".to_owned(),
    }
}

impl SurvivalBudget {
    /// The summary: whether the store is in reach, who is still served and for how long, and what comes after.
    #[must_use]
    pub fn sentence(&self) -> String {
        let why = self.store_problem.as_ref().map_or_else(String::new, |problem| format!(": {problem}"));
        let mut parts = vec![match (self.store, self.out_of_reach_for()) {
            (StoreReach::OutOfReach { was_reached: true, .. }, Some(span)) => {
                format!("This frontend has been disconnected from the store for {}{why}.", words(span))
            }
            // A node may have answered and refused the session, so do not say that none answers.
            (StoreReach::OutOfReach { .. }, Some(span)) if self.store_problem.is_some() => {
                format!("This frontend has had no store session since it started {} ago{why}.", words(span))
            }
            (StoreReach::OutOfReach { .. }, Some(span)) => {
                format!("The store has not been reached since this frontend started {} ago.", words(span))
            }
            _ => "The store is reachable.".to_owned(),
        }];
        if self.pools.is_empty() {
            parts.push("This frontend has no pools and cannot serve clients.".to_owned());
            return parts.join(" ");
        }
        parts.push(self.new_clients());
        parts.extend(self.known_clients());
        match self.untold_leases {
            0 => {}
            1 => parts.push("1 lease has not been reported to the store yet.".to_owned()),
            n => parts.push(format!("{n} leases have not been reported to the store yet.")),
        }
        parts.extend(self.crowded.iter().take(LINKS_TOLD_MAX).map(|link| link.sentence()));
        parts.join(" ")
    }

    fn new_clients(&self) -> String {
        let serving: Vec<&PoolBudget> = self.pools.iter().filter(|pool| pool.new_leases > 0).collect();
        // The shortest time, and the pool whose free slots run out first. If two pools are equal, the lower id.
        let shortest = serving.iter().map(|pool| pool.autonomy_left).min();
        let least = serving.iter().min_by_key(|pool| (pool.lasts(), pool.new_leases));
        let (Some(shortest), Some(least)) = (shortest, least) else { return self.why_no_new_clients() };
        let (k, n) = (serving.len(), self.pools.len());
        let noun = if n == 1 { "pool" } else { "pools" };
        let verb = if self.out_of_reach_for().is_some() { "can be" } else { "could be" };
        let without = if self.out_of_reach_for().is_some() { "" } else { " without the store" };
        let at_least = if k > 1 && shortest != Duration::MAX { "at least " } else { "" };
        let span = words(shortest);
        let lasts = match least.pace.lasts(least.new_leases) {
            Some(span) => format!(" (enough for {} at the current rate)", words(span)),
            None => String::new(),
        };
        format!(
            "New clients {verb} served{without} from {k} of {n} {noun} for {at_least}{span}; pool {} has \
             the lowest reserve, {} free{lasts}.",
            least.name, least.new_leases
        )
    }

    /// Whether this frontend has pools but no range in any of them.
    #[must_use]
    pub fn has_nothing_granted(&self) -> bool {
        !self.pools.is_empty() && self.pools.iter().all(|pool| pool.slots_owned == 0)
    }

    /// Why no new client gets a lease.
    #[must_use]
    pub fn why_no_new_clients(&self) -> String {
        let why = if self.is_stopping {
            "this frontend is shutting down"
        } else if self.is_superseded {
            "a newer process is running under this frontend's name"
        } else if self.is_draining {
            let name = &self.frontend;
            return format!(
                "New clients cannot be served: {name} is drained; run `leasehold admin frontend undrain \
                 {name}` to resume."
            );
        } else if self.pools.iter().all(|pool| pool.autonomy_left.is_zero()) {
            match self.store {
                StoreReach::OutOfReach { was_reached: true, .. } => "this frontend's `autonomy` has expired",
                _ => "the store has not authorised this frontend to assign leases yet",
            }
        } else if self.has_nothing_granted() {
            "the store has granted no ranges to this frontend. Either the pools are full (see `leasehold \
             admin pools`), or the cluster was restored and is waiting for old leases to expire (see \
             `leasehold admin status`)"
        } else {
            "the ranges granted to this frontend are exhausted"
        };
        format!("New clients cannot be served: {why}.")
    }

    fn known_clients(&self) -> Option<String> {
        if self.is_stopping {
            return None;
        }
        let holding = || self.pools.iter().filter(|pool| pool.known.is_some_and(|known| known.active > 0));
        let first = holding().min_by_key(|pool| pool.autonomy_left)?;
        let is_alike = holding().all(|pool| pool.autonomy_left == first.autonomy_left);
        let leases = if is_alike {
            "Existing leases".to_owned()
        } else {
            format!("Existing leases in {}", first.name)
        };
        let left = holding().filter_map(|pool| pool.known).map(|known| known.acknowledged_left).max()?;
        let rest = match left {
            Duration::ZERO => "the lifetimes acknowledged by the store have run out".to_owned(),
            Duration::MAX => "renewals are limited to the lifetime acknowledged by the store".to_owned(),
            left => format!(
                "renewals are limited to the remaining lifetime acknowledged by the store (at most {})",
                words(left)
            ),
        };
        Some(match first.autonomy_left {
            Duration::ZERO => format!("{leases} cannot be extended: {rest}."),
            Duration::MAX => "Existing leases can be extended indefinitely.".to_owned(),
            span => format!("{leases} can be extended for another {}; after that, {rest}.", words(span)),
        })
    }

    /// A phrase for each pool; those whose free slots run out first come first. At most sixteen are named, followed by
    /// the number of the others.
    #[must_use]
    pub fn pool_words(&self) -> String {
        let mut pools: Vec<&PoolBudget> = self.pools.iter().collect();
        pools.sort_by_key(|pool| (pool.lasts(), pool.new_leases, pool.pool));
        let told = pools.iter().take(POOLS_TOLD_MAX).map(|pool| pool.words());
        let rest = pools.len().saturating_sub(POOLS_TOLD_MAX);
        let more = (rest > 0).then(|| format!("{rest} more"));
        told.chain(more).collect::<Vec<_>>().join("; ")
    }
}

impl CrowdedLink {
    /// The state of a crowded link in one sentence.
    #[must_use]
    pub fn sentence(&self) -> String {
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
    fn words(&self) -> String {
        let what = match self.kind {
            IaKind::Na => "addresses",
            IaKind::Pd => "prefixes",
        };
        format!(
            "{}: {} {what} available, autonomy for {}",
            self.name,
            self.new_leases,
            words(self.autonomy_left)
        )
    }
}
