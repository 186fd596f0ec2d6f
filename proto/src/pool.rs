//! The geometry of a pool: slots (the units that can be leased), slices of slots, and the conversion between these and
//! addresses.
//!
//! Slot 0 is the pool's first address or prefix. A range is a slice of 2^`range_bits` slots. The last one may be
//! clipped. Knows nothing of owners and leases.

use crate::lifetimes::LifetimeWish;
use crate::network::Options;
use crate::time::Lifetime;
use crate::words::{IaKind, LinkId, PoolId, Prefix, RangeId, RelationshipId};
use std::time::Duration;

/// The shape of a pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Geometry {
    first: u128,
    last_slot: u64,
    length_bits: u8,
    range_bits: u8,
}

/// Why a shape is not valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum GeometryError {
    /// The first lies above the last.
    #[error("the first address is greater than the last")]
    Reversed,
    /// More than 2^64 slots.
    #[error("a pool can contain at most 2^64 addresses or prefixes")]
    TooLarge,
    /// First or last is not on a boundary of the delegated length.
    #[error("first and last must be prefixes of the delegated length")]
    Unaligned,
    /// The prefix length is not valid.
    #[error("the delegated length must be from 1 to 128")]
    Length,
    /// The range size is not valid.
    #[error("the range size must be from 1 to 2^32 addresses or prefixes")]
    RangeBits,
}

impl Geometry {
    /// Makes the shape from the first and last unit that can be leased. For addresses, `length_bits` is 128.
    ///
    /// # Errors
    /// When the bounds are reversed, unaligned or too far apart, or a size is outside its limits.
    pub fn new(first: u128, last: u128, length_bits: u32, range_bits: u32) -> Result<Self, GeometryError> {
        let length =
            u8::try_from(length_bits).ok().filter(|l| (1..=128).contains(l)).ok_or(GeometryError::Length)?;
        let range = u8::try_from(range_bits).ok().filter(|b| *b <= 32).ok_or(GeometryError::RangeBits)?;
        let unit_bits = 128 - u32::from(length);
        let below = (1u128 << unit_bits) - 1;
        if first & below != 0 || last & below != 0 {
            return Err(GeometryError::Unaligned);
        }
        let span = last.checked_sub(first).ok_or(GeometryError::Reversed)?;
        let last_slot = u64::try_from(span >> unit_bits).map_err(|_| GeometryError::TooLarge)?;
        Ok(Self { first, last_slot, length_bits: length, range_bits: range })
    }

    /// The range size that is used when none is configured. Scarce pools (prefixes, or fewer than 2^24 slots) have at
    /// most 256 small ranges, so that a crash closes few addresses. Only pools of more than 2^24 prefixes have more,
    /// with 2^16 slots each. Larger pools have ranges of 2^16 slots. Very large ones have ranges of 2^32, so that
    /// nobody can guess addresses inside a range.
    #[must_use]
    pub fn default_range_bits(kind: IaKind, last_slot: u64) -> u32 {
        let size_bits = 64 - last_slot.leading_zeros();
        match kind {
            IaKind::Pd => size_bits.saturating_sub(8).min(16),
            IaKind::Na if size_bits < 24 => size_bits.saturating_sub(8),
            IaKind::Na if size_bits < 44 => 16,
            IaKind::Na => 32,
        }
    }

    /// Whether two shapes are the same except for their end. Then every slot of the shorter one is the same in the
    /// longer one.
    #[must_use]
    pub fn same_but_for_end(&self, other: &Self) -> bool {
        (self.first, self.length_bits, self.range_bits) == (other.first, other.length_bits, other.range_bits)
    }

    /// The number of the last slot. Since slots count from 0, there is one more than this.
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

