//! Tests writing to a closed pipe, as in `leasehold … | head -1`. Commands die of SIGPIPE without panicking, while
//! store nodes and frontends keep running.

use std::collections::BTreeSet;
use std::io::Read;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use clap::{Args, CommandFactory};
use leasehold::cli::Cli;
use leasehold_admin::AdminCommand;
use leasehold_load::local::{LocalCluster, Options};

const BINARY: &str = env!("CARGO_BIN_EXE_leasehold");
const NETWORK: &str = "[[link]]\nname = \"lan\"\nprefixes = [\"2001:db8::/64\"]\nreconfigure = true\n\
                       [[pool]]\nname = \"a\"\nlink = \"lan\"\naddresses = \"2001:db8::/64\"\n\
                       [[relationship]]\nname = \"r\"\nprimary = \"fe-a\"\npools = [\"a\"]\n";

/// A pipe whose read end is closed.
fn closed_pipe() -> Stdio {
    let (_, writer) = std::io::pipe().unwrap();
    writer.into()
}

/// Runs a command with a closed pipe as stdout. Returns its exit status and stderr.
fn run(arguments: &[&str]) -> (ExitStatus, String) {
    let mut child = Command::new(BINARY)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(closed_pipe())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut stderr = String::new();
    child
        .stderr
        .take()
        .unwrap()
        .read_to_string(&mut stderr)
        .unwrap();
    (child.wait().unwrap(), stderr)
}

/// A child process that is killed on drop.
struct ChildGuard(Child);

impl ChildGuard {
    /// Starts a node that logs to a closed pipe.
    fn start(kind: &str, config: &Path) -> Self {
        let mut command = Command::new(BINARY);
        let command = command.args([kind, "-c"]).arg(config).stdin(Stdio::null());
        Self(
            command
                .stdout(closed_pipe())
                .stderr(closed_pipe())
                .spawn()
                .unwrap(),
        )
    }
}

