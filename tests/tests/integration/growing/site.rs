//! A site that `leasehold init` wrote for one machine, moved to free ports, and the nodes that are added to it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::net::SocketAddrV6;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use leasehold_tests::cluster::{Ending, binary};
use leasehold_tests::released;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::site::{PATIENCE, says};

pub(super) struct Site {
    running: BTreeMap<String, Ending>,
    addresses: BTreeMap<String, String>,
    /// Where `fe-a` and `fe-b` hear relays.
    pub(super) servers: Vec<SocketAddrV6>,
    folder: tempfile::TempDir,
}

fn free_address() -> String {
    leasehold::local::free_address().unwrap().to_string()
}

/// Waits until `look` has nothing to object.
pub(super) fn until(what: &str, mut look: impl FnMut() -> Result<(), String>) {
    let began = Instant::now();
    while let Err(last) = look() {
        assert!(began.elapsed() < PATIENCE, "waited in vain for {what}: {last}");
        std::thread::sleep(Duration::from_millis(150));
    }
}

impl Site {
    /// `store-1` and `fe-a` serve. Their files, and the administrator's, list only `store-1`.
    pub(super) fn single() -> Self {
        let mut site = Self {
            running: BTreeMap::new(),
            addresses: BTreeMap::from([("store-1".to_owned(), free_address())]),
            servers: (0..2).map(|_| leasehold::local::free_address().unwrap()).collect(),
            folder: tempfile::tempdir().unwrap(),
        };
        site.run(&["init", "--dir", ".", "--prefix", "2001:db8:1::/64"]);
        let listen = format!(
            "[frontend]\nlock_file = \"fe-a.lock\"\nlisten_address = \"::1\"\nlisten_port = {}\n",
            site.servers[0].port()
        );
        for (from, to) in [("store", "store-1"), ("frontend", "fe-a"), ("admin", "admin")] {
            let text = fs::read_to_string(site.path(&format!("{from}.toml"))).unwrap();
            let text = text.replace("[::1]:7547", &site.address("store-1")).replace("[frontend]\n", &listen);
            let text = text.replace("[::1]:9547", &free_address()).replace("[::1]:9548", &free_address());
            site.write(to, &text);
        }
        site.start("store-1", &[]);
        site.start("fe-a", &[]);
        let network = site.path("network.toml");
        until("the network", || site.tries(&["network", "apply", network.to_str().unwrap()]).map(drop));
        site.wait_serving("fe-a");
        site
    }

