//! A scripted DHCPv6 client that tracks its leases.
//!
//! It has at most one IA_NA and one IA_PD, with the same IAID. It sends only on demand and retransmits every second.

use super::{Pair, SentReply};
use leasehold_frontend_core::codec::relay::RelayHeader;
use leasehold_frontend_core::codec::reply::{ServerMessage, ServerMessageKind, unwrap_relay_reply};
use leasehold_frontend_core::codec::wire::{msg, opt};
use leasehold_frontend_core::codec::{IaKind, LeaseTimes, Timers, TransactionId, Writer};
use leasehold_proto::types::Prefix;
use std::net::Ipv6Addr;
use std::time::Duration;

const RETRANSMIT_INTERVAL: Duration = Duration::from_secs(1);

/// A decoded Advertise or Reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    /// The frontend that sent it.
    pub by: String,
    /// `false` for an Advertise.
    pub is_reply: bool,
    /// Time since the first transmission.
    pub latency: Duration,
    /// The number of transmissions before this response.
    pub sent: u32,
    /// Leases with their valid lifetimes in seconds, in wire order.
    pub leases: Vec<(Prefix, u32)>,
    /// Preferred lifetime, T1 and T2 of the first IA in seconds.
    pub times: (u32, u32, u32),
    /// Status codes inside IAs, in wire order.
    pub statuses: Vec<u16>,
}

impl Response {
    /// The first lease with a valid lifetime above zero.
    #[must_use]
    pub fn lease(&self) -> Option<Prefix> {
        self.leases.iter().find(|l| l.1 > 0).map(|l| l.0)
    }
}

/// A relay on the link `lan`, and what it knows about a client.
#[derive(Debug, Clone)]
pub struct Relay {
    /// The last group of its address.
    pub number: u16,
    /// Its address is in `2001:db8:SEGMENT::/64`.
    pub segment: u16,
    /// Empty if the relay sends none.
    pub interface_id: String,
    pub mac: Option<[u8; 6]>,
    /// Empty if the relay sends none.
    pub remote_id: String,
    /// Whether its messages pass through a load balancer, and have the link-address that all such relays share.
    pub is_balanced: bool,
}

impl Relay {
    #[must_use]
    pub fn new(number: u16, interface_id: &str) -> Self {
        Self {
            number,
            segment: 1,
            interface_id: interface_id.to_owned(),
            mac: None,
            remote_id: String::new(),
            is_balanced: false,
        }
    }

    #[must_use]
    pub fn address(&self) -> Ipv6Addr {
        Ipv6Addr::new(0x2001, 0xdb8, self.segment, 0, 0, 0, 0, self.number)
    }

    /// Returns the source address and the datagram.
    fn forward(&self, peer_address: Ipv6Addr, message: &[u8]) -> (Ipv6Addr, Vec<u8>) {
        if !self.is_balanced {
            return (
                self.address(),
                self.wrap(self.address(), peer_address, message),
            );
        }

        let balancer = Self::new(0xba1, "");
        let inner = self.wrap(Self::new(1, "").address(), peer_address, message);
        let mut outer = balancer.wrap(Ipv6Addr::UNSPECIFIED, self.address(), &inner);
        // The hop count.
        outer[1] = 1;
        (balancer.address(), outer)
    }

    fn wrap(&self, link_address: Ipv6Addr, peer_address: Ipv6Addr, message: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        let mut write = || {
            let mut w = Writer::new(&mut out, 1400);
            w.relay_header(
                msg::RELAY_FORWARD,
                &RelayHeader {
                    hop_count: 0,
                    link_address,
                    peer_address,
                },
            )?;
            if !self.interface_id.is_empty() {
                w.option(opt::INTERFACE_ID, self.interface_id.as_bytes())?;
            }
            if !self.remote_id.is_empty() {
                w.option(
                    opt::REMOTE_ID,
                    &[&[0, 0, 0, 9], self.remote_id.as_bytes()].concat(),
                )?;
            }
            if let Some(mac) = self.mac {
                w.option(opt::CLIENT_LINKLAYER_ADDR, &[&[0, 1], &mac[..]].concat())?;
            }
            w.option(opt::RELAY_MESSAGE, message)
        };
        write().expect("a scenario's message is short");
        out
    }
}

#[derive(Debug, Clone)]
pub struct Client {
    number: u16,
    /// The IAs that it requests.
    pub kinds: Vec<IaKind>,
    server: Option<Vec<u8>>,
    /// The leases that the client holds.
    pub leases: Vec<(IaKind, Prefix)>,
    transaction: u32,
    /// Whether every message has an Elapsed Time of 0.
    pub hides_elapsed_time: bool,
    pub duid: Vec<u8>,
    pub iaid: u32,
    pub rapid_commit: bool,
    /// Each of these forwards every message. Empty for a directly attached client.
    pub relays: Vec<Relay>,
    /// The datagrams to lose in the next exchange: one bit for each, starting with the lowest. A
    /// message counts once for each frontend, and responses count too.
    pub losses: u32,
}

