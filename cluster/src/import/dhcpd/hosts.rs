//! Makes hosts of dhcpd's hosts.

use std::net::Ipv6Addr;
use std::ops::Bound::Included;

use leasehold_proto::options::octets_text;
use leasehold_proto::words::Prefix;

use super::Conversion;
use super::scope::Scope;
use super::syntax::{Statement, Token};
use crate::admin::hex;
use crate::import::draft::Table;
use crate::import::report::Judged;
use crate::import::values;

fn colons(octets: &[u8]) -> String {
    octets.chunks(1).map(hex).collect::<Vec<_>>().join(":")
}

impl<'s> Conversion<'s> {
    /// dhcpd knows a host on all links, wherever it is declared. `link` only tells where its prefixes belong.
    pub(super) fn host(&mut self, block: &'s Statement, around: &Scope<'s>, link: Option<&str>) {
        let said = |key: &'static str| block.inside().iter().filter(move |statement| statement.is(key));
        let mut known_by = said("host-identifier").chain(said("hardware")).filter_map(|statement| {
            statement.take();
            Some((statement, self.identifier(statement).map_or_else(|why| statement.refuse(why), Some)?))
        });
        let Some((_, (key, value))) = known_by.next() else {
            return block.leave_out("missing `hardware` or a supported `host-identifier`");
        };
        known_by.for_each(|(other, _)| {
            other.leave_out(format!(
                "the reservation matches on {key} only; add a second reservation for this identifier"
            ))
        });
        block.take();
        let fixed = |key| {
            let all = said(key).inspect(|statement| statement.take()).map(|statement| statement.joined(1));
            all.flat_map(|all| all.split(',').map(str::to_owned).collect::<Vec<_>>()).collect::<Vec<_>>()
        };
        let (addresses, prefixes) = (fixed("fixed-address6"), fixed("fixed-prefix6"));
        let mut table = Table::new("[[host]]");
        table.set("name", self.host_names.give(&block.joined(1)));
        if addresses.is_empty() && !prefixes.is_empty() {
            let only = self.links.keys().next().filter(|_| self.links.len() == 1).map(String::as_str);
            link.or(only).into_iter().for_each(|link| table.set("link", link));
        } else if addresses.is_empty() && link.is_some() {
            block.change(
                "on other links, this host does not receive the options of the subnet in which it is \
                 declared",
            );
        }
        let subnet = self.subnet_of(addresses.first(), prefixes.first(), around);
        let has_fixed = !addresses.is_empty() || !prefixes.is_empty();
        // A lease of a pool brings the subnet's options by itself.
        let class = subnet.filter(|_| has_fixed).and_then(|subnet| self.class_of_subnet(subnet));
        table.set("classes", Vec::from_iter(class));
        let subnet = subnet.and_then(|subnet| self.subnets.get(&subnet));
        let around =
            &subnet.map_or_else(|| around.clone(), |(subnet, _)| subnet.under(around, &self.definitions));
        let inherited = subnet.map_or(&self.global, |(subnet, _)| subnet).lifetimes();
        let link = subnet.map(|(_, link)| link.as_str()).or(link);
        let links = link.map_or(self.links.range::<str, _>(..), |link| {
            self.links.range::<str, _>((Included(link), Included(link)))
        });
        let mut of_pools = links.flat_map(|(_, link)| &link.lifetimes);
        let has_all_fixed = !addresses.is_empty() && !prefixes.is_empty();
        table.set(key, value);
        table.set("addresses", addresses);
        table.set("prefixes", prefixes);
        if let Some(name) = said("ddns-hostname").find(|name| matches!(name.tokens[1..], [Token::Text(_)])) {
            name.change("the name is sent to the client; to enable DNS updates, set `update` in [names]");
            table.set("hostname", name.joined(1));
        }
        let mut scope = around.without_lifetimes().of(block, &self.definitions);
        let has_own = scope.valid.or(scope.preferred).is_some() || around.lifetimes() != inherited;
        // Without lifetimes of its own it would have those of its link's first pool.
        if has_own || has_fixed && of_pools.clone().any(|other| *other != inherited) {
            scope.valid = scope.valid.or(around.valid).or(Some((around.lifetimes()[1], block)));
            if !has_own && !self.of_classes.is_empty() {
                block.change("fixed leases use the subnet's lifetimes, even if a class sets different ones");
            }
        }
        let own = scope.write_own_lifetimes(around, &mut table);
        if own.is_some_and(|own| has_own && !has_all_fixed && of_pools.any(|of_pool| *of_pool != own)) {
            block.change(
                "the lifetimes apply only to fixed leases; for pool leases, add the host to a class that \
                 sets them",
            );
        }
        self.with_vendors.push((block, scope.vendors()));
        scope.write_options(&self.definitions, &mut table);
        table.comments = block.take_comments();
        self.hosts.push(block);
        self.tables.push(table);
    }

