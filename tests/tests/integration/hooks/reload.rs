//! Changing hooks and lookups without a restart, and nodes that lack them.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{NETWORK, binary, lay_out};
use nix::sys::signal::Signal;

use super::delivery::{Endpoint, serve, wait_for_hook};
use crate::site::{STORES, TIMEOUT, admin, append_config, check_contains, obtain_leases, until};

fn expect_finding(cluster: &mut LocalCluster, text: &str) {
    until(cluster, text, |cluster| {
        let output = admin(cluster, &["status", "--check"]);
        check_contains(
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
            text,
        )
    });
}

fn expect_leader(cluster: &mut LocalCluster, name: &str) {
    cluster
        .wait_until("the leader", TIMEOUT, |cluster| {
            Ok(cluster.leader().ok().filter(|leader| leader == name))
        })
        .unwrap();
}

#[test]
#[ignore = "suite: system"]
fn hooks_and_lookups_are_reloaded_and_a_leader_that_lacks_them_yields() {
    let (mut cluster, dir) = lay_out(3, &["fe-a"]);
    let endpoint = Endpoint::start();
    serve(&mut cluster);
    let pids = cluster.pids();
    let first = cluster.leader().unwrap();
    let others = Vec::from_iter(STORES.into_iter().filter(|name| *name != first));
    let hook = endpoint.hook(&cluster, "billing", 200);
    for name in [&first, others[0]] {
        append_config(&cluster, name, &hook);
        cluster.signal(name, Signal::SIGHUP).unwrap();
    }
    wait_for_hook(&mut cluster, "billing", |_| true);
    expect_finding(
        &mut cluster,
        &format!("{}: hook billing is missing", others[1]),
    );

    // A broken file changes nothing, and its content stays out of the API.
    let file = cluster.layout().config_file(&first);
    let text = fs::read_to_string(&file).unwrap();
    fs::write(&file, format!("{text}\nprivate_detail = 1")).unwrap();
    cluster.signal(&first, Signal::SIGHUP).unwrap();
    expect_finding(&mut cluster, "could not be reloaded");
    assert!(
        !String::from_utf8(admin(&cluster, &["status"]).stdout)
            .unwrap()
            .contains("private_detail")
    );
    obtain_leases(&mut cluster, 5, 1);
    wait_for_hook(&mut cluster, "billing", |hook| hook["delivered"] == 5);

    fs::write(&file, text.replace(&hook, "")).unwrap();
    cluster.signal(&first, Signal::SIGHUP).unwrap();
    expect_leader(&mut cluster, others[0]);
    obtain_leases(&mut cluster, 5, 2);
    wait_for_hook(&mut cluster, "billing", |hook| hook["delivered"] == 10);

    append_config(
        &cluster,
        others[0],
        &endpoint
            .hook(&cluster, "crm", 404)
            .replace("[[hook]]", "[[lookup]]"),
    );
    cluster.signal(others[0], Signal::SIGHUP).unwrap();
    let network = dir.path().join("network.toml");
    fs::write(
        &network,
        NETWORK.replacen("name = \"lan\"", "name = \"lan\"\nlookup = \"crm\"", 1),
    )
    .unwrap();
    cluster
        .wait_until("the lookup", TIMEOUT, |cluster| {
            Ok(cluster.apply_network(&network).ok())
        })
        .unwrap();
    expect_finding(&mut cluster, "lookup crm is missing");
    assert_eq!(cluster.pids(), pids);
}

#[test]
fn the_unit_checks_a_reload_without_logging_secrets() {
    let (cluster, dir) = lay_out(1, &[]);
    let file = cluster.layout().config_file("store-1");
    let node = fs::read_to_string(&file).unwrap();
    let secret = dir.path().join("secret");
    fs::write(&secret, format!("whsec_{}=", "A".repeat(43))).unwrap();
    fs::set_permissions(&secret, fs::Permissions::from_mode(0o600)).unwrap();

    let unit = include_str!("../../../../deploy/systemd/leasehold-store.service");
    let (_, command) = unit.split_once("ExecReload=/usr/bin/leasehold ").unwrap();
    let (arguments, _) = command.split_once(" /etc/").unwrap();
    let passes = |table: &str, secret_file: &str| {
        let text = format!("{node}\n{table}\nname = 'a'\nsecret_file = '{secret_file}'");
        fs::write(&file, text).unwrap();
        let output = Command::new(binary())
            .args(arguments.split(' '))
            .arg(&file)
            .output()
            .unwrap();
        let logged = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(!logged.contains("hush"), "{logged}");
        output.status.success()
    };

    for table in [
        "[[hook]]\nurl = 'http://[::1]/hush'",
        "[[hook]]\nradius = ['::1']",
        "[[lookup]]\nurl = 'http://[::1]/?token=hush'",
        "[[lookup]]\nradius = ['::1']\nattributes.User-Password = 'hush'",
    ] {
        assert!(passes(table, "secret"), "{table}");
        assert!(!passes(table, "missing"), "{table}");
    }

    for table in [
        "[[hook]]\nurl = 'http://me:hush@[::1]/'",
        "[[hook]]\nurl = 'htp://[::1]/ hush'",
        "[[hook]]\nurl = ['http://[::1]/hush']",
        "[[hook]]\nurl = 'http://[::1]/hush'\nurl = 'http://[::1]/hush'",
        "[[lookup]]\nradius = ['::1']\nattributes.User-Password = hush",
        "[[lookup]]\nradius = ['::1']\nattributes.User-Pasword = 'hush'",
    ] {
        assert!(!passes(table, "secret"), "{table}");
    }
}
