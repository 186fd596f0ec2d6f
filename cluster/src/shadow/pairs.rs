//! Finds for each message of a client the live server's answer, or that there is none.
//!
//! Reads no more of a datagram than that takes, since the live server may answer what Leasehold cannot read.

use std::collections::{BTreeMap, HashMap};
use std::net::Ipv6Addr;
use std::time::Duration;

use leasehold_frontend::codec::wire::{CLIENT_HEADER_LEN, RELAY_HEADER_LEN, RELAY_LEVELS_MAX, msg, opt};

use super::capture::{Datagram, SERVER_PORT};

/// How long the live server has for its answer.
const PATIENCE: Duration = Duration::from_secs(3);
/// The most octets of messages that wait. Each counts as at least [`LEN_MIN`].
const WAITING_LEN_MAX: usize = 64 << 20;
const LEN_MIN: usize = 512;

/// A client's message and the answer to it.
pub(super) struct Pair {
    pub(super) message: Datagram,
    /// The client's own address.
    pub(super) client: Ipv6Addr,
    /// Without the levels of relays.
    pub(super) answer: Option<Vec<u8>>,
}

/// The client's address, the transaction id, and the client's DUID.
type Key = (Ipv6Addr, [u8; 3], Vec<u8>);

#[derive(Default)]
pub(super) struct Pairs {
    waiting: BTreeMap<u64, (Key, Datagram)>,
    numbers: HashMap<Key, u64>,
    last_number: u64,
    octets: usize,
    /// Answers to messages that were not heard, or that another server has answered before.
    pub(super) lone_answers: u64,
}

/// Where the data of an option lie in a message.
fn place_of(message: &[u8], wanted: u16) -> Option<std::ops::Range<usize>> {
    let mut at = if matches!(*message.first()?, msg::RELAY_FORWARD | msg::RELAY_REPLY) {
        RELAY_HEADER_LEN
    } else {
        CLIENT_HEADER_LEN
    };
    loop {
        let [a, b, c, d] = *message.get(at..)?.first_chunk()?;
        let data = at + 4..at + 4 + usize::from(u16::from_be_bytes([c, d]));
        if u16::from_be_bytes([a, b]) == wanted {
            return Some(data).filter(|data| data.end <= message.len());
        }
        at = data.end;
    }
}

pub(super) fn option(message: &[u8], code: u16) -> Option<&[u8]> {
    Some(&message[place_of(message, code)?])
}

/// The message inside all levels of relays, and the address that the last of them names for the client.
pub(super) fn innermost(mut message: &[u8]) -> Option<(&[u8], Option<Ipv6Addr>)> {
    let mut peer = None;
    while matches!(*message.first()?, msg::RELAY_FORWARD | msg::RELAY_REPLY) {
        peer = Some(Ipv6Addr::from(*message.get(18..)?.first_chunk::<16>()?));
        message = option(message, opt::RELAY_MESSAGE)?;
    }
    Some((message, peer))
}

/// A message with another Server Identifier.
pub(super) fn addressed_to(message: &[u8], server: &[u8], depth: usize) -> Option<Vec<u8>> {
    let is_relayed = message.first() == Some(&msg::RELAY_FORWARD) && depth < RELAY_LEVELS_MAX;
    let place = place_of(message, if is_relayed { opt::RELAY_MESSAGE } else { opt::SERVER_ID })?;
    let data =
        if is_relayed { addressed_to(&message[place.clone()], server, depth + 1)? } else { server.to_vec() };
    Some(
        [
            &message[..place.start - 2],
            &u16::try_from(data.len()).ok()?.to_be_bytes(),
            &data,
            &message[place.end..],
        ]
        .concat(),
    )
}

impl Pairs {
    /// Takes a datagram. Returns the pair that it completes.
    pub(super) fn take(&mut self, datagram: Datagram) -> Option<Pair> {
        let (inner, peer) = innermost(&datagram.payload)?;
        let [kind, a, b, c] = *inner.first_chunk()?;
        let is_answer = matches!(kind, msg::ADVERTISE | msg::REPLY | msg::ADDR_REG_REPLY);
        // Any client can send an answer to the servers, as it is or as a relay's message.
        if is_answer
            && (datagram.source.1 != SERVER_PORT
                || datagram.payload[0] == msg::RELAY_FORWARD
                || datagram.destination.is_multicast())
        {
            return None;
        }
        let client = peer.unwrap_or(if is_answer { datagram.destination } else { datagram.source.0 });
        let key = (client, [a, b, c], option(inner, opt::CLIENT_ID).unwrap_or_default().to_vec());
        if is_answer {
            let pair = self.numbers.get(&key).copied().and_then(|number| self.remove(number));
            self.lone_answers += u64::from(pair.is_none());
            return pair.map(|pair| Pair { answer: Some(inner.to_vec()), ..pair });
        }
        // A copy counts as the message that waits.
        if kind != msg::RECONFIGURE && !self.numbers.contains_key(&key) {
            self.last_number += 1;
            self.octets += datagram.payload.len().max(LEN_MIN);
            self.numbers.insert(key.clone(), self.last_number);
            self.waiting.insert(self.last_number, (key, datagram));
        }
        None
    }

    /// The oldest message, if its answer is overdue or there is no room for it.
    pub(super) fn overdue(&mut self, now: Duration) -> Option<Pair> {
        let (number, (_, oldest)) = self.waiting.first_key_value()?;
        let is_due = now.saturating_sub(oldest.at) > PATIENCE || self.octets > WAITING_LEN_MAX;
        self.remove(Some(*number).filter(|_| is_due)?)
    }

    /// How many messages may yet be answered.
    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    fn remove(&mut self, number: u64) -> Option<Pair> {
        let (key, message) = self.waiting.remove(&number)?;
        self.numbers.remove(&key);
        self.octets -= message.payload.len().max(LEN_MIN);
        Some(Pair { message, client: key.0, answer: None })
    }
}
