//! Reads hosts from CSV or JSON and writes them as CSV, tolerating the quirks of spreadsheets and hand-written files.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io;
use std::path::Path;

use csv::StringRecord;
use leasehold_common::exit::Failure;
use leasehold_common::output::brief;
use leasehold_config::{HostNotation, host_cell, spreadsheet};
use leasehold_model::network::Network;
use leasehold_model::network::names::{check_hostname, correct_hostname};
use leasehold_proto::v1;
use leasehold_proto_grpc::files::read_limited;

use super::columns::{COLUMNS, Header};
use super::mentions::Leftovers;
use super::merge::Merger;
use super::records::{Records, trimmed};
use super::row::{Omission, Row, RowReader};
use super::unique_names::UniqueNames;
use super::warnings::Warning;
use super::{infoblox, json, names};
use crate::StoreAccess;
use crate::network::fetch_part;

/// Maximum file size: 256 bytes for each host that a store can hold.
const BYTES_MAX: u64 = 1 << 30;

/// Returns the file's text and whether its encoding was guessed. `-` is standard input.
pub fn read(path: &Path) -> Result<(String, bool), String> {
    let bytes = if path == Path::new("-") {
        read_limited(io::stdin(), BYTES_MAX)
    } else {
        File::open(path).and_then(|file| read_limited(file, BYTES_MAX))
    };
    let bytes = bytes.map_err(|error| match error.kind() {
        io::ErrorKind::FileTooLarge => format!("{error}; split it and import each part"),
        _ => format!("cannot read the file: {error}"),
    })?;
    spreadsheet::decode(&bytes)
}

enum Layout {
    Table(Header),
    /// The current header of each type of row.
    Infoblox(BTreeMap<String, Header>),
}

/// Reads hosts row by row.
pub(super) struct HostReader<'t> {
    /// Replaces `records` if the text is JSON.
    objects: Option<json::Objects<'t>>,
    object_header: Option<Header>,
    records: Records<'t>,
    record: StringRecord,
    separator: u8,
    layout: Layout,
    rows: RowReader<'t>,
    /// Holds the valid rows of another tool's export until the end of the file.
    merger: Option<Merger>,
    /// Whether the current row's name is in a column `name` of Leasehold's own format.
    has_own_name: bool,
    /// The other valid rows, which are named at the end.
    unnamed: Vec<Row>,
    /// The line on which each name first appeared.
    names: HashMap<String, usize>,
    /// The number of rows that are not reservations.
    pub(super) skipped: u64,
    pub(super) leftovers: Leftovers,
    /// The line of a last row that has no line break, so that the file may have been cut in it.
    pub(super) open_line: Option<usize>,
    /// The line of the first row that was skipped and has fewer cells than the header.
    pub(super) short_line: Option<usize>,
    /// Like `short_line`, but for the latest row, even if it has a single cell like an exporter's error message.
    pub(super) last_short_line: Option<usize>,
}

impl<'t> HostReader<'t> {
    /// The arguments are the result of [`read`].
    pub(super) fn new(text: &'t str, is_guessed: bool) -> Result<Self, String> {
        let mut rows = RowReader::default();
        let guess = is_guessed
            .then(|| "the file is not valid Unicode; reading it as Windows-1252".to_owned());
        rows.warnings.about_file(guess);

        let objects = json::Objects::find(text)?;
        let (at, separator, layout) = if objects.is_some() {
            (
                text.len(),
                b',',
                Layout::Table(Header::new(&StringRecord::new())),
            )
        } else if let Some((at, separator)) = infoblox::find(text) {
            rows.disabled_hosts = infoblox::disabled_hosts(Records::new(text, at, separator));
            (at, separator, Layout::Infoblox(BTreeMap::new()))
        } else {
            let (at, separator, header) = Header::find(text)?;
            rows.warnings
                .about_file(header.hosts_above(&text[..at], separator));
            rows.warnings.about_file(header.ignored());
            (at, separator, Layout::Table(header))
        };

        let mut leftovers = Leftovers::default();
        if objects.is_none() {
            leftovers.add_unread(&text[..at]);
        }

        Ok(Self {
            leftovers,
            open_line: None,
            short_line: None,
            last_short_line: None,
            objects,
            object_header: None,
            records: Records::new(text, at, separator),
            record: StringRecord::new(),
            separator,
            has_own_name: matches!(&layout, Layout::Table(header) if header.has_own_name()),
            merger: (!matches!(layout, Layout::Table(Header { tool: None, .. })))
                .then(Merger::default),
            layout,
            rows,
            unnamed: Vec::new(),
            names: HashMap::new(),
            skipped: 0,
        })
    }

