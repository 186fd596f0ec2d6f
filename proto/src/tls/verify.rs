//! Verification of the peer's certificate, on both sides.
//!
//! Owns: reading the identity out of a certificate, and the verifiers for both sides. They use the library's checks of
//! chain, dates, use and revocation, and add the check of the identity. Does not know: files, sockets, DNS names (a
//! server is known by its identity, not by its host name). Inputs: local roots and local revocation lists only, so that
//! no network service is needed to verify (RFC 7031 §8).
//!
//! Invariant: nothing is accepted that the library's verifier has not accepted first.

use std::sync::Arc;

use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DistinguishedName, Error, OtherError, RootCertStore};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::identity::{Identity, IdentityError, Role, identity_among};

/// The server that a client wants to reach.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedServer {
    /// Its cluster.
    pub cluster: String,
    /// Its role.
    pub role: Role,
    /// Its name, if it is known. `None` accepts any node of that role.
    pub name: Option<String>,
}

impl ExpectedServer {
    /// Any store node of a cluster.
    #[must_use]
    pub fn any_store(cluster: impl Into<String>) -> Self {
        Self { cluster: cluster.into(), role: Role::Store, name: None }
    }

    /// One store node of a cluster.
    #[must_use]
    pub fn store(cluster: impl Into<String>, name: impl Into<String>) -> Self {
        Self { cluster: cluster.into(), role: Role::Store, name: Some(name.into()) }
    }

    fn check(&self, found: &Identity) -> Result<(), IdentityError> {
        let named = self.name.as_ref().is_none_or(|name| name == found.name());
        if found.cluster() == self.cluster && found.role() == self.role && named {
            return Ok(());
        }
        let name = self.name.as_deref().unwrap_or("*");
        Err(IdentityError::UnexpectedServer {
            wanted: format!("leasehold://{}/{}/{name}", self.cluster, self.role),
            found: found.to_string(),
        })
    }
}

/// The contents of a certificate. They prove nothing until the chain is verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFacts {
    /// Who the holder is.
    pub identity: Identity,
    /// Its serial number, as hexadecimal octets with colons.
    pub serial: String,
    /// First second of validity, Unix time.
    pub not_before_unix_secs: i64,
    /// Last second of validity, Unix time.
    pub not_after_unix_secs: i64,
}

/// Reads the identity and the validity out of a certificate.
///
/// # Errors
/// [`IdentityError`] if the certificate cannot be parsed, or has no identity or several.
pub fn certificate_facts(der: &CertificateDer<'_>) -> Result<CertificateFacts, IdentityError> {
    let unreadable = |detail: String| IdentityError::Unreadable { detail };
    let (_, certificate) = X509Certificate::from_der(der).map_err(|e| unreadable(e.to_string()))?;
    let names = certificate.subject_alternative_name().map_err(|e| unreadable(e.to_string()))?;
    let uris =
        names.iter().flat_map(|extension| &extension.value.general_names).filter_map(|name| match name {
            GeneralName::URI(uri) => Some(*uri),
            _ => None,
        });
    Ok(CertificateFacts {
        identity: identity_among(uris)?,
        serial: certificate.raw_serial_as_string(),
        not_before_unix_secs: certificate.validity().not_before.timestamp(),
        not_after_unix_secs: certificate.validity().not_after.timestamp(),
    })
}

/// Implements a verifier's signature checks by calling the library's verifier in the given field.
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

fn refused(error: IdentityError) -> Error {
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(error))))
}

/// A server's check of its clients. The library checks chain, dates, use and revocation. Then the cluster is checked.
#[derive(Debug)]
pub(super) struct ClientIdentityVerifier {
    pub(super) chain: Arc<dyn ClientCertVerifier>,
    pub(super) cluster: String,
}

impl ClientCertVerifier for ClientIdentityVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chain.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.chain.verify_client_cert(end_entity, intermediates, now)?;
        let peer = certificate_facts(end_entity).map_err(refused)?.identity;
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

/// A client's check of its server. The library's server verifier requires a DNS name, so its parts are used instead.
/// They check the chain for use by a server. Then the verifier for clients checks revocation, because it has the lists.
/// So a server's certificate must be valid for both uses. Those that `leasehold certs issue` makes for stores and
/// frontends are.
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
        let parsed = ParsedCertificate::try_from(end_entity)?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, intermediates, now, algorithms)?;
        self.chain.verify_client_cert(end_entity, intermediates, now)?;
        let peer = certificate_facts(end_entity).map_err(refused)?.identity;
        self.expected.check(&peer).map_err(refused)?;
        Ok(ServerCertVerified::assertion())
    }

    signatures_by!(chain);
}
