//! Self-generated addresses registered by clients (RFC 9686).
//!
//! A registration is not a lease and promises nothing, so R1 to R9 do not apply. Conflicts are left to duplicate
//! address detection.

use crate::convert::{ConvertError, address};
use crate::lease::LeaseExtra;
use crate::lease::wire::{extra_from_wire, relay_to_wire};
use crate::time::ClusterTime;
use crate::types::{Duid, Epoch, LinkId, LogIndex};
use crate::v1;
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
    /// See [`crate::lease::LeaseUpdate::unix_secs`].
    pub unix_secs: u32,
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

impl From<&RegistrationUpdate> for v1::Registration {
    fn from(update: &RegistrationUpdate) -> Self {
        Self {
            address: update.address.to_be_bytes().to_vec(),
            link: update.link.0,
            duid: update.duid.as_bytes().to_vec(),
            valid_until_ms: update.valid_until.as_millis(),
            relay: relay_to_wire(update.extra.as_ref()),
            unix_secs: update.unix_secs,
            ..Self::default()
        }
    }
}

impl TryFrom<&v1::Registration> for RegistrationUpdate {
    type Error = ConvertError;

    fn try_from(raw: &v1::Registration) -> Result<Self, ConvertError> {
        Ok(Self {
            address: address(&raw.address, "address")?,
            link: LinkId(raw.link),
            duid: Duid::new(&raw.duid)?,
            valid_until: ClusterTime::from_millis(raw.valid_until_ms),
            extra: extra_from_wire(raw.relay.as_ref(), false, None)?,
            unix_secs: raw.unix_secs,
        })
    }
}

impl From<&Registration> for v1::Registration {
    fn from(registration: &Registration) -> Self {
        Self {
            address: registration.address.to_be_bytes().to_vec(),
            link: registration.link.0,
            duid: registration.duid.as_bytes().to_vec(),
            valid_until_ms: registration.valid_until.as_millis(),
            since_ms: registration.since.as_millis(),
            epoch: registration.epoch.0,
            version: registration.version.0,
            relay: relay_to_wire(registration.extra.as_ref()),
            unix_secs: 0,
        }
    }
}

impl TryFrom<&v1::Registration> for Registration {
    type Error = ConvertError;

    fn try_from(raw: &v1::Registration) -> Result<Self, ConvertError> {
        let RegistrationUpdate {
            address,
            link,
            duid,
            valid_until,
            extra,
            ..
        } = raw.try_into()?;
        Ok(Self {
            address,
            link,
            duid,
            valid_until,
            since: ClusterTime::from_millis(raw.since_ms),
            epoch: Epoch(raw.epoch),
            version: LogIndex(raw.version),
            extra,
        })
    }
}
