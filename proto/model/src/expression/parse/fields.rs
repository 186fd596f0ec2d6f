//! Parses message field accessors: options, relays, the DUID and the datagram.

use super::super::ast::{Atom, DuidPart, Function, PacketField, Part, Path, Root, Step, Value};
use super::super::names::{self, CLIENT_FQDN, CLIENT_ID, USER_CLASS, VENDOR_CLASS, VENDOR_OPTS};
use super::cursor::{Cursor, ParseError};
use leasehold_proto::types::did_you_mean;

/// Maximum option nesting depth.
const STEPS_MAX: usize = 8;

pub(super) enum Field {
    Value(Value),
    Exists(Atom),
}

#[derive(Clone, Copy, PartialEq)]
enum Accessor {
    Option,
    Exists,
    Hex,
    Text,
    Part(Part),
}

const OPTION_ACCESSORS: [(&str, Accessor); 4] = [
    ("hex", Accessor::Hex),
    ("text", Accessor::Text),
    ("exists", Accessor::Exists),
    ("option", Accessor::Option),
];

/// Parses a field accessor, if one is next.
pub(super) fn field(c: &mut Cursor<'_>) -> Result<Option<Field>, ParseError> {
    let word = c.word();
    let start = *c;
    c.eat(word);

    let value = match word {
        "option" => {
            let path = Path {
                root: Root::Message,
                steps: Vec::new(),
                part: Part::Data,
            };
            return options(c, path).map(Some);
        }
        "relay6" => return relay(c).map(Some),
        "vendor" => return vendor(c, path_to(VENDOR_OPTS, Part::Data)).map(Some),
        "vendor-class" => return vendor(c, path_to(VENDOR_CLASS, Part::Data)).map(Some),
        "user-class" => return items(c, path_to(USER_CLASS, Part::Data), 0).map(Some),
        "fqdn" => Value::call(
            Function::NameText,
            Value::Path(path_to(CLIENT_FQDN, Part::Name)),
        ),
        "duid" if !c.rest().starts_with('.') => Value::Path(path_to(CLIENT_ID, Part::Data)),
        "duid" => {
            let part = c.field(&[
                ("type", DuidPart::Type),
                ("hwtype", DuidPart::HardwareType),
                ("time", DuidPart::Time),
                ("mac", DuidPart::LinkLayer),
                ("enterprise", DuidPart::Enterprise),
                ("id", DuidPart::Identifier),
            ])?;
            let value = Value::Path(path_to(CLIENT_ID, Part::Duid(part)));
            let is_short = matches!(part, DuidPart::Type | DuidPart::HardwareType);
            if is_short {
                Value::call(Function::Widen, value)
            } else {
                value
            }
        }
        "mac" => Value::Packet(PacketField::Mac),
        "pkt" => Value::Packet(c.field(&[
            ("iface", PacketField::Interface),
            ("src", PacketField::Source),
            ("dst", PacketField::Destination),
            ("len", PacketField::Length),
        ])?),
        "pkt6" => Value::Packet(c.field(&[
            ("msgtype", PacketField::MessageType),
            ("transid", PacketField::TransactionId),
        ])?),
        "pkt4" | "relay4" => {
            return Err(start.error(format!(
                "`{word}` applies only to DHCPv4; use pkt6, relay6 or mac"
            )));
        }
        _ => {
            *c = start;
            return Ok(None);
        }
    };
    Ok(Some(Field::Value(value)))
}

/// The path to a part of the message's first option with this code.
fn path_to(code: u16, part: Part) -> Path {
    Path {
        root: Root::Message,
        steps: vec![Step::first(code)],
        part,
    }
}

/// Reads `[NUMBER]`, or `[*]` as `None`.
fn index_or_wildcard<T: std::str::FromStr>(
    c: &mut Cursor<'_>,
    what: &str,
) -> Result<Option<T>, ParseError> {
    c.expect("[")?;
    let number = if c.eat("*") {
        None
    } else {
        Some(c.number(what)?)
    };
    c.expect("]")?;
    Ok(number)
}

