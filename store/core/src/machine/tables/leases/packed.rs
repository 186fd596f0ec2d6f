//! A lease in 128 bytes, including its relay data.
//!
//! The fields that scans select by are plain. The others are a byte string: the length of each number (four bits), the
//! length of the DUID, the numbers without their leading zeros, and the DUID. It never leaves the process.

use leasehold_proto::lease::{Confirmation, Lease, LeaseState, StoredExtra};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::types::{BindingKey, Duid, Epoch, IaKind, Iaid, LinkId, LogIndex, PoolId, Prefix};
use std::sync::Arc;

const NUMBERS: usize = 12;
const DUID_LEN_AT: usize = NUMBERS / 2;
/// Numbers are read and written in whole words, which needs no branches.
const WORD: usize = 8;
const LEN_MAX: usize = DUID_LEN_AT + 1 + NUMBERS * WORD + Duid::LEN_MAX;
/// Room for a DUID-UUID in a cluster that has run for years.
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

impl PackedLease {
    /// `extra` is the stored form of `lease.extra`.
    pub(super) fn new(lease: &Lease, extra: Option<StoredExtra>) -> Self {
        // A lease's times share their upper bits, which XOR removes.
        let contact = lease.client_last_contact.as_millis();
        let numbers: [u64; NUMBERS] = [
            lease.binding.link.0.into(),
            lease.binding.iaid.0.into(),
            contact,
            lease.state_since.as_millis() ^ contact,
            lease.valid_until.as_millis() ^ contact,
            lease.acked_until.as_millis() ^ contact,
            lease.preferred.to_wire().into(),
            lease.valid.to_wire().into(),
            // The incarnation is in the upper bits.
            lease.epoch.0.rotate_left(u16::BITS),
            lease.version.0,
            lease.others_version.0,
            lease.created.0,
        ];
        let duid = lease.binding.duid.as_bytes();
        let (mut bytes, mut at, mut lengths) = ([0; LEN_MAX], DUID_LEN_AT + 1, 0_u64);
        for (position, number) in numbers.into_iter().enumerate() {
            let len = WORD - number.leading_zeros() as usize / 8;
            lengths |= (len as u64) << (4 * position);
            bytes[at..at + WORD].copy_from_slice(&number.to_le_bytes());
            at += len;
        }
        bytes[..DUID_LEN_AT].copy_from_slice(&lengths.to_le_bytes()[..DUID_LEN_AT]);
        bytes[DUID_LEN_AT] = duid.len().try_into().expect("a DUID has at most 130 bytes");
        bytes[at..at + duid.len()].copy_from_slice(duid);
        let len = at + duid.len().max(WORD);
        let body = match bytes.first_chunk() {
            Some(inline) if len <= INLINE_LEN => Body::Inline(*inline),
            _ => Body::Heap(bytes[..len].into()),
        };
        let &Lease { prefix, pool, state, confirmation, .. } = lease;
        Self { prefix, pool, state, confirmation, kind: lease.binding.kind, body, extra }
    }

    pub(crate) fn unpack(&self) -> Arc<Lease> {
        Arc::new(Lease { extra: self.extra.as_ref().map(StoredExtra::unpack), ..self.without_extra() })
    }

    /// For scans, because it needs no allocation. The result must not be stored.
    #[inline]
    pub(crate) fn without_extra(&self) -> Lease {
        let bytes: &[u8] = match &self.body {
            Body::Inline(bytes) => bytes,
            Body::Heap(bytes) => bytes,
        };
        let word = |at: usize| u64::from_le_bytes(*bytes[at..].first_chunk().expect("the body is padded"));
        let (mut lengths, mut at) = (word(0), DUID_LEN_AT + 1);
        let mut numbers = [0; NUMBERS];
        for number in &mut numbers {
            let len = (lengths & 0xf) as u32;
            *number = word(at) & !u64::MAX.unbounded_shl(8 * len);
            (lengths, at) = (lengths >> 4, at + len as usize);
        }
        let [link, iaid, contact, since, until, acked, preferred, valid, epoch, version, others, created] =
            numbers;
        let narrow = |number| u32::try_from(number).expect("it was packed from 32 bits");
        let duid = Duid::new(&bytes[at..][..bytes[DUID_LEN_AT].into()]).expect("it was packed from a DUID");
        Lease {
            prefix: self.prefix,
            pool: self.pool,
            binding: BindingKey {
                link: LinkId(narrow(link)),
                duid,
                kind: self.kind,
                iaid: Iaid(narrow(iaid)),
            },
            state: self.state,
            state_since: ClusterTime::from_millis(since ^ contact),
            valid_until: ClusterTime::from_millis(until ^ contact),
            preferred: Lifetime::from_wire(narrow(preferred)),
            valid: Lifetime::from_wire(narrow(valid)),
            acked_until: ClusterTime::from_millis(acked ^ contact),
            client_last_contact: ClusterTime::from_millis(contact),
            epoch: Epoch(epoch.rotate_right(u16::BITS)),
            version: LogIndex(version),
            others_version: LogIndex(others),
            created: LogIndex(created),
            confirmation: self.confirmation,
            extra: None,
        }
    }
}
