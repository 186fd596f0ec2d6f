//! The part of Reconfigure that the store and frontends share (RFC 9915 §18.3.11, §20.4): the cluster's secret, from
//! which clients' keys are derived; an operator's order to ask clients for a message; and replay values.
//!
//! Owns how replay values are computed (SV-405), and that the secret is never shown (SEC-07). Does not know how keys
//! are derived and messages are written, which frontends do. Pure.

use crate::time::ClusterTime;
use crate::words::{Duid, LinkId, PoolId};
use std::fmt;

/// The cluster's secret: 32 random octets from the operating system, drawn once and replicated. Every client's
/// reconfigure key is derived from it (SV-402). Its `Debug` form shows nothing of it (SEC-07).
#[derive(Clone, PartialEq, Eq)]
pub struct ReconfigureSecret([u8; Self::LEN]);

impl ReconfigureSecret {
    /// The length of the secret in octets.
    pub const LEN: usize = 32;

    /// Makes a secret of random octets from the operating system, or of those that the store has stored.
    #[must_use]
    pub const fn new(octets: [u8; Self::LEN]) -> Self {
        Self(octets)
    }

    /// The octets of the secret. Use them only to derive keys, to send them to a frontend, and to store them. Never
    /// show them to anybody.
    #[must_use]
    pub const fn expose(&self) -> &[u8; Self::LEN] {
        &self.0
    }
}

impl fmt::Debug for ReconfigureSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReconfigureSecret(not shown)")
    }
}

/// What a client is asked to send. Source: RFC 9915 §21.19.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReconfigureMessage {
    /// A Renew.
    Renew,
    /// A Rebind.
    Rebind,
    /// An Information-request.
    InformationRequest,
}

impl ReconfigureMessage {
    /// The message type as it is written into the option.
    #[must_use]
    pub const fn msg_type(self) -> u8 {
        match self {
            Self::Renew => 5,
            Self::Rebind => 6,
            Self::InformationRequest => 11,
        }
    }
}

/// Which clients an operator wants to be asked. Of these, only clients that accepted Reconfigure and have a lease are
/// asked (SV-401).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReconfigureWhom {
    /// One client, on every link.
    Client(Duid),
    /// All clients on one link.
    Link(LinkId),
    /// All clients with a lease of one pool generation.
    Pool(PoolId),
    /// All clients.
    Everyone,
}

/// An order to ask clients, with its place in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReconfigureOrder {
    /// The clients to ask.
    pub whom: ReconfigureWhom,
    /// The message that they are to send.
    pub message: ReconfigureMessage,
    /// Its number, counted from 1 since the cluster was founded.
    pub number: u64,
    /// The replay value of the Reconfigure messages for this order.
    pub replay: u64,
}

/// How much one order adds to all replay values after it. Why 2^22 ms (some 70 minutes): the clocks of the store and of
/// frontends may differ by half of this before a client refuses a message. It leaves room for 2^25 orders.
const ORDER_STEP_MS: u64 = 1 << 22;
/// The largest replay value within one incarnation.
const INCARNATION_MAX: u64 = (1 << 48) - 1;

/// The replay value of the `number`-th order, at a cluster time. It is larger than that of every earlier order. It is
/// also larger than every value that a frontend sent with a key before it had read of this order (SV-405). It depends
/// only on what is in the log, so neither a restart nor a new leader changes this. A cluster that is founded anew has a
/// higher incarnation.
#[must_use]
pub fn replay_of_order(incarnation: u16, number: u64, at: ClusterTime) -> u64 {
    replay(incarnation, number.saturating_mul(ORDER_STEP_MS).saturating_sub(ORDER_STEP_MS / 2), at)
}

/// The replay value of a Reply that gives a key. `at` is cluster time as the frontend knows it, and `orders_read` the
/// number of orders that it has read. A client compares the values of Replies and Reconfigures (RFC 9915 §20.3), so
/// this value is larger than that of the last order.
///
/// The value is based on time because such a Reply has no log index. Limitation: it can decrease if a frontend's
/// time estimate ran ahead during a store outage, or if a disconnected frontend missed a Reconfigure request. A
/// strict client then retransmits its Request until the values catch up.
#[must_use]
pub fn replay_of_key(incarnation: u16, orders_read: u64, at: ClusterTime) -> u64 {
    replay(incarnation, orders_read.saturating_mul(ORDER_STEP_MS), at)
}

fn replay(incarnation: u16, raised_by: u64, at: ClusterTime) -> u64 {
    u64::from(incarnation) << 48 | raised_by.saturating_add(at.as_millis()).min(INCARNATION_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> ClusterTime {
        ClusterTime::from_millis(ms)
    }

    #[test]
    fn sv_405_orders_and_keys_rise_in_the_order_in_which_a_client_sees_them() {
        let now = at(5_000_000);
        // The frontend that gave one key may have a clock that is half an hour ahead, and the one that gives the next
        // key may be half an hour behind.
        let (ahead, behind) = (at(5_000_000 + 1_800_000), at(5_000_000 - 1_800_000));
        let before = replay_of_key(1, 6, ahead);
        let order = replay_of_order(1, 7, now);
        let after = replay_of_key(1, 7, behind);
        assert!(before < order && order < after, "{before} {order} {after}");
        assert!(replay_of_order(1, 8, now) > order, "two orders within one millisecond");
        assert!(replay_of_key(1, 7, at(5_000_001)) > replay_of_key(1, 7, now));
    }

    #[test]
    fn sv_405_a_cluster_founded_anew_is_above_all_that_was_before() {
        let last = replay_of_key(1, u64::MAX, ClusterTime::NEVER);
        assert!(replay_of_order(2, 1, at(0)) > last && replay_of_key(2, 0, at(0)) > last);
    }

    #[test]
    fn sec_07_the_secret_is_not_shown() {
        let shown = format!("{:?}", ReconfigureSecret::new([0xab; 32]));
        assert!(!shown.to_lowercase().contains("ab, ab") && !shown.contains("171"), "{shown}");
    }
}
