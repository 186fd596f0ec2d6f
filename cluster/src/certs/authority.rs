//! A cluster's certificate authority, kept in a folder.
//!
//! The folder has `ca.pem`, `ca.key`, `crl.pem`, and in `issued` a copy of each certificate. How peers verify
//! certificates is in `leasehold_proto::tls`. The demo and the tests make their clusters with this module, too.
//!
//! The authority signs for one cluster only, which its own certificate names, and it signs no further authorities.
//! Certificates are valid from the day before they are made, because a node's wall clock may be behind. No private key
//! is printed or logged (SEC-07).

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leasehold_proto::identity::{Identity, Role, check_name};
use leasehold_proto::tls::{TlsFiles, explain_pem};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKeyData, SanType, date_time_ymd,
};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::bundle::Bundle;
use super::error::CertsError;
use super::files::{PUBLIC, SECRET, failed, read, write_set};
use super::list::Revocations;

/// Seconds of a day.
pub(super) const DAY_SECS: i64 = 86_400;

/// How many days a certificate is valid by default.
pub const DEFAULT_DAYS: u32 = 365;

/// The longest time for which a certificate can be valid, in days.
pub(super) const MAX_DAYS: u32 = 7300;

/// How long before its making a certificate begins to be valid.
const BACKDATE_SECS: i64 = DAY_SECS;

pub(super) const CA_FILE: &str = "ca.pem";
pub(super) const KEY_FILE: &str = "ca.key";
/// The key of the new authority of a rotation, until it issues.
pub(super) const NEXT_KEY_FILE: &str = "next.key";
/// The key of the old authority from then on. It still signs its revocation list.
pub(super) const OLD_KEY_FILE: &str = "old.key";
pub(super) const CRL_FILE: &str = "crl.pem";
pub(super) const ISSUED_FOLDER: &str = "issued";

/// When a certificate is valid, Unix time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// First second.
    pub not_before_unix_secs: i64,
    /// Last second.
    pub not_after_unix_secs: i64,
}

impl Validity {
    /// From a day ago until this many days from now.
    ///
    /// # Errors
    /// [`CertsError::Days`] outside 1..=7300.
    pub fn days(days: u32) -> Result<Self, CertsError> {
        if !(1..=MAX_DAYS).contains(&days) {
            return Err(CertsError::Days { days });
        }
        let now = now_unix_secs();
        Ok(Self {
            not_before_unix_secs: now - BACKDATE_SECS,
            not_after_unix_secs: now + i64::from(days) * DAY_SECS,
        })
    }
}

/// A certificate just issued.
#[derive(Clone, Debug)]
pub struct Issued {
    /// Its holder.
    pub identity: Identity,
    /// The new certificate and key, with the authority's certificate and revocation list: a node's `[tls]` table.
    pub files: TlsFiles,
    /// Why the authority could not keep a copy, if it has none. Such a certificate can be revoked only by its file.
    pub not_kept: Option<String>,
}

/// An authority that can sign.
#[derive(Debug)]
pub struct CertificateAuthority {
    pub(super) dir: PathBuf,
    cluster: String,
    /// Its name in certificates and revocation lists.
    pub(super) subject: String,
    pub(super) issuer: Issuer<'static, KeyPair>,
}

impl CertificateAuthority {
    /// Makes a new authority with an empty revocation list in a folder. Makes the folder, too, if it does not exist.
    ///
    /// # Errors
    /// [`CertsError`]: a bad cluster name, or files of an authority that are there already.
    pub fn create(dir: &Path, cluster: &str) -> Result<Self, CertsError> {
        check_name("cluster name", cluster)?;
        let key = KeyPair::generate()?;
        let secret = key.serialize_pem();
        let (certificate, list) = self_signed(cluster, key)?;
        fs::create_dir_all(dir).map_err(|source| CertsError::File { path: dir.to_owned(), source })?;
        write_set(&[
            (&dir.join(KEY_FILE), &secret, SECRET),
            (&dir.join(CA_FILE), &certificate, PUBLIC),
            (&dir.join(CRL_FILE), &list, PUBLIC),
        ])?;
        Self::open(dir)
    }

