//! Makes holdings of changes: from a lease, its renewals and its end, one span of time.
//!
//! Limitation: no end is recorded for a fixed lease that expired between a backup and its restore, or for a fixed
//! lease or registration that began after the backup. These appear held for their whole lifetime.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::v1::{Change, ChangeKind, Holder, Holding, TimeSpan};
use leasehold_proto::words::Duid;

/// The most holdings in one answer.
const HOLDINGS_MAX: usize = 10_000;
/// How many open holdings of one address are looked at when another begins. A host has one for each of its IAIDs.
const SHARING_MAX: usize = 16;

/// The address or the client that a question is about.
#[derive(Debug, Clone)]
pub enum Question {
    /// Those of an address, and of the prefixes in which it lies.
    Address(u128),
    /// Those of a client.
    Client(Duid),
}

/// Address, length, DUID, kind and IAID.
type Key = (Vec<u8>, u32, Vec<u8>, i32, u32);

fn key(holder: &Holder) -> Key {
    let prefix = holder.prefix.clone().unwrap_or_default();
    (prefix.address, prefix.length_bits, holder.duid.clone(), holder.kind, holder.iaid)
}

/// The least key of the same address.
fn first_of(key: &Key) -> Key {
    (key.0.clone(), key.1, Vec::new(), i32::MIN, 0)
}

/// What names a client's line. Relays that share a link take turns, and that is no move.
fn line(holder: &Holder) -> Option<[&[u8]; 3]> {
    let path = holder.path.as_ref()?;
    Some([&path.interface_id, &path.remote_id, &path.subscriber_id])
}

/// The holdings that touch a span of time.
pub(super) struct Holdings {
    during: TimeSpan,
    open: BTreeMap<Key, Holding>,
    ended: Vec<Holding>,
    /// The holders of which an end is on record.
    seen_to_end: BTreeSet<Key>,
    more: bool,
}

impl Holdings {
    pub(super) fn new(during: TimeSpan) -> Self {
        Self { during, open: BTreeMap::new(), ended: Vec::new(), seen_to_end: BTreeSet::new(), more: false }
    }

    /// Takes the next change. Those of one address must come in their order.
    pub(super) fn take(&mut self, change: Change) {
        let kind = change.kind();
        let Some(holder) = change.holder else { return };
        let key = key(&holder);
        // Fixed leases and registrations do not show whether they come from a backup.
        let may_be_of_backup = change.is_inherited || holder.pool.is_empty();
        let is_stale = change.frontend.is_empty()
            && (kind == ChangeKind::Renewed && may_be_of_backup
                || kind == ChangeKind::Expired && change.is_inherited);
        let begins = matches!(kind, ChangeKind::Leased | ChangeKind::Registered);
        let mut new = Holding {
            holder: None,
            from_unix_ms: change.since_unix_ms,
            until_unix_ms: change.until_unix_ms,
            end: String::new(),
        };
        if begins {
            self.end_earlier(&key, new.from_unix_ms);
        }
        let mut holding = match self.open.remove(&key) {
            // The history may know of a renewal or a move that the backup lacks.
            Some(old) if is_stale => {
                Holding { until_unix_ms: new.until_unix_ms.max(old.until_unix_ms), ..old }
            }
            Some(old) if old.holder.as_ref().and_then(line) != line(&holder) => {
                new.from_unix_ms = change.at_unix_ms.min(new.until_unix_ms);
                self.end(Holding { until_unix_ms: new.from_unix_ms, ..old }, "moved");
                Holding { holder: Some(holder), ..new }
            }
            Some(old) => Holding { until_unix_ms: new.until_unix_ms, ..old },
            // A backup has brought back a lease that ended after it was made. It counts only if its client shows up.
            None if !begins && may_be_of_backup && self.has_ended(&key, change.is_inherited) => {
                if change.frontend.is_empty() || kind != ChangeKind::Renewed {
                    return;
                }
                Holding { holder: Some(holder), from_unix_ms: change.at_unix_ms, ..new }
            }
            None => Holding { holder: Some(holder), ..new },
        };
        if !begins && kind != ChangeKind::Renewed {
            self.note_end(key.clone());
        }
        holding.until_unix_ms = holding.until_unix_ms.max(holding.from_unix_ms);
        match kind {
            ChangeKind::Released => self.end(holding, "released"),
            ChangeKind::Expired => self.end(holding, "expired"),
            ChangeKind::Declined => self.end(holding, "declined"),
            ChangeKind::Ended => self.end(holding, "ended"),
            _ => drop(self.open.insert(key, holding)),
        }
    }

    /// Ends the holdings of an address that were over when a new one began. Their ends are not on record: a fixed lease
    /// ran out, or they lie in a missing span.
    fn end_earlier(&mut self, new: &Key, from_unix_ms: u64) {
        let of_address =
            self.open.range(first_of(new)..).take_while(|(key, _)| first_of(key) == first_of(new));
        let over = of_address.take(SHARING_MAX).filter(|(_, old)| old.until_unix_ms < from_unix_ms);
        for (key, old) in over.map(|(key, old)| (key.clone(), old.clone())).collect::<Vec<_>>() {
            self.open.remove(&key);
            self.note_end(key);
            self.end(old, "expired");
        }
    }

    fn note_end(&mut self, key: Key) {
        // Clients may make up ever new identifiers.
        if self.seen_to_end.len() == HOLDINGS_MAX {
            self.seen_to_end.pop_first();
        }
        self.seen_to_end.insert(key);
    }

    /// Whether an end is on record for this holder, or with `of_anybody` for any holder of its address.
    fn has_ended(&self, key: &Key, of_anybody: bool) -> bool {
        let first = self.seen_to_end.range(first_of(key)..).next();
        self.seen_to_end.contains(key)
            || of_anybody && first.is_some_and(|ended| first_of(ended) == first_of(key))
    }

    /// The holdings, oldest first, and whether later ones are left out.
    pub(super) fn finish(mut self, now_unix_ms: u64) -> (Vec<Holding>, bool) {
        for holding in std::mem::take(&mut self.open).into_values() {
            let end = if holding.until_unix_ms > now_unix_ms { "held" } else { "expired" };
            self.end(holding, end);
        }
        self.keep_oldest();
        (self.ended, self.more)
    }

    fn end(&mut self, holding: Holding, end: &str) {
        if holding.from_unix_ms <= self.during.until_unix_ms
            && self.during.from_unix_ms <= holding.until_unix_ms
        {
            self.ended.push(Holding { end: end.to_owned(), ..holding });
        }
        if self.ended.len() >= 2 * HOLDINGS_MAX {
            self.keep_oldest();
        }
    }

    fn keep_oldest(&mut self) {
        self.ended.sort_by_key(|holding| holding.from_unix_ms);
        self.more |= self.ended.len() > HOLDINGS_MAX;
        self.ended.truncate(HOLDINGS_MAX);
    }
}
