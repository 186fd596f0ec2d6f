//! Converts dhcpd's `host` declarations to host reservations.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;

use leasehold_model::options::format_bytes;
use leasehold_proto::types::Prefix;

use super::conversion::Conversion;
use super::scope::Scope;
use super::syntax::Statement;
use crate::import::draft::Table;
use crate::import::report::HasVerdict;
use crate::import::values::{self, colon_hex};

/// The addresses and prefixes that a host declaration reserves.
struct Fixed {
    addresses: Vec<String>,
    prefixes: Vec<String>,
}

impl Fixed {
    fn read(block: &Statement) -> Self {
        Self {
            addresses: listed_values(block, "fixed-address6"),
            prefixes: listed_values(block, "fixed-prefix6"),
        }
    }

    fn has_any(&self) -> bool {
        !self.addresses.is_empty() || !self.prefixes.is_empty()
    }

    fn has_both(&self) -> bool {
        !self.addresses.is_empty() && !self.prefixes.is_empty()
    }
}

/// The preferred and valid lifetimes that apply to a host without its own.
struct InheritedLifetimes<'c> {
    /// Those that dhcpd uses.
    of_subnet: [u32; 2],
    /// Those of the link and its pools, or of all links if the host has none.
    of_pools: &'c BTreeSet<[u32; 2]>,
}

impl InheritedLifetimes<'_> {
    fn any_pool_differs_from(&self, lifetimes: [u32; 2]) -> bool {
        self.of_pools.iter().any(|other| *other != lifetimes)
    }
}

fn statements<'b>(block: &'b Statement, keyword: &'b str) -> impl Iterator<Item = &'b Statement> {
    block
        .children()
        .iter()
        .filter(move |statement| statement.is(keyword))
}

/// The comma-separated values of all statements with this keyword.
fn listed_values(block: &Statement, keyword: &str) -> Vec<String> {
    let mut listed = Vec::new();
    for statement in statements(block, keyword) {
        statement.mark_converted();
        listed.extend(statement.joined(1).split(',').map(str::to_owned));
    }
    listed
}

/// How much a host copies from its subnet, and from those of its `groups` that are outside the subnet.
fn inherited_size(subnet: &Scope<'_>, groups: &Scope<'_>) -> usize {
    let outside = groups.outside(subnet).iter().map(|outer| outer.size());
    subnet.size() + outside.sum::<usize>()
}

impl<'s> Conversion<'s> {
    /// In dhcpd a host applies on all links, wherever it is declared. `link` only determines where its prefixes
    /// belong.
    pub(super) fn host(&mut self, block: &'s Statement, parent: &Scope<'s>, link: Option<&str>) {
        let Some((identifier, (key, value))) = self.first_identifier(block) else {
            return block.mark_skipped("missing `hardware` or a supported `host-identifier`");
        };
        block.mark_converted();
        let fixed = Fixed::read(block);

        let mut table = self.origins.table("[[host]]", block);
        table.set("name", self.host_names.allocate(&block.joined(1)));
        self.write_host_link(block, link, &fixed, &mut table);

        let subnet = self.subnet_of(fixed.addresses.first(), fixed.prefixes.first(), parent);
        let declared = subnet.and_then(|subnet| self.subnets.get(&subnet));
        let size = || declared.map_or(0, |(subnet, _)| inherited_size(subnet, parent));
        if !self.budget.spend(block, size) {
            return;
        }

        let hostname = self.updates.hostname(block, &parent.naming);
        // A pool lease already carries the subnet's options.
        let class = match subnet {
            Some(subnet) if fixed.has_any() => self.class_of_subnet(subnet),
            _ => None,
        };
        table.set("classes", Vec::from_iter(class));

        table.set(key, value.as_str());
        // dhcpd gives a reservation for a relay's option to any client that matches.
        let is_relay_option = identifier
            .words()
            .get(1)
            .is_some_and(|word| word == "v6relopt");
        if is_relay_option && key.ends_with("_id") && fixed.has_any() {
            table.set("identify_by", key);
        }
        table.set("addresses", fixed.addresses.clone());
        table.set("prefixes", fixed.prefixes.clone());
        if let Some(name) = hostname {
            table.set("hostname", name);
        }

        // The host inherits from the subnet of its address, wherever it is declared.
        let subnet = subnet.and_then(|subnet| self.subnets.get(&subnet));
        let parent = &subnet.map_or_else(
            || parent.clone(),
            |(subnet, _)| subnet.overlay(parent, &self.definitions),
        );
        let inherited = self.inherited_lifetimes(subnet, link);
        let mut scope = parent.without_lifetimes().child(block, &self.definitions);
        self.write_host_lifetimes(block, parent, &inherited, &fixed, &mut scope, &mut table);
        scope.write_options(&self.definitions, &mut table);
        table.comments = block.take_comments();

        scope.valid = scope.valid.or(parent.valid);
        scope.preferred = scope.preferred.or(parent.preferred);
        self.add_host_conditions(block, &scope, &mut table);

        if key == "link_layer" && fixed.has_any() {
            self.add_interface(block, table, value);
        } else {
            self.tables.push(table);
        }
    }

