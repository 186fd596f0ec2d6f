//! Merges the hosts and reservations that frontends hand over after a restore.
//!
//! Every frontend has all of them, so the newest copy wins. Copies arrive concurrently, in parts, and may break off.
//! They are therefore sorted, and each item is taken from the newest copy that has reached its position.

use super::handover::{credited, is_certain, is_later_release};
use crate::machine::outcome::Applied;
use crate::machine::rules::changes::record_lease_change;
use crate::machine::rules::deadlines::fixed::earlier_bindings_expiry;
use crate::machine::rules::hosts::edit::{put_host, remove_hosts};
use crate::machine::rules::hosts::transfer::HostWriter;
use crate::machine::rules::time_shift::TimeShift;
use crate::machine::tables::{ANY_LINK, AsOf, Authority, Cluster, ReservationRecord};
use leasehold_model::host::{Access, Host, Reservation};
use leasehold_model::session::Handover;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::types::{BindingKey, Epoch, FrontendId, LinkId, LogIndex, Prefix};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The first byte of a position. Positions sort in the order in which items are sent.
const HOST: u8 = 1;
const RESERVATION: u8 = 2;
const END: u8 = 3;

fn host_position(host: &Host) -> Vec<u8> {
    [&[HOST][..], host.name.as_bytes()].concat()
}

fn reservation_position(prefix: Prefix) -> Vec<u8> {
    [
        &[RESERVATION][..],
        &prefix.bits().to_be_bytes(),
        &[prefix.len_bits()],
    ]
    .concat()
}

/// The positions that one part covers. Items between them that it lacks did not exist.
pub(crate) struct Covered {
    after: Vec<u8>,
    last: Vec<u8>,
}

/// Moves a handover's position past a part that follows its header.
pub(crate) fn advance(reached: &mut Vec<u8>, part: &Handover) -> Covered {
    let last = part
        .reservations
        .last()
        .map(|last| reservation_position(last.prefix));
    let last = last
        .or_else(|| part.hosts.last().map(|last| host_position(last)))
        .unwrap_or(vec![END]);
    Covered {
        after: std::mem::replace(reached, last.clone()),
        last,
    }
}

/// One frontend's copy.
pub(crate) struct HostMerge<'a> {
    pub(crate) writer: HostWriter<'a>,
    pub(crate) frontend: &'a FrontendId,
    pub(crate) as_of: AsOf,
    pub(crate) shift: TimeShift,
}

