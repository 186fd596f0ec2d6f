//! Single-node storage tests: restarts, crashes, damage and a full disk.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use futures::future::join_all;

use super::counter::payload;
use super::support::{TestNode, addresses, config, copy_dir, start, until};
use leasehold_store_raft::rocks::{DiskLimits, LogBatch, LogDb};
use leasehold_store_raft::{NodeAddress, ProposeError, StartError};

/// Set for the child processes of these tests.
const CHILD: &str = "LEASEHOLD_CONTRACT_CHILD";

fn single_node() -> Vec<NodeAddress> {
    addresses(&["a"])
}

async fn wait_for_leader(running: &TestNode) {
    running
        .until("it leads", |node| {
            node.metrics().leader_id.is_some() && node.metrics().is_voter()
        })
        .await;
}

async fn propose(running: &TestNode, numbers: std::ops::Range<u64>) {
    for n in numbers {
        assert_eq!(running.node.propose(payload(n)).await, Ok(n + 1));
    }
}

async fn write_and_stop(data: &Path, entries: u64) {
    let running = start(config("a", &single_node(), data)).await.unwrap();
    wait_for_leader(&running).await;
    propose(&running, 0..entries).await;
    running.stop().await;
    until("the log can be opened", || {
        LogDb::open(&data.join("log"), &DiskLimits::default()).is_ok()
    })
    .await;
}

fn change_log(data: &Path, change: impl FnOnce(&LogDb, &mut LogBatch)) {
    let db = LogDb::open(&data.join("log"), &DiskLimits::default()).unwrap();
    let mut batch = LogBatch::default();
    change(&db, &mut batch);
    db.write(batch).unwrap();
}

