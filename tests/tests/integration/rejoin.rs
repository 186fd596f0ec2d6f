//! A store node whose files are missing or unreadable names `--rejoin`, which then repairs it.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{TIMEOUT, binary, start_serving};

use crate::site::{admin, obtain_leases, until};

const NODE: &str = "store-3";

#[derive(Clone, Copy, Debug)]
enum Fault {
    Missing,
    /// Reading the file fails with EIO.
    Unreadable,
}

/// The entries of a directory whose names contain `part`.
fn entries(dir: &Path, part: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(dir).unwrap().map(Result::unwrap);
    all.filter(|entry| entry.file_name().to_string_lossy().contains(part))
        .map(|entry| entry.path())
        .collect()
}

/// Damages the files that `pattern` matches: a part of their name, after that of their directory if they have one.
fn damage(data: &Path, pattern: &str, fault: Fault) {
    let files = match pattern.split_once('/') {
        Some((dir, name)) => entries(data, dir)
            .iter()
            .flat_map(|dir| entries(dir, name))
            .collect(),
        None => entries(data, pattern),
    };
    assert!(!files.is_empty(), "nothing matches {pattern}");

    for file in files {
        fs::remove_file(&file).unwrap();
        if let Fault::Unreadable = fault {
            // Nothing is mapped at the start of a process's memory.
            symlink("/proc/self/mem", &file).unwrap();
        }
    }
}

fn start_without_rejoin(cluster: &LocalCluster) -> String {
    let output = Command::new("timeout")
        .arg(TIMEOUT.as_secs().to_string())
        .arg(binary())
        .args(["store", "-c"])
        .arg(cluster.layout().config_file(NODE))
        .output();
    String::from_utf8(output.unwrap().stderr).unwrap()
}

fn rejoin_after(fault: Fault, patterns: &[&str]) {
    let (mut cluster, _dir) = start_serving();
    obtain_leases(&mut cluster, 5, 1);
    let data = cluster.layout().data_dir(NODE);

    for (number, pattern) in (1..).zip(patterns) {
        cluster.stop(NODE, TIMEOUT).unwrap();
        damage(&data, pattern, fault);
        let error = start_without_rejoin(&cluster);
        assert!(error.contains("--rejoin"), "{pattern}: {error}");

        cluster.start_with(NODE, &["--rejoin"]).unwrap();
        until(&mut cluster, "the node to vote again", |cluster| {
            let log = fs::read_to_string(cluster.layout().log_file(NODE)).unwrap();
            let nodes = String::from_utf8(admin(cluster, &["nodes"]).stdout).unwrap();
            let has_joined = log.matches("has joined the cluster").count() >= number;
            let is_done = has_joined && nodes.matches("\"follower\"").count() == 2;
            is_done
                .then_some(())
                .ok_or(format!("{pattern}: {nodes}\n{log}"))
        });
        assert!(
            data.join(format!("damaged-{number}/log")).is_dir(),
            "{pattern}"
        );
    }
}

#[test]
#[ignore = "suite: failures"]
fn node_with_a_missing_manifest_rejoins() {
    rejoin_after(
        Fault::Missing,
        &["log/MANIFEST", "state-/MANIFEST", "log/CURRENT"],
    );
}

#[test]
#[ignore = "suite: failures"]
fn node_with_an_unreadable_file_rejoins() {
    let log = ["log/MANIFEST", "log/.log", "tide"];
    let state = ["state-/MANIFEST", "state-/CURRENT", "state.current"];
    rejoin_after(Fault::Unreadable, &[log, state].concat());
}
