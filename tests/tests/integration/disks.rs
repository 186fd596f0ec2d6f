//! Store nodes whose disks hang or are slow, or whose port or data folder an earlier process still holds.
//!
//! A disk that hangs is a frozen ext4 file system in a file, in its own mount namespace.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use leasehold::load::Run;
use leasehold::local::{LocalCluster, Options};
use leasehold_tests::cluster::{
    binary, configure, expect_all_committed, lay_out, newcomers, pause, preloaded,
};
use leasehold_tests::disks::Disks;

const STORES: [&str; 3] = ["store-1", "store-2", "store-3"];

/// A cluster whose processes are started by a script. The caller writes the script later.
fn lay_out_wrapped(folder: &Path, frontends: &[&str]) -> (LocalCluster, PathBuf) {
    let script = folder.join("leasehold");
    let options = Options {
        folder: folder.to_owned(),
        binary: script.clone(),
        stores: 3,
        frontends: frontends.iter().map(|name| (*name).to_owned()).collect(),
    };
    (LocalCluster::lay_out(options).unwrap(), script)
}

fn write_script(path: &Path, before: &str) {
    fs::write(path, format!("#!/bin/sh\nexec {before} '{}' \"$@\"\n", binary().display())).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

fn log_of(cluster: &LocalCluster, name: &str) -> String {
    fs::read_to_string(cluster.layout().log_file(name)).unwrap()
}

#[test]
#[ignore = "needs root"]
fn fo_913_a_leader_whose_disk_hangs_is_replaced_and_comes_back_as_a_follower() {
    let folder = tempfile::Builder::new().prefix("leasehold-test-").tempdir().unwrap();
    let (mut cluster, script) = lay_out_wrapped(folder.path(), &["fe-a", "fe-b"]);
    // Declared after the cluster, so it is dropped first: a process that writes to a frozen disk cannot be killed.
    let disks = Disks::mount(&STORES.map(|name| cluster.layout().data_folder(name))).unwrap();
    write_script(&script, &disks.enter().join(" ".as_ref()).to_string_lossy());
    cluster.start_all().unwrap();
    configure(&mut cluster);
    let run = Run::start(newcomers(&cluster, 20, Duration::from_secs(20))).unwrap();
    pause(&run, 2000);
    let hung = cluster.leader().unwrap();
    disks.freeze(&cluster.layout().data_folder(&hung)).unwrap();
    let began = Instant::now();
    let replaced = cluster.wait_until("another leader", Duration::from_secs(20), |cluster| {
        let leader = cluster.leader().map_err(|error| error.to_string())?;
        Ok((leader != hung).then_some(leader))
    });
    let after = began.elapsed();
    let served = cluster.wait_serving(&["fe-a", "fe-b"]);
    pause(&run, 14_000);
    disks.thaw(&cluster.layout().data_folder(&hung)).unwrap();
    println!("{hung} hung, {replaced:?} led after {} ms", after.as_millis());
    let leader = replaced.unwrap();
    served.unwrap();
    let outcome = run.join().unwrap();
    assert!(outcome.report.passed, "{}", outcome.report);
    // The leases that were given meanwhile are committed by the other nodes.
    expect_all_committed(&mut cluster, &[&outcome]);
    cluster
        .wait_until("the word that the disk answers", Duration::from_secs(10), |cluster| {
            Ok(log_of(cluster, &hung).contains("disk is responding again").then_some(()))
        })
        .unwrap();
    assert_eq!(cluster.leader().unwrap(), leader, "the one that hung follows");
    // The node works again: with it, the store can do without the third one.
    let third = STORES.into_iter().find(|name| *name != hung && *name != leader).unwrap();
    cluster.kill(third).unwrap();
    configure(&mut cluster);
    assert!(after < Duration::from_secs(10), "another leader took {after:?}");
}

/// A library that makes the log's disk slow: each `fdatasync` of a log file takes 400 ms longer.
const SLOW: &str = r#"
#define _GNU_SOURCE
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
int fdatasync(int fd) {
    char link[64], path[4096];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, sizeof path - 1);
    if (length > 4 && !memcmp(path + length - 4, ".log", 4)) usleep(400000);
    return syscall(SYS_fdatasync, fd);
}
"#;

#[test]
fn fo_913_a_store_on_slow_disks_elects_serves_and_says_what_is_wrong() {
    let folder = tempfile::Builder::new().prefix("leasehold-test-").tempdir().unwrap();
    let (mut cluster, script) = lay_out_wrapped(folder.path(), &["fe-a", "fe-b"]);
    write_script(&script, &format!("env '{}'", preloaded(&folder.path().join("slow.so"), SLOW).unwrap()));
    cluster.start_all().unwrap();
    configure(&mut cluster);
    let leader = cluster.leader().unwrap();
    let log = log_of(&cluster, &leader);
    assert!(log.contains("is slow") && log.contains(" ms instead of 600 ms"), "{log}");
    // Frontends keep their connections, since heartbeats wait for no disk.
    let run = Run::start(newcomers(&cluster, 50, Duration::from_secs(8))).unwrap();
    pause(&run, 7000);
    assert_eq!(cluster.leader().unwrap(), leader);
    let outcome = run.join().unwrap();
    assert!(outcome.report.passed, "{}", outcome.report);
    let sent_away = log_of(&cluster, &leader).matches("this node is now a follower").count();
    assert_eq!(sent_away, 0, "frontends were sent away");
    cluster.kill(&leader).unwrap();
    let began = Instant::now();
    let next = cluster.leader().unwrap();
    println!("{next} led {} ms after {leader} was killed", began.elapsed().as_millis());
    assert_ne!(next, leader);
    expect_all_committed(&mut cluster, &[&outcome]);
}

/// Starts a node while `hold` keeps its port or data folder busy, as an earlier process of the node would.
fn start_before_the_predecessor_is_gone(hold: impl FnOnce(&LocalCluster) -> Box<dyn Send>, word: &str) {
    let (mut cluster, _folder) = lay_out(1, &[]);
    let held = hold(&cluster);
    let waiting = std::thread::spawn(move || {
        std::thread::sleep(Duration::from_secs(2));
        drop(held);
    });
    cluster.start_all().unwrap();
    assert_eq!(cluster.leader().unwrap(), "store-1");
    waiting.join().unwrap();
    let log = log_of(&cluster, "store-1");
    assert!(log.contains(word) && log.contains("waiting up to 10 s"), "{log}");
}

#[test]
fn fo_913_a_node_waits_for_the_port_of_its_predecessor() {
    start_before_the_predecessor_is_gone(
        |cluster| Box::new(std::net::TcpListener::bind(cluster.layout().stores()[0].1).unwrap()),
        "the port is in use",
    );
}

#[test]
fn fo_913_a_node_waits_for_the_data_folder_of_its_predecessor() {
    use leasehold_store::rocks::{DataFolder, DiskLimits, LogDb};
    start_before_the_predecessor_is_gone(
        |cluster| {
            let folder = DataFolder::open(&cluster.layout().data_folder("store-1")).unwrap();
            Box::new(LogDb::open(&folder.log(), &DiskLimits::default()).unwrap())
        },
        "data directory is in use by another process",
    );
}
