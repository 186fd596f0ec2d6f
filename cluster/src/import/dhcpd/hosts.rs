//! Makes hosts of dhcpd's hosts.

use std::net::Ipv6Addr;

use leasehold_proto::options::octets_text;
use leasehold_proto::words::Prefix;

use super::Conversion;
use super::scope::Scope;
use super::syntax::{Statement, Token};
use crate::admin::hex;
use crate::import::draft::Table;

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
            return block
                .leave_out("it has no `hardware`, and no `host-identifier` of a kind that is known here");
        };
        known_by.for_each(|(other, _)| {
            other.leave_out(format!("the host is known by its {key} alone: write a second host for this"))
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
            let only = Some(&self.links).filter(|links| links.len() == 1).map(|links| links[0].as_str());
            link.or(only).into_iter().for_each(|link| table.set("link", link));
        } else if addresses.is_empty() && link.is_some() {
            block.change("on other links it does not get the options of the subnet in which it is declared");
        }
        // It has the parameters of the subnet in which its address lies.
        let first =
            addresses.first().and_then(|address| address.parse::<Ipv6Addr>().ok()).filter(|_| link.is_none());
        let subnet = first.map(|address| Prefix::address(address.to_bits())).and_then(|address| {
            self.subnets.range(..=address).next_back().filter(|(subnet, _)| subnet.contains(address))
        });
        let only = self.subnets.first_key_value().filter(|_| link.is_none() && self.subnets.len() == 1);
        let is_in_subnet = subnet.or(only).is_some_and(|(_, subnet)| {
            subnet.lifetimes() == subnet.under(around, &self.definitions).lifetimes()
        });
        let around = &subnet
            .or(only)
            .map_or_else(|| around.clone(), |(_, subnet)| subnet.under(around, &self.definitions));
        let has_all_fixed = !addresses.is_empty() && !prefixes.is_empty();
        table.set(key, value);
        table.set("addresses", addresses);
        table.set("prefixes", prefixes);
        if let Some(name) = said("ddns-hostname").find(|name| matches!(name.tokens[1..], [Token::Text(_)])) {
            name.change("the host is told this name, and no DNS update is made");
            table.set("hostname", name.joined(1));
        }
        let mut scope = around.without_lifetimes().of(block, &self.definitions);
        let has_own = scope.valid.or(scope.preferred).is_some()
            || around.lifetimes() != self.global.lifetimes() && link.is_none() && !is_in_subnet;
        // Without lifetimes of its own it would have those of its link's first pool.
        if self.of_pools.iter().chain([&self.global.lifetimes()]).any(|other| *other != around.lifetimes()) {
            scope.valid = scope.valid.or(around.valid).or(Some((around.lifetimes()[1], block)));
        }
        let own = scope.write_own_lifetimes(around, &mut table);
        if own.is_some_and(|own| {
            has_own && !has_all_fixed && self.of_pools.iter().any(|of_pool| *of_pool != own)
        }) {
            block.change("its lifetimes hold only for its fixed leases. For leases of pools, put it into a class that has them");
        }
        self.with_vendors.push((block, scope.vendors()));
        scope.write_options(&self.definitions, &mut table);
        table.comments = block.take_comments();
        self.hosts.push(block);
        self.tables.push(table);
    }

    /// The key by which a statement has a host known, and its value.
    fn identifier(&self, statement: &Statement) -> Result<(&'static str, String), String> {
        let words = statement.words();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let (name, from, is_relays) = match words[..] {
            ["hardware", "ethernet", _] => {
                return Ok((
                    "link_layer",
                    colons(&statement.tokens[2].octets().ok_or("it is no hardware address")?),
                ));
            }
            [_, "option", name, _, ..] => (name, 3, false),
            [_, "v6relopt", level, name, _, ..] => (name, 4, level != "0"),
            _ => return Err("it is not understood".to_owned()),
        };
        let option = self.definitions.named(name)?;
        let data = option.encode(&statement.tokens[from..])?;
        if is_relays {
            statement.change("of the relays that tell it, the one next to the client counts");
        } else if option.code != 1 {
            statement.change(
                "it is compared with what relays say; dhcpd looks only into the client's own message",
            );
        }
        Ok(match (option.enterprise, option.code, data.split_first_chunk::<4>()) {
            (None, 1, _) => ("duid", colons(&data)),
            (None, 18, _) => ("interface_id", octets_text(&data)),
            (None, 37, Some((number, id))) => ("remote_id", format!("{}:{}", u32::from_be_bytes(*number), octets_text(id))),
            (None, 38, _) => ("subscriber_id", octets_text(&data)),
            (None, 79, Some(([0, 1, ..], _))) => ("link_layer", colons(&data[2..])),
            _ => return Err("a host is known by its DUID, its hardware address, or its relay's Interface-Id, Remote-Id or Subscriber-Id".to_owned()),
        })
    }
}
