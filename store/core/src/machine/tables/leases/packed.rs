//! A lease in 128 bytes, including its relay data.
//!
//! The fields that scans select by are plain. The others are a byte string: the length of each number (four bits), the
//! length of the DUID, the numbers without their leading zeros, and the DUID. It never leaves the process.

use leasehold_proto::lease::{Confirmation, Lease, LeaseHeader, LeaseState, StoredExtra};
use leasehold_proto::types::{Duid, IaKind, PoolId, Prefix};
use std::sync::Arc;

const DUID_LEN_AT: usize = Lease::NUMBERS.div_ceil(2);
/// Numbers are read and written in whole words, which needs no branches.
const WORD: usize = 8;
const LEN_MAX: usize = DUID_LEN_AT + 1 + Lease::NUMBERS * WORD + Duid::LEN_MAX;
/// Room for a DUID-LLT, and usually a DUID-UUID, in a cluster that has run for years.
const INLINE_LEN: usize = 71;

#[derive(Debug, Clone)]
enum Body {
    Inline([u8; INLINE_LEN]),
    Heap(Box<[u8]>),
}

#[derive(Debug, Clone)]
pub(crate) struct PackedLease {
    pub(crate) prefix: Prefix,
    pub(crate) pool: PoolId,
    pub(crate) state: LeaseState,
    pub(crate) confirmation: Confirmation,
    kind: IaKind,
    body: Body,
    pub(super) extra: Option<StoredExtra>,
}

const _: () = assert!(size_of::<Option<PackedLease>>() <= 128);
const _: () = assert!(DUID_LEN_AT <= WORD, "the lengths are read as one word");

impl PackedLease {
    /// `extra` is the stored form of `lease.extra`.
    pub(super) fn new(lease: &Lease, extra: Option<StoredExtra>) -> Self {
        let duid = lease.binding.duid.as_bytes();
        let mut bytes = [0; LEN_MAX];
        let mut at = DUID_LEN_AT + 1;
        let mut lengths = 0_u64;
        for (position, number) in lease.numbers().into_iter().enumerate() {
            let len = WORD - number.leading_zeros() as usize / 8;
            lengths |= (len as u64) << (4 * position);
            bytes[at..at + WORD].copy_from_slice(&number.to_le_bytes());
            at += len;
        }

        bytes[..DUID_LEN_AT].copy_from_slice(&lengths.to_le_bytes()[..DUID_LEN_AT]);
        bytes[DUID_LEN_AT] = duid.len().try_into().expect("a DUID has at most 130 bytes");
        bytes[at..at + duid.len()].copy_from_slice(duid);

        // The body is padded, so that the last number can be read as a whole word too.
        let len = at + duid.len().max(WORD);
        let body = match bytes.first_chunk() {
            Some(inline) if len <= INLINE_LEN => Body::Inline(*inline),
            _ => Body::Heap(bytes[..len].into()),
        };

        let &Lease {
            prefix,
            pool,
            state,
            confirmation,
            ..
        } = lease;
        Self {
            prefix,
            pool,
            state,
            confirmation,
            kind: lease.binding.kind,
            body,
            extra,
        }
    }

    pub(crate) fn unpack(&self) -> Arc<Lease> {
        Arc::new(Lease {
            extra: self.extra.as_ref().map(StoredExtra::unpack),
            ..self.without_extra()
        })
    }

    /// For scans, because it needs no allocation. The result must not be stored.
    #[inline]
    pub(crate) fn without_extra(&self) -> Lease {
        let bytes: &[u8] = match &self.body {
            Body::Inline(bytes) => bytes,
            Body::Heap(bytes) => bytes,
        };
        let word =
            |at: usize| u64::from_le_bytes(*bytes[at..].first_chunk().expect("the body is padded"));

        let mut lengths = word(0);
        let mut at = DUID_LEN_AT + 1;
        let mut numbers = [0; Lease::NUMBERS];
        for number in &mut numbers {
            let len = (lengths & 0xf) as u32;
            *number = word(at) & !u64::MAX.unbounded_shl(8 * len);
            lengths >>= 4;
            at += len as usize;
        }

        let duid = Duid::new(&bytes[at..][..bytes[DUID_LEN_AT].into()])
            .expect("it was packed from a DUID");
        let &Self {
            prefix,
            pool,
            kind,
            state,
            confirmation,
            ..
        } = self;
        Lease::from_numbers(
            LeaseHeader {
                prefix,
                pool,
                kind,
                state,
                confirmation,
            },
            duid,
            numbers,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_proto::time::{ClusterTime, Lifetime};
    use leasehold_proto::types::{BindingKey, Epoch, Iaid, LinkId, LogIndex};
    use std::time::Duration;

    #[test]
    fn a_lease_in_an_old_cluster_needs_no_allocation() {
        let contact = ClusterTime::from_millis(3 * 365 * 86_400_000);
        let valid = Lifetime::from_wire(7 * 86_400);
        let lease = Lease {
            prefix: Prefix::address(1),
            pool: PoolId(1),
            binding: BindingKey {
                link: LinkId(1000),
                duid: Duid::new(&[1; 14]).unwrap(),
                kind: IaKind::Na,
                iaid: Iaid(u32::MAX),
            },
            state: LeaseState::Active,
            state_since: ClusterTime::from_millis(1),
            valid_until: contact.after_lifetime(valid),
            preferred: Lifetime::from_wire(86_400),
            valid,
            acked_until: contact + Duration::from_hours(8 * 24),
            client_last_contact: contact,
            contact_unix_ms: 1_900_000_000_000,
            epoch: Epoch(1000),
            version: LogIndex(3_000_000_000),
            others_version: LogIndex(2_000_000_000),
            created: LogIndex(1_000_000_000),
            confirmation: Confirmation::Confirmed,
            extra: None,
        };

        let packed = PackedLease::new(&lease, None);
        assert!(matches!(packed.body, Body::Inline(_)));
        assert_eq!(packed.without_extra(), lease);
    }
}
