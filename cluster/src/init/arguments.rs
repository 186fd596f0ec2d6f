//! The command line of `leasehold init`.

use std::net::{IpAddr, Ipv6Addr};
use std::path::PathBuf;

use clap::Args;
use leasehold_admin::certs::parse_host;
use leasehold_config::security::name;
use leasehold_proto::types::Prefix;

use crate::setup::address::{HttpListen, parse_address, parse_http};

/// Arguments of `leasehold init`.
#[derive(Args, Debug, Default)]
#[command(
    after_help = "Without --prefix or --network, init prompts for the settings when run in a terminal. Without --store and \
         --frontend, it sets up this machine; add others with `leasehold token create` and `leasehold join`."
)]
pub(crate) struct InitCommand {
    /// Prefix of the client link to assign addresses from, such as 2001:db8:1::/64.
    #[arg(long, value_parser = parse_prefix)]
    pub(super) prefix: Option<Prefix>,
    /// Use this network file instead of writing one. It is not copied.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["prefix", "delegate", "delegated_length", "dns"])]
    pub(super) network: Option<PathBuf>,
    /// Frontend interface on the client link; omit if all clients are behind relays.
    #[arg(long, value_name = "NAME")]
    pub(super) interface: Option<String>,
    /// Frontend interface that receives relayed messages.
    #[arg(long, value_name = "NAME")]
    pub(super) relay_interface: Option<String>,
    /// Prefix pool for delegation to routers, such as 2001:db8:f000::/36.
    #[arg(long, value_name = "PREFIX", value_parser = parse_prefix)]
    pub(super) delegate: Option<Prefix>,
    /// Length of the delegated prefixes [default: 56].
    #[arg(long, value_name = "BITS", requires = "delegate")]
    pub(super) delegated_length: Option<u8>,
    /// DNS servers for clients; may be repeated.
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    pub(super) dns: Vec<Ipv6Addr>,
    /// Address at which other machines reach this one, so that they can join [default: ::1].
    #[arg(long, value_name = "HOST[:PORT]", value_parser = parse_address, conflicts_with = "store")]
    pub(super) address: Option<String>,
    /// Keep signing keys out of the store, which disables join tokens and automatic renewal.
    #[arg(long)]
    pub(super) offline_ca: bool,
    /// Give the store a signing key, for join tokens and automatic renewal [default without --store].
    #[arg(long, conflicts_with = "offline_ca")]
    pub(super) online_ca: bool,
    /// Hostname or address of a store node; specify three or five.
    ///
    /// This writes files for you to copy to each machine, and makes --offline-ca the default.
    #[arg(long, value_name = "HOST", value_delimiter = ',', value_parser = parse_host, requires = "frontend")]
    pub(super) store: Vec<String>,
    /// Hostname or address of a frontend; specify two or more for failover.
    ///
    /// A frontend can share a machine with a store node.
    #[arg(long, value_name = "HOST", value_delimiter = ',', value_parser = parse_host, requires = "store")]
    pub(super) frontend: Vec<String>,
    /// Name of the store node, or of each one in --store [default: store-1, store-2 and so on].
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = |text: &str| name("node name")(text))]
    pub(super) store_name: Vec<String>,
    /// Name of the frontend, or of each one in --frontend [default: fe-a, fe-b and so on].
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = |text: &str| name("frontend name")(text))]
    pub(super) frontend_name: Vec<String>,
    /// Cluster name [default: site].
    #[arg(long, value_name = "NAME")]
    pub(super) cluster: Option<String>,
    /// Listen address for metrics [default: ::1].
    ///
    /// Use :: to listen on all addresses. Metrics are served without authentication.
    #[arg(long, value_name = "ADDRESS")]
    pub(super) metrics: Option<IpAddr>,
    /// Listen address for the HTTP API and console, or `off` [default: the store node's, with port 8547].
    ///
    /// If --address has a port, the default port is 1000 above it.
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = parse_http)]
    pub(super) http: Option<HttpListen>,
    /// Output directory [default: /etc/leasehold].
    #[arg(long)]
    pub(super) dir: Option<PathBuf>,
    /// Start both services with systemd and apply the network file (not with --store).
    #[arg(long, conflicts_with_all = ["store", "dir"])]
    pub(super) start: bool,
    /// Succeed without changing any file if the directory already has a site, whatever its settings.
    ///
    /// --start then starts the services, but does not apply the network file.
    #[arg(long)]
    pub(super) if_missing: bool,
}

/// Parses a prefix, allowing host bits as in the output of `ip address`.
pub(super) fn parse_prefix(text: &str) -> Result<Prefix, String> {
    let (address, length) = text.trim().split_once('/').unwrap_or_default();
    let prefix = address.parse::<Ipv6Addr>().ok().zip(length.parse().ok());
    let prefix =
        prefix.and_then(|(address, length)| Prefix::containing(address.to_bits(), length).ok());
    prefix.ok_or_else(|| format!("`{text}` is not an IPv6 prefix; use the form 2001:db8:1::/64"))
}
