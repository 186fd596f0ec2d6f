//! Converts what Kea's file says of the names that clients are told. Kea tells them also without DNS updates.

use super::links::Subnet;
use super::node::{Node, Scopes, inherited};
use crate::import::draft::Table;
use crate::import::report::Judged;

#[derive(PartialEq)]
struct Names<'k> {
    domain: Option<&'k str>,
    prefix: &'k str,
    replace: bool,
}

impl<'k> Names<'k> {
    fn of(scopes: &Scopes<'k>) -> Self {
        let text = |key| inherited(scopes, key, Node::text);
        let prefix = text("ddns-generated-prefix").filter(|(prefix, scope)| {
            let fits = prefix.len() <= 23
                && prefix.bytes().all(|octet| octet.is_ascii_alphanumeric() || octet == b'-');
            if !fits {
                scope.refuse_key(
                    "ddns-generated-prefix",
                    "the prefix is limited to 23 letters, digits and hyphens; `myhost` is used instead",
                );
            }
            fits
        });
        let mode = text("ddns-replace-client-name");
        if let Some(("always" | "when-not-present", scope)) = mode {
            scope.change_key(
                "ddns-replace-client-name",
                "a client receives a name only if it sends the Client FQDN option",
            );
        }
        Self {
            domain: text("ddns-qualifying-suffix").map(|(domain, _)| domain.trim_matches('.')),
            prefix: prefix.map_or("myhost", |(prefix, _)| prefix),
            replace: matches!(mode, Some(("always" | "when-present", _))),
        }
    }

    fn table(&self, head: &'static str) -> Table {
        let mut table = Table::new(head);
        self.domain.into_iter().for_each(|domain| table.set("domain", domain));
        table.set("prefix", self.prefix);
        if self.replace {
            table.set("replace", true);
        }
        table
    }
}

pub(super) fn of_server(server: &Node) -> Table {
    Names::of(&[server]).table("[names]")
}

/// The table of a link, if its first subnet says something else than the server.
pub(super) fn of_link(subnets: &[Subnet<'_>]) -> Option<Table> {
    let (first, others) = subnets.split_first()?;
    let names = Names::of(&first.scopes);
    for other in others.iter().filter(|other| Names::of(&other.scopes) != names) {
        other.scopes[0].change("the DNS name settings of the link's first subnet are used instead");
    }
    (names != Names::of(&first.scopes[first.own().len()..])).then(|| names.table("[link.names]"))
}

/// Kea completes a reserved name unless it ends in a dot, or in the domain.
pub(super) fn of_host(name: &str, scopes: &Scopes<'_>) -> String {
    match Names::of(scopes).domain {
        Some(domain) if !name.ends_with('.') && !name.ends_with(&format!(".{domain}")) => {
            format!("{name}.{domain}")
        }
        _ => name.to_owned(),
    }
}
