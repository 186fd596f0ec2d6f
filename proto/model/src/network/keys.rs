//! Tables of the network file's single-value keys: notation, Protobuf field and default.
//!
//! The tables drive file parsing and formatting (in `cluster/config`), [`super::fill_defaults`] and
//! [`super::check_complete`]. A test compares their defaults with `docs/reference/network-file.md`. Keys are parsed
//! in table order. Keys that set several fields, or contain names or lists, are handled separately.

use super::limits::{DECLINES_PER_CLIENT, LEASES_PER_CLIENT, LEASES_PER_LINK, MESSAGES_PER_CLIENT};
use Accessor::{Choice, Flag, Long, Number, Optional};
use KeyDefault::{Derived, Filled, Implicit, Nothing};
use leasehold_proto::lifetimes::Timing;
use leasehold_proto::timers::{T1_PERMILLE, T2_PERMILLE};
use leasehold_proto::v1;

/// Quarantine of a declined address: 24 h (SV-371).
const DECLINE_QUARANTINE_SECS: u32 = 86_400;
/// How long a freed lease is kept for its previous client. Matches the default preferred lifetime.
const AFFINITY_SECS: u32 = 86_400;
/// Default response size limit. Every IPv6 link carries this size without fragmentation (SV-113).
const ANSWER_BYTES: u32 = 1280;
/// How long a client must have waited before the other partner answers (docs/design/failover.md).
const TAKEOVER_AFTER_MS: u32 = 500;

/// A configuration key for items of type `T`.
pub struct Key<T> {
    pub name: &'static str,
    pub notation: Notation,
    pub default: KeyDefault,
    accessor: Accessor<T>,
}

