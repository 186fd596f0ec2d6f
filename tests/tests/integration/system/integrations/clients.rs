//! Numbered clients behind one relay. Each has an address, a prefix and a name.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use leasehold_tests::dhcp::{Level, Message, Parsed, Relay, code, kind};
use leasehold_tests::netns::{Lab, Prefix, Side};

use super::TIMEOUT;

/// Maximum messages in flight.
const WINDOW: usize = 50;
const RETRY_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default)]
pub(crate) struct Client {
    pub(crate) name: String,
    /// The flags of its Client FQDN.
    pub(crate) flags: u8,
    pub(crate) address: Option<Ipv6Addr>,
    pub(crate) prefix: Option<Ipv6Addr>,
    /// How many Requests it has sent, including retransmissions.
    pub(crate) requests: usize,
    server: Vec<u8>,
}

pub(crate) struct Clients<'lab> {
    lab: &'lab Lab,
    relay: Relay,
    pub(crate) all: BTreeMap<u16, Client>,
    pub(crate) link_address: Ipv6Addr,
    /// Part of each transaction ID, so that a late response is not matched to a newer message.
    round: u8,
}

fn duid(number: u16) -> Vec<u8> {
    [&[0, 3, 0, 1, 2, 0, 0, 0][..], &number.to_be_bytes()].concat()
}

impl<'lab> Clients<'lab> {
    pub(crate) fn new(lab: &'lab Lab) -> Result<Self> {
        Ok(Self {
            lab,
            relay: Relay::in_lab(lab, "2001:db8:1::9".parse()?, &[Side::A, Side::B])?,
            all: BTreeMap::new(),
            link_address: lab.relay_link_address(),
            round: 0,
        })
    }

    /// Sets the frontends to which the relay sends.
    pub(crate) fn relay_to(&mut self, sides: &[Side]) {
        self.relay.set_servers(self.lab, sides);
    }

    pub(crate) fn add(&mut self, numbers: Range<u16>) -> Result<()> {
        for number in numbers.clone() {
            self.all.insert(
                number,
                Client {
                    name: format!("pc{number}"),
                    flags: 1,
                    ..Client::default()
                },
            );
        }
        self.obtain(&numbers.collect::<Vec<_>>())
    }

    fn obtain(&mut self, numbers: &[u16]) -> Result<()> {
        self.exchange(kind::SOLICIT, numbers)?;
        self.exchange(kind::REQUEST, numbers)?;

        let unbound = self.unbound();
        ensure!(unbound.is_empty(), "without leases: {unbound:?}");
        Ok(())
    }

    fn unbound(&self) -> Vec<u16> {
        let unbound = self
            .all
            .iter()
            .filter(|(_, client)| client.address.and(client.prefix).is_none());
        unbound.map(|(number, _)| *number).collect()
    }

    pub(crate) fn renew(
        &mut self,
        numbers: Range<u16>,
        change: impl Fn(&mut Client),
    ) -> Result<()> {
        for (_, client) in self.all.range_mut(numbers.clone()) {
            change(client);
        }
        self.exchange(kind::RENEW, &numbers.collect::<Vec<_>>())
    }

    /// Rebinds all clients. Those whose leases were lost in a crash solicit again.
    pub(crate) fn rebind(&mut self) -> Result<()> {
        self.exchange(kind::REBIND, &self.all.keys().copied().collect::<Vec<_>>())?;
        self.obtain(&self.unbound())
    }

    pub(crate) fn release(&mut self, numbers: Range<u16>) -> Result<()> {
        self.exchange(kind::RELEASE, &numbers.clone().collect::<Vec<_>>())?;
        self.all.retain(|number, _| !numbers.contains(number));
        Ok(())
    }

    fn send(&self, kind: u8, number: u16, elapsed: Duration) -> Result<()> {
        let client = &self.all[&number];
        let name = [
            &[client.flags, u8::try_from(client.name.len())?],
            client.name.as_bytes(),
        ]
        .concat();
        let message = Message::new(kind, (u32::from(self.round) << 16) | u32::from(number))
            .identifiers(&duid(number), &client.server)
            .option(
                code::ELAPSED_TIME,
                u16::try_from(elapsed.as_millis() / 10)?.to_be_bytes(),
            )
            .oro(&[code::CLIENT_FQDN])
            .option(code::CLIENT_FQDN, name)
            .na(0, client.address.map(Prefix::host).as_slice())
            .pd(
                0,
                client
                    .prefix
                    .map(|address| Prefix {
                        address,
                        length: 56,
                    })
                    .as_slice(),
            );
        let level = Level::new(self.link_address, 0x1_0000 + u32::from(number))
            .option(code::RELAY_ID, b"\0\x03\0\x01relay1")
            .option(code::REMOTE_ID, format!("\0\0\0\x09port{}", number % 10));
        self.relay.forward(&level, &message)
    }

    /// Retransmits each client's message until it is answered, and applies the first response.
    fn exchange(&mut self, kind: u8, numbers: &[u16]) -> Result<()> {
        self.round = self.round.wrapping_add(1);
        for mut pending in numbers.chunks(WINDOW).map(<[u16]>::to_vec) {
            let started = Instant::now();
            let mut copies = 1;
            while !pending.is_empty() {
                ensure!(
                    started.elapsed() < TIMEOUT,
                    "messages of type {kind} get no answer: {pending:?}"
                );
                for number in &pending {
                    self.send(kind, *number, started.elapsed())?;
                }
                while !pending.is_empty()
                    && let Some(response) = self.relay.receive(RETRY_AFTER)?
                {
                    let [_, round, number @ ..] = response.transaction_id.to_be_bytes();
                    let number = u16::from_be_bytes(number);
                    if round == self.round && pending.contains(&number) {
                        pending.retain(|other| *other != number);
                        let client = self.all.get_mut(&number).unwrap();
                        client.apply(&response);
                        client.requests += if kind == kind::REQUEST { copies } else { 0 };
                    }
                }
                copies += 1;
            }
        }
        Ok(())
    }
}

impl Client {
    fn apply(&mut self, response: &Parsed) {
        let leases = response.assigned();
        let assigned = |length| {
            leases
                .iter()
                .find(|lease| lease.length == length)
                .map(|lease| lease.address)
        };
        self.address = assigned(128);
        self.prefix = assigned(56);
        self.server = response.server_id().unwrap_or_default().to_vec();
    }
}
