//! Expiry warnings, certificate renewal and CA rotation on a running cluster, without restarts.

use std::fs;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leasehold_admin::certs::{CertificateAuthority, Validity};
use leasehold_load::Run;
use leasehold_proto_grpc::identity::Role;
use leasehold_tests::cluster::{binary, expect_clean, renewal_plan, start_serving};

use crate::site::{admin, check_contains, obtain_leases, until};

const IDENTITIES: [(Role, &str); 6] = [
    (Role::Store, "store-1"),
    (Role::Store, "store-2"),
    (Role::Store, "store-3"),
    (Role::Frontend, "fe-a"),
    (Role::Frontend, "fe-b"),
    (Role::Admin, "admin"),
];

fn findings(cluster: &leasehold_load::local::LocalCluster) -> String {
    String::from_utf8_lossy(&admin(cluster, &["status", "--check"]).stdout).into()
}

// Covers FO-303.
#[test]
#[ignore = "suite: system"]
fn expiry_warning_renewal_and_ca_rotation_need_no_restart() {
    let (mut cluster, dir) = start_serving();
    let renewers = Run::start(renewal_plan(&cluster, 50, Duration::from_secs(300))).unwrap();
    let certs = cluster.layout().certificates();
    let ca = CertificateAuthority::open(&certs).unwrap();
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_secs()
        .cast_signed();
    let files =
        ["frontend-fe-a.pem", "store-store-2.pem", "admin-admin.pem"].map(|name| certs.join(name));
    for (hours, remaining) in [(30 * 24, "29 days"), (7 * 24, "6 days"), (24, "23 hours")] {
        let validity = Validity {
            not_before_unix_secs: now - 300 * 86_400,
            not_after_unix_secs: now + hours * 3600 - 60,
        };
        for file in files.iter() {
            ca.renew(file, &[], validity).unwrap();
        }
        let warning = format!("the certificate expires in {remaining}");
        for name in ["fe-a", "store-2", "this profile"] {
            until(&mut cluster, "a finding", |cluster| {
                check_contains(findings(cluster), &format!("{name}: {warning}"))
            });
        }
        for name in ["fe-a", "store-2"] {
            until(&mut cluster, "a warning", |cluster| {
                check_contains(
                    fs::read_to_string(cluster.layout().log_file(name)).unwrap(),
                    &warning,
                )
            });
        }
    }
    let mut renew = std::process::Command::new(binary());
    assert!(
        renew
            .args(["certs", "renew", "--dir"])
            .arg(&certs)
            .args(&files)
            .output()
            .unwrap()
            .status
            .success()
    );
    until(&mut cluster, "no finding", |cluster| {
        check_contains(findings(cluster), "[]")
    });

    let new_ca = CertificateAuthority::create(&dir.path().join("new"), ca.cluster()).unwrap();
    let trust = |with_old: bool| {
        for (name, file) in [("crl.pem", new_ca.crl_file()), ("ca.pem", new_ca.ca_file())] {
            let old = if with_old {
                fs::read_to_string(certs.join(name)).unwrap()
            } else {
                String::new()
            };
            fs::write(certs.join(name), old + &fs::read_to_string(file).unwrap()).unwrap();
        }
        // Nodes poll their files once a second.
        std::thread::sleep(Duration::from_secs(2));
    };
    trust(true);
    for (role, name) in IDENTITIES {
        let issued = new_ca
            .issue(
                role,
                name,
                Validity::days(365).unwrap(),
                &dir.path().join("new"),
            )
            .unwrap()
            .files;
        for file in [issued.key, issued.cert] {
            fs::rename(&file, certs.join(file.file_name().unwrap())).unwrap();
        }
    }
    trust(false);
    until(&mut cluster, "no finding", |cluster| {
        check_contains(findings(cluster), "[]")
    });
    obtain_leases(&mut cluster, 10, 5);
    renewers.finish_early();
    expect_clean("known clients", &renewers.join().unwrap());
}
