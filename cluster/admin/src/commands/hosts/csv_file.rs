//! Reads and writes hosts as CSV, tolerating the quirks of spreadsheets and hand-written files.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::Read;
use std::path::Path;

use csv::StringRecord;
use leasehold_common::exit::Failure;
use leasehold_config::parser::spreadsheet_text;
use leasehold_config::{HostNotation, IDENTIFIER_KEYS, host_cell};
use leasehold_proto::types::Duid;
use leasehold_proto::v1;
use prost::Message;

use super::columns::{COLUMNS, Header, reader};
use super::names;
use super::units::with_unit;
use crate::client::StoreAccess;

/// Maximum file size: 256 bytes for each host that a store can hold.
const BYTES_MAX: u64 = 1 << 30;
/// Larger hosts are not sent, because the store would refuse the whole chunk.
const HOST_BYTES_MAX: usize = 64 << 10;
/// Cell contents that mean "no value".
const PLACEHOLDERS: [&str; 9] = ["-", "--", "\u{2013}", "\u{2014}", "n/a", "#n/a", "na", "none", "null"];

/// A host and the line on which its row starts.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) line: Option<usize>,
    pub(super) host: v1::Host,
}

/// Returns the file's text and whether its encoding was guessed.
pub(super) fn read(path: &Path) -> Result<(String, bool), String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| format!("cannot read the file: {error}"))? as u64 > BYTES_MAX {
        return Err(format!("the file exceeds {} MiB; split it and import each part", BYTES_MAX >> 20));
    }
    spreadsheet_text(&bytes)
}

/// Reads hosts from CSV text, row by row.
pub(super) struct HostReader<'t> {
    text: &'t str,
    header: Header,
    reader: csv::Reader<&'t [u8]>,
    /// The offset and the line of the last row.
    at: usize,
    line: usize,
    /// The line on which each name first appeared.
    names: HashMap<String, usize>,
    file_warnings: Vec<String>,
    /// For each kind of warning: the first one, and how many more rows have it.
    row_warnings: BTreeMap<&'static str, (String, usize)>,
}

impl<'t> HostReader<'t> {
    /// The arguments are the result of [`read`].
    pub(super) fn new(text: &'t str, is_guessed: bool) -> Result<Self, String> {
        let header = Header::find(text)?;
        let guess =
            is_guessed.then(|| "the file is not valid Unicode; reading it as Windows-1252".to_owned());
        Ok(Self {
            text,
            reader: reader(&text[header.at..], header.separator),
            at: 0,
            line: 1,
            names: HashMap::new(),
            file_warnings: header.ignored().chain(header.hosts_above(text)).chain(guess).collect(),
            row_warnings: BTreeMap::new(),
            header,
        })
    }

