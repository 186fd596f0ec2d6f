//! Converts the identifiers of Kea's host reservations.

use std::collections::BTreeSet;

use leasehold_model::expression::kea_names;
use leasehold_model::line::{IdentifyBy, PSEUDO_DUID_TYPE};
use leasehold_model::options::format_bytes;

use super::node::Node;
use crate::import::report::HasVerdict;
use crate::import::values;

/// An `identify_by` that only ignores the IAID.
const BY_DUID: &str = "duid";

/// A host's key and its value.
pub(super) type Identifier = (&'static str, String);

pub(super) struct Identifiers<'k> {
    /// The kinds that Kea looks up, in order.
    enabled: Vec<&'k str>,
    /// The host key that corresponds to `flex-id`.
    flex_key: Option<&'static str>,
    /// The `identify_by` of every link.
    pub(super) identify_by: Option<&'k str>,
}

impl<'k> Identifiers<'k> {
    pub(super) fn read(server: &'k Node) -> Self {
        let enabled = match server.strings(&["host-reservation-identifiers"]) {
            listed if listed.is_empty() => vec!["hw-address", "duid"],
            listed if listed == ["auto"] => vec!["hw-address", "duid", "flex-id"],
            listed => listed,
        };

        let hook = server.hook("flex_id");
        let mut flex_key = hook.and_then(flex_key);
        let identify_by = hook.and_then(identify_by);
        // Any other expression is matched through the pseudo-DUID.
        if identify_by.is_some_and(|setting| setting != BY_DUID) {
            flex_key.get_or_insert("duid");
        }

        Self {
            enabled,
            flex_key,
            identify_by,
        }
    }

    /// Whether Kea gives a reservation with this key to any client on its line.
    pub(super) fn is_line(&self, key: &str) -> bool {
        key != "duid"
            && self.flex_key == Some(key)
            && self.identify_by.is_some_and(|setting| setting != BY_DUID)
    }

    pub(super) fn of(&self, host: &Node) -> Option<Identifier> {
        let keys = [
            ("duid", Some("duid")),
            ("hw-address", Some("link_layer")),
            ("flex-id", self.flex_key),
        ];
        let found = keys
            .into_iter()
            .find_map(|(kind, key)| Some((kind, key, host.text(kind)?)));
        let (kind, key, text) =
            found.or_else(|| host.refuse("missing `duid`, `hw-address` or `flex-id`"))?;
        let key = key.or_else(|| {
            host.refuse("the flex_id hook's `identifier-expression` is missing or unsupported")
        })?;

        if !self.enabled.contains(&kind) {
            host.mark_unneeded(format!(
                "unused in Kea, because `host-reservation-identifiers` does not list {kind}"
            ));
            return None;
        }

        let mut bytes = values::parse_binary(text)
            .or_else(|| host.refuse(format!("`{text}` is not hexadecimal")))?;
        if (kind, key) == ("flex-id", "duid") {
            bytes.splice(..0, PSEUDO_DUID_TYPE);
        }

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
        let hardware: BTreeSet<Vec<u8>> = reservations
            .iter()
            .filter_map(|node| bytes(node, "hw-address"))
            .collect();
        for node in reservations {
            // A DUID-LLT or DUID-LL ends in the hardware address.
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
    let expression: String = parameters
        .text("identifier-expression")?
        .split_whitespace()
        .collect();
    let whole = expression
        .strip_prefix("substring(")
        .and_then(|rest| rest.strip_suffix(",0,all)"));
    let (level, rest) = whole
        .unwrap_or(&expression)
        .strip_prefix("relay6[")?
        .split_once("].option[")?;
    let level = level.parse::<i8>().ok()?;
    let option = rest.strip_suffix("].hex")?;

    let key = match option
        .parse()
        .ok()
        .or_else(|| Some(kea_names().find(|(name, _)| *name == option)?.1))?
    {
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
    Some(key)
}

/// The setting that identifies clients as `replace-client-id` and `ignore-iaid` do.
fn identify_by(hook: &Node) -> Option<&str> {
    let parameters = hook.get("parameters")?;
    let replaces = parameters.flag("replace-client-id") == Some(true);
    let ignores_iaid = parameters.flag("ignore-iaid") == Some(true);
    let expression = parameters.text("identifier-expression").unwrap_or_default();
    if !replaces || expression.is_empty() {
        if ignores_iaid && expression.is_empty() {
            hook.mark_converted();
        }
        return ignores_iaid.then_some(BY_DUID);
    }

    if let Err(error) = IdentifyBy::parse(expression) {
        parameters.mark_key_skipped(
            "replace-client-id",
            format!("cannot be converted to `identify_by`: {error}"),
        );
        return ignores_iaid.then_some(BY_DUID);
    }

    hook.mark_converted();
    let iaid = if ignores_iaid {
        "Clients whose messages lack the identifier are renumbered once, unless their IAID is 0"
    } else {
        "A router with a new IAID keeps its leases too"
    };
    parameters.mark_key_changed(
        "replace-client-id",
        format!(
            "converted to `identify_by`. Reservations by DUID now also apply to clients on a line, and an Interface-Id \
             alone identifies a line only at one relay. {iaid}"
        ),
    );
    Some(expression)
}
