//! Row keys: a family byte followed by an order-preserving key.

use crate::machine::error::InvalidRow;
use leasehold_proto::types::{Epoch, PoolId, Prefix, RangeId, RelationshipId};

/// Identifies a row. Families are ordered so that rows can be restored in key order: pools precede leases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RowKey {
    Cluster,
    Network,
    Relationship(RelationshipId),
    Pool(PoolId),
    Session(Epoch),
    Range(RangeId),
    Lease(Prefix),
    Draining,
    Conflict(u64),
    Written,
    Registration(u128),
    GrantedBefore(u128),
    Version(u64),
    Host(u64),
    Reservation(Prefix),
    Handover,
    Event(u64),
    Name(u128),
    Audit(u64),
    Quarantine(Prefix),
    Holds,
    DataLoss,
    Credentials,
    Hook(u64),
    HookEvent((u64, u64)),
    AccountingSession((u64, Prefix)),
    Sample(u64),
}

impl RowKey {
    pub(crate) fn encode(self) -> Vec<u8> {
        let mut key = Vec::with_capacity(18);
        self.write(&mut key);
        key
    }

    pub(crate) fn write(self, key: &mut Vec<u8>) {
        key.push(self.family());

        match self {
            Self::Cluster
            | Self::Network
            | Self::Draining
            | Self::Written
            | Self::Handover
            | Self::Holds
            | Self::DataLoss
            | Self::Credentials => {}
            Self::Relationship(id) => key.extend(id.0.to_be_bytes()),
            Self::Pool(id) => key.extend(id.0.to_be_bytes()),
            Self::Session(epoch) => key.extend(epoch.0.to_be_bytes()),
            Self::Range(range) => {
                key.extend(range.pool.0.to_be_bytes());
                key.extend(range.index.to_be_bytes());
            }
            Self::Lease(prefix) | Self::Reservation(prefix) | Self::Quarantine(prefix) => {
                key.extend(prefix.bits().to_be_bytes());
                key.push(prefix.len_bits());
            }
            Self::Registration(address) | Self::GrantedBefore(address) | Self::Name(address) => {
                key.extend(address.to_be_bytes());
            }
            Self::Conflict(number)
            | Self::Version(number)
            | Self::Host(number)
            | Self::Event(number)
            | Self::Audit(number)
            | Self::Hook(number)
            | Self::Sample(number) => key.extend(number.to_be_bytes()),
            Self::HookEvent((id, number)) => {
                key.extend(id.to_be_bytes());
                key.extend(number.to_be_bytes());
            }
            Self::AccountingSession((id, prefix)) => {
                key.extend(id.to_be_bytes());
                key.extend(prefix.bits().to_be_bytes());
                key.push(prefix.len_bits());
            }
        }
    }

    /// The first byte of the key.
    fn family(self) -> u8 {
        match self {
            Self::Cluster => 1,
            Self::Network => 2,
            Self::Relationship(_) => 3,
            Self::Pool(_) => 4,
            Self::Session(_) => 5,
            Self::Range(_) => 6,
            Self::Lease(_) => 7,
            Self::Draining => 8,
            Self::Conflict(_) => 9,
            Self::Written => 10,
            Self::Registration(_) => 11,
            Self::GrantedBefore(_) => 12,
            Self::Version(_) => 13,
            Self::Host(_) => 14,
            Self::Reservation(_) => 15,
            Self::Handover => 16,
            Self::Event(_) => 17,
            Self::Name(_) => 18,
            Self::Audit(_) => 19,
            Self::Quarantine(_) => 20,
            Self::Holds => 39,
            Self::DataLoss => 40,
            Self::Credentials => 41,
            Self::Hook(_) => 42,
            Self::HookEvent(_) => 43,
            Self::AccountingSession(_) => 44,
            Self::Sample(_) => 45,
        }
    }

    pub(crate) fn decode(key: &[u8]) -> Result<Self, InvalidRow> {
        Self::parse(key).ok_or(InvalidRow::UnknownKey)
    }

    fn parse(key: &[u8]) -> Option<Self> {
        let (family, rest) = key.split_first()?;
        let number = |bytes: &[u8]| bytes.try_into().map(u64::from_be_bytes).ok();
        let id = |bytes: &[u8]| bytes.try_into().map(u32::from_be_bytes).ok();
        let prefix = |bytes: &[u8]| {
            let (bits, length) = bytes.split_first_chunk()?;
            Prefix::new(u128::from_be_bytes(*bits), u32::from(*length.first()?)).ok()
        };

        Some(match family {
            1 => Self::Cluster,
            2 => Self::Network,
            3 => Self::Relationship(RelationshipId(id(rest)?)),
            4 => Self::Pool(PoolId(id(rest)?)),
            5 => Self::Session(Epoch(number(rest)?)),
            6 => {
                let (pool, index) = rest.split_at_checked(4)?;
                Self::Range(RangeId {
                    pool: PoolId(id(pool)?),
                    index: number(index)?,
                })
            }
            7 => Self::Lease(prefix(rest)?),
            8 => Self::Draining,
            9 => Self::Conflict(number(rest)?),
            10 => Self::Written,
            11 => Self::Registration(rest.try_into().map(u128::from_be_bytes).ok()?),
            12 => Self::GrantedBefore(rest.try_into().map(u128::from_be_bytes).ok()?),
            13 => Self::Version(number(rest)?),
            14 => Self::Host(number(rest)?),
            15 => Self::Reservation(prefix(rest)?),
            16 => Self::Handover,
            17 => Self::Event(number(rest)?),
            18 => Self::Name(rest.try_into().map(u128::from_be_bytes).ok()?),
            19 => Self::Audit(number(rest)?),
            20 => Self::Quarantine(prefix(rest)?),
            39 => Self::Holds,
            40 => Self::DataLoss,
            41 => Self::Credentials,
            42 => Self::Hook(number(rest)?),
            43 => {
                let (hook, event) = rest.split_at_checked(8)?;
                Self::HookEvent((number(hook)?, number(event)?))
            }
            44 => {
                let (hook, lease) = rest.split_at_checked(8)?;
                Self::AccountingSession((number(hook)?, prefix(lease)?))
            }
            45 => Self::Sample(number(rest)?),
            _ => return None,
        })
    }
}

/// The address or prefix of a row that holds a pool lease or fixed lease.
#[must_use]
pub fn lease_of_row(key: &[u8]) -> Option<Prefix> {
    match RowKey::parse(key)? {
        RowKey::Lease(prefix) | RowKey::Reservation(prefix) => Some(prefix),
        _ => None,
    }
}
