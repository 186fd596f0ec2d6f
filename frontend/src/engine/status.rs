//! What people are shown of the engine: its state, the survival budget, and notes for the log.
//!
//! Owns the warnings about interfaces. If an interface's link is missing in the network configuration, one of the two
//! files has a typing error and no client there is served (FO-113); the warning guesses which link was meant. A second
//! warning names interfaces on which clients can pose as a relay (SEC-05).

use super::budget::{StoreReach, SurvivalBudget};
use super::leases::{ClientAtLimit, Fullness, LeasesStatus, RegistrationNote};
use super::relays::UnheardRelay;
use super::{Counters, Engine, Interface};
use leasehold_proto::network::Network;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::words::{FrontendId, PoolId, Prefix, nearest};
use std::sync::Arc;

/// The state of the engine, for people and metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineStatus {
    /// Leases, ranges and the session.
    pub leases: LeasesStatus,
    /// Messages parked in case the partner turns out not to be live, or until a look-up is answered.
    pub parked_messages: usize,
    /// Replies that wait until the store has committed their leases (FO-903).
    pub held_replies: usize,
}

impl Engine {
    /// The present state of the engine.
    #[must_use]
    pub fn status(&self, now: LocalTime) -> EngineStatus {
        EngineStatus {
            leases: self.leases.status(now),
            parked_messages: self.exchange.parked_count(),
            held_replies: self.exchange.held_count(),
        }
    }

    /// All counters since the engine started.
    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// This frontend's name.
    #[must_use]
    pub fn frontend(&self) -> &FrontendId {
        self.leases.frontend()
    }

    /// The configuration in use, for names in logs; `None` before the first one came.
    #[must_use]
    pub fn network(&self) -> Option<&Arc<Network>> {
        self.leases.network()
    }

    /// The upper bound of cluster time; `None` if the store has proved none in this session
    /// (docs/design/safety.md#cluster-time).
    #[must_use]
    pub fn cluster_time_at_most(&self, now: LocalTime) -> Option<ClusterTime> {
        self.leases.cluster_time_at_most(now)
    }

    /// Interfaces whose link is missing in the network configuration; empty before there is a configuration.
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

    /// How long this frontend can go on without the store, and for how many new clients (FO-904, FO-911).
    #[must_use]
    pub fn survival_budget(&self, now: LocalTime) -> SurvivalBudget {
        let mut budget = SurvivalBudget::new(now, &self.reach, &self.leases);
        budget.warnings = self.interfaces_without_link().iter().map(UnservedInterface::words).collect();
        budget.warnings.extend(self.interfaces_open_to_clients().iter().map(|name| open_words(name)));
        budget
    }

    /// Clients that were refused a lease for their own limit since the last call, at most one for each link.
    pub fn take_clients_at_limit(&mut self) -> Vec<ClientAtLimit> {
        self.leases.take_clients_at_limit()
    }

    /// What became of registrations since the last call, for logs, and how many more there were (RFC 9686).
    pub fn take_registration_notes(&mut self) -> (Vec<RegistrationNote>, u64) {
        self.leases.take_registration_notes()
    }

    /// How full a pool is, for logs; `None` if it is not one of this frontend's pools.
    #[must_use]
    pub fn fullness(&self, now: LocalTime, pool: PoolId) -> Option<Fullness> {
        self.leases.fullness(now, pool)
    }

    /// Whether the store has ever accepted a session of this process.
    #[must_use]
    pub fn has_reached_store(&self) -> bool {
        !matches!(self.reach.state(), StoreReach::OutOfReach { was_reached: false, .. })
    }

    /// Relays that got no answer since the last call, for the log. Each is reported once for one configuration.
    pub fn take_unheard_relays(&mut self) -> Vec<UnheardRelay> {
        self.unheard.take()
    }

    /// Goes on counting the known leases for the budget, a bounded number at a time. True if there is more to do soon;
    /// otherwise one call each second is enough.
    pub fn survey(&mut self, now: LocalTime) -> bool {
        self.reach.note(now, self.leases.is_connected());
        // Not `||`: both calls must do their part.
        self.leases.survey(now) | self.leases.look_for_relays()
    }
}

/// An interface whose link is missing in the network configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnservedInterface {
    /// The interface's name on this machine.
    pub interface: String,
    /// The link as written in the frontend's file.
    pub link: String,
    /// The link of the configuration that was most likely meant.
    pub meant: Option<String>,
}

impl UnservedInterface {
    /// What is wrong, and what to do.
    #[must_use]
    pub fn words(&self) -> String {
        let Self { interface, link, meant } = self;
        let remedy = match meant {
            Some(meant) => format!("did you mean `{meant}`?"),
            None => "use the same name in both files".to_owned(),
        };
        format!(
            "clients on interface {interface} are not being served: the node file sets `link` to `{link}`, \
             but the network file has no such [[link]]; {remedy}"
        )
    }
}

/// All interfaces whose link is missing in the network, in the order of the frontend's file.
fn unserved(network: &Network, interfaces: &[Interface]) -> Vec<UnservedInterface> {
    let names = || network.links.iter().map(|link| link.name.as_str());
    let of = |interface: &Interface| {
        let link = interface.link.clone().filter(|link| names().all(|name| name != link))?;
        let meant = nearest(&link, names()).map(str::to_owned);
        Some(UnservedInterface { interface: interface.name.clone(), link, meant })
    };
    interfaces.iter().filter_map(of).collect()
}

/// Interfaces on which clients can pose as a relay, and so take and release leases on any link. On such an interface
/// both clients and relays are accepted, and the network file does not name the relays, or names addresses that
/// clients can have.
fn open_to_clients(network: &Network, interfaces: &[Interface]) -> Vec<String> {
    let open = |interface: &&Interface| {
        let link = interface.link.as_deref().and_then(|name| network.links.iter().find(|l| l.name == name));
        let is_clients = |relays: &Prefix| {
            relays.ip().is_unicast_link_local()
                || link.is_some_and(|link| link.prefixes.iter().any(|prefix| prefix.overlaps(*relays)))
        };
        interface.relays
            && interface.link.is_some()
            && (network.relays.is_empty() || network.relays.iter().any(is_clients))
    };
    interfaces.iter().filter(open).map(|interface| interface.name.clone()).collect()
}

/// The warning about an interface on which clients can pose as a relay.
fn open_words(interface: &str) -> String {
    format!(
        "any host on interface {interface} can pose as a relay and obtain or release leases on any link, \
         because the [[interface]] sets both `link` and `relays = true`. Use a separate interface for \
         relays, or list them under [server] relays in the network file"
    )
}
