//! Faults of the files and the disk of a node that does not run.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use leasehold::certs::CertificateAuthority;
use leasehold_tests::cluster::{binary, lay_out, preloaded};
use leasehold_tests::disks::Disks;

use super::{SLOW, checks, command_in, doctor, doctor_by, expect_found};

#[test]
fn faults_of_the_files_of_a_node_are_found() {
    let (cluster, folder) = lay_out(1, &["fe-a"]);
    let (config, certs) = (cluster.layout().config_file("store-1"), cluster.layout().certificates());
    let look = || doctor(&[&config], None);
    let is_ok = || checks(&look().1, "ok").contains(&"certificates".to_owned());
    assert!(is_ok());

    fs::set_permissions(certs.join("store-store-1.key"), fs::Permissions::from_mode(0o644)).unwrap();
    let remedy = expect_found("everybody can read a key", ("certificates", "is world-readable"), look);
    let words = command_in(&remedy);
    assert!(Command::new(words[0]).args(&words[1..]).status().unwrap().success() && is_ok());

    let text = fs::read_to_string(&config).unwrap();
    CertificateAuthority::create(&folder.path().join("other"), "local").unwrap();
    for (fault, (right, wrong), found) in [
        ("a key of the file is mistyped", ("listen =", "lisen ="), ("file", "lisen")),
        (
            "another node's certificate",
            ("store-store-1.", "frontend-fe-a."),
            ("certificates", "this node is"),
        ),
        ("another authority's ca.pem", ("certs/ca.pem", "other/ca.pem"), ("certificates", "was not signed")),
    ] {
        fs::write(&config, text.replace(right, wrong)).unwrap();
        expect_found(fault, found, look);
    }
    assert!(checks(&look().1, "unchecked").contains(&"reach".to_owned()));
    fs::write(&config, text).unwrap();

    CertificateAuthority::open(&certs).unwrap().revoke(&certs.join("store-store-1.pem")).unwrap();
    expect_found("the certificate is revoked", ("certificates", "revoked"), look);
}

#[test]
#[ignore = "needs root"]
fn a_disk_that_is_slow_or_full_or_hangs_is_found() {
    let (cluster, folder) = lay_out(1, &[]);
    let (config, data) = (cluster.layout().config_file("store-1"), cluster.layout().data_folder("store-1"));
    let slow = preloaded(&folder.path().join("slow.so"), SLOW).unwrap();
    expect_found("the disk is slow", ("disk", "is slow"), || {
        let mut program = Command::new("env");
        program.arg(&slow).arg(binary());
        doctor_by(program, &[&config], None)
    });
    assert!(!data.exists(), "the doctor makes no folder");

    let disks = Disks::mount(std::slice::from_ref(&data)).unwrap();
    let look = || {
        let enter = disks.enter();
        let mut program = Command::new(&enter[0]);
        program.args(&enter[1..]).arg(binary());
        doctor_by(program, &[&config], None)
    };
    disks.fill(&data).unwrap();
    expect_found("the disk is full", ("disk", "is full"), look);
    disks.free(&data).unwrap();
    disks.freeze(&data).unwrap();
    expect_found("the disk is frozen", ("disk", "has stalled"), look);
}
