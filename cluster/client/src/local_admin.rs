//! Moves the admin profile of a store machine to a new CA. The store does not know its key, but the machine has the signer.

use leasehold_proto_grpc::signer::{SIGNER_FILE, Signer};
use leasehold_proto_grpc::tls::{Material, TlsFiles, read_public, switch_ca};

/// Marks a certificate directory as that of a store machine's own admin profile.
pub const LOCAL_ADMIN_MARKER: &str = "local";

/// Does nothing for other profiles. After a failure, the store's refusal of the old certificate says what is wrong.
pub fn follow_node(profile: &TlsFiles) -> Option<()> {
    if !profile.cert.with_file_name(LOCAL_ADMIN_MARKER).exists() {
        return None;
    }

    let of_node = |name: &str| profile.cert.with_file_name("../store").join(name);
    let node = Material::load(&TlsFiles {
        ca: of_node("ca.pem"),
        cert: of_node("cert.pem"),
        key: of_node("key.pem"),
        crl: None,
    })
    .ok()?;
    let signer = Signer::load(&of_node(SIGNER_FILE), node.cas()).ok()??;

    let old = Material::load(profile).ok()?;
    if old.ca() == Some(&signer.ca) || *old.identity() != node.identity().local_admin() {
        return None;
    }

    let old = old.facts();
    let now = jiff::Timestamp::now().as_second();
    let chain = signer
        .sign(
            &old.identity,
            &[],
            &old.public_key,
            &old.origin,
            now,
            old.lifetime_secs(),
        )
        .ok()?;
    let ca = read_public(&of_node("ca.pem")).ok()?;
    let crl = read_public(&of_node("crl.pem")).unwrap_or_default();
    switch_ca(profile, &ca, &crl, &chain).ok()
}
