//! Names that already exist in BIND, or that belong to a host.

use std::net::UdpSocket;

use anyhow::{Context as _, Result};
use leasehold_tests::debian;
use leasehold_tests::interop::Deployment;
use leasehold_tests::netns::{Node, in_lab, wait_until};
use serde_json::json;

use super::clients::Clients;
use super::dns_server::{DnsServer, SECRET, extra_config};
use super::{D2_PORT, TIMEOUT, cluster, file, wait_for_d2};

/// Names of a DHCPv4 client, of the operator, and of dhcpd's interim style: for the same client, for another one,
/// and for a DHCPv4 client.
const EXISTING: &str = "
pc1 A 192.0.2.1
pc1 DHCID AAABxLmlskllE0MVjd57zHcWmEH3pCQ6VytcKD//7es/deY=
pc2 AAAA 2001:db8::1
pc3 AAAA 2001:db8::1
pc3 TXT 020c9cb7a28bae46b191a8dcaa2bb4d8b8
pc4 AAAA 2001:db8::1
pc4 TXT 026657398e549e8b0a72323856cc9a1777
pc5 A 192.0.2.5
pc5 TXT 3100112233445566778899aabbccddeeff
";

/// The record types of the names `pc0` to `pc5`. The address of client N is written `#N`.
fn describe(dns: &DnsServer<'_>, addresses: &[(u16, String)]) -> Result<String> {
    let describe = |record: &str| match addresses
        .iter()
        .find(|(_, address)| record == format!("AAAA {address}"))
    {
        Some((number, _)) => format!("#{number}"),
        None => record.split(' ').next().unwrap().to_owned(),
    };
    let records = dns.records()?;
    let of_name = |number| {
        let own = records
            .iter()
            .filter_map(|record| record.strip_prefix(&format!("pc{number}.dyn.example. ")));
        own.map(describe).collect::<Vec<_>>().join(" ")
    };
    Ok([0, 1, 2, 3, 4, 5].map(of_name).join("|"))
}

/// Waits until all updates are sent and [`describe`] gives this text.
fn expect(
    cluster: &Deployment<'_>,
    dns: &DnsServer<'_>,
    clients: &Clients<'_>,
    expected: &str,
) -> Result<()> {
    let addresses = Vec::from_iter(
        clients
            .all
            .iter()
            .map(|(number, client)| (*number, client.address.unwrap().to_string())),
    );
    let mut found = String::new();
    wait_until(expected, TIMEOUT, || {
        let names = cluster.admin(&["names"])?;
        let is_idle = names
            .as_array()
            .unwrap()
            .iter()
            .all(|name| name["forward"]["state"] != "waiting");
        found = describe(dns, &addresses)?;
        Ok((is_idle && found == expected).then_some(()))
    })
    .with_context(|| format!("found {found}"))
}

#[test]
#[ignore = "suite: interop"]
fn conflict_resolution_decides_which_names_are_replaced() -> Result<()> {
    for (mode, added, released) in [
        (
            "check-with-dhcid",
            "#0 DHCID|A DHCID|AAAA|#3 DHCID|AAAA TXT|A TXT",
            "|A DHCID|AAAA||AAAA TXT|A TXT",
        ),
        (
            "check-exists-with-dhcid",
            "#0 DHCID|A #1 DHCID|AAAA|#3 DHCID|#4 DHCID|A #5 DHCID TXT",
            "|A DHCID|AAAA|||A DHCID TXT",
        ),
        (
            "no-check-with-dhcid",
            "#0 DHCID|A #1 DHCID|#2 DHCID|#3 DHCID TXT|#4 DHCID TXT|A #5 DHCID TXT",
            "|A DHCID||TXT|TXT|A DHCID TXT",
        ),
        (
            "no-check-without-dhcid",
            "#0|A #1 DHCID|#2|#3 TXT|#4 TXT|A #5 TXT",
            "|A DHCID||TXT|TXT|A TXT",
        ),
    ] {
        in_lab(mode, |lab| {
            let dns = DnsServer::start_with(lab, "named", EXISTING)?;
            let mut config = extra_config(lab);
            config.network = config.network.replace(
                "[names]",
                &format!("[names]\nconflict_resolution = \"{mode}\""),
            );
            let cluster = cluster(lab, config)?;
            let mut clients = Clients::new(lab)?;

            clients.add(0..6)?;
            expect(&cluster, &dns, &clients, added)?;

            clients.release(0..6)?;
            expect(&cluster, &dns, &clients, released)
        })?;
    }
    Ok(())
}

