//! Fast Protobuf codec for leases and updates that bypasses the generated types.
//!
//! An update is encoded or decoded a dozen times on its way through a cluster, and the generated types allocate five
//! times for each. This module writes exactly the bytes that prost writes, and reads only that form. Anything else,
//! such as unknown fields or invalid input, falls back to prost. Field numbers come from `lease.proto`; the tests
//! fail if a field is missing here.

pub mod fields;
#[cfg(test)]
mod tests;

use crate::convert::ConvertError;
use crate::lease::record::{Confirmation, Lease, LeaseUpdate};
use crate::time::{ClusterTime, Lifetime};
use crate::types::{Epoch, LogIndex, PoolId};
use crate::v1;
use fields::{Reader, Writer};
use prost::Message;
use prost::bytes::Bytes;

/// Buffer capacity that fits most encoded leases and updates.
pub const TYPICAL_LEASE_LEN: usize = 224;

impl Lease {
    /// Appends the [`v1::Lease`] encoding.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        let mut out = Writer(bytes);
        out.prefix(1, self.prefix);
        out.number(2, self.pool.0);
        out.binding(3, &self.binding);
        out.number(4, v1::LeaseState::from(self.state) as u64);
        out.number(5, self.state_since.as_millis());
        out.number(6, self.valid_until.as_millis());
        out.number(7, self.preferred.to_wire());
        out.number(8, self.valid.to_wire());
        out.number(9, self.acked_until.as_millis());
        out.number(10, self.client_last_contact.as_millis());
        out.number(11, self.epoch.0);
        out.number(12, self.version.0);
        out.extra(13, self.extra.as_ref());
        out.number(16, self.others_version.0);
        out.number(17, self.created.0);
        out.later_fields(self.extra.as_ref());
        out.number(35, self.contact_unix_ms);
        out.number(55, v1::Confirmation::from(self.confirmation) as u64);
    }

    /// Returns the [`v1::Lease`] encoding.
    #[must_use]
    pub fn encode_to_vec(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(TYPICAL_LEASE_LEN);
        self.encode(&mut bytes);
        bytes
    }

    /// Decodes and validates a [`v1::Lease`].
    pub fn decode(bytes: &[u8]) -> Result<Self, ConvertError> {
        match Self::decode_fast(bytes) {
            Some(lease) => Ok(lease),
            None => Self::try_from(&decode_with_prost::<v1::Lease>(bytes, "lease")?),
        }
    }

    fn decode_fast(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader(bytes);
        let lease = Self {
            prefix: reader.prefix(1)?,
            pool: PoolId(reader.number(2)?),
            binding: reader.binding(3)?,
            state: reader.number::<i32>(4)?.try_into().ok()?,
            state_since: ClusterTime::from_millis(reader.number(5)?),
            valid_until: ClusterTime::from_millis(reader.number(6)?),
            preferred: Lifetime::from_wire(reader.number(7)?),
            valid: Lifetime::from_wire(reader.number(8)?),
            acked_until: ClusterTime::from_millis(reader.number(9)?),
            client_last_contact: ClusterTime::from_millis(reader.number(10)?),
            epoch: Epoch(reader.number(11)?),
            version: LogIndex(reader.number(12)?),
            extra: reader.extra(13)?,
            others_version: LogIndex(reader.number(16)?),
            created: LogIndex(reader.number(17)?),
            contact_unix_ms: 0,
            confirmation: Confirmation::Confirmed,
        };

        let extra = reader.later_fields(lease.extra)?;
        let contact_unix_ms = reader.number(35)?;
        let confirmation = reader.number::<i32>(55)?.try_into().ok()?;
        reader.end(Self {
            contact_unix_ms,
            confirmation,
            extra,
            ..lease
        })
    }
}

impl LeaseUpdate {
    /// Appends the [`v1::LeaseUpdate`] encoding.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        let mut out = Writer(bytes);
        out.number(1, v1::UpdateKind::from(self.kind) as u64);
        out.prefix(2, self.prefix);
        out.number(3, self.pool.0);
        out.binding(4, &self.binding);
        out.number(5, self.valid_until.as_millis());
        out.number(6, self.preferred.to_wire());
        out.number(7, self.valid.to_wire());
        out.number(8, self.ack_until.as_millis());
        out.number(9, self.client_last_contact.as_millis());
        out.number(10, self.base_version.0);
        out.extra(11, self.extra.as_ref());
        out.later_fields(self.extra.as_ref());
        out.number(33, self.requested);
        out.number(34, self.unix_secs);
        out.number(35, self.contact_unix_ms);
    }

    /// Decodes and validates a [`v1::LeaseUpdate`].
    pub fn decode(bytes: &[u8]) -> Result<Self, ConvertError> {
        match Self::decode_fast(bytes) {
            Some(update) => Ok(update),
            None => Self::try_from(&decode_with_prost::<v1::LeaseUpdate>(bytes, "update")?),
        }
    }

    fn decode_fast(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader(bytes);
        let update = Self {
            kind: reader.number::<i32>(1)?.try_into().ok()?,
            prefix: reader.prefix(2)?,
            pool: PoolId(reader.number(3)?),
            binding: reader.binding(4)?,
            valid_until: ClusterTime::from_millis(reader.number(5)?),
            preferred: Lifetime::from_wire(reader.number(6)?),
            valid: Lifetime::from_wire(reader.number(7)?),
            ack_until: ClusterTime::from_millis(reader.number(8)?),
            client_last_contact: ClusterTime::from_millis(reader.number(9)?),
            base_version: LogIndex(reader.number(10)?),
            extra: reader.extra(11)?,
            requested: false,
            unix_secs: 0,
            contact_unix_ms: 0,
        };

        let extra = reader.later_fields(update.extra)?;
        let requested = reader.number::<u64>(33)? != 0;
        let unix_secs = reader.number(34)?;
        let contact_unix_ms = reader.number(35)?;
        reader.end(Self {
            extra,
            requested,
            unix_secs,
            contact_unix_ms,
            ..update
        })
    }
}

pub fn decode_with_prost<M: Message + Default>(
    bytes: &[u8],
    name: &'static str,
) -> Result<M, ConvertError> {
    M::decode(bytes).map_err(|error| ConvertError::Undecodable(name, error))
}

/// Encodes all items into one shared allocation.
pub fn encode_each<T>(items: &[T], encode: impl Fn(&T, &mut Vec<u8>)) -> Vec<Bytes> {
    let mut bytes = Vec::with_capacity(items.len() * TYPICAL_LEASE_LEN);
    let mut lengths = Vec::with_capacity(items.len());
    for item in items {
        let before = bytes.len();
        encode(item, &mut bytes);
        lengths.push(bytes.len() - before);
    }

    let mut bytes = Bytes::from(bytes);
    lengths.into_iter().map(|len| bytes.split_to(len)).collect()
}

pub fn decode_each<T>(
    encoded: &[Bytes],
    decode: impl Fn(&[u8]) -> Result<T, ConvertError>,
) -> Result<Vec<T>, ConvertError> {
    /// Caps preallocation, so that a long list of empty items cannot reserve much memory before it is rejected.
    const RESERVED_MAX: usize = 16 << 10;

    let mut decoded = Vec::with_capacity(encoded.len().min(RESERVED_MAX));
    for bytes in encoded {
        decoded.push(decode(bytes)?);
    }
    Ok(decoded)
}
