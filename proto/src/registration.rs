//! Addresses that clients chose themselves and registered (RFC 9686).
//!
//! Owns the data of a registration that frontends and the store exchange. A registration is not a lease. It promises
//! nothing, so R1 to R9 do not apply, and duplicate address detection has to find out whether two hosts use one
//! address.

use crate::lease::LeaseExtra;
use crate::time::ClusterTime;
use crate::words::{Duid, Epoch, LinkId, LogIndex};
use std::time::Duration;

/// The longest time that a registration lasts in log entries of format 2. Since format 3 it lasts as long as its client
/// says.
pub const FORMER_LIFETIME_MAX: Duration = Duration::from_secs(30 * 24 * 3600);

/// What a client told of one address of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegistrationUpdate {
    /// The address.
    pub address: u128,
    /// The link on which the address is.
    pub link: LinkId,
    /// The client's DUID.
    pub duid: Duid,
    /// Until when the client may use the address. [`ClusterTime::ZERO`]: it does not use it any more.
    pub valid_until: ClusterTime,
    /// The relays through which the client was heard.
    pub extra: Option<LeaseExtra>,
}

/// A registration in the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Registration {
    /// The address.
    pub address: u128,
    /// The link on which the address is.
    pub link: LinkId,
    /// The client's DUID.
    pub duid: Duid,
    /// When the registration ends. [`ClusterTime::ZERO`]: it has ended, and nobody has registered the address now.
    pub valid_until: ClusterTime,
    /// When this client registered it first.
    pub since: ClusterTime,
    /// The session that changed it last; [`Epoch::NONE`]: the store itself.
    pub epoch: Epoch,
    /// Log index of the last change.
    pub version: LogIndex,
    /// The relays through which the client was heard last.
    pub extra: Option<LeaseExtra>,
}

impl Registration {
    /// Whether nobody has registered the address now.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.valid_until == ClusterTime::ZERO
    }
}
