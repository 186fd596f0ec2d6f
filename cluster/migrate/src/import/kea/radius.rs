//! Converts the `radius` hook to a `[[lookup]]` and a `[[hook]]`. These belong in the store nodes' files, so they are
//! written as a comment, and without secrets.

use std::net::{IpAddr, SocketAddr};

use leasehold_common::output::sanitize;
use leasehold_model::expression::ValueExpression;
use leasehold_model::options::format_bytes;
use leasehold_store_hooks::radius::{Attribute, AttributeValue};
use toml::Value;

use super::node::Node;
use crate::import::report::HasVerdict;
use crate::import::values;

/// The name of the lookup and of the hook.
pub(super) const NAME: &str = "radius";

const UNNEEDED: [(&str, &str); 8] = [
    (
        "dictionary",
        "attributes without a built-in name are given by number",
    ),
    ("bindaddr", "the system chooses the source address"),
    ("deadtime", "the server that answered last is asked first"),
    (
        "session-history",
        "accounting sessions are kept in the store",
    ),
    ("thread-pool-size", "Kea-specific tuning parameter"),
    ("identifier-type4", "DHCPv4 is not supported"),
    ("extract-duid", "DHCPv4 is not supported"),
    (
        "use-message-authenticator",
        "Message-Authenticator is always sent",
    ),
];

fn parameters(server: &Node) -> Option<&Node> {
    server.hook("radius")?.get("parameters")
}

/// Whether Kea asks a RADIUS server about each client.
pub(super) fn has_lookup(server: &Node) -> bool {
    let access = parameters(server).and_then(|parameters| parameters.get("access"));
    access.is_some_and(|access| !access.list("servers").is_empty())
}

/// The comment with the lines for the store nodes' files. Empty if the hook is not used.
pub(super) fn convert(server: &Node, notes: &mut Vec<String>) -> String {
    let (Some(hook), Some(parameters)) = (server.hook("radius"), parameters(server)) else {
        return String::new();
    };

    hook.mark_converted();
    for (key, reason) in UNNEEDED {
        parameters.mark_key_unneeded(key, reason);
    }
    for key in ["reselect-subnet-pool", "reselect-subnet-address"] {
        if parameters.flag(key) == Some(true) {
            parameters.mark_key_changed(
                key,
                "an answer can use every pool and prefix of the client's link",
            );
        }
    }
    if parameters.text("realm").is_some() {
        parameters.mark_key_skipped("realm", "append the realm in `user_name`");
    }
    if !parameters.list("nas-ports").is_empty() {
        parameters.mark_key_skipped(
            "nas-ports",
            "set NAS-Port in `attributes`, with ifelse() and link()",
        );
    }

    let mut lines = Vec::new();
    for (key, header, port) in [
        ("access", "[[lookup]]", 1812),
        ("accounting", "[[hook]]", 1813),
    ] {
        let Some(service) = parameters.get(key) else {
            continue;
        };
        if service.list("servers").is_empty() {
            service.mark_unneeded("unused in Kea, because it has no servers");
            continue;
        }

        service.mark_key_unneeded(
            "max-pending-requests",
            "pending requests are always limited",
        );
        let servers = Vec::from_iter(
            service
                .list("servers")
                .iter()
                .map(|server| address(server, port)),
        );
        // A sequence of three transmissions replaces `retries` of `timeout` each.
        let timeout = parameters
            .number("timeout")
            .map(|secs| format!("timeout = \"{}s\"", secs.clamp(1, 60)));
        parameters.mark_key_unneeded("retries", "a request is sent three times within `timeout`");

        lines.extend([
            header.to_owned(),
            format!("name = \"{NAME}\""),
            format!("radius = {}", Value::from(servers)),
        ]);
        lines.push(format!("secret_file = \"radius-{key}.secret\""));
        lines.push(format!(
            "user_name = {}",
            Value::from(user_name(server, parameters))
        ));
        lines.extend(timeout);
        lines.extend(attributes(service, parameters));
    }

    if lines.is_empty() {
        return String::new();
    }

    notes.push(
        "before you apply the network file, copy the RADIUS settings at its top to every store node's file. The RADIUS \
         server must accept the store nodes as clients, and send Message-Authenticator. Unlike in Kea, a rejected client gets no response, \
         a Delegated-IPv6-Prefix-Pool must name a pool or class, and \
         requests have the link's name in NAS-Port-Id instead of the subnet ID in NAS-Port"
            .to_owned(),
    );
    let lines = lines.iter().map(|line| format!("# {}\n", sanitize(line)));
    format!(
        "# Add these lines to every store node's file:\n{}\n",
        lines.collect::<String>()
    )
}

fn address(server: &Node, default_port: u16) -> String {
    let name = server.text("name").unwrap_or_default();
    let port = match server.number("port").map(u16::try_from) {
        Some(Ok(port)) => port,
        Some(Err(_)) => {
            server.mark_key_changed("port", format!("out of range, so {default_port} is used"));
            default_port
        }
        None => default_port,
    };
    server.mark_key_changed(
        "secret",
        "not copied; put it in the `secret_file`, which all servers share",
    );
    match name.parse::<IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, port).to_string(),
        Err(_) => {
            server.mark_key_changed("name", "replace the name with the server's address");
            format!("{name}:{port}")
        }
    }
}

