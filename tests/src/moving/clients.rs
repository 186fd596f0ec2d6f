//! The clients of `perfdhcp`, and messages in their names. What they hold is learnt from the old server's answers, so
//! that no reader of its files is trusted.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::net::{Ipv6Addr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use leasehold_frontend::codec::reply::{ServerMessage, unwrap_relay_reply};
use leasehold_frontend::codec::wire::msg;
pub use leasehold_frontend::codec::wire::msg::{REBIND, RENEW};

use crate::debian;
use crate::netns::{Lab, Node, Side};

/// The DUID of the first client of `perfdhcp`. Its last octets count on.
const FIRST: u128 = 0x0001_0001_0000_0001_000c_0102_0304;
/// The relay's address on the servers' link.
const RELAY: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 0, 9);
/// The most messages without an answer.
const WINDOW: usize = 64;

/// What a Reply gave: the server's DUID, an address and a prefix, and the name servers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Held {
    server: Vec<u8>,
    leases: Vec<(u128, u8)>,
    dns_servers: Vec<u8>,
}

/// Clients by their numbers, with what each holds.
#[derive(Debug)]
pub struct Clients(BTreeMap<usize, Held>);

/// Runs `perfdhcp` as a relay for the given number of clients. Each asks for an address and a prefix.
///
/// # Errors
/// When it cannot be started, or prints no counts.
pub fn perfdhcp(lab: &Lab, count: usize, per_second: u32) -> Result<()> {
    let (first, server) = (RELAY, lab.near_address(Side::A));
    let words = format!(
        "-6 -A 1 -l {first} -e address-and-prefix -b duid={FIRST:028x} -R {count} -n {count} -r {per_second} -W 1000000 {server}"
    );
    let words: Vec<OsString> =
        debian::program("perfdhcp")?.words().into_iter().chain(words.split(' ').map(Into::into)).collect();
    let mut running = lab.spawn(Node::Relay, &words)?;
    running.wait_exit(Duration::from_secs(1200))?;
    let output = running.output();
    let replies = output.lines().rfind(|line| line.starts_with("received packets"));
    println!(
        "perfdhcp, Replies to {count} clients: {}",
        replies.ok_or_else(|| anyhow!("perfdhcp printed {output}"))?
    );
    Ok(())
}

fn duid(number: usize) -> Vec<u8> {
    (FIRST + number as u128).to_be_bytes()[2..].to_vec()
}

/// One option in wire form.
#[must_use]
pub fn option(code: u16, data: &[u8]) -> Vec<u8> {
    [&code.to_be_bytes(), &u16::try_from(data.len()).unwrap_or(0).to_be_bytes(), data].concat()
}

fn message(kind: u8, number: usize, held: &Held) -> Vec<u8> {
    // Those who come later have IAIDs in the upper half, which PostgreSQL has as negative numbers.
    let iaid = if number >> 23 == 0 { 1 } else { 0xfedc_ba98_u32 };
    let ia = |code, inner: Vec<u8>| option(code, &[&iaid.to_be_bytes()[..], &[0; 8], &inner].concat());
    let named =
        |is_address: bool| held.leases.iter().filter(move |(_, length)| (*length == 128) == is_address);
    let addresses = named(true).flat_map(|(bits, _)| option(5, &[&bits.to_be_bytes()[..], &[0; 8]].concat()));
    let prefixes = named(false)
        .flat_map(|(bits, length)| option(26, &[&[0; 8][..], &[*length], &bits.to_be_bytes()].concat()));
    let server = if matches!(kind, msg::REQUEST | RENEW) { option(2, &held.server) } else { Vec::new() };
    let duid = option(1, &duid(number));
    let head =
        [&[kind], &number.to_be_bytes()[5..], &duid, &server, &option(8, &[0, 0]), &option(6, &[0, 23])]
            .concat();
    [head, ia(3, addresses.collect()), ia(25, prefixes.collect())].concat()
}

