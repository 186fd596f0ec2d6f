//! The authority's folder through a rotation. Its files alone tell the stage, so a step can be repeated from any point.
//!
//! | stage | `ca.pem`, `crl.pem` | old key | new key |
//! | --- | --- | --- | --- |
//! | [`Stage::Settled`] | one authority | | `ca.key` |
//! | [`Stage::Begun`] | the old one, and perhaps the new one's list | `ca.key` | `next.key` |
//! | [`Stage::BothTrusted`] | old, new | `ca.key` | `next.key` |
//! | [`Stage::NewIssues`] | old, new | `old.key` | `ca.key` |
//!
//! No step needs the old key, since it may be lost.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use rcgen::KeyPair;

use crate::certs::authority::{
    CRL_FILE, ISSUED_FOLDER, KEY_FILE, NEXT_KEY_FILE, OLD_KEY_FILE, read_key, self_signed,
};
use crate::certs::bundle::{Bundle, Item};
use crate::certs::error::CertsError;
use crate::certs::files::{Draft, failed, lock, read, rename};

/// How far a rotation has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// None is under way.
    Settled,
    /// The first step was interrupted.
    Begun,
    /// Both authorities are trusted, and the old one issues.
    BothTrusted,
    /// Both are trusted, and the new one issues.
    NewIssues,
}

/// An authority's folder, which no other command changes while this lives.
pub(super) struct Folder {
    pub(super) dir: PathBuf,
    pub(super) stage: Stage,
    pub(super) authorities: Bundle,
    pub(super) lists: Bundle,
    _lock: File,
}

impl Folder {
    pub(super) fn open(dir: &Path) -> Result<Self, CertsError> {
        // A holder's folder has `ca.pem` and `crl.pem`, too, and must not pass for an authority that lost its key.
        if !dir.join(KEY_FILE).exists() && !dir.join(ISSUED_FOLDER).exists() {
            return Err(CertsError::NoAuthority { dir: dir.to_owned() });
        }
        let guard = lock(dir)?;
        let (authorities, lists) = (Bundle::of_authority(dir)?, Bundle::lists(&dir.join(CRL_FILE))?);
        let is_second = |name: &str| {
            read_key(&dir.join(name)).map(|key| authorities.of_key(&key) == authorities.items.get(1))
        };
        let stage = match (authorities.items.len(), dir.join(NEXT_KEY_FILE).exists()) {
            (1, false) => Stage::Settled,
            (1, true) => Stage::Begun,
            (2, true) if is_second(NEXT_KEY_FILE)? => Stage::BothTrusted,
            (2, false) if is_second(KEY_FILE)? => Stage::NewIssues,
            _ => {
                let detail = "it contains CAs that were not added by `leasehold certs rotate`; keep only the \
                    CA that matches ca.key";
                return Err(CertsError::Content { path: authorities.path, detail: detail.to_owned() });
            }
        };
        Ok(Self { dir: dir.to_owned(), stage, authorities, lists, _lock: guard })
    }

    /// The new authority, or the only one.
    pub(super) fn newest(&self) -> &Item {
        &self.authorities.items[self.authorities.items.len() - 1]
    }

    /// Makes the new authority, unless there is one, and adds its certificate and its list to those of the old one.
    pub(super) fn add_authority(&mut self) -> Result<(), CertsError> {
        let next = self.dir.join(NEXT_KEY_FILE);
        if self.stage == Stage::Settled {
            self.write_key(NEXT_KEY_FILE, &KeyPair::generate()?.serialize_pem())?;
            self.stage = Stage::Begun;
        }
        if self.stage == Stage::Begun {
            let unusable = |detail| CertsError::Content { path: next.clone(), detail };
            let old = self.newest().clone();
            let (certificate, list) = self_signed(&old.cluster, read_key(&next)?)?;
            // The list comes first: an authority without one is of no use to a node.
            let mut lists = self.lists.items.clone();
            lists.retain(|list| list.authority == old.authority);
            lists.push(Item::list(&list).map_err(unusable)?);
            self.lists.set(lists)?;
            self.authorities.set(vec![old, Item::certificate(&certificate).map_err(unusable)?])?;
            self.stage = Stage::BothTrusted;
        }
        Ok(())
    }

    /// Lets the new authority issue from now on.
    pub(super) fn switch_keys(&mut self) -> Result<(), CertsError> {
        let key = self.dir.join(KEY_FILE);
        if key.exists() {
            self.write_key(OLD_KEY_FILE, &read(&key)?)?;
        }
        rename(&self.dir.join(NEXT_KEY_FILE), &key)?;
        self.stage = Stage::NewIssues;
        Ok(())
    }

    /// Takes the old authority out of the folder, with its list and its key.
    pub(super) fn drop_old(&mut self) -> Result<(), CertsError> {
        let new = self.newest().clone();
        let mut lists = self.lists.items.clone();
        lists.retain(|list| list.authority == new.authority);
        if lists.is_empty() {
            let detail = format!(
                "the revocation list of {} is missing; restore the file from a backup",
                new.authority
            );
            return Err(CertsError::Content { path: self.lists.path.clone(), detail });
        }
        self.authorities.set(vec![new])?;
        self.lists.set(lists)?;
        self.stage = Stage::Settled;
        let old = self.dir.join(OLD_KEY_FILE);
        match fs::remove_file(&old) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(failed(&old)(error)),
            _ => Ok(()),
        }
    }

    /// Writes a key with the owner and mode of `ca.key`.
    fn write_key(&self, name: &str, pem: &str) -> Result<(), CertsError> {
        let model = fs::metadata(self.dir.join(KEY_FILE)).ok();
        Draft::like(self.dir.join(name), pem, model.as_ref())?.need_owner()?.put_in_place()
    }
}
