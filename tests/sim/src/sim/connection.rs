//! Simulated TCP connections between frontends and store nodes.
//!
//! Messages are encoded, delayed and decoded, and arrive in order without gaps. A *cut* buffers them in one or both
//! directions until it heals or an end times out. A *break* loses the messages in flight, and the two ends notice at
//! different times.

use super::clock::{Nanos, ms, secs};
use super::frontend::Input;
use super::store::node_of;
use super::world::{Event, World, trace};
use leasehold_model::session::{FRONTEND_LEVEL, FromStore, StreamEncoder, ToStore};
use leasehold_proto::v1;
use prost::Message;
use rand::RngExt;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

const KEEPALIVE_TIMEOUT: Nanos = secs(5);
/// Delay between connection attempts.
const REDIAL_DELAY: std::ops::Range<Nanos> = ms(50)..ms(400);

/// One direction of a connection.
#[derive(Debug, Default)]
struct Pipe {
    last_arrival: Nanos,
    held: VecDeque<Arc<[u8]>>,
    received_at: Nanos,
}

#[derive(Debug)]
pub(super) struct Connection {
    slot: usize,
    front_life: u64,
    node: usize,
    node_life: u64,
    up: Pipe,
    down: Pipe,
    encoder: StreamEncoder,
    /// The frontend's end is open.
    front_open: bool,
    /// The store's end is open.
    node_open: bool,
    /// Messages in flight are lost.
    broken: bool,
}

/// All connections, and which directions are cut.
#[derive(Debug, Default)]
pub(super) struct Connections {
    all: BTreeMap<u64, Connection>,
    last: u64,
    /// The number of active cuts for each frontend slot and node: (towards the store, towards the frontend).
    pub(super) cuts: BTreeMap<(usize, usize), (u32, u32)>,
    /// The maximum delay of each frontend slot that has a slow connection.
    pub(super) slow: BTreeMap<usize, Nanos>,
    /// The bytes per second of each frontend slot that has a narrow link.
    pub(super) narrow: BTreeMap<usize, u64>,
}

impl Connections {
    /// How long a message occupies a connection's link.
    fn transmission_time(&self, id: u64, message: &[u8]) -> Nanos {
        let rate = self.all.get(&id).and_then(|c| self.narrow.get(&c.slot));
        rate.map_or(0, |rate| secs(message.len() as u64) / rate)
    }

    fn is_cut_up(&self, slot: usize, node: usize) -> bool {
        self.cuts.get(&(slot, node)).is_some_and(|c| c.0 > 0)
    }

    fn is_cut_down(&self, slot: usize, node: usize) -> bool {
        self.cuts.get(&(slot, node)).is_some_and(|c| c.1 > 0)
    }
}

impl World {
    // ---- the frontend's end

    /// Tries to connect a disconnected frontend to one node.
    pub(super) fn dial(&mut self, slot: usize, life: u64) {
        let nodes = self.store.nodes.len();
        let front = &mut self.fronts[slot];
        if front.generation != life || !front.up || front.connection.is_some() {
            return;
        }
        front.dialling = false;
        let node = match front.leader_hint.take() {
            Some(name) => node_of(&name).unwrap_or(0),
            None => {
                front.next_node = (front.next_node + 1) % nodes;
                front.next_node
            }
        };
        let reachable = self.store.nodes[node].up
            && !self.connections.is_cut_up(slot, node)
            && !self.connections.is_cut_down(slot, node);
        if !reachable {
            self.dial_later(slot);
            return;
        }
        self.connections.last += 1;
        let id = self.connections.last;
        let connection = Connection {
            encoder: StreamEncoder::default(),
            slot,
            front_life: life,
            node,
            node_life: self.store.nodes[node].generation,
            up: Pipe {
                received_at: self.now,
                ..Pipe::default()
            },
            down: Pipe {
                received_at: self.now,
                ..Pipe::default()
            },
            front_open: true,
            node_open: true,
            broken: false,
        };
        self.connections.all.insert(id, connection);
        self.fronts[slot].connection = Some(id);
        self.fronts[slot].connection_history = self.store.history;
        let delay = self.rng.random_range(ms(1)..ms(10));
        self.after(delay, Event::Dialled { connection: id });
    }

    /// Notifies the frontend that the connection is established.
    pub(super) fn dialled(&mut self, id: u64) {
        let Some(connection) = self.connections.all.get(&id) else {
            return;
        };
        if connection.front_open {
            let slot = connection.slot;
            self.front_deliver(slot, Input::Connected { connection: id });
        }
    }

    pub(super) fn dial_later(&mut self, slot: usize) {
        let front = &mut self.fronts[slot];
        if front.dialling || !front.up {
            return;
        }
        front.dialling = true;
        let generation = front.generation;
        let delay = self.rng.random_range(REDIAL_DELAY);
        self.after(delay, Event::Dial { slot, generation });
    }