    /// The warnings so far, each to be printed after `FILE:`.
    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        let row_warnings = self.row_warnings.values().map(|(first, more)| match more {
            0 => first.clone(),
            1 => format!("{first} (and 1 similar row)"),
            _ => format!("{first} (and {more} similar rows)"),
        });
        self.file_warnings.iter().map(|warning| format!(" warning: {warning}")).chain(row_warnings)
    }

    fn warn(&mut self, kind: &'static str, message: impl std::fmt::Display) {
        let first = || (format!("{}: warning: {message}", self.line), 0);
        self.row_warnings.entry(kind).and_modify(|(_, more)| *more += 1).or_insert_with(first);
    }

    fn offset(&self) -> usize {
        usize::try_from(self.reader.position().byte()).map_or(self.text.len(), |read| self.header.at + read)
    }

    /// The next row, with the reason if it cannot be imported.
    pub(super) fn next_row(&mut self, notation: &mut HostNotation) -> Option<(Row, Option<String>)> {
        let mut record = StringRecord::with_capacity(256, self.header.keys.len());
        loop {
            let from = self.offset();
            // The text is in memory and is UTF-8, so reading cannot fail.
            self.reader.read_record(&mut record).ok().filter(|has_more| *has_more)?;
            // The CSV reader's line numbers are wrong after empty lines and with CRLF.
            let raw = self.text[from..self.offset()].trim_start_matches(['\r', '\n']);
            let start = self.offset() - raw.len();
            self.line += self.text[self.at..start].matches('\n').count();
            self.at = start;
            let filled = record.iter().filter(|cell| !trimmed(cell).is_empty()).count();
            let is_comment = raw.starts_with('#');
            if filled == 0 || record == self.header.titles || is_comment && filled == 1 {
                continue;
            }
            let mut host = v1::Host::default();
            let lines = raw.lines().count();
            let error = if lines > 1 && !has_closed_quotes(raw, self.header.separator) {
                Some(format!("unclosed quotation mark; {lines} lines were skipped"))
            } else if is_comment {
                self.warn("comment", "skipping a row that starts with `#`");
                continue;
            } else {
                if lines > 1 && self.looks_like_multiple_rows(raw) {
                    self.warn(
                        "rows",
                        format_args!(
                            "quotation marks join {lines} lines into one row; remove them if these are \
                             separate reservations"
                        ),
                    );
                }
                self.fill(&mut host, &record, notation).and_then(|()| self.assign_name(&mut host)).err()
            };
            return Some((Row { line: Some(self.line), host }, error));
        }
    }

    /// Whether each line has as many separators as a whole row.
    fn looks_like_multiple_rows(&self, lines: &str) -> bool {
        lines
            .lines()
            .all(|line| line.split(char::from(self.header.separator)).count() >= self.header.keys.len())
    }

    fn fill(
        &mut self,
        host: &mut v1::Host,
        record: &StringRecord,
        notation: &mut HostNotation,
    ) -> Result<(), String> {
        if record.iter().skip(self.header.keys.len()).any(|cell| !trimmed(cell).is_empty()) {
            return Err("the row has more cells than the header; quote any cell that contains the separator"
                .to_owned());
        }
        let mut cells = Vec::new();
        for ((key, title), cell) in self.header.keys.iter().zip(&self.header.titles).zip(record) {
            if let Some((key, text)) = key.and_then(|key| Some((key, value(key, cell)?))) {
                cells.push((key, with_unit(key, title, text)?));
            }
        }
        if ["duid", "link_layer"].iter().all(|wanted| cells.iter().any(|(key, _)| key == wanted)) {
            cells.retain(|(key, _)| *key != "link_layer");
            self.warn("both", "the row has both a DUID and a hardware address; using the DUID");
        }
        let errors: Vec<String> =
            cells.iter().filter_map(|(key, text)| notation.set(host, key, text).err()).collect();
        if !errors.is_empty() {
            return Err(errors.join("; "));
        }
        if !cells.iter().any(|(key, _)| IDENTIFIER_KEYS.contains(key)) {
            return Err(
                "missing client identifier; add a DUID, hardware address, Interface-Id, Remote-Id or \
                 Subscriber-Id"
                    .to_owned(),
            );
        }
        if cells.iter().all(|(key, _)| key.ends_with("_id") || key.ends_with("_lifetime")) {
            return Err(
                "the row has no name, link, address or option and looks like a total or a comment; if \
                 it is a reservation, add a name"
                    .to_owned(),
            );
        }
        if let Some((_, text)) =
            cells.iter().find(|(key, text)| key.ends_with("_id") && has_float_suffix(text))
        {
            let message = format!(
                "`{text}` may be a number to which a spreadsheet added `.0`; the relay must send exactly \
                 this value to match"
            );
            self.warn("point", message);
        }
        // Otherwise the row would replace a host that has these addresses with one that has none.
        if host.fixed.is_empty()
            && let Some(title) = self.header.ignored_address_column(record)
        {
            return Err(format!(
                "ignored column `{title}` contains an IPv6 address; rename the column to `addresses` or \
                 `prefixes` to reserve the address, or else remove the column"
            ));
        }
        if host.encoded_len() > HOST_BYTES_MAX {
            return Err("the reservation is too large; move its options into a class".to_owned());
        }
        if let Some(warning) = duid_warning(host) {
            self.warn("duid", warning);
        }
        Ok(())
    }

    /// Derives a name if necessary, and rejects duplicates.
    fn assign_name(&mut self, host: &mut v1::Host) -> Result<(), String> {
        if let Some(name) = names::derived(host) {
            self.warn(
                "name",
                format_args!(
                    "missing or invalid name, using `{name}`; names may contain only lowercase letters, \
                     digits, `-` and `.`"
                ),
            );
            host.name = name;
        }
        match *self.names.entry(host.name.clone()).or_insert(self.line) {
            first if first == self.line => Ok(()),
            first => Err(format!("line {first} already uses this name; merge the two rows or rename one")),
        }
    }
}

