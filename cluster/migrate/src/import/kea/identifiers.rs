//! Converts the identifiers of Kea's host reservations.

use std::collections::BTreeSet;

use leasehold_proto::expression::kea_names;
use leasehold_proto::options::format_bytes;

use super::node::Node;
use crate::import::report::HasVerdict;
use crate::import::values;

/// A host's key and its value.
pub(super) type Identifier = (&'static str, String);

pub(super) struct Identifiers<'k> {
    /// The kinds that Kea looks up, in order.
    enabled: Vec<&'k str>,
    /// The host key that corresponds to `flex-id`.
    flex_key: Option<&'static str>,
}

impl<'k> Identifiers<'k> {
    pub(super) fn read(server: &'k Node) -> Self {
        let enabled = match server.strings(&["host-reservation-identifiers"]) {
            listed if listed.is_empty() => vec!["hw-address", "duid"],
            listed if listed == ["auto"] => vec!["hw-address", "duid", "flex-id"],
            listed => listed,
        };
        let mut hooks = server.list("hooks-libraries").iter();
        let hook = hooks.find(|hook| hook.text("library").is_some_and(|path| path.contains("flex_id")));
        Self { enabled, flex_key: hook.and_then(flex_key) }
    }

    pub(super) fn of(&self, host: &Node) -> Option<Identifier> {
        let keys = [("duid", Some("duid")), ("hw-address", Some("link_layer")), ("flex-id", self.flex_key)];
        let found = keys.into_iter().find_map(|(kind, key)| Some((kind, key, host.text(kind)?)));
        let (kind, key, text) = found.or_else(|| host.refuse("missing `duid`, `hw-address` or `flex-id`"))?;
        let key = key.or_else(|| {
            host.refuse("the flex_id hook's `identifier-expression` is missing or unsupported")
        })?;
        if !self.enabled.contains(&kind) {
            host.mark_unneeded(format!(
                "unused in Kea, because `host-reservation-identifiers` does not list {kind}"
            ));
            return None;
        }
        let bytes =
            values::parse_binary(text).or_else(|| host.refuse(format!("`{text}` is not hexadecimal")))?;
        let value = match (key, bytes.split_first_chunk()) {
            ("duid" | "link_layer", _) => {
                Vec::from_iter(bytes.iter().map(|byte| format!("{byte:02x}"))).join(":")
            }
            ("remote_id", Some((enterprise, id))) => {
                format!("{}:{}", u32::from_be_bytes(*enterprise), format_bytes(id))
            }
            _ => format_bytes(&bytes),
        };
        Some((key, value))
    }

    /// Skips DUID reservations that Kea never uses, because it first matches one for the hardware address in the DUID.
    pub(super) fn skip_shadowed(&self, reservations: &[Node]) {
        if self.enabled.iter().find(|kind| **kind != "flex-id") != Some(&"hw-address") {
            return;
        }
        let bytes = |node: &Node, key| values::parse_binary(node.text(key)?);
        let hardware: BTreeSet<Vec<u8>> =
            reservations.iter().filter_map(|node| bytes(node, "hw-address")).collect();
        for node in reservations {
            if let Some([0, 1, _, _, _, _, _, _, address @ ..] | [0, 3, _, _, address @ ..]) =
                bytes(node, "duid").as_deref()
                && hardware.contains(address)
            {
                node.mark_unneeded(
                    "unused in Kea, which matches this client to the reservation for the hardware address in \
                 its DUID",
                );
            }
        }
    }
}

/// The host key for the hook's expression, if that is the value of one relay option.
fn flex_key(hook: &Node) -> Option<&'static str> {
    let parameters = hook.get("parameters")?;
    let expression: String = parameters.text("identifier-expression")?.split_whitespace().collect();
    let whole = expression.strip_prefix("substring(").and_then(|rest| rest.strip_suffix(",0,all)"));
    let (level, rest) = whole.unwrap_or(&expression).strip_prefix("relay6[")?.split_once("].option[")?;
    let (level, option) = (level.parse::<i8>().ok()?, rest.strip_suffix("].hex")?);
    let key = match option.parse().ok().or_else(|| Some(kea_names().find(|(name, _)| *name == option)?.1))? {
        18 => "interface_id",
        37 => "remote_id",
        38 => "subscriber_id",
        _ => return None,
    };
    hook.mark_converted();
    if level != -1 {
        parameters.mark_key_changed(
            "identifier-expression",
            format!("converted to `{key}`; if several relays send it, the one nearest the client is used"),
        );
    }
    for flag in
        ["replace-client-id", "ignore-iaid"].into_iter().filter(|flag| parameters.flag(flag) == Some(true))
    {
        parameters.mark_key_skipped(flag, "leases from pools always belong to a DUID and IAID");
    }
    Some(key)
}
