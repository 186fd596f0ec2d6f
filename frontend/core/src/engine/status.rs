//! Engine status for operators: counters, the survival budget, log records and interface warnings.
//!
//! One warning covers an interface whose link is not in the network configuration. That indicates a typo and leaves
//! its clients unserved (FO-113), so the warning suggests a similar name. The other covers interfaces on which
//! clients can pose as a relay (SEC-05).

use super::budget::{StoreReachability, SurvivalBudget};
use super::leases::{ClientAtLimit, LeasesStatus, PoolUsage, RegistrationLogEntry};
use super::relays::IgnoredRelay;
use super::{Counters, Engine, Interface};
use leasehold_proto::network::Network;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::{FrontendId, PoolId, Prefix, nearest};
use std::sync::Arc;

/// A snapshot of the engine for status output and metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineStatus {
    /// Leases, ranges and the session.
    pub leases: LeasesStatus,
    /// Messages held for a possible takeover or a pending lookup.
    pub held_messages: usize,
    /// Replies waiting for the store to commit their leases (FO-903).
    pub pending_replies: usize,
}

impl Engine {
    #[must_use]
    pub fn status(&self, now: LocalTime) -> EngineStatus {
        EngineStatus {
            leases: self.leases.status(now),
            held_messages: self.exchange.held_message_count(),
            pending_replies: self.exchange.pending_reply_count(),
        }
    }

    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// This frontend's name.
    #[must_use]
    pub fn frontend(&self) -> &FrontendId {
        self.leases.frontend()
    }

    /// The active network configuration, if one has been received.
    #[must_use]
    pub fn network(&self) -> Option<&Arc<Network>> {
        self.leases.network()
    }

    /// An upper bound on cluster time, or `None` if this session has none yet (docs/design/safety.md#cluster-time).
    #[must_use]
    pub fn cluster_time_at_most(&self, now: LocalTime) -> Option<ClusterTime> {
        self.leases.cluster_time_at_most(now)
    }

    /// Interfaces whose link is not in the network configuration. Empty until there is a configuration.
    #[must_use]
    pub fn interfaces_without_link(&self) -> Vec<UnservedInterface> {
        let network = self.leases.network();
        network.map(|network| unserved(network, self.local.interfaces())).unwrap_or_default()
    }

    /// Interfaces on which clients can pose as a relay for any link (SEC-05).
    #[must_use]
    pub fn interfaces_open_to_clients(&self) -> Vec<String> {
        let network = self.leases.network();
        network.map(|network| open_to_clients(network, self.local.interfaces())).unwrap_or_default()
    }

    /// How long, and for how many new clients, this frontend can serve without the store (FO-904, FO-911).
    #[must_use]
    pub fn survival_budget(&self, now: LocalTime) -> SurvivalBudget {
        let mut budget = SurvivalBudget::new(now, &self.reachability, &self.leases);
        budget.warnings = self.interfaces_without_link().iter().map(UnservedInterface::warning).collect();
        budget
            .warnings
            .extend(self.interfaces_open_to_clients().iter().map(|name| relay_spoofing_warning(name)));
        budget
    }

    /// Takes the clients that have hit their lease limit since the last call, at most one per link.
    pub fn take_clients_at_limit(&mut self) -> Vec<ClientAtLimit> {
        self.leases.take_clients_at_limit()
    }

    /// Takes the registration outcomes to log (RFC 9686), and the number omitted.
    pub fn take_registration_log(&mut self) -> (Vec<RegistrationLogEntry>, u64) {
        self.leases.take_registration_log()
    }

    /// A pool's utilisation, or `None` if this frontend does not serve it.
    #[must_use]
    pub fn pool_usage(&self, now: LocalTime, pool: PoolId) -> Option<PoolUsage> {
        self.leases.pool_usage(now, pool)
    }

    /// Whether the store has ever accepted a session of this process.
    #[must_use]
    pub fn has_reached_store(&self) -> bool {
        !matches!(self.reachability.state(), StoreReachability::Unreachable { was_reached: false, .. })
    }

    /// Takes the newly ignored relays to log. Each is reported once per configuration.
    pub fn take_ignored_relays(&mut self) -> Vec<IgnoredRelay> {
        self.ignored_relays.take()
    }

    /// Runs one bounded step of the lease scans for the budget and for known relays. Returns true if work remains;
    /// otherwise one call per second is enough.
    pub fn scan(&mut self, now: LocalTime) -> bool {
        self.reachability.update(now, self.leases.is_connected());
        // Not `||`: both scans must advance.
        self.leases.scan(now) | self.leases.scan_relays()
    }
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
        let Self { interface, link, suggestion } = self;
        let remedy = match suggestion {
            Some(suggestion) => format!("did you mean `{suggestion}`?"),
            None => "use the same name in both files".to_owned(),
        };
        format!(
            "clients on interface {interface} are not being served: the node file sets `link` to `{link}`, \
             but the network file has no such [[link]]; {remedy}"
        )
    }
}

/// Interfaces whose link is not in `network`, in node file order.
fn unserved(network: &Network, interfaces: &[Interface]) -> Vec<UnservedInterface> {
    let names = || network.links.iter().map(|link| link.name.as_str());
    let check = |interface: &Interface| {
        let link = interface.link.clone().filter(|link| names().all(|name| name != link))?;
        let suggestion = nearest(&link, names()).map(str::to_owned);
        Some(UnservedInterface { interface: interface.name.clone(), link, suggestion })
    };
    interfaces.iter().filter_map(check).collect()
}

/// Interfaces on which clients can pose as a relay, and so obtain and release leases on any link. They accept both
/// clients and relays, and the network file's relay list is empty or covers client addresses.
fn open_to_clients(network: &Network, interfaces: &[Interface]) -> Vec<String> {
    let open = |interface: &&Interface| {
        let link = interface.link.as_deref().and_then(|name| network.links.iter().find(|l| l.name == name));
        let covers_clients = |relays: &Prefix| {
            relays.ip().is_unicast_link_local()
                || link.is_some_and(|link| link.prefixes.iter().any(|prefix| prefix.overlaps(*relays)))
        };
        interface.relays
            && interface.link.is_some()
            && (network.relays.is_empty() || network.relays.iter().any(covers_clients))
    };
    interfaces.iter().filter(open).map(|interface| interface.name.clone()).collect()
}

fn relay_spoofing_warning(interface: &str) -> String {
    format!(
        "any host on interface {interface} can pose as a relay and obtain or release leases on any link, \
         because the [[interface]] sets both `link` and `relays = true`. Use a separate interface for \
         relays, or list them under [server] relays in the network file"
    )
}
