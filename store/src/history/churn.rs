//! Limits what one port adds to the history, so that it cannot fill the disk for all subscribers.
//!
//! Only short leases count, because one port may stand for a whole VLAN whose clients all start together. Once a port
//! or a client has had too many in an hour, the start of each further lease is withheld. If the lease soon ends, both
//! changes are omitted. Otherwise its start is recorded late. A recorded start therefore always gets its end.
//!
//! Nothing here is saved. A restarted node records more than the others, and the end or renewal of a lease whose start
//! it forgot still says when that was.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use leasehold_proto::v1::{Change, ChangeKind, Holder, LimitedPort, TimeSpan};
use leasehold_store_formats::history::ClientView;
use prost::Message;

use super::disk::ChangeId;
use super::spans::{self, span};

const HOUR_MS: u64 = 3_600_000;
/// A lease is short if its client ends it within this time.
const SHORT_MS: u64 = 600_000;
/// Short leases per hour. The first limit keeps one faulty device from using up the second.
const PER_CLIENT_MAX: u32 = 30;
const PER_PORT_MAX: u32 = 500;
const COUNTERS_MAX: usize = 1 << 16;
/// How many starts and renewals of one address on one port are recorded within `SHORT_MS`.
const REPEATS_MAX: u8 = 8;
const REPEAT_SLOTS: u16 = 1 << 14;
/// The list of limited ports is rewritten with every save, so it must stay small.
const LISTED_MAX: usize = 50;
const NAME_LEN_MAX: usize = 200;

/// What the limits did to one entry, besides omitting changes.
#[derive(Default)]
pub(super) struct Effects {
    /// Starts from earlier entries that must now be recorded.
    pub(super) late: Vec<Change>,
    pub(super) limited: Vec<LimitedPort>,
}

/// The recent starts and renewals of an address. Another address may take over the slot.
#[derive(Clone, Copy, Default)]
struct Repeats {
    key: u64,
    count: u8,
    port: u64,
}

#[derive(Default)]
pub(super) struct Limiter {
    hour: u64,
    /// This hour's short leases, by the hash of a port or of a client on it.
    counters: BTreeMap<u64, u32>,
    is_any_limit_reached: bool,
    /// Encoded, so that each takes less memory than its active lease.
    withheld: BTreeMap<ChangeId, Vec<u8>>,
    withheld_by_address: BTreeMap<u64, ChangeId>,
    repeats: Vec<Repeats>,
    effects: Effects,
}

impl Limiter {
    /// Whether a change is recorded now.
    pub(super) fn admit(&mut self, change: &Change) -> bool {
        let Some(holder) = &change.holder else {
            return true;
        };
        if change.at_unix_ms / HOUR_MS != self.hour {
            self.hour = change.at_unix_ms / HOUR_MS;
            self.counters.clear();
            self.is_any_limit_reached = false;
        }

        let address = address_key(holder);
        if self.is_repeat(change, holder, address) {
            self.note_omitted(change, holder);
            return false;
        }
        if self.absorb(change, holder, address) {
            return false;
        }

        if is_start(change) && self.is_limited(holder) {
            self.withhold(address, change);
            return false;
        }
        if is_short_end(change) {
            self.count(holder);
        }
        true
    }

    /// Ends an entry, and releases the starts of the leases that have lasted.
    pub(super) fn finish_entry(&mut self, now_unix_ms: u64) -> Effects {
        while let Some(first) = self.withheld.first_entry()
            && first.key().at_unix_ms.abs_diff(now_unix_ms) >= SHORT_MS
        {
            let start = decode(&first.remove());
            if let Some(holder) = &start.holder {
                self.withheld_by_address.remove(&address_key(holder));
            }
            self.effects.late.push(start);
        }
        std::mem::take(&mut self.effects)
    }

    /// Whether the change only repeats that the address is in use on the same port.
    fn is_repeat(&mut self, change: &Change, holder: &Holder, address: u64) -> bool {
        self.repeats.resize(REPEAT_SLOTS.into(), Repeats::default());
        let index = usize::try_from(address % u64::from(REPEAT_SLOTS)).unwrap_or(0);
        let slot = &mut self.repeats[index];

        let key = address ^ (change.at_unix_ms / SHORT_MS);
        if slot.key != key || !is_ongoing(change) {
            *slot = Repeats {
                key,
                ..Repeats::default()
            };
        }

        slot.count = slot.count.saturating_add(1);
        if slot.count < REPEATS_MAX {
            return false;
        }
        let port = port_key(holder);
        std::mem::replace(&mut slot.port, port) == port
    }

    /// Combines a change with the withheld start of its address. If that is impossible, the start is recorded.
    fn absorb(&mut self, change: &Change, holder: &Holder, address: u64) -> bool {
        let id = self.withheld_by_address.remove(&address);
        let Some(bytes) = id.and_then(|id| self.withheld.remove(&id)) else {
            return false;
        };

        let mut start = decode(&bytes);
        let is_same_port = start.holder.as_ref().map(port_key) == Some(port_key(holder));
        if !is_same_port || !(is_ongoing(change) || is_short_end(change)) {
            self.effects.late.push(start);
            return false;
        }

        if is_ongoing(change) {
            start.until_unix_ms = change.until_unix_ms;
            self.withhold(address, &start);
        }
        self.note_omitted(change, holder);
        true
    }

