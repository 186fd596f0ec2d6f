//! The lease history in backups. It is either inside a backup, or in files beside the scheduled backups:
//! `lease-history/NODE_FROM_UNTIL_SITE.history`.
//!
//! Such a file has all changes of the period in its name. It is an export without rows, compressed with gzip. `SITE`
//! stays the same when a cluster is restored from a backup, so the new cluster continues the old one's files.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use leasehold_proto::v1::{ExportHeader, HistoryPage, TimeSpan};
use sha2::{Digest, Sha256};

use super::{Draft, Encoder, ExportError, HistoryReport, Reader, file_error};
use crate::history::hex;
use crate::spans::{self, span};

/// The subdirectory of the backup directory.
pub const HISTORY_DIR: &str = "lease-history";
const EXTENSION: &str = ".history";

/// A file that contains lease history.
#[derive(Debug, Clone)]
pub struct HistoryFile {
    pub path: PathBuf,
    pub span: TimeSpan,
    /// The node that wrote it. `None` for a backup that includes the history.
    pub node: Option<String>,
    /// The cluster's name.
    pub cluster: String,
}

impl HistoryFile {
    /// The history inside a backup, whose start is unknown until it is read.
    #[must_use]
    pub fn in_backup(path: &Path, header: &ExportHeader) -> Self {
        Self {
            path: path.to_owned(),
            span: span(0, header.unix_ms),
            node: None,
            cluster: header.cluster.clone(),
        }
    }

    /// Lists the files in a backup directory that belong with a backup.
    pub fn list(backups: &Path, header: &ExportHeader) -> Result<Vec<Self>, ExportError> {
        let dir = backups.join(HISTORY_DIR);
        let entries = match fs::read_dir(&dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(file_error(&dir))?,
        };

        let suffix = suffix(header);
        let mut files = Vec::new();
        for entry in entries {
            let path = entry.map_err(file_error(&dir))?.path();
            if let Some((node, span)) = parse_name(&path, &suffix) {
                files.push(Self {
                    path,
                    span,
                    node: Some(node),
                    cluster: header.cluster.clone(),
                });
            }
        }
        Ok(files)
    }

    /// Finds the history inside a backup and beside it.
    pub fn of_backup(backup: &Path) -> Result<Vec<Self>, ExportError> {
        let reader = Reader::open(backup, drop)?;
        let mut files = Self::list(&backup.with_file_name(""), &reader.header)?;
        if reader.has_history() {
            files.push(Self::in_backup(backup, &reader.header));
        }
        Ok(files)
    }

    pub fn open(&self) -> Result<Reader, ExportError> {
        match self.node {
            Some(_) => open_compressed(&self.path),
            None => Reader::open(&self.path, drop),
        }
    }
}

fn open_compressed(path: &Path) -> Result<Reader, ExportError> {
    let file = File::open(path).map_err(file_error(path))?;
    Reader::decode(path, Box::new(GzDecoder::new(file)), drop)
}

fn suffix(header: &ExportHeader) -> String {
    let site = Sha256::digest(&header.server_duid_seed);
    format!("_{}{EXTENSION}", hex(&site[..8]))
}

fn parse_name(path: &Path, suffix: &str) -> Option<(String, TimeSpan)> {
    let name = path.file_name()?.to_str()?.strip_suffix(suffix)?;
    let (name, until) = name.rsplit_once('_')?;
    let (node, from) = name.rsplit_once('_')?;
    Some((node.to_owned(), span(parse_time(from)?, parse_time(until)?)))
}

fn parse_time(text: &str) -> Option<u64> {
    let time: Timestamp = text.parse().ok()?;
    time.as_millisecond().try_into().ok()
}

fn format_time(unix_ms: u64) -> String {
    let time = Timestamp::from_millisecond(unix_ms.cast_signed()).unwrap_or_default();
    time.strftime("%Y%m%dT%H%M%S%.3fZ").to_string()
}

/// A file of lease history that is being written.
pub struct HistoryDraft {
    draft: Draft,
    encoder: Encoder,
    gzip: GzEncoder<Vec<u8>>,
}

impl HistoryDraft {
    /// Starts the file for a period. `dir` is the directory of the history files.
    pub fn create(
        dir: &Path,
        node: &str,
        header: &ExportHeader,
        period: TimeSpan,
    ) -> Result<Self, ExportError> {
        let from = format_time(period.from_unix_ms);
        let until = format_time(period.until_unix_ms);
        let target = dir.join(format!("{node}_{from}_{until}{}", suffix(header)));

        let mut encoder = Encoder::new(header, true);
        encoder.end_section();
        Ok(Self {
            draft: Draft::create(&target)?,
            encoder,
            gzip: GzEncoder::new(Vec::new(), Compression::new(2)),
        })
    }

    pub fn push(&mut self, page: &HistoryPage) -> Result<(), ExportError> {
        self.encoder.push_page(page);
        self.compress()?;
        self.draft.append(&std::mem::take(self.gzip.get_mut()))
    }

    /// The number of bytes written so far.
    #[must_use]
    pub fn written(&self) -> u64 {
        self.draft.written()
    }

