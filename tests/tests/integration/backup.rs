//! Takes backups on request and on a schedule, and restores from them after losing every machine.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use leasehold_load::Run;
use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{
    active_leases, binary, build_preload, configure, expect_clean, lay_out, renewal_plan,
    start_serving, wait_for_renewals, wrap_processes,
};
use leasehold_tests::disasters::Stores;
use nix::sys::signal::Signal;

use crate::site::{
    STORES, TIMEOUT, add_metrics, admin, admin_json, append_config, check_contains, http_get,
    obtain_leases, start_restoring, until,
};

// Covers FO-907.
#[test]
#[ignore = "suite: system"]
fn restored_backup_has_all_committed_leases_and_clients_keep_renewing() {
    let (mut cluster, dir) = start_serving();
    let renewers = Run::start(renewal_plan(&cluster, 100, Duration::from_secs(300))).unwrap();
    until(&mut cluster, "the leases of the renewing clients", |_| {
        let assigned = renewers.snapshot().leases_given;
        if assigned >= 100 {
            Ok(())
        } else {
            Err(format!("{assigned} assigned"))
        }
    });
    wait_for_renewals(&renewers, 100);
    obtain_leases(&mut cluster, 3000, 3);

    // Each renewing client has an address and a prefix.
    let expected: usize = 2 * 100 + 3000;
    let before = cluster.wait_until("all leases in the store", TIMEOUT, |cluster| {
        let leases = active_leases(cluster);
        if leases.len() == expected {
            Ok(Some(leases))
        } else {
            Err(format!("{} leases", leases.len()))
        }
    });
    let before = before.unwrap();
    let path = dir.path().join("monday.backup");
    let file = path.to_str().unwrap();
    let written = admin_json(&cluster, &["backup", file]);
    assert_eq!(written["lease_records"], before.len());
    assert_eq!(
        fs::metadata(file).unwrap().permissions().mode() & 0o777,
        0o600
    );
    assert_eq!(admin_json(&cluster, &["backup", "--check", file]), written);
    let truncated = dir.path().join("cut");
    fs::write(&truncated, &fs::read(file).unwrap()[..300_000]).unwrap();
    assert_eq!(
        admin(
            &cluster,
            &["backup", "--check", truncated.to_str().unwrap()]
        )
        .status
        .code(),
        Some(1)
    );

    for name in STORES.into_iter().chain(["fe-a", "fe-b"]) {
        cluster.kill(name).unwrap();
    }
    for name in STORES {
        fs::remove_dir_all(cluster.layout().data_dir(name)).unwrap();
        start_restoring(&mut cluster, name, &path);
    }
    cluster.start("fe-a").unwrap();
    cluster.start("fe-b").unwrap();
    until(&mut cluster, "the restored cluster", |cluster| {
        check_contains(
            String::from_utf8_lossy(&admin(cluster, &["status", "--check"]).stdout).into(),
            "closed to new clients after a restore",
        )
    });
    until(&mut cluster, "service", |cluster| {
        check_contains(admin_json(cluster, &["status"]).to_string(), "\"NORMAL\"")
    });
    assert_eq!(active_leases(&mut cluster), before);
    wait_for_renewals(&renewers, 200);
    renewers.finish_early();
    let renewers = renewers.join().unwrap();
    expect_clean("known clients", &renewers);
}

/// The complete backups in a directory, oldest first.
fn backups(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten();
    let mut files = Vec::from_iter(entries.map(|entry| entry.unwrap().path()));
    files.retain(|file| file.extension() == Some("backup".as_ref()));
    files.sort();
    files
}

fn wait_for_finding(cluster: &mut LocalCluster, is_expected: bool) {
    until(cluster, "the finding to change", |cluster| {
        let status = admin_json(cluster, &["status"]).to_string();
        if status.contains("scheduled backup failed") == is_expected {
            Ok(())
        } else {
            Err(status)
        }
    });
}

#[test]
fn scheduled_backups_start_on_reload_rotate_and_report_failures() {
    let (mut cluster, _dir) = lay_out(1, &["fe-a", "fe-b"]);
    let metrics = add_metrics(&cluster, "store-1");
    cluster.start_all().unwrap();
    configure(&mut cluster);
    obtain_leases(&mut cluster, 5, 1);
    let has_age = || {
        check_contains(
            http_get(metrics, "/metrics").1,
            "\nleasehold_store_backup_age_seconds ",
        )
    };
    assert!(has_age().is_err());

    let config = cluster.layout().config_file("store-1");
    let dir = config.with_file_name("backups");
    fs::write(&dir, "in the way").unwrap();
    for _ in 0..2 {
        let enabled = Command::new(binary())
            .args(["config", "enable-backups"])
            .arg(&config)
            .status();
        assert!(enabled.unwrap().success());
    }
    cluster.signal("store-1", Signal::SIGHUP).unwrap();
    wait_for_finding(&mut cluster, true);
    let health = admin(&cluster, &["status", "--check"]);
    assert!(String::from_utf8_lossy(&health.stdout).contains("backup_failing"));

    fs::remove_file(&dir).unwrap();
    cluster.signal("store-1", Signal::SIGHUP).unwrap();
    wait_for_finding(&mut cluster, false);
    has_age().unwrap();
    let checked = admin_json(&cluster, &["backup", "--check", dir.to_str().unwrap()]);
    assert_eq!(checked["lease_records"], 5);

    let first = backups(&dir).remove(0);
    let text = fs::read_to_string(&config).unwrap();
    fs::write(
        &config,
        text.replace("\"1h\"\ncopies = 24", "\"1s\"\ncopies = 2"),
    )
    .unwrap();
    cluster.signal("store-1", Signal::SIGHUP).unwrap();
    until(&mut cluster, "two newer backups", |_| match backups(&dir) {
        files if files.len() == 2 && !files.contains(&first) => Ok(()),
        files => Err(format!("{files:?}")),
    });
}

