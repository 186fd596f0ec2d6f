//! Registrations of self-assigned addresses (RFC 9686).
//!
//! R1 to R9 do not apply. A registration promises nothing, because uniqueness is left to duplicate address detection.
//! The latest report wins, whichever session sends it and however late.
//!
//! Leases take precedence: no registered address lies in a non-free lease, except in the client's own delegated
//! prefix. If a frontend leases an address before it learns of the registration, the registration ends.
//!
//! A reservation also overrides a registration, or any client could block a host. The registration is left to expire,
//! so the history shows both clients.
//!
//! Limitation: when a relationship gets its first pool on a link, its frontends learn of existing registrations only
//! at their next load, and may lease those addresses until then.

use super::changes::{record_registration, record_registration_end};
use super::membership::{link_concerns, relationships_on};
use super::time_shift::TimeShift;
use crate::machine::outcome::{Applied, Audience};
use crate::machine::rules::report_time;
use crate::machine::tables::{
    Activity, Cluster, LateReport, LeaseTable, PoolTable, RegistrationTable, SessionTable, Timer,
    Timers,
};
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::registration::{LEGACY_LIFETIME_MAX, Registration, RegistrationUpdate};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, LinkId, Prefix, RelationshipId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The tables that a registration touches.
pub(crate) struct Registrar<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) sessions: &'a SessionTable,
    pub(crate) pools: &'a PoolTable,
    pub(crate) leases: &'a LeaseTable,
    pub(crate) registrations: &'a mut RegistrationTable,
    pub(crate) timers: &'a mut Timers,
    pub(crate) activity: &'a mut Activity,
}

