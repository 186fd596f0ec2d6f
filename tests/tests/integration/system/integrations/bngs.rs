//! Subscribers fail over between two real relays that share a prefix pool, and their routes follow.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::{Ipv6Addr, SocketAddrV6, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use leasehold_tests::cluster::binary;
use leasehold_tests::dhcp::{Message, Parsed, code, kind};
use leasehold_tests::netns::{Lab, Node, Prefix, Proc, Side, in_lab, wait_until};

use super::leasequery::{leasequery_config, leases_on_link};
use super::{TIMEOUT, cluster, command, expand_lab_dir, machine};

const SUBSCRIBERS: u16 = 10_000;
/// Maximum messages in flight.
const WINDOW: usize = 50;

const NETWORK: &str = r#"
frontends = ["fe-a", "fe-b"]

[[link]]
name = "lan"
prefixes = ["2001:db8:1::/64"]

[[link]]
name = "bngs"
prefixes = ["2001:db8:a::/64", "2001:db8:b::/64"]
prefix_per_relay = true
pool = [
    { addresses = "2001:db8:a:0:1::/80" },
    { addresses = "2001:db8:b:0:1::/80" },
    { prefixes = "2001:db8:f000::/36", delegated_length = 56 },
]
"#;

/// `dhcrelay`, and the socket of the subscribers behind it.
struct Bng {
    /// Its address towards the frontends.
    address: Ipv6Addr,
    segment: Prefix,
    socket: UdpSocket,
    group: SocketAddrV6,
    _relay: Proc,
}

#[derive(Clone, Default)]
struct Router {
    addresses: Vec<Prefix>,
    prefixes: Vec<Prefix>,
    server: Vec<u8>,
}

impl Bng {
    fn start(lab: &Lab, name: &str) -> Result<Self> {
        let bridge = format!("bng{name}");
        lab.add_bridge(&bridge)?;
        let address = format!("2001:db8:1::1:{name}").parse()?;
        let node = lab.add_hop(
            ("near", address),
            (&bridge, format!("2001:db8:{name}::1").parse()?),
        )?;

        let [first, second] = [Side::A, Side::B].map(|side| lab.near_address(side));
        let arguments = format!("-6 -d --no-pid -l down0 -u {first}%up0 -u {second}%up0");
        let mut relay = lab.spawn(node, &command(lab, "dhcrelay", &arguments)?)?;
        relay.wait_output("Sending on   Socket/down0", TIMEOUT)?;

        let subscribers = lab.add_client_on(&bridge)?;
        let index = lab.run(subscribers, &["cat", "/sys/class/net/eth0/ifindex"])?;
        let socket = lab.inside(subscribers, || UdpSocket::bind("[::]:546"))??;
        socket.set_read_timeout(Some(Duration::from_secs(1)))?;

        Ok(Self {
            address,
            segment: format!("2001:db8:{name}::/64").parse()?,
            socket,
            group: SocketAddrV6::new("ff02::1:2".parse()?, 547, 0, index.trim().parse()?),
            _relay: relay,
        })
    }

    /// Every router retransmits a message until it is answered. `round` tells the responses to earlier ones apart.
    fn exchange(&self, routers: &mut [Router], kind: u8, round: u8) -> Result<()> {
        for mut pending in Vec::from_iter(0..SUBSCRIBERS)
            .chunks(WINDOW)
            .map(<[u16]>::to_vec)
        {
            let started = Instant::now();
            while !pending.is_empty() {
                ensure!(started.elapsed() < TIMEOUT, "no response for {pending:?}");
                for number in &pending {
                    let message = routers[usize::from(*number)].message(
                        kind,
                        round,
                        *number,
                        started.elapsed(),
                    )?;
                    self.socket.send_to(message.bytes(), self.group)?;
                }
                self.receive(routers, round, &mut pending)?;
            }
        }
        Ok(())
    }

    fn receive(&self, routers: &mut [Router], round: u8, pending: &mut Vec<u16>) -> Result<()> {
        let mut buffer = [0; 1500];
        while !pending.is_empty()
            && let Ok(length) = self.socket.recv(&mut buffer)
        {
            let response = Parsed::from_server(&buffer[..length])?;
            let [_, own_round, number @ ..] = response.transaction_id.to_be_bytes();
            let number = u16::from_be_bytes(number);
            if own_round == round && pending.contains(&number) {
                pending.retain(|other| *other != number);
                routers[usize::from(number)] = Router {
                    addresses: response.assigned_to(code::IA_NA, 1),
                    prefixes: response.assigned_to(code::IA_PD, 1),
                    server: response.server_id().unwrap_or_default().to_vec(),
                };
            }
        }
        Ok(())
    }
}

