//! Parses JSON into the TOML parser's tree, so that both formats share their readers and report line numbers.

use std::fmt;
use std::ops::Range;

use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// Each level is scanned again, so this bounds time as well as the stack.
const DEPTH_MAX: usize = 16;
/// Top-level keys that editors and `network show --output json` add.
const IGNORED: [&str; 3] = ["$schema", "version", "server_duids"];

/// An offset and a message.
type Error = (usize, String);

/// No TOML document starts with a brace.
pub fn is_json(text: &str) -> bool {
    let mut lines = text.lines().map(str::trim_start);
    lines
        .find(|line| !line.is_empty() && !is_comment(line))
        .is_some_and(|line| line.starts_with('{'))
}

fn is_comment(text: &str) -> bool {
    text.starts_with(['/', '#'])
}

pub(super) fn parse(text: &str) -> Result<Spanned<DeTable<'_>>, Error> {
    let mut root = Document(text).object(text, 0)?;
    for key in IGNORED {
        root.remove(key);
    }
    Ok(Spanned::new(0..text.len(), root))
}

/// The whole text. Every `part` is a slice of it, which gives the part's position.
struct Document<'s>(&'s str);

impl<'s> Document<'s> {
    fn span(&self, part: &str) -> Range<usize> {
        let start = part.as_ptr().addr() - self.0.as_ptr().addr();
        start..start + part.len()
    }

    fn error(&self, part: &str, error: &serde_json::Error) -> Error {
        let line: usize = part
            .split_inclusive('\n')
            .take(error.line().saturating_sub(1))
            .map(str::len)
            .sum();

        let message = error.to_string();
        let message = if part
            .get(line + error.column().saturating_sub(1)..)
            .is_some_and(is_comment)
        {
            "comments are not allowed"
        } else {
            // serde_json appends a line number, but it counts from the start of `part`.
            message.split(" at line ").next().unwrap_or_default()
        };

        (
            self.span(part).start + line,
            format!("invalid JSON: {message} (column {})", error.column()),
        )
    }

    fn string(&self, part: &str) -> Result<String, Error> {
        serde_json::from_str(part).map_err(|error| self.error(part, &error))
    }

    fn object(&self, part: &'s str, depth: usize) -> Result<DeTable<'s>, Error> {
        let mut parser = serde_json::Deserializer::from_str(part);
        let members = parser
            .deserialize_map(Members)
            .and_then(|members| parser.end().map(|()| members));
        let members = members.map_err(|error| self.error(part, &error))?;

        let mut table = DeTable::new();
        for (key, value) in members.into_iter().filter(|(_, value)| *value != "null") {
            let name = Spanned::new(self.span(key), self.string(key)?.into());
            if table.insert(name, self.value(value, depth + 1)?).is_some() {
                return Err((
                    self.span(key).start,
                    format!("duplicate key {key}; remove one of the definitions"),
                ));
            }
        }
        Ok(table)
    }

    fn value(&self, part: &'s str, depth: usize) -> Result<Spanned<DeValue<'s>>, Error> {
        let span = self.span(part);
        if depth > DEPTH_MAX {
            return Err((
                span.start,
                format!("values are nested more than {DEPTH_MAX} levels deep"),
            ));
        }

        let value = match part.as_bytes().first() {
            Some(b'{') => DeValue::Table(self.object(part, depth)?),
            Some(b'[') => {
                let items: Vec<&'s RawValue> =
                    serde_json::from_str(part).map_err(|error| self.error(part, &error))?;
                let items = items
                    .into_iter()
                    .map(|item| self.value(item.get(), depth + 1));
                DeValue::Array(items.collect::<Result<_, _>>()?)
            }
            Some(b'"') => DeValue::String(self.string(part)?.into()),
            // JSON's numbers and booleans are valid TOML.
            _ => DeValue::parse(part)
                .map_err(|_| (span.start, format!("`{part}` is not allowed here")))?
                .into_inner(),
        };
        Ok(Spanned::new(span, value))
    }
}

/// Splits an object into unparsed keys and values, keeping duplicates.
struct Members;

impl<'s> Visitor<'s> for Members {
    type Value = Vec<(&'s str, &'s str)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'s>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut members = Vec::new();
        while let Some((key, value)) = map.next_entry::<&'s RawValue, &'s RawValue>()? {
            members.push((key.get(), value.get()));
        }
        Ok(members)
    }
}
