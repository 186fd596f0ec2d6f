//! PEM bundles of CA certificates or revocation lists. During a rotation, `ca.pem` and `crl.pem` cover several CAs.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use leasehold_proto_grpc::tls::crypto_provider;
use leasehold_proto_grpc::tls::{certificate_info, explain_pem};
use rcgen::KeyPair;
use rustls::RootCertStore;
use rustls::server::WebPkiClientVerifier;
use rustls_pki_types::pem::{self, PemObject};
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate, X509Name};

use super::error::CertsError;
use super::files::{CA_FILE, read, replace};
use super::validity::since_epoch;

/// A CA certificate or a revocation list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Item {
    pub(super) ca_subject: String,
    /// The cluster name in the CA's subject.
    pub(super) cluster: String,
    pub(super) pem: String,
    pub(super) der: Vec<u8>,
}

impl Item {
    pub(super) fn certificate(pem: &str) -> Result<Self, String> {
        let der = CertificateDer::from_pem_slice(pem.as_bytes())
            .map_err(|error| explain_pem(&error, pem.as_bytes(), "CERTIFICATE"))?;
        let (_, parsed) = X509Certificate::from_der(&der).map_err(|error| error.to_string())?;
        Ok(Self::new(parsed.subject(), pem, &der))
    }

    pub(super) fn crl(pem: &str) -> Result<Self, String> {
        let der = CertificateRevocationListDer::from_pem_slice(pem.as_bytes())
            .map_err(|error| explain_pem(&error, pem.as_bytes(), "X509 CRL"))?;
        let (_, parsed) =
            CertificateRevocationList::from_der(&der).map_err(|error| error.to_string())?;
        Ok(Self::new(parsed.issuer(), pem, &der))
    }

    fn new(name: &X509Name<'_>, pem: &str, der: &[u8]) -> Self {
        let cluster = name
            .iter_organization()
            .next()
            .and_then(|part| part.as_str().ok())
            .unwrap_or_default();
        let pem = format!("{}\n", pem.trim());
        Self {
            ca_subject: name.to_string(),
            cluster: cluster.to_owned(),
            pem,
            der: der.to_vec(),
        }
    }

    fn parsed(&self) -> Option<X509Certificate<'_>> {
        X509Certificate::from_der(&self.der)
            .ok()
            .map(|(_, parsed)| parsed)
    }

    pub(super) fn has_same_key(&self, other: &Self) -> bool {
        self.parsed()
            .zip(other.parsed())
            .is_some_and(|(own, other)| own.public_key().raw == other.public_key().raw)
    }

    /// Verifies the signature as of the certificate's last valid second, so that expired certificates also match.
    pub(super) fn has_signed(&self, file: &Path) -> bool {
        self.verify(file).is_some()
    }

    fn verify(&self, file: &Path) -> Option<()> {
        let text = read(file).ok()?;
        let chain: Vec<_> = CertificateDer::pem_slice_iter(text.as_bytes())
            .flatten()
            .collect();
        let (certificate, intermediates) = chain.split_first()?;
        let last = since_epoch(certificate_info(certificate).ok()?.not_after_unix_secs);

        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from(&self.der[..])).ok()?;
        let provider = crypto_provider();
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
            .build()
            .ok()?;

        verifier
            .verify_client_cert(certificate, intermediates, UnixTime::since_unix_epoch(last))
            .ok()?;
        Some(())
    }
}

/// The items of a file, in order. Never empty.
#[derive(Debug)]
pub(super) struct Bundle {
    pub(super) path: PathBuf,
    pub(super) items: Vec<Item>,
}

impl Bundle {
    /// Reads `ca.pem` in a CA directory.
    pub(super) fn from_ca_dir(dir: &Path) -> Result<Self, CertsError> {
        let path = dir.join(CA_FILE);
        if path.exists() {
            Self::certificates(&path)
        } else {
            Err(CertsError::NoCa {
                dir: dir.to_owned(),
            })
        }
    }

    pub(super) fn certificates(path: &Path) -> Result<Self, CertsError> {
        Self::read(path, "CERTIFICATE", Item::certificate)
    }

    pub(super) fn crls(path: &Path) -> Result<Self, CertsError> {
        Self::read(path, "X509 CRL", Item::crl)
    }

    fn read(
        path: &Path,
        kind: &str,
        item: fn(&str) -> Result<Item, String>,
    ) -> Result<Self, CertsError> {
        let unusable = |detail| CertsError::Content {
            path: path.to_owned(),
            detail,
        };
        let text = read(path)?;
        let end = format!("-----END {kind}-----");

        // A truncated last item is an error, because rewriting the file would drop it.
        let chunks = text
            .split_inclusive(end.as_str())
            .filter(|chunk| chunk.contains("-----BEGIN"));
        let items = chunks
            .map(item)
            .collect::<Result<Vec<_>, _>>()
            .map_err(unusable)?;
        if items.is_empty() {
            return Err(unusable(explain_pem(
                &pem::Error::NoItemsFound,
                text.as_bytes(),
                kind,
            )));
        }

        Ok(Self {
            path: path.to_owned(),
            items,
        })
    }

    /// Finds the CA with this key.
    pub(super) fn find_by_key(&self, key: &KeyPair) -> Option<&Item> {
        let has_key = |own: X509Certificate<'_>| {
            *own.public_key().subject_public_key.data == *key.public_key_raw()
        };
        self.items
            .iter()
            .find(|item| item.parsed().is_some_and(has_key))
    }

    /// Finds the CA that signed a certificate, directly or through an intermediate in its file.
    pub(super) fn signer_of(&self, certificate: &Path) -> Option<&Item> {
        self.items.iter().find(|item| item.has_signed(certificate))
    }

    /// Atomically rewrites the file if the items differ. Returns whether it changed.
    pub(super) fn set(&mut self, items: Vec<Item>) -> Result<bool, CertsError> {
        if items == self.items {
            return Ok(false);
        }

        let text: String = items.iter().map(|item| item.pem.as_str()).collect();
        replace(&self.path, &text)?;
        self.items = items;
        Ok(true)
    }
}
