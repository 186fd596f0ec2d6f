//! Real processes on loopback: `kill -9` of a frontend under load, restarts, and nodes that must refuse to
//! start.
//!
//! Leases are checked by the load generator, from the Replies, and against the store's final list.

use std::process::Command;
use std::time::{Duration, Instant};

use leasehold_load::Run;
use leasehold_load::local::{LocalCluster, free_address};
use leasehold_tests::cluster::{
    TIMEOUT, binary, configure, expect_all_committed, expect_clean, lay_out, new_client_plan,
    renewal_plan, start_serving, under_load_with, wait_for_elapsed, wait_for_leases,
};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

// Covers FO-107.
#[test]
fn the_serving_frontend_returns_from_kill_9_without_losing_a_lease() {
    let (mut cluster, _dir) = start_serving();
    // Leases that the frontend had not reported yet reach the store when their clients renew (R7).
    under_load_with(
        &mut cluster,
        "serving frontend killed",
        Some(Duration::from_secs(2)),
        |cluster, run| {
            cluster.kill("fe-a").unwrap();
            wait_for_leases(run, 100);
            cluster.start("fe-a").unwrap();
            cluster.wait_serving(&["fe-a", "fe-b"]).unwrap();
        },
    );
    // R6: the new session is current. The journal has closed the old one (R12).
    let sessions: Vec<_> = cluster
        .frontends()
        .unwrap()
        .into_iter()
        .filter(|f| f.name == "fe-a")
        .collect();
    assert!(
        sessions
            .iter()
            .any(|s| s.current && s.live && s.ranges_granted > 0),
        "{sessions:?}"
    );
    assert!(
        sessions
            .iter()
            .all(|s| s.current || s.closed && s.ranges_closed == 0),
        "{sessions:?}"
    );
}

// Covers R4.
#[test]
fn clean_stop_returns_all_ranges() {
    let (mut cluster, _dir) = start_serving();
    let run = Run::start(renewal_plan(&cluster, 100, Duration::from_secs(8))).unwrap();
    wait_for_elapsed(&run, 3000);
    assert!(cluster.stop("fe-a", TIMEOUT).unwrap().success());
    let outcome = run.join().unwrap();
    expect_clean("clean stop", &outcome);
    let stopped: Vec<_> = cluster
        .frontends()
        .unwrap()
        .into_iter()
        .filter(|f| f.name == "fe-a")
        .collect();
    assert!(!stopped.is_empty());
    assert!(
        stopped
            .iter()
            .all(|s| s.closed && s.ranges_granted == 0 && s.ranges_closed == 0),
        "{stopped:?}"
    );
    expect_all_committed(&mut cluster, &[&outcome]);
}

#[test]
fn frontend_logs_missing_store_and_serves_once_it_is_up() {
    let (mut cluster, _dir) = lay_out(3, &["fe-a", "fe-b"]);
    cluster.start("fe-a").unwrap();
    let log = cluster.layout().log_file("fe-a");
    cluster
        .wait_until("the missing store to be logged", TIMEOUT, |_| {
            Ok(std::fs::read_to_string(&log)
                .unwrap_or_default()
                .contains("store")
                .then_some(()))
        })
        .unwrap();
    cluster.start_all().unwrap();
    configure(&mut cluster);
    let outcome = Run::start(new_client_plan(&cluster, 50, Duration::from_secs(2)))
        .unwrap()
        .join()
        .unwrap();
    expect_clean("after the store came", &outcome);
}

