//! Engine status for operators: a snapshot, and warnings about interfaces.
//!
//! One warning covers an interface whose link is not in the network configuration. That indicates a typo and leaves
//! its clients unserved (FO-113), so the warning suggests a similar name. The other covers interfaces on which
//! clients can pose as a relay (SEC-05).

use super::leases::LeasesStatus;
use super::packet::Interface;
use leasehold_model::network::Network;
use leasehold_proto::types::{Prefix, nearest};

/// A snapshot of the engine for status output and metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineStatus {
    /// Leases, ranges and the session.
    pub leases: LeasesStatus,
    /// Messages held for a possible takeover or a pending fetch.
    pub held_messages: usize,
    /// Replies waiting for the store to commit their leases (FO-903).
    pub pending_replies: usize,
}

/// An interface whose link is not in the network configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnservedInterface {
    pub interface: String,
    /// The link name in the node file.
    pub link: String,
    /// The most similar configured link name.
    pub suggestion: Option<String>,
}

impl UnservedInterface {
    /// Describes the problem and its fix.
    #[must_use]
    pub fn warning(&self) -> String {
        let Self {
            interface,
            link,
            suggestion,
        } = self;
        let remedy = match suggestion {
            Some(suggestion) => format!("did you mean `{suggestion}`?"),
            None if link == Interface::ANY_LINK => {
                "add an address from its link's prefix to the interface".to_owned()
            }
            None => "use the same name in both files".to_owned(),
        };
        format!(
            "clients on interface {interface} are not being served: the node file sets `link` to `{link}`, \
             but the network file has no such [[link]]; {remedy}"
        )
    }
}

/// Interfaces whose link is not in `network`, in node file order.
pub(super) fn unserved(network: &Network, interfaces: &[Interface]) -> Vec<UnservedInterface> {
    interfaces
        .iter()
        .filter_map(|interface| check_link(network, interface))
        .collect()
}

/// Returns `None` if the interface names no link, or one that is configured.
fn check_link(network: &Network, interface: &Interface) -> Option<UnservedInterface> {
    let link = interface
        .link
        .clone()
        .filter(|link| network.link_named(link).is_none())?;

    let suggestion = if link == Interface::ANY_LINK {
        None
    } else {
        let names = network.links.iter().map(|link| link.name.as_str());
        nearest(&link, names).map(str::to_owned)
    };
    Some(UnservedInterface {
        interface: interface.name.clone(),
        link,
        suggestion,
    })
}

/// Interfaces on which clients can pose as a relay, and so obtain and release leases on any link. They accept both
/// clients and relays, and the network file's relay list is empty or covers client addresses.
pub(super) fn open_to_clients(network: &Network, interfaces: &[Interface]) -> Vec<String> {
    interfaces
        .iter()
        .filter(|interface| is_open_to_clients(network, interface))
        .map(|interface| interface.name.clone())
        .collect()
}

fn is_open_to_clients(network: &Network, interface: &Interface) -> bool {
    let link = interface
        .link
        .as_deref()
        .and_then(|name| network.link_named(name));
    let covers_clients = |relays: &Prefix| {
        relays.ip().is_unicast_link_local()
            || link.is_some_and(|link| link.prefixes.iter().any(|prefix| prefix.overlaps(*relays)))
    };

    interface.relays
        && interface.link.is_some()
        && (network.relays.is_empty() || network.relays.iter().any(covers_clients))
}

pub(super) fn relay_spoofing_warning(interface: &str) -> String {
    format!(
        "any host on interface {interface} can pose as a relay and obtain or release leases on any link, \
         because the [[interface]] sets both `link` and `relays = true`. Use a separate interface for \
         relays, or list them under [server] relays in the network file"
    )
}
