//! The admin profile on a store node's machine, which lets root act when the other machines are lost.
//!
//! It is signed with the node's own `signer.pem`, so it needs no quorum and grants nothing that root did not have. A
//! site with an offline CA has no signer, and so no such profile.

use std::path::Path;

use leasehold_client::LOCAL_ADMIN_MARKER;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_proto::v1::StoreMember;
use leasehold_proto_grpc::identity::{Identity, Role};
use leasehold_proto_grpc::signer::{SIGNER_FILE, Signer, new_key};
use leasehold_proto_grpc::text;
use leasehold_proto_grpc::tls::{
    CertificateInfo, Material, SecurityConfig, TlsFiles, certificate_info, certificates_in,
};
use rcgen::{KeyPair, PublicKeyData};

use super::destination::write;
use crate::config::StoreFile;
use crate::setup::address::HttpListen;
use crate::setup::node_files::{NodeFiles, create_private_dir};

const LIFETIME_SECS: i64 = 365 * 86_400;

/// Whether `dir` has an admin profile that does not belong to a store machine.
pub(super) fn has_other_admin(dir: &Path) -> bool {
    let exists = |name: &&str| dir.join(name).symlink_metadata().is_ok();
    let chain = certificates_in(&text::read_lossy(&dir.join("admin/cert.pem")).unwrap_or_default());
    let info = chain.first().and_then(|der| certificate_info(der).ok());
    let is_from_init = info.is_some_and(|info| info.identity.machine(info.renews).is_some());

    ["admin.toml", "admin/key.pem"].iter().any(exists)
        && !is_from_init
        && !dir.join("admin").join(LOCAL_ADMIN_MARKER).exists()
}

/// Writes or refreshes `admin.toml` for the store node in `dir`. Returns a message for the user.
pub(super) fn install(dir: &Path) -> Result<String, Failure> {
    let profile = dir.join("admin.toml");
    if has_other_admin(dir) {
        return Err(Failure::other(format!(
            "{} already exists and will not be overwritten; move it and the directory `admin` away",
            profile.display()
        )));
    }

    let store = StoreFile::load(&dir.join("store.toml"))
        .map_err(|errors| Failure::new(ExitKind::Configuration, errors))?
        .process;
    let SecurityConfig::Tls(node) = &store.security else {
        return Err(Failure::usage("this store node does not use certificates"));
    };
    let key = new_key().map_err(Failure::other)?;
    let (identity, certificate) = sign(node, &key)?;

    let credentials = dir.join("admin");
    create_private_dir(&credentials)?;
    write(
        &credentials.join(LOCAL_ADMIN_MARKER),
        "`leasehold join` may overwrite the files in this directory.\n",
    )?;
    write(&credentials.join("key.pem"), &key.serialize_pem())?;
    write(&credentials.join("cert.pem"), &certificate)?;
    copy(&node.ca, &credentials.join("ca.pem"))?;
    if let Some(crl) = &node.crl {
        copy(crl, &credentials.join("crl.pem"))?;
    }

    if !profile.exists() {
        let stores = store.nodes.iter().map(|node| StoreMember {
            name: node.name.clone(),
            address: node.address.clone(),
        });
        let texts = NodeFiles {
            cluster: &store.cluster,
            stores: &Vec::from_iter(stores),
            metrics: None,
            http: HttpListen::default(),
            is_packaged: false,
            has_crl: node.crl.is_some(),
            bootstrap_until: None,
        };
        write(&profile, &texts.profile(Role::Admin))?;
    }

    Ok(format!(
        "{} gives this machine admin access as `{}`.",
        profile.display(),
        identity.name()
    ))
}

fn sign(node: &TlsFiles, key: &KeyPair) -> Result<(Identity, String), Failure> {
    let material = Material::load(node).map_err(Failure::other)?;
    let signer = Signer::load(&node.cert.with_file_name(SIGNER_FILE), material.cas())
        .map_err(Failure::other)?
        .ok_or_else(|| {
            Failure::new(
                ExitKind::Refused,
                "this store node has no signing key; with an offline CA, run `leasehold certs issue --role admin` on \
                 the CA's machine",
            )
        })?;

    // With the node's name and origin, the certificate is revoked whenever the node's is.
    let CertificateInfo {
        identity, origin, ..
    } = certificate_info(&material.certificates()[0]).map_err(Failure::other)?;
    let admin = identity.local_admin();
    if admin.node() != Some(identity) {
        return Err(Failure::other(
            "the store node's name is too long for an admin profile",
        ));
    }

    let now = jiff::Timestamp::now().as_second();
    let certificate = signer
        .sign(
            &admin,
            &[],
            &key.subject_public_key_info(),
            &origin,
            now,
            LIFETIME_SECS,
        )
        .map_err(Failure::other)?;
    Ok((admin, certificate))
}

fn copy(from: &Path, to: &Path) -> Result<(), Failure> {
    let text = text::read_lossy(from)
        .map_err(|error| Failure::other(format!("cannot read {}: {error}", from.display())))?;
    write(to, &text)
}
