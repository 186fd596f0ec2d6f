//! A cluster's certificate authority (CA).
//!
//! The CA directory contains `ca.pem`, `ca.key`, `crl.pem`, and a copy of each certificate in `issued`. The CA signs
//! only for the cluster named in its own certificate. Its only intermediate is the optional `signer.pem`.
//! Certificates are backdated by a day in case a node's clock is behind.
//! Private keys are never printed or logged (SEC-07).

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use leasehold_proto_grpc::files::StagedFile;
use leasehold_proto_grpc::identity::{Identity, Role, check_name};
use leasehold_proto_grpc::signer::{SIGNER_FILE, Signer, base_params, holder_params, new_key};
use leasehold_proto_grpc::tls::{CA_NAME, Origin, TlsFiles, explain_pem};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PublicKeyData,
};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::bundle::{Bundle, Item};
use super::crl::Revocations;
use super::error::CertsError;
use super::files::{
    CA_FILE, CRL_FILE, ISSUED_DIR, KEY_FILE, PUBLIC, SECRET, file_error, lock, read, write_set,
};
use super::validity::{MAX_DAYS, Validity, now_unix_secs};

#[derive(Clone, Debug)]
pub struct IssuedCert {
    pub identity: Identity,
    /// The paths for a node's `[tls]` table.
    pub files: TlsFiles,
    /// Set if the CA could not save a copy. Revoking the certificate then requires its file.
    pub copy_error: Option<String>,
}

/// A CA with its signing key.
#[derive(Debug)]
pub struct CertificateAuthority {
    pub(super) dir: PathBuf,
    cluster: String,
    certificate: CertificateDer<'static>,
    /// The issuer name in certificates and revocation lists.
    pub(super) subject: String,
    pub(super) issuer: Issuer<'static, KeyPair>,
}

impl CertificateAuthority {
    /// Creates a CA with an empty revocation list, creating `dir` if necessary. Fails if the cluster name is invalid
    /// or CA files already exist.
    pub fn create(dir: &Path, cluster: &str) -> Result<Self, CertsError> {
        check_name("cluster name", cluster)?;
        let key = new_key()?;
        let secret = key.serialize_pem();
        let (certificate, list) = self_signed(cluster, key)?;

        fs::create_dir_all(dir).map_err(file_error(dir))?;
        write_set(&[
            (&dir.join(KEY_FILE), &secret, SECRET),
            (&dir.join(CA_FILE), &certificate, PUBLIC),
            (&dir.join(CRL_FILE), &list, PUBLIC),
        ])?;
        Self::open(dir)
    }

    /// Opens the CA in `dir`.
    pub fn open(dir: &Path) -> Result<Self, CertsError> {
        Self::with_key(dir, KEY_FILE)
    }

    /// Opens the CA whose key file is `name`. During a rotation the directory holds two CAs.
    pub(super) fn with_key(dir: &Path, name: &str) -> Result<Self, CertsError> {
        let cas = Bundle::from_ca_dir(dir)?;
        let key_file = dir.join(name);
        let key = read_key(&key_file)?;
        let Some(own) = cas.find_by_key(&key) else {
            let detail = "the key does not match ca.pem in the same directory".to_owned();
            return Err(CertsError::Content {
                path: key_file,
                detail,
            });
        };

        check_name("cluster name", &own.cluster)?;
        let issuer = Issuer::from_ca_cert_der(&CertificateDer::from(&own.der[..]), key)?;
        Ok(Self {
            dir: dir.to_owned(),
            cluster: own.cluster.clone(),
            subject: own.ca_subject.clone(),
            certificate: own.der.clone().into(),
            issuer,
        })
    }

    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// The CA certificate, which every node needs.
    #[must_use]
    pub fn ca_file(&self) -> PathBuf {
        self.dir.join(CA_FILE)
    }

    /// The revocation list, which every node should have.
    #[must_use]
    pub fn crl_file(&self) -> PathBuf {
        self.dir.join(CRL_FILE)
    }

    #[must_use]
    pub(crate) fn key_file(&self) -> PathBuf {
        self.dir.join(KEY_FILE)
    }

