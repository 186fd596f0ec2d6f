//! Finds the class of a datagram from the type of its client's message, without decoding it.
//!
//! Owns the classes, and the way through Relay-forward levels to the message type. Does not judge whether a message is
//! valid. A datagram in which no client's message can be found has the lowest class, and the decoder discards it later.
//! Bounded like the decoder, in levels and options; allocates nothing; never panics. Source: RFC 9915 §8, §9.

use std::time::Duration;

use crate::codec::wire::{CLIENT_HEADER_LEN, OPTIONS_MAX, RELAY_HEADER_LEN, RELAY_LEVELS_MAX, msg, opt};

/// The classes of messages, in the order in which they are served.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// The client holds a lease: Renew and Rebind, and also Confirm, Release and Decline, which cost little.
    Extending,
    /// The client was offered a lease: Request.
    Requesting,
    /// Everything else: Solicit, Information-request, and datagrams without a client's message.
    Soliciting,
}

impl Class {
    /// Every class, the first served first.
    pub const ALL: [Self; 3] = [Self::Extending, Self::Requesting, Self::Soliciting];

    /// Position in [`Class::ALL`].
    #[must_use]
    pub const fn index(self) -> usize {
        self as usize
    }

    /// How long a message may wait before an answer is useless. A client sends again after 1, 2 and 4 s (Renew and
    /// Rebind: after 10 s), with the same transaction id, and the new copy replaces the waiting one. So if a message
    /// has waited longer than that, another server has answered it, or its copies were lost and more will come.
    /// Source: RFC 9915 §7.6, §15.
    #[must_use]
    pub const fn wait_max(self) -> Duration {
        match self {
            Self::Extending => Duration::from_secs(10),
            Self::Requesting | Self::Soliciting => Duration::from_secs(4),
        }
    }

    const fn of_type(message_type: u8) -> Self {
        match message_type {
            msg::RENEW | msg::REBIND | msg::CONFIRM | msg::RELEASE | msg::DECLINE => Self::Extending,
            msg::REQUEST => Self::Requesting,
            _ => Self::Soliciting,
        }
    }
}

/// What can be read without decoding the datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::engine) struct Peeked<'a> {
    pub(super) class: Class,
    /// Type and transaction id of the client's message; `None` if no such header was found.
    pub(in crate::engine) message: Option<[u8; CLIENT_HEADER_LEN]>,
    /// The fixed part of the relay level nearest the client; `None` for a datagram that came directly from a client.
    pub(in crate::engine) innermost_relay: Option<&'a [u8]>,
}

/// The class of a datagram.
#[must_use]
pub fn class_of(bytes: &[u8]) -> Class {
    peek(bytes).class
}

/// The type of the message inside a datagram's relay levels.
#[must_use]
pub fn type_of(bytes: &[u8]) -> Option<u8> {
    peek(bytes).message.map(|header| header[0])
}

pub(in crate::engine) fn peek(bytes: &[u8]) -> Peeked<'_> {
    let mut innermost_relay = None;
    let mut payload = bytes;
    let mut options_left = OPTIONS_MAX;
    for _ in 0..=RELAY_LEVELS_MAX {
        if payload.first() != Some(&msg::RELAY_FORWARD) {
            let message: Option<[u8; CLIENT_HEADER_LEN]> = payload.first_chunk().copied();
            // A message without a complete header gets the lowest class.
            let class = message.map_or(Class::Soliciting, |[kind, ..]| Class::of_type(kind));
            return Peeked { class, message, innermost_relay };
        }
        let Some((header, options)) = payload.split_at_checked(RELAY_HEADER_LEN) else { break };
        innermost_relay = Some(header);
        let Some(inner) = relay_message(options, &mut options_left) else { break };
        payload = inner;
    }
    Peeked { class: Class::Soliciting, message: None, innermost_relay }
}

/// The first Relay Message option, as the decoder takes it.
fn relay_message<'a>(mut options: &'a [u8], left: &mut u16) -> Option<&'a [u8]> {
    loop {
        *left = left.checked_sub(1)?;
        let (header, rest) = options.split_first_chunk::<4>()?;
        let [code_high, code_low, len_high, len_low] = *header;
        let (data, rest) = rest.split_at_checked(usize::from(u16::from_be_bytes([len_high, len_low])))?;
        if u16::from_be_bytes([code_high, code_low]) == opt::RELAY_MESSAGE {
            return Some(data);
        }
        options = rest;
    }
}