impl Router {
    fn message(&self, kind: u8, round: u8, number: u16, elapsed: Duration) -> Result<Message> {
        let duid = [&[0, 3, 0, 1, 2, 0, 0, 0][..], &number.to_be_bytes()].concat();
        Ok(
            Message::new(kind, (u32::from(round) << 16) | u32::from(number))
                .identifiers(&duid, &self.server)
                .option(
                    code::ELAPSED_TIME,
                    u16::try_from(elapsed.as_millis() / 10)?.to_be_bytes(),
                )
                .na(1, &self.addresses)
                .pd(1, &self.prefixes),
        )
    }
}

/// Each router's only prefix. Its only address must be one of the BNG's.
fn prefixes_behind(bng: &Bng, routers: &[Router]) -> Result<Vec<Ipv6Addr>> {
    let prefix = |router: &Router| match (&router.addresses[..], &router.prefixes[..]) {
        ([address], [prefix])
            if address.address.segments()[..4] == bng.segment.address.segments()[..4] =>
        {
            Some(prefix.address)
        }
        _ => None,
    };
    let checked = routers.iter().map(|router| {
        prefix(router).with_context(|| {
            format!(
                "a router has {:?} and {:?}",
                router.addresses, router.prefixes
            )
        })
    });
    checked.collect()
}

/// The next hop of each /56 in a node's kernel.
fn routes(lab: &Lab, node: Node) -> Result<BTreeMap<Ipv6Addr, Ipv6Addr>> {
    let table = lab.inside(node, || {
        fs::read_to_string("/proc/thread-self/net/ipv6_route")
    })??;
    let address = |hex: &str| Ipv6Addr::from(u128::from_str_radix(hex, 16).unwrap());
    let delegated = table.lines().filter(|line| &line[32..36] == " 38 ");
    Ok(delegated
        .map(|line| (address(&line[..32]), address(&line[72..104])))
        .collect())
}

fn fail_over(lab: &Lab) -> Result<()> {
    let mut cluster = cluster(lab, leasequery_config(""))?;
    cluster.apply(NETWORK)?;
    let bngs = [Bng::start(lab, "a")?, Bng::start(lab, "b")?];

    let upstream = machine(lab)?;
    let profile = expand_lab_dir(lab, "$LAB/leasehold/admin.toml");
    let program = binary().display().to_string();
    let _routes = lab.spawn(upstream, &[&program, "routes", "--kernel", "-c", &profile])?;

    let mut routers = vec![Router::default(); SUBSCRIBERS.into()];
    bngs[0].exchange(&mut routers, kind::SOLICIT, 0)?;
    bngs[0].exchange(&mut routers, kind::REQUEST, 1)?;
    let prefixes = prefixes_behind(&bngs[0], &routers)?;
    ensure!(
        BTreeSet::from_iter(&prefixes).len() == routers.len(),
        "a prefix is shared"
    );

    let wait_for_routes = |bng: &Bng| {
        let expected = BTreeMap::from_iter(prefixes.iter().map(|prefix| (*prefix, bng.address)));
        wait_until("the routes to follow", TIMEOUT, || {
            Ok((routes(lab, upstream)? == expected).then_some(()))
        })
    };
    wait_for_routes(&bngs[0])?;

    // The routers rebind on the way there, and reboot on the way back.
    for (round, bng, kinds, kills_leader) in [
        (2, &bngs[1], &[kind::REBIND][..], true),
        (4, &bngs[0], &[kind::SOLICIT, kind::REQUEST], true),
        (6, &bngs[1], &[kind::REBIND], false),
    ] {
        let leader = cluster.leader()?;
        if kills_leader {
            cluster.kill_node(leader)?;
        }

        let started = Instant::now();
        if kinds[0] == kind::SOLICIT {
            routers.fill(Router::default());
        }
        for (round, kind) in (round..).zip(kinds) {
            bng.exchange(&mut routers, *kind, round)?;
        }
        let answered = started.elapsed();

        ensure!(
            prefixes_behind(bng, &routers)? == prefixes,
            "a router was renumbered"
        );
        wait_for_routes(bng)?;
        println!(
            "messages {kinds:?}, leader killed: {kills_leader}: answered after {answered:.1?}, routed after {:.1?}",
            started.elapsed()
        );

        if kills_leader {
            cluster.run(leader)?;
            cluster.wait_caught_up(leader)?;
        }
    }

    // A BNG that restarts must restore the routes of its own subscribers, and no others.
    for (bng, expected) in bngs.iter().zip([0, prefixes.len()]) {
        let leases = leases_on_link(lab, bng.segment.address)?;
        let found = prefixes.iter().filter(|it| leases.contains(it)).count();
        ensure!(found == expected, "{found} prefixes behind {}", bng.address);
    }
    Ok(())
}

#[test]
#[ignore = "suite: interop"]
fn ten_thousand_subscribers_change_relays_and_back_during_elections() -> Result<()> {
    in_lab("two BNGs", fail_over)
}
