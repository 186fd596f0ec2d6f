//! Loads certificates and keys into an immutable [`Material`], checking permissions, key match, chain and identity.
//!
//! Uses TLS 1.2 or 1.3, ring and ALPN `h2`. Session resumption is disabled, so every connection is checked against
//! the current revocation lists. An outdated list still applies, because the CA may be unreachable (RFC 7031 §8). An
//! expired local certificate is loaded, and left for peers to reject.

use std::fs::File;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};
use serde::{Deserialize, Serialize};

use super::error::{FileKind, TlsError, content_error, explain};
use super::origin::RevokedBefore;
use super::pem::{explain_pem, read_pem_items};
use super::provider::crypto_provider;
use super::revocation;
use super::verify::{
    CertificateInfo, ClientIdentityVerifier, ExpectedServer, ServerIdentityVerifier,
    certificate_info, key_hash, parsed, root_subject,
};
use crate::identity::Identity;
use crate::text;

/// The ALPN name of the join exchange.
pub(super) const JOIN_PROTOCOL: &[u8] = b"leasehold-join";

/// The paths of a node's certificate files: the `[tls]` table of a node's configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsFiles {
    /// One or more trusted CA certificates, in PEM.
    pub ca: PathBuf,
    /// This node's certificate followed by any intermediates, in PEM.
    pub cert: PathBuf,
    /// This node's private key, in PEM (PKCS #8, SEC 1 or PKCS #1). Must not be world-readable.
    pub key: PathBuf,
    /// Revocation lists, in PEM. If set, they must cover every CA that issues peer certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crl: Option<PathBuf>,
}

/// Loaded and checked certificates.
#[derive(Clone, Debug)]
pub struct Material {
    facts: CertificateInfo,
    certificates: Vec<CertificateDer<'static>>,
    cas: Vec<CertificateDer<'static>>,
    ca: Option<String>,
    trusted: Vec<String>,
    own: Arc<SingleCertAndKey>,
    roots: Arc<RootCertStore>,
    chain: Arc<dyn ClientCertVerifier>,
    provider: Arc<CryptoProvider>,
    server: Arc<ServerConfig>,
    pub(super) join: Arc<ServerConfig>,
}

impl Material {
    /// Reads and validates the files. Performs blocking I/O.
    pub fn load(files: &TlsFiles) -> Result<Self, TlsError> {
        Self::load_with(files, &Arc::default())
    }

    pub(super) fn load_with(
        files: &TlsFiles,
        revoked: &Arc<RwLock<RevokedBefore>>,
    ) -> Result<Self, TlsError> {
        let provider = crypto_provider();
        let cas = certificates(FileKind::Ca, &files.ca)?;
        let roots = Arc::new(load_roots(&files.ca, &cas)?);

        let certificates = certificates(FileKind::Cert, &files.cert)?;
        let facts = certificate_info(&certificates[0]).map_err(|source| TlsError::Identity {
            path: files.cert.clone(),
            source,
        })?;
        check_chain(files, &roots, &provider, &certificates, &facts)?;

        let known: Vec<_> = cas.iter().chain(&certificates[1..]).collect();
        let (chain, covered) = revocation::verifier(
            &files.ca,
            files.crl.as_deref(),
            &known,
            &roots,
            &provider,
            revoked,
        )?;
        let covered = covered
            .into_iter()
            .filter(|known| cas.iter().any(|ca| ca[..] == known[..]));
        let trusted = covered
            .filter_map(|known| Some(parsed(known)?.subject().to_string()))
            .collect();
        let ca = root_subject(&certificates);

        let key = load_key(&files.cert, &files.key, certificates.clone(), &provider)?;
        // A joining client has only the hash of the CA, so it needs the certificate too.
        let with_cas =
            CertifiedKey::new([&certificates[..], &cas[..]].concat(), Arc::clone(&key.key));
        let anonymous = WebPkiClientVerifier::no_client_auth();
        let join = server_config(
            JOIN_PROTOCOL,
            Arc::new(with_cas.into()),
            anonymous,
            &provider,
        )?;

        let own = Arc::new(SingleCertAndKey::from(key));
        let verifier = ClientIdentityVerifier {
            chain: Arc::clone(&chain),
            cluster: facts.identity.cluster().to_owned(),
            is_mandatory: true,
        };
        let server = server_config(b"h2", Arc::clone(&own), Arc::new(verifier), &provider)?;

        Ok(Self {
            facts,
            certificates,
            cas,
            ca,
            trusted,
            own,
            roots,
            chain,
            provider,
            server,
            join,
        })
    }

