//! Reads Kea's leases from kea-leases6.csv and its kea-lfc files, or from the `lease6` table.

use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};

use leasehold_common::output;
use leasehold_config::spreadsheet;
use leasehold_proto::types::{IaKind, Prefix};

use super::database::{Database, Dialect};
use super::json;
use super::node::server_of;
use super::relay_info;
use crate::import::lease_set::{Lease, LeaseSet, State, read_text};
use crate::import::values;

const DATA_DIR: &str = "/var/lib/kea";
const SERVER_ID: &str = "kea-dhcp6-serverid";
/// The columns to read.
const COLUMNS: [&str; 12] = [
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
    "subnet_id",
    "user_context",
];

// Indexes into `COLUMNS`.
const ADDRESS: usize = 0;
const DUID: usize = 1;
const VALID_LIFETIME: usize = 2;
const EXPIRE: usize = 3;
const PREF_LIFETIME: usize = 4;
const LEASE_TYPE: usize = 5;
const IAID: usize = 6;
const PREFIX_LEN: usize = 7;
const STATE: usize = 8;
const HWADDR: usize = 9;
const SUBNET_ID: usize = 10;
const USER_CONTEXT: usize = 11;

/// How many of the columns a file must have. Older versions of Kea lack some of the others.
const REQUIRED_LEN: usize = 8;
/// How many lines and columns are searched for the header.
const SEARCHED_MAX: usize = 100;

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
            let file = dir.join(
                backend
                    .and_then(|backend| backend.text("name"))
                    .unwrap_or("kea-leases6.csv"),
            );
            load_memfile(&file, &read_memfile_text(&file)?, set)?;
        }
    }

    // A configured DUID may differ from the one in the server ID file.
    set.server_duid = match server_id(dir) {
        Some(duid) if server.get("server-id").is_none() => Some(duid),
        _ => None,
    };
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
pub(in crate::import) fn load_memfile(
    file: &Path,
    text: &str,
    set: &mut LeaseSet,
) -> Result<(), String> {
    let lfc_file = |suffix: &str| {
        Some(PathBuf::from(format!("{}.{suffix}", file.display()))).filter(|path| path.exists())
    };
    let earlier = match lfc_file("completed") {
        Some(all) => [Some(all), None],
        None => [lfc_file("2"), lfc_file("1")],
    };

    let mut has_header = false;
    for path in earlier.into_iter().flatten() {
        has_header |= load_csv(&path, &read_text(&path)?, set)?;
    }
    set.server_duid = file.parent().and_then(server_id);
    has_header |= file.exists() && load_csv(file, text, set)?;

    if !has_header {
        return Err(format!(
            "{}: the file is empty; copy it from the old server again",
            file.display()
        ));
    }
    Ok(())
}

/// Splits a line without interpreting CSV quoting: Kea escapes commas instead, and a client's name may start with a
/// quotation mark.
fn cells(line: &str, separator: char) -> impl Iterator<Item = &str> {
    let cells = line.split(separator).take(SEARCHED_MAX);
    cells.map(|cell| cell.trim_matches(|c: char| c.is_whitespace() || "\"'=".contains(c)))
}

/// The numbered lines that are neither blank nor comments.
fn rows(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(text.lines()).filter(|(_, line)| {
        line.contains(char::is_alphanumeric)
            && !line.starts_with('#')
            && !line.trim_matches('"').starts_with("sep=")
    })
}

struct Header<'t> {
    number: usize,
    line: &'t str,
    separator: char,
    /// The position of each of [`COLUMNS`].
    indexes: [Option<usize>; COLUMNS.len()],
}

impl<'t> Header<'t> {
    /// Finds the first row with all required columns, or else the closest one. `None` if there are no rows.
    fn find(text: &'t str) -> Option<Self> {
        let separators = spreadsheet::separators(text);
        let candidates = rows(text).take(SEARCHED_MAX).flat_map(|(number, line)| {
            separators
                .iter()
                .map(move |separator| Self::new(number, line, char::from(*separator)))
        });
        candidates.min_by_key(|header| header.missing().count())
    }

    fn new(number: usize, line: &'t str, separator: char) -> Self {
        let titles: Vec<&str> = cells(line, separator).collect();
        let indexes = COLUMNS.map(|column| {
            titles
                .iter()
                .position(|title| title.eq_ignore_ascii_case(column))
        });
        Self {
            number,
            line,
            separator,
            indexes,
        }
    }

    fn missing(&self) -> impl Iterator<Item = &'static str> {
        (0..REQUIRED_LEN)
            .filter(|at| self.indexes[*at].is_none())
            .map(|at| COLUMNS[at])
    }
}

pub(in crate::import) fn is_memfile(text: &str) -> bool {
    Header::find(text).is_some_and(|header| header.missing().next().is_none())
}

