//! Tests the warnings about settings that are valid but risky.

use std::fs;
use std::io::Read;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use leasehold_load::local::{LocalCluster, Options};

const BINARY: &str = env!("CARGO_BIN_EXE_leasehold");

/// A child process that is killed on drop.
struct ChildGuard(Child);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Waits until the log contains `expected`.
fn expect_logged(log: &Path, expected: &str) {
    for _ in 0..1000 {
        if fs::read_to_string(log)
            .unwrap_or_default()
            .contains(expected)
        {
            return;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    panic!(
        "{} does not contain `{expected}`:\n{}",
        log.display(),
        fs::read_to_string(log).unwrap_or_default()
    );
}

#[test]
fn warns_about_missing_crl_and_suspicious_network_settings() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options {
        dir: dir.path().to_owned(),
        binary: BINARY.into(),
        stores: 1,
        frontends: vec!["fe-a".to_owned()],
    };
    let mut cluster = LocalCluster::create(options).unwrap();
    for name in ["store-1", "fe-a"] {
        let file = cluster.layout().config_file(name);
        let text = fs::read_to_string(&file).unwrap();
        let without: String = text
            .split_inclusive('\n')
            .filter(|line| !line.starts_with("crl = "))
            .collect();
        assert_ne!(text, without);
        fs::write(&file, without).unwrap();
    }
    cluster.start_all().unwrap();
    for name in ["store-1", "fe-a"] {
        expect_logged(&cluster.layout().log_file(name), "[tls] has no `crl`");
    }

    cluster.leader().unwrap();
    let admin = |args: &[&str]| {
        let mut command = Command::new(BINARY);
        command
            .arg("-c")
            .arg(cluster.layout().profile_file())
            .args(args);
        let output = command.stdin(Stdio::null()).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success(), "{stderr}");
        (output.stdout, stderr)
    };
    let file = dir.path().join("odd.toml");
    let odd = "[[host]]\nname = \"printer\"\nduid = \"52:54:00:12:34:56\"\n[[link]]\nname = \"lan\"\n\
               prefixes = [\"2001:db8::/64\"]\n[[pool]]\nname = \"a\"\nlink = \"lan\"\naddresses = \"2001:db8::/64\"\n\
               [[relationship]]\nname = \"r\"\nprimary = \"fe-a\"\npools = [\"a\"]\n";
    fs::write(&file, odd).unwrap();
    let (_, stderr) = admin(&["network", "apply", &file.display().to_string()]);
    assert!(
        stderr.contains("odd.toml:3: warning: host[1].duid: `52:54:00:12:34:56` looks like"),
        "{stderr}"
    );

    // Logs must use names, not internal IDs or requirement codes.
    let nodes: serde_json::Value =
        serde_json::from_slice(&admin(&["--output", "json", "nodes"]).0).unwrap();
    let number = nodes[0]["raft_id"].as_str().unwrap().to_owned();
    for name in ["store-1", "fe-a"] {
        let log = fs::read_to_string(cluster.layout().log_file(name)).unwrap();
        for id in [
            &number, "SEC-", "FO-", "SV-", "OP-", "PD-", "LinkId", "PoolId",
        ] {
            assert!(!log.contains(id), "{name} logged {id}:\n{log}");
        }
    }
}

