//! The encoding and the separator of CSV files, which may have passed through a spreadsheet.

use encoding_rs::WINDOWS_1252;
use leasehold_proto_grpc::text;

use crate::parser::normalize_newlines;

/// Decodes a file. The flag is set if it was not valid Unicode and was read as Windows-1252, in which Excel saves CSV.
pub fn decode(bytes: &[u8]) -> Result<(String, bool), String> {
    // The signatures of ZIP archives (such as .xlsx) and of OLE files (such as .xls).
    if bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(&[0xd0, 0xcf, 0x11, 0xe0]) {
        return Err("workbooks and archives are not supported; save the sheet as CSV".to_owned());
    }

    let decoded = text::decode(bytes).map_err(|error| error.to_string())?;
    let text = if decoded.is_lossy {
        WINDOWS_1252.decode(bytes).0
    } else {
        decoded.text
    };
    Ok((normalize_newlines(text.into_owned()), decoded.is_lossy))
}

/// The separators that a file may use. Its reader takes the one that gives the most known column titles.
///
/// A first line such as `sep=;` names the only one.
#[must_use]
pub fn separators(text: &str) -> &[u8] {
    match text.trim_start_matches('"').as_bytes().get(..5) {
        Some(start) if start[..4].eq_ignore_ascii_case(b"sep=") && start.is_ascii() => &start[4..],
        _ => b",;\t|",
    }
}
