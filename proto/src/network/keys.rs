//! The keys of the network file that stand for one value each: how a value is written, where the stored form has it,
//! and what counts without it.
//!
//! From these tables follow reading a file and writing it back (`cluster`), the defaults and the check that no value is
//! missing ([`super::fill_defaults`], [`super::check_complete`]), and the defaults in `docs/reference/network-file.md`, which a
//! test compares. Keys that fill several fields, or hold names and lists, are read and written one by one. A table has
//! the order in which a file is read.

use super::limits::{DECLINES_PER_CLIENT, LEASES_PER_CLIENT, LEASES_PER_LINK, MESSAGES_PER_CLIENT};
use crate::lifetimes::Timing;
use crate::pool::Timers;
use crate::v1;
use Absent::{Derived, Filled, Nothing, Open};
use Stored::{Choice, Flag, Long, Maybe, Number};

/// Quarantine of a declined address: 24 h (SV-371).
const DECLINE_QUARANTINE_SECS: u32 = 86_400;
/// How long a freed lease is kept for the client that had it: one day, as the default preferred lifetime.
const AFFINITY_SECS: u32 = 86_400;
/// The longest answer with options. Every link carries a packet of this size without fragments (SV-113).
const ANSWER_OCTETS: u32 = 1280;
/// A partner answers for the other once a client waited this long (docs/design/failover.md).
const TAKEOVER_AFTER_MS: u32 = 500;

/// A key of items of one kind.
pub struct Key<T> {
    /// Its name in the file.
    pub name: &'static str,
    /// How its value is written.
    pub notation: Notation,
    /// What counts where the file does not have it.
    pub absent: Absent,
    stored: Stored<T>,
}

