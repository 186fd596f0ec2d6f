//! Validates pool lifetimes and the link and network tables that pools inherit from.
//!
//! Inheritance has already been resolved by `defaults`. If a pool's value equals a table's, errors cite the table as
//! its likely source.

use super::checker::Checker;
use crate::network::error::{Item, NetworkError};
use leasehold_proto::lifetimes::Timers;
use leasehold_proto::v1;
use std::collections::BTreeMap;

/// A shorter valid lifetime would leave the client no time to renew.
const VALID_SECS_MIN: u32 = 4;
/// The names of a pool's lifetime fields, as errors show them.
const POOL_FIELDS: [&str; 4] = [
    "preferred_lifetime",
    "valid_lifetime",
    "valid_lifetime_min",
    "t1",
];

/// The `lifetimes` tables of the network and of its links, by the link's name.
pub(super) struct Tables<'w> {
    global: Option<&'w v1::Lifetimes>,
    links: BTreeMap<&'w str, &'w v1::Lifetimes>,
}

impl<'w> Tables<'w> {
    pub(super) fn new(wire: &'w v1::Network) -> Self {
        let mut links = BTreeMap::new();
        for link in &wire.links {
            links
                .entry(link.name.as_str())
                .or_insert(link.lifetimes.as_ref());
        }
        let links = links
            .into_iter()
            .filter_map(|(name, table)| Some((name, table?)))
            .collect();
        Self {
            global: wire.lifetimes.as_ref(),
            links,
        }
    }

    /// Formats a pool's value along with the table that it appears to come from.
    fn describe(&self, pool: &v1::Pool, secs: u32, get: impl Fn(&v1::Lifetimes) -> u32) -> String {
        let text = if secs == u32::MAX {
            "infinite".to_owned()
        } else {
            format!("{secs}s")
        };
        if self
            .links
            .get(pool.link.as_str())
            .is_some_and(|table| get(table) == secs)
        {
            format!("{text} (from `lifetimes` of link `{}`)", pool.link)
        } else if self.global.is_some_and(|table| get(table) == secs) {
            format!("{text} (from the global `lifetimes`)")
        } else {
            text
        }
    }
}

/// Checks a pool's lifetimes. Inherited values must already be filled in.
pub(super) fn check_pool(c: &mut Checker, item: Item, tables: &Tables<'_>, p: &v1::Pool) {
    let (preferred, valid) = (p.preferred_lifetime_secs, p.valid_lifetime_secs);
    let lifetimes = p.lifetimes.unwrap_or_default();
    if valid < VALID_SECS_MIN {
        let actual = tables.describe(p, valid, |table| table.valid_secs);
        c.fail(
            item,
            "valid_lifetime",
            format!("must be at least {VALID_SECS_MIN}s, but is {actual}"),
        );
    }
    if preferred == 0 || preferred > valid {
        let actual = tables.describe(p, preferred, |table| table.preferred_secs);
        let valid = tables.describe(p, valid, |table| table.valid_secs);
        let message = format!(
            "must be greater than 0 and at most the valid lifetime of {valid}, but is {actual}"
        );
        c.fail(item, "preferred_lifetime", message);
    }
    let mut check_bounds = |field, value: (u32, Field), min: (u32, Field), max: (u32, Field)| {
        let describe = |(secs, get): (u32, Field)| tables.describe(p, secs, get);
        if min.0 != 0 && value.0 < min.0 {
            let message = format!(
                "{} is below the minimum of {}",
                describe(value),
                describe(min)
            );
            c.fail(item, field, message);
        } else if max.0 != 0 && value.0 > max.0 {
            let message = format!(
                "{} is above the maximum of {}",
                describe(value),
                describe(max)
            );
            c.fail(item, field, message);
        }
    };
    check_bounds(
        "preferred_lifetime",
        (preferred, |table| table.preferred_secs),
        (lifetimes.preferred_min_secs, |table| {
            table.preferred_min_secs
        }),
        (lifetimes.preferred_max_secs, |table| {
            table.preferred_max_secs
        }),
    );
    check_bounds(
        "valid_lifetime",
        (valid, |table| table.valid_secs),
        (lifetimes.valid_min_secs, |table| table.valid_min_secs),
        (lifetimes.valid_max_secs, |table| table.valid_max_secs),
    );
    let timers = Timers::from_permille(lifetimes.t1_permille, lifetimes.t2_permille);
    if timers.t1_permille > timers.t2_permille || timers.t2_permille > 1000 {
        let fraction = |permille: u16| f64::from(permille) / 1000.0;
        let (t1, t2) = (fraction(timers.t1_permille), fraction(timers.t2_permille));
        let message = format!(
            "must not exceed `t2`, and `t2` must not exceed 1 (the whole preferred lifetime): `t1` is \
             {t1}, `t2` is {t2}"
        );
        c.fail(item, "t1", message);
    }
    if lifetimes.valid_min_secs != 0 && lifetimes.valid_min_secs < VALID_SECS_MIN {
        let actual = tables.describe(p, lifetimes.valid_min_secs, |table| table.valid_min_secs);
        c.fail(
            item,
            "valid_lifetime_min",
            format!("must be at least {VALID_SECS_MIN}s, but is {actual}"),
        );
    }
}

