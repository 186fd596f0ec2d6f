//! Exports: a cluster's state in one file, written from a stopped node's data directory or as an online backup, and
//! read by a restore.

mod format;
mod history;

pub use format::{Encoder, Export, header_of};
pub use history::{HISTORY_DIR, HistoryDraft, HistoryFile, HistoryPages};

use format::{Decoder, MAGIC};
use leasehold_proto::types::ClusterId;
use leasehold_proto::v1;
use leasehold_store_core::machine::{CommandError, Machine};
use leasehold_store_core::row::RowError;
use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use crate::spans;

/// Syncing a whole backup at once could stall the Raft log on the same disk.
const SYNC_BYTES: u64 = 4 << 20;

/// Why an export cannot be written or read.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// A row or log entry cannot be decoded.
    #[error("cannot decode the node's data: {0}")]
    Content(String),
    /// The file cannot be written or read, or is damaged.
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    /// It is not the expected kind of file.
    #[error("{}: {detail}", path.display())]
    Damaged { path: PathBuf, detail: String },
    /// The target file is a newer export, which would be lost.
    #[error(
        "{} is newer (log index {there}) than this node's state (log index {here}): keep that file, or \
         choose another name",
        path.display()
    )]
    Older {
        path: PathBuf,
        /// The log index of the existing export.
        there: u64,
        /// The log index of this node.
        here: u64,
    },
}

impl From<RowError> for ExportError {
    fn from(error: RowError) -> Self {
        Self::Content(error.to_string())
    }
}

impl From<CommandError> for ExportError {
    fn from(error: CommandError) -> Self {
        Self::Content(error.to_string())
    }
}

/// A summary of what was exported, for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExportReport {
    /// The cluster's name.
    pub cluster: String,
    pub cluster_id: ClusterId,
    pub incarnation: u32,
    /// The log index of the state. If you export several nodes, use the export with the highest.
    pub applied_index: u64,
    pub network_version: u64,
    /// Number of lease records.
    pub leases: u64,
    /// The error that prevented reading the rest of the log.
    pub log_error: Option<String>,
    /// The lease history, if the file includes it.
    pub history: Option<HistoryReport>,
}

/// A summary of the lease history in a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HistoryReport {
    pub changes: u64,
    /// The periods without gaps, oldest first.
    pub recorded: Vec<v1::TimeSpan>,
}

impl HistoryReport {
    fn add(&mut self, page: v1::HistoryPage) {
        self.changes += page.changes.len() as u64;
        for span in page.complete {
            spans::add(&mut self.recorded, span);
        }
    }
}

impl ExportReport {
    pub fn of(header: v1::ExportHeader, machine: &Machine) -> Self {
        Self {
            cluster_id: header.id(),
            cluster: header.cluster,
            incarnation: header.incarnation,
            applied_index: header.applied_index,
            network_version: machine.network().map_or(0, |network| network.version),
            leases: machine.lease_count() as u64,
            log_error: None,
            history: None,
        }
    }
}

/// Refuses to overwrite a newer export of the same cluster.
pub fn refuse_older(header: &v1::ExportHeader, to: &Path) -> Result<(), ExportError> {
    match Reader::open(to, drop) {
        Ok(Reader {
            header: existing, ..
        }) if existing.cluster == header.cluster
            && (existing.incarnation, existing.applied_index)
                > (header.incarnation, header.applied_index) =>
        {
            Err(ExportError::Older {
                path: to.to_owned(),
                there: existing.applied_index,
                here: header.applied_index,
            })
        }
        _ => Ok(()),
    }
}

/// Keeps a copy of the file that is about to be replaced, if it is an export of another cluster, and returns the copy's
/// path. After a mistake in a recovery, it may be the only copy of the leases.
pub fn keep_other_cluster(file: &Path, own: ClusterId) -> Result<Option<PathBuf>, ExportError> {
    let existing = Reader::open(file, drop).map(|reader| reader.header.id());
    let Some(id) = existing.ok().filter(|id| own.0 != 0 && *id != own) else {
        return Ok(None);
    };

    let kept = file.with_added_extension(id.to_string());
    std::fs::copy(file, &kept)
        .and_then(|_| File::open(&kept)?.sync_all())
        .map_err(file_error(&kept))?;
    Ok(Some(kept))
}

/// Writes an export. A failure leaves no partial file at `to`.
pub fn write(export: &Export, to: &Path) -> Result<(), ExportError> {
    let mut draft = Draft::for_backup(to)?;
    draft.append(&export.encode())?;
    keep_other_cluster(to, export.header.id())?;
    draft.persist()
}

/// Verifies a file's checksums and loads its rows, as a restore would.
pub fn check(file: &Path) -> Result<ExportReport, ExportError> {
    verify(file).map(|(_, report)| report)
}

