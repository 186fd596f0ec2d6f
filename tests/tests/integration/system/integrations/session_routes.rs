//! Routes through point-to-point interfaces whose names pass from one subscriber to the next.

use std::time::Duration;

use anyhow::{Result, ensure};
use leasehold_tests::cluster::binary;
use leasehold_tests::dhcp::{Level, Message, Relay, kind};
use leasehold_tests::disasters::Stores;
use leasehold_tests::interop::ExtraConfig;
use leasehold_tests::netns::{Lab, Node, Side, in_lab, wait_until};

use super::{TIMEOUT, cluster, expand_lab_dir, machine};

/// Longer than the uncertainty about when a client was heard.
const SESSION_LENGTH: Duration = Duration::from_secs(5);

fn start_session(lab: &Lab, router: Node, number: u8) -> Result<()> {
    let name = format!("ppp{number}");
    lab.configure(
        router,
        &format!(
            "tuntap add {name} mode tun; link set {name} up; address add fe80::ff:1/64 dev {name}"
        ),
    )
}

fn obtain_prefix(lab: &Lab, relay: &Relay, number: u8) -> Result<()> {
    let level =
        Level::new(lab.relay_link_address(), number.into()).option(18, format!("ppp{number}"));
    let mut server = Vec::new();
    for kind in [kind::SOLICIT, kind::REQUEST] {
        let message = Message::new(kind, u32::from_be_bytes([0, 0, number, kind]))
            .identifiers(&[0, 3, 0, 1, 2, 0, 0, 0, 0, number], &server)
            .pd(1, &[]);
        let response = wait_until("a prefix", TIMEOUT, || {
            let response = relay.exchange(&level, &message)?;
            Ok(response.filter(|response| !response.assigned().is_empty()))
        })?;
        server = response.server_id().unwrap().to_vec();
    }
    Ok(())
}

/// Runs `leasehold routes` once, and returns the interfaces that then have routes.
fn install_routes(lab: &Lab, router: Node) -> Result<Vec<String>> {
    let mut command = vec![binary().display().to_string()];
    let arguments = "routes --once --kernel --interface ppp*=far -c $LAB/leasehold/admin.toml";
    command.extend(arguments.split(' ').map(|word| expand_lab_dir(lab, word)));
    lab.run(router, &command)?;

    let routes = lab.run(router, &["ip", "-6", "route", "show", "proto", "200"])?;
    let names = routes.split(' ').filter(|word| word.starts_with("ppp"));
    let mut names = Vec::from_iter(names.map(str::to_owned));
    names.sort();
    // In a store outage, a router can get a prefix from each partner.
    names.dedup();
    Ok(names)
}

#[test]
#[ignore = "suite: system"]
fn a_restart_does_not_route_a_prefix_to_the_next_session() -> Result<()> {
    in_lab("session routes", |lab| {
        let mut cluster = cluster(lab, ExtraConfig::default())?;
        let router = machine(lab)?;
        let relay = Relay::in_lab(lab, "2001:db8:1::9".parse()?, &[Side::A, Side::B])?;
        for number in 0..4 {
            start_session(lab, router, number)?;
            obtain_prefix(lab, &relay, number)?;
        }
        wait_until("all routes", TIMEOUT, || {
            Ok((install_routes(lab, router)?.len() == 4).then_some(()))
        })?;

        // The store's clock stops during this outage.
        (1..=3).try_for_each(|node| cluster.set_running(node, false))?;
        std::thread::sleep(SESSION_LENGTH);

        // ppp0 and ppp1 pass to subscribers without leases. The second does not use IPv6.
        lab.configure(router, "link del ppp0; link del ppp1")?;
        start_session(lab, router, 0)?;
        lab.configure(router, "tuntap add ppp1 mode tun; link set ppp1 up")?;

        // The other sessions last. One has only its age to show that, and the other only its route.
        lab.configure(router, "-6 route flush dev ppp2 proto 200")?;
        lab.configure(
            router,
            "address add fe80::ff:2/64 dev ppp3; address del fe80::ff:1/64 dev ppp3",
        )?;

        (1..=3).try_for_each(|node| cluster.set_running(node, true))?;
        wait_until("a leader", TIMEOUT, || {
            Ok(cluster.leasehold(&["leases"]).ok())
        })?;

        let routed = install_routes(lab, router)?;
        ensure!(routed == ["ppp2", "ppp3"], "{routed:?}");
        Ok(())
    })
}

#[test]
#[ignore = "suite: timing"]
fn a_contact_during_a_store_outage_does_not_route_a_prefix_to_the_next_session() -> Result<()> {
    in_lab("session routes in an outage", |lab| {
        let mut cluster = cluster(lab, ExtraConfig::default())?;
        let router = machine(lab)?;
        let relay = Relay::in_lab(lab, "2001:db8:1::9".parse()?, &[Side::A, Side::B])?;
        let reserve = "hosts add static --duid 00030001020000000002 --prefix 2001:db8:900::/56";
        cluster.leasehold(&Vec::from_iter(reserve.split(' ')))?;
        for number in [0, 2] {
            start_session(lab, router, number)?;
            obtain_prefix(lab, &relay, number)?;
        }
        wait_until("the first routes", TIMEOUT, || {
            Ok((install_routes(lab, router)? == ["ppp0", "ppp2"]).then_some(()))
        })?;

        // The cluster time of the first contact comes again just after the outage.
        (1..=3).try_for_each(|node| cluster.set_running(node, false))?;
        obtain_prefix(lab, &relay, 0)?;
        std::thread::sleep(4 * SESSION_LENGTH);
        obtain_prefix(lab, &relay, 2)?;

        // Another router connects, and the other names pass to subscribers without leases.
        start_session(lab, router, 1)?;
        std::thread::sleep(SESSION_LENGTH);
        obtain_prefix(lab, &relay, 1)?;
        lab.configure(router, "link del ppp0; link del ppp2")?;
        start_session(lab, router, 0)?;
        start_session(lab, router, 2)?;

        (1..=3).try_for_each(|node| cluster.set_running(node, true))?;
        let wait_for_ppp1 = |what| {
            wait_until(what, TIMEOUT, || {
                let routed = install_routes(lab, router).unwrap_or_default();
                Ok(routed.contains(&"ppp1".to_owned()).then_some(routed))
            })
        };
        let routed = wait_for_ppp1("the route from the outage")?;
        ensure!(routed == ["ppp1"], "{routed:?}");

        // Its last contact is still ahead of cluster time when that router connects again.
        lab.configure(router, "link del ppp1")?;
        start_session(lab, router, 1)?;
        obtain_prefix(lab, &relay, 1)?;
        let routed = wait_for_ppp1("the route after the outage")?;
        ensure!(routed == ["ppp1"], "{routed:?}");
        Ok(())
    })
}
