//! Encodes configured option values. Errors include the path to the offending part of the value.

use std::net::{Ipv4Addr, Ipv6Addr};

use super::error::{Step, ValueError};
use super::grammar::{Count, Field, SubOption, Type};
use super::value::{Value, parse_bytes};
use leasehold_proto::types::Prefix;

/// Error for an empty array, table or string, which would otherwise be silently dropped.
pub(super) const EMPTY: &str = "is empty; set a value or omit it";

/// Text that is not a domain name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DomainNameError {
    #[error("`{0}` is not a domain name: labels must be 1 to 63 letters, digits, `-` or `_`")]
    InvalidLabel(String),
    #[error("`{0}` is longer than 255 bytes")]
    TooLong(String),
}

/// A sub-option that occurs too often, or not at all.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CountError {
    #[error("must have exactly one of `{}`", .names.join("`, `"))]
    NotExactlyOne { names: Vec<String> },
    #[error("`{name}` is missing")]
    Missing { name: String },
    #[error("`{name}` appears {count} times, but is allowed only once")]
    Repeated { name: String, count: usize },
}

/// Encodes `value` as `ty`.
pub fn encode(ty: &Type, value: &Value) -> Result<Vec<u8>, ValueError> {
    let mut out = Vec::new();
    write(ty, value, &mut out)?;
    Ok(out)
}

fn write(ty: &Type, value: &Value, out: &mut Vec<u8>) -> Result<(), ValueError> {
    match ty {
        Type::Integer {
            width, min, max, ..
        } => {
            let Value::Integer(number) = value else {
                return Err(type_error("an integer", value).into());
            };
            if !(min..=max).contains(&number) {
                return Err(format!("must be from {min} to {max}").into());
            }
            out.extend(&number.to_be_bytes()[size_of::<i64>() - width..]);
        }
        Type::Bool => match value {
            Value::Bool(flag) => out.push(u8::from(*flag)),
            _ => return Err(type_error("`true` or `false`", value).into()),
        },
        Type::Empty => match value {
            Value::Bool(true) => {}
            _ => {
                return Err("this option carries no data; set it to `true` or omit it"
                    .to_owned()
                    .into());
            }
        },
        Type::Address => out.extend(parsed::<Ipv6Addr>(value, "an IPv6 address")?.octets()),
        Type::Ipv4 => out.extend(parsed::<Ipv4Addr>(value, "an IPv4 address")?.octets()),
        Type::Prefix => write_prefix(text(value, "an IPv6 prefix (such as 2001:db8::/32)")?, out)?,
        Type::Prefix4 => write_prefix4(text(value, "an IPv4 prefix (such as 192.0.2.0/24)")?, out)?,
        Type::Name => {
            out.extend(encode_name(text(value, "a domain name")?).map_err(ValueError::new)?)
        }
        Type::String => out.extend(checked_text(text(value, "a string")?)?.bytes()),
        Type::Opaque => {
            let bytes = parse_bytes(text(value, "bytes (\"0x0102\" or plain text)")?);
            out.extend(bytes.map_err(ValueError::new)?);
        }
        Type::List { item, non_empty } => {
            let Value::List(values) = value else {
                return Err(type_error("an array", value).into());
            };
            if *non_empty && values.is_empty() {
                return Err(EMPTY.to_owned().into());
            }
            for (i, value) in values.iter().enumerate() {
                write(item, value, out).map_err(|error| error.inside(Step::Item(i)))?;
            }
        }
        Type::Sized { width, inner } => {
            let data = encode(inner, value)?;
            let max = if *width == 1 {
                usize::from(u8::MAX)
            } else {
                usize::from(u16::MAX)
            };
            if data.len() > max {
                return Err(format!("is {} bytes long; the limit is {max}", data.len()).into());
            }
            out.extend(&data.len().to_be_bytes()[size_of::<usize>() - width..]);
            out.extend(data);
        }
        Type::Record { fields, required } => write_record(fields, *required, value, out)?,
        Type::SubOptions { known, exactly_one } => {
            write_sub_options(known, *exactly_one, value, out)?
        }
    }
    Ok(())
}

