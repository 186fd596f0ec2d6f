//! Store nodes that are addressed by host name, while DNS fails together with the leader's machine.

use std::fs;
use std::net::UdpSocket;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use leasehold_tests::cluster::{TIMEOUT, Timeouts};
use leasehold_tests::interop::{Deployment, Setup, load_report, name_of};
use leasehold_tests::netns::{Lab, Node, Side, in_lab, wait_until};

const STORES: [Node; 3] = [Node::Store(1), Node::Store(2), Node::Store(3)];
const CLIENTS: usize = 20;

/// Nodes that depose each other hold ten elections in this time.
const IDLE_TIME: Duration = Duration::from_secs(5);
/// A busy machine can stretch a pause into an election.
const ELECTIONS_MAX: usize = 2;

/// Mounts the resolver's files from directory `$0`, and runs the arguments.
const WITH_RESOLVER: &str = r#"for name in hosts resolv.conf nsswitch.conf; do
    mount --bind "$0/$name" "/etc/$name" || exit
done
exec "$@""#;

/// How the DNS server fails.
#[derive(Clone, Copy, PartialEq)]
enum Outage {
    /// Queries time out.
    Silent,
    /// Queries fail at once.
    Refused,
}

/// Writes files with which the store nodes' names resolve until `hosts` is emptied. The resolver then asks a DNS
/// server on the node's own loopback interface.
fn write_resolver_files(lab: &Lab) -> Result<PathBuf> {
    let mut hosts = String::new();
    for node in STORES {
        hosts += &format!("{} {}\n", lab.store_address(node)?, name_of(node)?);
    }

    let dir = lab.dir().join("resolver");
    fs::create_dir(&dir)?;
    fs::write(dir.join("hosts"), hosts)?;
    fs::write(dir.join("resolv.conf"), "nameserver ::1\n")?;
    fs::write(dir.join("nsswitch.conf"), "hosts: files dns\n")?;
    Ok(dir)
}

fn elections_won(cluster: &mut Deployment<'_>, nodes: &[Node]) -> Result<usize> {
    let mut count = 0;
    for node in nodes {
        let log = cluster.process(*node)?.output();
        count += log.matches("this node is now the leader").count();
    }
    Ok(count)
}

fn lose_leader_and_dns(lab: &Lab, outage: Outage) -> Result<()> {
    let resolver = write_resolver_files(lab)?;
    let wrapper = vec![
        "sh".into(),
        "-c".into(),
        WITH_RESOLVER.into(),
        resolver.clone().into(),
    ];
    let setup = Setup {
        uses_host_names: true,
        wrappers: Deployment::nodes()
            .map(|node| (node, wrapper.clone()))
            .collect(),
        timeouts: Timeouts::Default,
        ..Setup::default()
    };
    let mut cluster = Deployment::start_with(lab, setup)?;

    let mut silent_servers = Vec::new();
    if outage == Outage::Silent {
        for node in Deployment::nodes() {
            silent_servers.push(lab.inside(node, || UdpSocket::bind("[::1]:53"))??);
        }
    }
    fs::write(resolver.join("hosts"), "")?;
    let failed = cluster.leader()?;
    cluster.kill_node(failed)?;

    // Log entries would stand in for heartbeats, so the cluster is idle here.
    cluster.leader()?;
    let survivors: Vec<Node> = STORES.into_iter().filter(|node| *node != failed).collect();
    let before = elections_won(&mut cluster, &survivors)?;
    std::thread::sleep(IDLE_TIME);
    let elections = elections_won(&mut cluster, &survivors)? - before;
    ensure!(
        elections <= ELECTIONS_MAX,
        "{elections} elections in {IDLE_TIME:?}"
    );

    // The frontends have to find the new leader too.
    cluster.wait_serving(&[Side::A, Side::B])?;
    let load = cluster.load(&["--clients", &CLIENTS.to_string(), "--duration", "1s"])?;
    load_report(load, TIMEOUT)?;
    wait_until("the store to have all leases", TIMEOUT, || {
        Ok((cluster.active_leases()?.len() >= CLIENTS).then_some(()))
    })
}

#[test]
#[ignore = "suite: system"]
fn a_failed_leader_is_replaced_while_dns_queries_time_out() {
    in_lab(
        "a_failed_leader_is_replaced_while_dns_queries_time_out",
        |lab| lose_leader_and_dns(lab, Outage::Silent),
    )
    .unwrap_or_else(|error| panic!("{error:?}"));
}

#[test]
#[ignore = "suite: timing"]
fn a_failed_leader_is_replaced_while_dns_queries_are_refused() {
    in_lab(
        "a_failed_leader_is_replaced_while_dns_queries_are_refused",
        |lab| lose_leader_and_dns(lab, Outage::Refused),
    )
    .unwrap_or_else(|error| panic!("{error:?}"));
}