    /// As [`Self::single`], grown by `store-2` and `store-3`.
    pub(super) fn of_three() -> Self {
        let mut site = Self::single();
        site.add("store-2");
        site.add("store-3");
        site
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(super) fn address(&self, name: &str) -> String {
        self.addresses[name].clone()
    }

    fn run(&self, words: &[&str]) {
        let output = Command::new(binary()).args(words).current_dir(self.folder.path()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(&format!("{name}.toml")), text).unwrap();
    }

    /// The table `[tls]` of a node. Its certificate is issued if there is none.
    fn tls(&self, role: &str, name: &str) -> String {
        let stem = format!("authority/{role}-{name}");
        if !self.path(&format!("{stem}.pem")).exists() {
            self.run(&["certs", "issue", "--dir", "authority", "--role", role, "--name", name]);
        }
        format!("[tls]\nca = \"authority/ca.pem\"\ncert = \"{stem}.pem\"\nkey = \"{stem}.key\"\n")
    }

    /// Writes the file of a store node at a new address, and returns that. It lists itself and `others`.
    pub(super) fn write_store(&mut self, name: &str, others: &[&str]) -> String {
        let address = free_address();
        self.addresses.insert(name.to_owned(), address.clone());
        let mut text = format!(
            "[store]\nname = \"{name}\"\ncluster = \"site\"\ndata = \"{name}.data\"\nlisten = \"{address}\"\n"
        );
        for node in others.iter().chain([&name]) {
            text += &format!("[[store.node]]\nname = \"{node}\"\naddress = \"{}\"\n", self.address(node));
        }
        self.write(name, &(text + &self.tls("store", name)));
        address
    }

    pub(super) fn write_second_frontend(&self) {
        let (port, store) = (self.servers[1].port(), self.address("store-1"));
        let text = format!(
            "[frontend]\nname = \"fe-b\"\ncluster = \"site\"\nlock_file = \"fe-b.lock\"\nlisten_address = \"::1\"\nlisten_port = {port}\nstore = [\"{store}\"]\n"
        );
        self.write("fe-b", &(text + &self.tls("frontend", "fe-b")));
    }

    /// Has the administrator's profile list these store nodes.
    pub(super) fn write_profile(&self, stores: &[&str]) {
        let stores: Vec<String> = stores.iter().map(|name| self.address(name)).collect();
        self.write("admin", &format!("[admin]\nstore = {stores:?}\n{}", self.tls("admin", "anna")));
    }

    /// Starts a process with a new log.
    pub(super) fn start(&mut self, name: &str, options: &[&str]) {
        let log = File::create(self.path(&format!("{name}.log"))).unwrap();
        let mut command = Command::new(binary());
        command.args([if name.starts_with("fe-") { "frontend" } else { "store" }, "-c"]);
        command.arg(self.path(&format!("{name}.toml"))).args(options);
        let child =
            command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap();
        self.running.insert(name.to_owned(), Ending(child));
    }

    /// Starts a new store node, and waits until it asks for the `add`. Returns its address.
    pub(super) fn start_new(&mut self, name: &str, others: &[&str]) -> String {
        let address = self.write_store(name, others);
        self.start(name, &[]);
        self.wait_said(name, &format!("to add it, run `leasehold admin nodes add {name} {address}`"));
        address
    }

    pub(super) fn add(&mut self, name: &str) {
        let address = self.start_new(name, &["store-1"]);
        assert_eq!(self.ask(&["nodes", "add", name, &address])["done"], "votes");
    }

    pub(super) fn kill(&mut self, name: &str) {
        self.running.remove(name).unwrap();
    }

    /// Stops a store node as systemd does, starts it, and waits until it has caught up.
    pub(super) fn restart(&mut self, name: &str) {
        kill(Pid::from_raw(self.running[name].0.id().try_into().unwrap()), Signal::SIGTERM).unwrap();
        assert_eq!(self.wait_ended(name), Some(0));
        self.start(name, &[]);
        self.wait_said(name, "the store node is up");
        self.wait_caught_up(name);
    }

    pub(super) fn wait_caught_up(&self, name: &str) {
        let mut goal = None;
        until(&format!("{name} to catch up"), || {
            let nodes = self.tries(&["nodes"])?;
            let all = || nodes.as_array().unwrap().iter();
            let leader = all().find(|node| node["role"] == "leader").ok_or("nobody leads")?;
            let goal = *goal.get_or_insert(leader["matched_index"].as_u64());
            let own = all().find(|node| node["name"] == name).unwrap();
            let is_there = own["reachable"] == true && own["matched_index"].as_u64() >= goal;
            if is_there { Ok(()) } else { Err(nodes.to_string()) }
        });
    }

    /// Waits until a process has ended, and returns its exit code.
    pub(super) fn wait_ended(&mut self, name: &str) -> Option<i32> {
        let mut process = self.running.remove(name).unwrap();
        until(&format!("the end of {name}"), || {
            process.0.try_wait().unwrap().map(drop).ok_or_else(|| self.log(name))
        });
        process.0.wait().unwrap().code()
    }

    pub(super) fn log(&self, name: &str) -> String {
        fs::read_to_string(self.path(&format!("{name}.log"))).unwrap()
    }

    pub(super) fn wait_said(&self, name: &str, words: &str) {
        until(&format!("{name} to say \"{words}\""), || says(self.log(name), words));
    }

    pub(super) fn wait_serving(&self, name: &str) {
        until(&format!("service by {name}"), || {
            let all = self.tries(&["frontends"])?;
            let serves = |f: &Value| f["name"] == name && f["live"] == true && f["ranges_granted"] != 0;
            if all.as_array().unwrap().iter().any(serves) { Ok(()) } else { Err(all.to_string()) }
        });
    }

    fn admin(&self, words: &[&str]) -> Output {
        released::admin(&binary(), &self.path("admin.toml"), words)
    }

    fn tries(&self, words: &[&str]) -> Result<Value, String> {
        let Output { status, stdout, stderr } = self.admin(words);
        if status.success() {
            Ok(serde_json::from_slice(&stdout).unwrap())
        } else {
            Err(String::from_utf8_lossy(&stderr).into())
        }
    }

    /// Runs a command once. It must succeed.
    pub(super) fn ask(&self, words: &[&str]) -> Value {
        released::json(&words.join(" "), &self.admin(words))
    }

    /// Reads something, and tries again during an election.
    pub(super) fn read(&self, words: &[&str]) -> Vec<Value> {
        let mut answer = Value::Null;
        until(&words.join(" "), || self.tries(words).map(|read| answer = read));
        answer.as_array().unwrap().clone()
    }

    /// Runs a command that must fail with this exit code and these words.
    pub(super) fn expect_refusal(&self, words: &[&str], code: i32, why: &str) {
        let output = self.admin(words);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(code) && said.contains(why),
            "{words:?}: {}: {said}",
            output.status
        );
    }

    /// Checks the names of the members. A learner's is followed by `?`.
    pub(super) fn expect_members(&self, expected: &[&str]) {
        let name = |node: &Value| {
            assert!(node["raft_id"].as_u64().unwrap() < 1 << 53, "{node}");
            format!("{}{}", node["name"].as_str().unwrap(), if node["role"] == "learner" { "?" } else { "" })
        };
        assert_eq!(self.read(&["nodes"]).iter().map(name).collect::<Vec<_>>(), expected);
    }

    pub(super) fn expect_event(&self, subject: &str, what: &str) {
        let events = self.read(&["events"]);
        let fits =
            |event: &Value| event["subject"] == subject && event["what"].as_str().unwrap().starts_with(what);
        assert!(events.iter().any(fits), "{subject} {what}: {events:?}");
    }

    /// Runs a command at a terminal, and answers its question with no. Returns what it said.
    pub(super) fn decline(&self, words: &[&str]) -> String {
        let terminal = nix::pty::openpty(None, None).unwrap();
        nix::unistd::write(&terminal.master, b"n\n").unwrap();
        let mut command = Command::new(binary());
        command.args(["admin", "-c"]).arg(self.path("admin.toml")).args(words);
        command.stdin(terminal.slave.try_clone().unwrap()).stderr(terminal.slave);
        assert_eq!(command.status().unwrap().code(), Some(1));
        // A terminal that nobody has open any more ends with an error. What it showed is read before.
        drop(command);
        let mut shown = Vec::new();
        let _ = File::from(terminal.master).read_to_end(&mut shown);
        String::from_utf8_lossy(&shown).into()
    }
}
