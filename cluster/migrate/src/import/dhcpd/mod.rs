//! Converts an ISC dhcpd DHCPv6 configuration (docs/guides/migration.md).
//!
//! `syntax` parses the file into statements, and each converter records a verdict on those it handles. `verdicts`
//! then visits every statement, so that none is silently ignored.

mod classes;
mod conversion;
mod expression;
mod hosts;
pub(super) mod leases;
mod links;
mod options;
mod scope;
mod syntax;
mod verdicts;

#[cfg(test)]
mod tests;

use super::draft::{Table, comment, write_bounds};
use super::finish::{self, Imported, Settings};
use super::report::{HasVerdict, Report};
use conversion::Conversion;
use options::Definitions;
use scope::Scope;
use syntax::{Statement, Token};

pub(super) fn import(settings: &Settings) -> Result<Imported, String> {
    let root = syntax::read(&settings.file)?;
    let (mut head, mut report) = (Vec::new(), Report::default());
    let definitions = Definitions::read(&root, &mut head);
    let mut global = Scope::default().child(&root, &definitions);
    let (mut lifetimes, mut options) = (Table::new("[lifetimes]"), Table::new("[options]"));
    global.write_times(["preferred", "valid"], &mut lifetimes);
    global.write_options(&definitions, &mut options);
    let mut conversion = Conversion::new(definitions, global.clone());
    conversion.classes(&root, &global);
    conversion.condition_classes = conversion.conditions(&root, None, &global);
    conversion.declarations(&root, &global, None);
    for (host, scope, link) in std::mem::take(&mut conversion.declared_hosts) {
        conversion.host(host, &scope, link.as_deref());
    }
    for (block, vendors) in &conversion.block_vendors {
        if let Some(vendor) = vendors.iter().find(|vendor| conversion.link_vendors.contains(vendor)) {
            block.mark_changed(format!(
                "its options for vendor {vendor} replace all link and pool options for that vendor, whereas \
                 dhcpd merges them; add any that are missing"
            ));
        }
    }
    let Conversion {
        classes,
        condition_classes,
        guards,
        class_lifetimes,
        subnet_classes,
        mut tables,
        links,
        pools,
        origins,
        ..
    } = conversion;
    if !class_lifetimes.is_empty() {
        let pool_lifetimes = links.values().flat_map(|link| link.lifetimes.iter().copied());
        let all = [class_lifetimes, pool_lifetimes.collect(), vec![global.lifetimes()]].concat();
        let [preferred, valid] = [0, 1].map(|at| all.iter().map(|both| both[at]).collect::<Vec<_>>());
        write_bounds(&preferred, &valid, &mut lifetimes);
    }
    head.extend(
        [lifetimes, names_table(&root), options]
            .into_iter()
            .chain(classes)
            .chain(condition_classes.into_iter().rev()),
    );
    head.extend(subnet_classes.into_values().map(|(_, class)| class));
    head.extend(guards.into_iter().map(|(test, name)| {
        let mut table = Table::new("[[class]]");
        table.set("name", name);
        table.set("test", test);
        table
    }));
    let configured_duid =
        root.children().iter().rfind(|statement| statement.is("server-duid")).and_then(server_duid);
    let duid = settings
        .server_duid
        .as_ref()
        .map(|duid| duid.as_bytes().to_vec())
        .or(global.server_id)
        .or(configured_duid);
    if duid.is_none() {
        report.notes.push(finish::missing_duid_note("dhcpd", "/var/lib/dhcp/dhcpd6.leases"));
    }
    if !links.is_empty() {
        report.notes.push(
            "set `link` for each interface in each frontend's node file; unlike dhcpd, Leasehold does not \
             infer the link from the interface's addresses"
                .to_owned(),
        );
    }
    if tables.iter().any(Table::is_host) {
        report.notes.push(
            "dhcpd does not record fixed leases; after the migration, wait until a host has renewed before \
             reassigning its reserved address"
                .to_owned(),
        );
    }
    head.append(&mut tables);
    head.push(finish::relationship("dhcpd", settings, pools, global.preference, duid.as_deref()));
    let rest = Some(comment(&root.take_comments())).filter(|rest| !rest.is_empty());
    let rest = rest
        .map(|rest| format!("# Other comments from the dhcpd configuration:\n#\n{rest}"))
        .unwrap_or_default();
    let (text, hosts) = finish::render(settings, ["", &rest], head, &origins, &mut report);
    verdicts::collect(&root, &mut report.entries);
    Ok(Imported { text, hosts, keys: Default::default(), report })
}

fn names_table(root: &Statement) -> Table {
    let mut table = Table::new("[names]");
    let is_domain = |statement: &&Statement| {
        statement.is("ddns-domainname") && matches!(statement.tokens[1..], [Token::Text(_)])
    };
    if let Some(statement) = root.children().iter().rfind(is_domain) {
        statement
            .mark_changed("clients receive names in this domain; to enable DNS updates, also set `update`");
        table.set_with_comments("domain", statement.joined(1).trim_matches('.'), statement.take_comments());
    }
    table
}

/// Returns the DUID (RFC 9915 §11) if the statement specifies all of it.
fn server_duid(statement: &Statement) -> Option<Vec<u8>> {
    let (words, last) = (statement.words(), statement.tokens.last().and_then(Token::bytes));
    let number = |word: &str| word.parse().ok().map(u32::to_be_bytes);
    let head = match words.iter().map(String::as_str).collect::<Vec<_>>()[1..] {
        ["llt", "ethernet", time, _] => number(time).map(|time| [[0, 1, 0, 1], time].concat()),
        ["en", enterprise, _] => number(enterprise).map(|enterprise| [&[0, 2][..], &enterprise].concat()),
        ["ll", "ethernet", _] => Some(vec![0, 3, 0, 1]),
        [kind, _] => kind.parse::<u16>().ok().map(|kind| kind.to_be_bytes().into()),
        _ => None,
    };
    statement.mark_converted();
    let duid = head.zip(last).map(|(head, rest)| [head, rest].concat());
    duid.or_else(|| {
        statement.refuse("dhcpd generated part of the DUID; pass the complete DUID with --server-duid")
    })
}