/// How a value is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notation {
    /// `true` or `false`.
    Flag,
    /// One of two keywords, stored as 1 and 2.
    Keyword([&'static str; 2]),
    /// An integer within these inclusive bounds.
    Number(u64, u64),
    /// A power of two, stored as its exponent.
    PowerOfTwo,
    /// A number, stored as 0 if it is `unlimited`.
    Limit,
    /// Thousandths of the preferred lifetime in the low 32 bits, or seconds in the high ones.
    Timer,
    /// A fraction of the described quantity, in thousandths. May be 0.
    Share(&'static str),
    /// A lifetime above 0, in seconds.
    Lifetime,
    /// A duration in whole seconds, with this minimum.
    Seconds(u32),
    /// A duration in milliseconds, with this minimum.
    Millis(u32),
    /// A positive duration in milliseconds, or `unlimited`.
    Autonomy,
    /// A date or a timestamp, in Unix milliseconds.
    Time,
}

/// The default for a key that the file omits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyDefault {
    /// No default. Zero or absent is a valid stored value.
    Nothing,
    /// A constant that is always stored explicitly.
    Filled(u32),
    /// Derived from other keys (`super::defaults`), and always stored explicitly.
    Derived,
    /// A constant that the stored form may omit.
    Implicit(u32),
}

/// Accessor for a key's Protobuf field.
enum Accessor<T> {
    Flag(fn(&mut T) -> &mut bool),
    Choice(fn(&mut T) -> &mut i32),
    Number(fn(&mut T) -> &mut u32),
    Long(fn(&mut T) -> &mut u64),
    /// Distinguishes 0 from unset.
    Optional(fn(&mut T) -> &mut Option<u32>),
    T1(fn(&mut T) -> &mut v1::Lifetimes),
    T2(fn(&mut T) -> &mut v1::Lifetimes),
}

const fn key<T>(
    name: &'static str,
    notation: Notation,
    accessor: Accessor<T>,
    default: KeyDefault,
) -> Key<T> {
    Key {
        name,
        notation,
        default,
        accessor,
    }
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
    default: u32,
) -> Key<v1::Limits> {
    key(name, Notation::Limit, Optional(field), Implicit(default))
}

const fn buckets<T>(field: fn(&mut T) -> &mut i32) -> Key<T> {
    key(
        "buckets",
        Notation::Keyword(["hot-standby", "load-balancing"]),
        Choice(field),
        Filled(1),
    )
}

const fn answering<T>(field: fn(&mut T) -> &mut i32) -> Key<T> {
    key(
        "answering",
        Notation::Keyword(["buckets", "any"]),
        Choice(field),
        Filled(1),
    )
}

const fn takeover_after<T>(field: fn(&mut T) -> &mut u32) -> Key<T> {
    key(
        "takeover_after",
        Notation::Millis(1),
        Number(field),
        Filled(TAKEOVER_AFTER_MS),
    )
}

/// The value of the Preference option (SV-306).
const fn preference<T>(field: fn(&mut T) -> &mut u32) -> Key<T> {
    key(
        "preference",
        Notation::Number(0, 255),
        Number(field),
        Nothing,
    )
}

/// `[timing]`
pub const TIMING: &[Key<v1::Timing>] = &[
    key(
        "rho_ppm",
        Notation::Number(1, 100_000),
        Number(|t| &mut t.rho_ppm),
        Filled(Timing::STANDARD.drift_ppm),
    ),
    key(
        "flight",
        Notation::Millis(1),
        Number(|t| &mut t.flight_ms),
        Filled(Timing::STANDARD.packet_delay_ms),
    ),
    key(
        "send",
        Notation::Millis(1),
        Number(|t| &mut t.send_ms),
        Filled(Timing::STANDARD.send_ms),
    ),
];

/// `[server]`
pub const SERVER: &[Key<v1::Network>] = &[
    flag("legacy", |n| &mut n.legacy),
    flag("name_if_sent", |n| &mut n.name_if_sent),
    flag("name_if_requested", |n| &mut n.name_if_requested),
    key(
        "answer_octets",
        Notation::Number(1280, 1500),
        Number(|n| &mut n.answer_octets),
        Filled(ANSWER_BYTES),
    ),
];

/// `[limits]` and `[link.limits]`
pub const LIMITS: &[Key<v1::Limits>] = &[
    limit(
        "leases_per_client",
        |l| &mut l.leases_per_client,
        LEASES_PER_CLIENT,
    ),
    limit("leases_per_link_layer", |l| &mut l.leases_per_link_layer, 0),
    limit(
        "leases_per_interface_id",
        |l| &mut l.leases_per_interface_id,
        0,
    ),
    limit("leases_per_remote_id", |l| &mut l.leases_per_remote_id, 0),
    limit(
        "declines_per_client",
        |l| &mut l.declines_per_client,
        DECLINES_PER_CLIENT,
    ),
    limit(
        "messages_per_client",
        |l| &mut l.messages_per_client,
        MESSAGES_PER_CLIENT,
    ),
    limit("messages_per_port", |l| &mut l.messages_per_port, 0),
    limit(
        "leases_per_link",
        |l| &mut l.leases_per_link,
        LEASES_PER_LINK,
    ),
];

/// `[lifetimes]` and `[link.lifetimes]`
pub const LIFETIMES: &[Key<v1::Lifetimes>] = &[
    lifetime("preferred", |l| &mut l.preferred_secs),
    lifetime("preferred_min", |l| &mut l.preferred_min_secs),
    lifetime("preferred_max", |l| &mut l.preferred_max_secs),
    lifetime("valid", |l| &mut l.valid_secs),
    lifetime("valid_min", |l| &mut l.valid_min_secs),
    lifetime("valid_max", |l| &mut l.valid_max_secs),
    key("t1", Notation::Timer, Accessor::T1(|l| l), Nothing),
    key("t2", Notation::Timer, Accessor::T2(|l| l), Nothing),
];

fn of_class(class: &mut v1::Class) -> &mut v1::Lifetimes {
    class.lifetimes.get_or_insert_default()
}

/// `[[class]]`
pub const CLASS: &[Key<v1::Class>] = &[
    lifetime("preferred_lifetime", |c| &mut of_class(c).preferred_secs),
    lifetime("valid_lifetime", |c| &mut of_class(c).valid_secs),
    key("t1", Notation::Timer, Accessor::T1(of_class), Nothing),
    key("t2", Notation::Timer, Accessor::T2(of_class), Nothing),
    flag("drop", |c| &mut c.drop),
];

/// `[[link]]`
pub const LINK: &[Key<v1::Link>] = &[
    flag("prefix_per_relay", |l| &mut l.prefix_per_relay),
    flag("rapid_commit", |l| &mut l.rapid_commit),
    flag("reconfigure", |l| &mut l.reconfigure),
    flag("require_reconfigure_accept", |l| {
        &mut l.require_reconfigure_accept
    }),
    flag("register_addresses", |l| &mut l.register_addresses),
    flag("other_servers", |l| &mut l.other_servers),
];

fn bounds(pool: &mut v1::Pool) -> &mut v1::Lifetimes {
    pool.lifetimes.get_or_insert_default()
}

/// `[[pool]]`
pub const POOL: &[Key<v1::Pool>] = &[
    key(
        "preferred_lifetime",
        Notation::Lifetime,
        Number(|p| &mut p.preferred_lifetime_secs),
        Derived,
    ),
    key(
        "valid_lifetime",
        Notation::Lifetime,
        Number(|p| &mut p.valid_lifetime_secs),
        Derived,
    ),
    lifetime("preferred_lifetime_min", |p| {
        &mut bounds(p).preferred_min_secs
    }),
    lifetime("preferred_lifetime_max", |p| {
        &mut bounds(p).preferred_max_secs
    }),
    lifetime("valid_lifetime_min", |p| &mut bounds(p).valid_min_secs),
    lifetime("valid_lifetime_max", |p| &mut bounds(p).valid_max_secs),
    key(
        "t1",
        Notation::Timer,
        Accessor::T1(bounds),
        Implicit(T1_PERMILLE),
    ),
    key(
        "t2",
        Notation::Timer,
        Accessor::T2(bounds),
        Implicit(T2_PERMILLE),
    ),
    key(
        "mclt",
        Notation::Lifetime,
        Number(|p| &mut p.mclt_secs),
        Derived,
    ),
    key(
        "autonomy",
        Notation::Autonomy,
        Long(|p| &mut p.autonomy_ms),
        Derived,
    ),
    key(
        "commit_wait",
        Notation::Millis(0),
        Number(|p| &mut p.commit_wait_ms),
        Nothing,
    ),
    key(
        "decline_quarantine",
        Notation::Seconds(1),
        Number(|p| &mut p.decline_quarantine_secs),
        Filled(DECLINE_QUARANTINE_SECS),
    ),
    key(
        "affinity",
        Notation::Seconds(0),
        Optional(|p| &mut p.affinity_secs),
        Filled(AFFINITY_SECS),
    ),
    key(
        "free_leases_kept",
        Notation::Number(1000, u32::MAX as u64),
        Optional(|p| &mut p.free_leases_kept),
        Nothing,
    ),
    key(
        "range_size",
        Notation::PowerOfTwo,
        Optional(|p| &mut p.range_bits),
        Derived,
    ),
    key(
        "allocator",
        Notation::Keyword(["hashed", "in-order"]),
        Choice(|p| &mut p.allocator),
        Filled(1),
    ),
    key(
        "reserve",
        Notation::Share("the pool, such as 0.3"),
        Optional(|p| &mut p.reserve_permille),
        Nothing,
    ),
    key(
        "cache_threshold",
        Notation::Share("the valid lifetime, such as 0.25"),
        Optional(|p| &mut p.cache_permille),
        Nothing,
    ),
    flag("renew_only", |p| &mut p.renew_only),
    key(
        "empty_by",
        Notation::Time,
        Long(|p| &mut p.empty_by_unix_ms),
        Nothing,
    ),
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
    key(
        "shards",
        Notation::Number(2, 16),
        Number(|a| &mut a.shards),
        Derived,
    ),
    buckets(|a| &mut a.buckets),
    answering(|a| &mut a.answering),
    takeover_after(|a| &mut a.takeover_after_ms),
    preference(|a| &mut a.preference),
];

impl<T> Key<T> {
    /// The stored value, or `None` if unset.
    pub fn get(&self, item: &mut T) -> Option<u64> {
        let value = match self.accessor {
            Flag(field) => u64::from(*field(item)),
            Choice(field) => u64::try_from(*field(item)).unwrap_or(u64::MAX),
            Number(field) => u64::from(*field(item)),
            Long(field) => *field(item),
            Optional(field) => return field(item).map(u64::from),
            Accessor::T1(table) => pack_timer(table(item).t1_permille, table(item).t1_secs),
            Accessor::T2(table) => pack_timer(table(item).t2_permille, table(item).t2_secs),
        };
        (value != 0).then_some(value)
    }

    pub fn set(&self, item: &mut T, value: u64) {
        let number = u32::try_from(value).unwrap_or(u32::MAX);
        match self.accessor {
            Flag(field) => *field(item) = value != 0,
            Choice(field) => *field(item) = i32::try_from(value).unwrap_or(0),
            Number(field) => *field(item) = number,
            Long(field) => *field(item) = value,
            Optional(field) => *field(item) = Some(number),
            Accessor::T1(table) => {
                let table = table(item);
                (table.t1_permille, table.t1_secs) = unpack_timer(value);
            }
            Accessor::T2(table) => {
                let table = table(item);
                (table.t2_permille, table.t2_secs) = unpack_timer(value);
            }
        }
    }
}

/// The stored value of a [`Notation::Timer`].
#[must_use]
pub fn pack_timer(permille: u32, secs: u32) -> u64 {
    u64::from(secs) << 32 | u64::from(permille)
}

/// The inverse of [`pack_timer`].
#[must_use]
pub fn unpack_timer(value: u64) -> (u32, u32) {
    let low = |value: u64| u32::try_from(value & u64::from(u32::MAX)).unwrap_or_default();
    (low(value), low(value >> 32))
}

/// Fills in the constant defaults that must be stored. Skips derived ones.
pub(super) fn fill<T>(keys: &[Key<T>], item: &mut T) {
    write_where_absent(keys, item, |absent| {
        if let Filled(value) = absent {
            Some(value)
        } else {
            None
        }
    });
}

/// Fills in the defaults that the stored form may omit.
pub(super) fn fill_implicit<T>(keys: &[Key<T>], item: &mut T) {
    write_where_absent(keys, item, |absent| {
        if let Implicit(value) = absent {
            Some(value)
        } else {
            None
        }
    });
}

fn write_where_absent<T>(keys: &[Key<T>], item: &mut T, default: fn(KeyDefault) -> Option<u32>) {
    for key in keys {
        if let Some(value) = default(key.default)
            && key.get(item).is_none()
        {
            key.set(item, value.into());
        }
    }
}

/// The required keys that have no value.
pub(super) fn missing<T>(keys: &[Key<T>], item: &mut T) -> Vec<&'static str> {
    let is_missing =
        |key: &&Key<T>| matches!(key.default, Filled(_) | Derived) && key.get(item).is_none();
    keys.iter().filter(is_missing).map(|key| key.name).collect()
}
