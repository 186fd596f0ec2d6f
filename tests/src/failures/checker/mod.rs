//! Analyses the traffic on the clients' link: the leases in each Reply, and how long each client waited.
//!
//! Performs no I/O: it takes timestamped datagrams in capture order. Only Replies create promises. A promise ends on
//! a zero lifetime, on expiry, on the client's Release or Decline, or when the client renews another lease instead
//! (R9). A Reply counts even if it may have been lost, so the checker is stricter than any client. Only Replies to a
//! client that has just sent a Release or Decline are ignored.
//!
//! If a relay names the line, all routers on that line are one client, whatever their DUIDs.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv6Addr;
use std::time::Duration;

use leasehold_frontend_core::codec::decode;
use leasehold_frontend_core::codec::message::{ClientMessage, MessageKind, TransactionId};
use leasehold_frontend_core::codec::reply::{ServerMessage, ServerMessageKind, unwrap_relay_reply};
use leasehold_frontend_core::codec::wire::{SERVER_PORT, msg, status};
use leasehold_load::oracle::ClientNumber;
use leasehold_proto::time::{Lifetime, LocalTime};
use leasehold_proto::types::Prefix;

use super::assignments::Assignments;
use crate::dhcp::{Parsed, code};
use crate::netns::Datagram;

/// At most this many findings are kept as text; further ones are only counted.
const EXAMPLES_MAX: usize = 5;

/// What a client waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WaitKind {
    /// A first lease: from the first Solicit, or Request, to the Reply.
    New,
    /// An offered lease: from the first Request to the Reply.
    Offered,
    /// An extension: from the first Renew, or Rebind, to the Reply.
    Renewal,
}

/// One wait of one client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    pub duid: Vec<u8>,
    pub kind: WaitKind,
    /// Capture time of the first transmission.
    pub since: Duration,
    /// Capture time of the Reply; `None` while outstanding.
    pub until: Option<Duration>,
}

/// A lease that was promised to a client which did not hold it before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewPromise {
    /// Capture time of the Reply.
    pub at: Duration,
    /// The sending frontend's address.
    pub from: Ipv6Addr,
    /// The address or prefix.
    pub lease: Prefix,
    pub duid: Vec<u8>,
    /// The client holds another lease of the same kind.
    pub is_second: bool,
    /// Another client had it before.
    pub is_reused: bool,
}

/// Who a client really is, independently of how the servers identify it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subscriber {
    Duid(Vec<u8>),
    /// A link-address and an Interface-Id.
    Line(Ipv6Addr, Vec<u8>),
}

impl Subscriber {
    fn of(datagram: &Datagram<'_>, duid: &[u8]) -> Self {
        Self::line(datagram.payload).unwrap_or_else(|| Self::Duid(duid.to_vec()))
    }

    fn line(payload: &[u8]) -> Option<Self> {
        let level = Parsed::new(payload).ok()?.levels.pop()?;
        let port = level
            .options
            .into_iter()
            .find(|option| option.code == code::INTERFACE_ID)?;
        Some(Self::Line(level.link, port.data))
    }
}

impl fmt::Display for Subscriber {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Duid(duid) => out.write_str(&hex(duid)),
            Self::Line(relay, port) => write!(out, "{} of {relay}", port.escape_ascii()),
        }
    }
}

#[derive(Debug)]
struct Client {
    /// On a line, that of the router that last got a lease.
    duid: Vec<u8>,
    number: ClientNumber,
    transaction: Option<TransactionId>,
    waiting: BTreeMap<WaitKind, Duration>,
    /// Its last message was a Release or Decline.
    has_left: bool,
}

/// A held lease that a Reply withdrew with a zero lifetime.
#[derive(Debug, PartialEq, Eq)]
pub struct Withdrawal {
    pub lease: Prefix,
    /// What the client held after that Reply.
    pub remaining: Vec<Prefix>,
}

#[derive(Debug, Default)]
pub struct TrafficChecker {
    clients: BTreeMap<Subscriber, Client>,
    assignments: Assignments,
    waits: Vec<Wait>,
    new_promises: Vec<NewPromise>,
    /// Time and source of each Reply.
    replies: Vec<(Duration, Ipv6Addr)>,
    /// Time of each retransmission.
    retransmissions: Vec<Duration>,
    duplicates: u64,
    withdrawals: Vec<Withdrawal>,
    unreadable: u64,
    examples: Vec<String>,
}

