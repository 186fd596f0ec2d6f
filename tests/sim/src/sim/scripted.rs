//! Scripted runs: a base plan without random faults, the client steps, and the scenario for R5 and R7. Scenarios for
//! individual safeguards are in `directed`.
//!
//! Only the steps are fixed. Times, clients and lifetimes are drawn from the seed.

use super::clock::{ms, secs};
use super::faults::Fault;
use super::plan::{ClientAction, Flavour, Operator, Plan, Step};
use super::quirks::Quirk;
use super::sabotage::Sabotage;
use super::world::World;
use leasehold_frontend_core::codec::wire::msg;

impl Plan {
    /// A frontend assigns leases while disconnected from the store, then crashes permanently without reporting them.
    /// Its partner receives all client traffic and must preserve every lease (R5, R7).
    #[must_use]
    pub fn partner_dies(seed: u64) -> Self {
        let mut plan = Self::quiet(seed, Flavour::Balanced);
        plan.never_silent = true;
        let frontend = usize::try_from(seed % 2).expect("a remainder of two");
        // Clients start within the first minute, so some get their leases during the partition.
        let cut = Fault::StoreCut {
            slot: frontend * 2,
            up: true,
            down: true,
        };
        let cut_at = secs(15) + ms(seed % 7 * 900);
        plan.script = vec![
            (cut_at, Step::Inject(cut)),
            (
                cut_at + secs(4),
                Step::Inject(Fault::FrontCrash { frontend }),
            ),
            (cut_at + secs(5), Step::Clear(cut)),
        ];
        plan
    }

    /// A plan with a reliable network and no faults, misbehaving clients or operator actions.
    pub(super) fn quiet(seed: u64, flavour: Flavour) -> Self {
        let mut plan = Self::new(seed, flavour, Sabotage::None)
            .without_faults()
            .with_operator(Operator::Quiet);
        for client in &mut plan.clients {
            client.quirk = Quirk::None;
            client.churn_percent = 0;
        }
        plan.faults_for = secs(900);
        plan
    }
}

impl World {
    /// Makes every client perform the action.
    pub(super) fn all_clients(&mut self, action: ClientAction) {
        for number in 0..self.clients.len() {
            let client = &mut self.clients[number];
            let now = client.clock.local(self.now);
            let has_leases = client.associations.iter().any(|a| !a.leases.is_empty());
            match action {
                ClientAction::Release if has_leases => {
                    self.counts.releases += 1;
                    self.client_start_exchange(number, now, msg::RELEASE);
                }
                ClientAction::Release => {}
                ClientAction::Save => client.saved = client.associations.clone(),
                ClientAction::RollBack => {
                    let remembered = client.saved.clone();
                    self.client_roll_back(number, now, remembered);
                }
            }
            self.client_schedule_wake(number);
        }
    }
}
