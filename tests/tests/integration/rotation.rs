//! `leasehold certs rotate`, on a running cluster and on the directories from `leasehold init`. OpenSSL verifies the
//! results.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use leasehold_load::Run;
use leasehold_proto_grpc::tls::{Material, TlsFiles};
use leasehold_tests::cluster::{binary, configure, expect_clean, lay_out, renewal_plan};

use crate::doctor::{doctor, expect_healthy};
use crate::site::{check_contains, obtain_leases, until};

/// Runs a program in a directory. On failure, returns its status and output.
fn run(program: impl AsRef<Path>, dir: &Path, line: &str) -> Result<(), String> {
    let output = Command::new(program.as_ref())
        .current_dir(dir)
        .args(line.split(' '))
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() {
        Ok(())
    } else {
        Err(format!("{}: {text}", output.status))
    }
}

/// Verifies a certificate with OpenSSL against a directory's `ca.pem` and `crl.pem`.
fn verify(dir: &Path, cert: &str) -> Result<(), String> {
    run(
        "openssl",
        dir,
        &format!("verify -CAfile ca.pem -CRLfile crl.pem -crl_check -purpose sslclient {cert}"),
    )
}

/// Changes a key's mode and, if permitted, its owner. Returns a closure that reads both.
fn change_ownership(key: PathBuf) -> impl Fn() -> (u32, u32, u32) {
    let _ = chown(&key, Some(1234), Some(4321));
    fs::set_permissions(&key, fs::Permissions::from_mode(0o640)).unwrap();
    move || {
        fs::metadata(&key)
            .map(|key| (key.uid(), key.gid(), key.mode()))
            .unwrap()
    }
}

/// The certificates, keys and CRLs in a directory. Nodes write their member lists there at any time.
fn contents(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let files = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| {
            path.extension()
                .is_some_and(|kind| kind == "pem" || kind == "key")
        });
    let mut all: Vec<_> = files
        .map(|path| (path.clone(), fs::read(path).unwrap()))
        .collect();
    all.sort();
    all
}

// Covers FO-303.
#[test]
#[ignore = "suite: failures"]
fn rotating_a_running_cluster_locks_no_node_out() {
    let (mut cluster, dir) = lay_out(3, &["fe-a", "fe-b"]);
    let site = dir.path();
    let certs = cluster.layout().certificates();
    let leasehold = |line: &str| run(binary(), site, line);
    let copy = |to: &str, names: &[&str]| {
        fs::create_dir_all(site.join(to)).unwrap();
        for name in names {
            fs::copy(certs.join(name), site.join(to).join(name)).unwrap();
        }
    };
    // fe-b runs on another machine, which has only what is copied there.
    let trust = ["ca.pem", "crl.pem"];
    let fe_b_files = ["frontend-fe-b.key", "frontend-fe-b.pem"];
    copy("far", &[trust, fe_b_files].concat());
    let file = cluster.layout().config_file("fe-b");
    fs::write(
        &file,
        fs::read_to_string(&file).unwrap().replace("certs/", "far/"),
    )
    .unwrap();
    // Two users keep using their pre-rotation certificates.
    for name in ["anna", "bob"] {
        leasehold(&format!(
            "certs issue --dir certs --role viewer --name {name}"
        ))
        .unwrap();
        copy(
            "kept",
            &[&format!("viewer-{name}.pem"), &format!("viewer-{name}.key")],
        );
    }
    let store = cluster.layout().stores()[0].1;
    let query_as = |dir: &str, name: &str| {
        let own = format!("--cert {dir}/viewer-{name}.pem --key {dir}/viewer-{name}.key");
        leasehold(&format!(
            "--store {store} --ca old-and-new.pem {own} --stale status"
        ))
    };
    let permissions = change_ownership(certs.join("store-store-1.key"));
    let permissions_before = permissions();
    let key_before = fs::read(certs.join("store-store-1.key")).unwrap();
    cluster.start_all().unwrap();
    configure(&mut cluster);
    let renewers = Run::start(renewal_plan(&cluster, 50, Duration::from_secs(600))).unwrap();

    let rotate = |step: &str| {
        leasehold(&format!(
            "certs rotate {step} --dir certs{}",
            if step == "trust" {
                ""
            } else {
                " -c admin.toml"
            }
        ))
    };
    let refused = |step: &str, expected: &str| {
        let before = contents(&certs);
        let text = rotate(step).expect_err("a node would be locked out");
        assert!(
            contents(&certs) == before,
            "{step} was refused, and changed files"
        );
        check_contains(
            text,
            &format!(
                "exit status: 7: Nothing was changed because this step would lock out a node or user:\n  {expected}"
            ),
        )
    };
    let repeat = |step: &str| {
        let before = contents(&certs);
        rotate(step).unwrap();
        assert!(
            contents(&certs) == before,
            "{step} changed files when it was repeated"
        );
        verify(
            &certs,
            "store-store-1.pem frontend-fe-b.pem admin-admin.pem viewer-bob.pem",
        )
        .unwrap();
    };
    rotate("trust").unwrap();
    repeat("trust");
    fs::copy(certs.join("ca.pem"), site.join("old-and-new.pem")).unwrap();
    // A CA without its revocation list is not trusted.
    copy("far", &["ca.pem"]);
    until(&mut cluster, "a refusal", |_| {
        refused("reissue", "frontend fe-b does not trust the new CA")
    });
    copy("far", &trust);
    until(&mut cluster, "new certificates", |_| rotate("reissue"));
    repeat("reissue");

    query_as("kept", "anna").unwrap();
    leasehold("certs revoke --dir certs certs/viewer-anna.pem").unwrap();
    for dir in ["kept", "certs"] {
        check_contains(query_as(dir, "anna").unwrap_err(), "revoked").unwrap();
        check_contains(
            verify(&certs, &format!("../{dir}/viewer-anna.pem")).unwrap_err(),
            "revoked",
        )
        .unwrap();
        query_as(dir, "bob").unwrap();
    }

    until(&mut cluster, "a refusal", |_| {
        refused(
            "finish",
            "frontend fe-b still uses a certificate from the old",
        )
    });
    copy("far", &fe_b_files);
    until(&mut cluster, "the end", |_| rotate("finish"));
    repeat("finish");
    copy("far", &trust);
    check_contains(
        query_as("kept", "bob").unwrap_err(),
        "does not trust the CA",
    )
    .unwrap();
    check_contains(query_as("certs", "anna").unwrap_err(), "revoked").unwrap();
    query_as("certs", "bob").unwrap();
    assert!(verify(&certs, "../kept/viewer-bob.pem").is_err());
    assert!(
        permissions() == permissions_before
            && fs::read(certs.join("store-store-1.key")).unwrap() != key_before
    );

    expect_healthy(&[], || doctor(&[&file], Some(&site.join("admin.toml"))));
    obtain_leases(&mut cluster, 10, 5);
    renewers.finish_early();
    expect_clean(
        "known clients through a rotation",
        &renewers.join().unwrap(),
    );
}

