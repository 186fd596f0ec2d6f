//! What both converters share: their input, the relationship and the output files.

use std::path::PathBuf;

use leasehold_model::options::format_bytes;
use leasehold_proto::types::{Duid, FrontendId};

use super::dns::{Keys, prevent_inheritance};
use super::draft::{Origins, Table};
use super::repair::repair;
use super::report::Report;

/// The input of a converter.
#[derive(Default)]
pub(super) struct Settings {
    pub(super) file: PathBuf,
    pub(super) frontend: Vec<FrontendId>,
    /// The first becomes the server DUID.
    pub(super) server_duids: Vec<Duid>,
    /// The CSV file for hosts, if they are kept out of the network file.
    pub(super) hosts: Option<PathBuf>,
    /// The configuration of Kea's D2.
    pub(super) ddns: Option<PathBuf>,
}

/// A converted configuration.
pub(super) struct Imported {
    pub(super) text: String,
    /// The hosts as CSV, if they are not included in `text`.
    pub(super) hosts: Option<String>,
    pub(super) keys: Keys,
    pub(super) report: Report,
}

/// More hosts than this may not fit in a network file, so only `leasehold hosts import` can validate them.
const VALIDATED_HOSTS_MAX: usize = 10_000;

/// CSV columns for converted hosts.
const COLUMNS: [&str; 15] = [
    "name",
    "link",
    "duid",
    "link_layer",
    "interface_id",
    "remote_id",
    "subscriber_id",
    "addresses",
    "prefixes",
    "hostname",
    "preferred_lifetime",
    "valid_lifetime",
    "classes",
    "options",
    "identify_by",
];

pub(super) fn relationship(
    name: &str,
    settings: &Settings,
    preference: Option<u8>,
    server_duid: Option<&[u8]>,
) -> Table {
    let mut table = Table::new("[[relationship]]");
    table.set("name", name);
    for (key, name) in ["primary", "secondary"].into_iter().zip(&settings.frontend) {
        table.set(key, name.as_str());
    }
    if let Some(value) = preference {
        table.set("preference", value);
    }
    if let Some(duid) = server_duid {
        table.set("server_duid", format_bytes(duid));
    }

    let mut former = Vec::from_iter(settings.server_duids.iter().map(Duid::as_bytes));
    former.retain(|duid| Some(*duid) != server_duid);
    former.sort_unstable();
    former.dedup();
    table.set(
        "former_server_duids",
        Vec::from_iter(former.into_iter().map(format_bytes)),
    );
    table
}

pub(super) fn missing_duid_note(server: &str, file: &str) -> String {
    format!(
        "the server DUID differs from {server}'s, so Renew messages from existing clients will get no \
         response; to keep the DUID, pass --server-duid {file}"
    )
}

/// Renders the network file between a header and a footer comment, and the hosts as CSV if `--hosts` is set.
/// Invalid items are commented out and marked as skipped.
pub(super) fn render(
    settings: &Settings,
    [header, footer]: [&str; 2],
    mut tables: Vec<Table>,
    origins: &Origins<'_>,
    report: &mut Report,
) -> (String, Option<String>) {
    if tables.iter().all(|table| table.kind() != "link")
        && tables.iter().any(|table| !table.options.is_empty())
    {
        tables.push(stateless_link(&tables));
        report.notes.push(
            "the configuration has no usable subnet; added link `lan`, which serves only options"
                .to_owned(),
        );
    }

    prevent_inheritance(&mut tables);

    let is_for_csv =
        |table: &mut Table| settings.hosts.is_some() && table.is_host() && !table.is_commented_out;
    let mut hosts = Vec::new();

    // Hosts for the CSV file are validated with the rest, unless there are too many.
    if tables.iter().filter(|table| table.is_host()).count() > VALIDATED_HOSTS_MAX {
        hosts.extend(tables.extract_if(.., is_for_csv));
    }
    repair(&mut tables, origins, &settings.file, report);
    hosts.extend(tables.extract_if(.., is_for_csv));

    let text = format!(
        "{header}\n{}{footer}",
        tables.iter().map(Table::text).collect::<String>()
    );
    (
        text.trim_start().to_owned(),
        settings.hosts.is_some().then(|| csv(&hosts)),
    )
}

/// The link of a server without subnets, which answers Information-requests from anywhere.
fn stateless_link(tables: &[Table]) -> Table {
    let mut link = Table::new("[[link]]");
    link.set("name", "lan");

    // Such wide prefixes would make a reserved address valid behind every relay.
    if tables
        .iter()
        .all(|table| table.cell("addresses").is_empty())
    {
        let comment =
            "These prefixes match any relay. Replace them with your own before adding a pool.";
        link.set_with_comments(
            "prefixes",
            vec!["2000::/3", "fc00::/7"],
            vec![comment.to_owned()],
        );
    }
    link
}

fn csv(hosts: &[Table]) -> String {
    let mut out = csv::Writer::from_writer(Vec::new());
    // The apostrophe stops spreadsheets from treating the cell as a formula. It is stripped on import.
    let escape = |cell: String| {
        if cell.starts_with(['=', '+', '-', '@']) {
            format!("'{cell}")
        } else {
            cell
        }
    };

    let rows = hosts
        .iter()
        .map(|host| COLUMNS.map(|key| escape(host.cell(key))));
    for row in std::iter::once(COLUMNS.map(str::to_owned)).chain(rows) {
        // Writing into memory cannot fail.
        let _ = out.write_record(row);
    }
    String::from_utf8_lossy(&out.into_inner().unwrap_or_default()).into_owned()
}
