//! Which client holds which lease, by the Replies that passed.

use std::collections::{BTreeMap, BTreeSet};

use leasehold::load::oracle::{ClientNumber, DoublePromise, Oracle};
use leasehold_proto::time::{Lifetime, LocalTime};
use leasehold_proto::words::Prefix;

#[derive(Debug, Default)]
pub(super) struct Holdings {
    oracle: Oracle,
    /// The last holder of each lease, and when its promise ends or ended.
    last: BTreeMap<Prefix, (ClientNumber, LocalTime)>,
    /// All leases that each client ever had.
    of_client: BTreeMap<ClientNumber, BTreeSet<Prefix>>,
}

impl Holdings {
    /// Notes a promise. Returns the conflict if another client holds the lease.
    pub(super) fn promise(
        &mut self,
        now: LocalTime,
        client: ClientNumber,
        lease: Prefix,
        valid: Lifetime,
    ) -> Option<DoublePromise> {
        let until = valid.finite_secs().map_or(LocalTime::NEVER, |_| now + valid.span());
        self.last.insert(lease, (client, until));
        self.of_client.entry(client).or_default().insert(lease);
        self.oracle.promised(now, client, lease, valid)
    }

    /// A client stops using a lease. Does nothing if the lease is another client's.
    pub(super) fn end(&mut self, client: ClientNumber, lease: Prefix) {
        self.oracle.released(client, lease);
        if self.last_holder(lease) == Some(client) {
            self.last.insert(lease, (client, LocalTime::ZERO));
        }
    }

    pub(super) fn last_holder(&self, lease: Prefix) -> Option<ClientNumber> {
        self.last.get(&lease).map(|(client, _)| *client)
    }

    /// The leases that a client holds.
    pub(super) fn of(&self, now: LocalTime, client: ClientNumber) -> Vec<Prefix> {
        let holds = |lease: &Prefix| {
            self.last.get(lease).is_some_and(|(last, until)| *last == client && *until > now)
        };
        self.of_client.get(&client).into_iter().flatten().copied().filter(holds).collect()
    }
}
