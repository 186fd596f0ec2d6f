//! File-level rotation tests, including interrupted steps. tests/tests/integration/rotation.rs rotates a running
//! cluster.

use std::fs;
use std::path::Path;

use clap::Parser;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::tls::{Material, TlsFiles};
use tempfile::TempDir;

use super::*;

#[derive(Debug, Parser)]
struct Cli {
    #[command(subcommand)]
    step: Step,
}

fn step(dir: &Path, args: &str) -> Result<(), Failure> {
    let args = ["rotate"]
        .into_iter()
        .chain(args.split(' '))
        .chain(["--dir", dir.to_str().unwrap()]);
    run_step(&Cli::try_parse_from(args).unwrap().step)
}

fn issue(dir: &Path, name: &str) -> TlsFiles {
    let ca = CertificateAuthority::open(dir).unwrap();
    ca.issue(Role::Admin, name, Validity::days(9).unwrap(), dir)
        .unwrap()
        .files
}

/// Creates a CA with one user certificate in its directory.
fn site() -> (TempDir, PathBuf, TlsFiles) {
    let tmp = tempfile::tempdir().unwrap();
    let dir = tmp.path().join("pki");
    CertificateAuthority::create(&dir, "berlin").unwrap();
    let anna = issue(&dir, "anna");
    (tmp, dir, anna)
}

/// Copies the current certificate and key to another directory.
fn copy_files(files: &TlsFiles, tmp: &TempDir) -> TlsFiles {
    let copy = |file: &PathBuf| {
        let copy = tmp.path().join(file.file_name().unwrap());
        fs::copy(file, &copy).unwrap();
        copy
    };
    TlsFiles {
        cert: copy(&files.cert),
        key: copy(&files.key),
        ..files.clone()
    }
}

fn load(files: &TlsFiles) -> Material {
    Material::load(files).unwrap()
}

#[test]
fn steps_require_order_and_cluster_or_force() {
    let (_tmp, dir, anna) = site();
    assert!(
        step(&dir, "reissue --force")
            .unwrap_err()
            .message
            .contains("rotate trust")
    );
    step(&dir, "trust").unwrap();
    assert!(
        step(&dir, "finish --force")
            .unwrap_err()
            .message
            .contains("rotate reissue")
    );
    let before = fs::read(&anna.cert).unwrap();
    assert!(
        step(&dir, "reissue --store [::1]:1")
            .unwrap_err()
            .message
            .contains("Nothing was changed")
    );
    assert_eq!(fs::read(&anna.cert).unwrap(), before);
    assert!(
        step(&dir.join("none"), "trust")
            .unwrap_err()
            .message
            .contains("certs init")
    );
}

#[test]
fn interrupted_steps_resume() {
    let (tmp, dir, anna) = site();
    let old = copy_files(&anna, &tmp);
    let old_ca = fs::read(&anna.ca).unwrap();
    step(&dir, "trust").unwrap();
    let both = load(&anna).trusted().to_vec();
    assert_eq!(both.len(), 2);
    // Interrupted after writing the key and the CRL, but before the certificate.
    fs::write(&anna.ca, old_ca).unwrap();
    assert_eq!(load(&anna).rejection_reason(), None);
    assert!(
        step(&dir, "reissue --force")
            .unwrap_err()
            .message
            .contains("rotate trust")
    );
    step(&dir, "trust").unwrap();
    assert_eq!(load(&anna).trusted(), both);

    // Interrupted after saving the old key, but before switching to the new one.
    fs::copy(dir.join("ca.key"), dir.join("old.key")).unwrap();
    step(&dir, "reissue --force").unwrap();
    // Interrupted between replacing a user's key and certificate.
    for (stale, file) in [(&old.cert, &anna.cert), (&old.key, &anna.key)] {
        fs::copy(stale, file).unwrap();
        assert!(
            step(&dir, "finish")
                .unwrap_err()
                .message
                .contains("has not been reissued")
        );
        step(&dir, "reissue").unwrap();
        assert_eq!(load(&anna).ca(), Some(both[1].as_str()));
    }

    // Interrupted after removing the old CA certificate, but before its CRL and key.
    let lists = fs::read(dir.join("crl.pem")).unwrap();
    let key = fs::read(dir.join("old.key")).unwrap();
    step(&dir, "finish --force").unwrap();
    fs::write(dir.join("crl.pem"), lists).unwrap();
    fs::write(dir.join("old.key"), key).unwrap();
    step(&dir, "finish").unwrap();
    assert_eq!(load(&anna).trusted(), &both[1..]);
    assert_eq!(Bundle::crls(&dir.join("crl.pem")).unwrap().items.len(), 1);
    assert!(!dir.join("old.key").exists() && Material::load(&old).is_err());
}

