//! Reads Kea's leases from kea-leases6.csv and its kea-lfc files, or from the `lease6` table.

use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};

use leasehold_common::output;
use leasehold_proto::types::{IaKind, Prefix};

use super::database::{Database, Dialect};
use super::json;
use super::node::server_of;
use crate::import::lease_set::{Lease, LeaseSet, State, read_text};
use crate::import::values;

const DATA_DIR: &str = "/var/lib/kea";
const SERVER_ID: &str = "kea-dhcp6-serverid";
/// The columns to read. Kea 1.0 files do not have the last two.
const COLUMNS: [&str; 10] = [
    "address",
    "duid",
    "valid_lifetime",
    "expire",
    "pref_lifetime",
    "lease_type",
    "iaid",
    "prefix_len",
    "state",
    "hwaddr",
];

/// Reads the leases from the backend that a Kea configuration specifies.
pub(in crate::import) fn load_from_config(file: &Path, set: &mut LeaseSet) -> Result<(), String> {
    let root = json::read(file)?;
    let server = server_of(&root)?;
    let dir = Path::new(server.text("data-directory").unwrap_or(DATA_DIR));
    let backend = server.get("lease-database");
    match backend.and_then(Database::from_node) {
        Some(database) => load_database(&database, set)?,
        None if backend.and_then(|backend| backend.flag("persist")) == Some(false) => {
            return Err(format!(
                "{}: Kea keeps its leases only in memory; save them with Kea's `lease6-write` command and \
                 import that file",
                file.display()
            ));
        }
        None => {
            let file =
                dir.join(backend.and_then(|backend| backend.text("name")).unwrap_or("kea-leases6.csv"));
            load_memfile(&file, &read_memfile_text(&file)?, set)?;
        }
    }
    // A configured DUID may differ from the one in the server ID file.
    set.server_duid = server_id(dir).filter(|_| server.get("server-id").is_none());
    Ok(())
}

fn server_id(dir: &Path) -> Option<Vec<u8>> {
    values::parse_binary(&read_text(&dir.join(SERVER_ID)).ok()?)
}

/// Reads a file's text. As in Kea, the file may be missing if its kea-lfc files exist.
pub(in crate::import) fn read_memfile_text(file: &Path) -> Result<String, String> {
    if file.exists()
        || !["1", "2", "completed"]
            .iter()
            .any(|suffix| Path::new(&format!("{}.{suffix}", file.display())).exists())
    {
        return read_text(file);
    }
    output::eprint(format_args!(
        "warning: {} does not exist, so only its kea-lfc files are imported; the newest leases may be \
         missing",
        file.display()
    ));
    Ok(String::new())
}

/// Reads a lease file and its kea-lfc files in Kea's order. Later rows replace earlier ones.
pub(in crate::import) fn load_memfile(file: &Path, text: &str, set: &mut LeaseSet) -> Result<(), String> {
    let lfc_file = |suffix: &str| {
        Some(PathBuf::from(format!("{}.{suffix}", file.display()))).filter(|path| path.exists())
    };
    let earlier =
        lfc_file("completed").map_or_else(|| [lfc_file("2"), lfc_file("1")], |all| [Some(all), None]);
    for path in earlier.into_iter().flatten() {
        load_csv(&path, &read_text(&path)?, set)?;
    }
    set.server_duid = file.parent().and_then(server_id);
    if file.exists() { load_csv(file, text, set) } else { Ok(()) }
}

/// Splits a line without interpreting CSV quoting: Kea escapes commas instead, and a client's name may start with a
/// quotation mark.
fn cells(line: &str, separator: char) -> Vec<&str> {
    line.split(separator)
        .map(|cell| cell.trim_matches(|c: char| c.is_whitespace() || "\"'=".contains(c)))
        .collect()
}

