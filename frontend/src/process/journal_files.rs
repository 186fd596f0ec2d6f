//! Reads and writes the journal and the working set, whose contents the engine decides (R12).
//!
//! The packet thread writes the journal to the page cache itself, because its Replies must follow that write. A
//! background thread syncs the working set.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

use leasehold_frontend_core::engine::Engine;
use leasehold_frontend_core::engine::leases::{self, JournalWrite, WorkingSetWrite};
use leasehold_model::session::HostProof;
use leasehold_proto::time::LocalTime;
use nix::fcntl::Flock;

use super::config::FrontendConfig;
use super::hardware;
use super::local_file::{OpenError, open_locked, sync_directory, with_suffix};
use super::saved_files::SavedFiles;
use crate::io::{Waker, clock};

/// The journal is given up after this many slow writes in a row. A single one may be due to preemption.
const SLOW_WRITES_MAX: u32 = 3;
const SLOW_WRITE: Duration = Duration::from_millis(10);
/// A longer journal is truncated when it is rewritten. Overwriting a shorter one is cheaper.
const KEPT_LEN_MAX: u64 = 1 << 20;
const SYNC_RETRY: Duration = Duration::from_secs(1);
/// The directory of the journal's marker. It is in memory, so the marker exposes a journal that lost writes on disk.
const MARKER_DIR: &str = "/dev/shm";

/// The open files, which are locked until this is dropped.
#[derive(Debug)]
pub(super) struct JournalFiles {
    path: PathBuf,
    journal: Flock<File>,
    /// `None` if this machine offers no place for it.
    marker: Option<(PathBuf, Flock<File>)>,
    /// An upper bound on the journal's length.
    len: u64,
    slow_writes: u32,
    is_failing: bool,
    syncer: Option<Syncer>,
    saved: Result<SavedFiles, OpenError>,
}

#[derive(Debug)]
struct Syncer {
    writes: mpsc::Sender<WorkingSetWrite>,
    synced: mpsc::Receiver<u64>,
}

impl JournalFiles {
    /// Opens the files whose names start with `base`, and passes their contents to the engine.
    pub(super) fn open(
        base: &Path,
        config: &FrontendConfig,
        host: HostProof,
        engine: &mut Engine,
        waker: Waker,
    ) -> Result<Self, OpenError> {
        let path = with_suffix(base, ".journal");
        let (journal, journal_bytes) = open_locked(&path)?;

        let lock_id = u128::from_be_bytes(host.lock_id);
        let marker_path = Path::new(MARKER_DIR).join(format!("leasehold-{lock_id:032x}"));
        let (marker, marker_bytes) = match open_locked(&marker_path) {
            Ok((file, bytes)) => (Some((marker_path, file)), bytes),
            Err(_) => (None, Vec::new()),
        };

        let mut syncer = None;
        let mut working_set = None;
        if config.working_set {
            let path = with_suffix(base, ".working-set");
            let (file, bytes) = open_locked(&path)?;
            syncer = Some(
                Syncer::start(file, path.clone(), waker)
                    .map_err(|source| OpenError::File { path, source })?,
            );
            working_set = Some(bytes);
        }

        let files = leases::JournalFiles {
            journal: &journal_bytes,
            marker: &marker_bytes,
            working_set: working_set.as_deref(),
            hardware: &hardware::identify(),
        };
        log_hardware(&files, &host);
        engine.open_journal(host, files);

        Ok(Self {
            path,
            journal,
            marker,
            len: journal_bytes.len() as u64,
            slow_writes: 0,
            is_failing: false,
            syncer,
            saved: SavedFiles::open(
                base,
                config.installation.as_deref().unwrap_or_default(),
                engine,
            ),
        })
    }

    /// What `leasehold status` reports about the files.
    pub(super) fn problem(&self) -> Option<String> {
        let path = self.path.display();
        if self.is_failing {
            return Some(format!(
                "cannot write {path}, so a crash may lose leases and close ranges"
            ));
        }

        match &self.saved {
            Err(error) => Some(format!(
                "saves neither its position nor the network: {error}"
            )),
            Ok(saved) if saved.is_failing() => Some(format!(
                "cannot save its position or the network beside {path}"
            )),
            Ok(_) if self.marker.is_none() => Some(format!(
                "cannot keep the journal's marker in {MARKER_DIR}, so a disk that loses writes would go unnoticed"
            )),
            Ok(_) => None,
        }
    }

    /// The version of the working set that has been synced since the last call, if any.
    pub(super) fn take_synced(&self) -> Option<u64> {
        self.syncer.as_ref()?.synced.try_recv().ok()
    }

