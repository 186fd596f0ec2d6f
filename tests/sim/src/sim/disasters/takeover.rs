//! Stores of two nodes, and an operator who runs `leasehold recover --lost` when one of them fails.

use super::Disaster;
use crate::sim::clock::{Nanos, ms, secs};
use crate::sim::faults::Fault;
use crate::sim::frontend::MachineFault;
use crate::sim::plan::{Flavour, Plan, Step};
use crate::sim::sabotage::Sabotage;
use crate::sim::world::{World, trace};
use leasehold_store_core::recovery::{self, Options, Refusal, diagnose};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// When the survivor stops receiving entries, in the scripted runs.
const BEHIND_AT: Nanos = secs(70);
const LOST_AT: Nanos = secs(200);
const COMMAND_AT: Nanos = secs(220);

impl Plan {
    /// Machines with a store node and a frontend each fail in turn, among all other faults.
    #[must_use]
    pub fn takeovers(seed: u64) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed ^ 0x7461_6b65);
        let flavours = [
            Flavour::Scarce,
            Flavour::Balanced,
            Flavour::Roomy,
            Flavour::CommitWait,
        ];
        let flavour = flavours[rng.random_range(0..flavours.len())];
        let mut plan = Self::new(seed, flavour, Sabotage::None)
            .with_hosts()
            .with_journals();
        plan.nodes = 2;
        plan.journals = true;

        let mut at = secs(60);
        while at + secs(400) < plan.faults_for {
            let lost = rng.random_range(0..2);
            let survivor = 1 - lost;
            let command_at = at + rng.random_range(secs(5)..secs(150));
            let back_at = command_at + rng.random_range(ms(1)..secs(200));
            let machine = |frontend, fault| Fault::Machine { frontend, fault };

            // The operator may be wrong about the machine being off.
            if rng.random_bool(0.7) {
                plan.during(at, back_at, Fault::NodeCrash { node: lost });
                plan.during(at, back_at, machine(lost, MachineFault::PowerCut));
            } else {
                plan.during(at, back_at, Fault::NodePartition { node: lost });
            }

            let fates = [
                None,
                Some(MachineFault::Shutdown),
                Some(MachineFault::PowerCut),
            ];
            if let Some(fault) = fates[rng.random_range(0..fates.len())] {
                let reboot_at = rng.random_range(at..command_at - secs(2));
                plan.during(reboot_at, reboot_at + secs(1), machine(survivor, fault));
                plan.during(
                    reboot_at,
                    reboot_at + secs(1),
                    Fault::NodeCrash { node: survivor },
                );
            }

            plan.disaster_at(command_at, Disaster::OthersDeclaredLost { survivor });
            at = back_at + rng.random_range(secs(1)..secs(200));
        }
        plan
    }

    /// Two of three nodes are lost, after they have committed entries without the third.
    #[must_use]
    pub fn survivor_of_three(seed: u64) -> Self {
        let mut plan = Self::first_node_survives(seed, 3);
        plan.during(
            BEHIND_AT,
            COMMAND_AT + ms(1),
            Fault::NodePartition { node: 0 },
        );
        plan
    }

    /// The survivor has missed the end of its own removal, after which the other node has continued alone.
    #[must_use]
    pub fn survivor_was_leaving(seed: u64) -> Self {
        let mut plan = Self::first_node_survives(seed, 2);
        plan.during(
            BEHIND_AT,
            COMMAND_AT + ms(1),
            Fault::NodePartition { node: 0 },
        );
        plan.disaster_at(BEHIND_AT + ms(1), Disaster::RemovalMissed { node: 0 });
        plan
    }

    /// The survivor is reverted, and only the frontends' disks show that.
    #[must_use]
    pub fn survivor_reverted(seed: u64) -> Self {
        let mut plan = Self::first_node_survives(seed, 2);
        plan.journals = true;
        // A connected node of the model would catch up even without a leader.
        plan.during(
            LOST_AT,
            COMMAND_AT + ms(1),
            Fault::NodePartition { node: 0 },
        );
        plan.disaster_at(LOST_AT + ms(500), Disaster::NodeReverted { node: 0 });
        plan
    }

    /// The other nodes fail, and both frontends restart.
    fn first_node_survives(seed: u64, nodes: usize) -> Self {
        let mut plan = Self::reassigned(seed, 100, secs(60));
        plan.nodes = nodes;
        for node in 1..nodes {
            plan.during(LOST_AT, LOST_AT + secs(60), Fault::NodeCrash { node });
        }
        plan.disaster_at(COMMAND_AT, Disaster::OthersDeclaredLost { survivor: 0 });
        plan.with_restart(0, LOST_AT).with_restart(1, LOST_AT)
    }

    fn disaster_at(&mut self, at: Nanos, disaster: Disaster) {
        self.script
            .push((at, Step::Inject(Fault::Disaster(disaster))));
    }
}

impl World {
    /// Takes over, or restores if the planner refuses that.
    pub(super) fn declare_others_lost(&mut self, survivor: usize) {
        let node = &self.store.nodes[survivor];
        // The operator never takes over on both.
        let was_demoted = !node.is_voter && !node.is_changing_members;
        if !node.up
            || was_demoted
            || self.store.has_quorum()
            || self.store.voters().count() == 1 && node.is_voter
        {
            return;
        }

        let mut survey = self.survey(Some(&self.image_of(&node.machine)), false);
        for lost in survey.nodes.split_off(1) {
            survey.unreachable.insert(lost.info.name, String::new());
        }
        let info = &mut survey.nodes[0].info;
        info.is_membership_settled = !node.is_changing_members;
        info.state.get_or_insert_default().last_index = node.log_len as u64;

        let options = Options {
            lost: survey.unreachable.keys().cloned().collect(),
            ..Options::default()
        };
        match diagnose(&survey, &[], &options) {
            Ok(Some(recovery::Plan::TakeOver(_))) => self.take_over(survivor),
            Ok(None) | Err(Refusal::NoTakeover(_)) if self.plan.disasters.loses_data => {
                self.strike(Disaster::MajorityLost { survivor })
            }
            other => self.fail(format!("`recover --lost` does not take over: {other:?}")),
        }
    }

    fn take_over(&mut self, survivor: usize) {
        trace!(self, "store node {survivor} takes over");
        self.counts.takeovers_of_the_store += 1;

        let node = &self.store.nodes[survivor];
        let lost = self.store.log.len() - node.log_len;
        if lost > 0 {
            let image = self.image_of(&node.machine);
            self.fail(format!("R11: a takeover loses {lost} committed entries"));

            // A sabotaged run continues, and no duplicate in it is excused.
            self.revert_store(&image);
            self.record_witness();
        }

        self.crash_node(survivor);
        for (at, node) in self.store.nodes.iter_mut().enumerate() {
            node.is_voter = at == survivor;
        }
        self.restart_node(survivor);
    }
}