    /// Whether the file is JSON with more than this many objects.
    pub(super) fn has_more_objects_than(&self, count: usize) -> bool {
        self.objects
            .clone()
            .is_some_and(|mut objects| objects.nth(count).is_some())
    }

    /// Whether the file is one page of a longer listing.
    pub(super) fn is_page(&self) -> bool {
        self.objects.as_ref().is_some_and(|objects| objects.is_page)
    }

    /// Without a network, all rows of a client in another tool's export are assumed to be on one link.
    pub(super) fn set_network(&mut self, network: &'t Network) {
        self.rows.network = Some(network);
    }

    /// The warnings so far.
    pub(super) fn warnings(&self) -> Vec<Warning> {
        self.rows.warnings.to_vec()
    }

    /// The next row that has an explicit name or cannot be imported, with the reason. [`Self::remaining_rows`] has the
    /// others.
    pub(super) fn next_row(
        &mut self,
        notation: &mut HostNotation,
    ) -> Option<(Row, Option<String>)> {
        while let Some((mut row, read)) = self.read_row(notation) {
            match (read, &mut self.merger) {
                (Ok(false), _) => {}
                (Ok(true), None) => {
                    let is_explicit = self.has_own_name && !row.host.name.is_empty();
                    match self.correct_names(&mut row) {
                        Err(why) => return Some((row, Some(why))),
                        Ok(()) if is_explicit => return Some(self.register(row)),
                        Ok(()) => self.unnamed.push(row),
                    }
                }
                (Ok(true), Some(merger)) => {
                    if let Some(first) = merger.add(row, self.rows.network) {
                        let message = format_args!(
                            "merging this row into line {first}, which has the same client"
                        );
                        self.rows.warnings.about_row("merged", message);
                    }
                }
                (Err(Omission::Invalid(why)), _) => return Some((row, Some(why))),
                (Err(Omission::Skipped(why) | Omission::Excluded(why)), _) => {
                    self.skipped += 1;
                    self.rows
                        .warnings
                        .about_row(why, format_args!("skipping a row that {why}"));
                }
            }
        }

        // Merged rows are complete only at the end of the file.
        while let Some(mut row) = self.merger.as_mut()?.rows.pop_front() {
            match self.correct_names(&mut row) {
                Err(why) => return Some((row, Some(why))),
                Ok(()) => self.unnamed.push(row),
            }
        }
        None
    }

    /// The next row, and whether it holds a host: `Ok(false)` is a blank row, a comment or a header.
    fn read_row(&mut self, notation: &mut HostNotation) -> Option<(Row, Result<bool, Omission>)> {
        let mut row = Row::default();
        let text;
        let read = if let Some(objects) = &mut self.objects {
            let (line, object) = objects.next()?;
            text = object;
            self.rows.warnings.line = line;
            self.fill_from_object(&mut row, object, notation)
                .map(|()| true)
        } else {
            let raw = self.records.read(&mut self.record)?;
            self.rows.warnings.line = self.records.line;
            text = raw.clone().unwrap_or_default();
            if !text.ends_with(['\r', '\n']) && !trimmed(text).is_empty() {
                self.open_line = Some(self.records.line);
            }
            raw.map_err(Omission::Invalid)
                .and_then(|raw| self.fill(&mut row, raw, notation))
        };

        // A sync searches the text that did not become a host before it removes anything. That includes cells with
        // line breaks, because stray quotation marks can hide rows in them.
        let has_line_breaks = self.objects.is_none() && text.trim_end().contains('\n');
        match read {
            Ok(true) if !has_line_breaks => {}
            Err(Omission::Excluded(_)) if !has_line_breaks => self.leftovers.add_excluded(text),
            Err(Omission::Invalid(_)) => {}
            _ => {
                self.leftovers.add_unread(text);
                self.leftovers.add_unread(&row.host.name);
            }
        }

        row.line = Some(self.rows.warnings.line);
        Some((row, read))
    }

