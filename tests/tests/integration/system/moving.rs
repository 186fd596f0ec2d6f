//! Moving in from the real Kea and ISC dhcpd: the configuration, the leases, the shadow before, and the way back.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use leasehold_tests::cluster::binary;
use leasehold_tests::moving::clients::{self, Clients, REBIND, RENEW};
use leasehold_tests::moving::old_server::{OldServer, stop};
use leasehold_tests::moving::{client_count, leasehold, move_in, there_and_back};
use leasehold_tests::netns::{Lab, Node, Side, in_lab};

#[test]
#[ignore = "needs root"]
fn clients_of_kea_keep_their_leases_here_and_on_the_way_back() -> Result<()> {
    in_lab("clients_of_kea_keep_their_leases_here_and_on_the_way_back", |lab| there_and_back(lab, None))
}

#[test]
#[ignore = "needs root"]
fn clients_of_dhcpd_keep_their_leases_here() -> Result<()> {
    in_lab("clients_of_dhcpd_keep_their_leases_here", |lab| move_in(lab, &OldServer::dhcpd(lab)?).map(drop))
}

/// The differences that the shadow finds beside a server, a line each. Its network has another name server.
fn shadow(lab: &Lab, old: &OldServer<'_>) -> Result<Vec<String>> {
    let _running = old.start()?;
    let network = leasehold(lab, &["import", old.kind, old.file, "--server-duid", old.duid_file])?;
    let file = lab.folder().join("planted.toml");
    fs::write(&file, network.replace("2001:db8::53", "2001:db8::35"))?;
    let words = [binary().into_os_string(), "shadow".into(), file.into(), "--interface=eth0".into()];
    let mut shadow = lab.spawn(Node::Frontend(Side::A), &words)?;
    shadow.wait_output("Listening", Duration::from_secs(30))?;
    clients::perfdhcp(lab, client_count(), old.per_second)?;
    let clients = Clients::learn(lab, client_count().min(1000))?;
    clients.keep(lab, RENEW, old.kind)?;
    clients.keep(lab, REBIND, old.kind)?;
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
    Ok(counted.into_iter().filter(|line| line.contains("(first: ")).collect())
}

/// The planted difference is found for all four kinds of messages, and no other but for these reasons.
fn judge(found: &[String], known: &[&str]) -> Result<()> {
    let planted =
        r#"(dns_servers): live ["2001:db8::53"], Leasehold ["2001:db8::35"]: configured in [options]"#;
    let (of_planted, others): (Vec<_>, Vec<_>) = found.iter().partition(|line| line.contains(planted));
    // A busy machine may lose a message between the shadow and the server.
    let is_known =
        |line: &&String| known.iter().chain(&["answer: live none"]).any(|reason| line.contains(reason));
    ensure!(of_planted.len() == 4 && others.iter().all(is_known), "{found:#?}");
    Ok(())
}

#[test]
#[ignore = "needs root"]
fn the_shadow_beside_kea_finds_what_was_planted() -> Result<()> {
    in_lab("the_shadow_beside_kea_finds_what_was_planted", |lab| {
        judge(&shadow(lab, &OldServer::kea(lab, None)?)?, &["limited to the `mclt`"])
    })
}

#[test]
#[ignore = "needs root"]
fn the_shadow_beside_dhcpd_finds_what_was_planted() -> Result<()> {
    in_lab("the_shadow_beside_dhcpd_finds_what_was_planted", |lab| {
        // On a slow machine cached leases age. dhcpd then keeps its timers, and ours follow what is left.
        let known = ["limited to the `mclt`", "`cache_threshold`", "T1 and T2: live 25m and 40m"];
        judge(&shadow(lab, &OldServer::dhcpd(lab)?)?, &known)
    })
}
