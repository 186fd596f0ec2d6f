//! What clients get and operators see, with an outside system that speaks HTTP.

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{NETWORK, TIMEOUT, binary, servers};
use leasehold_tests::dhcp::Relay;
use leasehold_tests::dhcp::kind::{RENEW, REQUEST, SOLICIT};
use serde_json::json;

use super::router::{Router, apply};
use super::system::System;
use crate::http::site::Site;
use crate::site::{
    add_metrics, admin, admin_json, check_contains, http_get, start_restoring, until,
};

const FIRST: &str = "2001:db8:aa00:100::/56";
const SECOND: &str = "2001:db8:aa00:200::/56";
const TIME_ZONE: u16 = 41;

/// The test network with a lookup, these further keys on its link, and the class `guests`.
pub(super) fn network(keys: &str) -> String {
    let class = "[[class]]\nname = 'guests'\noptions.raw.41 = 'GUEST0'\n";
    NETWORK.replace("rapid_commit = true", &format!("lookup = 'crm'\n{keys}")) + class
}

/// Applies a network, and waits until both frontends have it.
pub(super) fn switch_to(cluster: &mut LocalCluster, network: &str) {
    apply(cluster, network).unwrap();
    let has_arrived = |cluster: &mut LocalCluster| {
        let version = cluster
            .status()
            .map_err(|error| error.to_string())?
            .network_version;
        let frontends = cluster.frontends().map_err(|error| error.to_string())?;
        Ok(frontends
            .iter()
            .all(|one| !one.current || one.network_version == version)
            .then_some(()))
    };
    cluster
        .wait_until("the new network", TIMEOUT, has_arrived)
        .unwrap();
}

pub(super) fn start(lookup_keys: &str, link_keys: &str) -> (Site, Arc<System>) {
    let system = System::start();
    let mut site = Site::start_with(1, |cluster| system.configure(cluster, lookup_keys));
    switch_to(&mut site.cluster, &network(link_keys));
    (site, system)
}

pub(super) fn expect_output(cluster: &mut LocalCluster, args: &[&str], text: &str) {
    until(cluster, text, |cluster| {
        let output = admin(cluster, args);
        check_contains(
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
            text,
        )
    });
}

#[test]
fn the_lease_of_a_client_that_was_looked_up_can_be_reserved() {
    let (Site { cluster, .. }, system) = &mut start("", "");
    let answers = [json!({}), json!({ "prefixes": [FIRST] })];
    for (number, answer) in (1..).zip(answers) {
        let router = Router::new(number);
        system.set(&router.duid(), 200, answer);
        let mut router = router.bound(cluster);
        let prefix = router.prefix();
        expect_output(cluster, &["leases"], &prefix);

        admin_json(cluster, &["lease", "reserve", &prefix]);
        expect_output(cluster, &["hosts", "--source", "store"], &prefix);
        router.repeat(cluster, RENEW, |router| router.prefix() == prefix);
    }
}

