//! Encodes option values, using Kea's type names.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};

use leasehold_common::bytes::hex;
use leasehold_model::options::{Dictionary, Value, encode_name, parse_bytes};
use leasehold_proto::types::Prefix;

/// Parses Kea's binary notation: hex digits, optionally separated by colons or spaces, or a single-quoted string.
pub(crate) fn parse_binary(text: &str) -> Option<Vec<u8>> {
    let text = text.trim();
    if let Some(quoted) = text
        .strip_prefix('\'')
        .and_then(|text| text.strip_suffix('\''))
    {
        return Some(quoted.into());
    }

    let digits = text
        .strip_prefix("0x")
        .or_else(|| text.strip_prefix("0X"))
        .unwrap_or(text);
    let padded = digits
        .split([':', ' '])
        .map(|group| format!("{}{group}", &"0"[..group.len() % 2]));
    parse_bytes(&format!("0x{}", padded.collect::<String>())).ok()
}

pub(crate) fn colon_hex(bytes: &[u8]) -> String {
    bytes.chunks(1).map(hex).collect::<Vec<_>>().join(":")
}

/// Splits at commas. A backslash escapes a comma or another backslash.
fn split(data: &str) -> Vec<String> {
    let mut values = Vec::new();
    let mut value = String::new();
    let mut chars = data.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            ',' => values.push(std::mem::take(&mut value)),
            '\\' => value.push(
                chars
                    .next_if(|next| [',', '\\'].contains(next))
                    .unwrap_or('\\'),
            ),
            c => value.push(c),
        }
    }

    values.push(value);
    values
        .iter()
        .map(|value| value.trim().to_owned())
        .filter(|value| !value.is_empty())
        .collect()
}

/// Encodes comma-separated values, and returns whether there were excess values. In an array the last type repeats.
pub(super) fn encode(
    types: &[&str],
    is_array: bool,
    data: &str,
) -> Result<(Vec<u8>, bool), String> {
    let values = split(data);
    match types {
        ["empty"] => return Ok((Vec::new(), !values.is_empty())),
        ["dnr"] => return encode_resolver(&values).map(|bytes| (bytes, false)),
        _ if values.len() < types.len() => {
            return Err(format!(
                "`data` is missing a value of type {}",
                types[values.len()]
            ));
        }
        _ => {}
    }

    let item_type = if is_array { types.last() } else { None };
    let repeated = item_type.into_iter().cycle();
    let encoded = types
        .iter()
        .chain(repeated)
        .zip(&values)
        .map(|(kind, value)| {
            encode_value(kind, value)
                .ok_or_else(|| format!("`{value}` is not a valid {kind} value"))
        });

    Ok((
        encoded.collect::<Result<Vec<_>, _>>()?.concat(),
        !is_array && values.len() > types.len(),
    ))
}

fn parse_number(text: &str) -> Option<i64> {
    let hex = text
        .strip_prefix("0x")
        .or_else(|| text.strip_prefix("0X"))
        .unwrap_or(text);
    text.parse().or_else(|_| i64::from_str_radix(hex, 16)).ok()
}

pub(super) fn encode_value(kind: &str, text: &str) -> Option<Vec<u8>> {
    Some(match kind {
        "string" => text.into(),
        "binary" => parse_binary(text)?,
        "boolean" => match text.to_ascii_lowercase().as_str() {
            "false" | "0" => vec![0],
            "true" | "1" => vec![1],
            _ => return None,
        },
        "uint8" => u8::try_from(parse_number(text)?).ok()?.to_be_bytes().into(),
        "uint16" => u16::try_from(parse_number(text)?)
            .ok()?
            .to_be_bytes()
            .into(),
        "uint32" => u32::try_from(parse_number(text)?)
            .ok()?
            .to_be_bytes()
            .into(),
        "int8" => i8::try_from(parse_number(text)?).ok()?.to_be_bytes().into(),
        "int16" => i16::try_from(parse_number(text)?)
            .ok()?
            .to_be_bytes()
            .into(),
        "int32" => i32::try_from(parse_number(text)?)
            .ok()?
            .to_be_bytes()
            .into(),
        "ipv4-address" => text.parse::<Ipv4Addr>().ok()?.octets().into(),
        "ipv6-address" => text.parse::<Ipv6Addr>().ok()?.octets().into(),
        "ipv6-prefix" => {
            let prefix = prefix(text)?;
            [
                &[prefix.len_bits()],
                &prefix.ip().octets()[..prefix.len_bits().div_ceil(8).into()],
            ]
            .concat()
        }
        "psid" => {
            let (id, len) = text.split_once('/')?;
            let len: u8 = len.trim().parse().ok().filter(|len| *len <= 16)?;
            let id = u16::try_from(u64::from(id.trim().parse::<u16>().ok()?) << (16 - len)).ok()?;
            [&[len], &id.to_be_bytes()[..]].concat()
        }
        "tuple" => [
            &u16::try_from(text.len()).ok()?.to_be_bytes(),
            text.as_bytes(),
        ]
        .concat(),
        "fqdn" => encode_name(text).ok()?,
        _ => return None,
    })
}

/// Parses a prefix, ignoring any host bits.
pub(super) fn prefix(text: &str) -> Option<Prefix> {
    let (address, length) = text.split_once('/')?;
    Prefix::containing(
        address.trim().parse::<Ipv6Addr>().ok()?.to_bits(),
        length.trim().parse().ok()?,
    )
    .ok()
}

