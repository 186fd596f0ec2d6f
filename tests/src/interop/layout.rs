//! Writes a lab cluster's certificates, node files, network file and admin profiles.

use std::fmt::Write as _;
use std::fs;
use std::net::{Ipv6Addr, SocketAddrV6};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use leasehold_admin::certs::{CertificateAuthority, Validity};
use leasehold_load::local::{NodeFiles, Security};
use leasehold_proto_grpc::identity::Role;

use super::{INFINITE, Setup};
use crate::netns::{Lab, Node, Prefix, Side};

pub(super) const SIDES: [Side; 2] = [Side::A, Side::B];
pub(super) const STORES: std::ops::RangeInclusive<u8> = 1..=3;

/// The part of the network file that is the same for all links, with `fe-a` as primary and `fe-b` as secondary.
const NETWORK: &str = r#"
[options]
dns_servers = ["2001:db8::53"]
domain_search = ["example.org", "example.net"]

[[relationship]]
name = "pair"
primary = "fe-a"
secondary = "fe-b"
pools = ["lan-addresses", "far-addresses", "lan-prefixes", "far-prefixes"]
buckets = "hot-standby"
"#;

/// The frontends' own link and the one behind the relay: name and prefix.
const LINKS: [(&str, &str); 2] = [("lan", "2001:db8:1::/64"), ("far", "2001:db8:2::/64")];

/// Each pool's name, link and range in network file syntax.
const POOLS: [(&str, &str, &str); 4] = [
    (
        "lan-addresses",
        "lan",
        "addresses = \"2001:db8:1:0:1::/80\"",
    ),
    (
        "far-addresses",
        "far",
        "addresses = \"2001:db8:2:0:1::/80\"",
    ),
    (
        "lan-prefixes",
        "lan",
        "prefixes = \"2001:db8:100::/41\"\ndelegated_length = 56",
    ),
    (
        "far-prefixes",
        "far",
        "prefixes = \"2001:db8:180::/41\"\ndelegated_length = 56",
    ),
];

/// The server's configuration, against which clients are checked.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// T1 of every lease; a few seconds, since tests wait for it.
    pub t1: Duration,
    /// T2 of every lease. Clients repeat a Renew only after about 10 s and 30 s (RFC 9915 §18.2.4). So the partner
    /// gets a second chance before clients rebind only if T2 is at least T1 + 12 s.
    pub t2: Duration,
    /// The pool of addresses on the frontends' own link.
    pub direct_addresses: Prefix,
    /// The pool of addresses behind the relay.
    pub relayed_addresses: Prefix,
    /// The prefix that contains all delegated prefixes.
    pub delegated: Prefix,
    /// The length of each delegated prefix, bits.
    pub delegated_length: u8,
    /// The DNS servers sent to all clients.
    pub dns_servers: Vec<Ipv6Addr>,
    /// The search list sent to all clients, without trailing dots.
    pub dns_search: Vec<String>,
}

impl ServerConfig {
    pub(super) fn new(setup: &Setup) -> Self {
        let prefix = |text: &str| text.parse().expect("a constant that is a prefix");
        Self {
            t1: Duration::from_secs(setup.preferred_secs / 2),
            t2: Duration::from_secs(setup.preferred_secs.saturating_mul(8) / 10),
            direct_addresses: prefix("2001:db8:1:0:1::/80"),
            relayed_addresses: prefix("2001:db8:2:0:1::/80"),
            delegated: prefix("2001:db8:100::/40"),
            delegated_length: 56,
            dns_servers: vec![prefix("2001:db8::53/128").address],
            dns_search: vec!["example.org".to_owned(), "example.net".to_owned()],
        }
    }
}

/// The name of a process, which is also in its file names and in its certificate.
///
/// # Errors
/// For nodes that run no process.
pub fn name_of(node: Node) -> Result<String> {
    Ok(match node {
        Node::Frontend(Side::A) => "fe-a".to_owned(),
        Node::Frontend(Side::B) => "fe-b".to_owned(),
        Node::Store(number) => format!("store-{number}"),
        Node::Core | Node::Relay | Node::Hop(_) | Node::Client(_) => {
            bail!("{node} runs no process of Leasehold")
        }
    })
}