impl Registrar<'_> {
    /// Applies a session's registration updates. For each refused one, the session is sent the store's record.
    pub(crate) fn apply_updates(
        &mut self,
        epoch: Epoch,
        updates: &[RegistrationUpdate],
        out: &mut Applied,
    ) {
        for update in updates {
            if self.may_register(epoch, update) {
                self.activity.counters.registrations += 1;
                self.activity.late_report =
                    report_time::of_registration(self.cluster, update.unix_secs);
                self.register(epoch, update, out);
                self.activity.late_report = LateReport::default();
            } else {
                self.activity.counters.registrations_refused += 1;
                let recorded = match self.registrations.get(&update.address) {
                    Some(recorded) => Arc::clone(recorded),
                    None => Arc::new(self.registration_tombstone(update)),
                };
                out.emit(Audience::Session(epoch), StoreEvent::Registration(recorded));
            }
        }
    }

    /// Records the registrations that a frontend hands over, unless later ones were reported since the restore.
    pub(crate) fn apply_handover(
        &mut self,
        epoch: Epoch,
        shift: TimeShift,
        registrations: &[RegistrationUpdate],
        out: &mut Applied,
    ) {
        for old in registrations {
            let Some(link) = self.link_of(old.address) else {
                continue;
            };
            let update = RegistrationUpdate {
                link,
                valid_until: shift.apply(old.valid_until),
                ..old.clone()
            };

            let is_outdated = self.registrations.get(&old.address).is_some_and(|known| {
                !known.epoch.is_none() && known.valid_until >= update.valid_until
            });
            if !is_outdated && self.may_register(epoch, &update) {
                self.register(epoch, &update, out);
            }
        }
    }

    /// The link of an on-link address, or that of the delegated prefix that contains the address.
    fn link_of(&self, address: u128) -> Option<LinkId> {
        if let Some(network) = &self.cluster.network
            && let Some(link) = network.link_at(Prefix::address(address))
        {
            return Some(link.id);
        }
        Some(self.leases.covering(address)?.binding.link)
    }

    /// Whether a session may register an address or end its registration. Its frontend must serve the address's link.
    /// Only the client that registered an address can end the registration. A new registration needs a link that
    /// registers addresses, and an address that is not leased or lies in the client's own delegated prefix.
    fn may_register(&self, epoch: Epoch, update: &RegistrationUpdate) -> bool {
        let serves_link = self.sessions.get(&epoch).is_some_and(|s| {
            link_concerns(
                self.cluster,
                self.sessions,
                self.pools,
                update.link,
                &s.frontend,
            )
        });
        if !serves_link {
            return false;
        }

        let recorded = self.registrations.get(&update.address);

        // An expiry of zero ends the registration.
        if update.valid_until == ClusterTime::ZERO {
            return recorded.is_some_and(|r| r.duid == update.duid && r.link == update.link);
        }

        let address = Prefix::address(update.address);
        let link = self
            .cluster
            .network
            .as_ref()
            .and_then(|n| n.link(update.link))
            .filter(|l| l.register_addresses);
        link.is_some_and(|link| match self.leases.covering(update.address) {
            Some(lease) if lease.state != LeaseState::Free => {
                self.cluster.format.allows_own_prefix()
                    && lease.state == LeaseState::Active
                    && lease.is_prefix_of(update.link, &update.duid)
            }
            _ => link.prefixes.iter().any(|p| p.contains(address)),
        })
    }

    fn register(&mut self, epoch: Epoch, update: &RegistrationUpdate, out: &mut Applied) {
        if update.valid_until == ClusterTime::ZERO {
            return self.end_registration(update.address, epoch, out);
        }

        self.cancel_registration_timer(update.address);
        let recorded = self
            .registrations
            .get(&update.address)
            .filter(|r| r.duid == update.duid);

        let as_reported = self.cluster.format.keeps_reported_lifetimes();
        let bound = if as_reported {
            ClusterTime::NEVER
        } else {
            self.cluster.time + LEGACY_LIFETIME_MAX
        };
        let mut valid_until = update.valid_until.min(bound);
        let mut since = self.cluster.time;
        // First-release frontends do not report relays.
        let extra = if as_reported {
            update.extra.clone().or_else(|| recorded?.extra.clone())
        } else {
            None
        };

        if let Some(recorded) = recorded {
            // Reports from different frontends may be reordered; those from one frontend cannot.
            if recorded.epoch != epoch || !as_reported {
                valid_until = valid_until.max(recorded.valid_until);
            }
            since = recorded.since;
        }

        let registration = Arc::new(Registration {
            address: update.address,
            link: update.link,
            duid: update.duid.clone(),
            valid_until,
            since,
            epoch,
            version: self.cluster.applied,
            extra,
        });

        self.timers
            .schedule(valid_until, Timer::Registration(update.address.into()));
        self.emit_registration(&registration, out);
        record_registration(
            self.sessions,
            self.registrations,
            self.activity,
            &registration,
        );
        self.registrations.insert(update.address, registration);
    }

    fn end_registration(&mut self, address: u128, epoch: Epoch, out: &mut Applied) {
        self.cancel_registration_timer(address);
        let Some(ended) = self.registrations.remove(&address) else {
            return;
        };

        record_registration_end(self.cluster, self.sessions, self.activity, &ended, epoch);
        let ended = Registration {
            valid_until: ClusterTime::ZERO,
            epoch,
            version: self.cluster.applied,
            ..ended.as_ref().clone()
        };
        self.emit_registration(&Arc::new(ended), out);
    }

    /// Ends the registrations covered by a lease that was created or freed. A client keeps those in its own prefix
    /// while the lease is active.
    pub(crate) fn end_registrations_in(&mut self, lease: &Lease, out: &mut Applied) {
        let keeps_own =
            lease.state == LeaseState::Active && self.cluster.format.allows_own_prefix();
        let prefix = lease.prefix;
        let covered = self.registrations.range(prefix.bits()..=prefix.last_bits());
        let others = covered.filter(|(_, r)| !(keeps_own && lease.is_prefix_of(r.link, &r.duid)));
        for address in others.map(|(address, _)| *address).collect::<Vec<_>>() {
            self.end_registration(address, Epoch::NONE, out);
        }
    }

    /// Expires registrations on links where the new configuration disables them; timers then remove them in bounded
    /// steps. This lets an operator clear infinite registrations.
    pub(crate) fn close_registrations(&mut self) {
        if !self.cluster.format.keeps_reported_lifetimes() {
            return;
        }
        let Some(network) = self.cluster.network.clone() else {
            return;
        };

        let is_over = |r: &Registration| {
            r.valid_until > self.cluster.time
                && !network
                    .link(r.link)
                    .is_some_and(|link| link.register_addresses)
        };
        let over = self
            .registrations
            .iter()
            .filter(|(_, r)| is_over(r))
            .map(|(address, _)| *address);

        for address in over.collect::<Vec<_>>() {
            self.cancel_registration_timer(address);
            if let Some(registration) = self.registrations.get_mut(&address) {
                Arc::make_mut(registration).valid_until = self.cluster.time;
            }
            self.timers
                .schedule(self.cluster.time, Timer::Registration(address.into()));
        }
    }

    /// Cancels a registration's timer, so that it has only one however often the client changes its expiry.
    fn cancel_registration_timer(&mut self, address: u128) {
        if let Some(recorded) = self.registrations.get(&address) {
            self.timers
                .cancel(recorded.valid_until, Timer::Registration(address.into()));
        }
    }

    /// Ends an expired registration. Returns whether anything changed.
    pub(crate) fn registration_due(&mut self, address: u128, out: &mut Applied) -> bool {
        let is_over = self.registrations.contains_key(&address);
        self.end_registration(address, Epoch::NONE, out);
        is_over
    }

    fn registration_tombstone(&self, update: &RegistrationUpdate) -> Registration {
        Registration {
            address: update.address,
            link: update.link,
            duid: update.duid.clone(),
            valid_until: ClusterTime::ZERO,
            since: ClusterTime::ZERO,
            epoch: Epoch::NONE,
            version: self.cluster.applied,
            extra: None,
        }
    }

    /// Sends a registration to the link's sessions. This includes the reporter, so that the last event in its stream
    /// matches the store.
    fn emit_registration(&self, registration: &Arc<Registration>, out: &mut Applied) {
        let relationships: BTreeSet<RelationshipId> =
            relationships_on(self.cluster, self.pools, registration.link).collect();
        for relationship in relationships {
            let event = StoreEvent::Registration(Arc::clone(registration));
            out.emit(Audience::Relationship(relationship), event);
        }
    }
}

pub(crate) fn registration_deadline(
    registrations: &RegistrationTable,
    address: u128,
) -> ClusterTime {
    registrations
        .get(&address)
        .map_or(ClusterTime::NEVER, |r| r.valid_until)
}

/// Rebuilds the timers from the records.
pub(crate) fn schedule_registrations(registrations: &RegistrationTable, timers: &mut Timers) {
    for (address, registration) in registrations.iter() {
        timers.schedule(
            registration.valid_until,
            Timer::Registration((*address).into()),
        );
    }
}