/// Encodes Kea's notation for an encrypted resolver (RFC 9463): priority, name, addresses, parameters.
fn encode_resolver(values: &[String]) -> Result<Vec<u8>, String> {
    let mut fields = Vec::new();
    for (key, value) in ["priority", "name", "addresses", "parameters"]
        .into_iter()
        .zip(values)
    {
        let value = match key {
            "priority" => integer_value(value)?,
            "name" => text_value(value),
            "addresses" => Value::List(value.split_whitespace().map(text_value).collect()),
            _ => Value::Table(
                value
                    .split_whitespace()
                    .map(resolver_parameter)
                    .collect::<Result<_, String>>()?,
            ),
        };
        fields.push((key.to_owned(), value));
    }

    let value = Value::List(vec![Value::Table(fields)]);
    let instances = Dictionary::default()
        .encode("encrypted_dns", &value)
        .map_err(|error| error.to_string())?;
    Ok(instances
        .into_iter()
        .flat_map(|instance| instance.data)
        .collect())
}

/// Parses one of an encrypted resolver's parameters, such as `port=853`.
fn resolver_parameter(pair: &str) -> Result<(String, Value), String> {
    let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
    let value = match key {
        "alpn" => Value::List(value.split(',').map(text_value).collect()),
        "port" => integer_value(value)?,
        _ => text_value(value),
    };
    Ok((key.to_owned(), value))
}

fn text_value(text: &str) -> Value {
    Value::Text(text.to_owned())
}

fn integer_value(text: &str) -> Result<Value, String> {
    text.parse()
        .map(Value::Integer)
        .map_err(|_| format!("`{text}` is not a number"))
}

/// The network file's type for these fields. In an array the last field repeats.
pub(super) fn native_type(types: &[&str], is_array: bool) -> Option<String> {
    let translate = |kind: &&str| {
        Some(match *kind {
            "string" => "string",
            "empty" => "empty",
            "binary" => "opaque",
            "boolean" => "bool",
            "uint8" => "u8",
            "uint16" => "u16",
            "uint32" => "u32",
            "int8" => "i8",
            "int16" => "i16",
            "int32" => "i32",
            "ipv4-address" => "ipv4",
            "ipv6-address" => "address",
            "ipv6-prefix" => "prefix",
            "tuple" => "len16(string)",
            "fqdn" => "name",
            _ => return None,
        })
    };
    Some(
        types
            .iter()
            .map(translate)
            .collect::<Option<Vec<_>>>()?
            .join(", ")
            + if is_array { "+" } else { "" },
    )
}

/// Report message for a subnet that contains delegated prefixes.
pub(super) const DELEGATED: &str = "delegated prefixes are excluded from the link's prefixes; a relay whose link-address is in a delegated \
     prefix gets no response until you add a `select` for it";

/// Returns the prefixes that remain after removing `delegated` from `prefix`.
pub(super) fn subtract(prefix: Prefix, delegated: &BTreeSet<Prefix>) -> Vec<Prefix> {
    // Halve each part that contains a delegated prefix, until it is either that prefix or free of any.
    let mut pending = vec![prefix];
    let mut parts = Vec::new();
    while let Some(part) = pending.pop() {
        let inside = delegated
            .range(part..=Prefix::address(part.last_bits()))
            .next();
        match inside.filter(|inside| part.contains(**inside)) {
            None => parts.push(part),
            Some(inside) if *inside == part => {}
            Some(_) => {
                let half = |bits| Prefix::containing(bits, u32::from(part.len_bits()) + 1).ok();
                pending.extend([part.last_bits(), part.bits()].into_iter().filter_map(half));
            }
        }
    }
    parts
}

/// The first and the last address.
pub(super) type Span = (u128, u128);

/// The bits that vary within a prefix of this length.
pub(super) fn host_mask(length: u8) -> u128 {
    u128::MAX.checked_shr(length.into()).unwrap_or(0)
}

/// The parts of `span` that remain without the prefixes of `length` that overlap `holes`, which are sorted.
pub(super) fn without(span: Span, length: u8, holes: &[Span]) -> Vec<Span> {
    let mask = host_mask(length);
    let mut parts = Vec::new();
    // The first address after the holes so far. `None` if they reach the end of the address space.
    let mut next = Some(span.0);
    for (first, last) in holes
        .iter()
        .map(|(first, last)| (first & !mask, last | mask))
    {
        let Some(from) = next.filter(|from| *from <= last && first <= span.1) else {
            continue;
        };
        if from < first {
            parts.push((from, first - 1));
        }
        next = last.checked_add(1);
    }

    if let Some(from) = next
        && from <= span.1
    {
        parts.push((from, span.1));
    }
    parts
}

/// Report message for a subnet that [`is_link_local`].
pub(super) const LINK_LOCAL: &str = "omitted from the link's prefixes because it includes link-local addresses, which cannot select a link; \
     for relayed clients, add the link's prefix or a `select`";

/// Whether a subnet has link-local addresses, as `fe80::/64` and `::/0` do.
pub(super) fn is_link_local(subnet: Prefix) -> bool {
    Prefix::new(0xfe80 << 112, 10).is_ok_and(|local| local.overlaps(subnet))
}
