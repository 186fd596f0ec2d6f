//! Renews a certificate in its place. The key stays, so one file changes, and no secret has to travel.

use std::path::Path;

use leasehold_proto::identity::Identity;
use leasehold_proto::tls::certificate_facts;
use rcgen::SubjectPublicKeyInfo;

use super::authority::{CertificateAuthority, Validity, first_certificate};
use super::error::CertsError;
use super::files::replace;
use super::revocation::{is_revoked, public_key};

impl CertificateAuthority {
    /// Replaces the certificate in a file by one for the same holder and key. Returns the holder, and why the authority
    /// has no copy if it has none.
    ///
    /// # Errors
    /// [`CertsError`]: not ours, revoked, or a file that cannot be replaced.
    pub fn renew(&self, path: &Path, validity: Validity) -> Result<(Identity, Option<String>), CertsError> {
        let holder = certificate_facts(&first_certificate(path)?)?.identity;
        // During a rotation the certificate stays with its authority: not everybody may trust the other one yet.
        let signer = self.signer_of(path)?;
        if is_revoked(&self.dir, path)? {
            return Err(CertsError::Revoked { path: path.to_owned(), identity: Box::new(holder) });
        }
        let key = SubjectPublicKeyInfo::from_der(&public_key(path)?)?;
        let certificate = signer.sign(&holder, validity, &key)?;
        replace(path, &certificate.pem())?;
        let not_kept = self.keep_copy(&holder, certificate.der(), &certificate.pem());
        Ok((holder, not_kept))
    }
}
