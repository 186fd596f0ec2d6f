//! Adds disasters to plans.

use super::Disaster;
use crate::sim::client::ClientPlan;
use crate::sim::clock::{Nanos, ms, secs};
use crate::sim::directed::{Setup, client_cut};
use crate::sim::faults::Fault;
use crate::sim::plan::{ClientAction, Flavour, Operator, Plan, Step};
use crate::sim::sabotage::Sabotage;
use leasehold_proto::v1::BucketMode;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// Separates this RNG from the others derived from the same seed.
const STREAM: u64 = 0x6469_7361;
/// Time for the operator to recover from a loss that only shows when the faults end.
const LAST_RECOVERY: Nanos = secs(300);

#[derive(Debug, Clone, Default)]
pub(in crate::sim) struct DisasterPlan {
    /// Whether the run has disasters.
    pub(in crate::sim) loses_data: bool,
    /// All frontends stay up and connected.
    pub(super) spares_frontends: bool,
    /// Time from a disaster until the operator restores the cluster.
    pub(super) recovery_delay: Nanos,
    /// The number of clients that stay away until a restore, one for each.
    pub(in crate::sim) newcomers: usize,
}

impl Plan {
    /// Adds disasters throughout the fault phase, some in quick succession.
    pub(in crate::sim) fn with_disasters(mut self) -> Self {
        let mut rng = SmallRng::seed_from_u64(self.seed ^ STREAM);
        self.expect_disasters(rng.random_range(secs(3)..secs(90)));
        self.settling_for += LAST_RECOVERY;
        self.healing_for += LAST_RECOVERY;
        let mut at = rng.random_range(secs(60)..self.faults_for.min(secs(900)));
        while at < self.faults_for {
            let since = at - (rng.random_range(0..at.min(secs(900))) >> rng.random_range(0..4));
            self.draw_disaster(since, at, &mut rng);
            if rng.random_bool(0.7) {
                for frontend in 0..self.frontends.len() {
                    self.draw_fate(frontend, at, &mut rng);
                }
            }
            let gap = [secs(4), secs(120), secs(1000), secs(2000)][rng.random_range(0..4)];
            at += self.disasters.recovery_delay + rng.random_range(0..gap);
        }
        self
    }

    /// Leases, hosts and pools change quickly, so that saved data is soon wrong. Other faults are rare enough for many
    /// handovers to complete.
    #[must_use]
    pub fn disasters_under_churn(seed: u64) -> Self {
        use Flavour::{Alone, Auto, Balanced, Scarce, Single, Three};
        let mut rng = SmallRng::seed_from_u64(!seed ^ STREAM);
        let flavours = [Alone, Auto, Balanced, Scarce, Scarce, Single, Three];
        let mut plan = Self::new(
            seed,
            flavours[rng.random_range(0..flavours.len())],
            Sabotage::None,
        );
        for client in &mut plan.clients {
            client.churn_percent = 40;
        }
        plan.operator = Operator::Careful;
        plan.fault_gap = rng.random_range(secs(60)..secs(300));
        for _ in 0..rng.random_range(0..30) {
            let at = rng.random_range(0..plan.faults_for);
            plan.during(
                at,
                at + rng.random_range(0..secs(400)),
                Fault::Configure { seed: rng.random() },
            );
        }
        plan.with_disasters().with_hosts()
    }