    /// The first statement that identifies the client, with its key and value. Reports any others as skipped.
    fn first_identifier(
        &self,
        block: &'s Statement,
    ) -> Option<(&'s Statement, (&'static str, String))> {
        let mut first = None;
        for statement in statements(block, "host-identifier").chain(statements(block, "hardware")) {
            statement.mark_converted();
            match (self.identifier(statement), &first) {
                (Err(reason), _) => statement.mark_skipped(reason),
                (Ok(found), None) => first = Some((statement, found)),
                (Ok(_), Some((_, (key, _)))) => statement.mark_skipped(format!(
                    "the reservation matches on {key} only; add a second reservation for this identifier"
                )),
            }
        }
        first
    }

    /// Names the link of a host that has only prefixes. An address implies its link.
    fn write_host_link(
        &self,
        block: &Statement,
        link: Option<&str>,
        fixed: &Fixed,
        table: &mut Table,
    ) {
        if !fixed.addresses.is_empty() {
            return;
        }

        if !fixed.prefixes.is_empty() {
            let only = self.links.keys().next().filter(|_| self.links.len() == 1);
            if let Some(link) = link.or(only.map(String::as_str)) {
                table.set("link", link);
            }
        } else if link.is_some() {
            block.mark_changed(
                "on other links, this host does not receive the options of the subnet in which it is \
                 declared",
            );
        }
    }

    /// `subnet` is the host's subnet with its link, and `link` the one in which the host is declared.
    fn inherited_lifetimes(
        &self,
        subnet: Option<&(Scope<'s>, String)>,
        link: Option<&str>,
    ) -> InheritedLifetimes<'_> {
        let link = subnet.map(|(_, link)| link.as_str()).or(link);
        InheritedLifetimes {
            of_subnet: subnet
                .map_or(&self.global, |(subnet, _)| subnet)
                .lifetimes(),
            of_pools: link
                .and_then(|link| self.links.get(link))
                .map_or(&self.link_lifetimes, |link| &link.lifetimes),
        }
    }

    /// Writes the lifetimes of a host whose fixed leases would otherwise get different ones than from dhcpd.
    fn write_host_lifetimes(
        &self,
        block: &'s Statement,
        parent: &Scope<'s>,
        inherited: &InheritedLifetimes<'_>,
        fixed: &Fixed,
        scope: &mut Scope<'s>,
        table: &mut Table,
    ) {
        let has_own =
            scope.valid.or(scope.preferred).is_some() || parent.lifetimes() != inherited.of_subnet;

        // Without explicit lifetimes, the host would use those of its link's first pool.
        if has_own || fixed.has_any() && inherited.any_pool_differs_from(inherited.of_subnet) {
            scope.valid = scope
                .valid
                .or(parent.valid)
                .or(Some((parent.lifetimes()[1], block)));
            if !has_own && !self.class_lifetimes.is_empty() {
                block.mark_changed(
                    "fixed leases use the subnet's lifetimes, even if a class sets different ones",
                );
            }
        }

        let own = scope.write_own_lifetimes(parent, table);
        if has_own
            && !fixed.has_both()
            && own.is_some_and(|own| inherited.any_pool_differs_from(own))
        {
            block.mark_changed(
                "the lifetimes apply only to fixed leases; for pool leases, add the host to a class that \
                 sets them",
            );
        }
    }

    /// dhcpd needs a host for each interface of a machine. Those that differ only in the hardware address are merged.
    fn add_interface(&mut self, block: &Statement, table: Table, address: String) {
        let settings = [
            "link",
            "addresses",
            "prefixes",
            "hostname",
            "preferred_lifetime",
            "valid_lifetime",
            "classes",
            "options",
        ];

        let at = *self
            .machines
            .entry(settings.map(|key| table.cell(key)).join("\n"))
            .or_insert(self.tables.len());
        let Some(machine) = self.tables.get_mut(at) else {
            return self.tables.push(table);
        };

        let mut addresses = match machine.remove("link_layer") {
            Some(toml::Value::Array(addresses)) => addresses,
            only => Vec::from_iter(only),
        };
        let address = address.into();
        if self.budget.spend(block, || size_of_val(&addresses[..])) && !addresses.contains(&address)
        {
            addresses.push(address);
        }
        machine.set("link_layer", addresses);

        machine.comments.extend(table.comments);
        block.mark_changed(format!(
            "merged into host {}, which has the same addresses",
            machine.name()
        ));
    }

    /// Finds the subnet that a host inherits from: the one containing its address or prefix, else the one it is
    /// declared in, else the only subnet.
    fn subnet_of(
        &self,
        address: Option<&String>,
        prefix: Option<&String>,
        declared: &Scope<'_>,
    ) -> Option<Prefix> {
        let address = address
            .and_then(|text| text.parse::<Ipv6Addr>().ok())
            .map(|ip| Prefix::address(ip.to_bits()));
        let containing = address.and_then(|address| {
            self.subnets
                .range(..=address)
                .next_back()
                .map(|(subnet, _)| *subnet)
                .filter(|subnet| subnet.contains(address))
        });

        let delegating = prefix
            .and_then(|text| values::prefix(text))
            .and_then(|prefix| {
                let (_, (last, subnet)) = self.delegated.range(..=prefix.bits()).next_back()?;
                (prefix.bits() <= *last).then_some(*subnet)
            });

        let only = if self.subnets.len() == 1 {
            self.subnets.keys().next().copied()
        } else {
            None
        };
        containing.or(delegating).or(declared.subnet).or(only)
    }

    /// Returns the class that carries the subnet's options that are not set on its link. It is placed after dhcpd's
    /// classes, which take precedence over subnets.
    fn class_of_subnet(&mut self, subnet: Prefix) -> Option<String> {
        let (scope, _) = self
            .subnets
            .get(&subnet)
            .filter(|(scope, _)| scope.has_options())?;
        let (name, _) = self.subnet_classes.entry(subnet).or_insert_with(|| {
            let name = self
                .class_names
                .allocate(&format!("hosts-of-{subnet}").replace("::", ""));
            let mut table = Table::new("[[class]]");
            table.set("name", name.as_str());
            scope.clone().write_options(&self.definitions, &mut table);
            (name, table)
        });
        Some(name.clone())
    }

    /// Converts a host identifier statement to a reservation key and value.
    fn identifier(&self, statement: &Statement) -> Result<(&'static str, String), String> {
        let words = statement.words();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let (name, from, from_relay) = match words[..] {
            ["hardware", "ethernet", _] => {
                return Ok((
                    "link_layer",
                    colon_hex(
                        &statement.tokens[2]
                            .bytes()
                            .ok_or("invalid hardware address")?,
                    ),
                ));
            }
            [_, "option", name, _, ..] => (name, 3, false),
            [_, "v6relopt", level, name, _, ..] => (name, 4, level != "0"),
            _ => return Err("unsupported syntax".to_owned()),
        };

        let option = self.definitions.by_name(name)?;
        let data = option.encode(&statement.tokens[from..])?;
        if from_relay {
            statement.mark_changed(
                "if several relays supply this option, the value from the relay closest to the client is \
                 used",
            );
        } else if option.code != 1 {
            statement.mark_changed(
                "matched against options added by relays, whereas dhcpd checks only the client's message",
            );
        }

        Ok(match (option.enterprise, option.code, data.split_first_chunk::<4>()) {
            (None, 1, _) => ("duid", colon_hex(&data)),
            (None, 18, _) => ("interface_id", format_bytes(&data)),
            (None, 37, Some((number, id))) => {
                ("remote_id", format!("{}:{}", u32::from_be_bytes(*number), format_bytes(id)))
            }
            (None, 38, _) => ("subscriber_id", format_bytes(&data)),
            (None, 79, Some(([0, 1, ..], _))) => ("link_layer", colon_hex(&data[2..])),
            _ => return Err(
                "unsupported identifier; a reservation can match a DUID, a hardware address, or a relay's \
                 Interface-Id, Remote-Id or Subscriber-Id"
                    .to_owned(),
            ),
        })
    }
}
