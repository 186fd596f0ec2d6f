//! Opening a node's data folder.
//!
//! Owns: the order in which the folder is opened and checked, waiting for an earlier process to end, setting damaged
//! data aside, and measuring the disk. Does not know: openraft. Inputs: a configuration. Outputs: the open databases
//! and the loaded state machine, or why the node must not start. Invariant: nothing is changed before the lock on the
//! log proves that no other process uses the folder.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use leasehold_proto::v1::RaftDiskIdentity;

use super::channels::NodeChannels;
use super::codec::StateMark;
use super::config::{Connector, NodeConfig, OnDamage};
use super::copier::{self, Copier};
use super::disk_speed::DiskSpeed;
use super::error::StartError;
use super::log::{Flushed, LogStore, OpenLogError};
use super::log_check::{self, LogDamage};
use super::probe;
use super::replicated::Replicated;
use super::snapshot::{self, LoadError};
use super::stop::Stop;
use super::stretch::Stretch;
use crate::rocks::{self, DataFolder, DiskError, LogDb, StateDb};

/// How long an earlier process of this node may take to end after it was killed. It may have much memory to release.
const PREDECESSOR_GOES: Duration = Duration::from_secs(10);
const PREDECESSOR_POLL: Duration = Duration::from_millis(100);
/// How many writes measure the disk at the start. The measurement takes no longer than `MEASURED_FOR`.
const MEASURED_WRITES: u32 = 5;
const MEASURED_FOR: Duration = Duration::from_secs(1);

/// How long the other nodes may take to elect a leader, before data is set aside.
const LEADER_COMES: Duration = Duration::from_secs(10);
/// Raft ids have 53 bits, since jq and JavaScript round larger numbers. Those of the first release have 64.
const RAFT_ID_BITS: u32 = 53;

/// Why the data folder of a node that was removed is marked as useless.
/// This text is stored on disk and compared at startup, so it must not change.
pub(crate) const REMOVED: &str = "this node was removed from the store";

/// Everything that is open of a data folder.
pub(crate) struct OpenedFolder {
    pub(crate) folder: Arc<DataFolder>,
    pub(crate) raft_id: u64,
    pub(crate) log: LogStore,
    pub(crate) copier: Copier,
    pub(crate) mark: StateMark,
}

/// Opens the data folder. If it is of no use and the configuration says so, its data is first set aside.
pub(crate) async fn open<R: Replicated>(
    config: &NodeConfig,
    connector: &Connector,
    holder: &Arc<Mutex<R>>,
    stop: &Stop,
    disk_speed: &DiskSpeed,
) -> Result<OpenedFolder, StartError> {
    let open = |damage: Option<StartError>| {
        let (config, holder, stop, disk_speed) =
            (config.clone(), Arc::clone(holder), stop.clone(), disk_speed.clone());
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
            open_once(&config, &holder, &stop, &disk_speed)
        });
        async { opening.await.map_err(|error| StartError::Raft(error.to_string()))? }
    };
    match open(None).await {
        Err(damage @ (StartError::Damaged(_) | StartError::Restore(_) | StartError::Removed))
            if config.on_damage == OnDamage::Rejoin =>
        {
            need_others(config, connector).await?;
            open(Some(damage)).await
        }
        result => result,
    }
}

/// Makes sure that another node leads, with a majority in which this one has no part. Then it has all that was committed.
async fn need_others(config: &NodeConfig, connector: &Connector) -> Result<(), StartError> {
    let stretch = Arc::new(Stretch::new(config.timing));
    let channels = NodeChannels::new(config, 0, Arc::clone(connector), stretch);
    let began = Instant::now();
    loop {
        let answers = probe::ask_all(&channels).await;
        let leads = answers.iter().filter_map(|(_, answer)| answer.as_ref().ok()).any(|answer| {
            answer.leader.as_ref().is_some_and(|leader| leader.raft_id == answer.raft_id)
                && !answer.needs_caller
        });
        if leads {
            return Ok(());
        }
        if answers.is_empty() || began.elapsed() > LEADER_COMES {
            return Err(StartError::Needed);
        }
        tokio::time::sleep(PREDECESSOR_POLL).await;
    }
}

/// Opens a database, whose lock keeps other processes out. Waits a while if an earlier process that was killed still
/// has the lock.
fn patiently<T>(
    patience: Duration,
    config: &NodeConfig,
    open: impl Fn() -> Result<T, DiskError>,
) -> Result<T, StartError> {
    let began = Instant::now();
    let mut said = false;
    loop {
        match open() {
            Err(DiskError::InUse { path }) if began.elapsed() < patience => {
                if !said {
                    said = true;
                    // Log reference: Another process is using the data directory, and this process waits up
                    // to ten seconds for it to exit. This is expected just after `kill -9`. Otherwise, stop
                    // the other process.
                    tracing::warn!(
                        event = "data_folder_in_use",
                        path = %path.display(),
                        "the data directory is in use by another process; waiting up to {} s for it to exit",
                        patience.as_secs()
                    );
                }
                std::thread::sleep(PREDECESSOR_POLL);
            }
            Err(DiskError::InUse { path }) => {
                return Err(StartError::Running { name: config.name.clone(), path });
            }
            opened => return opened.map_err(damage),
        }
    }
}

