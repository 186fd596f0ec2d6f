//! The validated description of the site that `leasehold init` creates, with its summary and next steps.

use std::net::{IpAddr, Ipv6Addr};
use std::path::Path;

use leasehold_client::Contexts;
use leasehold_config::PACKAGE_DIR;

use super::arguments::InitCommand;
use super::network::NetworkFile;
use crate::setup::address::{HttpListen, STORE_PORT};
use crate::setup::services::shell_quote;

/// Frontends are called `fe-a` to `fe-z`.
const FRONTENDS_MAX: usize = 26;
/// A machine's profiles are called `ROLE.NAME`, which must be a valid name too.
const NAME_LEN_MAX: usize = 54;

/// A store node or a frontend.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) name: String,
    /// Hostname or address. `None` means this machine.
    pub(super) host: Option<String>,
}

#[derive(Debug)]
pub(super) struct Site {
    pub(super) cluster: String,
    pub(super) stores: Vec<Node>,
    pub(super) frontends: Vec<Node>,
    pub(super) network: NetworkFile,
    pub(super) interface: Option<String>,
    pub(super) relay_interface: Option<String>,
    pub(super) metrics: IpAddr,
    pub(super) http: HttpListen,
    /// The address of this machine's store node, if other machines can join it.
    address: Option<String>,
    pub(super) has_signer: bool,
}

impl Node {
    /// The host, in brackets if it is an IPv6 address.
    fn bracketed(&self) -> String {
        let host = self.host.as_deref().unwrap_or("::1");
        if host.contains(':') {
            format!("[{host}]")
        } else {
            host.to_owned()
        }
    }
}

fn duplicate(items: &[String]) -> Option<&String> {
    let mut all = items.iter().enumerate();
    all.find_map(|(at, item)| items[..at].contains(item).then_some(item))
}

/// One node for each host, or a single one on this machine if there are no hosts.
fn nodes(
    hosts: &[String],
    names: &[String],
    option: &str,
    default_name: impl Fn(usize) -> String,
) -> Result<Vec<Node>, String> {
    if let Some(host) = duplicate(hosts) {
        return Err(format!(
            "{option} lists {host} twice; each node needs a separate machine"
        ));
    }

    let count = hosts.len().max(1);
    if ![0, count].contains(&names.len()) || duplicate(names).is_some() {
        return Err(format!(
            "{option}-name needs a different name for each node, {count} in all"
        ));
    }
    if let Some(name) = names.iter().find(|name| name.len() > NAME_LEN_MAX) {
        return Err(format!(
            "{option}-name: `{name}` is too long; use at most {NAME_LEN_MAX} characters"
        ));
    }

    Ok((0..count)
        .map(|at| Node {
            name: names.get(at).cloned().unwrap_or_else(|| default_name(at)),
            host: hosts.get(at).cloned(),
        })
        .collect())
}

impl Site {
    pub(super) fn from_command(command: &InitCommand) -> Result<Self, String> {
        if ![0, 1, 3, 5].contains(&command.store.len()) {
            return Err(format!(
                "--store lists {} nodes; specify three or five, or one for testing",
                command.store.len()
            ));
        }
        if command.frontend.len() > FRONTENDS_MAX {
            return Err(format!(
                "--frontend accepts at most {FRONTENDS_MAX} machines; you can add more frontends later"
            ));
        }

        let letter = |at| ('a'..='z').nth(at).unwrap_or('z');
        let stores = nodes(&command.store, &command.store_name, "--store", |at| {
            format!("store-{}", at + 1)
        })?;
        let frontends = nodes(
            &command.frontend,
            &command.frontend_name,
            "--frontend",
            |at| format!("fe-{}", letter(at)),
        )?;

        Ok(Self {
            cluster: command.cluster.clone().unwrap_or_else(|| "site".to_owned()),
            network: NetworkFile::from_command(command, &frontends)?,
            stores,
            frontends,
            interface: command.interface.clone(),
            relay_interface: command.relay_interface.clone(),
            metrics: command.metrics.unwrap_or(Ipv6Addr::LOCALHOST.into()),
            http: command.http.unwrap_or_default(),
            address: command.address.clone(),
            has_signer: command.online_ca || (!command.offline_ca && command.store.is_empty()),
        })
    }

