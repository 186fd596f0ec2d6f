//! The result of planning: reply, wait or discard.

use crate::codec::Discard;
use leasehold_proto::types::PoolId;

/// What to do with a message. `T` describes the reply.
#[derive(Debug)]
pub(crate) enum Outcome<T> {
    Reply(T),
    /// Hold the message, and plan again later.
    Wait(Wait),
    Discard(Discard),
}

impl<T> From<Result<T, Discard>> for Outcome<T> {
    fn from(result: Result<T, Discard>) -> Self {
        match result {
            Ok(reply) => Self::Reply(reply),
            Err(reason) => Self::Discard(reason),
        }
    }
}

/// What a message needs before it can be answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wait {
    /// A range of this address pool or prefix pool.
    Range([Option<PoolId>; 2]),
    /// The decision on an adoption, an inquiry or a claim to a fixed lease (R7), or the result of a referral.
    Decision,
    /// The events that this frontend has missed, which may include the client's lease.
    Replay,
}

impl Wait {
    /// The reason to count and trace if the message can be neither held nor answered.
    pub(crate) const fn discard_reason(self) -> Discard {
        match self {
            Self::Range(_) => Discard::RangePending,
            Self::Decision => Discard::AdoptionPending,
            Self::Replay => Discard::UnrecordedLease,
        }
    }
}
