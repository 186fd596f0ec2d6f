//! Which router is plugged into which line, and what that line's relays forward.

use std::net::Ipv6Addr;
use std::time::Duration;

use leasehold_frontend_core::codec::relay_encode::ForwardLevel;
use leasehold_frontend_core::codec::wire::opt;
use leasehold_frontend_core::codec::{RawOption, RelayHeader, Writer, encode_relay_forward};
use leasehold_model::relay_path;
use leasehold_proto::lease::{Lease, LeaseExtra};
use leasehold_proto::time::LocalTime;
use leasehold_proto::v1;
use rand::RngExt;

use crate::sim::client::ClientState;
use crate::sim::clock::ms;
use crate::sim::network::client_address;
use crate::sim::responses::Transmission;
use crate::sim::world::{World, trace};

use leasehold_frontend_core::codec::reply::RelayReply;

pub(super) const FACTORY_DUID: [u8; 10] = [0, 3, 0, 1, 2, 0, 0, 0, 0xff, 0xff];

/// A subscriber's line. Even and odd lines are on two access nodes, which name their ports alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Line(pub(super) usize);

const BALANCER: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 2, 0, 0, 0xb, 0, 1);
const CLONED_ADDRESS: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0xc, 0, 0, 1);

fn mac_of(router: usize) -> [u8; 6] {
    let [.., high, low] = router.to_be_bytes();
    [2, 0, 0, 1, high, low]
}

impl Line {
    /// The relay adds no identifier to the messages of this line. Few runs have it.
    pub(super) const ANONYMOUS: Self = Self(8);

    pub(super) fn port(self) -> Vec<u8> {
        if self == Self::ANONYMOUS {
            return Vec::new();
        }
        format!("port-{}", self.0 / 2).into_bytes()
    }

    pub(super) fn subscriber_id(self) -> Vec<u8> {
        format!("line-{}", self.0).into_bytes()
    }

    /// The address of the first or second relay of its access node.
    pub(super) fn relay(self, which: u16) -> Ipv6Addr {
        let node = u16::from(self.0 % 2 == 1);
        Ipv6Addr::new(0x2001, 0xdb8, 2, 0, 0, 0xe, node, which)
    }
}

impl World {
    /// Plugs a router into each line, and leaves the others switched off.
    pub(in crate::sim) fn wire_routers(&mut self) {
        let access = self.plan.access;
        for router in 0..self.clients.len() {
            if access.has_factory_duids && router % 3 != 2 {
                self.clients[router].duid = FACTORY_DUID.to_vec();
            }
            self.unplug(router);
        }

        // After a regional power cut, all routers start at once.
        let spread = [0, 7][usize::from(self.plan.seed.is_multiple_of(2))];
        for line in self.lines() {
            self.plug_new_router(line, Duration::from_secs(6 + spread * line.0 as u64));
        }
    }

    pub(super) fn lines(&self) -> impl Iterator<Item = Line> + use<> {
        (0..self.plan.access.lines).map(Line)
    }

    /// The line that relay data really came from.
    pub(super) fn line_of(&self, path: &v1::RelayPath) -> Option<Line> {
        self.lines().find(|line| {
            line.port() == path.interface_id
                && (0..2).any(|which| path.relay == line.relay(which).octets())
        })
    }

    fn peer_address(&self, router: usize) -> Ipv6Addr {
        if self.plan.access.has_cloned_addresses && self.clients[router].duid == FACTORY_DUID {
            CLONED_ADDRESS
        } else {
            client_address(router)
        }
    }

    /// Whether relay data really came from this router.
    pub(super) fn is_sender(&self, router: usize, path: &v1::RelayPath) -> bool {
        path.peer_address == self.peer_address(router).octets()
            && (path.link_layer.is_empty() || path.link_layer == mac_of(router))
    }

    /// The clients to which relays deliver a Relay-reply that was sent to `destination`.
    pub(in crate::sim) fn recipients(
        &self,
        destination: Ipv6Addr,
        reply: &RelayReply<'_>,
    ) -> Vec<usize> {
        let innermost = reply.levels.last().expect("a Relay-reply has a level");
        if innermost.header.peer_address != CLONED_ADDRESS {
            return self.clients_at(innermost.header.peer_address);
        }

        let relay = match &reply.levels[..] {
            [outer, _] => outer.header.peer_address,
            _ => destination,
        };
        let port = innermost
            .options
            .into_iter()
            .find(|option| option.code == opt::INTERFACE_ID);
        let path = v1::RelayPath {
            relay: relay.octets().to_vec(),
            interface_id: port.map_or(Vec::new(), |option| option.data.to_vec()),
            ..Default::default()
        };
        let line = self.line_of(&path);

        // Routers that have left the line ignore it, because their exchange is over.
        let visits = self.subscribers.visited.iter();
        visits
            .filter(|(router, on)| {
                Some(*on) == line && self.peer_address(*router) == CLONED_ADDRESS
            })
            .map(|(router, _)| *router)
            .collect()
    }

    /// Whether a lease was recorded for this client, or for an earlier router on its line.
    pub(in crate::sim) fn is_lease_of(&self, client: usize, lease: &Lease) -> bool {
        let mut path = None;
        if let Some(relay) = lease.extra.as_ref().and_then(LeaseExtra::relay) {
            relay_path::parse_into(relay, &mut path);
        }

        match path.zip(self.subscribers.plugged.get(&client)) {
            Some((path, line)) => {
                self.is_sender(client, &path) || self.line_of(&path) == Some(*line)
            }
            None => lease.binding.duid.as_bytes() == self.clients[client].duid,
        }
    }

