//! Restores a backup after losing every machine, so that no frontend can confirm its leases and reservations.

use std::fs;

use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{active_leases, lay_out, servers, start_serving};
use leasehold_tests::dhcp::{Level, Message, Relay, cidr, code, kind};

use crate::site::{
    STORES, admin, admin_json, check_contains, obtain_leases, start_restoring, until,
};

const NETWORK: &str = "frontends = ['fe-a']
[[link]]
name = 'lan'
prefixes = ['2001:db8:1::/64']
pool = [{ name = 'routers', prefixes = '2001:db8:100::/50', delegated_length = 56 }]";

/// Each router's host, how the host identifies it, its prefix, and the override that confirms that. The pool contains
/// every other prefix.
const ROUTERS: [(&str, &str, &str, &str); 6] = [
    (
        "duid-out",
        "--duid=00030001020000000000",
        "2001:db8:e000::/56",
        "--same-network",
    ),
    (
        "duid-in",
        "--duid=00030001020000000001",
        "2001:db8:100:100::/56",
        "--same-network",
    ),
    (
        "mac-out",
        "--mac=02:00:00:00:00:02",
        "2001:db8:e002::/56",
        "--same-network",
    ),
    (
        "mac-in",
        "--mac=02:00:00:00:00:03",
        "2001:db8:100:300::/56",
        "--same-network",
    ),
    (
        "port-out",
        "--interface-id=port-4",
        "2001:db8:e004::/56",
        "--without-waiting",
    ),
    (
        "port-in",
        "--interface-id=port-5",
        "2001:db8:100:500::/56",
        "--open-pool routers",
    ),
];

// Covers R11.
#[test]
#[ignore = "suite: system"]
fn clients_that_solicit_after_a_restore_do_not_get_their_old_addresses() {
    let (mut cluster, dir) = start_serving();
    obtain_leases(&mut cluster, 20, 3);
    let before = active_leases(&mut cluster);
    let path = dir.path().join("stale.backup");
    let file = path.to_str().unwrap();
    admin_json(&cluster, &["backup", file]);
    for name in STORES.into_iter().chain(["fe-a", "fe-b"]) {
        cluster.kill(name).unwrap();
    }
    for name in STORES {
        fs::remove_dir_all(cluster.layout().data_dir(name)).unwrap();
        cluster
            .start_with(name, &["--restore", file, "--same-network"])
            .unwrap();
    }
    cluster.start("fe-a").unwrap();
    cluster.start("fe-b").unwrap();
    until(&mut cluster, "service", |cluster| {
        check_contains(
            String::from_utf8_lossy(&admin(cluster, &["status"]).stdout).into(),
            "NORMAL",
        )
    });
    assert_eq!(
        admin_json(&cluster, &["leases"])[0]["unconfirmed"],
        "awaiting-renewal"
    );
    let returned = obtain_leases(&mut cluster, 20, 3);
    assert!(
        returned
            .held
            .iter()
            .all(|held| !before.contains_key(&held.prefix))
    );
    assert_eq!(
        admin_json(&cluster, &["status"])["unconfirmed_leases"],
        before.len()
    );
}

/// Boots a router, and checks that it is offered its reserved prefix and then gets it.
fn boot_router(cluster: &LocalCluster, number: u8) -> Result<(), String> {
    let relay = Relay::on_loopback(&servers(cluster)).unwrap();
    let level = Level::new("2001:db8:1::1".parse().unwrap(), u32::from(number) + 1)
        .option(code::INTERFACE_ID, format!("port-{number}"));
    let reserved = cidr(ROUTERS[usize::from(number)].2);

    let mut server_id = Vec::new();
    for kind in [kind::SOLICIT, kind::REQUEST] {
        let message = Message::new(kind, rand::random_range(0..1 << 24))
            .identifiers(&[0, 3, 0, 1, 2, 0, 0, 0, 0, number], &server_id)
            .pd(1, &[]);
        match relay.exchange(&level, &message).unwrap() {
            Some(response) if response.assigned() == [reserved] => {
                server_id = response.server_id().unwrap().to_vec();
            }
            other => return Err(format!("router {number} got {other:?}")),
        }
    }
    Ok(())
}

/// Serves the routers, and restores the site from a backup.
fn restore_routers() -> (LocalCluster, tempfile::TempDir) {
    let (mut cluster, dir) = lay_out(1, &["fe-a"]);
    let network = dir.path().join("network.toml");
    fs::write(&network, NETWORK).unwrap();
    cluster.start_all().unwrap();
    cluster.apply_network(&network).unwrap();
    cluster.wait_serving(&["fe-a"]).unwrap();

    for (number, (name, identifier, prefix, _)) in (0..).zip(ROUTERS) {
        admin_json(
            &cluster,
            &[
                "hosts",
                "add",
                name,
                identifier,
                "--link=lan",
                "--prefix",
                prefix,
            ],
        );
        until(&mut cluster, "the reserved prefix", |cluster| {
            boot_router(cluster, number)
        });
    }
    until(&mut cluster, "the fixed leases", |cluster| {
        check_contains(
            printed(cluster, &["status"]),
            "6 with a fixed lease, 0 pending",
        )
    });

    let backup = dir.path().join("site.backup");
    admin_json(&cluster, &["backup", backup.to_str().unwrap()]);
    cluster.kill("fe-a").unwrap();
    cluster.kill("store-1").unwrap();
    fs::remove_dir_all(cluster.layout().data_dir("store-1")).unwrap();

    start_restoring(&mut cluster, "store-1", &backup);
    cluster.start("fe-a").unwrap();
    (cluster, dir)
}

fn printed(cluster: &LocalCluster, args: &[&str]) -> String {
    let output = std::process::Command::new(cluster.layout().binary())
        .args(args)
        .arg("-c")
        .arg(cluster.layout().profile_file())
        .output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

// Covers R11.
#[test]
#[ignore = "suite: system"]
fn unconfirmed_reservations_are_shown_with_an_override_that_works() {
    let (mut cluster, _dir) = restore_routers();

    for (number, (name, _, _, option)) in (0..).zip(ROUTERS) {
        let duid = format!("000300010200000000{number:02x}");
        until(&mut cluster, "the router to be refused", |cluster| {
            assert!(boot_router(cluster, number).is_err());
            check_contains(
                printed(cluster, &["find", &duid]),
                &format!("the reservation of host `{name}` is unconfirmed"),
            )
        });

        let listing = admin_json(&cluster, &["hosts", "--waiting", "--name", name]);
        assert_eq!(listing["hosts"][0]["state"], "waiting", "{listing}");
        assert_eq!(
            listing["waits"][0]["obstacles"][0]["recover_option"], option,
            "{listing}"
        );
        let table = printed(&cluster, &["hosts", "--name", name]);
        check_contains(table, &format!("run `leasehold recover {option}`")).unwrap();
    }

    for option in ["--same-network", "--open-pool routers", "--without-waiting"] {
        let args: Vec<&str> = ["recover", "--yes"]
            .into_iter()
            .chain(option.split(' '))
            .collect();
        admin_json(&cluster, &args);

        for (number, (name, ..)) in (0..).zip(ROUTERS).filter(|(_, router)| router.3 == option) {
            until(&mut cluster, "the reserved prefix", |cluster| {
                boot_router(cluster, number)
            });
            assert_eq!(
                admin_json(&cluster, &["hosts", "show", name])["state"],
                "in_use"
            );
        }
    }
}
