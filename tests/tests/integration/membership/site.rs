//! A single-machine site from `leasehold init`, moved to free ports, with helpers for adding nodes.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::net::SocketAddrV6;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use leasehold_load::local::{NodeFiles, Security};
use leasehold_tests::cluster::{Timeouts, binary};
use leasehold_tests::netns::Proc;
use leasehold_tests::released;
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::site::{TIMEOUT, check_contains};

pub(super) struct Site {
    running: BTreeMap<String, Proc>,
    addresses: BTreeMap<String, String>,
    /// The relay-facing addresses of `fe-a` and `fe-b`.
    pub(super) servers: Vec<SocketAddrV6>,
    /// Additional variables for nodes and for [`Self::try_run`].
    pub(super) environment: Vec<(&'static str, PathBuf)>,
    dir: tempfile::TempDir,
}

pub(super) fn free_address() -> String {
    leasehold_load::local::free_address().unwrap().to_string()
}

/// Polls `check` until it returns `Ok`.
pub(super) fn until(what: &str, mut check: impl FnMut() -> Result<(), String>) {
    let started = Instant::now();
    while let Err(last) = check() {
        assert!(
            started.elapsed() < TIMEOUT,
            "timed out waiting for {what}: {last}"
        );
        std::thread::sleep(Duration::from_millis(150));
    }
}

impl Site {
    /// Writes the files of `store-1` and `fe-a`. They and the admin profile list only `store-1`.
    pub(super) fn init() -> Self {
        let site = Self {
            running: BTreeMap::new(),
            addresses: BTreeMap::from([("store-1".to_owned(), free_address())]),
            servers: (0..2)
                .map(|_| leasehold_load::local::free_address().unwrap())
                .collect(),
            environment: Vec::new(),
            dir: tempfile::tempdir().unwrap(),
        };
        site.try_run("init --dir . --prefix 2001:db8:1::/64")
            .unwrap();
        let listen = format!(
            "[frontend]\nlock_file = \"fe-a.lock\"\nlisten_address = \"::1\"\nlisten_port = {}\n",
            site.servers[0].port()
        );
        for (from, to) in [
            ("store", "store-1"),
            ("frontend", "fe-a"),
            ("admin", "admin"),
            ("viewer", "viewer"),
        ] {
            let text = fs::read_to_string(site.path(&format!("{from}.toml"))).unwrap();
            let text = text
                .replace("[::1]:7547", &site.address("store-1"))
                .replace("[frontend]\n", &listen);
            let text = text.replace("[::1]:8547", &free_address());
            let text = text
                .replace("[::1]:9547", &free_address())
                .replace("[::1]:9548", &free_address());
            site.write(to, &text);
        }
        site
    }

    /// As [`Self::init`], with both processes running and the network applied.
    pub(super) fn single() -> Self {
        let mut site = Self::init();
        site.start("store-1", &[]);
        site.start("fe-a", &[]);
        let network = site.path("network.toml");
        until("the network", || {
            site.try_admin(&["network", "apply", network.to_str().unwrap()])
                .map(drop)
        });
        site.wait_serving("fe-a");
        site
    }

    /// As [`Self::single`], grown by `store-2` and `store-3`.
    pub(super) fn three_nodes() -> Self {
        let mut site = Self::single();
        site.add("store-2");
        site.add("store-3");
        site
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(super) fn address(&self, name: &str) -> String {
        self.addresses[name].clone()
    }

    pub(super) fn command(&self) -> Command {
        let mut command = Command::new(binary());
        command.envs(self.environment.clone());
        command
    }

    /// Runs a command in the site's directory. Returns its stdout, or its stderr if it fails.
    pub(super) fn try_run(&self, line: &str) -> Result<String, String> {
        let output = self
            .command()
            .args(line.split(' '))
            .current_dir(self.dir.path())
            .output()
            .unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        if output.status.success() {
            Ok(text(output.stdout))
        } else {
            Err(text(output.stderr))
        }
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(&format!("{name}.toml")), text).unwrap();
    }

    /// Issues a certificate if there is none.
    fn certify(&self, role: &str, name: &str) {
        if !self.path(&format!("authority/{role}-{name}.pem")).exists() {
            self.try_run(&format!(
                "certs issue --dir authority --role {role} --name {name}"
            ))
            .unwrap();
        }
    }

