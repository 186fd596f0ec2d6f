//! Names that already exist in BIND, or that belong to a host.

use anyhow::{Context as _, Result};
use leasehold_tests::interop::Deployment;
use leasehold_tests::netns::{in_lab, wait_until};

use super::clients::Clients;
use super::dns_server::{DnsServer, extra_config};
use super::{TIMEOUT, cluster};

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

/// Waits until all updates are sent and the names `pc0` to `pc5` have these record types. The address of client N is
/// written `#N`.
fn expect(
    cluster: &Deployment<'_>,
    dns: &DnsServer<'_>,
    clients: &Clients<'_>,
    expected: &str,
) -> Result<()> {
    let describe = |record: &str| {
        let client =
            clients.all.iter().find(|(_, client)| record == format!("AAAA {}", client.address.unwrap()));
        client.map_or(record.split(' ').next().unwrap().to_owned(), |(number, _)| format!("#{number}"))
    };
    let mut found = String::new();
    wait_until(expected, TIMEOUT, || {
        let names = cluster.admin(&["names"])?;
        let is_idle = names.as_array().unwrap().iter().all(|name| name["forward"]["state"] != "waiting");
        let records = dns.records()?;
        let of_name = |number| {
            let own =
                records.iter().filter_map(|record| record.strip_prefix(&format!("pc{number}.dyn.example. ")));
            own.map(describe).collect::<Vec<_>>().join(" ")
        };
        found = [0, 1, 2, 3, 4, 5].map(of_name).join("|");
        Ok((is_idle && found == expected).then_some(()))
    })
    .with_context(|| format!("found {found}"))
}

#[test]
#[ignore = "needs root"]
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
        ("no-check-without-dhcid", "#0|A #1 DHCID|#2|#3 TXT|#4 TXT|A #5 TXT", "|A DHCID||TXT|TXT|A TXT"),
    ] {
        in_lab(mode, |lab| {
            let (dns, mut config) = (DnsServer::start_with(lab, "named", EXISTING)?, extra_config(lab));
            config.network =
                config.network.replace("[names]", &format!("[names]\nconflict_resolution = \"{mode}\""));
            let (cluster, mut clients) = (cluster(lab, config)?, Clients::new(lab)?);
            clients.add(0..6)?;
            expect(&cluster, &dns, &clients, added)?;
            clients.release(0..6)?;
            expect(&cluster, &dns, &clients, released)
        })?;
    }
    Ok(())
}

#[test]
#[ignore = "needs root"]
fn hostnames_outrank_clients_and_follow_their_hosts() -> Result<()> {
    in_lab("names of hosts", |lab| {
        let dns = DnsServer::start_with(lab, "named", EXISTING)?;
        let (cluster, mut clients) = (cluster(lab, extra_config(lab))?, Clients::new(lab)?);
        let put_host = |name: &str, hostname: &str, client: u16| {
            let duid = format!("0003000102000000{client:04x}");
            cluster.admin(&["hosts", "add", name, "--replace", "--duid", &duid, "--hostname", hostname])
        };
        assert!(put_host("a", "pc_0", 10).unwrap_err().to_string().contains("use `pc-0`"));
        clients.add(0..1)?;
        expect(&cluster, &dns, &clients, "#0 DHCID|A DHCID|AAAA|AAAA TXT|AAAA TXT|A TXT")?;
        for first in [10, 20] {
            for (number, name) in (first..).zip(["pc0", "pc1", "pc2", "pc3"]) {
                put_host(name, name, number)?;
            }
            clients.add(first..first + 4)?;
            clients.renew(first..first + 4, |_| {})?;
            clients.renew(0..1, |_| {})?;
            let expected =
                format!("#{first} DHCID|A #{} DHCID|AAAA|#{} DHCID|AAAA TXT|A TXT", first + 1, first + 3);
            expect(&cluster, &dns, &clients, &expected)?;
        }
        cluster.admin(&["hosts", "remove", "pc0", "pc1", "pc2", "pc3"])?;
        expect(&cluster, &dns, &clients, "#0 DHCID|A DHCID|AAAA||AAAA TXT|A TXT")
    })
}