#[test]
fn the_answer_decides_what_a_client_gets_and_is_asked_for_once() {
    let (Site { cluster, .. }, system) = &mut start("", "");
    let [fixed, pooled, mut refused, mut unknown, local] = [1, 2, 3, 4, 5].map(Router::new);
    let answer = json!({ "addresses": ["2001:db8:1::9"], "prefixes": [FIRST], "classes": ["guests"], "valid_lifetime": "5m" });
    system.set(&fixed.duid(), 200, answer);
    system.set(&pooled.duid(), 200, "{}");
    system.set(&refused.duid(), 403, "");
    admin_json(
        cluster,
        &[
            "hosts",
            "add",
            "local",
            "--duid",
            &local.duid(),
            "--prefix",
            SECOND,
        ],
    );

    let mut fixed = fixed.on_line("port-1").bound(cluster);
    fixed.repeat(cluster, RENEW, |router| router.address() == "2001:db8:1::9");
    assert_eq!(
        (&*fixed.prefix(), fixed.option(TIME_ZONE), fixed.valid_secs),
        (FIRST, Some(&b"GUEST0"[..]), 300)
    );
    let request = json!({
        "duid": fixed.duid(), "mac": "02:00:00:00:00:01", "link": "lan", "relay": "::1", "link_address": "2001:db8:1::1",
        "interface_id": "port-1", "remote_id": null, "subscriber_id": null, "classes": [],
    });
    assert_eq!(system.state().last, request);
    let mut pooled = pooled.bound(cluster);
    assert!(pooled.prefix().starts_with("2001:db8:f") && pooled.option(TIME_ZONE).is_none());
    assert_eq!(local.bound(cluster).prefix(), SECOND);
    expect_output(cluster, &["find", "02:00:00:00:00:01"], "lookup-");

    // The partner has the answers too.
    cluster.kill("fe-a").unwrap();
    fixed.repeat(cluster, RENEW, |router| router.prefix() == FIRST);
    pooled.repeat(cluster, RENEW, |router| !router.prefix().is_empty());
    assert_eq!(system.state().requests, 2);

    assert!(refused.is_ignored(cluster) && unknown.is_ignored(cluster));
    apply(cluster, &network("lookup_unknown = 'guests'")).unwrap();
    assert_eq!(
        unknown.bound(cluster).option(TIME_ZONE),
        Some(&b"GUEST0"[..])
    );
    assert!(refused.is_ignored(cluster));
    check_contains(
        apply(cluster, &network("").replace("'crm'", "'cmr'")).unwrap_err(),
        "no [[lookup]] named `cmr`",
    )
    .unwrap();
}

#[test]
fn a_slow_answer_serves_the_retransmission() {
    let (Site { cluster, .. }, system) =
        &mut start("timeout = '30s'", "lookup_fallback = 'guests'");
    let router = Router::new(1);
    system.set(&router.duid(), 200, json!({ "prefixes": [FIRST] }));
    system.state().delay = Duration::from_secs(4);
    assert_eq!(
        (&*router.bound(cluster).prefix(), system.state().requests),
        (FIRST, 1)
    );
}

#[test]
fn known_clients_survive_outages_and_new_ones_follow_the_policy() {
    let system = System::start();
    let mut metrics = None;
    let Site { cluster, .. } = &mut Site::start_with(1, |cluster| {
        metrics = Some(add_metrics(cluster, "store-1"));
        system.configure(cluster, "refresh = '1s'");
    });
    switch_to(cluster, &network(""));
    let [known, mut new, late] = [1, 2, 3].map(Router::new);
    system.set(&known.duid(), 200, json!({ "prefixes": [FIRST] }));
    system.set(&new.duid(), 200, json!({ "prefixes": [SECOND] }));
    let mut known = known.bound(cluster);

    system.state().is_down = true;
    assert!(new.is_ignored(cluster));
    expect_output(cluster, &["status", "--check"], "lookup crm is failing");
    until(cluster, "the metric", |_| {
        check_contains(
            http_get(metrics.unwrap(), "/metrics").1,
            "lookup_failing{lookup=\"crm\"} 1",
        )
    });
    known.repeat(cluster, RENEW, |router| router.prefix() == FIRST);
    switch_to(cluster, &network("lookup_fallback = 'guests'"));
    let mut new = new.bound(cluster);
    assert_eq!(new.option(TIME_ZONE), Some(&b"GUEST0"[..]));
    system.state().is_down = false;
    new.repeat(cluster, RENEW, |router| {
        router.prefix() == SECOND && router.option(TIME_ZONE).is_none()
    });

    cluster.kill("store-1").unwrap();
    assert_eq!(late.bound(cluster).option(TIME_ZONE), Some(&b"GUEST0"[..]));
    assert_eq!(known.bound(cluster).prefix(), FIRST);
}