impl TrafficChecker {
    /// Processes a captured datagram, ignoring anything but DHCPv6.
    pub fn observe(&mut self, datagram: &Datagram<'_>) {
        if datagram.destination.1 == SERVER_PORT
            && datagram.payload.first() != Some(&msg::RELAY_REPLY)
        {
            match decode(datagram.payload) {
                Ok(decoded) => self.on_client_message(datagram, &decoded.message),
                Err(_) => self.unreadable += 1,
            }
        } else if datagram.source.1 == SERVER_PORT {
            let inner = match datagram.payload.first() {
                Some(&msg::RELAY_REPLY) => {
                    unwrap_relay_reply(datagram.payload).map(|reply| reply.payload)
                }
                _ => Ok(datagram.payload),
            };
            match inner.and_then(ServerMessage::decode) {
                Ok(message) => self.on_server_message(datagram, &message),
                Err(_) => self.unreadable += 1,
            }
        }
    }

    fn on_client_message(&mut self, datagram: &Datagram<'_>, message: &ClientMessage<'_>) {
        let at = datagram.at;
        let Some(duid) = message.client_id else {
            return;
        };
        let client = client(&mut self.clients, &Subscriber::of(datagram, duid), duid);
        if client.transaction.replace(message.transaction_id) == Some(message.transaction_id) {
            self.retransmissions.push(at);
        }
        let listed = message.ias.iter().flat_map(|ia| ia.leases());
        let listed: Vec<_> = listed
            .filter_map(|lease| Prefix::new(lease.bits, lease.len_bits.into()).ok())
            .collect();
        client.has_left = matches!(message.kind, MessageKind::Release | MessageKind::Decline);
        let kind = match message.kind {
            MessageKind::Solicit | MessageKind::Request => WaitKind::New,
            MessageKind::Renew | MessageKind::Rebind => {
                for lease in self.assignments.held_by(local(at), client.number) {
                    if !listed.contains(&lease) && has_kind_of(&listed, lease) {
                        self.assignments.end(client.number, lease);
                    }
                }
                WaitKind::Renewal
            }
            MessageKind::Release | MessageKind::Decline => {
                client.waiting.clear();
                for lease in listed {
                    self.assignments.end(client.number, lease);
                }
                return;
            }
            MessageKind::Confirm | MessageKind::InformationRequest | MessageKind::AddrRegInform => {
                return;
            }
        };
        if kind == WaitKind::New {
            // The client has given up the lease that it wanted to extend.
            client.waiting.remove(&WaitKind::Renewal);
        }
        client.waiting.entry(kind).or_insert(at);
        if message.kind == MessageKind::Request {
            client.waiting.entry(WaitKind::Offered).or_insert(at);
        }
    }

    fn on_server_message(&mut self, datagram: &Datagram<'_>, message: &ServerMessage<'_>) {
        let at = datagram.at;
        let from = datagram.source.0;
        if message.kind != ServerMessageKind::Reply {
            return;
        }

        self.replies.push((at, from));
        let Some(duid) = message.client_id else {
            return;
        };
        let subscriber = Subscriber::of(datagram, duid);
        let Client {
            number,
            has_left: false,
            ..
        } = *client(&mut self.clients, &subscriber, duid)
        else {
            return;
        };

        let mut promised = false;
        let withdrawals_before = self.withdrawals.len();
        for ia in &message.ias {
            for lease in ia.leases() {
                let refused = lease
                    .status()
                    .is_some_and(|status| status.code != status::SUCCESS);
                let Ok(prefix) = Prefix::new(lease.bits, lease.len_bits.into()) else {
                    self.unreadable += 1;
                    continue;
                };
                if !refused {
                    promised |=
                        self.record_lease(at, from, (number, duid), prefix, lease.valid_secs);
                }
            }
        }

        for withdrawal in &mut self.withdrawals[withdrawals_before..] {
            withdrawal
                .remaining
                .extend(self.assignments.held_by(local(at), number));
        }

        if promised && let Some(client) = self.clients.get_mut(&subscriber) {
            client.duid = duid.to_vec();
            for (kind, since) in std::mem::take(&mut client.waiting) {
                self.waits.push(Wait {
                    duid: duid.to_vec(),
                    kind,
                    since,
                    until: Some(at),
                });
            }
        }
    }

