//! Relayed clients that act on request, and a check of every lease that they receive.

use std::net::{Ipv6Addr, SocketAddrV6};
use std::ops::Range;
use std::time::{Duration, Instant};

use leasehold_frontend_core::codec::encode::Writer;
use leasehold_frontend_core::codec::reply::ServerMessage;
use leasehold_load::client::{Behaviour, Client, Phase};
use leasehold_load::message::{ClientDuid, MESSAGE_LEN_MAX};
use leasehold_load::oracle::Oracle;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::Prefix;
use leasehold_tests::cluster::TIMEOUT;
use leasehold_tests::dhcp::{Level, Message, Relay};

const RUN: u32 = 1;
/// The clients' clock runs fast, so that they retransmit sooner.
const SPEED: u32 = 4;
/// Clients on this link request a prefix instead of an address.
pub(crate) const PREFIX_LINK: u16 = 9;

fn behaviour(link: u16) -> Behaviour {
    let prefixes = link == PREFIX_LINK;
    Behaviour {
        addresses: !prefixes,
        prefixes,
        rapid_commit: false,
        renew_after: None,
    }
}

/// Clients by number.
pub(crate) type Group = Range<usize>;

pub(crate) struct Clients {
    relay: Relay,
    started: Instant,
    /// Each with the N of its link, 2001:db8:N::/64.
    all: Vec<(Client, u16)>,
    oracle: Oracle,
    pub(crate) duplicates: Vec<Prefix>,
}

impl Clients {
    pub(crate) fn new(servers: Vec<SocketAddrV6>) -> Self {
        let relay = Relay::on_loopback(&servers).unwrap();
        Self {
            relay,
            started: Instant::now(),
            all: Vec::new(),
            oracle: Oracle::default(),
            duplicates: Vec::new(),
        }
    }

    fn now(&self) -> LocalTime {
        LocalTime::ZERO + self.started.elapsed() * SPEED
    }

    /// Adds clients that solicit an address.
    pub(crate) fn arrive(&mut self, link: u16, count: usize) -> Group {
        let group = self.all.len()..self.all.len() + count;
        for number in group.clone() {
            let duid = ClientDuid::new(RUN, number.try_into().unwrap());
            self.all
                .push((Client::new(duid, 1, &behaviour(link), number as u64), link));
        }
        self.each(&group, Client::start);
        group
    }

    pub(crate) fn each(&mut self, group: &Group, action: impl Fn(&mut Client, LocalTime)) {
        let now = self.now();
        for (client, _) in &mut self.all[group.clone()] {
            action(client, now);
        }
    }

    /// The DUID of a group's first client, in hexadecimal.
    pub(crate) fn duid(&self, group: &Group) -> String {
        leasehold_proto::types::Duid::new(self.all[group.start].0.duid().as_bytes())
            .unwrap()
            .to_string()
    }

    pub(crate) fn everyone(&self) -> Group {
        0..self.all.len()
    }

    /// The address of each client that is bound.
    pub(crate) fn addresses(&self, group: &Group) -> Vec<Option<Prefix>> {
        let address = |(client, _): &(Client, u16)| {
            if client.phase() != Phase::Bound {
                return None;
            }
            client.leases().next().map(|(_, lease)| lease.prefix)
        };
        self.all[group.clone()].iter().map(address).collect()
    }

    /// Runs until every client has its response.
    pub(crate) fn expect_served(&mut self) {
        let is_served = |clients: &Self| {
            clients
                .all
                .iter()
                .all(|(client, _)| !client.phase().is_waiting())
        };
        assert!(
            self.run_until(TIMEOUT, is_served),
            "unserved clients: {:?}",
            self.addresses(&self.everyone())
        );
    }

    /// Returns false on timeout.
    pub(crate) fn run_until(
        &mut self,
        timeout: Duration,
        mut is_done: impl FnMut(&Self) -> bool,
    ) -> bool {
        let deadline = Instant::now() + timeout;
        while !is_done(self) {
            if Instant::now() > deadline {
                return false;
            }
            self.send();
            while self.receive() {}
        }
        true
    }

    fn send(&mut self) {
        let now = self.now();
        let mut inner = Vec::new();
        for (number, (client, link)) in (0..).zip(&mut self.all) {
            if client
                .poll(
                    now,
                    &behaviour(*link),
                    &mut Writer::new(&mut inner, MESSAGE_LEN_MAX),
                )
                .unwrap()
                .sent
                .is_none()
            {
                continue;
            }

            if client.phase() == Phase::Releasing {
                for (_, lease) in client.leases() {
                    self.oracle.record_release(number, lease.prefix);
                }
            }
            let link_address = Ipv6Addr::new(0x2001, 0xdb8, *link, 0, 0, 0, 0, 1);
            self.relay
                .forward(
                    &Level::new(link_address, number + 1),
                    &Message::from_bytes(&inner),
                )
                .unwrap();
        }
    }

    /// Returns false if nothing arrived.
    fn receive(&mut self) -> bool {
        let Some(response) = self.relay.receive(Duration::from_millis(20)).unwrap() else {
            return false;
        };
        let message = ServerMessage::decode(&response.bytes).unwrap();
        let now = self.now();
        let number = ClientDuid::client_of(RUN, message.client_id.unwrap()).unwrap();
        let (client, link) = &mut self.all[number as usize];
        let mut leases = Vec::new();
        client.handle(now, &behaviour(*link), &message, &mut leases);
        // A client never uses a second lease from the partner, which the store therefore releases.
        leases.retain(|lease| {
            lease.valid.to_wire() == 0
                || client.leases().any(|(_, held)| held.prefix == lease.prefix)
        });
        for lease in leases {
            if self
                .oracle
                .record_promise(now, number, lease.prefix, lease.valid)
                .is_some()
            {
                self.duplicates.push(lease.prefix);
            }
        }
        true
    }
}
