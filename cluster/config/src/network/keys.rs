//! Reads and writes the keys that have a single value, as listed in [`leasehold_model::network::keys`].
//!
//! An absent key stays 0 or empty. The defaults are filled in later.

use std::time::Duration;

use jiff::Timestamp;
use leasehold_model::network::keys::{Key, LIFETIMES, Notation, pack_timer, unpack_timer};
use leasehold_proto::time::Lifetime;
use leasehold_proto::v1;
use serde::{Serialize, Serializer};

use super::location::Locations;
use crate::duration::{format_duration, lifetime_text, parse_duration, parse_lifetime};
use crate::parser::{Located, Shape, Table};

/// Reads these keys of a table.
pub(super) fn read<T>(table: &mut Table<'_>, keys: &[Key<T>], item: &mut T) {
    for key in keys {
        if let Some(value) = value(table, key.name, key.notation) {
            key.set(item, value);
        }
    }
}

/// Reads a table that has only these keys. `None` if it sets nothing.
pub(super) fn read_table<T: Default + PartialEq>(
    table: Option<Table<'_>>,
    keys: &[Key<T>],
) -> Option<T> {
    let mut table = table?;
    let mut item = T::default();
    read(&mut table, keys, &mut item);
    table.finish();
    (item != T::default()).then_some(item)
}

/// Reads a `lifetimes` table. Validation errors refer to its keys as `lifetimes.KEY`.
pub(super) fn read_lifetimes(
    table: Option<Table<'_>>,
    locations: &mut Locations,
) -> Option<v1::Lifetimes> {
    if let Some(table) = &table {
        locations.add("lifetimes.", table);
    }
    read_table(table, LIFETIMES)
}

/// Reads a value, and converts it to its stored form.
pub(super) fn value(table: &mut Table<'_>, key: &'static str, notation: Notation) -> Option<u64> {
    // These are all read as plain strings, so declare the more specific type for the schema first.
    let text = match notation {
        Notation::Keyword(choices) => Some(Shape::Choice(choices)),
        Notation::Lifetime => Some(Shape::Duration(Some("infinite"))),
        Notation::Autonomy => Some(Shape::Duration(Some("unlimited"))),
        Notation::Seconds(_) | Notation::Millis(_) => Some(Shape::Duration(None)),
        Notation::Timer => Some(Shape::FractionOrDuration),
        _ => None,
    };
    if let Some(shape) = text {
        table.declare(key, shape, false);
    }

    Some(match notation {
        Notation::Flag => table.bool(key)?.value.into(),
        Notation::Number(min, max) => table.number(key, min, max)?.value,
        Notation::PowerOfTwo => {
            let Located { value, at } = table.number(key, 1, 1 << 32)?;
            if !value.is_power_of_two() {
                let message = format!(
                    "must be a power of two, such as {}",
                    value.next_power_of_two()
                );
                table.problem(at, key, message);
                return None;
            }
            value.trailing_zeros().into()
        }
        Notation::Limit => table
            .number_or(key, "unlimited", 1, u64::from(u32::MAX) - 1)?
            .value
            .unwrap_or(0),
        Notation::Timer if table.is_string(key) => {
            pack_timer(0, table.parsed(key, parse_timer)?.value)
        }
        Notation::Timer => {
            let meaning = "a duration such as \"1h\", or a fraction of the preferred lifetime";
            pack_timer(table.thousandths(key, meaning, 1)?.value, 0)
        }
        Notation::Share(of) => table
            .thousandths(key, &format!("a fraction of {of}"), 0)?
            .value
            .into(),
        Notation::Keyword(choices) => {
            let parse = |text: &str| {
                // The choices are stored as 1 and 2, because 0 means that the key is absent.
                let choice = choices.iter().zip(1..).find(|(choice, _)| **choice == text);
                let fail = || {
                    format!(
                        "invalid value `{text}`: expected `{}` or `{}`",
                        choices[0], choices[1]
                    )
                };
                choice.map(|(_, stored)| stored).ok_or_else(fail)
            };
            table.parsed(key, parse)?.value
        }
        Notation::Lifetime => {
            let parse = |text: &str| match parse_lifetime(text)? {
                Lifetime::ZERO => Err(ZERO_ERROR.to_owned()),
                lifetime => Ok(lifetime.to_wire()),
            };
            table.parsed(key, parse)?.value.into()
        }
        Notation::Seconds(min) => {
            let parse = |text: &str| {
                if min > 0 {
                    positive(text)?;
                }
                let secs = parse_lifetime(text)?.finite_secs();
                secs.ok_or_else(|| "must be a finite duration".to_owned())
            };
            table.parsed(key, parse)?.value.into()
        }
        Notation::Millis(min) => {
            let parse = |text: &str| {
                let duration = if min > 0 {
                    positive(text)
                } else {
                    parse_duration(text)
                }?;
                let fail = |_| format!("duration `{text}` is too long; use less than 49d");
                u32::try_from(duration.as_millis()).map_err(fail)
            };
            table.parsed(key, parse)?.value.into()
        }
        Notation::Autonomy => {
            let parse = |text: &str| {
                if text == "unlimited" {
                    return Ok(u64::MAX);
                }
                let duration = positive(text)
                    .map_err(|error| format!("{error} (\"unlimited\" is also accepted)"))?;
                let fail = |_| format!("duration `{text}` is too long; use \"unlimited\"");
                u64::try_from(duration.as_millis()).map_err(fail)
            };
            table.parsed(key, parse)?.value
        }
        Notation::Time => table.parsed(key, parse_time)?.value,
    })
}