    /// The network and the hosts change after the backup, and then all frontends survive two disasters. No client may
    /// be renumbered, and new clients must be served within a minute of each restore.
    #[must_use]
    pub fn frontends_survive(seed: u64) -> Self {
        use Flavour::{Alone, Auto, Balanced, CommitWait, Large, Pairs, Roomy, Shared, Three};

        let mut rng = SmallRng::seed_from_u64(seed ^ STREAM);
        let flavours = [
            Alone, Auto, Balanced, CommitWait, Large, Pairs, Roomy, Shared, Three,
        ];
        let mut plan = Self::quiet(seed, flavours[rng.random_range(0..flavours.len())]);

        for client in plan.clients.iter_mut().step_by(2) {
            client.churn_percent = 40;
        }
        let newcomer = ClientPlan {
            churn_percent: 0,
            ..plan.clients[0].clone()
        };
        plan.clients.extend([newcomer.clone(), newcomer]);

        // Hosts are edited until this time.
        plan.faults_for = secs(200);
        plan = plan.with_services().with_hosts();
        plan.faults_for = secs(400);
        plan.send_stall_probability = 0.0;
        plan.expect_disasters(secs(8));
        plan.disasters.spares_frontends = true;
        plan.disasters.newcomers = 2;
        plan.all_can_be_served = false;

        plan.script.push((secs(150), Step::Autonomy { secs: 300 }));
        for at in [secs(220), rng.random_range(secs(230)..secs(380))] {
            plan.draw_disaster(at - rng.random_range(secs(20)..secs(200)), at, &mut rng);
        }

        plan
    }

    /// The store is restored twice without a backup, and its only frontend is unreachable the second time. Both
    /// clusters have the same incarnation, so they give the frontend the same epoch.
    #[must_use]
    pub fn restores_with_equal_epochs(seed: u64) -> Self {
        let mut plan = Self::quiet(seed, Flavour::Roomy);
        plan.network.relationships[0].secondary.clear();
        plan.frontends.truncate(1);
        plan.expect_disasters(secs(5));
        plan.faults_for = secs(120);
        plan.during(secs(70), secs(71), Fault::FrontCrash { frontend: 0 });
        plan.during(
            secs(100),
            secs(110),
            Fault::StoreCut {
                slot: 0,
                up: true,
                down: true,
            },
        );
        for at in [secs(70), secs(100)] {
            plan.during(at, Nanos::MAX, Fault::Disaster(Disaster::BackupLostToo));
        }
        plan
    }

    /// The store is reverted while one frontend restarts and its partner is unreachable. Clients use the restarted
    /// one, which assigns addresses that have passed to other clients since the snapshot.
    #[must_use]
    pub fn witness_arrives_late(seed: u64) -> Self {
        let setup = Setup {
            clients: 20,
            addresses: 8,
            valid_secs: 100,
            mclt_secs: 100,
            autonomy_secs: 120,
        };
        let (mut plan, _) = Self::from_setup(seed, &setup);
        plan.expect_disasters(secs(100));
        plan.script.push((secs(70), Step::Backup));
        plan.script
            .push((secs(71), Step::Clients(ClientAction::Release)));
        plan.during(secs(200), secs(201), Fault::FrontCrash { frontend: 0 });
        plan.during(
            secs(200),
            secs(260),
            Fault::StoreCut {
                slot: 2,
                up: true,
                down: true,
            },
        );
        plan.during(
            secs(200),
            Nanos::MAX,
            Fault::Disaster(Disaster::StoreReverted),
        );
        plan
    }

    /// A restarted frontend joins a restored cluster that has no network yet, and then reaches an empty cluster. Its
    /// partner, the only witness, is unreachable.
    #[must_use]
    pub fn session_without_network(seed: u64) -> Self {
        let setup = Setup {
            clients: 20,
            addresses: 8,
            valid_secs: 100,
            mclt_secs: 100,
            autonomy_secs: 120,
        };
        let (mut plan, _) = Self::from_setup(seed, &setup);
        plan.expect_disasters(secs(20));
        plan.network.relationships[0].buckets = BucketMode::LoadBalancing.into();
        plan.during(secs(100), secs(101), Fault::FrontCrash { frontend: 0 });
        plan.during(
            secs(100),
            secs(145),
            Fault::StoreCut {
                slot: 2,
                up: true,
                down: true,
            },
        );
        plan.during(
            secs(100),
            Nanos::MAX,
            Fault::Disaster(Disaster::BackupLostToo),
        );
        plan.during(
            secs(130),
            Nanos::MAX,
            Fault::Disaster(Disaster::EmptyCluster),
        );
        plan
    }