fn type_error(expected: &str, found: &Value) -> String {
    format!("must be {expected}, not {}", found.kind())
}

fn text<'v>(value: &'v Value, expected: &str) -> Result<&'v str, String> {
    match value {
        Value::Text(text) => Ok(text),
        _ => Err(type_error(&format!("{expected} in quotes"), value)),
    }
}

fn parsed<T: std::str::FromStr>(value: &Value, expected: &str) -> Result<T, String> {
    let text = text(value, expected)?;
    text.parse()
        .map_err(|_| format!("`{text}` is not {expected}"))
}

fn checked_text(text: &str) -> Result<&str, String> {
    if text.is_empty() {
        Err(EMPTY.to_owned())
    } else if text.contains('\0') {
        Err("must not contain a NUL character".to_owned())
    } else {
        Ok(text)
    }
}

fn write_prefix(text: &str, out: &mut Vec<u8>) -> Result<(), String> {
    // In some options `::/0` means that there is no prefix. `Prefix` allows it too.
    let prefix = text.parse::<Prefix>().map_err(|error| error.to_string())?;
    out.push(prefix.len_bits());
    let len = usize::from(prefix.len_bits()).div_ceil(8);
    out.extend(&prefix.bits().to_be_bytes()[..len]);
    Ok(())
}

fn write_prefix4(text: &str, out: &mut Vec<u8>) -> Result<(), String> {
    let fail = || format!("`{text}` is not an IPv4 prefix: expected ADDRESS/LENGTH");
    let (address, len) = text.split_once('/').ok_or_else(fail)?;
    let address: Ipv4Addr = address.parse().map_err(|_| fail())?;
    let len: u8 = len.parse().ok().filter(|len| *len <= 32).ok_or_else(fail)?;
    if has_host_bits4(address, len) {
        return Err(format!(
            "{address}/{len} has host bits set; set them to zero"
        ));
    }

    out.push(len);
    out.extend(address.octets());
    Ok(())
}

/// Whether bits after the prefix length are set. The length is at most 32 bits.
pub(super) fn has_host_bits4(address: Ipv4Addr, len: u8) -> bool {
    address.to_bits() & u32::MAX.checked_shr(len.into()).unwrap_or(0) != 0
}

/// Validates a domain name and encodes it in uncompressed DNS wire format (RFC 9915 §10).
pub fn encode_name(name: &str) -> Result<Vec<u8>, DomainNameError> {
    let mut out = Vec::new();
    for label in name.strip_suffix('.').unwrap_or(name).split('.') {
        let fits = label
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_');
        match u8::try_from(label.len()) {
            Ok(len) if (1..=63).contains(&len) && fits => {
                out.push(len);
                out.extend(label.bytes());
            }
            _ => return Err(DomainNameError::InvalidLabel(name.to_owned())),
        }
    }

    out.push(0);
    if out.len() > 255 {
        Err(DomainNameError::TooLong(name.to_owned()))
    } else {
        Ok(out)
    }
}

