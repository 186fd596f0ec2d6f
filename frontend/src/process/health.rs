//! The interface and relay status sent in heartbeats, which the store's leader evaluates (RFC 7031 §4.7).

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::time::Duration;

use leasehold_model::session::InterfaceHealth as ReportedHealth;
use leasehold_proto::time::LocalTime;
use leasehold_proto::v1::{Warning, WarningCode};

use crate::io::{InterfaceHealth, InterfaceState};
use leasehold_frontend_core::engine::{Interface, UnservedInterface};

/// Maximum relays tracked, because source addresses can be spoofed. This is one more than the store accepts, so that
/// it recognises a full list as incomplete and does not treat missing relays as unseen.
const RELAYS_MAX: usize = 1024 + 1;

/// How long a relay stays listed after its last message.
const RELAY_TIMEOUT: Duration = Duration::from_secs(60);

/// Converts interface health to its heartbeat form, in configuration order.
pub(super) fn interface_reports(
    interfaces: Vec<InterfaceHealth>,
    configured: &[Interface],
    open_to_clients: &[String],
) -> Vec<ReportedHealth> {
    let links: BTreeMap<&str, &String> = configured
        .iter()
        .filter_map(|interface| Some((interface.name.as_str(), interface.link.as_ref()?)))
        .collect();
    let open_to_clients = BTreeSet::from_iter(open_to_clients);
    let link_of = |name: &str| links.get(name).copied().cloned();

    let reports = interfaces.into_iter().map(|health| ReportedHealth {
        present: health.state != InterfaceState::Absent,
        // A missing link-local address or multicast group is reported as no carrier, because clients get no answer
        // either way.
        carrier: health.can_serve(),
        link: link_of(&health.config.name).unwrap_or_default(),
        open_to_clients: open_to_clients.contains(&health.config.name),
        name: health.config.name,
        packets_seen: health.datagrams_received,
        errors: health.errors_received.saturating_add(health.errors_sent),
    });
    reports.collect()
}

/// Says why the first few interfaces that are up cannot receive.
pub(super) fn interface_problems(interfaces: &[InterfaceHealth]) -> Vec<Warning> {
    const SHOWN_MAX: usize = 3;

    let problem = |interface: &InterfaceHealth| {
        let text = format!(
            "interface {} is not served: {}",
            interface.config.name,
            interface.problem.as_ref()?
        );
        Some(Warning::new(WarningCode::ClientsUnanswered, text))
    };
    let deaf = interfaces
        .iter()
        .filter(|interface| interface.state == InterfaceState::Up && !interface.joined);
    deaf.filter_map(problem).take(SHOWN_MAX).collect()
}

/// Reports each link that is unserved because of a mistyped `link` as having no carrier, so that the leader shows it
/// and the partner takes over. These are separate entries, because the interface itself works and may serve relays.
pub(super) fn unserved_link_reports(
    unserved: &[UnservedInterface],
) -> impl Iterator<Item = ReportedHealth> {
    unserved.iter().filter_map(|interface| {
        Some(ReportedHealth {
            name: interface.interface.clone(),
            link: interface.suggestion.clone()?,
            present: true,
            carrier: false,
            packets_seen: 0,
            errors: 0,
            open_to_clients: false,
        })
    })
}

/// Recently seen relays, with the time and interface of their last message. When the list is full, new relays are
/// ignored instead of evicting active ones.
#[derive(Debug, Default)]
pub(super) struct RecentRelays {
    last_seen: BTreeMap<u128, (LocalTime, u32)>,
}

impl RecentRelays {
    /// Records a valid relayed message. Returns whether the relay was newly added.
    pub(super) fn record(&mut self, now: LocalTime, relay: Ipv6Addr, interface_index: u32) -> bool {
        if let Some(last_seen) = self.last_seen.get_mut(&relay.to_bits()) {
            *last_seen = (now, interface_index);
            return false;
        }

        let has_room = self.last_seen.len() < RELAYS_MAX;
        if has_room {
            self.last_seen
                .insert(relay.to_bits(), (now, interface_index));
        }
        has_room
    }

    /// Removes relays that have timed out or whose interface is down, and returns the rest sorted by address.
    pub(super) fn list(&mut self, now: LocalTime, interfaces: &[InterfaceHealth]) -> Vec<u128> {
        self.last_seen.retain(|_, (at, interface_index)| {
            now.saturating_since(*at) < RELAY_TIMEOUT && !is_down(interfaces, *interface_index)
        });
        self.last_seen.keys().copied().collect()
    }
}

/// Whether this is a configured interface that is not up.
fn is_down(interfaces: &[InterfaceHealth], index: u32) -> bool {
    interfaces.iter().any(|interface| {
        interface.index.is_some_and(|own| own.get() == index)
            && interface.state != InterfaceState::Up
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::InterfaceConfig;
    use std::num::NonZeroU32;

    fn at(ms: u64) -> LocalTime {
        LocalTime::from_millis(ms)
    }

    #[test]
    fn relays_are_bounded_and_forgotten_a_minute_after_their_last_message() {
        let mut relays = RecentRelays::default();
        for number in 0..2_000 {
            assert_eq!(
                relays.record(at(0), Ipv6Addr::from_bits(number), 1),
                number < RELAYS_MAX as u128
            );
        }
        assert_eq!(relays.list(at(1), &[]).len(), RELAYS_MAX);
        assert!(!relays.record(at(30_000), Ipv6Addr::from_bits(7), 1));
        assert_eq!(relays.list(at(60_000), &[]), [7]);
        assert!(relays.list(at(90_000), &[]).is_empty());
    }

    #[test]
    fn mistyped_link_is_reported_as_unserved() {
        let unserved = |suggestion: Option<&str>| UnservedInterface {
            interface: "eth0".into(),
            link: "falt".into(),
            suggestion: suggestion.map(str::to_owned),
        };
        let reports: Vec<ReportedHealth> =
            unserved_link_reports(&[unserved(Some("flat")), unserved(None)]).collect();
        assert!(
            matches!(&reports[..], [only] if only.link == "flat" && !only.carrier),
            "{reports:?}"
        );
    }

    // Covers FO-206.
    #[test]
    fn carrier_loss_removes_relays() {
        let interface = |state| InterfaceHealth {
            config: InterfaceConfig {
                name: "up0".into(),
                clients: false,
                site: true,
            },
            entry: 0,
            vrf: None,
            addresses: Vec::new(),
            index: NonZeroU32::new(2),
            state,
            joined: true,
            problem: None,
            datagrams_received: 0,
            errors_received: 0,
            errors_sent: 0,
        };
        let mut relays = RecentRelays::default();
        relays.record(at(0), Ipv6Addr::from_bits(5), 1);
        relays.record(at(0), Ipv6Addr::from_bits(7), 2);
        assert_eq!(relays.list(at(1), &[interface(InterfaceState::Up)]), [5, 7]);
        assert_eq!(
            relays.list(at(2), &[interface(InterfaceState::NoCarrier)]),
            [5]
        );
        assert!(
            relays.record(at(3), Ipv6Addr::from_bits(7), 2),
            "added again"
        );
    }
}
