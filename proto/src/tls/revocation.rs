//! Revocation lists. Every list in a file is checked for each certificate.
//!
//! Owns: reading the lists, and the verifier that uses them all. Does not know: identities, connections, and when files
//! are read. Why we have our own verifier: the library checks only the first list that has the authority's name. If
//! there are two lists of one authority, it might not read the newer one. If two authorities have the same name,
//! because one was made anew, it would judge the second by the list of the first.
//!
//! Invariants: a certificate is revoked if any list of its authority revokes it. A certificate that no list covers is
//! refused. An outdated list still counts (RFC 7031 §8: the authority may be out of reach). If all lists are of unknown
//! authorities, they are not accepted, since every peer would be refused.

use std::path::Path;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DistinguishedName, Error, RootCertStore};

use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};

use super::error::TlsError;
use super::material::{CRL, content, items};
use super::verify::signatures_by;

/// A verifier, and the authorities whose certificates it can accept.
type Covering<'k> = (Arc<dyn ClientCertVerifier>, Vec<&'k CertificateDer<'k>>);

/// Makes the verifier for the chain, dates, use and, if there is a file of lists, revocation. `known` has certificates
/// of authorities whose lists the file may have.
pub(super) fn verifier<'k>(
    ca: &Path,
    crl: Option<&Path>,
    known: &[&'k CertificateDer<'k>],
    roots: &Arc<RootCertStore>,
    provider: &Arc<CryptoProvider>,
) -> Result<Covering<'k>, TlsError> {
    let builder = || WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), Arc::clone(provider));
    let Some(path) = crl else {
        return Ok((builder().build().map_err(|e| content(super::material::CA, ca, &e))?, known.to_vec()));
    };
    let lists: Vec<CertificateRevocationListDer<'_>> = items(CRL, path, "X509 CRL")?;
    let mut covered = known.to_vec();
    covered.retain(|authority| lists.iter().any(|list| is_signed_by(list, authority, provider)));
    if covered.is_empty() {
        let detail = format!(
            "it was issued by a CA that is not in {}; copy crl.pem from this cluster's CA directory",
            ca.display()
        );
        return Err(TlsError::Content { what: CRL, path: path.to_owned(), detail });
    }
    let each = lists.into_iter().map(|list| {
        let asked = builder().with_crls([list]).only_check_end_entity_revocation().build();
        asked.map_err(|e| content(CRL, path, &e))
    });
    let mut each = each.collect::<Result<Vec<_>, _>>()?.into_iter();
    let first = each.next().ok_or_else(|| content(CRL, path, &"the file contains no X509 CRL"))?;
    let others: Vec<_> = each.collect();
    if others.is_empty() {
        return Ok((first, covered));
    }
    Ok((Arc::new(EachList { first, others }), covered))
}

/// Whether the authority with this certificate signed a list. Another authority may have the same name.
fn is_signed_by(list: &[u8], authority: &CertificateDer<'_>, provider: &CryptoProvider) -> bool {
    let (Ok((_, list)), Ok((_, authority))) =
        (CertificateRevocationList::from_der(list), X509Certificate::from_der(authority))
    else {
        return false;
    };
    let key = &authority.public_key().subject_public_key.data;
    let signature = &list.signature_value.data;
    list.issuer().as_raw() == authority.subject().as_raw()
        && (provider.signature_verification_algorithms.all.iter())
            .any(|algorithm| algorithm.verify_signature(key, list.tbs_cert_list.as_ref(), signature).is_ok())
}

/// One verifier for each list.
#[derive(Debug)]
struct EachList {
    first: Arc<dyn ClientCertVerifier>,
    others: Vec<Arc<dyn ClientCertVerifier>>,
}

/// Whether the error only means that a list does not cover the certificate. Then the list is of another authority,
/// which may have the same name.
fn is_of_another(error: &Error) -> bool {
    matches!(
        error,
        Error::InvalidCertificate(CertificateError::UnknownRevocationStatus)
            | Error::InvalidCertRevocationList(_)
    )
}

impl ClientCertVerifier for EachList {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.first.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let mut verified = Err(Error::InvalidCertificate(CertificateError::UnknownRevocationStatus));
        for list in std::iter::once(&self.first).chain(&self.others) {
            match list.verify_client_cert(end_entity, intermediates, now) {
                Ok(good) => verified = Ok(good),
                // If two trusted authorities have one name, the library says this of the other one's list too.
                Err(error @ Error::InvalidCertificate(CertificateError::BadSignature)) => {
                    verified = verified.or(Err(error))
                }
                Err(error) if is_of_another(&error) => {}
                Err(error) => return Err(error),
            }
        }
        verified
    }

    signatures_by!(first);
}
