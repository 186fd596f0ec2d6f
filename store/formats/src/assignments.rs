//! Folds changes into assignments: a lease, its renewals and its end become one interval.
//!
//! Limitation: no end is recorded for a fixed lease that expired between a backup and its restore, or for a fixed
//! lease or registration that began after the backup. These appear held for their whole lifetime.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::types::{Duid, Prefix};
use leasehold_proto::v1::{Change, ChangeKind, Holder, Holding, TimeSpan};
use leasehold_store_core::machine::RENEWAL_STEP_MS;

use crate::history_record;

/// Maximum assignments per response.
pub const ASSIGNMENTS_MAX: usize = 10_000;
/// Maximum open assignments of an address checked when another starts. A host has one per IAID.
const OPEN_SCAN_MAX: usize = 16;

/// The subject of a history query.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum HistoryQuery {
    /// Assignments of an address, or of prefixes that contain it.
    Address(u128),
    /// Assignments inside a prefix, or of prefixes that contain it. This reads the whole history.
    Overlapping(Prefix),
    /// Assignments to a client.
    Client(Duid),
}

/// Identifies an assignment. The address comes first, so that the keys of one address are adjacent.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    address: Vec<u8>,
    length_bits: u32,
    duid: Vec<u8>,
    kind: i32,
    iaid: u32,
}

fn key(holder: &Holder) -> Key {
    let prefix = holder.prefix.clone().unwrap_or_default();
    Key {
        address: prefix.address,
        length_bits: prefix.length_bits,
        duid: holder.duid.clone(),
        kind: holder.kind,
        iaid: holder.iaid,
    }
}

/// The smallest key with the same address.
fn first_key(key: &Key) -> Key {
    Key {
        address: key.address.clone(),
        length_bits: key.length_bits,
        duid: Vec::new(),
        kind: i32::MIN,
        iaid: 0,
    }
}

/// The identifiers of a client's access line, and the /64 of its link-address. Excludes the relay, because alternating
/// between the relays of one segment is not a move.
fn line_ids(holder: &Holder) -> Option<[&[u8]; 4]> {
    let path = holder.path.as_ref()?;
    let segment = path.link_address.get(..8).unwrap_or_default();
    Some([
        segment,
        &path.interface_id,
        &path.remote_id,
        &path.subscriber_id,
    ])
}

/// Whether both are on the same access line. Port names repeat across relays, so the relay must match too.
fn is_on_line_of(holding: &Holding, other: &Holder) -> bool {
    let Some(own) = &holding.holder else {
        return false;
    };

    let paths = own.path.as_ref().zip(other.path.as_ref());
    let has_line = line_ids(own).is_some_and(|[_, ids @ ..]| ids.iter().any(|id| !id.is_empty()));
    has_line
        && line_ids(own) == line_ids(other)
        && paths.is_some_and(|(own, other)| own.relay == other.relay)
}

fn is_from_pool(holding: &Holding) -> bool {
    holding
        .holder
        .as_ref()
        .is_some_and(|holder| !holder.pool.is_empty())
}

/// Collects the assignments that overlap an interval.
pub struct Assignments {
    during: TimeSpan,
    open: BTreeMap<Key, Holding>,
    ended: Vec<Holding>,
    /// Keys for which an end has been recorded.
    ended_keys: BTreeSet<Key>,
    /// Keys whose pool lease has become a fixed lease.
    reserved_keys: BTreeSet<Key>,
    truncated: bool,
}

impl Assignments {
    pub fn new(during: TimeSpan) -> Self {
        Self {
            during,
            open: BTreeMap::new(),
            ended: Vec::new(),
            ended_keys: BTreeSet::new(),
            reserved_keys: BTreeSet::new(),
            truncated: false,
        }
    }

