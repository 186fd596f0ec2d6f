//! Scripted runs, one for each safeguard of R10. Several clients share one port and a pool of one address.

use super::HostEdit;
use crate::sim::client::{Attachment, ClientPlan};
use crate::sim::clock::secs;
use crate::sim::faults::Fault;
use crate::sim::plan::{Flavour, Plan, Step};

impl Plan {
    /// The address is reserved while a client holds it and one partner is disconnected.
    #[must_use]
    pub fn reserved_in_use(seed: u64) -> Self {
        Self::one_address(seed).with_reservation(100, 0, false)
    }

    /// The reservation moves to another host while one partner is disconnected.
    #[must_use]
    pub fn reservation_moved(seed: u64) -> Self {
        Self::one_address(seed)
            .with_reservation(0, 0, false)
            .with_reservation(100, 1, false)
    }

    /// The address is reserved for the port.
    #[must_use]
    pub fn shared_port(seed: u64) -> Self {
        Self::one_address(seed).with_reservation(0, 0, true)
    }

    fn one_address(seed: u64) -> Self {
        let mut plan = Self::quiet(seed, Flavour::Single);
        let attachment = Attachment::Relayed(1);
        plan.clients = vec![
            ClientPlan {
                attachment,
                addresses: 1,
                prefixes: 0,
                ..plan.clients[0].clone()
            };
            4
        ];
        plan.network
            .pools
            .retain(|pool| pool.link == attachment.link() && pool.length_bits == 128);
        plan.network.relationships[0].pools = vec![plan.network.pools[0].name.clone()];
        plan.faults_for = secs(300);
        let slot = if seed.is_multiple_of(2) { 0 } else { 2 };
        plan.script.push((
            secs(90),
            Step::Inject(Fault::StoreCut {
                slot,
                up: true,
                down: true,
            }),
        ));
        plan
    }

    fn with_reservation(mut self, at_secs: u64, client: usize, by_port: bool) -> Self {
        self.script.push((
            secs(at_secs),
            Step::Host(HostEdit::FirstAddress { client, by_port }),
        ));
        self
    }
}