pub(super) fn write_files(lab: &Lab, dir: &Path, setup: &Setup) -> Result<()> {
    let mut stores = Vec::new();
    for node in STORES.map(Node::Store) {
        stores.push((
            name_of(node)?,
            SocketAddrV6::new(lab.store_address(node)?, 7547, 0, 0),
        ));
    }
    let files = NodeFiles {
        cluster: "lab",
        stores,
        security: Security::Tls {
            dir: "certs",
            has_crl: false,
        },
    };

    let certificates = dir.join("certs");
    let validity = Validity::days(30)?;
    let ca = CertificateAuthority::create(&certificates, files.cluster)?;
    for (name, address) in &files.stores {
        ca.issue(Role::Store, name, validity, &certificates)?;
        let text = files.store(name, *address, "") + &setup.extra.store + setup.timeouts.table();
        write_toml(dir, name, &with_host_names(text, &files, setup))?;
        let only_this_node = NodeFiles {
            stores: vec![(name.clone(), *address)],
            ..files
        };
        write_toml(
            dir,
            &format!("admin-{name}"),
            &only_this_node.profile("admin"),
        )?;
    }

    for side in SIDES {
        let name = name_of(Node::Frontend(side))?;
        ca.issue(Role::Frontend, &name, validity, &certificates)?;
        let interface = "\n[[interface]]\nname = \"eth0\"\nlink = \"lan\"\nrelays = true\n";
        let text = files.frontend(&name, None, "") + interface + &setup.extra.frontend;
        write_toml(dir, &name, &with_host_names(text, &files, setup))?;
    }

    ca.issue(Role::Admin, "admin", validity, &certificates)?;
    write_toml(dir, "admin", &files.profile("admin"))?;
    write_toml(
        dir,
        "network",
        &setup.network.clone().unwrap_or_else(|| network(setup)),
    )
}

/// Replaces the store nodes' addresses in a node file with their names, if the setup asks for that.
fn with_host_names(mut text: String, files: &NodeFiles, setup: &Setup) -> String {
    if !setup.uses_host_names {
        return text;
    }

    for (name, address) in &files.stores {
        let named = format!("{name}:{}", address.port());
        text = text.replace(&address.to_string(), &named).replace(
            &format!("listen = \"{named}\""),
            &format!("listen = \"{address}\""),
        );
    }
    text
}

fn network(setup: &Setup) -> String {
    let Setup {
        preferred_secs,
        valid_secs,
        autonomy,
        reconfigure,
        ..
    } = setup;

    let mut network = NETWORK.to_owned();
    for (name, prefix) in LINKS {
        let _ = write!(
            network,
            "\n[[link]]\nname = \"{name}\"\nprefixes = [\"{prefix}\"]\nreconfigure = {reconfigure}\n"
        );
    }

    for (name, link, what) in POOLS {
        let preferred = lifetime(*preferred_secs);
        let valid = lifetime(*valid_secs);
        let lifetimes =
            format!("preferred_lifetime = \"{preferred}\"\nvalid_lifetime = \"{valid}\"");
        let autonomy = autonomy
            .map(|duration| format!("autonomy = \"{duration}\"\n"))
            .unwrap_or_default();
        let _ = write!(
            network,
            "\n[[pool]]\nname = \"{name}\"\nlink = \"{link}\"\n{what}\n{lifetimes}\n{autonomy}"
        );
    }

    network + &setup.extra.network
}

pub(crate) fn write_toml(dir: &Path, name: &str, text: &str) -> Result<()> {
    let path = dir.join(format!("{name}.toml"));
    fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
}

/// Formats a lifetime for the network file.
fn lifetime(secs: u64) -> String {
    if secs == INFINITE {
        "infinite".to_owned()
    } else {
        format!("{secs}s")
    }
}

/// The directory with the files and data of all nodes.
#[must_use]
pub fn cluster_dir(lab: &Lab) -> PathBuf {
    lab.dir().join("leasehold")
}
