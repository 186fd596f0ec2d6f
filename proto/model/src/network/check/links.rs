//! Validates links, including their prefixes, selectors and classes.

use super::checker::{Checker, check_name, id_or_position};
use super::clients::{check_class_names, selector};
use super::names::check_names;
use super::options::options;
use crate::line::IdentifyBy;
use crate::lookup::LinkLookup;
use crate::network::error::Item;
use crate::network::limits::Limits;
use crate::network::model::Link;
use hashbrown::HashSet;
use leasehold_proto::convert;
use leasehold_proto::types::{FrontendId, InvalidName, LinkId};
use leasehold_proto::v1;
use std::sync::Arc;

pub(super) fn check_links(c: &mut Checker, wire: &v1::Network) -> Vec<Link> {
    let global_names = check_names(c, Item::Global, wire.names.as_ref(), wire);
    let mut names = HashSet::with_capacity(wire.links.len());
    let mut links = Vec::with_capacity(wire.links.len());

    for (i, link) in wire.links.iter().enumerate() {
        let item = Item::Link(i);
        check_name(c, item, &link.name, &mut names);

        let mut prefixes = Vec::new();
        for raw in &link.prefixes {
            match convert::prefix(raw) {
                Ok(p) if p.len_bits() > 0 => prefixes.push(p),
                Ok(_) => c.fail(
                    item,
                    "prefixes",
                    "`::/0` would match every link; list this link's own prefixes",
                ),
                Err(e) => c.fail(item, "prefixes", e.to_string()),
            }
        }

        let selectors = link
            .selectors
            .iter()
            .filter_map(|raw| selector(c, item, raw))
            .collect();
        if !link.interface_id.is_empty() {
            c.fail(item, "interface_id", "is not supported: use `selectors`");
        }

        if link.prefix_per_relay && !link.selectors.is_empty() {
            c.fail(
                item,
                "prefix_per_relay",
                "needs each relay's link-address, so it cannot be combined with `select` or `interface_id`",
            );
        }

        let options = options(c, item, link.options.as_ref());
        check_class_names(c, item, &link.classes);
        let link_names = check_names(c, item, link.names.as_ref(), wire);
        let identify_by = match link.identify_by.as_str() {
            "" => None,
            text => IdentifyBy::parse(text)
                .map_err(|error| c.fail(item, "identify_by", error.to_string()))
                .ok(),
        };

        links.push(Link {
            id: LinkId(id_or_position(link.id, i)),
            name: link.name.clone(),
            prefixes,
            prefix_per_relay: link.prefix_per_relay,
            rapid_commit: link.rapid_commit,
            options,
            selectors,
            classes: link.classes.clone(),
            limits: Limits::default()
                .with(wire.limits.as_ref())
                .with(link.limits.as_ref()),
            reconfigure: link.reconfigure,
            require_reconfigure_accept: link.require_reconfigure_accept,
            register_addresses: link.register_addresses,
            other_servers: link.other_servers,
            names: link_names.or_else(|| global_names.clone()),
            identify_by: identify_by.map(Arc::new),
            lookup: check_lookup(c, item, link).map(Box::new),
        });
    }
    links
}

fn check_lookup(c: &mut Checker, item: Item, link: &v1::Link) -> Option<LinkLookup> {
    let policies = [
        ("lookup_unknown", &link.lookup_unknown),
        ("lookup_fallback", &link.lookup_fallback),
    ];
    let [unknown, fallback] = policies.map(|(field, class)| {
        if class.is_empty() {
            return Vec::new();
        }
        if link.lookup.is_empty() {
            c.fail(item, field, "requires `lookup`");
        } else if !c.classes.contains(class) {
            let known = c.classes.clone();
            c.unknown(
                item,
                field,
                ("class", class),
                known.iter().map(String::as_str),
            );
        }
        vec![class.clone()]
    });

    if link.lookup.is_empty() {
        return None;
    }
    if FrontendId::new(&link.lookup).is_err() {
        c.fail(item, "lookup", InvalidName(link.lookup.clone()).to_string());
    }
    Some(LinkLookup {
        name: link.lookup.clone(),
        unknown,
        fallback,
    })
}