#[test]
#[ignore = "suite: failures"]
fn all_dirs_that_init_writes_are_rotated() {
    for (machines, cert_dirs) in [
        (
            " --offline-ca",
            &["admin", "store", "frontend", "viewer"][..],
        ),
        (
            " --store a,b,c --frontend a,d",
            &[
                "admin",
                "machines/a/store",
                "machines/a/frontend",
                "machines/c/store",
                "machines/d/frontend",
            ][..],
        ),
    ] {
        let site = tempfile::tempdir().unwrap();
        let leasehold = |line: &str| run(binary(), site.path(), line);
        leasehold(&format!("init --dir . --prefix 2001:db8::/64{machines}")).unwrap();

        let load = |cert_dir: &str| {
            let file = |name: &str| site.path().join(cert_dir).join(name);
            let files = TlsFiles {
                ca: file("ca.pem"),
                cert: file("cert.pem"),
                key: file("key.pem"),
                crl: Some(file("crl.pem")),
            };
            Material::load(&files).unwrap()
        };
        let permissions = [
            cert_dirs[1].to_owned() + "/key.pem",
            "authority/ca.key".to_owned(),
        ]
        .map(|key| change_ownership(site.path().join(key)));
        let permissions_before = permissions.each_ref().map(|read| read());
        let old = load("admin").ca().unwrap().to_owned();

        check_contains(
            leasehold("certs rotate trust --dir admin").unwrap_err(),
            "no CA found",
        )
        .unwrap();
        for (step, trusted, is_old) in [
            ("trust", 2, true),
            ("reissue --force", 2, false),
            ("finish --force", 1, false),
        ] {
            leasehold(&format!("certs rotate {step} --dir authority")).unwrap();
            for cert_dir in cert_dirs {
                verify(&site.path().join(cert_dir), "cert.pem").unwrap();
                let loaded = load(cert_dir);
                assert_eq!(
                    (loaded.trusted().len(), loaded.ca() == Some(old.as_str())),
                    (trusted, is_old),
                    "{step}: {cert_dir}"
                );
            }
        }

        assert_eq!(
            permissions.each_ref().map(|read| read()),
            permissions_before
        );
        leasehold("certs renew --dir authority admin/cert.pem").unwrap();
    }
}
