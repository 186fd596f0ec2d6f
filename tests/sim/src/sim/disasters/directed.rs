//! Scripted runs, one for each safeguard of R11. As in `sim::directed`, there are more clients than addresses.

use super::Disaster;
use crate::sim::changes::bound;
use crate::sim::clock::{Nanos, ms, secs};
use crate::sim::directed::{Setup, client_cut, cut};
use crate::sim::faults::Fault;
use crate::sim::plan::{ClientAction, Plan, Step};

/// By this time all addresses are in use.
const BACKUP_AT: Nanos = secs(70);
/// By this time they have passed to other clients.
const DISASTER_AT: Nanos = secs(200);

impl Plan {
    /// An empty cluster gets the same network.
    #[must_use]
    pub fn empty_cluster(seed: u64) -> Self {
        Self::noticed_late(seed, Disaster::EmptyCluster)
    }

    /// All nodes are reverted to a time when the addresses had other clients.
    #[must_use]
    pub fn store_reverted(seed: u64) -> Self {
        Self::noticed_late(seed, Disaster::StoreReverted)
    }

    /// The same after both frontends have crashed, so that only their disks are ahead of the store.
    #[must_use]
    pub fn store_reverted_behind_disks(seed: u64) -> Self {
        Self::noticed_by_disks(seed, Disaster::StoreReverted)
    }

    /// An empty cluster gets the same network after both frontends have crashed.
    #[must_use]
    pub fn empty_cluster_behind_disks(seed: u64) -> Self {
        Self::noticed_by_disks(seed, Disaster::EmptyCluster)
    }

    /// A reverted node and lagging ones could elect a leader. The frontends have contacted them, but have since been
    /// restarted.
    #[must_use]
    pub fn node_reverted(seed: u64) -> Self {
        let mut plan = Self::reassigned(seed, 100, secs(100));
        plan.stale_quorum(
            BACKUP_AT,
            DISASTER_AT,
            DISASTER_AT + secs(20)..DISASTER_AT + secs(100),
        );
        plan.with_restart(0, DISASTER_AT + secs(15))
            .with_restart(1, DISASTER_AT + secs(15))
    }

    /// Only a backup survives, and its clients solicit again.
    #[must_use]
    pub fn stale_backup(seed: u64) -> Self {
        Self::reassigned(seed, 300, secs(5)).with_only_backup(DISASTER_AT)
    }

    /// Only a backup survives, and its clients renew leases that have expired.
    #[must_use]
    pub fn expired_backup(seed: u64) -> Self {
        let mut plan = Self::reassigned(seed, 100, secs(5)).with_only_backup(DISASTER_AT);
        plan.script
            .push((BACKUP_AT, Step::Clients(ClientAction::Save)));
        plan.script.push((
            DISASTER_AT + secs(10),
            Step::Clients(ClientAction::RollBack),
        ));
        plan
    }

    /// Only a backup survives, and a reservation in it has since moved to another host.
    #[must_use]
    pub fn stale_reservation(seed: u64) -> Self {
        let mut plan = Self::reservation_moved(seed);
        plan.script
            .retain(|(_, step)| matches!(step, Step::Host(_)));
        plan.script.push((BACKUP_AT, Step::Backup));
        plan.expect_disasters(secs(5));
        plan.faults_for = secs(600);
        plan.with_only_backup(secs(500))
    }

    /// The only survivor has been disconnected for so long that its ranges have passed to its partner.
    #[must_use]
    pub fn expired_survivor(seed: u64) -> Self {
        let setup = Setup {
            clients: 40,
            addresses: 24,
            valid_secs: 100,
            mclt_secs: 20,
            autonomy_secs: 60,
        };
        let (mut plan, _) = Self::from_setup(seed, &setup);
        plan.expect_disasters(secs(5));
        for client in &mut plan.clients {
            client.churn_percent = 30;
        }
        let cut_at = secs(5 + seed % 20);
        let at = secs(450);
        plan.faults_for = at + secs(100);
        plan.during(cut_at, at + ms(1), cut(0, true, true));
        // Otherwise it would fill its ranges with leases that its partner adopts, and that remain correct.
        plan.during(cut_at, at, client_cut(0));
        plan.during(at, Nanos::MAX, Fault::FrontCrash { frontend: 1 });
        plan.during(at, Nanos::MAX, Fault::Disaster(Disaster::BackupLostToo));
        plan
    }

