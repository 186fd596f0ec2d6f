//! A verifier that checks each certificate against every revocation list.
//!
//! rustls consults only the first list with a matching issuer name. It could therefore miss a newer list from the
//! same CA, or use the wrong list when a recreated CA has the same name.
//!
//! A certificate is refused if any list from its CA revokes it, or if no list covers it. An outdated list still
//! applies, because the CA may be unreachable (RFC 7031 §8). A file with lists only from unknown CAs is rejected,
//! since it would lock out every peer.
//!
//! The signer has no list. Its certificates are refused if their origin is on the CA's list, or revoked in the store.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use parking_lot::RwLock;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DistinguishedName, Error, RootCertStore};

use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};

use super::error::{FileKind, TlsError, content_error};
use super::origin::{RevokedBefore, is_revoked};
use super::pem::read_pem_items;
use super::verify::{certificate_info, refused, signatures_by};

/// A verifier and the CAs that it covers.
type VerifierAndCas<'k> = (Arc<dyn ClientCertVerifier>, Vec<&'k CertificateDer<'k>>);

/// Builds a verifier for chain, dates, key usage and, if `crl` is set, revocation. `known` contains the CAs that may
/// have issued the lists.
pub(super) fn verifier<'k>(
    ca: &Path,
    crl: Option<&Path>,
    known: &[&'k CertificateDer<'k>],
    roots: &Arc<RootCertStore>,
    provider: &Arc<CryptoProvider>,
    revoked: &Arc<RwLock<RevokedBefore>>,
) -> Result<VerifierAndCas<'k>, TlsError> {
    let builder =
        || WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), Arc::clone(provider));
    let mut verifier = RevocationVerifier {
        chain: builder()
            .build()
            .map_err(|e| content_error(FileKind::Ca, ca, &e))?,
        lists: Vec::new(),
        serials: BTreeSet::new(),
        revoked: Arc::clone(revoked),
    };
    let Some(path) = crl else {
        return Ok((Arc::new(verifier), known.to_vec()));
    };

    let lists: Vec<CertificateRevocationListDer<'_>> =
        read_pem_items(FileKind::Crl, path, "X509 CRL")?;
    let mut covered = known.to_vec();
    covered.retain(|ca_cert| {
        lists
            .iter()
            .any(|list| is_signed_by(list, ca_cert, provider))
    });
    if covered.is_empty() {
        let detail = format!(
            "it was issued by a CA that is not in {}; copy crl.pem from this cluster's CA directory",
            ca.display()
        );
        return Err(TlsError::Content {
            what: FileKind::Crl,
            path: path.to_owned(),
            detail,
        });
    }

    for list in lists {
        verifier.serials.extend(serials_of(&list));
        let built = builder()
            .with_crls([list])
            .only_check_end_entity_revocation()
            .build();
        verifier
            .lists
            .push(built.map_err(|e| content_error(FileKind::Crl, path, &e))?);
    }

    Ok((Arc::new(verifier), covered))
}

/// The serial numbers in the revocation lists of a PEM file, whose signatures are not checked.
#[must_use]
pub fn revoked_serials(pem: &str) -> BTreeSet<Vec<u8>> {
    CertificateRevocationListDer::pem_slice_iter(pem.as_bytes())
        .map_while(Result::ok)
        .flat_map(|list| serials_of(&list))
        .collect()
}

fn serials_of(list: &[u8]) -> Vec<Vec<u8>> {
    let Ok((_, list)) = CertificateRevocationList::from_der(list) else {
        return Vec::new();
    };
    list.iter_revoked_certificates()
        .map(|entry| entry.raw_serial().to_vec())
        .collect()
}

/// Whether `ca` signed the list. Matching names are not enough, because CAs can share a name.
fn is_signed_by(list: &[u8], ca: &CertificateDer<'_>, provider: &CryptoProvider) -> bool {
    let Ok((_, list)) = CertificateRevocationList::from_der(list) else {
        return false;
    };
    let Ok((_, ca)) = X509Certificate::from_der(ca) else {
        return false;
    };

    let key = &ca.public_key().subject_public_key.data;
    let signature = &list.signature_value.data;
    list.issuer().as_raw() == ca.subject().as_raw()
        && (provider.signature_verification_algorithms.all.iter()).any(|algorithm| {
            algorithm
                .verify_signature(key, list.tbs_cert_list.as_ref(), signature)
                .is_ok()
        })
}

#[derive(Debug)]
struct RevocationVerifier {
    /// Checks everything except revocation.
    chain: Arc<dyn ClientCertVerifier>,
    /// One verifier for each list.
    lists: Vec<Arc<dyn ClientCertVerifier>>,
    /// The entries of all lists.
    serials: BTreeSet<Vec<u8>>,
    revoked: Arc<RwLock<RevokedBefore>>,
}

/// Whether the error only means that the list is from a different CA, possibly with the same name.
fn is_unrelated_crl(error: &Error) -> bool {
    matches!(
        error,
        Error::InvalidCertificate(CertificateError::UnknownRevocationStatus)
            | Error::InvalidCertRevocationList(_)
    )
}

impl ClientCertVerifier for RevocationVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chain.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let facts = certificate_info(end_entity).map_err(refused)?;
        let is_origin_listed = facts.renews && self.serials.contains(&facts.origin.serial);
        let is_revoked_in_store = is_revoked(
            &self.revoked.read(),
            &facts.identity,
            facts.renews,
            facts.origin.unix_secs,
        );
        if is_revoked_in_store || is_origin_listed {
            return Err(CertificateError::Revoked.into());
        }

        // The signer has no list, so asking the lists would refuse all of its certificates.
        if self.lists.is_empty() || facts.renews && !intermediates.is_empty() {
            return self
                .chain
                .verify_client_cert(end_entity, intermediates, now);
        }

        let mut verified = Err(Error::InvalidCertificate(
            CertificateError::UnknownRevocationStatus,
        ));
        for list in &self.lists {
            match list.verify_client_cert(end_entity, intermediates, now) {
                Ok(good) => verified = Ok(good),
                // If two trusted CAs share a name, rustls also reports this for the other CA's list.
                Err(error @ Error::InvalidCertificate(CertificateError::BadSignature)) => {
                    verified = verified.or(Err(error))
                }
                Err(error) if is_unrelated_crl(&error) => {}
                Err(error) => return Err(error),
            }
        }
        verified
    }

    signatures_by!(chain);
}
