//! `--filter`: selects list rows by their JSON fields.

use std::collections::BTreeSet;

use clap::Args;
use leasehold_client::json::resource;
use leasehold_common::bytes::hex;
use leasehold_common::exit::Failure;
use leasehold_proto::types::{did_you_mean, parse_hex};
use serde::Serialize;
use serde_json::{Map, Value};

/// The endings of the names of fields that contain bytes in hex.
const HEX_FIELDS: [&str; 5] = ["duid", "mac", "macs", "link_layer", "relay_chain"];

/// The conditions that a row must meet, all of them.
#[derive(Args, Debug)]
pub(crate) struct RowFilter {
    /// Show only rows that match FIELD=VALUE, FIELD!=VALUE or FIELD~SUBSTRING.
    ///
    /// Use the field names of --output json, with dots for nested fields. The first part can be left out, as in
    /// `call` for `record.call`. Values are case-insensitive. If the option is repeated, a row must match every
    /// condition.
    #[arg(long = "filter", global = true, value_name = "CONDITION", value_parser = Condition::parse)]
    conditions: Vec<Condition>,
}

#[derive(Clone, Debug)]
struct Condition {
    /// The dotted field path, split into segments.
    path: Vec<String>,
    operator: Operator,
    /// Lowercased.
    value: String,
}

#[derive(Clone, Copy, Debug)]
enum Operator {
    Equals,
    NotEquals,
    Contains,
}

impl RowFilter {
    pub(crate) fn is_empty(&self) -> bool {
        self.conditions.is_empty()
    }

    /// Fails if a condition refers to an unknown field.
    pub(crate) fn matches(&self, row: &impl Serialize) -> Result<bool, Failure> {
        if self.is_empty() {
            return Ok(true);
        }
        let row = serde_json::to_value(row).map_err(Failure::other)?;

        // No short-circuit, so that an unknown field is reported even if another condition rejects the row.
        let mut is_match = true;
        for condition in &self.conditions {
            is_match &= condition.matches(&row)?;
        }
        Ok(is_match)
    }

    /// Returns the matching rows.
    pub(crate) fn apply<V: Serialize>(
        &self,
        rows: impl IntoIterator<Item = V>,
    ) -> Result<Vec<V>, Failure> {
        let mut kept = Vec::new();
        for row in rows {
            if self.matches(&row)? {
                kept.push(row);
            }
        }
        Ok(kept)
    }
}

impl Condition {
    fn parse(text: &str) -> Result<Self, String> {
        let (field, rest) = text.split_at(text.find(['=', '!', '~']).unwrap_or(0));
        let mut tests = [
            ("=", Operator::Equals),
            ("!=", Operator::NotEquals),
            ("~", Operator::Contains),
        ]
        .into_iter();
        match tests.find_map(|(symbol, operator)| Some((operator, rest.strip_prefix(symbol)?))) {
            Some((operator, value)) if !field.trim().is_empty() => Ok(Self {
                path: field.trim().split('.').map(str::to_owned).collect(),
                operator,
                value: value.trim().to_lowercase(),
            }),
            _ => Err(
                "expected FIELD=VALUE, FIELD!=VALUE or FIELD~SUBSTRING, such as state=active"
                    .to_owned(),
            ),
        }
    }

    fn matches(&self, row: &Value) -> Result<bool, Failure> {
        let row = object_with(row, &self.path[0])?;

        // DUIDs and MAC addresses match in any notation.
        let is_hex = self
            .path
            .last()
            .is_some_and(|name| HEX_FIELDS.iter().any(|end| name.ends_with(end)));
        let digits = if is_hex {
            parse_hex(&self.value).map(|bytes| hex(&bytes))
        } else {
            None
        };

        let either = |spelling: &str, test: fn(&str, &str) -> bool| {
            test(spelling, &self.value)
                || digits
                    .as_ref()
                    .is_some_and(|digits| test(&spelling.replace(':', ""), digits))
        };
        let is = |spelling: &str| either(spelling, |text, value| text == value);

        Ok(match self.operator {
            Operator::Equals => any(row, &self.path, &is),
            Operator::NotEquals => !any(row, &self.path, &is),
            Operator::Contains => any(row, &self.path, &|spelling| {
                either(spelling, |text, value| text.contains(value))
            }),
        })
    }
}

