//! A backup is taken while clients are served, and a cluster whose machines are all lost is founded from it.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use leasehold::load::Run;
use leasehold_tests::cluster::{Ending, active, binary, expect_clean, renewing, serving, wait_for_renewals};

use crate::site::{STORES, admin, ask, lease, says, until};

#[test]
fn fo_907_a_backup_has_all_that_was_committed_and_known_clients_go_on_after_its_restore() {
    let (mut cluster, folder) = serving();
    let regulars = Run::start(renewing(&cluster, 100, Duration::from_secs(300))).unwrap();
    wait_for_renewals(&regulars, 100);
    lease(&mut cluster, 3000, 3);
    let before = active(&mut cluster);
    let path = folder.path().join("monday.backup");
    let file = path.to_str().unwrap();
    let written = ask(&cluster, &["backup", file]);
    assert_eq!(written["lease_records"], before.len());
    assert_eq!(fs::metadata(file).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(ask(&cluster, &["backup", "--check", file]), written);
    let cut = folder.path().join("cut");
    fs::write(&cut, &fs::read(file).unwrap()[..300_000]).unwrap();
    assert_eq!(admin(&cluster, &["backup", "--check", cut.to_str().unwrap()]).status.code(), Some(1));

    for name in STORES.into_iter().chain(["fe-a", "fe-b"]) {
        cluster.kill(name).unwrap();
    }
    let _nodes = STORES.map(|name| {
        fs::remove_dir_all(cluster.layout().data_folder(name)).unwrap();
        let mut command = Command::new(binary());
        command.args(["store", "--restore", file, "-c"]).arg(cluster.layout().config_file(name));
        Ending(command.stdin(Stdio::null()).stdout(Stdio::null()).spawn().unwrap())
    });
    cluster.start("fe-a").unwrap();
    cluster.start("fe-b").unwrap();
    until(&mut cluster, "the restored cluster", |cluster| {
        says(
            String::from_utf8_lossy(&admin(cluster, &["status", "--check"]).stdout).into(),
            "on hold after a restore",
        )
    });
    until(&mut cluster, "service", |cluster| says(ask(cluster, &["status"]).to_string(), "\"NORMAL\""));
    assert_eq!(active(&mut cluster), before);
    wait_for_renewals(&regulars, 200);
    regulars.finish_early();
    let regulars = regulars.join().unwrap();
    expect_clean("known clients", &regulars);
}
