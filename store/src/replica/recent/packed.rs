//! One entry's changes to held leases, packed for the watch buffer. Most are never read.

use std::sync::Arc;

use leasehold_proto::lease::{Lease, LeaseExtra, LeaseHeader, LeaseState};
use leasehold_proto::types::{Duid, PoolId, Prefix};
use leasehold_proto::v1;
use leasehold_store_core::machine::HeldChange;

use crate::delta::{Reader, Writer};

const HAS_OLD: u64 = 1;
const HAS_NEW: u64 = 2;
/// The old lease is omitted.
const IS_RENEWAL: u64 = 4;
const HEADER_NUMBERS: usize = 4;
const NUMBERS: usize = HEADER_NUMBERS + Lease::NUMBERS;
const TYPICAL_LEN: usize = 160;

#[derive(Debug)]
pub(super) struct PackedChanges(Box<[u8]>);

impl PackedChanges {
    pub(super) fn new(changes: &[HeldChange]) -> Self {
        let mut bytes = Vec::with_capacity(changes.len() * TYPICAL_LEN);
        let mut out = Writer(&mut bytes);
        let mut previous = Fields::default();
        for HeldChange { old, new } in changes {
            let old = old.as_deref();
            let new = new.as_deref();
            let is_renewal = old
                .zip(new)
                .is_some_and(|(old, new)| old.binding == new.binding && old.extra == new.extra);
            let old = if is_renewal { None } else { old };

            out.varint(
                old.map_or(0, |_| HAS_OLD)
                    | new.map_or(0, |_| HAS_NEW)
                    | (u64::from(is_renewal) * IS_RENEWAL),
            );

            for next in old.into_iter().chain(new).map(fields) {
                out.numbers(&previous.0, &next.0);
                out.bytes(previous.1, next.1);
                out.bytes(previous.2, next.2);
                previous = next;
            }
        }

        // Shrinking in place would not return the spare capacity.
        Self(bytes[..].into())
    }

    pub(super) fn unpack(&self) -> impl Iterator<Item = HeldChange> {
        let mut input = Reader(&self.0);
        let mut numbers = [0; NUMBERS];
        let mut duid = Vec::new();
        let mut extra = Vec::new();
        std::iter::from_fn(move || {
            let flags = input.varint()?;
            let mut read = || {
                input.numbers(&mut numbers)?;
                input.bytes(&mut duid)?;
                input.bytes(&mut extra)?;
                from_fields((numbers, &duid, &extra)).map(Arc::new)
            };
            let [old, new] = [HAS_OLD, HAS_NEW]
                .map(|flag| (flags & flag != 0).then(|| read().expect("`new` packed a lease")));

            Some(HeldChange {
                old: if flags & IS_RENEWAL == 0 {
                    old
                } else {
                    new.clone()
                },
                new,
            })
        })
    }
}

/// A lease's numbers, DUID and optional fields.
type Fields<'a> = ([u64; NUMBERS], &'a [u8], &'a [u8]);

#[inline]
fn fields(lease: &Lease) -> Fields<'_> {
    let kind = v1::IaKind::from(lease.binding.kind);
    let confirmation = v1::Confirmation::from(lease.confirmation);
    let small = [
        lease.prefix.len_bits(),
        kind as u8,
        lease.state as u8,
        confirmation as u8,
        0,
        0,
        0,
        0,
    ];
    let high = (lease.prefix.bits() >> 64) as u64;
    #[expect(clippy::cast_possible_truncation, reason = "both halves are kept")]
    let low = lease.prefix.bits() as u64;

    let mut numbers = [0; NUMBERS];
    numbers[..HEADER_NUMBERS].copy_from_slice(&[
        u64::from_le_bytes(small),
        high,
        low,
        lease.pool.0.into(),
    ]);
    numbers[HEADER_NUMBERS..].copy_from_slice(&lease.numbers());
    (
        numbers,
        lease.binding.duid.as_bytes(),
        lease.extra.as_ref().map_or(&[], LeaseExtra::as_bytes),
    )
}