    /// Adds a change. Changes to one address must be added in order.
    pub fn push(&mut self, change: Change) {
        let kind = change.kind();
        let made_unix_ms = history_record::made_unix_ms(&change);
        let Some(holder) = change.holder else { return };
        let key = key(&holder);

        // Fixed leases and registrations do not show whether they come from a backup.
        let maybe_restored = change.is_inherited || holder.pool.is_empty();
        // The store itself, and not a frontend, made this change to what may be a restored lease.
        let is_stale = change.frontend.is_empty()
            && (kind == ChangeKind::Renewed && maybe_restored
                || kind == ChangeKind::Expired && change.is_inherited);
        let starts = matches!(kind, ChangeKind::Leased | ChangeKind::Registered);

        // The pool's record of a lease that has since been reserved runs out, but the client keeps the lease.
        let is_fixed = holder.pool.is_empty() && holder.kind != 0;
        // If the fixed lease ends first, the client can renew the pool's lease again.
        let resumes = kind == ChangeKind::Renewed
            && !change.frontend.is_empty()
            && !self.open.contains_key(&key);
        if is_fixed && self.open.get(&key).is_some_and(is_from_pool) {
            self.reserved_keys.insert(key.clone());
        } else if !is_fixed && (starts || resumes) {
            self.reserved_keys.remove(&key);
        } else if !is_fixed && self.reserved_keys.contains(&key) {
            return;
        }

        if is_fixed && kind == ChangeKind::Ended {
            // The lease ends for every DUID and IAID that has had it, but the end is recorded only for the last.
            self.end_others(&key, made_unix_ms, |_| true);
        } else if is_fixed && starts {
            // A fixed lease replaces the pool's lease of the address, whose router may have moved to this line. Another
            // router on the same line keeps its lease, which may outlast this one.
            self.end_others(&key, made_unix_ms, |old| {
                is_from_pool(old) && !is_on_line_of(old, &holder)
            });
        }

        let mut new = Holding {
            holder: None,
            from_unix_ms: change.since_unix_ms,
            until_unix_ms: change.until_unix_ms,
            end: String::new(),
        };
        if starts {
            self.end_earlier(&key, new.from_unix_ms, is_fixed);
        }

        let mut assignment = match self.open.remove(&key) {
            // The history may have a renewal or move that is missing from the backup.
            Some(old) if is_stale => Holding {
                until_unix_ms: new.until_unix_ms.max(old.until_unix_ms),
                ..old
            },
            // The client has moved to another line, which ends one assignment and starts the next.
            Some(old) if old.holder.as_ref().and_then(line_ids) != line_ids(&holder) => {
                new.from_unix_ms = made_unix_ms.max(old.from_unix_ms).min(new.until_unix_ms);
                self.end(
                    Holding {
                        until_unix_ms: new.from_unix_ms,
                        ..old
                    },
                    "moved",
                );
                Holding {
                    holder: Some(holder),
                    ..new
                }
            }
            Some(old) => Holding {
                until_unix_ms: new.until_unix_ms,
                ..old
            },
            // A restore revived a lease that ended after the backup. It counts only if the client renews it.
            None if !starts && maybe_restored && self.has_ended(&key, change.is_inherited) => {
                if change.frontend.is_empty() || kind != ChangeKind::Renewed {
                    return;
                }
                Holding {
                    holder: Some(holder),
                    from_unix_ms: made_unix_ms,
                    ..new
                }
            }
            None => Holding {
                holder: Some(holder),
                ..new
            },
        };

        if !starts && kind != ChangeKind::Renewed {
            self.record_end(key.clone());
        }
        assignment.until_unix_ms = assignment.until_unix_ms.max(assignment.from_unix_ms);
        match kind {
            ChangeKind::Released => self.end(assignment, "released"),
            ChangeKind::Expired => self.end(assignment, "expired"),
            ChangeKind::Declined => self.end(assignment, "declined"),
            ChangeKind::Ended => self.end(assignment, "ended"),
            _ => drop(self.open.insert(key, assignment)),
        }
    }

