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

use super::Machine;
use super::command::FORMAT_AS_REGISTERED;
use super::outcome::{Applied, Audience};
use super::timers::Timer;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::registration::{LEGACY_LIFETIME_MAX, Registration, RegistrationUpdate};
use leasehold_proto::session::StoreEvent;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, FrontendId, LinkId, Prefix, RelationshipId};
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

impl Machine {
    /// Applies a session's registration updates. For each refused one, the session is sent the store's record.
    pub(super) fn apply_registrations(
        &mut self,
        epoch: Epoch,
        updates: &[RegistrationUpdate],
        out: &mut Applied,
    ) {
        for update in updates {
            if self.may_register(epoch, update) {
                self.counters.registrations += 1;
                self.register(epoch, update, out);
            } else {
                self.counters.registrations_refused += 1;
                let recorded = match self.registrations.get(&update.address) {
                    Some(recorded) => Arc::clone(recorded),
                    None => Arc::new(self.registration_tombstone(update)),
                };
                out.emit(Audience::Session(epoch), StoreEvent::Registration(recorded));
            }
        }
    }

    /// Whether a session may register an address or end its registration. Its frontend must serve the address's link.
    /// Only the client that registered an address can end the registration. A new registration needs a link that
    /// registers addresses, and an address that is not leased or lies in the client's own delegated prefix.
    fn may_register(&self, epoch: Epoch, update: &RegistrationUpdate) -> bool {
        let serves_link =
            self.sessions.get(&epoch).is_some_and(|s| self.link_concerns(update.link, &s.frontend));
        if !serves_link {
            return false;
        }
        let recorded = self.registrations.get(&update.address);
        if update.valid_until == ClusterTime::ZERO {
            return recorded.is_some_and(|r| r.duid == update.duid && r.link == update.link);
        }
        let address = Prefix::address(update.address);
        let link = self.network.as_ref().and_then(|n| n.link(update.link)).filter(|l| l.register_addresses);
        link.is_some_and(|link| match self.lease_covering(update.address) {
            Some(lease) if lease.state != LeaseState::Free => {
                self.format >= FORMAT_AS_REGISTERED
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
        let recorded = self.registrations.get(&update.address).filter(|r| r.duid == update.duid);
        let as_reported = self.format >= FORMAT_AS_REGISTERED;
        let bound = if as_reported { ClusterTime::NEVER } else { self.time + LEGACY_LIFETIME_MAX };
        let mut valid_until = update.valid_until.min(bound);
        let mut since = self.time;
        // First-release frontends do not report relays.
        let extra = update.extra.clone().or_else(|| recorded?.extra.clone()).filter(|_| as_reported);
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
            version: self.applied,
            extra,
        });
        self.timers.schedule(valid_until, Timer::Registration(update.address.into()));
        self.emit_registration(&registration, out);
        self.record_registration(&registration);
        self.registrations.insert(update.address, registration);
    }

    fn end_registration(&mut self, address: u128, epoch: Epoch, out: &mut Applied) {
        self.cancel_registration_timer(address);
        let Some(ended) = self.registrations.remove(&address) else { return };
        self.record_registration_end(&ended, epoch);
        let ended = Registration {
            valid_until: ClusterTime::ZERO,
            epoch,
            version: self.applied,
            ..ended.as_ref().clone()
        };
        self.emit_registration(&Arc::new(ended), out);
    }

    /// Ends the registrations covered by a lease that was created or freed. A client keeps those in its own prefix
    /// while the lease is active.
    pub(super) fn end_registrations_in(&mut self, lease: &Lease, out: &mut Applied) {
        let keeps_own = lease.state == LeaseState::Active && self.format >= FORMAT_AS_REGISTERED;
        let prefix = lease.prefix;
        let covered = self.registrations.range(prefix.bits()..=prefix.last_bits());
        let others = covered.filter(|(_, r)| !(keeps_own && lease.is_prefix_of(r.link, &r.duid)));
        for address in others.map(|(address, _)| *address).collect::<Vec<_>>() {
            self.end_registration(address, Epoch::NONE, out);
        }
    }

    /// Expires registrations on links where the new configuration disables them; timers then remove them in bounded
    /// steps. This lets an operator clear infinite registrations.
    pub(super) fn close_registrations(&mut self) {
        let Some(network) = self.network.clone().filter(|_| self.format >= FORMAT_AS_REGISTERED) else {
            return;
        };
        let is_over = |r: &Registration| {
            r.valid_until > self.time && !network.link(r.link).is_some_and(|link| link.register_addresses)
        };
        let over = self.registrations.iter().filter(|(_, r)| is_over(r)).map(|(address, _)| *address);
        for address in over.collect::<Vec<_>>() {
            self.cancel_registration_timer(address);
            if let Some(registration) = self.registrations.get_mut(&address) {
                Arc::make_mut(registration).valid_until = self.time;
            }
            self.timers.schedule(self.time, Timer::Registration(address.into()));
        }
    }

    /// Cancels a registration's timer, so that it has only one however often the client changes its expiry.
    fn cancel_registration_timer(&mut self, address: u128) {
        if let Some(recorded) = self.registrations.get(&address) {
            self.timers.cancel(recorded.valid_until, Timer::Registration(address.into()));
        }
    }

    pub(super) fn registration_deadline(&self, address: u128) -> ClusterTime {
        self.registrations.get(&address).map_or(ClusterTime::NEVER, |r| r.valid_until)
    }

    /// Ends an expired registration. Returns whether anything changed.
    pub(super) fn registration_due(&mut self, address: u128, out: &mut Applied) -> bool {
        let is_over = self.registrations.contains_key(&address);
        self.end_registration(address, Epoch::NONE, out);
        is_over
    }

    /// Rebuilds the timers from the records.
    pub(super) fn schedule_registrations(&mut self) {
        for (address, registration) in self.registrations.iter() {
            self.timers.schedule(registration.valid_until, Timer::Registration((*address).into()));
        }
    }

    fn registration_tombstone(&self, update: &RegistrationUpdate) -> Registration {
        Registration {
            address: update.address,
            link: update.link,
            duid: update.duid.clone(),
            valid_until: ClusterTime::ZERO,
            since: ClusterTime::ZERO,
            epoch: Epoch::NONE,
            version: self.applied,
            extra: None,
        }
    }

    /// Sends a registration to the link's sessions. This includes the reporter, so that the last event in its stream
    /// matches the store.
    fn emit_registration(&self, registration: &Arc<Registration>, out: &mut Applied) {
        let on_link = self.pools.values().filter(|p| p.pool.link == registration.link);
        let relationships: BTreeSet<RelationshipId> = on_link.map(|p| p.pool.relationship).collect();
        for relationship in relationships {
            let event = StoreEvent::Registration(Arc::clone(registration));
            out.emit(Audience::Relationship(relationship), event);
        }
    }

    /// Whether a frontend is, or recently was, a partner in a relationship with a pool on `link`.
    #[must_use]
    pub fn link_concerns(&self, link: LinkId, frontend: &FrontendId) -> bool {
        self.pools_of(frontend).any(|p| p.pool.link == link)
    }

    #[must_use]
    pub fn registration(&self, address: u128) -> Option<&Arc<Registration>> {
        self.registrations.get(&address)
    }

    /// Registrations after `after`, in address order. Read them in chunks to avoid holding the lock for long.
    pub fn registrations_above(&self, after: Option<u128>) -> impl Iterator<Item = &Arc<Registration>> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.registrations.range((from, Bound::Unbounded)).map(|(_, r)| r)
    }
}