async fn damage_of(data: &Path) -> String {
    match start(config("a", &single_node(), data)).await.err() {
        Some(StartError::Damaged(damage)) => damage.what,
        other => panic!("it must not start: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_keeps_everything() {
    let data = tempfile::tempdir().unwrap();
    let mut id = None;
    // Spans several snapshots and purges.
    for round in 0..3 {
        let running = start(config("a", &single_node(), data.path()))
            .await
            .unwrap();
        assert!(
            id.is_none_or(|id| id == running.node.raft_id()),
            "the incarnation stays"
        );
        id = Some(running.node.raft_id());
        wait_for_leader(&running).await;
        running
            .until("everything is applied again", |node| {
                node.total() == round * 300
            })
            .await;
        running.counter.lock().check();
        propose(&running, round * 300..(round + 1) * 300).await;
        running.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_proposals_are_applied_in_order() {
    let data = tempfile::tempdir().unwrap();
    let running = start(config("a", &single_node(), data.path()))
        .await
        .unwrap();
    wait_for_leader(&running).await;
    // As in the leader task, the first poll fixes a proposal's position, provided that tokio's cooperative budget
    // does not cut it short.
    let proposals = join_all((0..500).map(|n| running.node.propose(payload(n))));
    let results = tokio::task::unconstrained(proposals).await;
    assert_eq!(results, (1..=500).map(Ok).collect::<Vec<_>>());
    running.counter.lock().check();
    let huge = vec![0; 40 << 20].into();
    assert!(matches!(
        running.node.propose(huge).await,
        Err(ProposeError::TooLarge { .. })
    ));
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flipped_bit_is_detected_at_startup() {
    let data = tempfile::tempdir().unwrap();
    write_and_stop(data.path(), 30).await;
    change_log(data.path(), |db, batch| {
        db.scan(12, 13, |index, bytes| {
            let mut bytes = bytes.to_vec();
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            batch.put(index, bytes);
            Ok(true)
        })
        .unwrap();
    });
    let what = damage_of(data.path()).await;
    assert!(
        what.contains("entries/12") && what.contains("checksum"),
        "{what}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_gap_is_detected_at_startup() {
    let data = tempfile::tempdir().unwrap();
    write_and_stop(data.path(), 30).await;
    change_log(data.path(), |db, batch| {
        let mut tail = Vec::new();
        db.scan(16, u64::MAX, |index, bytes| {
            tail.push((index, bytes.to_vec()));
            Ok(true)
        })
        .unwrap();
        batch.remove_from(15);
        for (index, bytes) in tail {
            batch.put(index, bytes);
        }
    });
    let what = damage_of(data.path()).await;
    assert!(what.contains("entry 15 is missing"), "{what}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_acknowledged_tail_is_detected_at_startup() {
    let data = tempfile::tempdir().unwrap();
    write_and_stop(data.path(), 30).await;
    change_log(data.path(), |_, batch| batch.remove_from(25));
    let what = damage_of(data.path()).await;
    assert!(
        what.contains("ends before entry 25") && what.contains("are lost"),
        "{what}"
    );
    // Without the synced mark, the state database still reveals the loss.
    fs::remove_file(data.path().join("tide")).unwrap();
    let what = damage_of(data.path()).await;
    assert!(what.contains("the state database has applied"), "{what}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_dir_of_another_node_is_refused() {
    let data = tempfile::tempdir().unwrap();
    write_and_stop(data.path(), 1).await;
    let members = addresses(&["a", "b"]);
    let error = start(config("b", &members, data.path()))
        .await
        .err()
        .expect("it must not start")
        .to_string();
    assert!(
        error.contains("belongs to node `a` of cluster `berlin`"),
        "{error}"
    );
}

/// The test that runs [`child`] instead of itself when [`CHILD`] is set.
const CHILD_ENTRY: &str = "crash_leaves_a_log_prefix_in_the_state_db";

/// Runs a node in a child process and proposes until it is killed or the node stops. Prints each acknowledged number
/// and any stop reason. In recovery mode, only prints the recovered total.
async fn child(data: &str) {
    let filler = std::env::var("LEASEHOLD_CONTRACT_FILLER").is_ok();
    let mut config = config("a", &single_node(), Path::new(data));
    if filler {
        // Nothing is purged, so the log grows.
        config.snapshot_every_entries = 1_000_000;
    }
    let running = start(config).await.unwrap();
    wait_for_leader(&running).await;
    running.node.linearizable().await.unwrap();
    if std::env::var("LEASEHOLD_CONTRACT_RECOVER").is_ok() {
        return println!("there are {}", running.total());
    }
    let mut n = running.total();
    // This ends when the parent kills the process, or when the disk is full.
    loop {
        let result = match filler {
            true => running.node.propose(incompressible(n).into()).await,
            false => running.node.propose(payload(n)).await,
        };
        match result {
            Ok(total) => println!("acknowledged {total}"),
            Err(error) => {
                let stopped = running.node.stopped();
                until("the reason", || stopped.borrow().is_some()).await;
                println!("stopped {}", stopped.borrow().clone().unwrap());
                println!("the proposal failed: {error}");
                return;
            }
        }
        n += 1;
    }
}

fn incompressible(n: u64) -> Vec<u8> {
    let mut state = n.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    (0..1 << 20)
        .map(|_| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state.to_le_bytes()[3]
        })
        .collect()
}

fn child_command(data: &Path) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args([CHILD_ENTRY, "--nocapture", "--test-threads=1"])
        .env(CHILD, data);
    command
}

/// Lets a child run until it has acknowledged `count`, kills it with SIGKILL and returns the last number seen.
fn run_and_kill(data: &Path, count: u64) -> u64 {
    let mut child: Child = child_command(data).stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut last = 0;
    for line in lines {
        let line = line.unwrap();
        if let Some(number) = line.split("acknowledged ").nth(1) {
            last = number.trim().parse().unwrap();
            if last >= count {
                break;
            }
        }
    }
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(last >= count, "the child ended early");
    last
}

/// The state database's write-ahead logs, newest last.
fn state_logs(data: &Path) -> Vec<PathBuf> {
    let mut logs: Vec<PathBuf> = fs::read_dir(data)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| {
            path.file_name()
                .unwrap()
                .to_string_lossy()
                .starts_with("state-")
        })
        .flat_map(|state| {
            fs::read_dir(state)
                .unwrap()
                .map(|entry| entry.unwrap().path())
        })
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .collect();
    logs.sort();
    logs
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crash_leaves_a_log_prefix_in_the_state_db() {
    if let Ok(data) = std::env::var(CHILD) {
        return child(&data).await;
    }
    let data = tempfile::tempdir().unwrap();
    let mut seen = Vec::new();
    for round in 1..=3_u64 {
        let source = data.path().to_owned();
        let acknowledged = tokio::task::spawn_blocking(move || run_and_kill(&source, round * 350))
            .await
            .unwrap();
        // A power cut can lose any unsynced data, so truncate the write-ahead log at several points.
        for cut in 0..6_u64 {
            let copy = tempfile::tempdir().unwrap();
            copy_dir(data.path(), copy.path());
            if let Some(log) = state_logs(copy.path()).last() {
                let length = fs::metadata(log).unwrap().len();
                let keep = length * cut / 5;
                fs::OpenOptions::new()
                    .write(true)
                    .open(log)
                    .unwrap()
                    .set_len(keep)
                    .unwrap();
            }
            // `Counter::finish_loading` checks that the rows match a log prefix.
            let running = start(config("a", &single_node(), copy.path()))
                .await
                .unwrap();
            let restored = running.counter.lock().restored;
            wait_for_leader(&running).await;
            running
                .until("the rest of the log is replayed", |node| {
                    node.total() >= acknowledged
                })
                .await;
            running.counter.lock().check();
            seen.push((acknowledged, restored));
            running.stop().await;
        }
    }
    println!("(acknowledged, restored from the copy): {seen:?}");
    assert!(
        seen.iter()
            .any(|(acknowledged, restored)| restored < acknowledged),
        "no truncation lost any data"
    );
}

#[test]
#[ignore = "suite: system"]
fn a_full_disk_stops_the_node_with_a_message_and_loses_nothing_committed() {
    let dir = tempfile::tempdir().unwrap();
    let mount = dir.path().join("small");
    fs::create_dir(&mount).unwrap();
    let exe = std::env::current_exe().unwrap();
    // The small file system exists only in the children's mount namespace. The first child fills it. It is then
    // enlarged, and a second child recovers the data.
    let script = format!(
        "mount -t tmpfs -o size=48m none '{mount}' || exit 77\n\
         {CHILD}='{mount}/data' LEASEHOLD_CONTRACT_FILLER=1 '{exe}' {CHILD_ENTRY} --nocapture --test-threads=1\n\
         mount -o remount,size=400m '{mount}' || exit 78\n\
         {CHILD}='{mount}/data' LEASEHOLD_CONTRACT_RECOVER=1 '{exe}' {CHILD_ENTRY} --nocapture --test-threads=1\n",
        mount = mount.display(),
        exe = exe.display(),
    );
    let output = Command::new("unshare")
        .args(["--mount", "--", "sh", "-c", &script])
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    let number = |label: &str| -> Option<u64> {
        let line = text
            .lines()
            .rev()
            .find_map(|line| line.split(label).nth(1))?;
        line.split_whitespace().next()?.parse().ok()
    };
    let stopped = text
        .lines()
        .find_map(|line| line.split("stopped ").nth(1))
        .unwrap_or_default();
    println!("stop reason: {stopped}");
    assert!(stopped.starts_with("disk full: "), "{text}{errors}");
    let acknowledged = number("acknowledged ").unwrap();
    let recovered = number("there are ").unwrap_or_else(|| panic!("{text}{errors}"));
    println!("{acknowledged} acknowledged before, {recovered} there after");
    assert!(recovered >= acknowledged, "nothing acknowledged is lost");
}
