//! Validates pool lifetimes and the link and network tables that pools inherit from.
//!
//! Inheritance has already been resolved by `defaults`. If a pool's value equals a table's, errors cite the table as
//! its likely source.

use super::checker::Checker;
use crate::network::error::{Item, NetworkError};
use hashbrown::HashMap;
use leasehold_proto::timers::{T1_PERMILLE, T2_PERMILLE, Timer, TimerSettings};
use leasehold_proto::v1;

/// A shorter valid lifetime would leave the client no time to renew.
const VALID_SECS_MIN: u32 = 4;
/// The names of a pool's lifetime fields, as errors show them.
const POOL_FIELDS: [&str; 4] = [
    "preferred_lifetime",
    "valid_lifetime",
    "valid_lifetime_min",
    "t1",
];

/// A field of a `lifetimes` table.
#[derive(Clone, Copy)]
struct Field {
    /// As errors show it.
    name: &'static str,
    get: fn(&v1::Lifetimes) -> u32,
}

impl Field {
    const fn new(name: &'static str, get: fn(&v1::Lifetimes) -> u32) -> Self {
        Self { name, get }
    }

    /// The field's value in `table`, where 0 means unset.
    fn of(self, table: &v1::Lifetimes) -> u32 {
        (self.get)(table)
    }
}

const PREFERRED: Field = Field::new("lifetimes.preferred", |t| t.preferred_secs);
const PREFERRED_MIN: Field = Field::new("lifetimes.preferred_min", |t| t.preferred_min_secs);
const PREFERRED_MAX: Field = Field::new("lifetimes.preferred_max", |t| t.preferred_max_secs);
const VALID: Field = Field::new("lifetimes.valid", |t| t.valid_secs);
const VALID_MIN: Field = Field::new("lifetimes.valid_min", |t| t.valid_min_secs);
const VALID_MAX: Field = Field::new("lifetimes.valid_max", |t| t.valid_max_secs);
const T1: Field = Field::new("lifetimes.t1", |t| t.t1_permille);
const T2: Field = Field::new("lifetimes.t2", |t| t.t2_permille);
const T1_SECS: Field = Field::new("lifetimes.t1", |t| t.t1_secs);
const T2_SECS: Field = Field::new("lifetimes.t2", |t| t.t2_secs);

const FIELDS: [Field; 9] = [
    PREFERRED,
    PREFERRED_MIN,
    PREFERRED_MAX,
    VALID,
    VALID_MIN,
    VALID_MAX,
    T1,
    T2,
    T1_SECS,
];

/// In each pair, the first field may not be larger than the second.
const ORDERED_PAIRS: [(Field, Field); 9] = [
    (PREFERRED_MIN, PREFERRED),
    (PREFERRED, PREFERRED_MAX),
    (PREFERRED_MIN, PREFERRED_MAX),
    (VALID_MIN, VALID),
    (VALID, VALID_MAX),
    (VALID_MIN, VALID_MAX),
    (PREFERRED, VALID),
    (T1, T2),
    (T1_SECS, T2_SECS),
];

/// All of a pool's lifetime settings, as one table.
fn table_of(pool: &v1::Pool) -> v1::Lifetimes {
    v1::Lifetimes {
        preferred_secs: pool.preferred_lifetime_secs,
        valid_secs: pool.valid_lifetime_secs,
        ..pool.lifetimes.unwrap_or_default()
    }
}

/// The `lifetimes` tables of the network and of its links, by the link's name.
pub(super) struct Tables<'w> {
    global: Option<&'w v1::Lifetimes>,
    links: HashMap<&'w str, &'w v1::Lifetimes>,
}

