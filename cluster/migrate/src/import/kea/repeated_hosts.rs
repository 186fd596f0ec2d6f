//! Merges the reservations that one client has in several subnets. Leasehold allows one host per client and link, and
//! one host per prefix.

use std::collections::{BTreeMap, BTreeSet};

use super::conversion::Conversion;
use super::node::Node;
use super::subnet::Delegations;
use crate::import::draft::Table;
use crate::import::report::HasVerdict;
use crate::import::values;

/// The most addresses and prefixes that a host can have.
const FIXED_MAX: usize = 16;

/// A reservation and the index of its table.
type Host<'k> = (&'k Node, usize);

impl<'k> Conversion<'k> {
    pub(super) fn merge_repeated_hosts(&mut self, link_count: usize, delegations: &Delegations) {
        let indexes = (0..self.tables.len()).filter(|at| self.tables[*at].is_host());
        let mut by_client: BTreeMap<_, Vec<Host<'k>>> = BTreeMap::new();
        for (&node, at) in self.hosts.iter().zip(indexes) {
            if !self.is_global(node)
                && let Some(identifier) = self.identifiers.of(node)
            {
                by_client.entry(identifier).or_default().push((node, at));
            }
        }

        for ((key, _), hosts) in by_client.into_iter().filter(|(_, hosts)| hosts.len() > 1) {
            let hosts = self.merge_within_links(hosts);

            // On a further link, the same port name may belong to another subscriber.
            let is_local_name =
                key == "interface_id" || key == "duid" && hosts[0].0.get("flex-id").is_some();
            if !is_local_name || hosts.len() == link_count {
                self.merge_across_links(key, &hosts, delegations);
            }
        }

        // `merge` leaves the tables of merged hosts without a header.
        self.tables.retain(|table| !table.header.is_empty());
    }

    /// Returns the remaining host of each link.
    fn merge_within_links(&mut self, hosts: Vec<Host<'k>>) -> Vec<Host<'k>> {
        let mut by_link = BTreeMap::new();
        for (node, at) in hosts {
            let (first, fixed) = by_link
                .entry(self.tables[at].cell("link"))
                .or_insert(((node, at), BTreeSet::new()));
            fixed.extend(node.peek_strings(&["ip-addresses", "prefixes"]));

            if first.1 != at && fixed.len() <= FIXED_MAX {
                let effect =
                    "which has the client's addresses and prefixes from all subnets of the link";
                self.merge(first.1, (node, at), effect);
            }
        }

        let mut remaining = Vec::from_iter(by_link.into_values().map(|(first, _)| first));
        remaining.sort_by_key(|(_, at)| *at);
        remaining
    }

    /// Turns hosts with the same prefixes into one without a link. Addresses and pools would tie it to one.
    fn merge_across_links(
        &mut self,
        key: &'static str,
        hosts: &[Host<'k>],
        delegations: &Delegations,
    ) {
        let mut by_prefixes: BTreeMap<BTreeSet<_>, Vec<Host<'k>>> = BTreeMap::new();
        for &(node, at) in hosts {
            let prefixes = BTreeSet::from_iter(
                node.peek_strings(&["prefixes"])
                    .into_iter()
                    .map(values::prefix),
            );
            if !prefixes.is_empty()
                && self.tables[at].cell("addresses").is_empty()
                && delegations.pool_of(node).is_none()
            {
                by_prefixes.entry(prefixes).or_default().push((node, at));
            }
        }

        // A client can have only one such host.
        let Some(copies) = by_prefixes.into_values().find(|copies| copies.len() > 1) else {
            return;
        };
        let (node, first) = copies[0];
        node.mark_changed(
            "the reservation is repeated in other subnets, so it applies on all links",
        );
        self.tables[first].remove("link");
        if self.identifiers.is_line(key) {
            self.tables[first].set("identify_by", key);
        }

        for &copy in &copies[1..] {
            self.merge(first, copy, "which applies on all links");
        }
    }

    /// Moves a host's settings to the table at `into`, and leaves its own table without a header.
    fn merge(&mut self, into: usize, (node, at): Host<'_>, effect: &str) {
        let other = std::mem::take(&mut self.tables[at]);
        let host = &mut self.tables[into];
        node.mark_changed(format!("merged into host {}, {effect}", host.name()));

        for key in absorb(host, other) {
            let reason = format!(
                "the client's first reservation has a different value for `{key}`, which is used"
            );
            match node.get(key) {
                Some(own) => own.mark_skipped(reason),
                None => node.mark_changed(reason),
            }
        }
    }
}

/// Adds what `host` lacks. Returns Kea's names for the settings in which the two conflict.
fn absorb(host: &mut Table, mut other: Table) -> BTreeSet<&'static str> {
    for key in ["addresses", "prefixes", "classes"] {
        if let Some(toml::Value::Array(items)) = other.remove(key) {
            host.extend(key, items);
        }
    }

    // A host must not list a prefix twice, even in different spellings.
    if let Some(toml::Value::Array(mut prefixes)) = host.remove("prefixes") {
        let mut seen = BTreeSet::new();
        prefixes.retain(|text| seen.insert(text.as_str().and_then(values::prefix)));
        host.set("prefixes", prefixes);
    }

    let mut conflicts = BTreeSet::new();
    for (key, kea_key) in [
        ("hostname", "hostname"),
        ("preferred_lifetime", "preferred-lifetime"),
        ("valid_lifetime", "valid-lifetime"),
    ] {
        let is_equal = host.cell(key) == other.cell(key);
        let Some(value) = other.remove(key) else {
            continue;
        };
        if host.cell(key).is_empty() {
            host.set(key, value);
        } else if !is_equal {
            conflicts.insert(kea_key);
        }
    }

    for (name, value) in other.options {
        if *host.options.entry(name).or_insert(value.clone()) != value {
            conflicts.insert("option-data");
        }
    }
    host.comments.extend(other.comments);
    host.option_comments.extend(other.option_comments);
    conflicts
}
