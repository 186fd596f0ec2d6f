//! Reservations and host events, as sent to frontends.

use super::holder::Holder;
use super::key::HostKey;
use super::record::Host;
use leasehold_proto::convert::{self, ConvertError, required};
use leasehold_proto::lease::{Confirmation, Lease, LeaseExtra};
use leasehold_proto::time::Lifetime;
use leasehold_proto::types::{Duid, LogIndex, Prefix};
use leasehold_proto::v1::{self, host_event, reservation};
use std::sync::Arc;
use std::time::Duration;

/// How long a fixed address is withheld from an IA that declined it. Otherwise the client would decline it repeatedly
/// and never get a pool address.
pub const DECLINE_BACKOFF: Duration = Duration::from_secs(600);

/// An address or prefix withheld from all pools (R10).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reservation {
    pub prefix: Prefix,
    /// `None` while the reservation is being removed.
    pub host: Option<HostKey>,
    pub access: Access,
    pub confirmation: Confirmation,
    /// The log index at which a client's access was last revoked. Promises carry it as their `base_version`.
    pub since: LogIndex,
    pub bounds: FixedBounds,
    /// The most recently promised fixed lease. Its pool is 0, and `created` is the latest `since` under which it was
    /// promised. Plain renewals are not sent to frontends.
    pub lease: Option<Arc<Lease>>,
    /// If set, only this line may use the reservation, and the DUID in `access` stands for any router on it. It is set
    /// during a wait, and from a claim until `lease` shows the line.
    pub holder: Option<Arc<Holder>>,
}

impl Reservation {
    /// Whether a client with this [interface](LeaseExtra::interface) has the hardware address of the only client to
    /// which a port's reservation is open.
    #[must_use]
    pub fn is_same_router(&self, interface: u64) -> bool {
        let (Access::Only(duid), Some(lease)) = (&self.access, &self.lease) else {
            return false;
        };

        // An interface identifier that is derived from a MAC address has ff:fe in the middle.
        matches!(interface.to_be_bytes(), [_, _, _, 0xff, 0xfe, ..])
            && self.host.as_ref().is_some_and(HostKey::is_port)
            && lease.binding.duid == *duid
            && LeaseExtra::interface(lease.extra.as_ref()) == interface
    }

    /// R11: the unconfirmed fixed lease about which a claim by the client with this DUID starts a dispute.
    #[must_use]
    pub fn lease_disputed_by(&self, duid: &[u8]) -> Option<&Lease> {
        self.lease.as_deref().filter(|lease| {
            self.confirmation
                .is_disputed_by(duid, (&lease.binding, lease.state))
        })
    }
}

/// Which clients may be assigned a reserved address or prefix. They must also match the host's key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Access {
    /// Not yet available, or no longer available.
    Nobody,
    /// Any client. For a port, the client must first claim it through the store.
    Open,
    /// The client with this DUID.
    Only(Duid),
    /// Unavailable, because another client on the port has claimed it. The client with this DUID may reclaim it.
    Paused(Duid),
}

/// R10: no promise is longer than `valid`, or ends later than `autonomy` + `valid` after its session was last extended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FixedBounds {
    /// `Duration::MAX` means no limit.
    pub autonomy: Duration,
    /// The longest valid lifetime.
    pub valid: Lifetime,
}

impl FixedBounds {
    /// Nothing may be promised.
    pub const ZERO: Self = Self {
        autonomy: Duration::ZERO,
        valid: Lifetime::ZERO,
    };

    /// The field-wise maximum.
    #[must_use]
    pub fn at_least(self, other: Self) -> Self {
        Self {
            autonomy: self.autonomy.max(other.autonomy),
            valid: self.valid.max(other.valid),
        }
    }

    /// The longest valid lifetime that a session may promise when `elapsed` has passed since its last extension.
    #[must_use]
    pub fn valid_after(self, elapsed: Duration) -> Lifetime {
        match elapsed.checked_sub(self.autonomy) {
            Some(past) if self.valid != Lifetime::INFINITE => {
                Lifetime::from_duration_floor(self.valid.as_duration().saturating_sub(past))
            }
            _ => self.valid,
        }
    }