    /// Carries out the engine's writes.
    pub(super) fn update(&mut self, now: LocalTime, engine: &mut Engine) {
        if let Ok(saved) = &mut self.saved {
            saved.update(now, engine);
        }
        if let Some(syncer) = &self.syncer
            && let Some(write) = engine.working_set_write(now)
        {
            // The thread runs until this sender is dropped.
            let _ = syncer.writes.send(write);
        }

        let Some(write) = engine.journal_write(now) else {
            return;
        };
        let started = clock::now();
        let result = self.write(write);
        let is_slow = clock::now().saturating_since(started) > SLOW_WRITE;
        self.slow_writes = if is_slow { self.slow_writes + 1 } else { 0 };

        let problem = match result {
            Err(error) => error.to_string(),
            Ok(()) if self.slow_writes >= SLOW_WRITES_MAX => "the disk is too slow".to_owned(),
            Ok(()) => {
                // An earlier failure ends only with a fast write that does more than erase.
                self.is_failing &= is_slow || write == JournalWrite::Erase;
                return;
            }
        };

        // The journal now lacks updates, or is about to. Erase it, so that the next process does
        // not take it for complete (R12).
        let is_erased = self.write(JournalWrite::Erase).is_ok();
        engine.journal_failed(now, is_erased);
        if !std::mem::replace(&mut self.is_failing, true) {
            let held = if is_erased {
                ""
            } else {
                ". It cannot be erased either, so Replies wait for the store"
            };
            // Log reference: The journal cannot be written, and is retried every minute. Until then, a crash closes
            // this frontend's ranges. Check the disk, or set `lock_file` to a path on another one.
            tracing::warn!(
                event = "journal_failed",
                "cannot write {}: {problem}{held}. Until that disk works, a crash may lose leases and close ranges",
                self.path.display()
            );
        }
    }

    /// Makes the journal outlast a reboot, or erases it after a clean stop. Returns whether there is a sealed journal.
    pub(super) fn seal(&mut self, engine: &mut Engine) -> io::Result<bool> {
        if let Ok(saved) = &mut self.saved {
            saved.close(engine);
        }

        let Some(write) = engine.seal_journal() else {
            return Ok(false);
        };
        self.write(write)?;

        let is_sealed = write != JournalWrite::Erase;
        if is_sealed {
            self.journal.sync_data()?;
            sync_directory(&self.path)?;
        }

        if let Some((path, _)) = &self.marker {
            // A marker that stays is harmless.
            let _ = std::fs::remove_file(path);
        }
        Ok(is_sealed)
    }

    fn write(&mut self, write: JournalWrite<'_>) -> io::Result<()> {
        let result = match write {
            JournalWrite::At(offset, bytes) => self.write_at(offset, bytes),
            JournalWrite::Erase => self.erase(),
        };

        if let Some((_, marker)) = &self.marker {
            // An outdated marker only detects less.
            let _ = marker.write_all_at(&write.marker(), 0);
        }
        result
    }

    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let end = offset + bytes.len() as u64;
        self.len = self.len.max(end);
        self.journal.write_all_at(bytes, offset)?;

        if offset == 0 && self.len > end + KEPT_LEN_MAX {
            self.journal.set_len(end)?;
            self.len = end;
        }
        Ok(())
    }

    fn erase(&mut self) -> io::Result<()> {
        // Succeeds on a read-only file system if the journal was erased earlier.
        if self
            .journal
            .metadata()
            .is_ok_and(|metadata| metadata.len() == 0)
        {
            return Ok(());
        }

        self.journal.set_len(0)?;
        self.len = 0;
        Ok(())
    }
}

impl Syncer {
    fn start(file: Flock<File>, path: PathBuf, waker: Waker) -> io::Result<Self> {
        let (writes, requested) = mpsc::channel::<WorkingSetWrite>();
        let (done, synced) = mpsc::channel();
        let run = move || {
            // If the new file's name is lost, it proves nothing, which is safe.
            let _ = sync_directory(&path);
            let mut is_failing = false;
            while let Ok(write) = requested.recv() {
                // The engine is notified only once the previous version is gone from the disk, so keep
                // trying until then.
                while !replace(&file, &write.bytes, &path, &mut is_failing) {
                    if requested.recv_timeout(SYNC_RETRY)
                        == Err(mpsc::RecvTimeoutError::Disconnected)
                    {
                        return;
                    }
                }

                // The packet thread may have exited.
                let _ = done.send(write.version);
                waker.wake();
            }
        };

        std::thread::Builder::new()
            .name("working-set".to_owned())
            .spawn(run)?;
        Ok(Self { writes, synced })
    }
}

fn log_hardware(files: &leases::JournalFiles<'_>, host: &HostProof) {
    let hardware = files.hardware;
    if hardware.system_id.is_empty() && hardware.adapters.is_empty() {
        tracing::info!(
            event = "hardware_identity",
            "this machine has no hardware identity; set `working_set = false` if its disk may be copied"
        );
    } else {
        tracing::info!(
            event = "hardware_identity",
            system_id = hardware.system_id,
            adapters = hardware.adapters.join(","),
            "the journal and the working set are tied to this machine"
        );
    }

    if files.has_foreign(host) {
        // Log reference: The journal or working set was written on other hardware, so the disk may be a copy. The
        // previous session's ranges stay closed, as if its disk were lost. Make sure that the original machine has
        // stopped.
        tracing::warn!(
            event = "hardware_changed",
            "ignoring a journal or working set from other hardware; the previous session's ranges stay closed"
        );
    }
}

/// Writes and syncs a working set, or else an empty file. Returns whether the previous version is gone from the disk.
fn replace(file: &File, bytes: &[u8], path: &Path, is_failing: &mut bool) -> bool {
    let Err(error) = file.write_all_at(bytes, 0).and_then(|()| file.sync_data()) else {
        *is_failing = false;
        return true;
    };

    if !std::mem::replace(is_failing, true) {
        // Log reference: The working set cannot be synced. Until it can, a power cut closes this frontend's ranges,
        // and new leases may depend on the store. Check the disk, or set `lock_file` to a path on another one.
        tracing::warn!(
            event = "working_set_failed",
            "cannot sync {}: {error}",
            path.display()
        );
    }

    // An empty file proves nothing, which is safe. The previous version would be outdated.
    file.set_len(0).and_then(|()| file.sync_all()).is_ok()
}
