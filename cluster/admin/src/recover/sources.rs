//! Reads the data that a restore could start from: backups, and the exports of surviving nodes.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::num::NonZeroU64;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::time::Duration;

use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_proto::lease::{Confirmation, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, LogIndex};
use leasehold_proto::v1;
use leasehold_proto_grpc::process::unix_ms;
use leasehold_store_core::machine::{Bootstrap, Command, CommandBatch, Machine, OldRows, RestoreOptions};
use leasehold_store_formats::export::{self, Export};
use tonic::{Code, Status};

use super::survey::{Node, Survey};
use crate::client::StoreAccess;

const ROWS_PER_COMMAND: usize = 4096;

/// One cluster's data at some point in time.
#[derive(Default)]
pub(super) struct Source {
    /// A path or a node name.
    pub(super) name: String,
    pub(super) is_backup: bool,
    pub(super) header: v1::ExportHeader,
    /// Unknown in the files of release 0.2.0 and earlier.
    pub(super) age: Option<Duration>,
    pub(super) rows: Vec<(Vec<u8>, Vec<u8>)>,
    pub(super) predecessors: Vec<u64>,
    /// Sessions that the cluster could not account for.
    pub(super) data_loss: Vec<v1::DataLoss>,
    pub(super) network_version: u64,
    pub(super) frontends: Vec<String>,
    /// The first and last address of each pool.
    pub(super) pools: Vec<(u128, u128)>,
    pub(super) leases: u64,
    /// The cluster was itself waiting after a restore.
    pub(super) was_waiting: bool,
    /// The full wait after restoring this data. `u64::MAX` means indefinitely.
    pub(super) wait_ms: u64,
    /// The pools that `--same-network` would open.
    pub(super) large_pools: Vec<String>,
    /// The number of active leases that may have expired since the data was saved.
    pub(super) outdated_leases: u64,
}

impl Source {
    fn new(name: String, is_backup: bool, Export { header, rows }: Export) -> Result<Self, Failure> {
        let machine = Machine::from_rows(&mut rows.iter().cloned())
            .map_err(|error| Failure::other(format!("cannot read the data of {name}: {error}")))?;
        let relationships = machine.network().into_iter().flat_map(|network| &network.relationships);
        let frontends = relationships.flat_map(|r| [Some(&r.primary), r.secondary.as_ref()]).flatten();
        let pools = machine.network().into_iter().flat_map(|network| &network.pools);
        let mut source = Self {
            name,
            is_backup,
            age: header.age(unix_ms()),
            header,
            rows,
            predecessors: machine.predecessors().iter().map(|id| id.0).collect(),
            data_loss: machine.data_loss().iter().map(Into::into).collect(),
            network_version: machine.network().map_or(0, |network| network.version),
            frontends: frontends.map(ToString::to_string).collect(),
            pools: pools.map(|pool| (pool.geometry.first_bits(), pool.geometry.last_bits())).collect(),
            leases: machine.lease_count() as u64,
            was_waiting: machine.grants_held_until() > machine.time(),
            ..Self::default()
        };
        drop(machine);
        source.rehearse();
        Ok(source)
    }

    /// Restores the data in memory, so that the forecast follows the store's own rules.
    fn rehearse(&mut self) {
        let options =
            RestoreOptions { ahead_seed: Some(NonZeroU64::MIN), age: self.age, ..RestoreOptions::default() };
        let bootstrap = Bootstrap {
            cluster: self.header.cluster.clone(),
            id: ClusterId(1),
            incarnation: u16::MAX,
            server_duid_seed: [0; 16],
            restored: Some(options),
        };
        let chunks = self.rows.chunks(ROWS_PER_COMMAND);
        let rows = chunks.map(|rows| Command::RestoreRows { first: false, rows: OldRows(rows.to_vec()) });
        let mut machine = Machine::default();
        for (index, command) in (1..).zip(rows.chain([Command::Bootstrap(bootstrap)])) {
            machine.apply(LogIndex(index), &CommandBatch::new(ClusterTime::ZERO, vec![command]));
        }
        self.wait_ms = remaining(machine.grants_held_until().as_millis(), machine.time().as_millis());
        self.large_pools = machine.pools_ahead().map(str::to_owned).collect();
        let active = machine.leases_from(Bound::Unbounded).filter(|lease| lease.state == LeaseState::Active);
        self.outdated_leases =
            active.filter(|lease| lease.confirmation == Confirmation::Outdated).count() as u64;
    }

    /// Whether this is a backup from before an empty cluster was bootstrapped, and its leases may still be in use.
    pub(super) fn predates(&self, incarnation: u32, cluster_time_ms: u64) -> bool {
        let ages = Duration::from_millis(cluster_time_ms)..Duration::from_millis(self.wait_ms);
        self.is_backup
            && self.network_version > 0
            && incarnation == 1
            && self.age.is_some_and(|age| ages.contains(&age))
    }

