//! The judge of the traffic on the clients' link: what each Reply promised, and how long each client waited for it.
//!
//! Pure: each datagram brings its time, and datagrams come in the order in which they passed. Only Replies promise. A
//! promise ends by a lifetime of 0, by the end of its lifetime, by its client's Release or Decline, and when the client
//! renews another lease in its place (R9). A Reply counts even if the client may never have got it, so the judge is
//! stricter than any client. Only a client that has given its leases back takes no more Replies.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::time::Duration;

use leasehold::load::oracle::ClientNumber;
use leasehold_frontend::codec::decode;
use leasehold_frontend::codec::message::{ClientMessage, MessageKind, TransactionId};
use leasehold_frontend::codec::reply::{ServerMessage, ServerMessageKind, unwrap_relay_reply};
use leasehold_frontend::codec::wire::{SERVER_PORT, msg, status};
use leasehold_proto::time::{Lifetime, LocalTime};
use leasehold_proto::words::Prefix;

use super::holdings::Holdings;
use crate::netns::Datagram;

/// At most this many findings are kept as text; further ones are only counted.
const EXAMPLES_MAX: usize = 5;

/// What a client waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wanted {
    /// A first lease: from the first Solicit, or Request, to the Reply.
    New,
    /// What an Advertise offered: from the first Request to the Reply.
    Offered,
    /// An extension: from the first Renew, or Rebind, to the Reply.
    Renewal,
}

/// One wait of one client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// The DUID of the client.
    pub duid: Vec<u8>,
    /// What it waited for.
    pub wanted: Wanted,
    /// When the first message of this wait first passed.
    pub since: Duration,
    /// When the Reply passed; `None` while it is still waited for.
    pub until: Option<Duration>,
}

/// A lease that was promised to a client which did not hold it before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewPromise {
    /// When the Reply passed.
    pub at: Duration,
    /// Who sent it: a frontend's address.
    pub from: Ipv6Addr,
    /// The address or prefix.
    pub lease: Prefix,
    /// The DUID of the client.
    pub duid: Vec<u8>,
    /// The client holds another lease of the same kind.
    pub is_second: bool,
    /// Another client had it before.
    pub is_reused: bool,
}

#[derive(Debug)]
struct Client {
    number: ClientNumber,
    transaction: Option<TransactionId>,
    waiting: BTreeMap<Wanted, Duration>,
    /// Its last message was a Release or Decline.
    has_left: bool,
}

/// A lease that a client held and was told to stop using.
#[derive(Debug, PartialEq, Eq)]
pub struct TakenBack {
    /// Its address or prefix.
    pub lease: Prefix,
    /// What the client held after that Reply.
    pub instead: Vec<Prefix>,
}

/// The judge.
#[derive(Debug, Default)]
pub struct Judge {
    clients: BTreeMap<Vec<u8>, Client>,
    holdings: Holdings,
    waits: Vec<Wait>,
    new_promises: Vec<NewPromise>,
    /// When each Reply passed, and who sent it.
    replies: Vec<(Duration, Ipv6Addr)>,
    /// When each repeated message passed.
    repeats: Vec<Duration>,
    given_twice: u64,
    taken_back: Vec<TakenBack>,
    unreadable: u64,
    examples: Vec<String>,
}

impl Judge {
    /// Takes a datagram that passed; ignores it if it is not DHCPv6.
    pub fn see(&mut self, datagram: &Datagram<'_>) {
        if datagram.destination.1 == SERVER_PORT && datagram.payload.first() != Some(&msg::RELAY_REPLY) {
            match decode(datagram.payload) {
                Ok(decoded) => self.asked(datagram.at, &decoded.message),
                Err(_) => self.unreadable += 1,
            }
        } else if datagram.source.1 == SERVER_PORT {
            let inner = match datagram.payload.first() {
                Some(&msg::RELAY_REPLY) => unwrap_relay_reply(datagram.payload).map(|reply| reply.payload),
                _ => Ok(datagram.payload),
            };
            match inner.and_then(ServerMessage::decode) {
                Ok(message) => self.answered(datagram.at, datagram.source.0, &message),
                Err(_) => self.unreadable += 1,
            }
        }
    }