#[test]
#[ignore = "suite: system"]
fn changes_take_effect_on_request_and_in_the_background() {
    let (mut site, system) = start("", "");
    let operator = site.client("operator");
    let cluster = &mut site.cluster;
    let duid = Router::new(1).duid();
    system.set(&duid, 200, json!({ "prefixes": [FIRST] }));
    let mut router = Router::new(1).bound(cluster);
    assert_eq!(
        admin_json(cluster, &["lookups", "refresh", &duid])["changed"],
        false
    );
    system.set(&duid, 200, json!({ "prefixes": [SECOND] }));
    assert_eq!(
        operator
            .post("/v1/lookups/refresh", &json!({ "client": FIRST }))
            .expect(200)["changed"],
        true
    );
    router.repeat(cluster, RENEW, |router| router.prefix() == SECOND);

    system.set(&duid, 200, "<html>");
    expect_output(
        cluster,
        &["lookups", "refresh", &duid],
        "the stored answer still applies",
    );
    system.set(&duid, 403, "");
    admin_json(cluster, &["lookups", "forget", "02:00:00:00:00:01"]);
    until(cluster, "silence", |cluster| {
        Router::new(1)
            .is_ignored(cluster)
            .then_some(())
            .ok_or(String::new())
    });

    let (Site { cluster, .. }, system) = &mut start("refresh = '2s'", "");
    system.set(&duid, 200, json!({ "prefixes": [FIRST] }));
    let mut router = Router::new(1).bound(cluster);
    system.set(&duid, 200, json!({ "prefixes": [SECOND] }));
    router.repeat(cluster, RENEW, |router| router.prefix() == SECOND);
    system.set(&duid, 403, "");
    until(cluster, "the removal", |cluster| {
        check_contains(
            admin_json(cluster, &["lookups"]).to_string(),
            "\"answers\":0,",
        )
    });
}

#[test]
#[ignore = "suite: system"]
fn two_clients_never_get_the_same_prefix() {
    let (Site { cluster, .. }, system) = &mut start("", "");
    let [first, mut second, mut third] = [1, 2, 3].map(Router::new);
    for router in [&first, &second] {
        system.set(&router.duid(), 200, json!({ "prefixes": [FIRST] }));
    }
    system.set(
        &third.duid(),
        200,
        json!({ "prefixes": ["2001:db8:aa00::/48"] }),
    );
    let mut first = first.bound(cluster);
    assert!(second.is_ignored(cluster) && third.is_ignored(cluster));
    expect_output(
        cluster,
        &["status", "--check"],
        "lookup crm gave an invalid answer",
    );
    expect_output(
        cluster,
        &["status", "--check"],
        &format!("run `leasehold lookups forget {FIRST}`"),
    );
    first.repeat(cluster, RENEW, |router| router.prefix() == FIRST);

    // The system moves the prefix, but the first router still holds it.
    system.set(&first.duid(), 200, json!({ "prefixes": [SECOND] }));
    second.repeat(cluster, SOLICIT, |router| !router.address().is_empty());
    second.repeat(cluster, REQUEST, |_| true);
    assert_ne!(second.prefix(), FIRST);
    first.repeat(cluster, RENEW, |router| router.prefix() == SECOND);
}

#[test]
fn a_replacement_router_gets_the_answer_of_its_line_even_during_an_outage() {
    let (Site { cluster, .. }, system) = &mut start("", "identify_by = 'interface_id'");
    system.set("port-1", 200, json!({ "prefixes": [FIRST] }));
    for number in 1..=3 {
        system.state().is_down = number == 3;
        assert_eq!(
            Router::new(number)
                .on_line("port-1")
                .bound(cluster)
                .prefix(),
            FIRST
        );
    }
    assert_eq!(admin_json(cluster, &["lookups"])[0]["answers"], 1);
}

#[test]
fn a_refused_router_does_not_cost_the_line_its_answer() {
    let (Site { cluster, .. }, system) = &mut start("", "identify_by = 'interface_id'");
    system.set("port-1", 200, json!({ "prefixes": [FIRST] }));
    Router::new(1).on_line("port-1").bound(cluster);
    system.set(&Router::new(2).duid(), 403, "");
    assert!(Router::new(2).on_line("port-1").is_ignored(cluster));
    assert_eq!(
        Router::new(3).on_line("port-1").bound(cluster).prefix(),
        FIRST
    );
}

