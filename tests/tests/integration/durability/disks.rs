//! Store nodes with hanging or slow disks.
//!
//! A hanging disk is a frozen loop-mounted ext4 image in a private mount namespace.

use std::fs;
use std::time::{Duration, Instant};

use leasehold_load::Run;
use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{
    Timeouts, build_preload, configure, expect_all_committed, lay_out_with, new_client_plan,
    wait_for_elapsed, wrap_processes,
};
use leasehold_tests::disks::Disks;

const STORES: [&str; 3] = ["store-1", "store-2", "store-3"];

fn log_of(cluster: &LocalCluster, name: &str) -> String {
    fs::read_to_string(cluster.layout().log_file(name)).unwrap()
}

// Covers FO-913.
#[test]
#[ignore = "suite: failures"]
fn leader_with_hung_disk_is_replaced_and_rejoins_as_follower() {
    let (mut cluster, _dir) = lay_out_with(Timeouts::Default, 3, &["fe-a", "fe-b"]);
    // Declared after the cluster, so it is dropped first: a process that writes to a frozen disk cannot be killed.
    let disks = Disks::mount(&STORES.map(|name| cluster.layout().data_dir(name))).unwrap();
    wrap_processes(
        &mut cluster,
        &disks.enter().join(" ".as_ref()).to_string_lossy(),
    );
    cluster.start_all().unwrap();
    configure(&mut cluster);
    let run = Run::start(new_client_plan(&cluster, 20, Duration::from_secs(20))).unwrap();
    wait_for_elapsed(&run, 2000);
    let hung = cluster.leader().unwrap();
    disks.freeze(&cluster.layout().data_dir(&hung)).unwrap();
    let started = Instant::now();
    let replaced = cluster.wait_until("another leader", Duration::from_secs(20), |cluster| {
        let leader = cluster.leader().map_err(|error| error.to_string())?;
        Ok((leader != hung).then_some(leader))
    });
    let after = started.elapsed();
    let served = cluster.wait_serving(&["fe-a", "fe-b"]);
    wait_for_elapsed(&run, 14_000);
    disks.thaw(&cluster.layout().data_dir(&hung)).unwrap();
    println!(
        "{hung} hung, {replaced:?} led after {} ms",
        after.as_millis()
    );
    let leader = replaced.unwrap();
    served.unwrap();
    let outcome = run.join().unwrap();
    assert!(outcome.report.passed, "{}", outcome.report);
    // The other nodes commit the leases assigned in the meantime.
    expect_all_committed(&mut cluster, &[&outcome]);
    cluster
        .wait_until(
            "the disk's recovery to be logged",
            Duration::from_secs(10),
            |cluster| {
                Ok(log_of(cluster, &hung)
                    .contains("disk is responding again")
                    .then_some(()))
            },
        )
        .unwrap();
    assert_eq!(
        cluster.leader().unwrap(),
        leader,
        "the recovered node is a follower"
    );
    // The node has recovered if the store keeps its quorum without the third node.
    let third = STORES
        .into_iter()
        .find(|name| *name != hung && *name != leader)
        .unwrap();
    cluster.kill(third).unwrap();
    configure(&mut cluster);
    assert!(
        after < Duration::from_secs(10),
        "another leader took {after:?}"
    );
}

/// A preload library that adds 400 ms to each `fdatasync` of a log file.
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

// Covers FO-913.
#[test]
#[ignore = "suite: failures"]
fn store_on_slow_disks_elects_serves_and_warns() {
    let (mut cluster, dir) = lay_out_with(Timeouts::Default, 3, &["fe-a", "fe-b"]);
    wrap_processes(
        &mut cluster,
        &format!(
            "env '{}'",
            build_preload(&dir.path().join("slow.so"), SLOW).unwrap()
        ),
    );
    cluster.start_all().unwrap();
    configure(&mut cluster);
    let leader = cluster.leader().unwrap();
    let log = log_of(&cluster, &leader);
    assert!(
        log.contains("is slow") && log.contains(" ms instead of 600 ms"),
        "{log}"
    );
    // Frontends stay connected, since heartbeats do not wait for the disk.
    let run = Run::start(new_client_plan(&cluster, 50, Duration::from_secs(8))).unwrap();
    wait_for_elapsed(&run, 7000);
    assert_eq!(cluster.leader().unwrap(), leader);
    let outcome = run.join().unwrap();
    assert!(outcome.report.passed, "{}", outcome.report);
    let step_downs = log_of(&cluster, &leader)
        .matches("this node is now a follower")
        .count();
    assert_eq!(step_downs, 0, "the leader stepped down");
    cluster.kill(&leader).unwrap();
    let started = Instant::now();
    let next = cluster.leader().unwrap();
    println!(
        "{next} led {} ms after {leader} was killed",
        started.elapsed().as_millis()
    );
    assert_ne!(next, leader);
    expect_all_committed(&mut cluster, &[&outcome]);
}