    /// Clients reach only a disconnected frontend, until the store has expired their leases. That frontend crashes,
    /// and the store is lost before they have renewed again.
    #[must_use]
    pub fn extensions_never_reported(seed: u64) -> Self {
        let setup = Setup {
            clients: 8,
            addresses: 16,
            valid_secs: 100,
            mclt_secs: 100,
            autonomy_secs: 300,
        };
        let (mut plan, _) = Self::from_setup(seed, &setup);
        plan.expect_disasters(secs(3));
        plan.during(0, secs(200), client_cut(2));
        plan.during(
            secs(70),
            secs(200),
            Fault::StoreCut {
                slot: 0,
                up: true,
                down: true,
            },
        );
        plan.during(secs(199), secs(200), Fault::FrontCrash { frontend: 0 });
        plan.during(
            secs(203),
            Nanos::MAX,
            Fault::Disaster(Disaster::BackupLostToo),
        );
        plan
    }

    pub(in crate::sim) fn expect_disasters(&mut self, recovery_delay: Nanos) {
        self.disasters = DisasterPlan {
            loses_data: true,
            recovery_delay,
            ..DisasterPlan::default()
        };
        self.remove_false_claims();
    }

    /// Adds a disaster at `at` that loses the entries committed after `since`, or more.
    fn draw_disaster(&mut self, since: Nanos, at: Nanos, rng: &mut SmallRng) {
        if rng.random_bool(0.7) {
            self.script.push((since, Step::Backup));
        }
        let disaster = match rng.random_range(0..8) {
            0 => {
                self.during(since, at + ms(1), Fault::NodePartition { node: 0 });
                Disaster::MajorityLost { survivor: 0 }
            }
            1..=3 => Disaster::DisksLost,
            4 => Disaster::BackupLostToo,
            5 => Disaster::EmptyCluster,
            6 => Disaster::StoreReverted,
            _ => {
                return self.stale_quorum(
                    since,
                    at,
                    at + ms(1)..at + self.disasters.recovery_delay,
                );
            }
        };
        self.script
            .push((at, Step::Inject(Fault::Disaster(disaster))));
    }

    /// A minority is partitioned from `since`, and another node is reverted at `at`. During `alone`, these nodes form
    /// a quorum while the up-to-date nodes are down.
    pub(super) fn stale_quorum(&mut self, since: Nanos, at: Nanos, alone: std::ops::Range<Nanos>) {
        let reverted = self.nodes / 2;
        for node in 0..reverted {
            self.during(since, alone.start, Fault::NodePartition { node });
        }
        for node in reverted + 1..self.nodes {
            self.during(at, alone.end, Fault::NodeCrash { node });
        }
        self.script.push((
            at,
            Step::Inject(Fault::Disaster(Disaster::NodeReverted { node: reverted })),
        ));
    }

    /// Partitions, restarts, loses or spares a frontend around the time of a disaster.
    fn draw_fate(&mut self, frontend: usize, at: Nanos, rng: &mut SmallRng) {
        let soon = at + rng.random_range(0..self.disasters.recovery_delay + secs(4));
        let late = soon + rng.random_range(0..secs(600));
        match rng.random_range(0..6) {
            0 | 1 => {
                let from =
                    at.saturating_sub(rng.random_range(0..secs(600)) >> rng.random_range(0..4));
                let until = if rng.random() { soon } else { late };
                self.during(
                    from,
                    until,
                    Fault::StoreCut {
                        slot: frontend * 2,
                        up: true,
                        down: true,
                    },
                );
            }
            2 => self.during(soon, soon + secs(1), Fault::FrontCrash { frontend }),
            3 => self.during(at, late, Fault::FrontCrash { frontend }),
            _ => {}
        }
    }
}
