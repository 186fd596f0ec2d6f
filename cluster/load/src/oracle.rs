//! Detects addresses and prefixes that are assigned to two clients at the same time.
//!
//! Tracks each promise from the receipt of its Reply until it expires or is released, using no other information from
//! the servers (docs/design/safety.md#guarantees-and-assumptions). Time is passed in. Memory is bounded at about
//! twice the number of active promises.
//!
//! Duplicates between two generator processes can be found only through the store's lease list.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::time::{Lifetime, LocalTime};
use leasehold_proto::types::Prefix;

/// A client identifier chosen by the caller.
pub type ClientNumber = u32;

/// Two clients held the same address, or overlapping prefixes, at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DuplicateAssignment {
    /// The lease in the later Reply.
    pub prefix: Prefix,
    /// The client that received it.
    pub client: ClientNumber,
    /// The earlier lease, which equals or overlaps `prefix`.
    pub held: Prefix,
    /// The client of the earlier lease.
    pub owner: ClientNumber,
    /// When the earlier lease expires.
    pub held_until: LocalTime,
}

#[derive(Clone, Copy, Debug)]
struct Assignment {
    client: ClientNumber,
    until: LocalTime,
}

/// Expired promises are swept when the table has doubled since the last sweep and has at least this many entries.
const SWEEP_MIN: usize = 4096;

/// All active promises, plus expired ones that have not been swept.
#[derive(Debug, Default)]
pub struct Oracle {
    held: BTreeMap<Prefix, Assignment>,
    /// All prefix lengths that were promised so far.
    lengths: BTreeSet<u8>,
    sweep_at: usize,
}

impl Oracle {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Records a lease from a Reply received at `now`; a zero lifetime revokes it. Returns the conflict if another
    /// client holds an equal or overlapping lease. The new promise is recorded either way.
    pub fn record_promise(
        &mut self,
        now: LocalTime,
        client: ClientNumber,
        prefix: Prefix,
        valid: Lifetime,
    ) -> Option<DuplicateAssignment> {
        if valid == Lifetime::ZERO {
            self.record_release(client, prefix);
            return None;
        }

        let until = valid
            .finite_secs()
            .map_or(LocalTime::NEVER, |_| now + valid.as_duration());
        let replaced = self.held.insert(prefix, Assignment { client, until });
        let conflict = self.conflict(now, client, prefix, replaced);

        self.lengths.insert(prefix.len_bits());
        self.sweep(now);
        conflict
    }

    /// Records that a client has stopped using a lease, because it is about to release it or the server revoked it.
    pub fn record_release(&mut self, client: ClientNumber, prefix: Prefix) {
        if self
            .held
            .get(&prefix)
            .is_some_and(|assignment| assignment.client == client)
        {
            self.held.remove(&prefix);
        }
    }

    /// The number of unexpired promises.
    #[cfg(test)]
    pub(crate) fn active_count(&self, now: LocalTime) -> usize {
        self.held
            .values()
            .filter(|assignment| assignment.until > now)
            .count()
    }

    fn conflict(
        &self,
        now: LocalTime,
        client: ClientNumber,
        prefix: Prefix,
        replaced: Option<Assignment>,
    ) -> Option<DuplicateAssignment> {
        let containing = self
            .lengths
            .iter()
            .take_while(|len| **len < prefix.len_bits())
            .filter_map(|len| {
                let key = Prefix::containing(prefix.bits(), u32::from(*len)).ok()?;
                self.held.get_key_value(&key)
            });

        // Only longer prefixes can lie inside this one, so skip the search if none were ever
        // promised.
        let is_leaf = self
            .lengths
            .last()
            .is_none_or(|longest| *longest <= prefix.len_bits());
        let inside = if is_leaf {
            None
        } else {
            Some(
                self.held
                    .range(prefix..=Prefix::address(prefix.last_bits())),
            )
        };

        // Keys sort by first address, so the range also includes shorter prefixes that start there. All of them
        // overlap.
        containing
            .chain(replaced.as_ref().map(|assignment| (&prefix, assignment)))
            .chain(inside.into_iter().flatten())
            .find(|(held, assignment)| {
                assignment.client != client && assignment.until > now && held.overlaps(prefix)
            })
            .map(|(held, assignment)| DuplicateAssignment {
                prefix,
                client,
                held: *held,
                owner: assignment.client,
                held_until: assignment.until,
            })
    }

