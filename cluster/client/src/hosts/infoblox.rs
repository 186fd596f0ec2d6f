//! Reads the structure of Infoblox's CSV format, which mixes objects of many types in one file.
//!
//! A row's first cell is its type, and the last `header-TYPE` row above it has its column titles.

use std::collections::HashSet;

use csv::StringRecord;

use super::columns::{HEADER_BYTES_MAX, first_rows, normalize};
use super::records::{Records, trimmed};
use super::row::flag;

/// The types that describe DHCPv6 reservations.
const TYPES: [&str; 2] = ["ipv6fixedaddress", "ipv6hostaddress"];

/// A row's type, and whether the row is a header.
pub(super) fn row_type(record: &StringRecord) -> (String, bool) {
    let first = trimmed(record.get(0).unwrap_or_default()).to_ascii_lowercase();
    match first.strip_prefix("header-") {
        Some(name) if record.as_slice().len() + record.len() <= HEADER_BYTES_MAX => {
            (name.to_owned(), true)
        }
        _ => (first, false),
    }
}

pub(super) fn is_reservation(row_type: &str) -> bool {
    TYPES.contains(&row_type)
}

/// The offset and separator of the first header, if the text is in this format.
pub(super) fn find(text: &str) -> Option<(usize, u8)> {
    first_rows(text).find_map(|(at, separator, record)| {
        let (name, is_header) = row_type(&record);
        (is_header && record.len() > 1 && name.chars().all(char::is_alphanumeric))
            .then_some((at, separator))
    })
}

/// The names of disabled host records. Their addresses are in other rows, which may come first.
pub(super) fn disabled_hosts(mut records: Records<'_>) -> HashSet<String> {
    let mut record = StringRecord::new();
    // The positions of `fqdn` and `disabled` in the latest header.
    let mut columns = [None; 2];
    let mut names = HashSet::new();

    while let Some(Ok(_)) = records.read(&mut record) {
        match row_type(&record) {
            (name, _) if name != "hostrecord" => {}
            (_, true) => {
                columns = ["fqdn", "disabled"]
                    .map(|key| record.iter().position(|title| normalize(title) == key));
            }
            (_, false) => {
                let [name, disabled] = columns.map(|at| record.get(at?).map(trimmed));
                if let Some(name) = name
                    && disabled.and_then(flag) == Some(true)
                {
                    names.insert(name.to_lowercase());
                }
            }
        }
    }
    names
}