    fn withhold(&mut self, address: u64, start: &Change) {
        let id = ChangeId::of(start);
        self.withheld.insert(id, start.encode_to_vec());
        self.withheld_by_address.insert(address, id);
    }

    fn count(&mut self, holder: &Holder) {
        for (key, limit) in limits(holder) {
            if self.counters.len() < COUNTERS_MAX || self.counters.contains_key(&key) {
                let count = self.counters.entry(key).or_default();
                *count = count.saturating_add(1);
                self.is_any_limit_reached |= *count >= limit;
            }
        }
    }

    fn has_reached(&self, (key, limit): (u64, u32)) -> bool {
        self.counters.get(&key).is_some_and(|count| *count >= limit)
    }

    fn is_limited(&self, holder: &Holder) -> bool {
        self.is_any_limit_reached
            && limits(holder)
                .into_iter()
                .any(|limit| self.has_reached(limit))
    }

    /// Lists the port, unless the change is a renewal, without which no assignment is missing.
    fn note_omitted(&mut self, change: &Change, holder: &Holder) {
        if change.kind() == ChangeKind::Renewed {
            return;
        }

        let [_, client] = limits(holder);
        let limited = LimitedPort {
            port: port_name(holder, self.has_reached(client)),
            during: Some(span(
                change.since_unix_ms.min(change.at_unix_ms),
                change.at_unix_ms,
            )),
        };
        list(&mut self.effects.limited, limited);
    }
}

/// Adds a period to the list, or extends the port's latest. Returns whether the list has gained an entry.
pub(super) fn list(all: &mut Vec<LimitedPort>, new: LimitedPort) -> bool {
    let during = new.during.unwrap_or_default();
    let near = span(
        during.from_unix_ms.saturating_sub(HOUR_MS),
        during.until_unix_ms.saturating_add(HOUR_MS),
    );
    let known = all
        .iter_mut()
        .find(|old| old.port == new.port && overlaps(old, near));
    if let Some(known) = known {
        known.during = Some(spans::extend(known.during, during));
        return false;
    }

    all.push(new);
    if all.len() > LISTED_MAX {
        let oldest = all.remove(0).during.unwrap_or_default();
        all[0].port = "several ports".to_owned();
        all[0].during = Some(spans::extend(all[0].during, oldest));
    }
    true
}

pub(super) fn overlaps(limited: &LimitedPort, period: TimeSpan) -> bool {
    limited
        .during
        .is_some_and(|during| spans::overlap(during, period))
}

fn is_start(change: &Change) -> bool {
    matches!(change.kind(), ChangeKind::Leased | ChangeKind::Registered)
}

fn is_ongoing(change: &Change) -> bool {
    is_start(change) || change.kind() == ChangeKind::Renewed
}

/// Operators and short lifetimes cause no churn, except that a client chooses the lifetime of its registration.
fn is_short_end(change: &Change) -> bool {
    let is_registration = change
        .holder
        .as_ref()
        .is_some_and(|holder| holder.kind == 0);
    let is_by_client =
        !change.frontend.is_empty() || is_registration && change.kind() == ChangeKind::Expired;
    !is_ongoing(change)
        && is_by_client
        && change.until_unix_ms.saturating_sub(change.since_unix_ms) < SHORT_MS
}

fn decode(bytes: &[u8]) -> Change {
    Change::decode(bytes).expect("`withhold` wrote these bytes")
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn address_key(holder: &Holder) -> u64 {
    let prefix = holder.prefix.as_ref();
    hash(prefix.map(|prefix| (&prefix.address, prefix.length_bits)))
}

/// Without port identifiers, all clients of a link or relay share one port.
fn port_key(holder: &Holder) -> u64 {
    let path = holder.path.as_ref();
    let ids = path.map(|path| {
        [
            &path.relay,
            &path.interface_id,
            &path.remote_id,
            &path.subscriber_id,
        ]
    });
    hash((&holder.link, ids))
}

/// The counter and limit of the port, and of the client on it.
fn limits(holder: &Holder) -> [(u64, u32); 2] {
    let port = port_key(holder);
    [
        (port, PER_PORT_MAX),
        (hash((port, &holder.duid)), PER_CLIENT_MAX),
    ]
}

fn port_name(holder: &Holder, with_client: bool) -> String {
    let view = ClientView::from(holder);
    let parts = [
        ("link", Some(view.link)),
        ("relay", view.relay),
        ("interface", view.interface_id),
        ("remote", view.remote_id),
        ("subscriber", view.subscriber_id),
        ("client", with_client.then_some(view.duid)),
    ];
    let parts: Vec<_> = parts
        .into_iter()
        .filter_map(|(what, name)| Some(format!("{what} {}", name?)))
        .collect();
    parts.join(", ").chars().take(NAME_LEN_MAX).collect()
}
