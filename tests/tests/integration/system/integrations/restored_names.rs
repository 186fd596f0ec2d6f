//! DNS records after the store has lost data.

use anyhow::{Result, ensure};
use leasehold_model::network::names::FLAG_N;
use leasehold_tests::disasters::Disaster;
use leasehold_tests::netns::{Lab, Node, Side, in_lab, wait_until};

use super::clients::Clients;
use super::dns_server::{DnsServer, extra_config};
use super::names::wait_for_records;
use super::{TIMEOUT, cluster};

/// A manual record inside a pool, another DHCP server's client outside the pools, and a manual record on the name of a
/// DHCPv4 client.
const FOREIGN: &str = "
manual IN AAAA 2001:db8:2:0:1:ffff::1
dual IN AAAA 2001:db8:2:0:1:ffff::2
dual IN DHCID AAABxLmlskllE0MVjd57zHcWmEH3pCQ6VytcKD//7es/deY=
other IN AAAA 2001:db8:2:0:2::1
other IN DHCID AAIBY2/AuCccgoJbsaxcQc9TUapptP69lOjxfNuVAA2kjEA=
";

fn records_follow_the_leases(lab: &Lab, program: &str, disaster: Disaster) -> Result<()> {
    let mut dns = DnsServer::start_with(lab, program, FOREIGN)?;
    let mut cluster = cluster(lab, extra_config(lab))?;
    let mut clients = Clients::new(lab)?;
    // On a busy machine, both partners would otherwise assign an address to some clients.
    clients.relay_to(&[Side::A]);
    clients.add(0..10)?;
    wait_for_records(&dns, &clients, program)?;
    disaster.prepare(&mut cluster)?;

    clients.release(0..2)?;
    clients.renew(2..4, |client| client.name += "-a")?;
    clients.renew(4..5, |client| client.flags = FLAG_N)?;
    // Enough for PowerDNS to transfer the zone in several messages.
    clients.add(10..70)?;
    wait_for_records(&dns, &clients, program)?;

    // These updates are still pending when the store is lost.
    dns.running.kill()?;
    clients.renew(3..4, |client| client.name += "-b")?;
    clients.renew(4..5, |client| client.flags = 1)?;
    clients.release(9..12)?;
    clients.renew(12..13, |client| client.name = "pc10".to_owned())?;
    clients.add(70..71)?;
    let last = clients.all[&70].address.unwrap().to_string();
    wait_until("the changes to be committed", TIMEOUT, || {
        Ok(cluster.admin(&["lease", &last]).ok())
    })?;
    disaster.damage(&mut cluster)?;
    dns.restart()?;
    clients.add(71..72)?;
    disaster.recover(&mut cluster)?;
    wait_for_records(&dns, &clients, program)
}

#[test]
#[ignore = "suite: interop"]
fn records_in_bind_are_reconciled_after_a_restore() -> Result<()> {
    in_lab("restored names in BIND", |lab| {
        records_follow_the_leases(lab, "named", Disaster::StaleBackup)
    })
}

#[test]
#[ignore = "suite: interop"]
fn records_in_knot_are_reconciled_after_a_rebuild_from_frontends() -> Result<()> {
    in_lab("rebuilt names in Knot", |lab| {
        records_follow_the_leases(lab, "knotd", Disaster::AllLost)
    })
}

#[test]
#[ignore = "suite: interop"]
fn records_in_power_dns_are_reconciled_after_a_restore() -> Result<()> {
    in_lab("restored names in PowerDNS", |lab| {
        records_follow_the_leases(lab, "pdns_server", Disaster::StaleBackup)
    })
}

// Covers R11.
#[test]
#[ignore = "suite: interop"]
fn unconfirmed_leases_add_missing_records_but_replace_none() -> Result<()> {
    in_lab("unconfirmed names", |lab| {
        let dns = DnsServer::start(lab, "named")?;
        let mut config = extra_config(lab);
        config.network = config.network.replace(
            "[names]",
            "[names]\nconflict_resolution = \"no-check-with-dhcid\"",
        );
        let mut cluster = cluster(lab, config)?;
        let mut clients = Clients::new(lab)?;
        clients.relay_to(&[Side::A]);
        clients.add(0..3)?;
        wait_for_records(&dns, &clients, "named")?;
        Disaster::StaleBackup.prepare(&mut cluster)?;
        clients.release(0..1)?;
        clients.add(3..4)?;
        clients.renew(3..4, |client| client.name = "pc0".to_owned())?;
        clients.renew(1..2, |client| client.name += "-a")?;
        wait_for_records(&dns, &clients, "named")?;

        let mut expected = dns.records()?;
        let address = clients.all[&1].address.unwrap();
        expected.extend([
            format!("pc1.dyn.example. AAAA {address}"),
            "pc1.dyn.example. DHCID".to_owned(),
        ]);
        Disaster::StaleBackup.damage(&mut cluster)?;
        [Side::A, Side::B]
            .into_iter()
            .try_for_each(|side| cluster.kill_node(Node::Frontend(side)))?;
        Disaster::StaleBackup.recover(&mut cluster)?;
        wait_until(
            "the name of pc0 and the PTR record of pc1 to be taken",
            TIMEOUT,
            || {
                let names = cluster.admin(&["names"])?.to_string();
                Ok(
                    (["\"taken\"", "\"done\""].map(|state| names.matches(state).count()) == [2, 3])
                        .then_some(()),
                )
            },
        )?;
        let records = dns.records()?;
        ensure!(records == expected, "{records:#?}");
        Ok(())
    })
}
