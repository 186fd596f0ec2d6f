//! Recognises the result of an earlier `certs init` or `certs issue`, for `--if-missing`.

use std::path::Path;

use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::tls::{Material, TlsFiles};

use super::ca::CertificateAuthority;
use super::revocation::is_revoked;

impl CertificateAuthority {
    pub(super) fn exists(dir: &Path, cluster: &str) -> bool {
        Self::open(dir).is_ok_and(|ca| ca.cluster() == cluster)
    }

    /// Whether `out` has a key and an unrevoked certificate from this CA for the role and name.
    pub(super) fn has_issued(&self, role: Role, name: &str, out: &Path) -> bool {
        let files = self.issued_files(role, name, out);
        let Ok(material) = Material::load(&files) else {
            return false;
        };

        material.identity().role() == role
            && material.identity().name() == name
            && self.signer_of(&files.cert).is_ok()
            && matches!(is_revoked(&self.dir, &files.cert), Ok(false))
    }

    pub(super) fn issued_files(&self, role: Role, name: &str, out: &Path) -> TlsFiles {
        TlsFiles {
            ca: self.ca_file(),
            cert: out.join(format!("{role}-{name}.pem")),
            key: out.join(format!("{role}-{name}.key")),
            crl: Some(self.crl_file()),
        }
    }
}
