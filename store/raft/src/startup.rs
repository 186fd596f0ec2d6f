//! Opens and checks a node's data directory, sets damaged data aside and loads the state machine.
//!
//! Nothing is modified until the log's lock proves that no other process is using the directory.

use std::sync::Arc;
use std::time::{Duration, Instant};

use leasehold_proto::v1::RaftDiskIdentity;

use crate::codec::StateMark;
use crate::config::{Connector, NodeConfig, OnDamage};
use crate::error::StartError;
use crate::log::check::{self, LogDamage, OpenLogError};
use crate::log::disk_speed::DiskSpeed;
use crate::log::store::{Flushed, LogStore};
use crate::network::channels::NodeChannels;
use crate::network::probe;
use crate::network::scaling::TimeoutScaler;
use crate::replica::{AnyReplica, LoadError};
use crate::rocks::{self, DataDir, DiskError, LogDb, Space, StateDb};
use crate::state::writer::{self, StateWriter};
use crate::stop::Stop;

/// How long to wait for a killed predecessor to exit. It may have a lot of memory to release.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Number of writes used to measure disk latency at startup, limited by `MEASURE_TIMEOUT`.
const MEASURED_WRITES: u32 = 5;
const MEASURE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long to wait for the other nodes to elect a leader before setting data aside.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Raft IDs have 53 bits, since jq and JavaScript round larger numbers. Stored IDs may have 64.
const RAFT_ID_BITS: u32 = 53;

/// The reason recorded in the data directory of a removed node. It is compared at startup, so it must not change.
pub(crate) const REMOVED: &str = "this node was removed from the store";

pub(crate) struct OpenedDir {
    pub(crate) dir: Arc<DataDir>,
    pub(crate) raft_id: u64,
    pub(crate) log: LogStore,
    pub(crate) writer: StateWriter,
    pub(crate) mark: StateMark,
}

/// Opens the data directory. With `OnDamage::Rejoin`, unusable data is set aside first.
pub(crate) async fn open(
    config: &NodeConfig,
    connector: &Connector,
    replica: &Arc<dyn AnyReplica>,
    stop: &Stop,
    disk_speed: &DiskSpeed,
) -> Result<OpenedDir, StartError> {
    match open_in_background(config, replica, stop, disk_speed, None).await {
        Err(damage @ (StartError::Damaged(_) | StartError::Restore(_) | StartError::Removed))
            if config.on_damage == OnDamage::Rejoin =>
        {
            require_other_leader(config, connector).await?;
            open_in_background(config, replica, stop, disk_speed, Some(damage)).await
        }
        result => result,
    }
}

/// Runs [`open_once`] on a blocking thread. With `damage`, the existing data is set aside first.
async fn open_in_background(
    config: &NodeConfig,
    replica: &Arc<dyn AnyReplica>,
    stop: &Stop,
    disk_speed: &DiskSpeed,
    damage: Option<StartError>,
) -> Result<OpenedDir, StartError> {
    let config = config.clone();
    let replica = Arc::clone(replica);
    let stop = stop.clone();
    let disk_speed = disk_speed.clone();

    let opening = tokio::task::spawn_blocking(move || {
        if let Some(damage) = damage {
            let aside = rocks::set_aside(&config.data_dir)?;
            // Log reference: `--rejoin` moved damaged data to the directory shown in `aside`, and the
            // node is fetching a full copy. Check the disk. When the node has caught up, delete that
            // directory and remove the flag.
            tracing::error!(
                event = "damage_set_aside",
                %damage,
                aside = %aside.display(),
                "damaged data was set aside; rejoining as an empty node"
            );
        }
        open_once(&config, &*replica, &stop, &disk_speed)
    });
    opening
        .await
        .map_err(|error| StartError::Raft(error.to_string()))?
}

