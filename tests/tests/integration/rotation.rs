//! `leasehold certs rotate`, on a cluster that serves and on the folders of `leasehold init`. OpenSSL judges the results.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use leasehold::load::Run;
use leasehold_proto::tls::{Material, TlsFiles};
use leasehold_tests::cluster::{binary, configure, expect_clean, lay_out, renewing};

use crate::doctor::{doctor, expect_well};
use crate::site::{lease, says, until};

/// Runs a program in a folder. Returns what it said, as an error if it failed.
fn run(program: impl AsRef<Path>, folder: &Path, line: &str) -> Result<(), String> {
    let output = Command::new(program.as_ref()).current_dir(folder).args(line.split(' ')).output().unwrap();
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(()) } else { Err(format!("{}: {said}", output.status)) }
}

/// What OpenSSL says of a certificate, by the `ca.pem` and `crl.pem` of a folder.
fn verify(folder: &Path, cert: &str) -> Result<(), String> {
    run(
        "openssl",
        folder,
        &format!("verify -CAfile ca.pem -CRLfile crl.pem -crl_check -purpose sslclient {cert}"),
    )
}

/// Gives a key to another user where that is allowed, and returns how to read its owner and mode.
fn hand_over(key: PathBuf) -> impl Fn() -> (u32, u32, u32) {
    let _ = chown(&key, Some(1234), Some(4321));
    fs::set_permissions(&key, fs::Permissions::from_mode(0o640)).unwrap();
    move || fs::metadata(&key).map(|key| (key.uid(), key.gid(), key.mode())).unwrap()
}

/// The files of a folder with their contents.
fn contents(folder: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let files =
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_file());
    let mut all: Vec<_> = files.map(|path| (path.clone(), fs::read(path).unwrap())).collect();
    all.sort();
    all
}

#[test]
#[ignore = "needs extra packages"]
fn fo_303_a_serving_cluster_is_rotated_and_no_step_shuts_a_node_out() {
    let (mut cluster, folder) = lay_out(3, &["fe-a", "fe-b"]);
    let (site, certs) = (folder.path(), cluster.layout().certificates());
    let leasehold = |line: &str| run(binary(), site, line);
    let copy = |to: &str, names: &[&str]| {
        fs::create_dir_all(site.join(to)).unwrap();
        for name in names {
            fs::copy(certs.join(name), site.join(to).join(name)).unwrap();
        }
    };
    // fe-b runs on another machine, which has only what is copied there.
    let (trust, of_fe_b) = (["ca.pem", "crl.pem"], ["frontend-fe-b.key", "frontend-fe-b.pem"]);
    copy("far", &[trust, of_fe_b].concat());
    let file = cluster.layout().config_file("fe-b");
    fs::write(&file, fs::read_to_string(&file).unwrap().replace("certs/", "far/")).unwrap();
    // Two people keep the certificates that they have now.
    for name in ["anna", "bob"] {
        leasehold(&format!("certs issue --dir certs --role viewer --name {name}")).unwrap();
        copy("kept", &[&format!("viewer-{name}.pem"), &format!("viewer-{name}.key")]);
    }
    let store = cluster.layout().stores()[0].1;
    let ask_as = |folder: &str, name: &str| {
        let own = format!("--cert {folder}/viewer-{name}.pem --key {folder}/viewer-{name}.key");
        leasehold(&format!("admin --store {store} --ca old-and-new.pem {own} --stale status"))
    };
    let rights = hand_over(certs.join("store-store-1.key"));
    let (rights_before, key_before) = (rights(), fs::read(certs.join("store-store-1.key")).unwrap());
    cluster.start_all().unwrap();
    configure(&mut cluster);
    let regulars = Run::start(renewing(&cluster, 50, Duration::from_secs(600))).unwrap();

    let rotate = |step: &str| {
        leasehold(&format!(
            "certs rotate {step} --dir certs{}",
            if step == "trust" { "" } else { " -c admin.toml" }
        ))
    };
    let refused = |step: &str, words: &str| {
        let before = contents(&certs);
        let said = rotate(step).expect_err("a node would be shut out");
        assert!(contents(&certs) == before, "{step} was refused, and changed files");
        says(
            said,
            &format!(
                "exit status: 7: Nothing was changed because this step would lock out a node or user:\n  {words}"
            ),
        )
    };
    let repeat = |step: &str| {
        let before = contents(&certs);
        rotate(step).unwrap();
        assert!(contents(&certs) == before, "{step} changed files when it was repeated");
        verify(&certs, "store-store-1.pem frontend-fe-b.pem admin-admin.pem viewer-bob.pem").unwrap();
    };
    rotate("trust").unwrap();
    repeat("trust");
    fs::copy(certs.join("ca.pem"), site.join("old-and-new.pem")).unwrap();
    // An authority without its revocation list is not trusted.
    copy("far", &["ca.pem"]);
    until(&mut cluster, "a refusal", |_| refused("reissue", "frontend fe-b does not trust the new CA"));
    copy("far", &trust);
    until(&mut cluster, "new certificates", |_| rotate("reissue"));
    repeat("reissue");

    ask_as("kept", "anna").unwrap();
    leasehold("certs revoke --dir certs certs/viewer-anna.pem").unwrap();
    for folder in ["kept", "certs"] {
        says(ask_as(folder, "anna").unwrap_err(), "revoked").unwrap();
        says(verify(&certs, &format!("../{folder}/viewer-anna.pem")).unwrap_err(), "revoked").unwrap();
        ask_as(folder, "bob").unwrap();
    }

    until(&mut cluster, "a refusal", |_| {
        refused("finish", "frontend fe-b still uses a certificate from the old")
    });
    copy("far", &of_fe_b);
    until(&mut cluster, "the end", |_| rotate("finish"));
    repeat("finish");
    copy("far", &trust);
    says(ask_as("kept", "bob").unwrap_err(), "does not trust the CA").unwrap();
    says(ask_as("certs", "anna").unwrap_err(), "revoked").unwrap();
    ask_as("certs", "bob").unwrap();
    assert!(verify(&certs, "../kept/viewer-bob.pem").is_err());
    assert!(rights() == rights_before && fs::read(certs.join("store-store-1.key")).unwrap() != key_before);

    expect_well(&[], || doctor(&[&file], Some(&site.join("admin.toml"))));
    lease(&mut cluster, 10, 5);
    regulars.finish_early();
    expect_clean("known clients through a rotation", &regulars.join().unwrap());
}