    fn sweep(&mut self, now: LocalTime) {
        if self.held.len() >= self.sweep_at.max(SWEEP_MIN) {
            self.held.retain(|_, assignment| assignment.until > now);
            self.sweep_at = self.held.len() * 2;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(secs: u64) -> LocalTime {
        LocalTime::from_millis(secs * 1000)
    }

    fn lease(text: &str) -> Prefix {
        text.parse().unwrap()
    }

    fn hour() -> Lifetime {
        Lifetime::from_wire(3600)
    }

    #[test]
    fn an_address_promised_to_two_clients_is_found() {
        let mut oracle = Oracle::new();
        let address = lease("2001:db8::1");
        assert_eq!(oracle.record_promise(at(0), 1, address, hour()), None);
        assert_eq!(
            oracle.record_promise(at(5), 1, address, hour()),
            None,
            "the same client renews"
        );
        let found = oracle.record_promise(at(3604), 2, address, hour()).unwrap();
        assert_eq!(
            (found.owner, found.client, found.held_until),
            (1, 2, at(3605))
        );
        assert_eq!(
            oracle.record_promise(at(3606), 3, lease("2001:db8::2"), hour()),
            None
        );
    }

    #[test]
    fn a_promise_ends_with_its_lifetime_or_its_release() {
        let mut oracle = Oracle::new();
        let address = lease("2001:db8::1");
        oracle.record_promise(at(0), 1, address, hour());
        assert_eq!(oracle.record_promise(at(3600), 2, address, hour()), None);
        oracle.record_release(1, address);
        assert!(
            oracle
                .record_promise(at(3700), 3, address, hour())
                .is_some(),
            "a release by another client has no effect"
        );
        oracle.record_release(3, address);
        assert_eq!(
            oracle.record_promise(at(3800), 4, address, Lifetime::INFINITE),
            None
        );
        assert!(
            oracle
                .record_promise(at(u32::MAX.into()), 5, address, hour())
                .is_some(),
            "an infinite lease never expires"
        );
        assert_eq!(
            oracle.record_promise(at(u32::MAX.into()), 5, address, Lifetime::ZERO),
            None
        );
        assert_eq!(oracle.active_count(at(u32::MAX.into())), 0);
    }

    #[test]
    fn overlapping_prefixes_are_found_whichever_came_first() {
        let mut oracle = Oracle::new();
        oracle.record_promise(at(0), 1, lease("2001:db8:f00::/48"), hour());
        let inner = oracle
            .record_promise(at(1), 2, lease("2001:db8:f00:100::/56"), hour())
            .unwrap();
        assert_eq!(inner.held, lease("2001:db8:f00::/48"));
        assert!(
            oracle
                .record_promise(at(1), 3, lease("2001:db8:f00:ffff::1"), hour())
                .is_some()
        );
        assert!(
            oracle
                .record_promise(at(2), 4, lease("2001:db8::/32"), hour())
                .is_some(),
            "contains all the others"
        );
        let mut oracle = Oracle::new();
        oracle.record_promise(at(0), 1, lease("2001:db8:f00::/56"), hour());
        assert!(
            oracle
                .record_promise(at(1), 2, lease("2001:db8:f00::/48"), hour())
                .is_some(),
            "same first address"
        );
        assert_eq!(
            oracle.record_promise(at(1), 1, lease("2001:db8:e00::/48"), hour()),
            None
        );
    }

    #[test]
    fn memory_is_bounded_by_active_promises() {
        let mut oracle = Oracle::new();
        for i in 0..100_000u32 {
            let address = Prefix::address(u128::from(i));
            assert_eq!(
                oracle.record_promise(at(i.into()), i, address, Lifetime::from_wire(10)),
                None
            );
            assert!(oracle.held.len() <= SWEEP_MIN, "{}", oracle.held.len());
        }
    }
}
