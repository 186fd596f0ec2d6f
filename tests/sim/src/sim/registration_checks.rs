//! Checks on every log entry and response that leases and registered addresses (RFC 9686) do not conflict.
//!
//! - In the store, no registered address lies within a lease that is not free.
//! - A frontend never creates a lease on an address it knows to be registered.
//! - A frontend never registers an address it has itself leased out.
//!
//! A frontend's knowledge is derived from the messages it read and sent. An address whose registration the client has
//! ended is not checked, because the frontend may not have reported that yet. A registration is not a promise: the
//! last client to register wins.

use super::client::Client;
use super::clock::{Nanos, secs};
use super::plan::Flavour;
use super::quirks::{IN_FLIGHT_MAX, Quirk};
use super::world::World;
use leasehold_frontend_core::codec::reply::ServerMessage;
use leasehold_frontend_core::codec::wire::opt;
use leasehold_model::session::{FromStore, StoreEvent};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::registration::Registration;
use leasehold_proto::types::{LogIndex, Prefix};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::time::Duration;

/// The registrations known to a frontend process.
#[derive(Debug, Default)]
pub(super) struct KnownRegistrations {
    round: u64,
    /// Known registered addresses, each with the round in which the frontend learned of it.
    known: BTreeMap<u128, u64>,
    /// Addresses whose registration a client has ended. The frontend may know this before the store does.
    ended: BTreeSet<u128>,
}

impl KnownRegistrations {
    /// Starts a round. Its responses need not reflect anything the frontend learns from here on.
    pub(super) fn start_round(&mut self) {
        self.round += 1;
    }

    fn apply(&mut self, registration: &Registration) {
        if registration.has_ended() {
            self.known.remove(&registration.address);
        } else {
            self.known.entry(registration.address).or_insert(self.round);
        }
    }

    fn was_known(&self, address: u128) -> bool {
        !self.ended.contains(&address)
            && self
                .known
                .get(&address)
                .is_some_and(|since| *since < self.round)
    }
}

impl World {
    /// Records the registrations in a message that a frontend has read.
    pub(super) fn record_known_registrations(&mut self, slot: usize, message: &FromStore) {
        let registered = &mut self.fronts[slot].registered;
        match message {
            // Its state may be stale. The reload lists the registrations that still exist.
            FromStore::Welcome(welcome) if !welcome.resumed => registered.known.clear(),
            FromStore::Load(chunk) => {
                for registration in &chunk.registrations {
                    registered.apply(registration);
                }
            }
            FromStore::Entry(entry) => {
                for event in &entry.events {
                    if let StoreEvent::Registration(registration) = event {
                        registered.apply(registration);
                    }
                }
            }
            _ => {}
        }
    }

    /// Checks a computed Addr-reg-reply.
    pub(super) fn check_registration_reply(&mut self, slot: usize, message: &ServerMessage<'_>) {
        let data = message.options.first(opt::IA_ADDR).unwrap_or_default();
        let (Some(address), Some(valid)) = (data.first_chunk::<16>(), data.last_chunk::<4>())
        else {
            self.fail(format!(
                "SV-381: frontend {slot} sent an Addr-reg-reply without an address"
            ));
            return;
        };
        let address = u128::from_be_bytes(*address);
        let registered = &mut self.fronts[slot].registered;
        if *valid == [0; 4] {
            registered.ended.insert(address);
            return;
        }
        registered.ended.remove(&address);
        let round = registered.round;
        registered.known.entry(address).or_insert(round);
        let me = (slot, self.fronts[slot].generation);
        let prefix = Prefix::address(address);
        let held = self
            .oracle
            .owner_of(self.now, prefix)
            .filter(|(_, by)| *by == me);
        if let Some((client, _)) = held
            && !self.is_overridden(slot)
            && !self.is_unsettled(prefix)
        {
            let address = Ipv6Addr::from_bits(address);
            self.fail(format!(
                "SV-381: frontend {slot} registers {address}, which it leased to client {client}"
            ));
        }
    }

    /// Returns a violation if a computed Reply creates a lease on a registered address.
    pub(super) fn check_not_registered(
        &self,
        slot: usize,
        duid: &[u8],
        iaid: u32,
        prefix: Prefix,
    ) -> Option<String> {
        // Replies that wait for their commit may have been computed some rounds ago.
        if !prefix.is_address() || self.plan.flavour == Flavour::CommitWait {
            return None;
        }
        if !self.fronts[slot].registered.was_known(prefix.bits()) {
            return None;
        }
        // A reservation takes precedence over a registration.
        if self.is_fixed(slot, duid, prefix, Duration::ZERO) {
            return None;
        }
        // A misbehaving client may keep claiming an earlier lease.
        let may_still_claim = |c: &Client| c.duid == duid && c.plan.quirk != Quirk::None;
        // Some leases are infinite.
        let is_expired = |until: Nanos| until < self.now.saturating_sub(IN_FLIGHT_MAX + secs(5));
        let is_new = match self.promised.get(&(prefix, duid.to_vec(), iaid)) {
            None => true,
            Some(promised) => {
                is_expired(promised.until) && !self.clients.iter().any(may_still_claim)
            }
        };
        is_new.then(|| format!("leases {prefix}, which it knows to be registered"))
    }

    /// After an entry that changed a registration or a lease, checks that the address does not have both.
    pub(super) fn check_registration_conflict(&mut self, address: u128, index: LogIndex) {
        let machine = &self.store.reference;
        let registered = machine.registration(address).is_some();
        let leased = machine
            .lease_covering(address)
            .is_some_and(|l| l.state != LeaseState::Free);
        if registered && leased {
            let address = Ipv6Addr::from_bits(address);
            self.fail(format!(
                "{address} is registered and leased after entry {index}"
            ));
        }
    }

    /// Counts registrations taken over by another client.
    pub(super) fn record_registration(&mut self, registration: &Registration) {
        let before = if registration.has_ended() {
            self.registrants.remove(&registration.address)
        } else {
            self.registrants
                .insert(registration.address, registration.duid.clone())
        };
        let taken_over =
            !registration.has_ended() && before.is_some_and(|before| before != registration.duid);
        self.counts.registrations_taken_over += u64::from(taken_over);
    }
}
