//! Converts a Kea DHCPv6 configuration (docs/guides/migration.md).
//!
//! `json` parses the file into `node`s. Reading a parameter marks it as converted, and the caller can then mark it as
//! changed or skipped. `verdicts` finally visits every node, so that none is silently ignored.

mod classes;
mod conversion;
pub(crate) mod database;
mod ddns;
mod definitions;
mod effects;
mod flex_option;
mod hosts;
mod identifiers;
mod json;
mod layout;
pub(super) mod leases;
mod lifetimes;
mod links;
mod membership;
mod names;
mod node;
mod options;
mod pools;
mod radius;
mod registration;
mod relay_info;
mod repeated_hosts;
mod selection;
mod shared_pools;
mod stored_hosts;
mod subnet;
pub(crate) mod subnet_ids;
mod tagged;
mod verdicts;

use std::collections::BTreeSet;

use leasehold_model::expression::kea_names;
use leasehold_model::options::catalogue;

use super::draft::{NameAllocator, Origins, Table, comment};
use super::finish::{self, Imported, Settings};
use super::report::{HasVerdict, Report};
use super::values;
use classes::Classes;
use conversion::Conversion;
use definitions::Definitions;
use identifiers::Identifiers;
use lifetimes::Lifetimes;
use node::{Node, server_of};

/// The option that Kea always accepts from relays.
const ERP_LOCAL_DOMAIN: u16 = 65;

const HW_ADDRESS_NOTE: &str = "Leasehold reads a client's hardware address from relay option 79 or the frame, falling back to the \
     link-local address or the DUID. Kea checks the DUID first, and also checks Remote-Id and DOCSIS options. Run \
     `leasehold shadow` to find affected clients, and identify them by `duid` or `remote_id` instead";
const SEVERAL_HOSTS_NOTE: &str = "a client that matches several reservations uses only the most specific one, whereas Kea follows \
     `host-reservation-identifiers` and can combine a subnet's reservation with a global one";
const PREFERRED_NOTE: &str =
    "without `preferred-lifetime`, 5/8 of the valid lifetime is used, whereas Kea 2.2 uses 3600 s";
const LEASES_NOTE: &str = "unlike in Kea, a first lease and its T1 and T2 can be limited to the pool's `mclt`, T1 and T2 are shortened \
     if an IA cannot be served, and a client's pools also apply to its Information-requests; without \
     `cache-threshold`, every renewal extends the lease, whereas Kea 3 uses 0.25";
const PROTOCOL_NOTE: &str = "unlike in Kea, Client FQDN is never returned with an empty name, and a partial name stays \
     partial if no domain is set; see \"Differences from Kea\" in the manual for the rest of the protocol";

pub(super) fn import(settings: &Settings) -> Result<Imported, String> {
    let mut root = json::read(&settings.file)?;
    if settings.hosts.is_some() {
        stored_hosts::add(&mut root)?;
    }

    let server = server_of(&root)?;
    let mut head = Vec::new();
    let mut report = Report::default();
    let first = radius::convert(server, &mut report.notes)
        + &comment(&[root.comments.take(), server.comments.take()].concat());

    let identifiers = Identifiers::read(server);
    identifiers.skip_shadowed(server.list("reservations"));
    let mut conversion = Conversion {
        server,
        definitions: Definitions::read(server, &mut head),
        classes: Classes::new(server),
        lifetimes: Lifetimes::from_scopes(&[server]),
        tables: Vec::new(),
        link_names: NameAllocator::default(),
        pool_names: NameAllocator::default(),
        host_names: NameAllocator::default(),
        pools: Vec::new(),
        hosts: Vec::new(),
        origins: Origins::default(),
        global_hosts: Vec::new(),
        early_hosts: hosts::early_hosts(server, &identifiers),
        identifiers,
        global_by_address: hosts::global_by_address(server),
    };

    let preference = conversion.definitions.preference(server);
    let links = links::group(server);
    head.extend(conversion.globals(&links));
    let (zones, keys) = ddns::convert(settings, &root, &mut report)?;
    head.extend(zones);

    conversion.links(&links);
    let delegations = subnet::Delegations::new(&links);
    conversion.merge_repeated_hosts(links.len(), &delegations);
    conversion.other_global_hosts(links.len(), &delegations);
    report.notes.extend(conversion.notes(&links));
    let relationship = conversion.relationship(settings, preference, &mut report);

    let Conversion {
        classes,
        definitions,
        mut tables,
        origins,
        ..
    } = conversion;
    head.extend(classes.tables(server, &definitions));

    let rest = Some(comment(&root.take_comments())).filter(|rest| !rest.is_empty());
    let rest = rest
        .map(|rest| format!("# Other comments from the Kea configuration:\n#\n{rest}"))
        .unwrap_or_default();
    head.append(&mut tables);
    head.push(relationship);

    let (text, hosts) = finish::render(settings, [&first, &rest], head, &origins, &mut report);
    verdicts::collect(server, "", "", &mut report.entries);
    if let node::Json::Map(members) = &root.value {
        for (key, node) in members
            .iter()
            .filter(|(key, _)| key != "Dhcp6" && root.get("Dhcp6").is_some())
        {
            verdicts::collect(node, key, key, &mut report.entries);
        }
    }
    Ok(Imported {
        text,
        hosts,
        keys,
        report,
    })
}

