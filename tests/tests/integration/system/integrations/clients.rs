//! Numbered clients behind one relay. Each has an address, a prefix and a name.

use std::collections::BTreeMap;
use std::net::{Ipv6Addr, UdpSocket};
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use leasehold_frontend_core::codec::reply::{ServerMessage, unwrap_relay_reply};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_tests::migration::clients::option;
use leasehold_tests::netns::{Lab, Node, Side};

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
    socket: UdpSocket,
    pub(crate) all: BTreeMap<u16, Client>,
    pub(crate) link_address: Ipv6Addr,
    /// The frontends to which the relay sends.
    pub(crate) sides: Vec<Side>,
    /// Part of each transaction ID, so that a late response is not matched to a newer message.
    round: u8,
}

fn duid(number: u16) -> Vec<u8> {
    [&[0, 3, 0, 1, 2, 0, 0, 0][..], &number.to_be_bytes()].concat()
}

impl<'lab> Clients<'lab> {
    pub(crate) fn new(lab: &'lab Lab) -> Result<Self> {
        let socket = lab.inside(Node::Relay, || UdpSocket::bind("[2001:db8:1::9]:547"))??;
        socket.set_read_timeout(Some(RETRY_AFTER))?;
        Ok(Self {
            lab,
            socket,
            all: BTreeMap::new(),
            link_address: lab.relay_link_address(),
            sides: vec![Side::A, Side::B],
            round: 0,
        })
    }

    pub(crate) fn add(&mut self, numbers: Range<u16>) -> Result<()> {
        for number in numbers.clone() {
            self.all.insert(number, Client { name: format!("pc{number}"), flags: 1, ..Client::default() });
        }
        self.obtain(&numbers.collect::<Vec<_>>())
    }

    fn obtain(&mut self, numbers: &[u16]) -> Result<()> {
        let (started, mut numbers) = (Instant::now(), numbers.to_vec());
        // While the store's disk stalls, a Reply may lack one of the leases. Real clients ask again too.
        loop {
            self.exchange(msg::SOLICIT, &numbers)?;
            self.exchange(msg::REQUEST, &numbers)?;
            numbers = self.unbound();
            if numbers.is_empty() {
                return Ok(());
            }
            ensure!(started.elapsed() < TIMEOUT, "without leases: {numbers:?}");
            std::thread::sleep(RETRY_AFTER);
        }
    }

    fn unbound(&self) -> Vec<u16> {
        let unbound = self.all.iter().filter(|(_, client)| client.address.and(client.prefix).is_none());
        unbound.map(|(number, _)| *number).collect()
    }

    pub(crate) fn renew(&mut self, numbers: Range<u16>, change: impl Fn(&mut Client)) -> Result<()> {
        for (_, client) in self.all.range_mut(numbers.clone()) {
            change(client);
        }
        self.exchange(msg::RENEW, &numbers.collect::<Vec<_>>())
    }

    /// Rebinds all clients. Those whose leases were lost in a crash solicit again.
    pub(crate) fn rebind(&mut self) -> Result<()> {
        self.exchange(msg::REBIND, &self.all.keys().copied().collect::<Vec<_>>())?;
        self.obtain(&self.unbound())
    }

    pub(crate) fn release(&mut self, numbers: Range<u16>) -> Result<()> {
        self.exchange(msg::RELEASE, &numbers.clone().collect::<Vec<_>>())?;
        self.all.retain(|number, _| !numbers.contains(number));
        Ok(())
    }

    fn message(&self, kind: u8, number: u16, elapsed: Duration) -> Vec<u8> {
        let client = &self.all[&number];
        let ia =
            |code, inner: Option<Vec<u8>>| option(code, &[vec![0; 12], inner.unwrap_or_default()].concat());
        let name =
            [&[client.flags, u8::try_from(client.name.len()).unwrap()], client.name.as_bytes()].concat();
        let has_server_id = !matches!(kind, msg::SOLICIT | msg::REBIND);
        let message = [
            [&[kind, self.round][..], &number.to_be_bytes()].concat(),
            option(1, &duid(number)),
            if has_server_id { option(2, &client.server) } else { Vec::new() },
            option(8, &u16::try_from(elapsed.as_millis() / 10).unwrap().to_be_bytes()),
            option(6, &[0, 39]),
            option(39, &name),
            ia(3, client.address.map(|address| option(5, &[&address.octets()[..], &[0; 8]].concat()))),
            ia(25, client.prefix.map(|prefix| option(26, &[&[0; 8][..], &[56], &prefix.octets()].concat()))),
        ];
        let relay = [
            vec![msg::RELAY_FORWARD, 0],
            self.link_address.octets().into(),
            Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 1, number).octets().into(),
            option(53, b"\0\x03\0\x01relay1"),
            option(37, format!("\0\0\0\x09port{}", number % 10).as_bytes()),
            option(9, &message.concat()),
        ];
        relay.concat()
    }

    /// Retransmits each client's message until it is answered, and applies the first response.
    fn exchange(&mut self, kind: u8, numbers: &[u16]) -> Result<()> {
        self.round = self.round.wrapping_add(1);
        let mut buffer = [0; 2048];
        for mut pending in numbers.chunks(WINDOW).map(<[u16]>::to_vec) {
            let started = Instant::now();
            let mut copies = 1;
            while !pending.is_empty() {
                ensure!(started.elapsed() < TIMEOUT, "messages of type {kind} get no answer: {pending:?}");
                for (number, side) in
                    pending.iter().flat_map(|number| self.sides.iter().map(|side| (*number, *side)))
                {
                    self.socket.send_to(
                        &self.message(kind, number, started.elapsed()),
                        (self.lab.near_address(side), 547),
                    )?;
                }
                while !pending.is_empty()
                    && let Ok(len) = self.socket.recv(&mut buffer)
                {
                    let response = ServerMessage::decode(unwrap_relay_reply(&buffer[..len])?.payload)?;
                    let [round, number @ ..] = response.transaction_id.0;
                    let number = u16::from_be_bytes(number);
                    if round == self.round && pending.contains(&number) {
                        pending.retain(|other| *other != number);
                        let client = self.all.get_mut(&number).unwrap();
                        client.apply(&response);
                        client.requests += if kind == msg::REQUEST { copies } else { 0 };
                    }
                }
                copies += 1;
            }
        }
        Ok(())
    }
}

impl Client {
    fn apply(&mut self, response: &ServerMessage<'_>) {
        let assigned = |len_bits| {
            let mut leases = response.ias.iter().flat_map(|ia| ia.leases());
            leases
                .find(|lease| lease.valid_secs > 0 && lease.len_bits == len_bits)
                .map(|lease| lease.bits.into())
        };
        (self.address, self.prefix) = (assigned(128), assigned(56));
        self.server = response.options.first(2).unwrap_or_default().to_vec();
    }
}
