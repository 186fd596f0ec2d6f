//! Applies committed entries and snapshots. An entry that this binary cannot apply is never counted as applied.

use std::sync::Arc;

use leasehold_model::network::Network;
use leasehold_proto::types::LogIndex;
use leasehold_proto::v1::RaftLineage;
use leasehold_store_core::machine::{
    CommandBatch, CommandError, FORMAT_PREVIOUS_RELEASE, FORMAT_VERSION, Machine, NetworkPlans,
    Outcome, lease_of_row,
};
use leasehold_store_core::row::RowError;
use leasehold_store_raft::{AppliedEntry, Replicated, SideRecord, TimedLock};

use super::Replica;
use crate::clock;
use crate::history::{AppliedChanges, Clocks};
use crate::search::SearchIndex;

impl Replicated for Replica {
    type Outcome = Vec<Outcome>;
    type State = Machine;
    type Entry = Result<(CommandBatch, NetworkPlans), CommandError>;
    const FORMAT: u32 = FORMAT_VERSION;

    fn prepare(payload: &[u8], replica: &TimedLock<Self>) -> Self::Entry {
        let batch = CommandBatch::decode(payload)?;
        let networks = NetworkPlans::of(&batch, || replica.lock().machine.network_view());
        Ok((batch, networks))
    }

    /// # Panics
    /// If this binary cannot apply the entry, since only a panic keeps it from counting as applied. The reason is
    /// first published in `fatal_error`, and Raft then stops the node.
    fn apply(
        &mut self,
        log_index: u64,
        _term: u64,
        entry: &mut Self::Entry,
    ) -> AppliedEntry<Vec<Outcome>> {
        let (batch, networks) = match entry {
            Ok(prepared) => prepared,
            Err(error) => {
                let reason = format!("log entry {log_index}: {error}");
                tracing::error!(event = "store_stops", %reason, "the store node is shutting down");
                self.fatal_error.send_replace(Some(reason.clone()));
                panic!("{reason}");
            }
        };

        let index = LogIndex(log_index);
        let known_losses = self.machine.data_loss().len();
        self.last_unix_ms = batch.unix_ms;
        self.applied_at = clock::now();
        let known_event = self.machine.last_event();
        let network_before = self.machine.network().cloned();
        let (mut applied, changes) =
            self.machine
                .apply_planned(index, batch, networks, self.history.is_some());
        for violation in &applied.violations {
            // Log reference: A store node found an inconsistency in its state, and skipped the affected record. It
            // keeps running. Save a backup, and report a bug with this message.
            tracing::error!(
                event = "invariant_violated",
                log_index,
                "internal error: {violation}"
            );
        }

        self.update_wall_clock(known_event);
        if let Some(history) = &self.history {
            history.applied(AppliedChanges {
                position: self.position(),
                clocks: Clocks {
                    time: self.machine.time(),
                    unix_ms: batch.unix_ms,
                },
                wall_clock: self.wall_clock.clone(),
                network: self.machine.network().cloned(),
                changes,
            });
        }

        if let Some(changed) = &mut self.changed_leases {
            changed.extend(applied.rows.iter().filter_map(|(key, _)| lease_of_row(key)));
        }
        self.search_index.applied(&self.machine, &applied.reindex);
        self.recent
            .applied(self.entry_stamp(), std::mem::take(&mut applied.held));

        if self.machine.pending_zones().next().is_some() {
            self.dns.wake.notify_one();
        }
        if self.manager.is_leading() {
            self.report_data_loss(known_losses);
        }

        self.manager
            .on_applied(clock::now(), index, &applied, &self.machine);
        self.dispatch_outputs();
        self.free_unused_networks(network_before);
        AppliedEntry {
            outcome: applied.outcomes,
            rows: applied.rows,
        }
    }

    fn load(machine: &mut Machine, key: &[u8], value: &[u8]) -> Result<(), RowError> {
        machine.load(key, value)
    }

    fn finish_loading(machine: &mut Machine) {
        machine.finish_loading();
    }

    fn unload(&mut self) -> Option<Machine> {
        // A deposed leader serves sessions until it notices. A new node has nothing to free.
        if self.manager.is_leading() || self.machine.cluster().is_none() {
            return None;
        }

        // A reader that holds the guard would otherwise report that there are no records.
        if self.records.as_ref().is_none_or(|guard| guard.is_shared()) {
            return None;
        }

        self.records = None;
        self.search_index = SearchIndex::default();
        Some(self.machine.take_records())
    }

    fn replace(&mut self, machine: Machine) -> Machine {
        let old = std::mem::replace(&mut self.machine, machine);
        self.records.get_or_insert_default();
        self.last_unix_ms = 0;
        self.applied_at = clock::now();
        self.load_wall_clock();
        self.changed_leases = None;
        self.search_index = SearchIndex::default();
        self.recent.reset(self.entry_stamp());
        if let Some(history) = &self.history {
            history.loaded(self.position());
        }

        self.clock = None;
        self.proposals.clear();
        self.manager.on_restored(&self.machine);
        self.subscribers.clear();
        self.dispatch_outputs();
        old
    }

    fn has_old_format(&self) -> bool {
        self.machine.format() < FORMAT_PREVIOUS_RELEASE
    }

    fn lineage(&self) -> RaftLineage {
        RaftLineage {
            cluster_id: self.machine.cluster_id().0,
            incarnation: self
                .machine
                .cluster()
                .map_or(0, |(_, incarnation)| incarnation.into()),
            predecessors: self.machine.predecessors().iter().map(|id| id.0).collect(),
        }
    }

    fn invites(&self, name: &str) -> bool {
        self.machine.joined("store", name).is_some()
    }

    fn side_record(&self) -> Option<Arc<dyn SideRecord>> {
        self.history.clone().map(|history| history as _)
    }
}

impl Replica {
    /// Freeing a large network is slow, and whoever dropped the last reference would probably hold the lock. The
    /// replica therefore keeps one until it is the last, and drops that in the background.
    fn free_unused_networks(&mut self, before_entry: Option<Arc<Network>>) {
        if let Some(before) = before_entry
            && !self
                .machine
                .network()
                .is_some_and(|active| Arc::ptr_eq(active, &before))
        {
            self.old_networks.push(before);
        }

        let is_unused = |network: &mut Arc<Network>| Arc::strong_count(network) == 1;
        for network in self.old_networks.extract_if(.., is_unused) {
            if let Ok(runtime) = tokio::runtime::Handle::try_current() {
                runtime.spawn_blocking(move || drop(network));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_model::network::fill_defaults;
    use leasehold_proto::v1;
    use leasehold_store_core::manager::ManagerSettings;

    fn network() -> Arc<Network> {
        let mut wire = v1::Network {
            links: vec![v1::Link {
                name: "lan".into(),
                ..v1::Link::default()
            }],
            relationships: vec![v1::Relationship {
                name: "main".into(),
                primary: "fe-a".into(),
                ..v1::Relationship::default()
            }],
            ..v1::Network::default()
        };
        fill_defaults(&mut wire);
        Arc::new(Network::from_wire(&wire).unwrap())
    }

    #[test]
    fn a_replaced_network_is_kept_until_its_last_user_is_done() {
        let mut replica = Replica::new(ManagerSettings::default(), Arc::default());
        let in_use = network();
        let watched = Arc::downgrade(&in_use);

        replica.free_unused_networks(Some(Arc::clone(&in_use)));
        drop(in_use);
        assert_eq!(watched.strong_count(), 1, "its user did not free it");

        replica.free_unused_networks(None);
        assert_eq!(watched.strong_count(), 0);
    }
}
