//! Rules from an option's document that its type cannot express.
//!
//! Knows options of the catalogue by their codes, and their values as [`super::decode`] reads them: known parts have
//! names, and the rest is octets. Does not know how values are written or sent.

use super::encode::each;
use super::error::{Step, ValueError};
use super::value::Value;
use std::net::Ipv6Addr;

/// A rule that a value must keep in addition to its type.
type Rule = fn(&Value) -> Result<(), ValueError>;

/// The rule of an option, if it has one.
pub(super) fn rule_of(code: u16) -> Option<Rule> {
    match code {
        94..=96 => Some(softwire),
        144 => Some(service_parameters),
        _ => None,
    }
}

/// The additional rule for newly written values of an option, if it has one.
pub(super) fn rule_since(code: u16) -> Option<Rule> {
    match code {
        95 => Some(|value| {
            let len = prefix_len(value, "default_mapping").filter(|len| *len > 96);
            let refused =
                |len| format!("is /{len}, but must be /96 or shorter to leave room for an IPv4 address");
            len.map_or(Ok(()), |len| wrong("default_mapping", refused(len)))
        }),
        113 => Some(embedding),
        _ => None,
    }
}

/// Why clients ignore data that is accepted all the same. Files of earlier releases have such data, and it does no
/// harm.
pub(super) fn warning(code: u16, data: &[u8]) -> Option<String> {
    let (least, what) = match code {
        // Addresses of servers: SIP, DNS, NIS, NIS+, SNTP, BCMCS.
        22 | 23 | 27 | 28 | 31 | 34 => {
            let mut addresses = data.as_chunks().0.iter().map(|octets| Ipv6Addr::from(*octets));
            let unusable = |a: &Ipv6Addr| a.is_loopback() || a.is_unspecified() || a.is_multicast();
            return addresses
                .find(unusable)
                .map(|address| format!("contains {address}, which clients cannot use as a server address"));
        }
        36 => (3, "the location type and country code (RFC 4776)"),
        63 => (16, "a complete location (RFC 6225)"),
        _ => return None,
    };
    let len = data.len();
    (len < least).then(|| {
        format!("is {len} bytes long, but needs at least {least} for {what}; clients will ignore it")
    })
}

/// Prefixes into which IPv4 addresses are embedded. Each is `::/0` if it is not used. Source: RFC 8115 §3.
fn embedding(value: &Value) -> Result<(), ValueError> {
    let lens: [(&str, &[u8], &str); 3] = [
        ("asm", &[0, 96], "/96"),
        ("ssm", &[0, 96], "/96"),
        ("unicast", &[0, 32, 40, 48, 56, 64, 96], "/32, /40, /48, /56, /64 or /96"),
    ];
    for (name, allowed, said) in lens {
        if let Some(len) = prefix_len(value, name).filter(|len| !allowed.contains(len)) {
            return wrong(name, format!("is /{len}, but must be {said}, or ::/0 if unused (RFC 8115 §3)"));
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

fn wrong(key: &str, message: String) -> Result<(), ValueError> {
    Err(ValueError::from(message).inside(Step::Key(key.to_owned())))
}

/// Checks port parameters wherever they occur in MAP-E, MAP-T and lightweight 4over6.
fn softwire(value: &Value) -> Result<(), ValueError> {
    match value {
        Value::List(values) => each(values, softwire).map(drop),
        Value::Table(entries) => entries.iter().try_for_each(|(key, value)| {
            let said = if key == "ports" { port_parameters(value) } else { softwire(value) };
            said.map_err(|error| error.inside(Step::Key(key.clone())))
        }),
        _ => Ok(()),
    }
}

/// The PSID must be at the left of its field, with zeros after it. It must also fit into a port after the offset.
/// Source: RFC 7598 §4.5.
fn port_parameters(value: &Value) -> Result<(), ValueError> {
    const PORT_BITS: u64 = 16;
    let (offset, len, psid) = (number(value, "offset"), number(value, "psid_length"), number(value, "psid"));
    if offset + len > PORT_BITS {
        let message = format!(
            "{len} bits at offset {offset} do not fit in a {PORT_BITS}-bit port number (RFC 7598 §4.5)"
        );
        return wrong("psid_length", message);
    }
    let behind = PORT_BITS - len;
    let zeros = psid >> behind << behind;
    if psid == zeros {
        return Ok(());
    }
    let message = if len == 0 {
        "must be 0 when `psid_length` is 0 (RFC 7598 §4.5)".to_owned()
    } else {
        let remedy = match psid >> len {
            0 => format!("write 0x{:04x} for PSID {psid}", psid << behind),
            _ => format!("clear them to get 0x{zeros:04x}"),
        };
        format!("has bits set after the first {len} (RFC 7598 §4.5); {remedy}")
    };
    wrong("psid", message)
}

/// Refuses two kinds of keys. Address hints are of no use in encrypted DNS, since the option itself has the addresses
/// (RFC 9463). If a key occurs twice, a client takes all keys as invalid (RFC 9460 §2.2).
fn service_parameters(value: &Value) -> Result<(), ValueError> {
    for (key, value) in entries(field(value, "parameters")) {
        let is_known = !key.starts_with(|c: char| c.is_ascii_digit());
        let message = match (key.as_str(), value) {
            ("4", _) => hint("ipv4hint"),
            ("6", _) => hint("ipv6hint"),
            (_, Value::List(values)) if !is_known => {
                format!("appears {} times, but is allowed only once (RFC 9460 §2.2)", values.len())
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
    entries(Some(table)).iter().find(|(key, _)| key == name).map(|(_, value)| value)
}

/// The number under a name. The type makes sure that it is there.
fn number(table: &Value, name: &str) -> u64 {
    match field(table, name) {
        Some(Value::Integer(number)) => *number,
        _ => 0,
    }
}
