//! A test CA that issues certificates and revocation lists into a temporary directory. This crate cannot depend on
//! `leasehold certs`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SanType, SerialNumber, date_time_ymd,
};
use tempfile::TempDir;

use crate::identity::{Identity, Role};
use crate::signer::new_key;
use crate::tls::TlsFiles;

pub(super) const DAY: i64 = 86_400;

pub(super) fn now() -> i64 {
    i64::try_from(
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap()
            .as_secs(),
    )
    .unwrap()
}

fn since_epoch(unix_secs: i64) -> Duration {
    Duration::from_secs(u64::try_from(unix_secs).unwrap())
}

pub(in crate::tls) struct TestCa {
    dir: TempDir,
    issuer: Issuer<'static, KeyPair>,
    revoked: Vec<u64>,
    next_serial: u64,
}

/// A certificate's files and its serial number.
pub(in crate::tls) struct IssuedCert {
    pub(in crate::tls) files: TlsFiles,
    pub(in crate::tls) serial: u64,
}

impl TestCa {
    pub(in crate::tls) fn new() -> Self {
        Self::named("test authority")
    }

    pub(in crate::tls) fn named(name: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let key = new_key().unwrap();
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        fs::write(
            dir.path().join("ca.pem"),
            params.self_signed(&key).unwrap().pem(),
        )
        .unwrap();
        let mut ca = Self {
            dir,
            issuer: Issuer::new(params, key),
            revoked: Vec::new(),
            next_serial: 1,
        };
        ca.write_crl();
        ca
    }

    pub(in crate::tls) fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Issues a certificate that is valid from 30 days ago until 30 days from now.
    pub(in crate::tls) fn issue(&mut self, cluster: &str, role: Role, name: &str) -> IssuedCert {
        self.issue_until(cluster, role, name, now() + 30 * DAY)
    }

    /// Issues a certificate valid for the 60 days before `not_after`, overwriting any existing files.
    pub(in crate::tls) fn issue_until(
        &mut self,
        cluster: &str,
        role: Role,
        name: &str,
        not_after: i64,
    ) -> IssuedCert {
        let identity = Identity::new(cluster, role, name).unwrap();
        let mut params = CertificateParams::default();
        params.not_before = date_time_ymd(1970, 1, 1) + since_epoch(not_after - 60 * DAY);
        params.not_after = date_time_ymd(1970, 1, 1) + since_epoch(not_after);
        params.subject_alt_names = vec![SanType::URI(identity.to_string().try_into().unwrap())];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if matches!(role, Role::Store | Role::Frontend) {
            params
                .extended_key_usages
                .push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        let serial = self.next_serial;
        self.next_serial += 1;
        params.serial_number = Some(SerialNumber::from(serial));
        let key = new_key().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        let stem = format!("{cluster}-{role}-{name}");
        let files = TlsFiles {
            ca: self.path().join("ca.pem"),
            cert: self.path().join(format!("{stem}.pem")),
            key: self.path().join(format!("{stem}.key")),
            crl: Some(self.path().join("crl.pem")),
        };
        replace(&files.cert, &certificate.pem());
        replace(&files.key, &key.serialize_pem());
        IssuedCert { files, serial }
    }

    pub(in crate::tls) fn revoke(&mut self, serial: u64) {
        self.revoked.push(serial);
        self.write_crl();
    }

    fn write_crl(&mut self) {
        // Deliberately outdated, because an outdated list must still apply.
        let this_update = date_time_ymd(2020, 1, 1);
        let revoked = |serial: &u64| RevokedCertParams {
            serial_number: SerialNumber::from(*serial),
            revocation_time: this_update,
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update,
            next_update: date_time_ymd(2020, 2, 1),
            crl_number: SerialNumber::from(1 + self.revoked.len() as u64),
            issuing_distribution_point: None,
            revoked_certs: self.revoked.iter().map(revoked).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        replace(
            &self.path().join("crl.pem"),
            &list.signed_by(&self.issuer).unwrap().pem().unwrap(),
        );
    }
}

/// Replaces a file atomically by renaming, as `leasehold certs` does. This also changes the inode.
fn replace(path: &Path, text: &str) {
    let temp: PathBuf = path.with_extension("new");
    fs::write(&temp, text).unwrap();
    fs::set_permissions(&temp, fs::Permissions::from_mode(0o600)).unwrap();
    fs::rename(&temp, path).unwrap();
}