#[test]
fn disruptive_change_is_shown_and_needs_confirmation_in_a_terminal() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options {
        dir: dir.path().to_owned(),
        binary: BINARY.into(),
        stores: 1,
        frontends: Vec::new(),
    };
    let mut cluster = LocalCluster::create(options).unwrap();
    cluster.start_all().unwrap();
    cluster.leader().unwrap();
    let admin = |args: &[&str]| {
        let mut command = Command::new(BINARY);
        command
            .arg("-c")
            .arg(cluster.layout().profile_file())
            .args(["network"])
            .args(args);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    };
    let network = |name: &str, duid_suffix: u8| {
        let file = dir.path().join(name);
        let text = format!(
            "[[link]]\nname = \"lan\"\nprefixes = [\"2001:db8::/64\"]\n[[pool]]\nname = \"a\"\nlink = \"lan\"\n\
             addresses = \"2001:db8::/64\"\n[[relationship]]\nname = \"r\"\nprimary = \"fe-a\"\npools = [\"a\"]\n\
             server_duid = \"00:03:00:01:52:54:00:00:00:0{duid_suffix}\"\n"
        );
        fs::write(&file, text).unwrap();
        file.display().to_string()
    };
    let first = network("first.toml", 1);
    let second = network("second.toml", 2);
    assert!(admin(&["apply", &first]).status().unwrap().success());

    // Runs the command in a terminal and types `answer` at the prompt.
    let apply_with_answer = |answer: &[u8]| {
        let terminal = nix::pty::openpty(None, None).unwrap();
        let mut command = admin(&["apply", &second, "--note", "other cards"]);
        command
            .stdin(terminal.slave.try_clone().unwrap())
            .stdout(terminal.slave);
        nix::unistd::write(&terminal.master, answer).unwrap();
        let output = command.spawn().unwrap().wait_with_output().unwrap();
        // Once the slave side is closed, reading the master returns the buffered output and then an error.
        drop(command);
        let mut shown = Vec::new();
        let _ = fs::File::from(terminal.master).read_to_end(&mut shown);
        let shown = String::from_utf8_lossy(&shown);
        assert!(
            shown.contains("The change will affect clients. Apply it? [y/N]"),
            "{shown}"
        );
        (
            output.status.code(),
            String::from_utf8(output.stderr).unwrap(),
        )
    };
    let (code, stderr) = apply_with_answer(b"n\n");
    let change =
        "relationship r: server duid 00:03:00:01:52:54:00:00:00:01 → 00:03:00:01:52:54:00:00:00:02";
    assert!(
        stderr.contains(change) && stderr.ends_with("nothing was changed\n"),
        "{stderr}"
    );
    assert_eq!(code, Some(1));
    let (code, stderr) = apply_with_answer(b"y\n");
    assert_eq!(code, Some(0), "{stderr}");
    // There is no prompt without a terminal.
    let output = admin(&["rollback", "1"]).output().unwrap();
    assert!(
        output.status.success() && output.stdout == b"Network version 3 is active.\n",
        "{output:?}"
    );
    let history = String::from_utf8(admin(&["history"]).output().unwrap().stdout).unwrap();
    let notes: Vec<&str> = history
        .lines()
        .skip(1)
        .filter_map(|line| line.split("  ").last())
        .collect();
    assert_eq!(
        notes.iter().map(|note| note.trim()).collect::<Vec<_>>(),
        ["-", "other cards", "rollback to version 1"]
    );
}

#[test]
fn nodes_warn_about_insecure_loopback() {
    let dir = tempfile::tempdir().unwrap();
    let free = std::net::TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let udp = std::net::UdpSocket::bind("[::1]:0")
        .unwrap()
        .local_addr()
        .unwrap()
        .port();

    let store = format!(
        "insecure_loopback = true\n[store]\nname = \"s1\"\ncluster = \"trial\"\ndata = \"data\"\nlisten = \"{free}\"\n\
         [[store.node]]\nname = \"s1\"\naddress = \"{free}\"\n"
    );
    let frontend = format!(
        "insecure_loopback = true\n[frontend]\nname = \"fe-a\"\ncluster = \"trial\"\nstore = [\"{free}\"]\n\
         listen_address = \"::1\"\nlisten_port = {udp}\nlock_file = \"fe-a.lock\"\n"
    );

    let mut running = Vec::new();
    for (kind, text) in [("store", store), ("frontend", frontend)] {
        let file = dir.path().join(kind);
        let log = dir.path().join(format!("{kind}.log"));
        fs::write(&file, text).unwrap();
        let out = fs::File::create(&log).unwrap();
        let mut command = Command::new(BINARY);
        command
            .args([kind, "-c"])
            .arg(&file)
            .stdin(Stdio::null())
            .stdout(out.try_clone().unwrap())
            .stderr(out);
        running.push(ChildGuard(command.spawn().unwrap()));
        expect_logged(
            &log,
            "any local user can impersonate a store node, frontend or administrator",
        );
    }
}
