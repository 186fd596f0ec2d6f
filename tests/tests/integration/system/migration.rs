//! Migration from real Kea and ISC dhcpd servers: configuration, leases, shadow mode and rollback.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use leasehold_tests::cluster::binary;
use leasehold_tests::dhcp::kind::{REBIND, RENEW};
use leasehold_tests::migration::clients::{self, Clients};
use leasehold_tests::migration::old_server::{OldServer, stop};
use leasehold_tests::migration::{client_count, leasehold, migrate, round_trip};
use leasehold_tests::netns::{Lab, Node, Side, in_lab};

#[test]
#[ignore = "suite: interop"]
fn kea_clients_keep_leases_through_migration_and_rollback() -> Result<()> {
    in_lab(
        "kea_clients_keep_leases_through_migration_and_rollback",
        |lab| round_trip(lab, None),
    )
}

#[test]
#[ignore = "suite: interop"]
fn dhcpd_clients_keep_leases_through_migration() -> Result<()> {
    in_lab("dhcpd_clients_keep_leases_through_migration", |lab| {
        migrate(lab, &OldServer::dhcpd(lab)?).map(drop)
    })
}

/// Runs `leasehold shadow` next to a server, with a deliberately different DNS server. Returns one line per
/// difference.
fn shadow(lab: &Lab, old: &OldServer<'_>) -> Result<Vec<String>> {
    let _running = old.start()?;
    let network = leasehold(
        lab,
        &["import", old.kind, old.file, "--server-duid", old.duid_file],
    )?;
    let file = lab.dir().join("planted.toml");
    fs::write(&file, network.replace("2001:db8::53", "2001:db8::35"))?;
    let argv = [
        binary().into_os_string(),
        "shadow".into(),
        file.into(),
        "--interface=eth0".into(),
    ];
    let mut shadow = lab.spawn(Node::Frontend(Side::A), &argv)?;
    shadow.wait_output("Listening", Duration::from_secs(30))?;
    clients::perfdhcp(lab, client_count(), old.per_second)?;
    let clients = Clients::learn(lab, client_count().min(1000))?;
    clients.check_unchanged(lab, RENEW, old.kind)?;
    clients.check_unchanged(lab, REBIND, old.kind)?;
    shadow.wait_output("rebind on", Duration::from_secs(60))?;
    stop(&mut shadow)?;
    let report = shadow.output();
    let counted: Vec<String> = report
        .lines()
        .filter(|line| line.trim_start().starts_with(char::is_numeric))
        .map(str::to_owned)
        .collect();
    println!("{}", counted.join("\n"));
    ensure!(report.contains("messages compared"), "no counts");
    Ok(counted
        .into_iter()
        .filter(|line| line.contains("(first: "))
        .collect())
}

/// Checks that the planted difference is found for all four message types, and that all others are `known`.
fn check_differences(found: &[String], known: &[&str]) -> Result<()> {
    let planted = r#"(dns_servers): live ["2001:db8::53"], Leasehold ["2001:db8::35"]: configured in [options]"#;
    let (expected, others): (Vec<_>, Vec<_>) =
        found.iter().partition(|line| line.contains(planted));
    // A busy machine may lose a message between the shadow and the server.
    let is_known = |line: &&String| {
        known
            .iter()
            .chain(&["answer: live none"])
            .any(|reason| line.contains(reason))
    };
    ensure!(
        expected.len() == 4 && others.iter().all(is_known),
        "{found:#?}"
    );
    Ok(())
}

#[test]
#[ignore = "suite: interop"]
fn shadow_of_kea_finds_planted_difference() -> Result<()> {
    in_lab("shadow_of_kea_finds_planted_difference", |lab| {
        check_differences(
            &shadow(lab, &OldServer::kea(lab, None)?)?,
            &["limited to the `mclt`"],
        )
    })
}

#[test]
#[ignore = "suite: interop"]
fn shadow_of_dhcpd_finds_planted_difference() -> Result<()> {
    in_lab("shadow_of_dhcpd_finds_planted_difference", |lab| {
        // On a slow machine cached leases age. dhcpd keeps its T1 and T2, whereas Leasehold derives them from the
        // remaining lifetime.
        let known = [
            "limited to the `mclt`",
            "`cache_threshold`",
            "T1 and T2: live 25m and 40m",
        ];
        check_differences(&shadow(lab, &OldServer::dhcpd(lab)?)?, &known)
    })
}