impl Drop for ChildGuard {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "suite: system"]
fn sigpipe_ends_commands_but_not_nodes() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options {
        dir: dir.path().join("cluster"),
        binary: BINARY.into(),
        stores: 1,
        frontends: vec!["fe-a".to_owned()],
    };
    std::fs::create_dir(&options.dir).unwrap();
    let mut cluster = LocalCluster::create(options).unwrap();
    let file = |name: &str| cluster.layout().dir().join(name).display().to_string();
    let profile = file("admin.toml");
    let network = file("network.toml");
    let socket = file("fe-a.sock");
    let pki = file("pki");
    let cert = file("pki/store-s.pem");
    let export = file("export");
    let site = file("site");
    let pages = file("pages");
    let capture = file("capture");
    let back = file("back");

    let kea = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/migrate/src/import/kea-dhcp6.conf"
    );
    pcap_file::pcap::PcapWriter::new(std::fs::File::create(&capture).unwrap()).unwrap();

    let store_file = cluster.layout().config_file("store-1");
    let frontend_file = cluster.layout().config_file("fe-a");
    let server = cluster.layout().frontends()[0].1.to_string();
    std::fs::write(&network, NETWORK).unwrap();

    let mut store = ChildGuard::start("store", &store_file);
    let mut frontend = ChildGuard::start("frontend", &frontend_file);
    cluster.leader().unwrap();
    cluster.apply_network(Path::new(&network)).unwrap();
    cluster.wait_serving(&["fe-a"]).unwrap();

    let admin = ["-c", &profile];
    let mut lines: Vec<Vec<&str>> = vec![
        vec!["certs", "init", "--dir", &pki, "--cluster", "home"],
        vec![
            "certs", "issue", "--dir", &pki, "--role", "store", "--name", "s",
        ],
        vec!["certs", "show", &cert],
        vec!["certs", "revoke", "--dir", &pki, &cert],
        vec!["config", "check", &network],
        vec!["config", "schema"],
        vec!["completions", "bash"],
        vec!["import", "kea", kea],
        vec!["shadow", &network, "--read", &capture],
        vec!["export", "kea", kea, "--out", &back, "-c", &profile],
        vec!["init", "--dir", &site, "--prefix", "2001:db8::/64"],
        vec!["frontend-status", "--socket", &socket],
        vec!["frontend-status", "--socket", &socket, "--json"],
        vec![
            "load",
            "--relay",
            "--link-address",
            "2001:db8::1",
            "--server",
            &server,
            "--clients",
            "1",
            "--duration",
            "100ms",
        ],
        vec!["routes", "--once", "-c", &profile],
        vec!["top", "--once", "-c", &profile],
        vec!["console", "--no-browser", "-c", &profile],
        vec!["context", "list"],
        vec!["recover", "-c", &profile],
        vec!["doctor", "-c", &profile],
        vec!["certs", "rotate", "trust", "--dir", &pki],
        vec!["demo"],
        vec![
            "bench",
            "--runs",
            "1",
            "--duration",
            "1s",
            "--renewing-clients",
            "1",
        ],
    ];
    for action in [
        &["status"][..],
        &["leases"],
        &["registrations"],
        &["names"],
        &["ranges"],
        &["pools"],
        &["frontends"],
        &["conflicts"],
        &["events"],
        &["follow", "pools"],
        &["audit"],
        &["nodes"],
        &["nodes", "lead", "store-1"],
        &["frontend", "add", "fe-a"],
        &["network", "show"],
        &["network", "history"],
        &["network", "apply", &network, "--dry-run"],
        &["trace", "--peer", "::1"],
        &["frontend", "undrain", "fe-a"],
        &["reconfigure", "--all", "--message", "renew"],
    ] {
        lines.push([&admin[..], action].concat());
        lines.push([&admin[..], &["--output", "json"], action].concat());
    }
    for line in &lines {
        let (status, stderr) = run(line);
        assert!(!stderr.contains("panicked"), "{line:?}: {stderr}");
        assert_eq!(
            status.signal(),
            Some(libc::SIGPIPE),
            "{line:?}: {status}, {stderr}"
        );
    }

    // Nodes must survive a closed log pipe.
    assert!(store.0.try_wait().unwrap().is_none() && frontend.0.try_wait().unwrap().is_none());
    let pid = nix::unistd::Pid::from_raw(store.0.id().try_into().unwrap());
    drop(frontend);
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGTERM).unwrap();
    let started = Instant::now();
    while store.0.try_wait().unwrap().is_none() {
        assert!(
            started.elapsed() < Duration::from_secs(20),
            "the store did not stop"
        );
        std::thread::sleep(Duration::from_millis(20));
    }
    assert!(store.0.wait().unwrap().success(), "a clean stop");
    let store_export = ["store-export", "-c", store_file.to_str().unwrap(), &export];
    let (status, stderr) = run(&store_export);
    assert_eq!(status.signal(), Some(libc::SIGPIPE), "{status}, {stderr}");
    assert!(run(&["man", &pages]).0.success(), "it prints nothing");

    // `join` is exempt, because it needs a cluster with a signing key.
    let tested: BTreeSet<&str> = lines
        .iter()
        .map(|line| line[0])
        .chain(["store", "frontend", "store-export", "man", "join"])
        .collect();
    let command = Cli::command();
    let all: BTreeSet<&str> = command
        .get_subcommands()
        .map(clap::Command::get_name)
        .collect();
    let admin = AdminCommand::augment_args(clap::Command::new("leasehold"));
    let untested: Vec<_> = all
        .difference(&tested)
        .filter(|name| admin.find_subcommand(name).is_none())
        .collect();
    assert!(
        untested.is_empty(),
        "every command must be tested here: {untested:?}"
    );
}

#[test]
fn stalled_log_reader_does_not_block_the_store() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = LocalCluster::create(Options {
        dir: dir.path().to_owned(),
        binary: BINARY.into(),
        stores: 1,
        frontends: Vec::new(),
    })
    .unwrap();

    let (mut reader, writer) = std::io::pipe().unwrap();
    let config = cluster.layout().config_file("store-1");
    let text = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, text + "\n[log]\nlevel = \"trace\"\n").unwrap();
    let store = {
        let mut command = Command::new(BINARY);
        command
            .args(["store", "-c"])
            .arg(config)
            .env("LEASEHOLD_LOG", "trace");
        ChildGuard(
            command
                .stdout(writer)
                .stderr(Stdio::null())
                .spawn()
                .unwrap(),
        )
    };
    cluster.status().unwrap();

    // A pipe holds a few hundred lines. The store logs more than that while bootstrapping and answering requests.
    let started = Instant::now();
    while started.elapsed() < Duration::from_secs(3) {
        cluster.status().unwrap();
    }
    drop(store);

    let mut log = String::new();
    reader.read_to_string(&mut log).unwrap();
    // A line that does not fit is dropped entirely.
    assert!(
        log.len() >= 48 << 10,
        "the pipe should have filled up: {} bytes",
        log.len()
    );
}

#[test]
fn stdout_write_error_fails_the_command() {
    let full = std::fs::File::options()
        .write(true)
        .open("/dev/full")
        .unwrap();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("network.toml");
    std::fs::write(&file, NETWORK).unwrap();
    let output = Command::new(BINARY)
        .args(["config", "check"])
        .arg(&file)
        .stdout(full)
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1));
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(
        stderr.starts_with("cannot write to standard output: No space left"),
        "{stderr}"
    );
}
