//! Matches each client message with the live server's response, if any.
//!
//! Parses as little as possible, because the live server may answer messages that Leasehold cannot decode.

use std::collections::{BTreeMap, HashMap};
use std::net::Ipv6Addr;
use std::time::Duration;

use leasehold_frontend_core::codec::wire::{
    CLIENT_HEADER_LEN, RELAY_HEADER_LEN, RELAY_LEVELS_MAX, msg, opt,
};

use super::capture::{Datagram, SERVER_PORT};

/// How long to wait for the live server's response.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum total size of pending messages. Each counts as at least [`LEN_MIN`] bytes.
const PENDING_LEN_MAX: usize = 64 << 20;
const LEN_MIN: usize = 512;

/// A client message and its response.
pub(super) struct Pair {
    pub(super) message: Datagram,
    /// The client's own address.
    pub(super) client: Ipv6Addr,
    /// The response without relay encapsulation.
    pub(super) response: Option<Vec<u8>>,
}

/// The client's address, the transaction id, and the client's DUID.
type Key = (Ipv6Addr, [u8; 3], Vec<u8>);

#[derive(Default)]
pub(super) struct Pairs {
    pending: BTreeMap<u64, (Key, Datagram)>,
    numbers: HashMap<Key, u64>,
    last_number: u64,
    bytes: usize,
    /// Responses to messages that were not captured, or that another server already answered.
    pub(super) unmatched_responses: u64,
}

/// The byte range of an option's data in a message.
fn option_range(message: &[u8], code: u16) -> Option<std::ops::Range<usize>> {
    let mut at = if matches!(*message.first()?, msg::RELAY_FORWARD | msg::RELAY_REPLY) {
        RELAY_HEADER_LEN
    } else {
        CLIENT_HEADER_LEN
    };

    loop {
        let [a, b, c, d] = *message.get(at..)?.first_chunk()?;
        let data = at + 4..at + 4 + usize::from(u16::from_be_bytes([c, d]));
        if u16::from_be_bytes([a, b]) == code {
            return Some(data).filter(|data| data.end <= message.len());
        }
        at = data.end;
    }
}

pub(super) fn option(message: &[u8], code: u16) -> Option<&[u8]> {
    Some(&message[option_range(message, code)?])
}

/// Strips all relay encapsulation. Also returns the innermost peer-address.
pub(super) fn innermost(mut message: &[u8]) -> Option<(&[u8], Option<Ipv6Addr>)> {
    let mut peer = None;
    while matches!(*message.first()?, msg::RELAY_FORWARD | msg::RELAY_REPLY) {
        peer = Some(Ipv6Addr::from(*message.get(18..)?.first_chunk::<16>()?));
        message = option(message, opt::RELAY_MESSAGE)?;
    }
    Some((message, peer))
}

/// Returns a copy of the message with its Server Identifier replaced.
pub(super) fn with_server_id(message: &[u8], server: &[u8], depth: usize) -> Option<Vec<u8>> {
    let is_relayed = message.first() == Some(&msg::RELAY_FORWARD) && depth < RELAY_LEVELS_MAX;
    let range = option_range(
        message,
        if is_relayed {
            opt::RELAY_MESSAGE
        } else {
            opt::SERVER_ID
        },
    )?;
    let data = if is_relayed {
        with_server_id(&message[range.clone()], server, depth + 1)?
    } else {
        server.to_vec()
    };

    // The two bytes before the option's data are its length.
    Some(
        [
            &message[..range.start - 2],
            &u16::try_from(data.len()).ok()?.to_be_bytes(),
            &data,
            &message[range.end..],
        ]
        .concat(),
    )
}

impl Pairs {
    /// Adds a datagram and returns the pair that it completes, if any.
    pub(super) fn push(&mut self, datagram: Datagram) -> Option<Pair> {
        let (inner, peer) = innermost(&datagram.payload)?;
        let [kind, a, b, c] = *inner.first_chunk()?;
        let is_response = matches!(kind, msg::ADVERTISE | msg::REPLY | msg::ADDR_REG_REPLY);

        // Ignore responses forged by clients, whether sent directly or through a relay.
        if is_response
            && (datagram.source.1 != SERVER_PORT
                || datagram.payload[0] == msg::RELAY_FORWARD
                || datagram.destination.is_multicast())
        {
            return None;
        }

        let client = peer.unwrap_or(if is_response {
            datagram.destination
        } else {
            datagram.source.0
        });
        let key = (
            client,
            [a, b, c],
            option(inner, opt::CLIENT_ID).unwrap_or_default().to_vec(),
        );

        if is_response {
            let pair = self
                .numbers
                .get(&key)
                .copied()
                .and_then(|number| self.remove(number));
            self.unmatched_responses += u64::from(pair.is_none());
            return pair.map(|pair| Pair {
                response: Some(inner.to_vec()),
                ..pair
            });
        }

        // Ignore duplicates of a pending message.
        if kind != msg::RECONFIGURE && !self.numbers.contains_key(&key) {
            self.last_number += 1;
            self.bytes += datagram.payload.len().max(LEN_MIN);
            self.numbers.insert(key.clone(), self.last_number);
            self.pending.insert(self.last_number, (key, datagram));
        }
        None
    }

    /// Removes the oldest message if it has timed out or the size limit is exceeded.
    pub(super) fn pop_overdue(&mut self, now: Duration) -> Option<Pair> {
        let (&number, (_, oldest)) = self.pending.first_key_value()?;
        let is_due = now.saturating_sub(oldest.at) > TIMEOUT || self.bytes > PENDING_LEN_MAX;
        if is_due { self.remove(number) } else { None }
    }

    /// The number of messages awaiting a response.
    pub(super) fn pending(&self) -> usize {
        self.pending.len()
    }

    fn remove(&mut self, number: u64) -> Option<Pair> {
        let (key, message) = self.pending.remove(&number)?;
        self.numbers.remove(&key);
        self.bytes -= message.payload.len().max(LEN_MIN);
        Some(Pair {
            message,
            client: key.0,
            response: None,
        })
    }
}