    /// Records one lease of a Reply. Returns whether its lifetime is nonzero.
    fn record_lease(
        &mut self,
        at: Duration,
        from: Ipv6Addr,
        (number, duid): (ClientNumber, &[u8]),
        lease: Prefix,
        valid_secs: u32,
    ) -> bool {
        let now = local(at);
        let valid = Lifetime::from_wire(valid_secs);
        let held = self.assignments.held_by(now, number);
        let holds = held.contains(&lease);

        if valid == Lifetime::ZERO {
            if holds {
                self.withdrawals.push(Withdrawal {
                    lease,
                    remaining: Vec::new(),
                });
                self.add_example(|| format!("{} received a zero lifetime for {lease}", hex(duid)));
            }
            self.assignments.end(number, lease);
            return false;
        }

        if !holds {
            let is_reused = self
                .assignments
                .last_owner(lease)
                .is_some_and(|last| last != number);
            let is_second = has_kind_of(&held, lease);
            self.new_promises.push(NewPromise {
                at,
                from,
                lease,
                duid: duid.to_vec(),
                is_second,
                is_reused,
            });
        }

        if let Some(double) = self.assignments.promise(now, number, lease, valid) {
            self.duplicates += 1;
            let recipient = self.name_of(number);
            let owner = self.name_of(double.owner);
            let left = double.held_until.saturating_since(now).as_secs_f64();
            self.add_example(|| {
                format!(
                    "{lease} promised to {recipient} while {owner} holds {} for {left:.1} s",
                    double.held
                )
            });
        }
        true
    }

    fn name_of(&self, number: ClientNumber) -> String {
        let found = self
            .clients
            .iter()
            .find(|(_, client)| client.number == number);
        found
            .map(|(subscriber, _)| subscriber.to_string())
            .unwrap_or_default()
    }

    fn add_example(&mut self, describe: impl FnOnce() -> String) {
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(describe());
        }
    }

    /// The number of Replies seen.
    #[must_use]
    pub fn replies(&self) -> usize {
        self.replies.len()
    }

    /// The time of the sender's first Reply at or after `start`.
    #[must_use]
    pub fn first_reply_from(&self, sender: Ipv6Addr, start: Duration) -> Option<Duration> {
        self.replies
            .iter()
            .find(|(at, from)| *at >= start && *from == sender)
            .map(|(at, _)| *at)
    }

    /// Counts messages from `start` on that repeat their client's transaction ID. This includes copies relayed to a
    /// second server.
    #[must_use]
    pub fn retransmissions_since(&self, start: Duration) -> usize {
        self.retransmissions
            .iter()
            .filter(|at| **at >= start)
            .count()
    }

    /// How many promises were for a lease that another client held.
    #[must_use]
    pub fn duplicates(&self) -> u64 {
        self.duplicates
    }

    #[must_use]
    pub fn withdrawals(&self) -> &[Withdrawal] {
        &self.withdrawals
    }

    /// How many messages to or from the server port could not be read.
    #[must_use]
    pub fn unreadable(&self) -> u64 {
        self.unreadable
    }

    /// The first findings, as text.
    #[must_use]
    pub fn examples(&self) -> &[String] {
        &self.examples
    }

    /// The leases held at this time, with their clients' DUIDs in hex.
    #[must_use]
    pub fn held(&self, at: Duration) -> BTreeMap<Prefix, String> {
        let held = self.clients.values().flat_map(|client| {
            self.assignments
                .held_by(local(at), client.number)
                .into_iter()
                .map(|lease| (lease, hex(&client.duid)))
        });
        held.collect()
    }

    /// All waits that ended at or after `start`, or are still outstanding.
    pub fn waits_since(&self, start: Duration) -> impl Iterator<Item = Wait> + '_ {
        let finished = self
            .waits
            .iter()
            .filter(move |wait| wait.until >= Some(start))
            .cloned();
        let open = self.clients.values().flat_map(|client| {
            client.waiting.iter().map(|(kind, since)| Wait {
                duid: client.duid.clone(),
                kind: *kind,
                since: *since,
                until: None,
            })
        });
        finished.chain(open)
    }

    /// Leases assigned from `start` on to clients that did not already hold them.
    pub fn new_promises_since(&self, start: Duration) -> impl Iterator<Item = &NewPromise> {
        self.new_promises
            .iter()
            .filter(move |promise| promise.at >= start)
    }
}

fn client<'a>(
    clients: &'a mut BTreeMap<Subscriber, Client>,
    subscriber: &Subscriber,
    duid: &[u8],
) -> &'a mut Client {
    let number = ClientNumber::try_from(clients.len()).unwrap_or(ClientNumber::MAX);
    clients.entry(subscriber.clone()).or_insert_with(|| Client {
        duid: duid.to_vec(),
        number,
        transaction: None,
        waiting: BTreeMap::new(),
        has_left: false,
    })
}

/// Whether `leases` contains one of the same kind (address or prefix) as `lease`.
fn has_kind_of(leases: &[Prefix], lease: Prefix) -> bool {
    leases
        .iter()
        .any(|other| other.is_address() == lease.is_address())
}

fn local(at: Duration) -> LocalTime {
    LocalTime::from_nanos(u64::try_from(at.as_nanos()).unwrap_or(u64::MAX))
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests;
