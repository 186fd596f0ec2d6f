//! What both converters share: their input, the relationship and the output files.

use std::path::{Path, PathBuf};

use leasehold_config::NetworkConfig;
use leasehold_proto::options::format_bytes;
use leasehold_proto::types::{Duid, FrontendId};

use super::draft::Table;
use super::report::Report;

/// The input of a converter.
pub(super) struct Settings {
    pub(super) file: PathBuf,
    pub(super) frontend: Vec<FrontendId>,
    pub(super) server_duid: Option<Duid>,
    /// The CSV file for hosts, if they are kept out of the network file.
    pub(super) hosts: Option<PathBuf>,
}

/// A converted configuration.
pub(super) struct Imported {
    pub(super) text: String,
    /// The hosts as CSV, if they are not included in `text`.
    pub(super) hosts: Option<String>,
    pub(super) report: Report,
}

/// CSV columns for converted hosts.
const COLUMNS: [&str; 14] = [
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
];

pub(super) fn relationship(
    name: &str,
    settings: &Settings,
    pools: Vec<String>,
    preference: Option<u8>,
    server_duid: Option<&[u8]>,
) -> Table {
    let mut table = Table::new("[[relationship]]");
    table.set("name", name);
    for (key, name) in ["primary", "secondary"].into_iter().zip(&settings.frontend) {
        table.set(key, name.as_str());
    }
    table.set("pools", pools);
    preference.into_iter().for_each(|value| table.set("preference", value));
    server_duid.into_iter().for_each(|duid| table.set("server_duid", format_bytes(duid)));
    table
}

pub(super) fn missing_duid_note(server: &str, file: &str) -> String {
    format!(
        "the server DUID differs from {server}'s, so Renew messages from existing clients will get no \
         response; to keep the DUID, pass --server-duid {file}"
    )
}

/// Renders the network file between a header and a footer comment, and the hosts as CSV if `--hosts` is set.
///
/// Other servers barely validate hosts, and one invalid host must not make the whole file unusable. Such a host is
/// commented out, and `refuse` is called with its zero-based index and the reason.
pub(super) fn render(
    settings: &Settings,
    [header, footer]: [&str; 2],
    mut tables: Vec<Table>,
    refuse: impl Fn(usize, String),
) -> (String, Option<String>) {
    let text = |tables: &[Table]| {
        format!("{header}\n{}{footer}", tables.iter().map(Table::text).collect::<String>())
            .trim_start()
            .to_owned()
    };
    if settings.hosts.is_some() {
        let (hosts, others): (Vec<Table>, Vec<Table>) = tables.into_iter().partition(Table::is_host);
        return (text(&others), Some(csv(&hosts)));
    }
    let errors = NetworkConfig::from_text(Path::new(""), &text(&tables)).err().map(|errors| errors.0);
    let mut hosts: Vec<&mut Table> = tables.iter_mut().filter(|table| table.is_host()).collect();
    for error in errors.into_iter().flatten().filter(|error| !error.is_warning) {
        let number =
            error.field.strip_prefix("host[").and_then(|rest| rest.split_once(']')?.0.parse::<usize>().ok());
        if let Some(at) = number.and_then(|number| number.checked_sub(1)).filter(|at| *at < hosts.len()) {
            refuse(at, format!("{}; the reservation is commented out in the network file", error.message));
            hosts[at].is_commented_out = true;
        }
    }
    (text(&tables), None)
}

fn csv(hosts: &[Table]) -> String {
    let mut out = csv::Writer::from_writer(Vec::new());
    // The apostrophe stops spreadsheets from treating the cell as a formula. It is stripped on import.
    let escape =
        |cell: String| if cell.starts_with(['=', '+', '-', '@']) { format!("'{cell}") } else { cell };
    let rows = hosts.iter().map(|host| COLUMNS.map(|key| escape(host.cell(key))));
    for row in std::iter::once(COLUMNS.map(str::to_owned)).chain(rows) {
        // Writing into memory cannot fail.
        let _ = out.write_record(row);
    }
    String::from_utf8_lossy(&out.into_inner().unwrap_or_default()).into_owned()
}