    /// Reads one object of a JSON file.
    fn fill_from_object(
        &mut self,
        row: &mut Row,
        object: &str,
        notation: &mut HostNotation,
    ) -> Result<(), Omission> {
        let (titles, cells) = json::row(object, &mut row.given)?;

        // Most objects have the keys of the previous one.
        let header = match self.object_header.take() {
            Some(header) if titles == header.titles => header,
            _ => {
                let header = Header::new(&titles);
                if self.rows.warnings.has_room() {
                    self.rows.warnings.about_file(header.ignored());
                }
                self.has_own_name = header.has_own_name();
                header
            }
        };

        let header = self.object_header.insert(header);
        self.rows.fill(row, header, &cells, notation)
    }

    /// Reads the current record, whose text is `raw`. Returns `false` for a blank row, a comment or a header.
    fn fill(
        &mut self,
        row: &mut Row,
        raw: &str,
        notation: &mut HostNotation,
    ) -> Result<bool, Omission> {
        let record = &self.record;
        let filled = record
            .iter()
            .filter(|cell| !trimmed(cell).is_empty())
            .take(2)
            .count();
        let is_comment = raw.starts_with('#');
        let is_header =
            matches!(&self.layout, Layout::Table(header) if header.is_repeated_by(record));
        if filled == 0 || is_header || (is_comment && filled == 1) {
            return Ok(false);
        }

        let lines = raw.lines().count();
        if lines > 1 && !has_closed_quotes(raw, self.separator) {
            return Err(format!("unclosed quotation mark; {lines} lines were skipped").into());
        }
        if is_comment {
            return Err(Omission::Skipped("starts with `#`"));
        }

        let header = match &mut self.layout {
            Layout::Table(header) => &*header,
            Layout::Infoblox(headers) => match infoblox::row_type(record) {
                (name, true) => {
                    if infoblox::is_reservation(&name) {
                        let header = Header::new(record);
                        self.rows.warnings.about_file(header.ignored());
                        headers.insert(name, header);
                    }
                    return Ok(false);
                }
                (name, false) if infoblox::is_reservation(&name) => headers
                    .get(&name)
                    .ok_or_else(|| format!("missing `header-{name}` above this row"))?,
                _ => {
                    return Err(Omission::Skipped(
                        "is not an IPv6 fixed address or host address",
                    ));
                }
            },
        };

        if self.open_line.is_some() {
            row.open_columns
                .extend(header.keys.iter().skip(record.len() - 1));
        }

        let is_whole_row =
            |line: &str| line.split(char::from(self.separator)).count() >= header.keys.len();
        if lines > 1 && raw.lines().all(is_whole_row) {
            self.rows.warnings.about_row(
                "rows",
                format_args!(
                    "quotation marks join {lines} lines into one row; remove them if these are separate \
                     reservations"
                ),
            );
        }

        let read = self.rows.fill(row, header, record, notation);
        let is_short =
            matches!(read, Err(Omission::Skipped(_))) && record.len() < header.keys.len();
        self.last_short_line = is_short.then_some(self.records.line);
        // A single cell is a title, if a row follows it.
        if is_short && filled > 1 {
            self.short_line.get_or_insert(self.records.line);
        }
        read.map(|()| true)
    }

    /// Derives or corrects names if necessary.
    fn correct_names(&mut self, row: &mut Row) -> Result<(), String> {
        let host = &mut row.host;
        let warnings = &mut self.rows.warnings;
        warnings.line = row.line.unwrap_or(0);

        if let Some(name) = names::derived(host) {
            let given = if host.name.is_empty() {
                &host.hostname
            } else {
                &host.name
            };
            if !given.eq_ignore_ascii_case(&name) {
                warnings.about_row(
                    "derived",
                    format_args!(
                        "missing or invalid name, using `{name}`; names may contain only lowercase letters, \
                     digits, `-` and `.`"
                    ),
                );
            }
            host.name = name;
        }

        if let Some(corrected) =
            correct_hostname(&host.hostname).filter(|name| *name != host.hostname)
        {
            let message = format_args!(
                "`{}` is not a valid DNS name, using `{corrected}`",
                host.hostname
            );
            warnings.about_row("corrected", message);
            host.hostname = corrected;
        }

        // The store would refuse the whole chunk.
        check_hostname(&host.hostname).map_err(|why| format!("hostname: {why}"))
    }

    /// Rejects a duplicate name.
    fn register(&mut self, row: Row) -> (Row, Option<String>) {
        match self.names.entry(row.host.name.clone()) {
            Entry::Vacant(entry) => {
                entry.insert(row.line.unwrap_or(0));
                (row, None)
            }
            Entry::Occupied(entry) => {
                let first = entry.get();
                let why = format!(
                    "line {first} already uses this name; merge the two rows or rename one"
                );
                (row, Some(why))
            }
        }
    }