fn verify(file: &Path) -> Result<(v1::ExportHeader, ExportReport), ExportError> {
    // The checksums are verified first. Damage must be reported as such, and must not reach the machine.
    let mut reader = Reader::open(file, drop)?;

    let mut machine = Machine::default();
    let mut loaded = Ok(());
    Reader::open(file, |row| {
        if loaded.is_ok() {
            loaded = machine.load(&row.key, &row.value);
        }
    })?;
    loaded?;
    machine.finish_loading();

    let mut report = ExportReport::of(reader.header.clone(), &machine);
    if reader.has_history() {
        let history = report.history.insert(HistoryReport::default());
        while let Some(page) = reader.next_page()? {
            history.add(page);
        }
    }
    Ok((reader.header, report))
}

/// Reads the state in an export. Fails if the file is missing, damaged or from a newer release.
pub fn read(from: &Path) -> Result<Export, ExportError> {
    let mut rows = Vec::new();
    let Reader { header, .. } = Reader::open(from, |row| rows.push((row.key, row.value)))?;
    Ok(Export { header, rows })
}

/// Reads only the header of an export, which no checksum has verified at that point.
pub fn read_header(path: &Path) -> Result<v1::ExportHeader, ExportError> {
    let decoder = File::open(path).and_then(Decoder::new);
    decoder
        .and_then(|mut decoder| decoder.header())
        .map_err(file_error(path))
}

fn file_error(path: &Path) -> impl Fn(io::Error) -> ExportError {
    move |source| ExportError::File {
        path: path.to_owned(),
        source,
    }
}

/// An open export whose state has been verified. Yields the lease history one page at a time.
pub struct Reader {
    pub header: v1::ExportHeader,
    decoder: Decoder<Box<dyn Read + Send>>,
    path: PathBuf,
}

impl Reader {
    /// Opens a file and passes its rows to `each_row`.
    pub fn open(path: &Path, each_row: impl FnMut(v1::OldRow)) -> Result<Self, ExportError> {
        let file = File::open(path).map_err(file_error(path))?;
        Self::decode(path, Box::new(file), each_row)
    }

    fn decode(
        path: &Path,
        input: Box<dyn Read + Send>,
        each_row: impl FnMut(v1::OldRow),
    ) -> Result<Self, ExportError> {
        let mut decoder = Decoder::new(input).map_err(file_error(path))?;
        Ok(Self {
            header: decoder.state(each_row).map_err(file_error(path))?,
            decoder,
            path: path.to_owned(),
        })
    }

    /// Whether there is lease history left to read.
    #[must_use]
    pub fn has_history(&self) -> bool {
        self.decoder.has_history
    }

    /// Reads and verifies the next page of lease history.
    pub fn next_page(&mut self) -> Result<Option<v1::HistoryPage>, ExportError> {
        self.decoder.page().map_err(file_error(&self.path))
    }
}

/// A temporary file next to the target that only its owner can read. It is renamed when complete, or removed on drop.
#[derive(Debug)]
pub struct Draft {
    file: File,
    path: PathBuf,
    target: PathBuf,
    written: u64,
}

impl Draft {
    /// Starts a backup. It may replace an earlier export, but no other kind of file.
    pub fn for_backup(target: &Path) -> Result<Self, ExportError> {
        let mut head = Vec::new();
        let is_other = match std::fs::metadata(target) {
            Ok(metadata) if metadata.is_file() => {
                let read = File::open(target)
                    .and_then(|file| file.take(MAGIC.len() as u64).read_to_end(&mut head));
                read.is_err() || !MAGIC.starts_with(&head)
            }
            metadata => metadata.is_ok(),
        };

        if is_other {
            let detail =
                "the file exists and is not a readable backup: choose another name".to_owned();
            return Err(ExportError::Damaged {
                path: target.to_owned(),
                detail,
            });
        }
        Self::create(target)
    }

    fn create(target: &Path) -> Result<Self, ExportError> {
        let path = target.with_added_extension("part");
        let file = open_exclusively(&path).map_err(file_error(target))?;
        Ok(Self {
            file,
            path,
            target: target.to_owned(),
            written: 0,
        })
    }

    pub fn append(&mut self, bytes: &[u8]) -> Result<(), ExportError> {
        self.file
            .write_all(bytes)
            .map_err(file_error(&self.target))?;

        let before = self.written;
        self.written += bytes.len() as u64;
        if self.written / SYNC_BYTES > before / SYNC_BYTES {
            self.file.sync_data().map_err(file_error(&self.target))?;
        }
        Ok(())
    }

    /// The number of bytes appended so far.
    #[must_use]
    pub fn written(&self) -> u64 {
        self.written
    }

    /// Verifies the file as a restore would and renames it to the target. On error, an existing target is kept.
    pub fn verify_and_persist(self) -> Result<ExportReport, ExportError> {
        let (header, report) = verify(&self.path)?;
        refuse_older(&header, &self.target)?;
        self.persist().map(|()| report)
    }