/// Requires a leader that has quorum without this node, and therefore has all committed data.
async fn require_other_leader(
    config: &NodeConfig,
    connector: &Connector,
) -> Result<(), StartError> {
    let scaler = Arc::new(TimeoutScaler::new(config.timing));
    let channels = NodeChannels::new(config, 0, Arc::clone(connector), scaler);

    let started = Instant::now();
    loop {
        let responses = probe::query_all(&channels).await;
        let has_leader = responses
            .iter()
            .filter_map(|(_, response)| response.as_ref().ok())
            .any(|response| {
                response
                    .leader
                    .as_ref()
                    .is_some_and(|leader| leader.raft_id == response.raft_id)
                    && !response.needs_caller
            });
        if has_leader {
            return Ok(());
        }

        if responses.is_empty() || started.elapsed() > LEADER_TIMEOUT {
            return Err(StartError::DataStillNeeded);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Opens a database, retrying while another process, such as a killed predecessor, holds its lock.
fn open_with_retry<T>(
    timeout: Duration,
    config: &NodeConfig,
    open: impl Fn() -> Result<T, DiskError>,
) -> Result<T, StartError> {
    let started = Instant::now();
    let mut warned = false;
    loop {
        match open() {
            Err(DiskError::InUse { path }) if started.elapsed() < timeout => {
                if !warned {
                    warned = true;
                    // Log reference: Another process is using the data directory, and this process waits up
                    // to ten seconds for it to exit. This is expected just after `kill -9`. Otherwise, stop
                    // the other process.
                    tracing::warn!(
                        event = "data_folder_in_use",
                        path = %path.display(),
                        "the data directory is in use by another process; waiting up to {} s for it to exit",
                        timeout.as_secs()
                    );
                }
                std::thread::sleep(POLL_INTERVAL);
            }
            Err(DiskError::InUse { path }) => {
                return Err(StartError::AlreadyRunning {
                    name: config.name.clone(),
                    path,
                });
            }
            opened => return Ok(opened?),
        }
    }
}

fn open_once(
    config: &NodeConfig,
    replica: &dyn AnyReplica,
    stop: &Stop,
    disk_speed: &DiskSpeed,
) -> Result<OpenedDir, StartError> {
    let dir = Arc::new(DataDir::open(&config.data_dir)?);
    let db = Arc::new(open_with_retry(LOCK_TIMEOUT, config, || {
        LogDb::open(&dir.log(), &config.limits)
    })?);

    if let Some(what) = dir.condemned()? {
        if what == REMOVED {
            return Err(StartError::Removed);
        }
        return Err(LogDamage {
            path: dir.log(),
            what,
        }
        .into());
    }

    dir.clean()?;
    let raft_id = identify(&db, config)?;
    if !Space::of(dir.root()).is_some_and(Space::is_nearly_full) {
        db.preallocate(&config.limits)?;
    }
    measure(&db, config, raft_id, disk_speed)?;

    let state = match dir.current_state()? {
        Some(path) => open_with_retry(LOCK_TIMEOUT, config, || {
            StateDb::open(&path, &config.limits)
        })?,
        None => {
            let path = dir.new_state();
            let state = StateDb::open(&path, &config.limits)?;
            dir.switch_to(&path)?;
            state
        }
    };
    let mark = writer::mark_of(&state)?;
    let applied_later = writer::applied_after(&state, &mark)?;

    let flushed = Flushed::default();
    let opened = LogStore::open(
        Arc::clone(&db),
        &dir,
        flushed.clone(),
        stop,
        disk_speed,
        config.keep_bytes,
    )
    .map_err(|error| match error {
        OpenLogError::Disk(error) => StartError::from(error),
        OpenLogError::Damage(damage) => damage.into(),
    })?;

    // The flusher's thread holds the database, and a damaged one must be closed before it is set aside.
    check::verify_against_state(&db, opened.purged, opened.last, &mark, applied_later)
        .inspect_err(|_| opened.store.close())?;
    opened.store.set_committed(applied_later);
    let loaded = replica
        .load(&state)
        .inspect_err(|_| opened.store.close())
        .map_err(|error| match error {
            LoadError::Disk(error) => StartError::from(error),
            LoadError::Restore(error) => error.into(),
        })?;

    // The log may be purged up to the mark only once the rows that RocksDB has recovered are
    // durable.
    state.flush().inspect_err(|_| opened.store.close())?;
    flushed.raise(mark.applied.as_ref());
    replica.install(loaded);

    let side = replica.side_record();
    let writer = StateWriter::start(state, flushed, stop.clone(), side).map_err(|error| {
        DiskError::system(
            "starting the state database writer thread",
            dir.root(),
            &error,
        )
    })?;

    let applied = mark.applied.map_or(0, |id| id.index);
    tracing::info!(
        event = "data_folder_open",
        applied,
        "opened data directory {}",
        config.data_dir.display()
    );
    Ok(OpenedDir {
        dir,
        raft_id,
        log: opened.store,
        writer,
        mark,
    })
}

/// Times a few synced writes to the log database.
fn measure(
    db: &LogDb,
    config: &NodeConfig,
    raft_id: u64,
    disk_speed: &DiskSpeed,
) -> Result<(), StartError> {
    let identity = RaftDiskIdentity {
        cluster: config.cluster.clone(),
        name: config.name.clone(),
        raft_id,
    };

    let started = Instant::now();
    for _ in 0..MEASURED_WRITES {
        disk_speed.time(|| db.claim(&identity))?;
        if started.elapsed() > MEASURE_TIMEOUT {
            break;
        }
    }
    Ok(())
}

/// Reads the Raft ID, or generates one if the disk is empty.
fn identify(db: &LogDb, config: &NodeConfig) -> Result<u64, StartError> {
    if let Some(found) = db.identity()? {
        if found.cluster != config.cluster || found.name != config.name {
            return Err(StartError::Disk(DiskError::Foreign {
                path: config.data_dir.clone(),
                found: format!("node `{}` of cluster `{}`", found.name, found.cluster),
                wanted: format!("node `{}` of cluster `{}`", config.name, config.cluster),
            }));
        }
        return Ok(found.raft_id);
    }

    let random = getrandom::u64().map_err(|error| StartError::Random(error.to_string()))?;
    // Zero is not a valid Raft ID.
    let raft_id = (random >> (u64::BITS - RAFT_ID_BITS)).max(1);
    db.claim(&RaftDiskIdentity {
        cluster: config.cluster.clone(),
        name: config.name.clone(),
        raft_id,
    })?;
    Ok(raft_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locked_data_dir_error_includes_path_and_remedy() {
        let root = tempfile::tempdir().unwrap();
        let config = NodeConfig::new("home", "store-1", Vec::new(), root.path().to_owned());
        let dir = DataDir::open(root.path()).unwrap();
        let open = || LogDb::open(&dir.log(), &config.limits);
        let _other = open().unwrap();
        let refused = open_with_retry(Duration::ZERO, &config, open)
            .err()
            .unwrap()
            .to_string();
        let path = root.path().display();
        let expected = format!(
            "data directory {path} is in use by a running store node. If that node is store-1, stop it"
        );
        assert!(
            refused.starts_with(&expected) && refused.contains("`data`"),
            "{refused}"
        );
    }
}
