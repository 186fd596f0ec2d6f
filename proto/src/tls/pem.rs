//! PEM files as people copy and save them.
//!
//! Owns: reading the text of such a file in whatever encoding an editor saved it, and the text of errors, with advice
//! on what to do. Does not know: the contents of certificates. Invariant: an error quotes nothing of the file but what
//! its first item is called, since it may be a key (SEC-07).

use rustls::pki_types::pem::Error;

/// The longest name of an item that is quoted. No other text of a file ever is.
const ITEM_NAME_MAX: usize = 32;

/// How two octets of UTF-16 are read.
type Unit = fn([u8; 2]) -> u16;

/// The text of a PEM file, from its octets. Editors may put a byte order mark in front, or save the file as UTF-16. PEM
/// is pure ASCII, so without a mark a zero octet shows that it is UTF-16.
#[must_use]
pub fn pem_text(octets: Vec<u8>) -> Vec<u8> {
    let (rest, unit): (&[u8], Unit) = match &octets[..] {
        [0xEF, 0xBB, 0xBF, rest @ ..] => return rest.to_vec(),
        [0xFF, 0xFE, rest @ ..] => (rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => (rest, u16::from_be_bytes),
        [1..=255, 0, ..] => (&octets, u16::from_le_bytes),
        [0, 1..=255, ..] => (&octets, u16::from_be_bytes),
        _ => return octets,
    };
    let units: Vec<u16> = rest.chunks_exact(2).map(|pair| unit([pair[0], pair[1]])).collect();
    String::from_utf16_lossy(&units).into_bytes()
}

/// What is wrong with a PEM file that does not have the wanted item, and what to do.
#[must_use]
pub fn explain_pem(error: &Error, text: &[u8], wanted: &str) -> String {
    match error {
        Error::NoItemsFound if text.trim_ascii().is_empty() => "the file is empty; copy it again".to_owned(),
        Error::NoItemsFound => match first_item(text) {
            Some(found) => format!("expected {wanted}, found {found}; check the file name"),
            None => format!("the file contains no {wanted}; regenerate it with `leasehold certs`"),
        },
        Error::MissingSectionEnd { .. } => "the file is truncated; copy it again".to_owned(),
        _ => "the file is corrupt; copy it again".to_owned(),
    }
}

/// What the first item of a PEM file is called.
fn first_item(text: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(text).ok()?;
    let (name, _) = text.split_once("-----BEGIN ")?.1.split_once("-----")?;
    (name.len() <= ITEM_NAME_MAX && name.bytes().all(|b| b.is_ascii_uppercase() || b == b' ')).then_some(name)
}