#[test]
fn revocation_holds_under_both_cas() {
    let (tmp, dir, anna) = site();
    let bob = issue(&dir, "bob");
    let carl = issue(&dir, "carl");
    let dora = issue(&dir, "dora");
    let [old_anna, old_carl, old_dora] = [&anna, &carl, &dora].map(|files| copy_files(files, &tmp));
    let ca = || CertificateAuthority::open(&dir).unwrap();
    let is_locked_out = |files: &TlsFiles| {
        load(files)
            .rejection_reason()
            .is_some_and(|why| why.contains("revoked"))
    };
    step(&dir, "trust").unwrap();
    ca().revoke(&bob.cert).unwrap();
    assert_eq!(load(&anna).trusted().len(), 2, "the new CA's CRL is kept");
    step(&dir, "reissue --force").unwrap();
    assert!(is_locked_out(&bob) && !is_locked_out(&anna) && !is_locked_out(&old_anna));

    ca().revoke(&anna.cert).unwrap();
    assert!(is_locked_out(&anna) && is_locked_out(&old_anna));
    ca().renew(&old_carl.cert, &[], Validity::days(20).unwrap())
        .unwrap();
    ca().revoke(&old_carl.cert).unwrap();
    assert!(is_locked_out(&old_carl) && !is_locked_out(&carl));
    assert_eq!(ca().revoke_all(Role::Admin, "dora").unwrap().1.len(), 2);
    assert!(is_locked_out(&dora) && is_locked_out(&old_dora));

    step(&dir, "finish --force").unwrap();
    assert!(is_locked_out(&anna) && !is_locked_out(&carl) && Material::load(&bob).is_err());
    assert_eq!(ca().revoke_all(Role::Admin, "carl").unwrap().1.len(), 1);
}

#[test]
fn certificate_in_other_dir_blocks_finish_until_reissued() {
    let (tmp, dir, _) = site();
    let home = tmp.path().join("home");
    let ca = CertificateAuthority::open(&dir).unwrap();
    let bob = ca
        .issue(Role::Viewer, "bob", Validity::days(9).unwrap(), &home)
        .unwrap()
        .files;
    let other = CertificateAuthority::create(&tmp.path().join("other"), "paris").unwrap();
    let bob = TlsFiles {
        ca: home.join("ca.pem"),
        crl: None,
        ..bob
    };
    fs::write(
        &bob.ca,
        [
            fs::read(ca.ca_file()).unwrap(),
            fs::read(other.ca_file()).unwrap(),
        ]
        .concat(),
    )
    .unwrap();

    step(&dir, "trust").unwrap();
    step(&dir, "reissue --force").unwrap();
    let refused = step(&dir, "finish").unwrap_err();
    assert!(
        refused.kind == ExitKind::NeedsAttention && refused.message.contains("viewer/bob"),
        "{refused}"
    );

    step(&dir, &format!("reissue {}", home.display())).unwrap();
    step(&dir, &format!("finish --force {}", home.display())).unwrap();
    let bob = load(&bob);
    assert_eq!(bob.trusted(), [bob.ca().unwrap(), other.subject.as_str()]);
}

#[test]
fn ca_with_lost_key_can_be_replaced() {
    let (tmp, dir, anna) = site();
    let old = copy_files(&anna, &tmp);
    fs::remove_file(dir.join("ca.key")).unwrap();
    step(&dir, "trust").unwrap();
    step(&dir, "reissue --force").unwrap();
    let refused = CertificateAuthority::open(&dir).unwrap().revoke(&old.cert);
    assert!(
        matches!(refused, Err(CertsError::NoKey { .. })),
        "{refused:?}"
    );
    step(&dir, "finish --force").unwrap();
    assert_eq!(load(&anna).ca(), load(&issue(&dir, "bob")).ca());
}

#[test]
fn manually_combined_cas_are_left_alone() {
    let (tmp, dir, anna) = site();
    let other = CertificateAuthority::create(&tmp.path().join("new"), "berlin").unwrap();
    let both = [
        fs::read(&anna.ca).unwrap(),
        fs::read(other.ca_file()).unwrap(),
    ]
    .concat();
    fs::write(&anna.ca, &both).unwrap();
    for args in ["trust", "reissue --force", "finish --force"] {
        assert!(
            step(&dir, args)
                .unwrap_err()
                .message
                .contains("were not added by")
        );
    }
    assert_eq!(fs::read(&anna.ca).unwrap(), both);
}
