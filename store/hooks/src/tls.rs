//! Verifies the certificates of HTTPS servers, and explains failed handshakes.

use std::sync::Arc;

use hyper_rustls::ConfigBuilderExt;
use leasehold_proto_grpc::tls::crypto_provider;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

use crate::config::WebhookConfig;
use crate::files::read_pem;

pub(crate) fn client_config(config: &WebhookConfig) -> Result<ClientConfig, String> {
    let provider = crypto_provider();
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;

    let mut roots = RootCertStore::empty();
    let Some(ca) = &config.ca else {
        if !config.url.is_https() {
            return Ok(builder.with_root_certificates(roots).with_no_client_auth());
        }
        let missing =
            "this system has no trusted CA certificates; install ca-certificates or set `ca`";
        return Ok(builder
            .with_native_roots()
            .map_err(|_| missing)?
            .with_no_client_auth());
    };

    // A malformed file leaves the list empty, which is reported when the verifier is built.
    let listed: Vec<_> = CertificateDer::pem_slice_iter(read_pem(ca)?.as_bytes())
        .collect::<Result<_, _>>()
        .unwrap_or_default();
    roots.add_parsable_certificates(listed.clone());
    let chains = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider)
        .build()
        .map_err(|_| {
            format!(
                "{}: expected the server's certificate or that of its CA, in PEM format",
                ca.display()
            )
        })?;
    let verifier = Arc::new(Verifier { listed, chains });
    Ok(builder
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth())
}

/// Accepts a chain to one of the listed certificates, or one of those certificates itself.
///
/// `openssl req -x509` marks a certificate as a CA and gives it no subjectAltName, and webpki refuses both in a server's
/// certificate.
#[derive(Debug)]
struct Verifier {
    listed: Vec<CertificateDer<'static>>,
    chains: Arc<WebPkiServerVerifier>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        served: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if !self.listed.contains(served) {
            return self
                .chains
                .verify_server_cert(served, intermediates, name, ocsp, now);
        }

        let (_, parsed) = x509_parser::parse_x509_certificate(served)
            .map_err(|_| CertificateError::BadEncoding)?;
        let now = now.as_secs().cast_signed();
        if now < parsed.validity().not_before.timestamp() {
            return Err(CertificateError::NotValidYet.into());
        }
        if now > parsed.validity().not_after.timestamp() {
            return Err(CertificateError::Expired.into());
        }

        if !matches!(parsed.subject_alternative_name(), Ok(None)) {
            rustls::client::verify_server_name(&ParsedCertificate::try_from(served)?, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

/// Describes an error without naming the server, so that API users may see it.
pub(crate) fn explain(error: &Error) -> String {
    const UNTRUSTED: &str = "the server's certificate is not trusted; name it or its CA in `ca`";
    let text = match error {
        Error::InvalidCertificate(cause) => match cause {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => UNTRUSTED,
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                "the server's certificate has expired"
            }
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                "the server's certificate is not valid yet; check the clocks"
            }
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                "the subjectAltName of the server's certificate lacks the host in `url`"
            }
            // This is how webpki reports most self-signed certificates.
            CertificateError::Other(other) if other.to_string() == "CaUsedAsEndEntity" => UNTRUSTED,
            _ => return error.to_string(),
        },
        Error::InvalidMessage(_) => "the server does not use TLS on this port; check `url`",
        _ => return error.to_string(),
    };
    text.to_owned()
}