    /// Whether reservations by Interface-Id name a relay. That needs the current log format.
    pub(super) fn names_relays(&self) -> bool {
        self.plan.access.has_named_relays && self.plan.upgrade_at == 0
    }

    /// Whether one reservation matches both lines.
    pub(super) fn match_one_host(&self, one: Line, other: Line) -> bool {
        one == other || !self.names_relays() && self.look_alike(one, other)
    }

    /// Whether both lines have the same identifier.
    pub(super) fn look_alike(&self, one: Line, other: Line) -> bool {
        one == other || !self.plan.access.has_subscriber_ids && one.port() == other.port()
    }

    pub(super) fn routers_on(&self, line: Line) -> Vec<usize> {
        let plugged = self.subscribers.plugged.iter();
        plugged
            .filter(|(_, on)| **on == line)
            .map(|(router, _)| *router)
            .collect()
    }

    /// Returns the router, unless there is none left.
    pub(super) fn plug_new_router(&mut self, line: Line, delay: Duration) -> Option<usize> {
        let router = self.subscribers.next_router;
        self.clients.get(router)?;
        self.subscribers.next_router += 1;

        // Two running routers with one DUID on one line are clones, which other runs cover.
        for other in self.routers_on(line) {
            if self.clients[other].duid == self.clients[router].duid {
                self.unplug(other);
            }
        }
        self.plug(router, line, delay);
        Some(router)
    }

    /// The router starts after `delay`, with the leases that it remembers.
    pub(super) fn plug(&mut self, router: usize, line: Line, delay: Duration) {
        trace!(
            self,
            "client {router} (DUID {}) is plugged into {line:?}", self.clients[router].duid[9]
        );
        self.subscribers.plugged.insert(router, line);
        self.subscribers.visited.insert((router, line));
        self.oracle.connect(router, line.0);

        let now = self.clients[router].clock.local(self.now);
        self.clients[router].state = ClientState::Away(now + delay);
        self.client_schedule_wake(router);
    }

    pub(super) fn unplug(&mut self, router: usize) {
        if self.subscribers.plugged.remove(&router).is_some() {
            trace!(self, "client {router} is unplugged");
        }
        self.oracle.disconnect(router);
        self.subscribers.observed.inheritances.remove(&router);

        self.clients[router].exchange = None;
        self.clients[router].state = ClientState::Away(LocalTime::NEVER);
        self.client_schedule_wake(router);
    }

    /// Whether a router that has released its leases asks for new ones at once, as after a PPPoE reconnect. That is safe
    /// only if every frontend gets both messages in order.
    pub(in crate::sim) fn reconnects_at_once(&mut self, router: usize) -> bool {
        let client = &self.clients[router];
        let was_answered_at_once = client
            .exchange
            .as_ref()
            .is_some_and(|exchange| self.now - exchange.first_sent_at < ms(50));
        let is_in_order = self.conditions.loss == 0.0
            && self.conditions.slow == 0.0
            && self.fronts.iter().all(|front| !front.is_paused());

        let reconnects = self.plan.has_lines()
            && client.state == ClientState::Releasing
            && was_answered_at_once
            && is_in_order
            && self.rng.random_bool(0.7);
        self.counts.routers_reconnected += u64::from(reconnects);
        reconnects
    }

    /// Relays a router's message from its line.
    pub(in crate::sim) fn forward_from_line(&mut self, transmission: Transmission, message: &[u8]) {
        let access = self.plan.access;
        let line = self.subscribers.plugged[&transmission.client];
        let port = line.port();
        let subscriber_id = line.subscriber_id();
        let link_layer = [&[0, 1], &mac_of(transmission.client)[..]].concat();

        let has_identifier = line != Line::ANONYMOUS;
        let mut options = Vec::new();
        for (is_sent, code, data) in [
            (has_identifier, opt::INTERFACE_ID, &port),
            (
                has_identifier && access.has_subscriber_ids,
                opt::SUBSCRIBER_ID,
                &subscriber_id,
            ),
            (
                access.has_cloned_addresses,
                opt::CLIENT_LINKLAYER_ADDR,
                &link_layer,
            ),
        ] {
            if is_sent {
                options.push(RawOption { code, data });
            }
        }

        for which in 0..=u16::from(access.has_redundant_relays) {
            let mut source = line.relay(which);
            let mut levels = vec![ForwardLevel {
                header: RelayHeader {
                    hop_count: 0,
                    link_address: source,
                    peer_address: self.peer_address(transmission.client),
                },
                options: &options,
            }];
            if access.has_balancer {
                levels[0].header.link_address = Line(0).relay(0);
                let header = RelayHeader {
                    hop_count: 1,
                    link_address: Ipv6Addr::UNSPECIFIED,
                    peer_address: source,
                };
                levels.insert(
                    0,
                    ForwardLevel {
                        header,
                        options: &[],
                    },
                );
                source = BALANCER;
            }

            let mut bytes = Vec::new();
            encode_relay_forward(&levels, &mut Writer::new(&mut bytes, 1400), |w| {
                w.raw(message)
            })
            .expect("the message is far below the limit");
            self.send_to_frontends(transmission, bytes, source, false);
        }
    }
}
