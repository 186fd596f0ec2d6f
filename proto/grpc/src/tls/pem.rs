//! Tolerant decoding of PEM files, and their error messages.
//!
//! A file may contain a key, so errors quote nothing but the label of its first item (SEC-07).

use std::path::Path;

use rustls::pki_types::pem::{Error, PemObject};

use super::error::{FileKind, TlsError};

/// Maximum length of a PEM label quoted in an error.
const LABEL_LEN_MAX: usize = 32;

/// Decodes a UTF-16 code unit in a particular byte order.
type UnitDecoder = fn([u8; 2]) -> u16;

/// Strips a byte order mark and converts from UTF-16, both of which editors may introduce. PEM is ASCII, so a zero
/// byte identifies unmarked UTF-16.
#[must_use]
pub fn pem_text(bytes: Vec<u8>) -> Vec<u8> {
    let (rest, unit): (&[u8], UnitDecoder) = match &bytes[..] {
        [0xEF, 0xBB, 0xBF, rest @ ..] => return rest.to_vec(),
        [0xFF, 0xFE, rest @ ..] => (rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => (rest, u16::from_be_bytes),
        [1..=255, 0, ..] => (&bytes, u16::from_le_bytes),
        [0, 1..=255, ..] => (&bytes, u16::from_be_bytes),
        _ => return bytes,
    };

    let units: Vec<u16> = rest
        .chunks_exact(2)
        .map(|pair| unit([pair[0], pair[1]]))
        .collect();
    String::from_utf16_lossy(&units).into_bytes()
}

/// Explains why a PEM file lacks the expected item, and how to fix it.
#[must_use]
pub fn explain_pem(error: &Error, text: &[u8], wanted: &str) -> String {
    match error {
        Error::NoItemsFound if text.trim_ascii().is_empty() => {
            "the file is empty; copy it again".to_owned()
        }
        Error::NoItemsFound => match first_label(text) {
            Some(found) => format!("expected {wanted}, found {found}; check the file name"),
            None => format!("the file contains no {wanted}; regenerate it with `leasehold certs`"),
        },
        Error::MissingSectionEnd { .. } => "the file is truncated; copy it again".to_owned(),
        _ => "the file is corrupt; copy it again".to_owned(),
    }
}

fn first_label(text: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(text).ok()?;
    let (name, _) = text.split_once("-----BEGIN ")?.1.split_once("-----")?;
    (name.len() <= LABEL_LEN_MAX && name.bytes().all(|b| b.is_ascii_uppercase() || b == b' '))
        .then_some(name)
}

/// Reads one or more items of a kind from a PEM file.
pub(super) fn read_pem_items<T: PemObject>(
    what: FileKind,
    path: &Path,
    kind: &str,
) -> Result<Vec<T>, TlsError> {
    let read = std::fs::read(path);
    let text = pem_text(read.map_err(|source| TlsError::Read {
        what,
        path: path.to_owned(),
        source,
    })?);

    let unusable = |error: Error| TlsError::Content {
        what,
        path: path.to_owned(),
        detail: explain_pem(&error, &text, kind),
    };
    let items = T::pem_slice_iter(&text)
        .collect::<Result<Vec<_>, _>>()
        .map_err(unusable)?;
    if items.is_empty() {
        return Err(unusable(Error::NoItemsFound));
    }
    Ok(items)
}
