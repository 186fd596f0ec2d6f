//! Certificates are warned of, renewed and moved to another authority while the cluster serves, without a restart.

use std::fs;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leasehold::certs::{CertificateAuthority, Validity};
use leasehold::load::Run;
use leasehold_proto::identity::Role;
use leasehold_tests::cluster::{binary, expect_clean, renewing, serving};

use crate::site::{admin, lease, says, until};

const HOLDERS: [(Role, &str); 6] = [
    (Role::Store, "store-1"),
    (Role::Store, "store-2"),
    (Role::Store, "store-3"),
    (Role::Frontend, "fe-a"),
    (Role::Frontend, "fe-b"),
    (Role::Admin, "admin"),
];

fn findings(cluster: &leasehold::local::LocalCluster) -> String {
    String::from_utf8_lossy(&admin(cluster, &["status", "--check"]).stdout).into()
}

#[test]
fn fo_303_a_certificate_is_warned_of_and_renewed_and_the_authority_is_exchanged_without_a_restart() {
    let (mut cluster, folder) = serving();
    let regulars = Run::start(renewing(&cluster, 50, Duration::from_secs(300))).unwrap();
    let certs = cluster.layout().certificates();
    let authority = CertificateAuthority::open(&certs).unwrap();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs().cast_signed();
    let files = ["frontend-fe-a.pem", "store-store-2.pem", "admin-admin.pem"].map(|name| certs.join(name));
    for (hours, words) in [(30 * 24, "29 days"), (7 * 24, "6 days"), (24, "23 hours")] {
        let validity = Validity {
            not_before_unix_secs: now - 300 * 86_400,
            not_after_unix_secs: now + hours * 3600 - 60,
        };
        files.iter().for_each(|file| drop(authority.renew(file, validity).unwrap()));
        let warning = format!("the certificate expires in {words}");
        for name in ["fe-a", "store-2", "this profile"] {
            until(&mut cluster, "a finding", |cluster| {
                says(findings(cluster), &format!("{name}: {warning}"))
            });
        }
        for name in ["fe-a", "store-2"] {
            until(&mut cluster, "a warning", |cluster| {
                says(fs::read_to_string(cluster.layout().log_file(name)).unwrap(), &warning)
            });
        }
    }
    let mut renew = std::process::Command::new(binary());
    assert!(
        renew.args(["certs", "renew", "--dir"]).arg(&certs).args(&files).output().unwrap().status.success()
    );
    until(&mut cluster, "no finding", |cluster| says(findings(cluster), "[]"));

    let new = CertificateAuthority::create(&folder.path().join("new"), authority.cluster()).unwrap();
    let trust = |with_old: bool| {
        for (name, file) in [("crl.pem", new.crl_file()), ("ca.pem", new.ca_file())] {
            let old = if with_old { fs::read_to_string(certs.join(name)).unwrap() } else { String::new() };
            fs::write(certs.join(name), old + &fs::read_to_string(file).unwrap()).unwrap();
        }
        // Nodes look at their files once a second.
        std::thread::sleep(Duration::from_secs(2));
    };
    trust(true);
    for (role, name) in HOLDERS {
        let issued =
            new.issue(role, name, Validity::days(365).unwrap(), &folder.path().join("new")).unwrap().files;
        for file in [issued.key, issued.cert] {
            fs::rename(&file, certs.join(file.file_name().unwrap())).unwrap();
        }
    }
    trust(false);
    until(&mut cluster, "no finding", |cluster| says(findings(cluster), "[]"));
    lease(&mut cluster, 10, 5);
    regulars.finish_early();
    expect_clean("known clients", &regulars.join().unwrap());
}