#[test]
#[ignore = "suite: system"]
fn a_slowly_refused_router_does_not_get_the_answer_of_its_line() {
    let (Site { cluster, .. }, system) =
        &mut start("timeout = '30s'", "identify_by = 'interface_id'");
    system.set("port-1", 200, json!({ "prefixes": [FIRST] }));
    let mut first = Router::new(1).on_line("port-1").bound(cluster);

    let mut second = Router::new(2).on_line("port-1").behind(1, 2);
    system.set(&second.duid(), 403, "");
    system.state().delay = Duration::from_secs(3);

    // One socket for all transmissions, so that a late response is noticed too.
    let relay = Relay::on_loopback(&servers(cluster)).unwrap();
    assert!(!second.send_through(&relay, SOLICIT, 6));
    assert_eq!(system.state().last["duid"], second.duid());

    first.repeat(cluster, RENEW, |router| router.prefix() == FIRST);
}

#[test]
#[ignore = "suite: system"]
fn one_duid_and_port_name_behind_two_relays_are_two_subscribers() {
    const RESERVED: &str = "2001:db8:bb00::/56";
    let (Site { cluster, .. }, system) = &mut start("", "identify_by = 'interface_id'");
    system.set("2001:db8:1::2", 200, json!({ "prefixes": [FIRST] }));
    system.set("2001:db8:1::3", 200, json!({ "prefixes": [SECOND] }));
    system.set("port-5", 200, "{}");

    // Frontends get events in order, so they have this before the answers below.
    let add = format!("hosts add flat-5 --link lan --interface-id port-5 --prefix {RESERVED}");
    admin_json(cluster, &Vec::from_iter(add.split(' ')));

    let mut connect = |number, port, relay, peer| {
        Router::new(number)
            .on_line(port)
            .behind(relay, peer)
            .bound(cluster)
            .prefix()
    };
    assert_eq!(connect(1, "port-1", 2, 0x12), FIRST);
    assert_eq!(connect(1, "port-1", 3, 0x13), SECOND);

    // The reservation names no relay, so the first line to ask gets it.
    assert_eq!(connect(5, "port-5", 2, 0x52), RESERVED);
    let from_pool = connect(5, "port-5", 3, 0x53);
    assert_ne!(from_pool, RESERVED);

    // Reserving the second line's prefix would add it to the first line's host.
    expect_output(cluster, &["leases"], RESERVED);
    expect_output(
        cluster,
        &["lease", "reserve", &from_pool],
        "has the same DUID and Interface-Id",
    );
    assert_eq!(
        admin_json(cluster, &["lease", "reserve", RESERVED])["unchanged"],
        1
    );
}

#[test]
#[ignore = "suite: system"]
fn an_answer_with_the_current_prefix_of_its_line_is_not_shown_as_waiting() {
    let (Site { cluster, .. }, system) = &mut start("", "identify_by = 'interface_id'");
    system.set("port-1", 200, "{}");
    let prefix = Router::new(1).on_line("port-1").bound(cluster).prefix();
    expect_output(cluster, &["leases"], &prefix);

    system.set("port-1", 200, json!({ "prefixes": [prefix] }));
    let refresh = admin_json(cluster, &["lookups", "refresh", &prefix]);
    assert_eq!(refresh["changed"], true);

    assert_eq!(
        admin_json(cluster, &["hosts", "--waiting"])["waits"],
        json!([])
    );
}

#[test]
fn a_router_that_moves_is_looked_up_again() {
    // The system knows the port, whereas the link identifies clients by DUID.
    let (Site { cluster, .. }, system) = &mut start("", "");
    system.set("port-1", 200, json!({ "prefixes": [FIRST] }));
    system.set("port-2", 200, json!({ "prefixes": [SECOND] }));
    assert_eq!(
        Router::new(1).on_line("port-1").bound(cluster).prefix(),
        FIRST
    );
    Router::new(1)
        .on_line("port-2")
        .repeat(cluster, SOLICIT, |router| router.prefix() == SECOND);
    until(cluster, "silence", |cluster| {
        Router::new(1)
            .on_line("port-3")
            .is_ignored(cluster)
            .then_some(())
            .ok_or(String::new())
    });

    // And the other way round, so that the router's old answer has its prefix.
    let (Site { cluster, .. }, system) = &mut start("", "identify_by = 'interface_id'");
    system.set(&Router::new(1).duid(), 200, json!({ "prefixes": [FIRST] }));
    Router::new(1).on_line("port-1").bound(cluster);
    Router::new(1)
        .on_line("port-2")
        .repeat(cluster, SOLICIT, |router| router.prefix() == FIRST);
}

