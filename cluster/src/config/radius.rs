//! The RADIUS keys of `[[lookup]]` and `[[hook]]`.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use leasehold_config::parser::Table;
use leasehold_model::options::parse_bytes;
use leasehold_store_hooks::radius::{
    Attribute, AttributeType, AttributeValue, RadiusConfig, ResponseConfig, UserName,
};
use serde::Serialize;
use toml::de::DeValue;

use super::secrets::{check_not_removed, may_be_password};

const SERVERS_MAX: usize = 8;

/// Reads `radius`, `user_name` and `attributes`. Returns `None` if there is no valid server or no secret.
pub(super) fn read(
    table: &mut Table<'_>,
    default_port: u16,
    secret_file: Option<PathBuf>,
) -> Option<RadiusConfig> {
    if table.is_empty_list("radius") {
        table.problem(
            table.offset("radius"),
            "radius",
            "must not be empty; list the servers",
        );
    }
    let servers = table.list("radius", |text| parse_server(text, default_port));
    if let Some(excess) = servers.get(SERVERS_MAX) {
        table.problem(
            excess.at,
            "radius",
            format!("can list at most {SERVERS_MAX} servers"),
        );
    }

    let user_name = table
        .parsed("user_name", UserName::parse)
        .map(|name| name.value);

    let mut attributes = Vec::new();
    if let Some(mut listed) = table.table("attributes") {
        for (name, at, value) in listed.rest() {
            match attribute_value(value).and_then(|value| attribute(name, value)) {
                Ok(attribute) => attributes.push(attribute),
                Err(why) => listed.problem(at, name, why),
            }
        }
    }
    attributes.sort_by(|one, other| one.name.cmp(&other.name));

    if servers.is_empty() {
        return None;
    }
    Some(RadiusConfig {
        servers: servers.into_iter().map(|server| server.value).collect(),
        secret_file: secret_file?,
        user_name: user_name.or_else(|| UserName::parse("duid").ok())?,
        attributes,
        responses: ResponseConfig::default(),
    })
}

/// Replaces the errors that would quote a password: those about expressions and hex digits.
fn attribute(name: &str, value: AttributeValue) -> Result<Attribute, String> {
    AttributeType::parse(name)?;
    let unquoted = match &value {
        _ if !may_be_password(name) => None,
        AttributeValue::Expression(_) => {
            Some("invalid expression, which is not shown because it may contain a password")
        }
        AttributeValue::Text(text) if parse_bytes(text).is_err() => {
            Some("expected pairs of hex digits after `0x`")
        }
        _ => None,
    };
    Attribute::new(name, value).map_err(|why| unquoted.map_or(why, str::to_owned))
}

/// Parses an IP address with an optional port. The error does not quote the text, because other programs take the
/// secret after the address.
fn parse_server(text: &str, default_port: u16) -> Result<SocketAddr, String> {
    let server = match text.parse::<IpAddr>() {
        Ok(ip) => Some(SocketAddr::new(ip, default_port)),
        Err(_) => text.parse::<SocketAddr>().ok(),
    };
    server.filter(|server| server.port() != 0).ok_or_else(|| {
        format!("an entry is not an address such as \"192.0.2.1:{default_port}\" or \"[2001:db8::1]:{default_port}\"")
    })
}

/// Reads the keys that only a lookup has.
pub(super) fn read_responses(table: &mut Table<'_>) -> ResponseConfig {
    let mut config = ResponseConfig::default();
    if let Some(is_required) = table.bool("require_message_authenticator") {
        config.require_message_authenticator = is_required.value;
    }
    if let Some(message) = table.parsed("session_limit_message", |text| {
        Ok::<_, String>(text.to_owned())
    }) {
        config.session_limit_message = message.value;
    }
    for selector in table.list("select_by", AttributeType::parse) {
        config.select_by.push(selector.value);
    }
    config
}

fn attribute_value(value: &DeValue<'_>) -> Result<AttributeValue, String> {
    let expression = value
        .as_table()
        .filter(|table| table.len() == 1)
        .and_then(|table| {
            table
                .iter()
                .find(|(key, _)| key.get_ref() == "expression")?
                .1
                .get_ref()
                .as_str()
        });

    match (value, expression) {
        (_, Some(expression)) => Ok(AttributeValue::Expression(expression.to_owned())),
        (DeValue::String(text), _) => Ok(AttributeValue::Text(check_not_removed(text)?.to_owned())),
        (DeValue::Integer(number), _) => u32::from_str_radix(number.as_str(), number.radix())
            .map(AttributeValue::Integer)
            .map_err(|_| format!("must be from 0 to {}", u32::MAX)),
        _ => Err("must be a string, an integer or { expression = \"…\" }; put a name with dots in quotes"
            .to_owned()),
    }
}

/// The serialized form.
#[derive(Serialize)]
pub(super) struct RadiusText<'c> {
    radius: &'c [SocketAddr],
    secret_file: &'c Path,
    user_name: &'c str,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<&'c str, toml::Value>,
}

impl<'c> RadiusText<'c> {
    pub(super) fn new(config: &'c RadiusConfig) -> Self {
        let text = |Attribute { name, value, .. }: &'c Attribute| match value {
            AttributeValue::Text(text) => (name.as_str(), text.as_str().into()),
            AttributeValue::Integer(number) => (name.as_str(), (*number).into()),
            AttributeValue::Expression(text) => (
                name.as_str(),
                BTreeMap::from([("expression", text.as_str())]).into(),
            ),
        };
        Self {
            radius: &config.servers,
            secret_file: &config.secret_file,
            user_name: &config.user_name.text,
            attributes: config.attributes.iter().map(text).collect(),
        }
    }
}