fn mac_expression(parameters: &Node) -> &'static str {
    if parameters.flag("canonical-mac-address") == Some(true) {
        "hexstring(mac, '-')"
    } else {
        "hexstring(mac, ':')"
    }
}

fn user_name(server: &Node, parameters: &Node) -> String {
    let drops_zeros = parameters.flag("client-id-pop0") == Some(true);
    let is_text = parameters.flag("client-id-printable") == Some(true);
    let flex = server
        .hook("flex_id")
        .and_then(|hook| hook.get("parameters"));
    let line = flex.and_then(|flex| flex.text("identifier-expression"));
    let replaces_duid = flex.is_some_and(|flex| flex.flag("replace-client-id") == Some(true));

    let name = match (parameters.text("identifier-type6").unwrap_or("duid"), line) {
        ("hw-address", _) => mac_expression(parameters).to_owned(),
        ("duid", Some(line)) if replaces_duid && is_text => {
            format!("ifelse({line} == '', duid, {line})")
        }
        ("duid", Some(line)) if replaces_duid => {
            let zeros = if drops_zeros { "" } else { "0x0000 + " };
            format!("hexstring(ifelse({line} == '', duid, {zeros}{line}), ':')")
        }
        ("flex-id", Some(line)) => {
            let difference = if replaces_duid {
                "accounting records have the same User-Name as requests, instead of the pseudo-DUID"
            } else {
                "set `identify_by` on the links, or a replacement router is refused while the old one has the prefix"
            };
            parameters.mark_key_changed("identifier-type6", difference);
            line.to_owned()
        }
        ("duid", _) => "duid".to_owned(),
        _ => {
            parameters.mark_key_skipped(
                "identifier-type6",
                "expected duid, hw-address, or flex-id with its hook",
            );
            "duid".to_owned()
        }
    };

    if let Err(error) = ValueExpression::parse(&name, &[]) {
        parameters.mark_skipped(format!("correct `user_name` by hand: {error}"));
    }
    name
}

/// The lines that set `attributes`.
fn attributes(service: &Node, parameters: &Node) -> Vec<String> {
    let mut all = vec![(
        "Calling-Station-Id".to_owned(),
        AttributeValue::Expression(mac_expression(parameters).to_owned()),
    )];
    for node in service.list("attributes") {
        match attribute(node) {
            Ok(Attribute { name, value, .. }) => {
                all.retain(|(other, _)| *other != name);
                all.push((name, value));
            }
            Err(reason) => node.mark_skipped(reason),
        }
    }

    let line = |(name, value)| match value {
        AttributeValue::Text(text) => format!("attributes.\"{name}\" = {}", Value::from(text)),
        AttributeValue::Integer(number) => format!("attributes.\"{name}\" = {number}"),
        AttributeValue::Expression(text) => {
            format!("attributes.\"{name}\".expression = {}", Value::from(text))
        }
    };
    all.into_iter().map(line).collect()
}

fn attribute(node: &Node) -> Result<Attribute, String> {
    let number = node.number("type").map(|number| number.to_string());
    // Kea's dictionary has other names for these.
    let name = match (node.text("name"), number.as_deref()) {
        (Some("Password"), _) | (_, Some("2")) => "User-Password",
        (Some("NAS-Port-Id"), _) => "NAS-Port",
        (Some("NAS-Port-Id-String"), _) => "NAS-Port-Id",
        (_, Some("31")) => "Calling-Station-Id",
        (_, Some(name)) | (Some(name), _) => name,
        (None, None) => return Err("missing `name` or `type`".to_owned()),
    };

    let data = node.text("data");
    let raw = node.text("raw").and_then(values::parse_binary);
    let value = match (node.text("expr"), data, raw) {
        (Some(expression), ..) => AttributeValue::Expression(expression.to_owned()),
        _ if name == "User-Password" => {
            node.mark_changed("the password is not copied; replace the placeholder");
            AttributeValue::Text("COPY THIS FROM KEA".to_owned())
        }
        (_, Some(text), _) => {
            match text
                .parse()
                .map(|number| Attribute::new(name, AttributeValue::Integer(number)))
            {
                Ok(Ok(attribute)) => return Ok(attribute),
                _ => AttributeValue::Text(text.to_owned()),
            }
        }
        (.., Some(bytes)) if format_bytes(&bytes).starts_with("0x") => {
            AttributeValue::Expression(format_bytes(&bytes))
        }
        (.., Some(bytes)) => AttributeValue::Text(format_bytes(&bytes)),
        (None, None, None) => return Err("missing `data`, `raw` or `expr`".to_owned()),
    };

    Attribute::new(name, value).map_err(|why| format!("{name}: {why}"))
}
