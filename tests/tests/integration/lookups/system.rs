//! An outside system that answers lookups over HTTP.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold_load::local::LocalCluster;
use serde_json::Value;

use crate::site::append_config;

#[derive(Default)]
pub(super) struct State {
    /// The status and body for each DUID or Interface-Id.
    answers: BTreeMap<String, (u16, String)>,
    /// Whether other clients get `{}` instead of 404.
    pub(super) accepts_all: bool,
    pub(super) delay: Duration,
    /// While set, connections are closed without a response.
    pub(super) is_down: bool,
    /// The number of requests that were answered, and the last of them.
    pub(super) requests: u64,
    pub(super) last: Value,
}

pub(super) struct System {
    port: u16,
    state: Mutex<State>,
}

pub(super) fn write_secret(cluster: &LocalCluster, file: &str, secret: &str) {
    let path = cluster.layout().dir().join(file);
    std::fs::write(&path, secret).unwrap();
    std::fs::set_permissions(&path, PermissionsExt::from_mode(0o600)).unwrap();
}

impl System {
    pub(super) fn start() -> Arc<Self> {
        let listener = TcpListener::bind("[::1]:0").unwrap();
        let system = Arc::new(Self {
            port: listener.local_addr().unwrap().port(),
            state: Mutex::default(),
        });
        let shared = Arc::clone(&system);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten().map(BufReader::new) {
                let shared = Arc::clone(&shared);
                std::thread::spawn(move || while shared.serve(&mut stream).is_some() {});
            }
        });
        system
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub(super) fn set(&self, client: &str, status: u16, body: impl ToString) {
        self.state()
            .answers
            .insert(client.to_owned(), (status, body.to_string()));
    }

    /// Adds the lookup `crm`, with these further keys, to every store node's file.
    pub(super) fn configure(&self, cluster: &LocalCluster, keys: &str) {
        write_secret(
            cluster,
            "crm.secret",
            &format!("whsec_{}", "AbCd".repeat(8)),
        );
        let url = format!("http://[::1]:{}/", self.port);
        for (name, _) in cluster.layout().stores() {
            let table = format!(
                "[[lookup]]\nname = 'crm'\nurl = '{url}'\nsecret_file = 'crm.secret'\n{keys}"
            );
            append_config(cluster, name, &table);
        }
    }

    fn serve(&self, stream: &mut BufReader<TcpStream>) -> Option<()> {
        let head = Vec::from_iter(
            stream
                .by_ref()
                .lines()
                .map_while(Result::ok)
                .take_while(|l| !l.is_empty()),
        );
        let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name));
        let mut body = vec![0; header("content-length: ")?.parse().ok()?];
        stream.read_exact(&mut body).ok()?;
        header("webhook-signature: v1,")?;
        let request: Value = serde_json::from_slice(&body).ok()?;
        let ((status, body), delay) = {
            let mut state = self.state();
            if state.is_down {
                return None;
            }
            let known = ["duid", "interface_id"]
                .iter()
                .find_map(|key| state.answers.get(request[key].as_str()?));
            let answer = known
                .cloned()
                .unwrap_or((if state.accepts_all { 200 } else { 404 }, "{}".to_owned()));
            (state.requests, state.last) = (state.requests + 1, request);
            (answer, state.delay)
        };
        std::thread::sleep(delay);
        let response = format!(
            "HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.get_mut().write_all(response.as_bytes()).ok()
    }
}
