//! DNS updates against real DNS servers.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use leasehold_model::network::names::{FLAG_N, reverse_name};
use leasehold_tests::interop::Deployment;
use leasehold_tests::netns::{Lab, Node, Place, Side, in_lab, wait_until};

use super::clients::Clients;
use super::dns_server::{DnsServer, SECRET, extra_config};
use super::{TIMEOUT, cluster, command, expand_lab_dir, file, machine, wait_for_d2};

pub(super) fn wait_for_records(
    dns: &DnsServer<'_>,
    clients: &Clients<'_>,
    program: &str,
) -> Result<()> {
    let mut expected = dns.initial.clone();
    for client in clients
        .all
        .values()
        .filter(|client| client.flags != FLAG_N && client.name != "printer")
    {
        let name = format!("{}.dyn.example.", client.name);
        let address = client.address.unwrap();
        let ptr = format!("{}. PTR {name}", reverse_name(address.to_bits(), 32));
        expected.extend([
            format!("{name} AAAA {address}"),
            format!("{name} DHCID"),
            ptr,
        ]);
    }

    let started = Instant::now();
    let mut wrong = Vec::new();
    wait_until("the zones to be right", TIMEOUT, || {
        std::thread::sleep(Duration::from_millis(500));
        wrong = dns
            .records()
            .unwrap_or_default()
            .symmetric_difference(&expected)
            .cloned()
            .collect();
        Ok(wrong.is_empty().then_some(()))
    })
    .with_context(|| {
        format!(
            "{} are missing or left over: {:#?}",
            wrong.len(),
            &wrong[..wrong.len().min(20)]
        )
    })?;

    println!(
        "{program}: {} records, none wrong or left over, after {:.1?}",
        expected.len(),
        started.elapsed()
    );
    Ok(())
}

fn crash_frontends(cluster: &mut Deployment<'_>, clients: &mut Clients<'_>) -> Result<()> {
    let frontends = [Side::A, Side::B].map(Node::Frontend);
    frontends
        .into_iter()
        .try_for_each(|node| cluster.kill_node(node))?;
    frontends
        .into_iter()
        .try_for_each(|node| cluster.run(node))?;
    cluster.wait_serving(&[Side::A, Side::B])?;
    clients.rebind()
}

fn names_follow_clients(lab: &Lab, program: &str) -> Result<()> {
    // PowerDNS with SQLite manages only about ten updates a second on a busy machine.
    let n = if program == "pdns_server" { 10 } else { 50 };
    let mut dns = DnsServer::start(lab, program)?;
    let mut cluster = cluster(lab, extra_config(lab))?;
    let mut clients = Clients::new(lab)?;
    clients.add(0..20 * n)?;
    crash_frontends(&mut cluster, &mut clients)?;
    wait_for_records(&dns, &clients, program)?;

    clients.renew(0..6 * n, |client| client.name += "-a")?;
    dns.running.kill()?;
    clients.renew(4 * n..10 * n, |client| client.name += "-b")?;
    clients.renew(10 * n..11 * n, |client| client.flags = FLAG_N)?;
    clients.renew(11 * n..11 * n + 1, |client| {
        client.name = "printer".to_owned()
    })?;
    crash_frontends(&mut cluster, &mut clients)?;
    clients.release(16 * n..20 * n)?;
    cluster.move_leader()?;
    dns.restart()?;
    clients.renew(8 * n..10 * n, |client| client.name += "-c")?;
    cluster.move_leader()?;
    wait_for_records(&dns, &clients, program)?;

    clients.release(0..16 * n)?;
    wait_for_records(&dns, &clients, program)
}

// Covers DN-08, DN-09, DN-10, DN-11, DN-13, DN-14.
#[test]
#[ignore = "suite: system"]
fn names_are_right_in_bind_after_crashes() -> Result<()> {
    in_lab("names in BIND", |lab| names_follow_clients(lab, "named"))
}

#[test]
#[ignore = "suite: interop"]
fn names_are_right_in_knot_after_crashes() -> Result<()> {
    in_lab("names in Knot", |lab| names_follow_clients(lab, "knotd"))
}

#[test]
#[ignore = "suite: interop"]
fn names_are_right_in_power_dns_after_crashes() -> Result<()> {
    in_lab("names in PowerDNS", |lab| {
        names_follow_clients(lab, "pdns_server")
    })
}

const SECONDARY: &str = r#"
options { directory "$LAB"; pid-file none; session-keyfile none; listen-on { none; };
          listen-on-v6 port 5353 { fd00:5::c; }; recursion no; notify no; dnssec-validation no; };
controls {};
include "$LAB/dns.keys";
zone "dyn.example" { type secondary; primaries { fd00:5::c; }; };
"#;

