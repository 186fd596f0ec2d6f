//! The frontend node file. Interfaces refer by name to links defined in the network file.

use std::net::{Ipv6Addr, SocketAddrV6};
use std::path::{Path, PathBuf};

use leasehold_config::address::peer_address;
use leasehold_config::parser::{Located, Problems, Source, Table};
use leasehold_config::security::{name, read_security, security_text};
use leasehold_config::{ConfigErrors, SOCKET_PATH_MAX};
use leasehold_frontend::io::InterfaceName;
use leasehold_frontend::io::socket::SERVER_PORT;
use leasehold_frontend::leasequery::LeasequeryConfig;
use leasehold_frontend::process::{FrontendInterface, Overload};
use leasehold_frontend_core::engine::Interface;
use leasehold_proto::types::FrontendId;
use leasehold_proto_grpc::tls::{SecurityConfig, TlsFiles};
use serde::Serialize;

use super::leasequery::{self, LeasequeryText};
use super::monitoring::{LogConfig, MetricsConfig, read_log, read_metrics};

/// The receive buffer must hold a batch of ordinary datagrams and fit the kernel's counter.
const RECEIVE_BUFFER_LEN_MIN: u64 = 64 << 10;
const RECEIVE_BUFFER_LEN_MAX: u64 = 1 << 30;

/// Far more than one engine can keep busy.
const SEND_THREADS_MAX: u64 = 16;

/// The content of a frontend's file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FrontendFile {
    /// The frontend's name, as in its certificate and in the network's relationships.
    pub(crate) name: FrontendId,
    /// The cluster's name, as in all certificates.
    pub(crate) cluster: String,
    /// Addresses of store nodes, at least one.
    pub(crate) store: Vec<String>,
    /// The DHCPv6 listen address: `[::]:547`, or a specific address for unicast only.
    pub(crate) listen: SocketAddrV6,
    /// The socket for `leasehold frontend-status`. Disabled if `None`.
    pub(crate) status_socket: Option<PathBuf>,
    /// The directory for the lock file and the journal, unless `lock_file` is set.
    pub(crate) data: Option<PathBuf>,
    /// Locked while the frontend runs, so that a restarted frontend can prove that its predecessor has terminated.
    /// Defaults to a file in `/run/lock` or another location that outlives the process.
    pub(crate) lock_file: Option<PathBuf>,
    /// Whether a journal of unreported updates is kept.
    pub(crate) journal: bool,
    /// Whether a synced list of the ranges in use is kept with the journal.
    pub(crate) working_set: bool,
    /// The ID that `init` or `join` gave this file.
    pub(crate) installation: Option<String>,
    /// The interfaces to serve. Empty if the frontend only receives unicast from relays.
    pub(crate) interfaces: Vec<FrontendInterface>,
    /// What happens when more messages arrive than can be answered.
    pub(crate) overload: Overload,
    /// Whether leasequeries are answered.
    pub(crate) leasequery: Option<LeasequeryConfig>,
    pub(crate) security: SecurityConfig,
    pub(crate) log: LogConfig,
    /// Whether metrics are served.
    pub(crate) metrics: Option<MetricsConfig>,
}

impl FrontendFile {
    /// Loads and validates a file. Relative paths are resolved against its directory.
    pub(crate) fn load(path: &Path) -> Result<Self, ConfigErrors> {
        Self::from_source(&Source::read(path)?)
    }

    pub(super) fn from_source(source: &Source) -> Result<Self, ConfigErrors> {
        super::include::read_merged(source, read)
    }