#[test]
#[ignore = "suite: interop"]
fn hostnames_outrank_clients_and_follow_their_hosts() -> Result<()> {
    in_lab("names of hosts", |lab| {
        let dns = DnsServer::start_with(lab, "named", EXISTING)?;
        let cluster = cluster(lab, extra_config(lab))?;
        let mut clients = Clients::new(lab)?;
        let put_host = |name: &str, hostname: &str, client: u16| {
            let duid = format!("0003000102000000{client:04x}");
            cluster.admin(&[
                "hosts",
                "add",
                name,
                "--replace",
                "--duid",
                &duid,
                "--hostname",
                hostname,
            ])
        };

        assert!(
            put_host("a", "pc_0", 10)
                .unwrap_err()
                .to_string()
                .contains("use `pc-0`")
        );

        clients.add(0..1)?;
        expect(
            &cluster,
            &dns,
            &clients,
            "#0 DHCID|A DHCID|AAAA|AAAA TXT|AAAA TXT|A TXT",
        )?;

        for first in [10, 20] {
            for (number, name) in (first..).zip(["pc0", "pc1", "pc2", "pc3"]) {
                put_host(name, name, number)?;
            }
            clients.add(first..first + 4)?;
            clients.renew(first..first + 4, |_| {})?;
            clients.renew(0..1, |_| {})?;
            let expected = format!(
                "#{first} DHCID|A #{} DHCID|AAAA|#{} DHCID|AAAA TXT|A TXT",
                first + 1,
                first + 3
            );
            expect(&cluster, &dns, &clients, &expected)?;
        }

        cluster.admin(&["hosts", "remove", "pc0", "pc1", "pc2", "pc3"])?;
        expect(
            &cluster,
            &dns,
            &clients,
            "#0 DHCID|A DHCID|AAAA||AAAA TXT|A TXT",
        )
    })
}

/// Names with other records: of a DHCPv4 client, of the operator, of the same client, of another one, and of nobody.
const SHARED: &str = "
pc1 A 192.0.2.1
pc1 DHCID AAABxLmlskllE0MVjd57zHcWmEH3pCQ6VytcKD//7es/deY=
pc2 AAAA 2001:db8::1
pc2 TXT note
pc3 DHCID AAIBScjctSeIBXF7nqc/PCvAOgkcYh10i/J5lpUsfSePnTk=
pc3 TXT note
pc4 DHCID AAIBY2/AuCccgoJbsaxcQc9TUapptP69lOjxfNuVAA2kjEA=
pc4 TXT note
pc5 TXT note
";
const DHCID_OF_PC3: &str = "00020149C8DCB5278805717B9EA73F3C2BC03A091C621D748BF27996952C7D278F9D39";