    /// Whether the running cluster was restored from less than this backup, and no frontend has made up for it.
    pub(super) fn was_overlooked(&self, Node { info, status, .. }: &Node) -> bool {
        let is_newer = match info.restored_index {
            0 => self.predates(1, status.cluster_time_ms),
            1 => false,
            index => info.predecessors.first() == Some(&self.id()) && self.header.applied_index > index,
        };
        self.is_backup
            && is_newer
            && self.id() != status.cluster_id
            && status.network_version > 0
            && status.grants_held_until_ms > status.cluster_time_ms
            && status.frontends_handed_over.is_empty()
    }

    pub(super) fn id(&self) -> u64 {
        self.header.id().0
    }
}

/// Brings the ages up to date, so that they can be compared with a cluster time that was read later.
pub(super) fn update_ages(sources: &mut [Source]) {
    sources.iter_mut().for_each(|source| source.age = source.header.age(unix_ms()));
}

/// The milliseconds from `now` to `until`, where `u64::MAX` means never.
pub(super) fn remaining(until: u64, now: u64) -> u64 {
    if until == u64::MAX { until } else { until.saturating_sub(now) }
}

/// Reads the newest backup of each cluster, and finds the newest with lease history. Unusable files in a directory are
/// skipped with a warning.
pub(super) fn read_backups(paths: &[PathBuf]) -> Result<(Vec<Source>, Vec<PathBuf>), Failure> {
    let mut histories: BTreeMap<ClusterId, (u64, PathBuf)> = BTreeMap::new();
    let mut newest: BTreeMap<ClusterId, (String, Export)> = BTreeMap::new();
    let mut read = |file: &Path| {
        let mut rows = Vec::new();
        let reader =
            export::Reader::open(file, |row| rows.push((row.key, row.value))).map_err(Failure::other)?;
        let (id, index) = (reader.header.id(), reader.header.applied_index);
        if reader.has_history() && histories.get(&id).is_none_or(|(other, _)| *other < index) {
            histories.insert(id, (index, file.to_owned()));
        }
        let export = Export { header: reader.header, rows };
        if newest.get(&id).is_none_or(|(_, other)| other.header.applied_index < index) {
            newest.insert(id, (file.display().to_string(), export));
        }
        Ok::<(), Failure>(())
    };
    for path in paths {
        if !path.is_dir() {
            read(path)?;
            continue;
        }
        let failed = |error| Failure::other(format!("{}: {error}", path.display()));
        for entry in path.read_dir().map_err(failed)? {
            let file = entry.map_err(failed)?.path();
            if file.is_file()
                && file.extension().is_none_or(|extension| extension != "restored")
                && let Err(error) = read(&file)
            {
                output::eprint(format_args!("warning: skipping {error}"));
            }
        }
    }
    if let Some(dir) = paths.first().filter(|_| newest.is_empty()) {
        return Err(Failure::other(format!(
            "{} contains no backup; omit it to recover without one",
            dir.display()
        )));
    }
    let sources = newest.into_values().map(|(name, export)| Source::new(name, true, export));
    Ok((sources.collect::<Result<_, _>>()?, histories.into_values().map(|(_, file)| file).collect()))
}

/// Downloads the data of each cluster from its most up-to-date node.
pub(super) async fn download(access: &StoreAccess, survey: &Survey) -> Result<Vec<Source>, Failure> {
    let mut nodes: Vec<&Node> = survey.nodes.iter().filter(|node| !node.is_empty()).collect();
    nodes.sort_by_key(|node| (node.state().is_leader, node.state().last_index));
    let mut sources = Vec::new();
    while let Some(node) = nodes.pop() {
        if let Some(export) = download_from(access, node).await? {
            nodes.retain(|other| !node.accounts_for(other));
            sources.push(Source::new(node.info.name.clone(), false, export)?);
        }
    }
    Ok(sources)
}

/// Returns `None` if the node's cluster was never bootstrapped.
async fn download_from(access: &StoreAccess, node: &Node) -> Result<Option<Export>, Failure> {
    let failed = |status: Status| {
        let (name, why) = (&node.info.name, status.message());
        let message = format!("cannot export the data of {name}: {why}; try again, or stop that node");
        Failure::new(ExitKind::Unreachable, message)
    };
    let unwritable = |error| Failure::other(format!("cannot write a temporary file: {error}; set TMPDIR"));
    let mut pieces = match node.client(access)?.download_export(v1::DownloadExportRequest {}).await {
        Err(status) if status.code() == Code::FailedPrecondition && node.state().cluster_id == 0 => {
            output::eprint(format_args!("warning: skipping {}: {}", node.info.name, status.message()));
            return Ok(None);
        }
        response => response.map_err(failed)?.into_inner(),
    };
    let mut file = tempfile::NamedTempFile::new().map_err(unwritable)?;
    while let Some(piece) = pieces.message().await.map_err(failed)? {
        file.write_all(&piece.octets).map_err(unwritable)?;
    }
    export::read(file.path()).map(Some).map_err(Failure::other)
}