    fn files_listing(&self, stores: &[&str]) -> NodeFiles {
        let stores = stores
            .iter()
            .map(|name| ((*name).to_owned(), self.address(name).parse().unwrap()))
            .collect();
        NodeFiles {
            cluster: "site",
            stores,
            security: Security::Tls {
                dir: "authority",
                has_crl: false,
            },
        }
    }

    /// Writes a node file that lists the node itself and `others`. Returns the node's new address.
    pub(super) fn write_store(&mut self, name: &str, others: &[&str]) -> String {
        let address = free_address();
        self.addresses.insert(name.to_owned(), address.clone());
        self.write_node_file(name, &[others, &[name]].concat(), "");
        address
    }

    /// Writes the node files and the profile of a site that starts with these store nodes.
    pub(super) fn write_initial_stores(&mut self, names: &[&str]) {
        self.addresses.extend(
            names
                .iter()
                .map(|name| ((*name).to_owned(), free_address())),
        );
        for name in names.iter() {
            self.write_node_file(name, names, "bootstrap = false\n");
        }
        self.write_profile(names);
    }

    fn write_node_file(&self, name: &str, nodes: &[&str], more_keys: &str) {
        self.certify("store", name);
        let listen = self.address(name).parse().unwrap();
        self.write(
            name,
            &self.files_listing(nodes).store(name, listen, more_keys),
        );
    }

    pub(super) fn write_second_frontend(&self) {
        self.certify("frontend", "fe-b");
        self.write(
            "fe-b",
            &self
                .files_listing(&["store-1"])
                .frontend("fe-b", Some(self.servers[1]), ""),
        );
    }

    /// Writes an admin profile that lists these store nodes.
    pub(super) fn write_profile(&self, stores: &[&str]) {
        self.certify("admin", "anna");
        self.write("admin", &self.files_listing(stores).profile("anna"));
    }

    /// Starts a process with a new log.
    pub(super) fn start(&mut self, name: &str, options: &[&str]) {
        let log = self.path(&format!("{name}.log"));
        fs::write(&log, "").unwrap();
        let mut command = self.command();
        let role = if name.starts_with("fe-") {
            "frontend"
        } else {
            "store"
        };
        let joined = self.path(&format!("{name}/{role}.toml"));
        let file = if joined.exists() {
            joined
        } else {
            self.path(&format!("{name}.toml"))
        };
        let text = fs::read_to_string(&file).unwrap();
        let timeouts = Timeouts::Generous.table();
        if role == "store" && !text.contains(timeouts) {
            fs::write(&file, text + timeouts).unwrap();
        }

        command.args([role, "-c"]).arg(file).args(options);
        self.running.insert(
            name.to_owned(),
            Proc::start(name, &mut command, &log).unwrap(),
        );
    }

    /// Starts a new store node and waits until it logs the `nodes add` hint. Returns its address.
    pub(super) fn start_new(&mut self, name: &str, others: &[&str]) -> String {
        let address = self.write_store(name, others);
        self.start(name, &[]);
        self.wait_logged(
            name,
            &format!("to add it, run `leasehold nodes add {name} {address}`"),
        );
        address
    }

    pub(super) fn add(&mut self, name: &str) {
        let address = self.start_new(name, &["store-1"]);
        let change = self.admin_json(&["nodes", "add", name, &address]);
        let mut nodes = change["nodes"].as_array().unwrap().iter();
        assert!(
            nodes.any(|node| node["name"] == name && node["role"] != "learner"),
            "{change}"
        );
    }

    pub(super) fn kill(&mut self, name: &str) {
        self.running.remove(name).unwrap();
    }

    pub(super) fn signal(&mut self, name: &str, signal: Signal) {
        self.running.get_mut(name).unwrap().signal(signal).unwrap();
    }

    /// Stops a process as systemd does.
    pub(super) fn stop(&mut self, name: &str) {
        self.signal(name, Signal::SIGTERM);
        assert_eq!(self.wait_exit(name), Some(0));
    }

    /// Stops a store node, starts it, and waits until it has caught up.
    pub(super) fn restart(&mut self, name: &str) {
        self.stop(name);
        self.start(name, &[]);
        self.wait_logged(name, "the store node is up");
        self.wait_caught_up(name);
    }