impl HostMerge<'_> {
    fn is_newest_at(&self, position: &[u8]) -> bool {
        let old = &self.writer.cluster.lost_cluster;
        let mut others = old
            .frontends
            .iter()
            .filter(|(name, _)| *name != self.frontend);
        self.as_of > old.succession.rows
            && !others
                .any(|(_, other)| other.as_of >= self.as_of && other.reached.as_slice() >= position)
    }

    fn may_replace(&self, host: &Host) -> bool {
        self.writer.cluster.lost_cluster.succession.hosts_authority == Authority::NewestHandover
            && self.is_newest_at(&host_position(host))
    }

    /// Stores a part's hosts, and removes the hosts and reservations that it lacks.
    pub(crate) fn merge_hosts(&mut self, covered: &Covered, part: &Handover, out: &mut Applied) {
        // Where this part starts among the hosts, and among the reservations.
        let (host, reservation) = match covered.after.as_slice() {
            [] => (Some(""), None),
            [HOST, name @ ..] => (std::str::from_utf8(name).ok(), None),
            [RESERVATION, bits @ .., len] => {
                let bits = bits.try_into().map_or(0, u128::from_be_bytes);
                (None, Prefix::new(bits, u32::from(*len)).ok())
            }
            _ => return,
        };

        let names: BTreeSet<&str> = part.hosts.iter().map(|host| &*host.name).collect();
        let known = host
            .into_iter()
            .flat_map(|after| self.writer.hosts.after(after));
        let removed: Vec<String> = known
            .take_while(|host| host_position(host) <= covered.last)
            .filter(|host| !names.contains(&*host.name) && self.may_replace(host))
            .map(|host| host.name.to_string())
            .collect();
        remove_hosts(&mut self.writer, &removed, out);

        for host in &part.hosts {
            self.merge_host(host, out);
        }

        let prefixes: BTreeSet<Prefix> = part.reservations.iter().map(|r| r.prefix).collect();
        let known = self
            .writer
            .reservations
            .above(reservation)
            .map(|r| r.prefix);
        let ended: Vec<Prefix> = known
            .take_while(|prefix| reservation_position(*prefix) <= covered.last)
            .filter(|prefix| {
                !prefixes.contains(prefix) && self.is_newest_at(&reservation_position(*prefix))
            })
            .collect();

        for prefix in ended {
            self.end_reservation(prefix, out);
        }
    }

    fn merge_host(&mut self, host: &Arc<Host>, out: &mut Applied) {
        let Some(network) = self.writer.cluster.network.clone() else {
            return;
        };
        let has_link = host.fixed.is_empty()
            || host.is_roaming()
            || network.link_named(host.key.link()).is_some();
        if !has_link || !self.is_newest_at(&host_position(host)) {
            return;
        }

        let reserved = host
            .fixed
            .iter()
            .flat_map(|prefix| self.writer.reservations.at(*prefix));
        let keys = host
            .key
            .variants()
            .chain(reserved.filter_map(|reservation| reservation.host.clone()));
        let clashing: Vec<String> = keys
            .filter_map(|key| self.writer.hosts.with_key(&key))
            .filter(|other| other.name != host.name && self.may_replace(other))
            .map(|other| other.name.to_string())
            .collect();
        remove_hosts(&mut self.writer, &clashing, out);

        let replace = self.may_replace(host);
        // A host that still clashes has lost to a newer one.
        put_host(&mut self.writer, &network, Arc::clone(host), replace, out).ok();
    }

    /// Handles a reservation that the lost cluster no longer had, so that a pool may have leased its address.
    fn end_reservation(&mut self, prefix: Prefix, out: &mut Applied) {
        let record = self
            .writer
            .reservations
            .get(&prefix)
            .filter(|record| !is_served(record));
        let Some(mut record) = record.cloned() else {
            return;
        };

        let is_held = record.shared.access == Access::Nobody
            && record
                .wait
                .as_ref()
                .is_some_and(|wait| wait.taken_from_pools.is_some());
        if record.shared.host.is_none() {
            self.writer.reservations.remove(prefix, out);
        } else if !is_held {
            hold(self.writer.cluster, &mut record);
            self.writer.reservations.put(record, out);
        }
    }

    /// The new record of a handed-over reservation, if it changes. An older copy counts only where it is proof.
    pub(crate) fn merged_reservation(&self, old: &Reservation) -> Option<ReservationRecord> {
        let cluster = self.writer.cluster;
        let known = self.writer.reservations.get(&old.prefix);
        let mut record = known
            .cloned()
            .unwrap_or_else(|| ReservationRecord::new(old.prefix, LinkId(0), cluster.applied));

        // Decide whether the reservation can keep the access that the copy shows, and whether it
        // must wait for other clients' leases.
        let is_taken = self.is_taken(old.prefix);
        let (is_usable, waits) = match old.access {
            _ if old.host.is_none() || old.host != record.shared.host => (false, true),
            Access::Open => (!is_taken, is_taken),
            Access::Only(_) => (true, is_taken || !record.is_port()),
            Access::Nobody | Access::Paused(_) => (false, true),
        };

        let mut confirmation = credited(self.as_of, old.confirmation);
        let is_newest = self.is_newest_at(&reservation_position(old.prefix));
        let is_proof =
            is_usable && confirmation.is_confirmed() && (!waits || record.wait.is_some());
        if is_served(&record) || !(is_newest || is_proof) {
            return None;
        }

        if !is_usable {
            hold(cluster, &mut record);
            return Some(record);
        }

        // A line that the rows or an older copy name may have lost the reservation since.
        let keeps_holder = !is_newest
            && record.shared.confirmation.is_confirmed()
            && record.shared.access == old.access;
        if record.shared.access == old.access && record.wait.is_some() == waits {
            confirmation = confirmation.min(record.shared.confirmation);
        } else if waits {
            hold(cluster, &mut record);
        } else {
            record.wait = None;
            record.contender = None;
            record.assigned_since = None;
            record.shared.lease = None;
        }

        record.allow(old.access.clone(), cluster.applied);
        if !keeps_holder {
            copy_holder(cluster, &mut record, old);
        }

        let lease = old
            .lease
            .as_deref()
            .map(|lease| self.fixed_lease(&record, lease, old.since));
        let shared = &mut record.shared;
        let is_current = shared.confirmation.is_confirmed()
            && shared
                .lease
                .as_ref()
                .is_some_and(|kept| kept.state == LeaseState::Active);
        let replaces = |lease: &Lease| match &shared.lease {
            Some(kept) if is_ended_by(cluster, kept, lease) => true,
            Some(kept) if is_ended_by(cluster, lease, kept) => false,
            _ => !is_current || is_newest && lease.state == LeaseState::Active,
        };
        if let Some(lease) = lease.filter(replaces) {
            shared.lease = Some(Arc::new(lease));
        }

        shared.confirmation = confirmation;
        shared.bounds = shared.bounds.at_least(old.bounds);
        (known != Some(&record)).then_some(record)
    }

    /// Whether a client certainly has a lease that overlaps this prefix.
    fn is_taken(&self, prefix: Prefix) -> bool {
        let writer = &self.writer;
        writer
            .leases
            .overlapping(prefix)
            .any(|lease| is_certain(writer.cluster, &lease))
            || writer.reservations.overlapping(prefix).any(is_served)
    }

    /// A handed-over fixed lease with this cluster's link id and times. `old_since` is that of its reservation.
    fn fixed_lease(&self, record: &ReservationRecord, old: &Lease, old_since: LogIndex) -> Lease {
        let now = self.writer.cluster.time;
        let is_roaming = record.link == ANY_LINK && record.shared.host.is_some();
        let link = if is_roaming {
            old.binding.link
        } else {
            record.link
        };
        let same = record
            .shared
            .lease
            .as_ref()
            .filter(|kept| kept.binding.duid == old.binding.duid && kept.state == old.state);

        // The lease of a former host must not show which line the present host stands for.
        let is_earlier =
            old.created < old_since && self.writer.cluster.format.compares_all_evidence();
        let created = if is_earlier {
            LogIndex(0)
        } else {
            record.shared.since
        };

        // As for pool leases, this tells a handed-over lease from a restored one.
        let others_version = if self.writer.cluster.format.orders_handed_over_releases() {
            self.writer.cluster.applied
        } else {
            LogIndex(0)
        };

        Lease {
            prefix: record.shared.prefix,
            binding: BindingKey {
                link,
                ..old.binding.clone()
            },
            state_since: same.map_or(self.shift.apply(old.state_since).min(now), |kept| {
                kept.state_since
            }),
            valid_until: self.shift.apply(old.valid_until),
            acked_until: self.shift.apply(old.acked_until),
            client_last_contact: self.shift.apply(old.client_last_contact).min(now),
            epoch: Epoch::NONE,
            version: self.writer.cluster.applied,
            others_version,
            created,
            ..old.clone()
        }
    }
}

