//! Self-generated addresses registered by clients (RFC 9686).
//!
//! A registration is not a lease and promises nothing, so R1 to R9 do not apply. Conflicts are left to duplicate
//! address detection.

use crate::lease::LeaseExtra;
use crate::time::ClusterTime;
use crate::types::{Duid, Epoch, LinkId, LogIndex};
use std::time::Duration;

/// Cap on registration lifetimes in log format 2. Later formats use the client's lifetime.
pub const LEGACY_LIFETIME_MAX: Duration = Duration::from_secs(30 * 24 * 3600);

/// An address registration as reported by a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegistrationUpdate {
    pub address: u128,
    pub link: LinkId,
    pub duid: Duid,
    /// [`ClusterTime::ZERO`] if the client has stopped using the address.
    pub valid_until: ClusterTime,
    /// Relay data from the client's message.
    pub extra: Option<LeaseExtra>,
}

/// A registration in the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Registration {
    pub address: u128,
    pub link: LinkId,
    pub duid: Duid,
    /// [`ClusterTime::ZERO`] if the registration has ended.
    pub valid_until: ClusterTime,
    /// When this client first registered the address.
    pub since: ClusterTime,
    /// The session that made the last change, or [`Epoch::NONE`] for the store.
    pub epoch: Epoch,
    /// Log index of the last change.
    pub version: LogIndex,
    /// Relay data from the client's last message.
    pub extra: Option<LeaseExtra>,
}

impl Registration {
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.valid_until == ClusterTime::ZERO
    }
}