    /// The number of the last slice. Since slices count from 0, there is one more than this.
    #[must_use]
    pub fn last_slice(&self) -> u64 {
        self.last_slot >> self.range_bits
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
    /// When the slot lies past the pool's end: a bug of the caller.
    #[must_use]
    pub fn prefix_at(&self, slot: u64) -> Prefix {
        assert!(slot <= self.last_slot, "index {slot} exceeds the pool's last index, {}", self.last_slot);
        let bits = self.first + (u128::from(slot) << (128 - u32::from(self.length_bits)));
        Prefix::containing(bits, u32::from(self.length_bits))
            .expect("the length was checked when the pool was made")
    }

    /// The slice in which a slot lies.
    #[must_use]
    pub fn slice_of(&self, slot: u64) -> u64 {
        slot >> self.range_bits
    }

    /// The first and last slot of a slice. None if there is no such slice.
    #[must_use]
    pub fn slots_of(&self, slice: u64) -> Option<(u64, u64)> {
        if slice > self.last_slice() {
            return None;
        }
        let first = slice << self.range_bits;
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

    /// The first and last slot that have one of the addresses from `first` to `last`; `None` if none has.
    #[must_use]
    pub fn slots_between(&self, first: u128, last: u128) -> Option<(u64, u64)> {
        let (first, last) = (first.max(self.first), last.min(self.last_bits()));
        let slot =
            |bits: u128| u64::try_from((bits - self.first) >> (128 - u32::from(self.length_bits))).ok();
        if first <= last { slot(first).zip(slot(last)) } else { None }
    }

    /// Whether two pools share an address.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        self.first <= other.last_bits() && other.first <= self.last_bits()
    }
}

/// One generation of a pool, as configured and checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pool {
    /// This generation's id.
    pub id: PoolId,
    /// Its name. A new generation of the pool keeps it.
    pub name: String,
    /// The link it serves.
    pub link: LinkId,
    /// The one relationship it belongs to (FO-102).
    pub relationship: RelationshipId,
    /// Addresses or delegated prefixes.
    pub kind: IaKind,
    /// Its shape.
    pub geometry: Geometry,
    /// The desired preferred lifetime.
    pub preferred: Lifetime,
    /// The desired valid lifetime (D).
    pub valid: Lifetime,
    /// Maximum client lead time (R3).
    pub mclt: Lifetime,
    /// How long a session that is cut off may go on (R4). `Duration::MAX` means no limit.
    pub autonomy: Duration,
    /// How long a Reply may wait for the commit, in milliseconds. 0: it does not wait (FO-903).
    pub commit_wait_ms: u32,
    /// How long a declined address is not used (FO-509).
    pub decline_quarantine: Duration,
    /// The shortest and the longest preferred lifetime that a class may ask for.
    pub preferred_bounds: (Lifetime, Lifetime),
    /// The same for the valid lifetime.
    pub valid_bounds: (Lifetime, Lifetime),
    /// When clients renew and rebind.
    pub timers: Timers,
    /// Options of clients with a lease of this pool (OP-05).
    pub options: Options,
    /// Names of the classes whose members may have leases of it; empty: all clients may.
    pub classes: Vec<String>,
    /// How much of the pool each frontend holds in reserve for the time when the store is out of reach, in thousandths.
    pub reserve_permille: u16,
    /// Whether only clients that have a lease of it are served: they renew, and nobody gets a new one.
    pub renew_only: bool,
    /// Whether a new lease gets the first free slot. If not, the search begins at a slot that a keyed hash of the
    /// client gives (SV-214).
    pub in_order: bool,
    /// How long a freed lease is kept for the client that had it, as long as other slots are free.
    pub affinity: Duration,
    /// The most free leases whose records the store keeps, if that is configured.
    pub free_leases_kept: Option<u32>,
    /// A Renew or Rebind within this part of the valid lifetime extends nothing, in thousandths.
    pub cache_permille: u32,
    /// The part that is excluded from each delegated prefix (PD-08).
    pub exclude: Option<Exclude>,
}

/// T1 and T2 as thousandths of the preferred lifetime (SV-208).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timers {
    /// T1: when a client renews with the server that gave it its leases.
    pub t1_permille: u16,
    /// T2: when a client rebinds with any server.
    pub t2_permille: u16,
}

impl Default for Timers {
    fn default() -> Self {
        Self::STANDARD
    }
}

impl Timers {
    /// The values that RFC 9915 section 21.4 recommends.
    pub const STANDARD: Self = Self { t1_permille: 500, t2_permille: 800 };

    /// The values that are configured for a pool. 0 means the default.
    #[must_use]
    pub fn from_permille(t1_permille: u32, t2_permille: u32) -> Self {
        let or =
            |said: u32, default: u16| if said == 0 { default } else { u16::try_from(said).unwrap_or(1000) };
        let standard = Self::default();
        Self {
            t1_permille: or(t1_permille, standard.t1_permille),
            t2_permille: or(t2_permille, standard.t2_permille),
        }
    }

    /// T1 and T2 for a lease with the valid lifetime `valid`, where `desired` was wanted. If the lifetime was
    /// shortened, little or no time may be left after the preferred lifetime. Then the client renews no later than RFC
    /// 9915 recommends.
    #[must_use]
    pub fn of(self, valid: Lifetime, desired: Lifetime) -> Self {
        if valid >= desired {
            return self;
        }
        let standard = Self::default();
        Self {
            t1_permille: self.t1_permille.min(standard.t1_permille),
            t2_permille: self.t2_permille.min(standard.t2_permille),
        }
    }
}

