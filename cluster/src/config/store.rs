//! The store node file. Loading it does not open the data directory, sockets or certificates.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use jiff::Timestamp;
use leasehold_config::address::{listen_address, peer_address};
use leasehold_config::parser::{Located, Problems, Shape, Source, Table};
use leasehold_config::security::{name, read_security, security_text};
use leasehold_config::{ConfigErrors, format_duration, parse_duration};
use leasehold_http::server::HttpConfig;
use leasehold_proto_grpc::tls::TlsFiles;
use leasehold_store::StoreConfig;
use leasehold_store_raft::rocks::DiskLimits;
use leasehold_store_raft::{NodeAddress, OnDamage, Timing};
use serde::Serialize;

use super::backup::{self, BackupText};
use super::history::{self, HistoryText};
use super::hooks::{self, HookText};
use super::http;
use super::lookups::{self, LookupText};
use super::monitoring::{LogConfig, MetricsConfig, read_log, read_metrics};
use super::witness::{self, WitnessText};

/// The content of a store node's file.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StoreFile {
    /// Settings that exist only on the command line are left at their defaults.
    pub(crate) process: StoreConfig,
    pub(crate) http: Option<HttpConfig>,
    pub(crate) log: LogConfig,
    /// Whether metrics are served.
    pub(crate) metrics: Option<MetricsConfig>,
}

impl StoreFile {
    /// Loads and validates a file. Relative paths are resolved against its directory.
    pub(crate) fn load(path: &Path) -> Result<Self, ConfigErrors> {
        Self::from_source(&Source::read(path)?)
    }

    pub(super) fn from_source(source: &Source) -> Result<Self, ConfigErrors> {
        super::include::read_merged(source, read)
    }

    /// Serializes the file with all defaults. Fails if a path is not UTF-8.
    pub(crate) fn to_toml(&self) -> Result<String, toml::ser::Error> {
        let process = &self.process;
        let (insecure_loopback, tls) = security_text(&process.security);
        toml::to_string(&StoreText {
            insecure_loopback,
            store: StoreTableText {
                name: &process.name,
                cluster: &process.cluster,
                data: &process.data_dir,
                listen: process.listen,
                bootstrap: process.bootstrap,
                bootstrap_until: process
                    .bootstrap_until_unix_secs
                    .and_then(|secs| Timestamp::from_second(secs).ok())
                    .map(|time| time.to_string()),
                node: &process.nodes,
            },
            raft: RaftText {
                heartbeat: format_duration(process.timing.heartbeat),
                silence: format_duration(process.timing.silence),
            },
            history: process.history.as_ref().map(HistoryText::new),
            backup: process.backup.as_ref().map(BackupText::new),
            witness: process.witness.as_ref().map(WitnessText::new),
            dns: process.dns_keys.as_deref().map(|keys| DnsText { keys }),
            http: self.http.as_ref(),
            hook: process.hooks.iter().map(HookText::new).collect(),
            lookup: process
                .lookups
                .iter()
                .flat_map(|all| &all.lookups)
                .map(LookupText::new)
                .collect(),
            log: self.log,
            metrics: self.metrics,
            tls,
        })
    }
}

