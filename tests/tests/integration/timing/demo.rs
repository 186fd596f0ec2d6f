//! `leasehold demo` passes its checks and exits with 0.

use std::process::Command;

use leasehold_tests::cluster::binary;

#[test]
#[ignore = "suite: system"]
fn demo_passes() {
    let out = Command::new(binary())
        .args(["demo", "--clients", "500", "--newcomers", "50"])
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&out.stdout);
    println!("{stdout}{}", String::from_utf8_lossy(&out.stderr));
    assert!(out.status.success());
    assert!(stdout.contains("Result: PASSED"));
}
