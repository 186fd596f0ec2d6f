//! Converts a state machine change into a history record, with names and wall-clock times.

use leasehold_proto::lease::LeaseExtra;
use leasehold_proto::network::Network;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{LogIndex, Prefix};
use leasehold_proto::v1::{self, ChangeKind};
use leasehold_store_core::machine::{Change, ChangedRecord};
use leasehold_store_formats::relay_path;
use leasehold_store_formats::search::{Field, Identifiers};

/// One instant in both cluster time and wall-clock time.
#[derive(Debug, Clone, Copy)]
pub struct Clocks {
    pub time: ClusterTime,
    /// Wall-clock time in Unix milliseconds.
    pub unix_ms: u64,
}

impl Clocks {
    pub(crate) fn unix_ms_at(self, time: ClusterTime) -> u64 {
        match time {
            ClusterTime::NEVER => u64::MAX,
            time => self.unix_ms.saturating_add(time.as_millis()).saturating_sub(self.time.as_millis()),
        }
    }
}

/// The record of a change made at `now`. Its `index` and `place` are left as 0.
#[must_use]
pub fn change(change: &Change, network: Option<&Network>, now: Clocks) -> v1::Change {
    let path = |extra: Option<&LeaseExtra>| relay_path::parse(extra?.relay()?);
    let (mut holder, link, since, until) = match &change.record {
        ChangedRecord::Lease(lease, pool) => {
            let holder = v1::Holder {
                prefix: Some(lease.prefix.into()),
                duid: lease.binding.duid.as_bytes().to_vec(),
                kind: v1::BindingKey::from(&lease.binding).kind,
                iaid: lease.binding.iaid.0,
                link: String::new(),
                pool: pool.as_ref().map(|pool| pool.name.clone()).unwrap_or_default(),
                path: path(lease.extra.as_ref()),
                client_interface: LeaseExtra::interface(lease.extra.as_ref()),
            };
            // The client receives a lease before the store records it.
            (holder, lease.binding.link, lease.state_since.min(lease.client_last_contact), lease.valid_until)
        }
        ChangedRecord::Registration(registration) => {
            let holder = v1::Holder {
                prefix: Some(Prefix::address(registration.address).into()),
                duid: registration.duid.as_bytes().to_vec(),
                path: path(registration.extra.as_ref()),
                ..v1::Holder::default()
            };
            (holder, registration.link, registration.since, registration.valid_until)
        }
    };
    holder.link = network.and_then(|n| n.link(link)).map(|link| link.name.clone()).unwrap_or_default();
    let is_ongoing = matches!(change.kind, ChangeKind::Leased | ChangeKind::Registered | ChangeKind::Renewed);
    v1::Change {
        at_unix_ms: now.unix_ms,
        index: 0,
        place: 0,
        kind: change.kind.into(),
        holder: Some(holder),
        since_unix_ms: now.unix_ms_at(since),
        until_unix_ms: now.unix_ms_at(if is_ongoing { until } else { until.min(now.time) }),
        frontend: change.frontend.as_ref().map(ToString::to_string).unwrap_or_default(),
        is_inherited: matches!(&change.record, ChangedRecord::Lease(lease, _) if lease.created == LogIndex(0)),
    }
}

/// The MAC addresses and ports under which a change is indexed. Renewals have none, which keeps them cheap: the end of
/// an assignment is indexed, and until then the lease itself can be found.
pub(super) fn aliases(change: &v1::Change) -> Vec<Vec<u8>> {
    let Some(holder) = change.holder.as_ref().filter(|_| change.kind() != ChangeKind::Renewed) else {
        return Vec::new();
    };
    let identifiers = Identifiers::of_holder(holder);
    let terms = identifiers.terms().filter(|(field, _)| {
        matches!(field, Field::Mac | Field::InterfaceId | Field::RemoteId | Field::SubscriberId)
    });
    let mut aliases: Vec<_> = terms.map(|(_, term)| term.to_vec()).collect();
    aliases.dedup();
    aliases
}
