//! Pools, and conversion between addresses, slots and range indexes.
//!
//! A slot is the position of an address or prefix in its pool, starting at 0. A range has 2^`range_bits` slots, but
//! the last range may be shorter.

use crate::options::Options;
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::timers::{Timer, TimerSettings};
use leasehold_proto::types::{IaKind, LinkId, PoolId, Prefix, RangeId, RelationshipId};
use siphasher::sip::SipHasher13;
use std::time::Duration;

/// A pool's bounds and its division into slots and ranges.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Geometry {
    first: u128,
    last_slot: u64,
    length_bits: u8,
    range_bits: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum GeometryError {
    #[error("the first address is greater than the last")]
    Reversed,
    #[error("a pool can contain at most 2^64 addresses or prefixes")]
    TooLarge,
    #[error("first and last must be prefixes of the delegated length")]
    Unaligned,
    #[error("the delegated length must be from 1 to 128")]
    Length,
    #[error("the range size must be from 1 to 2^32 addresses or prefixes")]
    RangeBits,
}

impl Geometry {
    /// Creates a geometry from the first and last address or prefix. For addresses, `length_bits` is 128.
    pub fn new(
        first: u128,
        last: u128,
        length_bits: u32,
        range_bits: u32,
    ) -> Result<Self, GeometryError> {
        let length = u8::try_from(length_bits)
            .ok()
            .filter(|l| (1..=128).contains(l))
            .ok_or(GeometryError::Length)?;
        let range = u8::try_from(range_bits)
            .ok()
            .filter(|b| *b <= 32)
            .ok_or(GeometryError::RangeBits)?;

        let unit_bits = 128 - u32::from(length);
        let host_mask = (1u128 << unit_bits) - 1;
        if first & host_mask != 0 || last & host_mask != 0 {
            return Err(GeometryError::Unaligned);
        }

        let span = last.checked_sub(first).ok_or(GeometryError::Reversed)?;
        let last_slot = u64::try_from(span >> unit_bits).map_err(|_| GeometryError::TooLarge)?;
        Ok(Self {
            first,
            last_slot,
            length_bits: length,
            range_bits: range,
        })
    }

    /// The default range size, as log2.
    ///
    /// Prefix pools and small address pools have at most 256 ranges, so a crash closes few addresses. The exception
    /// is pools of more than 2^24 prefixes, which use 2^16 slots per range. Address pools of more than 2^23 slots use
    /// 2^16 too. Very large ones use 2^32, which makes addresses within a range hard to guess.
    #[must_use]
    pub(crate) fn default_range_bits(kind: IaKind, last_slot: u64) -> u32 {
        let size_bits = 64 - last_slot.leading_zeros();
        match kind {
            IaKind::Pd => size_bits.saturating_sub(8).min(16),
            IaKind::Na if size_bits < 24 => size_bits.saturating_sub(8),
            IaKind::Na if size_bits < 44 => 16,
            IaKind::Na => 32,
        }
    }

    /// Whether the geometries differ at most in their end, so that shared slots map to the same addresses.
    #[must_use]
    pub fn eq_ignoring_end(&self, other: &Self) -> bool {
        (self.first, self.length_bits, self.range_bits)
            == (other.first, other.length_bits, other.range_bits)
    }

    /// The number of slots minus one.
    #[must_use]
    pub fn last_slot(&self) -> u64 {
        self.last_slot
    }

    /// The prefix length of a leased unit, in bits.
    #[must_use]
    pub fn length_bits(&self) -> u8 {
        self.length_bits
    }

    /// log2 of the slots in a range.
    #[must_use]
    pub fn range_bits(&self) -> u8 {
        self.range_bits
    }

    /// The number of ranges minus one.
    #[must_use]
    pub fn last_range_index(&self) -> u64 {
        self.last_slot >> self.range_bits
    }

    /// R6: whether so many ranges are closed that further crashes must be kept from closing the whole pool.
    #[must_use]
    pub fn is_largely_closed(&self, closed_ranges: u64) -> bool {
        closed_ranges > self.last_range_index().saturating_add(1) / 8
    }