    /// Opens the authority in a folder.
    ///
    /// # Errors
    /// [`CertsError`]: no authority there, or files that are not usable.
    pub fn open(dir: &Path) -> Result<Self, CertsError> {
        Self::with_key(dir, KEY_FILE)
    }

    /// Opens the authority whose key has this name in the folder. During a rotation there are two.
    pub(super) fn with_key(dir: &Path, name: &str) -> Result<Self, CertsError> {
        let (authorities, key_file) = (Bundle::of_authority(dir)?, dir.join(name));
        let key = read_key(&key_file)?;
        let Some(own) = authorities.of_key(&key) else {
            let detail = "the key does not match ca.pem in the same directory".to_owned();
            return Err(CertsError::Content { path: key_file, detail });
        };
        check_name("cluster name", &own.cluster)?;
        let issuer = Issuer::from_ca_cert_der(&CertificateDer::from(&own.der[..]), key)?;
        Ok(Self { dir: dir.to_owned(), cluster: own.cluster.clone(), subject: own.authority.clone(), issuer })
    }

    /// The cluster that this authority signs for.
    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// The authority's certificate, which every node needs.
    #[must_use]
    pub fn ca_file(&self) -> PathBuf {
        self.dir.join(CA_FILE)
    }

    /// The revocation list, which every node should have.
    #[must_use]
    pub fn crl_file(&self) -> PathBuf {
        self.dir.join(CRL_FILE)
    }

    /// The authority's key.
    #[must_use]
    pub fn key_file(&self) -> PathBuf {
        self.dir.join(KEY_FILE)
    }

    /// Issues a certificate with a new key, as `ROLE-NAME.pem` and `ROLE-NAME.key` in `out`. Stores and frontends
    /// may serve and connect with it, admins and viewers only connect.
    ///
    /// # Errors
    /// [`CertsError`]: a bad name, or files that are there already.
    pub fn issue(
        &self,
        role: Role,
        name: &str,
        validity: Validity,
        out: &Path,
    ) -> Result<Issued, CertsError> {
        let identity = Identity::new(self.cluster.as_str(), role, name)?;
        let key = KeyPair::generate()?;
        let certificate = self.sign(&identity, validity, &key)?;
        fs::create_dir_all(out).map_err(|source| CertsError::File { path: out.to_owned(), source })?;
        let files = TlsFiles {
            ca: self.ca_file(),
            cert: out.join(format!("{role}-{name}.pem")),
            key: out.join(format!("{role}-{name}.key")),
            crl: Some(self.crl_file()),
        };
        write_set(&[(&files.key, &key.serialize_pem(), SECRET), (&files.cert, &certificate.pem(), PUBLIC)])?;
        let not_kept = self.keep_copy(&identity, certificate.der(), &certificate.pem());
        Ok(Issued { identity, files, not_kept })
    }