    /// A store node's `host:port`.
    pub(super) fn address_of(&self, node: &Node) -> String {
        self.address
            .clone()
            .unwrap_or_else(|| format!("{}:{STORE_PORT}", node.bracketed()))
    }

    /// Returns one node for each distinct machine, with the services that the machine runs.
    fn machines(&self) -> Vec<(&Node, Vec<&'static str>)> {
        let mut machines: Vec<(&Node, Vec<_>)> = self
            .stores
            .iter()
            .map(|node| (node, vec!["store"]))
            .collect();
        for node in &self.frontends {
            match machines
                .iter_mut()
                .find(|(other, _)| other.host == node.host)
            {
                Some((_, services)) => services.push("frontend"),
                None => machines.push((node, vec!["frontend"])),
            }
        }
        machines
    }

    pub(super) fn summary(&self, dir: &Path) -> String {
        let names = |nodes: &[Node]| {
            let name = |node: &Node| {
                node.host
                    .as_ref()
                    .map_or(node.name.clone(), |host| format!("{} on {host}", node.name))
            };
            nodes.iter().map(name).collect::<Vec<_>>().join(", ")
        };

        let certificates = if self.has_signer {
            "certificates are renewed automatically"
        } else {
            "the certificates it issued expire in one year"
        };
        let joining = match self.address {
            Some(_) if self.has_signer => {
                "\nTo add a machine, run `leasehold token create` here and `leasehold join` there."
            }
            _ => "",
        };

        let network = match &self.network {
            NetworkFile::Generated { prefix, .. } => {
                format!("\n  network.toml  network file for link {prefix}")
            }
            NetworkFile::Given { .. } => String::new(),
        };

        let login = self.http.login_hint(&self.address_of(&self.stores[0]));
        let login = login.map_or_else(String::new, |hint| format!("\n{hint}"));
        format!(
            "Wrote the files for cluster `{}` to directory `{}`:
  store nodes   {} (hourly backups; lease history is kept for 90 days)
  frontends     {}{network}
  admin.toml    your administrator profile
  authority/    the CA; keep it secret and back it up ({certificates}){joining}{login}",
            self.cluster,
            dir.display(),
            names(&self.stores),
            names(&self.frontends),
        )
    }

    pub(super) fn next_steps(&self, dir: &Path) -> String {
        let is_packaged = dir == Path::new(PACKAGE_DIR);
        let network = shell_quote(&self.network.path(dir).display().to_string());
        let dir = shell_quote(&dir.display().to_string());
        let mut lines = vec!["\nNext:".to_owned()];

        for (node, services) in self.machines() {
            let units: Vec<String> = services
                .iter()
                .map(|service| format!("leasehold-{service}"))
                .collect();
            let start = format!("systemctl enable --now {}", units.join(" "));
            match &node.host {
                Some(host) => {
                    let to = shell_quote(&format!("root@{}:{PACKAGE_DIR}/", node.bracketed()));
                    lines.push(format!("  scp -r {dir}/machines/{host}/* {to}"));
                    lines.push(format!("  ssh root@{host} {start}"));
                }
                None if is_packaged => lines.push(format!("  {start}")),
                None => lines.extend(
                    services
                        .iter()
                        .map(|service| format!("  leasehold {service} -c {dir}/{service}.toml &")),
                ),
            }
        }

        // An active context would override the package's profile.
        let admin = if is_packaged && matches!(Contexts::selected(), Ok(None)) {
            "leasehold".to_owned()
        } else {
            format!("leasehold -c {dir}/admin.toml")
        };
        lines.push(format!("  {admin} network apply {network}"));
        lines.push(format!("  {admin} status"));
        lines.join("\n")
    }
}
