//! The RADIUS settings of a lookup or hook, and the attributes that can be named in them.

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use leasehold_model::expression::ValueExpression;
use leasehold_model::lookup::evaluate;
use leasehold_model::options::parse_bytes;
use leasehold_proto::types::did_you_mean;
use leasehold_proto::v1;

use super::packet::{MESSAGE_AUTHENTICATOR, PASSWORD_LEN_MAX, USER_PASSWORD, VALUE_LEN_MAX};
use crate::event::colon_hex;

pub(super) const VENDOR_SPECIFIC: u8 = 26;
/// The vendor number, type and length that precede a vendor's value.
const VENDOR_HEADER_LEN: usize = 6;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RadiusConfig {
    /// In order of preference.
    pub servers: Vec<SocketAddr>,
    pub secret_file: PathBuf,
    pub user_name: UserName,
    pub attributes: Vec<Attribute>,
    pub responses: ResponseConfig,
}

/// How a lookup reads the responses to its requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResponseConfig {
    pub require_message_authenticator: bool,
    /// Further attributes that name a class or pool.
    pub select_by: Vec<AttributeType>,
    /// A part of the Reply-Message with which the server enforces a session limit. Empty if there is none.
    pub session_limit_message: String,
}

impl Default for ResponseConfig {
    fn default() -> Self {
        Self {
            require_message_authenticator: true,
            select_by: Vec::new(),
            // As in every version of FreeRADIUS.
            session_limit_message: "already logged in".to_owned(),
        }
    }
}

/// The setting `user_name`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserName {
    pub text: String,
    expression: ValueExpression,
}

impl UserName {
    /// `duid` and `mac` are expressions too, but are always written in hex.
    pub fn parse(text: &str) -> Result<Self, String> {
        let source = if matches!(text, "duid" | "mac") {
            &format!("hexstring({text}, ':')")
        } else {
            text
        };
        let expression = expression(source)
            .map_err(|why| format!("expected `duid`, `mac` or an expression: {why}"))?;
        Ok(Self {
            text: text.to_owned(),
            expression,
        })
    }

    /// A result that is not printable is written in hex, as Kea does. Empty if the client lacks a part of the name.
    pub(super) fn of(&self, client: &v1::HostQuery) -> Vec<u8> {
        let name = evaluate(client, &self.expression);
        let is_printable = name
            .iter()
            .all(|byte| byte.is_ascii_graphic() || *byte == b' ');
        let name = if is_printable {
            name
        } else {
            colon_hex(&name).into_bytes()
        };

        if name.len() <= VALUE_LEN_MAX {
            name
        } else {
            Vec::new()
        }
    }
}

fn expression(text: &str) -> Result<ValueExpression, String> {
    let parsed = ValueExpression::parse(text, &[]).map_err(|error| error.to_string())?;
    Ok(parsed.0)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Type {
    Text,
    Integer,
    Ipv4,
    Ipv6,
}

/// The attributes that describe a client or its access server, with their numbers.
const DICTIONARY: [(&str, &str, Type); 19] = [
    ("User-Password", "2", Type::Text),
    ("NAS-IP-Address", "4", Type::Ipv4),
    ("NAS-Port", "5", Type::Integer),
    ("Service-Type", "6", Type::Integer),
    ("Framed-Protocol", "7", Type::Integer),
    ("Filter-Id", "11", Type::Text),
    ("Called-Station-Id", "30", Type::Text),
    ("Calling-Station-Id", "31", Type::Text),
    ("NAS-Identifier", "32", Type::Text),
    ("NAS-Port-Type", "61", Type::Integer),
    ("Connect-Info", "77", Type::Text),
    ("Configuration-Token", "78", Type::Text),
    ("NAS-Port-Id", "87", Type::Text),
    ("Chargeable-User-Identity", "89", Type::Text),
    ("NAS-IPv6-Address", "95", Type::Ipv6),
    ("Framed-IPv6-Pool", "100", Type::Text),
    ("Operator-Name", "126", Type::Text),
    // RFC 4679.
    ("Agent-Circuit-Id", "26.3561.1", Type::Text),
    ("Agent-Remote-Id", "26.3561.2", Type::Text),
];

/// The number and type of an attribute in the dictionary.
fn known(name: &str) -> Option<(&'static str, Type)> {
    let mut all = DICTIONARY.into_iter();
    let (_, number, ty) =
        all.find(|(known, number, _)| known.eq_ignore_ascii_case(name) || *number == name)?;
    Some((number, ty))
}

/// An attribute that the configuration names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttributeType {
    pub name: String,
    kind: u8,
    /// The vendor's number, and its type for the attribute.
    vendor: Option<(u32, u8)>,
}

impl AttributeType {
    /// `name` is a known name, a number, or `26.VENDOR.NUMBER`.
    pub fn parse(name: &str) -> Result<Self, String> {
        let Some((kind, vendor)) = parse_number(known(name).map_or(name, |(number, _)| number))
        else {
            let suggestion = did_you_mean(name, DICTIONARY.iter().map(|(known, ..)| *known));
            return Err(format!(
                "unknown attribute; use a number from 2 to 255, or \"26.VENDOR.NUMBER\" in quotes{suggestion}"
            ));
        };
        Ok(Self {
            name: name.to_owned(),
            kind,
            vendor,
        })
    }

