//! RFC constraints on standard options that the type grammar cannot express. Rules operate on the output of
//! [`super::decode`].

use super::encode::map_items;
use super::error::{Step, ValueError};
use super::value::Value;
use std::net::Ipv6Addr;

type Rule = fn(&Value) -> Result<(), ValueError>;

pub(super) fn rule_for(code: u16) -> Option<Rule> {
    match code {
        94..=96 => Some(softwire),
        144 => Some(service_parameters),
        _ => None,
    }
}

/// An additional rule that applies only to proposed configurations.
pub(super) fn strict_rule_for(code: u16) -> Option<Rule> {
    match code {
        95 => Some(default_mapping),
        113 => Some(embedding),
        _ => None,
    }
}

/// Explains why clients would ignore this data. It is not an error, because it is harmless.
pub(super) fn warning(code: u16, data: &[u8]) -> Option<String> {
    let (min_len, what) = match code {
        // Addresses of servers: SIP, DNS, NIS, NIS+, SNTP, BCMCS.
        22 | 23 | 27 | 28 | 31 | 34 => {
            let mut addresses = data
                .as_chunks()
                .0
                .iter()
                .map(|bytes| Ipv6Addr::from(*bytes));
            let unusable = |a: &Ipv6Addr| a.is_loopback() || a.is_unspecified() || a.is_multicast();
            return addresses.find(unusable).map(|address| {
                format!("contains {address}, which clients cannot use as a server address")
            });
        }
        36 => (3, "the location type and country code (RFC 4776)"),
        63 => (16, "a complete location (RFC 6225)"),
        _ => return None,
    };

    let len = data.len();
    (len < min_len).then(|| {
        format!(
            "is {len} bytes long, but needs at least {min_len} for {what}; clients will ignore it"
        )
    })
}

/// Checks that MAP-T's default mapping rule can embed an IPv4 address.
fn default_mapping(value: &Value) -> Result<(), ValueError> {
    match prefix_len(value, "default_mapping") {
        Some(len) if len > 96 => key_error(
            "default_mapping",
            format!("is /{len}, but must be /96 or shorter to leave room for an IPv4 address"),
        ),
        _ => Ok(()),
    }
}

/// Checks the prefixes used to embed IPv4 addresses, where `::/0` means unused (RFC 8115 §3).
fn embedding(value: &Value) -> Result<(), ValueError> {
    let lens: [(&str, &[u8], &str); 3] = [
        ("asm", &[0, 96], "/96"),
        ("ssm", &[0, 96], "/96"),
        (
            "unicast",
            &[0, 32, 40, 48, 56, 64, 96],
            "/32, /40, /48, /56, /64 or /96",
        ),
    ];

    for (name, allowed, expected) in lens {
        if let Some(len) = prefix_len(value, name).filter(|len| !allowed.contains(len)) {
            return key_error(
                name,
                format!("is /{len}, but must be {expected}, or ::/0 if unused (RFC 8115 §3)"),
            );
        }
    }
    Ok(())
}

fn prefix_len(table: &Value, name: &str) -> Option<u8> {
    match field(table, name)? {
        Value::Text(prefix) => prefix.split_once('/')?.1.parse().ok(),
        _ => None,
    }
}

fn key_error(key: &str, message: String) -> Result<(), ValueError> {
    Err(ValueError::from(message).inside(Step::Key(key.to_owned())))
}

/// Checks port parameters wherever they occur in MAP-E, MAP-T and lightweight 4over6.
fn softwire(value: &Value) -> Result<(), ValueError> {
    match value {
        Value::List(values) => map_items(values, softwire).map(drop),
        Value::Table(entries) => entries.iter().try_for_each(|(key, value)| {
            let result = if key == "ports" {
                port_parameters(value)
            } else {
                softwire(value)
            };
            result.map_err(|error| error.inside(Step::Key(key.clone())))
        }),
        _ => Ok(()),
    }
}

/// The PSID must be left-aligned, zero-padded, and fit in a port number after the offset (RFC 7598 §4.5).
fn port_parameters(value: &Value) -> Result<(), ValueError> {
    const PORT_BITS: i64 = 16;

    let offset = number(value, "offset");
    let len = number(value, "psid_length");
    let psid = number(value, "psid");
    if offset + len > PORT_BITS {
        let message = format!(
            "{len} bits at offset {offset} do not fit in a {PORT_BITS}-bit port number (RFC 7598 §4.5)"
        );
        return key_error("psid_length", message);
    }

    let padding = PORT_BITS - len;
    let masked = psid >> padding << padding;
    if psid == masked {
        return Ok(());
    }

    let message = if len == 0 {
        "must be 0 when `psid_length` is 0 (RFC 7598 §4.5)".to_owned()
    } else {
        let remedy = match psid >> len {
            0 => format!("write 0x{:04x} for PSID {psid}", psid << padding),
            _ => format!("clear them to get 0x{masked:04x}"),
        };
        format!("has bits set after the first {len} (RFC 7598 §4.5); {remedy}")
    };
    key_error("psid", message)
}

/// Rejects address hints, because the option carries its own addresses (RFC 9463), and duplicate keys, which make
/// clients discard all keys (RFC 9460 §2.2).
fn service_parameters(value: &Value) -> Result<(), ValueError> {
    for (key, value) in entries(field(value, "parameters")) {
        let is_known = !key.starts_with(|c: char| c.is_ascii_digit());
        let message = match (key.as_str(), value) {
            ("4", _) => hint("ipv4hint"),
            ("6", _) => hint("ipv6hint"),
            (_, Value::List(values)) if !is_known => {
                format!(
                    "appears {} times, but is allowed only once (RFC 9460 §2.2)",
                    values.len()
                )
            }
            _ => continue,
        };
        let error = ValueError::from(message).inside(Step::Key(key.clone()));
        return Err(error.inside(Step::Key("parameters".to_owned())));
    }
    Ok(())
}

fn hint(name: &str) -> String {
    format!("{name} is not allowed here; use `addresses` (RFC 9463)")
}

fn entries(value: Option<&Value>) -> &[(String, Value)] {
    match value {
        Some(Value::Table(entries)) => entries,
        _ => &[],
    }
}

fn field<'v>(table: &'v Value, name: &str) -> Option<&'v Value> {
    entries(Some(table))
        .iter()
        .find(|(key, _)| key == name)
        .map(|(_, value)| value)
}

/// Reads an integer field whose presence the type guarantees.
fn number(table: &Value, name: &str) -> i64 {
    match field(table, name) {
        Some(Value::Integer(number)) => *number,
        _ => 0,
    }
}
