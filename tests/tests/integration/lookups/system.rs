//! An outside system that answers lookups over HTTP.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold_load::local::LocalCluster;
use leasehold_tests::lookup::{LookupServer, Response};
use serde_json::Value;

use crate::site::append_config;

#[derive(Default)]
pub(super) struct State {
    /// The status and body for each DUID, Interface-Id or link-address.
    answers: BTreeMap<String, (u16, String)>,
    /// Whether other clients get `{}` instead of 404.
    pub(super) accepts_all: bool,
    pub(super) delay: Duration,
    /// While set, connections are closed without a response.
    pub(super) is_down: bool,
    /// The same for only the next request.
    pub(super) closes_next: bool,
    /// The number of requests that were answered, and the last of them.
    pub(super) requests: u64,
    pub(super) last: Value,
}

pub(super) struct System {
    port: u16,
    state: Arc<Mutex<State>>,
    _server: LookupServer,
}

pub(super) fn write_secret(cluster: &LocalCluster, file: &str, secret: &str) {
    let path = cluster.layout().dir().join(file);
    std::fs::write(&path, secret).unwrap();
    std::fs::set_permissions(&path, PermissionsExt::from_mode(0o600)).unwrap();
}

impl System {
    pub(super) fn start() -> Arc<Self> {
        let listener = TcpListener::bind("[::1]:0").unwrap();
        let port = listener.local_addr().expect("a bound socket").port();
        let state = Arc::default();
        let shared = Arc::clone(&state);
        let server = LookupServer::start(listener, move |request| respond(&shared, request));

        Arc::new(Self {
            port,
            state,
            _server: server.expect("a free file descriptor"),
        })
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
}

fn respond(state: &Mutex<State>, request: Value) -> Response {
    let mut state = state.lock().ok()?;
    if state.is_down || std::mem::take(&mut state.closes_next) {
        return None;
    }

    let known = ["duid", "interface_id", "link_address"]
        .iter()
        .find_map(|key| state.answers.get(request[key].as_str()?));
    let answer = known
        .cloned()
        .unwrap_or((if state.accepts_all { 200 } else { 404 }, "{}".to_owned()));
    state.requests += 1;
    state.last = request;

    let delay = state.delay;
    drop(state);
    std::thread::sleep(delay);

    Some(answer)
}
