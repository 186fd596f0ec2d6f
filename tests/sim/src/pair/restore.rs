//! Replaces a scenario's store with a restored cluster.

use super::Pair;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::ClusterId;
use leasehold_store_core::machine::{
    Bootstrap, Command, Machine, OldRows, Outcome, RestoreOptions,
};
use leasehold_store_core::manager::{LeaderClock, ManagerSettings, SessionManager};

impl Pair {
    #[must_use]
    pub fn backup(&self) -> OldRows {
        OldRows(self.machine.rows().collect())
    }

    /// Connects the frontends of a scenario that has run for the same time to this store.
    pub fn take_frontends_of(&mut self, mut other: Self) {
        assert_eq!(self.now, other.now);
        other.set_store_up(false);
        self.fronts.append(&mut other.fronts);
    }

    /// Restarts the store from a snapshot of its disk, which has these rows.
    pub fn revert(&mut self, rows: OldRows) {
        self.set_store_up(false);
        self.machine =
            Machine::from_rows(&mut rows.0.into_iter()).expect("a machine wrote these rows");
        self.index = self.machine.applied().0;

        self.manager = SessionManager::new(ManagerSettings::default());
        self.clock = LeaderClock::start(self.machine.time(), self.now);
        self.manager.become_leader(self.now, &self.machine);
        self.set_store_up(true);
    }

    /// Starts the store without its data, so that it bootstraps another cluster. That has no network yet.
    pub fn bootstrap_again(&mut self) {
        let bootstrap = Bootstrap {
            id: ClusterId(self.machine.cluster_id().0 + 100),
            cluster: "pair".to_owned(),
            incarnation: 1,
            server_duid_seed: [8; 16],
            restored: None,
        };

        self.revert(OldRows(Machine::default().rows().collect()));
        self.command(Command::Bootstrap(bootstrap));
        self.manager.become_leader(self.now, &self.machine);
    }

    /// Destroys the store and restores it from `rows`, which may be empty. A cluster's ID is its incarnation.
    pub fn restore(&mut self, rows: OldRows, mut options: RestoreOptions) {
        self.set_store_up(false);
        let incarnation = self.machine.newest_epoch().incarnation() + 1;
        options
            .predecessors
            .extend((1..incarnation).rev().map(|n| ClusterId(n.into())));
        self.machine = Machine::default();
        self.index = 0;
        self.manager = SessionManager::new(ManagerSettings::default());
        self.clock = LeaderClock::start(ClusterTime::ZERO, self.now);
        self.command(Command::RestoreRows { first: true, rows });
        let bootstrap = Bootstrap {
            id: ClusterId(incarnation.into()),
            cluster: "pair".to_owned(),
            incarnation,
            server_duid_seed: [9; 16],
            restored: Some(options),
        };
        assert_eq!(
            self.command(Command::Bootstrap(bootstrap)),
            Outcome::Bootstrapped
        );
        self.clock = LeaderClock::start(self.machine.time(), self.now);
        self.manager.become_leader(self.now, &self.machine);
        self.set_store_up(true);
    }
}
