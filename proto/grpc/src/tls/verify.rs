//! Peer certificate verifiers for clients and servers.
//!
//! They add an identity check to the rustls checks of chain, dates, key usage and revocation. The only difference in
//! those is that a renewed certificate is valid from its origin. Servers are matched by identity, not host name.
//! Verification uses only local roots and revocation lists (RFC 7031 §8).

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DistinguishedName, Error, OtherError, RootCertStore};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::origin::{BACKDATE_SECS, CA_NAME, Origin};
use crate::identity::{Identity, IdentityError, Role, STORE_HOST_NAME, identity_from_uris};
use crate::token::sha256;

/// The identity that a client requires of its server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedServer {
    pub cluster: String,
    pub role: Role,
    /// `None` accepts any node with the role.
    pub name: Option<String>,
}

impl ExpectedServer {
    /// Any store node of a cluster.
    #[must_use]
    pub fn any_store(cluster: impl Into<String>) -> Self {
        Self {
            cluster: cluster.into(),
            role: Role::Store,
            name: None,
        }
    }

    /// One store node of a cluster.
    #[must_use]
    pub fn store(cluster: impl Into<String>, name: impl Into<String>) -> Self {
        Self {
            cluster: cluster.into(),
            role: Role::Store,
            name: Some(name.into()),
        }
    }

    pub(super) fn check(&self, found: &Identity) -> Result<(), IdentityError> {
        let name_matches = self.name.as_ref().is_none_or(|name| name == found.name());
        if found.cluster() == self.cluster && found.role() == self.role && name_matches {
            return Ok(());
        }

        let name = self.name.as_deref().unwrap_or("*");
        Err(IdentityError::UnexpectedServer {
            wanted: format!("leasehold://{}/{}/{name}", self.cluster, self.role),
            found: found.to_string(),
        })
    }
}

/// Fields parsed from a certificate. Untrusted until the chain is verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateInfo {
    pub identity: Identity,
    /// Colon-separated hex bytes.
    pub serial: String,
    /// First second of validity, Unix time.
    pub not_before_unix_secs: i64,
    /// Last second of validity, Unix time.
    pub not_after_unix_secs: i64,
    /// SubjectPublicKeyInfo, in DER.
    pub public_key: Vec<u8>,
    /// Whether the certificate states an origin, which marks it for automatic renewal.
    pub renews: bool,
    /// The stated origin, or else this certificate's own serial number and time of issue.
    pub origin: Origin,
    /// The names and addresses that HTTPS clients accept it for.
    pub hosts: Vec<String>,
}

impl CertificateInfo {
    /// The validity period without the backdating.
    #[must_use]
    pub fn lifetime_secs(&self) -> i64 {
        (self.not_after_unix_secs - self.not_before_unix_secs - BACKDATE_SECS).max(1)
    }

    #[must_use]
    pub fn halfway_unix_secs(&self) -> i64 {
        self.not_after_unix_secs - self.lifetime_secs() / 2
    }

    /// The first second in which peers accept it. A renewal continues the first certificate, so a signer whose clock
    /// is ahead cannot lock the holder out.
    #[must_use]
    pub fn accepted_from_unix_secs(&self) -> i64 {
        if !self.renews {
            return self.not_before_unix_secs;
        }

        self.not_before_unix_secs
            .min(self.origin.unix_secs.saturating_sub(BACKDATE_SECS))
    }
}

/// The time at which to verify a chain: `now`, or the certificate's start if it is accepted ahead of that.
fn verification_time(certificate: &CertificateDer<'_>, now: UnixTime) -> UnixTime {
    let Ok(info) = certificate_info(certificate) else {
        return now;
    };

    let before_start = info.accepted_from_unix_secs()..info.not_before_unix_secs;
    if before_start.contains(&now.as_secs().cast_signed()) {
        UnixTime::since_unix_epoch(Duration::from_secs(
            info.not_before_unix_secs.unsigned_abs(),
        ))
    } else {
        now
    }
}

pub(super) fn parsed(certificate: &[u8]) -> Option<X509Certificate<'_>> {
    X509Certificate::from_der(certificate)
        .ok()
        .map(|(_, parsed)| parsed)
}

