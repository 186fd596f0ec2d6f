//! Keeps the session's position and the network configuration beside the journal, for the next process.
//!
//! A background thread writes the files in such a way that a power cut leaves the new version or an older one.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use leasehold_frontend_core::engine::Engine;
use leasehold_frontend_core::engine::leases::{POSITION_BLOCK_LEN, decode_network, encode_network};
use leasehold_model::network::Network;
use leasehold_proto::time::LocalTime;

use super::local_file::{OpenError, open_locked, sync_directory, with_suffix};
use crate::io::clock;

const POSITION: &str = ".position";
const NETWORK: &str = ".network";
/// The saved network may be outdated, so it is used only if the store has not responded within this time.
const STORE_TIMEOUT: Duration = Duration::from_secs(3);
/// A disk that hangs must not keep the process from exiting.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
struct Update {
    position: Option<Vec<u8>>,
    network: Option<Arc<Network>>,
}

#[derive(Debug)]
pub(super) struct SavedFiles {
    updates: mpsc::Sender<Update>,
    results: mpsc::Receiver<bool>,
    is_writing: bool,
    /// The network that was last passed to the thread, unless that write failed.
    network: Option<Arc<Network>>,
    is_failing: bool,
    /// The previous process's network, and when to start using it.
    fallback: Option<(LocalTime, Network)>,
}

impl SavedFiles {
    pub(super) fn open(
        base: &Path,
        installation: &str,
        engine: &mut Engine,
    ) -> Result<Self, OpenError> {
        let (file, position) = open_locked(&with_suffix(base, POSITION))?;
        let written = file.metadata().and_then(|metadata| metadata.modified());
        let age = written.ok().and_then(|at| at.elapsed().ok());
        engine.open_position(clock::now(), &position, age, installation);

        let (_, network) = open_locked(&with_suffix(base, NETWORK))?;

        let (updates, requested) = mpsc::channel();
        let (done, results) = mpsc::channel();
        let own_base = base.to_owned();
        std::thread::Builder::new()
            .name("saved-files".to_owned())
            .spawn(move || write_updates(&own_base, &requested, &done))
            .map_err(|source| OpenError::File {
                path: base.to_owned(),
                source,
            })?;

        Ok(Self {
            updates,
            results,
            is_writing: false,
            network: None,
            is_failing: false,
            fallback: decode_network(&network)
                .map(|network| (clock::now() + STORE_TIMEOUT, network)),
        })
    }

    pub(super) fn is_failing(&self) -> bool {
        self.is_failing
    }

    pub(super) fn update(&mut self, now: LocalTime, engine: &mut Engine) {
        if let Some((_, network)) = self.fallback.take_if(|(from, _)| *from <= now)
            && engine.use_saved_network(Arc::new(network))
        {
            tracing::info!(
                event = "saved_network",
                "answering Information-request and Confirm from the saved network configuration until the store responds"
            );
        }

        if self.is_writing {
            let Ok(is_written) = self.results.try_recv() else {
                return;
            };
            self.finish_write(is_written);
        }
        self.start_write(engine.position_write(now, false), engine);
    }

    /// Saves the last position.
    pub(super) fn close(&mut self, engine: &mut Engine) {
        self.wait();
        if !self.is_writing {
            self.start_write(engine.position_write(clock::now(), true), engine);
            self.wait();
        }
    }

    fn wait(&mut self) {
        if self.is_writing
            && let Ok(is_written) = self.results.recv_timeout(CLOSE_TIMEOUT)
        {
            self.finish_write(is_written);
        }
    }

    fn start_write(&mut self, position: Option<Vec<u8>>, engine: &Engine) {
        let is_new = |network: &&Arc<Network>| {
            self.network
                .as_ref()
                .is_none_or(|saved| !Arc::ptr_eq(saved, network))
        };
        let network = engine.network().filter(is_new);

        // A failed write is retried with the next position.
        if position.is_none() && (network.is_none() || self.is_failing) {
            return;
        }

        self.is_writing = self
            .updates
            .send(Update {
                position,
                network: network.cloned(),
            })
            .is_ok();
        self.network = engine.network().cloned();
    }

    fn finish_write(&mut self, is_written: bool) {
        self.is_writing = false;
        self.is_failing = !is_written;
        if !is_written {
            self.network = None;
        }
    }
}

fn write_updates(base: &Path, updates: &mpsc::Receiver<Update>, done: &mpsc::Sender<bool>) {
    let mut is_failing = false;
    for update in updates {
        let result = write_update(base, &update);
        if let Err(error) = &result
            && !is_failing
        {
            // Log reference: The frontend cannot save its position or the network configuration. After a restart, it
            // may not detect a reverted store, or answer with outdated options until it reaches the store. Check the
            // disk, or set `lock_file` to a path on another one.
            tracing::warn!(event = "saving_failed", "{error}");
        }
        is_failing = result.is_err();

        // The packet thread may have exited.
        let _ = done.send(result.is_ok());
    }
}

fn write_update(base: &Path, update: &Update) -> Result<(), OpenError> {
    if let Some(position) = &update.position {
        save_position(with_suffix(base, POSITION), position)?;
    }
    if let Some(network) = &update.network {
        replace(with_suffix(base, NETWORK), &encode_network(network))?;
    }
    Ok(())
}

/// Overwrites the last block if nothing else has changed. Replacing a file makes the disk write ten times as much.
fn save_position(path: PathBuf, bytes: &[u8]) -> Result<(), OpenError> {
    let (file, saved) = open_locked(&path)?;
    let (head, last_block) = bytes.split_at(bytes.len() - POSITION_BLOCK_LEN);
    if !saved.starts_with(head) {
        return replace(path, bytes);
    }

    file.write_all_at(last_block, head.len() as u64)
        .and_then(|()| file.sync_data())
        .map_err(|source| OpenError::File { path, source })
}

fn replace(path: PathBuf, bytes: &[u8]) -> Result<(), OpenError> {
    let temp = with_suffix(&path, ".next");
    let (file, _) = open_locked(&temp)?;

    // Whatever follows the end of the contents is ignored.
    file.write_all_at(bytes, 0)
        .and_then(|()| file.sync_data())
        .and_then(|()| fs::rename(&temp, &path))
        .and_then(|()| sync_directory(&path))
        .map_err(|source| OpenError::File { path, source })
}
