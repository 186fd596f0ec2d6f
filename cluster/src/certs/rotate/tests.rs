//! Rotations of files alone, also interrupted ones. tests/tests/integration/rotation.rs rotates a running cluster.

use std::fs;
use std::path::Path;

use clap::Parser;
use leasehold_proto::identity::Role;
use leasehold_proto::tls::{Material, TlsFiles};
use tempfile::TempDir;

use super::*;

#[derive(Debug, Parser)]
struct Line {
    #[command(subcommand)]
    step: Step,
}

fn step(dir: &Path, words: &str) -> Result<(), Failure> {
    let words = ["rotate"].into_iter().chain(words.split(' ')).chain(["--dir", dir.to_str().unwrap()]);
    run(&Line::try_parse_from(words).unwrap().step)
}

fn issue(dir: &Path, name: &str) -> TlsFiles {
    let authority = CertificateAuthority::open(dir).unwrap();
    authority.issue(Role::Admin, name, Validity::days(9).unwrap(), dir).unwrap().files
}

/// An authority with one holder in its folder.
fn site() -> (TempDir, PathBuf, TlsFiles) {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().join("pki");
    CertificateAuthority::create(&dir, "berlin").unwrap();
    let anna = issue(&dir, "anna");
    (folder, dir, anna)
}

/// A holder's files as they are now, in another place.
fn carried_away(files: &TlsFiles, folder: &TempDir) -> TlsFiles {
    let copy = |file: &PathBuf| {
        let copy = folder.path().join(file.file_name().unwrap());
        fs::copy(file, &copy).unwrap();
        copy
    };
    TlsFiles { cert: copy(&files.cert), key: copy(&files.key), ..files.clone() }
}

fn load(files: &TlsFiles) -> Material {
    Material::load(files).unwrap()
}

#[test]
fn steps_come_in_their_order_and_need_the_cluster_or_force() {
    let (_folder, dir, anna) = site();
    assert!(step(&dir, "reissue --force").unwrap_err().message.contains("rotate trust"));
    step(&dir, "trust").unwrap();
    assert!(step(&dir, "finish --force").unwrap_err().message.contains("rotate reissue"));
    let before = fs::read(&anna.cert).unwrap();
    assert!(step(&dir, "reissue --store [::1]:1").unwrap_err().message.contains("Nothing was changed"));
    assert_eq!(fs::read(&anna.cert).unwrap(), before);
    assert!(step(&dir.join("none"), "trust").unwrap_err().message.contains("certs init"));
}

#[test]
fn each_step_goes_on_from_where_it_was_interrupted() {
    let (folder, dir, anna) = site();
    let (old, old_ca) = (carried_away(&anna, &folder), fs::read(&anna.ca).unwrap());
    step(&dir, "trust").unwrap();
    let both = load(&anna).trusted().to_vec();
    assert_eq!(both.len(), 2);
    // The key and the list were written, and the certificate was not.
    fs::write(&anna.ca, old_ca).unwrap();
    assert_eq!(load(&anna).is_refused(), None);
    assert!(step(&dir, "reissue --force").unwrap_err().message.contains("rotate trust"));
    step(&dir, "trust").unwrap();
    assert_eq!(load(&anna).trusted(), both);

    // The old key was saved, and the new one did not take its place.
    fs::copy(dir.join("ca.key"), dir.join("old.key")).unwrap();
    step(&dir, "reissue --force").unwrap();
    // One of the two files of a holder was replaced.
    for (stale, file) in [(&old.cert, &anna.cert), (&old.key, &anna.key)] {
        fs::copy(stale, file).unwrap();
        assert!(step(&dir, "finish").unwrap_err().message.contains("has not been reissued"));
        step(&dir, "reissue").unwrap();
        assert_eq!(load(&anna).authority(), Some(both[1].as_str()));
    }

    // The old certificate was dropped, and neither its list nor its key.
    let (lists, key) = (fs::read(dir.join("crl.pem")).unwrap(), fs::read(dir.join("old.key")).unwrap());
    step(&dir, "finish --force").unwrap();
    fs::write(dir.join("crl.pem"), lists).unwrap();
    fs::write(dir.join("old.key"), key).unwrap();
    step(&dir, "finish").unwrap();
    assert_eq!(load(&anna).trusted(), &both[1..]);
    assert_eq!(Bundle::lists(&dir.join("crl.pem")).unwrap().items.len(), 1);
    assert!(!dir.join("old.key").exists() && Material::load(&old).is_err());
}