impl Conversion<'_> {
    fn globals(&self, links: &[Vec<subnet::Subnet<'_>>]) -> [Table; 4] {
        let mut server = Table::new("[server]");
        server.set("name_if_sent", true);
        let mut lifetimes = Table::new("[lifetimes]");
        let mut options = Table::new("[options]");

        let key = "relay-supplied-options";
        let code = |text: &&str| {
            let code = text
                .parse()
                .ok()
                .or_else(|| Some(kea_names().find(|(name, _)| name == text)?.1));
            code.or_else(|| {
                self.server
                    .get(key)?
                    .refuse(format!("unknown option `{text}`"))
            })
        };
        let codes: Option<Vec<u16>> = self.server.strings(&[key]).iter().map(code).collect();
        if let Some(codes) = codes.filter(|codes| !codes.is_empty()) {
            let (codes, reserved): (Vec<u16>, Vec<u16>) = codes.iter().partition(|code| {
                catalogue::reserved(**code)
                    .or_else(|| catalogue::newly_reserved(**code))
                    .is_none()
            });
            if !reserved.is_empty() {
                self.server.mark_key_changed(
                    key,
                    format!("relays cannot supply options {reserved:?}, which are reserved by the protocol"),
                );
            }

            let codes: BTreeSet<u32> = codes
                .into_iter()
                .chain([ERP_LOCAL_DOMAIN])
                .map(u32::from)
                .collect();
            server.set_with_comments(
                "relay_supplied",
                Vec::from_iter(codes),
                self.server.comments_of(key),
            );
        }

        self.lifetimes
            .write(["preferred", "valid"], self.server, &mut lifetimes);
        let subnet_lifetimes = links
            .iter()
            .flatten()
            .map(|subnet| Lifetimes::from_scopes(&subnet.scopes));
        lifetimes::write_bounds(
            self.server,
            &Vec::from_iter(subnet_lifetimes.chain([self.lifetimes])),
            &mut lifetimes,
        );

        self.definitions.write(
            self.definitions.options(&[self.server], 1),
            &[self.server],
            &mut options,
        );
        [server, lifetimes, names::global_table(self.server), options]
    }

    /// Differences from Kea that belong to no single parameter.
    fn notes(&self, links: &[Vec<subnet::Subnet<'_>>]) -> Vec<String> {
        let uses = |kind: &&str| self.hosts.iter().any(|host| host.get(kind).is_some());
        let may_overlap = ["duid", "hw-address", "flex-id"]
            .into_iter()
            .filter(uses)
            .count()
            > 1
            || !self.server.list("reservations").is_empty();
        let notes = [
            (uses(&"hw-address"), HW_ADDRESS_NOTE),
            (may_overlap && self.hosts.len() > 1, SEVERAL_HOSTS_NOTE),
            (
                links
                    .iter()
                    .flatten()
                    .any(|subnet| lifetimes::uses_default(&subnet.scopes)),
                PREFERRED_NOTE,
            ),
            (!links.is_empty(), LEASES_NOTE),
            (true, PROTOCOL_NOTE),
        ];
        notes
            .into_iter()
            .filter(|(applies, _)| *applies)
            .map(|(_, note)| note.to_owned())
            .collect()
    }

    fn relationship(
        &mut self,
        settings: &Settings,
        preference: Option<u8>,
        report: &mut Report,
    ) -> Table {
        let duid = match settings.server_duids.first() {
            Some(duid) => {
                self.server
                    .mark_key_unneeded("server-id", "overridden by --server-duid");
                Some(duid.as_bytes().to_vec())
            }
            None => self.server.get("server-id").and_then(server_duid),
        };

        if duid.is_none() {
            report.notes.push(finish::missing_duid_note(
                "Kea",
                "/var/lib/kea/kea-dhcp6-serverid",
            ));
        }

        if self.server.hook("libdhcp_ha").is_some() && settings.server_duids.len() < 2 {
            report.notes.push(
                "each server of a Kea pair has its own DUID, and clients renew with the one that answered them; pass \
                 --server-duid for both, or the other server's clients get no response until T2"
                    .to_owned(),
            );
        }

        let mut table = finish::relationship("kea", settings, preference, duid.as_deref());
        // The file lists pools in the order of precedence of their options, which can differ.
        table.set("pools", std::mem::take(&mut self.pools));
        table.comments = self.server.comments_of("server-id");
        table
    }
}

/// Returns the DUID (RFC 9915 §11) if `server-id` specifies all of it.
fn server_duid(node: &Node) -> Option<Vec<u8>> {
    let number = |key| {
        node.number(key)
            .filter(|number| *number > 0)
            .map(u32::to_be_bytes)
    };
    let hardware = number("htype").unwrap_or([0, 0, 0, 1]);
    let time = number("time");
    let enterprise = number("enterprise-id");
    // This has no effect here, but must not be reported as unknown.
    node.flag("persist");

    let head = match node.text("type") {
        Some("LLT") => time.map(|time| [&[0, 1], &hardware[2..], &time].concat()),
        Some("EN") => Some([&[0, 2][..], &enterprise.unwrap_or(2495u32.to_be_bytes())].concat()),
        Some("LL") => Some([&[0, 3], &hardware[2..]].concat()),
        _ => None,
    };
    let duid = head
        .zip(node.text("identifier").and_then(values::parse_binary))
        .map(|(head, rest)| [head, rest].concat());
    duid.or_else(|| {
        node.mark_changed(
            "Kea generated part of the DUID; pass the complete DUID with --server-duid",
        );
        None
    })
}