#[test]
fn two_clients_can_swap_prefixes() {
    let (Site { cluster, .. }, system) = &mut start("", "");
    let duids = [1, 2].map(|number| Router::new(number).duid());
    let assign = |prefixes: [&str; 2]| {
        for (duid, prefix) in duids.iter().zip(prefixes) {
            system.set(
                duid,
                200,
                json!({ "prefixes": [prefix], "addresses": null, "valid_lifetime": 600 }),
            );
        }
    };
    assign([FIRST, SECOND]);
    Router::new(1).bound(cluster);
    Router::new(2).bound(cluster);
    assign([SECOND, FIRST]);
    assert_eq!(
        admin_json(cluster, &["lookups", "refresh", &duids[0]])["changed"],
        true
    );
    let lookup = &admin_json(cluster, &["lookups"])[0];
    assert_eq!([&lookup["answers"], &lookup["invalid"]], [2, 0]);
    assert_eq!(
        admin_json(cluster, &["lookups", "refresh", &duids[1]])["changed"],
        false
    );
}

#[test]
fn the_lease_loss_guard_covers_answers() {
    let (Site { cluster, .. }, system) = &mut start("", "");
    system.set(
        &Router::new(1).duid(),
        200,
        json!({ "prefixes": [FIRST], "classes": ["guests"] }),
    );
    Router::new(1).bound(cluster);
    expect_output(cluster, &["leases"], FIRST);
    let file = cluster.layout().dir().join("changed.toml");
    let changes = [
        ("lookup = 'crm'", "", FIRST),
        ("'guests'", "'visitors'", "uses class `guests`"),
    ];
    for (old, new, reason) in changes {
        std::fs::write(&file, network("").replace(old, new)).unwrap();
        let output = admin(cluster, &["network", "apply", file.to_str().unwrap()]);
        assert!(!output.status.success());
        check_contains(format!("{output:?}"), reason).unwrap();
    }
}

#[test]
fn new_clients_are_looked_up_during_the_wait_after_a_restore() {
    let (Site { cluster, .. }, system) = &mut start("", "");
    system.state().accepts_all = true;
    system.set(
        &Router::new(2).duid(),
        200,
        json!({ "classes": ["guests"] }),
    );

    let mut known = Router::new(1).bound(cluster);
    expect_output(cluster, &["leases"], &known.prefix());

    for name in ["fe-a", "fe-b", "store-1"] {
        cluster.kill(name).unwrap();
    }
    let layout = cluster.layout();
    let export = cluster.layout().dir().join("state.export");
    let mut command = Command::new(binary());
    let output = command
        .args(["store-export", "-c"])
        .arg(layout.config_file("store-1"))
        .arg(&export)
        .output();
    assert!(output.unwrap().status.success());

    std::fs::remove_dir_all(layout.data_dir("store-1")).unwrap();
    start_restoring(cluster, "store-1", &export);
    cluster.start("fe-a").unwrap();

    let mut new = Router::new(2);
    for kind in [SOLICIT, REQUEST] {
        new.repeat(cluster, kind, |router| !router.address().is_empty());
    }
    assert_eq!(new.option(TIME_ZONE), Some(&b"GUEST0"[..]));
    assert!(
        !cluster.status().unwrap().held_pools.is_empty(),
        "the wait is over"
    );

    known.repeat(cluster, RENEW, |router| !router.address().is_empty());
    assert_eq!(system.state().requests, 2);
}
