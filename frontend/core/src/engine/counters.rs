//! The engine's counters, which the shell logs and exports.
//!
//! Every message is counted as exactly one of answered, discarded or held. A held message is counted again when it is
//! finally answered or discarded.

use crate::codec::wire::msg;
use crate::codec::{Decoded, Discard, MessageKind};

/// Why this frontend, rather than its partner, answered a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Cause {
    /// This frontend owns the client's bucket.
    Bucket,
    /// The Request is for an address in this frontend's range.
    RangeOwner,
    /// `answering = "any"`: a frontend answers every message that it receives.
    Any,
    /// The relationship has no partner.
    Standalone,
    /// The partner is down.
    PartnerDown,
    /// The partner has just been replaced.
    NewPartner,
    /// The store reports that the partner is not serving this link (RFC 7031 §4.7).
    PartnerLinkDown,
    /// The partner is not receiving messages from this relay.
    RelayUnseen,
    /// The client has waited longer than `takeover_after`.
    Elapsed,
    /// The client retransmitted a deferred message.
    Retransmitted,
    /// The partner did not act on a deferred Renew, Rebind, Release or Decline.
    Unhandled,
}

impl Cause {
    /// Every cause, in the order in which they are exported.
    pub const ALL: [Self; 11] = [
        Self::Bucket,
        Self::RangeOwner,
        Self::Any,
        Self::Standalone,
        Self::PartnerDown,
        Self::PartnerLinkDown,
        Self::RelayUnseen,
        Self::Elapsed,
        Self::Retransmitted,
        Self::Unhandled,
        Self::NewPartner,
    ];

    /// The stable snake_case metric label.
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
            Self::RelayUnseen => "relay_unheard",
            Self::Elapsed => "elapsed",
            Self::Retransmitted => "seen_again",
            Self::Unhandled => "unhandled",
        }
    }

    /// Position in [`Counters::answered`].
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
    /// Discarded messages by reason, in the order of [`Discard::ALL`].
    pub discards: [u64; Discard::COUNT],
    /// Advertises sent.
    pub advertises: u64,
    /// Replies sent, Addr-reg-replies included.
    pub replies: u64,
    /// Answers by cause, at [`Cause::index`]. Excludes answers that waited for a fetch.
    pub answered: [u64; Cause::ALL.len()],
    /// Messages held for a possible takeover or a pending fetch.
    pub held: u64,
    /// Held messages evicted by newer ones.
    pub held_dropped: u64,
    /// Held messages that were later answered.
    pub held_answered: u64,
    /// Replies that waited for the store to commit their leases (FO-903).
    pub commit_waits: u64,
    /// Pending replies sent after their commit.
    pub commit_waits_completed: u64,
    /// Pending replies sent on timeout.
    pub commit_waits_timed_out: u64,
    /// Replies sent without waiting because too many were already pending.
    pub commit_waits_skipped: u64,
    /// Reconfigures sent, including retransmissions.
    pub reconfigures_sent: u64,
    /// Clients that answered a Reconfigure.
    pub reconfigures_answered: u64,
    /// Clients that did not answer before the retransmission limit.
    pub reconfigures_unanswered: u64,
    /// Reconfigures abandoned because the lease ended or the client was unreachable.
    pub reconfigures_ended: u64,
    /// Reconfigure requests dropped because the queue was full.
    pub reconfigure_requests_dropped: u64,
    /// Options omitted to keep an answer within its size limit (SV-113).
    pub options_omitted: u64,
    /// Computed options omitted because their expression had an invalid result.
    pub options_invalid: u64,
    /// Duplicate singleton options ignored (SV-109).
    pub repeated_options: u64,
    /// IAs ignored because of a duplicate IAID (SV-110).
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
            held: 0,
            held_dropped: 0,
            held_answered: 0,
            commit_waits: 0,
            commit_waits_completed: 0,
            commit_waits_timed_out: 0,
            commit_waits_skipped: 0,
            reconfigures_sent: 0,
            reconfigures_answered: 0,
            reconfigures_unanswered: 0,
            reconfigures_ended: 0,
            reconfigure_requests_dropped: 0,
            options_omitted: 0,
            options_invalid: 0,
            repeated_options: 0,
            repeated_iaids: 0,
        }
    }
}

impl Counters {
    #[must_use]
    pub fn discarded(&self, reason: Discard) -> u64 {
        self.discards[reason.index()]
    }

    /// Messages discarded because their relay is not accepted or no link matches.
    pub(super) fn origin_discards(&self) -> u64 {
        let reasons = [
            Discard::RelayNotAllowed,
            Discard::NoLink,
            Discard::UnknownLinkConfirm,
        ];
        reasons
            .iter()
            .map(|reason| self.discards[reason.index()])
            .sum()
    }

    #[must_use]
    pub fn answered_because(&self, cause: Cause) -> u64 {
        self.answered[cause.index()]
    }

    pub(super) fn record_discard(&mut self, reason: Discard) {
        self.discards[reason.index()] += 1;
    }

    pub(super) fn record_received(&mut self, decoded: &Decoded<'_>) {
        let message = &decoded.message;
        self.received[message.kind.index()] += 1;
        self.repeated_options += u64::from(message.repeated_options);
        self.repeated_iaids += u64::from(message.repeated_iaids);
        if let Some(chain) = &decoded.relay {
            self.repeated_options += u64::from(chain.repeated_options());
        }
    }

    pub(super) fn record_answer(&mut self, message_type: u8, cause: Option<Cause>) {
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
