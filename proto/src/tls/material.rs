//! Certificates and keys, loaded from files, checked, and ready for handshakes.
//!
//! Owns: reading the files; every check that is possible before the first handshake (permissions, matching key and
//! certificate, chain, identity); and the TLS configurations built from them. Does not know: sockets, and when to
//! reload (`watch`). Output: [`Material`], which never changes.
//!
//! Invariants: TLS 1.2 or 1.3, ring, ALPN `h2`. There is no session resumption, so each connection verifies the peer's
//! certificate against the lists of its own time. An outdated revocation list still counts (RFC 7031 §8: the authority
//! may be out of reach). An expired certificate of our own is loaded: the peers refuse it.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};
use serde::{Deserialize, Serialize};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::error::{TlsError, explain};
use super::pem::{explain_pem, pem_text};
use super::revocation;
use super::verify::{
    CertificateFacts, ClientIdentityVerifier, ExpectedServer, ServerIdentityVerifier, certificate_facts,
};
use crate::identity::Identity;

pub(super) const CA: &str = "CA file";
const CERT: &str = "certificate file";
const KEY: &str = "key file";
pub(super) const CRL: &str = "revocation list";

/// The paths of a node's certificate files: the `[tls]` table of a node's configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsFiles {
    /// Trusted authorities, PEM, one or more.
    pub ca: PathBuf,
    /// Own certificate, then its intermediates if any, PEM.
    pub cert: PathBuf,
    /// The node's own private key, PEM (PKCS #8, SEC 1 or PKCS #1). The file must not be readable for everybody.
    pub key: PathBuf,
    /// Revocation lists of the authorities, PEM. If this is set, the lists must cover every authority whose
    /// certificates peers present.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crl: Option<PathBuf>,
}

/// Loaded and checked certificates.
#[derive(Debug)]
pub struct Material {
    facts: CertificateFacts,
    certificates: Vec<CertificateDer<'static>>,
    authority: Option<String>,
    trusted: Vec<String>,
    own: Arc<SingleCertAndKey>,
    roots: Arc<RootCertStore>,
    chain: Arc<dyn ClientCertVerifier>,
    provider: Arc<CryptoProvider>,
    server: Arc<ServerConfig>,
}

impl Material {
    /// Reads and checks the files. Blocks on the disk.
    ///
    /// # Errors
    /// [`TlsError`], naming the file and the remedy.
    pub fn load(files: &TlsFiles) -> Result<Self, TlsError> {
        let provider = Arc::new(ring::default_provider());
        let authorities = certificates(CA, &files.ca)?;
        let roots = Arc::new(load_roots(&files.ca, &authorities)?);
        let certificates = certificates(CERT, &files.cert)?;
        let facts = certificate_facts(&certificates[0])
            .map_err(|source| TlsError::Identity { path: files.cert.clone(), source })?;
        check_chain(files, &roots, &provider, &certificates, &facts)?;
        let known: Vec<_> = authorities.iter().chain(&certificates[1..]).collect();
        let (chain, covered) =
            revocation::verifier(&files.ca, files.crl.as_deref(), &known, &roots, &provider)?;
        let trusted = covered.iter().filter_map(|known| Some(parsed(known)?.subject().to_string())).collect();
        let authority = match &certificates[..] {
            [own] => parsed(own).map(|own| own.issuer().to_string()),
            _ => None,
        };
        let own = Arc::new(SingleCertAndKey::from(load_key(files, certificates.clone(), &provider)?));
        let server = server_config(&facts.identity, &own, &chain, &provider)?;
        Ok(Self {
            facts,
            certificates,
            authority,
            trusted,
            own,
            roots,
            chain,
            provider,
            server: Arc::new(server),
        })
    }

    /// The identity in our certificate.
    #[must_use]
    pub const fn identity(&self) -> &Identity {
        &self.facts.identity
    }

    /// The subject of the authority that signed our certificate. `None` if an intermediate did.
    #[must_use]
    pub fn authority(&self) -> Option<&str> {
        self.authority.as_deref()
    }

    /// The subjects of the authorities whose certificates we accept. If there are revocation lists, an authority counts
    /// only with its list.
    #[must_use]
    pub fn trusted(&self) -> &[String] {
        &self.trusted
    }

    /// First second of our certificate's validity, Unix time.
    #[must_use]
    pub const fn not_before_unix_secs(&self) -> i64 {
        self.facts.not_before_unix_secs
    }

    /// Last second of our certificate's validity, Unix time. The warning before it expires needs this.
    #[must_use]
    pub const fn not_after_unix_secs(&self) -> i64 {
        self.facts.not_after_unix_secs
    }

    /// Why other nodes with the same authority and revocation list refuse our certificate, if they do. Dates are not
    /// checked.
    #[must_use]
    pub fn is_refused(&self) -> Option<String> {
        self.distrusts(&self.certificates)
    }

