//! Host reservations (R10): operator edits and checks on their results.
//!
//! Edits use a separate RNG, so this module does not affect runs without hosts. The oracle is unaware of hosts.

mod checker;
mod directed;
mod edits;
mod known;

pub(super) use edits::HostEdit;

use super::clock::{Nanos, secs};
use super::plan::{Plan, Step};
use super::world::World;
use leasehold_model::host::{Access, HostKey, KeyField, Reservation};
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Separates this RNG from the others derived from the same seed.
const STREAM: u64 = 0x68_6f73_7473;

/// The host reservation state of a run.
#[derive(Default)]
pub(super) struct Hosts {
    /// Every host that an operator has defined.
    defined: Vec<v1::Host>,
    /// Committed reservations, each with the time its host or access last changed.
    committed: BTreeMap<Prefix, (Arc<Reservation>, Nanos)>,
    /// What the processes of each slot have read.
    known: BTreeMap<usize, known::KnownReservations>,
}

impl Plan {
    /// In half of the runs, makes operators edit hosts throughout the fault phase.
    pub(super) fn with_hosts(mut self) -> Self {
        let mut rng = SmallRng::seed_from_u64(self.seed ^ STREAM);
        if rng.random_bool(0.5) {
            return self;
        }
        self.ports = (self.clients.len() / 5).max(1);
        let gap = secs(rng.random_range(10..90));
        let mut at = secs(5);
        while at < self.faults_for {
            self.script
                .push((at, Step::Host(HostEdit::Random { seed: rng.random() })));
            // Some edits come back to back, even within one log entry.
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

    pub(super) fn matches_host(&self, client: usize, key: &HostKey) -> bool {
        let field_matches =
            |field: KeyField, value: &[u8]| [&[], value].contains(&key.fields()[field as usize]);
        let duid = &self.clients[client].duid;
        key.link() == self.clients[client].plan.attachment.link()
            && field_matches(KeyField::Duid, duid)
            && (!KeyField::LinkLayer.is_in(key.shape())
                || key.link_layers().any(|address| *address == duid[2..]))
            && field_matches(KeyField::InterfaceId, &self.port_of(client))
    }

    /// Whether a reservation allows a fixed lease for this client.
    fn is_open_to(&self, client: usize, reservation: &Reservation) -> bool {
        let key = reservation
            .host
            .as_ref()
            .filter(|key| self.matches_host(client, key));
        key.is_some_and(|key| match &reservation.access {
            Access::Open => !key.is_port(),
            Access::Only(duid) => duid.as_bytes() == self.clients[client].duid,
            Access::Nobody | Access::Paused(_) => false,
        })
    }

    /// Whether the host of `other` matches a client more specifically than the host of `reservation`.
    fn matches_better(
        &self,
        client: usize,
        other: &Reservation,
        reservation: &Reservation,
    ) -> bool {
        let keys = other.host.as_ref().zip(reservation.host.as_ref());
        let precedence = |key: &HostKey| HostKey::precedence(key.shape());
        keys.is_some_and(|(other, key)| {
            precedence(other) > precedence(key) && self.matches_host(client, other)
        })
    }
}
