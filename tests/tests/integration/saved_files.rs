//! What a restarted frontend does with the position and the network on its disk.

use std::fs;
use std::net::Ipv6Addr;
use std::process::Command;

use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{LINK_ADDRESS, configure, lay_out, servers};
use leasehold_tests::dhcp::{Level, Message, Relay, cidr, code, kind, status};

use crate::site::{TIMEOUT, admin, check_contains, obtain_leases, until};

const FRONTENDS: [&str; 2] = ["fe-a", "fe-b"];

fn start() -> (LocalCluster, tempfile::TempDir) {
    let (mut cluster, dir) = lay_out(1, &FRONTENDS);
    cluster.start_all().unwrap();
    configure(&mut cluster);
    (cluster, dir)
}

fn stop_all(cluster: &mut LocalCluster) {
    for name in ["fe-a", "fe-b", "store-1"] {
        cluster.stop(name, TIMEOUT).unwrap();
    }
}

fn expect_finding(cluster: &mut LocalCluster, code: &str) {
    until(cluster, code, |cluster| {
        check_contains(
            String::from_utf8(admin(cluster, &["status", "--check"]).stdout).unwrap(),
            &format!("\"{code}\""),
        )
    });
}

#[test]
fn without_the_store_it_answers_only_what_needs_no_lease() {
    let (mut cluster, _dir) = start();
    let address = obtain_leases(&mut cluster, 1, 1).held[0].prefix.bits();
    let held = cidr(&format!("{}/128", Ipv6Addr::from_bits(address)));
    stop_all(&mut cluster);

    // The secondary must not wait for a primary of which it knows nothing.
    cluster.start("fe-b").unwrap();
    let relay = Relay::on_loopback(&servers(&cluster)).unwrap();
    let ask = |message: Message| {
        let message = message
            .option(code::CLIENT_ID, [0, 3, 0, 1, 2, 0, 0, 0, 0, 1])
            .option(code::ELAPSED_TIME, [0, 200]);
        relay
            .exchange(&Level::new(LINK_ADDRESS, 1), &message)
            .unwrap()
    };
    until(&mut cluster, "a Reply", |_| {
        ask(Message::new(kind::INFORMATION_REQUEST, 1))
            .map(drop)
            .ok_or_else(String::new)
    });

    for (id, address, expected) in [
        (2, held, status::SUCCESS),
        (3, cidr("2001:db8:dead::1/128"), status::NOT_ON_LINK),
    ] {
        let reply = ask(Message::new(kind::CONFIRM, id).na(1, &[address]));
        assert_eq!(reply.unwrap().status, Some(expected));
    }
    for kind in [kind::SOLICIT, kind::REBIND] {
        assert!(ask(Message::new(kind, 4).na(1, &[held])).is_none());
    }

    cluster.start("store-1").unwrap();
    cluster.wait_serving(&["fe-b"]).unwrap();
    obtain_leases(&mut cluster, 3, 2);
}

#[test]
fn it_reveals_a_store_that_was_reverted_while_it_was_stopped() {
    let (mut cluster, dir) = start();
    let data = cluster.layout().data_dir("store-1");
    let snapshot = dir.path().join("snapshot");
    stop_all(&mut cluster);
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([&data, &snapshot])
            .status()
            .unwrap()
            .success()
    );

    cluster.start_all().unwrap();
    cluster.wait_serving(&FRONTENDS).unwrap();
    obtain_leases(&mut cluster, 5, 1);
    stop_all(&mut cluster);

    fs::remove_dir_all(&data).unwrap();
    fs::rename(&snapshot, &data).unwrap();
    cluster.start_all().unwrap();
    expect_finding(&mut cluster, "data_loss");
}

#[test]
fn damaged_files_are_ignored_and_an_unusable_journal_is_reported() {
    let (mut cluster, dir) = start();
    stop_all(&mut cluster);
    for name in ["fe-a.lock.position", "fe-a.lock.network"] {
        let mut bytes = fs::read(dir.path().join(name)).unwrap();
        bytes[20] ^= 1;
        fs::write(dir.path().join(name), bytes).unwrap();
    }
    let journal = dir.path().join("fe-b.lock.journal");
    fs::remove_file(&journal).unwrap();
    fs::create_dir(&journal).unwrap();

    cluster.start_all().unwrap();
    cluster.wait_serving(&FRONTENDS).unwrap();
    expect_finding(&mut cluster, "journal_unavailable");
}