/// The subject of the CA that a chain leads to.
#[must_use]
pub fn root_subject(chain: &[CertificateDer<'_>]) -> Option<String> {
    Some(parsed(chain.last()?)?.issuer().to_string())
}

#[must_use]
pub fn key_hash(certificate: &[u8]) -> Option<[u8; 32]> {
    Some(sha256(parsed(certificate)?.public_key().raw))
}

/// Reads the identity and the validity out of a certificate.
///
/// # Errors
/// [`IdentityError`] if the certificate cannot be parsed, or has no identity or several.
pub fn certificate_info(der: &CertificateDer<'_>) -> Result<CertificateInfo, IdentityError> {
    let unreadable = |detail: String| IdentityError::Unreadable { detail };
    let (_, certificate) = X509Certificate::from_der(der).map_err(|e| unreadable(e.to_string()))?;
    let names = certificate
        .subject_alternative_name()
        .map_err(|e| unreadable(e.to_string()))?;

    let names = names
        .iter()
        .flat_map(|extension| &extension.value.general_names);
    let hosts = names.clone().filter_map(|name| match *name {
        GeneralName::DNSName(name) if name != STORE_HOST_NAME => Some(name.to_owned()),
        GeneralName::IPAddress(&[a, b, c, d]) => Some(IpAddr::from([a, b, c, d]).to_string()),
        GeneralName::IPAddress(bytes) => {
            Some(IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_string())
        }
        _ => None,
    });
    let uris = names.filter_map(|name| match name {
        GeneralName::URI(uri) => Some(*uri),
        _ => None,
    });
    let stated = uris.clone().find_map(Origin::from_uri);

    Ok(CertificateInfo {
        hosts: hosts.collect(),
        public_key: certificate.public_key().raw.to_vec(),
        renews: stated.is_some(),
        origin: stated.unwrap_or_else(|| own_origin(&certificate)),
        identity: identity_from_uris(uris)?,
        serial: certificate.raw_serial_as_string(),
        not_before_unix_secs: certificate.validity().not_before.timestamp(),
        not_after_unix_secs: certificate.validity().not_after.timestamp(),
    })
}

/// The origin of a certificate that states none: its own serial number and time of issue.
fn own_origin(certificate: &X509Certificate<'_>) -> Origin {
    // Other CAs may not backdate. Too late a time would escape a revocation.
    let backdated = if certificate.issuer().to_string().contains(CA_NAME) {
        BACKDATE_SECS
    } else {
        0
    };
    Origin {
        serial: certificate.raw_serial().to_vec(),
        unix_secs: certificate.validity().not_before.timestamp() + backdated,
    }
}

/// Delegates a verifier's signature checks to the rustls verifier in the given field.
macro_rules! signatures_by {
    ($verifier:ident) => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            cert: &CertificateDer<'_>,
            dss: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, Error> {
            self.$verifier.verify_tls12_signature(message, cert, dss)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            cert: &CertificateDer<'_>,
            dss: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, Error> {
            self.$verifier.verify_tls13_signature(message, cert, dss)
        }

        fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
            self.$verifier.supported_verify_schemes()
        }
    };
}
pub(super) use signatures_by;

pub(super) fn refused(error: IdentityError) -> Error {
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(error))))
}

/// Verifies a client with rustls, then checks that it belongs to this cluster.
#[derive(Debug)]
pub(super) struct ClientIdentityVerifier {
    pub(super) chain: Arc<dyn ClientCertVerifier>,
    pub(super) cluster: String,
    pub(super) is_mandatory: bool,
}

impl ClientCertVerifier for ClientIdentityVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chain.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let now = verification_time(end_entity, now);
        let verified = self
            .chain
            .verify_client_cert(end_entity, intermediates, now)?;

        let peer = certificate_info(end_entity).map_err(refused)?.identity;
        if peer.cluster() != self.cluster {
            return Err(refused(IdentityError::WrongCluster {
                ours: self.cluster.clone(),
                theirs: peer.cluster().to_owned(),
                peer: peer.to_string(),
            }));
        }
        Ok(verified)
    }

    signatures_by!(chain);
}

/// Verifies a server by identity.
///
/// The rustls server verifier requires a DNS name, so this checks the chain directly and uses the client verifier,
/// which has the lists, for revocation. Server certificates must therefore allow both server and client
/// authentication, as those from `leasehold certs issue` for stores and frontends do.
#[derive(Debug)]
pub(super) struct ServerIdentityVerifier {
    pub(super) roots: Arc<RootCertStore>,
    pub(super) chain: Arc<dyn ClientCertVerifier>,
    pub(super) provider: Arc<CryptoProvider>,
    pub(super) expected: ExpectedServer,
}

impl ServerCertVerifier for ServerIdentityVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let now = verification_time(end_entity, now);
        let parsed = ParsedCertificate::try_from(end_entity)?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            intermediates,
            now,
            algorithms,
        )?;

        self.chain
            .verify_client_cert(end_entity, intermediates, now)?;

        let peer = certificate_info(end_entity).map_err(refused)?.identity;
        self.expected.check(&peer).map_err(refused)?;
        Ok(ServerCertVerified::assertion())
    }

    signatures_by!(chain);
}
