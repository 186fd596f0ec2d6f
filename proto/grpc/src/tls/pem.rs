//! Reads PEM files, and explains what is wrong with them.
//!
//! A file may contain a key, so errors quote nothing but the label of its first item (SEC-07).

use std::io;
use std::path::Path;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::{Error, PemObject};

use super::error::{FileKind, TlsError};
use crate::text;

/// Maximum length of a PEM label quoted in an error.
const LABEL_LEN_MAX: usize = 32;

/// Returns new certificates for a PEM file, followed by the private keys that it has now. An operator may keep a
/// certificate and the only copy of its key in one file.
pub fn with_keys_of(path: &Path, certificates: &str) -> io::Result<String> {
    let old = match text::read_lossy(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        read => read?,
    };

    let mut new = certificates.to_owned();
    for item in old.split("-----BEGIN ").skip(1) {
        let label = item.lines().next().unwrap_or_default();
        if label.contains("PRIVATE KEY") {
            new += &format!("-----BEGIN {item}");
        }
    }
    Ok(new)
}

/// The certificates in a PEM text, up to the first damaged item.
#[must_use]
pub fn certificates_in(pem: &str) -> Vec<CertificateDer<'static>> {
    let items = CertificateDer::pem_slice_iter(pem.as_bytes());
    items.map_while(Result::ok).collect()
}

/// Reads a PEM file without any key that an operator has bundled with it.
pub fn read_public(path: &Path) -> io::Result<String> {
    let text = text::read_lossy(path)?;
    let items = text
        .split("-----BEGIN ")
        .skip(1)
        .filter(|item| !item.contains("PRIVATE KEY"));
    Ok(items.map(|item| format!("-----BEGIN {item}")).collect())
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
    let text = text::read_lossy(path).map_err(|source| TlsError::Read {
        what,
        path: path.to_owned(),
        source,
    })?;

    let unusable = |error: Error| TlsError::Content {
        what,
        path: path.to_owned(),
        detail: explain_pem(&error, text.as_bytes(), kind),
    };
    let items = T::pem_slice_iter(text.as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .map_err(unusable)?;
    if items.is_empty() {
        return Err(unusable(Error::NoItemsFound));
    }
    Ok(items)
}
