//! The contents of certificates, and the intermediate CA with which store nodes sign them.
//!
//! The signer's key exists only in its file. It is never replicated, so it cannot end up in a backup.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SanType, SubjectPublicKeyInfo, date_time_ymd,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::prelude::{FromDer, X509Certificate, X509CertificationRequest};

use crate::identity::{Identity, Role, STORE_HOST_NAME};
use crate::text;
use crate::tls::{BACKDATE_SECS, Origin, certificates_in};

/// The signer's certificate, its key, and any [endorsements](crate::succession). A store node looks for it next to its own certificate.
pub const SIGNER_FILE: &str = "signer.pem";

/// Generates a key on the curve P-256. With rcgen's default, P-384, a handshake takes several times as long.
pub fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

/// The parameters that all certificates share. `validity` is the first and last second, in Unix time.
#[must_use]
pub fn base_params(cluster: &str, common_name: &str, validity: [i64; 2]) -> CertificateParams {
    let mut name = DistinguishedName::new();
    name.push(DnType::OrganizationName, cluster);
    name.push(DnType::CommonName, common_name);

    let mut params = CertificateParams::default();
    params.distinguished_name = name;
    [params.not_before, params.not_after] = validity.map(|secs| {
        date_time_ymd(1970, 1, 1) + Duration::from_secs(u64::try_from(secs).unwrap_or(0))
    });
    params
}

/// The names under which HTTPS clients reach a store node whose address is `HOST:PORT`.
#[must_use]
pub fn hosts_of(address: &str) -> Vec<String> {
    const LOOPBACK: [&str; 3] = ["localhost", "::1", "127.0.0.1"];
    let Some((host, _)) = address.rsplit_once(':') else {
        return Vec::new();
    };

    let host = host
        .trim_matches(['[', ']', '.'])
        .split('%')
        .next()
        .unwrap_or_default();
    if LOOPBACK.contains(&host) {
        LOOPBACK.map(str::to_owned).into()
    } else {
        vec![host.to_owned()]
    }
}

/// Adds the first few of `names` that are valid host names.
pub fn add_host_names(hosts: &mut Vec<String>, names: &[String]) {
    for name in names
        .iter()
        .take(8)
        .map(|name| name.trim_end_matches('.').to_lowercase())
    {
        if rustls::pki_types::DnsName::try_from(name.as_str()).is_ok() && !hosts.contains(&name) {
            hosts.push(name);
        }
    }
}

/// The parameters for a node's or user's certificate. With an `origin`, it is renewed automatically. Only store
/// nodes get `hosts`.
pub fn holder_params(
    identity: &Identity,
    hosts: &[String],
    validity: [i64; 2],
    origin: Option<&Origin>,
) -> Result<CertificateParams, rcgen::Error> {
    let mut params = base_params(
        identity.cluster(),
        &format!("{} {}", identity.role(), identity.name()),
        validity,
    );

    params.subject_alt_names = vec![SanType::URI(identity.to_string().try_into()?)];
    if identity.role() == Role::Store {
        params
            .subject_alt_names
            .push(SanType::DnsName(STORE_HOST_NAME.try_into()?));
        params
            .subject_alt_names
            .extend(CertificateParams::new(hosts)?.subject_alt_names);
    }
    if let Some(origin) = origin {
        params
            .subject_alt_names
            .push(SanType::URI(origin.to_uri().try_into()?));
    }

    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    if identity.role().is_node() {
        params
            .extended_key_usages
            .push(ExtendedKeyUsagePurpose::ServerAuth);
    }

    // rcgen would derive the serial number from the key, which does not change on renewal.
    let mut serial = [0x40; 17];
    getrandom::fill(&mut serial[1..]).map_err(|_| rcgen::Error::RingUnspecified)?;
    params.serial_number = Some(serial.to_vec().into());
    Ok(params)
}

/// A PKCS #10 request, which proves possession of the key.
pub fn signing_request(key: &KeyPair) -> Result<Vec<u8>, rcgen::Error> {
    Ok(CertificateParams::default()
        .serialize_request(key)?
        .der()
        .to_vec())
}

/// Verifies a PKCS #10 request and returns its SubjectPublicKeyInfo. Everything else in it is ignored.
#[must_use]
pub fn requested_key(csr: &[u8]) -> Option<Vec<u8>> {
    let (_, request) = X509CertificationRequest::from_der(csr).ok()?;
    request.verify_signature().ok()?;
    let key = request.certification_request_info.subject_pki.raw;
    SubjectPublicKeyInfo::from_der(key)
        .is_ok()
        .then(|| key.to_vec())
}

/// Text that is not a usable signer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ParseSignerError {
    #[error("expected an intermediate CA's certificate followed by its key")]
    Malformed,
    #[error("it was issued by a CA that this node does not trust")]
    Untrusted,
}

/// A signer's file that exists, but cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LoadSignerError {
    #[error("cannot use {}: it is accessible to all users; run `chmod o=` on it", .path.display())]
    Exposed { path: PathBuf },
    #[error("cannot use {}: {error}", .path.display())]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("cannot use {}: {error}; replace it with `leasehold certs signer`", .path.display())]
    Invalid {
        path: PathBuf,
        error: ParseSignerError,
    },
}

/// Why a certificate was not signed.
#[derive(Debug, thiserror::Error)]
pub enum SignError {
    #[error("the intermediate CA has expired or is not valid yet; check the store node's clock")]
    OutsideValidity,
    #[error("cannot create the certificate: {0}")]
    Certificate(rcgen::Error),
}

