//! Runs `perfdhcp` and sends messages on behalf of its clients. Their leases are learnt from the old server's
//! responses, so the test does not rely on any lease file parser.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::net::{Ipv6Addr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use leasehold_frontend_core::codec::reply::{ServerMessage, unwrap_relay_reply};
use leasehold_frontend_core::codec::wire::msg;
pub use leasehold_frontend_core::codec::wire::msg::{REBIND, RENEW};

use crate::debian;
use crate::netns::{Lab, Node, Side, wait_until};

/// The DUID of `perfdhcp`'s first client. Later clients increment it.
const FIRST: u128 = 0x0001_0001_0000_0001_000c_0102_0304;
/// The DUID of the first client of [`Clients::add_clients`].
pub(super) const FIRST_ADDED: &str = "0001000100000001000c01820304";
/// The relay's address on the servers' link.
const RELAY: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 0, 9);
/// Maximum messages in flight.
const WINDOW: usize = 64;

/// The server DUID, leases and DNS servers from a Reply.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ClientState {
    server: Vec<u8>,
    leases: Vec<(u128, u8)>,
    dns_servers: Vec<u8>,
}

/// The state of each client, by client number.
#[derive(Debug)]
pub struct Clients(BTreeMap<usize, ClientState>);

/// Runs `perfdhcp` as a relay for the given number of clients. Each asks for an address and a prefix.
///
/// # Errors
/// When it cannot be started, or prints no counts.
pub fn perfdhcp(lab: &Lab, count: usize, per_second: u32) -> Result<()> {
    let (first, server) = (RELAY, lab.near_address(Side::A));
    let argv = format!(
        "-6 -A 1 -l {first} -e address-and-prefix -b duid={FIRST:028x} -R {count} -n {count} -r {per_second} -W 1000000 {server}"
    );
    let argv: Vec<OsString> =
        debian::program("perfdhcp")?.argv().into_iter().chain(argv.split(' ').map(Into::into)).collect();
    let mut running = lab.spawn(Node::Relay, &argv)?;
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

fn message(kind: u8, number: usize, state: &ClientState) -> Vec<u8> {
    // Clients added later use IAIDs with the top bit set, which PostgreSQL stores as negative numbers.
    let iaid = if number >> 23 == 0 { 1 } else { 0xfedc_ba98_u32 };
    let ia = |code, inner: Vec<u8>| option(code, &[&iaid.to_be_bytes()[..], &[0; 8], &inner].concat());
    let leases_of_kind =
        |is_address: bool| state.leases.iter().filter(move |(_, length)| (*length == 128) == is_address);
    let addresses =
        leases_of_kind(true).flat_map(|(bits, _)| option(5, &[&bits.to_be_bytes()[..], &[0; 8]].concat()));
    let prefixes = leases_of_kind(false)
        .flat_map(|(bits, length)| option(26, &[&[0; 8][..], &[*length], &bits.to_be_bytes()].concat()));
    let server = if matches!(kind, msg::REQUEST | RENEW) { option(2, &state.server) } else { Vec::new() };
    let duid = option(1, &duid(number));
    let head =
        [&[kind], &number.to_be_bytes()[5..], &duid, &server, &option(8, &[0, 0]), &option(6, &[0, 23])]
            .concat();
    let name = if iaid == 1 { Vec::new() } else { option(39, b"\x01\x02pc") };
    [head, name, ia(3, addresses.collect()), ia(25, prefixes.collect())].concat()
}

/// Sends a message for each client, up to four times, and returns the contents of the responses.
fn exchange_all(
    lab: &Lab,
    kind: u8,
    clients: &BTreeMap<usize, ClientState>,
) -> Result<BTreeMap<usize, ClientState>> {
    let (own, server) = (RELAY, (lab.near_address(Side::A), 547));
    // A process that another test is spawning holds a copy of the previous socket until it calls exec.
    let bind = || Ok(lab.inside(Node::Relay, || UdpSocket::bind((own, 547)))?.ok());
    let socket = wait_until("port 547 to be free", Duration::from_secs(10), bind)?;
    socket.set_read_timeout(Some(Duration::from_secs(2)))?;
    let relay =
        [&[msg::RELAY_FORWARD, 0][..], &own.octets(), &(0xfe80_u128 << 112 | 1).to_be_bytes()].concat();
    let (mut answers, mut buffer, mut timeouts) = (BTreeMap::new(), [0; 2048], 0);
    for _ in 0..4 {
        let left: Vec<_> = clients.iter().filter(|(number, _)| !answers.contains_key(*number)).collect();
        for chunk in left.chunks(WINDOW) {
            for (number, state) in chunk {
                socket
                    .send_to(&[&relay[..], &option(9, &message(kind, **number, state))].concat(), server)?;
            }
            while chunk.iter().any(|(number, _)| !answers.contains_key(*number)) {
                let Ok(len) = socket.recv(&mut buffer) else {
                    timeouts += 1;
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
                    answer.transaction_id.0.iter().fold(0, |number, byte| number << 8 | usize::from(*byte));
                // A slow server may still be answering `perfdhcp`.
                if clients.contains_key(&number) && answer.client_id == Some(&duid(number)) {
                    answers.insert(number, ClientState { server, leases, dns_servers });
                }
            }
            ensure!(
                timeouts < 30,
                "messages of type {kind}: {} of {} are answered",
                answers.len(),
                clients.len()
            );
        }
    }
    Ok(answers)
}

impl Clients {
    /// Queries the server for these clients' leases. Clients whose `perfdhcp` exchange was lost obtain theirs now.
    ///
    /// # Errors
    ///
    /// Unless every client ends up with a unique address and prefix.
    pub fn learn(lab: &Lab, count: usize) -> Result<Self> {
        let mut clients = Self(BTreeMap::new());
        clients.obtain(lab, 0..count).map(|()| clients)
    }

    /// Obtains leases for `count` new clients.
    ///
    /// # Errors
    ///
    /// As [`Clients::learn`].
    pub fn add_clients(&mut self, lab: &Lab, count: usize) -> Result<()> {
        self.obtain(lab, 1 << 23..(1 << 23) + count)
    }

    fn obtain(&mut self, lab: &Lab, numbers: std::ops::Range<usize>) -> Result<()> {
        let expected = 2 * (self.0.len() + numbers.len());
        let offers = exchange_all(
            lab,
            msg::SOLICIT,
            &numbers.map(|number| (number, ClientState::default())).collect(),
        )?;
        self.0.append(&mut exchange_all(lab, msg::REQUEST, &offers)?);
        let leases: BTreeSet<_> = self.0.values().flat_map(|state| &state.leases).collect();
        ensure!(leases.len() == expected, "{} clients have {} different leases", self.0.len(), leases.len());
        Ok(())
    }

    /// Checks that every client gets the same leases, server DUID and DNS servers as before.
    ///
    /// # Errors
    ///
    /// On any mismatch.
    pub fn check_unchanged(&self, lab: &Lab, kind: u8, server: &str) -> Result<()> {
        let (started, answers) = (Instant::now(), exchange_all(lab, kind, &self.0)?);
        let mismatches: Vec<_> =
            self.0.iter().filter(|(number, state)| answers.get(number) != Some(state)).collect();
        let (all, verb) = (self.0.len(), if kind == RENEW { "renew" } else { "rebind" });
        println!(
            "{} of {all} clients {verb} at {server} with the same leases and DUID, in {:.1?}",
            all - mismatches.len(),
            started.elapsed()
        );
        let first = mismatches.first().map(|(number, state)| {
            format!("client {number} had {state:x?}, and got {:x?}", answers.get(number))
        });
        first.map_or(Ok(()), |why| Err(anyhow!(why)))
    }
}