fn read<'d>(mut root: Table<'d>, problems: &'d Problems<'d>) -> Option<StoreFile> {
    let Some(mut store) = root.table("store") else {
        root.missing(
            "store",
            "add a [store] table with name, cluster, data and listen",
        );
        return None;
    };

    let own_name = store.required(
        "name",
        "specify the node name used in its certificate",
        name("node name"),
    );
    let cluster = store.required(
        "cluster",
        "specify the cluster name used in the certificates",
        name("cluster name"),
    );
    let data = read_data_dir(&mut store, problems.source);
    let listen = store.required(
        "listen",
        "specify the address and port to listen on, such as \"[::]:7547\"",
        listen_address,
    );

    let bootstrap = store.bool("bootstrap").is_none_or(|allowed| allowed.value);
    let bootstrap_until = store.parsed("bootstrap_until", parse_unix_secs);
    let (nodes, mut addresses) = read_nodes(&mut store, own_name.as_ref());
    store.finish();

    // Without TLS, every address must be a loopback address, including the one to listen on.
    if let Some(listen) = &listen {
        let address = Located {
            value: listen.value.to_string(),
            at: listen.at,
        };
        addresses.push(("store.listen".to_owned(), address));
    }
    let security = read_security(
        &mut root,
        problems.source,
        &addresses,
        |at, field, message| {
            problems.add(at, field, message);
        },
    );

    let log = read_log(&mut root);
    let metrics = read_metrics(&mut root);
    let data_dir = data.as_deref();
    let history = history::read(
        &mut root,
        problems.source,
        data_dir.unwrap_or(Path::new("")),
    );
    let backup = backup::read(&mut root, problems.source, data_dir, history.is_some());
    let witness = witness::read(&mut root, problems.source);
    let timing = read_raft(&mut root);
    let dns_keys = read_dns_keys(&mut root, problems.source);
    let http = http::read(&mut root, problems.source, security.as_ref());
    let hooks = hooks::read(&mut root, problems.source);
    let lookups = lookups::read(&mut root, problems.source);
    root.finish();

    let name = own_name?.value;
    let listen = listen?.value;
    let advertise = nodes
        .iter()
        .find(|node| node.name == name)
        .map(|node| node.address.clone());
    let mut process = StoreConfig {
        name,
        cluster: cluster?.value,
        data_dir: data?,
        listen,
        advertise: advertise.unwrap_or_else(|| listen.to_string()),
        nodes,
        bootstrap,
        bootstrap_until_unix_secs: bootstrap_until.map(|secs| secs.value),
        security: security?,
        timing,
        on_damage: OnDamage::default(),
        limits: DiskLimits::default(),
        history,
        backup,
        witness,
        dns_keys,
        hooks,
        lookups,
        proxy_token_name: http
            .as_ref()
            .and_then(|http| Some(http.proxy.as_ref()?.token_name.clone())),
        shared_settings: None,
        restore: None,
    };

    let http_key = http
        .as_ref()
        .and_then(|http| Some(http.certificate.as_ref()?.key.as_path()));
    hooks::protect(&mut process, problems.source, http_key);
    Some(StoreFile {
        process,
        http,
        log,
        metrics,
    })
}

fn read_data_dir(store: &mut Table<'_>, source: &Source) -> Option<PathBuf> {
    let data = store.required("data", "specify this node's data directory", |text| {
        if text.is_empty() {
            Err("must not be empty; specify a directory".to_owned())
        } else {
            Ok(source.resolve(text))
        }
    });
    Some(data?.value)
}

fn parse_unix_secs(text: &str) -> Result<i64, String> {
    text.parse()
        .map(Timestamp::as_second)
        .map_err(|_| "expected a time such as \"2030-01-31T12:00:00Z\"".to_owned())
}

fn read_dns_keys(root: &mut Table<'_>, source: &Source) -> Option<PathBuf> {
    let mut table = root.table("dns")?;
    let keys = table.required(
        "keys",
        "specify the file that contains the TSIG keys for DNS updates",
        |text| Ok(source.resolve(text)),
    );
    table.finish();
    Some(keys?.value)
}

