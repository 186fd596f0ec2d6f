//! Turns a change of the machine into the record that the history keeps: with names, and with times of day.

use leasehold_proto::lease::LeaseExtra;
use leasehold_proto::network::Network;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::v1::{self, ChangeKind};
use leasehold_proto::words::{LogIndex, Prefix};

use super::relay_path;
use leasehold_store_core::machine::{Change, Held};

/// One moment by both clocks.
#[derive(Debug, Clone, Copy)]
pub struct Clocks {
    /// Cluster time.
    pub time: ClusterTime,
    /// The time of day, in milliseconds since 1970.
    pub unix_ms: u64,
}

impl Clocks {
    fn unix_ms_at(self, moment: ClusterTime) -> u64 {
        match moment {
            ClusterTime::NEVER => u64::MAX,
            moment => self.unix_ms.saturating_add(moment.as_millis()).saturating_sub(self.time.as_millis()),
        }
    }
}

/// The record of a change that was made at `now`. Its index and place are 0.
#[must_use]
pub fn change(change: &Change, network: Option<&Network>, now: Clocks) -> v1::Change {
    let path = |extra: Option<&LeaseExtra>| relay_path::of(extra?.relay()?);
    let (mut holder, link, since, until) = match &change.held {
        Held::Lease(lease, pool) => {
            let holder = v1::Holder {
                prefix: Some(lease.prefix.into()),
                duid: lease.binding.duid.as_bytes().to_vec(),
                kind: v1::BindingKey::from(&lease.binding).kind,
                iaid: lease.binding.iaid.0,
                link: String::new(),
                pool: pool.as_ref().map(|pool| pool.name.clone()).unwrap_or_default(),
                path: path(lease.extra.as_ref()),
            };
            // The store learns of a lease after its client.
            (holder, lease.binding.link, lease.state_since.min(lease.client_last_contact), lease.valid_until)
        }
        Held::Registration(registration) => {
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
    let lasts = matches!(change.kind, ChangeKind::Leased | ChangeKind::Registered | ChangeKind::Renewed);
    v1::Change {
        at_unix_ms: now.unix_ms,
        index: 0,
        place: 0,
        kind: change.kind.into(),
        holder: Some(holder),
        since_unix_ms: now.unix_ms_at(since),
        until_unix_ms: now.unix_ms_at(if lasts { until } else { until.min(now.time) }),
        frontend: change.frontend.as_ref().map(ToString::to_string).unwrap_or_default(),
        is_inherited: matches!(&change.held, Held::Lease(lease, _) if lease.born == LogIndex(0)),
    }
}