    /// After the last [`Self::next_row`], prepares the naming of the remaining rows. `None` if there are none.
    pub(super) fn unique_names(&self) -> Option<UniqueNames<'t>> {
        (!self.unnamed.is_empty()).then(|| UniqueNames::new(&self.unnamed, self.rows.network))
    }

    /// The rows that do not set a name explicitly.
    pub(super) fn remaining_rows(
        &mut self,
        names: UniqueNames<'_>,
    ) -> impl Iterator<Item = (Row, Option<String>)> {
        let chosen = names.choose(&self.unnamed, |name| self.names.contains_key(name));
        std::mem::take(&mut self.unnamed).into_iter().zip(chosen).map(|(mut row, name)| {
            if row.host.name != name {
                self.rows.warnings.line = row.line.unwrap_or(0);
                let message = format_args!(
                    "using the name `{name}` instead of `{}`, so that each machine keeps its own",
                    row.host.name
                );
                self.rows.warnings.about_row("repeated", message);
                row.host.name = name;
            }
            row.has_chosen_name = true;
            self.register(row)
        })
    }

    /// All rows, named as if the store had no hosts.
    pub(super) fn all_rows(&mut self, notation: &mut HostNotation) -> Vec<(Row, Option<String>)> {
        let mut rows = Vec::from_iter(std::iter::from_fn(|| self.next_row(notation)));
        if let Some(names) = self.unique_names() {
            rows.extend(self.remaining_rows(names));
        }
        rows
    }
}

/// Whether every quoted cell is closed. If not, the reader has consumed the following rows.
fn has_closed_quotes(row: &str, separator: u8) -> bool {
    let mut after_closing = row.split('"').step_by(2).skip(1);
    row.matches('"').count().is_multiple_of(2)
        && after_closing.all(|part| {
            part.bytes()
                .next()
                .is_none_or(|next| next == separator || next.is_ascii_whitespace())
        })
}

/// The header of an export.
pub fn titles() -> [&'static str; COLUMNS.len()] {
    COLUMNS.map(|(key, _)| key)
}

/// Formats a host for export.
pub fn cells(notation: &HostNotation, host: v1::Host) -> [String; COLUMNS.len()] {
    let values = notation.values(host);
    titles().map(|key| {
        let value = values.iter().find(|(known, _)| *known == key);
        spreadsheet_cell(
            value
                .map(|(_, value)| host_cell(key, value))
                .unwrap_or_default(),
        )
    })
}

/// Escapes a cell so that spreadsheets do not treat it as a formula.
pub(super) fn spreadsheet_cell(cell: String) -> String {
    if cell.starts_with(|c: char| !c.is_alphanumeric() && !"{:".contains(c)) {
        format!("'{cell}")
    } else {
        cell
    }
}

/// A field of a JSON object as a cell of an exported table.
#[must_use]
pub fn value_cell(value: &serde_json::Value) -> String {
    match value {
        serde_json::Value::Null => String::new(),
        // In some locales a semicolon starts a new cell, which could be a formula.
        serde_json::Value::String(text) => spreadsheet_cell(text.replace(';', "\\x3b")),
        other => other.to_string(),
    }
}

/// Builds a [`HostNotation`] with the active network's option definitions.
pub async fn notation(access: &StoreAccess, stale: bool) -> Result<HostNotation, Failure> {
    let network = fetch_part(access, v1::LinkSelection::default(), stale).await?;
    Ok(HostNotation::new(&network.definitions))
}

/// Reads all hosts from a CSV file, failing on the first error.
pub fn read_hosts(
    file: &Path,
    definitions: &[v1::OptionDefinition],
) -> Result<Vec<v1::Host>, String> {
    let file_error = |why| format!("{}: {why}", file.display());
    let (text, is_guessed) = read(file).map_err(file_error)?;
    let mut reader = HostReader::new(&text, is_guessed).map_err(file_error)?;
    let mut notation = HostNotation::new(definitions);

    let mut hosts = Vec::new();
    for (row, error) in reader.all_rows(&mut notation) {
        if let Some(why) = error {
            let line = row.line.unwrap_or(0);
            return Err(format!("{}:{line}: {}", file.display(), brief(&why)));
        }
        hosts.push(*row.host);
    }
    Ok(hosts)
}
