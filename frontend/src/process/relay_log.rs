//! Logs ignored relays, and relays accepted on an interface that is not in the node file, with the setting to change.
//! There is one line per relay and interface, up to a limit.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;

use leasehold_model::network::Network;
use nix::net::if_::if_indextoname;

use leasehold_frontend_core::engine::{IgnoreReason, IgnoredRelay, Interface, RelayRefusal};

/// Maximum relays logged for unlisted interfaces.
const LOGGED_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct RelayLog {
    unlisted: BTreeSet<(u32, Ipv6Addr)>,
}

impl RelayLog {
    pub(super) fn log_ignored(ignored: &[IgnoredRelay]) {
        for relay in ignored {
            // Log reference: Messages from a relay are being ignored because the relay is not allowed or no
            // link matches them. The log message includes the setting to change.
            tracing::warn!(event = "relay_unanswered", "{}", describe(relay));
        }
    }

    /// Logs a newly seen relay if its interface is not in the node file.
    pub(super) fn log_if_unlisted(
        &mut self,
        relay: Ipv6Addr,
        interface_index: u32,
        listed: &[Interface],
        network: Option<&Network>,
    ) {
        let has_relay_list = network.is_some_and(|network| !network.relays.is_empty());
        let name = interface_name(interface_index);
        if has_relay_list
            || listed.is_empty()
            || listed.iter().any(|interface| interface.name == name)
        {
            return;
        }

        if self.unlisted.len() < LOGGED_MAX && self.unlisted.insert((interface_index, relay)) {
            // Log reference: A relay uses an interface that is not in the node file, and is accepted only
            // because clients already have leases through it. Add the interface with `relays = true`, or list
            // the relay under `[server] relays`.
            tracing::warn!(
                event = "relay_on_unlisted_interface",
                "relay {relay} uses interface {name}, which is not listed in the node file. It is accepted \
                 because clients already have leases through it, but new relays on this interface will be \
                 ignored; {}",
                add_interface_hint(&name)
            );
        }
    }
}

/// Says why a relay is ignored, and what to change.
pub(super) fn describe(relay: &IgnoredRelay) -> String {
    ignored_message(relay, &interface_name(relay.interface_index))
}

/// The interface's name, or its index if it no longer exists.
fn interface_name(index: u32) -> String {
    if_indextoname(index).map_or_else(
        |_| format!("index {index}"),
        |name| name.to_string_lossy().into_owned(),
    )
}

fn add_interface_hint(interface: &str) -> String {
    format!("add an [[interface]] with name = \"{interface}\" and relays = true to the node file")
}

fn ignored_message(relay: &IgnoredRelay, interface: &str) -> String {
    let address = relay.relay;
    match relay.reason {
        IgnoreReason::Refused(RelayRefusal::ClientsOnly) => format!(
            "ignoring relay {address} on interface {interface}: the node file allows only clients there \
             (`link` without `relays`). If the relay is yours, set `relays = true` or move it to a separate \
             interface; otherwise a client is posing as a relay"
        ),
        IgnoreReason::Refused(RelayRefusal::UnlistedInterface) => format!(
            "ignoring relay {address} on interface {interface}: the interface is not listed in the node \
             file. If the relay is yours, {}, or list the relay under [server] relays in the network file",
            add_interface_hint(interface)
        ),
        IgnoreReason::Refused(RelayRefusal::UnlistedRelay) => format!(
            "ignoring relay {address} on interface {interface}: it is not listed under [server] relays in \
             the network file. If the relay is yours, add it there"
        ),
        IgnoreReason::NoLink { link_address } if link_address.is_unspecified() => format!(
            "ignoring relay {address} on interface {interface}: it does not identify the client's link \
             (link-address ::), and the interface has no `link` that is defined in the network file"
        ),
        IgnoreReason::NoLink { link_address } if link_address.is_unicast_link_local() => format!(
            "ignoring relay {address} on interface {interface}: its link-address {link_address} is \
             link-local and does not identify a link. Add a [[link.select]] to the client's link in the \
             network file. Use relay = \"{address}\" if the relay serves only that link; otherwise \
             configure the relay to send an Interface-Id and use interface_id"
        ),
        IgnoreReason::NoLink { link_address } => format!(
            "ignoring relay {address} on interface {interface}: its link-address {link_address} matches no \
             [[link]] in the network file. Add a link, or add the prefix to `prefixes` of the client's link"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Covers SV-155, SEC-05.
    #[test]
    fn messages_include_relay_interface_and_fix() {
        let relay = "2001:db8:ff::7".parse().unwrap();
        let link_address = "2001:db8:9::1".parse().unwrap();
        for (reason, remedy) in [
            (
                IgnoreReason::Refused(RelayRefusal::ClientsOnly),
                "`relays = true`",
            ),
            (
                IgnoreReason::Refused(RelayRefusal::UnlistedInterface),
                "name = \"eth7\" and relays = true",
            ),
            (
                IgnoreReason::Refused(RelayRefusal::UnlistedRelay),
                "add it there",
            ),
            (
                IgnoreReason::NoLink { link_address },
                "link-address 2001:db8:9::1",
            ),
            (
                IgnoreReason::NoLink {
                    link_address: Ipv6Addr::UNSPECIFIED,
                },
                "link-address ::",
            ),
            (
                IgnoreReason::NoLink {
                    link_address: "fe80::1".parse().unwrap(),
                },
                "[[link.select]]",
            ),
        ] {
            let message = ignored_message(
                &IgnoredRelay {
                    interface_index: 7,
                    relay,
                    reason,
                    messages: 1,
                },
                "eth7",
            );
            assert!(
                message.contains("relay 2001:db8:ff::7") && message.contains("eth7"),
                "{message}"
            );
            assert!(message.contains(remedy), "{message}");
        }
    }
}
