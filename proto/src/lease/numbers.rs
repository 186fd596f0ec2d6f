//! A lease's numeric fields as an array. The store's lease table and its watch buffer pack that array without knowing
//! the fields, so a new one is added only here. The layout never leaves the process.

use super::record::{Confirmation, Lease, LeaseState};
use crate::time::{ClusterTime, Lifetime};
use crate::types::{BindingKey, Duid, Epoch, IaKind, Iaid, LinkId, LogIndex, PoolId, Prefix};

/// The fields that scans select by, which are not among the numbers.
#[derive(Debug, Clone, Copy)]
pub struct LeaseHeader {
    pub prefix: Prefix,
    pub pool: PoolId,
    pub kind: IaKind,
    pub state: LeaseState,
    pub confirmation: Confirmation,
}

/// Most leases expire one valid lifetime after the last contact.
#[inline]
fn usual_expiry(contact_ms: u64, valid_secs: u64) -> u64 {
    contact_ms.wrapping_add(valid_secs * 1000)
}

impl Lease {
    /// The length of [`Self::numbers`].
    pub const NUMBERS: usize = 13;

    /// Everything except the [`LeaseHeader`], the DUID and `extra`, as numbers that are usually small.
    #[must_use]
    #[inline]
    pub fn numbers(&self) -> [u64; Self::NUMBERS] {
        // A lease's times share their upper bits, which XOR removes.
        let contact = self.client_last_contact.as_millis();
        [
            self.binding.link.0.into(),
            self.binding.iaid.0.into(),
            contact,
            self.state_since.as_millis() ^ contact,
            self.valid_until.as_millis() ^ usual_expiry(contact, self.valid.to_wire().into()),
            self.acked_until.as_millis() ^ contact,
            self.preferred.to_wire().into(),
            self.valid.to_wire().into(),
            // The incarnation is in the upper bits.
            self.epoch.0.rotate_left(u16::BITS),
            self.version.0,
            self.others_version.0,
            self.created.0,
            self.contact_unix_ms,
        ]
    }

    /// Rebuilds a lease without its `extra`. `numbers` must come from [`Self::numbers`].
    #[must_use]
    #[inline]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "these numbers were widened from 32 bits"
    )]
    pub fn from_numbers(header: LeaseHeader, duid: Duid, numbers: [u64; Self::NUMBERS]) -> Self {
        let LeaseHeader {
            prefix,
            pool,
            kind,
            state,
            confirmation,
        } = header;
        let [
            link,
            iaid,
            contact,
            since,
            until,
            acked,
            preferred,
            valid,
            epoch,
            version,
            others,
            created,
            contact_unix_ms,
        ] = numbers;
        Self {
            prefix,
            pool,
            binding: BindingKey {
                link: LinkId(link as u32),
                duid,
                kind,
                iaid: Iaid(iaid as u32),
            },
            state,
            state_since: ClusterTime::from_millis(since ^ contact),
            valid_until: ClusterTime::from_millis(until ^ usual_expiry(contact, valid)),
            preferred: Lifetime::from_wire(preferred as u32),
            valid: Lifetime::from_wire(valid as u32),
            acked_until: ClusterTime::from_millis(acked ^ contact),
            client_last_contact: ClusterTime::from_millis(contact),
            contact_unix_ms,
            epoch: Epoch(epoch.rotate_right(u16::BITS)),
            version: LogIndex(version),
            others_version: LogIndex(others),
            created: LogIndex(created),
            confirmation,
            extra: None,
        }
    }
}
