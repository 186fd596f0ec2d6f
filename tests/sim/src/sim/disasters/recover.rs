//! The operator's response to a disaster. It follows `leasehold recover`, and confirms only true statements.

use crate::sim::clock::secs;
use crate::sim::world::{Event, World};
use leasehold_proto::session::PreviousSession;
use leasehold_proto::types::ClusterId;
use leasehold_store_core::machine::RestoreOptions;
use rand::Rng;
use std::cmp::Reverse;
use std::num::NonZeroU64;
use std::time::Duration;

impl World {
    /// Restores the cluster from an export that has every committed entry, as `store --restore --same-network` does.
    pub(in crate::sim) fn restore_from_export(&mut self) {
        let image = self.image_of(&self.store.reference);
        self.disasters.incarnation_max = self.store.reference.newest_epoch().incarnation() + 1;
        let options = RestoreOptions { ahead_seed: NonZeroU64::new(self.rng.random()), ..Default::default() };
        self.restore_cluster(&image, self.disasters.incarnation_max, options);
    }

    /// Restores the cluster from the best surviving data.
    pub(in crate::sim) fn recover(&mut self) {
        let Some(loss) = self.disasters.loss.take() else { return };
        self.count_frontends();
        let running = &self.store.reference;
        let records = running.data_loss().iter().map(|record| &record.session);
        let sessions: Vec<&PreviousSession> =
            self.disasters.hellos.values().flatten().chain(records).collect();

        let is_foreign = !running.data_loss().is_empty() && !running.is_rolled_back();
        let is_accidental = |id| id == running.cluster_id() && (is_foreign || loss.is_accidental);
        // Unless the store has recorded the loss, only the operator knows of it, and does not use its rows.
        let own = (!running.data_loss().is_empty()).then(|| self.image_of(running));
        let saved = loss.survivor.into_iter().chain(self.disasters.backup.clone());
        let saved = saved.max_by_key(|image| image.position);
        let has_survivor = self.disasters.hellos.values().flatten().any(|s| !is_accidental(s.cluster));
        let to_beat =
            saved.as_ref().map(|image| image.machine().all_held().len()).or(has_survivor.then_some(0));
        let prefers_own = !is_foreign || Some(running.all_held().len()) > to_beat;
        let image = own.filter(|_| prefers_own).or(saved).unwrap_or_default();
        let source = image.machine();

        let mut clusters: Vec<(ClusterId, u16, u64)> =
            sessions.iter().map(|s| (s.cluster, s.epoch.incarnation(), s.leases)).collect();
        for machine in [running, &source] {
            clusters.extend(machine.cluster().map(|(_, n)| (machine.cluster_id(), n, 0)));
        }
        clusters
            .sort_by_key(|(id, incarnation, leases)| (is_accidental(*id), Reverse((*incarnation, *leases))));
        let mut predecessors: Vec<ClusterId> = clusters.iter().map(|cluster| cluster.0).collect();
        predecessors.extend(sessions.iter().map(|s| s.handover_from).filter(|id| !id.is_none()));
        predecessors.extend(running.predecessors());
        let is_rival = |(id, incarnation, leases): &(ClusterId, u16, u64)| {
            let is_other = ![clusters[0].0, source.cluster_id()].contains(id);
            is_other && *leases > 0 && (*incarnation >= clusters[0].1 || is_accidental(*id))
        };
        if clusters.iter().any(is_rival) {
            // No cluster's sessions are proof.
            predecessors.insert(0, ClusterId::from_random(self.rng.random()));
        }
        let mut incarnation = clusters.iter().map(|cluster| cluster.1).max().unwrap_or(1) + 1;
        if self.plan.secret().is_some() {
            // Clients would ignore the replay values of an incarnation that is used twice.
            incarnation = incarnation.max(self.disasters.incarnation_max + 1);
        }

        // A reverted store has written new entries on top of old leases.
        let is_reverted = !source.data_loss().is_empty();
        let behind = sessions.iter().filter(|_| is_reverted).map(|s| s.time.saturating_since(source.time()));
        let age = behind.fold(Duration::from_nanos(self.now - image.saved_at()), Duration::max);
        let is_unchanged = !is_reverted && self.disasters.changed_at < image.saved_at();
        let ahead_seed = NonZeroU64::new(self.rng.random()).filter(|_| is_unchanged && self.rng.random());

        let is_repeated = self.disasters.restored_from.replace(image.position) == Some(image.position);
        self.counts.restores_of_same_backup += u64::from(is_repeated && source.cluster().is_some());
        self.counts.restores_with_same_network += u64::from(ahead_seed.is_some());
        self.disasters.incarnation_max = self.disasters.incarnation_max.max(incarnation);
        let options = RestoreOptions { ahead_seed, predecessors, age: Some(age), ..Default::default() };
        self.restore_cluster(&image, incarnation, options);
        // Commands that are still queued would always arrive before the handover.
        if self.rng.random_bool(0.8) {
            self.operator.pending.clear();
        }
        self.admit_newcomer();
        self.after(secs(60), Event::RestoreCheck { history: self.store.history });
    }

    fn count_frontends(&mut self) {
        for processes in self.fronts.chunks(2) {
            match self.disasters.hellos.get(&processes[0].id) {
                _ if processes.iter().all(|front| !front.up) => self.counts.restores_frontend_lost += 1,
                Some(Some(_)) => self.counts.restores_frontend_alive += 1,
                Some(None) => self.counts.restores_frontend_restarted += 1,
                None => self.counts.restores_frontend_unreachable += 1,
            }
        }
    }
}