    /// A frontend sends a message to the store.
    pub(super) fn send_up(&mut self, id: u64, message: &ToStore) {
        let bytes: Arc<[u8]> = v1::FrontendMessage::from(message).encode_to_vec().into();
        if self
            .connections
            .all
            .get(&id)
            .is_some_and(|c| c.front_open && !c.broken)
        {
            let delay = self.pipe_delay(id);
            let transmission = self.connections.transmission_time(id, &bytes);
            let Some(connection) = self.connections.all.get_mut(&id) else {
                return;
            };
            let at = (self.now + delay).max(connection.up.last_arrival + 1) + transmission;
            connection.up.last_arrival = at;
            self.at(
                at,
                Event::Up {
                    connection: id,
                    bytes,
                },
            );
        }
    }

    /// Delivers a message to its node, or buffers it if that direction is cut.
    pub(super) fn deliver_up(&mut self, id: u64, bytes: Arc<[u8]>) {
        let Some(connection) = self.connections.all.get_mut(&id) else {
            return;
        };
        if connection.broken || !connection.node_open {
            return;
        }
        let slot = connection.slot;
        let node = connection.node;
        if self.store.nodes[node].generation != connection.node_life {
            return;
        }

        if self
            .connections
            .cuts
            .get(&(slot, node))
            .is_some_and(|c| c.0 > 0)
            || !connection.up.held.is_empty()
        {
            connection.up.held.push_back(bytes);
            return;
        }

        connection.up.received_at = self.now;
        let message = v1::FrontendMessage::decode(&bytes[..]).map_err(|e| e.to_string());
        match message.and_then(|m| ToStore::try_from(&m).map_err(|e| e.to_string())) {
            Ok(message) => self.store_receive(node, slot, id, message),
            Err(error) => self.fail(format!(
                "the store cannot read what frontend {slot} sent: {error}"
            )),
        }
    }

    // ---- the store's end

    /// The store sends a message to a frontend.
    pub(super) fn send_down(&mut self, id: u64, message: &FromStore) {
        let Some(connection) = self.connections.all.get_mut(&id) else {
            return;
        };
        let encoded = connection.encoder.encode(message, FRONTEND_LEVEL);
        let bytes: Arc<[u8]> = encoded.encode_to_vec().into();

        if self
            .connections
            .all
            .get(&id)
            .is_some_and(|c| c.node_open && !c.broken)
        {
            let delay = self.pipe_delay(id);
            let transmission = self.connections.transmission_time(id, &bytes);
            let Some(connection) = self.connections.all.get_mut(&id) else {
                return;
            };
            let at = (self.now + delay).max(connection.down.last_arrival + 1) + transmission;
            connection.down.last_arrival = at;
            if let FromStore::Welcome(_) = message {
                let slot = connection.slot;
                self.record_admission(slot);
            }
            self.at(
                at,
                Event::Down {
                    connection: id,
                    bytes,
                },
            );
        }
    }

    /// Delivers a message to its frontend, or buffers it if that direction is cut.
    pub(super) fn deliver_down(&mut self, id: u64, bytes: Arc<[u8]>) {
        let Some(connection) = self.connections.all.get_mut(&id) else {
            return;
        };
        if connection.broken || !connection.front_open {
            return;
        }
        let slot = connection.slot;
        let node = connection.node;
        if self.fronts[slot].generation != connection.front_life {
            return;
        }

        if self
            .connections
            .cuts
            .get(&(slot, node))
            .is_some_and(|c| c.1 > 0)
            || !connection.down.held.is_empty()
        {
            connection.down.held.push_back(bytes);
            return;
        }

        connection.down.received_at = self.now;
        self.front_deliver(
            slot,
            Input::Store {
                connection: id,
                bytes,
            },
        );
    }

    /// Closes the store's end. Messages already sent still arrive.
    pub(super) fn close_from_store(&mut self, id: u64) {
        let Some(connection) = self.connections.all.get_mut(&id) else {
            return;
        };
        connection.node_open = false;
        let at = self.now.max(connection.down.last_arrival) + ms(1);
        self.at(at, Event::DownClosed { connection: id });
    }

    /// Closes the frontend's end. Messages already sent still arrive.
    pub(super) fn close_from_front(&mut self, id: u64) {
        let Some(connection) = self.connections.all.get_mut(&id) else {
            return;
        };
        if !connection.front_open {
            return;
        }
        connection.front_open = false;
        let slot = connection.slot;
        let at = self.now.max(connection.up.last_arrival) + ms(1);
        self.at(at, Event::UpClosed { connection: id });
        if self.fronts[slot].connection == Some(id) {
            self.fronts[slot].connection = None;
            self.dial_later(slot);
        }
    }

    // ---- teardown