/// Returns `false` if the file is empty, as a kea-lfc file can be after Kea was interrupted.
fn load_csv(file: &Path, text: &str, set: &mut LeaseSet) -> Result<bool, String> {
    set.start_source(file.display().to_string());
    let Some(header) = Header::find(text) else {
        return Ok(false);
    };
    if let Some(column) = header.missing().next() {
        return Err(format!(
            "{}: missing column `{column}`; expected kea-leases6.csv, dhcpd6.leases or kea-dhcp6.conf",
            file.display()
        ));
    }

    for (number, line) in rows(text).filter(|(_, line)| *line != header.line) {
        let cells: Vec<&str> = cells(line, header.separator).collect();
        let lease = parse_lease(
            header
                .indexes
                .map(|at| at.map_or("0", |at| cells.get(at).unwrap_or(&""))),
        );
        if number > header.number {
            set.add(number, lease);
        } else if lease.is_ok() {
            // The order of the rows decides who holds an address.
            return Err(format!(
                "{}:{number}: found a lease above the header; use the file as Kea wrote it, without sorting",
                file.display()
            ));
        }
    }
    Ok(true)
}

fn load_database(database: &Database<'_>, set: &mut LeaseSet) -> Result<(), String> {
    let sql = database.dialect;
    let expire = if sql == Dialect::MySql {
        "UNIX_TIMESTAMP(expire)"
    } else {
        "floor(extract(epoch FROM expire))::bigint"
    };
    let rows = database.query(&format!(
        "SELECT {}, {}, valid_lifetime, {expire}, pref_lifetime, lease_type, iaid, prefix_len, state, {}, subnet_id, {} FROM lease6", sql.address("lease6"), sql.hex("duid"), sql.hex("hwaddr"), sql.hex_of_text("user_context")
    ))?;

    set.start_source(format!("{}, row", database.name()));
    for (number, row) in (1..).zip(rows.lines()) {
        let mut cells = row.split('\t');
        let mut cells = COLUMNS.map(|_| cells.next().unwrap_or_default());

        let context = values::parse_binary(cells[USER_CONTEXT]).unwrap_or_default();
        let context = String::from_utf8_lossy(&context);
        cells[USER_CONTEXT] = &context;
        set.add(number, parse_lease(cells));
    }
    Ok(())
}

fn parse_lease(cells: [&str; COLUMNS.len()]) -> Result<Lease, String> {
    let invalid = |at: usize| match cells[at] {
        "" => format!("missing `{}`; the row may be truncated", COLUMNS[at]),
        cell => format!(
            "invalid value `{cell}` for {}; use the file exactly as Kea wrote it",
            COLUMNS[at]
        ),
    };
    let number = |at: usize| {
        cells[at]
            .strip_suffix(".0")
            .unwrap_or(cells[at])
            .parse::<i64>()
            .map_err(|_| invalid(at))
    };
    // PostgreSQL stores the upper half of the IAID range as negative numbers.
    let unsigned = |at| {
        let number = number(at)?;
        u32::try_from(number)
            .or_else(|_| i32::try_from(number).map(i32::cast_unsigned))
            .map_err(|_| invalid(at))
    };

    let address = cells[ADDRESS]
        .parse::<Ipv6Addr>()
        .map_err(|_| invalid(ADDRESS))?;
    let (kind, length) = if number(LEASE_TYPE)? == 2 {
        (IaKind::Pd, unsigned(PREFIX_LEN)?)
    } else {
        (IaKind::Na, 128)
    };

    // The types are 0 for an address, 1 for a temporary address and 2 for a prefix.
    // The states are 0 for assigned, 1 for declined, 2 for expired, 3 for released and 4 for registered.
    let valid_secs = unsigned(VALID_LIFETIME)?;
    let state = match (number(LEASE_TYPE)?, number(STATE)?) {
        // Kea records a deleted lease with a zero valid lifetime.
        _ if valid_secs == 0 => State::Ended,
        (1, 0) | (_, 4) => State::NotLeased,
        (0 | 2, 0) => State::Active,
        (0..=2, 1) => State::Declined,
        (0..=2, 2 | 3) => State::Ended,
        (0..=2, _) => return Err(invalid(STATE)),
        _ => return Err(invalid(LEASE_TYPE)),
    };

    let is_relayed = state == State::Active && relay_info::is_present(cells[USER_CONTEXT]);
    let relay = if is_relayed {
        relay_info::parse(cells[USER_CONTEXT])
    } else {
        None
    };

    Ok(Lease {
        has_unreadable_relay: is_relayed && relay.is_none(),
        relay: relay.map(Box::new),
        subnet_id: unsigned(SUBNET_ID).ok(),
        prefix: Prefix::new(address.to_bits(), length).map_err(|_| invalid(PREFIX_LEN))?,
        kind,
        duid: values::parse_binary(cells[DUID]).ok_or_else(|| invalid(DUID))?,
        hardware_address: values::parse_binary(cells[HWADDR])
            .filter(|bytes| bytes.len() == 6)
            .unwrap_or_default(),
        iaid: unsigned(IAID)?,
        preferred_secs: unsigned(PREF_LIFETIME)?,
        valid_secs,
        ends_unix: if valid_secs == u32::MAX {
            i64::MAX
        } else {
            number(EXPIRE)?
        },
        state,
    })
}