    pub(super) fn wait_caught_up(&self, name: &str) {
        let mut goal = None;
        until(&format!("{name} to catch up"), || {
            let nodes = self.try_admin(&["nodes"])?;
            let all = || nodes.as_array().unwrap().iter();
            let leader = all()
                .find(|node| node["role"] == "leader")
                .ok_or("no leader")?;
            let goal = *goal.get_or_insert(leader["matched_index"].as_u64());
            let own = all().find(|node| node["name"] == name).unwrap();
            let is_caught_up = own["reachable"] == true && own["matched_index"].as_u64() >= goal;
            if is_caught_up {
                Ok(())
            } else {
                Err(nodes.to_string())
            }
        });
    }

    /// Waits until a process has ended, and returns its exit code.
    pub(super) fn wait_exit(&mut self, name: &str) -> Option<i32> {
        let mut process = self.running.remove(name).unwrap();
        process
            .wait_exit(TIMEOUT)
            .unwrap_or_else(|error| panic!("{error}: {}", self.log(name)))
            .code()
    }

    pub(super) fn log(&self, name: &str) -> String {
        fs::read_to_string(self.path(&format!("{name}.log"))).unwrap()
    }

    pub(super) fn wait_logged(&self, name: &str, expected: &str) {
        until(&format!("{name} to log \"{expected}\""), || {
            check_contains(self.log(name), expected)
        });
    }

    pub(super) fn wait_serving(&self, name: &str) {
        until(&format!("service by {name}"), || {
            let all = self.try_admin(&["frontends"])?;
            let serves =
                |f: &Value| f["name"] == name && f["state"] == "up" && f["ranges_granted"] != 0;
            if all.as_array().unwrap().iter().any(serves) {
                Ok(())
            } else {
                Err(all.to_string())
            }
        });
    }

    pub(super) fn admin(&self, args: &[&str]) -> Output {
        released::admin(&binary(), &self.path("admin.toml"), args)
    }

    pub(super) fn try_admin(&self, args: &[&str]) -> Result<Value, String> {
        let Output {
            status,
            stdout,
            stderr,
        } = self.admin(args);
        if status.success() {
            Ok(serde_json::from_slice(&stdout).unwrap())
        } else {
            Err(String::from_utf8_lossy(&stderr).into())
        }
    }

    /// Runs a command once. It must succeed.
    pub(super) fn admin_json(&self, args: &[&str]) -> Value {
        released::json(&args.join(" "), &self.admin(args))
    }

    /// Runs a list command, retrying during elections.
    pub(super) fn list(&self, args: &[&str]) -> Vec<Value> {
        let mut response = Value::Null;
        until(&args.join(" "), || {
            self.try_admin(args).map(|read| response = read)
        });
        response.as_array().unwrap().clone()
    }

    /// Runs a command that must fail with this exit code and message.
    pub(super) fn expect_refusal(&self, args: &[&str], code: i32, why: &str) {
        let output = self.admin(args);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(code) && stderr.contains(why),
            "{args:?}: {}: {stderr}",
            output.status
        );
    }

    /// Checks the names of the members. A learner's is followed by `?`.
    pub(super) fn expect_members(&self, expected: &[&str]) {
        let name = |node: &Value| {
            let raft_id: u64 = node["raft_id"].as_str().unwrap().parse().unwrap();
            assert!(raft_id < 1 << 53, "{node}");
            format!(
                "{}{}",
                node["name"].as_str().unwrap(),
                if node["role"] == "learner" { "?" } else { "" }
            )
        };
        assert_eq!(
            self.list(&["nodes"]).iter().map(name).collect::<Vec<_>>(),
            expected
        );
    }

    pub(super) fn expect_event(&self, subject: &str, what: &str) {
        let events = self.list(&["events"]);
        let matches = |event: &Value| {
            event["subject"] == subject && event["what"].as_str().unwrap().starts_with(what)
        };
        assert!(events.iter().any(matches), "{subject} {what}: {events:?}");
    }

    /// Runs a command on a terminal, declines its prompt and returns its stderr.
    pub(super) fn decline(&self, args: &[&str]) -> String {
        let terminal = nix::pty::openpty(None, None).unwrap();
        nix::unistd::write(&terminal.master, b"n\n").unwrap();
        let mut command = Command::new(binary());
        command.arg("-c").arg(self.path("admin.toml")).args(args);
        command
            .stdin(terminal.slave.try_clone().unwrap())
            .stderr(terminal.slave);
        assert_eq!(command.status().unwrap().code(), Some(1));
        // Once the slave side is closed, reading returns the buffered output and then an error.
        drop(command);
        let mut shown = Vec::new();
        let _ = File::from(terminal.master).read_to_end(&mut shown);
        String::from_utf8_lossy(&shown).into()
    }
}
