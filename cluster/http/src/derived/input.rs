//! Converts JSON to requests.

use std::net::Ipv6Addr;

use leasehold_client::json::field::{Field, Form, NEVER, fields};
use leasehold_client::json::resource;
use leasehold_client::selectors::{parse_duid, parse_mac};
use leasehold_proto::types::{Prefix, did_you_mean, parse_hex};
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, Value as Proto};
use serde_json::Value;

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
            let mut list = Vec::new();
            for (at, item) in items.iter().enumerate() {
                list.push(convert(field, item).map_err(|why| format!("`{name}[{at}]`: {why}"))?);
            }
            Proto::List(list)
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
        (Form::Enum(names), _) => Proto::EnumNumber(enum_number(names, value)?),
        (Form::Prefix, Kind::Message(kind)) => Proto::Message(prefix_message(kind, text()?)?),
        (_, Kind::Message(kind)) => Proto::Message(nested_message(kind, value)?),
        (form, _) => Proto::Bytes(bytes(form, text()?)?.into()),
    })
}

fn enum_number(names: &[(i32, String)], value: &Value) -> Result<i32, String> {
    for (number, name) in names {
        if value
            .as_str()
            .is_some_and(|text| text.eq_ignore_ascii_case(name))
        {
            return Ok(*number);
        }
    }

    let expected = Vec::from_iter(names.iter().map(|(_, name)| name.as_str()));
    Err(format!("expected {}", expected.join(" or ")))
}

fn prefix_message(kind: MessageDescriptor, text: &str) -> Result<DynamicMessage, String> {
    let prefix = text.parse::<Prefix>().map_err(|error| error.to_string())?;

    let mut message = DynamicMessage::new(kind);
    message.set_field_by_name(
        "address",
        Proto::Bytes(prefix.ip().octets().to_vec().into()),
    );
    message.set_field_by_name("length_bits", Proto::U32(prefix.len_bits().into()));
    Ok(message)
}

fn nested_message(kind: MessageDescriptor, object: &Value) -> Result<DynamicMessage, String> {
    let has_resource = resource::of(&kind).is_some();
    let known = fields(&kind);

    let mut message = DynamicMessage::new(kind);
    for (name, value) in object.as_object().ok_or("expected an object")? {
        // Responses add this key. Ignoring it lets callers send a listed item back unchanged.
        if has_resource && name == resource::KEY {
            continue;
        }

        let Some(field) = known.iter().find(|field| field.name == *name) else {
            let names = Vec::from_iter(known.iter().map(|field| field.name.as_str()));
            return Err(unknown_field(name, &names));
        };
        set(&mut message, field, value)?;
    }
    Ok(message)
}

fn unix_ms(text: &str) -> Result<u64, &'static str> {
    // Only the date is compared, because generated clients write the same time in their own way.
    if text.starts_with(&NEVER[..10]) {
        return Ok(u64::MAX);
    }

    let expected =
        "expected an RFC 3339 time such as 2026-03-01T13:30:00Z (in a query, write + as %2B)";
    let time = text.parse::<jiff::Timestamp>().map_err(|_| expected)?;
    // A time before 1970 becomes 0.
    Ok(time.as_millisecond().try_into().unwrap_or(0))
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