/// Sends a message for each client, up to four times, and returns what the answers give.
fn ask(lab: &Lab, kind: u8, clients: &BTreeMap<usize, Held>) -> Result<BTreeMap<usize, Held>> {
    let (own, server) = (RELAY, (lab.near_address(Side::A), 547));
    let socket = lab.inside(Node::Relay, || UdpSocket::bind((own, 547)))??;
    socket.set_read_timeout(Some(Duration::from_secs(2)))?;
    let relay =
        [&[msg::RELAY_FORWARD, 0][..], &own.octets(), &(0xfe80_u128 << 112 | 1).to_be_bytes()].concat();
    let (mut answers, mut buffer, mut silences) = (BTreeMap::new(), [0; 2048], 0);
    for _ in 0..4 {
        let left: Vec<_> = clients.iter().filter(|(number, _)| !answers.contains_key(*number)).collect();
        for piece in left.chunks(WINDOW) {
            for (number, held) in piece {
                socket.send_to(&[&relay[..], &option(9, &message(kind, **number, held))].concat(), server)?;
            }
            while piece.iter().any(|(number, _)| !answers.contains_key(*number)) {
                let Ok(len) = socket.recv(&mut buffer) else {
                    silences += 1;
                    break;
                };
                let answer = ServerMessage::decode(unwrap_relay_reply(&buffer[..len])?.payload)?;
                let leases =
                    answer.ias.iter().flat_map(|ia| ia.leases()).filter(|lease| lease.valid_secs > 0);
                let mut leases: Vec<_> = leases.map(|lease| (lease.bits, lease.len_bits)).collect();
                leases.sort_unstable();
                let [server, dns_servers] =
                    [2, 23].map(|code| answer.options.first(code).unwrap_or_default().to_vec());
                let number =
                    answer.transaction_id.0.iter().fold(0, |number, octet| number << 8 | usize::from(*octet));
                // A slow server may still be answering `perfdhcp`.
                if clients.contains_key(&number) && answer.client_id == Some(&duid(number)) {
                    answers.insert(number, Held { server, leases, dns_servers });
                }
            }
            ensure!(
                silences < 30,
                "messages of type {kind}: {} of {} are answered",
                answers.len(),
                clients.len()
            );
        }
    }
    Ok(answers)
}

impl Clients {
    /// Asks the server what these clients have. Any that `perfdhcp` has lost on the way gets its leases now.
    ///
    /// # Errors
    /// When a client does not have an address and a prefix of its own in the end.
    pub fn learn(lab: &Lab, count: usize) -> Result<Self> {
        let mut clients = Self(BTreeMap::new());
        clients.obtain(lab, 0..count).map(|()| clients)
    }

    /// Has further clients get leases.
    ///
    /// # Errors
    /// As [`Clients::learn`].
    pub fn add_newcomers(&mut self, lab: &Lab, count: usize) -> Result<()> {
        self.obtain(lab, 1 << 23..(1 << 23) + count)
    }

    fn obtain(&mut self, lab: &Lab, numbers: std::ops::Range<usize>) -> Result<()> {
        let expected = 2 * (self.0.len() + numbers.len());
        let offers = ask(lab, msg::SOLICIT, &numbers.map(|number| (number, Held::default())).collect())?;
        self.0.append(&mut ask(lab, msg::REQUEST, &offers)?);
        let leases: BTreeSet<_> = self.0.values().flat_map(|held| &held.leases).collect();
        ensure!(leases.len() == expected, "{} clients have {} different leases", self.0.len(), leases.len());
        Ok(())
    }

    /// Checks that every client is answered with the leases, the server DUID and the name servers that it has.
    ///
    /// # Errors
    /// When one is not.
    pub fn keep(&self, lab: &Lab, kind: u8, server: &str) -> Result<()> {
        let (began, answers) = (Instant::now(), ask(lab, kind, &self.0)?);
        let others: Vec<_> =
            self.0.iter().filter(|(number, held)| answers.get(number) != Some(held)).collect();
        let (all, verb) = (self.0.len(), if kind == RENEW { "renew" } else { "rebind" });
        println!(
            "{} of {all} clients {verb} at {server} with the same leases and DUID, in {:.1?}",
            all - others.len(),
            began.elapsed()
        );
        let first = others.first().map(|(number, held)| {
            format!("client {number} had {held:x?}, and got {:x?}", answers.get(number))
        });
        first.map_or(Ok(()), |why| Err(anyhow!(why)))
    }
}
