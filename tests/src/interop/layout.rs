//! Writes a lab cluster's certificates, node files, network file and admin profiles.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use leasehold_admin::certs::{CertificateAuthority, Validity};
use leasehold_proto_grpc::identity::Role;

use super::{INFINITE, Setup};
use crate::netns::{Lab, Node, Side};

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
    ("lan-addresses", "lan", "addresses = \"2001:db8:1:0:1::/80\""),
    ("far-addresses", "far", "addresses = \"2001:db8:2:0:1::/80\""),
    ("lan-prefixes", "lan", "prefixes = \"2001:db8:100::/41\"\ndelegated_length = 56"),
    ("far-prefixes", "far", "prefixes = \"2001:db8:180::/41\"\ndelegated_length = 56"),
];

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

/// The cluster's files.
pub(super) struct Layout<'a> {
    dir: &'a Path,
    setup: &'a Setup,
    /// Name and `[ADDRESS]:PORT` of each store node.
    stores: Vec<(String, String)>,
}

impl<'a> Layout<'a> {
    pub(super) fn new(lab: &Lab, dir: &'a Path, setup: &'a Setup) -> Result<Self> {
        let address = |n| {
            let node = Node::Store(n);
            Ok((name_of(node)?, format!("[{}]:7547", lab.store_address(node)?)))
        };
        Ok(Self { dir, setup, stores: STORES.map(address).collect::<Result<_>>()? })
    }

    pub(super) fn write(&self) -> Result<()> {
        let certificates = self.dir.join("certs");
        let ca = CertificateAuthority::create(&certificates, "lab")?;
        let certify = |role: Role, name: &str| -> Result<String> {
            ca.issue(role, name, Validity::days(30)?, &certificates)?;
            let file = format!("certs/{}-{name}", role.as_str());
            Ok(format!("\n[tls]\nca = \"certs/ca.pem\"\ncert = \"{file}.pem\"\nkey = \"{file}.key\"\n"))
        };
        let mut nodes = String::new();
        for (name, address) in &self.stores {
            // Writing into a String cannot fail.
            let _ = write!(nodes, "\n[[store.node]]\nname = \"{name}\"\naddress = \"{address}\"\n");
        }
        for (name, address) in &self.stores {
            let tls = certify(Role::Store, name)?;
            let own = format!(
                "name = \"{name}\"\ncluster = \"lab\"\ndata = \"{name}.data\"\nlisten = \"{address}\""
            );
            self.file(name, &format!("[store]\n{own}\n{nodes}{tls}{}", self.setup.extra.store))?;
        }
        let list: Vec<String> = self.stores.iter().map(|(_, address)| format!("\"{address}\"")).collect();
        let list = list.join(", ");
        for side in SIDES {
            let name = name_of(Node::Frontend(side))?;
            let tls = certify(Role::Frontend, &name)?;
            // Concurrent labs would otherwise share the default lock file.
            let own = format!(
                "name = \"{name}\"\ncluster = \"lab\"\nstore = [{list}]\nlock_file = \"{name}.lock\""
            );
            let interface = "[[interface]]\nname = \"eth0\"\nlink = \"lan\"\nrelays = true";
            self.file(
                &name,
                &format!("[frontend]\n{own}\n\n{interface}\n{tls}{}", self.setup.extra.frontend),
            )?;
        }
        let tls = certify(Role::Admin, "admin")?;
        self.file("admin", &format!("[admin]\nstore = [{list}]\n{tls}"))?;
        for (name, address) in &self.stores {
            self.file(&format!("admin-{name}"), &format!("[admin]\nstore = [\"{address}\"]\n{tls}"))?;
        }
        self.file("network", &self.setup.network.clone().unwrap_or_else(|| self.network()))
    }

    fn network(&self) -> String {
        let Setup { preferred_secs, valid_secs, autonomy, reconfigure, .. } = self.setup;
        let mut network = NETWORK.to_owned();
        for (name, prefix) in LINKS {
            let _ = write!(
                network,
                "\n[[link]]\nname = \"{name}\"\nprefixes = [\"{prefix}\"]\nreconfigure = {reconfigure}\n"
            );
        }
        for (name, link, what) in POOLS {
            let (preferred, valid) = (lifetime(*preferred_secs), lifetime(*valid_secs));
            let lifetimes = format!("preferred_lifetime = \"{preferred}\"\nvalid_lifetime = \"{valid}\"");
            let autonomy =
                autonomy.map(|duration| format!("autonomy = \"{duration}\"\n")).unwrap_or_default();
            let _ = write!(
                network,
                "\n[[pool]]\nname = \"{name}\"\nlink = \"{link}\"\n{what}\n{lifetimes}\n{autonomy}"
            );
        }
        network + &self.setup.extra.network
    }

    fn file(&self, name: &str, text: &str) -> Result<()> {
        let path = self.dir.join(format!("{name}.toml"));
        fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
    }
}

/// Formats a lifetime for the network file.
fn lifetime(secs: u64) -> String {
    if secs == INFINITE { "infinite".to_owned() } else { format!("{secs}s") }
}

pub(super) fn cluster_dir(lab: &Lab) -> PathBuf {
    lab.dir().join("leasehold")
}