    fn asked(&mut self, at: Duration, message: &ClientMessage<'_>) {
        let Some(duid) = message.client_id else { return };
        let client = client(&mut self.clients, duid);
        if client.transaction.replace(message.transaction_id) == Some(message.transaction_id) {
            self.repeats.push(at);
        }
        let named = message.ias.iter().flat_map(|ia| ia.leases());
        let named: Vec<_> =
            named.filter_map(|lease| Prefix::new(lease.bits, lease.len_bits.into()).ok()).collect();
        client.has_left = matches!(message.kind, MessageKind::Release | MessageKind::Decline);
        let wanted = match message.kind {
            MessageKind::Solicit | MessageKind::Request => Wanted::New,
            MessageKind::Renew | MessageKind::Rebind => {
                for lease in self.holdings.of(local(at), client.number) {
                    if !named.contains(&lease) && has_kind_of(&named, lease) {
                        self.holdings.end(client.number, lease);
                    }
                }
                Wanted::Renewal
            }
            MessageKind::Release | MessageKind::Decline => {
                client.waiting.clear();
                return named.into_iter().for_each(|lease| self.holdings.end(client.number, lease));
            }
            MessageKind::Confirm | MessageKind::InformationRequest | MessageKind::AddrRegInform => return,
        };
        if wanted == Wanted::New {
            // The client has given up the lease that it wanted to extend.
            client.waiting.remove(&Wanted::Renewal);
        }
        client.waiting.entry(wanted).or_insert(at);
        if message.kind == MessageKind::Request {
            client.waiting.entry(Wanted::Offered).or_insert(at);
        }
    }

    fn answered(&mut self, at: Duration, from: Ipv6Addr, message: &ServerMessage<'_>) {
        if message.kind != ServerMessageKind::Reply {
            return;
        }
        self.replies.push((at, from));
        let Some(duid) = message.client_id else { return };
        let Client { number, has_left: false, .. } = *client(&mut self.clients, duid) else { return };
        let (mut promised, taken_before) = (false, self.taken_back.len());
        for ia in &message.ias {
            for lease in ia.leases() {
                let refused = lease.status().is_some_and(|status| status.code != status::SUCCESS);
                let Ok(prefix) = Prefix::new(lease.bits, lease.len_bits.into()) else {
                    self.unreadable += 1;
                    continue;
                };
                if !refused {
                    promised |= self.promised(at, from, (number, duid), prefix, lease.valid_secs);
                }
            }
        }
        for taken in &mut self.taken_back[taken_before..] {
            taken.instead.extend(self.holdings.of(local(at), number));
        }
        if promised && let Some(client) = self.clients.get_mut(duid) {
            for (wanted, since) in std::mem::take(&mut client.waiting) {
                self.waits.push(Wait { duid: duid.to_vec(), wanted, since, until: Some(at) });
            }
        }
    }

    /// Takes one lease of a Reply; returns whether the lease is promised.
    fn promised(
        &mut self,
        at: Duration,
        from: Ipv6Addr,
        (number, duid): (ClientNumber, &[u8]),
        lease: Prefix,
        valid_secs: u32,
    ) -> bool {
        let (now, valid) = (local(at), Lifetime::from_wire(valid_secs));
        let held = self.holdings.of(now, number);
        let holds = held.contains(&lease);
        if valid == Lifetime::ZERO {
            if holds {
                self.taken_back.push(TakenBack { lease, instead: Vec::new() });
                self.example(|| format!("{} was told to stop using {lease}", hex(duid)));
            }
            self.holdings.end(number, lease);
            return false;
        }
        if !holds {
            let is_reused = self.holdings.last_holder(lease).is_some_and(|last| last != number);
            let is_second = has_kind_of(&held, lease);
            self.new_promises.push(NewPromise { at, from, lease, duid: duid.to_vec(), is_second, is_reused });
        }
        if let Some(double) = self.holdings.promise(now, number, lease, valid) {
            self.given_twice += 1;
            let holder = self.clients.iter().find(|(_, client)| client.number == double.holder);
            let holder = holder.map(|(duid, _)| hex(duid)).unwrap_or_default();
            let left = double.held_until.saturating_since(now).as_secs_f64();
            self.example(|| {
                format!(
                    "{lease} promised to {} while {holder} holds {} for {left:.1} s",
                    hex(duid),
                    double.held
                )
            });
        }
        true
    }

