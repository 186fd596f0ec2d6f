//! Buffers encoded replies until the end of their batch. Buffers are reused, so a reply needs no allocation.
//!
//! Call [`Outbox::begin`], encode in place and call [`Outbox::commit`], or copy existing bytes with [`Outbox::push`].
//! Replies beyond [`REPLIES_MAX`] or [`BYTES_MAX`] are refused and counted.

use std::net::{Ipv6Addr, SocketAddrV6};

/// Maximum buffered replies. A batch has 64 packets; the rest is headroom for a tick that answers held messages.
pub(crate) const REPLIES_MAX: usize = 1024;

/// Maximum buffered bytes: [`REPLIES_MAX`] replies of 1,280 bytes (SV-113), plus headroom.
pub(crate) const BYTES_MAX: usize = REPLIES_MAX * 1_536;

/// The capacity that a buffer retains between batches. Longer replies are rare.
const BUFFER_KEPT_LEN: usize = 2_048;

/// The longest payload that one UDP datagram over IPv6 carries without a jumbogram.
pub(crate) const REPLY_LEN_MAX: usize = 65_527;

/// The addressing of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplyPath {
    /// The destination. If the address is link-local, its scope id is taken from `interface_index`.
    pub destination: SocketAddrV6,
    /// The outgoing interface, required for link-local destinations. 0 uses the routing table, which suits relays
    /// because their routes may be asymmetric.
    pub interface_index: u32,
    /// The request's destination if that was unicast ([`super::receive::Received::reply_source`]). `None` lets the
    /// kernel choose.
    pub source: Option<Ipv6Addr>,
}

/// Replies of one batch.
#[derive(Debug, Default)]
pub struct Outbox {
    /// The first `len` slots hold replies. The others are spare, and the first of them is for the reply that is being
    /// encoded.
    slots: Vec<Reply>,
    len: usize,
    /// The total size of the committed replies.
    bytes: usize,
    refused: u64,
}

#[derive(Debug)]
struct Reply {
    bytes: Vec<u8>,
    path: ReplyPath,
}

impl Outbox {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns an empty buffer for the next reply, discarding any uncommitted one. Call [`Outbox::commit`] after
    /// encoding.
    pub fn begin(&mut self) -> &mut Vec<u8> {
        if self.slots.len() <= self.len {
            let unspecified = SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, 0, 0, 0);
            let path = ReplyPath {
                destination: unspecified,
                interface_index: 0,
                source: None,
            };
            self.slots.push(Reply {
                bytes: Vec::with_capacity(512),
                path,
            });
        }

        let buffer = &mut self.slots[self.len].bytes;
        buffer.clear();
        buffer
    }

    /// Commits the current reply. Returns `false`, and counts it as refused, if the outbox is full or the reply is
    /// empty or longer than [`REPLY_LEN_MAX`].
    pub fn commit(&mut self, path: ReplyPath) -> bool {
        let fits = self
            .slots
            .get(self.len)
            .is_some_and(|reply| self.has_room_for(reply.bytes.len()));
        if !fits {
            self.abandon();
            self.refused += 1;
            return false;
        }

        let reply = &mut self.slots[self.len];
        reply.path = path;
        self.bytes += reply.bytes.len();
        self.len += 1;

        // Clear the next slot, or leftovers from a longer batch would look like an uncommitted reply.
        self.abandon();
        true
    }

    fn has_room_for(&self, reply_len: usize) -> bool {
        (1..=REPLY_LEN_MAX).contains(&reply_len)
            && self.bytes + reply_len <= BYTES_MAX
            && self.len < REPLIES_MAX
    }

    /// Discards the uncommitted reply, for example after an encoding error.
    pub fn abandon(&mut self) {
        if let Some(current) = self.slots.get_mut(self.len) {
            current.bytes.clear();
        }
    }

    /// Copies and commits a reply. Returns the same as [`Outbox::commit`].
    pub fn push(&mut self, reply: &[u8], path: ReplyPath) -> bool {
        self.begin().extend_from_slice(reply);
        self.commit(path)
    }

    /// How many more replies fit. A tick that has more postpones the rest to its next deadline.
    #[must_use]
    pub fn remaining(&self) -> usize {
        if self.bytes >= BYTES_MAX {
            0
        } else {
            REPLIES_MAX - self.len
        }
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The replies in commit order.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &ReplyPath)> {
        self.iter_from(0)
    }

    pub(super) fn iter_from(&self, position: usize) -> impl Iterator<Item = (&[u8], &ReplyPath)> {
        let replies = self.slots.get(position..self.len).unwrap_or_default();
        replies
            .iter()
            .map(|reply| (reply.bytes.as_slice(), &reply.path))
    }

    /// Drops all replies and shrinks oversized buffers.
    pub fn clear(&mut self) {
        for reply in self.slots.iter_mut().take(self.len + 1) {
            reply.bytes.clear();
            reply.bytes.shrink_to(BUFFER_KEPT_LEN);
        }
        self.len = 0;
        self.bytes = 0;
    }

    /// Replies refused since the last call.
    pub(crate) fn take_refused(&mut self) -> u64 {
        std::mem::take(&mut self.refused)
    }
}
