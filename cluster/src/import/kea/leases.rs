//! Reads Kea's leases: kea-leases6.csv with its companions, or the table `lease6`.

use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};

use leasehold_proto::words::{IaKind, Prefix};

use super::database::{Database, Dialect};
use super::{json, server_of};
use crate::import::leases::{Found, Lease, State, read_text};
use crate::import::values;

const DATA_FOLDER: &str = "/var/lib/kea";
const SERVER_ID: &str = "kea-dhcp6-serverid";
/// The columns that are read. Files of Kea 1.0 lack the last two.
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

/// Reads the leases from where a configuration has them.
pub(in crate::import) fn of_configuration(file: &Path, found: &mut Found) -> Result<(), String> {
    let root = json::read(file)?;
    let server = server_of(&root)?;
    let folder = Path::new(server.text("data-directory").unwrap_or(DATA_FOLDER));
    let place = server.get("lease-database");
    match place.and_then(Database::of) {
        Some(database) => of_database(&database, found)?,
        None if place.and_then(|place| place.flag("persist")) == Some(false) => {
            return Err(format!(
                "{}: Kea keeps its leases only in memory; save them with Kea's `lease6-write` command and \
                 import that file",
                file.display()
            ));
        }
        None => {
            let file = folder.join(place.and_then(|place| place.text("name")).unwrap_or("kea-leases6.csv"));
            of_file(&file, &text_of(&file)?, found)?;
        }
    }
    // A DUID that the configuration has need not be that of a file.
    found.server_duid = server_id(folder).filter(|_| server.get("server-id").is_none());
    Ok(())
}

fn server_id(folder: &Path) -> Option<Vec<u8>> {
    values::binary(&read_text(&folder.join(SERVER_ID)).ok()?)
}

/// The text of a file. As for Kea, it may be missing if it has companions.
pub(in crate::import) fn text_of(file: &Path) -> Result<String, String> {
    if file.exists()
        || !["1", "2", "completed"].iter().any(|end| Path::new(&format!("{}.{end}", file.display())).exists())
    {
        return read_text(file);
    }
    crate::output::tell(format_args!(
        "warning: {} does not exist, so only its kea-lfc files are imported; the newest leases may be \
         missing",
        file.display()
    ));
    Ok(String::new())
}

/// Reads a file and those that kea-lfc has made of it, in Kea's order. Later rows replace earlier ones.
pub(in crate::import) fn of_file(file: &Path, text: &str, found: &mut Found) -> Result<(), String> {
    let companion =
        |end: &str| Some(PathBuf::from(format!("{}.{end}", file.display()))).filter(|path| path.exists());
    let earlier =
        companion("completed").map_or_else(|| [companion("2"), companion("1")], |all| [Some(all), None]);
    for path in earlier.into_iter().flatten() {
        of_csv(&path, &read_text(&path)?, found)?;
    }
    found.server_duid = file.parent().and_then(server_id);
    if file.exists() { of_csv(file, text, found) } else { Ok(()) }
}

/// Kea quotes nothing and escapes its commas, and a client's name may begin with a quotation mark. So a row is one line.
fn cells(line: &str, separator: char) -> Vec<&str> {
    line.split(separator)
        .map(|cell| cell.trim_matches(|c: char| c.is_whitespace() || "\"'=".contains(c)))
        .collect()
}

fn of_csv(file: &Path, text: &str, found: &mut Found) -> Result<(), String> {
    found.begin(file.display().to_string());
    let is_row = |(_, line): &(usize, &str)| {
        line.contains(char::is_alphanumeric)
            && !line.starts_with('#')
            && !line.trim_matches('"').starts_with("sep=")
    };
    let mut lines = (1..).zip(text.lines()).filter(is_row);
    // Kea leaves an empty companion if it stops at the wrong moment.
    let Some((_, header)) = lines.next() else { return Ok(()) };
    let separator = header.chars().find(|c| ",;\t|".contains(*c)).unwrap_or(',');
    let titles = cells(header, separator);
    let places = COLUMNS.map(|column| titles.iter().position(|title| title.eq_ignore_ascii_case(column)));
    if let Some(at) = places[..COLUMNS.len() - 2].iter().position(Option::is_none) {
        return Err(format!(
            "{}: missing column `{}`; expected kea-leases6.csv, dhcpd6.leases or kea-dhcp6.conf",
            file.display(),
            COLUMNS[at]
        ));
    }
    for (number, line) in lines.filter(|(_, line)| *line != header) {
        let cells = cells(line, separator);
        found.add(number, lease(places.map(|at| at.map_or("0", |at| cells.get(at).unwrap_or(&"")))));
    }
    Ok(())
}

fn of_database(database: &Database<'_>, found: &mut Found) -> Result<(), String> {
    let sql = database.dialect;
    let expire = if sql == Dialect::MySql {
        "UNIX_TIMESTAMP(expire)"
    } else {
        "floor(extract(epoch FROM expire))::bigint"
    };
    let rows = database.ask(&format!(
        "SELECT {}, {}, valid_lifetime, {expire}, pref_lifetime, lease_type, iaid, prefix_len, state, {} FROM lease6", sql.address("lease6"), sql.hex("duid"), sql.hex("hwaddr")
    ))?;
    found.begin(format!("{}, row", database.name()));
    for (number, row) in (1..).zip(rows.lines()) {
        let mut cells = row.split('\t');
        found.add(number, lease(COLUMNS.map(|_| cells.next().unwrap_or_default())));
    }
    Ok(())
}

fn lease(cells: [&str; COLUMNS.len()]) -> Result<Lease, String> {
    let wrong = |at: usize| match cells[at] {
        "" => format!("missing `{}`; the row may be truncated", COLUMNS[at]),
        cell => format!(
            "invalid value `{}` for {}; use the file exactly as Kea wrote it",
            cell.chars().take(60).collect::<String>(),
            COLUMNS[at]
        ),
    };
    let number =
        |at: usize| cells[at].strip_suffix(".0").unwrap_or(cells[at]).parse::<i64>().map_err(|_| wrong(at));
    // PostgreSQL has the upper half of the IAIDs as negative numbers.
    let word = |at| {
        let number = number(at)?;
        u32::try_from(number)
            .or_else(|_| i32::try_from(number).map(i32::cast_unsigned))
            .map_err(|_| wrong(at))
    };
    let address = cells[0].parse::<Ipv6Addr>().map_err(|_| wrong(0))?;
    let (kind, length) = if number(5)? == 2 { (IaKind::Pd, word(7)?) } else { (IaKind::Na, 128) };
    let valid_secs = word(2)?;
    let state = match (number(5)?, number(8)?) {
        // This is how Kea notes that a lease is gone.
        _ if valid_secs == 0 => State::Ended,
        (1, 0) | (_, 4) => State::NotLeased,
        (0 | 2, 0) => State::Active,
        (0..=2, 1) => State::Declined,
        (0..=2, 2 | 3) => State::Ended,
        (0..=2, _) => return Err(wrong(8)),
        _ => return Err(wrong(5)),
    };
    Ok(Lease {
        prefix: Prefix::new(address.to_bits(), length).map_err(|_| wrong(7))?,
        kind,
        duid: values::binary(cells[1]).ok_or_else(|| wrong(1))?,
        hardware_address: values::binary(cells[9]).filter(|octets| octets.len() == 6).unwrap_or_default(),
        iaid: word(6)?,
        preferred_secs: word(4)?,
        valid_secs,
        ends_unix: if valid_secs == u32::MAX { i64::MAX } else { number(3)? },
        state,
    })
}
