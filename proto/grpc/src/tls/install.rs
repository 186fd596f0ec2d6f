//! Replaces the certificate and the trusted CAs of a node or profile.
//!
//! A file is replaced only if the set remains usable, so that a restart at any point finds valid credentials.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::error::TlsError;
use super::material::{Material, TlsFiles};
use super::pem::{read_public, with_keys_of};
use crate::files;

#[derive(Debug, thiserror::Error)]
pub enum InstallError {
    #[error("cannot read {}: {error}", .path.display())]
    Read { path: PathBuf, error: io::Error },
    #[error("cannot write to the directory of {}: {}", .path.display(), .error.kind())]
    Write { path: PathBuf, error: io::Error },
    #[error(transparent)]
    Unusable(#[from] TlsError),
}

/// Does nothing if `chain` is empty.
pub fn install_certificate(files: &TlsFiles, chain: &str) -> Result<(), InstallError> {
    install(files, &files.cert, chain, |files, path| files.cert = path)
}

/// Replaces the CAs and their revocation lists, except where the text is empty.
pub fn install_cas(files: &TlsFiles, ca: &str, crl: &str) -> Result<(), InstallError> {
    install(files, &files.ca, ca, |files, path| files.ca = path)?;
    match &files.crl {
        Some(path) => install(files, path, crl, |files, path| files.crl = Some(path)),
        None => Ok(()),
    }
}

/// Replaces all three files with those of a CA that is not trusted yet.
pub fn switch_ca(files: &TlsFiles, ca: &str, crl: &str, chain: &str) -> Result<(), InstallError> {
    let with_old = |path: &Path, new: &str| match read_public(path) {
        Ok(old) => Ok(format!("{old}\n{new}")),
        Err(error) => Err(InstallError::Read {
            path: path.to_owned(),
            error,
        }),
    };
    let both_cas = with_old(&files.ca, ca)?;
    let both_crls = files.crl.as_deref().map(|path| with_old(path, crl));

    install_cas(
        files,
        &both_cas,
        &both_crls.transpose()?.unwrap_or_default(),
    )?;
    install_certificate(files, chain)?;
    install_cas(files, ca, crl)
}

fn install(
    files: &TlsFiles,
    path: &Path,
    text: &str,
    substitute: fn(&mut TlsFiles, PathBuf),
) -> Result<(), InstallError> {
    if text.is_empty() {
        return Ok(());
    }

    let text = with_keys_of(path, text).map_err(|error| InstallError::Read {
        path: path.to_owned(),
        error,
    })?;
    if fs::read(path).is_ok_and(|old| old == text.as_bytes()) {
        return Ok(());
    }

    let failed = |error| InstallError::Write {
        path: path.to_owned(),
        error,
    };
    let trial = tempfile::NamedTempFile::new_in(path.with_file_name(".")).map_err(failed)?;
    fs::write(&trial, &text).map_err(failed)?;
    let mut changed = files.clone();
    substitute(&mut changed, trial.path().to_owned());
    Material::load(&changed)?;

    files::replace(path, &text).map_err(failed)
}
