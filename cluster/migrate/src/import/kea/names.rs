//! Converts Kea's settings for the DNS names sent to clients. Kea sends names even when DNS updates are disabled.

use leasehold_model::expression::ValueExpression;
use leasehold_model::network::names::correct_hostname;

use super::ddns::Updates;
use super::node::{Json, Node, Scopes, inherited};
use super::subnet::Subnet;
use crate::import::draft::Table;
use crate::import::report::HasVerdict;

#[derive(PartialEq)]
struct NameSettings<'k> {
    domain: Option<String>,
    prefix: &'k str,
    replace: bool,
    rule: Option<&'k str>,
    updates: Updates,
}

impl<'k> NameSettings<'k> {
    fn from_scopes(scopes: &Scopes<'k>) -> Self {
        let prefix = setting(scopes, "ddns-generated-prefix").filter(|(prefix, node)| {
            let is_valid = (1..=23).contains(&prefix.len())
                && prefix.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
            if !is_valid {
                node.mark_changed(
                    "the prefix must be 1 to 23 letters, digits and hyphens; `myhost` is used instead",
                );
            }
            is_valid
        });

        let mode = setting(scopes, "ddns-replace-client-name");
        if let Some(("always" | "when-not-present", node)) = mode {
            node.mark_changed("a client receives a name only if it sends the Client FQDN option");
        }
        for (key, default) in [
            ("hostname-char-set", "[^A-Za-z0-9.-]"),
            ("hostname-char-replacement", ""),
        ] {
            if let Some((_, node)) = setting(scopes, key).filter(|(text, _)| *text != default) {
                node.mark_changed(
                    "characters other than letters, digits and hyphens are always removed from client names",
                );
            }
        }

        let suffix =
            setting(scopes, "ddns-qualifying-suffix").filter(|(suffix, _)| !suffix.is_empty());
        let domain = suffix.and_then(|(suffix, node)| {
            node.mark_changed(
                "unlike in Kea, the suffix is also appended to a fully qualified name with a single \
                 label, and replaces any other domain in a client's name if the server updates the DNS",
            );
            if suffix.contains(char::is_uppercase) {
                node.mark_changed(
                    "names that already end in the suffix are recognised regardless of case",
                );
            }
            corrected(suffix.trim_matches('.'), node)
        });

        Self {
            domain,
            prefix: prefix.map_or("myhost", |(prefix, _)| prefix),
            replace: matches!(mode, Some(("always" | "when-present", _))),
            rule: rule(scopes),
            updates: Updates::from_scopes(scopes),
        }
    }

    fn table(&self, header: &'static str) -> Table {
        let mut table = Table::new(header);
        if let Some(domain) = self.domain.as_deref() {
            table.set("domain", domain);
        }
        table.set("prefix", self.prefix);
        if self.replace {
            table.set("replace", true);
        }
        if let Some(rule) = self.rule {
            table.set("rule", rule);
        }
        self.updates.write(&mut table);
        table
    }
}

pub(super) fn global_table(server: &Node) -> Table {
    NameSettings::from_scopes(&[server]).table("[names]")
}

/// Returns a table if the settings of the link's first subnet differ from the global ones.
pub(super) fn link_table(subnets: &[Subnet<'_>]) -> Option<Table> {
    let (first, others) = subnets.split_first()?;
    let names = NameSettings::from_scopes(&first.scopes);
    for other in others
        .iter()
        .filter(|other| NameSettings::from_scopes(&other.scopes) != names)
    {
        other.scopes[0]
            .mark_changed("the DNS name settings of the link's first subnet are used instead");
    }
    (names != NameSettings::from_scopes(&first.scopes[first.local_scopes().len()..]))
        .then(|| names.table("[link.names]"))
}

/// The `hostname-expr` of the `ddns_tuning` hook. That of a subnet replaces it, even if it is empty.
fn rule<'k>(scopes: &Scopes<'k>) -> Option<&'k str> {
    const KEY: &str = "hostname-expr";
    let hook = scopes.last()?.hook("ddns_tuning")?;
    hook.mark_converted();

    let context = scopes[0].get("subnet").and(scopes[0].get("user-context"));
    let own = context
        .and_then(|context| context.get("ddns-tuning"))
        .filter(|own| own.get(KEY).is_some());
    if own.is_some()
        && let Some(context) = context
        && let Json::Map(members) = &context.value
    {
        context.mark_converted();
        for (_, other) in members.iter().filter(|(key, _)| key != "ddns-tuning") {
            other.mark_unneeded("not used by the server");
        }
    }

    let holder = own.or(hook.get("parameters"))?;
    let text = holder.text(KEY)?;
    let node = holder.get(KEY)?;
    ValueExpression::parse(text, &[]).map_or_else(|error| node.refuse(error.to_string()), Some)?;
    node.mark_changed(
        "converted to `rule`; unlike in Kea, a reservation's `hostname` takes precedence",
    );
    Some(text)
}

/// The innermost value of a parameter, which may be empty, and its node.
fn setting<'k>(scopes: &Scopes<'k>, key: &str) -> Option<(&'k str, &'k Node)> {
    let read =
        |scope: &'k Node, key: &str| Some((scope.text(key).unwrap_or_default(), scope.get(key)?));
    // Older versions have these parameters in `dhcp-ddns`, without the prefix.
    let old = scopes
        .last()?
        .get("dhcp-ddns")
        .and_then(|node| read(node, key.trim_start_matches("ddns-")));
    inherited(scopes, key, read).map(|(found, _)| found).or(old)
}

fn corrected(name: &str, node: &Node) -> Option<String> {
    let valid = correct_hostname(name).or_else(|| node.refuse("invalid DNS name"))?;
    if valid != name {
        node.mark_changed(format!("corrected to {valid}, which is a valid host name"));
    }
    Some(valid)
}

/// A reservation's name. Kea appends the domain unless the name ends in a dot or in that domain.
pub(super) fn hostname(host: &Node, scopes: &Scopes<'_>) -> Option<String> {
    let node = host.get("hostname")?;
    let name = corrected(host.text("hostname")?, node)?;

    let is_global = scopes.len() == 1;
    if is_global {
        // The frontend appends the domain of the client's link.
        if !name.contains('.') {
            return Some(name);
        }
        node.mark_changed("a subnet's `ddns-qualifying-suffix` is not appended to this name");
    }

    let is_missing = |domain: &String| {
        !format!(".{}", name.trim_end_matches('.')).ends_with(&format!(".{domain}"))
    };
    match NameSettings::from_scopes(scopes).domain.filter(is_missing) {
        Some(_) if name.ends_with('.') => node.mark_changed(
            "the final dot prevents qualification, whereas Kea 2.2 still appends the suffix",
        ),
        Some(domain) => return Some(format!("{name}.{domain}")),
        None => {}
    }
    Some(name)
}