    /// The slot of an address or prefix. None if it does not belong to this pool.
    #[must_use]
    pub fn slot_of(&self, prefix: Prefix) -> Option<u64> {
        if prefix.len_bits() != self.length_bits {
            return None;
        }

        let offset = prefix.bits().checked_sub(self.first)?;
        let slot = u64::try_from(offset >> (128 - u32::from(self.length_bits))).ok()?;
        (slot <= self.last_slot).then_some(slot)
    }

    /// The address or prefix in a slot.
    ///
    /// # Panics
    /// Panics if the slot is out of bounds.
    #[must_use]
    pub fn prefix_at(&self, slot: u64) -> Prefix {
        assert!(
            slot <= self.last_slot,
            "index {slot} exceeds the pool's last index, {}",
            self.last_slot
        );
        let bits = self.first + (u128::from(slot) << (128 - u32::from(self.length_bits)));
        Prefix::containing(bits, u32::from(self.length_bits))
            .expect("length was validated in Geometry::new")
    }

    /// The index of the range that contains `slot`.
    #[must_use]
    pub fn range_index_of(&self, slot: u64) -> u64 {
        slot >> self.range_bits
    }

    /// The first and last slot of a range, or `None` if the index is out of bounds.
    #[must_use]
    pub fn slots_of(&self, index: u64) -> Option<(u64, u64)> {
        if index > self.last_range_index() {
            return None;
        }

        let first = index << self.range_bits;
        let last = first + ((1u64 << self.range_bits) - 1);
        Some((first, last.min(self.last_slot)))
    }

    /// The first address of the pool.
    #[must_use]
    pub fn first_bits(&self) -> u128 {
        self.first
    }

    /// The last address of the pool. In a pool of prefixes, this is the last address of the last prefix.
    #[must_use]
    pub fn last_bits(&self) -> u128 {
        self.prefix_at(self.last_slot).last_bits()
    }

    /// The first and last slot that overlap the addresses `first..=last`, if any do.
    #[must_use]
    pub fn slots_between(&self, first: u128, last: u128) -> Option<(u64, u64)> {
        let first = first.max(self.first);
        let last = last.min(self.last_bits());
        let slot = |bits: u128| {
            u64::try_from((bits - self.first) >> (128 - u32::from(self.length_bits))).ok()
        };
        if first <= last {
            slot(first).zip(slot(last))
        } else {
            None
        }
    }

    /// Whether two pools share an address.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        self.first <= other.last_bits() && other.first <= self.last_bits()
    }
}

/// The validated configuration of one pool generation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pool {
    /// This generation's id.
    pub id: PoolId,
    /// Stable across generations.
    pub name: String,
    pub link: LinkId,
    /// The one relationship it belongs to (FO-102).
    pub relationship: RelationshipId,
    /// Addresses or delegated prefixes.
    pub kind: IaKind,
    pub geometry: Geometry,
    /// The desired preferred lifetime.
    pub preferred: Lifetime,
    /// The desired valid lifetime (D).
    pub valid: Lifetime,
    /// Maximum client lead time (R3).
    pub mclt: Lifetime,
    /// How long a disconnected session may keep serving (R4). `Duration::MAX` means no limit.
    pub autonomy: Duration,
    /// How long a Reply may wait for the commit, in milliseconds. 0: it does not wait (FO-903).
    pub commit_wait_ms: u32,
    /// How long a declined address is withheld (FO-509).
    pub decline_quarantine: Duration,
    /// Minimum and maximum preferred lifetime that a class may request.
    pub preferred_bounds: (Lifetime, Lifetime),
    /// Minimum and maximum valid lifetime that a class may request.
    pub valid_bounds: (Lifetime, Lifetime),
    /// When clients renew and rebind.
    pub timers: TimerSettings,
    /// Options for clients with a lease from this pool (OP-05).
    pub options: Options,
    /// Classes allowed to use the pool. Empty allows all clients.
    pub classes: Vec<String>,
    /// Share of the pool that each frontend keeps in reserve for store outages, in thousandths.
    pub reserve_permille: u16,
    /// Renew existing leases, but assign no new ones.
    pub renew_only: bool,
    /// When all leases are to have ended. See [`Pool::is_due_to_move`].
    pub empty_by_unix_ms: Option<u64>,
    /// Assign the first free slot, instead of starting the search at a keyed hash of the client (SV-214).
    pub in_order: bool,
    /// How long a freed lease is kept for its previous client, provided that other slots are free.
    pub affinity: Duration,
    /// Maximum number of free lease records that the store keeps.
    pub free_leases_kept: Option<u32>,
    /// A Renew or Rebind within this fraction of the valid lifetime (in thousandths) does not extend the lease.
    pub cache_permille: u32,
    /// The part that is excluded from each delegated prefix (PD-08).
    pub exclude: Option<Exclude>,
}

