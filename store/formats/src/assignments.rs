//! Folds changes into assignments: a lease, its renewals and its end become one interval.
//!
//! Limitation: no end is recorded for a fixed lease that expired between a backup and its restore, or for a fixed
//! lease or registration that began after the backup. These appear held for their whole lifetime.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::types::Duid;
use leasehold_proto::v1::{Change, ChangeKind, Holder, Holding, TimeSpan};

/// Maximum assignments per response.
pub const ASSIGNMENTS_MAX: usize = 10_000;
/// Maximum open assignments of an address checked when another starts. A host has one per IAID.
const OPEN_SCAN_MAX: usize = 16;

/// The subject of a history query.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum HistoryQuery {
    /// Assignments of an address, or of prefixes that contain it.
    Address(u128),
    /// Assignments to a client.
    Client(Duid),
}

/// Address, length, DUID, kind and IAID.
type Key = (Vec<u8>, u32, Vec<u8>, i32, u32);

fn key(holder: &Holder) -> Key {
    let prefix = holder.prefix.clone().unwrap_or_default();
    (
        prefix.address,
        prefix.length_bits,
        holder.duid.clone(),
        holder.kind,
        holder.iaid,
    )
}

/// The smallest key with the same address.
fn first_key(key: &Key) -> Key {
    (key.0.clone(), key.1, Vec::new(), i32::MIN, 0)
}

/// The identifiers of a client's access line. Excludes the relay, because alternating between a link's relays is not
/// a move.
fn line_ids(holder: &Holder) -> Option<[&[u8]; 3]> {
    let path = holder.path.as_ref()?;
    Some([&path.interface_id, &path.remote_id, &path.subscriber_id])
}

/// Collects the assignments that overlap an interval.
pub struct Assignments {
    during: TimeSpan,
    open: BTreeMap<Key, Holding>,
    ended: Vec<Holding>,
    /// Keys for which an end has been recorded.
    ended_keys: BTreeSet<Key>,
    truncated: bool,
}

impl Assignments {
    pub fn new(during: TimeSpan) -> Self {
        Self {
            during,
            open: BTreeMap::new(),
            ended: Vec::new(),
            ended_keys: BTreeSet::new(),
            truncated: false,
        }
    }

    /// Adds a change. Changes to one address must be added in order.
    pub fn push(&mut self, change: Change) {
        let kind = change.kind();
        let Some(holder) = change.holder else { return };
        let key = key(&holder);
        // Fixed leases and registrations do not show whether they come from a backup.
        let maybe_restored = change.is_inherited || holder.pool.is_empty();
        let is_stale = change.frontend.is_empty()
            && (kind == ChangeKind::Renewed && maybe_restored
                || kind == ChangeKind::Expired && change.is_inherited);
        let starts = matches!(kind, ChangeKind::Leased | ChangeKind::Registered);
        let mut new = Holding {
            holder: None,
            from_unix_ms: change.since_unix_ms,
            until_unix_ms: change.until_unix_ms,
            end: String::new(),
        };
        if starts {
            self.end_earlier(&key, new.from_unix_ms);
        }
        let mut assignment = match self.open.remove(&key) {
            // The history may have a renewal or move that is missing from the backup.
            Some(old) if is_stale => Holding {
                until_unix_ms: new.until_unix_ms.max(old.until_unix_ms),
                ..old
            },
            Some(old) if old.holder.as_ref().and_then(line_ids) != line_ids(&holder) => {
                new.from_unix_ms = change.at_unix_ms.min(new.until_unix_ms);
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
                    from_unix_ms: change.at_unix_ms,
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
    fn end_earlier(&mut self, new: &Key, from_unix_ms: u64) {
        let same_address = self
            .open
            .range(first_key(new)..)
            .take_while(|(key, _)| first_key(key) == first_key(new));
        let expired = same_address
            .take(OPEN_SCAN_MAX)
            .filter(|(_, old)| old.until_unix_ms < from_unix_ms);
        for (key, old) in expired
            .map(|(key, old)| (key.clone(), old.clone()))
            .collect::<Vec<_>>()
        {
            self.open.remove(&key);
            self.record_end(key);
            self.end(old, "expired");
        }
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
