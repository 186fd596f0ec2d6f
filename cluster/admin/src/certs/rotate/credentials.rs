//! Finds and replaces the certificates and keys of nodes and users.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use leasehold_proto_grpc::files::StagedFile;
use leasehold_proto_grpc::identity::Identity;
use leasehold_proto_grpc::signer::new_key;
use leasehold_proto_grpc::tls::{Origin, certificate_info};
use rcgen::{KeyPair, PublicKeyData};

use super::ca_dir::CaDir;
use crate::certs::bundle::Bundle;
use crate::certs::ca::{CertificateAuthority, first_certificate, with_parsed};
use crate::certs::error::CertsError;
use crate::certs::files::{CA_FILE, CRL_FILE, commit_key, file_error, read};
use crate::certs::revocation::is_revoked;
use crate::certs::validity::{Validity, now_unix_secs};

/// The directories that `leasehold init` creates next to the CA directory and for each machine.
pub(super) const ROLE_DIRS: [&str; 4] = ["admin", "frontend", "store", "viewer"];

/// A certificate's status in a rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CertStatus {
    /// Issued by the newest CA.
    Done,
    /// Issued by the old CA, or left with a mismatched key by an interrupted run.
    Due,
    Revoked,
    Expired,
    /// Not issued by any CA in the directory.
    Foreign,
}

/// A certificate with its key.
pub(super) struct Credential {
    pub(super) identity: Identity,
    pub(super) cert: PathBuf,
    key: PathBuf,
    pub(super) status: CertStatus,
}

/// Returns the CA directory, those that `leasehold init` created for its site, and `named`.
pub(in crate::certs) fn site_dirs(
    dir: &Path,
    named: &[PathBuf],
) -> Result<BTreeSet<PathBuf>, CertsError> {
    let canonical = |path: &Path| fs::canonicalize(path).map_err(file_error(path));
    let mut dirs = named
        .iter()
        .map(|path| canonical(path))
        .collect::<Result<BTreeSet<_>, _>>()?;

    let dir = canonical(dir)?;
    if let Some(site) = dir.parent() {
        let machines = site.join("machines");
        let mut machines = if machines.is_dir() {
            entries(&machines)?
        } else {
            Vec::new()
        };
        machines.push(site.to_owned());
        let all = machines
            .iter()
            .flat_map(|machine| ROLE_DIRS.map(|role| machine.join(role)));
        for path in all.filter(|path| path.is_dir()) {
            dirs.insert(canonical(&path)?);
        }
    }

    dirs.insert(dir);
    Ok(dirs)
}

fn entries(dir: &Path) -> Result<Vec<PathBuf>, CertsError> {
    let entries = fs::read_dir(dir).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let mut paths: Vec<PathBuf> = entries
        .map_err(file_error(dir))?
        .iter()
        .map(fs::DirEntry::path)
        .collect();
    paths.sort();
    Ok(paths)
}

/// Finds `cert.pem` with `key.pem`, and every `NAME.pem` with a `NAME.key`.
pub(super) fn find(ca: &CaDir, dir: &Path) -> Result<Vec<Credential>, CertsError> {
    let mut credentials = Vec::new();
    for cert in entries(dir)?
        .into_iter()
        .filter(|path| path.extension().is_some_and(|end| end == "pem"))
    {
        let is_init_layout = cert.ends_with("cert.pem") && dir.join("key.pem").exists();
        let key = if is_init_layout {
            dir.join("key.pem")
        } else {
            cert.with_extension("key")
        };
        if cert.ends_with(CA_FILE) || !key.exists() {
            continue;
        }

        let certificate = first_certificate(&cert)?;
        // Other programs may keep their certificates here, too.
        let Ok(facts) = certificate_info(&certificate) else {
            continue;
        };

        let status = match ca.cas.signer_of(&cert) {
            None => CertStatus::Foreign,
            Some(_) if is_revoked(&ca.dir, &cert)? => CertStatus::Revoked,
            Some(_) if facts.not_after_unix_secs < now_unix_secs() => CertStatus::Expired,
            Some(signer) if signer == ca.newest() && is_pair(&cert, &key)? => CertStatus::Done,
            Some(_) => CertStatus::Due,
        };
        credentials.push(Credential {
            identity: facts.identity,
            cert,
            key,
            status,
        });
    }
    Ok(credentials)
}

fn is_pair(cert: &Path, key: &Path) -> Result<bool, CertsError> {
    let Ok(key) = KeyPair::from_pem(&read(key)?) else {
        return Ok(false);
    };
    with_parsed(cert, &first_certificate(cert)?, |parsed| {
        *parsed.public_key().subject_public_key.data == *key.public_key_raw()
    })
}

impl Credential {
    /// Replaces the key and certificate. Returns any error from saving the CA's copies.
    pub(super) fn reissue(
        &self,
        ca: &CertificateAuthority,
        validity: Validity,
    ) -> Result<Option<String>, CertsError> {
        let key = new_key()?;
        let old = first_certificate(&self.cert)?;

        // Keep the time, so that a revocation in the store still applies.
        let facts = certificate_info(&old)?;
        let origin = facts
            .renews
            .then(|| Origin::of_key(&key.subject_public_key_info(), facts.origin.unix_secs));
        let certificate = ca.sign(
            &self.identity,
            &facts.hosts,
            validity,
            &key,
            origin.as_ref(),
        )?;

        // Stage both first, so that they mismatch only between the two renames.
        let new_key = StagedFile::replacing(&self.key, key.serialize_pem());
        let new_cert =
            StagedFile::replacing(&self.cert, certificate.pem()).map_err(file_error(&self.cert))?;

        // The old certificate stays valid during the overlap, and revoking it requires a copy.
        let old_copy_error = ca.save_copy(&self.identity, &old, &read(&self.cert)?);
        let copy_error = ca.save_copy(&self.identity, certificate.der(), &certificate.pem());

        commit_key(&self.key, new_key)?;
        new_cert.commit().map_err(file_error(&self.cert))?;
        Ok(copy_error.or(old_copy_error))
    }
}

/// Updates this cluster's entries in a directory's `ca.pem` and `crl.pem`, keeping those of other clusters. Returns
/// whether anything changed.
pub(super) fn update_trust(ca: &CaDir, dir: &Path) -> Result<bool, CertsError> {
    let cluster = &ca.newest().cluster;
    let merge = |mut theirs: Bundle, ours: &Bundle| {
        let others = theirs.items.iter().filter(|item| item.cluster != *cluster);
        let items = ours
            .items
            .iter()
            .filter(|item| item.cluster == *cluster)
            .chain(others)
            .cloned()
            .collect();
        theirs.set(items)
    };

    let ca_file = dir.join(CA_FILE);
    let crl_file = dir.join(CRL_FILE);
    let crls_changed = crl_file.exists() && merge(Bundle::crls(&crl_file)?, &ca.crls)?;
    let cas_changed = ca_file.exists() && merge(Bundle::certificates(&ca_file)?, &ca.cas)?;
    Ok(crls_changed || cas_changed)
}
