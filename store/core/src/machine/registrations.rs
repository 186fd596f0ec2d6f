//! Addresses that clients chose themselves and registered (RFC 9686): which client uses which address, and until when.
//!
//! Owns the table of registrations. It takes what sessions tell, ends registrations when their time is over or a lease
//! takes their place, and decides which sessions are told.
//!
//! R1 to R9 do not apply. A registration promises nothing: the client chose its address itself, and duplicate address
//! detection has to make sure that no other host uses it. So the latest report counts, whichever session sends it, late
//! or not.
//!
//! A lease goes before a registration. An address that is leased, or whose lease ended and is not free yet, is not
//! registered. If a frontend gave a lease before it was told of a registration, the registration ends. But a client may
//! register addresses in the prefix that is delegated to it.
//! Invariant: no registered address lies in a lease that is not free, except in its own client's prefix.
//!
//! A reservation overrides a registration, or any client could block a host. The registration is left to expire, so
//! the history shows both clients. Limitation: when a relationship gets its first pool on a link, its frontends
//! learn of existing registrations only at their next load, and may lease those addresses until then.

use super::Machine;
use super::command::FORMAT_AS_REGISTERED;
use super::due::Due;
use super::outcome::{Applied, Audience};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::registration::{FORMER_LIFETIME_MAX, Registration, RegistrationUpdate};
use leasehold_proto::session::StoreEvent;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{Epoch, FrontendId, LinkId, Prefix, RelationshipId};
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

impl Machine {
    /// Takes the registrations that a session tells. If one is refused, the session is told what the store has instead.
    pub(super) fn take_registrations(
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
                    None => Arc::new(self.nobody(update)),
                };
                out.tell(Audience::Session(epoch), StoreEvent::Registration(recorded));
            }
        }
    }

    /// Whether a session may register an address or end its registration. Its frontend must serve the address's link.
    /// Only the client that registered an address can end the registration. A new registration needs a link that
    /// registers addresses, and an address that is not leased or lies in the client's own delegated prefix.
    fn may_register(&self, epoch: Epoch, update: &RegistrationUpdate) -> bool {
        let of_link = self.sessions.get(&epoch).is_some_and(|s| self.link_concerns(update.link, &s.frontend));
        if !of_link {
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
        self.forget_reminder(update.address);
        let recorded = self.registrations.get(&update.address).filter(|r| r.duid == update.duid);
        let as_told = self.format >= FORMAT_AS_REGISTERED;
        let bound = if as_told { ClusterTime::NEVER } else { self.time + FORMER_LIFETIME_MAX };
        let mut valid_until = update.valid_until.min(bound);
        let mut since = self.time;
        // A frontend of the first release tells no relays.
        let extra = update.extra.clone().or_else(|| recorded?.extra.clone()).filter(|_| as_told);
        if let Some(recorded) = recorded {
            // Reports of two frontends may arrive in another order than the client sent its messages. Reports of one
            // frontend cannot.
            if recorded.epoch != epoch || !as_told {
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
        self.due.remind(valid_until, Due::Registration(update.address.into()));
        self.tell_registration(&registration, out);
        self.list_registration(&registration);
        self.registrations.insert(update.address, registration);
    }

    fn end_registration(&mut self, address: u128, epoch: Epoch, out: &mut Applied) {
        self.forget_reminder(address);
        let Some(ended) = self.registrations.remove(&address) else { return };
        self.list_registration_end(&ended, epoch);
        let ended = Registration {
            valid_until: ClusterTime::ZERO,
            epoch,
            version: self.applied,
            ..ended.as_ref().clone()
        };
        self.tell_registration(&Arc::new(ended), out);
    }

    /// Ends the registrations in a lease that was made or freed. A client keeps those in its own prefix while the lease
    /// is active.
    pub(super) fn end_registrations_in(&mut self, lease: &Lease, out: &mut Applied) {
        let keeps_own = lease.state == LeaseState::Active && self.format >= FORMAT_AS_REGISTERED;
        let prefix = lease.prefix;
        let covered = self.registrations.range(prefix.bits()..=prefix.last_bits());
        let others = covered.filter(|(_, r)| !(keeps_own && lease.is_prefix_of(r.link, &r.duid)));
        for address in others.map(|(address, _)| *address).collect::<Vec<_>>() {
            self.end_registration(address, Epoch::NONE, out);
        }
    }

    /// Ends registrations on links that, by a new configuration, register no addresses. They count as over from now on,
    /// and each apply ends a bounded number of them. In this way an operator can remove registrations that have no end.
    pub(super) fn close_registrations(&mut self) {
        let Some(network) = self.network.clone().filter(|_| self.format >= FORMAT_AS_REGISTERED) else {
            return;
        };
        let is_over = |r: &Registration| {
            r.valid_until > self.time && !network.link(r.link).is_some_and(|link| link.register_addresses)
        };
        let over = self.registrations.iter().filter(|(_, r)| is_over(r)).map(|(address, _)| *address);
        for address in over.collect::<Vec<_>>() {
            self.forget_reminder(address);
            if let Some(registration) = self.registrations.change(&address) {
                Arc::make_mut(registration).valid_until = self.time;
            }
            self.due.remind(self.time, Due::Registration(address.into()));
        }
    }

    /// Drops the reminder of a registration. Clients may change the end of a registration as often as they like, and
    /// each registration has only one reminder.
    fn forget_reminder(&mut self, address: u128) {
        if let Some(recorded) = self.registrations.get(&address) {
            self.due.forget(recorded.valid_until, Due::Registration(address.into()));
        }
    }

    /// When a registration ends by itself.
    pub(super) fn registration_moment(&self, address: u128) -> ClusterTime {
        self.registrations.get(&address).map_or(ClusterTime::NEVER, |r| r.valid_until)
    }

    /// Ends a registration whose time is over. True if something changed.
    pub(super) fn registration_due(&mut self, address: u128, out: &mut Applied) -> bool {
        let is_over = self.registrations.contains_key(&address);
        self.end_registration(address, Epoch::NONE, out);
        is_over
    }

    /// Makes the reminders anew from the records.
    pub(super) fn remind_of_registrations(&mut self) {
        for (address, registration) in self.registrations.iter() {
            self.due.remind(registration.valid_until, Due::Registration((*address).into()));
        }
    }

    fn nobody(&self, update: &RegistrationUpdate) -> Registration {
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

    /// Tells a registration to sessions. The session that reported it is told too: the last event in its stream is what
    /// the store has.
    fn tell_registration(&self, registration: &Arc<Registration>, out: &mut Applied) {
        let on_link = self.pools.values().filter(|p| p.pool.link == registration.link);
        let relationships: BTreeSet<RelationshipId> = on_link.map(|p| p.pool.relationship).collect();
        for relationship in relationships {
            let event = StoreEvent::Registration(Arc::clone(registration));
            out.tell(Audience::Relationship(relationship), event);
        }
    }

    /// Whether a frontend is a partner of a relationship that has a pool on a link, or lately was.
    #[must_use]
    pub fn link_concerns(&self, link: LinkId, frontend: &FrontendId) -> bool {
        self.pools_of(frontend).any(|p| p.pool.link == link)
    }

    /// The registration of an address.
    #[must_use]
    pub fn registration(&self, address: u128) -> Option<&Arc<Registration>> {
        self.registrations.get(&address)
    }

    /// Registrations above an address, in the order of addresses. The caller holds a lock, so read them in pieces.
    pub fn registrations_above(&self, after: Option<u128>) -> impl Iterator<Item = &Arc<Registration>> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.registrations.range((from, Bound::Unbounded)).map(|(_, r)| r)
    }
}
