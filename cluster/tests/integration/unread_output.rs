//! Commands whose output nobody reads, as in `leasehold … | head -1`. They end by SIGPIPE without a panic, as other
//! programs do. Store nodes and frontends go on.

use std::collections::BTreeSet;
use std::io::Read;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use clap::CommandFactory;
use leasehold::cli::Cli;
use leasehold::local::{LocalCluster, Options};

const BINARY: &str = env!("CARGO_BIN_EXE_leasehold");
const NETWORK: &str = "[[link]]\nname = \"lan\"\nprefixes = [\"2001:db8::/64\"]\nreconfigure = true\n\
                       [[pool]]\nname = \"a\"\nlink = \"lan\"\naddresses = \"2001:db8::/64\"\n\
                       [[relationship]]\nname = \"r\"\nprimary = \"fe-a\"\npools = [\"a\"]\n";

/// A pipe that nobody reads.
fn unread() -> Stdio {
    let (_, writer) = std::io::pipe().unwrap();
    writer.into()
}

/// Runs a command into such a pipe. Returns its exit status and what it wrote to standard error.
fn run(arguments: &[&str]) -> (ExitStatus, String) {
    let mut child = Command::new(BINARY)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(unread())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut said = String::new();
    child.stderr.take().unwrap().read_to_string(&mut said).unwrap();
    (child.wait().unwrap(), said)
}

/// A process that is ended with the test.
struct Running(Child);

impl Running {
    /// Starts a long-running command whose log nobody reads.
    fn start(kind: &str, config: &Path) -> Self {
        let mut command = Command::new(BINARY);
        let command = command.args([kind, "-c"]).arg(config).stdin(Stdio::null());
        Self(command.stdout(unread()).stderr(unread()).spawn().unwrap())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn commands_end_by_sigpipe_and_nodes_go_on() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options {
        folder: folder.path().join("cluster"),
        binary: BINARY.into(),
        stores: 1,
        frontends: vec!["fe-a".to_owned()],
    };
    std::fs::create_dir(&options.folder).unwrap();
    let mut cluster = LocalCluster::lay_out(options).unwrap();
    let file = |name: &str| cluster.layout().folder().join(name).display().to_string();
    let (profile, network, socket) = (file("admin.toml"), file("network.toml"), file("fe-a.sock"));
    let (pki, cert, export) = (file("pki"), file("pki/store-s.pem"), file("export"));
    let (site, pages, capture, back) = (file("site"), file("pages"), file("capture"), file("back"));
    let kea = concat!(env!("CARGO_MANIFEST_DIR"), "/src/import/kea-dhcp6.conf");
    pcap_file::pcap::PcapWriter::new(std::fs::File::create(&capture).unwrap()).unwrap();
    let (store_file, frontend_file) =
        (cluster.layout().config_file("store-1"), cluster.layout().config_file("fe-a"));
    let server = cluster.layout().frontends()[0].1.to_string();
    std::fs::write(&network, NETWORK).unwrap();

    let mut store = Running::start("store", &store_file);
    let mut frontend = Running::start("frontend", &frontend_file);
    cluster.leader().unwrap();
    cluster.apply_network(Path::new(&network)).unwrap();
    cluster.wait_serving(&["fe-a"]).unwrap();

    let admin = ["admin", "-c", &profile];
    let mut lines: Vec<Vec<&str>> = vec![
        vec!["certs", "init", "--dir", &pki, "--cluster", "home"],
        vec!["certs", "issue", "--dir", &pki, "--role", "store", "--name", "s"],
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
        vec!["doctor", "-c", &profile],
        vec!["certs", "rotate", "trust", "--dir", &pki],
        vec!["demo"],
        vec!["bench", "--runs", "1", "--duration", "1s", "--renewing-clients", "1"],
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
        let (status, said) = run(line);
        assert!(!said.contains("panicked"), "{line:?}: {said}");
        assert_eq!(status.signal(), Some(libc::SIGPIPE), "{line:?}: {status}, {said}");
    }

    // A node must go on even if nobody reads its log.
    assert!(store.0.try_wait().unwrap().is_none() && frontend.0.try_wait().unwrap().is_none());
    let pid = nix::unistd::Pid::from_raw(store.0.id().try_into().unwrap());
    drop(frontend);
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGTERM).unwrap();
    let asked = Instant::now();
    while store.0.try_wait().unwrap().is_none() {
        assert!(asked.elapsed() < Duration::from_secs(20), "the store does not stop");
        std::thread::sleep(Duration::from_millis(20));
    }
    assert!(store.0.wait().unwrap().success(), "a clean stop");
    let store_export = ["store-export", "-c", store_file.to_str().unwrap(), &export];
    let (status, said) = run(&store_export);
    assert_eq!(status.signal(), Some(libc::SIGPIPE), "{status}, {said}");
    assert!(run(&["man", &pages]).0.success(), "it prints nothing");

    let tried: BTreeSet<&str> =
        lines.iter().map(|line| line[0]).chain(["store", "frontend", "store-export", "man"]).collect();
    let command = Cli::command();
    let all: BTreeSet<&str> = command.get_subcommands().map(clap::Command::get_name).collect();
    assert_eq!(tried, all, "every command is tried here");
}

#[test]
fn a_log_whose_reader_pauses_stops_nobody() {
    let folder = tempfile::tempdir().unwrap();
    let (folder, binary) = (folder.path().to_owned(), BINARY.into());
    let mut cluster =
        LocalCluster::lay_out(Options { folder, binary, stores: 1, frontends: Vec::new() }).unwrap();
    let (mut reader, writer) = std::io::pipe().unwrap();
    let config = cluster.layout().config_file("store-1");
    let text = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, text + "\n[log]\nlevel = \"trace\"\n").unwrap();
    let store = {
        let mut command = Command::new(BINARY);
        command.args(["store", "-c"]).arg(config).env("LEASEHOLD_LOG", "trace");
        Running(command.stdout(writer).stderr(Stdio::null()).spawn().unwrap())
    };
    cluster.status().unwrap();
    // A pipe has room for some hundred lines. The store writes more than that while it is founded and asked.
    let asked = Instant::now();
    while asked.elapsed() < Duration::from_secs(3) {
        cluster.status().unwrap();
    }
    drop(store);
    let mut log = String::new();
    reader.read_to_string(&mut log).unwrap();
    // A line that does not fit is left out whole.
    assert!(log.len() >= 48 << 10, "the log was full: {} octets", log.len());
}

#[test]
fn what_cannot_be_written_is_a_failure() {
    let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("network.toml");
    std::fs::write(&file, NETWORK).unwrap();
    let output = Command::new(BINARY).args(["config", "check"]).arg(&file).stdout(full).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(said.starts_with("cannot write to standard output: No space left"), "{said}");
}
