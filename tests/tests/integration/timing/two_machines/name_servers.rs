//! The machines are addressed by name, and the first name server fails together with one of them.

use std::net::{Ipv6Addr, UdpSocket};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use leasehold_tests::netns::{Lab, Node, Side, in_lab, wait_until};

use super::TIMEOUT;
use super::clients::{Clients, Group};
use super::machine::Machine;
use super::servers::Server;

/// The names are in the second search domain, so that each lookup needs two queries.
const RESOLVER: &str = "printf 'search a.test b.test\\nnameserver 127.0.0.1\\nnameserver ::1\\n' >resolv.conf; \
     echo 'hosts: files dns' >nsswitch.conf; \
     for file in resolv.conf nsswitch.conf; do mount --bind $file /etc/$file; done";
const NAMES: [(&[u8], Side); 2] = [
    (b"\x05first\x01b\x04test\0", Side::A),
    (b"\x06second\x01b\x04test\0", Side::B),
];

/// Half of the time in which a takeover must serve clients.
const RESTART_MAX: Duration = Duration::from_millis(7_500);

type Zone = Vec<(&'static [u8], Ipv6Addr)>;

/// A name server on a machine's loopback interface.
struct NameServer {
    /// Keeps the port open, so that queries time out once nothing reads them.
    _socket: UdpSocket,
    is_answering: Option<Arc<()>>,
}

impl NameServer {
    fn start(machine: &Machine<'_>, address: &'static str) -> Result<Self> {
        let mut zone = Zone::new();
        for (name, side) in NAMES {
            zone.push((name, machine.lab.store_address(Node::Frontend(side))?));
        }

        let socket = machine
            .lab
            .inside(machine.node(), || UdpSocket::bind(address))??;
        socket.set_read_timeout(Some(Duration::from_millis(100)))?;
        let is_answering = Arc::new(());
        let (own_socket, flag) = (socket.try_clone()?, Arc::downgrade(&is_answering));
        std::thread::spawn(move || serve(&own_socket, &zone, &flag));

        Ok(Self {
            _socket: socket,
            is_answering: Some(is_answering),
        })
    }
}

fn serve(socket: &UdpSocket, zone: &Zone, is_answering: &Weak<()>) {
    let mut query = [0; 512];
    while is_answering.strong_count() > 0 {
        if let Ok((len, from)) = socket.recv_from(&mut query) {
            let _ = socket.send_to(&response(&query[..len], zone), from);
        }
    }
}

/// Answers a query that has only a question (RFC 1035 §4.1).
fn response(query: &[u8], zone: &Zone) -> Vec<u8> {
    const NXDOMAIN: u8 = 3;
    const AAAA_IN: [u8; 4] = [0, 28, 0, 1];
    let (name, kind) = query[12..].split_at(query.len() - 16);

    let mut response = query.to_vec();
    response[2..4].copy_from_slice(&[0x85, 0x80]);
    match zone.iter().find(|(known, _)| *known == name) {
        None => response[3] |= NXDOMAIN,
        Some((_, address)) if kind == AAAA_IN => {
            response[7] = 1;
            response.extend([name, kind, &[0, 0, 0, 60, 0, 16], &address.octets()].concat());
        }
        Some(_) => {}
    }
    response
}

fn set_up(first: &mut Machine<'_>, second: &mut Machine<'_>) -> Result<()> {
    first.run("$0 init --dir . --address first --prefix 2001:db8:2::/64 --relay-interface eth0 --delegate 2001:db8:f000::/36")?;
    Server::Leasehold.start(first)?;
    first.run("$0 network apply network.toml -c admin.toml")?;

    for (role, options) in [
        ("store", "--address second"),
        ("frontend", "--relay-interface eth0"),
    ] {
        let token = first.run(&format!(
            "$0 token create --role {role} -c admin.toml | grep ^lh1-"
        ))?;
        second.run(&format!("$0 join {} --dir . {options}", token.trim()))?;
    }
    Server::Leasehold.start(second)?;

    second.services[0].wait_output("has joined the cluster", TIMEOUT)?;
    second.services[1].wait_output("leases_loaded", TIMEOUT)?;
    wait_until("a healthy pair", TIMEOUT, || {
        Ok(second.run("$0 status --check -c admin.toml").ok().map(drop))
    })
}

fn command(machine: &Machine<'_>, arguments: &str) -> Result<String> {
    let started = Instant::now();
    let output = machine.run(&format!("$0 {arguments} -c admin.toml"));
    println!("`{arguments}` took {:.1?}", started.elapsed());
    output
}

/// Restarts the service at this index, and checks how soon the frontend is connected again.
fn restart(machine: &mut Machine<'_>, service: usize, role: &str) -> Result<()> {
    let connections = |machine: &Machine<'_>| {
        machine.services[1]
            .output()
            .matches("store_connected")
            .count()
    };
    let before = if role == "store" {
        connections(machine)
    } else {
        0
    };

    machine.services.remove(service).kill()?;
    let started = Instant::now();
    let process = machine.spawn(&format!("$0 {role} -c {role}.toml"), &[])?;
    machine.services.insert(service, process);

    wait_until("the frontend to connect", TIMEOUT, || {
        Ok((connections(machine) > before).then_some(()))
    })?;
    let elapsed = started.elapsed();
    println!("the frontend connected {elapsed:.1?} after the {role} restarted");
    ensure!(elapsed < RESTART_MAX, "that is too late");
    Ok(())
}

fn lose_first_name_server(lab: &Lab) -> Result<()> {
    let mut lost = Machine::new(lab, Side::A)?;
    let mut survivor = Machine::new(lab, Side::B)?;
    let mut primaries = Vec::new();
    let mut secondaries = Vec::new();
    for machine in [&lost, &survivor] {
        machine.run(RESOLVER)?;
        primaries.push(NameServer::start(machine, "127.0.0.1:53")?);
        secondaries.push(NameServer::start(machine, "[::1]:53")?);
    }
    set_up(&mut lost, &mut survivor)?;

    let mut clients = Clients::new(lab)?;
    clients.serve(&[Group::Rebooted], TIMEOUT)?;
    Server::Leasehold.wait_replicated(&survivor, clients.leases().len())?;

    lost.power_off()?;
    for server in &mut primaries {
        drop(server.is_answering.take());
    }

    command(&survivor, "status --stale")?;
    command(&survivor, "recover --lost store-1 --yes")?;
    command(&survivor, "status")?;
    ensure!(command(&survivor, "find 2001:db8:2::/64")?.contains("ACTIVE"));

    restart(&mut survivor, 0, "store")?;
    restart(&mut survivor, 1, "frontend")?;
    let waits = clients.serve(&[Group::Rebooted, Group::New], TIMEOUT)?;
    ensure!(waits.iter().all(Option::is_some), "clients are not served");
    Ok(())
}

#[test]
#[ignore = "suite: timing"]
fn the_survivor_works_without_its_first_name_server() {
    in_lab(
        "the_survivor_works_without_its_first_name_server",
        lose_first_name_server,
    )
    .unwrap_or_else(|error| panic!("{error:?}"));
}