/// Returns the valid nodes, and their addresses with the key path of each.
fn read_nodes(
    store: &mut Table<'_>,
    own_name: Option<&Located<String>>,
) -> (Vec<NodeAddress>, Vec<(String, Located<String>)>) {
    let tables = store.tables("node");
    if tables.is_empty() {
        store.missing(
            "node",
            "add a [[store.node]] table for each initial store node, including this one",
        );
    }

    let listed = !tables.is_empty();
    let mut nodes: Vec<NodeAddress> = Vec::new();
    let mut addresses = Vec::new();
    let mut complete = true;
    for (number, mut table) in (1..).zip(tables) {
        let node = table.required(
            "name",
            "specify the node name used in its certificate",
            name("node name"),
        );
        let address = table.required(
            "address",
            "specify the node's address and port, such as \"store-1:7547\"",
            peer_address,
        );

        for other in &nodes {
            if let Some(node) = &node
                && node.value == other.name
            {
                table.problem(
                    node.at,
                    "name",
                    format!(
                        "`{}` is listed twice; node names must be unique",
                        node.value
                    ),
                );
            }
            if let Some(address) = &address
                && address.value == other.address
            {
                table.problem(
                    address.at,
                    "address",
                    format!("`{}` is listed twice", address.value),
                );
            }
        }

        table.finish();
        match (node, address) {
            (Some(node), Some(address)) => {
                nodes.push(NodeAddress {
                    name: node.value,
                    address: address.value.clone(),
                });
                addresses.push((format!("store.node[{number}].address"), address));
            }
            _ => complete = false,
        }
    }

    // If an entry is invalid, it may be this node's, and it has been reported already.
    if let Some(own_name) = own_name
        && listed
        && complete
        && !nodes.iter().any(|node| node.name == own_name.value)
    {
        let message = format!(
            "`{}` has no [[store.node]] entry; add one or correct the name",
            own_name.value
        );
        store.problem(own_name.at, "name", message);
    }
    (nodes, addresses)
}

fn read_raft(root: &mut Table<'_>) -> Timing {
    let default = Timing::default();
    let Some(mut table) = root.table("raft") else {
        return default;
    };

    table.declare("heartbeat", Shape::Duration(None), false);
    table.declare("silence", Shape::Duration(None), false);
    let heartbeat = table.parsed("heartbeat", parse_duration);
    let silence = table.parsed("silence", parse_duration);

    let at = |field: &Option<Located<Duration>>, table: &Table<'_>| {
        field.as_ref().map_or(table.at, |f| f.at)
    };
    let value =
        |field: &Option<Located<Duration>>, default| field.as_ref().map_or(default, |f| f.value);
    let timing = Timing {
        heartbeat: value(&heartbeat, default.heartbeat),
        silence: value(&silence, default.silence),
    };

    if timing.heartbeat.is_zero() {
        table.problem(
            at(&heartbeat, &table),
            "heartbeat",
            "must be greater than 0",
        );
    }
    if timing.silence <= timing.heartbeat * 4 {
        let message = format!(
            "must be more than four times the heartbeat ({})",
            format_duration(timing.heartbeat)
        );
        table.problem(at(&silence, &table), "silence", message);
    }
    table.finish();
    timing
}

#[derive(Serialize)]
struct StoreText<'c> {
    #[serde(skip_serializing_if = "Option::is_none")]
    insecure_loopback: Option<bool>,
    store: StoreTableText<'c>,
    raft: RaftText,
    history: Option<HistoryText<'c>>,
    backup: Option<BackupText<'c>>,
    witness: Option<WitnessText<'c>>,
    dns: Option<DnsText<'c>>,
    http: Option<&'c HttpConfig>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    hook: Vec<HookText<'c>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    lookup: Vec<LookupText<'c>>,
    log: LogConfig,
    metrics: Option<MetricsConfig>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tls: Option<&'c TlsFiles>,
}

#[derive(Serialize)]
struct StoreTableText<'c> {
    name: &'c str,
    cluster: &'c str,
    data: &'c Path,
    listen: SocketAddr,
    bootstrap: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    bootstrap_until: Option<String>,
    node: &'c [NodeAddress],
}

#[derive(Serialize)]
struct RaftText {
    heartbeat: String,
    silence: String,
}

#[derive(Serialize)]
struct DnsText<'c> {
    keys: &'c Path,
}