// Covers R6, FO-914.
#[test]
fn a_second_frontend_with_the_same_id_supersedes_the_first_until_it_stops() {
    let (mut cluster, dir) = start_serving();
    // The same configuration with another port.
    let text = std::fs::read_to_string(cluster.layout().config_file("fe-a")).unwrap();
    let (_, address) = cluster.layout().frontends()[0].clone();
    let second = text
        .replace(
            &format!("listen_port = {}", address.port()),
            &format!("listen_port = {}", free_address().unwrap().port()),
        )
        .replace("fe-a.sock", "second.sock");
    assert_ne!(text, second);
    let file = dir.path().join("second.toml");
    std::fs::write(&file, second).unwrap();
    let log = dir.path().join("second.log");
    let out = std::fs::File::create(&log).unwrap();
    let mut child = Command::new(binary())
        .args(["frontend", "-c"])
        .arg(&file)
        .stdout(out.try_clone().unwrap())
        .stderr(out)
        .spawn()
        .unwrap();
    let first_log = cluster.layout().log_file("fe-a");
    let logged = cluster.wait_until("the takeover to be logged", TIMEOUT, |_| {
        let first = std::fs::read_to_string(&first_log).unwrap_or_default();
        let second = std::fs::read_to_string(&log).unwrap_or_default();
        let both = first.contains("another process has taken the name fe-a")
            && second.contains("a previous process of this frontend did not stop cleanly");
        Ok(both.then_some(()))
    });
    kill(
        Pid::from_raw(child.id().try_into().unwrap()),
        Signal::SIGTERM,
    )
    .unwrap();
    let ended = child.wait().unwrap();
    logged.unwrap();
    assert!(ended.success());
    cluster
        .wait_until("the recovery to be logged", TIMEOUT, |_| {
            let first = std::fs::read_to_string(&first_log).unwrap_or_default();
            Ok(first
                .contains("the other process named fe-a has stopped serving")
                .then_some(()))
        })
        .unwrap();
    cluster.wait_serving(&["fe-a", "fe-b"]).unwrap();
    let outcome = Run::start(new_client_plan(&cluster, 50, Duration::from_secs(2)))
        .unwrap()
        .join()
        .unwrap();
    expect_clean("after its return", &outcome);
}