    /// Closes an address's assignments that expired before a new one started. No end is recorded if a fixed lease ran
    /// out or the end fell into a gap.
    fn end_earlier(&mut self, new: &Key, from_unix_ms: u64, is_fixed: bool) {
        for (key, old) in self.open_at(new) {
            // Only a fixed lease can start while a pool lease lasts.
            let until = if is_fixed {
                self.latest_end(&key, &old)
            } else {
                old.until_unix_ms
            };
            if until < from_unix_ms {
                self.open.remove(&key);
                self.record_end(key);
                self.end(old, "expired");
            }
        }
    }

    /// Ends the selected assignments of the same address to other bindings.
    fn end_others(&mut self, last: &Key, at_unix_ms: u64, is_selected: impl Fn(&Holding) -> bool) {
        for (key, old) in self.open_at(last) {
            if key != *last && at_unix_ms < self.latest_end(&key, &old) && is_selected(&old) {
                self.open.remove(&key);
                if is_from_pool(&old) {
                    self.reserved_keys.insert(key.clone());
                }
                self.record_end(key);
                self.end(
                    Holding {
                        until_unix_ms: at_unix_ms.max(old.from_unix_ms),
                        ..old
                    },
                    "ended",
                );
            }
        }
    }

    /// The latest time at which an open assignment may have ended.
    ///
    /// Not every renewal of a pool lease is recorded, but its end is. If no end has been seen, the lease may have
    /// outlasted its recorded expiry. That does not apply once it has become a fixed lease, which expires unrecorded.
    fn latest_end(&self, key: &Key, holding: &Holding) -> u64 {
        if is_from_pool(holding) && !self.reserved_keys.contains(key) {
            holding.until_unix_ms.saturating_add(RENEWAL_STEP_MS)
        } else {
            holding.until_unix_ms
        }
    }

    /// The open assignments with the same address.
    fn open_at(&self, key: &Key) -> Vec<(Key, Holding)> {
        let first = first_key(key);
        let same_address = self
            .open
            .range(&first..)
            .take_while(|(key, _)| first_key(key) == first);
        same_address
            .take(OPEN_SCAN_MAX)
            .map(|(key, old)| (key.clone(), old.clone()))
            .collect()
    }

    fn record_end(&mut self, key: Key) {
        // Bounded, because clients can invent any number of identifiers.
        if self.ended_keys.len() == ASSIGNMENTS_MAX {
            self.ended_keys.pop_first();
        }
        self.ended_keys.insert(key);
    }

    /// Whether an end is recorded for this key or, with `any_client`, for its address.
    fn has_ended(&self, key: &Key, any_client: bool) -> bool {
        let first = self.ended_keys.range(first_key(key)..).next();
        self.ended_keys.contains(key)
            || any_client && first.is_some_and(|ended| first_key(ended) == first_key(key))
    }

    /// Returns the assignments, oldest first, and whether the list was truncated.
    pub fn finish(mut self, now_unix_ms: u64) -> (Vec<Holding>, bool) {
        for assignment in std::mem::take(&mut self.open).into_values() {
            let end = if assignment.until_unix_ms > now_unix_ms {
                "held"
            } else {
                "expired"
            };
            self.end(assignment, end);
        }

        self.keep_oldest();
        (self.ended, self.truncated)
    }

    fn end(&mut self, assignment: Holding, end: &str) {
        if assignment.from_unix_ms <= self.during.until_unix_ms
            && self.during.from_unix_ms <= assignment.until_unix_ms
        {
            self.ended.push(Holding {
                end: end.to_owned(),
                ..assignment
            });
        }
        if self.ended.len() >= 2 * ASSIGNMENTS_MAX {
            self.keep_oldest();
        }
    }