#[test]
fn who_is_revoked_stays_out_whichever_authority_signed() {
    let (folder, dir, anna) = site();
    let (bob, carl, dora) = (issue(&dir, "bob"), issue(&dir, "carl"), issue(&dir, "dora"));
    let [old_anna, old_carl, old_dora] = [&anna, &carl, &dora].map(|files| carried_away(files, &folder));
    let authority = || CertificateAuthority::open(&dir).unwrap();
    let is_out = |files: &TlsFiles| load(files).is_refused().is_some_and(|why| why.contains("revoked"));
    step(&dir, "trust").unwrap();
    authority().revoke(&bob.cert).unwrap();
    assert_eq!(load(&anna).trusted().len(), 2, "the new authority's list stays");
    step(&dir, "reissue --force").unwrap();
    assert!(is_out(&bob) && !is_out(&anna) && !is_out(&old_anna));

    authority().revoke(&anna.cert).unwrap();
    assert!(is_out(&anna) && is_out(&old_anna));
    authority().renew(&old_carl.cert, Validity::days(20).unwrap()).unwrap();
    authority().revoke(&old_carl.cert).unwrap();
    assert!(is_out(&old_carl) && !is_out(&carl));
    assert_eq!(authority().revoke_all(Role::Admin, "dora").unwrap().1.len(), 2);
    assert!(is_out(&dora) && is_out(&old_dora));

    step(&dir, "finish --force").unwrap();
    assert!(is_out(&anna) && !is_out(&carl) && Material::load(&bob).is_err());
    assert_eq!(authority().revoke_all(Role::Admin, "carl").unwrap().1.len(), 1);
}

#[test]
fn a_holder_elsewhere_holds_up_the_end_until_its_folder_is_named() {
    let (folder, dir, _) = site();
    let (home, authority) = (folder.path().join("home"), CertificateAuthority::open(&dir).unwrap());
    let bob = authority.issue(Role::Viewer, "bob", Validity::days(9).unwrap(), &home).unwrap().files;
    let other = CertificateAuthority::create(&folder.path().join("other"), "paris").unwrap();
    let bob = TlsFiles { ca: home.join("ca.pem"), crl: None, ..bob };
    fs::write(&bob.ca, [fs::read(authority.ca_file()).unwrap(), fs::read(other.ca_file()).unwrap()].concat())
        .unwrap();
    step(&dir, "trust").unwrap();
    step(&dir, "reissue --force").unwrap();
    let refused = step(&dir, "finish").unwrap_err();
    assert!(refused.kind == ExitKind::NeedsPerson && refused.message.contains("viewer/bob"), "{refused}");
    step(&dir, &format!("reissue {}", home.display())).unwrap();
    step(&dir, &format!("finish --force {}", home.display())).unwrap();
    let bob = load(&bob);
    assert_eq!(bob.trusted(), [bob.authority().unwrap(), other.subject.as_str()]);
}

#[test]
fn an_authority_whose_key_is_lost_can_be_replaced() {
    let (folder, dir, anna) = site();
    let old = carried_away(&anna, &folder);
    fs::remove_file(dir.join("ca.key")).unwrap();
    step(&dir, "trust").unwrap();
    step(&dir, "reissue --force").unwrap();
    let refused = CertificateAuthority::open(&dir).unwrap().revoke(&old.cert);
    assert!(matches!(refused, Err(CertsError::NoKey { .. })), "{refused:?}");
    step(&dir, "finish --force").unwrap();
    assert_eq!(load(&anna).authority(), load(&issue(&dir, "bob")).authority());
}

#[test]
fn authorities_that_were_put_together_by_hand_are_left_alone() {
    let (folder, dir, anna) = site();
    let other = CertificateAuthority::create(&folder.path().join("new"), "berlin").unwrap();
    let both = [fs::read(&anna.ca).unwrap(), fs::read(other.ca_file()).unwrap()].concat();
    fs::write(&anna.ca, &both).unwrap();
    for words in ["trust", "reissue --force", "finish --force"] {
        assert!(step(&dir, words).unwrap_err().message.contains("were not added by"));
    }
    assert_eq!(fs::read(&anna.ca).unwrap(), both);
}
