//! Warnings that nodes and commands give about settings that are allowed but unwise.

use std::fs;
use std::io::Read;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use leasehold::local::{LocalCluster, Options};

const BINARY: &str = env!("CARGO_BIN_EXE_leasehold");

/// A process that is ended with the test.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Waits until a log contains these words.
fn expect_told(log: &Path, words: &str) {
    for _ in 0..1000 {
        if fs::read_to_string(log).unwrap_or_default().contains(words) {
            return;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    panic!("{} does not say `{words}`:\n{}", log.display(), fs::read_to_string(log).unwrap_or_default());
}

#[test]
fn a_missing_revocation_list_and_what_a_network_hardly_means_are_told_in_plain_words() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options {
        folder: folder.path().to_owned(),
        binary: BINARY.into(),
        stores: 1,
        frontends: vec!["fe-a".to_owned()],
    };
    let mut cluster = LocalCluster::lay_out(options).unwrap();
    for name in ["store-1", "fe-a"] {
        let file = cluster.layout().config_file(name);
        let text = fs::read_to_string(&file).unwrap();
        let without: String = text.split_inclusive('\n').filter(|line| !line.starts_with("crl = ")).collect();
        assert_ne!(text, without);
        fs::write(&file, without).unwrap();
    }
    cluster.start_all().unwrap();
    for name in ["store-1", "fe-a"] {
        expect_told(&cluster.layout().log_file(name), "[tls] has no `crl`");
    }

    cluster.leader().unwrap();
    let admin = |words: &[&str]| {
        let mut command = Command::new(BINARY);
        command.args(["admin", "-c"]).arg(cluster.layout().profile_file()).args(words);
        let output = command.stdin(Stdio::null()).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success(), "{said}");
        (output.stdout, said)
    };
    let file = folder.path().join("odd.toml");
    let odd = "[[host]]\nname = \"printer\"\nduid = \"52:54:00:12:34:56\"\n[[link]]\nname = \"lan\"\n\
               prefixes = [\"2001:db8::/64\"]\n[[pool]]\nname = \"a\"\nlink = \"lan\"\naddresses = \"2001:db8::/64\"\n\
               [[relationship]]\nname = \"r\"\nprimary = \"fe-a\"\npools = [\"a\"]\n";
    fs::write(&file, odd).unwrap();
    let (_, said) = admin(&["network", "apply", &file.display().to_string()]);
    assert!(said.contains("odd.toml:3: warning: host[1].duid: `52:54:00:12:34:56` looks like"), "{said}");

    // The log has names, not ids and requirement codes that only developers know.
    let nodes: serde_json::Value = serde_json::from_slice(&admin(&["--output", "json", "nodes"]).0).unwrap();
    let number = nodes[0]["raft_id"].as_u64().unwrap().to_string();
    for name in ["store-1", "fe-a"] {
        let log = fs::read_to_string(cluster.layout().log_file(name)).unwrap();
        for id in [&number, "SEC-", "FO-", "SV-", "OP-", "PD-", "LinkId", "PoolId"] {
            assert!(!log.contains(id), "{name} says {id}:\n{log}");
        }
    }
}

#[test]
fn a_change_is_told_and_who_sits_at_a_terminal_is_asked_before_clients_lose_their_server() {
    let folder = tempfile::tempdir().unwrap();
    let options =
        Options { folder: folder.path().to_owned(), binary: BINARY.into(), stores: 1, frontends: Vec::new() };
    let mut cluster = LocalCluster::lay_out(options).unwrap();
    cluster.start_all().unwrap();
    cluster.leader().unwrap();
    let admin = |words: &[&str]| {
        let mut command = Command::new(BINARY);
        command.args(["admin", "-c"]).arg(cluster.layout().profile_file()).args(["network"]).args(words);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    };
    let network = |name: &str, last_of_duid: u8| {
        let file = folder.path().join(name);
        let text = format!(
            "[[link]]\nname = \"lan\"\nprefixes = [\"2001:db8::/64\"]\n[[pool]]\nname = \"a\"\nlink = \"lan\"\n\
             addresses = \"2001:db8::/64\"\n[[relationship]]\nname = \"r\"\nprimary = \"fe-a\"\npools = [\"a\"]\n\
             server_duid = \"00:03:00:01:52:54:00:00:00:0{last_of_duid}\"\n"
        );
        fs::write(&file, text).unwrap();
        file.display().to_string()
    };
    let (first, second) = (network("first.toml", 1), network("second.toml", 2));
    assert!(admin(&["apply", &first]).status().unwrap().success());

    // At a terminal, with this answer.
    let answered = |answer: &[u8]| {
        let terminal = nix::pty::openpty(None, None).unwrap();
        let mut command = admin(&["apply", &second, "--note", "other cards"]);
        command.stdin(terminal.slave.try_clone().unwrap()).stdout(terminal.slave);
        nix::unistd::write(&terminal.master, answer).unwrap();
        let output = command.spawn().unwrap().wait_with_output().unwrap();
        // A terminal that nobody has open any more ends with an error. What it showed is read before.
        drop(command);
        let mut shown = Vec::new();
        let _ = fs::File::from(terminal.master).read_to_end(&mut shown);
        let shown = String::from_utf8_lossy(&shown);
        assert!(shown.contains("The change will affect clients. Apply it? [y/N]"), "{shown}");
        (output.status.code(), String::from_utf8(output.stderr).unwrap())
    };
    let (code, said) = answered(b"n\n");
    let change = "relationship r: server duid 00:03:00:01:52:54:00:00:00:01 → 00:03:00:01:52:54:00:00:00:02";
    assert!(said.contains(change) && said.ends_with("nothing was changed\n"), "{said}");
    assert_eq!(code, Some(1));
    let (code, said) = answered(b"y\n");
    assert_eq!(code, Some(0), "{said}");
    // A script is not asked.
    let output = admin(&["rollback", "1"]).output().unwrap();
    assert!(output.status.success() && output.stdout == b"Network version 3 is active.\n", "{output:?}");
    let history = String::from_utf8(admin(&["history"]).output().unwrap().stdout).unwrap();
    let notes: Vec<&str> = history.lines().skip(1).filter_map(|line| line.split("  ").last()).collect();
    assert_eq!(
        notes.iter().map(|note| note.trim()).collect::<Vec<_>>(),
        ["-", "other cards", "rollback to version 1"]
    );
}

#[test]
fn nodes_that_anybody_here_can_speak_to_say_so() {
    let folder = tempfile::tempdir().unwrap();
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let udp = std::net::UdpSocket::bind("[::1]:0").unwrap().local_addr().unwrap().port();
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
        let (file, log) = (folder.path().join(kind), folder.path().join(format!("{kind}.log")));
        fs::write(&file, text).unwrap();
        let out = fs::File::create(&log).unwrap();
        let mut command = Command::new(BINARY);
        command
            .args([kind, "-c"])
            .arg(&file)
            .stdin(Stdio::null())
            .stdout(out.try_clone().unwrap())
            .stderr(out);
        running.push(Running(command.spawn().unwrap()));
        expect_told(&log, "any local user can impersonate a store node, frontend or administrator");
    }
}