/// The part of each delegated prefix that stays with the delegating side.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Exclude {
    /// Its prefix length in bits, which is longer than the delegated one.
    pub len_bits: u8,
    /// Zero-based index among the delegated prefix's subnets of that length.
    pub subnet: u64,
}

impl Exclude {
    /// The excluded part of `delegated`, or `None` if the length is invalid.
    #[must_use]
    pub fn of(&self, delegated: Prefix) -> Option<Prefix> {
        let unit_bits = 128u32.checked_sub(u32::from(self.len_bits))?;
        let offset = u128::from(self.subnet).checked_shl(unit_bits).unwrap_or(0);
        Prefix::containing(delegated.bits() | offset, u32::from(self.len_bits)).ok()
    }
}

/// Pools with at least this many addresses do not need quick reuse (RFC 7031 §6).
pub const LARGE_SLOTS: u64 = 1 << 24;

impl Pool {
    /// How long after losing the store a session's leases may still be valid, without the safety margin.
    /// `Duration::MAX` means indefinitely.
    #[must_use]
    pub fn longest_promise(&self, autonomy: Duration, mclt: Duration) -> Duration {
        let t1 = self.timers.t1_max(self.preferred_bounds.1).as_duration();
        [t1, self.valid_bounds.1.as_duration(), mclt]
            .into_iter()
            .fold(autonomy, Duration::saturating_add)
    }

    /// Whether a lease must be replaced now, so that the pool is empty by its date. `idle` is the time since the lease
    /// was extended at `last_contact`.
    ///
    /// Each extension draws a time between then and the last moment at which a lease still ends by the date. A uniform
    /// draw that is repeated for the remaining time stays uniform. So clients move at an even rate, however often they
    /// renew and whenever the date was set, and nothing needs to be stored.
    #[must_use]
    pub fn is_due_to_move(
        &self,
        prefix: Prefix,
        last_contact: ClusterTime,
        idle: Duration,
        now_unix_ms: u64,
    ) -> bool {
        let Some(empty_by_unix_ms) = self.empty_by_unix_ms else {
            return false;
        };
        let until_empty = Duration::from_millis(empty_by_unix_ms.saturating_sub(now_unix_ms));
        let left = until_empty.saturating_sub(self.valid_bounds.1.as_duration());

        // Both partners must draw the same, so the hash has no secret key.
        let draw = SipHasher13::new_with_keys(last_contact.as_millis(), 0)
            .hash(&prefix.bits().to_be_bytes());
        let due_after_ms = (u128::from(draw >> 32) * (idle + left).as_millis()) >> 32;
        due_after_ms <= idle.as_millis()
    }

    /// Whether it is a pool of at least [`LARGE_SLOTS`] addresses.
    #[must_use]
    pub fn is_large(&self) -> bool {
        self.kind == IaKind::Na && self.geometry.last_slot() >= LARGE_SLOTS - 1
    }

    /// The ranges that overlap with an address or prefix of any length.
    #[must_use]
    pub fn ranges_at(&self, prefix: Prefix) -> Option<std::ops::RangeInclusive<RangeId>> {
        let (first, last) = self
            .geometry
            .slots_between(prefix.bits(), prefix.last_bits())?;
        let range = |slot| RangeId {
            pool: self.id,
            index: self.geometry.range_index_of(slot),
        };
        Some(range(first)..=range(last))
    }

