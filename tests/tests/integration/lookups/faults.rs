//! An HTTP service that is faulty or merely unusual must not cost subscribers their service.

use leasehold_load::local::LocalCluster;
use leasehold_tests::dhcp::kind::RENEW;
use serde_json::json;

use super::http::{expect_output, network, start, switch_to};
use super::router::Router;
use crate::http::site::Site;
use crate::site::{admin_json, until};

const PREFIX: &str = "2001:db8:aa00:100::/56";

fn expect_answers(cluster: &mut LocalCluster, stored: u64, held: u64) {
    until(cluster, "the number of answers", |cluster| {
        let lookup = &admin_json(cluster, &["lookups"])[0];
        let is_right = lookup["answers"] == stored && lookup["removals_held"] == held;
        is_right.then_some(()).ok_or(lookup.to_string())
    });
}

#[test]
fn a_404_for_everybody_removes_answers_only_when_confirmed() {
    let (Site { cluster, .. }, system) = &mut start("refresh = '1s'", "");
    system.state().accepts_all = true;
    let mut routers = Vec::from_iter((1..=8).map(|number| Router::new(number).bound(cluster)));

    system.state().accepts_all = false;
    expect_answers(cluster, 8, 8);
    expect_output(cluster, &["status", "--check"], "leasehold lookups confirm");
    for router in &mut routers {
        let prefix = router.prefix();
        router.repeat(cluster, RENEW, |router| router.prefix() == prefix);
    }

    admin_json(cluster, &["lookups", "refresh", &routers[0].duid()]);
    expect_answers(cluster, 7, 7);

    assert_eq!(
        admin_json(cluster, &["lookups", "confirm", "crm"])["clients"],
        7
    );
    expect_answers(cluster, 0, 0);
}

#[test]
fn ordinary_responses_are_accepted_and_a_closed_connection_is_retried() {
    let (Site { cluster, .. }, system) = &mut start("refresh = 'off'", "");
    let repeated = json!({ "prefixes": [PREFIX, PREFIX], "options": [] }).to_string();
    let responses = [
        (204, "", 3600),
        (200, "[]\n", 3600),
        (200, &repeated, 3600),
        (200, r#"{"valid_lifetime": 600.0}"#, 600),
        (200, r#"{"valid_lifetime": "600"}"#, 600),
    ];

    for (number, (status, body, valid_secs_max)) in (1..).zip(responses) {
        let router = Router::new(number);
        system.set(&router.duid(), status, body);
        system.state().closes_next = true;
        assert!(router.bound(cluster).valid_secs <= valid_secs_max, "{body}");
    }
    let lookup = &admin_json(cluster, &["lookups"])[0];
    assert_eq!([&lookup["accepted"], &lookup["failed"]], [5, 0]);
}

#[test]
fn a_device_keeps_its_prefix_when_its_duid_changes() {
    let (Site { cluster, .. }, system) = &mut start("", "");
    for time in 1..=3 {
        let mut device = Router::new(1);
        device.duid_time = Some(time);
        system.set(&device.duid(), 200, json!({ "prefixes": [PREFIX] }));

        assert_eq!(device.bound(cluster).prefix(), PREFIX, "boot {time}");
    }
    expect_answers(cluster, 1, 0);
}

#[test]
fn answers_outlast_turning_on_identify_by_during_an_outage() {
    let (Site { cluster, .. }, system) = &mut start("", "");
    system.set("port-1", 200, json!({ "prefixes": [PREFIX] }));
    let mut router = Router::new(1).on_line("port-1").bound(cluster);
    expect_output(cluster, &["leases"], PREFIX);

    system.state().is_down = true;
    switch_to(cluster, &network("identify_by = 'interface_id'"));
    router.repeat(cluster, RENEW, |_| true);
    assert_eq!(router.prefix(), PREFIX);
    assert_eq!(
        Router::new(2).on_line("port-1").bound(cluster).prefix(),
        PREFIX
    );
}

#[test]
fn the_fallback_does_not_withdraw_a_prefix_whose_answer_is_missing() {
    let (Site { cluster, .. }, system) = &mut start("", "lookup_fallback = 'guests'");
    let duid = Router::new(1).duid();
    system.set(&duid, 200, json!({ "prefixes": [PREFIX] }));
    let mut router = Router::new(1).bound(cluster);
    expect_output(cluster, &["leases"], PREFIX);

    system.set(&duid, 500, "");
    admin_json(cluster, &["lookups", "forget", &duid]);
    for _ in 0..3 {
        router.send(cluster, RENEW);
        assert_eq!(router.prefix(), PREFIX);
    }
}