    /// Why a connection whose peer has these certificates must end: they have been revoked, or their authority is no
    /// longer trusted. Dates do not count, since expiry ends no established connection. None if the connection may go
    /// on, and for an empty chain, as in plain text.
    pub(super) fn distrusts(&self, chain: &[CertificateDer<'static>]) -> Option<String> {
        let (end_entity, intermediates) = chain.split_first()?;
        let facts = certificate_facts(end_entity).ok()?;
        match self.chain.verify_client_cert(end_entity, intermediates, within_validity(&facts)) {
            Err(
                error @ rustls::Error::InvalidCertificate(
                    CertificateError::Revoked
                    | CertificateError::UnknownIssuer
                    | CertificateError::BadSignature,
                ),
            ) => Some(explain(&error)),
            _ => None,
        }
    }

    /// The configuration for accepting connections.
    #[must_use]
    pub(super) fn server_config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.server)
    }

    /// The configuration for one connection to one server.
    pub(super) fn client_config(&self, expected: &ExpectedServer) -> Result<ClientConfig, TlsError> {
        let verifier = ServerIdentityVerifier {
            roots: Arc::clone(&self.roots),
            chain: Arc::clone(&self.chain),
            provider: Arc::clone(&self.provider),
            expected: expected.clone(),
        };
        let own = Arc::clone(&self.own);
        let mut config = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_safe_default_protocol_versions()
            .map_err(|e| setup(&e))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(own);
        config.alpn_protocols = vec![b"h2".to_vec()];
        config.enable_sni = false;
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}

fn parsed(certificate: &[u8]) -> Option<X509Certificate<'_>> {
    X509Certificate::from_der(certificate).ok().map(|(_, parsed)| parsed)
}

fn setup(error: &rustls::Error) -> TlsError {
    TlsError::Setup { detail: error.to_string() }
}

fn server_config(
    identity: &Identity,
    own: &Arc<SingleCertAndKey>,
    chain: &Arc<dyn ClientCertVerifier>,
    provider: &Arc<CryptoProvider>,
) -> Result<ServerConfig, TlsError> {
    let verifier =
        ClientIdentityVerifier { chain: Arc::clone(chain), cluster: identity.cluster().to_owned() };
    let own = Arc::clone(own);
    let mut config = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_safe_default_protocol_versions()
        .map_err(|e| setup(&e))?
        .with_client_cert_verifier(Arc::new(verifier))
        .with_cert_resolver(own);
    config.alpn_protocols = vec![b"h2".to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

/// The present time, or the nearest moment at which a certificate is valid. It is used where dates are not to be
/// checked.
fn within_validity(facts: &CertificateFacts) -> UnixTime {
    let latest = facts.not_after_unix_secs.max(facts.not_before_unix_secs);
    let now = i64::try_from(UnixTime::now().as_secs()).unwrap_or(i64::MAX);
    let judged = now.clamp(facts.not_before_unix_secs, latest);
    UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(judged).unwrap_or(0)))
}

/// Checks that our own certificate was signed by the given CA. The check uses a time at which the certificate is valid,
/// because peers check its dates.
fn check_chain(
    files: &TlsFiles,
    roots: &Arc<RootCertStore>,
    provider: &Arc<CryptoProvider>,
    certificates: &[CertificateDer<'static>],
    facts: &CertificateFacts,
) -> Result<(), TlsError> {
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), Arc::clone(provider))
        .build()
        .map_err(|e| content(CA, &files.ca, &e))?;
    verifier
        .verify_client_cert(&certificates[0], &certificates[1..], within_validity(facts))
        .map(|_| ())
        .map_err(|e| TlsError::Chain { cert: files.cert.clone(), ca: files.ca.clone(), detail: explain(&e) })
}

fn load_roots(path: &Path, authorities: &[CertificateDer<'static>]) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in authorities {
        roots.add(certificate.clone()).map_err(|e| content(CA, path, &e))?;
    }
    Ok(roots)
}

/// The certificates in a file. An error if there is none.
fn certificates(what: &'static str, path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    items(what, path, "CERTIFICATE")
}

/// All items of one kind in a PEM file. An error if there is none.
pub(super) fn items<T: PemObject>(what: &'static str, path: &Path, kind: &str) -> Result<Vec<T>, TlsError> {
    let read = std::fs::read(path);
    let text = pem_text(read.map_err(|source| TlsError::Read { what, path: path.to_owned(), source })?);
    let found = T::pem_slice_iter(&text).collect::<Result<Vec<_>, _>>();
    found.and_then(|found| if found.is_empty() { Err(pem::Error::NoItemsFound) } else { Ok(found) }).map_err(
        |error| TlsError::Content { what, path: path.to_owned(), detail: explain_pem(&error, &text, kind) },
    )
}

fn load_key(
    files: &TlsFiles,
    certificates: Vec<CertificateDer<'static>>,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, TlsError> {
    let path = &files.key;
    let failed = |source| TlsError::Read { what: KEY, path: path.clone(), source };
    let mut file = File::open(path).map_err(failed)?;
    let mode = file.metadata().map_err(failed)?.permissions().mode() & 0o777;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).map_err(failed)?;
    let unusable = || content(KEY, path, &"the file contains no usable private key");
    let text = pem_text(bytes);
    let key = PrivateKeyDer::from_pem_slice(&text).map_err(|error| TlsError::Content {
        what: KEY,
        path: path.clone(),
        detail: explain_pem(&error, &text, "private key"),
    })?;
    // Only now: a file that is no key need not be secret.
    if mode & 0o007 != 0 {
        return Err(TlsError::KeyExposed { path: path.clone(), mode });
    }
    CertifiedKey::from_der(certificates, key, provider).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => {
            TlsError::KeyMismatch { key: path.clone(), cert: files.cert.clone() }
        }
        _ => unusable(),
    })
}

pub(super) fn content(what: &'static str, path: &Path, detail: &dyn std::fmt::Display) -> TlsError {
    let detail = format!("{detail}; regenerate it with `leasehold certs`");
    TlsError::Content { what, path: path.to_owned(), detail }
}
