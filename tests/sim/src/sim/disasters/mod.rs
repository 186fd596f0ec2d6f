//! Disasters: faults in which the store loses committed data (R11).
//!
//! The oracle excuses only what `exceptions` recognises. `evidence` keeps runs out of the other situations that no
//! survivor can detect.

mod checker;
mod directed;
mod evidence;
mod exceptions;
mod plans;
mod recover;
mod takeover;

pub(super) use plans::DisasterPlan;

use super::clock::{Nanos, secs};
use super::faults::Fault;
use super::store::{Image, Position};
use super::world::{Event, World, trace};
use checker::Unreported;
use exceptions::{Contact, Exceptions};
use leasehold_model::session::{PreviousSession, SavedPosition};
use leasehold_proto::types::{ClusterId, FrontendId, Prefix};
use rand::RngExt;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Disaster {
    /// Only this node keeps its disk. It may be far behind.
    MajorityLost { survivor: usize },
    /// All disks are lost, and the backup remains.
    DisksLost,
    /// All disks and the backup are lost.
    BackupLostToo,
    /// All disks are lost, the nodes bootstrap an empty cluster, and an operator applies the same network.
    EmptyCluster,
    /// One node restarts from a snapshot that is as old as the backup.
    NodeReverted { node: usize },
    /// All nodes do.
    StoreReverted,
    /// The operator names all other nodes in `recover --lost`.
    OthersDeclaredLost { survivor: usize },
    /// A disconnected node's removal is completed without its knowledge.
    RemovalMissed { node: usize },
}

/// A loss of data that the operator has yet to recover from.
struct Loss {
    /// How much of the data the store has kept.
    kept: Position,
    /// The data of a node that survived without a quorum.
    survivor: Option<Image>,
}

/// The disaster state of a run.
#[derive(Default)]
pub(super) struct Disasters {
    backup: Option<Image>,
    loss: Option<Loss>,
    /// What each frontend has reported in its latest Hello since the loss.
    hellos: BTreeMap<FrontendId, Option<PreviousSession>>,
    /// The position that each frontend has last reported from its disk.
    saved: BTreeMap<FrontendId, Option<SavedPosition>>,
    contact: Contact,
    exceptions: Exceptions,
    unreported: Unreported,
    /// The source of the last restore.
    restored_from: Option<Position>,
    /// The highest incarnation of any restored cluster.
    pub(super) incarnation_max: u16,
    /// When the network or the hosts last changed, or a second process of a frontend started.
    pub(super) changed_at: Nanos,
    /// Leases that the store has ended so that their clients cannot revive them.
    pub(super) reset: BTreeSet<Prefix>,
    /// The leases that clients must keep until the end of the run.
    must_keep: Vec<(usize, Prefix)>,
}

impl World {
    /// Takes a backup, and a snapshot of every node's disk.
    pub(super) fn take_backup(&mut self) {
        if self.disasters.loss.is_none() {
            trace!(
                self,
                "a backup is taken at index {}",
                self.store.reference.applied()
            );
            self.disasters.backup = Some(self.image_of(&self.store.reference));
        }
    }

    pub(super) fn strike(&mut self, disaster: Disaster) {
        if self.disasters.loss.is_some()
            || self.has_unnoticed_session()
            || self.has_unnoticed_frontend()
        {
            return self.after(secs(2), Event::InjectFault(Fault::Disaster(disaster)));
        }
        self.record_leases_to_keep();
        let mut loss = Loss {
            kept: Position::default(),
            survivor: None,
        };
        match (disaster, self.disasters.backup.clone()) {
            (Disaster::OthersDeclaredLost { survivor }, _) => {
                return self.declare_others_lost(survivor);
            }
            (Disaster::RemovalMissed { node }, _) => {
                self.store.nodes[node].is_voter = false;
                self.store.nodes[node].is_changing_members = true;
                return self.retry_commit();
            }
            (Disaster::MajorityLost { survivor }, _) => {
                self.counts.disasters_majority_lost += 1;
                let machine = &self.store.nodes[survivor].machine;
                loss.survivor = machine.cluster().map(|_| self.image_of(machine));
            }
            (Disaster::DisksLost, Some(_)) => self.counts.disasters_stale_backup += 1,
            (Disaster::DisksLost | Disaster::BackupLostToo, _) => {
                self.counts.disasters_without_backup += 1;
                self.disasters.backup = None;
            }
            (Disaster::EmptyCluster, _) => {
                self.counts.disasters_empty_cluster += 1;
            }
            (Disaster::NodeReverted { node }, Some(image))
                if image.position.history == self.store.history =>
            {
                self.counts.disasters_node_reverted += 1;
                return self.revert_node(node, &image);
            }
            (Disaster::StoreReverted, Some(image)) => {
                self.counts.disasters_store_reverted += 1;
                return self.revert_store(&image);
            }
            (Disaster::NodeReverted { .. } | Disaster::StoreReverted, _) => return,
        }
        self.begin_loss(loss);
        self.replace_store(&Image::default());
        if disaster == Disaster::EmptyCluster {
            let (id, seed) = self.rng.random();
            self.bootstrap_store(ClusterId::from_random(id), seed);
        }
    }

    /// The store keeps running with older data.
    pub(super) fn revert_store(&mut self, image: &Image) {
        trace!(self, "the store is reverted to {:?}", image.position);
        self.begin_loss(Loss {
            kept: image.position,
            survivor: None,
        });
        self.replace_store(image);
    }

    /// Alerts the operator if the store reports a loss of data.
    pub(super) fn check_for_data_loss(&mut self) {
        if self.store.reference.is_restoring() || self.store.reference.data_loss().is_empty() {
            return;
        }
        self.record_report();
        if self.disasters.loss.is_some() {
            return;
        }
        let machine = &self.store.reference;
        if !self.plan.disasters.loses_data
            || machine.data_loss()[0].session.cluster == machine.cluster_id()
        {
            self.fail(format!("false alarm: {:?}", machine.data_loss()));
        } else {
            // The frontend was unreachable when the operator last recovered.
            self.counts.late_witnesses += 1;
            let kept = Position {
                history: self.store.history,
                index: machine.applied(),
            };
            self.begin_loss(Loss {
                kept,
                survivor: None,
            });
        }
    }

    fn begin_loss(&mut self, loss: Loss) {
        self.counts.disasters_during_wait += u64::from(self.is_waiting_after_restore());
        self.disasters.loss = Some(loss);
        self.disasters.hellos.clear();
        self.disasters.contact = Contact::default();
        self.record_unreported();
        self.quarantines.forget_deadlines();
        self.after(self.plan.disasters.recovery_delay, Event::Recover);
    }
}
