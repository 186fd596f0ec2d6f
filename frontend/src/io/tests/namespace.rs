//! Tests that need multicast or several addresses. Each runs in its own network namespace, which requires root and
//! the `ip` command.

use std::num::NonZeroU32;
use std::process::Command;

use leasehold_frontend_core::engine::Packet;
use nix::sched::{CloneFlags, unshare};

use super::super::interface_table::InterfaceState;
use super::super::link_layer::LinkLayerResolver;
use super::super::socket::{ALL_RELAYS_AND_SERVERS, ALL_SERVERS};
use super::*;

/// Runs `test` on a thread with a temporary network namespace.
fn in_namespace(test: impl FnOnce() + Send) {
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            unshare(CloneFlags::CLONE_NEWNET).expect("this test needs root");
            // Disable DAD, so that addresses are usable immediately.
            std::fs::write("/proc/sys/net/ipv6/conf/all/accept_dad", "0").unwrap();
            std::fs::write("/proc/sys/net/ipv6/conf/default/accept_dad", "0").unwrap();
            ip("link set lo up");
            test();
        });
        if let Err(panic) = thread.join() {
            std::panic::resume_unwind(panic);
        }
    });
}

/// Runs `ip` in the calling thread's namespace.
fn ip(arguments: &str) {
    let output = Command::new("ip")
        .args(arguments.split(' '))
        .output()
        .expect("the ip command is installed");
    assert!(
        output.status.success(),
        "ip {arguments}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
}

/// A pair of connected interfaces, both up.
fn veth(one: &str, other: &str) {
    ip(&format!("link add {one} type veth peer name {other}"));
    ip(&format!("link set {one} up"));
    ip(&format!("link set {other} up"));
}

fn any_address() -> SocketConfig {
    let local = SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, 0, 0, 0);
    SocketConfig {
        local,
        ..SocketConfig::default()
    }
}

fn index_of(name: &str) -> u32 {
    nix::net::if_::if_nametoindex(name).unwrap()
}

fn send(client: &UdpSocket, bytes: &[u8], group: Ipv6Addr, port: u16, interface: &str) {
    let to = SocketAddrV6::new(group, port, 0, index_of(interface));
    // The link-local address appears shortly after the link.
    wait_until("the datagram can be sent", || {
        client.send_to(bytes, to).is_ok()
    });
}

#[test]
#[ignore = "suite: system"]
fn reply_source_is_request_destination() {
    in_namespace(|| {
        ip("address add fd00::1/128 dev lo");
        ip("address add fd00::2/128 dev lo");
        // Even on loopback, a new address is briefly tentative and cannot be bound.
        for address in ["fd00::1", "fd00::2"] {
            wait_until("the address is usable", || {
                UdpSocket::bind((address, 0)).is_ok()
            });
        }
        let (handler, seen, _) = echo();
        let server = serve(&any_address(), handler);
        // By default the kernel would answer fd00::1 from fd00::1.
        let client = client("fd00::1".parse().unwrap());
        let second: Ipv6Addr = "fd00::2".parse().unwrap();
        client
            .send_to(b"renew", (second, server.address.port()))
            .unwrap();
        let (bytes, from) = receive(&client);
        assert_eq!((bytes, *from.ip()), (b"renew".to_vec(), second));
        assert_eq!(seen.recv_timeout(TIMEOUT).unwrap().destination, second);
        server.thread.stop().unwrap();
    });
}

// Covers SV-101.
#[test]
#[ignore = "suite: system"]
fn multicast_is_served_only_on_configured_interfaces() {
    in_namespace(|| {
        veth("server0", "client0");
        veth("server1", "client1");
        let socket = Arc::new(ServerSocket::open(&any_address()).unwrap());
        let port = socket.local_addr().port();
        let waker = Waker::new().unwrap();
        let interface = InterfaceConfig {
            name: "server0".to_owned(),
            clients: true,
            site: false,
        };
        let mut monitor =
            InterfaceMonitor::start(Arc::clone(&socket), vec![interface], waker.clone()).unwrap();
        wait_until("the link is up", || {
            monitor.scan();
            monitor.table().health()[0].can_serve()
        });
        let (handler, seen, _) = echo();
        let server = serve_on(socket, monitor.table(), waker, handler);
        let client = client(Ipv6Addr::UNSPECIFIED);
        // Another socket's membership on another interface must not deliver packets to the handler.
        let other = socket2::SockRef::from(&client);
        other
            .join_multicast_v6(&ALL_RELAYS_AND_SERVERS, index_of("server1"))
            .unwrap();
        send(
            &client,
            b"not for us",
            ALL_RELAYS_AND_SERVERS,
            port,
            "client1",
        );
        send(&client, b"not joined", ALL_SERVERS, port, "client0");
        send(&client, b"solicit", ALL_RELAYS_AND_SERVERS, port, "client0");
        let seen = seen.recv_timeout(TIMEOUT).unwrap();
        assert_eq!(seen.bytes, b"solicit");
        assert_eq!(
            (seen.destination, seen.interface_index),
            (ALL_RELAYS_AND_SERVERS, index_of("server0"))
        );
        let (bytes, from) = receive(&client);
        assert_eq!((bytes, from.port()), (b"solicit".to_vec(), port));
        assert!(from.ip().is_unicast_link_local());
        assert_eq!(
            from.scope_id(),
            index_of("client0"),
            "the answer came by the client's own link"
        );
        let health = &monitor.table().health()[0];
        assert_eq!(
            (health.datagrams_received, health.index.map(NonZeroU32::get)),
            (1, Some(index_of("server0")))
        );
        server.thread.stop().unwrap();
        assert_eq!(
            server.stats.counts().datagrams_not_joined,
            1,
            "a membership of another process"
        );
    });
}

