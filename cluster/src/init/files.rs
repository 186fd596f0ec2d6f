//! The files of a new site, laid out as the package's units expect them.

use std::fs::{self, DirBuilder};
use std::io::Write as _;
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use leasehold_admin::certs::{CertificateAuthority, DEFAULT_DAYS, Validity};
use leasehold_admin::client::FirstStart;
use leasehold_common::exit::Failure;
use leasehold_config::PACKAGE_STATUS_SOCKET;
use leasehold_proto_grpc::identity::Role;

use super::site::{Node, STORE_PORT, Site};
use crate::config::AnyConfig;

/// Every entry that may be created in the site's directory.
pub(super) const TOP_LEVEL: [&str; 10] = [
    "store.toml",
    "frontend.toml",
    "admin.toml",
    "admin.first-start",
    "network.toml",
    "authority",
    "admin",
    "store",
    "frontend",
    "machines",
];

const STORE_METRICS_PORT: u16 = 9547;
const FRONTEND_METRICS_PORT: u16 = 9548;

/// Writes the site into an empty directory. `packaged` means that the nodes will run as the package's services.
pub(super) fn write(site: &Site, dir: &Path, packaged: bool) -> Result<(), Failure> {
    write_checked(&dir.join("network.toml"), &network_toml(site))?;
    create_private_dir(&dir.join("authority"))?;
    let ca = CertificateAuthority::create(&dir.join("authority"), &site.cluster)?;
    let machine = |node: &Node| -> Result<PathBuf, Failure> {
        let Some(host) = &node.host else { return Ok(dir.to_owned()) };
        let machine_dir = dir.join("machines").join(host);
        create_private_dir(&machine_dir).map(|()| machine_dir)
    };
    for node in &site.stores {
        write_node(&ca, &machine(node)?, (Role::Store, &node.name), store_toml(site, node, packaged))?;
    }
    for node in &site.frontends {
        write_node(&ca, &machine(node)?, (Role::Frontend, &node.name), frontend_toml(site, node, packaged))?;
    }
    FirstStart::of(&dir.join("admin.toml")).create().map_err(|error| write_error(dir, &error))?;
    write_node(&ca, dir, (Role::Admin, "admin"), format!("[admin]\nstore = {}\n", store_list(site)))
}

/// Writes `ROLE.toml`, and the certificate files in the directory `ROLE`.
fn write_node(
    ca: &CertificateAuthority,
    dir: &Path,
    (role, name): (Role, &str),
    text: String,
) -> Result<(), Failure> {
    let cert_dir = dir.join(role.to_string());
    create_private_dir(&cert_dir)?;
    let issued = ca.issue(role, name, Validity::days(DEFAULT_DAYS)?, &cert_dir)?.files;
    fs::rename(&issued.cert, cert_dir.join("cert.pem"))
        .and_then(|()| fs::rename(&issued.key, cert_dir.join("key.pem")))
        .and_then(|()| fs::copy(ca.ca_file(), cert_dir.join("ca.pem")))
        .and_then(|_| fs::copy(ca.crl_file(), cert_dir.join("crl.pem")))
        .map_err(|error| write_error(&cert_dir, &error))?;
    let tls = format!(
        "\n[tls]\nca = \"{role}/ca.pem\"\ncert = \"{role}/cert.pem\"\nkey = \"{role}/key.pem\"\ncrl = \"{role}/crl.pem\"\n"
    );
    write_checked(&dir.join(format!("{role}.toml")), &(text + &tls))
}

fn write_checked(path: &Path, text: &str) -> Result<(), Failure> {
    let written = fs::File::create(path)
        .and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()));
    written.map_err(|error| write_error(path, &error))?;
    AnyConfig::load(path).map(drop).map_err(|errors| {
        let lines: Vec<String> =
            errors.0.iter().map(|error| format!("  {}: {}", error.field, error.message)).collect();
        let file = path.file_name().unwrap_or_default().display();
        Failure::usage(format!(
            "no files were written because {file} would have errors:\n{}",
            lines.join("\n")
        ))
    })
}

fn create_private_dir(path: &Path) -> Result<(), Failure> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(|error| write_error(path, &error))
}

fn write_error(path: &Path, error: &std::io::Error) -> Failure {
    Failure::other(format!("cannot write {}: {error}", path.display()))
}

fn list(items: impl Iterator<Item = String>) -> toml::Value {
    items.collect::<Vec<_>>().into()
}

fn store_list(site: &Site) -> toml::Value {
    list(site.stores.iter().map(Node::address))
}

fn metrics_and_log(site: &Site, port: u16, packaged: bool) -> String {
    let log = if packaged { "\n[log]\nformat = \"journald\"\n" } else { "" };
    format!("\n[metrics]\nlisten = \"{}\"\n{log}", SocketAddr::new(site.metrics, port))
}

fn store_toml(site: &Site, this_node: &Node, packaged: bool) -> String {
    let data = if packaged { "/var/lib/leasehold-store" } else { "data" };
    let listen = if this_node.host.is_some() { "[::]" } else { "[::1]" };
    let nodes = site.stores.iter().map(|node| {
        format!("\n[[store.node]]\nname = \"{}\"\naddress = \"{}\"\n", node.name, node.address())
    });
    format!(
        "[store]\nname = \"{}\"\ncluster = \"{}\"\ndata = \"{data}\"\nlisten = \"{listen}:{STORE_PORT}\"\n\
         # An empty node waits for its cluster or for `leasehold recover`, instead of creating another.\n\
         bootstrap = false\n{}\n\
         # Lease history, shown by `leasehold history`. Remove this table to disable it.\n\
         [history]\nkeep = \"90d\"\n{}",
        this_node.name,
        site.cluster,
        nodes.collect::<String>(),
        metrics_and_log(site, STORE_METRICS_PORT, packaged)
    )
}

fn frontend_toml(site: &Site, this_node: &Node, packaged: bool) -> String {
    let mut text = format!(
        "[frontend]\nname = \"{}\"\ncluster = \"{}\"\nstore = {}\n",
        this_node.name,
        site.cluster,
        store_list(site)
    );
    if packaged {
        text += &format!(
            "status_socket = \"{PACKAGE_STATUS_SOCKET}\"\nlock_file = \"/var/lib/leasehold-frontend/lock\"\n"
        );
    }
    let interface = |name: &str| format!("\n[[interface]]\nname = {}\n", toml::Value::from(name));
    if let Some(name) = &site.interface {
        text += &(interface(name) + "link = \"lan\"\n");
    }
    if let Some(name) = &site.relay_interface {
        if site.interface.as_ref() != Some(name) {
            text += &interface(name);
        }
        text += "relays = true\n";
    }
    text + &metrics_and_log(site, FRONTEND_METRICS_PORT, packaged)
}

fn network_toml(site: &Site) -> String {
    let mut text = "# After editing this file, run: leasehold network apply FILE\n".to_owned();
    text += &format!("\nfrontends = {}\n", list(site.frontends.iter().map(|node| node.name.clone())));
    if !site.dns.is_empty() {
        text += &format!("\n[options]\ndns_servers = {}\n", list(site.dns.iter().map(ToString::to_string)));
    }
    let prefix = site.prefix;
    text += &format!("\n[[link]]\nname = \"lan\"\nprefixes = [\"{prefix}\"]\n");
    text += &format!("pool = [{{ addresses = \"{prefix}\" }}");
    if let Some((prefixes, length)) = site.delegated {
        text += &format!(", {{ prefixes = \"{prefixes}\", delegated_length = {length} }}");
    }
    text + "]\n"
}