    /// Reads the file back and gives it its name. Returns its size.
    pub fn persist(mut self) -> Result<u64, ExportError> {
        self.encoder.end_section();
        self.compress()?;
        let rest = self.gzip.finish().map_err(file_error(&self.draft.target))?;
        self.draft.append(&rest)?;

        let mut reader = open_compressed(&self.draft.path)?;
        while reader.next_page()?.is_some() {}

        let len = self.draft.written();
        self.draft.persist().map(|()| len)
    }

    fn compress(&mut self) -> Result<(), ExportError> {
        let bytes = self.encoder.take(0).unwrap_or_default();
        self.gzip
            .write_all(&bytes)
            .map_err(file_error(&self.draft.target))
    }
}

/// Reads the pages of many files. A period that several nodes have saved is read once.
///
/// A damaged file does not hide the others: its error comes last, and only if no other file made up for it.
pub struct HistoryPages {
    remaining: VecDeque<HistoryFile>,
    current: Option<(HistoryFile, Reader)>,
    /// The node whose files are being read.
    node: Option<String>,
    read: Vec<TimeSpan>,
    /// Only these are skipped, because a node saves a period again if it has gained changes.
    read_from_other_nodes: Vec<TimeSpan>,
    failed: Vec<(TimeSpan, ExportError)>,
}

impl HistoryPages {
    #[must_use]
    pub fn new(mut files: Vec<HistoryFile>) -> Self {
        files.sort_by_key(|file| (file.node.clone(), file.span.from_unix_ms));
        Self {
            remaining: files.into(),
            current: None,
            node: None,
            read: Vec::new(),
            read_from_other_nodes: Vec::new(),
            failed: Vec::new(),
        }
    }

    /// Reads and summarises all pages.
    pub fn check(self) -> Result<HistoryReport, ExportError> {
        let mut report = HistoryReport::default();
        for page in self {
            report.add(page?);
        }
        Ok(report)
    }

    fn start(&mut self, file: HistoryFile) {
        if file.node != self.node {
            self.node.clone_from(&file.node);
            self.read_from_other_nodes.clone_from(&self.read);
        }
        if file.node.is_some() && spans::without(file.span, &self.read_from_other_nodes).is_empty()
        {
            return;
        }

        match file.open() {
            Ok(reader) => self.current = Some((file, reader)),
            Err(error) => self.failed.push((file.span, error)),
        }
    }

    fn next_error(&mut self) -> Option<ExportError> {
        self.failed.retain(|(span, _)| {
            span.from_unix_ms == 0 || !spans::without(*span, &self.read).is_empty()
        });
        self.failed.pop().map(|(_, error)| error)
    }
}

impl Iterator for HistoryPages {
    type Item = Result<HistoryPage, ExportError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let Some((file, mut reader)) = self.current.take() else {
                match self.remaining.pop_front() {
                    Some(file) => self.start(file),
                    None => return self.next_error().map(Err),
                }
                continue;
            };

            match reader.next_page() {
                Ok(Some(page)) => {
                    self.current = Some((file, reader));
                    return Some(Ok(page));
                }
                // The history inside a backup may have gaps.
                Ok(None) if file.node.is_none() => {}
                Ok(None) => spans::add(&mut self.read, file.span),
                Err(error) => self.failed.push((file.span, error)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use leasehold_proto::v1::Change;

    use super::*;

    fn header(site: u8) -> ExportHeader {
        ExportHeader {
            server_duid_seed: vec![site; 16],
            ..Default::default()
        }
    }

    /// Writes a file with one change, at the start of the period.
    fn write(backups: &Path, node: &str, site: u8, period: TimeSpan) {
        let dir = backups.join(HISTORY_DIR);
        fs::create_dir_all(&dir).unwrap();
        let change = Change {
            at_unix_ms: period.from_unix_ms,
            ..Default::default()
        };
        let page = HistoryPage {
            changes: vec![change],
            ..Default::default()
        };

        let mut draft = HistoryDraft::create(&dir, node, &header(site), period).unwrap();
        draft.push(&page).unwrap();
        draft.persist().unwrap();
    }

    fn times(files: &[HistoryFile]) -> Vec<Option<u64>> {
        let pages = HistoryPages::new(files.to_vec());
        pages
            .map(|page| Some(page.ok()?.changes[0].at_unix_ms))
            .collect()
    }

    #[test]
    fn each_period_of_a_site_is_read_once_and_damage_hides_nothing_else() {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), "a", 1, span(1001, 2000));
        write(dir.path(), "a", 1, span(2000, 3000));
        write(dir.path(), "b", 1, span(1000, 2500));
        write(dir.path(), "b", 1, span(2500, 2900));
        write(dir.path(), "a", 2, span(5000, 6000));

        let files = HistoryFile::list(dir.path(), &header(1)).unwrap();
        assert_eq!(times(&files), [1001, 2000, 1000].map(Some));

        let damage = |from| {
            let file = files.iter().find(|file| file.span.from_unix_ms == from);
            fs::write(&file.unwrap().path, "damaged").unwrap();
        };
        damage(1001);
        assert_eq!(times(&files), [2000, 1000].map(Some));
        damage(2000);
        assert_eq!(times(&files), [Some(1000), Some(2500), None]);
    }
}