fn parse_timer(text: &str) -> Result<u32, String> {
    let lifetime = positive(text)
        .and_then(|_| parse_lifetime(text))
        .map_err(|error| format!("{error} (or write a fraction without quotes, such as 0.5)"))?;
    lifetime
        .finite_secs()
        .ok_or_else(|| "must be a finite duration".to_owned())
}

/// A date starts at midnight UTC, so that a file means the same on every machine.
fn parse_time(text: &str) -> Result<u64, String> {
    let timestamp = text
        .parse::<Timestamp>()
        .or_else(|_| format!("{text}T00:00Z").parse());
    timestamp
        .ok()
        .and_then(|timestamp| u64::try_from(timestamp.as_millisecond()).ok())
        .filter(|unix_ms| *unix_ms != 0)
        .ok_or_else(|| {
            format!("invalid time `{text}`: expected a date, \"2030-06-01\", or a time with its offset from UTC, \"2030-06-01T04:00+02:00\"")
        })
}

const ZERO_ERROR: &str = "must be greater than 0; omit it to use the default";

fn positive(text: &str) -> Result<Duration, String> {
    let duration = parse_duration(text)?;
    if duration.is_zero() {
        Err(ZERO_ERROR.to_owned())
    } else {
        Ok(duration)
    }
}

/// Narrows a number that was checked to fit.
pub(super) fn narrow(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// Keys with their values, in the order in which they are written.
pub(crate) struct KeyValues(pub(super) Vec<(&'static str, toml::Value)>);

impl KeyValues {
    /// The item's values, without omitted keys.
    pub(super) fn new<T>(keys: &[Key<T>], item: &mut T) -> Self {
        Self(
            keys.iter()
                .filter_map(|key| Some((key.name, text(key.notation, key.get(item))?)))
                .collect(),
        )
    }

    /// Like [`Self::new`], sorted by key.
    pub(super) fn sorted<T>(keys: &[Key<T>], item: &mut T) -> Self {
        let mut written = Self::new(keys, item);
        written.0.sort_by_key(|(key, _)| *key);
        written
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Serialize for KeyValues {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(key, value)| (key, value)))
    }
}

/// Converts a stored value to TOML. `None` if the key should be omitted.
pub(super) fn text(notation: Notation, stored: Option<u64>) -> Option<toml::Value> {
    let value = stored.unwrap_or(0);
    let number = || toml::Value::from(i64::try_from(value).unwrap_or(i64::MAX));
    Some(match notation {
        Notation::Flag => (value != 0).into(),
        Notation::Number(1.., _) if stored.is_none() => return None,
        Notation::Number(..) => number(),
        Notation::PowerOfTwo => (1i64 << value).into(),
        Notation::Limit if value == 0 || value == u64::from(u32::MAX) => {
            stored?;
            "unlimited".into()
        }
        Notation::Limit => number(),
        Notation::Timer => match unpack_timer(stored?) {
            (permille, 0) => (f64::from(permille) / 1000.0).into(),
            (_, secs) => format_duration(Duration::from_secs(secs.into())).into(),
        },
        Notation::Share(_) => (f64::from(narrow(stored?)) / 1000.0).into(),
        Notation::Keyword(choices) => choices[usize::from(value == 2)].into(),
        Notation::Lifetime => lifetime_text(Lifetime::from_wire(narrow(stored?))).into(),
        Notation::Seconds(_) => format_duration(Duration::from_secs(value)).into(),
        Notation::Autonomy if value == u64::MAX => "unlimited".into(),
        Notation::Millis(_) | Notation::Autonomy => {
            format_duration(Duration::from_millis(value)).into()
        }
        Notation::Time => Timestamp::from_millisecond(stored?.try_into().ok()?)
            .ok()?
            .to_string()
            .into(),
    })
}
