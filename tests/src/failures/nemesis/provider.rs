//! The features of an access network that a trial enables on the visitors' link.
//!
//! Each visitor is a subscriber with its own line. Routers never move to another line.

use std::net::{Ipv6Addr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::time::Instant;

use anyhow::Result;
use leasehold_load::message::ClientDuid;
use rand::RngExt;
use serde_json::{Value, json};

use super::STORES;
use super::network::{ANSWERS, answered};
use super::visitors::{RUN, VISITORS, duid};
use crate::dhcp::{Level, code};
use crate::lookup::{LookupServer, Response};
use crate::netns::Lab;

/// On the loopback interface of each store node's namespace.
const LOOKUP_ADDRESS: &str = "[::1]:8099";
/// How often the lookup moves each fixed address to the next line.
const MOVE_INTERVAL_SECS: u64 = 20;
/// Visitors whose numbers differ only in this bit have the same port name, and arrive close together.
const RELAY_BIT: u32 = 2;
/// The source address of all visitors' messages, so a reservation matches both ports with its name.
const RELAY: &str = "2001:db8:1::9";

#[derive(Clone, Copy, Debug)]
pub(super) struct Provider {
    identifies_lines: bool,
    has_factory_duids: bool,
    pub(super) replaces_routers: bool,
    reserves_ports: bool,
    pub(super) has_lookup: bool,
}

impl Provider {
    pub(super) fn draw(rng: &mut impl RngExt) -> Self {
        // Without `identify_by`, the DUID is the client, so lines and DUIDs must correspond.
        let identifies_lines = rng.random_ratio(2, 3);

        Self {
            identifies_lines,
            has_factory_duids: identifies_lines && rng.random_ratio(2, 3),
            replaces_routers: identifies_lines && rng.random_ratio(2, 3),
            reserves_ports: rng.random(),
            has_lookup: rng.random(),
        }
    }

    /// Further keys for the inline table of the visitors' link.
    pub(super) fn link_keys(self) -> String {
        let mut keys = String::new();
        if self.identifies_lines {
            keys += ", identify_by = 'interface_id'";
        }
        if self.has_lookup {
            keys += ", lookup = 'crm', lookup_fallback = 'guests'";
        }
        keys
    }

    /// The keys and values by which a reservation matches a visitor.
    pub(super) fn host_keys(self, visitor: u32) -> Vec<(&'static str, String)> {
        if self.reserves_ports {
            vec![
                ("link", "far".to_owned()),
                ("relay", RELAY.to_owned()),
                ("interface_id", port(visitor)),
            ]
        } else {
            vec![("duid", duid(visitor))]
        }
    }

    /// No reservation names the factory DUID, since all its routers would count as one host (R10).
    pub(super) fn duid_of(self, router: u32) -> ClientDuid {
        // Groups of four include the same port name behind both relays.
        let is_factory = self.has_factory_duids && (router / 4).is_multiple_of(2);
        ClientDuid::new(RUN, if is_factory { u32::MAX } else { router })
    }
}

/// How a router's messages are relayed. A visitor's routers are numbered `visitor`, `visitor + VISITORS` and so on.
pub(super) fn level(router: u32) -> Level {
    let visitor = router % VISITORS;
    Level::new(link_address(visitor), router + 1).option(code::INTERFACE_ID, port(visitor))
}

/// The router that has this link-local address.
pub(super) fn router_at(peer: Ipv6Addr) -> Option<u32> {
    u32::from_be_bytes(*peer.octets().last_chunk()?).checked_sub(1)
}

fn link_address(visitor: u32) -> Ipv6Addr {
    let relay = 1 + u16::from(visitor & RELAY_BIT != 0);
    Ipv6Addr::new(0x2001, 0xdb8, 2, 0, 0, 0, 0, relay)
}

fn port(visitor: u32) -> String {
    format!("port-{}", visitor & !RELAY_BIT)
}

/// Starts the lookup's servers. Returns them with the table for the store nodes' files.
pub(super) fn start_lookup(lab: &Lab) -> Result<(Vec<LookupServer>, String)> {
    let secret = lab.dir().join("crm.secret");
    std::fs::write(&secret, format!("whsec_{}", "AbCd".repeat(8)))?;
    std::fs::set_permissions(&secret, PermissionsExt::from_mode(0o600))?;

    let started = Instant::now();
    let respond = move |request| answer(&request, started.elapsed().as_secs() / MOVE_INTERVAL_SECS);
    let mut servers = Vec::new();
    for node in STORES {
        let listener = lab.inside(node, || TcpListener::bind(LOOKUP_ADDRESS))??;
        servers.push(LookupServer::start(listener, respond)?);
    }

    let table = format!(
        "\n[[lookup]]\nname = 'crm'\nurl = 'http://{LOOKUP_ADDRESS}/'\nsecret_file = {secret:?}\nrefresh = '10s'\n"
    );
    Ok((servers, table))
}

/// Gives evenly spaced lines a fixed address, and the others the pool.
fn answer(request: &Value, moves: u64) -> Response {
    let relay: Ipv6Addr = request["link_address"].as_str()?.parse().ok()?;
    let visitor =
        (0..VISITORS).find(|n| link_address(*n) == relay && request["interface_id"] == port(*n))?;

    let moves = u32::try_from(moves).ok()?;
    let owner = |n: u16| (u32::from(n) * VISITORS / u32::from(ANSWERS) + moves) % VISITORS;
    let body = match (0..ANSWERS).find(|n| owner(*n) == visitor) {
        Some(n) => json!({
            "addresses": [answered(n).to_string()],
            "preferred_lifetime": "4s",
            "valid_lifetime": "8s",
        }),
        None => json!({}),
    };

    Some((200, body.to_string()))
}
