//! Classifies a datagram by its client message type, without decoding it (RFC 9915 §8, §9).
//!
//! A datagram with no recognisable client message gets the lowest class, and the decoder discards it later. Peeking
//! has the decoder's limits on levels and options, and never allocates or panics.

use std::time::Duration;

use crate::codec::wire::{
    CLIENT_HEADER_LEN, OPTIONS_MAX, RELAY_HEADER_LEN, RELAY_LEVELS_MAX, msg, opt,
};

/// Priority classes, highest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// Renew and Rebind, plus Confirm, Release and Decline, which are cheap.
    Extending,
    /// Request.
    Requesting,
    /// Everything else: Solicit, Information-request, and datagrams without a client's message.
    Soliciting,
}

impl Class {
    /// All classes, highest priority first.
    pub const ALL: [Self; 3] = [Self::Extending, Self::Requesting, Self::Soliciting];

    /// Position in [`Class::ALL`].
    #[must_use]
    pub const fn index(self) -> usize {
        self as usize
    }

    /// How long a queued message remains worth answering. Clients retransmit after 1, 2 and 4 s (Renew and Rebind
    /// after 10 s), which replaces the queued copy (RFC 9915 §7.6, §15). If a message is older, either another server
    /// has answered it, or its retransmissions were lost and more will follow.
    #[must_use]
    pub(crate) const fn wait_max(self) -> Duration {
        match self {
            Self::Extending => Duration::from_secs(10),
            Self::Requesting | Self::Soliciting => Duration::from_secs(4),
        }
    }

    const fn of_type(message_type: u8) -> Self {
        match message_type {
            msg::RENEW | msg::REBIND | msg::CONFIRM | msg::RELEASE | msg::DECLINE => {
                Self::Extending
            }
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
    /// The innermost relay header, or `None` for a direct message.
    pub(in crate::engine) innermost_relay: Option<&'a [u8]>,
}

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
            return Peeked {
                class,
                message,
                innermost_relay,
            };
        }

        let Some((header, options)) = payload.split_at_checked(RELAY_HEADER_LEN) else {
            break;
        };
        innermost_relay = Some(header);
        let Some(inner) = relay_message(options, &mut options_left) else {
            break;
        };
        payload = inner;
    }

    Peeked {
        class: Class::Soliciting,
        message: None,
        innermost_relay,
    }
}

/// The first Relay Message option, which is the one that the decoder uses.
fn relay_message<'a>(mut options: &'a [u8], budget: &mut u16) -> Option<&'a [u8]> {
    loop {
        *budget = budget.checked_sub(1)?;

        let (header, rest) = options.split_first_chunk::<4>()?;
        let [code_high, code_low, len_high, len_low] = *header;
        let (data, rest) =
            rest.split_at_checked(usize::from(u16::from_be_bytes([len_high, len_low])))?;

        if u16::from_be_bytes([code_high, code_low]) == opt::RELAY_MESSAGE {
            return Some(data);
        }
        options = rest;
    }
}
