//! A test CA in a temporary directory.

use leasehold_proto_grpc::identity::{Identity, Role};
use leasehold_proto_grpc::signer::new_key;
use leasehold_proto_grpc::tls::{Security, TlsFiles};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SanType, SerialNumber, date_time_ymd,
};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Mutex;
use tempfile::TempDir;

pub(crate) struct TestCa {
    dir: TempDir,
    issuer: Issuer<'static, KeyPair>,
    /// The name on each certificate, by serial number, and whether it is revoked.
    issued: Mutex<Vec<(String, bool)>>,
}

impl TestCa {
    pub(crate) fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let key = new_key().unwrap();
        let mut params = CertificateParams::default();
        params
            .distinguished_name
            .push(DnType::CommonName, "test authority");
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        write(
            &dir.path().join("ca.pem"),
            &params.self_signed(&key).unwrap().pem(),
        );
        let ca = Self {
            dir,
            issuer: Issuer::new(params, key),
            issued: Mutex::default(),
        };
        ca.write_crl();
        ca
    }

    /// A new intermediate CA followed by its key.
    pub(crate) fn signer(&self) -> String {
        let key = new_key().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.signed_by(&key, &self.issuer).unwrap().pem() + &key.serialize_pem()
    }

    /// Deletes the nodes' copies of the credentials, which are beside their certificates.
    pub(crate) fn lose_saved_credentials(&self) {
        for entry in fs::read_dir(self.dir.path()).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|it| it == "credentials") {
                fs::remove_file(path).unwrap();
            }
        }
    }

    /// Revokes all certificates of a name.
    pub(crate) fn revoke(&self, role: Role, name: &str) {
        let identity = Identity::new("berlin", role, name).unwrap().to_string();
        for (name, revoked) in self.issued.lock().unwrap().iter_mut() {
            *revoked |= *name == identity;
        }
        self.write_crl();
    }

    fn write_crl(&self) {
        let issued = self.issued.lock().unwrap();
        let revoked = issued
            .iter()
            .zip(1u64..)
            .filter(|((_, revoked), _)| *revoked)
            .map(|(_, serial)| serial);
        let now = date_time_ymd(2020, 1, 1);
        let revoked = revoked.map(|serial| RevokedCertParams {
            serial_number: SerialNumber::from(serial),
            revocation_time: now,
            reason_code: None,
            invalidity_date: None,
        });
        let list = CertificateRevocationListParams {
            this_update: now,
            next_update: date_time_ymd(2020, 2, 1),
            crl_number: SerialNumber::from(1u64),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        write(
            &self.dir.path().join("crl.pem"),
            &list.signed_by(&self.issuer).unwrap().pem().unwrap(),
        );
    }

    pub(crate) fn issue(&self, cluster: &str, role: Role, name: &str) -> TlsFiles {
        let identity = Identity::new(cluster, role, name).unwrap();
        let mut params = CertificateParams::default();
        params.subject_alt_names = vec![SanType::URI(identity.to_string().try_into().unwrap())];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ClientAuth,
            ExtendedKeyUsagePurpose::ServerAuth,
        ];
        let mut issued = self.issued.lock().unwrap();
        issued.push((identity.to_string(), false));
        params.serial_number = Some(SerialNumber::from(issued.len() as u64));
        drop(issued);
        let key = new_key().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        let path = |suffix: &str| {
            self.dir
                .path()
                .join(format!("{cluster}-{role}-{name}.{suffix}"))
        };
        let files = TlsFiles {
            ca: self.dir.path().join("ca.pem"),
            cert: path("pem"),
            key: path("key"),
            crl: Some(self.dir.path().join("crl.pem")),
        };
        write(&files.cert, &certificate.pem());
        write(&files.key, &key.serialize_pem());
        files
    }

    pub(crate) fn security(&self, role: Role, name: &str) -> Security {
        Security::open(self.issue("berlin", role, name)).unwrap()
    }
}

/// Writes a file atomically.
pub(crate) fn write(path: &Path, text: &str) {
    let temp = path.with_extension("new");
    fs::write(&temp, text).unwrap();
    fs::set_permissions(&temp, fs::Permissions::from_mode(0o600)).unwrap();
    fs::rename(&temp, path).unwrap();
}