fn open_once<R: Replicated>(
    config: &NodeConfig,
    holder: &Mutex<R>,
    stop: &Stop,
    disk_speed: &DiskSpeed,
) -> Result<OpenedFolder, StartError> {
    let folder = Arc::new(DataFolder::open(&config.data_dir).map_err(damage)?);
    let db = Arc::new(patiently(PREDECESSOR_GOES, config, || LogDb::open(&folder.log(), &config.limits))?);
    if let Some(what) = folder.condemned() {
        if what == REMOVED {
            return Err(StartError::Removed);
        }
        return Err(LogDamage { path: folder.log(), what }.into());
    }
    folder.clean().map_err(damage)?;
    let raft_id = identify(&db, config)?;
    measure(&db, config, raft_id, disk_speed)?;
    let state = match folder.current_state()? {
        Some(path) => patiently(PREDECESSOR_GOES, config, || StateDb::open(&path, &config.limits))?,
        None => {
            let path = folder.new_state();
            let state = StateDb::open(&path, &config.limits)?;
            folder.switch_to(&path)?;
            state
        }
    };
    let mark = copier::mark_of(&state).map_err(damage)?;
    let flushed = Flushed::default();
    let opened =
        LogStore::open(Arc::clone(&db), &folder, flushed.clone(), stop, disk_speed, config.keep_bytes)
            .map_err(|error| match error {
                OpenLogError::Disk(error) => damage(error),
                OpenLogError::Damage(damage) => damage.into(),
            })?;
    // The flusher's thread holds the database, and a damaged one must be closed before it is set aside.
    log_check::check_against_state(&db, (opened.purged, opened.last), &mark)
        .inspect_err(|_| opened.store.close())?;
    let loaded =
        snapshot::load::<R>(&state).inspect_err(|_| opened.store.close()).map_err(|error| match error {
            LoadError::Disk(error) => damage(error),
            LoadError::Restore(error) => error.into(),
        })?;
    snapshot::put(holder, loaded);
    state.flush()?;
    flushed.raise(mark.applied.as_ref());
    let side = holder.lock().unwrap_or_else(PoisonError::into_inner).side_record();
    let copier = Copier::start(state, flushed, stop.clone(), side).map_err(|error| {
        DiskError::system("starting the state database writer thread", folder.root(), &error)
    })?;
    let applied = mark.applied.map_or(0, |id| id.index);
    tracing::info!(
        event = "data_folder_open",
        applied,
        "opened data directory {}",
        config.data_dir.display()
    );
    Ok(OpenedFolder { folder, raft_id, log: opened.store, copier, mark })
}

/// Times a few writes of the kind that the log will make.
fn measure(db: &LogDb, config: &NodeConfig, raft_id: u64, disk_speed: &DiskSpeed) -> Result<(), StartError> {
    let identity = RaftDiskIdentity { cluster: config.cluster.clone(), name: config.name.clone(), raft_id };
    let began = Instant::now();
    for _ in 0..MEASURED_WRITES {
        disk_speed.time(|| db.claim(&identity))?;
        if began.elapsed() > MEASURED_FOR {
            break;
        }
    }
    Ok(())
}

/// The Raft id on disk. A blank disk gets a new one.
fn identify(db: &LogDb, config: &NodeConfig) -> Result<u64, StartError> {
    if let Some(found) = db.identity().map_err(damage)? {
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
    // Zero is no Raft id.
    let raft_id = (random >> (u64::BITS - RAFT_ID_BITS)).max(1);
    db.claim(&RaftDiskIdentity { cluster: config.cluster.clone(), name: config.name.clone(), raft_id })?;
    Ok(raft_id)
}

/// Turns damage that was found while opening a database into the error for a damaged node.
fn damage(error: DiskError) -> StartError {
    match error {
        DiskError::Damaged { path, key, detail } => {
            LogDamage { path, what: format!("{key}: {detail}") }.into()
        }
        error => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_data_folder_that_another_process_has_open_is_named_with_the_remedy() {
        let root = tempfile::tempdir().unwrap();
        let config = NodeConfig::new("home", "store-1", Vec::new(), root.path().to_owned());
        let folder = DataFolder::open(root.path()).unwrap();
        let open = || LogDb::open(&folder.log(), &config.limits);
        let _other = open().unwrap();
        let refused = patiently(Duration::ZERO, &config, open).err().unwrap().to_string();
        let place = root.path().display();
        let expected = format!(
            "data directory {place} is in use by a running store node. If that node is store-1, stop it"
        );
        assert!(refused.starts_with(&expected) && refused.contains("`data`"), "{refused}");
    }
}