    /// This node's certificate, followed by any intermediates.
    #[must_use]
    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// The certificates in the CA file.
    #[must_use]
    pub fn cas(&self) -> &[CertificateDer<'static>] {
        &self.cas
    }

    fn root(&self) -> Option<&CertificateDer<'static>> {
        let last = parsed(self.certificates.last()?)?;
        self.cas
            .iter()
            .find(|ca| parsed(ca).is_some_and(|ca| ca.subject().as_raw() == last.issuer().as_raw()))
    }

    /// Identifies this node's root CA in a token.
    #[must_use]
    pub fn ca_hash(&self) -> Option<[u8; 32]> {
        key_hash(self.root()?)
    }

    /// The earliest expiry among this node's intermediate and root CAs.
    #[must_use]
    pub fn ca_not_after_unix_secs(&self) -> i64 {
        let cas = self.certificates[1..].iter().chain(self.root());
        cas.filter_map(|ca| Some(parsed(ca)?.validity().not_after.timestamp()))
            .min()
            .unwrap_or(i64::MAX)
    }

    /// When automatic renewal is due, or `None` if the certificate is not marked for it.
    #[must_use]
    pub fn renew_at_unix_secs(&self) -> Option<i64> {
        self.facts.renews.then(|| self.facts.halfway_unix_secs())
    }

    /// The contents of this node's certificate.
    #[must_use]
    pub const fn facts(&self) -> &CertificateInfo {
        &self.facts
    }

    /// The identity in this node's certificate.
    #[must_use]
    pub const fn identity(&self) -> &Identity {
        &self.facts.identity
    }

    /// Subject of the root CA of this node's certificate.
    #[must_use]
    pub fn ca(&self) -> Option<&str> {
        self.ca.as_deref()
    }

    /// Subjects of the trusted CAs. If revocation lists are configured, CAs without one are excluded.
    #[must_use]
    pub fn trusted(&self) -> &[String] {
        &self.trusted
    }

    #[must_use]
    pub const fn not_before_unix_secs(&self) -> i64 {
        self.facts.not_before_unix_secs
    }

    /// See [`CertificateInfo::accepted_from_unix_secs`].
    #[must_use]
    pub fn accepted_from_unix_secs(&self) -> i64 {
        self.facts.accepted_from_unix_secs()
    }

    #[must_use]
    pub const fn not_after_unix_secs(&self) -> i64 {
        self.facts.not_after_unix_secs
    }

    /// Why peers with the same CA and revocation list would reject this node's certificate, if they would. Ignores
    /// dates.
    #[must_use]
    pub fn rejection_reason(&self) -> Option<String> {
        self.distrust_reason(&self.certificates)
    }

    /// Why an established connection with this peer chain must close: it is revoked, or its CA is no longer trusted.
    /// Ignores dates, because expiry does not close connections. Returns `None` for an empty (plaintext) chain.
    #[must_use]
    pub fn distrust_reason(&self, chain: &[CertificateDer<'static>]) -> Option<String> {
        let (end_entity, intermediates) = chain.split_first()?;
        let facts = certificate_info(end_entity).ok()?;

        match self
            .chain
            .verify_client_cert(end_entity, intermediates, within_validity(&facts))
        {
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

    /// The configuration for accepting HTTPS connections, with `key` or else this node's certificate.
    pub(super) fn https_config(
        &self,
        key: Option<Arc<CertifiedKey>>,
    ) -> Result<Arc<ServerConfig>, TlsError> {
        let own = key.map_or_else(|| Arc::clone(&self.own), |key| Arc::new(key.into()));
        let verifier = ClientIdentityVerifier {
            chain: Arc::clone(&self.chain),
            cluster: self.identity().cluster().to_owned(),
            is_mandatory: false,
        };
        server_config(b"http/1.1", own, Arc::new(verifier), &self.provider)
    }

    /// The configuration for one connection to one server.
    pub(super) fn client_config(
        &self,
        expected: &ExpectedServer,
    ) -> Result<ClientConfig, TlsError> {
        let verifier = ServerIdentityVerifier {
            roots: Arc::clone(&self.roots),
            chain: Arc::clone(&self.chain),
            provider: Arc::clone(&self.provider),
            expected: expected.clone(),
        };

        let own = Arc::clone(&self.own);
        let mut config = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_safe_default_protocol_versions()
            .map_err(|e| setup_error(&e))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(own);

        config.alpn_protocols = vec![b"h2".to_vec()];
        config.enable_sni = false;
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}

fn setup_error(error: &rustls::Error) -> TlsError {
    TlsError::Setup {
        detail: error.to_string(),
    }
}

fn server_config(
    protocol: &[u8],
    own: Arc<SingleCertAndKey>,
    verifier: Arc<dyn ClientCertVerifier>,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<ServerConfig>, TlsError> {
    let mut config = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_safe_default_protocol_versions()
        .map_err(|e| setup_error(&e))?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(own);

    config.alpn_protocols = vec![protocol.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// The current time clamped to the certificate's validity period, which neutralises date checks.
fn within_validity(facts: &CertificateInfo) -> UnixTime {
    let latest = facts.not_after_unix_secs.max(facts.not_before_unix_secs);
    let now = i64::try_from(UnixTime::now().as_secs()).unwrap_or(i64::MAX);
    let clamped = now.clamp(facts.not_before_unix_secs, latest);
    UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(clamped).unwrap_or(0)))
}

/// Checks that this node's certificate chains to the configured CA. Dates are left for peers to check.
fn check_chain(
    files: &TlsFiles,
    roots: &Arc<RootCertStore>,
    provider: &Arc<CryptoProvider>,
    certificates: &[CertificateDer<'static>],
    facts: &CertificateInfo,
) -> Result<(), TlsError> {
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), Arc::clone(provider))
            .build()
            .map_err(|e| content_error(FileKind::Ca, &files.ca, &e))?;

    verifier
        .verify_client_cert(&certificates[0], &certificates[1..], within_validity(facts))
        .map(|_| ())
        .map_err(|e| TlsError::Chain {
            cert: files.cert.clone(),
            ca: files.ca.clone(),
            detail: explain(&e),
        })
}

fn load_roots(path: &Path, cas: &[CertificateDer<'static>]) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in cas {
        roots
            .add(certificate.clone())
            .map_err(|e| content_error(FileKind::Ca, path, &e))?;
    }
    Ok(roots)
}

/// Reads one or more certificates from a file.
pub(super) fn certificates(
    what: FileKind,
    path: &Path,
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    read_pem_items(what, path, "CERTIFICATE")
}

pub(super) fn load_key(
    cert: &Path,
    path: &Path,
    certificates: Vec<CertificateDer<'static>>,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, TlsError> {
    let failed = |source| TlsError::Read {
        what: FileKind::Key,
        path: path.to_owned(),
        source,
    };
    let file = File::open(path).map_err(failed)?;
    let mode = file.metadata().map_err(failed)?.permissions().mode() & 0o777;
    let bytes = crate::files::read_limited(file, text::PEM_LEN_MAX).map_err(failed)?;

    let decoded = text::decode(&bytes).map_err(|error| failed(error.into()))?;
    let text = decoded.text.as_bytes();
    let key = PrivateKeyDer::from_pem_slice(text).map_err(|error| TlsError::Content {
        what: FileKind::Key,
        path: path.to_owned(),
        detail: explain_pem(&error, text, "private key"),
    })?;

    // Check permissions after parsing, because they matter only if the file is a key.
    if mode & 0o007 != 0 {
        return Err(TlsError::KeyExposed {
            path: path.to_owned(),
            mode,
        });
    }

    CertifiedKey::from_der(certificates, key, provider).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => TlsError::KeyMismatch {
            key: path.to_owned(),
            cert: cert.to_owned(),
        },
        _ => content_error(
            FileKind::Key,
            path,
            &"the file contains no usable private key",
        ),
    })
}