    /// The subnet whose parameters a host has: that of its address or prefix, the one in which it is declared, or the only one.
    fn subnet_of(
        &self,
        address: Option<&String>,
        prefix: Option<&String>,
        declared: &Scope<'_>,
    ) -> Option<Prefix> {
        let address =
            address.and_then(|text| text.parse::<Ipv6Addr>().ok()).map(|ip| Prefix::address(ip.to_bits()));
        let around = address.and_then(|address| {
            self.subnets
                .range(..=address)
                .next_back()
                .map(|(subnet, _)| *subnet)
                .filter(|subnet| subnet.contains(address))
        });
        let delegating = prefix.and_then(|text| values::prefix(text)).and_then(|prefix| {
            let (_, (last, subnet)) = self.delegated.range(..=prefix.bits()).next_back()?;
            (prefix.bits() <= *last).then_some(*subnet)
        });
        let only = self.subnets.keys().next().copied().filter(|_| self.subnets.len() == 1);
        around.or(delegating).or(declared.subnet).or(only)
    }

    /// The class with those options of a subnet that its link lacks. It comes after dhcpd's classes, which go before a subnet.
    fn class_of_subnet(&mut self, subnet: Prefix) -> Option<String> {
        let (scope, _) = self.subnets.get(&subnet).filter(|(scope, _)| scope.has_options())?;
        let (name, _) = self.of_subnets.entry(subnet).or_insert_with(|| {
            let name = self.class_names.give(&format!("hosts-of-{subnet}").replace("::", ""));
            let mut table = Table::new("[[class]]");
            table.set("name", name.as_str());
            scope.clone().write_options(&self.definitions, &mut table);
            (name, table)
        });
        Some(name.clone())
    }

    /// The key by which a statement has a host known, and its value.
    fn identifier(&self, statement: &Statement) -> Result<(&'static str, String), String> {
        let words = statement.words();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let (name, from, is_relays) = match words[..] {
            ["hardware", "ethernet", _] => {
                return Ok((
                    "link_layer",
                    colons(&statement.tokens[2].octets().ok_or("invalid hardware address")?),
                ));
            }
            [_, "option", name, _, ..] => (name, 3, false),
            [_, "v6relopt", level, name, _, ..] => (name, 4, level != "0"),
            _ => return Err("unsupported syntax".to_owned()),
        };
        let option = self.definitions.named(name)?;
        let data = option.encode(&statement.tokens[from..])?;
        if is_relays {
            statement.change(
                "if several relays supply this option, the value from the relay closest to the client is \
                 used",
            );
        } else if option.code != 1 {
            statement.change(
                "matched against options added by relays, whereas dhcpd checks only the client's message",
            );
        }
        Ok(match (option.enterprise, option.code, data.split_first_chunk::<4>()) {
            (None, 1, _) => ("duid", colons(&data)),
            (None, 18, _) => ("interface_id", octets_text(&data)),
            (None, 37, Some((number, id))) => {
                ("remote_id", format!("{}:{}", u32::from_be_bytes(*number), octets_text(id)))
            }
            (None, 38, _) => ("subscriber_id", octets_text(&data)),
            (None, 79, Some(([0, 1, ..], _))) => ("link_layer", colons(&data[2..])),
            _ => return Err(
                "unsupported identifier; a reservation can match a DUID, a hardware address, or a relay's \
                 Interface-Id, Remote-Id or Subscriber-Id"
                    .to_owned(),
            ),
        })
    }
}
