//! Routes for delegated prefixes in a router's kernel and at its BGP neighbour, using the examples in deploy/.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::net::Ipv6Addr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use leasehold_tests::cluster::binary;
use leasehold_tests::disasters::Disaster;
use leasehold_tests::interop::ExtraConfig;
use leasehold_tests::netns::{Lab, Node, Proc, Side, in_lab, wait_until};

use super::clients::Clients;
use super::{TIMEOUT, cluster, command, expand_lab_dir, file, machine};

const NEIGHBOUR: Node = Node::Frontend(Side::A);
const NEIGHBOUR_CONFIG: &str = "
router id 192.0.2.1;
protocol device {}
protocol kernel { ipv6 { export all; }; }
protocol bgp { local as 64500; neighbor 2001:db8:1::7 as 64501; ipv6 { import all; export none; }; }
";

/// Waits until a kernel has routes for exactly these prefixes.
fn wait_for_routes(
    lab: &Lab,
    node: Node,
    expected: &BTreeSet<Ipv6Addr>,
    since: Instant,
) -> Result<Duration> {
    loop {
        let table = lab.inside(node, || {
            fs::read_to_string("/proc/thread-self/net/ipv6_route")
        })??;
        let prefix_routes = table.lines().filter(|line| &line[32..36] == " 38 ");
        let actual: BTreeSet<Ipv6Addr> = prefix_routes
            .map(|line| u128::from_str_radix(&line[..32], 16).unwrap().into())
            .collect();
        if actual == *expected {
            return Ok(since.elapsed());
        }
        ensure!(
            since.elapsed() < TIMEOUT,
            "{node} has {} routes, and should have {}",
            actual.len(),
            expected.len()
        );
        std::thread::sleep(Duration::from_millis(2));
    }
}

fn bird(lab: &Lab, node: Node, config: &str) -> Result<Proc> {
    let config = file(lab, &format!("bird-{node}.conf"), config)?;
    lab.spawn(
        node,
        &command(
            lab,
            "bird",
            &format!("-f -c {config} -s $LAB/bird-{node}.socket"),
        )?,
    )
}

/// FRR requires its own group, so it gets a private copy of /etc/group.
fn frr(lab: &Lab, node: Node) -> Result<Vec<Proc>> {
    file(lab, "group", "root:x:0:\nfrrvty:x:999:root\n")?;
    let private = expand_lab_dir(
        lab,
        "mount --bind $LAB/group /etc/group && mount -t tmpfs none /var/tmp && exec \"$@\"",
    );
    let start = |(daemon, config): (&str, &str)| {
        let config = file(lab, &format!("{daemon}.conf"), config)?;
        let files =
            format!("-f {config} -i $LAB/{daemon}.pid -z $LAB/zebra.socket --vty_socket $LAB");
        let wrapper = ["unshare", "--mount", "sh", "-c", &private, "sh"]
            .map(OsString::from)
            .to_vec();
        lab.spawn(
            node,
            &[
                wrapper,
                command(lab, daemon, &format!("-u root -g root -P 0 {files}"))?,
            ]
            .concat(),
        )
    };
    [
        ("zebra", ""),
        (
            "bgpd",
            include_str!("../../../../../deploy/examples/frr.conf"),
        ),
    ]
    .into_iter()
    .map(start)
    .collect()
}