    pub(super) fn sign(
        &self,
        holder: &Identity,
        validity: Validity,
        key: &impl PublicKeyData,
    ) -> Result<Certificate, CertsError> {
        let mut params = params(validity, &format!("{} {}", holder.role(), holder.name()), &self.cluster);
        params.subject_alt_names = vec![SanType::URI(holder.to_string().try_into()?)];
        if holder.role() == Role::Store {
            params
                .subject_alt_names
                .push(SanType::DnsName(leasehold_proto::identity::STORE_HOST_NAME.try_into()?));
        }
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if matches!(holder.role(), Role::Store | Role::Frontend) {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        // The library would make the serial number from the key, which a renewed certificate shares with the old one.
        let mut serial = [0x40; 17];
        getrandom::fill(&mut serial[1..]).map_err(|_| rcgen::Error::RingUnspecified)?;
        params.serial_number = Some(serial.to_vec().into());
        Ok(params.signed_by(key, &self.issuer)?)
    }

    /// Keeps a copy, by which a certificate can be revoked even if its file is lost or stolen. Returns why it could not.
    /// That is no error, since the authority's folder may be read-only.
    pub(super) fn keep_copy(&self, holder: &Identity, der: &CertificateDer<'_>, pem: &str) -> Option<String> {
        let copies = self.dir.join(ISSUED_FOLDER);
        let keep = || {
            let serial = with_parsed(&copies, der, |parsed| parsed.raw_serial_as_string())?;
            let copy =
                copies.join(format!("{}-{}-{}.pem", holder.role(), holder.name(), serial.replace(':', "")));
            fs::create_dir_all(&copies)
                .map_err(|source| CertsError::File { path: copies.clone(), source })?;
            if copy.exists() { Ok(()) } else { write_set(&[(&copy, pem, PUBLIC)]) }
        };
        keep().err().map(|error| error.to_string())
    }
}

/// The files of all copies in an authority's folder.
pub(super) fn copies(dir: &Path) -> Result<Vec<PathBuf>, CertsError> {
    let dir = dir.join(ISSUED_FOLDER);
    match fs::read_dir(&dir).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(CertsError::File { path: dir, source })
        }
        copies => Ok(copies.unwrap_or_default().iter().map(fs::DirEntry::path).collect()),
    }
}

/// The certificate of an authority with this key, and its first revocation list, as PEM.
pub(super) fn self_signed(cluster: &str, key: KeyPair) -> Result<(String, String), CertsError> {
    // Part of the key's identifier, so that verifiers and people can tell two authorities of one cluster apart.
    let mark = CertificateParams::default().key_identifier(&key);
    let mark: String = mark.iter().take(4).map(|byte| format!("{byte:02x}")).collect();
    let name = format!("leasehold certificate authority {mark}");
    let mut params = params(Validity::days(MAX_DAYS)?, &name, cluster);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let certificate = params.self_signed(&key)?.pem();
    Ok((certificate, Revocations::default().sign(&Issuer::new(params, key))?))
}

/// Reads the key of an authority.
pub(super) fn read_key(path: &Path) -> Result<KeyPair, CertsError> {
    let mode = fs::metadata(path).map_err(failed(path))?.permissions().mode() & 0o777;
    if mode & 0o007 != 0 {
        return Err(CertsError::KeyExposed { path: path.to_owned(), mode });
    }
    KeyPair::from_pem(&read(path)?)
        .map_err(|_| CertsError::Content { path: path.to_owned(), detail: "no private key found".to_owned() })
}

fn params(validity: Validity, common_name: &str, cluster: &str) -> CertificateParams {
    let mut name = DistinguishedName::new();
    name.push(DnType::OrganizationName, cluster);
    name.push(DnType::CommonName, common_name);
    let mut params = CertificateParams::default();
    params.distinguished_name = name;
    params.not_before = date_time_ymd(1970, 1, 1) + since_epoch(validity.not_before_unix_secs);
    params.not_after = date_time_ymd(1970, 1, 1) + since_epoch(validity.not_after_unix_secs);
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
    look: impl FnOnce(&X509Certificate<'_>) -> T,
) -> Result<T, CertsError> {
    X509Certificate::from_der(certificate)
        .map(|(_, parsed)| look(&parsed))
        .map_err(|e| CertsError::Content { path: path.to_owned(), detail: e.to_string() })
}

/// The wall clock, in seconds of Unix time; 0 before 1970.
pub(super) fn now_unix_secs() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}

/// The time from 1970 until a given time; 0 for times before 1970. The certificate library takes times as
/// `date_time_ymd(1970, 1, 1)` plus such a span.
pub(super) fn since_epoch(unix_secs: i64) -> Duration {
    Duration::from_secs(u64::try_from(unix_secs).unwrap_or(0))
}