    fn keep_oldest(&mut self) {
        self.ended.sort_by_key(|assignment| assignment.from_unix_ms);
        self.truncated |= self.ended.len() > ASSIGNMENTS_MAX;
        self.ended.truncate(ASSIGNMENTS_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A change of one address at time `at`, for an assignment that began at 0.
    fn change(kind: ChangeKind, duid: u8, pool: &str, at: u64, until: u64) -> Change {
        let holder = Holder {
            duid: vec![duid],
            kind: 1,
            pool: pool.into(),
            ..Default::default()
        };
        Change {
            kind: kind.into(),
            holder: Some(holder),
            frontend: "fe-a".into(),
            at_unix_ms: at,
            until_unix_ms: until,
            ..Default::default()
        }
    }

    fn holders_at(time: u64, changes: &[Change]) -> usize {
        let mut assignments = Assignments::new(TimeSpan {
            from_unix_ms: time,
            until_unix_ms: time,
        });
        for change in changes {
            assignments.push(change.clone());
        }
        assignments.finish(1000).0.len()
    }

    #[test]
    fn freeing_a_fixed_lease_ends_it_for_its_earlier_routers_too() {
        let changes = [
            change(ChangeKind::Leased, 1, "", 0, 100),
            change(ChangeKind::Leased, 2, "", 10, 110),
            change(ChangeKind::Ended, 2, "", 20, 20),
        ];
        assert_eq!([15, 25].map(|time| holders_at(time, &changes)), [2, 0]);
    }

    #[test]
    fn a_pool_lease_that_is_renewed_after_its_reservation_counts_again() {
        let changes = [
            change(ChangeKind::Leased, 1, "pool", 0, 100),
            change(ChangeKind::Leased, 1, "", 50, 150),
            change(ChangeKind::Released, 1, "", 60, 60),
            change(ChangeKind::Renewed, 1, "pool", 90, 190),
        ];
        assert_eq!([175, 200].map(|time| holders_at(time, &changes)), [1, 0]);
    }

    #[test]
    fn a_fixed_lease_replaces_the_pool_lease_of_another_router() {
        let changes = [
            change(ChangeKind::Leased, 1, "pool", 0, 100),
            change(ChangeKind::Leased, 2, "", 50, 150),
            change(ChangeKind::Expired, 1, "pool", 100, 100),
        ];
        assert_eq!(holders_at(75, &changes), 1);
    }

    #[test]
    fn a_pool_lease_outlasts_the_fixed_lease_of_another_router_on_its_line() {
        for (relay, expected) in [(1, 1), (2, 0)] {
            let mut changes = [
                change(ChangeKind::Leased, 1, "pool", 0, 100),
                change(ChangeKind::Leased, 2, "", 50, 150),
                change(ChangeKind::Released, 2, "", 60, 60),
            ];
            for (change, relay) in changes.iter_mut().zip([1, relay, relay]) {
                let path = change.holder.as_mut().unwrap().path.get_or_insert_default();
                path.relay = vec![relay];
                path.interface_id = b"port-1".into();
            }
            assert_eq!(holders_at(75, &changes), expected);
        }
    }

    #[test]
    fn a_fixed_lease_also_replaces_a_pool_lease_whose_renewals_were_not_recorded() {
        let changes = [
            change(ChangeKind::Leased, 1, "pool", 0, 10),
            change(ChangeKind::Leased, 2, "", 50, 150),
            change(ChangeKind::Released, 1, "pool", 100, 100),
        ];
        assert_eq!(holders_at(75, &changes), 1);
    }

    #[test]
    fn a_reserved_lease_that_has_run_out_is_not_extended_to_the_next() {
        let changes = [
            change(ChangeKind::Leased, 1, "pool", 0, 10),
            change(ChangeKind::Leased, 1, "", 5, 20),
            change(ChangeKind::Leased, 2, "", 50, 150),
        ];
        // Only the second, whose assignment began at 0 like all others here.
        assert_eq!(holders_at(30, &changes), 1);
    }

    #[test]
    fn a_lease_that_was_reserved_outlasts_the_record_in_its_pool() {
        let changes = [
            change(ChangeKind::Leased, 1, "pool", 0, 100),
            change(ChangeKind::Leased, 1, "", 50, 150),
            change(ChangeKind::Expired, 1, "pool", 100, 100),
        ];
        assert_eq!(
            [75, 125, 175].map(|time| holders_at(time, &changes)),
            [1, 1, 0]
        );
    }
}
