//! Finds the lease history that a restore brings back, and says what comes back and what is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use leasehold_common::output;
use leasehold_proto::types::ClusterId;
use leasehold_proto::v1::{ExportHeader, TimeSpan};
use leasehold_store_core::recovery::{Plan, Source, Survey};
use leasehold_store_formats::export::{HistoryFile, Reader};
use leasehold_store_formats::spans::{self, span};

use crate::commands::history::span_text;

/// The number of periods that a sentence names.
const PERIODS_MAX: usize = 3;

/// Where the backups that were passed may have lease history.
#[derive(Default)]
pub(super) struct Candidates {
    /// The newest backup of each cluster that includes the history.
    inside: BTreeMap<ClusterId, (ExportHeader, PathBuf)>,
    /// One backup for each directory and site.
    beside: BTreeMap<(PathBuf, Vec<u8>), (ExportHeader, PathBuf)>,
}

/// The lease history that a plan restores.
#[derive(Default)]
pub(super) struct SavedHistory {
    pub(super) files: Vec<HistoryFile>,
    /// The backups through which `--merge-history` finds these files.
    backups: BTreeSet<PathBuf>,
}

impl Candidates {
    pub(super) fn add(&mut self, file: &Path, reader: &Reader) {
        let header = &reader.header;
        let backup = (header.clone(), file.to_owned());

        let known = self.inside.get(&header.id());
        if reader.has_history()
            && known.is_none_or(|(old, _)| old.applied_index < header.applied_index)
        {
            self.inside.insert(header.id(), backup.clone());
        }

        let key = (file.with_file_name(""), header.server_duid_seed.clone());
        self.beside.insert(key, backup);
    }

    pub(super) fn select(&self, plan: &Plan, sources: &[Source]) -> SavedHistory {
        let mut saved = SavedHistory::default();
        for (header, backup) in self.inside.values() {
            saved.files.push(HistoryFile::in_backup(backup, header));
            saved.backups.insert(backup.clone());
        }

        // Another site may share the directory.
        let sites = restored_sites(plan, sources);
        for ((dir, site), (header, backup)) in &self.beside {
            if !sites.contains(&site) {
                continue;
            }
            match HistoryFile::list(dir, header) {
                Ok(files) if files.is_empty() => {}
                Ok(files) => {
                    saved.files.extend(files);
                    saved.backups.insert(backup.clone());
                }
                Err(error) => output::eprint(format_args!("warning: skipping {error}")),
            }
        }
        saved
    }
}

/// The seeds of the server DUIDs, which identify a site across restores.
fn restored_sites<'s>(plan: &Plan, sources: &'s [Source]) -> Vec<&'s Vec<u8>> {
    let is_restored = |index: usize, source: &Source| match plan {
        Plan::Restore(restore) => restore.source == Some(index),
        Plan::Resume(plan) => {
            let restore = plan.restore.as_ref();
            restore.is_some_and(|restore| restore.predecessors.contains(&source.id()))
        }
        _ => *plan == Plan::Nothing,
    };

    let sources = sources.iter().enumerate();
    sources
        .filter(|(index, source)| is_restored(*index, source))
        .map(|(_, source)| &source.header.server_duid_seed)
        .collect()
}

impl SavedHistory {
    /// The commands that restore this history by themselves.
    pub(super) fn merge_commands(&self) -> String {
        let command =
            |file: &PathBuf| format!("`leasehold backup --merge-history {}`", file.display());
        Vec::from_iter(self.backups.iter().map(command)).join(" and ")
    }

    /// The lines for the plan of a restore.
    pub(super) fn describe(&self, survey: &Survey) -> Vec<String> {
        let nodes = || survey.nodes.iter().map(|node| &node.info);
        let saved = union(self.files.iter().map(|file| file.span));
        let surviving = union(nodes().flat_map(|node| node.history.iter().copied()));
        describe(nodes().any(|node| node.keeps_history), &saved, &surviving)
    }
}

fn describe(is_kept: bool, saved: &[TimeSpan], surviving: &[TimeSpan]) -> Vec<String> {
    let mut lines = Vec::new();
    if !is_kept {
        if !saved.is_empty() {
            lines.push(
                "The backups have lease history, which is restored only if a node has a [history] table.".to_owned(),
            );
        }
        return lines;
    }

    if !saved.is_empty() {
        lines.push(format!(
            "The lease history {} is restored from the backups.",
            periods(saved)
        ));
    }
    if !surviving.is_empty() {
        lines.push(format!(
            "The lease history {} has survived on the nodes.",
            periods(surviving)
        ));
    }

    let all = union(saved.iter().chain(surviving).copied());
    let Some(first) = all.first() else {
        return vec![
            "Lost: the lease history. It is not in the backups, or in a directory `lease-history` beside them."
                .to_owned(),
        ];
    };
    let lost = spans::without(span(first.from_unix_ms, u64::MAX), &all);
    lines.push(format!("Lost: any lease history {}.", periods(&lost)));
    lines
}

fn union(periods: impl Iterator<Item = TimeSpan>) -> Vec<TimeSpan> {
    let mut all = Vec::new();
    for period in periods {
        spans::add(&mut all, period);
    }
    all
}

/// Names the latest periods.
fn periods(all: &[TimeSpan]) -> String {
    let (earlier, latest) = all.split_at(all.len().saturating_sub(PERIODS_MAX));
    let named = Vec::from_iter(latest.iter().copied().map(span_text)).join(" and ");
    match earlier.len() {
        0 => named,
        more => format!("{named}, and in {more} earlier periods"),
    }
}