fn load_csv(file: &Path, text: &str, set: &mut LeaseSet) -> Result<(), String> {
    set.start_source(file.display().to_string());
    let is_row = |(_, line): &(usize, &str)| {
        line.contains(char::is_alphanumeric)
            && !line.starts_with('#')
            && !line.trim_matches('"').starts_with("sep=")
    };
    let mut lines = (1..).zip(text.lines()).filter(is_row);
    // An interrupted Kea can leave an empty kea-lfc file.
    let Some((_, header)) = lines.next() else { return Ok(()) };
    let separator = header.chars().find(|c| ",;\t|".contains(*c)).unwrap_or(',');
    let titles = cells(header, separator);
    let indexes = COLUMNS.map(|column| titles.iter().position(|title| title.eq_ignore_ascii_case(column)));
    if let Some(at) = indexes[..COLUMNS.len() - 2].iter().position(Option::is_none) {
        return Err(format!(
            "{}: missing column `{}`; expected kea-leases6.csv, dhcpd6.leases or kea-dhcp6.conf",
            file.display(),
            COLUMNS[at]
        ));
    }
    for (number, line) in lines.filter(|(_, line)| *line != header) {
        let cells = cells(line, separator);
        set.add(number, parse_lease(indexes.map(|at| at.map_or("0", |at| cells.get(at).unwrap_or(&"")))));
    }
    Ok(())
}

fn load_database(database: &Database<'_>, set: &mut LeaseSet) -> Result<(), String> {
    let sql = database.dialect;
    let expire = if sql == Dialect::MySql {
        "UNIX_TIMESTAMP(expire)"
    } else {
        "floor(extract(epoch FROM expire))::bigint"
    };
    let rows = database.query(&format!(
        "SELECT {}, {}, valid_lifetime, {expire}, pref_lifetime, lease_type, iaid, prefix_len, state, {} FROM lease6", sql.address("lease6"), sql.hex("duid"), sql.hex("hwaddr")
    ))?;
    set.start_source(format!("{}, row", database.name()));
    for (number, row) in (1..).zip(rows.lines()) {
        let mut cells = row.split('\t');
        set.add(number, parse_lease(COLUMNS.map(|_| cells.next().unwrap_or_default())));
    }
    Ok(())
}

fn parse_lease(cells: [&str; COLUMNS.len()]) -> Result<Lease, String> {
    let invalid = |at: usize| match cells[at] {
        "" => format!("missing `{}`; the row may be truncated", COLUMNS[at]),
        cell => format!(
            "invalid value `{}` for {}; use the file exactly as Kea wrote it",
            cell.chars().take(60).collect::<String>(),
            COLUMNS[at]
        ),
    };
    let number =
        |at: usize| cells[at].strip_suffix(".0").unwrap_or(cells[at]).parse::<i64>().map_err(|_| invalid(at));
    // PostgreSQL stores the upper half of the IAID range as negative numbers.
    let unsigned = |at| {
        let number = number(at)?;
        u32::try_from(number)
            .or_else(|_| i32::try_from(number).map(i32::cast_unsigned))
            .map_err(|_| invalid(at))
    };
    let address = cells[0].parse::<Ipv6Addr>().map_err(|_| invalid(0))?;
    let (kind, length) = if number(5)? == 2 { (IaKind::Pd, unsigned(7)?) } else { (IaKind::Na, 128) };
    let valid_secs = unsigned(2)?;
    let state = match (number(5)?, number(8)?) {
        // Kea records a deleted lease with a zero valid lifetime.
        _ if valid_secs == 0 => State::Ended,
        (1, 0) | (_, 4) => State::NotLeased,
        (0 | 2, 0) => State::Active,
        (0..=2, 1) => State::Declined,
        (0..=2, 2 | 3) => State::Ended,
        (0..=2, _) => return Err(invalid(8)),
        _ => return Err(invalid(5)),
    };
    Ok(Lease {
        prefix: Prefix::new(address.to_bits(), length).map_err(|_| invalid(7))?,
        kind,
        duid: values::parse_binary(cells[1]).ok_or_else(|| invalid(1))?,
        hardware_address: values::parse_binary(cells[9]).filter(|bytes| bytes.len() == 6).unwrap_or_default(),
        iaid: unsigned(6)?,
        preferred_secs: unsigned(4)?,
        valid_secs,
        ends_unix: if valid_secs == u32::MAX { i64::MAX } else { number(3)? },
        state,
    })
}
