//! Leases and updates as Protobuf octets, without the generated types between.
//!
//! Each update is encoded or decoded a dozen times on its way through a cluster, and in the generated types it is five
//! allocations each time. This module writes the very octets that prost writes, and reads octets of that form. Any
//! other form, as one with a field of a newer program, goes to prost, and so does every error. `lease.proto` has the
//! numbers of the fields; the tests fail if it gets a field that is missing here.

mod fields;
#[cfg(test)]
mod tests;

use super::ConvertError;
use crate::lease::{Lease, LeaseUpdate};
use crate::time::{ClusterTime, Lifetime};
use crate::v1;
use crate::words::{Epoch, LogIndex, PoolId};
use fields::{Reader, Writer};
use prost::Message;
use prost::bytes::Bytes;

/// Room for the octets of most leases and updates.
pub const USUAL_LEASE_LEN: usize = 224;

impl Lease {
    /// Appends the octets of a [`v1::Lease`].
    pub fn encode(&self, octets: &mut Vec<u8>) {
        let mut out = Writer(octets);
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
        out.number(17, self.born.0);
    }

    /// The octets of a [`v1::Lease`].
    #[must_use]
    pub fn encode_to_vec(&self) -> Vec<u8> {
        let mut octets = Vec::with_capacity(USUAL_LEASE_LEN);
        self.encode(&mut octets);
        octets
    }

    /// Reads the octets of a [`v1::Lease`].
    ///
    /// # Errors
    /// They are not such a message, or it breaks the rules of a lease.
    pub fn decode(octets: &[u8]) -> Result<Self, ConvertError> {
        Self::read(octets).map_or_else(|| Self::try_from(&generated::<v1::Lease>(octets, "lease")?), Ok)
    }

    fn read(octets: &[u8]) -> Option<Self> {
        let mut from = Reader(octets);
        let lease = Self {
            prefix: from.prefix(1)?,
            pool: PoolId(from.number(2)?),
            binding: from.binding(3)?,
            state: from.number::<i32>(4)?.try_into().ok()?,
            state_since: ClusterTime::from_millis(from.number(5)?),
            valid_until: ClusterTime::from_millis(from.number(6)?),
            preferred: Lifetime::from_wire(from.number(7)?),
            valid: Lifetime::from_wire(from.number(8)?),
            acked_until: ClusterTime::from_millis(from.number(9)?),
            client_last_contact: ClusterTime::from_millis(from.number(10)?),
            epoch: Epoch(from.number(11)?),
            version: LogIndex(from.number(12)?),
            extra: from.extra(13)?,
            others_version: LogIndex(from.number(16)?),
            born: LogIndex(from.number(17)?),
        };
        from.end(lease)
    }
}

impl LeaseUpdate {
    pub(super) fn encode(&self, octets: &mut Vec<u8>) {
        let mut out = Writer(octets);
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
    }

    pub(super) fn decode(octets: &[u8]) -> Result<Self, ConvertError> {
        Self::read(octets)
            .map_or_else(|| Self::try_from(&generated::<v1::LeaseUpdate>(octets, "update")?), Ok)
    }

    fn read(octets: &[u8]) -> Option<Self> {
        let mut from = Reader(octets);
        let update = Self {
            kind: from.number::<i32>(1)?.try_into().ok()?,
            prefix: from.prefix(2)?,
            pool: PoolId(from.number(3)?),
            binding: from.binding(4)?,
            valid_until: ClusterTime::from_millis(from.number(5)?),
            preferred: Lifetime::from_wire(from.number(6)?),
            valid: Lifetime::from_wire(from.number(7)?),
            ack_until: ClusterTime::from_millis(from.number(8)?),
            client_last_contact: ClusterTime::from_millis(from.number(9)?),
            base_version: LogIndex(from.number(10)?),
            extra: from.extra(11)?,
        };
        from.end(update)
    }
}

fn generated<M: Message + Default>(octets: &[u8], name: &'static str) -> Result<M, ConvertError> {
    M::decode(octets).map_err(|error| ConvertError::Undecodable(name, error))
}

/// The octets of each item, all in one allocation.
pub(super) fn encode_each<T>(items: &[T], encode: impl Fn(&T, &mut Vec<u8>)) -> Vec<Bytes> {
    let mut octets = Vec::with_capacity(items.len() * USUAL_LEASE_LEN);
    let mut lengths = Vec::with_capacity(items.len());
    for item in items {
        let before = octets.len();
        encode(item, &mut octets);
        lengths.push(octets.len() - before);
    }
    let mut octets = Bytes::from(octets);
    lengths.into_iter().map(|len| octets.split_to(len)).collect()
}

pub(super) fn decode_each<T>(
    encoded: &[Bytes],
    decode: impl Fn(&[u8]) -> Result<T, ConvertError>,
) -> Result<Vec<T>, ConvertError> {
    /// A list of empty items must not reserve much memory before the first one is refused.
    const RESERVED_MAX: usize = 16 << 10;
    let mut checked = Vec::with_capacity(encoded.len().min(RESERVED_MAX));
    for octets in encoded {
        checked.push(decode(octets)?);
    }
    Ok(checked)
}
