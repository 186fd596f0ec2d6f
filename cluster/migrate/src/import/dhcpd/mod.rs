//! Converts an ISC dhcpd DHCPv6 configuration (docs/guides/migration.md).
//!
//! `syntax` parses the file into statements, and each converter records a verdict on those it handles. `verdicts`
//! then visits every statement, so that none is silently ignored.

mod budget;
mod classes;
mod conversion;
mod expression;
mod host_conditions;
mod hosts;
mod layout;
pub(super) mod leases;
mod links;
mod names;
mod options;
mod scope;
mod spaces;
mod syntax;
mod verdicts;

#[cfg(test)]
mod tests;

use super::draft::{Table, comment, write_bounds};
use super::finish::{self, Imported, Settings};
use super::report::{HasVerdict, Report};
use conversion::Conversion;
use layout::Layout;
use names::Updates;
use options::Definitions;
use scope::Scope;
use syntax::{Statement, Token};

pub(super) fn import(settings: &Settings) -> Result<Imported, String> {
    let root = syntax::read(&settings.file)?;
    let mut head = Vec::new();
    let mut report = Report::default();

    let definitions = Definitions::read(&root, &mut head);
    let mut global = Scope::default().child(&root, &definitions);
    let mut lifetimes = Table::new("[lifetimes]");
    let mut options = Table::new("[options]");
    global.write_times(["preferred", "valid"], &mut lifetimes);
    global.write_options(&definitions, &mut options);

    let mut conversion = Conversion {
        definitions,
        global: global.clone(),
        updates: Updates::new(&global.naming),
        ..Conversion::default()
    };
    let (zones, keys) = conversion.updates.zones_and_keys(&root);
    let names = conversion
        .updates
        .table("[names]", &global.naming, &conversion.definitions);

    convert_declarations(&mut conversion, &root, &global)?;

    let Conversion {
        classes,
        condition_classes,
        host_conditions,
        guards,
        class_lifetimes,
        subnet_classes,
        mut tables,
        link_lifetimes,
        abbreviations,
        updates,
        origins,
        ..
    } = conversion;

    if !class_lifetimes.is_empty() {
        let all = [
            class_lifetimes,
            Vec::from_iter(link_lifetimes),
            vec![global.lifetimes()],
        ]
        .concat();
        let [preferred, valid] =
            [0, 1].map(|at| all.iter().map(|both| both[at]).collect::<Vec<_>>());
        write_bounds(&preferred, &valid, &mut lifetimes);
    }

    let mut server = Table::new("[server]");
    if names::names_hosts(&root) {
        server.set("name_if_requested", true);
    }

    // The order of the classes matters, because the first one that sets a value wins.
    head.extend(
        [server, lifetimes, names, options]
            .into_iter()
            .chain(zones)
            .chain(abbreviations)
            .chain(host_conditions.into_classes())
            .chain(classes)
            .chain(condition_classes.into_iter().rev()),
    );
    head.extend(subnet_classes.into_values().map(|(_, class)| class));
    head.extend(
        guards
            .into_iter()
            .map(|(test, name)| classes::test_class(&name, test)),
    );

    let duid = choose_duid(settings, &root, &global);
    report.notes.extend(notes(duid.is_some(), &tables));

    head.append(&mut tables);
    head.push(finish::relationship(
        "dhcpd",
        settings,
        global.preference,
        duid.as_deref(),
    ));

    let rest = Some(comment(&root.take_comments())).filter(|rest| !rest.is_empty());
    let rest = rest
        .map(|rest| format!("# Other comments from the dhcpd configuration:\n#\n{rest}"))
        .unwrap_or_default();
    let (text, hosts) = finish::render(
        settings,
        [&leasequery(&root), &rest],
        head,
        &origins,
        &mut report,
    );

    verdicts::collect(&root, updates.style.is_some(), &mut report.entries);
    Ok(Imported {
        text,
        hosts,
        keys,
        report,
    })
}

