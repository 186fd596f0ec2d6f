//! Converts Kea's configuration for DHCPv6 (docs/guides/migration.md).
//!
//! `json` reads the file into `node`s. Whoever reads a parameter from a node counts it as taken, and may say that it is
//! changed or left out. At the end `verdicts` goes through all nodes, so that none is passed over in silence.

mod chosen;
mod classes;
pub(crate) mod database;
mod definitions;
mod hosts;
mod json;
pub(super) mod leases;
mod lifetimes;
mod links;
mod names;
mod node;
mod options;
mod pools;
mod stored_hosts;
pub(crate) mod subnets;
mod verdicts;

use std::collections::BTreeSet;

use leasehold_proto::expression::kea_names;
use leasehold_proto::options::catalogue;
use leasehold_proto::words::Prefix;

use super::draft::{Names, Table, comment};
use super::report::Report;
use super::{Arguments, Imported, finish, values};
use crate::import::report::Judged;
use classes::Classes;
use definitions::Definitions;
use lifetimes::Lifetimes;
use node::Node;

/// The option that Kea always takes from relays.
const ERP_LOCAL_DOMAIN: u16 = 65;

const BY_HARDWARE: &str = "Leasehold reads a client's hardware address from relay option 79, falling back to the link-local \
     address or the DUID. Kea checks the DUID first, and also checks Remote-Id and DOCSIS options. Run \
     `leasehold shadow` to find affected clients, and identify them by `duid` or `remote_id` instead";

struct Conversion<'k> {
    server: &'k Node,
    definitions: Definitions<'k>,
    classes: Classes<'k>,
    /// Those of the server.
    lifetimes: Lifetimes,
    /// Links, pools and hosts.
    tables: Vec<Table>,
    link_names: Names,
    pool_names: Names,
    host_names: Names,
    /// Whether a pool is open to all, and its name.
    pools: Vec<(bool, String)>,
    /// The reservation of each host among the tables.
    hosts: Vec<&'k Node>,
    /// For each subnet, whether global reservations count in it.
    global_hosts: Vec<bool>,
    global_by_address: BTreeSet<(Prefix, usize)>,
}

pub(super) fn import(arguments: &Arguments) -> Result<Imported, String> {
    let mut root = json::read(&arguments.file)?;
    if arguments.hosts.is_some() {
        stored_hosts::add(&mut root)?;
    }
    let server = server_of(&root)?;
    let (mut head, mut report) = (Vec::new(), Report::default());
    let first = comment(&[root.comments.take(), server.comments.take()].concat());
    let mut conversion = Conversion {
        server,
        definitions: Definitions::read(server, &mut head),
        classes: Classes::new(server),
        lifetimes: Lifetimes::of(&[server]),
        tables: Vec::new(),
        link_names: Names::default(),
        pool_names: Names::default(),
        host_names: Names::default(),
        pools: Vec::new(),
        hosts: Vec::new(),
        global_hosts: Vec::new(),
        global_by_address: hosts::global_by_address(server),
    };
    let preference = conversion.definitions.preference(server);
    let links = links::group(server);
    head.extend(conversion.globals(&links));
    conversion.links(&links);
    conversion.other_global_hosts();
    if conversion.hosts.iter().any(|host| host.get("hw-address").is_some()) {
        report.notes.push(BY_HARDWARE.to_owned());
    }
    let relationship = conversion.relationship(arguments, preference, &mut report);
    let Conversion { classes, definitions, mut tables, hosts, .. } = conversion;
    head.extend(classes.tables(server, &definitions));
    let rest = Some(comment(&root.take_comments())).filter(|rest| !rest.is_empty());
    let rest = rest
        .map(|rest| format!("# Other comments from the Kea configuration:\n#\n{rest}"))
        .unwrap_or_default();
    head.append(&mut tables);
    head.push(relationship);
    let (text, hosts) = finish::texts(arguments, [&first, &rest], head, |at, why| hosts[at].leave_out(why));
    verdicts::collect(server, "", "", &mut report.entries);
    if let node::Json::Map(members) = &root.value {
        for (key, node) in members.iter().filter(|(key, _)| key != "Dhcp6" && root.get("Dhcp6").is_some()) {
            verdicts::collect(node, key, key, &mut report.entries);
        }
    }
    Ok(Imported { text, hosts, report })
}