    /// Its values in one attribute of a packet. A Vendor-Specific attribute can contain several (RFC 2865 §5.26).
    pub(super) fn values_in<'v>(&self, kind: u8, value: &'v [u8]) -> Vec<&'v [u8]> {
        if kind != self.kind {
            return Vec::new();
        }
        let Some((vendor, wanted)) = self.vendor else {
            return vec![value];
        };

        let mut values = Vec::new();
        let mut rest = value
            .strip_prefix(&vendor.to_be_bytes())
            .unwrap_or_default();
        while let [kind, len, ..] = *rest
            && let Some(value) = rest.get(2..len.into())
        {
            if kind == wanted {
                values.push(value);
            }
            rest = &rest[len.into()..];
        }
        values
    }
}

/// An attribute's value as it is written.
#[derive(Clone, PartialEq, Eq)]
pub enum AttributeValue {
    Text(String),
    Integer(u32),
    Expression(String),
}

#[derive(Clone, PartialEq, Eq)]
enum Source {
    Constant(Vec<u8>),
    Expression(ValueExpression),
}

/// An attribute that is added to every request.
#[derive(Clone, PartialEq, Eq)]
pub struct Attribute {
    pub name: String,
    pub value: AttributeValue,
    pub(super) kind: u8,
    /// The vendor's number, and its type for the attribute.
    vendor: Option<(u32, u8)>,
    source: Source,
}

impl Attribute {
    /// Errors never quote the value, which may be a password.
    pub fn new(name: &str, value: AttributeValue) -> Result<Self, String> {
        let AttributeType { kind, vendor, .. } = AttributeType::parse(name)?;
        let source = match (&value, known(name).map(|(_, ty)| ty)) {
            (AttributeValue::Expression(text), _) => Source::Expression(expression(text)?),
            (AttributeValue::Text(text), _) if text.is_empty() => Source::Constant(Vec::new()),
            (AttributeValue::Integer(number), None | Some(Type::Integer)) => {
                Source::Constant(number.to_be_bytes().into())
            }
            (AttributeValue::Integer(_), _) => return Err("must be a string".to_owned()),
            (AttributeValue::Text(_), Some(Type::Integer)) => {
                return Err("must be an integer".to_owned());
            }
            (AttributeValue::Text(text), Some(Type::Text)) => {
                Source::Constant(text.clone().into_bytes())
            }
            (AttributeValue::Text(text), None) => {
                Source::Constant(parse_bytes(text).map_err(|error| error.to_string())?)
            }
            (AttributeValue::Text(text), Some(Type::Ipv4)) => Source::Constant(
                text.parse::<Ipv4Addr>()
                    .map_err(|_| "must be an IPv4 address")?
                    .octets()
                    .into(),
            ),
            (AttributeValue::Text(text), Some(Type::Ipv6)) => Source::Constant(
                text.parse::<Ipv6Addr>()
                    .map_err(|_| "must be an IPv6 address")?
                    .octets()
                    .into(),
            ),
        };

        let attribute = Self {
            name: name.to_owned(),
            value,
            kind,
            vendor,
            source,
        };
        if matches!(&attribute.source, Source::Constant(bytes) if bytes.len() > attribute.len_max())
        {
            return Err(format!("is limited to {} bytes", attribute.len_max()));
        }
        Ok(attribute)
    }

    fn len_max(&self) -> usize {
        match self.kind {
            USER_PASSWORD => PASSWORD_LEN_MAX,
            VENDOR_SPECIFIC => VALUE_LEN_MAX - VENDOR_HEADER_LEN,
            _ => VALUE_LEN_MAX,
        }
    }

    /// The value for a client. `None` if it is empty or too long.
    pub(super) fn of(&self, client: &v1::HostQuery) -> Option<Vec<u8>> {
        let value = match &self.source {
            Source::Constant(bytes) => bytes.clone(),
            Source::Expression(expression) => evaluate(client, expression),
        };
        if !(1..=self.len_max()).contains(&value.len()) {
            return None;
        }

        let Some((vendor, kind)) = self.vendor else {
            return Some(value);
        };
        let len = u8::try_from(value.len() + 2).ok()?;
        Some([&vendor.to_be_bytes()[..], &[kind, len], &value].concat())
    }
}

/// Parses `NUMBER` or `26.VENDOR.NUMBER` into the attribute's type and, for the latter, the vendor's two numbers.
fn parse_number(text: &str) -> Option<(u8, Option<(u32, u8)>)> {
    if let Some((vendor, kind)) = text
        .strip_prefix("26.")
        .and_then(|rest| rest.split_once('.'))
    {
        return Some((
            VENDOR_SPECIFIC,
            Some((vendor.parse().ok()?, kind.parse().ok()?)),
        ));
    }

    // User-Name (1) has its own setting, and the Message-Authenticator is computed.
    let kind: u8 = text.parse().ok()?;
    (kind > 1 && kind != MESSAGE_AUTHENTICATOR).then_some((kind, None))
}

impl fmt::Debug for Attribute {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Attribute")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}
