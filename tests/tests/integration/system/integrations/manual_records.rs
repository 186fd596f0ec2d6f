//! DNS records that an operator has added survive the leases of their names and addresses.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;

use anyhow::{Context as _, Result};
use leasehold_model::network::names::reverse_name;
use leasehold_tests::interop::Deployment;
use leasehold_tests::netns::{Lab, Side, in_lab, wait_until};

use super::clients::Clients;
use super::dns_server::{DnsServer, extra_config};
use super::{TIMEOUT, cluster};

/// The reserved address of a client.
fn address(number: u16) -> Ipv6Addr {
    Ipv6Addr::new(0x2001, 0xdb8, 2, 0, 0, 0, 0, 0x70 + number)
}

fn pointer(number: u16, target: &str) -> String {
    let reverse = reverse_name(address(number).to_bits(), 32);
    format!("{reverse}. PTR {target}")
}

/// Waits until all updates have had their effect, and the zones have exactly these records.
fn expect(cluster: &Deployment<'_>, dns: &DnsServer<'_>, records: &[&[String]]) -> Result<()> {
    let mut expected = dns.initial.clone();
    expected.extend(records.concat());
    let mut found = BTreeSet::new();
    wait_until("the records", TIMEOUT, || {
        let names = cluster.admin(&["names"])?;
        let is_idle = |name: &serde_json::Value| {
            let state = |zone: &str| name[zone]["state"].as_str().unwrap_or_default();
            state("forward") == "taken"
                || ![state("forward"), state("reverse")].contains(&"waiting")
        };
        let all_are_idle = names.as_array().unwrap().iter().all(is_idle);
        found = dns.records()?;
        Ok((all_are_idle && found == expected).then_some(()))
    })
    .with_context(|| format!("{:#?}", found.symmetric_difference(&expected)))
}

fn manual_records_are_kept(lab: &Lab, program: &str) -> Result<()> {
    let dns = DnsServer::start(lab, program)?;
    let cluster = cluster(lab, extra_config(lab))?;
    for number in 0..4 {
        let duid = format!("0003000102000000{number:04x}");
        let address = address(number).to_string();
        let name = format!("h{number}");
        cluster.admin(&[
            "hosts",
            "add",
            &name,
            "--duid",
            &duid,
            "--address",
            &address,
        ])?;
    }

    // Client 1 has manual records for its name, and client 2 for its address. Client 3 finds those of an earlier lease.
    let before = [
        format!("pc1.dyn.example. AAAA {}", address(1)),
        pointer(1, "pc1.dyn.example."),
        pointer(2, "mail.example."),
    ];
    dns.add(&before)?;
    dns.add(&[pointer(3, "gone.dyn.example.")])?;

    let mut leased = vec![
        pointer(0, "pc0.dyn.example."),
        pointer(3, "pc3.dyn.example."),
    ];
    for number in [0, 2, 3] {
        leased.push(format!("pc{number}.dyn.example. AAAA {}", address(number)));
        leased.push(format!("pc{number}.dyn.example. DHCID"));
    }
    let mut clients = Clients::new(lab)?;
    clients.relay_to(&[Side::A]);
    clients.add(0..4)?;
    expect(&cluster, &dns, &[&before, &leased])?;

    let added = [
        "pc0.dyn.example. TXT \"asset-4711\"".to_owned(),
        "pc2.dyn.example. AAAA 2001:db8:ffff::2".to_owned(),
    ];
    dns.add(&added)?;
    let reserved_names = [0, 2].map(|number| format!("pc{number}.dyn.example. DHCID"));
    clients.release(0..4)?;
    expect(&cluster, &dns, &[&before, &added, &reserved_names])?;

    clients.add(0..4)?;
    expect(&cluster, &dns, &[&before, &added, &leased])
}

#[test]
#[ignore = "suite: system"]
fn manual_records_in_bind_outlive_leases() -> Result<()> {
    in_lab("manual records in BIND", |lab| {
        manual_records_are_kept(lab, "named")
    })
}

#[test]
#[ignore = "suite: interop"]
fn manual_records_in_knot_outlive_leases() -> Result<()> {
    in_lab("manual records in Knot", |lab| {
        manual_records_are_kept(lab, "knotd")
    })
}

#[test]
#[ignore = "suite: interop"]
fn manual_records_in_power_dns_outlive_leases() -> Result<()> {
    in_lab("manual records in PowerDNS", |lab| {
        manual_records_are_kept(lab, "pdns_server")
    })
}