#[test]
#[ignore = "suite: system"]
fn an_interface_that_appears_later_vanishes_or_loses_ipv6_is_joined_again() {
    in_namespace(|| {
        let socket = Arc::new(ServerSocket::open(&any_address()).unwrap());
        let port = socket.local_addr().port();
        let waker = Waker::new().unwrap();
        let interface = InterfaceConfig {
            name: "server0".to_owned(),
            clients: true,
            site: true,
        };
        let mut monitor =
            InterfaceMonitor::start(Arc::clone(&socket), vec![interface], waker.clone()).unwrap();
        let table = monitor.table();
        let state = || (table.health()[0].state, table.health()[0].joined);
        assert_eq!(state(), (InterfaceState::Absent, false));
        assert!(!monitor.scan(), "nothing has changed");
        let (handler, seen, _) = echo();
        let server = serve_on(socket, monitor.table(), waker, handler);
        let client = client(Ipv6Addr::UNSPECIFIED);
        let assert_receives = |round: &str, monitor: &mut InterfaceMonitor| {
            wait_until("the interface serves", || {
                monitor.scan();
                state() == (InterfaceState::Up, true)
            });
            for group in [ALL_RELAYS_AND_SERVERS, ALL_SERVERS] {
                send(&client, round.as_bytes(), group, port, "client0");
                let seen = seen.recv_timeout(TIMEOUT).unwrap();
                assert_eq!(
                    (seen.bytes.as_slice(), seen.destination),
                    (round.as_bytes(), group)
                );
                assert_eq!(seen.interface_index, index_of("server0"));
            }
        };

        let generation = table.generation();
        veth("server0", "client0");
        assert_receives("appeared", &mut monitor);
        assert!(table.generation() > generation);
        let index = index_of("server0");

        ip("link delete server0");
        assert!(monitor.scan());
        assert_eq!(state(), (InterfaceState::Absent, false));
        veth("server0", "client0");
        assert_ne!(index_of("server0"), index);
        assert_receives("came back", &mut monitor);

        // An MTU below 1,280 disables IPv6. The interface keeps its index but loses its groups.
        ip("link set server0 mtu 1000");
        assert!(monitor.scan());
        assert!(!table.health()[0].joined);
        let problem = table.health()[0].problem.clone().unwrap();
        assert!(
            problem.contains("server0") && problem.contains("1280"),
            "{problem}"
        );
        ip("link set server0 mtu 1500");
        assert_receives("has IPv6 again", &mut monitor);

        ip("link set client0 down");
        wait_until("carrier loss is detected", || {
            monitor.scan();
            state().0 == InterfaceState::NoCarrier
        });
        ip("link set server0 down");
        monitor.scan();
        assert_eq!(state().0, InterfaceState::Down);
        ip("link set server0 up");
        ip("link set client0 up");
        assert_receives("up again", &mut monitor);
        server.thread.stop().unwrap();
    });
}

#[test]
#[ignore = "suite: system"]
fn monitor_thread_detects_interface_and_stops_on_drop() {
    in_namespace(|| {
        let socket = Arc::new(ServerSocket::open(&any_address()).unwrap());
        let interface = InterfaceConfig {
            name: "server0".to_owned(),
            clients: true,
            site: false,
        };
        let monitor =
            InterfaceMonitor::start(socket, vec![interface], Waker::new().unwrap()).unwrap();
        let table = monitor.table();
        let thread = monitor.spawn(Duration::from_millis(5)).unwrap();
        veth("server0", "client0");
        wait_until("the thread has joined", || table.health()[0].can_serve());
        drop(thread);
    });
}

#[test]
#[ignore = "suite: system"]
fn patterns_follow_interfaces_and_yield_to_exact_names() {
    in_namespace(|| {
        let socket = Arc::new(ServerSocket::open(&any_address()).unwrap());
        let entries = ["vlan*", "vlan2", "*"].map(|name| InterfaceConfig {
            name: name.to_owned(),
            clients: true,
            site: false,
        });
        let mut monitor =
            InterfaceMonitor::start(socket, entries.into(), Waker::new().unwrap()).unwrap();
        let mut scan = || {
            monitor.scan();
            let ours = monitor
                .table()
                .health()
                .into_iter()
                .filter(|found| found.config.name.starts_with('v'));
            ours.map(|found| format!("{} {} {}", found.entry, found.config.name, found.joined))
                .collect::<Vec<_>>()
        };
        let empty = ["0 vlan* false", "1 vlan2 false"];
        assert_eq!(scan(), empty);
        veth("vlan1", "vlan2");
        ip("address add 192.0.2.1/24 dev vlan1 label vlan1:0");
        assert_eq!(scan(), ["0 vlan1 true", "1 vlan2 true"]);
        ip("link delete vlan1");
        assert_eq!(scan(), ["0 vlan1 false", "1 vlan2 false"]);

        // A deleted interface stays listed for a minute.
        let pause = || std::thread::sleep(Duration::from_secs(1));
        assert!((0..90).inspect(|_| pause()).any(|_| scan() == empty));
    });
}

