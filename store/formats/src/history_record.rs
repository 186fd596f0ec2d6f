//! Converts a state machine change into a history record, with names and wall-clock times.

use crate::wall_clock::WallClock;
use leasehold_model::network::Network;
use leasehold_model::relay_path;
use leasehold_proto::lease::LeaseExtra;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Duid, FrontendId, LinkId, LogIndex, Prefix};
use leasehold_proto::v1::{self, ChangeKind};
use leasehold_store_core::machine::{Change, ChangedRecord};

/// A start time is corrected only if it is off by at least this much. An event that is retried across an upgrade from
/// log format 4 then stays the same, unless there was a real outage.
const CORRECTION_MIN_MS: u64 = 1000;

/// One instant in both cluster time and wall-clock time.
#[derive(Debug, Clone, Copy)]
pub struct Clocks {
    pub time: ClusterTime,
    /// Wall-clock time in Unix milliseconds.
    pub unix_ms: u64,
}

impl Clocks {
    pub fn unix_ms_at(self, time: ClusterTime) -> u64 {
        match time {
            ClusterTime::NEVER => u64::MAX,
            time => self
                .unix_ms
                .saturating_add(time.as_millis())
                .saturating_sub(self.time.as_millis()),
        }
    }
}

/// When a change happened, which is before it was recorded if a frontend could not reach the store.
#[must_use]
pub fn made_unix_ms(change: &v1::Change) -> u64 {
    change.at_unix_ms.saturating_sub(change.delay_ms)
}

/// What leases and registrations have in common.
struct Subject<'a> {
    prefix: Prefix,
    duid: &'a Duid,
    link: LinkId,
    extra: Option<&'a LeaseExtra>,
    since: ClusterTime,
    until: ClusterTime,
}

/// The record of a change made at `now`. Its `index` and `place` are left as 0.
#[must_use]
pub fn change(
    change: &Change,
    network: Option<&Network>,
    now: Clocks,
    past: &WallClock,
) -> v1::Change {
    let mut record = v1::Change::default();
    fill(change, network, now, past, &mut record);
    record
}

/// Like [`change`], but reuses the buffers of an earlier record.
pub fn fill(
    change: &Change,
    network: Option<&Network>,
    now: Clocks,
    past: &WallClock,
    record: &mut v1::Change,
) {
    let holder = record.holder.get_or_insert_default();
    let Subject {
        prefix,
        duid,
        link,
        extra,
        since,
        until,
    } = match &change.record {
        ChangedRecord::Lease(lease, pool) => {
            let binding = &lease.binding;
            holder.kind = v1::IaKind::from(binding.kind).into();
            holder.iaid = binding.iaid.0;
            holder.client_interface = LeaseExtra::interface(lease.extra.as_ref());
            pool.as_ref()
                .map_or("", |pool| &pool.name)
                .clone_into(&mut holder.pool);

            Subject {
                prefix: lease.prefix,
                duid: &binding.duid,
                link: binding.link,
                extra: lease.extra.as_ref(),
                // The client receives a lease before the store records it.
                since: lease.state_since.min(lease.client_last_contact),
                until: lease.valid_until,
            }
        }
        ChangedRecord::Registration(registration) => {
            holder.kind = 0;
            holder.iaid = 0;
            holder.client_interface = 0;
            holder.pool.clear();

            Subject {
                prefix: Prefix::address(registration.address),
                duid: &registration.duid,
                link: registration.link,
                extra: registration.extra.as_ref(),
                since: registration.since,
                until: registration.valid_until,
            }
        }
    };

    let wire_prefix = holder.prefix.get_or_insert_default();
    prefix.bits().to_be_bytes()[..].clone_into(&mut wire_prefix.address);
    wire_prefix.length_bits = prefix.len_bits().into();
    duid.as_bytes().clone_into(&mut holder.duid);
    network
        .and_then(|network| network.link(link))
        .map_or("", |link| &link.name)
        .clone_into(&mut holder.link);
    match extra.and_then(LeaseExtra::relay) {
        Some(relay) => relay_path::parse_into(relay, &mut holder.path),
        None => holder.path = None,
    }

    record.at_unix_ms = now.unix_ms;
    record.kind = change.kind.into();
    record.since_unix_ms = now.unix_ms_at(since);
    if past.changes_between(since.as_millis(), now.time.as_millis())
        && let Some(unix_ms) = past.unix_ms(since.as_millis())
        && unix_ms.abs_diff(record.since_unix_ms) >= CORRECTION_MIN_MS
    {
        // An outage must not move the start of an earlier assignment.
        record.since_unix_ms = unix_ms.min(now.unix_ms);
    }

    let is_ongoing = matches!(
        change.kind,
        ChangeKind::Leased | ChangeKind::Registered | ChangeKind::Renewed
    );
    let end = if is_ongoing {
        until
    } else {
        until.min(now.time)
    };
    record.until_unix_ms = now.unix_ms_at(end);

    let made_unix_ms = change.made_unix_ms;
    record.delay_ms = 0;
    if (1..now.unix_ms).contains(&made_unix_ms) {
        // After an outage of the store, cluster time dates both ends too late.
        record.delay_ms = now.unix_ms - made_unix_ms;
        record.since_unix_ms = record.since_unix_ms.min(made_unix_ms);
        if !is_ongoing {
            record.until_unix_ms = made_unix_ms;
        }
    }

    change
        .frontend
        .as_ref()
        .map_or("", FrontendId::as_str)
        .clone_into(&mut record.frontend);
    record.is_inherited =
        matches!(&change.record, ChangedRecord::Lease(lease, _) if lease.created == LogIndex(0));
}