    /// Like [`Self::verify_and_persist`], but verifies only the structure and checksums, which takes little memory.
    pub fn reread_and_persist(self) -> Result<(), ExportError> {
        let mut reader = Reader::open(&self.path, drop)?;
        while reader.next_page()?.is_some() {}

        self.persist()
    }

    fn persist(self) -> Result<(), ExportError> {
        let dir = self
            .target
            .parent()
            .filter(|p| !p.as_os_str().is_empty())
            .unwrap_or(Path::new("."));

        let renamed = self
            .file
            .sync_all()
            .and_then(|()| std::fs::rename(&self.path, &self.target));
        renamed
            .and_then(|()| File::open(dir)?.sync_all())
            .map_err(file_error(&self.target))
    }
}

/// Opens an empty file that only its owner can read, and locks it.
fn open_exclusively(path: &Path) -> io::Result<File> {
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .custom_flags(libc::O_NOFOLLOW)
        .mode(0o600)
        .truncate(false)
        .open(path)?;

    // The file is emptied only under the lock, so that another command's draft stays intact.
    file.try_lock()
        .map_err(|_| io::Error::other("another command is writing this file"))?;

    // A file left by an interrupted export may be readable by others.
    file.set_permissions(Permissions::from_mode(0o600))?;
    file.set_len(0)?;
    Ok(file)
}

impl Drop for Draft {
    fn drop(&mut self) {
        // The file no longer exists if it was persisted.
        let _ = std::fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Export {
        let header = v1::ExportHeader {
            cluster_id: 1,
            cluster: "berlin".into(),
            incarnation: 1,
            applied_index: 7,
            cluster_time_ms: 5,
            unix_ms: 9,
            server_duid_seed: vec![3; 16],
        };
        Export {
            header,
            rows: vec![(vec![1], vec![2, 3]), (vec![4, 5], Vec::new())],
        }
    }

    // Covers FO-907, SEC-07.
    #[test]
    fn export_round_trips_is_private_and_detects_damage() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("export");
        let draft = path.with_extension("part");
        std::fs::write(&draft, "half").unwrap();
        std::fs::set_permissions(&draft, Permissions::from_mode(0o644)).unwrap();
        write(&sample(), &path).unwrap();
        assert_eq!(read(&path).unwrap(), sample());
        assert!(!path.with_extension("part").exists());
        let mode = std::fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0, "SEC-07: it holds a secret");
        expect_damage_detected(&std::fs::read(&path).unwrap());
    }

    fn pages(bytes: &[u8]) -> io::Result<Vec<v1::HistoryPage>> {
        let mut decoder = Decoder::new(bytes)?;
        decoder.state(drop)?;
        std::iter::from_fn(|| decoder.page().transpose()).collect()
    }

    fn expect_damage_detected(bytes: &[u8]) {
        for at in 0..bytes.len() {
            let mut damaged = bytes.to_vec();
            damaged[at] ^= 1;
            assert!(pages(&damaged).is_err(), "byte {at}");
            assert!(pages(&bytes[..at]).is_err(), "truncated at {at}");
        }
    }

    #[test]
    fn history_round_trips_and_its_damage_leaves_the_state_usable() {
        let mut encoder = Encoder::new(&sample().header, true);
        sample()
            .rows
            .into_iter()
            .for_each(|(key, value)| encoder.push(key, value));
        encoder.end_section();
        let state = encoder.take(0).unwrap();
        let change = |index| v1::Change {
            index,
            ..Default::default()
        };
        let written = [1, 2].map(|index| v1::HistoryPage {
            changes: vec![change(index)],
            ..Default::default()
        });
        let [first, empty, second] =
            [&written[0], &v1::HistoryPage::default(), &written[1]].map(|page| {
                encoder.push_page(page);
                encoder.take(0).unwrap()
            });
        encoder.end_section();
        let end = encoder.take(0).unwrap();
        let whole = [&state[..], &first, &empty, &second, &end].concat();
        assert_eq!(pages(&whole).unwrap(), written);
        expect_damage_detected(&whole);
        assert!(
            pages(&[&state[..], &second, &end].concat()).is_err(),
            "a page is missing"
        );

        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, state).unwrap();
        assert_eq!(read(file.path()).unwrap(), sample());
    }

    #[test]
    fn an_export_destroys_neither_another_clusters_nor_another_kind_of_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("export");
        let mut other = sample();
        other.header.cluster_id = 2;
        write(&sample(), &path).unwrap();
        write(&other, &path).unwrap();

        let kept = path.with_added_extension(sample().header.id().to_string());
        assert_eq!(
            [read(&kept).unwrap(), read(&path).unwrap()],
            [sample(), other]
        );

        std::fs::write(&path, "something else").unwrap();
        write(&sample(), &path).unwrap_err();
    }

    #[test]
    fn invalid_file_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("other");
        std::fs::write(&path, "something else").unwrap();
        assert!(
            read(&path)
                .unwrap_err()
                .to_string()
                .contains("not a backup or export")
        );
    }
}
