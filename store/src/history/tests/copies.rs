//! The copy of the history beside the scheduled backups, and what is deleted from both.

use leasehold_proto::v1::ExportHeader;
use leasehold_store_formats::export::{HistoryFile, HistoryPages};
use tokio_util::sync::CancellationToken;

use super::*;
use crate::backup::HistoryBackup;

fn header(site: u8) -> ExportHeader {
    ExportHeader {
        server_duid_seed: vec![site; 16],
        ..Default::default()
    }
}

/// Updates the copy and applies the retention, as a node does.
fn back_up(history: &History, dir: &Path, site: u8, now_hour: u64) {
    let backup = HistoryBackup {
        history,
        dir,
        node: "store-1",
        header: &header(site),
        stop: &CancellationToken::new(),
    };
    backup.update(START + now_hour * HOUR).unwrap();
    history.drop_old(START + now_hour * HOUR).unwrap();
}

fn files(dir: &Path) -> Vec<HistoryFile> {
    let mut files = HistoryFile::list(dir, &header(1)).unwrap();
    files.sort_by_key(|file| file.span.from_unix_ms);
    files
}

fn periods(dir: &Path) -> Vec<TimeSpan> {
    files(dir).iter().map(|file| file.span).collect()
}

/// The log indexes of the copied changes.
fn indexes(dir: &Path) -> Vec<u64> {
    let pages = HistoryPages::new(files(dir));
    let changes = pages.flat_map(|page| page.unwrap().changes);
    let mut indexes: Vec<_> = changes.map(|change| change.index).collect();
    indexes.sort_unstable();
    indexes.dedup();
    indexes
}

/// Applies an entry while the leader's clock shows another hour.
fn apply_at(history: &History, hour: u64, clock_hour: u64) {
    let mut entry = entry(hour, Renewed, 1, b"a");
    entry.clocks.unix_ms = START + clock_hour * HOUR;
    history.applied(entry);
    history.save();
}

#[test]
fn each_backup_copies_only_what_is_new_and_replaces_missing_files() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    let history = open(dir, None);

    apply(&history, 1, Leased, 1, b"a");
    let ports = (0..3000_u32).map(|n| n.wrapping_mul(0x9e37_79b9).to_be_bytes());
    history.applied(AppliedChanges {
        changes: ports
            .flat_map(|port| entry(2, Leased, 1, &port).changes)
            .collect(),
        ..entry(2, Leased, 1, b"a")
    });
    apply(&history, 3, Renewed, 1, b"a");
    back_up(&history, dir, 1, 3);

    // The large file stays as it is, and the small ones are merged until the day ends.
    for hour in [4, 5, 25] {
        apply(&history, hour, Renewed, 1, b"a");
        back_up(&history, dir, 1, hour);
    }
    let expected = [hours(1, 3), hours(3, 24), hours(24, 25)];
    assert_eq!(periods(dir), expected);
    assert_eq!(indexes(dir), [1, 2, 3, 4, 5, 25]);

    std::fs::remove_file(&files(dir)[1].path).unwrap();
    back_up(&history, dir, 1, 25);
    assert_eq!(periods(dir), expected);
}

// Covers SEC-08.
#[test]
fn copies_expire_with_the_history_but_no_new_cluster_deletes_them() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    let history = open(dir, None);
    for hour in [1, 30, 280] {
        apply(&history, hour, Renewed, 1, b"a");
        back_up(&history, dir, 1, hour);
    }
    assert_eq!(indexes(dir), [30, 280]);

    // A node that has just been restored, and then another site.
    for (site, hours) in [(1, &[900, 901][..]), (2, &[900, 2000])] {
        let own = tempfile::tempdir().unwrap();
        let new = open(own.path(), None);
        for hour in hours {
            apply(&new, *hour, Renewed, 1, b"a");
            back_up(&new, dir, site, *hour);
        }
        assert_eq!(indexes(dir), [30, 280, 900, 901]);
    }
}

#[test]
fn a_clock_that_jumps_ahead_deletes_nothing_for_a_week() {
    for (last_hour, is_kept) in [(360, true), (400, false)] {
        let temp = tempfile::tempdir().unwrap();
        let dir = temp.path();
        let history = open(dir, None);
        apply(&history, 199, Leased, 1, b"a");
        apply(&history, 200, Renewed, 1, b"a");
        back_up(&history, dir, 1, 200);

        apply_at(&history, 201, 9201);
        apply_at(&history, last_hour, 9000 + last_hour);
        back_up(&history, dir, 1, 9000 + last_hour);

        let stored = history.changes(hours(199, 199), &[], START).unwrap().0;
        assert_eq!(!stored.is_empty(), is_kept);
        assert_eq!(indexes(dir).contains(&199), is_kept);
    }
}

#[test]
fn a_period_that_the_clock_passes_twice_is_copied_again() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    let history = open(dir, None);
    apply_at(&history, 1, 1);
    apply_at(&history, 2, 10);
    back_up(&history, dir, 1, 10);

    for hour in [3, 4, 5, 12] {
        apply_at(&history, hour, hour);
        back_up(&history, dir, 1, hour);
    }
    assert_eq!(indexes(dir), [1, 2, 3, 4, 5, 12]);
    assert_eq!(history.take_amended(), None);
}
