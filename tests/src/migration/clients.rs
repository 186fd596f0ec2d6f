//! Runs `perfdhcp` and sends messages on behalf of its clients. Their leases are learnt from the old server's
//! responses, so the test does not rely on any lease file parser.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::net::Ipv6Addr;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};

use crate::debian;
use crate::dhcp::{Level, Message, Relay, code, kind};
use crate::netns::{Lab, Node, Prefix, Side};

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
    leases: Vec<Prefix>,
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
    let server = lab.near_address(Side::A);
    let argv = format!(
        "-6 -A 1 -l {RELAY} -e address-and-prefix -b duid={FIRST:028x} -R {count} -n {count} -r {per_second} -W 1000000 {server}"
    );
    let argv: Vec<OsString> = debian::program("perfdhcp")?
        .argv()
        .into_iter()
        .chain(argv.split(' ').map(Into::into))
        .collect();
    let mut running = lab.spawn(Node::Relay, &argv)?;
    running.wait_exit(Duration::from_secs(1200))?;
    let output = running.output();
    let replies = output
        .lines()
        .rfind(|line| line.starts_with("received packets"));
    println!(
        "perfdhcp, Replies to {count} clients: {}",
        replies.ok_or_else(|| anyhow!("perfdhcp printed {output}"))?
    );
    Ok(())
}

fn duid(number: usize) -> Vec<u8> {
    (FIRST + number as u128).to_be_bytes()[2..].to_vec()
}

fn message(kind: u8, number: usize, state: &ClientState) -> Result<Message> {
    // Clients added later use IAIDs with the top bit set, which PostgreSQL stores as negative numbers.
    let iaid = if number >> 23 == 0 {
        1
    } else {
        0xfedc_ba98_u32
    };
    let mut message = Message::new(kind, number.try_into()?)
        .identifiers(&duid(number), &state.server)
        .option(code::ELAPSED_TIME, [0, 0])
        .oro(&[code::DNS_SERVERS]);
    if iaid != 1 {
        message = message.option(code::CLIENT_FQDN, b"\x01\x02pc");
    }
    let (addresses, prefixes): (Vec<Prefix>, Vec<Prefix>) =
        state.leases.iter().partition(|lease| lease.length == 128);
    Ok(message.na(iaid, &addresses).pd(iaid, &prefixes))
}

/// Sends a message for each client, up to four times, and returns the contents of the responses.
fn exchange_all(
    lab: &Lab,
    kind: u8,
    clients: &BTreeMap<usize, ClientState>,
) -> Result<BTreeMap<usize, ClientState>> {
    let relay = Relay::in_lab(lab, RELAY, &[Side::A])?;
    let mut answers = BTreeMap::new();
    let mut timeouts = 0;

    for _ in 0..4 {
        let left: Vec<_> = clients
            .iter()
            .filter(|(number, _)| !answers.contains_key(*number))
            .collect();
        for chunk in left.chunks(WINDOW) {
            for (number, state) in chunk {
                relay.forward(&Level::new(RELAY, 1), &message(kind, **number, state)?)?;
            }
            while chunk
                .iter()
                .any(|(number, _)| !answers.contains_key(*number))
            {
                let Some(answer) = relay.receive(Duration::from_secs(2))? else {
                    timeouts += 1;
                    break;
                };
                let mut leases = answer.assigned();
                leases.sort_unstable();
                let [server, dns_servers] = [code::SERVER_ID, code::DNS_SERVERS]
                    .map(|code| answer.option(code).unwrap_or_default().to_vec());
                let number = answer.transaction_id as usize;
                // A slow server may still be answering `perfdhcp`.
                if clients.contains_key(&number)
                    && answer.option(code::CLIENT_ID) == Some(&duid(number))
                {
                    answers.insert(
                        number,
                        ClientState {
                            server,
                            leases,
                            dns_servers,
                        },
                    );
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
            kind::SOLICIT,
            &numbers
                .map(|number| (number, ClientState::default()))
                .collect(),
        )?;
        self.0
            .append(&mut exchange_all(lab, kind::REQUEST, &offers)?);
        let leases: BTreeSet<_> = self.0.values().flat_map(|state| &state.leases).collect();
        ensure!(
            leases.len() == expected,
            "{} clients have {} different leases",
            self.0.len(),
            leases.len()
        );
        Ok(())
    }

    /// Checks that every client gets the same leases, server DUID and DNS servers as before.
    ///
    /// # Errors
    ///
    /// On any mismatch.
    pub fn check_unchanged(&self, lab: &Lab, kind: u8, server: &str) -> Result<()> {
        let started = Instant::now();
        let answers = exchange_all(lab, kind, &self.0)?;
        let mismatches: Vec<_> = self
            .0
            .iter()
            .filter(|(number, state)| answers.get(number) != Some(state))
            .collect();
        let all = self.0.len();
        let verb = if kind == kind::RENEW {
            "renew"
        } else {
            "rebind"
        };
        println!(
            "{} of {all} clients {verb} at {server} with the same leases and DUID, in {:.1?}",
            all - mismatches.len(),
            started.elapsed()
        );
        let first = mismatches.first().map(|(number, state)| {
            format!(
                "client {number} had {state:?}, and got {:?}",
                answers.get(number)
            )
        });
        first.map_or(Ok(()), |why| Err(anyhow!(why)))
    }
}
