//! Store nodes that are addressed by host name, while DNS fails together with the leader's machine.

use std::fmt::Write as _;
use std::fs;
use std::net::{Ipv6Addr, UdpSocket};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use leasehold_tests::cluster::{TIMEOUT, Timeouts};
use leasehold_tests::interop::{Deployment, Setup, load_report, name_of};
use leasehold_tests::netns::{Lab, Node, Side, in_lab, wait_until};

const STORES: [Node; 3] = [Node::Store(1), Node::Store(2), Node::Store(3)];
const FRONTEND: Node = Node::Frontend(Side::A);
const CLIENTS: usize = 20;

/// Every process resolves the names again within this time.
const REFRESH_TIME: Duration = Duration::from_secs(12);

/// Nodes that depose each other hold ten elections in this time.
const IDLE_TIME: Duration = Duration::from_secs(5);
/// A busy machine can stretch a pause into an election.
const ELECTIONS_MAX: usize = 2;

/// Mounts the resolver's files from directory `$0`, and runs the arguments.
const WITH_RESOLVER: &str = r#"for name in hosts resolv.conf nsswitch.conf; do
    mount --bind "$0/$name" "/etc/$name" || exit
done
exec "$@""#;

/// The resolver's files. A name that is not in `hosts` goes to a DNS server on the node's own loopback interface.
struct Resolver {
    dir: PathBuf,
}

impl Resolver {
    fn new(lab: &Lab) -> Result<Self> {
        let dir = lab.dir().join("resolver");
        fs::create_dir(&dir)?;
        fs::write(dir.join("resolv.conf"), "nameserver ::1\n")?;
        fs::write(dir.join("nsswitch.conf"), "hosts: files dns\n")?;

        let resolver = Self { dir };
        resolver.set_addresses(|node| lab.store_address(node))?;
        Ok(resolver)
    }

    fn set_addresses(&self, address_of: impl Fn(Node) -> Result<Ipv6Addr>) -> Result<()> {
        let mut hosts = String::new();
        for node in STORES {
            writeln!(hosts, "{} {}", address_of(node)?, name_of(node)?)?;
        }
        Ok(fs::write(self.dir.join("hosts"), hosts)?)
    }

    /// Makes queries fail at once, as long as nothing listens on port 53.
    fn fail(&self) -> Result<()> {
        Ok(fs::write(self.dir.join("hosts"), "")?)
    }

    fn start_cluster<'lab>(&self, lab: &'lab Lab) -> Result<Deployment<'lab>> {
        let wrapper = vec![
            "sh".into(),
            "-c".into(),
            WITH_RESOLVER.into(),
            self.dir.clone().into(),
        ];
        let setup = Setup {
            uses_host_names: true,
            wrappers: Deployment::nodes()
                .map(|node| (node, wrapper.clone()))
                .collect(),
            timeouts: Timeouts::Default,
            ..Setup::default()
        };
        Deployment::start_with(lab, setup)
    }
}

fn elections_won(cluster: &mut Deployment<'_>, nodes: &[Node]) -> Result<usize> {
    let mut count = 0;
    for node in nodes {
        let log = cluster.process(*node)?.output();
        count += log.matches("this node is now the leader").count();
    }
    Ok(count)
}

/// Kills the leader, and checks that the others keep a new one to which the frontends report.
fn replace_leader(cluster: &mut Deployment<'_>) -> Result<()> {
    let failed = cluster.leader()?;
    cluster.kill_node(failed)?;

    // Log entries would stand in for heartbeats, so the cluster is idle here.
    cluster.leader()?;
    let survivors: Vec<Node> = STORES.into_iter().filter(|node| *node != failed).collect();
    let before = elections_won(cluster, &survivors)?;
    std::thread::sleep(IDLE_TIME);
    let elections = elections_won(cluster, &survivors)? - before;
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

fn queries_time_out(lab: &Lab) -> Result<()> {
    let resolver = Resolver::new(lab)?;
    let mut cluster = resolver.start_cluster(lab)?;

    let mut silent_servers = Vec::new();
    for node in Deployment::nodes() {
        silent_servers.push(lab.inside(node, || UdpSocket::bind("[::1]:53"))??);
    }
    resolver.fail()?;
    replace_leader(&mut cluster)?;

    // A new process knows no addresses, so all it can do is name the cause.
    cluster.kill_node(FRONTEND)?;
    cluster.run(FRONTEND)?;
    cluster
        .process(FRONTEND)?
        .wait_output("no answer from DNS", TIMEOUT)?;
    Ok(())
}

#[test]
#[ignore = "suite: system"]
fn a_failed_leader_is_replaced_while_dns_queries_time_out() {
    in_lab(
        "a_failed_leader_is_replaced_while_dns_queries_time_out",
        queries_time_out,
    )
    .unwrap_or_else(|error| panic!("{error:?}"));
}

fn addresses_change_before_the_outage(lab: &Lab) -> Result<()> {
    let resolver = Resolver::new(lab)?;
    let mut cluster = resolver.start_cluster(lab)?;

    // The frontend starts with wrong addresses for the followers, and has no reason to connect to them afterwards.
    let leader = cluster.leader()?;
    resolver.set_addresses(|node| {
        if node == leader {
            lab.store_address(node)
        } else {
            Ok(Ipv6Addr::LOCALHOST)
        }
    })?;
    cluster.stop_node(FRONTEND)?;
    cluster.run(FRONTEND)?;
    wait_until("the frontend to probe both followers", TIMEOUT, || {
        let log = cluster.process(FRONTEND)?.output();
        Ok((log.matches("store_address_silent").count() == 2).then_some(()))
    })?;

    resolver.set_addresses(|node| lab.store_address(node))?;
    std::thread::sleep(REFRESH_TIME);
    resolver.fail()?;
    replace_leader(&mut cluster)
}

#[test]
#[ignore = "suite: timing"]
fn addresses_that_changed_before_dns_failed_are_used() {
    in_lab(
        "addresses_that_changed_before_dns_failed_are_used",
        addresses_change_before_the_outage,
    )
    .unwrap_or_else(|error| panic!("{error:?}"));
}