#[test]
fn backup_goes_into_a_directory_or_through_a_pipe() {
    let (mut cluster, dir) = lay_out(1, &["fe-a", "fe-b"]);
    cluster.start_all().unwrap();
    configure(&mut cluster);

    let new = dir.path().join("new/");
    let existing = dir.path().join("new");
    for target in [new, existing] {
        let written = admin_json(&cluster, &["backup", target.to_str().unwrap()]);
        assert_eq!(
            written["file"].as_str(),
            backups(&target).last().unwrap().to_str()
        );
    }

    let piped = admin(&cluster, &["backup", "-"]).stdout;
    let file = dir.path().join("piped");
    for (bytes, code) in [(&piped[..], 0), (&piped[..piped.len() - 1], 1)] {
        fs::write(&file, bytes).unwrap();
        let checked = Command::new(binary())
            .args(["backup", "--check", "-"])
            .stdin(fs::File::open(&file).unwrap())
            .status();
        assert_eq!(checked.unwrap().code(), Some(code));
    }
}

#[test]
fn a_restore_from_scheduled_backups_brings_back_the_history_or_says_that_it_is_lost() {
    let (mut cluster, dir) = lay_out(1, &["fe-a", "fe-b"]);
    let tables = "[history]\nkeep = \"1d\"\n[backup]\nfolder = \"backups\"\nevery = \"1s\"";
    append_config(&cluster, "store-1", tables);
    cluster.start_all().unwrap();
    configure(&mut cluster);
    let address = obtain_leases(&mut cluster, 1, 1).held[0].prefix.to_string();
    admin_json(&cluster, &["lease", "free", &address, "--i-made-sure"]);

    let config = cluster.layout().config_file("store-1");
    let text = fs::read_to_string(&config).unwrap();
    fs::write(
        &config,
        text.replace("[store]\n", "[store]\nbootstrap = false\n"),
    )
    .unwrap();
    let saved = dir.path().join("backups");

    // The second restore starts from a backup of the restored cluster.
    for _ in 0..2 {
        let before = backups(&saved).len();
        until(&mut cluster, "two more backups", |_| {
            match backups(&saved) {
                files if files.len() >= before + 2 => Ok(()),
                files => Err(format!("{files:?}")),
            }
        });
        cluster.kill("store-1").unwrap();
        fs::remove_dir_all(cluster.layout().data_dir("store-1")).unwrap();
        cluster.start("store-1").unwrap();

        let checked = cluster.leasehold(&["backup", "--check", "--history", "backups"]);
        assert!(checked.unwrap()["history"]["changes"].as_u64() >= Some(2));

        fs::create_dir_all(dir.path().join("elsewhere")).unwrap();
        fs::copy(
            backups(&saved).pop().unwrap(),
            dir.path().join("elsewhere/one"),
        )
        .unwrap();
        until(&mut cluster, "a plan without the history", |cluster| {
            let plan = cluster.leasehold(&["recover", "--dry-run", "elsewhere"]);
            check_contains(format!("{plan:?}"), "Lost: the lease history")
        });

        let plan = cluster.leasehold(&["recover", "--yes", "backups"]).unwrap();
        check_contains(plan.to_string(), "is restored from the backups").unwrap();
        check_contains(plan.to_string(), "Lost: any lease history").unwrap();
        let found = admin_json(&cluster, &["history", &address]);
        assert_eq!(found["holdings"][0]["end"], "ended", "{found}");
    }
}

/// Makes writes to a backup hang, and creates the file `hanging` in its directory.
const HANGING_MOUNT: &str = r#"
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t write(int fd, const void *bytes, size_t len) {
    char link[32], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    char *name = readlink(link, path, sizeof path - 1) > 0 ? strstr(path, "/mount/store-1_") : NULL;
    if (name) {
        strcpy(name, "/mount/hanging");
        creat(path, 0600);
        for (int secs = 0; secs < 600; secs++) sleep(1);
    }
    return syscall(SYS_write, fd, bytes, len);
}
"#;

#[test]
fn a_backup_that_hangs_prevents_neither_a_change_of_directory_nor_the_exit() {
    let (mut cluster, dir) = lay_out(1, &["fe-a", "fe-b"]);
    append_config(&cluster, "store-1", "[backup]\nfolder = \"mount\"");
    let preload = build_preload(&dir.path().join("hang.so"), HANGING_MOUNT).unwrap();
    wrap_processes(&mut cluster, &format!("env {preload}"));
    cluster.start_all().unwrap();
    configure(&mut cluster);
    until(&mut cluster, "the backup to hang", |_| {
        let marker = fs::metadata(dir.path().join("mount/hanging"));
        marker.map(drop).map_err(|error| error.to_string())
    });

    let config = cluster.layout().config_file("store-1");
    let text = fs::read_to_string(&config).unwrap();
    fs::write(&config, text.replace("\"mount\"", "\"local\"")).unwrap();
    cluster.signal("store-1", Signal::SIGHUP).unwrap();
    until(&mut cluster, "a backup in the other directory", |_| {
        let found = backups(&dir.path().join("local")).pop();
        found.map(drop).ok_or_else(|| "none".to_owned())
    });

    assert!(cluster.stop("store-1", TIMEOUT).unwrap().success());
}
