//! Faults of a frontend's machine: power cuts, failing disks, damaged files and returns to a snapshot.

use crate::disk::DiskHealth;
use crate::sim::clock::{ms, secs};
use crate::sim::faults::Fault;
use crate::sim::plan::Plan;
use crate::sim::world::World;
use leasehold_model::session::SessionBatch;
use leasehold_proto::types::UpdateSeq;
use leasehold_store_core::machine::Command;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::sync::Arc;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(in crate::sim) enum MachineFault {
    PowerCut,
    /// The process seals its journal without waiting for the store, and the machine reboots.
    Shutdown,
    /// The process crashes, and one of its files is damaged.
    DamagedFile,
    /// The process crashes, and its disk loses the unsynced writes without a reboot.
    Remount,
    Disk(DiskHealth),
    /// The machine returns to a snapshot of its memory, after its session has sent this many further batches.
    Reverted(u64),
}

impl Plan {
    /// In two runs in three, frontends keep a journal, and their machines fail too.
    #[must_use]
    pub fn with_journals(mut self) -> Self {
        let mut rng = SmallRng::seed_from_u64(self.seed ^ 0x6a6f_7572);
        self.journals = rng.random_ratio(2, 3);
        let mut at = secs(30) + rng.random_range(0..=self.fault_gap * 4);
        while self.journals && self.fault_gap > 0 && at + secs(1) < self.faults_for {
            let fault = match rng.random_range(0..10) {
                0..3 => MachineFault::PowerCut,
                3 => MachineFault::Shutdown,
                4 => MachineFault::DamagedFile,
                5 => MachineFault::Remount,
                6 => MachineFault::Disk(DiskHealth::Slow),
                7 => MachineFault::Disk(DiskHealth::Full),
                8 => MachineFault::Disk(DiskHealth::ReadOnly),
                _ => MachineFault::Reverted(rng.random_range(1..12)),
            };
            let frontend = rng.random_range(0..self.frontends.len());
            self.during(
                at,
                at + rng.random_range(ms(100)..secs(120)),
                Fault::Machine { frontend, fault },
            );
            at += rng.random_range(self.fault_gap..self.fault_gap * 10);
        }
        self
    }
}

impl World {
    pub(in crate::sim) fn inject_machine_fault(&mut self, slot: usize, fault: MachineFault) {
        let front = &mut self.fronts[slot];
        let Some(disk) = &mut front.disk else { return };
        match fault {
            MachineFault::Disk(health) => {
                self.counts.frontend_disk_faults += 1;
                disk.health = health;
                return;
            }
            MachineFault::Reverted(batches) => return self.revert(slot, batches),
            MachineFault::PowerCut => {
                self.counts.frontend_power_cuts += 1;
                // Unsynced writes may have reached the disk, or not.
                if self.rng.random_bool(0.3) {
                    disk.durable = disk.cached.clone();
                }
                disk.lose_power();
            }
            MachineFault::Shutdown => {
                disk.seal(&mut front.engine);
                disk.lose_power();
            }
            MachineFault::Remount => disk.remount(),
            MachineFault::DamagedFile => {
                self.counts.frontend_files_damaged += 1;
                let is_journal = self.rng.random_bool(0.8);
                let file = if is_journal {
                    &mut disk.cached.journal
                } else {
                    &mut disk.cached.working_set
                };
                let at = self.rng.random_range(0..=file.len());
                match (self.rng.random_range(0..3), &mut file[at..]) {
                    (0, [byte, ..]) => *byte ^= 1 << self.rng.random_range(0..8),
                    (1, rest) => rest.fill(0),
                    _ => file.truncate(at),
                }
            }
        }
        self.front_die(slot);
    }

    /// An engine cannot be copied, so the process is paused for the snapshot, and empty batches stand in for the ones
    /// that it will have forgotten.
    fn revert(&mut self, slot: usize, batches: u64) {
        let front = &self.fronts[slot];
        let Some(session) = self.store.reference.session(front.session) else {
            return;
        };
        if front.paused || front.stopping || !front.batches.is_empty() || !self.shares_history(slot)
        {
            return;
        }
        let forgotten = (1..=batches).map(|n| {
            let sequence = UpdateSeq(session.applied_sequence.0 + n);
            Command::Session(Arc::new(SessionBatch {
                epoch: session.epoch,
                sequence,
                nonce: n,
                ..SessionBatch::default()
            }))
        });
        if self.commit_now(forgotten.collect()) {
            self.counts.frontends_reverted += 1;
            self.break_connections_of_front(slot, secs(1));
            self.front_pause(slot, secs(1), false);
        }
    }
}
