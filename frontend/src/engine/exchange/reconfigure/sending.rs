//! Working through orders and sending the Reconfigures that are due, a limited number in each turn.
//!
//! Owns the choice of clients that this frontend asks. They accepted Reconfigure and were given a key (SV-401). Their
//! leases are of this frontend's relationships, on links that use Reconfigure. And this frontend is the partner that
//! would answer them, by the same rules as for messages. Owns also the way to each client: directly, or back through
//! its relays (SV-406). A Reconfigure promises nothing; it leaves with the replies of its batch. Source: RFC 9915
//! §18.3.11, §19.3.

use super::super::claim::LinkAndServer;
use super::super::desk::Desk;
use super::super::pools::Topology;
use super::super::turn::{first_server, is_mine};
use super::rkap::write_reconfigure;
use super::{
    AskedClient, JUDGED_AGAIN_AFTER, LEFT_MAX, PACE_EVERY, RECORDS_PER_PACE, SENDS_PER_PACE, key_of_client,
};
use crate::codec::wire::CLIENT_PORT;
use crate::codec::{RelayChain, Writer, encode_relay_reply};
use crate::engine::exchange::reply::PAYLOAD_LEN_MAX;
use crate::engine::leases::Acceptor;
use crate::engine::{ReplySink, ReplyTo};
use leasehold_proto::lease::RelayData;
use leasehold_proto::reconfigure::{ReconfigureMessage, ReconfigureOrder, ReconfigureWhom};
use leasehold_proto::words::PoolId;
use std::sync::Arc;

/// What became of a Reconfigure that was due.
enum Sending {
    Sent,
    /// The Reply that gives the client its key may still wait for its commit (SV-401). Nothing is sent, but this counts
    /// as a try. The next try comes two seconds later; by default no Reply waits that long.
    TooEarly,
    /// The partner has heard the client since the Reconfigure was sent.
    Heard,
    /// The last Reconfigure was sent, and the client did not answer.
    Unanswered,
    /// The lease has ended, its link does not use Reconfigure, or there is no way to the client.
    Gone,
}

impl<S: ReplySink> Desk<'_, S> {
    /// Takes an order from the store.
    pub(in crate::engine) fn take_order(&mut self, order: Arc<ReconfigureOrder>) {
        if !self.exchange.reconfigures.take_order(order, self.leases.records_epoch()) {
            self.counters.reconfigure_orders_dropped += 1;
        }
    }

    /// Does the next turn of work, if it is due.
    pub(in crate::engine::exchange) fn reconfigure(&mut self) {
        let reconfigures = &mut self.exchange.reconfigures;
        if reconfigures.next_due().is_none_or(|due| due > self.now) {
            return;
        }
        reconfigures.next_pace = self.now + PACE_EVERY;
        if !self.leases.asks_clients() {
            return;
        }
        let Some(topology) = self.local.topology() else { return };
        self.judge_again(topology);
        self.walk_on(topology);
        self.send_due(topology);
    }

    /// Goes on searching the records for clients of the first order.
    fn walk_on(&mut self, topology: &Topology) {
        let Some(mut walk) = self.exchange.reconfigures.walks.pop_front() else { return };
        let epoch = self.leases.records_epoch();
        if walk.epoch != epoch {
            (walk.at, walk.epoch) = (0, epoch);
        }
        let end = self.leases.records_end();
        let until = walk.at.saturating_add(RECORDS_PER_PACE).min(end);
        let mut found = 0;
        while walk.at < until && found < SENDS_PER_PACE && self.exchange.reconfigures.clients.has_room() {
            if let Some((key, asked, is_mine)) = self.to_ask(topology, &walk.order, walk.at) {
                let reconfigures = &mut self.exchange.reconfigures;
                if is_mine && walk.asked.insert(key) {
                    reconfigures.clients.ask(self.now, key, asked);
                    found += 1;
                } else if !is_mine && reconfigures.left.len() < LEFT_MAX {
                    reconfigures.left.push_back((self.now + JUDGED_AGAIN_AFTER, key, asked));
                }
            }
            walk.at += 1;
        }
        if walk.at < end {
            self.exchange.reconfigures.walks.push_front(walk);
        }
    }

    /// The client of a record if the order includes it, and whether this frontend is the one to ask it.
    fn to_ask(
        &self,
        topology: &Topology,
        order: &ReconfigureOrder,
        at: u32,
    ) -> Option<(u64, AskedClient, bool)> {
        let acceptor = self.leases.acceptor_at(at)?;
        let binding = acceptor.binding;
        let is_meant = match &order.whom {
            ReconfigureWhom::Client(duid) => binding.duid == *duid,
            ReconfigureWhom::Link(link) => binding.link == *link,
            ReconfigureWhom::Pool(pool) => acceptor.pool == *pool,
            ReconfigureWhom::Everyone => true,
        };
        if !is_meant {
            return None;
        }
        let (location, duid) = (location_of(topology, &acceptor)?, binding.duid.as_bytes());
        let relationship = location.relationship().id;
        let key = key_of_client(self.exchange.message_hash, relationship, binding.link, duid);
        let asked = AskedClient {
            duid: binding.duid.clone(),
            prefix: acceptor.prefix,
            message: order.message,
            replay: order.replay,
            contact: acceptor.contact,
            sent: 0,
        };
        Some((key, asked, self.is_mine_to_ask(location, &acceptor)))
    }

    fn is_mine_to_ask(&self, location: LinkAndServer<'_>, acceptor: &Acceptor<'_>) -> bool {
        let relay = acceptor.relay.relay_source.map(|(address, _)| address.to_bits());
        is_mine(&self.turn_of(location, acceptor.binding.duid.as_bytes(), relay))
    }

    /// Asks the clients that were left to the partner, if their turn has come to this frontend since.
    ///
    /// Partners receive a Reconfigure request at different times, so a client can change partners in between. Only
    /// a bounded number are rechecked, so a large request can miss some. A client that already sent the partner an
    /// Information-request may be contacted again and counted as unanswered.
    fn judge_again(&mut self, topology: &Topology) {
        let now = self.now;
        while let Some((_, key, asked)) =
            self.exchange.reconfigures.left.pop_front_if(|(due, ..)| *due <= now)
        {
            let falls_to_me = self.leases.acceptor(asked.prefix).is_some_and(|acceptor| {
                // Whatever it was asked for: a client that has extended its lease since has the present options.
                acceptor.contact <= asked.contact
                    && location_of(topology, &acceptor).is_some_and(|at| self.is_mine_to_ask(at, &acceptor))
            });
            let clients = &mut self.exchange.reconfigures.clients;
            if falls_to_me && clients.has_room() && !clients.is_asked_since(key, asked.replay) {
                clients.ask(now, key, asked);
            }
        }
    }

    fn send_due(&mut self, topology: &Topology) {
        for _ in 0..SENDS_PER_PACE {
            let Some((key, asked)) = self.exchange.reconfigures.clients.take_due(self.now) else { return };
            match self.send_to(topology, &asked) {
                Sending::Sent => {
                    self.counters.reconfigures_sent += 1;
                    self.exchange.reconfigures.clients.sent(self.now, key, asked);
                }
                Sending::TooEarly => self.exchange.reconfigures.clients.sent(self.now, key, asked),
                Sending::Heard => self.counters.reconfigures_answered += 1,
                Sending::Unanswered => self.counters.reconfigures_unanswered += 1,
                Sending::Gone => self.counters.reconfigures_ended += 1,
            }
        }
    }

    fn send_to(&mut self, topology: &Topology, asked: &AskedClient) -> Sending {
        let acceptor = self.leases.acceptor(asked.prefix);
        let acceptor = acceptor.filter(|acceptor| acceptor.binding.duid == asked.duid);
        let Some(acceptor) = acceptor else { return Sending::Gone };
        let Some(location) = location_of(topology, &acceptor) else { return Sending::Gone };
        // The partner may have heard the client and this frontend not. The record shows it: the client sent a Renew,
        // or another message that extended the lease.
        if asked.message == ReconfigureMessage::Renew && acceptor.contact > asked.contact {
            return Sending::Heard;
        }
        if asked.is_exhausted() {
            return Sending::Unanswered;
        }
        let waits = |pool| topology.pool(pool).is_some_and(|pool| pool.commit_wait_ms > 0);
        if asked.is_new() && acceptor.is_untold && waits(acceptor.pool) {
            return Sending::TooEarly;
        }
        let interface = self.local.interface_of(location.link);
        let Some(to) = way_to(acceptor.relay, interface) else { return Sending::Gone };
        let server_duid = location.relationship().server_duid.as_bytes();
        let reconfigures = &mut self.exchange.reconfigures;
        let Some(keys) = &reconfigures.keys else { return Sending::Gone };
        let key = keys.of_client(server_duid, asked.duid.as_bytes());
        let is_written = write_reconfigure(asked, server_duid, &key, &mut reconfigures.scratch).is_ok();
        if !is_written || !wrap(acceptor.relay, &reconfigures.scratch, self.replies.begin()) {
            return Sending::Gone;
        }
        self.replies.commit(to);
        Sending::Sent
    }
}