    /// Serializes the file with all defaults. Fails if a path is not UTF-8.
    pub(crate) fn to_toml(&self) -> Result<String, toml::ser::Error> {
        let (insecure_loopback, tls) = security_text(&self.security);
        toml::to_string(&FrontendText {
            insecure_loopback,
            frontend: FrontendTableText {
                name: self.name.as_str(),
                cluster: &self.cluster,
                store: &self.store,
                listen_address: *self.listen.ip(),
                listen_port: self.listen.port(),
                status_socket: self.status_socket.as_deref(),
                data: self.data.as_deref(),
                lock_file: self.lock_file.as_deref(),
                journal: self.journal,
                working_set: self.working_set,
                installation: self.installation.as_deref(),
            },
            interface: &self.interfaces,
            overload: self.overload,
            leasequery: self.leasequery.as_ref().map(LeasequeryText::new),
            log: self.log,
            metrics: self.metrics,
            tls,
        })
    }
}

fn read_store(frontend: &mut Table<'_>) -> Vec<Located<String>> {
    let has_store = frontend.has("store");
    let store_at = frontend.offset("store");
    let store = frontend.list("store", peer_address);
    if !has_store {
        frontend.missing(
            "store",
            "list the store nodes, such as [\"store-1:7547\", \"store-2:7547\", \"store-3:7547\"]",
        );
    } else if store.is_empty() {
        frontend.problem(
            store_at,
            "store",
            "no valid address; list at least one store node",
        );
    }
    store
}

fn read<'d>(mut root: Table<'d>, problems: &'d Problems<'d>) -> Option<FrontendFile> {
    let Some(mut frontend) = root.table("frontend") else {
        root.missing(
            "frontend",
            "add a [frontend] table with name, cluster and store",
        );
        return None;
    };

    let own_name = frontend.required(
        "name",
        "specify the frontend name used in its certificate",
        |text| FrontendId::new(text).map_err(|error| error.to_string()),
    );
    let cluster = frontend.required(
        "cluster",
        "specify the cluster name used in the certificates",
        name("cluster name"),
    );

    let store = read_store(&mut frontend);
    let port = frontend.number("listen_port", 1, u64::from(u16::MAX));
    let address = frontend.parsed("listen_address", parse_listen_address);

    let path = |text: &str| match text {
        "" => Err("must not be empty; specify a path or omit the key".to_owned()),
        text => Ok(problems.source.resolve(text)),
    };
    let data = frontend.parsed("data", path);
    let lock_file = frontend.parsed("lock_file", path);
    let journal = frontend.bool("journal").is_none_or(|journal| journal.value);
    let working_set = frontend.bool("working_set").is_none_or(|set| set.value);
    let installation = frontend.parsed("installation", name("installation ID"));
    let status_socket = frontend.parsed("status_socket", |text| socket_path(problems.source, text));
    frontend.finish();

    let interfaces = read_interfaces(&mut root);
    if let Some(address) = &address
        && !address.value.is_unspecified()
        && !interfaces.is_empty()
    {
        problems.add(
            address.at,
            "frontend.listen_address",
            format!(
                "a socket bound to {} cannot receive multicast, which [[interface]] requires; remove either \
                 this key or the [[interface]] tables",
                address.value
            ),
        );
    }

    let addresses: Vec<(String, Located<String>)> = store
        .iter()
        .map(|address| ("frontend.store".to_owned(), address.clone()))
        .collect();
    let security = read_security(
        &mut root,
        problems.source,
        &addresses,
        |at, field, message| {
            problems.add(at, field, message);
        },
    );

    let overload = read_overload(&mut root);
    let leasequery = leasequery::read(&mut root, problems.source);
    let log = read_log(&mut root);
    let metrics = read_metrics(&mut root);
    root.finish();

    let port = port
        .and_then(|port| u16::try_from(port.value).ok())
        .unwrap_or(SERVER_PORT);
    Some(FrontendFile {
        name: own_name?.value,
        cluster: cluster?.value,
        store: store.into_iter().map(|address| address.value).collect(),
        listen: SocketAddrV6::new(
            address.map_or(Ipv6Addr::UNSPECIFIED, |a| a.value),
            port,
            0,
            0,
        ),
        status_socket: status_socket.map(|path| path.value),
        data: data.map(|path| path.value),
        lock_file: lock_file.map(|path| path.value),
        journal,
        working_set,
        installation: installation.map(|id| id.value),
        interfaces,
        overload,
        leasequery,
        security: security?,
        log,
        metrics,
    })
}