/// Field values in declaration order, with `None` for omitted fields. Expects a table for named fields and an array
/// otherwise.
fn field_values<'v>(
    fields: &[Field],
    required: usize,
    value: &'v Value,
) -> Result<Vec<Option<&'v Value>>, String> {
    if fields.iter().all(|field| field.name.is_none()) {
        let Value::List(values) = value else {
            return Err(type_error("an array of fields", value));
        };
        if values.len() != required && values.len() != fields.len() {
            let or_all = if required == fields.len() {
                String::new()
            } else {
                format!(" or {required}")
            };
            return Err(format!(
                "has {} fields; expected {}{or_all}",
                values.len(),
                fields.len()
            ));
        }
        return Ok((0..fields.len()).map(|i| values.get(i)).collect());
    }

    let names = || fields.iter().filter_map(|field| field.name.as_deref());
    let Value::Table(entries) = value else {
        let list = names().collect::<Vec<_>>().join(", ");
        return Err(type_error(&format!("a table with the keys {list}"), value));
    };
    for (key, _) in entries {
        if !names().any(|name| name == key) {
            let list = names()
                .map(|name| format!("`{name}`"))
                .collect::<Vec<_>>()
                .join(", ");
            return Err(format!("unknown field `{key}`; expected one of {list}"));
        }
    }

    let find = |name: &str| {
        entries
            .iter()
            .find(|(key, _)| key == name)
            .map(|(_, value)| value)
    };
    Ok(fields
        .iter()
        .map(|field| field.name.as_deref().and_then(find))
        .collect())
}

fn write_record(
    fields: &[Field],
    required: usize,
    value: &Value,
    out: &mut Vec<u8>,
) -> Result<(), ValueError> {
    let values = field_values(fields, required, value)?;
    let has_optional = values[required..].iter().any(Option::is_some);
    let written = if has_optional { fields.len() } else { required };

    for (i, (field, value)) in fields.iter().zip(values).take(written).enumerate() {
        let step = field.name.clone().map_or(Step::Field(i), Step::Key);
        match (value, &field.ty) {
            (Some(value), ty) => write(ty, value, out).map_err(|error| error.inside(step))?,
            // A list that may be empty can be left out.
            (
                None,
                Type::List {
                    non_empty: false, ..
                },
            ) => {}
            (None, Type::SubOptions { known, exactly_one }) => {
                write_sub_options(known, *exactly_one, &Value::Table(Vec::new()), out)
                    .map_err(|error| error.inside(step))?;
            }
            (None, _) => return Err(format!("{step} is missing").into()),
        }
    }
    Ok(())
}

fn write_sub_options(
    known: &[SubOption],
    exactly_one: bool,
    value: &Value,
    out: &mut Vec<u8>,
) -> Result<(), ValueError> {
    let Value::Table(entries) = value else {
        return Err(type_error("a table of sub-options by name or code", value).into());
    };

    let mut instances: Vec<(u16, Vec<u8>)> = Vec::new();
    let mut from = 0;
    for (key, value) in entries {
        // Resume after the last match, because there may be many keys and they are usually in code order.
        let mut indexes = (from..known.len()).chain(0..from);
        let at = if is_code(key) {
            None
        } else {
            indexes.find(|at| known[*at].name == *key)
        };
        from = at.map_or(from, |at| at + 1);

        let (code, data) = match at {
            Some(at) => (known[at].code, known_instances(&known[at], value)),
            None => (
                unknown_code(known, exactly_one, key)?,
                encode_untyped(value),
            ),
        };
        let data = data.map_err(|error| error.inside(Step::Key(key.clone())))?;
        instances.extend(data.into_iter().map(|data| (code, data)));
    }

    instances.sort_by_key(|(code, _)| *code);
    let codes: Vec<u16> = instances.iter().map(|(code, _)| *code).collect();
    check_counts(known, exactly_one, &codes).map_err(ValueError::new)?;

    for (code, data) in instances {
        let len =
            u16::try_from(data.len()).map_err(|_| format!("sub-option {code} is too long"))?;
        out.extend(code.to_be_bytes());
        out.extend(len.to_be_bytes());
        out.extend(data);
    }
    Ok(())
}

/// Whether a key can only be a code: names begin with a letter.
fn is_code(key: &str) -> bool {
    key.starts_with(|c: char| c.is_ascii_digit())
}