/// The part of each delegated prefix that stays with the delegating side.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Exclude {
    /// Its prefix length in bits, which is longer than the delegated one.
    pub len_bits: u8,
    /// Which prefix of that length it is inside the delegated one, from 0.
    pub subnet: u64,
}

impl Exclude {
    /// The excluded part of a delegated prefix. None if no prefix can have such a length.
    #[must_use]
    pub fn of(&self, delegated: Prefix) -> Option<Prefix> {
        let unit_bits = 128u32.checked_sub(u32::from(self.len_bits))?;
        let offset = u128::from(self.subnet).checked_shl(unit_bits).unwrap_or(0);
        Prefix::containing(delegated.bits() | offset, u32::from(self.len_bits)).ok()
    }
}

/// Pools of this many addresses and more need no quick reuse (RFC 7031 §6).
pub const LARGE_SLOTS: u64 = 1 << 24;

impl Pool {
    /// Whether it is a pool of at least [`LARGE_SLOTS`] addresses.
    #[must_use]
    pub fn is_large(&self) -> bool {
        self.kind == IaKind::Na && self.geometry.last_slot() >= LARGE_SLOTS - 1
    }

    /// The ranges that overlap with an address or prefix of any length.
    #[must_use]
    pub fn ranges_at(&self, prefix: Prefix) -> Option<std::ops::RangeInclusive<RangeId>> {
        let (first, last) = self.geometry.slots_between(prefix.bits(), prefix.last_bits())?;
        let range = |slot| RangeId { pool: self.id, slice: self.geometry.slice_of(slot) };
        Some(range(first)..=range(last))
    }

    /// The desired preferred and valid lifetime for a lease. A lifetime that is asked for is kept within the bounds. If
    /// none is asked for, the default counts.
    #[must_use]
    pub fn desired(&self, wish: LifetimeWish) -> (Lifetime, Lifetime) {
        let within = |value: Option<Lifetime>, default: Lifetime, bounds: (Lifetime, Lifetime)| {
            value.map_or(default, |value| value.clamp(bounds.0, bounds.1))
        };
        let valid = within(wish.valid, self.valid, self.valid_bounds);
        (within(wish.preferred, self.preferred, self.preferred_bounds).min(valid), valid)
    }

    /// The range in which a lease lies. None if it does not belong to this pool.
    #[must_use]
    pub fn range_of(&self, prefix: Prefix) -> Option<RangeId> {
        let slot = self.geometry.slot_of(prefix)?;
        Some(RangeId { pool: self.id, slice: self.geometry.slice_of(slot) })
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
        assert_eq!((g.last_slot(), g.last_slice()), (31, 7));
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
        let g = Geometry::new(bits("2001:db8::"), bits("2001:db8::ffff:ffff:ffff:ffff"), 128, 32).unwrap();
        assert_eq!((g.last_slot(), g.last_slice()), (u64::MAX, (1 << 32) - 1));
        assert_eq!(g.slots_of((1 << 32) - 1), Some((0xffff_ffff_0000_0000, u64::MAX)));
        assert_eq!(g.last_bits(), bits("2001:db8::ffff:ffff:ffff:ffff"));
    }

    #[test]
    fn pd_slots_are_prefixes_of_the_delegated_length() {
        let g = Geometry::new(bits("2001:db8::"), bits("2001:db8:0:ff00::"), 56, 0).unwrap();
        assert_eq!(g.last_slot(), 255);
        assert_eq!(g.prefix_at(255).to_string(), "2001:db8:0:ff00::/56");
        assert_eq!(g.last_bits(), bits("2001:db8:0:ffff:ffff:ffff:ffff:ffff"));
    }

    #[test]
    fn fo_211_a_pool_of_one_address_is_one_range() {
        let g = Geometry::new(5, 5, 128, Geometry::default_range_bits(IaKind::Na, 0)).unwrap();
        assert_eq!((g.last_slot(), g.last_slice(), g.range_bits()), (0, 0, 0));
    }

    #[test]
    fn impossible_shapes_are_refused() {
        assert_eq!(Geometry::new(6, 5, 128, 0), Err(GeometryError::Reversed));
        assert_eq!(Geometry::new(1, 5, 120, 0), Err(GeometryError::Unaligned));
        assert_eq!(Geometry::new(0, u128::MAX, 128, 0), Err(GeometryError::TooLarge));
        assert_eq!(Geometry::new(0, 0, 0, 0), Err(GeometryError::Length));
        assert_eq!(Geometry::new(0, 0, 128, 33), Err(GeometryError::RangeBits));
    }
}