/// Whether one handed-over copy of a fixed lease shows the Release that the other has missed.
fn is_ended_by(cluster: &Cluster, active: &Lease, released: &Lease) -> bool {
    let is_handed_over = |lease: &Lease| lease.others_version > LogIndex(0);

    is_handed_over(active)
        && is_handed_over(released)
        && is_later_release(cluster, released, active)
        && earlier_bindings_expiry(cluster, active) <= cluster.time
}

/// Restricts a reservation to the line that its handed-over copy names, if any.
fn copy_holder(cluster: &Cluster, record: &mut ReservationRecord, old: &Reservation) {
    if !cluster.format.keeps_subscribers_apart() {
        return;
    }

    record.shared.holder.clone_from(&old.holder);
    // This cluster may number its links differently.
    if let Some(holder) = &mut record.shared.holder
        && record.link != ANY_LINK
    {
        Arc::make_mut(holder).binding.link = record.link;
    }
}

/// Stores the result of [`HostMerge::merged_reservation`].
pub(crate) fn put_reservation(
    writer: &mut HostWriter<'_>,
    record: ReservationRecord,
    out: &mut Applied,
) {
    let prefix = record.shared.prefix;
    if record.wait.is_none() {
        let replaced = writer
            .reservations
            .overlapping(prefix)
            .filter(|other| other.shared.prefix != prefix);
        for mut other in replaced.cloned().collect::<Vec<_>>() {
            hold(writer.cluster, &mut other);
            writer.reservations.put(other, out);
        }
    }

    if let Some(lease) = &record.shared.lease {
        let before = writer.reservations.fixed_lease(prefix).cloned();
        record_lease_change(
            writer.sessions,
            writer.pools,
            writer.leases,
            writer.activity,
            before,
            lease,
        );
    }

    writer.reservations.put(record, out);
}

/// Whether a session of this cluster has assigned the reservation, which no handover may undo.
fn is_served(record: &ReservationRecord) -> bool {
    record
        .shared
        .lease
        .as_ref()
        .is_some_and(|lease| !lease.epoch.is_none())
}

/// Makes a reservation wait the full time, because any client may have its address.
fn hold(cluster: &Cluster, record: &mut ReservationRecord) {
    record.assigned_since.get_or_insert(cluster.applied);
    record.stop(cluster).taken_from_pools = Some(cluster.applied);
    record.shared.lease = None;
    record.shared.holder = None;
}
