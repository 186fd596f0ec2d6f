//! The log entries of each release still have the effect that they had in that release.
//!
//! Otherwise nodes that stopped at different indexes before an upgrade would silently diverge after it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use leasehold_proto::types::LogIndex;
use leasehold_proto::v1;
use leasehold_proto::v1::raft_entry::Kind;
use leasehold_store_core::machine::{CommandBatch, Machine, invariants};
use leasehold_store_raft::offline;
use leasehold_store_raft::rocks::{DataDir, DiskLimits, LogDb};
use prost::Message;

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// The data directories of a released cluster, unpacked.
struct Recording {
    archive: PathBuf,
    dir: tempfile::TempDir,
}

impl Recording {
    /// Every archive of store nodes in `tests/released`.
    fn all() -> Vec<Self> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/released");
        let mut archives = Vec::new();
        for release in std::fs::read_dir(root).unwrap() {
            let release = release.unwrap().path();
            let names = ["store-after-kill.tar.gz", "store-uneven.tar.gz"];
            archives.extend(names.map(|name| release.join(name)));
        }

        archives.retain(|archive| archive.exists());
        assert!(archives.len() >= 6, "{archives:?}");
        archives.into_iter().map(Self::unpack).collect()
    }

    fn unpack(archive: PathBuf) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut tar = Command::new("tar");
        tar.arg("-xzf").arg(&archive).arg("-C").arg(dir.path());
        assert!(tar.status().unwrap().success(), "{tar:?}");
        Self { archive, dir }
    }

    fn data_dir(&self, node: &str) -> PathBuf {
        self.dir.path().join(format!("{node}.data"))
    }

    /// The state that the release saved on a node.
    fn saved_state(&self, node: &str) -> Machine {
        let data = offline::read(&self.data_dir(node), &DiskLimits::default());
        Machine::from_rows(&mut data.unwrap().unwrap().rows.into_iter()).unwrap()
    }

    /// The whole log, which `store-2` has in every recording.
    fn log(&self) -> Vec<(LogIndex, CommandBatch)> {
        let dir = DataDir::open(&self.data_dir("store-2")).unwrap();
        let log = LogDb::open(&dir.log(), &DiskLimits::default()).unwrap();
        assert_eq!(log.purged().unwrap(), None, "{}", self.archive.display());

        let mut entries = Vec::new();
        let read = |index, bytes: &[u8]| {
            if let Some(Kind::Payload(payload)) = v1::RaftEntry::decode(bytes).unwrap().kind {
                entries.push((LogIndex(index), CommandBatch::decode(&payload).unwrap()));
            }
            Ok(true)
        };
        log.scan(0, u64::MAX, read).unwrap();
        entries
    }

    fn assert_same_rows(&self, what: &str, actual: &Machine, expected: &Machine) {
        let actual: Rows = actual.rows().collect();
        let expected: Rows = expected.rows().collect();
        for key in actual.keys().chain(expected.keys()) {
            assert_eq!(
                actual.get(key),
                expected.get(key),
                "{}: {what}: row {key:?}",
                self.archive.display()
            );
        }
    }
}

/// Applies the entries that the machine lacks, up to and including `last`.
fn catch_up(machine: &mut Machine, log: &[(LogIndex, CommandBatch)], last: LogIndex) {
    for (index, batch) in log {
        if machine.applied() < *index && *index <= last {
            machine.apply(*index, batch);
        }
    }
}

#[test]
fn replaying_a_released_log_gives_the_rows_that_the_release_saved() {
    for recording in Recording::all() {
        let log = recording.log();
        for node in ["store-1", "store-2", "store-3"] {
            let saved = recording.saved_state(node);
            assert!(saved.rows().count() > 100);

            let mut replayed = Machine::default();
            catch_up(&mut replayed, &log, saved.applied());

            recording.assert_same_rows(node, &replayed, &saved);
            invariants::check(&replayed).unwrap();
        }
    }
}

#[test]
fn a_node_that_restarts_anywhere_in_a_released_log_reaches_the_same_state() {
    for recording in Recording::all() {
        let log = recording.log();
        let last = log.last().unwrap().0;
        let mut expected = recording.saved_state("store-3");
        catch_up(&mut expected, &log, last);

        let mut running = Machine::default();
        for (index, _) in log.iter().step_by(log.len() / 8) {
            catch_up(&mut running, &log, *index);
            let mut restarted = Machine::from_rows(&mut running.rows()).unwrap();
            catch_up(&mut restarted, &log, last);

            recording.assert_same_rows(&format!("restart at {index}"), &restarted, &expected);
        }
    }
}
