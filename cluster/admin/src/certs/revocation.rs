//! Certificate revocation. During a rotation, each of the two CAs has its own list.

use std::path::{Path, PathBuf};

use leasehold_proto_grpc::identity::{Identity, Role};
use leasehold_proto_grpc::signer::SIGNER_FILE;
use leasehold_proto_grpc::tls::{CertificateInfo, certificate_info};

use super::bundle::{Bundle, Item};
use super::ca::{CertificateAuthority, copies, first_certificate, with_parsed};
use super::crl::Revocations;
use super::error::CertsError;
use super::files::{CRL_FILE, KEY_FILE, NEXT_KEY_FILE, OLD_KEY_FILE, lock};
use super::validity::now_unix_secs;

/// A saved copy of an unexpired certificate from a trusted CA.
pub(super) struct ValidCert {
    pub(super) path: PathBuf,
    pub(super) identity: Identity,
    /// Index of its CA in `ca.pem`, oldest first.
    pub(super) signer: usize,
}

impl CertificateAuthority {
    /// Revokes a certificate and all others with the same key, and returns its identity. During a rotation, revoking
    /// a certificate of the new CA also revokes that identity's old ones.
    ///
    /// Fails if the certificate is already revoked or from another CA, or if the list cannot be updated.
    pub fn revoke(&self, path: &Path) -> Result<Identity, CertsError> {
        let identity = certificate_info(&first_certificate(path)?)?.identity;

        // Concurrent revocations could otherwise lose an entry.
        let _guard = lock(&self.dir)?;
        let signer = self.signer_of(path)?;
        let mut is_new = signer.add_to_crl(path)?;

        // `rotate` may have replaced this file while its owner still has the old certificate.
        let cas = Bundle::from_ca_dir(&self.dir)?.items;
        let signer_index = cas
            .iter()
            .position(|item| item.ca_subject == signer.subject)
            .unwrap_or(0);
        for old in valid_certs(&self.dir, |copy| *copy == identity)?
            .iter()
            .filter(|copy| copy.signer < signer_index)
        {
            is_new |= self.signer_of(&old.path)?.add_to_crl(&old.path)?;
        }

        if !is_new {
            return Err(CertsError::AlreadyRevoked {
                path: path.to_owned(),
                identity: Box::new(identity),
            });
        }
        Ok(identity)
    }

    /// Revokes all unexpired saved certificates of an identity. Returns the identity and the paths of the copies.
    ///
    /// Fails with [`CertsError::NotIssued`] if there are none, or like [`Self::revoke`].
    pub(crate) fn revoke_all(
        &self,
        role: Role,
        name: &str,
    ) -> Result<(Identity, Vec<PathBuf>), CertsError> {
        let identity = Identity::new(self.cluster(), role, name)?;
        let _guard = lock(&self.dir)?;
        let mut certs = valid_certs(&self.dir, |copy| *copy == identity)?;
        if certs.is_empty() {
            return Err(CertsError::NotIssued {
                dir: self.dir.clone(),
                identity: Box::new(identity),
            });
        }

        // Newest CA first, since the old CA's key may be lost.
        certs.sort_by_key(|copy| std::cmp::Reverse(copy.signer));
        for copy in &certs {
            self.signer_of(&copy.path)?.add_to_crl(&copy.path)?;
        }
        Ok((identity, certs.into_iter().map(|copy| copy.path).collect()))
    }

    /// Opens the CA in this directory that signed a certificate.
    pub(super) fn signer_of(&self, path: &Path) -> Result<Self, CertsError> {
        let cas = Bundle::from_ca_dir(&self.dir)?;
        let dir = self.dir.clone();
        let Some(signer) = cas.signer_of(path) else {
            return Err(CertsError::ForeignCa {
                path: path.to_owned(),
                dir,
            });
        };

        let mut all = [KEY_FILE, OLD_KEY_FILE, NEXT_KEY_FILE]
            .into_iter()
            .filter_map(|name| Self::with_key(&self.dir, name).ok());
        all.find(|ca| ca.subject == signer.ca_subject)
            .ok_or_else(|| CertsError::NoKey {
                path: path.to_owned(),
                dir,
            })
    }