type Field = fn(&v1::Lifetimes) -> u32;

/// Each table field's name in errors, and its accessor.
const FIELDS: [(&str, Field); 8] = [
    ("lifetimes.preferred", |table| table.preferred_secs),
    ("lifetimes.preferred_min", |table| table.preferred_min_secs),
    ("lifetimes.preferred_max", |table| table.preferred_max_secs),
    ("lifetimes.valid", |table| table.valid_secs),
    ("lifetimes.valid_min", |table| table.valid_min_secs),
    ("lifetimes.valid_max", |table| table.valid_max_secs),
    ("lifetimes.t1", |table| table.t1_permille),
    ("lifetimes.t2", |table| table.t2_permille),
];

/// Checks each table, whether or not a pool inherits from it.
pub(super) fn check_tables(c: &mut Checker, wire: &v1::Network) {
    check_table(c, Item::Global, wire.lifetimes.as_ref());
    for (i, link) in wire.links.iter().enumerate() {
        check_table(c, Item::Link(i), link.lifetimes.as_ref());
    }
}

fn check_table(c: &mut Checker, item: Item, table: Option<&v1::Lifetimes>) {
    let Some(table) = table else { return };
    // In each pair, the first value may not be larger than the second.
    for [low, high] in [
        [1, 0],
        [0, 2],
        [1, 2],
        [4, 3],
        [3, 5],
        [4, 5],
        [0, 3],
        [6, 7],
    ] {
        let ((field, low), (other, high)) = (FIELDS[low], FIELDS[high]);
        let (low, high) = (low(table), high(table));
        if low != 0 && high != 0 && low > high {
            let other = other.trim_start_matches("lifetimes.");
            c.fail(item, field, format!("must not exceed `{other}`"));
        }
    }
    for (field, value) in [FIELDS[3], FIELDS[4]] {
        if (1..VALID_SECS_MIN).contains(&value(table)) {
            c.fail(item, field, format!("must be at least {VALID_SECS_MIN}s"));
        }
    }
}

/// Drops pool errors that merely result from an error in an inherited table.
pub(super) fn without_inherited_errors(
    wire: &v1::Network,
    table_errors: &[NetworkError],
    mut errors: Vec<NetworkError>,
) -> Vec<NetworkError> {
    let (mut global, mut links) = (Vec::new(), BTreeMap::<&str, Vec<(Field, u32)>>::new());
    for error in table_errors {
        let Some((_, field)) = FIELDS.iter().find(|(name, _)| *name == error.field) else {
            continue;
        };
        match error.item {
            Item::Global => {
                global.extend(wire.lifetimes.as_ref().map(|table| (*field, field(table))))
            }
            Item::Link(i) => {
                let link = &wire.links[i];
                let invalid = link.lifetimes.as_ref().map(|table| (*field, field(table)));
                links.entry(&link.name).or_default().extend(invalid);
            }
            _ => {}
        }
    }
    errors.retain(|error| {
        let Item::Pool(i) = error.item else {
            return true;
        };
        let pool = &wire.pools[i];
        let effective = v1::Lifetimes {
            preferred_secs: pool.preferred_lifetime_secs,
            valid_secs: pool.valid_lifetime_secs,
            ..pool.lifetimes.unwrap_or_default()
        };
        let mut invalid = global
            .iter()
            .chain(links.get(pool.link.as_str()).into_iter().flatten());
        !POOL_FIELDS.contains(&error.field)
            || !invalid.any(|(field, secs)| field(&effective) == *secs)
    });
    errors
}
