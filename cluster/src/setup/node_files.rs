//! The text of new node files and profiles. `ROLE.toml` finds its certificate files in the directory `ROLE`.

use std::fs::DirBuilder;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use jiff::Timestamp;
use leasehold_common::exit::Failure;
use leasehold_config::PACKAGE_STATUS_SOCKET;
use leasehold_proto::v1::StoreMember;
use leasehold_proto_grpc::identity::Role;

use super::address::{HttpListen, listen_address};

const STORE_METRICS_PORT: u16 = 9547;
const FRONTEND_METRICS_PORT: u16 = 9548;
/// A `StateDirectory` of the store's unit.
const PACKAGE_BACKUPS: &str = "/var/lib/leasehold-backups";

pub(crate) struct NodeFiles<'a> {
    pub(crate) cluster: &'a str,
    pub(crate) stores: &'a [StoreMember],
    pub(crate) metrics: Option<IpAddr>,
    pub(crate) http: HttpListen,
    /// Whether the nodes will run as the package's services.
    pub(crate) is_packaged: bool,
    pub(crate) has_crl: bool,
    /// Set for a new site.
    pub(crate) bootstrap_until: Option<Timestamp>,
}

impl NodeFiles<'_> {
    /// The node must be one of `stores`.
    pub(crate) fn store(&self, name: &str, address: &str) -> String {
        let data = if self.is_packaged {
            "/var/lib/leasehold-store"
        } else {
            "data"
        };
        let nodes = self.stores.iter().map(|node| {
            format!(
                "\n[[store.node]]\nname = {}\naddress = {}\n",
                quote(&node.name),
                quote(&node.address)
            )
        });
        let http = self.http.address(address).map(|listen| {
            format!("\n# The HTTP API and the console. Remove this table to disable them.\n[http]\nlisten = \"{listen}\"\n")
        });
        let first_start = self.bootstrap_until.map(|time| {
            format!("# Until then, the nodes create their first cluster by themselves.\nbootstrap_until = \"{time:.0}\"\n")
        });

        format!(
            "[store]\nname = \"{name}\"\ncluster = \"{}\"\ndata = \"{data}\"\nlisten = \"{}\"\n\
             # An empty node waits for its cluster or for `leasehold recover`, instead of creating another.\n\
             bootstrap = false\n{}{}\n\
             # Lease history, shown by `leasehold history`. Remove this table to disable it.\n\
             [history]\nkeep = \"90d\"\n{}{}{}{}",
            self.cluster,
            listen_address(address),
            first_start.unwrap_or_default(),
            nodes.collect::<String>(),
            backup_table(backup_dir(self.is_packaged)),
            http.unwrap_or_default(),
            self.metrics_and_log(STORE_METRICS_PORT),
            self.tls(Role::Store)
        )
    }

    /// `attached` lists the interfaces with clients, each with its link.
    pub(crate) fn frontend(
        &self,
        name: &str,
        attached: &[(String, String)],
        relayed: Option<&str>,
    ) -> String {
        let mut text = format!(
            "[frontend]\nname = \"{name}\"\ncluster = \"{}\"\nstore = {}\n",
            self.cluster,
            self.store_list()
        );
        if self.is_packaged {
            text += &format!(
                "status_socket = \"{PACKAGE_STATUS_SOCKET}\"\nlock_file = \"/var/lib/leasehold-frontend/lock\"\n"
            );
        } else {
            text += "data = \"frontend-data\"\n";
        }

        // It only has to differ from the last one on the same machine.
        text += &format!(
            "# Tells this frontend's saved state from that of an earlier site. Do not change it.\n\
             installation = \"{:x}\"\n",
            Timestamp::now().as_nanosecond()
        );

        for (interface, link) in attached {
            let relays = if relayed == Some(interface.as_str()) {
                "relays = true\n"
            } else {
                ""
            };
            text += &format!(
                "\n[[interface]]\nname = {}\nlink = {}\n{relays}",
                quote(interface),
                quote(link)
            );
        }

        if let Some(interface) =
            relayed.filter(|name| attached.iter().all(|(other, _)| other != name))
        {
            text += &format!(
                "\n[[interface]]\nname = {}\nrelays = true\n",
                quote(interface)
            );
        }

        text + &self.metrics_and_log(FRONTEND_METRICS_PORT) + &self.tls(Role::Frontend)
    }

    pub(crate) fn profile(&self, role: Role) -> String {
        format!("[admin]\nstore = {}\n{}", self.store_list(), self.tls(role))
    }

    fn tls(&self, role: Role) -> String {
        let keys = ["ca", "cert", "key"]
            .into_iter()
            .chain(self.has_crl.then_some("crl"));
        let mut text = "\n[tls]\n".to_owned();
        for key in keys {
            text += &format!("{key} = \"{role}/{key}.pem\"\n");
        }
        text
    }

    fn store_list(&self) -> toml::Value {
        self.stores
            .iter()
            .map(|node| node.address.clone())
            .collect::<Vec<_>>()
            .into()
    }

    fn metrics_and_log(&self, port: u16) -> String {
        let metrics = self
            .metrics
            .map(|ip| format!("\n[metrics]\nlisten = \"{}\"\n", SocketAddr::new(ip, port)));
        metrics.unwrap_or_default()
            + if self.is_packaged {
                "\n[log]\nformat = \"journald\"\n"
            } else {
                ""
            }
    }
}

pub(crate) fn backup_dir(is_packaged: bool) -> &'static str {
    if is_packaged {
        PACKAGE_BACKUPS
    } else {
        "backups"
    }
}

pub(crate) fn backup_table(dir: &str) -> String {
    format!(
        "\n# Scheduled backups. Copy them to another machine. Remove this table to disable them.\n\
         [backup]\nfolder = {}\nevery = \"1h\"\ncopies = 24\n",
        quote(dir)
    )
}

fn quote(text: &str) -> toml::Value {
    text.into()
}

pub(crate) fn create_private_dir(path: &Path) -> Result<(), Failure> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .map_err(|error| write_error(path, &error))
}

pub(crate) fn write_error(path: &Path, error: &std::io::Error) -> Failure {
    let remedy = "run as root, or choose another directory with --dir";
    Failure::other(format!(
        "cannot write to {}: {error}; {remedy}",
        path.display()
    ))
}