#[test]
#[ignore = "suite: system"]
fn messages_wait_in_order_for_neighbour_discovery() {
    in_namespace(|| {
        veth("server0", "client0");
        ip("address add fe80::1/64 dev server0 nodad");
        ip("ntable change name ndisc_cache dev server0 retrans 600000");

        let mut resolver = LinkLayerResolver::open().unwrap();
        let at = LocalTime::from_millis;
        let packet = |host, bytes| Packet {
            bytes,
            source: Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, host),
            source_port: 546,
            destination: ALL_RELAYS_AND_SERVERS,
            interface_index: index_of("server0"),
            link_layer: None,
        };
        let ready = |resolver: &mut LinkLayerResolver, ms| {
            let messages = resolver.take_ready(at(ms));
            messages
                .iter()
                .map(|message| (message.packet().bytes[0], message.packet().link_layer))
                .collect::<Vec<_>>()
        };

        wait_until("a probe can be sent", || {
            resolver.resolve(at(0), packet(7, &[1])).is_none()
        });
        assert!(resolver.resolve(at(0), packet(8, &[2])).is_none());
        assert_eq!(ready(&mut resolver, 5), []);

        ip("neighbour replace fe80::7 dev server0 lladdr 02:02:02:02:02:02");
        assert!(resolver.resolve(at(6), packet(7, &[3])).is_none());
        assert_eq!(
            ready(&mut resolver, 10),
            [(1, Some([2; 6])), (3, Some([2; 6]))]
        );
        assert_eq!(
            resolver
                .resolve(at(11), packet(7, &[4]))
                .unwrap()
                .link_layer,
            Some([2; 6])
        );

        assert!(resolver.resolve(at(12), packet(8, &[5])).is_none());
        assert_eq!(
            ready(&mut resolver, 1500),
            [(2, None)],
            "the Renew is dropped"
        );

        assert!(
            (0..2000).any(|_| resolver.resolve(at(2000), packet(8, &[1])).is_some()),
            "the queue is bounded"
        );
        assert!(resolver.resolve(at(2000), packet(8, &[5])).is_none());
        assert_eq!(ready(&mut resolver, 60_000), [], "outdated after a stall");
        assert_eq!(resolver.next_deadline(), None);
    });
}

/// Sends replies to many nonexistent neighbours before answering the client.
struct GhostResponder;

/// Enough unresolved neighbours to overflow the default send buffer, but not the neighbour table.
const GHOST_COUNT: u16 = 400;

impl PacketHandler for GhostResponder {
    fn handle(&mut self, _: LocalTime, packet: &Received<'_>, out: &mut Outbox) {
        let interface_index = packet.interface_index;
        for number in 0..GHOST_COUNT {
            let ghost = Ipv6Addr::new(0xfe80, 0, 0, 0, 0xdead, 0, 0, number);
            let destination = SocketAddrV6::new(ghost, 546, 0, 0);
            assert!(out.push(
                &[0; 200],
                ReplyPath {
                    destination,
                    interface_index,
                    source: None
                }
            ));
        }
        assert!(out.push(
            b"you",
            ReplyPath {
                destination: packet.source,
                interface_index,
                source: None
            }
        ));
    }

    fn tick(&mut self, _: LocalTime, _: &mut Outbox) {}

    fn send_limit(&self) -> SendLimit {
        SendLimit::NONE
    }

    fn next_deadline(&self) -> Option<LocalTime> {
        None
    }
}

// Covers SEC-06.
#[test]
#[ignore = "suite: system"]
fn replies_to_spoofed_addresses_do_not_block_real_clients() {
    in_namespace(|| {
        veth("server0", "client0");
        let socket = Arc::new(ServerSocket::open(&any_address()).unwrap());
        let port = socket.local_addr().port();
        let waker = Waker::new().unwrap();
        let interface = InterfaceConfig {
            name: "server0".to_owned(),
            clients: true,
            site: false,
        };
        let mut monitor =
            InterfaceMonitor::start(Arc::clone(&socket), vec![interface], waker.clone()).unwrap();
        wait_until("the link is up", || {
            monitor.scan();
            monitor.table().health()[0].can_serve()
        });
        let server = serve_on(socket, monitor.table(), waker, GhostResponder);
        let client = client(Ipv6Addr::UNSPECIFIED);
        send(&client, b"solicit", ALL_RELAYS_AND_SERVERS, port, "client0");
        assert_eq!(receive(&client).0, b"you");
        server.thread.stop().unwrap();
        let counts = server.stats.counts();
        assert_eq!((counts.replies_blocked, counts.replies_failed), (0, 0));
    });
}
