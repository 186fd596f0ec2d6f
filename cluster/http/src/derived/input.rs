//! Converts JSON to requests.

use std::net::Ipv6Addr;

use leasehold_client::selectors::{parse_duid, parse_mac};
use leasehold_proto::types::{Prefix, did_you_mean, parse_hex};
use prost_reflect::{DynamicMessage, Kind, Value as Proto};
use serde_json::Value;

use super::field::{Field, Form, NEVER, fields};
use super::resource;

pub(super) fn unknown_field(name: &str, known: &[&str]) -> String {
    format!(
        "unknown field `{name}` (expected {}){}",
        known.join(", "),
        did_you_mean(name, known.iter().copied())
    )
}

/// Sets a field, unless the value is null.
pub(super) fn set(
    message: &mut DynamicMessage,
    field: &Field,
    value: &Value,
) -> Result<(), String> {
    let Field { name, proto, form } = field;
    let converted = match value {
        Value::Null => return Ok(()),
        // In a oneof, even `"everyone": false` would select that alternative.
        Value::Bool(false) if *form == Form::Bool => return Ok(()),
        Value::Array(items) if proto.is_list() => {
            let item =
                |(at, item)| convert(field, item).map_err(|why| format!("`{name}[{at}]`: {why}"));
            Proto::List(
                items
                    .iter()
                    .enumerate()
                    .map(item)
                    .collect::<Result<_, _>>()?,
            )
        }
        _ if proto.is_list() => return Err(format!("`{name}`: expected an array")),
        _ => convert(field, value).map_err(|why| format!("`{name}`: {why}"))?,
    };
    if let Some(other) = proto
        .containing_oneof()
        .and_then(|all| all.fields().find(|one| message.has_field(one)))
    {
        return Err(format!(
            "`{name}` cannot be combined with `{}`",
            other.name()
        ));
    }
    message
        .try_set_field(proto, converted)
        .map_err(|_| format!("`{name}` cannot be set"))
}

fn convert(field: &Field, value: &Value) -> Result<Proto, String> {
    let text = || value.as_str().ok_or("expected a string");
    let number = || {
        value
            .as_u64()
            .ok_or("expected a whole number that is not negative")
    };
    Ok(match (&field.form, field.proto.kind()) {
        (Form::Bool, _) => Proto::Bool(value.as_bool().ok_or("expected true or false")?),
        (Form::Text, _) => Proto::String(text()?.to_owned()),
        (Form::Number, Kind::Uint32) => Proto::U32(
            number()?
                .try_into()
                .map_err(|_| "the maximum is 4294967295")?,
        ),
        (Form::Number, _) => Proto::U64(number()?),
        (Form::Decimal, _) => Proto::U64(text()?.parse().map_err(|_| "expected decimal digits")?),
        (Form::UnixMillis, _) => Proto::U64(unix_ms(text()?)?),
        (Form::Enum(names), _) => {
            let expected = || {
                format!(
                    "expected {}",
                    Vec::from_iter(names.iter().map(|(_, name)| &**name)).join(" or ")
                )
            };
            Proto::EnumNumber(
                names
                    .iter()
                    .find(|(_, name)| text().is_ok_and(|text| text.eq_ignore_ascii_case(name)))
                    .ok_or_else(expected)?
                    .0,
            )
        }
        (Form::Prefix, Kind::Message(kind)) => {
            let prefix = text()?
                .parse::<Prefix>()
                .map_err(|error| error.to_string())?;
            let mut message = DynamicMessage::new(kind);
            message.set_field_by_name(
                "address",
                Proto::Bytes(prefix.ip().octets().to_vec().into()),
            );
            message.set_field_by_name("length_bits", Proto::U32(prefix.len_bits().into()));
            Proto::Message(message)
        }
        (_, Kind::Message(kind)) => {
            let has_resource = resource::of(&kind).is_some();
            let (known, mut message) = (fields(&kind), DynamicMessage::new(kind));
            for (name, value) in value.as_object().ok_or("expected an object")? {
                // What was listed can be sent back.
                if has_resource && name == resource::KEY {
                    continue;
                }
                let unknown = || {
                    unknown_field(
                        name,
                        &Vec::from_iter(known.iter().map(|field| &*field.name)),
                    )
                };
                set(
                    &mut message,
                    known
                        .iter()
                        .find(|field| field.name == *name)
                        .ok_or_else(unknown)?,
                    value,
                )?;
            }
            Proto::Message(message)
        }
        (form, _) => Proto::Bytes(bytes(form, text()?)?.into()),
    })
}

fn unix_ms(text: &str) -> Result<u64, &'static str> {
    // Generated clients write the same time in their own way.
    if text.starts_with(&NEVER[..10]) {
        return Ok(u64::MAX);
    }
    let expected =
        "expected an RFC 3339 time such as 2026-03-01T13:30:00Z (in a query, write + as %2B)";
    Ok(text
        .parse::<jiff::Timestamp>()
        .map_err(|_| expected)?
        .as_millisecond()
        .try_into()
        .unwrap_or(0))
}

fn bytes(form: &Form, text: &str) -> Result<Vec<u8>, String> {
    Ok(match form {
        Form::Address => {
            let expected = "expected one IPv6 address; for a delegated prefix, omit the length";
            text.parse::<Ipv6Addr>()
                .map_err(|_| expected)?
                .octets()
                .to_vec()
        }
        Form::Duid => parse_duid(text)?.as_bytes().to_vec(),
        Form::Mac => {
            parse_mac(text)
                .map_err(|_| "expected a MAC address such as 02:00:5e:10:00:01")?
                .0
        }
        Form::RelayOption if !text.starts_with("0x") => text.into(),
        Form::RemoteId => {
            let parts = text
                .split_once(':')
                .and_then(|(number, id)| Some((number.parse::<u32>().ok()?, id)));
            let (enterprise, id) = parts.ok_or("expected ENTERPRISE:ID, such as 3561:port-7")?;
            [
                enterprise.to_be_bytes().to_vec(),
                bytes(&Form::RelayOption, id)?,
            ]
            .concat()
        }
        _ => parse_hex(text).ok_or("expected hex bytes")?,
    })
}
