//! A site without pools (stateless DHCPv6).

use std::net::SocketAddrV6;

use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{LINK_ADDRESS, TIMEOUT, lay_out, servers};
use leasehold_tests::dhcp::{Level, Message, Relay, code, kind};

use crate::doctor::{doctor, expect_healthy};
use crate::site::{add_metrics, admin, check_contains, http_get, until};

const PREFIXES: &str = ", prefixes = ['2001:db8:1::/64']";

/// Relays an Information-request for vendor options, and returns the response as text.
fn inform(servers: &[SocketAddrV6]) -> String {
    let request = Message::new(kind::INFORMATION_REQUEST, 1)
        .option(code::CLIENT_ID, [0, 3, 0, 1, 2, 0, 0, 0, 0, 1])
        .oro(&[code::VENDOR_OPTS]);
    let relay = Relay::on_loopback(servers).unwrap();
    match relay
        .exchange(&Level::new(LINK_ADDRESS, 1), &request)
        .unwrap()
    {
        Some(response) => String::from_utf8_lossy(&response.bytes).into_owned(),
        None => String::new(),
    }
}

#[test]
fn site_without_pools_serves_options_and_is_healthy() {
    let (mut cluster, dir) = lay_out(1, &["fe-a", "fe-b"]);
    let metrics = add_metrics(&cluster, "fe-a");
    cluster.start_all().unwrap();
    cluster.leader().unwrap();

    // If only one had connected, the other's name would be reported as a possible misspelling.
    let have_connected = |cluster: &mut LocalCluster| {
        let sessions = cluster.frontends().map_err(|error| error.to_string())?;
        Ok((sessions.len() == 2).then_some(()))
    };
    cluster
        .wait_until("both frontends", TIMEOUT, have_connected)
        .unwrap();

    let file = dir.path().join("network.toml");
    let apply = |cluster: &_, link: &str, servers: &str| {
        let options = "options.vendor_options.9 = { 1 = 'image', 3 = 'unwanted' }";
        std::fs::write(
            &file,
            format!("{options}\nlink = [{{ name = 'lan'{link} }}]\n{servers}"),
        )
        .unwrap();
        let output = admin(cluster, &["network", "apply", file.to_str().unwrap()]);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    let pair = "relationship = [{ name = 'r', primary = 'fe-a', secondary = 'fe-b' }]";
    for frontends in ["auto.frontends = ['fe-a', 'fe-b']", pair] {
        let printed = apply(&cluster, PREFIXES, frontends);
        assert!(!printed.contains("warning"), "{printed}");
        until(&mut cluster, "options", |cluster| {
            check_contains(inform(&servers(cluster)), "image")
        });
        expect_healthy(&[], || doctor(&[], Some(&cluster.layout().profile_file())));
        until(&mut cluster, "a healthy status", |cluster| {
            let status = admin(cluster, &["status", "--check"]);
            let ready = http_get(metrics, "/readyz");
            (status.status.success() && ready.0 == 200)
                .then_some(())
                .ok_or(format!("{status:?} {ready:?}"))
        });
    }

    let options = "vendor_options.9 = { 2 = 'own', 3 = false }";
    let added = admin(
        &cluster,
        &[
            "hosts",
            "add",
            "h",
            "--duid",
            "00030001020000000001",
            "--options",
            options,
        ],
    );
    assert!(added.status.success(), "{added:?}");
    cluster.kill("fe-a").unwrap();
    until(&mut cluster, "merged options from the partner", |cluster| {
        let response = inform(&servers(cluster)[1..]);
        response
            .ends_with("image\0\x02\0\x03own")
            .then_some(())
            .ok_or(response)
    });

    apply(&cluster, "", pair);
    until(&mut cluster, "a warning about the link", |cluster| {
        check_contains(
            format!("{:?}", admin(cluster, &["status"])),
            "no message can select link lan",
        )
    });
}
