//! Reads the `flex_option` hook. Each action becomes a class that matches if the action applies.

use leasehold_model::expression::{Expression, ValueExpression};
use leasehold_model::options::check_path;
use leasehold_proto::v1::{ComputedOption, DhcpOptions};

use super::definitions::{DHCP6_SPACE, Definitions, enterprise, space};
use super::membership::members;
use super::node::Node;
use super::options::{OptionKey, VENDOR_OPTS};
use crate::import::report::HasVerdict;

/// The types whose text a computed option reads as `csv-format` does.
const TEXT_TYPES: [&str; 4] = ["string", "fqdn", "ipv6-address", "ipv4-address"];

pub(super) struct Action<'k> {
    pub(super) node: &'k Node,
    pub(super) key: OptionKey,
    /// It applies only if nothing else sets the option.
    pub(super) is_add: bool,
    /// The test and the expression use Kea's class names.
    pub(super) test: String,
    pub(super) options: DhcpOptions,
}

/// The actions in descending order of precedence. Kea applies them in turn, so the last `supersede` and the first `add`
/// win.
pub(super) fn read<'k>(server: &'k Node, definitions: &Definitions<'k>) -> Vec<Action<'k>> {
    let Some(hook) = server.hook("flex_option") else {
        return Vec::new();
    };
    hook.mark_converted();

    let mut actions = Vec::new();
    for entry in hook
        .get("parameters")
        .map_or(&[][..], |parameters| parameters.list("options"))
    {
        if entry.get("sub-options").is_none() {
            actions.extend(read_action(&[entry], definitions));
        } else if definitions
            .resolve(entry)
            .is_ok_and(|container| container.code == VENDOR_OPTS)
        {
            let inner = entry.list("sub-options").iter();
            actions.extend(
                inner.filter_map(|sub_option| read_action(&[sub_option, entry], definitions)),
            );
        } else {
            entry.mark_skipped("only the sub-options of option 17 can be computed");
        }
    }

    let (adding, mut all): (Vec<_>, Vec<_>) = actions.into_iter().partition(|action| action.is_add);
    all.reverse();
    all.extend(adding);
    all
}

/// `entries` has the action's entry, followed by that of its container if it is a sub-option.
fn read_action<'k>(entries: &[&'k Node], definitions: &Definitions<'k>) -> Option<Action<'k>> {
    let node = entries[0];
    let definition = definitions
        .resolve(node)
        .map_or_else(|reason| node.refuse(reason), Some)?;
    let key = match (entries.len(), enterprise(space(node))) {
        (1, _) if space(node) == DHCP6_SPACE => OptionKey::of_code(definition.code),
        (2, Some(vendor)) => OptionKey::of_vendor(vendor, definition.code),
        _ => {
            return node
                .refuse("`space` must be `dhcp6` for an option, and a vendor's for a sub-option");
        }
    };

    let path = key.path();
    if let Err(error) = check_path(&path) {
        return node.refuse(error.to_string());
    }

    let found = ["add", "supersede", "remove"]
        .into_iter()
        .find_map(|verb| Some((verb, node.text(verb)?)));
    let (verb, text) = found.or_else(|| node.refuse("missing `add`, `supersede` or `remove`"))?;
    let classes = Vec::from_iter(members(text).map(|(_, name)| name));
    let parsed = match verb {
        "remove" => Expression::parse(text, &classes).map(drop),
        _ => ValueExpression::parse(text, &classes).map(drop),
    };
    parsed.map_or_else(|error| node.refuse(error.to_string()), Some)?;

    let is_csv = node.flag("csv-format") == Some(true);
    if is_csv && !matches!(definition.types[..], [only] if TEXT_TYPES.contains(&only)) {
        return node.refuse(
            "`csv-format` is supported only for text, names and addresses; compute the bytes",
        );
    }
    for flag in ["container-add", "container-remove"] {
        if node.flag(flag) == Some(false) {
            node.mark_key_changed(flag, "option 17 is sent if and only if it has a sub-option");
        }
    }

    let mut tests = Vec::new();
    for class in entries
        .iter()
        .filter_map(|entry| entry.text("client-class"))
    {
        tests.push(format!("member('{class}')"));
    }

    let mut options = DhcpOptions::default();
    if verb == "remove" {
        tests.push(format!("({text})"));
        options.unset.push(path);
    } else {
        tests.push(format!("{text} != ''"));
        let raw = !is_csv
            && key.enterprise.is_none()
            && (definition.types != ["string"] || definition.is_array);
        options.computed.push(ComputedOption {
            path: Some(path),
            expression: text.to_owned(),
            forced: true,
            raw,
        });
    }

    Some(Action {
        node,
        key,
        is_add: verb == "add",
        test: tests.join(" and "),
        options,
    })
}