fn routes_follow(lab: &Lab, daemon: &str, start: impl Fn(Node) -> Result<Vec<Proc>>) -> Result<()> {
    let mut cluster = cluster(lab, ExtraConfig::default())?;
    let mut clients = Clients::new(lab)?;
    let router = machine(lab)?;
    let _daemons = (bird(lab, NEIGHBOUR, NEIGHBOUR_CONFIG)?, start(router)?);
    let admin = expand_lab_dir(lab, "$LAB/leasehold/admin.toml");
    let args = [
        binary().into_os_string(),
        "routes".into(),
        "--kernel".into(),
        "-c".into(),
        admin.into(),
    ];
    let mut routes = lab.spawn(router, &args)?;
    let wait_for_both = |clients: &Clients<'_>, since| {
        let expected = clients
            .all
            .values()
            .filter_map(|client| client.prefix)
            .collect();
        anyhow::Ok([
            wait_for_routes(lab, router, &expected, since)?,
            wait_for_routes(lab, NEIGHBOUR, &expected, since)?,
        ])
    };
    clients.add(0..1000)?;
    wait_for_both(&clients, Instant::now())?;
    let mut times = [Vec::new(), Vec::new()];
    for number in 1000..1021 {
        clients.add(number..number + 1)?;
        for (all, time) in times
            .iter_mut()
            .zip(wait_for_both(&clients, Instant::now())?)
        {
            all.push(time);
        }
    }
    let medians = times.map(|mut all| *all.select_nth_unstable(10).1);
    println!(
        "{daemon}: from a Reply to its route, in the kernel and at the neighbour: {medians:.0?}, medians of 21"
    );

    // The router loses its routes while a frontend is dead, and clients come and go meanwhile.
    cluster.kill_node(Node::Frontend(Side::A))?;
    routes.kill()?;
    lab.run(router, &["ip", "-6", "route", "flush", "proto", "200"])?;
    wait_for_routes(lab, NEIGHBOUR, &BTreeSet::new(), Instant::now())?;
    clients.rebind()?;
    clients.release(0..21)?;
    let started = Instant::now();
    let _routes = lab.spawn(router, &args)?;
    println!(
        "{daemon}: from startup to 1,000 routes: {:.0?}",
        wait_for_both(&clients, started)?
    );

    // One of these rounds partitions the node that the router is watching, whether or not it is the leader.
    for number in 1..=3 {
        let node = Node::Store(number);
        lab.cut(node, "eth1")?;
        let first = 2000 + u16::from(number);
        clients.add(first..first + 1)?;
        println!(
            "{daemon}: with {node} disconnected, from a Reply to its route: {:.0?}",
            wait_for_both(&clients, Instant::now())?
        );
        lab.heal(node)?;
        cluster.wait_caught_up(node)?;
    }
    Ok(())
}

#[test]
#[ignore = "suite: interop"]
fn bird_announces_the_delegated_prefixes_through_failures() -> Result<()> {
    in_lab("routes through BIRD", |lab| {
        let example = include_str!("../../../../../deploy/examples/bird.conf");
        routes_follow(lab, "BIRD", |router| Ok(vec![bird(lab, router, example)?]))
    })
}

#[test]
#[ignore = "suite: interop"]
fn frr_announces_the_delegated_prefixes_through_failures() -> Result<()> {
    in_lab("routes through FRR", |lab| {
        routes_follow(lab, "FRR", |router| frr(lab, router))
    })
}

#[test]
#[ignore = "suite: interop"]
fn feed_reports_unknown_link_unknown_revision_and_lost_quorum() -> Result<()> {
    in_lab("route feed", |lab| {
        let mut cluster = cluster(lab, ExtraConfig::default())?;
        let leader = cluster.leader()?;
        let Node::Store(number) = leader else {
            unreachable!()
        };
        let routes = |arguments: &str| {
            let arguments =
                format!("routes -c $LAB/leasehold/admin-store-{number}.toml {arguments}");
            let args = arguments
                .split(' ')
                .map(|arg| expand_lab_dir(lab, arg).into());
            lab.spawn(
                Node::Core,
                &[binary().into_os_string()]
                    .into_iter()
                    .chain(args)
                    .collect::<Vec<_>>(),
            )
        };
        routes("--interface eth0=lann")?.wait_output("no link `lann`", TIMEOUT)?;
        let mut feed = routes("--after 1.999999")?;
        feed.wait_output("reset", TIMEOUT)?;
        for follower in (1..=3).map(Node::Store).filter(|node| *node != leader) {
            cluster.kill_node(follower)?;
        }
        feed.wait_output("this node has no leader", TIMEOUT)
    })
}

