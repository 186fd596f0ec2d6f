//! The CA directory during a rotation. The stage is derived from the files alone, so an interrupted step can be
//! repeated.
//!
//! | stage | `ca.pem`, `crl.pem` | old key | new key |
//! | --- | --- | --- | --- |
//! | [`Stage::Idle`] | one CA | | `ca.key` |
//! | [`Stage::Started`] | old, possibly the new CRL | `ca.key` | `next.key` |
//! | [`Stage::BothTrusted`] | old, new | `ca.key` | `next.key` |
//! | [`Stage::Switched`] | old, new | `old.key` | `ca.key` |
//!
//! No step needs the old key, since it may be lost.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use leasehold_proto_grpc::files::StagedFile;
use leasehold_proto_grpc::signer::new_key;

use crate::certs::bundle::{Bundle, Item};
use crate::certs::ca::{read_key, self_signed};
use crate::certs::error::CertsError;
use crate::certs::files::{
    CRL_FILE, ISSUED_DIR, KEY_FILE, NEXT_KEY_FILE, OLD_KEY_FILE, commit_key, file_error, lock,
    read, rename,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// No rotation is in progress.
    Idle,
    /// The first step was interrupted.
    Started,
    /// Both CAs are trusted, and the old one issues.
    BothTrusted,
    /// Both are trusted, and the new one issues.
    Switched,
}

/// A CA directory, locked until dropped.
pub(super) struct CaDir {
    pub(super) dir: PathBuf,
    pub(super) stage: Stage,
    pub(super) cas: Bundle,
    pub(super) crls: Bundle,
    _lock: File,
}

impl CaDir {
    pub(super) fn open(dir: &Path) -> Result<Self, CertsError> {
        // A node's directory also has `ca.pem` and `crl.pem`. Do not mistake it for a CA that lost its key.
        if !dir.join(KEY_FILE).exists() && !dir.join(ISSUED_DIR).exists() {
            return Err(CertsError::NoCa {
                dir: dir.to_owned(),
            });
        }

        let guard = lock(dir)?;
        let cas = Bundle::from_ca_dir(dir)?;
        let crls = Bundle::crls(&dir.join(CRL_FILE))?;

        let is_second = |name: &str| {
            read_key(&dir.join(name)).map(|key| cas.find_by_key(&key) == cas.items.get(1))
        };
        let stage = match (cas.items.len(), dir.join(NEXT_KEY_FILE).exists()) {
            (1, false) => Stage::Idle,
            (1, true) => Stage::Started,
            (2, true) if is_second(NEXT_KEY_FILE)? => Stage::BothTrusted,
            (2, false) if is_second(KEY_FILE)? => Stage::Switched,
            _ => {
                let detail = "it contains CAs that were not added by `leasehold certs rotate`; keep only the \
                    CA that matches ca.key";
                return Err(CertsError::Content {
                    path: cas.path,
                    detail: detail.to_owned(),
                });
            }
        };

        Ok(Self {
            dir: dir.to_owned(),
            stage,
            cas,
            crls,
            _lock: guard,
        })
    }

    /// The new CA, or the only one.
    pub(super) fn newest(&self) -> &Item {
        &self.cas.items[self.cas.items.len() - 1]
    }

    /// Creates the new CA if necessary, and appends its certificate and CRL to the bundles.
    pub(super) fn add_ca(&mut self) -> Result<(), CertsError> {
        let next = self.dir.join(NEXT_KEY_FILE);
        if self.stage == Stage::Idle {
            self.write_key(NEXT_KEY_FILE, &new_key()?.serialize_pem())?;
            self.stage = Stage::Started;
        }

        if self.stage == Stage::Started {
            let unusable = |detail| CertsError::Content {
                path: next.clone(),
                detail,
            };
            let old = self.newest().clone();
            let (certificate, crl) = self_signed(&old.cluster, read_key(&next)?)?;

            // Write the CRL first, because nodes cannot use a CA without one.
            let mut crls = self.crls.items.clone();
            crls.retain(|crl| crl.ca_subject == old.ca_subject);
            crls.push(Item::crl(&crl).map_err(unusable)?);
            self.crls.set(crls)?;
            self.cas.set(vec![
                old,
                Item::certificate(&certificate).map_err(unusable)?,
            ])?;
            self.stage = Stage::BothTrusted;
        }
        Ok(())
    }

    /// Makes the new CA the issuer.
    pub(super) fn switch_keys(&mut self) -> Result<(), CertsError> {
        let key = self.dir.join(KEY_FILE);
        if key.exists() {
            self.write_key(OLD_KEY_FILE, &read(&key)?)?;
        }
        rename(&self.dir.join(NEXT_KEY_FILE), &key)?;
        self.stage = Stage::Switched;
        Ok(())
    }

    /// Removes the old CA's certificate, CRL and key.
    pub(super) fn drop_old(&mut self) -> Result<(), CertsError> {
        let new = self.newest().clone();
        let mut crls = self.crls.items.clone();
        crls.retain(|crl| crl.ca_subject == new.ca_subject);
        if crls.is_empty() {
            let detail = format!(
                "the revocation list of {} is missing; restore the file from a backup",
                new.ca_subject
            );
            return Err(CertsError::Content {
                path: self.crls.path.clone(),
                detail,
            });
        }

        self.cas.set(vec![new])?;
        self.crls.set(crls)?;
        self.stage = Stage::Idle;

        let old = self.dir.join(OLD_KEY_FILE);
        match fs::remove_file(&old) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(file_error(&old)(error)),
            _ => Ok(()),
        }
    }

    /// Writes a key with the owner and mode of `ca.key`.
    fn write_key(&self, name: &str, pem: &str) -> Result<(), CertsError> {
        let model = fs::metadata(self.dir.join(KEY_FILE)).ok();
        let path = self.dir.join(name);
        commit_key(&path, StagedFile::new(path.clone(), pem, model.as_ref()))
    }
}