    /// Notifies the store's end that the connection has closed.
    pub(super) fn on_up_closed(&mut self, id: u64) {
        let Some(connection) = self.connections.all.get_mut(&id) else {
            return;
        };
        if std::mem::take(&mut connection.node_open) {
            let node = connection.node;
            let life = connection.node_life;
            if self.store.nodes[node].generation == life {
                self.store_disconnect(node, id);
            }
        }
        self.remove_if_closed(id);
    }

    /// Notifies the frontend's end that the connection has closed.
    pub(super) fn on_down_closed(&mut self, id: u64) {
        let Some(connection) = self.connections.all.get_mut(&id) else {
            return;
        };
        if !connection.down.held.is_empty() && !connection.broken {
            // The end of the stream is held back like the messages before it.
            connection.broken = true;
        }
        if std::mem::take(&mut connection.front_open) {
            let slot = connection.slot;
            if self.fronts[slot].generation == connection.front_life {
                self.front_deliver(slot, Input::Disconnected { connection: id });
            }
        }
        self.remove_if_closed(id);
    }

    fn remove_if_closed(&mut self, id: u64) {
        if self
            .connections
            .all
            .get(&id)
            .is_some_and(|c| !c.front_open && !c.node_open)
        {
            self.connections.all.remove(&id);
        }
    }

    /// Breaks a connection, losing the messages in flight. Each end notices after its own random delay.
    fn break_connection(&mut self, id: u64, notice_max: Nanos) {
        let Some(connection) = self.connections.all.get_mut(&id) else {
            return;
        };
        if connection.broken {
            return;
        }
        connection.broken = true;
        self.counts.connections_broken += 1;
        let up = self.rng.random_range(0..=notice_max);
        let down = self.rng.random_range(0..=notice_max);
        self.after(up, Event::UpClosed { connection: id });
        self.after(down, Event::DownClosed { connection: id });
    }

    /// Breaks all connections of a frontend.
    pub(super) fn break_connections_of_front(&mut self, slot: usize, notice_max: Nanos) {
        for id in self.connections_where(|c| c.slot == slot) {
            self.break_connection(id, notice_max);
        }
    }

    /// Breaks all connections of a node that has stopped.
    pub(super) fn break_connections_of_node(&mut self, node: usize) {
        for id in self.connections_where(|c| c.node == node) {
            self.break_connection(id, ms(500));
        }
    }

    fn connections_where(&self, predicate: impl Fn(&Connection) -> bool) -> Vec<u64> {
        self.connections
            .all
            .iter()
            .filter(|(_, c)| predicate(c))
            .map(|(id, _)| *id)
            .collect()
    }

    /// After a cut has ended, delivers the messages that were held back.
    pub(super) fn release_held(&mut self) {
        for id in self.connections_where(|c| !c.up.held.is_empty() || !c.down.held.is_empty()) {
            let Some(connection) = self.connections.all.get(&id) else {
                continue;
            };
            let slot = connection.slot;
            let node = connection.node;
            if !self.connections.is_cut_up(slot, node) {
                let held = self
                    .connections
                    .all
                    .get_mut(&id)
                    .map(|c| std::mem::take(&mut c.up.held));
                for bytes in held.unwrap_or_default() {
                    self.deliver_up(id, bytes);
                }
            }
            if !self.connections.is_cut_down(slot, node) {
                let held = self
                    .connections
                    .all
                    .get_mut(&id)
                    .map(|c| std::mem::take(&mut c.down.held));
                for bytes in held.unwrap_or_default() {
                    self.deliver_down(id, bytes);
                }
            }
        }
    }

    /// Emulates keepalives by breaking a connection that has been idle for too long.
    pub(super) fn check_keepalive(&mut self, slot: usize) {
        let Some(id) = self.fronts[slot].connection else {
            return;
        };
        if self.connections.slow.contains_key(&slot) {
            // Slow connections are kept alive by something else, such as a proxy.
            return;
        }
        let Some(connection) = self.connections.all.get(&id) else {
            return;
        };
        let now = self.now;
        let silent = |pipe: &Pipe| now.saturating_sub(pipe.received_at) > KEEPALIVE_TIMEOUT;
        if silent(&connection.down) || silent(&connection.up) {
            trace!(self, "connection {id} of frontend {slot} timed out");
            self.break_connection(id, secs(2));
        }
    }

    fn pipe_delay(&mut self, id: u64) -> Nanos {
        let slot = self.connections.all.get(&id).map(|c| c.slot);
        if let Some(max_delay) = slot.and_then(|s| self.connections.slow.get(&s)).copied() {
            return self.rng.random_range(0..=max_delay);
        }
        if self.healed_at.is_none() && self.rng.random_bool(0.01) {
            self.rng.random_range(0..ms(800))
        } else {
            self.rng.random_range(ms(1) / 10..ms(4))
        }
    }
}