fn from_fields((numbers, duid, extra): Fields<'_>) -> Option<Lease> {
    let [small, high, low, pool, rest @ ..] = numbers;
    let [len_bits, kind, state, confirmation, ..] = small.to_le_bytes();
    let header = LeaseHeader {
        prefix: Prefix::new(u128::from(high) << 64 | u128::from(low), len_bits.into()).ok()?,
        pool: PoolId(pool.try_into().ok()?),
        kind: i32::from(kind).try_into().ok()?,
        state: LeaseState::ALL
            .into_iter()
            .find(|known| *known as u8 == state)?,
        confirmation: i32::from(confirmation).try_into().ok()?,
    };

    let mut lease = Lease::from_numbers(header, Duid::new(duid).ok()?, rest);
    if !extra.is_empty() {
        lease.extra = Some(LeaseExtra::from_bytes(extra));
    }
    Some(lease)
}

#[cfg(test)]
mod tests {
    use leasehold_proto::lease::Confirmation;
    use leasehold_proto::time::{ClusterTime, Lifetime};
    use leasehold_proto::types::{BindingKey, Epoch, IaKind, Iaid, LinkId, LogIndex};

    use super::*;

    fn lease(mut seed: u64) -> Lease {
        let mut wide = || {
            seed = seed.wrapping_add(1).wrapping_mul(6_364_136_223_846_793_005);
            [0, u64::MAX, seed, seed >> 40][usize::try_from(seed >> 62).unwrap()]
        };
        let narrow = |number: u64| u32::try_from(number >> 32).unwrap();
        let below = |number: u64, end: usize| narrow(number) as usize % end;
        Lease {
            prefix: Prefix::containing(
                u128::from(wide()) << 64 | u128::from(wide()),
                128 - narrow(wide()) % 100,
            )
            .unwrap(),
            pool: PoolId(narrow(wide())),
            binding: BindingKey {
                link: LinkId(narrow(wide())),
                duid: Duid::new(&wide().to_be_bytes().repeat(1 + below(wide(), 16))).unwrap(),
                kind: [IaKind::Na, IaKind::Pd][below(wide(), 2)],
                iaid: Iaid(narrow(wide())),
            },
            state: LeaseState::ALL[below(wide(), 8)],
            state_since: ClusterTime::from_millis(wide()),
            valid_until: ClusterTime::from_millis(wide()),
            preferred: Lifetime::from_wire(narrow(wide())),
            valid: Lifetime::from_wire(narrow(wide())),
            acked_until: ClusterTime::from_millis(wide()),
            client_last_contact: ClusterTime::from_millis(wide()),
            contact_unix_ms: wide(),
            epoch: Epoch(wide()),
            version: LogIndex(wide()),
            others_version: LogIndex(wide()),
            created: LogIndex(wide()),
            confirmation: [Confirmation::Confirmed, Confirmation::Disputed][below(wide(), 2)],
            extra: LeaseExtra::with_interface(None, wide()),
        }
    }

    #[test]
    fn changes_round_trip_except_for_the_old_times_of_a_renewal() {
        let mut changes = Vec::new();
        let mut expected = Vec::new();
        for seed in 0..200 {
            let moved = Lease {
                extra: Some(LeaseExtra::new(None, true, None)),
                ..lease(seed)
            };
            let earlier = Lease {
                valid_until: ClusterTime::from_millis(7),
                ..lease(seed)
            };
            let [this, other, moved, earlier] = [lease(seed), lease(seed + 1000), moved, earlier]
                .map(|lease| Some(Arc::new(lease)));
            for (old, new) in [
                (&None, &this),
                (&other, &this),
                (&moved, &this),
                (&earlier, &this),
                (&this, &None),
            ] {
                changes.push(HeldChange {
                    old: old.clone(),
                    new: new.clone(),
                });
                expected.push(HeldChange {
                    old: if *old == earlier { new } else { old }.clone(),
                    new: new.clone(),
                });
            }
        }

        assert_eq!(
            PackedChanges::new(&changes).unpack().collect::<Vec<_>>(),
            expected
        );
    }
}