    /// Adds all certificates that share this one's key to the CRL. Returns whether it changed.
    fn add_to_crl(&self, path: &Path) -> Result<bool, CertsError> {
        let unusable = |detail| CertsError::Content {
            path: self.crl_file(),
            detail,
        };
        let mut crls = Bundle::crls(&self.crl_file())?;
        let mut items = crls.items.clone();
        let own = items
            .iter_mut()
            .find(|list| list.ca_subject == self.subject);
        let own = own.ok_or_else(|| {
            unusable(format!(
                "the revocation list of {} is missing; restore the file from a backup",
                self.subject
            ))
        })?;

        let mut list = Revocations::parse(&own.pem).map_err(unusable)?;
        let mut is_new = false;
        for file in with_same_key(&self.dir, path)? {
            for serial in serials(&file)? {
                is_new |= list.add(&serial);
            }
        }

        if is_new {
            *own = Item::crl(&list.sign(&self.issuer)?).map_err(unusable)?;
        }
        crls.set(items)
    }
}

/// The saved certificates of the selected identities that are unexpired, unrevoked and signed by a CA in `ca.pem`.
pub(super) fn valid_certs(
    dir: &Path,
    is_wanted: impl Fn(&Identity) -> bool,
) -> Result<Vec<ValidCert>, CertsError> {
    let cas = Bundle::from_ca_dir(dir)?;
    let crls = crls(dir)?;
    let has_signer = dir.join(SIGNER_FILE).exists();

    let mut valid = Vec::new();
    for path in copies(dir)? {
        let Some((facts, serials)) = read_copy(&path) else {
            continue;
        };
        if !is_wanted(&facts.identity) {
            continue;
        }

        // The store may have renewed a certificate whose copy has expired.
        let may_be_renewed = has_signer && (facts.renews || facts.identity.role().is_node());
        let has_ended = facts.not_after_unix_secs < now_unix_secs() && !may_be_renewed;
        let is_listed = crls
            .iter()
            .any(|list| serials.iter().any(|serial| list.contains(serial)));
        if has_ended || is_listed {
            continue;
        }

        if let Some(signer) = cas.items.iter().position(|item| item.has_signed(&path)) {
            valid.push(ValidCert {
                path,
                identity: facts.identity,
                signer,
            });
        }
    }
    Ok(valid)
}

/// The contents and [`serials`] of a saved certificate, or `None` if it cannot be read.
fn read_copy(path: &Path) -> Option<(CertificateInfo, [Vec<u8>; 2])> {
    let certificate = first_certificate(path).ok()?;
    let facts = certificate_info(&certificate).ok()?;
    Some((facts, serials(path).ok()?))
}

/// Whether this certificate, or any other with the same key, is revoked.
pub(super) fn is_revoked(dir: &Path, path: &Path) -> Result<bool, CertsError> {
    let crls = crls(dir)?;
    let serials = with_same_key(dir, path)?
        .iter()
        .map(|file| serials(file))
        .collect::<Result<Vec<_>, _>>()?;
    Ok(crls
        .iter()
        .any(|list| serials.iter().flatten().any(|serial| list.contains(serial))))
}

fn crls(dir: &Path) -> Result<Vec<Revocations>, CertsError> {
    let Bundle { path, items } = Bundle::crls(&dir.join(CRL_FILE))?;
    let crls: Result<_, _> = items
        .iter()
        .map(|list| Revocations::parse(&list.pem))
        .collect();
    crls.map_err(|detail| CertsError::Content { path, detail })
}

/// Returns `path`, followed by all saved copies with the same key.
fn with_same_key(dir: &Path, path: &Path) -> Result<Vec<PathBuf>, CertsError> {
    let key = public_key(path)?;
    let copies = copies(dir)?
        .into_iter()
        .filter(|copy| public_key(copy).is_ok_and(|other| other == key));
    Ok(std::iter::once(path.to_owned()).chain(copies).collect())
}

fn public_key(path: &Path) -> Result<Vec<u8>, CertsError> {
    with_parsed(path, &first_certificate(path)?, |parsed| {
        parsed.public_key().raw.to_vec()
    })
}

/// A certificate's own serial number, and the one that it shares with its automatic renewals.
fn serials(path: &Path) -> Result<[Vec<u8>; 2], CertsError> {
    let certificate = first_certificate(path)?;
    let own = with_parsed(path, &certificate, |parsed| parsed.raw_serial().to_vec())?;
    Ok([own, certificate_info(&certificate)?.origin.serial])
}
