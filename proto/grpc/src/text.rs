//! Turns the bytes of a file or a request body into text. Every reader of files that people edit starts here.

use std::borrow::Cow;
use std::fs::File;
use std::io;
use std::path::Path;

use encoding_rs::UTF_8;

use crate::files::read_limited;

/// The limit for certificates, keys and revocation lists.
pub const PEM_LEN_MAX: u64 = 64 << 20;
const BYTE_ORDER_MARK: char = '\u{feff}';

/// Why bytes are not text. The messages quote nothing, because a file may hold a secret (SEC-07).
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error(
        "line {line} contains a NUL byte, so this is binary data, UTF-32, or UTF-16 without a byte order mark; \
         save it as UTF-8 text"
    )]
    Nul { line: usize },
    #[error("line {line} is not valid {encoding}; save it as UTF-8 text")]
    Invalid { line: usize, encoding: &'static str },
}

impl From<DecodeError> for io::Error {
    fn from(error: DecodeError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// The result of [`decode`].
#[derive(Debug)]
pub struct Decoded<'b> {
    pub text: Cow<'b, str>,
    /// Whether invalid UTF-8 was replaced by U+FFFD. That is harmless in a comment, so the reader decides.
    pub is_lossy: bool,
}

impl<'b> Decoded<'b> {
    /// The text, for readers to which every character matters.
    pub fn exact(self) -> Result<Cow<'b, str>, DecodeError> {
        if self.is_lossy {
            return Err(invalid(&self.text, UTF_8.name()));
        }
        Ok(self.text)
    }
}

/// Decodes UTF-8, or UTF-16 that starts with a byte order mark.
pub fn decode(bytes: &[u8]) -> Result<Decoded<'_>, DecodeError> {
    let (mut text, encoding, is_lossy) = UTF_8.decode(bytes);

    if let Some(line) = line_of(&text, '\0') {
        return Err(DecodeError::Nul { line });
    }
    if is_lossy && encoding != UTF_8 {
        return Err(invalid(&text, encoding.name()));
    }

    // Files that were joined with `cat` keep the mark of each part.
    if text.contains(BYTE_ORDER_MARK) {
        text = text.replace(BYTE_ORDER_MARK, "").into();
    }
    Ok(Decoded { text, is_lossy })
}

/// Reads a file whose items are ASCII, such as PEM, so that invalid UTF-8 matters only where its parser rejects it.
pub fn read_lossy(path: &Path) -> io::Result<String> {
    let bytes = read_limited(File::open(path)?, PEM_LEN_MAX)?;
    Ok(decode(&bytes)?.text.into_owned())
}

fn invalid(text: &str, encoding: &'static str) -> DecodeError {
    let line = line_of(text, char::REPLACEMENT_CHARACTER).unwrap_or(1);
    DecodeError::Invalid { line, encoding }
}

fn line_of(text: &str, wanted: char) -> Option<usize> {
    let (before, _) = text.split_once(wanted)?;
    Some(1 + before.matches('\n').count())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "a\r\nBüro\n";

    fn utf_16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    fn utf_32(text: &str, unit: fn(u32) -> [u8; 4]) -> Vec<u8> {
        text.chars().map(u32::from).flat_map(unit).collect()
    }

    #[test]
    fn byte_order_marks_select_the_encoding_and_are_removed() {
        let marked = format!("\u{feff}{TEXT}");
        for bytes in [
            marked.clone().into_bytes(),
            utf_16(&marked, u16::to_le_bytes),
            utf_16(&marked, u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).unwrap().exact().unwrap(), TEXT);

            let joined = bytes.repeat(2);
            assert_eq!(decode(&joined).unwrap().exact().unwrap(), TEXT.repeat(2));
        }
    }

    #[test]
    fn unmarked_utf_16_and_all_utf_32_are_refused() {
        let marked = format!("\u{feff}{TEXT}");
        for bytes in [
            utf_16(TEXT, u16::to_le_bytes),
            utf_16(TEXT, u16::to_be_bytes),
            utf_32(TEXT, u32::to_le_bytes),
            utf_32(TEXT, u32::to_be_bytes),
            utf_32(&marked, u32::to_le_bytes),
            utf_32(&marked, u32::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).unwrap_err(), DecodeError::Nul { line: 1 });
        }
    }

    #[test]
    fn invalid_utf_8_is_left_to_the_reader() {
        let decoded = decode(b"a\nB\xfcro").unwrap();
        assert_eq!(decoded.text, "a\nB\u{fffd}ro");
        assert_eq!(
            decoded.exact().unwrap_err().to_string(),
            "line 2 is not valid UTF-8; save it as UTF-8 text"
        );
    }

    #[test]
    fn truncated_utf_16_is_refused() {
        assert_eq!(
            decode(b"\xff\xfea\0b").unwrap_err().to_string(),
            "line 1 is not valid UTF-16LE; save it as UTF-8 text"
        );
    }
}