    /// Issues a certificate with a new key, as `ROLE-NAME.pem` and `ROLE-NAME.key` in `out`. Only store and frontend
    /// certificates allow server authentication. Fails if the name is invalid or the files exist.
    pub fn issue(
        &self,
        role: Role,
        name: &str,
        validity: Validity,
        out: &Path,
    ) -> Result<IssuedCert, CertsError> {
        self.issue_for_hosts(role, name, &[], validity, out, false)
    }

    /// Like [`Self::issue`], for a certificate that store nodes renew automatically.
    pub fn issue_renewing(
        &self,
        role: Role,
        name: &str,
        validity: Validity,
        out: &Path,
    ) -> Result<IssuedCert, CertsError> {
        self.issue_for_hosts(role, name, &[], validity, out, true)
    }

    /// Like [`Self::issue`], with the names under which HTTPS clients reach a store node.
    pub fn issue_for_hosts(
        &self,
        role: Role,
        name: &str,
        hosts: &[String],
        validity: Validity,
        out: &Path,
        renews: bool,
    ) -> Result<IssuedCert, CertsError> {
        let identity = Identity::new(self.cluster.as_str(), role, name)?;
        let key = new_key()?;
        let origin =
            renews.then(|| Origin::of_key(&key.subject_public_key_info(), now_unix_secs()));
        let certificate = self.sign(&identity, hosts, validity, &key, origin.as_ref())?;

        fs::create_dir_all(out).map_err(file_error(out))?;
        let files = self.issued_files(role, name, out);
        write_set(&[
            (&files.key, &key.serialize_pem(), SECRET),
            (&files.cert, &certificate.pem(), PUBLIC),
        ])?;

        let copy_error = self.save_copy(&identity, certificate.der(), &certificate.pem());
        Ok(IssuedCert {
            identity,
            files,
            copy_error,
        })
    }

    pub(super) fn sign(
        &self,
        identity: &Identity,
        hosts: &[String],
        validity: Validity,
        key: &impl PublicKeyData,
        origin: Option<&Origin>,
    ) -> Result<Certificate, CertsError> {
        Ok(holder_params(identity, hosts, validity.bounds(), origin)?
            .signed_by(key, &self.issuer)?)
    }

    /// Returns the contents of `signer.pem` for the store nodes, creating it if this CA has none.
    pub fn signer(&self) -> Result<String, CertsError> {
        let _guard = lock(&self.dir)?;
        let path = self.dir.join(SIGNER_FILE);
        if let Ok(Some(existing)) = Signer::load(&path, std::slice::from_ref(&self.certificate)) {
            return Ok(existing.text);
        }

        let (validity, forbids_intermediates) =
            with_parsed(&self.ca_file(), &self.certificate, |own| {
                let period = own.validity();
                let bounds = [period.not_before.timestamp(), period.not_after.timestamp()];
                let constraints = own.basic_constraints().ok().flatten();
                let limit = constraints.and_then(|found| found.value.path_len_constraint);
                (bounds, limit == Some(0))
            })?;

        if forbids_intermediates {
            self.allow_intermediates(validity)?;
        }

        let key = new_key()?;
        let mut params = ca_params(&self.cluster, "leasehold signer", &key, validity, 0);
        params.use_authority_key_identifier_extension = true;
        let text = params.signed_by(&key, &self.issuer)?.pem() + &key.serialize_pem();

        StagedFile::new(path.clone(), &text, None)
            .and_then(StagedFile::commit)
            .map_err(file_error(&path))?;
        Ok(text)
    }

    /// Signs the CA's certificate again, without the path length limit that an old CA has. Leasehold ignores
    /// that limit on a root, so only other TLS libraries need the new file.
    fn allow_intermediates(&self, validity: [i64; 2]) -> Result<(), CertsError> {
        let key = self.issuer.key();
        let mut params = ca_params(&self.cluster, CA_NAME, key, validity, 1);
        let name = with_parsed(&self.ca_file(), &self.certificate, |own| {
            own.subject()
                .iter_common_name()
                .next()
                .and_then(|name| name.as_str().ok())
                .map(str::to_owned)
        })?;
        params
            .distinguished_name
            .push(rcgen::DnType::CommonName, name.unwrap_or_default());

        let new = Item::certificate(&params.self_signed(key)?.pem()).map_err(|detail| {
            CertsError::Content {
                path: self.ca_file(),
                detail,
            }
        })?;

        let mut cas = Bundle::from_ca_dir(&self.dir)?;
        let mut items = cas.items.clone();
        for item in &mut items {
            if item.der[..] == self.certificate[..] && item.ca_subject == new.ca_subject {
                item.clone_from(&new);
            }
        }
        cas.set(items).map(drop)
    }

