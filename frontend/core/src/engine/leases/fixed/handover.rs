//! The hosts, reservations and fixed leases that a frontend hands over to a restored cluster (R11).

use super::Fixed;
use super::unreported::Step;
use crate::engine::leases::session::Session;
use crate::engine::leases::table::LeaseTable;
use leasehold_model::host::{Access, Host, Reservation};
use leasehold_proto::lease::{Confirmation, Lease, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::time::{ClusterTime, Lifetime, LocalTime};
use leasehold_proto::types::{Epoch, LogIndex};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Fixed {
    /// Ordered by name.
    pub(in crate::engine::leases) fn store_hosts(&self) -> Vec<Arc<Host>> {
        self.hosts.of_store()
    }

    /// Ordered by prefix, and including unreported promises and Releases. `time` is the cluster time at `now`.
    pub(in crate::engine::leases) fn reservations_to_hand_over(
        &self,
        session: &Session,
        table: &LeaseTable,
        now: LocalTime,
        time: ClusterTime,
    ) -> Vec<Reservation> {
        let sent = session
            .in_flight()
            .flat_map(|batch| &batch.fixed)
            .filter(|update| update.kind == UpdateKind::Promise);
        let sent: BTreeMap<_, _> = sent.map(|update| (update.prefix, update)).collect();

        let mut all: Vec<Reservation> = table.records().reservations.in_order().cloned().collect();
        for reservation in &mut all {
            let promise = self
                .unreported
                .get(reservation.prefix, Step::Promise)
                .or(sent.get(&reservation.prefix).copied());
            let release = self
                .unreported
                .get(reservation.prefix, Step::End)
                .filter(|end| end.kind == UpdateKind::Release)
                .filter(|end| is_only_client(end, reservation.lease.as_deref(), promise));

            if let Some(promise) = promise {
                reservation.lease = Some(Arc::new(promised(promise)));
            }
            if let Some(release) = release
                && let Some(lease) = reservation.lease.as_mut().map(Arc::make_mut)
            {
                lease.state = LeaseState::Released;
                lease.state_since = release.client_last_contact;
                lease.client_last_contact = release.client_last_contact;
            }

            if is_held_on_other_link(table, reservation) {
                reservation.access = Access::Nobody;
            }

            let is_proven = reservation.confirmation.is_confirmed()
                && self.may_assign(session, table, now, reservation);
            let lease = reservation
                .lease
                .as_mut()
                .filter(|lease| lease.state == LeaseState::Active);
            let is_unexpired = lease.as_ref().is_some_and(|lease| time < lease.valid_until);
            if let Some(lease) = lease.map(Arc::make_mut) {
                // Frontends do not see renewals, so one may just have happened.
                lease.valid_until = lease.valid_until.max(time.after_lifetime(lease.valid));
            }

            if !is_proven {
                let doubt = if is_unexpired {
                    Confirmation::HandedOver
                } else {
                    Confirmation::Outdated
                };
                reservation.confirmation = reservation.confirmation.max(doubt);
            }
        }
        all
    }

    /// R10: whether the store would wait for this session before giving the reservation to another client. The store
    /// does not wait before giving an unclaimed port to its first client.
    fn may_assign(
        &self,
        session: &Session,
        table: &LeaseTable,
        now: LocalTime,
        reservation: &Reservation,
    ) -> bool {
        let Some((key, network)) = reservation.host.as_ref().zip(table.network().network()) else {
            return false;
        };
        // During the first load, some reservations are left over from an earlier session.
        if self.is_partial() {
            return false;
        }

        let is_in_bounds =
            |from| reservation.bounds.valid_after(now.saturating_since(from)) > Lifetime::ZERO;

        let setting =
            self.hosts
                .with_key(key)
                .and_then(|host| match network.link_named(key.link()) {
                    Some(link) => Some((host, link.line_setting_of(host)?)),
                    None => Some((host, host.identified_by(None)?)),
                });
        let is_unclaimed = match setting {
            Some((host, setting)) => {
                setting.is_per_relay()
                    && host.answer().is_none()
                    && self.line_of(reservation).is_none()
            }
            None => key.is_port(),
        };

        let is_served = match key.link() {
            "" => true,
            name => network
                .link_named(name)
                .is_some_and(|link| network.serves(session.frontend(), link.id)),
        };

        !(is_unclaimed && reservation.access == Access::Open)
            && self.extended_from(session, now).is_some_and(is_in_bounds)
            && is_served
    }
}

/// Whether a reservation is moving away from its holder's link. The restored cluster would assume the host's link.
fn is_held_on_other_link(table: &LeaseTable, reservation: &Reservation) -> bool {
    let (Some(holder), Some(key)) = (&reservation.holder, &reservation.host) else {
        return false;
    };
    let link = table
        .network()
        .network()
        .and_then(|network| network.link_named(key.link()));
    link.is_some_and(|link| link.id != holder.binding.link)
}

/// Whether a fixed lease has had no other client than the sender of this Release. Another might still use it.
fn is_only_client(
    release: &LeaseUpdate,
    stored: Option<&Lease>,
    promise: Option<&LeaseUpdate>,
) -> bool {
    let stored = stored.map(|lease| (&lease.binding, lease.acked_until));
    let promised = promise.map(|promise| (&promise.binding, promise.ack_until));

    stored
        .into_iter()
        .chain(promised)
        .all(|(binding, others_until)| {
            *binding == release.binding && others_until == ClusterTime::ZERO
        })
}

fn promised(update: &LeaseUpdate) -> Lease {
    Lease {
        prefix: update.prefix,
        pool: update.pool,
        binding: update.binding.clone(),
        state: LeaseState::Active,
        confirmation: Confirmation::Confirmed,
        state_since: update.client_last_contact,
        valid_until: update.valid_until,
        preferred: update.preferred,
        valid: update.valid,
        acked_until: update.ack_until,
        client_last_contact: update.client_last_contact,
        contact_unix_ms: 0,
        epoch: Epoch::NONE,
        version: LogIndex(0),
        others_version: LogIndex(0),
        created: update.base_version,
        extra: update.extra.clone(),
    }
}
