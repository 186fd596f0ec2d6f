//! Clients that misbehave: rolled back to an old state, cloned, without Elapsed Time, or with a late second Release.
//!
//! A message under way can contradict a lease that the same client has by now, and may end it. DHCPv6 cannot tell this
//! from the client's wish (docs/design/safety.md#guarantees-and-assumptions). So such a lease is not checked while the message
//! may still arrive.

use super::client::{Association, Doing};
use super::clock::{Nanos, secs};
use super::network::client_address;
use super::oracle::{Disowning, Holder};
use super::world::{Event, World, note};
use leasehold_frontend::codec::wire::msg;
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::Prefix;
use rand::Rng;
use std::sync::Arc;
use std::time::Duration;

/// How long a message may be under way: the flight and a partner's keeping, with some reserve.
pub(super) const UNDER_WAY_MAX: Nanos = secs(15);
/// How long a client that was rolled back goes on using its remembered leases.
const BELIEVES: Duration = Duration::from_secs(60);

/// How a client misbehaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Oddity {
    /// It behaves normally.
    None,
    /// It is rolled back now and then, as virtual machines are, and asks to renew leases that it held long ago.
    RollsBack,
    /// Its Elapsed Time is always 0.
    NoElapsedTime,
    /// Its Release arrives a second time, when it may have a lease again.
    ReleasesLate,
    /// It has the DUID and IAIDs of another client. The judge treats both as one.
    CloneOf(usize),
}

impl Oddity {
    pub(super) fn is_clone(self) -> bool {
        matches!(self, Self::CloneOf(_))
    }
}

impl World {
    /// The client as which the judge knows it: clones count as one.
    pub(super) fn identity(&self, number: usize) -> usize {
        match self.clients[number].plan.oddity {
            Oddity::CloneOf(of) => of,
            _ => number,
        }
    }

    /// Whether a client shares its DUID with another.
    pub(super) fn is_shared(&self, number: usize) -> bool {
        let identity = self.identity(number);
        identity != number || self.clients.iter().any(|c| c.plan.oddity == Oddity::CloneOf(number))
    }

    /// When a clone says which leases it uses, this may end leases that the other clone uses. So these are not judged
    /// for a while.
    pub(super) fn clone_speaks(&mut self, number: usize) {
        if !self.is_shared(number) {
            return;
        }
        let client = self.identity(number);
        let Some(exchange) = &self.clients[number].exchange else { return };
        if matches!(exchange.message, msg::RENEW | msg::REBIND) {
            for (kind, iaid, used) in exchange.ias.clone() {
                let until = self.now + UNDER_WAY_MAX;
                self.oracle.disowns(until, Holder { client, kind, iaid }, Disowning::OnlyFor(used));
            }
        }
    }

    /// What an odd client does at T1 instead of a renewal. Returns false if it does nothing odd.
    pub(super) fn client_is_odd(&mut self, number: usize, now: LocalTime) -> bool {
        let client = &mut self.clients[number];
        if client.plan.oddity != Oddity::RollsBack {
            return false;
        }
        let remembered = std::mem::replace(&mut client.remembered, client.associations.clone());
        self.client_rolls_back(number, now, remembered)
    }

    /// Restores an earlier state of a client's machine, which then uses the leases of that time. Returns false if
    /// there were none.
    pub(super) fn client_rolls_back(&mut self, number: usize, now: LocalTime, to: Vec<Association>) -> bool {
        if to.iter().all(|a| a.leases.is_empty()) {
            return false;
        }
        let client = &mut self.clients[number];
        client.associations = to;
        let leases = client.associations.iter_mut().flat_map(|a: &mut Association| &mut a.leases);
        leases.for_each(|lease| lease.1 = now + BELIEVES);
        client.t2 = now + BELIEVES / 2;
        self.counts.rollbacks += 1;
        note!(self, "client {number} is rolled back");
        let message = if self.rng.random_bool(0.5) { msg::RENEW } else { msg::REBIND };
        self.client_begins(number, now, message);
        true
    }

    /// A Release or Decline may wait in the socket of a stopped process. When it is read, it may end a lease that the
    /// client was given again meanwhile.
    pub(super) fn waits_where_paused(&mut self, holder: Holder, ended: &[Prefix]) {
        let paused = self.fronts.iter().filter(|f| f.is_paused()).map(|f| f.paused_until).max();
        if let Some(until) = paused {
            let disowning = Disowning::Against(ended.to_vec());
            self.oracle.disowns(until.saturating_add(UNDER_WAY_MAX), holder, disowning);
        }
    }

    /// Some clients' Release arrives a second time, much later.
    pub(super) fn maybe_release_again(&mut self, number: usize, message: &[u8]) {
        if self.clients[number].plan.oddity == Oddity::ReleasesLate
            && self.clients[number].doing == Doing::Releasing
            && self.healed_at.is_none()
        {
            let delay = self.rng.random_range(secs(20)..secs(200));
            self.after(delay, Event::ReleaseAgain { client: number, bytes: Arc::from(message) });
        }
    }

    /// Delivers an old Release a second time.
    pub(super) fn release_again(&mut self, number: usize, bytes: &[u8]) {
        if self.healed_at.is_some() {
            return;
        }
        self.counts.late_releases += 1;
        note!(self, "client {number}: an old Release arrives again");
        let client = self.identity(number);
        for association in self.clients[number].associations.clone() {
            let held: Vec<Prefix> = association.leases.iter().map(|l| l.0).collect();
            let holder = Holder { client, kind: association.kind, iaid: association.iaid };
            self.oracle.disowns(self.now + UNDER_WAY_MAX, holder, Disowning::Against(held));
        }
        self.client_datagram(number, bytes.to_vec(), client_address(number));
    }
}