/// Converts the classes, links, pools and hosts. Fails if the result would be too large.
fn convert_declarations<'s>(
    conversion: &mut Conversion<'s>,
    root: &'s Statement,
    global: &Scope<'s>,
) -> Result<(), String> {
    conversion.layout = Layout::new(root, &mut conversion.budget);
    conversion.classes(root, global);
    conversion.condition_classes = conversion.conditions(root, None, global);
    conversion.declarations(root, global, None, None);

    // Hosts come last, because they inherit from subnets that may be declared after them.
    conversion.link_lifetimes = conversion
        .links
        .values()
        .flat_map(|link| &link.lifetimes)
        .copied()
        .collect();
    for (host, scope, link) in std::mem::take(&mut conversion.declared_hosts) {
        conversion.host(host, &scope, link.as_deref());
    }

    conversion.budget.error.take().map_or(Ok(()), Err)
}

/// The server DUID: from the command line, else from the Server ID option, else from `server-duid`.
fn choose_duid(settings: &Settings, root: &Statement, global: &Scope<'_>) -> Option<Vec<u8>> {
    // Read the statement even if it is overridden, so that it gets a verdict.
    let configured = root
        .children()
        .iter()
        .rfind(|statement| statement.is("server-duid"))
        .and_then(server_duid);
    settings
        .server_duids
        .first()
        .map(|duid| duid.as_bytes().to_vec())
        .or_else(|| global.server_id.clone())
        .or(configured)
}

const COMMON_DIFFERENCES: &str = "unlike in dhcpd, a first lease can be limited to the pool's `mclt`, T1 and T2 have defaults where \
     dhcpd sends 0, Preference is sent only in an Advertise, and the flags in Client FQDN say which updates are made";

/// What the operator must do besides applying the converted file.
fn notes(has_duid: bool, tables: &[Table]) -> Vec<String> {
    let mut notes = Vec::new();
    if !has_duid {
        notes.push(finish::missing_duid_note(
            "dhcpd",
            "/var/lib/dhcp/dhcpd6.leases",
        ));
    }

    notes.push(
        "in each frontend's node file, set `link = \"*\"` for the interfaces, to select links by address as dhcpd does".to_owned(),
    );
    notes.push(COMMON_DIFFERENCES.to_owned());
    if tables.iter().any(Table::is_host) {
        notes.push(
            "unlike in dhcpd, a host with a fixed address is unknown on other links".to_owned(),
        );
        notes.push(
            "dhcpd does not record fixed leases; after the migration, wait until a host has renewed before \
             reassigning its reserved address"
                .to_owned(),
        );
    }
    notes
}

/// Leasequery is a setting of the node files, so it is converted to a comment with the lines for them.
fn leasequery(root: &Statement) -> String {
    let mut statements = Vec::new();
    for keyword in ["allow", "deny", "ignore", "leasequery"] {
        root.find_all(keyword, &mut statements);
    }

    let mut text = String::new();
    for statement in statements {
        match statement.words().join(" ").as_str() {
            "allow leasequery" | "leasequery on" | "leasequery true" => {
                let advice = "add to each frontend's node file, with your requestors' prefixes:\n[leasequery]\nallow = [\"::/0\"]";
                statement.mark_changed(advice);
                text = comment(&[format!("To answer leasequeries, {advice}")]);
            }
            "deny leasequery" | "ignore leasequery" | "leasequery off" | "leasequery false" => {
                statement.mark_converted()
            }
            _ => {}
        }
    }
    text
}

/// Returns the DUID (RFC 9915 §11) if the statement specifies all of it.
fn server_duid(statement: &Statement) -> Option<Vec<u8>> {
    let words = statement.words();
    let last = statement.tokens.last().and_then(Token::bytes);
    let number = |word: &str| word.parse().ok().map(u32::to_be_bytes);
    let head = match words.iter().map(String::as_str).collect::<Vec<_>>()[1..] {
        ["llt", "ethernet", time, _] => number(time).map(|time| [[0, 1, 0, 1], time].concat()),
        ["en", enterprise, _] => {
            number(enterprise).map(|enterprise| [&[0, 2][..], &enterprise].concat())
        }
        ["ll", "ethernet", _] => Some(vec![0, 3, 0, 1]),
        [kind, _] => kind
            .parse::<u16>()
            .ok()
            .map(|kind| kind.to_be_bytes().into()),
        _ => None,
    };

    statement.mark_converted();
    let duid = head.zip(last).map(|(head, rest)| [head, rest].concat());
    duid.or_else(|| {
        statement
            .refuse("dhcpd generated part of the DUID; pass the complete DUID with --server-duid")
    })
}
