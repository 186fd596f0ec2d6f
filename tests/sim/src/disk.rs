//! A frontend's disk, and the part of the shell that writes the journal and the working set to it (R12).

use leasehold_frontend_core::engine::leases::{JournalFiles, JournalWrite, WorkingSetWrite};
use leasehold_frontend_core::engine::{Engine, ReplySink};
use leasehold_model::session::HostProof;
use leasehold_proto::time::LocalTime;
use leasehold_proto::v1::Hardware;
use std::time::Duration;

/// How often the kernel writes the journal back.
const WRITEBACK_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskHealth {
    Good,
    /// A sync takes seconds.
    Slow,
    /// Files can only be emptied.
    Full,
    /// Nothing can be changed.
    ReadOnly,
}

/// The contents of the files.
#[derive(Debug, Clone, Default)]
pub struct Files {
    pub journal: Vec<u8>,
    pub working_set: Vec<u8>,
    pub position: Vec<u8>,
}

#[derive(Debug, Clone)]
pub struct Disk {
    pub health: DiskHealth,
    /// The files as processes see them.
    pub cached: Files,
    /// The files as a power cut leaves them.
    pub durable: Files,
    /// Kept in the machine's memory.
    pub marker: Vec<u8>,
    /// The machine that the disk is in.
    pub hardware: Hardware,
    /// The ID in the node file.
    pub installation: String,
    host: HostProof,
    /// The version of the working set that is being synced, and since when.
    syncing: Option<(LocalTime, WorkingSetWrite)>,
    writeback_at: LocalTime,
    position_at: LocalTime,
}

impl Disk {
    #[must_use]
    pub fn new(machine: u8) -> Self {
        Self {
            health: DiskHealth::Good,
            cached: Files::default(),
            durable: Files::default(),
            marker: Vec::new(),
            hardware: Hardware {
                system_id: machine.to_string(),
                adapters: Vec::new(),
            },
            installation: String::new(),
            host: HostProof {
                boot_id: [machine; 16],
                lock_id: [machine; 16],
                generation: 0,
            },
            syncing: None,
            writeback_at: LocalTime::ZERO,
            position_at: LocalTime::ZERO,
        }
    }

    /// Passes the lock and the files to a new process.
    pub fn open(&mut self, engine: &mut Engine) {
        self.host.generation += 1;
        self.syncing = None;
        let files = JournalFiles {
            journal: &self.cached.journal,
            marker: &self.marker,
            working_set: Some(&self.cached.working_set),
            hardware: &self.hardware,
        };
        engine.open_journal(self.host, files);
        // A machine's simulated clock keeps running through reboots, so it stands in for the wall clock.
        engine.open_position(
            self.position_at,
            &self.cached.position,
            Some(Duration::ZERO),
            &self.installation,
        );
    }

    /// When the current sync completes, unless the disk's health changes.
    #[must_use]
    pub fn synced_at(&self) -> Option<LocalTime> {
        let (since, _) = self.syncing.as_ref()?;
        match self.health {
            DiskHealth::Good | DiskHealth::Full => Some(*since + Duration::from_millis(3)),
            DiskHealth::Slow => Some(*since + Duration::from_secs(5)),
            DiskHealth::ReadOnly => None,
        }
    }

    /// Completes a sync that is due.
    pub fn poll(&mut self, now: LocalTime, engine: &mut Engine, replies: &mut dyn ReplySink) {
        if self.synced_at().is_some_and(|at| at <= now)
            && let Some((_, write)) = self.syncing.take()
        {
            self.cached.working_set = if self.health == DiskHealth::Full {
                Vec::new()
            } else {
                write.bytes
            };
            self.durable
                .working_set
                .clone_from(&self.cached.working_set);
            engine.working_set_synced(now, write.version, replies);
        }
    }

    /// Carries out the engine's writes, before anything is sent.
    pub fn update(&mut self, now: LocalTime, engine: &mut Engine) {
        self.save_position(now, engine);
        if let Some(write) = engine.working_set_write(now) {
            if self.health == DiskHealth::Good {
                self.cached.working_set.clone_from(&write.bytes);
            }
            self.syncing = Some((now, write));
        }
        if let Some(write) = engine.journal_write(now)
            && !self.write(write)
        {
            let is_erased = self.write(JournalWrite::Erase);
            engine.journal_failed(now, is_erased);
        }
        if now >= self.writeback_at && self.health == DiskHealth::Good {
            self.writeback_at = now + WRITEBACK_INTERVAL;
            self.durable.journal.clone_from(&self.cached.journal);
        }
    }

    /// Seals and syncs the journal of a process that exits.
    pub fn seal(&mut self, engine: &mut Engine) {
        if engine.seal_journal().is_some_and(|write| self.write(write)) {
            self.durable.journal.clone_from(&self.cached.journal);
        }
    }

    /// Reboots the machine, which discards unsynced writes.
    pub fn lose_power(&mut self) {
        self.remount();
        self.marker.clear();
        self.host.boot_id[..8].copy_from_slice(&self.host.generation.to_be_bytes());
    }

    /// Discards unsynced writes without a reboot.
    pub fn remount(&mut self) {
        self.cached = self.durable.clone();
    }

    fn save_position(&mut self, now: LocalTime, engine: &mut Engine) {
        if self.health == DiskHealth::Good
            && let Some(file) = engine.position_write(now, false)
        {
            self.cached.position.clone_from(&file);
            self.durable.position = file;
            self.position_at = now;
        }
    }

    fn write(&mut self, write: JournalWrite<'_>) -> bool {
        self.marker = write.marker().to_vec();
        let journal = &mut self.cached.journal;
        match (write, self.health) {
            (JournalWrite::Erase, _) if journal.is_empty() => {}
            (_, DiskHealth::ReadOnly) | (JournalWrite::At(..), DiskHealth::Full) => return false,
            (JournalWrite::Erase, _) => journal.clear(),
            (JournalWrite::At(offset, bytes), _) => {
                let start = usize::try_from(offset).expect("a journal fits in memory");
                journal.resize(journal.len().max(start + bytes.len()), 0);
                journal[start..start + bytes.len()].copy_from_slice(bytes);
            }
        }
        true
    }
}