    /// Only a backup of a very large pool survives, and it predates all grants. Each range is one address, so a
    /// position that is drawn twice is a duplicate.
    #[must_use]
    pub fn random_ranges_restored(seed: u64) -> Self {
        let setup = Setup {
            clients: 20,
            addresses: 1,
            valid_secs: 300,
            mclt_secs: 300,
            autonomy_secs: 120,
        };
        let (mut plan, _) = Self::from_setup(seed, &setup);
        let pool = &mut plan.network.pools[0];
        pool.last = (bound(&pool.first) + (1 << 60) - 1).to_be_bytes().to_vec();
        plan.expect_disasters(secs(5));
        for client in plan.clients.iter_mut().step_by(2) {
            client.churn_percent = 60;
        }
        plan.during(
            DISASTER_AT,
            Nanos::MAX,
            Fault::Disaster(Disaster::BackupLostToo),
        );
        plan.with_restart(0, DISASTER_AT)
            .with_restart(1, DISASTER_AT)
    }

    /// The whole site is reverted, so no frontend can report the loss. The operator recovers before any client is
    /// served, and the frontends then hand over an outdated state.
    #[must_use]
    pub fn site_reverted(seed: u64) -> Self {
        let setup = Setup {
            clients: 20,
            addresses: 8,
            valid_secs: 300,
            mclt_secs: 300,
            autonomy_secs: 120,
        };
        let (mut plan, _) = Self::from_setup(seed, &setup);
        plan.expect_disasters(secs(40));
        plan.script.push((secs(20), Step::Backup));
        plan.during(
            DISASTER_AT,
            Nanos::MAX,
            Fault::Disaster(Disaster::StoreReverted),
        );
        for frontend in 0..2 {
            plan.during(0, secs(21), client_cut(2 * frontend));
            plan.during(
                DISASTER_AT,
                DISASTER_AT + secs(50),
                client_cut(2 * frontend),
            );
            // A frontend that has yet to be killed would report the loss.
            plan.during(
                DISASTER_AT - secs(1),
                DISASTER_AT + secs(1),
                Fault::FrontCrash { frontend },
            );
        }
        plan
    }

    /// One frontend restarts with the store and races its partner's Hello. The partner is restarted too, long before
    /// the operator recovers.
    fn noticed_late(seed: u64, disaster: Disaster) -> Self {
        let mut plan = Self::reassigned(seed, 100, secs(100));
        plan.during(DISASTER_AT, Nanos::MAX, Fault::Disaster(disaster));
        plan.with_restart(0, DISASTER_AT)
            .with_restart(1, DISASTER_AT + secs(20))
    }

    fn noticed_by_disks(seed: u64, disaster: Disaster) -> Self {
        let mut plan = Self::reassigned(seed, 100, secs(100));
        plan.journals = true;
        plan.during(DISASTER_AT, Nanos::MAX, Fault::Disaster(disaster));
        for frontend in 0..2 {
            plan.during(
                DISASTER_AT - secs(1),
                DISASTER_AT + secs(1),
                Fault::FrontCrash { frontend },
            );
        }
        plan
    }

    /// All clients release their leases just after the backup.
    pub(super) fn reassigned(seed: u64, valid_secs: u32, recovery_delay: Nanos) -> Self {
        let setup = Setup {
            clients: 20,
            addresses: 8,
            valid_secs,
            mclt_secs: valid_secs,
            autonomy_secs: 120,
        };
        let (mut plan, _) = Self::from_setup(seed, &setup);
        plan.send_stall_probability = 0.0;
        plan.expect_disasters(recovery_delay);
        plan.script.push((BACKUP_AT, Step::Backup));
        plan.script
            .push((BACKUP_AT + secs(1), Step::Clients(ClientAction::Release)));
        plan
    }

    fn with_only_backup(mut self, at: Nanos) -> Self {
        self.during(at, Nanos::MAX, Fault::Disaster(Disaster::DisksLost));
        self.with_restart(0, at).with_restart(1, at)
    }

    pub(super) fn with_restart(mut self, frontend: usize, at: Nanos) -> Self {
        self.during(at, at + ms(1), Fault::FrontCrash { frontend });
        self
    }
}
