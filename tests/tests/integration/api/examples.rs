//! The examples of the manual, with Debian's gRPC libraries for Python and Go.

use std::process::Command;

use leasehold_proto_grpc::identity::Role;
use leasehold_tests::cluster::start_serving;

use super::{BackgroundProcess, issue};
use crate::site::{STORES, check_contains, obtain_leases, until};

#[test]
#[ignore = "suite: interop"]
fn python_and_go_examples_work() {
    let built = tempfile::tempdir().unwrap();
    let build = Command::new("../docs/examples/build.sh")
        .arg(built.path())
        .output()
        .unwrap();
    assert!(
        build.status.success(),
        "{}",
        String::from_utf8_lossy(&build.stderr)
    );
    let (mut cluster, _dir) = start_serving();
    let addresses: Vec<String> = cluster
        .layout()
        .stores()
        .iter()
        .map(|(_, at)| at.to_string())
        .collect();
    let before = obtain_leases(&mut cluster, 1200, 1);

    let mut python = Command::new("/usr/bin/python3");
    python
        .arg(built.path().join("leases.py"))
        .args(issue(&cluster, Role::Viewer, "vera"))
        .args(&addresses);
    let python = BackgroundProcess::start(&mut cluster, "python", &mut python, "listed");
    let leader = cluster.leader().unwrap();
    cluster.kill(&leader).unwrap();
    cluster.start(&leader).unwrap();
    cluster.wait_serving(&["fe-a", "fe-b"]).unwrap();
    let after = obtain_leases(&mut cluster, 20, 2);
    for (what, held) in before
        .held
        .iter()
        .map(|held| ("has", held))
        .chain(after.held.iter().map(|held| ("got", held)))
    {
        until(&mut cluster, "each lease in Python", |_| {
            check_contains(python.text(), &format!("{what} {}/128", held.prefix.ip()))
        });
    }

    let leader = cluster.leader().unwrap();
    let follower = &addresses[STORES.iter().position(|name| *name != leader).unwrap()];
    let mut go = Command::new(built.path().join("drain"));
    let go = go
        .args(issue(&cluster, Role::Operator, "otto"))
        .args([follower, "fe-a"])
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&go.stdout);
    assert!(
        stdout.contains("fe-a draining by otto") || stdout.contains("pair PARTNER-DOWN"),
        "{go:?}"
    );
    assert!(go.status.success(), "{go:?}");
}
