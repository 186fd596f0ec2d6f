//! Addresses that clients chose themselves and registered (RFC 9686), as this frontend knows them.
//!
//! Owns who may register what, and which registration is dropped for another. Nobody is given a registered address
//! ([`Records::is_free`](super::Records::is_free)). A registration is no promise. So the store's word on an
//! address counts, unless this frontend has heard the client since and has not told the store yet. Like leases,
//! registrations are told to the store afterwards, in the session's batches. If a session ends before the store has
//! answered, the next session tells them again.

use super::registry::Registered;
use crate::engine::leases::ranges::Vacancy;
use crate::engine::leases::{Leases, NoRegistration, RegistrationOutcome};
use leasehold_proto::lease::LeaseExtra;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::network::Limits;
use leasehold_proto::registration::{Registration, RegistrationUpdate};
use leasehold_proto::time::{ClusterTime, Lifetime, LocalTime};
use leasehold_proto::words::{BindingKey, Duid, IaKind, LinkId, Prefix, RangeId};

/// A client may have this many times as many registrations on a link as it may have leases. Why four: besides a stable
/// address, a host has a temporary one for each of seven days (RFC 8981 §3.8), in each of several prefixes.
const TIMES_LEASES: u32 = 4;
/// At most this many registrations are known at a time. Why 2^17: that is two addresses for each of 65,536 hosts, at
/// some 200 octets each, and in the store what their relays say. Hosts that make up client identifiers and addresses
/// must not use up the memory of frontends and store.
const REGISTRATIONS_MAX: usize = 1 << 17;

impl Leases {
    /// Registers an address that a client chose itself, for as long as the client may use it. A lifetime of zero ends
    /// the registration. The caller has checked that the address is on the link or in a prefix of that client.
    ///
    /// # Errors
    /// Why it is not recorded.
    pub fn register(
        &mut self,
        now: LocalTime,
        (link, limits): (LinkId, &Limits),
        duid: &[u8],
        address: u128,
        valid: Lifetime,
        extra: Option<LeaseExtra>,
    ) -> Result<(), NoRegistration> {
        // A clean stop waits until the store knows everything, and new registrations must not delay it.
        if !self.is_loaded() || self.session.is_stopping() {
            return Err(NoRegistration::NotNow);
        }
        let now = self.cluster_time_at_most(now).ok_or(NoRegistration::NotNow)?;
        let is_anothers = |lease| !self.is_delegated_to(lease, link, duid);
        if self.leases_covering(address).any(is_anothers)
            || self.records.reservations.get(Prefix::address(address)).is_some()
        {
            self.note_registration(RegistrationOutcome::Leased, address, link);
            return Err(NoRegistration::Leased);
        }
        let duid = Duid::new(duid).map_err(|_| NoRegistration::NotNow)?;
        let known = self.records.registered.get(address);
        let is_in_force = known.is_some_and(|entry| entry.valid_until > ClusterTime::ZERO);
        let is_theirs = known.is_some_and(|entry| entry.duid == duid && entry.link == link) && is_in_force;
        let valid_until = now.after_lifetime(valid);
        if valid == Lifetime::ZERO && !is_theirs {
            // There is no registration to end. For the client the result is the same.
            return Ok(());
        }
        if valid == Lifetime::ZERO {
            self.change_registration(address, |registered| registered.end(address));
            return Ok(());
        }
        let is_anothers = known.is_some_and(|entry| entry.duid != duid && entry.valid_until > now);
        match (is_anothers, is_theirs) {
            (true, _) => self.note_registration(RegistrationOutcome::TakenOver, address, link),
            (false, false) => self.note_registration(RegistrationOutcome::Registered, address, link),
            // The client has repeated its registration, which is not worth a note.
            (false, true) => {}
        }
        if !is_theirs {
            self.make_room_for_registration(link, limits, &duid)?;
        }
        let update = RegistrationUpdate { address, link, duid, valid_until, extra };
        self.change_registration(address, |registered| registered.put(&update));
        Ok(())
    }