/// Runs a node that is expected to exit on its own. Returns its exit code and output.
fn run_until_exit(arguments: &[&str]) -> (Option<i32>, String) {
    let out = tempfile::NamedTempFile::new().unwrap();
    let mut child = Command::new(binary())
        .args(arguments)
        .stdout(out.reopen().unwrap())
        .stderr(out.reopen().unwrap())
        .spawn()
        .unwrap();
    let started = Instant::now();
    while started.elapsed() < TIMEOUT {
        if let Some(status) = child.try_wait().unwrap() {
            return (status.code(), std::fs::read_to_string(out.path()).unwrap());
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    let _ = child.kill();
    let _ = child.wait();
    panic!(
        "the process did not exit: {}",
        std::fs::read_to_string(out.path()).unwrap()
    );
}

#[test]
fn sec_a_certificate_of_the_wrong_role_is_refused_with_the_reason() {
    let (cluster, dir) = lay_out(3, &["fe-a", "fe-b"]);
    for (name, kind, other) in [
        ("store-1", "store", "frontend-fe-a"),
        ("fe-a", "frontend", "store-store-1"),
    ] {
        let text = std::fs::read_to_string(cluster.layout().config_file(name)).unwrap();
        let wrong = text.replace(&format!("certs/{kind}-{name}"), &format!("certs/{other}"));
        assert_ne!(text, wrong);
        let file = dir.path().join(format!("wrong-{name}.toml"));
        std::fs::write(&file, wrong).unwrap();
        let (code, output) = run_until_exit(&[kind, "-c", &file.display().to_string()]);
        assert_eq!(code, Some(3), "{output}");
        assert!(output.contains("certificate"), "{output}");
    }
}

#[test]
fn a_second_store_node_with_a_name_in_use_is_refused_with_the_reason() {
    let (mut cluster, dir) = start_serving();
    let text = std::fs::read_to_string(cluster.layout().config_file("store-3")).unwrap();
    let (_, address) = cluster.layout().stores()[2].clone();
    // Another node with the same name, but with its own disk and port.
    let port = free_address().unwrap();
    let second = text.replace("store-3.data", "second.data").replacen(
        &format!("listen = \"{address}\""),
        &format!("listen = \"{port}\""),
        1,
    );
    let file = dir.path().join("second.toml");
    std::fs::write(&file, second).unwrap();
    let (code, output) = run_until_exit(&["store", "-c", &file.display().to_string()]);
    assert_ne!(code, Some(0));
    assert!(output.contains("in use"), "{output}");
    cluster.check_alive().unwrap();
}

// Covers SEC-08.
#[test]
fn logs_contain_no_client_or_lease_at_any_level() {
    let (mut cluster, _dir) = lay_out(3, &["fe-a", "fe-b"]);
    let names = ["store-1", "store-2", "store-3", "fe-a", "fe-b"];
    for name in names {
        let file = cluster.layout().config_file(name);
        let text = std::fs::read_to_string(&file).unwrap();
        assert!(!text.contains("[log]"));
        std::fs::write(&file, format!("{text}\n[log]\nlevel = \"trace\"\n")).unwrap();
    }

    cluster.start_all().unwrap();
    configure(&mut cluster);
    let outcome = Run::start(new_client_plan(&cluster, 50, Duration::from_secs(2)))
        .unwrap()
        .join()
        .unwrap();
    expect_clean("with all that can be logged", &outcome);
    expect_all_committed(&mut cluster, &[&outcome]);

    let logs = names.map(|name| std::fs::read_to_string(cluster.layout().log_file(name)).unwrap());
    assert!(
        logs.iter().any(|log| log.contains("DEBUG")),
        "the level took effect"
    );
    let hex = |bytes: &[u8], separator: &str| {
        bytes
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect::<Vec<_>>()
            .join(separator)
    };

    assert!(!outcome.held.is_empty());
    for held in &outcome.held {
        let address = held.prefix.ip().to_string();
        let duid = &held.duid;
        for identifier in [address, hex(duid, ""), hex(duid, ":"), format!("{duid:?}")] {
            assert!(
                logs.iter().all(|log| !log.contains(&identifier)),
                "a log contains {identifier}"
            );
        }
    }
}

#[test]
fn configuration_errors_name_file_line_and_field() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("bad.toml");
    std::fs::write(
        &file,
        "[store]\nname = \"store-1\"\ncluster = \"c\"\ndata = \"d\"\nlisten = \"nonsense\"\n",
    )
    .unwrap();
    let (code, output) = run_until_exit(&["store", "-c", &file.display().to_string()]);
    assert_eq!(code, Some(3), "{output}");
    assert!(
        output.contains("bad.toml:5") && output.contains("listen"),
        "{output}"
    );
}

/// Starts a node while `hold` occupies its port or data directory, as a previous process would.
fn start_while_occupied(hold: impl FnOnce(&LocalCluster) -> Box<dyn Send>, expected: &str) {
    let (mut cluster, _dir) = lay_out(1, &[]);
    let held = hold(&cluster);
    cluster.start_all().unwrap();
    let file = cluster.layout().log_file("store-1");
    let log = cluster
        .wait_until(expected, TIMEOUT, |_| {
            let log = std::fs::read_to_string(&file).unwrap();
            Ok(log.contains(expected).then_some(log))
        })
        .unwrap();

    drop(held);
    assert_eq!(cluster.leader().unwrap(), "store-1");
    assert!(log.contains("waiting up to 10 s"), "{log}");
}

// Covers FO-913.
#[test]
fn a_node_waits_for_the_port_of_its_predecessor() {
    start_while_occupied(
        |cluster| Box::new(std::net::TcpListener::bind(cluster.layout().stores()[0].1).unwrap()),
        "the port is in use",
    );
}

// Covers FO-913.
#[test]
fn a_node_waits_for_the_data_dir_of_its_predecessor() {
    use leasehold_store_raft::rocks::{DataDir, DiskLimits, LogDb};
    start_while_occupied(
        |cluster| {
            let dir = DataDir::open(&cluster.layout().data_dir("store-1")).unwrap();
            Box::new(LogDb::open(&dir.log(), &DiskLimits::default()).unwrap())
        },
        "data directory is in use by another process",
    );
}