fn parse_listen_address(text: &str) -> Result<Ipv6Addr, String> {
    let reason = match text.parse::<Ipv6Addr>() {
        Ok(address) if address.is_multicast() || address.is_unicast_link_local() => {
            "is multicast or link-local"
        }
        Ok(address) if address.to_ipv4_mapped().is_none() => return Ok(address),
        _ => "is not an IPv6 address",
    };
    Err(format!(
        "`{text}` {reason}; omit the key to listen on all addresses"
    ))
}

fn socket_path(source: &Source, text: &str) -> Result<PathBuf, String> {
    if text.is_empty() {
        return Err("must not be empty; specify a path or omit the key".to_owned());
    }

    let path = source.resolve(text);
    let len = path.as_os_str().len();
    if len > SOCKET_PATH_MAX {
        let path = path.display();
        return Err(format!(
            "`{path}` is {len} bytes long; the limit for a socket path is {SOCKET_PATH_MAX}"
        ));
    }
    Ok(path)
}

fn read_overload(root: &mut Table<'_>) -> Overload {
    let mut config = Overload::default();
    let Some(mut table) = root.table("overload") else {
        return config;
    };

    if let Some(priorities) = table.bool("priorities") {
        config.priorities = priorities.value;
    }

    let buffer = table.number(
        "receive_buffer_bytes",
        RECEIVE_BUFFER_LEN_MIN,
        RECEIVE_BUFFER_LEN_MAX,
    );
    if let Some(len) = buffer.and_then(|len| usize::try_from(len.value).ok()) {
        config.receive_buffer_len = len;
    }

    let threads = table.number("send_threads", 0, SEND_THREADS_MAX);
    config.send_threads = threads.and_then(|threads| u8::try_from(threads.value).ok());

    table.finish();
    config
}

fn read_interfaces(root: &mut Table<'_>) -> Vec<FrontendInterface> {
    let mut out: Vec<FrontendInterface> = Vec::new();
    for mut table in root.tables("interface") {
        let interface = table.required(
            "name",
            "specify the interface name shown by `ip link`",
            |text| text.parse::<InterfaceName>().map(|_| text.to_owned()),
        );

        let has_link = table.has("link");
        let link = table.parsed("link", |text| {
            if text == Interface::ANY_LINK {
                return Ok(text.to_owned());
            }
            FrontendId::new(text)
                .map(|name| name.as_str().to_owned())
                .map_err(|error| error.to_string())
        });
        let relays = table.bool("relays").is_some_and(|relays| relays.value);
        if !has_link && !relays {
            table.missing(
                "link",
                "specify the link for clients on this interface, or set `relays = true`",
            );
        }

        if let Some(interface) = &interface
            && out.iter().any(|other| other.name == interface.value)
        {
            let message = format!(
                "`{}` is listed twice; merge the two entries",
                interface.value
            );
            table.problem(interface.at, "name", message);
        }

        table.finish();
        if let Some(interface) = interface {
            out.push(FrontendInterface {
                name: interface.value,
                link: link.map(|link| link.value),
                relays,
            });
        }
    }
    out
}

#[derive(Serialize)]
struct FrontendText<'c> {
    #[serde(skip_serializing_if = "Option::is_none")]
    insecure_loopback: Option<bool>,
    frontend: FrontendTableText<'c>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    interface: &'c [FrontendInterface],
    overload: Overload,
    leasequery: Option<LeasequeryText<'c>>,
    log: LogConfig,
    metrics: Option<MetricsConfig>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tls: Option<&'c TlsFiles>,
}

#[derive(Serialize)]
struct FrontendTableText<'c> {
    name: &'c str,
    cluster: &'c str,
    store: &'c [String],
    listen_address: Ipv6Addr,
    listen_port: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    status_socket: Option<&'c Path>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<&'c Path>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lock_file: Option<&'c Path>,
    journal: bool,
    working_set: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    installation: Option<&'c str>,
}
