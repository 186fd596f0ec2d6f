//! Why a message is handled, and with what outcome.

use crate::engine::counters::Cause;
use crate::engine::exchange::responder::rule::Deferral;
use leasehold_proto::types::PoolId;

/// Why a message is being handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Trigger<'t> {
    Arrived,
    /// An outside system or the store has answered, or has not in time. The responder rule has yet to be applied.
    Admitted,
    /// The responder rule held it. Either the hold has expired, or the rule's inputs have changed.
    Deferred {
        deferral: &'t Deferral,
        expired: bool,
    },
    /// The fetch of the client has finished or timed out, so this frontend answers now.
    Fetched,
    /// Its claims (R7) must be repeated, because their recipient may be down.
    RetryClaims,
    /// Its claims are decided. This frontend replies without making more.
    Decided,
    /// Like `Decided`, but the claims timed out.
    Undecided,
    /// An awaited range was granted.
    RangeGranted {
        is_decided: bool,
    },
    /// No range arrived in time, so it is answered with what is available.
    RangeTimeout {
        is_decided: bool,
    },
}

impl Trigger<'_> {
    /// Whether the message's claims to unrecorded leases (R7) are finished, so that no more are made.
    pub(super) const fn is_decided(self) -> bool {
        match self {
            Self::Decided | Self::Undecided => true,
            Self::RangeGranted { is_decided } | Self::RangeTimeout { is_decided } => is_decided,
            _ => false,
        }
    }
}

/// The outcome of a message that was not discarded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Disposition {
    /// A reply is in the sink. `refuses` is set if the client does not get every lease that it asked for.
    Answered {
        message_type: u8,
        cause: Option<Cause>,
        refuses: bool,
    },
    /// The message, or an earlier copy of it, is held.
    MessageHeld,
    /// Like `MessageHeld`, until a range of this address pool or prefix pool is granted.
    AwaitingRange([Option<PoolId>; 2]),
    /// The Reply is waiting for the store to commit its leases.
    ReplyPending,
}