    fn example(&mut self, words: impl FnOnce() -> String) {
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(words());
        }
    }

    /// How many Replies have passed.
    #[must_use]
    pub fn replies(&self) -> usize {
        self.replies.len()
    }

    /// When this sender's first Reply since the time `moment` passed.
    #[must_use]
    pub fn first_reply_from(&self, sender: Ipv6Addr, moment: Duration) -> Option<Duration> {
        self.replies.iter().find(|(at, from)| *at >= moment && *from == sender).map(|(at, _)| *at)
    }

    /// How many messages were repeated since the time `moment`, with the same client and transaction. A message that a
    /// relay sends to two servers counts too.
    #[must_use]
    pub fn repeats_from(&self, moment: Duration) -> usize {
        self.repeats.iter().filter(|at| **at >= moment).count()
    }

    /// How many promises were for a lease that another client held.
    #[must_use]
    pub fn given_twice(&self) -> u64 {
        self.given_twice
    }

    /// The leases that a client held and was told to stop using.
    #[must_use]
    pub fn taken_back(&self) -> &[TakenBack] {
        &self.taken_back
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

    /// The leases held at this time, each with the DUID of its holder in hexadecimal digits.
    #[must_use]
    pub fn held(&self, at: Duration) -> BTreeMap<Prefix, String> {
        let held = self.clients.iter().flat_map(|(duid, client)| {
            self.holdings.of(local(at), client.number).into_iter().map(|lease| (lease, hex(duid)))
        });
        held.collect()
    }

    /// All waits that were not over at the time `moment` or began later, whether they have ended or not.
    pub fn waits_from(&self, moment: Duration) -> impl Iterator<Item = Wait> + '_ {
        let over = self.waits.iter().filter(move |wait| wait.until >= Some(moment)).cloned();
        let open = self.clients.iter().flat_map(|(duid, client)| {
            client.waiting.iter().map(|(wanted, since)| Wait {
                duid: duid.clone(),
                wanted: *wanted,
                since: *since,
                until: None,
            })
        });
        over.chain(open)
    }

    /// Leases that were promised since the time `moment` to clients that did not hold them before.
    pub fn new_promises_from(&self, moment: Duration) -> impl Iterator<Item = &NewPromise> {
        self.new_promises.iter().filter(move |promise| promise.at >= moment)
    }
}

fn client<'a>(clients: &'a mut BTreeMap<Vec<u8>, Client>, duid: &[u8]) -> &'a mut Client {
    let number = ClientNumber::try_from(clients.len()).unwrap_or(ClientNumber::MAX);
    clients.entry(duid.to_vec()).or_insert_with(|| Client {
        number,
        transaction: None,
        waiting: BTreeMap::new(),
        has_left: false,
    })
}

/// Whether there is an address among `leases` if `lease` is one, or a prefix if it is a prefix.
fn has_kind_of(leases: &[Prefix], lease: Prefix) -> bool {
    leases.iter().any(|other| other.is_address() == lease.is_address())
}

fn local(at: Duration) -> LocalTime {
    LocalTime::from_nanos(u64::try_from(at.as_nanos()).unwrap_or(u64::MAX))
}

pub(super) fn hex(octets: &[u8]) -> String {
    octets.iter().map(|octet| format!("{octet:02x}")).collect()
}

#[cfg(test)]
#[path = "judge_tests.rs"]
mod tests;