impl Client {
    /// A client that requests an address.
    #[must_use]
    pub fn new(number: u16) -> Self {
        let [high, low] = number.to_be_bytes();
        Self {
            number,
            kinds: vec![IaKind::Na],
            server: None,
            leases: Vec::new(),
            transaction: u32::from(number) << 8,
            hides_elapsed_time: false,
            duid: vec![0, 3, 0, 1, 2, 0, 0, 0, high, low],
            iaid: 1,
            rapid_commit: false,
            relays: Vec::new(),
            losses: 0,
        }
    }

    /// A client that requests a prefix.
    #[must_use]
    pub fn with_prefix(number: u16) -> Self {
        Self {
            kinds: vec![IaKind::Pd],
            ..Self::new(number)
        }
    }

    /// A client that requests an address and a prefix.
    #[must_use]
    pub fn with_both(number: u16) -> Self {
        Self {
            kinds: vec![IaKind::Na, IaKind::Pd],
            ..Self::new(number)
        }
    }

    /// The first address or prefix that it holds.
    #[must_use]
    pub fn lease(&self) -> Option<Prefix> {
        self.leases.first().map(|l| l.1)
    }

    fn source(&self) -> Ipv6Addr {
        Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0xc, self.number)
    }

    fn message(&self, kind: u8, elapsed: Duration) -> Vec<u8> {
        let mut out = Vec::new();
        let [_, a, b, c] = self.transaction.to_be_bytes();
        let elapsed = if self.hides_elapsed_time {
            Duration::ZERO
        } else {
            elapsed
        };
        let with_server = !matches!(kind, msg::SOLICIT | msg::REBIND | msg::CONFIRM);
        let mut write = || {
            let mut w = Writer::new(&mut out, 1400);
            w.message(kind, TransactionId([a, b, c]))?;
            w.option(opt::CLIENT_ID, &self.duid)?;
            if with_server && let Some(server) = &self.server {
                w.option(opt::SERVER_ID, server)?;
            }
            w.option_u16(
                opt::ELAPSED_TIME,
                u16::try_from(elapsed.as_millis() / 10).unwrap_or(u16::MAX),
            )?;
            if self.rapid_commit && kind == msg::SOLICIT {
                w.option(opt::RAPID_COMMIT, &[])?;
            }
            for ia_kind in &self.kinds {
                w.begin_ia(*ia_kind, self.iaid, Timers::default())?;
                for (kind, prefix) in self.leases.iter().filter(|l| l.0 == *ia_kind) {
                    match kind {
                        IaKind::Na => w.ia_address(prefix.bits(), LeaseTimes::default())?,
                        IaKind::Pd => {
                            w.ia_prefix(prefix.bits(), prefix.len_bits(), LeaseTimes::default())?
                        }
                    }
                }
                w.end_option()?;
            }
            w.finish().map(|_| ())
        };
        write().expect("a scenario's message is short");
        out
    }

    fn transmit(&self, pair: &mut Pair, only: Option<&str>, message: &[u8]) {
        let mut send = |source, bytes: &[u8]| match only {
            Some(frontend) => pair.deliver(frontend, source, bytes),
            None => pair.multicast(source, bytes),
        };
        if self.relays.is_empty() {
            send(self.source(), message);
        }
        for relay in &self.relays {
            let (source, bytes) = relay.forward(self.source(), message);
            send(source, &bytes);
        }
    }

    fn loses_next(&mut self) -> bool {
        let is_lost = self.losses & 1 == 1;
        self.losses >>= 1;
        is_lost
    }

    /// Sends a message once, without waiting for a response.
    pub fn send(&mut self, pair: &mut Pair, kind: u8) {
        self.send_late(pair, kind, Duration::ZERO);
    }

    /// Like [`Client::send`], but with this Elapsed Time.
    pub fn send_late(&mut self, pair: &mut Pair, kind: u8, elapsed: Duration) {
        self.transaction += 1;
        let message = self.message(kind, elapsed);
        self.transmit(pair, None, &message);
    }

    /// Like [`Client::send`], but to one frontend.
    pub fn send_to(&mut self, pair: &mut Pair, frontend: &str, kind: u8) {
        self.transaction += 1;
        let message = self.message(kind, Duration::ZERO);
        self.transmit(pair, Some(frontend), &message);
    }

    /// Sends a message every second until it is answered or `timeout` elapses. Returns the first response.
    pub fn exchange(&mut self, pair: &mut Pair, kind: u8, timeout: Duration) -> Option<Response> {
        self.exchange_at(pair, None, kind, timeout)
    }

    /// Like [`Client::exchange`], but reaches just the frontend `only`, if set.
    pub fn exchange_at(
        &mut self,
        pair: &mut Pair,
        only: Option<&str>,
        kind: u8,
        timeout: Duration,
    ) -> Option<Response> {
        self.transaction += 1;
        pair.take_replies();

        let started = pair.now();
        let mut sent = 0;
        let mut send_at = started;
        while pair.now().saturating_since(started) <= timeout {
            if pair.now() >= send_at {
                let message = self.message(kind, pair.now().saturating_since(started));
                let frontends: Vec<String> = match only {
                    Some(frontend) => vec![frontend.to_owned()],
                    None => pair.fronts.keys().cloned().collect(),
                };
                for frontend in &frontends {
                    if !self.loses_next() {
                        self.transmit(pair, Some(frontend), &message);
                    }
                }
                sent += 1;
                send_at = pair.now() + RETRANSMIT_INTERVAL;
            }

            let mut replies = pair.take_replies();
            replies.retain(|_| !self.loses_next());
            let mut responses = replies.iter().filter_map(|h| self.read(h));
            if let Some((mut response, server)) = responses.next() {
                response.latency = pair.now().saturating_since(started);
                response.sent = sent;
                self.apply(kind, &response, server);
                return Some(response);
            }

            pair.advance(super::STEP);
        }

        None
    }

    /// Sends Solicit and Request until the client has a lease or `timeout` elapses. Returns the Reply.
    pub fn obtain(&mut self, pair: &mut Pair, timeout: Duration) -> Option<Response> {
        self.obtain_at(pair, None, timeout)
    }

    /// Like [`Client::obtain`], but reaches just the frontend `only`, if set.
    pub fn obtain_at(
        &mut self,
        pair: &mut Pair,
        only: Option<&str>,
        timeout: Duration,
    ) -> Option<Response> {
        let until = pair.now() + timeout;
        while pair.now() < until {
            let left = until.saturating_since(pair.now());
            let offer = self.exchange_at(pair, only, msg::SOLICIT, left)?;
            if offer.lease().is_none() {
                // Ignore an Advertise without leases and keep soliciting (RFC 9915 §18.2.9).
                pair.advance(RETRANSMIT_INTERVAL);
                continue;
            }
            if offer.is_reply {
                return Some(offer);
            }
            let offered = self.leases.clone();
            let response = self.exchange_at(pair, only, msg::REQUEST, left)?;
            if response.lease().is_some() {
                return Some(response);
            }
            self.leases = offered;
            self.leases.clear();
            pair.advance(RETRANSMIT_INTERVAL);
        }
        None
    }

    /// Forgets all leases, as after a reboot.
    pub fn forget(&mut self) {
        self.leases.clear();
        self.server = None;
    }

    /// The response in a reply and its server DUID, unless it is for another exchange.
    #[must_use]
    pub fn read(&self, reply: &SentReply) -> Option<(Response, Option<Vec<u8>>)> {
        let payload = match reply.bytes.first() {
            Some(&msg::RELAY_REPLY) => {
                unwrap_relay_reply(&reply.bytes)
                    .expect("frontend responses are valid")
                    .payload
            }
            _ => &reply.bytes,
        };
        let message = ServerMessage::decode(payload).expect("frontend responses are valid");
        let [_, a, b, c] = self.transaction.to_be_bytes();
        if message.client_id != Some(&self.duid) || message.transaction_id.0 != [a, b, c] {
            return None;
        }
        let leases = message.ias.iter().flat_map(|ia| ia.leases());
        let prefix =
            |bits, len: u8| Prefix::containing(bits, u32::from(len)).expect("a checked length");
        let times = message.ias.first().map_or((0, 0, 0), |ia| {
            let preferred = ia.leases().next().map_or(0, |l| l.preferred_secs);
            (preferred, ia.timers.t1_secs, ia.timers.t2_secs)
        });
        let response = Response {
            by: reply.by.clone(),
            is_reply: message.kind == ServerMessageKind::Reply,
            latency: Duration::ZERO,
            sent: 0,
            leases: leases
                .map(|l| (prefix(l.bits, l.len_bits), l.valid_secs))
                .collect(),
            times,
            statuses: message
                .ias
                .iter()
                .filter_map(|ia| ia.status)
                .map(|s| s.code)
                .collect(),
        };
        Some((response, message.server_id.map(<[u8]>::to_vec)))
    }

    fn apply(&mut self, kind: u8, response: &Response, server: Option<Vec<u8>>) {
        if matches!(kind, msg::RELEASE | msg::DECLINE) {
            self.leases.clear();
            return;
        }
        self.server = server;
        self.leases.retain(|held| {
            !response
                .leases
                .iter()
                .any(|(prefix, valid)| *prefix == held.1 && *valid == 0)
        });
        if kind == msg::SOLICIT {
            self.leases.clear();
        }
        for (prefix, valid) in &response.leases {
            let kind = if prefix.is_address() {
                IaKind::Na
            } else {
                IaKind::Pd
            };
            if *valid > 0 && !self.leases.contains(&(kind, *prefix)) {
                self.leases.push((kind, *prefix));
            }
        }
    }
}