/// How a value is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notation {
    /// `true` or `false`.
    Flag,
    /// One of two words. The first one is stored as 1, the second one as 2.
    Word([&'static str; 2]),
    /// A whole number, from the first to the second.
    Number(u64, u64),
    /// A whole number, stored as its exponent.
    PowerOfTwo,
    /// A number, stored as 0 if it is `unlimited`.
    Limit,
    /// A part of the preferred lifetime, in thousandths.
    Part,
    /// A part of what the text names, in thousandths. May be 0.
    Share(&'static str),
    /// A lifetime above 0, in seconds.
    Lifetime,
    /// A span of whole seconds, at least this many.
    Seconds(u32),
    /// A span in milliseconds, at least this many.
    Millis(u32),
    /// A span above 0 in milliseconds, or `unlimited`.
    Autonomy,
}

/// What counts where a file does not have a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absent {
    /// Nothing is filled in. The stored form has 0 or no value, and both are valid.
    Nothing,
    /// This value. The stored form always has it.
    Filled(u32),
    /// A value that other keys decide (`super::defaults`). The stored form always has it.
    Derived,
    /// This value. The stored form may leave it open.
    Open(u32),
}

/// The field of the stored form that has the value.
enum Stored<T> {
    Flag(fn(&mut T) -> &mut bool),
    Choice(fn(&mut T) -> &mut i32),
    Number(fn(&mut T) -> &mut u32),
    Long(fn(&mut T) -> &mut u64),
    /// 0 is a value here.
    Maybe(fn(&mut T) -> &mut Option<u32>),
}

const fn key<T>(name: &'static str, notation: Notation, stored: Stored<T>, absent: Absent) -> Key<T> {
    Key { name, notation, absent, stored }
}

const fn flag<T>(name: &'static str, field: fn(&mut T) -> &mut bool) -> Key<T> {
    key(name, Notation::Flag, Flag(field), Nothing)
}

const fn lifetime<T>(name: &'static str, field: fn(&mut T) -> &mut u32) -> Key<T> {
    key(name, Notation::Lifetime, Number(field), Nothing)
}

const fn limit(
    name: &'static str,
    field: fn(&mut v1::Limits) -> &mut Option<u32>,
    absent: u32,
) -> Key<v1::Limits> {
    key(name, Notation::Limit, Maybe(field), Open(absent))
}

const fn buckets<T>(field: fn(&mut T) -> &mut i32) -> Key<T> {
    key("buckets", Notation::Word(["hot-standby", "load-balancing"]), Choice(field), Filled(1))
}

const fn answering<T>(field: fn(&mut T) -> &mut i32) -> Key<T> {
    key("answering", Notation::Word(["buckets", "any"]), Choice(field), Filled(1))
}

const fn takeover_after<T>(field: fn(&mut T) -> &mut u32) -> Key<T> {
    key("takeover_after", Notation::Millis(1), Number(field), Filled(TAKEOVER_AFTER_MS))
}

/// The value of the Preference option (SV-306).
const fn preference<T>(field: fn(&mut T) -> &mut u32) -> Key<T> {
    key("preference", Notation::Number(0, 255), Number(field), Nothing)
}

/// `[timing]`
pub const TIMING: &[Key<v1::Timing>] = &[
    key(
        "rho_ppm",
        Notation::Number(1, 100_000),
        Number(|t| &mut t.rho_ppm),
        Filled(Timing::STANDARD.rho_ppm),
    ),
    key("flight", Notation::Millis(1), Number(|t| &mut t.flight_ms), Filled(Timing::STANDARD.flight_ms)),
    key("send", Notation::Millis(1), Number(|t| &mut t.send_ms), Filled(Timing::STANDARD.send_ms)),
];

/// `[server]`
pub const SERVER: &[Key<v1::Network>] = &[
    flag("legacy", |n| &mut n.legacy),
    key(
        "answer_octets",
        Notation::Number(1280, 1500),
        Number(|n| &mut n.answer_octets),
        Filled(ANSWER_OCTETS),
    ),
];

/// `[limits]` and `[link.limits]`
pub const LIMITS: &[Key<v1::Limits>] = &[
    limit("leases_per_client", |l| &mut l.leases_per_client, LEASES_PER_CLIENT),
    limit("leases_per_link_layer", |l| &mut l.leases_per_link_layer, 0),
    limit("leases_per_interface_id", |l| &mut l.leases_per_interface_id, 0),
    limit("leases_per_remote_id", |l| &mut l.leases_per_remote_id, 0),
    limit("declines_per_client", |l| &mut l.declines_per_client, DECLINES_PER_CLIENT),
    limit("messages_per_client", |l| &mut l.messages_per_client, MESSAGES_PER_CLIENT),
    limit("messages_per_port", |l| &mut l.messages_per_port, 0),
    limit("leases_per_link", |l| &mut l.leases_per_link, LEASES_PER_LINK),
];

/// `[lifetimes]` and `[link.lifetimes]`
pub const LIFETIMES: &[Key<v1::Lifetimes>] = &[
    lifetime("preferred", |l| &mut l.preferred_secs),
    lifetime("preferred_min", |l| &mut l.preferred_min_secs),
    lifetime("preferred_max", |l| &mut l.preferred_max_secs),
    lifetime("valid", |l| &mut l.valid_secs),
    lifetime("valid_min", |l| &mut l.valid_min_secs),
    lifetime("valid_max", |l| &mut l.valid_max_secs),
    key("t1", Notation::Part, Number(|l| &mut l.t1_permille), Nothing),
    key("t2", Notation::Part, Number(|l| &mut l.t2_permille), Nothing),
];

/// `[[class]]`
pub const CLASS: &[Key<v1::Class>] = &[
    lifetime("preferred_lifetime", |c| &mut c.lifetimes.get_or_insert_default().preferred_secs),
    lifetime("valid_lifetime", |c| &mut c.lifetimes.get_or_insert_default().valid_secs),
    flag("drop", |c| &mut c.drop),
];

/// `[[link]]`
pub const LINK: &[Key<v1::Link>] = &[
    flag("rapid_commit", |l| &mut l.rapid_commit),
    flag("reconfigure", |l| &mut l.reconfigure),
    flag("require_reconfigure_accept", |l| &mut l.require_reconfigure_accept),
    flag("register_addresses", |l| &mut l.register_addresses),
    flag("other_servers", |l| &mut l.other_servers),
];

fn bounds(pool: &mut v1::Pool) -> &mut v1::Lifetimes {
    pool.lifetimes.get_or_insert_default()
}

/// `[[pool]]`
pub const POOL: &[Key<v1::Pool>] = &[
    key("preferred_lifetime", Notation::Lifetime, Number(|p| &mut p.preferred_lifetime_secs), Derived),
    key("valid_lifetime", Notation::Lifetime, Number(|p| &mut p.valid_lifetime_secs), Derived),
    lifetime("preferred_lifetime_min", |p| &mut bounds(p).preferred_min_secs),
    lifetime("preferred_lifetime_max", |p| &mut bounds(p).preferred_max_secs),
    lifetime("valid_lifetime_min", |p| &mut bounds(p).valid_min_secs),
    lifetime("valid_lifetime_max", |p| &mut bounds(p).valid_max_secs),
    key(
        "t1",
        Notation::Part,
        Number(|p| &mut bounds(p).t1_permille),
        Open(Timers::STANDARD.t1_permille as u32),
    ),
    key(
        "t2",
        Notation::Part,
        Number(|p| &mut bounds(p).t2_permille),
        Open(Timers::STANDARD.t2_permille as u32),
    ),
    key("mclt", Notation::Lifetime, Number(|p| &mut p.mclt_secs), Derived),
    key("autonomy", Notation::Autonomy, Long(|p| &mut p.autonomy_ms), Derived),
    key("commit_wait", Notation::Millis(0), Number(|p| &mut p.commit_wait_ms), Nothing),
    key(
        "decline_quarantine",
        Notation::Seconds(1),
        Number(|p| &mut p.decline_quarantine_secs),
        Filled(DECLINE_QUARANTINE_SECS),
    ),
    key("affinity", Notation::Seconds(0), Maybe(|p| &mut p.affinity_secs), Filled(AFFINITY_SECS)),
    key(
        "free_leases_kept",
        Notation::Number(1000, u32::MAX as u64),
        Maybe(|p| &mut p.free_leases_kept),
        Nothing,
    ),
    key("range_size", Notation::PowerOfTwo, Maybe(|p| &mut p.range_bits), Derived),
    key("allocator", Notation::Word(["hashed", "in-order"]), Choice(|p| &mut p.allocator), Filled(1)),
    key("reserve", Notation::Share("the pool, such as 0.3"), Maybe(|p| &mut p.reserve_permille), Nothing),
    key(
        "cache_threshold",
        Notation::Share("the valid lifetime, such as 0.25"),
        Maybe(|p| &mut p.cache_permille),
        Nothing,
    ),
    flag("renew_only", |p| &mut p.renew_only),
];

/// `[[relationship]]`
pub const RELATIONSHIP: &[Key<v1::Relationship>] = &[
    buckets(|r| &mut r.buckets),
    answering(|r| &mut r.answering),
    takeover_after(|r| &mut r.takeover_after_ms),
    preference(|r| &mut r.preference),
];

/// `[auto]`
pub const AUTO: &[Key<v1::Auto>] = &[
    key("shards", Notation::Number(2, 16), Number(|a| &mut a.shards), Derived),
    buckets(|a| &mut a.buckets),
    answering(|a| &mut a.answering),
    takeover_after(|a| &mut a.takeover_after_ms),
    preference(|a| &mut a.preference),
];

impl<T> Key<T> {
    /// The value of an item, as it is stored. None: it has none.
    pub fn get(&self, item: &mut T) -> Option<u64> {
        let value = match self.stored {
            Flag(field) => u64::from(*field(item)),
            Choice(field) => u64::try_from(*field(item)).unwrap_or(u64::MAX),
            Number(field) => u64::from(*field(item)),
            Long(field) => *field(item),
            Maybe(field) => return field(item).map(u64::from),
        };
        (value != 0).then_some(value)
    }

    /// Gives an item a value.
    pub fn set(&self, item: &mut T, value: u64) {
        let number = u32::try_from(value).unwrap_or(u32::MAX);
        match self.stored {
            Flag(field) => *field(item) = value != 0,
            Choice(field) => *field(item) = i32::try_from(value).unwrap_or(0),
            Number(field) => *field(item) = number,
            Long(field) => *field(item) = value,
            Maybe(field) => *field(item) = Some(number),
        }
    }
}

/// Writes the defaults that the stored form always has. What other keys decide is left.
pub(super) fn fill<T>(keys: &[Key<T>], item: &mut T) {
    write_where_absent(keys, item, |absent| if let Filled(value) = absent { Some(value) } else { None });
}

/// Writes the defaults that the stored form may leave open.
pub(super) fn spell_out<T>(keys: &[Key<T>], item: &mut T) {
    write_where_absent(keys, item, |absent| if let Open(value) = absent { Some(value) } else { None });
}

fn write_where_absent<T>(keys: &[Key<T>], item: &mut T, default: fn(Absent) -> Option<u32>) {
    for key in keys {
        if let Some(value) = default(key.absent)
            && key.get(item).is_none()
        {
            key.set(item, value.into());
        }
    }
}

/// The names of the keys that the stored form must have, and that have no value.
pub(super) fn missing<T>(keys: &[Key<T>], item: &mut T) -> Vec<&'static str> {
    let is_missing = |key: &&Key<T>| matches!(key.absent, Filled(_) | Derived) && key.get(item).is_none();
    keys.iter().filter(is_missing).map(|key| key.name).collect()
}
