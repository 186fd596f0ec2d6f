//! Converts Kea's settings for the DNS names sent to clients. Kea sends names even when DNS updates are disabled.

use super::ddns::Updates;
use super::node::{Node, Scopes, inherited};
use super::subnet::Subnet;
use crate::import::draft::Table;
use crate::import::report::HasVerdict;

#[derive(PartialEq)]
struct NameSettings<'k> {
    domain: Option<&'k str>,
    prefix: &'k str,
    replace: bool,
    updates: Updates,
}

impl<'k> NameSettings<'k> {
    fn from_scopes(scopes: &Scopes<'k>) -> Self {
        let text = |key| inherited(scopes, key, Node::text);
        let prefix = text("ddns-generated-prefix").filter(|(prefix, scope)| {
            let is_valid =
                prefix.len() <= 23 && prefix.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
            if !is_valid {
                scope.mark_key_skipped(
                    "ddns-generated-prefix",
                    "the prefix is limited to 23 letters, digits and hyphens; `myhost` is used instead",
                );
            }
            is_valid
        });
        let mode = text("ddns-replace-client-name");
        if let Some(("always" | "when-not-present", scope)) = mode {
            scope.mark_key_changed(
                "ddns-replace-client-name",
                "a client receives a name only if it sends the Client FQDN option",
            );
        }
        Self {
            domain: text("ddns-qualifying-suffix").map(|(domain, _)| domain.trim_matches('.')),
            prefix: prefix.map_or("myhost", |(prefix, _)| prefix),
            replace: matches!(mode, Some(("always" | "when-present", _))),
            updates: Updates::from_scopes(scopes),
        }
    }

    fn table(&self, header: &'static str) -> Table {
        let mut table = Table::new(header);
        self.domain.into_iter().for_each(|domain| table.set("domain", domain));
        table.set("prefix", self.prefix);
        if self.replace {
            table.set("replace", true);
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
    for other in others.iter().filter(|other| NameSettings::from_scopes(&other.scopes) != names) {
        other.scopes[0].mark_changed("the DNS name settings of the link's first subnet are used instead");
    }
    (names != NameSettings::from_scopes(&first.scopes[first.local_scopes().len()..]))
        .then(|| names.table("[link.names]"))
}

/// Kea appends the domain to a reserved name unless it ends in a dot or in that domain.
pub(super) fn qualify_hostname(name: &str, scopes: &Scopes<'_>) -> String {
    match NameSettings::from_scopes(scopes).domain {
        Some(domain) if !name.ends_with('.') && !name.ends_with(&format!(".{domain}")) => {
            format!("{name}.{domain}")
        }
        _ => name.to_owned(),
    }
}