    /// Autonomy in milliseconds, and the lifetime in seconds.
    #[must_use]
    pub fn to_wire(self) -> (u64, u32) {
        (
            u64::try_from(self.autonomy.as_millis()).unwrap_or(u64::MAX),
            self.valid.to_wire(),
        )
    }

    /// The inverse of [`Self::to_wire`].
    #[must_use]
    pub fn from_wire(autonomy_ms: u64, valid_secs: u32) -> Self {
        let autonomy = if autonomy_ms == u64::MAX {
            Duration::MAX
        } else {
            Duration::from_millis(autonomy_ms)
        };
        Self {
            autonomy,
            valid: Lifetime::from_wire(valid_secs),
        }
    }
}

/// A host change, sent to every session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HostEvent {
    /// A host in the store was added or changed. Hosts in the network file are sent with the network.
    Host(Arc<Host>),
    HostRemoved(HostKey),
    /// A reservation is new or has changed.
    Reservation(Arc<Reservation>),
    /// The reservation has ended: pools may lease this address or prefix again.
    ReservationEnded(Prefix),
}

impl From<&Reservation> for v1::Reservation {
    fn from(reservation: &Reservation) -> Self {
        let (autonomy_ms, valid_secs_max) = reservation.bounds.to_wire();
        Self {
            prefix: Some(reservation.prefix.into()),
            host_key: reservation
                .host
                .as_ref()
                .map(|key| key.as_bytes().to_vec())
                .unwrap_or_default(),
            access: match &reservation.access {
                Access::Nobody => None,
                Access::Open => Some(reservation::Access::Open(true)),
                Access::Only(duid) => Some(reservation::Access::OnlyDuid(duid.as_bytes().to_vec())),
                Access::Paused(duid) => {
                    Some(reservation::Access::PausedDuid(duid.as_bytes().to_vec()))
                }
            },
            confirmation: v1::Confirmation::from(reservation.confirmation).into(),
            since: reservation.since.0,
            autonomy_ms,
            valid_secs_max,
            holder: reservation.holder.as_deref().map(Into::into),
            lease: reservation.lease.as_deref().map(Into::into),
        }
    }
}

impl TryFrom<&v1::Reservation> for Reservation {
    type Error = ConvertError;

    fn try_from(raw: &v1::Reservation) -> Result<Self, ConvertError> {
        Ok(Self {
            prefix: convert::prefix(required(raw.prefix.as_ref(), "reservation.prefix")?)?,
            host: HostKey::from_bytes(&raw.host_key),
            access: match &raw.access {
                None => Access::Nobody,
                Some(reservation::Access::Open(_)) => Access::Open,
                Some(reservation::Access::OnlyDuid(duid)) => Access::Only(Duid::new(duid)?),
                Some(reservation::Access::PausedDuid(duid)) => Access::Paused(Duid::new(duid)?),
            },
            confirmation: raw.confirmation.try_into()?,
            since: LogIndex(raw.since),
            bounds: FixedBounds::from_wire(raw.autonomy_ms, raw.valid_secs_max),
            holder: raw
                .holder
                .as_ref()
                .map(Holder::try_from)
                .transpose()?
                .map(Arc::new),
            lease: raw
                .lease
                .as_ref()
                .map(Lease::try_from)
                .transpose()?
                .map(Arc::new),
        })
    }
}

impl TryFrom<&v1::HostEvent> for HostEvent {
    type Error = ConvertError;

    fn try_from(raw: &v1::HostEvent) -> Result<Self, ConvertError> {
        Ok(match required(raw.body.as_ref(), "host_event.body")? {
            host_event::Body::Host(host) => Self::Host(Arc::new(host.try_into()?)),
            host_event::Body::HostRemoved(key) => {
                Self::HostRemoved(required(HostKey::from_bytes(key), "host_removed")?)
            }
            host_event::Body::Reservation(reservation) => {
                Self::Reservation(Arc::new(reservation.try_into()?))
            }
            host_event::Body::ReservationEnded(prefix) => {
                Self::ReservationEnded(convert::prefix(prefix)?)
            }
        })
    }
}
