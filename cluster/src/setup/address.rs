//! The addresses of new store nodes.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::mpsc;
use std::time::Duration;

use dns_lookup::AddrInfoHints;
use leasehold_config::address::peer_address;
use nix::libc;

pub(crate) const STORE_PORT: u16 = 7547;
const RESOLVER_TIMEOUT: Duration = Duration::from_secs(1);

/// Parses `HOST[:PORT]` into `HOST:PORT`.
pub(crate) fn parse_address(text: &str) -> Result<String, String> {
    let text = text.trim().to_lowercase();
    let address = match text.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, STORE_PORT).to_string(),
        Err(_) if text.contains(':') => text,
        Err(_) => format!("{text}:{STORE_PORT}"),
    };

    if address
        .parse::<SocketAddr>()
        .is_ok_and(|address| address.ip().is_unspecified())
    {
        return Err(
            "specify the address that other machines use to reach this one, not a wildcard"
                .to_owned(),
        );
    }
    peer_address(&address)
}

/// Where a node with this address listens: on all addresses, unless it is on loopback.
pub(crate) fn listen_address(address: &str) -> SocketAddr {
    let port = address
        .rsplit(':')
        .next()
        .and_then(|port| port.parse().ok())
        .unwrap_or(STORE_PORT);
    let loopback = address
        .parse::<SocketAddr>()
        .ok()
        .filter(|address| address.ip().is_loopback());
    loopback.unwrap_or((Ipv6Addr::UNSPECIFIED, port).into())
}

/// The value of `--http`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum HttpListen {
    /// Follows the store node's port, so that several nodes can share a machine.
    #[default]
    BesideStore,
    At(SocketAddr),
    Off,
}

pub(crate) fn parse_http(text: &str) -> Result<HttpListen, String> {
    match text {
        "off" => Ok(HttpListen::Off),
        _ => leasehold_config::address::listen_address(text).map(HttpListen::At),
    }
}

impl HttpListen {
    /// Where the store node with this `HOST:PORT` listens for HTTPS.
    pub(crate) fn address(self, store: &str) -> Option<SocketAddr> {
        let store = listen_address(store);
        match self {
            Self::BesideStore => Some((store.ip(), store.port().checked_add(1000)?).into()),
            Self::At(address) => Some(address),
            Self::Off => None,
        }
    }

    /// Says where that node's console is and how to log in.
    pub(crate) fn login_hint(self, store: &str) -> Option<String> {
        Some(format!(
            "The console and HTTP API are at https://{}:{}. To log in, get a token with \
             `leasehold token create --api --name NAME --role admin`.",
            store.rsplit_once(':')?.0,
            self.address(store)?.port()
        ))
    }
}

/// The names of this machine, whose store node has the address `HOST:PORT`: its host name, the short and canonical forms of that,
/// and the name of the address.
pub(crate) fn own_host_names(address: &str) -> Vec<String> {
    let (sender, names) = mpsc::channel();
    let address = address.parse::<SocketAddr>().ok();

    // The resolver has no timeout of its own.
    std::thread::spawn(move || {
        if let Ok(name) = dns_lookup::get_hostname() {
            sender.send(name.clone()).ok();
            sender
                .send(name.split('.').next().unwrap_or_default().to_owned())
                .ok();

            let hints = AddrInfoHints {
                flags: libc::AI_CANONNAME,
                ..AddrInfoHints::default()
            };
            let found = dns_lookup::getaddrinfo(Some(&name), None, Some(hints))
                .into_iter()
                .flatten()
                .flatten();
            for canonical in found.filter_map(|info| info.canonname) {
                sender.send(canonical).ok();
            }
        }

        if let Some(Ok(name)) = address.map(|address| dns_lookup::lookup_addr(&address.ip())) {
            sender.send(name).ok();
        }
    });

    std::iter::from_fn(|| names.recv_timeout(RESOLVER_TIMEOUT).ok()).collect()
}

/// Returns the name, address and prefix length for each routable IPv6 address of this machine.
pub(crate) fn local_addresses() -> Vec<(String, Ipv6Addr, u32)> {
    let mut found = Vec::new();
    for interface in nix::ifaddrs::getifaddrs().into_iter().flatten() {
        if let Some(address) = interface
            .address
            .as_ref()
            .and_then(|ip| ip.as_sockaddr_in6())
            && let Some(mask) = interface
                .netmask
                .as_ref()
                .and_then(|ip| ip.as_sockaddr_in6())
            && !address.ip().is_loopback()
            && !address.ip().is_unicast_link_local()
        {
            let length = mask.ip().to_bits().count_ones();
            found.push((interface.interface_name, address.ip(), length));
        }
    }
    found
}
