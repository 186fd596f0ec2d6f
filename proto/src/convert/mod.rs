//! Conversions between Protobuf messages and checked types, with one checked conversion for each message. All data from
//! the network or from a disk is converted here before anything uses it.

mod direct;
mod handover;
mod lease;
mod reconfigure;
mod registration;
mod session;
mod trace;

pub use direct::USUAL_LEASE_LEN;

use crate::lease::{LeaseState, UpdateKind};
use crate::reconfigure::ReconfigureMessage;
use crate::session::{RefusalReason, UpdateRefusal};
use crate::v1;
use crate::words::{
    BindingKey, Duid, DuidError, IaKind, Iaid, InvalidName, LinkId, PoolId, Prefix, PrefixError, RangeId,
};

/// A message that breaks the rules of its type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConvertError {
    /// A required part is missing.
    #[error("`{0}` is missing")]
    Missing(&'static str),
    /// A part is not Protobuf, or another kind of message.
    #[error("`{0}`: {1}")]
    Undecodable(&'static str, prost::DecodeError),
    /// An enumeration value this version does not know.
    #[error("unknown value {1} for `{0}`")]
    Unknown(&'static str, i64),
    /// An address that is not 16 octets.
    #[error("`{0}` must be 16 bytes, not {1}")]
    AddressLength(&'static str, usize),
    /// A secret of the wrong length. The error does not show its octets.
    #[error("`{0}` must be 32 bytes, not {1}")]
    SecretLength(&'static str, usize),
    /// A link-layer address of an impossible length.
    #[error("a link-layer address must be 1 to {max} bytes long, not {0}", max = crate::trace::LINK_LAYER_LEN_MAX)]
    LinkLayerLength(usize),
    /// A DUID of an impossible length.
    #[error(transparent)]
    Duid(#[from] DuidError),
    /// A prefix that is not valid.
    #[error(transparent)]
    Prefix(#[from] PrefixError),
    /// A name that is not valid.
    #[error(transparent)]
    Name(#[from] InvalidName),
    /// A configuration that is not consistent.
    #[error("network configuration: {0}")]
    Network(String),
}

pub(crate) fn need<T>(field: Option<T>, name: &'static str) -> Result<T, ConvertError> {
    field.ok_or(ConvertError::Missing(name))
}

/// Sixteen octets as a big-endian number.
///
/// # Errors
/// When there are not sixteen.
pub fn address(octets: &[u8], name: &'static str) -> Result<u128, ConvertError> {
    let octets: [u8; 16] = octets.try_into().map_err(|_| ConvertError::AddressLength(name, octets.len()))?;
    Ok(u128::from_be_bytes(octets))
}

/// The first and the last address that a pool gives as its ends.
///
/// # Errors
/// When either has not 16 octets.
pub fn ends(pool: &v1::Pool) -> Result<(u128, u128), ConvertError> {
    Ok((address(&pool.first, "pool.first")?, address(&pool.last, "pool.last")?))
}

/// An address or prefix.
///
/// # Errors
/// When the address is not 16 octets, the length over 128 or host bits are set.
pub fn prefix(raw: &v1::Prefix) -> Result<Prefix, ConvertError> {
    Ok(Prefix::new(address(&raw.address, "address")?, raw.length_bits)?)
}

/// Both conversions of an enumeration whose values have the same names in Protobuf. The Protobuf enumeration has one
/// more value, for messages that leave the field unset.
macro_rules! convert_enum {
    ($name:ident: $($value:ident),+) => {
        impl From<$name> for v1::$name {
            fn from(value: $name) -> Self {
                match value {
                    $($name::$value => Self::$value,)+
                }
            }
        }

        impl TryFrom<i32> for $name {
            type Error = ConvertError;

            fn try_from(raw: i32) -> Result<Self, ConvertError> {
                match v1::$name::try_from(raw) {
                    $(Ok(v1::$name::$value) => Ok(Self::$value),)+
                    _ => Err(ConvertError::Unknown(stringify!($name), raw.into())),
                }
            }
        }
    };
}

convert_enum!(IaKind: Na, Pd);
convert_enum!(LeaseState: Active, Expired, Released, PendingFree, Free, FreeBackup, Abandoned, Reset);
convert_enum!(UpdateKind: Promise, Release, Decline, Adopt);
convert_enum!(
    UpdateRefusal: NotGranted, OtherClient, ChangedSince, UnknownLease, UnknownPool, Fenced, NotAdopted
);
convert_enum!(RefusalReason: NotLeader, Superseded, UnknownSession, Protocol, Forbidden);
convert_enum!(ReconfigureMessage: Renew, Rebind, InformationRequest);

impl From<Prefix> for v1::Prefix {
    fn from(prefix: Prefix) -> Self {
        Self { address: prefix.bits().to_be_bytes().to_vec(), length_bits: u32::from(prefix.len_bits()) }
    }
}

impl From<RangeId> for v1::RangeId {
    fn from(range: RangeId) -> Self {
        Self { pool: range.pool.0, slice: range.slice }
    }
}

impl From<&v1::RangeId> for RangeId {
    fn from(raw: &v1::RangeId) -> Self {
        Self { pool: PoolId(raw.pool), slice: raw.slice }
    }
}

impl From<&BindingKey> for v1::BindingKey {
    fn from(key: &BindingKey) -> Self {
        Self {
            link: key.link.0,
            duid: key.duid.as_bytes().to_vec(),
            kind: v1::IaKind::from(key.kind).into(),
            iaid: key.iaid.0,
        }
    }
}

impl TryFrom<&v1::BindingKey> for BindingKey {
    type Error = ConvertError;

    fn try_from(raw: &v1::BindingKey) -> Result<Self, ConvertError> {
        Ok(Self {
            link: LinkId(raw.link),
            duid: Duid::new(&raw.duid)?,
            kind: raw.kind.try_into()?,
            iaid: Iaid(raw.iaid),
        })
    }
}
