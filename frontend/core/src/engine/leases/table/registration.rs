//! Rules and limits for registering self-assigned addresses (RFC 9686).
//!
//! A registered address is never assigned (`Records::is_free`). A registration is not a
//! promise, so the store's record wins unless this frontend has a newer, unreported one. Like leases, registrations
//! are reported asynchronously in the session's batches. Those still unanswered when a session ends are resent by the
//! next.

use super::LeaseTable;
use super::registration_log::RegistrationOutcome;
use crate::engine::leases::api::NoRegistration;
use crate::engine::leases::ranges::Vacancy;
use crate::engine::leases::records::Registry;
use leasehold_model::network::Limits;
use leasehold_proto::lease::{LeaseExtra, LeaseState};
use leasehold_proto::registration::{Registration, RegistrationUpdate};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::types::{BindingKey, Duid, IaKind, LinkId, Prefix, RangeId};

/// A client's registration limit on a link, as a multiple of its lease limit. Besides a stable address, a host has a
/// temporary one for each of seven days (RFC 8981 §3.8), in each of several prefixes.
const CLIENT_LIMIT_FACTOR: u32 = 4;
/// Stops hosts that invent DUIDs and addresses from exhausting frontend and store memory. Allows two addresses for
/// each of 65,536 hosts, at about 200 bytes each, plus relay data in the store.
const REGISTRATIONS_MAX: usize = 1 << 17;

impl LeaseTable {
    /// Records, refreshes or ends a registration, unless the address is leased.
    pub(in crate::engine::leases) fn register(
        &mut self,
        now: ClusterTime,
        (link, limits): (LinkId, &Limits),
        duid: &[u8],
        address: u128,
        valid: Lifetime,
        extra: Option<LeaseExtra>,
    ) -> Result<(), NoRegistration> {
        let is_other_client = |lease| !self.is_delegated_to(lease, link, duid);
        if self.leases_covering(address).any(is_other_client)
            || self
                .records
                .reservations
                .get(Prefix::address(address))
                .is_some()
        {
            self.registration_log
                .push(RegistrationOutcome::Leased, address, link);
            return Err(NoRegistration::Leased);
        }

        let duid = Duid::new(duid).map_err(|_| NoRegistration::Unavailable)?;
        let unix_secs = self.dirty.time.unix_secs();
        let known = self.records.registered.get(address);
        let is_active = known.is_some_and(|entry| entry.valid_until > ClusterTime::ZERO);
        let is_same_client =
            known.is_some_and(|entry| entry.duid == duid && entry.link == link) && is_active;

        // A zero lifetime ends the client's registration. If it has none, the result is the same for the client.
        if valid == Lifetime::ZERO {
            if is_same_client {
                self.change_registration(address, |registered| registered.end(address, unix_secs));
            }
            return Ok(());
        }

        // Refreshes are not logged.
        let is_taken_over =
            known.is_some_and(|entry| entry.duid != duid && entry.valid_until > now);
        if is_taken_over {
            self.registration_log
                .push(RegistrationOutcome::TakenOver, address, link);
        } else if !is_same_client {
            self.registration_log
                .push(RegistrationOutcome::Registered, address, link);
        }

        if !is_same_client {
            self.make_room_for_registration(link, limits, &duid)?;
        }

        let update = RegistrationUpdate {
            address,
            link,
            duid,
            valid_until: now.after_lifetime(valid),
            extra,
            unix_secs,
        };
        self.change_registration(address, |registered| registered.put(&update));
        Ok(())
    }

    /// Evicts the least recently seen registration if a limit has been reached. Hosts change addresses without ending
    /// old registrations, so this keeps the address that is in use.
    ///
    /// Fails if the limit allows no registrations at all.
    fn make_room_for_registration(
        &mut self,
        link: LinkId,
        limits: &Limits,
        duid: &Duid,
    ) -> Result<(), NoRegistration> {
        let registered = &self.records.registered;
        let max = limits.leases_per_client.saturating_mul(CLIENT_LIMIT_FACTOR) as usize;
        let is_bounded = max < REGISTRATIONS_MAX;
        let oldest = if is_bounded && registered.of_client(link, duid).take(max).count() == max {
            registered.of_client(link, duid).next()
        } else if registered.len() >= REGISTRATIONS_MAX {
            registered.oldest()
        } else {
            return Ok(());
        };

        let oldest = oldest.ok_or(NoRegistration::TooMany)?;
        let unix_secs = self.dirty.time.unix_secs();
        self.change_registration(oldest, |registered| registered.end(oldest, unix_secs));
        Ok(())
    }

    pub(in crate::engine::leases) fn apply_registration(&mut self, registration: &Registration) {
        self.change_registration(registration.address, |registered| {
            registered.apply(registration)
        });
    }

    /// Drops the registrations that the completed load did not include.
    pub(super) fn drop_unconfirmed_registrations(&mut self) {
        for address in self.records.registered.unconfirmed() {
            self.change_registration(address, |registered| {
                registered.remove(address);
            });
        }
    }

    /// Marks registered addresses in a newly granted range as taken, although they were never leased.
    pub(super) fn mark_registered_slots(&mut self, range: RangeId) {
        let Some(pool) = self
            .network
            .pool(range.pool)
            .filter(|pool| pool.kind == IaKind::Na)
        else {
            return;
        };
        let Some((first, last)) = pool.geometry.slots_of(range.index) else {
            return;
        };

        let first = pool.geometry.prefix_at(first).bits();
        let last = pool.geometry.prefix_at(last).bits();
        for address in self.records.registered.between(first, last) {
            self.ranges.set(
                range.pool,
                Prefix::address(address),
                Vacancy::Vacant,
                Vacancy::Taken,
            );
        }
    }

    /// Whether an address lies in a prefix that is delegated to a client of a link.
    pub(crate) fn is_in_prefix_of(&self, link: LinkId, duid: &[u8], address: u128) -> bool {
        self.leases_covering(address)
            .any(|lease| self.is_delegated_to(lease, link, duid))
    }

    /// Indexes of the non-Free records for this address and for prefixes that contain it.
    fn leases_covering(&self, address: u128) -> impl Iterator<Item = u32> {
        let delegated = self
            .network
            .delegated_lengths()
            .filter_map(move |length| Prefix::containing(address, length.into()).ok());
        let records = std::iter::once(Prefix::address(address)).chain(delegated);

        let is_leased = |at: &u32| {
            self.records
                .get(*at)
                .is_some_and(|r| r.state() != LeaseState::Free)
        };
        records
            .filter_map(|prefix| self.records.find(prefix))
            .filter(is_leased)
    }

    fn is_delegated_to(&self, lease: u32, link: LinkId, duid: &[u8]) -> bool {
        let is_active = self
            .records
            .get(lease)
            .is_some_and(|r| r.state() == LeaseState::Active);
        let theirs =
            |b: &BindingKey| b.kind == IaKind::Pd && b.link == link && b.duid.as_bytes() == duid;
        is_active && self.records.binding_of(lease).is_some_and(theirs)
    }

    /// Modifies the registry and updates the address's vacancy in its range.
    fn change_registration(&mut self, address: u128, change: impl FnOnce(&mut Registry)) {
        let prefix = Prefix::address(address);
        let before = self.records.vacancy(prefix);
        change(&mut self.records.registered);
        self.sync_vacancy(prefix, before);
    }

    /// Takes up to `room` registration updates for a batch.
    pub(in crate::engine::leases) fn next_registrations(
        &mut self,
        room: usize,
    ) -> Vec<RegistrationUpdate> {
        self.records.registered.next_updates(room)
    }
}
