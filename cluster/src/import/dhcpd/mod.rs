//! Converts ISC dhcpd's configuration for DHCPv6 (docs/guides/migration.md).
//!
//! `syntax` reads the file into statements. Whoever converts one gives it a verdict. At the end `verdicts` goes through
//! all of them, so that none is passed over in silence.

mod classes;
mod expression;
mod hosts;
pub(super) mod leases;
mod links;
mod options;
mod scope;
pub(crate) mod syntax;
#[cfg(test)]
mod tests;
mod verdicts;

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::words::Prefix;

use super::draft::{Names, Table, comment, write_bounds};
use super::report::Report;
use super::{Arguments, Imported, finish};
use crate::import::report::Judged;
use options::Definitions;
use scope::Scope;
use syntax::{Statement, Token};

struct Conversion<'s> {
    definitions: Definitions,
    global: Scope<'s>,
    classes: Vec<Table>,
    /// The classes of conditions. A later one overrides an earlier one.
    of_conditions: Vec<Table>,
    /// Our names of classes by dhcpd's, and by the tests for who is let into a pool.
    class_of: BTreeMap<String, String>,
    guards: BTreeMap<String, String>,
    /// The preferred and valid lifetimes of classes.
    of_classes: Vec<[u32; 2]>,
    /// By subnet, the class that gives its options to its hosts.
    of_subnets: BTreeMap<Prefix, (String, Table)>,
    /// Links, pools and hosts.
    tables: Vec<Table>,
    links: BTreeMap<String, links::Link<'s>>,
    pools: Vec<String>,
    hosts: Vec<&'s Statement>,
    /// The hosts as they are declared, each with the scope and the link around it, and scope and link of each subnet.
    declared: Vec<(&'s Statement, Scope<'s>, Option<String>)>,
    subnets: BTreeMap<Prefix, (Scope<'s>, String)>,
    /// By the first address of each `prefix6`, its last address and its subnet.
    delegated: BTreeMap<u128, (u128, Prefix)>,
    /// The vendors of which links and pools have options, and those of which each class and host has.
    of_places: BTreeSet<u32>,
    with_vendors: Vec<(&'s Statement, Vec<u32>)>,
    class_names: Names,
    link_names: Names,
    pool_names: Names,
    host_names: Names,
}

pub(super) fn import(arguments: &Arguments) -> Result<Imported, String> {
    let root = syntax::read(&arguments.file)?;
    let (mut head, mut report) = (Vec::new(), Report::default());
    let definitions = Definitions::read(&root, &mut head);
    let mut global = Scope::default().of(&root, &definitions);
    let (mut lifetimes, mut options) = (Table::new("[lifetimes]"), Table::new("[options]"));
    global.write_times(["preferred", "valid"], &mut lifetimes);
    global.write_options(&definitions, &mut options);
    let mut conversion = Conversion::new(definitions, global.clone());
    conversion.classes(&root, &global);
    conversion.of_conditions = conversion.conditions(&root, None, &global);
    conversion.declarations(&root, &global, None);
    for (host, scope, link) in std::mem::take(&mut conversion.declared) {
        conversion.host(host, &scope, link.as_deref());
    }
    for (block, vendors) in &conversion.with_vendors {
        if let Some(vendor) = vendors.iter().find(|vendor| conversion.of_places.contains(vendor)) {
            block.change(format!(
                "its options for vendor {vendor} replace all link and pool options for that vendor, whereas \
                 dhcpd merges them; add any that are missing"
            ));
        }
    }
    let Conversion {
        classes,
        of_conditions,
        guards,
        of_classes,
        of_subnets,
        mut tables,
        links,
        pools,
        hosts,
        ..
    } = conversion;
    if !of_classes.is_empty() {
        let of_pools = links.values().flat_map(|link| link.lifetimes.iter().copied());
        let all = [of_classes, of_pools.collect(), vec![global.lifetimes()]].concat();
        let [preferred, valid] = [0, 1].map(|at| all.iter().map(|both| both[at]).collect::<Vec<_>>());
        write_bounds(&preferred, &valid, &mut lifetimes);
    }
    head.extend(
        [lifetimes, names(&root), options].into_iter().chain(classes).chain(of_conditions.into_iter().rev()),
    );
    head.extend(of_subnets.into_values().map(|(_, class)| class));
    head.extend(guards.into_iter().map(|(test, name)| {
        let mut table = Table::new("[[class]]");
        table.set("name", name);
        table.set("test", test);
        table
    }));
    let of_file = root.inside().iter().rfind(|statement| statement.is("server-duid")).and_then(server_duid);
    let duid =
        arguments.server_duid.as_ref().map(|duid| duid.as_bytes().to_vec()).or(global.server_id).or(of_file);
    if duid.is_none() {
        report.notes.push(finish::no_duid("dhcpd", "/var/lib/dhcp/dhcpd6.leases"));
    }
    if !links.is_empty() {
        report.notes.push(
            "set `link` for each interface in each frontend's node file; unlike dhcpd, Leasehold does not \
             infer the link from the interface's addresses"
                .to_owned(),
        );
    }
    if !hosts.is_empty() {
        report.notes.push(
            "dhcpd does not record fixed leases; after the migration, wait until a host has renewed before \
             reassigning its reserved address"
                .to_owned(),
        );
    }
    head.append(&mut tables);
    head.push(finish::relationship("dhcpd", arguments, pools, global.preference, duid.as_deref()));
    let rest = Some(comment(&root.take_comments())).filter(|rest| !rest.is_empty());
    let rest = rest
        .map(|rest| format!("# Other comments from the dhcpd configuration:\n#\n{rest}"))
        .unwrap_or_default();
    let (text, hosts) = finish::texts(arguments, ["", &rest], head, |at, why| hosts[at].leave_out(why));
    verdicts::collect(&root, &mut report.entries);
    Ok(Imported { text, hosts, report })
}

impl<'s> Conversion<'s> {
    fn new(definitions: Definitions, global: Scope<'s>) -> Self {
        Self {
            definitions,
            global,
            classes: Vec::new(),
            of_conditions: Vec::new(),
            class_of: BTreeMap::new(),
            guards: BTreeMap::new(),
            of_classes: Vec::new(),
            of_subnets: BTreeMap::new(),
            tables: Vec::new(),
            links: BTreeMap::new(),
            pools: Vec::new(),
            hosts: Vec::new(),
            declared: Vec::new(),
            subnets: BTreeMap::new(),
            delegated: BTreeMap::new(),
            of_places: BTreeSet::new(),
            with_vendors: Vec::new(),
            class_names: Names::default(),
            link_names: Names::default(),
            pool_names: Names::default(),
            host_names: Names::default(),
        }
    }
}

fn names(root: &Statement) -> Table {
    let mut table = Table::new("[names]");
    let is_it =
        |said: &&Statement| said.is("ddns-domainname") && matches!(said.tokens[1..], [Token::Text(_)]);
    if let Some(said) = root.inside().iter().rfind(is_it) {
        said.change("clients receive names in this domain; to enable DNS updates, also set `update`");
        table.set_with("domain", said.joined(1).trim_matches('.'), said.take_comments());
    }
    table
}

/// The DUID, if the statement leaves nothing of it to dhcpd. Source: RFC 9915 §11.
fn server_duid(statement: &Statement) -> Option<Vec<u8>> {
    let (words, last) = (statement.words(), statement.tokens.last().and_then(Token::octets));
    let number = |word: &str| word.parse().ok().map(u32::to_be_bytes);
    let head = match words.iter().map(String::as_str).collect::<Vec<_>>()[1..] {
        ["llt", "ethernet", time, _] => number(time).map(|time| [[0, 1, 0, 1], time].concat()),
        ["en", enterprise, _] => number(enterprise).map(|enterprise| [&[0, 2][..], &enterprise].concat()),
        ["ll", "ethernet", _] => Some(vec![0, 3, 0, 1]),
        [kind, _] => kind.parse::<u16>().ok().map(|kind| kind.to_be_bytes().into()),
        _ => None,
    };
    statement.take();
    let whole = head.zip(last).map(|(head, rest)| [head, rest].concat());
    whole.or_else(|| {
        statement.refuse("dhcpd generated part of the DUID; pass the complete DUID with --server-duid")
    })
}