#[test]
#[ignore = "suite: interop"]
fn kernel_routes_follow_a_remote_relay_and_a_new_interface() -> Result<()> {
    in_lab("next hops of kernel routes", |lab| {
        let _cluster = cluster(lab, ExtraConfig::default())?;
        let mut clients = Clients::new(lab)?;
        let router = lab.add_hop(
            ("near", "fd00:7::7".parse()?),
            ("store", "fd00:5::7".parse()?),
        )?;
        let arguments =
            "routes --kernel --table 7 --upstream --interface v*=* -c $LAB/leasehold/admin.toml";
        let args = arguments
            .split(' ')
            .map(|arg| expand_lab_dir(lab, arg).into());
        let _routes = lab.spawn(
            router,
            &[binary().into_os_string()]
                .into_iter()
                .chain(args)
                .collect::<Vec<_>>(),
        )?;

        clients.add(1..2)?;
        for (change, expected) in [
            (
                "route add 2001:db8:1::/48 via fd00:7::1",
                "via fd00:7::1 dev up0",
            ),
            (
                "route add 2001:db8:1::9 table 7 nexthop via fe80::2 dev up0 nexthop via fe80::3 dev up0",
                "via fe80::2 dev up0",
            ),
            (
                "link add v1 up type veth peer v2; link set v2 up; address add 2001:db8:2::7/64 dev v2",
                "via fe80::1:1 dev v2",
            ),
        ] {
            lab.configure(router, change)?;
            wait_until(expected, TIMEOUT, || {
                let routes = lab.run(
                    router,
                    &["ip", "-6", "route", "show", "table", "all", "proto", "200"],
                )?;
                Ok(routes.contains(expected).then_some(()))
            })?;
        }

        Ok(())
    })
}

fn install_routes(lab: &Lab, router: Node, profile: &str) -> Result<Proc> {
    let arguments = format!("routes --kernel -c $LAB/leasehold/{profile}");
    let args = arguments
        .split(' ')
        .map(|arg| expand_lab_dir(lab, arg).into());
    let argv = Vec::from_iter([binary().into_os_string()].into_iter().chain(args));
    lab.spawn(router, &argv)
}

fn prefixes(clients: &Clients<'_>) -> BTreeSet<Ipv6Addr> {
    let all = clients.all.values();
    all.filter_map(|client| client.prefix).collect()
}

#[test]
#[ignore = "suite: system"]
fn an_outdated_node_adds_routes_but_removes_none() -> Result<()> {
    in_lab("outdated routes", |lab| {
        let mut cluster = cluster(lab, ExtraConfig::default())?;
        let mut clients = Clients::new(lab)?;
        clients.relay_to(&[Side::A]);
        let router = machine(lab)?;
        let mut routes = install_routes(lab, router, "admin.toml")?;
        clients.add(0..2)?;
        let early = prefixes(&clients);
        wait_for_routes(lab, router, &early, Instant::now())?;

        cluster.wait_caught_up(Node::Store(3))?;
        cluster.stop_node(Node::Store(3))?;
        clients.add(2..12)?;
        let all = prefixes(&clients);
        clients.release(0..2)?;
        wait_for_routes(lab, router, &prefixes(&clients), Instant::now())?;

        routes.kill()?;
        cluster.kill_node(Node::Store(1))?;
        cluster.kill_node(Node::Store(2))?;
        cluster.run(Node::Store(3))?;
        let mut routes = install_routes(lab, router, "admin-store-3.toml")?;
        routes.wait_output("may lack leases", TIMEOUT)?;
        wait_for_routes(lab, router, &all, Instant::now())?;

        cluster.run(Node::Store(1))?;
        wait_for_routes(lab, router, &prefixes(&clients), Instant::now()).map(drop)
    })
}

#[test]
#[ignore = "suite: interop"]
fn routes_that_a_backup_lacks_are_kept_until_the_frontends_have_reported() -> Result<()> {
    in_lab("restored routes", |lab| {
        let mut cluster = cluster(lab, ExtraConfig::default())?;
        let mut clients = Clients::new(lab)?;
        clients.relay_to(&[Side::A]);
        let router = machine(lab)?;
        let mut routes = install_routes(lab, router, "admin.toml")?;
        clients.add(0..2)?;
        wait_for_routes(lab, router, &prefixes(&clients), Instant::now())?;
        Disaster::StaleBackup.prepare(&mut cluster)?;
        clients.add(2..12)?;
        wait_for_routes(lab, router, &prefixes(&clients), Instant::now())?;

        for side in [Side::A, Side::B] {
            cluster.kill_node(Node::Frontend(side))?;
        }
        Disaster::StaleBackup.damage(&mut cluster)?;
        routes.kill()?;
        Disaster::StaleBackup.recover(&mut cluster)?;

        // The missing route shows when the snapshot has been applied.
        let known = format!("{}/56", clients.all[&0].prefix.unwrap());
        lab.run(router, &["ip", "-6", "route", "del", &known])?;
        let mut routes = install_routes(lab, router, "admin.toml")?;
        routes.wait_output("may lack leases", TIMEOUT)?;
        wait_for_routes(lab, router, &prefixes(&clients), Instant::now()).map(drop)
    })
}
