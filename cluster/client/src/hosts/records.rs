//! Splits CSV text into rows of limited size, and tracks their line numbers.

use std::io::{Read, Take};

use csv::StringRecord;

/// Limits memory, because every cell of a row takes eight bytes even if it is empty.
const ROW_BYTES_MAX: u64 = 16 << 20;

pub(super) struct Records<'t> {
    text: &'t str,
    start: usize,
    reader: csv::Reader<Take<&'t [u8]>>,
    /// The offset and the line of the last row.
    at: usize,
    pub(super) line: usize,
}

impl<'t> Records<'t> {
    /// Reads `text` from the offset `start`.
    pub(super) fn new(text: &'t str, start: usize, separator: u8) -> Self {
        let reader = csv::ReaderBuilder::new()
            .delimiter(separator)
            .has_headers(false)
            .flexible(true)
            .from_reader(text.as_bytes()[start..].take(ROW_BYTES_MAX));
        Self {
            text,
            start,
            reader,
            at: 0,
            line: 1,
        }
    }

    fn offset(&self) -> usize {
        let read = usize::try_from(self.reader.position().byte()).unwrap_or(usize::MAX);
        self.text
            .floor_char_boundary(self.start.saturating_add(read))
    }

    /// Reads the next row into `record` and returns its text. No row follows an error.
    pub(super) fn read(&mut self, record: &mut StringRecord) -> Option<Result<&'t str, String>> {
        let from = self.offset();
        self.reader.get_mut().set_limit(ROW_BYTES_MAX);
        // The text is in memory and is UTF-8, so reading can fail only at the limit.
        let has_row = self.reader.read_record(record).unwrap_or(false);

        // The CSV reader's line numbers are wrong after empty lines and with CRLF.
        let raw = self.text[from..self.offset()].trim_start_matches(['\r', '\n']);
        let start = self.offset() - raw.len();
        self.line += self.text[self.at..start]
            .bytes()
            .filter(|byte| *byte == b'\n')
            .count();
        self.at = start;

        if self.reader.get_ref().limit() == 0 {
            *self.reader.get_mut().get_mut() = &[];
            return Some(Err(format!(
                "the row exceeds {} MiB, so the rest of the file was skipped; check for an unclosed quotation mark",
                ROW_BYTES_MAX >> 20
            )));
        }
        has_row.then_some(Ok(raw))
    }
}

pub(super) fn trimmed(cell: &str) -> &str {
    cell.trim_matches(|c: char| c.is_whitespace() || matches!(c, '\u{200b}' | '\u{1a}'))
}