fn unknown_code(known: &[SubOption], exactly_one: bool, key: &str) -> Result<u16, String> {
    let list = || {
        known
            .iter()
            .map(|sub| format!("`{}`", sub.name))
            .collect::<Vec<_>>()
            .join(", ")
    };

    // Accept only the canonical spelling, so that a code cannot appear twice.
    let code = key
        .parse::<u16>()
        .ok()
        .filter(|code| !exactly_one && code.to_string() == key);
    match code {
        Some(code) => match SubOption::by_code(known, code) {
            Some(sub) => Err(format!(
                "sub-option `{key}` must be set by its name, `{}`",
                sub.name
            )),
            None => Ok(code),
        },
        None if known.is_empty() => Err(format!("`{key}` is not a sub-option code")),
        None if exactly_one => Err(format!(
            "unknown sub-option `{key}`; expected one of {}",
            list()
        )),
        None => Err(format!(
            "unknown sub-option `{key}`; expected {} or a numeric code",
            list()
        )),
    }
}

/// Checks how often each known sub-option occurs. `codes` must be sorted.
pub(super) fn check_counts(
    known: &[SubOption],
    exactly_one: bool,
    codes: &[u16],
) -> Result<(), CountError> {
    if exactly_one && codes.len() != 1 {
        return Err(CountError::NotExactlyOne {
            names: known.iter().map(|sub| sub.name.clone()).collect(),
        });
    }

    let required = known.iter().filter(|sub| sub.count.is_required());
    for sub in required {
        if codes.binary_search(&sub.code).is_err() {
            return Err(CountError::Missing {
                name: sub.name.clone(),
            });
        }
    }

    for same in codes.chunk_by(|a, b| a == b).filter(|same| same.len() > 1) {
        if let Some(sub) = SubOption::by_code(known, same[0]).filter(|sub| !sub.count.is_list()) {
            return Err(CountError::Repeated {
                name: sub.name.clone(),
                count: same.len(),
            });
        }
    }
    Ok(())
}

fn known_instances(sub: &SubOption, value: &Value) -> Result<Vec<Vec<u8>>, ValueError> {
    match (sub.count, value) {
        (Count::AtMostOne | Count::One, value) => Ok(vec![encode(&sub.ty, value)?]),
        (_, Value::List(values)) => map_items(values, |value| encode(&sub.ty, value)),
        (_, value) => Err(type_error("an array", value).into()),
    }
}

/// Maps an array's items, adding the item index to any error.
pub(super) fn map_items<T>(
    values: &[Value],
    f: impl Fn(&Value) -> Result<T, ValueError>,
) -> Result<Vec<T>, ValueError> {
    let f = |(i, value)| f(value).map_err(|error| error.inside(Step::Item(i)));
    values.iter().enumerate().map(f).collect()
}

/// Encodes an option without a definition, given as bytes, a table with `type` and `value`, or an array of these.
pub(super) fn encode_untyped(value: &Value) -> Result<Vec<Vec<u8>>, ValueError> {
    match value {
        Value::List(values) if values.is_empty() => Err(EMPTY.to_owned().into()),
        Value::List(values) => map_items(values, encode_untyped_one),
        value => Ok(vec![encode_untyped_one(value)?]),
    }
}

fn encode_untyped_one(value: &Value) -> Result<Vec<u8>, ValueError> {
    let Value::Table(entries) = value else {
        let expected = "a table with `type` and `value`, or bytes (\"0x0102\" or plain text)";
        return parse_bytes(text(value, expected)?).map_err(ValueError::new);
    };

    match &entries[..] {
        [(a, ty), (b, value)] | [(b, value), (a, ty)] if a == "type" && b == "value" => {
            let parsed = text(ty, "a type")
                .and_then(|ty| Type::parse(ty).map_err(|error| error.to_string()));
            let ty =
                parsed.map_err(|error| ValueError::from(error).inside(Step::Key(a.clone())))?;
            encode(&ty, value).map_err(|error| error.inside(Step::Key(b.clone())))
        }
        _ => Err("must be bytes or a table with `type` and `value`"
            .to_owned()
            .into()),
    }
}
