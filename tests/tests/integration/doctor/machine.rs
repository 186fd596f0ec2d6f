//! File and disk faults of a stopped node.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use leasehold_admin::certs::CertificateAuthority;
use leasehold_tests::cluster::{Timeouts, binary, build_preload, lay_out, lay_out_with};
use leasehold_tests::disks::Disks;

use super::{SLOW, checks, command_in, doctor, doctor_with, expect_finding};

#[test]
fn config_and_certificate_faults_are_found() {
    let (cluster, dir) = lay_out(1, &["fe-a"]);
    let config = cluster.layout().config_file("store-1");
    let certs = cluster.layout().certificates();
    let diagnose = || doctor(&[&config], None);
    let is_ok = || checks(&diagnose().1, "ok").contains(&"certificates".to_owned());
    assert!(is_ok());

    fs::set_permissions(
        certs.join("store-store-1.key"),
        fs::Permissions::from_mode(0o644),
    )
    .unwrap();
    let remedy = expect_finding(
        "everybody can read a key",
        ("certificates", "is world-readable"),
        diagnose,
    );
    let argv = command_in(&remedy);
    assert!(
        Command::new(argv[0])
            .args(&argv[1..])
            .status()
            .unwrap()
            .success()
            && is_ok()
    );

    let text = fs::read_to_string(&config).unwrap();
    CertificateAuthority::create(&dir.path().join("other"), "local").unwrap();
    for (fault, (right, wrong), found) in [
        (
            "a key of the file is mistyped",
            ("listen =", "lisen ="),
            ("file", "lisen"),
        ),
        (
            "another node's certificate",
            ("store-store-1.", "frontend-fe-a."),
            ("certificates", "this node is"),
        ),
        (
            "another CA's ca.pem",
            ("certs/ca.pem", "other/ca.pem"),
            ("certificates", "was not signed"),
        ),
    ] {
        fs::write(&config, text.replace(right, wrong)).unwrap();
        expect_finding(fault, found, diagnose);
    }
    assert!(checks(&diagnose().1, "unchecked").contains(&"reach".to_owned()));
    fs::write(&config, text).unwrap();

    CertificateAuthority::open(&certs)
        .unwrap()
        .revoke(&certs.join("store-store-1.pem"))
        .unwrap();
    expect_finding(
        "the certificate is revoked",
        ("certificates", "revoked"),
        diagnose,
    );
}

#[test]
#[ignore = "suite: failures"]
fn a_disk_that_is_slow_or_full_or_hangs_is_found() {
    let (cluster, dir) = lay_out_with(Timeouts::Default, 1, &[]);
    let config = cluster.layout().config_file("store-1");
    let data = cluster.layout().data_dir("store-1");
    let slow = build_preload(&dir.path().join("slow.so"), SLOW).unwrap();
    expect_finding("the disk is slow", ("disk", "is slow"), || {
        let mut program = Command::new("env");
        program.arg(&slow).arg(binary());
        doctor_with(program, &[&config], None)
    });
    assert!(!data.exists(), "doctor must not create the directory");

    let disks = Disks::mount(std::slice::from_ref(&data)).unwrap();
    let diagnose = || {
        let enter = disks.enter();
        let mut program = Command::new(&enter[0]);
        program.args(&enter[1..]).arg(binary());
        doctor_with(program, &[&config], None)
    };
    disks.fill(&data).unwrap();
    expect_finding("the disk is full", ("disk", "is full"), diagnose);
    disks.free(&data).unwrap();
    disks.freeze(&data).unwrap();
    expect_finding("the disk is frozen", ("disk", "has stalled"), diagnose);
}
