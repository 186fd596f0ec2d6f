//! Newtypes for identifiers and sequence numbers.

use std::fmt;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// The client-chosen id of an identity association (RFC 9915 §12).
    Iaid(u32)
}
number! {
    /// A configured link. Never 0 once the store has numbered it.
    LinkId(u32)
}
number! {
    /// One generation of a pool. A pool gets a new id when it is repartitioned or moved to another link or
    /// relationship. Never 0 once the store has assigned it.
    PoolId(u32)
}
number! {
    /// A relationship: one logical DHCP server of at most two partner frontends.
    RelationshipId(u32)
}
number! {
    /// An increasing session number. The upper 16 bits are the cluster's incarnation, so a restored cluster starts
    /// above all old sessions. 0 means the store itself, or no session.
    Epoch(u64)
}
number! {
    /// A batch's sequence number within its session, consecutive from 1. A batch never changes once numbered.
    UpdateSeq(u64)
}
number! {
    /// A position in the Raft log.
    LogIndex(u64)
}

impl Epoch {
    /// No session, or the store itself.
    pub const NONE: Self = Self(0);

    /// The epoch of an incarnation's `counter`-th session, starting at 1.
    ///
    /// # Panics
    /// Panics if `counter` is 2^48 or more, which no cluster will reach.
    #[must_use]
    pub fn new(incarnation: u16, counter: u64) -> Self {
        assert!(
            counter < 1 << 48,
            "an incarnation has fewer than 2^48 sessions"
        );
        Self((u64::from(incarnation) << 48) | counter)
    }

    /// The cluster's incarnation in which the session was opened.
    #[must_use]
    pub fn incarnation(self) -> u16 {
        u16::try_from(self.0 >> 48).expect("sixteen bits are left")
    }

    #[must_use]
    pub fn is_none(self) -> bool {
        self.0 == 0
    }

    /// This epoch, unless it is [`Self::NONE`].
    #[must_use]
    pub fn known(self) -> Option<Self> {
        (!self.is_none()).then_some(self)
    }
}

impl UpdateSeq {
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// Identifies a cluster. It is random, and new at every bootstrap and restore (R11).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct ClusterId(pub u64);

impl ClusterId {
    /// No cluster. Data in log formats 2 and 3 has no ID either.
    pub const NONE: Self = Self(0);

    /// Makes an ID from random bytes. It is never `NONE`.
    #[must_use]
    pub fn from_random(bytes: [u8; 8]) -> Self {
        Self(u64::from_be_bytes(bytes).max(1))
    }

    /// This ID, or if there is none, the ID of a cluster that was bootstrapped in log format 2 or 3.
    #[must_use]
    pub fn or_derived(self, server_duid_seed: &[u8], incarnation: u32) -> Self {
        if !self.is_none() {
            return self;
        }

        // FNV-1a. The result must be the same in every release.
        let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
        for byte in incarnation.to_be_bytes().iter().chain(server_duid_seed) {
            hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
        Self(hash.max(1))
    }

    #[must_use]
    pub fn is_none(self) -> bool {
        self.0 == 0
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl crate::v1::ExportHeader {
    /// The ID of the exported cluster, whichever release wrote the file.
    #[must_use]
    pub fn id(&self) -> ClusterId {
        ClusterId(self.cluster_id).or_derived(&self.server_duid_seed, self.incarnation)
    }

    /// The time since the exported cluster's last entry. `None` if its release did not record that.
    #[must_use]
    pub fn age(&self, now_unix_ms: u64) -> Option<std::time::Duration> {
        (self.unix_ms > 0)
            .then(|| std::time::Duration::from_millis(now_unix_ms.saturating_sub(self.unix_ms)))
    }
}

/// Identifies a range, the unit in which sessions own parts of a pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RangeId {
    pub pool: PoolId,
    /// Zero-based position in the pool, in address order.
    pub index: u64,
}

impl fmt::Display for RangeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.pool, self.index)
    }
}

/// The name of a frontend: also the name in its certificate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FrontendId(std::sync::Arc<str>);

/// A name that is not allowed in certificates or configuration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid name `{0}`: use 1 to 63 lowercase letters, digits, `-` or `.`, starting with a letter or digit"
)]
pub struct InvalidName(pub String);

impl FrontendId {
    /// Validates a name: 1 to 63 lowercase letters, digits, `-` or `.`, starting with a letter or digit.
    pub fn new(name: &str) -> Result<Self, InvalidName> {
        let valid_start = name
            .bytes()
            .next()
            .is_some_and(|b| b.is_ascii_lowercase() || b.is_ascii_digit());
        let valid_chars = name
            .bytes()
            .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-' || b == b'.');

        if valid_start && valid_chars && name.len() <= 63 {
            Ok(Self(name.into()))
        } else {
            Err(InvalidName(name.to_owned()))
        }
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for FrontendId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epochs_of_a_later_incarnation_are_above_all_old_ones() {
        assert!(Epoch::new(2, 1) > Epoch::new(1, (1 << 48) - 1));
        assert!(Epoch::new(1, 2) > Epoch::new(1, 1));
    }

    #[test]
    fn invalid_names_are_refused() {
        assert!(FrontendId::new("fe-a.example1").is_ok());
        for bad in ["", "-a", "A", "a b", "a/b", &"x".repeat(64)] {
            assert!(FrontendId::new(bad).is_err(), "{bad}");
        }
    }
}
