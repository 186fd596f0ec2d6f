//! Recognises retransmissions. Elapsed Time alone is not enough, because some clients always send 0.

use super::recent::RecentMap;
use crate::codec::{ClientMessage, MessageKind};
use leasehold_model::network::Relationship;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::LocalTime;
use std::time::Duration;

/// A copy that arrives within this time merely took another path. The first retransmission comes after at least
/// 0.9 s (RFC 9915 §15).
const DUPLICATE_WINDOW: Duration = Duration::from_millis(250);

/// How long a client has been trying to get an answer to one message.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Attempt {
    /// According to the client.
    pub(crate) elapsed_ms: u32,
    /// The time between the first copy that went unanswered here and the latest copy.
    pub(crate) observed: Duration,
}

impl Attempt {
    pub(crate) fn is_retransmission(self, relationship: &Relationship) -> bool {
        self.was_seen_before() || self.is_late(relationship)
    }

    pub(crate) fn was_seen_before(self) -> bool {
        self.observed >= DUPLICATE_WINDOW
    }

    pub(super) fn is_late(self, relationship: &Relationship) -> bool {
        self.elapsed_ms > relationship.takeover_after_ms
    }

    pub(super) fn waited(self) -> Duration {
        self.observed
            .max(Duration::from_millis(self.elapsed_ms.into()))
    }
}

/// Recent messages that were not answered immediately.
#[derive(Debug, Default)]
pub(crate) struct Unanswered {
    /// The first and latest arrival, by [`message_key`].
    arrivals: RecentMap<(LocalTime, LocalTime)>,
    /// The latest Release, by client.
    releases: RecentMap<LocalTime>,
    /// The key of the latest message about leases, for clients that have sent a Release or an unanswered Request.
    latest: RecentMap<u64>,
}

impl Unanswered {
    /// `arrived` is `None` for a message that is resumed after a hold.
    pub(crate) fn attempt(
        &mut self,
        key: u64,
        message: &ClientMessage<'_>,
        arrived: Option<LocalTime>,
    ) -> Attempt {
        let observed = self
            .arrivals
            .get_mut(key)
            .map_or(Duration::ZERO, |(first, latest)| {
                *latest = arrived.unwrap_or(*latest);
                latest.saturating_since(*first)
            });

        Attempt {
            elapsed_ms: message.elapsed_ms(),
            observed,
        }
    }

    /// Forgets a message that either partner has answered, so that a stray copy gets no second answer.
    pub(crate) fn forget(&mut self, key: u64) {
        self.arrivals.remove(key);
    }

    pub(crate) fn record(&mut self, client: u64, message: &ClientMessage<'_>, now: LocalTime) {
        let key = message_key(client, message);
        if message.kind == MessageKind::Request {
            self.latest.insert(client, key);
        }
        if self.arrivals.get(key).is_none() {
            self.arrivals.insert(key, (now, now));
        }
    }

    /// Call this for every message that arrives.
    pub(crate) fn record_order(
        &mut self,
        client: u64,
        message: &ClientMessage<'_>,
        now: LocalTime,
    ) {
        match message.kind {
            MessageKind::Release => {
                self.releases.insert(client, now);
                self.latest.insert(client, message_key(client, message));
            }
            MessageKind::Solicit
            | MessageKind::Request
            | MessageKind::Renew
            | MessageKind::Rebind => {
                if let Some(latest) = self.latest.get_mut(client) {
                    *latest = message_key(client, message);
                }
            }
            _ => {}
        }
    }

    /// Whether answering a held message would undo a later one of its client. A late Release would free a lease that the
    /// client has requested again, and a Request that was deferred to the partner would restore an old relay.
    pub(crate) fn is_obsolete(
        &self,
        client: u64,
        message: &ClientMessage<'_>,
        is_deferred: bool,
    ) -> bool {
        let key = message_key(client, message);
        let latest = self.latest.get(client);
        match message.kind {
            MessageKind::Release => {
                return latest != Some(&key) && drops_obsolete_releases();
            }
            MessageKind::Decline => return false,
            MessageKind::Request if is_deferred && latest.is_some_and(|latest| *latest != key) => {
                return true;
            }
            _ => {}
        }

        // The client has sent a Release since the latest copy of this message.
        match (self.releases.get(client), self.arrivals.get(key)) {
            (Some(released), Some((_, latest))) => released > latest,
            _ => false,
        }
    }
}

/// Whether a held Release is dropped once it may end a newer lease. Always true, unless a simulation disables the
/// safeguard.
pub(super) fn drops_obsolete_releases() -> bool {
    !is_off(Mechanism::ObsoleteRelease)
}

/// Identifies a message by client, type and transaction ID. `client` is a keyed hash, so an attacker cannot make
/// different clients' messages collide.
pub(crate) fn message_key(client: u64, message: &ClientMessage<'_>) -> u64 {
    let [x0, x1, x2] = message.transaction_id.0;
    client ^ u64::from(u32::from_be_bytes([message.kind.to_wire(), x0, x1, x2]))
}