impl<'w> Tables<'w> {
    pub(super) fn new(wire: &'w v1::Network) -> Self {
        let mut links = HashMap::new();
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
    fn describe(&self, pool: &v1::Pool, field: Field) -> String {
        let secs = field.of(&table_of(pool));
        let text = if secs == u32::MAX {
            "infinite".to_owned()
        } else {
            format!("{secs}s")
        };

        if self
            .links
            .get(pool.link.as_str())
            .is_some_and(|table| field.of(table) == secs)
        {
            format!("{text} (from `lifetimes` of link `{}`)", pool.link)
        } else if self.global.is_some_and(|table| field.of(table) == secs) {
            format!("{text} (from the global `lifetimes`)")
        } else {
            text
        }
    }

    /// Explains why a pool's `value` is outside its bounds, if it is.
    fn bounds_error(
        &self,
        pool: &v1::Pool,
        value: Field,
        min: Field,
        max: Field,
    ) -> Option<String> {
        let own = table_of(pool);
        let (relation, bound) = if min.of(&own) != 0 && value.of(&own) < min.of(&own) {
            ("below the minimum", min)
        } else if max.of(&own) != 0 && value.of(&own) > max.of(&own) {
            ("above the maximum", max)
        } else {
            return None;
        };

        Some(format!(
            "{} is {relation} of {}",
            self.describe(pool, value),
            self.describe(pool, bound)
        ))
    }
}

/// Checks a pool's lifetimes. Inherited values must already be filled in.
pub(super) fn check_pool(c: &mut Checker, item: Item, tables: &Tables<'_>, p: &v1::Pool) {
    let lifetimes = table_of(p);
    if lifetimes.valid_secs < VALID_SECS_MIN {
        let actual = tables.describe(p, VALID);
        c.fail(
            item,
            "valid_lifetime",
            format!("must be at least {VALID_SECS_MIN}s, but is {actual}"),
        );
    }
    if lifetimes.preferred_secs == 0 || lifetimes.preferred_secs > lifetimes.valid_secs {
        let actual = tables.describe(p, PREFERRED);
        let valid = tables.describe(p, VALID);
        let message = format!(
            "must be greater than 0 and at most the valid lifetime of {valid}, but is {actual}"
        );
        c.fail(item, "preferred_lifetime", message);
    }

    if let Some(message) = tables.bounds_error(p, PREFERRED, PREFERRED_MIN, PREFERRED_MAX) {
        c.fail(item, "preferred_lifetime", message);
    }
    if let Some(message) = tables.bounds_error(p, VALID, VALID_MIN, VALID_MAX) {
        c.fail(item, "valid_lifetime", message);
    }

    let TimerSettings { t1, t2 } = TimerSettings::from_wire(&lifetimes);
    let t1 = t1.unwrap_or(Timer::Permille(T1_PERMILLE));
    let t2 = t2.unwrap_or(Timer::Permille(T2_PERMILLE));
    check_timers(c, item, t1, t2);

    if lifetimes.valid_min_secs != 0 && lifetimes.valid_min_secs < VALID_SECS_MIN {
        let actual = tables.describe(p, VALID_MIN);
        c.fail(
            item,
            "valid_lifetime_min",
            format!("must be at least {VALID_SECS_MIN}s, but is {actual}"),
        );
    }
}

/// A fraction and a duration have no order until a lease has a lifetime.
pub(super) fn check_timers(c: &mut Checker, item: Item, t1: Timer, t2: Timer) {
    let message = match (t1, t2) {
        (Timer::Permille(t1), Timer::Permille(t2)) if t1 > t2 || t2 > 1000 => {
            let [t1, t2] = [t1, t2].map(|permille| f64::from(permille) / 1000.0);
            format!(
                "must not exceed `t2`, and `t2` must not exceed 1 (the whole preferred lifetime): `t1` is \
                 {t1}, `t2` is {t2} (the defaults are 0.5 and 0.8)"
            )
        }
        (Timer::Fixed(t1), Timer::Fixed(t2)) if t1 > t2 => {
            let [t1, t2] = [t1.to_wire(), t2.to_wire()];
            format!("must not exceed `t2`: `t1` is {t1}s, `t2` is {t2}s")
        }
        _ => return,
    };
    c.fail(item, "t1", message);
}

/// Checks each table, whether or not a pool inherits from it.
pub(super) fn check_tables(c: &mut Checker, wire: &v1::Network) {
    check_table(c, Item::Global, wire.lifetimes.as_ref());
    for (i, link) in wire.links.iter().enumerate() {
        check_table(c, Item::Link(i), link.lifetimes.as_ref());
    }
}

fn check_table(c: &mut Checker, item: Item, table: Option<&v1::Lifetimes>) {
    let Some(table) = table else { return };

    for (low, high) in ORDERED_PAIRS {
        if high.of(table) != 0 && low.of(table) > high.of(table) {
            let other = high.name.trim_start_matches("lifetimes.");
            c.fail(item, low.name, format!("must not exceed `{other}`"));
        }
    }

    for field in [VALID, VALID_MIN] {
        if (1..VALID_SECS_MIN).contains(&field.of(table)) {
            c.fail(
                item,
                field.name,
                format!("must be at least {VALID_SECS_MIN}s"),
            );
        }
    }
}

/// Drops pool errors that merely result from an error in an inherited table.
pub(super) fn without_inherited_errors(
    wire: &v1::Network,
    table_errors: &[NetworkError],
    mut errors: Vec<NetworkError>,
) -> Vec<NetworkError> {
    // The invalid fields of each table, with their values.
    let mut global = Vec::new();
    let mut links = HashMap::<&str, Vec<(Field, u32)>>::new();
    let fields = table_errors.iter().flat_map(|error| {
        let named = FIELDS.into_iter().filter(|field| field.name == error.field);
        named.map(move |field| (error, field))
    });
    for (error, field) in fields {
        match error.item {
            Item::Global => global.extend(
                wire.lifetimes
                    .as_ref()
                    .map(|table| (field, field.of(table))),
            ),
            Item::Link(i) => {
                let link = &wire.links[i];
                let invalid = link
                    .lifetimes
                    .as_ref()
                    .map(|table| (field, field.of(table)));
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
        let effective = table_of(pool);
        let mut invalid = global
            .iter()
            .chain(links.get(pool.link.as_str()).into_iter().flatten());
        !POOL_FIELDS.contains(&error.field)
            || !invalid.any(|(field, secs)| *secs != 0 && field.of(&effective) == *secs)
    });
    errors
}
