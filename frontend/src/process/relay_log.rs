//! Log lines about relays: those that get no answer, and those that are accepted on an interface which the frontend's
//! file does not list.
//!
//! Owns the names and the advice, in the terms of the two configuration files. The engine decides which relays get no
//! answer. In: the engine's reports, once a second, and each relay that is newly heard. Out: log lines, one for each
//! relay and interface, bounded in number.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;

use leasehold_proto::network::Network;
use nix::net::if_::if_indextoname;

use super::config::FrontendInterface;
use crate::engine::{RelayRefusal, Unheard, UnheardRelay};

/// At most this many relays are logged that are heard on interfaces which the file does not list.
const TOLD_MAX: usize = 64;

/// What was logged.
#[derive(Debug, Default)]
pub(super) struct RelayLog {
    unlisted: BTreeSet<(u32, Ipv6Addr)>,
}

impl RelayLog {
    /// Logs relays that got no answer.
    pub(super) fn tell(unheard: &[UnheardRelay]) {
        for relay in unheard {
            // Log reference: Messages from a relay are being ignored because the relay is not allowed or no
            // link matches them. The log message includes the setting to change.
            tracing::warn!(event = "relay_unanswered", "{}", words(relay, &name_of(relay.interface_index)));
        }
    }

    /// Logs a relay that is newly heard, if it is heard on an interface which the file does not list.
    pub(super) fn heard(
        &mut self,
        relay: Ipv6Addr,
        interface_index: u32,
        listed: &[FrontendInterface],
        network: Option<&Network>,
    ) {
        let is_named = network.is_some_and(|network| !network.relays.is_empty());
        let name = name_of(interface_index);
        if is_named || listed.is_empty() || listed.iter().any(|interface| interface.name == name) {
            return;
        }
        if self.unlisted.len() < TOLD_MAX && self.unlisted.insert((interface_index, relay)) {
            // Log reference: A relay uses an interface that is not in the node file, and is accepted only
            // because clients already have leases through it. Add the interface with `relays = true`, or list
            // the relay under `[server] relays`.
            tracing::warn!(
                event = "relay_on_unlisted_interface",
                "relay {relay} uses interface {name}, which is not listed in the node file. It is accepted \
                 because clients already have leases through it, but new relays on this interface will be \
                 ignored; {}",
                to_list(&name)
            );
        }
    }
}

/// The interface's name, or its number if it is gone already.
fn name_of(index: u32) -> String {
    if_indextoname(index)
        .map_or_else(|_| format!("index {index}"), |name| name.to_string_lossy().into_owned())
}

fn to_list(interface: &str) -> String {
    format!("add an [[interface]] with name = \"{interface}\" and relays = true to the node file")
}

fn words(relay: &UnheardRelay, interface: &str) -> String {
    let address = relay.relay;
    match relay.why {
        Unheard::Refused(RelayRefusal::ClientsAlone) => format!(
            "ignoring relay {address} on interface {interface}: the node file allows only clients there \
             (`link` without `relays`). If the relay is yours, set `relays = true` or move it to a separate \
             interface; otherwise a client is posing as a relay"
        ),
        Unheard::Refused(RelayRefusal::NotListed) => format!(
            "ignoring relay {address} on interface {interface}: the interface is not listed in the node \
             file. If the relay is yours, {}, or list the relay under [server] relays in the network file",
            to_list(interface)
        ),
        Unheard::Refused(RelayRefusal::NotNamed) => format!(
            "ignoring relay {address} on interface {interface}: it is not listed under [server] relays in \
             the network file. If the relay is yours, add it there"
        ),
        Unheard::NoLink { link_address } if link_address.is_unspecified() => format!(
            "ignoring relay {address} on interface {interface}: it does not identify the client's link \
             (link-address ::), and the interface has no `link` that is defined in the network file"
        ),
        Unheard::NoLink { link_address } if link_address.is_unicast_link_local() => format!(
            "ignoring relay {address} on interface {interface}: its link-address {link_address} is \
             link-local and does not identify a link. Add a [[link.select]] to the client's link in the \
             network file. Use relay = \"{address}\" if the relay serves only that link; otherwise \
             configure the relay to send an Interface-Id and use interface_id"
        ),
        Unheard::NoLink { link_address } => format!(
            "ignoring relay {address} on interface {interface}: its link-address {link_address} matches no \
             [[link]] in the network file. Add the prefix to `prefixes` of the client's link"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sv_155_sec_05_each_reason_names_the_relay_the_interface_and_what_to_do() {
        let relay = "2001:db8:ff::7".parse().unwrap();
        let link_address = "2001:db8:9::1".parse().unwrap();
        for (why, remedy) in [
            (Unheard::Refused(RelayRefusal::ClientsAlone), "`relays = true`"),
            (Unheard::Refused(RelayRefusal::NotListed), "name = \"eth7\" and relays = true"),
            (Unheard::Refused(RelayRefusal::NotNamed), "add it there"),
            (Unheard::NoLink { link_address }, "link-address 2001:db8:9::1"),
            (Unheard::NoLink { link_address: Ipv6Addr::UNSPECIFIED }, "link-address ::"),
            (Unheard::NoLink { link_address: "fe80::1".parse().unwrap() }, "[[link.select]]"),
        ] {
            let words = words(&UnheardRelay { interface_index: 7, relay, why }, "eth7");
            assert!(words.contains("relay 2001:db8:ff::7") && words.contains("eth7"), "{words}");
            assert!(words.contains(remedy), "{words}");
        }
    }
}
