//! Fixed leases that come and go (R10): what operators write down, and how the result is judged.
//!
//! The random choices have their own generator, so a run without hosts is the same as without this module. The oracle knows
//! nothing of hosts.

mod directed;
mod edits;
mod judge;
mod known;

pub(super) use edits::HostEdit;

use super::clock::{Nanos, secs};
use super::plan::{Plan, Step};
use super::world::World;
use leasehold_proto::host::{Access, HostKey, KeyField, Reservation};
use leasehold_proto::v1;
use leasehold_proto::words::Prefix;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Makes this random generator different from all others of the same seed.
const STREAM: u64 = 0x68_6f73_7473;

/// What a run remembers of hosts.
#[derive(Default)]
pub(super) struct Hosts {
    /// Every host that an operator wrote down.
    written: Vec<v1::Host>,
    /// The reservations by the log, each with the time at which its host or its access last changed.
    committed: BTreeMap<Prefix, (Arc<Reservation>, Nanos)>,
    /// What the processes of each slot have read.
    known: BTreeMap<usize, known::Known>,
}

impl Plan {
    /// In half of the runs, operators edit hosts as long as faults last.
    pub(super) fn with_hosts(mut self) -> Self {
        let mut rng = SmallRng::seed_from_u64(self.seed ^ STREAM);
        if rng.random_bool(0.5) {
            return self;
        }
        self.ports = (self.clients.len() / 5).max(1);
        let gap = secs(rng.random_range(10..90));
        let mut at = secs(5);
        while at < self.faults_for {
            self.script.push((at, Step::Host(HostEdit::Drawn { seed: rng.random() })));
            // Some edits follow each other at once, even in one log entry.
            at += rng.random_range(0..gap * 2) >> [0, 0, 0, 5, 30][rng.random_range(0..5)];
        }
        self
    }
}

impl World {
    /// The Interface-Id that a relay adds to the messages of a client.
    pub(super) fn port_of(&self, client: usize) -> Vec<u8> {
        format!("port-{}", 7 + self.identity(client) % self.plan.ports).into_bytes()
    }

    pub(super) fn fits(&self, client: usize, key: &HostKey) -> bool {
        let is = |field: KeyField, value: &[u8]| [&[], value].contains(&key.fields()[field as usize]);
        let duid = &self.clients[client].duid;
        key.link() == self.clients[client].plan.attachment.link()
            && is(KeyField::Duid, duid)
            && is(KeyField::LinkLayer, &duid[2..])
            && is(KeyField::InterfaceId, &self.port_of(client))
    }

    /// Whether a reservation allows a fixed lease for this client.
    fn is_open_to(&self, client: usize, reservation: &Reservation) -> bool {
        let key = reservation.host.as_ref().filter(|key| self.fits(client, key));
        key.is_some_and(|key| match &reservation.access {
            Access::Open => !key.is_port(),
            Access::Only(duid) => duid.as_bytes() == self.clients[client].duid,
            Access::Nobody | Access::Paused(_) => false,
        })
    }

    /// Whether the host of `other` fits a client better than the host of `reservation`.
    fn fits_better(&self, client: usize, other: &Reservation, reservation: &Reservation) -> bool {
        let keys = other.host.as_ref().zip(reservation.host.as_ref());
        keys.is_some_and(|(other, key)| other.shape() > key.shape() && self.fits(client, other))
    }
}