    /// Makes room for one more registration of a client. Hosts change their addresses and do not end old
    /// registrations. So if there are too many, the one that was heard of longest ago is dropped, and the address in
    /// use stays on record.
    ///
    /// Errors: the limit allows no registrations at all.
    fn make_room_for_registration(
        &mut self,
        link: LinkId,
        limits: &Limits,
        duid: &Duid,
    ) -> Result<(), NoRegistration> {
        let registered = &self.records.registered;
        let max = limits.leases_per_client.saturating_mul(TIMES_LEASES) as usize;
        let is_bounded = max < REGISTRATIONS_MAX;
        let oldest = if is_bounded && registered.of_client(link, duid).take(max).count() == max {
            registered.of_client(link, duid).next()
        } else if registered.len() >= REGISTRATIONS_MAX {
            registered.oldest()
        } else {
            return Ok(());
        };
        let oldest = oldest.ok_or(NoRegistration::TooMany)?;
        self.change_registration(oldest, |registered| registered.end(oldest));
        Ok(())
    }

    pub(in crate::engine::leases) fn take_registration(&mut self, word: &Registration) {
        self.change_registration(word.address, |registered| registered.take(word));
    }

    /// The load is complete: drops the registrations that it did not name.
    pub(in crate::engine::leases) fn drop_unconfirmed_registrations(&mut self) {
        for address in self.records.registered.unconfirmed() {
            self.change_registration(address, |registered| {
                registered.remove(address);
            });
        }
    }

    /// A range was granted. Registered addresses in it are not free slots, although they were never leased.
    pub(in crate::engine::leases) fn take_registered_places(&mut self, range: RangeId) {
        let Some(pool) = self.network.pool(range.pool).filter(|pool| pool.kind == IaKind::Na) else { return };
        let Some((first, last)) = pool.geometry.slots_of(range.slice) else { return };
        let (first, last) = (pool.geometry.prefix_at(first).bits(), pool.geometry.prefix_at(last).bits());
        for address in self.records.registered.between(first, last) {
            self.ranges.set(range.pool, Prefix::address(address), Vacancy::Vacant, Vacancy::Taken);
        }
    }

    /// Whether an address lies in a prefix that is delegated to a client of a link.
    #[must_use]
    pub fn is_in_prefix_of(&self, link: LinkId, duid: &[u8], address: u128) -> bool {
        self.leases_covering(address).any(|lease| self.is_delegated_to(lease, link, duid))
    }

    /// The numbers of records for this address, and for prefixes that contain it, if the lease is not Free.
    fn leases_covering(&self, address: u128) -> impl Iterator<Item = u32> {
        let delegated =
            self.network.pools().filter(|pool| pool.kind == IaKind::Pd).filter_map(move |pool| {
                Prefix::containing(address, u32::from(pool.geometry.length_bits())).ok()
            });
        let records = std::iter::once(Prefix::address(address)).chain(delegated);
        let is_leased = |at: &u32| self.records.get(*at).is_some_and(|r| r.state() != LeaseState::Free);
        records.filter_map(|prefix| self.records.find(prefix)).filter(is_leased)
    }

    fn is_delegated_to(&self, lease: u32, link: LinkId, duid: &[u8]) -> bool {
        let is_active = self.records.get(lease).is_some_and(|r| r.state() == LeaseState::Active);
        let theirs = |b: &BindingKey| b.kind == IaKind::Pd && b.link == link && b.duid.as_bytes() == duid;
        is_active && self.records.binding_of(lease).is_some_and(theirs)
    }

    /// Changes the table, and tells the range of the address if the address became free or taken.
    fn change_registration(&mut self, address: u128, change: impl FnOnce(&mut Registered)) {
        let prefix = Prefix::address(address);
        let before = self.records.vacancy(prefix);
        change(&mut self.records.registered);
        self.note_vacancy(prefix, before);
    }
}