fn relay(c: &mut Cursor<'_>) -> Result<Field, ParseError> {
    let level = index_or_wildcard(
        c,
        "a relay level (0 is closest to the server, -1 is closest to the client)",
    )?;
    let path = Path {
        root: level.map_or(Root::EachRelay, Root::Relay),
        steps: Vec::new(),
        part: Part::Data,
    };

    match c.field(&[
        ("option", Accessor::Option),
        ("linkaddr", Accessor::Part(Part::LinkAddress)),
        ("peeraddr", Accessor::Part(Part::PeerAddress)),
        ("exists", Accessor::Exists),
    ])? {
        Accessor::Option => options(c, path),
        Accessor::Part(part) => Ok(Field::Value(Value::Path(Path { part, ..path }))),
        _ => Ok(Field::Exists(Atom::Exists(path))),
    }
}

/// As in Kea, `*` and 0 select the first instance, regardless of enterprise.
fn vendor(c: &mut Cursor<'_>, mut path: Path) -> Result<Field, ParseError> {
    if c.rest().starts_with('.') {
        let part = c.field(&[("enterprise", Part::Enterprise)])?;
        return Ok(Field::Value(Value::Path(Path { part, ..path })));
    }

    path.steps[0].enterprise =
        index_or_wildcard(c, "an enterprise number")?.filter(|number| *number != 0);
    if path.steps[0].code == VENDOR_CLASS {
        items(c, path, 4)
    } else if c.field(&[("option", true), ("exists", false)])? {
        options(c, path)
    } else {
        Ok(Field::Exists(Atom::Exists(path)))
    }
}

fn items(c: &mut Cursor<'_>, path: Path, skip: usize) -> Result<Field, ParseError> {
    if c.field(&[("data", false), ("exists", true)])? {
        return Ok(Field::Exists(Atom::Exists(path)));
    }

    let index = if c.rest().starts_with('[') {
        index_or_wildcard(c, "a number from 0 to 255")?
    } else {
        Some(0)
    };
    Ok(Field::Value(Value::Path(Path {
        part: Part::Item { skip, index },
        ..path
    })))
}

/// Reads what follows the word `option`.
fn options(c: &mut Cursor<'_>, mut path: Path) -> Result<Field, ParseError> {
    loop {
        let skip = match path.steps.split_last() {
            Some((outer, above)) if uses_standard_codes(above) => {
                names::suboption_offset(outer.code).ok_or_else(|| {
                    c.error(format!(
                        "option {} has no sub-options; use substring() to extract part of it",
                        outer.code
                    ))
                })?
            }
            _ => 0,
        };
        if path.steps.len() == STEPS_MAX {
            return Err(c.error(format!(
                "options are nested more than {STEPS_MAX} levels deep"
            )));
        }

        let is_standard = uses_standard_codes(&path.steps);
        let code = code(c, is_standard)?;
        let is_wildcard = c.eat("[");
        if is_wildcard {
            c.expect("*")?;
            c.expect("]")?;
        }
        path.steps.push(Step {
            skip,
            code,
            enterprise: None,
            is_wildcard,
        });

        let before = *c;
        match c.field(&OPTION_ACCESSORS)? {
            Accessor::Option => {}
            Accessor::Exists => return Ok(Field::Exists(Atom::Exists(path))),
            Accessor::Text if is_standard && names::is_non_text(code) => {
                let instead = if code == CLIENT_FQDN {
                    "`fqdn` for the name"
                } else {
                    "`.hex` for the raw bytes"
                };
                return Err(before.error(format!("option {code} is not a string; use {instead}")));
            }
            _ => return Ok(Field::Value(Value::Path(path))),
        }
    }
}

/// Whether the options inside these nested ones have standard DHCPv6 codes. Other options define their own codes.
fn uses_standard_codes(steps: &[Step]) -> bool {
    steps
        .iter()
        .all(|step| matches!(step.code, 3..=5 | 25 | 26 | 66))
}

fn code(c: &mut Cursor<'_>, has_names: bool) -> Result<u16, ParseError> {
    c.expect("[")?;
    let word = c.word();
    let code = if has_names && word.starts_with(char::is_alphabetic) {
        let suggestion = || did_you_mean(word, names::kea_names().map(|(name, _)| name));
        let unknown = || {
            c.error(format!(
                "`{word}` is not a known option name or a numeric code{}",
                suggestion()
            ))
        };
        let code = names::code(word).ok_or_else(unknown)?;
        c.eat(word);
        code
    } else {
        c.number("an option code from 0 to 65535")?
    };
    c.expect("]")?;
    Ok(code)
}