/// Whether every quoted cell is closed. If not, the reader has consumed the following rows.
fn has_closed_quotes(row: &str, separator: u8) -> bool {
    let mut after_closing = row.split('"').step_by(2).skip(1);
    row.matches('"').count().is_multiple_of(2)
        && after_closing.all(|part| {
            part.bytes().next().is_none_or(|next| next == separator || next.is_ascii_whitespace())
        })
}

fn has_float_suffix(text: &str) -> bool {
    text.strip_suffix(".0").is_some_and(|whole| whole.bytes().all(|byte| byte.is_ascii_digit()))
}

fn trimmed(cell: &str) -> &str {
    cell.trim_matches(|c: char| c.is_whitespace() || matches!(c, '\u{feff}' | '\u{200b}' | '\u{1a}'))
}

/// The value of a cell, without padding and without the marks that make a spreadsheet treat it as text.
fn value<'c>(key: &str, cell: &'c str) -> Option<&'c str> {
    let cell = trimmed(cell);
    let quoted =
        cell.strip_prefix('=').unwrap_or(cell).strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    let text = quoted.filter(|inside| !inside.contains('"')).or(cell.strip_prefix('\'')).unwrap_or(cell);
    // In a column of names, a word like `none` may be a real value.
    let is_text_column = key.ends_with("name") || key.ends_with("_id") || key == "link" || key == "classes";
    let is_placeholder = PLACEHOLDERS.iter().any(|word| cell.eq_ignore_ascii_case(word))
        && !(is_text_column && cell.starts_with(char::is_alphabetic));
    (!text.is_empty() && !is_placeholder).then_some(text)
}

/// A warning if the host's DUID does not look like one that a client would send.
pub(super) fn duid_warning(host: &v1::Host) -> Option<String> {
    let duid = Duid::new(&host.duid).ok()?;
    if duid.looks_like_link_layer() {
        return Some(format!(
            "DUID `{duid}` looks like a hardware address; use --mac or the `mac` column instead"
        ));
    }
    duid.format_warning().map(|warning| format!("DUID `{duid}` {warning}"))
}

/// Formats a host for export. Cells are escaped so that spreadsheets do not treat them as formulas.
pub(super) fn cells(notation: &HostNotation, host: v1::Host) -> [String; COLUMNS.len()] {
    let values = notation.values(host);
    COLUMNS.map(|(key, _)| {
        let cell = values
            .iter()
            .find(|(known, _)| *known == key)
            .map(|(_, value)| host_cell(key, value))
            .unwrap_or_default();
        if cell.starts_with(|c: char| !c.is_alphanumeric() && c != '{') { format!("'{cell}") } else { cell }
    })
}

/// Builds a [`HostNotation`] with the active network's option definitions.
pub async fn notation(access: &StoreAccess, stale: bool) -> Result<HostNotation, Failure> {
    let request = v1::ShowNetworkRequest { stale, version: 0 };
    Ok(HostNotation::new(
        &access.call(async |mut store| store.show_network(request).await).await?.definitions,
    ))
}

/// Reads all hosts from a CSV file, failing on the first error.
pub fn read_hosts(file: &Path, definitions: &[v1::OptionDefinition]) -> Result<Vec<v1::Host>, String> {
    let file_error = |why| format!("{}: {why}", file.display());
    let (text, is_guessed) = read(file).map_err(file_error)?;
    let (mut reader, mut notation) =
        (HostReader::new(&text, is_guessed).map_err(file_error)?, HostNotation::new(definitions));
    let host = |(row, error): (Row, Option<String>)| match error {
        None => Ok(row.host),
        Some(why) => Err(format!("{}:{}: {why}", file.display(), row.line.unwrap_or(0))),
    };
    std::iter::from_fn(|| reader.next_row(&mut notation)).map(host).collect()
}
