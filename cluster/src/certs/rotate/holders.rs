//! The folders in which nodes and people have their certificates: finding them, and replacing what is in them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use leasehold_proto::identity::Identity;
use leasehold_proto::tls::certificate_facts;
use rcgen::KeyPair;

use super::folder::Folder;
use crate::certs::authority::{
    CA_FILE, CRL_FILE, CertificateAuthority, Validity, first_certificate, now_unix_secs, with_parsed,
};
use crate::certs::bundle::Bundle;
use crate::certs::error::CertsError;
use crate::certs::files::{Draft, failed, read};
use crate::certs::revocation::is_revoked;

/// The folders that `leasehold init` writes beside `authority`, and for each machine.
const OF_A_MACHINE: [&str; 3] = ["admin", "frontend", "store"];

/// What a rotation has to do with a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// It is of the newest authority.
    Done,
    /// It is of the old authority, or an interrupted run left it with another key.
    Due,
    Revoked,
    Expired,
    /// No authority of the folder signed it.
    Foreign,
}

/// A certificate with its key.
pub(super) struct Holder {
    pub(super) identity: Identity,
    pub(super) cert: PathBuf,
    key: PathBuf,
    pub(super) standing: Standing,
}

/// The authority's own folder, those of its site if `leasehold init` wrote one, and the named ones.
pub(super) fn folders(dir: &Path, named: &[PathBuf]) -> Result<BTreeSet<PathBuf>, CertsError> {
    let whole = |path: &Path| fs::canonicalize(path).map_err(failed(path));
    let mut folders = named.iter().map(|path| whole(path)).collect::<Result<BTreeSet<_>, _>>()?;
    let dir = whole(dir)?;
    if let Some(site) = dir.parent() {
        let machines = site.join("machines");
        let mut machines = if machines.is_dir() { entries(&machines)? } else { Vec::new() };
        machines.push(site.to_owned());
        let all = machines.iter().flat_map(|machine| OF_A_MACHINE.map(|role| machine.join(role)));
        for folder in all.filter(|folder| folder.is_dir()) {
            folders.insert(whole(&folder)?);
        }
    }
    folders.insert(dir);
    Ok(folders)
}

fn entries(folder: &Path) -> Result<Vec<PathBuf>, CertsError> {
    let entries = fs::read_dir(folder).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let mut paths: Vec<PathBuf> = entries.map_err(failed(folder))?.iter().map(fs::DirEntry::path).collect();
    paths.sort();
    Ok(paths)
}

/// The certificates in a folder: `cert.pem` with `key.pem`, and each `NAME.pem` with a `NAME.key`.
pub(super) fn holders(authority: &Folder, folder: &Path) -> Result<Vec<Holder>, CertsError> {
    let mut holders = Vec::new();
    for cert in entries(folder)?.into_iter().filter(|path| path.extension().is_some_and(|end| end == "pem")) {
        let is_of_init = cert.ends_with("cert.pem") && folder.join("key.pem").exists();
        let key = if is_of_init { folder.join("key.pem") } else { cert.with_extension("key") };
        if cert.ends_with(CA_FILE) || !key.exists() {
            continue;
        }
        let certificate = first_certificate(&cert)?;
        // Other programs may keep their certificates here, too.
        let Ok(facts) = certificate_facts(&certificate) else { continue };
        let standing = match authority.authorities.signer_of(&certificate) {
            None => Standing::Foreign,
            Some(_) if is_revoked(&authority.dir, &cert)? => Standing::Revoked,
            Some(_) if facts.not_after_unix_secs < now_unix_secs() => Standing::Expired,
            Some(signer) if signer == authority.newest() && is_pair(&cert, &key)? => Standing::Done,
            Some(_) => Standing::Due,
        };
        holders.push(Holder { identity: facts.identity, cert, key, standing });
    }
    Ok(holders)
}

fn is_pair(cert: &Path, key: &Path) -> Result<bool, CertsError> {
    let Ok(key) = KeyPair::from_pem(&read(key)?) else { return Ok(false) };
    with_parsed(cert, &first_certificate(cert)?, |parsed| {
        *parsed.public_key().subject_public_key.data == *key.public_key_raw()
    })
}

impl Holder {
    /// Puts a new key and its certificate in place of the old ones. Returns why the authority lacks a copy, if it does.
    pub(super) fn reissue(
        &self,
        authority: &CertificateAuthority,
        validity: Validity,
    ) -> Result<Option<String>, CertsError> {
        let key = KeyPair::generate()?;
        let certificate = authority.sign(&self.identity, validity, &key)?;
        // Both are written first, so that key and certificate differ only between two renames.
        let new_key = Draft::of(&self.key, &key.serialize_pem())?.need_owner()?;
        let new_cert = Draft::of(&self.cert, &certificate.pem())?;
        // The old certificate stays valid through the overlap, and only a copy can revoke it then.
        let old_not_kept =
            authority.keep_copy(&self.identity, &first_certificate(&self.cert)?, &read(&self.cert)?);
        let not_kept = authority.keep_copy(&self.identity, certificate.der(), &certificate.pem());
        new_key.put_in_place()?;
        new_cert.put_in_place()?;
        Ok(not_kept.or(old_not_kept))
    }
}

/// Gives a folder the authority's certificates and lists, in its `ca.pem` and `crl.pem`. What these have of other
/// clusters stays. Returns whether anything changed.
pub(super) fn hand_trust(authority: &Folder, folder: &Path) -> Result<bool, CertsError> {
    let cluster = &authority.newest().cluster;
    let hand = |mut theirs: Bundle, ours: &Bundle| {
        let others = theirs.items.iter().filter(|item| item.cluster != *cluster);
        let items =
            ours.items.iter().filter(|item| item.cluster == *cluster).chain(others).cloned().collect();
        theirs.set(items)
    };
    let (ca, crl) = (folder.join(CA_FILE), folder.join(CRL_FILE));
    let has_new_lists = crl.exists() && hand(Bundle::lists(&crl)?, &authority.lists)?;
    let has_new_authorities = ca.exists() && hand(Bundle::certificates(&ca)?, &authority.authorities)?;
    Ok(has_new_lists || has_new_authorities)
}