/// The server's configuration, in a file or in the answer to `config-get`.
fn server_of(root: &Node) -> Result<&Node, String> {
    let top =
        if let node::Json::List(answers) = &root.value { answers.first().unwrap_or(root) } else { root };
    let server = top.get("arguments").unwrap_or(top).get("Dhcp6");
    server.ok_or_else(|| {
        format!(
            "{}: missing \"Dhcp6\"; specify the configuration file for kea-dhcp6, not kea-dhcp4",
            root.file
        )
    })
}

impl Conversion<'_> {
    fn globals(&self, links: &[Vec<links::Subnet<'_>>]) -> [Table; 4] {
        let [mut server, mut lifetimes, mut options] =
            ["[server]", "[lifetimes]", "[options]"].map(Table::new);
        let key = "relay-supplied-options";
        let code = |text: &&str| {
            let code = text.parse().ok().or_else(|| Some(kea_names().find(|(name, _)| name == text)?.1));
            code.or_else(|| self.server.get(key)?.refuse(format!("unknown option `{text}`")))
        };
        let codes: Option<Vec<u16>> = self.server.texts(&[key]).iter().map(code).collect();
        if let Some(codes) = codes.filter(|codes| !codes.is_empty()) {
            let (codes, barred): (Vec<u16>, Vec<u16>) = codes.iter().partition(|code| {
                catalogue::reserved(**code).or_else(|| catalogue::reserved_since(**code)).is_none()
            });
            if !barred.is_empty() {
                self.server.change_key(
                    key,
                    format!("relays cannot supply options {barred:?}, which are reserved by the protocol"),
                );
            }
            let codes: BTreeSet<u32> = codes.into_iter().chain([ERP_LOCAL_DOMAIN]).map(u32::from).collect();
            server.set_with("relay_supplied", Vec::from_iter(codes), self.server.comments_of(key));
        }
        self.lifetimes.write(["preferred", "valid"], self.server, &mut lifetimes);
        let of_subnets = links.iter().flatten().map(|subnet| Lifetimes::of(&subnet.scopes));
        lifetimes::write_bounds(
            self.server,
            &Vec::from_iter(of_subnets.chain([self.lifetimes])),
            &mut lifetimes,
        );
        self.definitions.write(self.definitions.options(&[self.server], 1), &[self.server], &mut options);
        [server, lifetimes, names::of_server(self.server), options]
    }

    fn relationship(&mut self, arguments: &Arguments, preference: Option<u8>, report: &mut Report) -> Table {
        // A pool for some clients must be tried before one for all.
        self.pools.sort_by_key(|(is_open, _)| *is_open);
        let pools = self.pools.iter().map(|(_, name)| name.clone()).collect();
        let duid = match &arguments.server_duid {
            Some(duid) => {
                self.server.refuse_key("server-id", "overridden by --server-duid");
                Some(duid.as_bytes().to_vec())
            }
            None => self.server.get("server-id").and_then(server_duid),
        };
        if duid.is_none() {
            report.notes.push(finish::no_duid("Kea", "/var/lib/kea/kea-dhcp6-serverid"));
        }
        let mut table = finish::relationship("kea", arguments, pools, preference, duid.as_deref());
        table.comments = self.server.comments_of("server-id");
        table
    }
}

/// The DUID, if `server-id` leaves nothing of it to Kea. Source: RFC 9915 §11.
fn server_duid(node: &Node) -> Option<Vec<u8>> {
    let number = |key| node.number(key).filter(|number| *number > 0).map(u32::to_be_bytes);
    let (hardware, time, enterprise) =
        (number("htype").unwrap_or([0, 0, 0, 1]), number("time"), number("enterprise-id"));
    node.flag("persist");
    let head = match node.text("type") {
        Some("LLT") => time.map(|time| [&[0, 1], &hardware[2..], &time].concat()),
        Some("EN") => Some([&[0, 2][..], &enterprise.unwrap_or(2495u32.to_be_bytes())].concat()),
        Some("LL") => Some([&[0, 3], &hardware[2..]].concat()),
        _ => None,
    };
    let whole =
        head.zip(node.text("identifier").and_then(values::binary)).map(|(head, rest)| [head, rest].concat());
    whole.or_else(|| node.refuse("Kea generated part of the DUID; pass the complete DUID with --server-duid"))
}