/// `None` if the lease is not of a relationship of this frontend, or its link does not use Reconfigure.
fn location_of<'t>(topology: &'t Topology, acceptor: &Acceptor<'_>) -> Option<LinkAndServer<'t>> {
    let link = topology.link_with_id(acceptor.binding.link)?;
    let server = match acceptor.pool {
        // A fixed lease does not say which server gave it.
        PoolId(0) => first_server(topology, link, acceptor.binding.duid.as_bytes())
            .filter(|at| topology.is_mine(*at))?,
        pool => topology.mine_of_pool(pool)?,
    };
    topology.link(link).reconfigure.then_some(LinkAndServer { topology, link, server })
}

/// Where a Reconfigure is sent. `None` if the address is link-local and no interface serves its link.
fn way_to(relay: RelayData<'_>, interface: Option<u32>) -> Option<ReplyTo> {
    let (address, port) = match relay.relay_source {
        Some(outermost) => outermost,
        None if relay.relay_chain.is_empty() => (relay.peer_address, CLIENT_PORT),
        // An old record, made before relays' addresses were stored.
        None => return None,
    };
    if address.is_unicast_link_local() && interface.is_none() {
        return None;
    }
    // The routing table finds the way to a relay that is not on a link of this machine.
    let is_neighbour = address.is_unicast_link_local() || relay.relay_chain.is_empty();
    let interface_index = interface.filter(|_| is_neighbour).unwrap_or_default();
    Some(ReplyTo { address, port, interface_index, source: None })
}

/// Puts a message into `out`, inside as many Relay-reply levels as the client was last heard through. False if the
/// recorded chain cannot be read, or is too long. Neither is expected, since the chain came from a valid datagram.
fn wrap(relay: RelayData<'_>, message: &[u8], out: &mut Vec<u8>) -> bool {
    if relay.relay_chain.is_empty() {
        out.extend_from_slice(message);
        return true;
    }
    let Ok(chain) = RelayChain::decode_stored(relay.relay_chain) else { return false };
    let mut writer = Writer::new(out, PAYLOAD_LEN_MAX);
    encode_relay_reply(&chain, &mut writer, |inner| inner.raw(message)).is_ok() && writer.finish().is_ok()
}
