//! Routes of delegated prefixes in a router's kernel, and at its BGP neighbour through the examples of deploy/.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::net::Ipv6Addr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use leasehold_tests::cluster::binary;
use leasehold_tests::interop::Added;
use leasehold_tests::netns::{Lab, Node, Proc, Side, in_lab};

use super::clients::Clients;
use super::{PATIENCE, cluster, command, file, in_folder, machine};

const NEIGHBOUR: Node = Node::Frontend(Side::A);
const NEIGHBOUR_CONFIG: &str = "
router id 192.0.2.1;
protocol device {}
protocol kernel { ipv6 { export all; }; }
protocol bgp { local as 64500; neighbor 2001:db8:1::7 as 64501; ipv6 { import all; export none; }; }
";

/// Waits until a kernel has routes for exactly these prefixes.
fn wait_for_routes(lab: &Lab, node: Node, wanted: &BTreeSet<Ipv6Addr>, since: Instant) -> Result<Duration> {
    loop {
        let table = lab.inside(node, || fs::read_to_string("/proc/thread-self/net/ipv6_route"))??;
        let of_prefixes = table.lines().filter(|line| &line[32..36] == " 38 ");
        let there: BTreeSet<Ipv6Addr> =
            of_prefixes.map(|line| u128::from_str_radix(&line[..32], 16).unwrap().into()).collect();
        if there == *wanted {
            return Ok(since.elapsed());
        }
        ensure!(
            since.elapsed() < PATIENCE,
            "{node} has {} routes, and should have {}",
            there.len(),
            wanted.len()
        );
        std::thread::sleep(Duration::from_millis(2));
    }
}

fn bird(lab: &Lab, node: Node, config: &str) -> Result<Proc> {
    let config = file(lab, &format!("bird-{node}.conf"), config)?;
    lab.spawn(node, &command(lab, "bird", &format!("-f -c {config} -s $LAB/bird-{node}.socket"))?)
}

/// FRR insists on a group of its own, which it finds in a private copy of /etc/group.
fn frr(lab: &Lab, node: Node) -> Result<Vec<Proc>> {
    file(lab, "group", "root:x:0:\nfrrvty:x:999:root\n")?;
    let private =
        in_folder(lab, "mount --bind $LAB/group /etc/group && mount -t tmpfs none /var/tmp && exec \"$@\"");
    let start = |(daemon, config): (&str, &str)| {
        let config = file(lab, &format!("{daemon}.conf"), config)?;
        let files = format!("-f {config} -i $LAB/{daemon}.pid -z $LAB/zebra.socket --vty_socket $LAB");
        let wrapper = ["unshare", "--mount", "sh", "-c", &private, "sh"].map(OsString::from).to_vec();
        lab.spawn(node, &[wrapper, command(lab, daemon, &format!("-u root -g root -P 0 {files}"))?].concat())
    };
    [("zebra", ""), ("bgpd", include_str!("../../../../../deploy/examples/frr.conf"))]
        .into_iter()
        .map(start)
        .collect()
}

fn routes_follow(lab: &Lab, daemon: &str, start: impl Fn(Node) -> Result<Vec<Proc>>) -> Result<()> {
    let (mut cluster, mut clients, router) =
        (cluster(lab, Added::default())?, Clients::new(lab)?, machine(lab)?);
    let _daemons = (bird(lab, NEIGHBOUR, NEIGHBOUR_CONFIG)?, start(router)?);
    let admin = in_folder(lab, "$LAB/leasehold/admin.toml");
    let words = [binary().into_os_string(), "routes".into(), "--kernel".into(), "-c".into(), admin.into()];
    let mut routes = lab.spawn(router, &words)?;
    let both = |clients: &Clients<'_>, since| {
        let wanted = clients.all.values().filter_map(|client| client.prefix).collect();
        anyhow::Ok([
            wait_for_routes(lab, router, &wanted, since)?,
            wait_for_routes(lab, NEIGHBOUR, &wanted, since)?,
        ])
    };
    clients.come(0..1000)?;
    both(&clients, Instant::now())?;
    let mut times = [Vec::new(), Vec::new()];
    for number in 1000..1021 {
        clients.come(number..number + 1)?;
        times.iter_mut().zip(both(&clients, Instant::now())?).for_each(|(all, time)| all.push(time));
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
    clients.leave(0..21)?;
    let began = Instant::now();
    let _routes = lab.spawn(router, &words)?;
    println!("{daemon}: from the command's start to 1,000 routes: {:.0?}", both(&clients, began)?);

    // Whichever node the router follows is cut off in one of these rounds, as the leader or not.
    for number in 1..=3 {
        let node = Node::Store(number);
        lab.cut(node, "eth1")?;
        let first = 2000 + u16::from(number);
        clients.come(first..first + 1)?;
        println!(
            "{daemon}: with {node} cut off, from a Reply to its route: {:.0?}",
            both(&clients, Instant::now())?
        );
        lab.heal(node)?;
        cluster.wait_caught_up(node)?;
    }
    Ok(())
}

#[test]
#[ignore = "needs root"]
fn bird_announces_the_delegated_prefixes_through_failures() -> Result<()> {
    in_lab("routes through BIRD", |lab| {
        let example = include_str!("../../../../../deploy/examples/bird.conf");
        routes_follow(lab, "BIRD", |router| Ok(vec![bird(lab, router, example)?]))
    })
}

#[test]
#[ignore = "needs root"]
fn frr_announces_the_delegated_prefixes_through_failures() -> Result<()> {
    in_lab("routes through FRR", |lab| routes_follow(lab, "FRR", |router| frr(lab, router)))
}

#[test]
#[ignore = "needs root"]
fn the_feed_tells_of_a_wrong_link_a_foreign_revision_and_a_leader_without_followers() -> Result<()> {
    in_lab("the feed of routes", |lab| {
        let mut cluster = cluster(lab, Added::default())?;
        let leader = cluster.leader()?;
        let Node::Store(number) = leader else { unreachable!() };
        let routes = |arguments: &str| {
            let arguments = format!("routes -c $LAB/leasehold/admin-store-{number}.toml {arguments}");
            let words = arguments.split(' ').map(|word| in_folder(lab, word).into());
            lab.spawn(Node::Core, &[binary().into_os_string()].into_iter().chain(words).collect::<Vec<_>>())
        };
        routes("--interface eth0=lann")?.wait_output("no link `lann`", PATIENCE)?;
        let mut feed = routes("--after 1.999999")?;
        feed.wait_output("reset", PATIENCE)?;
        for follower in (1..=3).map(Node::Store).filter(|node| *node != leader) {
            cluster.kill_node(follower)?;
        }
        feed.wait_output("this node has no leader", PATIENCE)
    })
}
