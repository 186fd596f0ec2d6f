//! Renews certificates in place. The key is kept, so only one file changes and no secret has to be copied.

use std::path::Path;

use leasehold_proto_grpc::identity::Identity;
use leasehold_proto_grpc::tls::{CertificateInfo, certificate_info, with_keys_of};
use rcgen::SubjectPublicKeyInfo;

use super::ca::{CertificateAuthority, first_certificate};
use super::error::CertsError;
use super::files::{file_error, replace};
use super::revocation::is_revoked;
use super::validity::Validity;

impl CertificateAuthority {
    /// Replaces a certificate with a new one for the same identity and key. Returns the identity and any error from
    /// saving the CA's copy. Fails if the certificate is revoked or from another CA. Keeps its hosts unless
    /// `new_hosts` has any.
    pub fn renew(
        &self,
        path: &Path,
        new_hosts: &[String],
        validity: Validity,
    ) -> Result<(Identity, Option<String>), CertsError> {
        let CertificateInfo {
            identity,
            public_key,
            renews,
            origin,
            hosts,
            ..
        } = certificate_info(&first_certificate(path)?)?;

        // Keep the same CA during a rotation, since not every node may trust the new one yet.
        let signer = self.signer_of(path)?;
        if is_revoked(&self.dir, path)? {
            return Err(CertsError::Revoked {
                path: path.to_owned(),
                identity: Box::new(identity),
            });
        }

        let key = SubjectPublicKeyInfo::from_der(&public_key)?;
        let hosts = if new_hosts.is_empty() {
            &hosts
        } else {
            new_hosts
        };
        let certificate =
            signer.sign(&identity, hosts, validity, &key, renews.then_some(&origin))?;

        let text = with_keys_of(path, &certificate.pem()).map_err(file_error(path))?;
        replace(path, &text)?;
        let copy_error = self.save_copy(&identity, certificate.der(), &certificate.pem());
        Ok((identity, copy_error))
    }
}
