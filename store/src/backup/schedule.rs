//! Takes a node's backups when they are due, and reports their age.
//!
//! The directory is the only record of earlier backups, so a restart neither repeats nor postpones one.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use leasehold_proto::time::format_millis;
use leasehold_proto::types::ClusterId;
use leasehold_proto::v1::ExportHeader;
use leasehold_proto_grpc::timer::next_tick;
use leasehold_store_formats::export::Draft;
use leasehold_store_raft::RaftNode;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

use super::directory::Directory;
use super::history::HistoryBackup;
use super::{BackupConfig, BackupError, encode, space};
use crate::clock;
use crate::config::StoreConfig;
use crate::replica::Replica;

const POLL: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_secs(300);

/// The state of a node's scheduled backups.
#[derive(Debug, Clone)]
pub struct BackupHealth {
    /// The age of the newest backup, or how long the first has been due.
    pub age: Duration,
    pub every: Duration,
    pub problem: Option<String>,
}

pub(crate) struct Schedule {
    node: RaftNode<Replica>,
    name: String,
    stop: CancellationToken,
    /// Never held during disk access.
    state: Mutex<State>,
}

struct State {
    config: Option<BackupConfig>,
    /// Since when this process has had a schedule and something to back up.
    since: Instant,
    newest: Option<Timestamp>,
    /// When this process took its last backup, or started. A clock that is set back must not postpone the next.
    last_taken: Instant,
    /// Why the last attempt failed.
    error: Option<String>,
    retry_at: Instant,
}

impl Schedule {
    pub(crate) fn new(
        node: RaftNode<Replica>,
        config: &StoreConfig,
        stop: CancellationToken,
    ) -> Arc<Self> {
        let state = State {
            config: config.backup.clone(),
            since: Instant::now(),
            newest: None,
            last_taken: Instant::now(),
            error: None,
            retry_at: Instant::now(),
        };
        Arc::new(Self {
            node,
            name: config.name.clone(),
            stop,
            state: Mutex::new(state),
        })
    }

    /// Also retries a failed backup at once.
    pub(crate) fn reload(&self, config: Option<BackupConfig>) {
        let mut state = self.state.lock();
        state.retry_at = Instant::now();

        if state.config != config {
            state.config = config;
            state.since = Instant::now();
            state.error = None;
        }
    }

    /// `None` without a schedule.
    pub(crate) fn health(&self) -> Option<BackupHealth> {
        let state = self.state.lock();
        let every = state.config.as_ref()?.every;
        let age = state.newest.map_or(state.since.elapsed(), age_of);

        // A node that was off needs time to catch up.
        let is_overdue = age / 2 > every && state.since.elapsed() > every.min(RETRY);
        let newest = match state.newest {
            Some(_) => format!("the newest is {} old", format_millis(age.as_secs() * 1000)),
            None => "no earlier one can be found".to_owned(),
        };
        let problem = match &state.error {
            Some(error) => Some(format!(
                "the scheduled backup failed, and {newest}: {error}"
            )),
            None if is_overdue => Some(format!("the scheduled backup is overdue: {newest}")),
            None => None,
        };

        Some(BackupHealth {
            age,
            every,
            problem,
        })
    }

    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            let config = self.state.lock().config.clone();
            if let Some(config) = config
                && let Some(cluster) = self.configured_cluster().await
            {
                let dir = config.dir.clone();
                let schedule = Arc::clone(&self);
                tokio::select! {
                    _ = spawn_blocking(move || schedule.take_if_due(&config, cluster)) => {}
                    // The old directory may be on a mount that hangs.
                    () = self.moved_from(&dir) => {}
                }
            } else {
                self.state.lock().since = Instant::now();
            }
            next_tick(POLL).await;
        }
    }

    /// Waits until a reload has chosen another directory, or none.
    async fn moved_from(&self, dir: &Path) {
        let is_current = || {
            self.state
                .lock()
                .config
                .as_ref()
                .is_some_and(|now| now.dir == dir)
        };
        while is_current() {
            next_tick(POLL).await;
        }
    }

    fn take_if_due(&self, config: &BackupConfig, cluster: ClusterId) {
        let dir = Directory {
            path: &config.dir,
            node: &self.name,
        };
        let newest = dir.newest(cluster);
        self.state.lock().newest = newest;

        let is_fresh = newest.is_some_and(|taken| age_of(taken) < config.every)
            && self.state.lock().last_taken.elapsed() < config.every;
        // A node that is cut off would save old data under a new date.
        if is_fresh
            || Instant::now() < self.state.lock().retry_at
            || self.node.metrics_now().leader.is_none()
        {
            return;
        }

        match self.take(config, &dir, cluster) {
            Ok(()) | Err(BackupError::Stopped) => self.state.lock().error = None,
            Err(error) => {
                // Log reference: A scheduled backup failed, and is tried again within five minutes. Fix the disk or
                // directory given in `error`.
                tracing::warn!(event = "backup_failed", %error, "cannot take the scheduled backup");

                let mut state = self.state.lock();
                state.error = Some(error.to_string());
                state.retry_at = Instant::now() + config.every.min(RETRY);
            }
        }
    }

    /// `None` while there is nothing worth saving.
    async fn configured_cluster(&self) -> Option<ClusterId> {
        let (cluster, index) = {
            let machine = &self.node.replica().lock().machine;
            if machine.cluster().is_none() || machine.network().is_none() {
                return None;
            }
            (machine.cluster_id(), machine.applied().0)
        };

        // A backup reads the database, which gets an entry only after the machine. Until then it may lack the cluster
        // or its network.
        let mut metrics = self.node.metrics();
        let caught_up = metrics.wait_for(|now| now.applied.unwrap_or(0) >= index);
        caught_up.await.ok()?;
        Some(cluster)
    }

    fn take(
        &self,
        config: &BackupConfig,
        dir: &Directory<'_>,
        cluster: ClusterId,
    ) -> Result<(), BackupError> {
        dir.prepare()?;
        let taken = Timestamp::now();
        let file = dir.file(taken, cluster);
        let mut draft = Draft::for_backup(&file)?;

        let header = encode(&self.node, None, &mut |bytes| {
            if self.stop.is_cancelled() {
                return Err(BackupError::Stopped);
            }
            draft.append(bytes)?;
            space::require_room(dir.path, draft.written())
        })?;

        // Whoever sees the backup must find its history too. But the leases are saved even if that fails.
        let copied = self.copy_history(config, &header);

        // Loading the rows, as `backup --check` does, would double the node's memory.
        draft.reread_and_persist()?;
        let mut state = self.state.lock();
        state.newest = Some(taken);
        state.last_taken = Instant::now();
        drop(state);
        tracing::info!(event = "backup_written", file = %file.display(), "wrote and verified the scheduled backup");

        dir.rotate(&file, &header, config.copies, space::of(dir.path))?;
        copied
    }

    fn copy_history(
        &self,
        config: &BackupConfig,
        header: &ExportHeader,
    ) -> Result<(), BackupError> {
        let history = self.node.replica().lock().history.clone();
        let Some(history) = history.filter(|_| config.history) else {
            return Ok(());
        };

        let backup = HistoryBackup {
            history: &history,
            dir: &config.dir,
            node: &self.name,
            header,
            stop: &self.stop,
        };
        match backup.update(clock::unix_ms()) {
            Err(error) if !self.stop.is_cancelled() => Err(BackupError::History(error.into())),
            _ => Ok(()),
        }
    }
}

fn age_of(taken: Timestamp) -> Duration {
    Duration::try_from(Timestamp::now().duration_since(taken)).unwrap_or_default()
}
