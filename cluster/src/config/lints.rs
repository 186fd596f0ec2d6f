//! Warnings about node files and admin profiles: missing or mismatched certificates, an even number of store nodes,
//! and insecure settings. Some depend on the local machine.
//!
//! Only `config check` reports these. A starting node does its own checks of certificates and insecure settings,
//! taking the network configuration into account.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use leasehold_config::address::is_loopback;
use leasehold_config::parser::Table;
use leasehold_frontend::io::InterfaceName;
use leasehold_frontend::io::socket::SERVER_PORT;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::members;
use leasehold_proto_grpc::tls::{FileKind, Material, SecurityConfig, TlsError, TlsFiles};
use leasehold_store::history::LinesConfig;

use super::frontend::FrontendFile;
use super::store::StoreFile;

/// Warn if a certificate expires sooner than this.
const DAYS_LEFT_MIN: i64 = 30;
const DAY_SECS: i64 = 86_400;

/// Warns about a single node or an even count: four nodes tolerate no more failures than three.
pub(super) fn check_node_count(table: &Table<'_>, store: &StoreFile) {
    // Nodes that joined later are not in the file.
    let learned = match &store.process.security {
        SecurityConfig::Tls(files) => members::load(&files.cert).len(),
        SecurityConfig::InsecureLoopback => 0,
    };
    let nodes = store.process.nodes.len().max(learned);

    if nodes == 1 {
        let message = "only one node is listed: its disk holds the only copy of the leases, and frontends cannot \
             start or be granted ranges while it is down; use three nodes in production";
        return table.warning(table.offset("node"), "node", message);
    }
    let has_witness = nodes == 2 && store.process.witness.is_some();
    if nodes.is_multiple_of(2) && !has_witness {
        let message = format!(
            "a cluster of {nodes} nodes has a quorum of {}, so it tolerates no more failures than a cluster \
             of {}; use three or five nodes",
            nodes / 2 + 1,
            nodes - 1
        );
        table.warning(table.offset("node"), "node", message);
    }
}

/// Warns about `~` in the data directory and about unreachable node addresses.
pub(super) fn check_locations(table: &Table<'_>, store: &StoreFile) {
    if store.process.data_dir.iter().any(|part| part == "~") {
        let message = "`~` is not expanded; use the full path of the home directory";
        table.warning(table.offset("data"), "data", message);
    }

    let listen = store.process.listen;
    let own = &store.process.advertise;
    if listen.ip().is_loopback() && !is_loopback(own)
        || !own.ends_with(&format!(":{}", listen.port()))
    {
        let message = format!(
            "{listen} does not accept connections to this node's address {own}; correct one of them"
        );
        table.warning(table.offset("listen"), "listen", message);
    }

    for node in &store.process.nodes {
        let host = node
            .address
            .rsplit_once(':')
            .map_or("", |(host, _)| host.trim_matches(['[', ']']));
        if host
            .parse::<IpAddr>()
            .is_ok_and(|address| address.is_unspecified())
        {
            let message = format!(
                "{} is unreachable at the wildcard address {}; use the address of its machine",
                node.name, node.address
            );
            table.warning(table.offset("node"), "node", message);
        }
    }
}

/// Warns about keys, secrets and programs that the node cannot use.
pub(super) fn check_secrets(root: &mut Table<'_>, store: &StoreFile) {
    let lines = store
        .process
        .history
        .as_ref()
        .and_then(|history| history.lines.as_ref());
    if let (Some(Err(error)), Some(table)) = (lines.map(LinesConfig::check), root.table("history"))
    {
        table.warning(table.offset("hash_key"), "hash_key", error.to_string());
    }

    if let (Err(error), Some(table)) = (store.process.check_dns_keys(), root.table("dns")) {
        table.warning(table.offset("keys"), "keys", error.to_string());
    }

    let https = store
        .http
        .as_ref()
        .and_then(|http| Some(http.certificate.as_ref()?.check()));
    if let (Some(Err(error)), Some(table)) = (https, root.table("http")) {
        table.warning(table.offset("cert"), "cert", error.to_string());
    }

    for (table, hook) in root.tables("hook").iter().zip(&store.process.hooks) {
        if let Err(error) = leasehold_store_hooks::Receiver::open(hook) {
            table.warning(table.offset("name"), "name", error.to_string());
        }
    }

    for (table, lookup) in root
        .tables("lookup")
        .iter()
        .zip(store.process.lookups.iter().flat_map(|all| &all.lookups))
    {
        if let Err(error) = leasehold_store_hooks::Lookup::open(lookup) {
            table.warning(table.offset("name"), "name", error.to_string());
        }
    }
}

/// Warns about a duplicate address, which is probably a typo for another node.
pub(super) fn check_duplicate_addresses(table: &mut Table<'_>) {
    let mut listed = BTreeSet::new();
    for address in table.list("store", |text| Ok(text.to_owned())) {
        if !listed.insert(address.value.clone()) {
            let message = format!(
                "`{}` is listed twice; did you mean a different node?",
                address.value
            );
            table.warning(address.at, "store", message);
        }
    }
}

