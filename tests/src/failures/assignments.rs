//! Tracks which client holds each lease, according to the captured Replies.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_load::oracle::{ClientNumber, DuplicateAssignment, Oracle};
use leasehold_proto::time::{Lifetime, LocalTime};
use leasehold_proto::types::Prefix;

#[derive(Debug, Default)]
pub(super) struct Assignments {
    oracle: Oracle,
    /// The last client of each lease, and its expiry time.
    last: BTreeMap<Prefix, (ClientNumber, LocalTime)>,
    /// All leases that each client ever had.
    by_client: BTreeMap<ClientNumber, BTreeSet<Prefix>>,
}

impl Assignments {
    /// Records a promise. Returns the conflict if another client holds the lease.
    pub(super) fn promise(
        &mut self,
        now: LocalTime,
        client: ClientNumber,
        lease: Prefix,
        valid: Lifetime,
    ) -> Option<DuplicateAssignment> {
        let until = valid
            .finite_secs()
            .map_or(LocalTime::NEVER, |_| now + valid.as_duration());
        self.last.insert(lease, (client, until));
        self.by_client.entry(client).or_default().insert(lease);
        self.oracle.record_promise(now, client, lease, valid)
    }

    /// A client stops using a lease. Does nothing if the lease is another client's.
    pub(super) fn end(&mut self, client: ClientNumber, lease: Prefix) {
        self.oracle.record_release(client, lease);
        if self.last_owner(lease) == Some(client) {
            self.last.insert(lease, (client, LocalTime::ZERO));
        }
    }

    pub(super) fn last_owner(&self, lease: Prefix) -> Option<ClientNumber> {
        self.last.get(&lease).map(|(client, _)| *client)
    }

    /// The leases that a client holds.
    pub(super) fn held_by(&self, now: LocalTime, client: ClientNumber) -> Vec<Prefix> {
        let holds = |lease: &Prefix| {
            self.last
                .get(lease)
                .is_some_and(|(last, until)| *last == client && *until > now)
        };
        self.by_client
            .get(&client)
            .into_iter()
            .flatten()
            .copied()
            .filter(holds)
            .collect()
    }
}
