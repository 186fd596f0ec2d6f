//! Chooses which links and clients use Reconfigure and address registration.
//!
//! These choices use a separate RNG, so this module does not affect runs in which no link enables either service.
//! Client and operator behaviour is in `reconfigure_checks`, `reconfigure_requests` and `registrants`.

use super::clock::{Nanos, secs};
use super::plan::{Operator, Plan};
use super::quirks::Quirk;
use leasehold_proto::reconfigure::ReconfigureSecret;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// Separates this RNG from the others derived from the same seed.
const STREAM: u64 = 0x7265_636f_6e66;
/// At most this many clients register addresses. More would only cost time.
const REGISTERING_MAX: usize = 6;

/// The services of a run besides leases.
#[derive(Debug, Clone, Default)]
pub(super) struct Services {
    /// Mean interval between reconfigure requests; 0 disables them during the fault phase.
    pub(super) reconfigure_interval: Nanos,
}

impl Plan {
    /// Enables Reconfigure and address registration on some links.
    #[must_use]
    pub fn with_services(mut self) -> Self {
        let mut rng = services_rng(self.seed);
        let reconfigure = rng.random_bool(0.5);
        let register = rng.random_bool(0.5);
        for link in &mut self.network.links {
            link.reconfigure = reconfigure && rng.random_bool(0.8);
            link.register_addresses = register && rng.random_bool(0.8);
        }
        let mut registering = 0;
        for number in 0..self.clients.len() {
            let draws = (rng.random_bool(0.8), rng.random_bool(0.5));
            let (accepts, registers) = match self.clients[number].quirk {
                Quirk::CloneOf(of) => (
                    self.clients[of].accepts_reconfigure,
                    self.clients[of].registers,
                ),
                _ => draws,
            };
            let client = &mut self.clients[number];
            client.accepts_reconfigure = accepts;
            client.registers = registers && registering < REGISTERING_MAX;
            registering += usize::from(client.registers);
        }
        if self.secret().is_some() && self.operator != Operator::Quiet {
            self.services.reconfigure_interval = secs(rng.random_range(30..300));
        }
        self
    }

    /// Whether a client's link has Reconfigure.
    pub(super) fn link_has_reconfigure(&self, client: usize) -> bool {
        let name = self.clients[client].attachment.link();
        self.network
            .links
            .iter()
            .any(|l| l.name == name && l.reconfigure)
    }

    /// Whether a client registers addresses, on a link that offers this.
    pub(super) fn is_registering(&self, client: usize) -> bool {
        let name = self.clients[client].attachment.link();
        self.clients[client].registers
            && self
                .network
                .links
                .iter()
                .any(|l| l.name == name && l.register_addresses)
    }

    /// The secret that a store would generate for this configuration; `None` if no link needs one.
    pub(super) fn secret(&self) -> Option<ReconfigureSecret> {
        let bytes =
            [u8::try_from(self.seed % 251).expect("a remainder below 256"); ReconfigureSecret::LEN];
        self.network
            .links
            .iter()
            .any(|l| l.reconfigure)
            .then(|| ReconfigureSecret::new(bytes))
    }
}

pub(super) fn services_rng(seed: u64) -> SmallRng {
    SmallRng::seed_from_u64(seed ^ STREAM)
}
