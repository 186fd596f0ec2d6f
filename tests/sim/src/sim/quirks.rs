//! Misbehaving clients: rolled back, cloned, without Elapsed Time, or sending a delayed duplicate Release.
//!
//! A delayed message can end a lease that its client obtained later, and DHCPv6 cannot detect this
//! (docs/design/safety.md#guarantees-and-assumptions). Such leases are exempt from checking while the message may
//! still arrive.

use super::client::{Association, ClientState};
use super::clock::{Nanos, secs};
use super::network::client_address;
use super::oracle::{Exemption, Owner};
use super::world::{Event, World, trace};
use leasehold_frontend_core::codec;
use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::Prefix;
use rand::RngExt;
use std::sync::Arc;
use std::time::Duration;

/// Maximum time that a message stays in flight: the packet delay plus a partner's hold time, with some slack.
pub(super) const IN_FLIGHT_MAX: Nanos = secs(15);
/// How long a rolled-back client keeps using its restored leases.
const ROLLBACK_LIFETIME: Duration = Duration::from_secs(60);

/// How a client misbehaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Quirk {
    None,
    /// Is occasionally rolled back like a virtual machine, and renews leases that it held long ago.
    RollsBack,
    /// Its Elapsed Time is always 0.
    NoElapsedTime,
    /// Its Release arrives a second time, when it may have a lease again.
    ReleasesLate,
    /// Has the DUID and IAIDs of another client. The oracle treats the two as one.
    CloneOf(usize),
}

impl Quirk {
    pub(super) fn is_clone(self) -> bool {
        matches!(self, Self::CloneOf(_))
    }
}

impl World {
    /// The client's number for the oracle, which clones share.
    pub(super) fn identity(&self, number: usize) -> usize {
        match self.clients[number].plan.quirk {
            Quirk::CloneOf(original) => original,
            _ => number,
        }
    }

    /// Whether a client shares its DUID with another.
    pub(super) fn is_shared(&self, number: usize) -> bool {
        let identity = self.identity(number);
        identity != number
            || self
                .clients
                .iter()
                .any(|c| c.plan.quirk == Quirk::CloneOf(number))
    }

    /// A clone's Renew or Rebind may end leases that the other clone uses, so exempt those from checking for a while.
    pub(super) fn exempt_clone_leases(&mut self, number: usize) {
        if !self.is_shared(number) {
            return;
        }
        let client = self.identity(number);
        let Some(exchange) = &self.clients[number].exchange else {
            return;
        };
        if matches!(exchange.message, msg::RENEW | msg::REBIND) {
            for (kind, iaid, used) in exchange.ias.clone() {
                let until = self.now + IN_FLIGHT_MAX;
                self.oracle.exempt(
                    until,
                    Owner { client, kind, iaid },
                    Exemption::AllExcept(used),
                );
            }
        }
    }

    /// Runs the client's quirk at T1 instead of a renewal. Returns whether it did.
    pub(super) fn client_run_quirk(&mut self, number: usize, now: LocalTime) -> bool {
        let client = &mut self.clients[number];
        if client.plan.quirk != Quirk::RollsBack {
            return false;
        }
        let saved = std::mem::replace(&mut client.saved, client.associations.clone());
        self.client_roll_back(number, now, saved)
    }

    /// Restores a client's saved leases and starts renewing them. Returns `false` if there are none.
    pub(super) fn client_roll_back(
        &mut self,
        number: usize,
        now: LocalTime,
        to: Vec<Association>,
    ) -> bool {
        if to.iter().all(|a| a.leases.is_empty()) {
            return false;
        }
        let client = &mut self.clients[number];
        client.associations = to;
        let leases = client
            .associations
            .iter_mut()
            .flat_map(|a: &mut Association| &mut a.leases);
        for lease in leases {
            lease.1 = now + ROLLBACK_LIFETIME;
        }
        client.t2 = now + ROLLBACK_LIFETIME / 2;
        self.counts.rollbacks += 1;
        trace!(self, "client {number} is rolled back");
        let message = if self.rng.random_bool(0.5) {
            msg::RENEW
        } else {
            msg::REBIND
        };
        self.client_start_exchange(number, now, message);
        true
    }

    /// Exempts leases from checking while their Release or Decline may be queued in a paused process's socket. It
    /// could end a lease that the client has since regained.
    pub(super) fn exempt_while_paused(&mut self, owner: Owner, ended: &[Prefix]) {
        let paused = self
            .fronts
            .iter()
            .filter(|f| f.is_paused())
            .map(|f| f.paused_until)
            .max();
        if let Some(until) = paused {
            let exemption = Exemption::Only(ended.to_vec());
            self.oracle
                .exempt(until.saturating_add(IN_FLIGHT_MAX), owner, exemption);
        }
    }

    /// Schedules a delayed duplicate Release for clients with that quirk.
    pub(super) fn maybe_replay_release(&mut self, number: usize, message: &[u8]) {
        if self.clients[number].plan.quirk == Quirk::ReleasesLate
            && self.clients[number].state == ClientState::Releasing
            && self.healed_at.is_none()
        {
            let delay = self.rng.random_range(secs(20)..secs(200));
            self.after(
                delay,
                Event::ReplayRelease {
                    client: number,
                    bytes: Arc::from(message),
                },
            );
        }
    }

    /// Delivers an old Release a second time.
    pub(super) fn replay_release(&mut self, number: usize, bytes: &[u8]) {
        if self.healed_at.is_some() {
            return;
        }
        self.counts.late_releases += 1;
        trace!(self, "client {number}: an old Release arrives again");
        let client = self.identity(number);

        // It can end the leases that it lists, even one that the client regains while it is in flight.
        let message = codec::decode(bytes)
            .expect("the client has encoded it")
            .message;
        for ia in &message.ias {
            let listed = ia
                .leases()
                .flat_map(|lease| Prefix::new(lease.bits, lease.len_bits.into()));
            let owner = Owner {
                client,
                kind: ia.kind,
                iaid: ia.iaid,
            };
            self.oracle.exempt(
                self.now + IN_FLIGHT_MAX,
                owner,
                Exemption::Only(listed.collect()),
            );
        }
        self.client_datagram(number, bytes.to_vec(), client_address(number));
    }
}
