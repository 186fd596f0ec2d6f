//! What the engine counts. Every message ends in exactly one of three ways: answered, discarded for a reason, or
//! parked.
//!
//! Owns the counters and their order. Does not log or export them: the shell reads them. A parked message is counted
//! again when it ends, as an answer or as a discard.

use crate::codec::wire::msg;
use crate::codec::{Decoded, Discard, MessageKind};

/// Why this frontend answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Cause {
    /// The client's bucket is its own.
    Bucket,
    /// The Request asks for an address out of its own range.
    RangeOwner,
    /// `answering = "any"`: a frontend answers each message that it gets.
    Any,
    /// The relationship has no partner.
    Standalone,
    /// The store says that the partner is not live, or that another frontend has become the partner.
    PartnerDown,
    /// The partner joined the relationship a moment ago, and gives no sign that it answers.
    NewPartner,
    /// The store says that the partner does not serve this link (RFC 7031 §4.7).
    PartnerLinkDown,
    /// The partner does not hear the relay that forwarded the message.
    RelayUnheard,
    /// The client has waited longer than `takeover_after`.
    Elapsed,
    /// The message was left to the partner before, and came again.
    SeenAgain,
    /// A Release or Decline was left to the partner, and the partner did nothing with it.
    Unhandled,
}

impl Cause {
    /// Every cause, in index order.
    pub const ALL: [Self; 11] = [
        Self::Bucket,
        Self::RangeOwner,
        Self::Any,
        Self::Standalone,
        Self::PartnerDown,
        Self::PartnerLinkDown,
        Self::RelayUnheard,
        Self::Elapsed,
        Self::SeenAgain,
        Self::Unhandled,
        Self::NewPartner,
    ];

    /// The name used in metrics: snake_case, stable.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Bucket => "bucket",
            Self::RangeOwner => "range_owner",
            Self::Any => "any",
            Self::Standalone => "standalone",
            Self::PartnerDown => "partner_down",
            Self::NewPartner => "new_partner",
            Self::PartnerLinkDown => "partner_link_down",
            Self::RelayUnheard => "relay_unheard",
            Self::Elapsed => "elapsed",
            Self::SeenAgain => "seen_again",
            Self::Unhandled => "unhandled",
        }
    }

    /// Position in [`Cause::ALL`].
    #[must_use]
    pub const fn index(self) -> usize {
        self as usize
    }
}

/// Counters since the engine started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Counters {
    /// Datagrams handed to the engine.
    pub packets: u64,
    /// Valid messages that came through accepted relays.
    pub relayed: u64,
    /// Valid messages by kind, in the order of [`MessageKind::ALL`].
    pub received: [u64; MessageKind::ALL.len()],
    /// Messages without an answer by reason, in the order of [`Discard::ALL`].
    pub discards: [u64; Discard::COUNT],
    /// Advertises sent.
    pub advertises: u64,
    /// Replies sent, Addr-reg-replies included.
    pub replies: u64,
    /// Answers by the reason why this frontend gave them, in the order of [`Cause::ALL`]. Answers that waited for a
    /// look-up are not included.
    pub answered: [u64; Cause::ALL.len()],
    /// Messages that were parked: for the case that the partner turns out not to be live, or until a look-up is
    /// answered.
    pub parked: u64,
    /// Parked messages that were dropped for newer ones.
    pub parked_dropped: u64,
    /// Parked messages that were answered later.
    pub parked_answered: u64,
    /// Replies that were held until the store has committed their leases (FO-903).
    pub held: u64,
    /// Held Replies that were sent because their leases were committed.
    pub held_committed: u64,
    /// Held Replies that were sent because they had waited long enough.
    pub held_waited_out: u64,
    /// Replies that were sent at once although they should have been held, because too many were held already.
    pub held_no_room: u64,
    /// Reconfigures sent; a repeated one counts again.
    pub reconfigures_sent: u64,
    /// Clients that answered a Reconfigure.
    pub reconfigures_answered: u64,
    /// Clients that did not answer any of the Reconfigures that may be sent.
    pub reconfigures_unanswered: u64,
    /// Clients that got no further Reconfigure, because their lease had ended or there was no way to reach them.
    pub reconfigures_ended: u64,
    /// Orders to reconfigure clients that were dropped because too many were waiting.
    pub reconfigure_orders_dropped: u64,
    /// Options that were left out because the answer would have become too long (SV-113).
    pub options_left_out: u64,
    /// Options that were ignored as repeats of singletons (SV-109).
    pub repeated_options: u64,
    /// IAs that were ignored as repeats of an IAID (SV-110).
    pub repeated_iaids: u64,
}

impl Default for Counters {
    fn default() -> Self {
        Self {
            packets: 0,
            relayed: 0,
            received: [0; MessageKind::ALL.len()],
            discards: [0; Discard::COUNT],
            advertises: 0,
            replies: 0,
            answered: [0; Cause::ALL.len()],
            parked: 0,
            parked_dropped: 0,
            parked_answered: 0,
            held: 0,
            held_committed: 0,
            held_waited_out: 0,
            held_no_room: 0,
            reconfigures_sent: 0,
            reconfigures_answered: 0,
            reconfigures_unanswered: 0,
            reconfigures_ended: 0,
            reconfigure_orders_dropped: 0,
            options_left_out: 0,
            repeated_options: 0,
            repeated_iaids: 0,
        }
    }
}

impl Counters {
    /// How many messages were discarded for a reason.
    #[must_use]
    pub fn discarded(&self, reason: Discard) -> u64 {
        self.discards[reason.index()]
    }

    /// Messages discarded for the place they came from: their relay is not accepted, or no link matches.
    pub(super) fn out_of_place(&self) -> u64 {
        let reasons = [Discard::RelayNotAllowed, Discard::NoLink, Discard::UnknownLinkConfirm];
        reasons.iter().map(|reason| self.discards[reason.index()]).sum()
    }

    /// How many answers were given for a reason.
    #[must_use]
    pub fn answered_because(&self, cause: Cause) -> u64 {
        self.answered[cause.index()]
    }

    pub(super) fn discard(&mut self, reason: Discard) {
        self.discards[reason.index()] += 1;
    }

    pub(super) fn receive(&mut self, decoded: &Decoded<'_>) {
        let message = &decoded.message;
        self.received[message.kind.index()] += 1;
        self.repeated_options += u64::from(message.repeated_options);
        self.repeated_iaids += u64::from(message.repeated_iaids);
        if let Some(chain) = &decoded.relay {
            self.repeated_options += u64::from(chain.repeated_options());
        }
    }

    pub(super) fn answer(&mut self, message_type: u8, cause: Option<Cause>) {
        if message_type == msg::ADVERTISE {
            self.advertises += 1;
        } else {
            self.replies += 1;
        }
        if let Some(cause) = cause {
            self.answered[cause.index()] += 1;
        }
    }
}
