//! Conversions between Protobuf messages and the basic [`types`](crate::types), and the error that every conversion
//! returns. Larger types implement `From` and `TryFrom` in their own modules. All data from the network or disk is
//! converted, and so validated, before use.

use crate::process::PREVIOUS_RELEASE;
use crate::types::{
    BindingKey, Duid, DuidError, IaKind, Iaid, InvalidName, LinkId, PoolId, Prefix, PrefixError,
    RangeId,
};
use crate::v1;

/// A message failed validation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConvertError {
    #[error("a line must be 1 to {max} bytes long")]
    LineLength { max: usize },
    #[error("`{0}` is missing")]
    Missing(&'static str),
    #[error("`{0}`: {1}")]
    Undecodable(&'static str, prost::DecodeError),
    /// An enum value that this release does not support.
    #[error("unknown value {1} for `{0}`")]
    Unknown(&'static str, i64),
    #[error("`{0}` must be 16 bytes, not {1}")]
    AddressLength(&'static str, usize),
    /// Contains only the length, never the secret.
    #[error("`{0}` must be 32 bytes, not {1}")]
    SecretLength(&'static str, usize),
    #[error("a link-layer address must be 1 to {max} bytes long, not {len}")]
    LinkLayerLength { len: usize, max: usize },
    #[error(transparent)]
    Duid(#[from] DuidError),
    #[error(transparent)]
    Prefix(#[from] PrefixError),
    #[error(transparent)]
    Name(#[from] InvalidName),
    #[error(
        "the store runs a release before {PREVIOUS_RELEASE}: upgrade all store nodes; see \"Upgrade an older release\" in \
         docs/guides/maintenance.md"
    )]
    OldStore,
    #[error("network configuration: {0}")]
    Network(String),
}

pub fn required<T>(field: Option<T>, name: &'static str) -> Result<T, ConvertError> {
    field.ok_or(ConvertError::Missing(name))
}

/// Parses exactly 16 bytes as a big-endian address.
pub fn address(bytes: &[u8], name: &'static str) -> Result<u128, ConvertError> {
    let bytes: [u8; 16] = bytes
        .try_into()
        .map_err(|_| ConvertError::AddressLength(name, bytes.len()))?;
    Ok(u128::from_be_bytes(bytes))
}

/// Parses a pool's first and last address.
pub fn pool_bounds(pool: &v1::Pool) -> Result<(u128, u128), ConvertError> {
    Ok((
        address(&pool.first, "pool.first")?,
        address(&pool.last, "pool.last")?,
    ))
}

/// Parses an address or prefix.
///
/// # Errors
/// Fails if the address is not 16 bytes, the length exceeds 128 or host bits are set.
pub fn prefix(raw: &v1::Prefix) -> Result<Prefix, ConvertError> {
    Ok(Prefix::new(
        address(&raw.address, "address")?,
        raw.length_bits,
    )?)
}

/// Converts an enum to and from the Protobuf enum with the same variant names. The extra "unset" value is an error.
#[macro_export]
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
pub use convert_enum;

convert_enum!(IaKind: Na, Pd);

impl From<Prefix> for v1::Prefix {
    fn from(prefix: Prefix) -> Self {
        Self {
            address: prefix.bits().to_be_bytes().to_vec(),
            length_bits: u32::from(prefix.len_bits()),
        }
    }
}

impl From<RangeId> for v1::RangeId {
    fn from(range: RangeId) -> Self {
        Self {
            pool: range.pool.0,
            slice: range.index,
        }
    }
}

impl From<&v1::RangeId> for RangeId {
    fn from(raw: &v1::RangeId) -> Self {
        Self {
            pool: PoolId(raw.pool),
            index: raw.slice,
        }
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

impl From<(u128, u128)> for v1::AddressSpan {
    fn from((first, last): (u128, u128)) -> Self {
        Self {
            first: first.to_be_bytes().to_vec(),
            last: last.to_be_bytes().to_vec(),
        }
    }
}

impl TryFrom<&v1::AddressSpan> for (u128, u128) {
    type Error = ConvertError;

    fn try_from(raw: &v1::AddressSpan) -> Result<Self, ConvertError> {
        let first = address(&raw.first, "span.first")?;
        let last = address(&raw.last, "span.last")?;
        Ok((first.min(last), first.max(last)))
    }
}