#[test]
#[ignore = "needs extra packages"]
fn all_folders_that_init_writes_are_rotated() {
    for (machines, holders) in [
        ("", &["admin", "store", "frontend"][..]),
        (
            " --store a,b,c --frontend a,d",
            &["admin", "machines/a/store", "machines/a/frontend", "machines/c/store", "machines/d/frontend"]
                [..],
        ),
    ] {
        let site = tempfile::tempdir().unwrap();
        let leasehold = |line: &str| run(binary(), site.path(), line);
        leasehold(&format!("init --dir . --prefix 2001:db8::/64{machines}")).unwrap();
        let load = |holder: &str| {
            let file = |name: &str| site.path().join(holder).join(name);
            let files = TlsFiles {
                ca: file("ca.pem"),
                cert: file("cert.pem"),
                key: file("key.pem"),
                crl: Some(file("crl.pem")),
            };
            Material::load(&files).unwrap()
        };
        let rights = [holders[1].to_owned() + "/key.pem", "authority/ca.key".to_owned()]
            .map(|key| hand_over(site.path().join(key)));
        let (rights_before, old) =
            (rights.each_ref().map(|read| read()), load("admin").authority().unwrap().to_owned());
        says(leasehold("certs rotate trust --dir admin").unwrap_err(), "no CA found").unwrap();
        for (step, trusted, is_old) in
            [("trust", 2, true), ("reissue --force", 2, false), ("finish --force", 1, false)]
        {
            leasehold(&format!("certs rotate {step} --dir authority")).unwrap();
            for holder in holders {
                verify(&site.path().join(holder), "cert.pem").unwrap();
                let loaded = load(holder);
                assert_eq!(
                    (loaded.trusted().len(), loaded.authority() == Some(old.as_str())),
                    (trusted, is_old),
                    "{step}: {holder}"
                );
            }
        }
        assert_eq!(rights.each_ref().map(|read| read()), rights_before);
        leasehold("certs renew --dir authority admin/cert.pem").unwrap();
    }
}