/// An intermediate CA with its key.
pub struct Signer {
    /// The whole file, including the key.
    pub text: String,
    /// The subject of the CA that issued it.
    pub ca: String,
    certificate: String,
    validity: [i64; 2],
    issuer: Issuer<'static, KeyPair>,
}

impl Signer {
    /// Reads a signer's file, if it exists.
    pub fn load(path: &Path, cas: &[CertificateDer<'_>]) -> Result<Option<Self>, LoadSignerError> {
        match fs::metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Ok(file) if file.permissions().mode() & 0o007 != 0 => {
                return Err(LoadSignerError::Exposed {
                    path: path.to_owned(),
                });
            }
            _ => {}
        }

        let text = text::read_lossy(path).map_err(|error| LoadSignerError::Unreadable {
            path: path.to_owned(),
            error,
        })?;
        Self::parse(&text, cas)
            .map(Some)
            .map_err(|error| LoadSignerError::Invalid {
                path: path.to_owned(),
                error,
            })
    }

    /// Checks that the key matches the certificate, and that one of `cas` issued it.
    pub fn parse(text: &str, cas: &[CertificateDer<'_>]) -> Result<Self, ParseSignerError> {
        const INVALID: ParseSignerError = ParseSignerError::Malformed;
        let certificate = text.split_inclusive("-----END CERTIFICATE-----").next();
        let certificate = certificate
            .filter(|first| !first.contains("PRIVATE KEY"))
            .ok_or(INVALID)?;
        let der = CertificateDer::from_pem_slice(certificate.as_bytes()).map_err(|_| INVALID)?;
        let (_, own) = X509Certificate::from_der(&der).map_err(|_| INVALID)?;

        let key = PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| INVALID)?;
        let key = KeyPair::try_from(&key).map_err(|_| INVALID)?;
        if !own.is_ca() || *own.public_key().subject_public_key.data != *key.public_key_raw() {
            return Err(INVALID);
        }

        let mut cas = cas
            .iter()
            .filter_map(|ca| X509Certificate::from_der(ca).ok());
        if !cas.any(|(_, ca)| own.verify_signature(Some(ca.public_key())).is_ok()) {
            return Err(ParseSignerError::Untrusted);
        }

        Ok(Self {
            text: text.to_owned(),
            ca: own.issuer().to_string(),
            certificate: certificate.to_owned(),
            validity: [
                own.validity().not_before.timestamp(),
                own.validity().not_after.timestamp(),
            ],
            issuer: Issuer::from_ca_cert_der(&der, key).map_err(|_| INVALID)?,
        })
    }

    /// The certificates of the CAs and signers that this one has replaced, and their endorsements.
    #[must_use]
    pub fn predecessors(&self) -> Vec<CertificateDer<'static>> {
        certificates_in(&self.text).into_iter().skip(1).collect()
    }

    /// Returns the file for `next`, which replaces this signer. `cas` and `crl` are those that the node has now.
    pub fn hand_over(
        &self,
        next: &Self,
        cas: &[CertificateDer<'_>],
        crl: &str,
    ) -> Result<String, SignError> {
        const KEY_END: &str = "PRIVATE KEY-----";
        let (_, earlier) = self.text.rsplit_once(KEY_END).unwrap_or_default();
        let mut text = format!("{}\n{}", next.text.trim_end(), earlier.trim_start());
        if next.ca == self.ca {
            return Ok(text);
        }

        for der in cas {
            let Ok((_, ca)) = X509Certificate::from_der(der) else {
                continue;
            };
            let subject = ca.subject().to_string();
            if subject == self.ca {
                let base64 = data_encoding::BASE64_MIME.encode(der).replace('\r', "");
                text +=
                    &format!("-----BEGIN CERTIFICATE-----\n{base64}-----END CERTIFICATE-----\n");
            } else if subject == next.ca {
                text += &self
                    .endorse(ca.public_key().raw)
                    .map_err(SignError::Certificate)?;
            }
        }
        Ok(format!("{text}{}\n{crl}", self.certificate))
    }

    fn endorse(&self, key: &[u8]) -> Result<String, rcgen::Error> {
        let mut params = base_params("leasehold", "successor", self.validity);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let key = SubjectPublicKeyInfo::from_der(key)?;
        Ok(params.signed_by(&key, &self.issuer)?.pem())
    }

    /// Returns a certificate chain in PEM for `key`, which is a SubjectPublicKeyInfo.
    pub fn sign(
        &self,
        identity: &Identity,
        hosts: &[String],
        key: &[u8],
        origin: &Origin,
        now_unix_secs: i64,
        lifetime_secs: i64,
    ) -> Result<String, SignError> {
        let [from, until] = self.validity;
        if !(from..until).contains(&now_unix_secs) {
            return Err(SignError::OutsideValidity);
        }

        let validity = [
            now_unix_secs - BACKDATE_SECS,
            until.min(now_unix_secs + lifetime_secs),
        ];
        let params = holder_params(identity, hosts, validity, Some(origin))
            .map_err(SignError::Certificate)?;
        let key = SubjectPublicKeyInfo::from_der(key).map_err(SignError::Certificate)?;

        let signed = params
            .signed_by(&key, &self.issuer)
            .map_err(SignError::Certificate)?;
        Ok(format!("{}{}\n", signed.pem(), self.certificate))
    }
}
