//! The network file of a new site: the user's own, or one that is written from the options.

use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};

use leasehold_config::NetworkConfig;
use leasehold_frontend_core::engine::Interface;
use leasehold_proto::types::{FrontendId, Prefix};

use super::arguments::InitCommand;
use super::site::Node;

pub(super) const GENERATED_FILE: &str = "network.toml";
const GENERATED_LINK: &str = "lan";

#[derive(Debug)]
pub(super) enum NetworkFile {
    Generated { prefix: Prefix, text: String },
    Given { path: PathBuf, link: String },
}

impl NetworkFile {
    pub(super) fn from_command(command: &InitCommand, frontends: &[Node]) -> Result<Self, String> {
        if let Some(path) = &command.network {
            return Self::load(path, frontends);
        }

        let prefix = command.prefix.ok_or(
            "missing --prefix; specify the client link, for example --prefix 2001:db8:1::/64 --interface \
             eth0, pass a file with --network, or run in a terminal to be prompted",
        )?;
        Ok(Self::Generated {
            prefix,
            text: generate(command, prefix, frontends),
        })
    }

    fn load(path: &Path, frontends: &[Node]) -> Result<Self, String> {
        let network = NetworkConfig::load(path)
            .map_err(|errors| errors.to_string())?
            .network;

        let listed = network.listed_frontends();
        let listed = Vec::from_iter(listed.iter().map(FrontendId::as_str));
        if let Some(node) = frontends
            .iter()
            .find(|node| !listed.contains(&node.name.as_str()))
        {
            return Err(format!(
                "{} has no frontend `{}`; add it, or pass --frontend-name with one that it has: {}",
                path.display(),
                node.name,
                listed.join(", ")
            ));
        }

        let link = match &network.links[..] {
            [only] => only.name.as_str(),
            _ => Interface::ANY_LINK,
        };
        Ok(Self::Given {
            path: path.to_owned(),
            link: link.to_owned(),
        })
    }

    /// Where the file is, for a site in `dir`.
    pub(super) fn path(&self, dir: &Path) -> PathBuf {
        match self {
            Self::Generated { .. } => dir.join(GENERATED_FILE),
            Self::Given { path, .. } => path.clone(),
        }
    }

    /// The `link` of the frontends' client interface.
    pub(super) fn link(&self) -> &str {
        match self {
            Self::Generated { .. } => GENERATED_LINK,
            Self::Given { link, .. } => link,
        }
    }
}

fn list(items: impl Iterator<Item = String>) -> toml::Value {
    items.collect::<Vec<_>>().into()
}

fn generate(command: &InitCommand, prefix: Prefix, frontends: &[Node]) -> String {
    let mut text = "# After editing this file, run: leasehold network apply FILE\n".to_owned();

    text += &format!(
        "\nfrontends = {}\n",
        list(frontends.iter().map(|node| node.name.clone()))
    );

    if !command.dns.is_empty() {
        text += &format!(
            "\n[options]\ndns_servers = {}\n",
            list(command.dns.iter().map(Ipv6Addr::to_string))
        );
    }

    text += &format!("\n[[link]]\nname = \"{GENERATED_LINK}\"\nprefixes = [\"{prefix}\"]\n");
    text += &format!("pool = [{{ addresses = \"{prefix}\" }}");
    if let Some(prefixes) = command.delegate {
        let length = command.delegated_length.unwrap_or(56);
        text += &format!(", {{ prefixes = \"{prefixes}\", delegated_length = {length} }}");
    }
    text + "]\n"
}