    /// The desired preferred and valid lifetimes: the hint clamped to the pool's bounds, or else the pool's defaults.
    #[must_use]
    pub fn desired(&self, hint: LifetimeHint) -> (Lifetime, Lifetime) {
        let clamp = |value: Option<Lifetime>, default: Lifetime, bounds: (Lifetime, Lifetime)| {
            let min = if hint.is_limit {
                Lifetime::ZERO
            } else {
                bounds.0
            };
            value.map_or(default, |value| value.clamp(min, bounds.1))
        };

        let valid = clamp(hint.valid, self.valid, self.valid_bounds);
        let preferred = clamp(hint.preferred, self.preferred, self.preferred_bounds);
        (preferred.min(valid), valid)
    }

    /// The timer settings for a client. The store's waits after a restore assume the pool's T1, so a class cannot
    /// exceed it.
    #[must_use]
    pub fn timers_for(&self, hint: LifetimeHint) -> TimerSettings {
        let mut timers = hint.timers.or(self.timers);
        if hint.timers.t1.is_some() {
            let max = self.timers.t1_max(self.preferred_bounds.1);
            if timers.t1_max(self.desired(hint).0) > max {
                timers.t1 = Some(Timer::Fixed(max));
            }
        }
        timers
    }

    /// The range that contains `prefix`, or `None` if it is not in this pool.
    #[must_use]
    pub fn range_of(&self, prefix: Prefix) -> Option<RangeId> {
        let slot = self.geometry.slot_of(prefix)?;
        Some(RangeId {
            pool: self.id,
            index: self.geometry.range_index_of(slot),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bits(text: &str) -> u128 {
        text.parse::<std::net::Ipv6Addr>().unwrap().to_bits()
    }

    #[test]
    fn slots_and_addresses_round_trip() {
        let g = Geometry::new(bits("2001:db8::10"), bits("2001:db8::2f"), 128, 2).unwrap();
        assert_eq!((g.last_slot(), g.last_range_index()), (31, 7));
        for slot in 0..=31 {
            assert_eq!(g.slot_of(g.prefix_at(slot)), Some(slot));
        }
        assert_eq!(g.slot_of(Prefix::address(bits("2001:db8::30"))), None);
        assert_eq!(g.slot_of(Prefix::address(bits("2001:db8::f"))), None);
        assert_eq!(g.slots_of(7), Some((28, 31)));
        assert_eq!(g.slots_of(8), None);
    }

    #[test]
    fn a_whole_slash_64_counts_without_overflow() {
        let g = Geometry::new(
            bits("2001:db8::"),
            bits("2001:db8::ffff:ffff:ffff:ffff"),
            128,
            32,
        )
        .unwrap();
        assert_eq!(
            (g.last_slot(), g.last_range_index()),
            (u64::MAX, (1 << 32) - 1)
        );
        assert_eq!(
            g.slots_of((1 << 32) - 1),
            Some((0xffff_ffff_0000_0000, u64::MAX))
        );
        assert_eq!(g.last_bits(), bits("2001:db8::ffff:ffff:ffff:ffff"));
    }

    #[test]
    fn pd_slots_are_prefixes_of_the_delegated_length() {
        let g = Geometry::new(bits("2001:db8::"), bits("2001:db8:0:ff00::"), 56, 0).unwrap();
        assert_eq!(g.last_slot(), 255);
        assert_eq!(g.prefix_at(255).to_string(), "2001:db8:0:ff00::/56");
        assert_eq!(g.last_bits(), bits("2001:db8:0:ffff:ffff:ffff:ffff:ffff"));
    }

    // Covers FO-211.
    #[test]
    fn a_pool_of_one_address_is_one_range() {
        let g = Geometry::new(5, 5, 128, Geometry::default_range_bits(IaKind::Na, 0)).unwrap();
        assert_eq!(
            (g.last_slot(), g.last_range_index(), g.range_bits()),
            (0, 0, 0)
        );
    }

    #[test]
    fn invalid_geometries_are_refused() {
        assert_eq!(Geometry::new(6, 5, 128, 0), Err(GeometryError::Reversed));
        assert_eq!(Geometry::new(1, 5, 120, 0), Err(GeometryError::Unaligned));
        assert_eq!(
            Geometry::new(0, u128::MAX, 128, 0),
            Err(GeometryError::TooLarge)
        );
        assert_eq!(Geometry::new(0, 0, 0, 0), Err(GeometryError::Length));
        assert_eq!(Geometry::new(0, 0, 128, 33), Err(GeometryError::RangeBits));
    }
}