    /// Saves a copy, so that the certificate can be revoked even if its file is lost or stolen. Returns a message on
    /// failure, which is not fatal because the CA directory may be read-only.
    pub(super) fn save_copy(
        &self,
        identity: &Identity,
        der: &CertificateDer<'_>,
        pem: &str,
    ) -> Option<String> {
        let error = self.write_copy(identity, der, pem).err()?;
        Some(error.to_string())
    }

    fn write_copy(
        &self,
        identity: &Identity,
        der: &CertificateDer<'_>,
        pem: &str,
    ) -> Result<(), CertsError> {
        let copies = self.dir.join(ISSUED_DIR);
        let serial = with_parsed(&copies, der, |parsed| parsed.raw_serial_as_string())?;
        let copy = copies.join(format!(
            "{}-{}-{}.pem",
            identity.role(),
            identity.name(),
            serial.replace(':', "")
        ));

        fs::create_dir_all(&copies).map_err(file_error(&copies))?;
        if copy.exists() {
            return Ok(());
        }
        write_set(&[(&copy, pem, PUBLIC)])
    }
}

/// Lists the saved copies of issued certificates.
pub(super) fn copies(dir: &Path) -> Result<Vec<PathBuf>, CertsError> {
    let dir = dir.join(ISSUED_DIR);
    match fs::read_dir(&dir).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
        Ok(entries) => Ok(entries.iter().map(fs::DirEntry::path).collect()),
        Err(source) if source.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(source) => Err(CertsError::File { path: dir, source }),
    }
}

/// Returns a self-signed CA certificate and its empty revocation list, as PEM.
pub(super) fn self_signed(cluster: &str, key: KeyPair) -> Result<(String, String), CertsError> {
    let params = ca_params(
        cluster,
        CA_NAME,
        &key,
        Validity::days(MAX_DAYS)?.bounds(),
        1,
    );
    let certificate = params.self_signed(&key)?.pem();
    Ok((
        certificate,
        Revocations::default().sign(&Issuer::new(params, key))?,
    ))
}

/// Reads a CA key, refusing one that is accessible to all users.
pub(super) fn read_key(path: &Path) -> Result<KeyPair, CertsError> {
    let mode = fs::metadata(path)
        .map_err(file_error(path))?
        .permissions()
        .mode()
        & 0o777;

    if mode & 0o007 != 0 {
        return Err(CertsError::KeyExposed {
            path: path.to_owned(),
            mode,
        });
    }

    KeyPair::from_pem(&read(path)?).map_err(|_| CertsError::Content {
        path: path.to_owned(),
        detail: "no private key found".to_owned(),
    })
}

fn ca_params(
    cluster: &str,
    name: &str,
    key: &KeyPair,
    validity: [i64; 2],
    intermediates: u8,
) -> CertificateParams {
    // Include part of the key identifier, to distinguish two CAs of one cluster.
    let key_id = CertificateParams::default().key_identifier(key);
    let key_id: String = key_id
        .iter()
        .take(4)
        .map(|byte| format!("{byte:02x}"))
        .collect();

    let mut params = base_params(cluster, &format!("{name} {key_id}"), validity);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(intermediates));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

pub(super) fn first_certificate(path: &Path) -> Result<CertificateDer<'static>, CertsError> {
    let text = read(path)?;
    CertificateDer::from_pem_slice(text.as_bytes()).map_err(|error| CertsError::Content {
        path: path.to_owned(),
        detail: explain_pem(&error, text.as_bytes(), "CERTIFICATE"),
    })
}

pub(super) fn with_parsed<T>(
    path: &Path,
    certificate: &CertificateDer<'_>,
    f: impl FnOnce(&X509Certificate<'_>) -> T,
) -> Result<T, CertsError> {
    X509Certificate::from_der(certificate)
        .map(|(_, parsed)| f(&parsed))
        .map_err(|e| CertsError::Content {
            path: path.to_owned(),
            detail: e.to_string(),
        })
}