#[test]
#[ignore = "suite: interop"]
fn updates_converge_after_refusals_by_a_secondary_and_a_frozen_zone() -> Result<()> {
    in_lab("refused updates", |lab| {
        let mut dns = DnsServer::start(lab, "named")?;
        let arguments = format!("-g -n 1 -c {}", file(lab, "secondary.conf", SECONDARY)?);
        let mut secondary = lab.spawn(Node::Core, &command(lab, "named", &arguments)?)?;
        secondary.wait_output("Transfer status: success", TIMEOUT)?;
        let mut config = extra_config(lab);
        config.network = config
            .network
            .replacen("::c\"", "::c\", \"[fd00:5::c]:5353\"", 1);
        let cluster = cluster(lab, config)?;
        let mut clients = Clients::new(lab)?;
        let wait_for_refusals = |count| {
            wait_until("refused updates", TIMEOUT, || {
                Ok((cluster
                    .admin(&["names"])?
                    .to_string()
                    .matches("\"refused\"")
                    .count()
                    == count)
                    .then_some(()))
            })
        };
        dns.running.kill()?;
        clients.add(0..40)?;
        wait_for_refusals(40)?;
        dns.restart()?;
        wait_for_records(&dns, &clients, "named")?;

        dns.rndc("freeze")?;
        clients.add(40..41)?;
        clients.renew(0..1, |client| client.name += "-a")?;
        clients.release(1..2)?;
        wait_for_refusals(5)?;
        dns.rndc("thaw")?;
        wait_for_records(&dns, &clients, "named")
    })
}

const KEA: &str = r#"{ "Dhcp4": {
  "interfaces-config": { "interfaces": ["up0"] },
  "lease-database": { "type": "memfile", "persist": false },
  "dhcp-ddns": { "enable-updates": true },
  "subnet4": [{ "id": 1, "subnet": "192.0.2.0/24", "pools": [{ "pool": "192.0.2.10 - 192.0.2.10" }] }] } }"#;

const D2: &str = r#"{ "DhcpDdns": {
  "tsig-keys": [{ "name": "dhcp", "algorithm": "HMAC-SHA256", "secret": "SECRET" }],
  "forward-ddns": { "ddns-domains": [
    { "name": "dyn.example.", "key-name": "dhcp", "dns-servers": [{ "ip-address": "fd00:5::c" }] }] } } }"#;

// Covers FO-114, DN-06.
#[test]
#[ignore = "suite: interop"]
fn dhclient_shares_one_name_between_kea_and_leasehold() -> Result<()> {
    in_lab("a name shared with Kea's D2", |lab| {
        let dns = DnsServer::start(lab, "named")?;
        let _cluster = cluster(lab, extra_config(lab))?;
        let kea = machine(lab)?;
        let client = lab.add_client(Place::Direct)?;
        lab.run(kea, &["ip", "address", "add", "192.0.2.1/24", "dev", "up0"])?;

        let start = |program, config: &str| {
            let env = ["env", "KEA_PIDFILE_DIR=$LAB", "KEA_LOCKFILE_DIR=$LAB"]
                .map(|arg| expand_lab_dir(lab, arg).into());
            let args = command(lab, program, &format!("-c {}", file(lab, program, config)?))?;
            lab.spawn(kea, &[env.to_vec(), args].concat())
        };
        let mut d2 = start("kea-dhcp-ddns", &D2.replace("SECRET", SECRET))?;
        wait_for_d2(&mut d2)?;
        let mut dhcp4 = start("kea-dhcp4", KEA)?;
        dhcp4.wait_output("DHCP4_STARTED", TIMEOUT)?;

        let config = "send fqdn.fqdn \"laptop.dyn.example.\";\nsend fqdn.encoded on;\nsend fqdn.server-update on;\n";
        file(
            lab,
            "dhclient.conf",
            &format!("{config}lease-id-format hex;\n"),
        )?;
        file(lab, "leases-4", "").and(file(lab, "leases-6", ""))?;
        let dhclient = |family, mode| {
            let files =
                format!("-cf $LAB/dhclient.conf -lf $LAB/leases{family} --no-pid -sf /bin/true");
            lab.spawn(
                client,
                &command(
                    lab,
                    "dhclient",
                    &format!("{family} {mode} -d -D LL {files} eth0"),
                )?,
            )
        };

        let wait_for = |kinds: &[&str]| {
            wait_until(&format!("the records {kinds:?}"), TIMEOUT, || {
                let records = dns.records()?;
                let matching = records
                    .iter()
                    .filter_map(|record| record.strip_prefix("laptop.dyn.example. "));
                Ok(matching
                    .filter_map(|rest| rest.split(' ').next())
                    .eq(kinds.iter().copied())
                    .then_some(()))
            })
        };

        // With `-i`, dhclient also uses its DUID in DHCPv4 (RFC 4361).
        let _v4 = dhclient("-4", "-i")?;
        wait_for(&["A", "DHCID"])?;

        let mut v6 = dhclient("-6", "-N")?;
        wait_for(&["A", "AAAA", "DHCID"])?;
        v6.wait_output("Bound to lease", TIMEOUT)?;

        v6.kill()?;
        dhclient("-6", "-r")?.wait_exit(TIMEOUT)?;
        wait_for(&["A", "DHCID"])
    })
}