/// Warns about a listen address or interfaces on which no message can arrive.
pub(super) fn check_reachable(root: &mut Table<'_>, frontend: &FrontendFile) {
    let is_test =
        frontend.security == SecurityConfig::InsecureLoopback && frontend.listen.ip().is_loopback();
    if let Some(table) = root.table("frontend")
        && !is_test
    {
        for (key, is_wrong, reason) in [
            (
                "listen_port",
                frontend.listen.port() != SERVER_PORT,
                "clients and relays send to port 547",
            ),
            (
                "listen_address",
                frontend.listen.ip().is_loopback(),
                "other machines cannot reach ::1",
            ),
        ] {
            if is_wrong {
                table.warning(
                    table.offset(key),
                    key,
                    format!("{reason}; omit this key except in tests"),
                );
            }
        }
    }

    let existing: BTreeSet<_> = nix::ifaddrs::getifaddrs()
        .into_iter()
        .flatten()
        .map(|found| found.interface_name)
        .collect();
    for (table, interface) in root.tables("interface").iter().zip(&frontend.interfaces) {
        let Ok(name) = interface.name.parse::<InterfaceName>() else {
            continue;
        };
        if !existing.iter().any(|found| name.matches(found)) {
            let message = format!(
                "`{}` matches no interface on this machine yet; see `ip link`",
                interface.name
            );
            table.warning(table.offset("name"), "name", message);
        } else if interface.name == "lo" && !interface.relays {
            table.warning(
                table.offset("name"),
                "name",
                "`lo` has no clients; use the interface on their link",
            );
        }
    }
}

/// Warns of interfaces that serve clients and relays, since any client there can pass as a relay.
pub(super) fn check_relays(root: &mut Table<'_>, frontend: &FrontendFile) {
    for (table, interface) in root.tables("interface").iter().zip(&frontend.interfaces) {
        if interface.relays && interface.link.is_some() {
            let message = format!(
                "{} also serves clients directly, so any host on it can pose as a relay and obtain or \
                 release leases on any link; use a separate interface for relays, or list them in `relays` \
                 under [server] in the network file",
                interface.name
            );
            table.warning(table.offset("relays"), "relays", message);
        }
    }
}

/// The `[tls]` key that an error refers to.
fn key_of(error: &TlsError) -> &'static str {
    match error {
        TlsError::KeyExposed { .. } | TlsError::KeyMismatch { .. } => "key",
        TlsError::Read { what, .. } | TlsError::Content { what, .. } => match what {
            FileKind::Ca => "ca",
            FileKind::Cert => "cert",
            FileKind::Key => "key",
            FileKind::Crl => "crl",
        },
        _ => "cert",
    }
}

/// `expected` is the cluster, role and name of a node, or `None` for an admin profile.
pub(super) fn check_certificates(
    table: &Table<'_>,
    files: &TlsFiles,
    expected: Option<(&str, Role, &str)>,
) {
    let each = [
        ("ca", Some(&files.ca)),
        ("cert", Some(&files.cert)),
        ("key", Some(&files.key)),
        ("crl", files.crl.as_ref()),
    ];
    let mut all_readable = true;
    for (key, path) in each
        .into_iter()
        .filter_map(|(key, path)| Some((key, path?)))
    {
        if let Err(error) = std::fs::File::open(path) {
            all_readable = false;
            let why = match error.kind() {
                ErrorKind::NotFound => "does not exist on this machine".to_owned(),
                _ => format!("cannot be read: {error}"),
            };
            table.warning(table.offset(key), key, format!("{} {why}", path.display()));
        }
    }

    if files.crl.is_none() && expected.is_some() {
        let message = "not set, so revoked certificates are accepted; set it to the CA's crl.pem";
        table.warning(table.at, "crl", message);
    }
    if !all_readable {
        return;
    }

    let material = match Material::load(files) {
        Ok(material) => material,
        Err(error) => {
            let key = key_of(&error);
            return table.warning(table.offset(key), key, error.to_string());
        }
    };

    let found = material.identity();
    if let Some((cluster, role, name)) = expected
        && (found.cluster(), found.role(), found.name()) != (cluster, role, name)
    {
        let message = format!(
            "the certificate was issued to {found}, but this file configures \
             leasehold://{cluster}/{role}/{name}; correct the name or issue a new certificate"
        );
        table.warning(table.offset("cert"), "cert", message);
    }
    if expected.is_none() && !Role::READERS.contains(&found.role()) {
        let message = format!(
            "the certificate was issued to {found}, but the admin, operator or viewer role is required; \
             issue one with `--role admin`, `operator` or `viewer`"
        );
        table.warning(table.offset("cert"), "cert", message);
    }
    if let Some(why) = material.rejection_reason() {
        let message = format!(
            "every node will reject this certificate ({why}); issue a new one with `leasehold certs issue`"
        );
        table.warning(table.offset("cert"), "cert", message);
    }

    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs();
    let left = material
        .not_after_unix_secs()
        .saturating_sub(i64::try_from(now).unwrap_or(i64::MAX));
    match left.div_euclid(DAY_SECS) {
        DAYS_LEFT_MIN.. => {}
        days @ 0.. => {
            let message = format!("expires in {days} days; renew it with `leasehold certs renew`");
            table.warning(table.offset("cert"), "cert", message);
        }
        _ => table.warning(
            table.offset("cert"),
            "cert",
            "expired; renew it with `leasehold certs renew`",
        ),
    }
}
