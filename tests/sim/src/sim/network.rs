//! The datagram network between clients, relays and frontends, with loss, duplication, delay and reordering.
//!
//! The delay in either direction never exceeds the packet delay that R4 assumes.

use super::clock::{Nanos, ms};
use super::responses::Transmission;
use super::world::{Event, World};
use leasehold_frontend_core::codec::reply::{ServerMessage, ServerMessageKind, unwrap_relay_reply};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_frontend_core::engine::ReplyTo;
use leasehold_proto::v1;
use rand::RngExt;
use std::hash::Hash;
use std::net::Ipv6Addr;
use std::sync::Arc;

/// ff02::1:2.
pub(super) const ALL_SERVERS: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 1, 2);
/// Below the 5 s in R4's safety margin by more than any clock drift.
const PACKET_DELAY_MAX: Nanos = ms(4900);
/// Interface of every frontend on the link of direct clients.
pub(super) const LINK_INTERFACE: u32 = 2;
/// Interface of every frontend towards relays.
pub(super) const RELAY_INTERFACE: u32 = 3;

/// Path index for directly attached clients.
pub(super) const DIRECT: usize = 0;
/// Path index for relayed clients.
pub(super) const RELAYED: usize = 1;

/// The current fault rates of the datagram network.
#[derive(Debug, Clone, Copy)]
pub(super) struct NetworkConditions {
    /// Probability that a datagram is lost.
    pub(super) loss: f64,
    /// Probability that it arrives twice.
    pub(super) repeat: f64,
    /// Probability that it takes up to seconds instead of milliseconds.
    pub(super) slow: f64,
}

impl NetworkConditions {
    pub(super) const PERFECT: Self = Self {
        loss: 0.0,
        repeat: 0.0,
        slow: 0.0,
    };
}

/// The link-local address of a client.
pub(super) fn client_address(client: usize) -> Ipv6Addr {
    let low = u16::try_from(client).expect("a run has fewer than 65,536 clients");
    Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0xc, low)
}

fn client_at(address: Ipv6Addr) -> Option<usize> {
    match address.segments() {
        [0xfe80, 0, 0, 0, 0, 0, 0xc, low] => Some(usize::from(low)),
        _ => None,
    }
}

/// The address to which relays send for this frontend process.
pub(super) fn frontend_address(slot: usize) -> Ipv6Addr {
    let low = u16::try_from(slot).expect("a run has a handful of frontends");
    Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0, 0, 0, 0xf, low)
}

/// A datagram in flight to a frontend.
#[derive(Debug, Clone)]
pub(super) struct Datagram {
    pub(super) bytes: Arc<[u8]>,
    pub(super) source: Ipv6Addr,
    pub(super) destination: Ipv6Addr,
    pub(super) interface_index: u32,
    pub(super) transmission: Transmission,
}

impl World {
    /// Sends one datagram of a client or relay towards every frontend.
    pub(super) fn send_to_frontends(
        &mut self,
        transmission: Transmission,
        bytes: Vec<u8>,
        source: Ipv6Addr,
        direct: bool,
    ) {
        let bytes: Arc<[u8]> = bytes.into();
        for slot in 0..self.fronts.len() {
            for delay in self.delivery_delays() {
                let (destination, interface_index) = if direct {
                    (ALL_SERVERS, LINK_INTERFACE)
                } else {
                    (frontend_address(slot), RELAY_INTERFACE)
                };
                let datagram = Datagram {
                    bytes: Arc::clone(&bytes),
                    source,
                    destination,
                    interface_index,
                    transmission,
                };
                self.after(delay, Event::Datagram { slot, datagram });
            }
        }
    }

    /// Sends one reply of a frontend to its client, through relays if the message came through them.
    pub(super) fn send_to_client(&mut self, slot: usize, to: ReplyTo, bytes: &[u8]) {
        let relayed = bytes.first() == Some(&msg::RELAY_REPLY);
        let front = &self.fronts[slot];
        if front.tx_blocked[usize::from(relayed)] > 0 || (!relayed && front.link_down > 0) {
            self.counts.datagrams_lost += 1;
            return;
        }
        let (clients, payload) = if relayed {
            let Ok(reply) = unwrap_relay_reply(bytes) else {
                self.fail("a frontend sent a Relay-reply that cannot be read".to_owned());
                return;
            };
            (self.recipients(to.address, &reply), reply.payload)
        } else {
            (self.clients_at(to.address), bytes)
        };
        if clients.is_empty() {
            self.fail(format!(
                "frontend {slot} sent a reply to {}, where no client is",
                to.address
            ));
            return;
        }
        self.count_double_answer(slot, clients[0], payload);
        let payload: Arc<[u8]> = payload.into();
        (self.now, slot, &clients, &payload).hash(&mut self.digest);
        for delay in self.delivery_delays() {
            for client in clients.iter().copied() {
                self.after(
                    delay,
                    Event::ToClient {
                        client,
                        slot,
                        bytes: Arc::clone(&payload),
                    },
                );
            }
        }
    }

    fn count_double_answer(&mut self, slot: usize, client: usize, payload: &[u8]) {
        // With `answering = "any"`, both partners are meant to answer.
        if self
            .plan
            .network
            .relationships
            .iter()
            .any(|r| r.answering() == v1::Answering::Any)
        {
            return;
        }
        let Ok(response) = ServerMessage::decode(payload) else {
            return;
        };
        let count = match response.kind {
            ServerMessageKind::Advertise => &mut self.counts.double_advertises,
            ServerMessageKind::Reply => &mut self.counts.double_replies,
            ServerMessageKind::AddrRegReply => return,
        };
        *count += u64::from(self.responses.record_response(slot, client, &response));
    }

    /// The clients that receive datagrams for an address: its link-local owner, or all that have generated it.
    pub(super) fn clients_at(&self, address: Ipv6Addr) -> Vec<usize> {
        match client_at(address) {
            Some(client) => Some(client)
                .into_iter()
                .filter(|c| *c < self.clients.len())
                .collect(),
            None => self.own_addresses.users(address.to_bits()),
        }
    }

    /// Draws a delay for each copy of a datagram: none if it is lost, two if it is duplicated.
    fn delivery_delays(&mut self) -> Vec<Nanos> {
        let conditions = self.conditions;
        self.counts.datagrams += 1;
        if self.rng.random_bool(conditions.loss) {
            self.counts.datagrams_lost += 1;
            return Vec::new();
        }
        let copies = if self.rng.random_bool(conditions.repeat) {
            2
        } else {
            1
        };
        (0..copies)
            .map(|_| {
                if self.rng.random_bool(conditions.slow) {
                    self.rng.random_range(0..PACKET_DELAY_MAX)
                } else {
                    self.rng.random_range(ms(1) / 10..ms(20))
                }
            })
            .collect()
    }
}