/// The row if it has this field, or else the first of its objects that has.
fn object_with<'r>(row: &'r Value, field: &str) -> Result<&'r Value, Failure> {
    let nested = row.as_object().into_iter().flat_map(Map::values);
    let objects = Vec::from_iter(std::iter::once(row).chain(nested));
    if let Some(object) = objects.iter().find(|object| object.get(field).is_some()) {
        return Ok(object);
    }

    // The history has no lease for a registration, but its other rows may have the field.
    if row.get(resource::KEY).is_some_and(Value::is_null) {
        return Ok(row);
    }

    let keys = objects
        .into_iter()
        .filter_map(Value::as_object)
        .flat_map(Map::keys);
    let known = Vec::from_iter(BTreeSet::from_iter(keys.map(String::as_str)));
    let hint = did_you_mean(field, known.iter().copied());
    Err(Failure::usage(format!(
        "--filter: unknown field `{field}`{hint}\nAvailable fields: {}",
        known.join(", ")
    )))
}

/// Whether any value at `path` satisfies `test`. Both the JSON and the table spelling are tried.
fn any(value: &Value, path: &[String], test: &dyn Fn(&str) -> bool) -> bool {
    match (value, path) {
        (Value::Array(items), _) if !items.is_empty() => {
            items.iter().any(|item| any(item, path, test))
        }
        (Value::Object(fields), [field, rest @ ..]) => {
            any(fields.get(field).unwrap_or(&Value::Null), rest, test)
        }
        (Value::Null | Value::Array(_), _) | (_, [_, ..]) => test(""),
        (Value::Bool(true), []) => test("true") || test("yes"),
        (Value::Bool(false), []) => test("false") || test("no"),
        (Value::String(text), []) => test(&text.to_lowercase()),
        (other, []) => test(&other.to_string().to_lowercase()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use leasehold_common::exit::ExitKind;

    fn names(conditions: &[&str]) -> Result<String, Failure> {
        let rows = [
            json!({ "name": "a", "state": "ACTIVE", "live": true, "host": null, "shares": [{ "free": 4 }, { "free": 0 }] }),
            json!({ "name": "b", "state": "FREE", "live": false, "host": "x=y", "shares": [] }),
        ];
        let conditions = conditions
            .iter()
            .map(|text| Condition::parse(text).unwrap())
            .collect();
        Ok(RowFilter { conditions }
            .apply(&rows)?
            .iter()
            .filter_map(|row| row["name"].as_str())
            .collect())
    }

    #[test]
    fn rows_are_chosen_by_their_fields() {
        for (conditions, kept) in [
            (&[][..], "ab"),
            (&["state=active"], "a"),
            (&["state=act"], ""),
            (&["state!=active"], "b"),
            (&["state~E"], "ab"),
            (&["state~E", "live=no"], "b"),
            (&["live=true"], "a"),
            (&["host="], "a"),
            (&["host=x=y"], "b"),
            (&["shares.free=0"], "a"),
            (&["shares.free!=0"], "b"),
            (&["shares="], "b"),
        ] {
            assert_eq!(names(conditions).unwrap(), kept, "{conditions:?}");
        }
    }

    #[test]
    fn duids_and_macs_match_in_any_notation() {
        let row =
            json!({ "duid": "00030001525400123456", "mac": "52:54:00:12:34:56", "name": "abcd" });
        let matches = |text| Condition::parse(text).unwrap().matches(&row).unwrap();
        for text in [
            "duid~52:54:00:12:34:56",
            "duid=0:3:0:1:52:54:0:12:34:56",
            "mac=5254.0012.3456",
            "mac~34-56",
        ] {
            assert!(matches(text), "{text}");
        }
        assert!(!matches("mac!=525400123456") && !matches("name=ab-cd"));
    }

    #[test]
    fn a_nested_field_needs_its_path_only_if_the_row_has_one_of_that_name() {
        let row = json!({ "name": "outer", "record": { "name": "inner", "call": "Backup" } });
        let matches = |text| Condition::parse(text).unwrap().matches(&row).unwrap();
        for text in [
            "call=backup",
            "record.call=backup",
            "name=outer",
            "record.name=inner",
        ] {
            assert!(matches(text), "{text}");
        }
        assert!(!matches("name=inner"));
    }

    #[test]
    fn invalid_condition_is_refused_with_field_list() {
        let failure = names(&["name=nobody", "stat=active"]).unwrap_err();
        assert_eq!(failure.kind, ExitKind::Usage);
        assert!(
            failure
                .message
                .ends_with("`state`?\nAvailable fields: host, live, name, shares, state"),
            "{failure}"
        );
        for text in ["", "state", "=a", "state!a", "~a"] {
            assert!(Condition::parse(text).is_err(), "{text}");
        }
    }
}