/// What Kea 3's D2 leaves in the zone after adding the six names, and after removing them.
fn records_under_kea(mode: &str) -> Result<Vec<String>> {
    let mut found = Vec::new();
    in_lab(mode, |lab| {
        let dns = DnsServer::start_with(lab, "named", SHARED)?;
        let domain = json!({ "name": "dyn.example.", "key-name": "dhcp", "dns-servers": [{ "ip-address": "fd00:5::c" }] });
        let config = json!({ "DhcpDdns": {
            "ip-address": "::1",
            "port": D2_PORT,
            "tsig-keys": [{ "name": "dhcp", "algorithm": "HMAC-SHA256", "secret": SECRET }],
            "forward-ddns": { "ddns-domains": [domain] },
        }});
        let mut argv = vec!["env".into()];
        argv.extend(
            ["KEA_PIDFILE_DIR", "KEA_LOCKFILE_DIR"]
                .map(|name| format!("{name}={}", lab.dir().display()).into()),
        );
        argv.extend(debian::kea3::argv("kea-dhcp-ddns")?);
        argv.extend([
            "-c".into(),
            file(lab, "d2.json", &config.to_string())?.into(),
        ]);
        let mut d2 = lab.spawn(Node::Core, &argv)?;
        wait_for_d2(&mut d2)?;
        let socket = lab.inside(Node::Core, || UdpSocket::bind("[::1]:0"))??;
        let addresses =
            Vec::from_iter((0..6).map(|number| (number, format!("2001:db8:2::a{number}"))));
        for (change, word) in ["ADD", "REMOVE"].into_iter().enumerate() {
            for (number, address) in &addresses {
                let dhcid = if *number == 3 {
                    DHCID_OF_PC3.to_owned()
                } else {
                    format!("000201{number:064}")
                };
                let request = json!({
                    "change-type": change, "forward-change": true, "reverse-change": false, "dhcid": dhcid,
                    "fqdn": format!("pc{number}.dyn.example."), "ip-address": address, "lease-length": 600,
                    "lease-expires-on": "20990101000000", "conflict-resolution-mode": mode,
                })
                .to_string();
                let len = u16::try_from(request.len())?.to_be_bytes();
                socket.send_to(&[&len, request.as_bytes()].concat(), ("::1", D2_PORT))?;
            }
            wait_until("D2's updates", TIMEOUT, || {
                let count = |end| {
                    d2.output()
                        .matches(&format!("DHCP_DDNS_{word}_{end}"))
                        .count()
                };
                Ok((count("SUCCEEDED") + count("FAILED") == addresses.len()).then_some(()))
            })?;
            found.push(describe(&dns, &addresses)?);
        }
        Ok(())
    })?;
    Ok(found)
}

#[test]
#[ignore = "suite: interop"]
fn every_mode_leaves_the_records_that_kea_3_does() -> Result<()> {
    for mode in [
        "check-with-dhcid",
        "check-exists-with-dhcid",
        "no-check-with-dhcid",
        "no-check-without-dhcid",
    ] {
        let mut expected = records_under_kea(mode)?;
        println!("{mode}: {expected:?}");
        if mode == "no-check-with-dhcid" {
            // Kea also removes the DHCID that still guards the A record of `pc1`.
            expected[1] = expected[1].replace("|A|", "|A DHCID|");
        } else if mode.starts_with("check") {
            // Kea deletes the TXT records of the names that it frees, or the DHCID that lets their clients return.
            let added = expected[0].split('|');
            let removed = expected[1].split('|');
            let kept = added.zip(removed).map(|(added, removed)| {
                let has_text = added.starts_with('#') && added.ends_with("DHCID TXT");
                if has_text { "DHCID TXT" } else { removed }
            });
            expected[1] = Vec::from_iter(kept).join("|");
        }

        in_lab(mode, |lab| {
            let dns = DnsServer::start_with(lab, "named", SHARED)?;
            let mut config = extra_config(lab);
            config.network = config.network.replace(
                "[names]",
                &format!("[names]\nconflict_resolution = \"{mode}\""),
            );
            let cluster = cluster(lab, config)?;
            let mut clients = Clients::new(lab)?;

            clients.add(0..6)?;
            expect(&cluster, &dns, &clients, &expected[0])?;

            clients.release(0..6)?;
            expect(&cluster, &dns, &clients, &expected[1])
        })?;
    }
    Ok(())
}
