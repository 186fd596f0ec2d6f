//! Reads the data that a restore could start from: backups, and the exports of surviving nodes.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use leasehold_client::StoreAccess;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_proto::types::ClusterId;
use leasehold_proto::v1;
use leasehold_proto_grpc::process::unix_ms;
use leasehold_store_core::recovery::{Node, Source, Survey};
use leasehold_store_formats::export::{self, Export};
use tonic::{Code, Status};

use super::history::Candidates;
use super::survey::client;

/// Brings the ages up to date, so that they can be compared with a cluster time that was read later.
pub(super) fn update_ages(sources: &mut [Source]) {
    for source in sources {
        source.age = source.header.age(unix_ms());
    }
}

fn load(name: String, is_backup: bool, export: Export) -> Result<Source, Failure> {
    let Export { header, rows } = export;
    let age = header.age(unix_ms());
    Source::new(name.clone(), is_backup, header, age, rows)
        .map_err(|error| Failure::other(format!("cannot read the data of {name}: {error}")))
}

/// The most recent of the backups read so far, for each cluster.
#[derive(Default)]
struct Backups {
    /// The file's name and contents.
    newest: BTreeMap<ClusterId, (String, Export)>,
    histories: Candidates,
}

impl Backups {
    fn read(&mut self, file: &Path) -> Result<(), Failure> {
        let mut rows = Vec::new();
        let reader = export::Reader::open(file, |row| rows.push((row.key, row.value)))
            .map_err(Failure::other)?;
        let id = reader.header.id();
        let index = reader.header.applied_index;
        self.histories.add(file, &reader);

        if self
            .newest
            .get(&id)
            .is_none_or(|(_, other)| other.header.applied_index < index)
        {
            let export = Export {
                header: reader.header,
                rows,
            };
            self.newest.insert(id, (file.display().to_string(), export));
        }
        Ok(())
    }
}

/// Reads the newest backup of each cluster, and notes where lease history may be. Unusable files in a directory are
/// skipped with a warning.
pub(super) fn read_backups(paths: &[PathBuf]) -> Result<(Vec<Source>, Candidates), Failure> {
    let mut backups = Backups::default();
    for path in paths {
        if !path.is_dir() {
            backups.read(path)?;
            continue;
        }

        let failed = |error| Failure::other(format!("{}: {error}", path.display()));
        for entry in path.read_dir().map_err(failed)? {
            let file = entry.map_err(failed)?.path();
            if file.is_file()
                && file
                    .extension()
                    .is_none_or(|extension| extension != "restored")
                && let Err(error) = backups.read(&file)
            {
                output::eprint(format_args!("warning: skipping {error}"));
            }
        }
    }

    let Backups { newest, histories } = backups;
    if newest.is_empty()
        && let Some(dir) = paths.first()
    {
        return Err(Failure::other(format!(
            "{} contains no backup; omit it to recover without one",
            dir.display()
        )));
    }

    let sources = newest
        .into_values()
        .map(|(name, export)| load(name, true, export));
    Ok((sources.collect::<Result<_, _>>()?, histories))
}

/// Downloads the data of each cluster from its most up-to-date node.
pub(super) async fn download(
    access: &StoreAccess,
    survey: &Survey,
) -> Result<Vec<Source>, Failure> {
    let mut nodes: Vec<&Node> = survey
        .nodes
        .iter()
        .filter(|node| !node.is_empty())
        .collect();
    nodes.sort_by_key(|node| {
        let state = node.state();
        (survey.has_forked(node), state.is_leader, state.last_index)
    });

    let mut sources = Vec::new();
    while let Some(node) = nodes.pop() {
        if let Some(export) = download_from(access, node).await? {
            nodes.retain(|other| !node.accounts_for(other));
            let mut source = load(node.info.name.clone(), false, export)?;

            if survey.has_forked(node)
                && let Some(rival) = survey.node(&node.info.rival)
                && let Some(export) = download_from(access, rival).await?
            {
                let theirs = load(rival.info.name.clone(), false, export)?;
                source = source.merge_fork(theirs).map_err(Failure::other)?;
            }
            sources.push(source);
        }
    }
    Ok(sources)
}

/// Returns `None` if the node's cluster was never bootstrapped.
async fn download_from(access: &StoreAccess, node: &Node) -> Result<Option<Export>, Failure> {
    let failed = |status: Status| {
        let name = &node.info.name;
        let why = status.message();
        let message =
            format!("cannot export the data of {name}: {why}; try again, or stop that node");
        Failure::new(ExitKind::Unreachable, message)
    };
    let unwritable = |error| {
        Failure::other(format!(
            "cannot write a temporary file: {error}; set TMPDIR"
        ))
    };

    let mut pieces = match client(node, access)?
        .download_export(v1::DownloadExportRequest {})
        .await
    {
        Err(status)
            if status.code() == Code::FailedPrecondition && node.state().cluster_id == 0 =>
        {
            output::eprint(format_args!(
                "warning: skipping {}: {}",
                node.info.name,
                status.message()
            ));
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
