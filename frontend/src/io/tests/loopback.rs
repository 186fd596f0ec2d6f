//! The packet thread on ephemeral loopback ports. Needs neither root nor multicast.

use std::collections::BTreeSet;

use leasehold_frontend_core::codec::wire::msg::RELAY_REPLY;
use nix::errno::Errno;

use super::super::clock;
use super::super::packet_loop::PacketLoopError;
use super::super::receive::{DATAGRAM_LEN_MAX, RecvBatch};
use super::super::senders::{Round, Senders};
use super::super::socket::SocketError;
use super::*;

// Covers SV-102.
#[test]
fn answer_returns_to_source_with_correct_packet_info() {
    let (handler, seen, _) = echo();
    let server = serve(&loopback_any_port(), handler);
    let client = client(Ipv6Addr::LOCALHOST);
    client.send_to(b"solicit", server.address).unwrap();
    assert_eq!(receive(&client), (b"solicit".to_vec(), server.address));
    let seen = seen.recv_timeout(TIMEOUT).unwrap();
    assert_eq!(seen.bytes, b"solicit");
    assert_eq!(
        std::net::SocketAddr::V6(seen.source),
        client.local_addr().unwrap()
    );
    assert_eq!(seen.destination, Ipv6Addr::LOCALHOST);
    assert_eq!(
        seen.interface_index,
        nix::net::if_::if_nametoindex("lo").unwrap()
    );
    server.thread.stop().unwrap();
}

#[test]
fn every_datagram_of_many_batches_is_answered_once() {
    const COUNT: u32 = 2_000;
    const IN_FLIGHT: u32 = 100;
    let (handler, _seen, _) = echo();
    let server = serve(&loopback_any_port(), handler);
    let client = client(Ipv6Addr::LOCALHOST);
    let mut answered = BTreeSet::new();
    for number in 0..COUNT {
        client
            .send_to(&number.to_be_bytes(), server.address)
            .unwrap();
        if number % IN_FLIGHT == IN_FLIGHT - 1 {
            for _ in 0..IN_FLIGHT {
                assert!(answered.insert(receive(&client).0), "answered twice");
            }
        }
    }
    assert_eq!(
        answered,
        (0..COUNT).map(|n| n.to_be_bytes().to_vec()).collect()
    );
    server.thread.stop().unwrap();
    let counts = server.stats.counts();
    assert_eq!(
        (counts.datagrams_handled, counts.replies_sent),
        (u64::from(COUNT), u64::from(COUNT))
    );
    assert!((1..=u64::from(COUNT)).contains(&counts.batches_received));
    assert_eq!(
        counts.datagrams_on_unlisted_interfaces,
        u64::from(COUNT),
        "no interface is configured"
    );
    assert_eq!(
        (
            counts.replies_failed,
            counts.receive_errors,
            counts.datagrams_truncated
        ),
        (0, 0, 0)
    );
}

// Covers SEC-06.
#[test]
fn an_oversize_datagram_is_dropped_and_counted() {
    let (handler, _seen, _) = echo();
    let server = serve(&loopback_any_port(), handler);
    let client = client(Ipv6Addr::LOCALHOST);
    for len in [DATAGRAM_LEN_MAX + 1, 60_000] {
        client.send_to(&vec![7; len], server.address).unwrap();
    }
    let longest = vec![8; DATAGRAM_LEN_MAX];
    client.send_to(&longest, server.address).unwrap();
    assert_eq!(receive(&client).0, longest);
    assert_eq!(server.stats.counts().datagrams_truncated, 2);
    server.thread.stop().unwrap();
}

// Covers R4.
#[test]
fn replies_past_send_deadline_are_withheld() {
    let (handler, _seen, may_send) = echo();
    may_send.store(false, Ordering::SeqCst);
    let server = serve(&loopback_any_port(), handler);
    let client = client(Ipv6Addr::LOCALHOST);
    client.send_to(b"too late", server.address).unwrap();
    wait_until("the reply is counted as withheld", || {
        server.stats.counts().replies_withheld == 1
    });
    may_send.store(true, Ordering::SeqCst);
    client.send_to(b"in time", server.address).unwrap();
    assert_eq!(receive(&client).0, b"in time");
    server.thread.stop().unwrap();
    assert_eq!(server.stats.counts().replies_sent, 1);
}

/// Echoes all datagrams except empty ones.
struct Standby(Echo);

impl PacketHandler for Standby {
    const IS_SERVER: bool = true;

    fn handle(&mut self, now: LocalTime, packet: &Received<'_>, out: &mut Outbox) {
        if !packet.bytes.is_empty() {
            self.0.handle(now, packet, out);
        }
    }

    fn tick(&mut self, _: LocalTime, _: &mut Outbox) {}

    fn send_limit(&self) -> SendLimit {
        SendLimit::NONE
    }

    fn next_deadline(&self) -> Option<LocalTime> {
        None
    }
}

#[test]
fn standby_receives_every_datagram_and_still_answers() {
    let server = serve(&loopback_any_port(), Standby(echo().0));
    let client = client(Ipv6Addr::LOCALHOST);
    for _ in 0..60 {
        client.send_to(&[], server.address).unwrap();
        std::thread::sleep(Duration::from_millis(3));
    }
    wait_until("all are handled", || {
        server.stats.counts().datagrams_handled == 60
    });
    client.send_to(b"retransmission", server.address).unwrap();
    assert_eq!(receive(&client).0, b"retransmission");
    server.thread.stop().unwrap();
}

/// Answers each packet three times: from an address that this machine does not have, correctly, and through an
/// interface that does not exist.
struct Misaddressed;

impl PacketHandler for Misaddressed {
    fn handle(&mut self, _: LocalTime, packet: &Received<'_>, out: &mut Outbox) {
        let path = ReplyPath {
            destination: packet.source,
            interface_index: 0,
            source: packet.reply_source(),
        };
        out.push(
            b"foreign source",
            ReplyPath {
                source: Some("2001:db8::1".parse().unwrap()),
                ..path
            },
        );
        out.push(b"good", path);
        out.push(
            b"no such interface",
            ReplyPath {
                interface_index: 1 << 30,
                ..path
            },
        );
    }

    fn tick(&mut self, _: LocalTime, _: &mut Outbox) {}

    fn send_limit(&self) -> SendLimit {
        SendLimit::NONE
    }

    fn next_deadline(&self) -> Option<LocalTime> {
        None
    }
}

#[test]
fn failed_reply_does_not_block_others() {
    let server = serve(&loopback_any_port(), Misaddressed);
    let client = client(Ipv6Addr::LOCALHOST);
    for _ in 0..10 {
        client.send_to(b"?", server.address).unwrap();
        assert_eq!(receive(&client).0, b"good");
    }
    wait_until("all failures are counted", || {
        server.stats.counts().replies_failed == 20
    });
    server.thread.stop().unwrap();
    assert_eq!(server.stats.counts().replies_sent, 10);
    let failures = server.stats.send_failures();
    let reasons: Vec<_> = failures
        .iter()
        .map(|f| (f.errno, f.explicit_source, f.count))
        .collect();
    assert_eq!(
        reasons,
        [(Errno::ENODEV, true, 10), (Errno::EINVAL, true, 10)]
    );
}

/// Ignores packets. Each tick forwards the numbers sent by the test and reports any deadline reached.
struct Ticker {
    inbox: Receiver<u32>,
    outbox: Sender<u32>,
    deadlines_left: u32,
    deadline: LocalTime,
    reached: Sender<Reached>,
}

impl PacketHandler for Ticker {
    fn handle(&mut self, _: LocalTime, _: &Received<'_>, _: &mut Outbox) {}

    fn tick(&mut self, now: LocalTime, _: &mut Outbox) {
        for number in self.inbox.try_iter() {
            self.outbox.send(number).unwrap();
        }
        if self.deadlines_left > 0 && now >= self.deadline {
            self.reached.send((self.deadline, now)).unwrap();
            self.deadlines_left -= 1;
            self.deadline = now + Duration::from_millis(2);
        }
    }

    fn send_limit(&self) -> SendLimit {
        SendLimit::NONE
    }

    fn next_deadline(&self) -> Option<LocalTime> {
        (self.deadlines_left > 0).then_some(self.deadline)
    }
}

/// A deadline and the time at which it fired.
type Reached = (LocalTime, LocalTime);

fn ticker(deadlines_left: u32) -> (Ticker, Sender<u32>, Receiver<u32>, Receiver<Reached>) {
    let (tx, inbox) = channel();
    let (outbox, rx) = channel();
    let (reached, fired) = channel();
    (
        Ticker {
            inbox,
            outbox,
            deadlines_left,
            deadline: clock::now(),
            reached,
        },
        tx,
        rx,
        fired,
    )
}

#[test]
fn wake_triggers_tick_that_sees_prior_writes() {
    let (handler, tx, rx, _fired) = ticker(0);
    let server = serve(&loopback_any_port(), handler);
    for number in 0..50 {
        let wakeups = server.stats.counts().wakeups;
        tx.send(number).unwrap();
        server.waker.wake();
        assert_eq!(rx.recv_timeout(TIMEOUT), Ok(number));
        // A spurious tick could have delivered the number, so check the wake-up count too.
        wait_until("the wake-up is taken", || {
            server.stats.counts().wakeups > wakeups
        });
    }
    server.thread.stop().unwrap();
}

#[test]
fn deadline_triggers_tick_without_packets() {
    // If deadlines were ignored, one tick per second would take ten times the test's timeout.
    const COUNT: usize = 100;
    let (handler, _tx, _rx, fired) = ticker(100);
    let server = serve(&loopback_any_port(), handler);
    let mut reached = Vec::new();
    wait_until("all deadlines are reached", || {
        reached.extend(fired.try_iter());
        reached.len() == COUNT
    });
    assert!(reached.iter().all(|(deadline, now)| now >= deadline));
    server.thread.stop().unwrap();
}

#[test]
fn stop_ends_idle_thread_and_returns_handler() {
    let (handler, _tx, _rx, _fired) = ticker(7);
    let server = serve(
        &loopback_any_port(),
        Ticker {
            deadline: LocalTime::NEVER,
            ..handler
        },
    );
    assert!(!server.thread.is_finished());
    assert_eq!(server.thread.stop().unwrap().deadlines_left, 7);
}

struct Panics;

impl PacketHandler for Panics {
    fn handle(&mut self, _: LocalTime, _: &Received<'_>, _: &mut Outbox) {}

    fn tick(&mut self, _: LocalTime, _: &mut Outbox) {
        panic!("a bug of the handler");
    }

    fn send_limit(&self) -> SendLimit {
        SendLimit::NONE
    }

    fn next_deadline(&self) -> Option<LocalTime> {
        Some(LocalTime::ZERO)
    }
}

#[test]
fn handler_panic_is_reported_with_its_message() {
    let server = serve(&loopback_any_port(), Panics);
    wait_until("the thread has ended", || server.thread.is_finished());
    assert_eq!(
        server.thread.stop().map(|_| ()),
        Err(PacketLoopError::Panicked("a bug of the handler".to_owned()))
    );
}

#[test]
fn a_second_server_on_the_port_is_refused_with_the_reason() {
    let first = ServerSocket::open(&loopback_any_port()).unwrap();
    let config = SocketConfig {
        local: first.local_addr(),
        ..SocketConfig::default()
    };
    let refused = ServerSocket::open(&config).unwrap_err();
    assert_eq!(
        refused,
        SocketError::InUse {
            local: first.local_addr()
        }
    );
    assert!(refused.to_string().contains("another DHCPv6 server"));
    // The wildcard address includes the one in use.
    let local = SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, first.local_addr().port(), 0, 0);
    let config = SocketConfig {
        local,
        ..SocketConfig::default()
    };
    assert_eq!(
        ServerSocket::open(&config).unwrap_err(),
        SocketError::InUse { local }
    );
}

#[test]
fn binding_non_local_address_fails() {
    let local = SocketAddrV6::new("2001:db8::1".parse().unwrap(), 0, 0, 0);
    let config = SocketConfig {
        local,
        ..SocketConfig::default()
    };
    assert_eq!(
        ServerSocket::open(&config).unwrap_err(),
        SocketError::NoSuchAddress { local }
    );
}

#[test]
fn unicast_socket_allows_monitoring_but_not_multicast() {
    let socket = Arc::new(ServerSocket::open(&loopback_any_port()).unwrap());
    let start = |clients| {
        let interface = InterfaceConfig {
            name: "lo".to_owned(),
            clients,
            site: false,
        };
        InterfaceMonitor::start(Arc::clone(&socket), vec![interface], Waker::new().unwrap())
    };

    let interface = "lo".to_owned();
    let local = socket.local_addr();
    assert_eq!(
        start(true).unwrap_err(),
        SocketError::MulticastNeedsAnyAddress { interface, local }
    );

    let health = start(false).unwrap().table().health();
    assert!(health[0].can_serve(), "{health:?}");
}

#[test]
fn the_receive_buffer_is_enlarged_as_far_as_allowed() {
    let small = ServerSocket::open(&SocketConfig {
        receive_buffer_len: 8_192,
        ..loopback_any_port()
    })
    .unwrap();
    let large = ServerSocket::open(&loopback_any_port()).unwrap();
    assert!(large.receive_buffer_len().unwrap() > small.receive_buffer_len().unwrap());
}

/// Linux starts to timestamp arrivals a moment after a socket asks for it. Earlier datagrams get the time they are read.
fn wait_for_timestamps(socket: &ServerSocket) {
    let client = client(Ipv6Addr::LOCALHOST);
    let pause = Duration::from_millis(100);
    let mut batch = RecvBatch::new();
    for _ in 0..100 {
        client.send_to(b"a probe", socket.local_addr()).unwrap();
        std::thread::sleep(pause);
        batch.receive(socket).unwrap();
        if batch.iter().flatten().any(|probe| probe.age >= pause / 2) {
            return;
        }
    }
    panic!("the kernel does not timestamp datagrams");
}

#[test]
fn datagrams_queued_during_stall_are_dropped() {
    let socket = Arc::new(ServerSocket::open(&loopback_any_port()).unwrap());
    wait_for_timestamps(&socket);

    let client = client(Ipv6Addr::LOCALHOST);
    client
        .send_to(b"an old Release", socket.local_addr())
        .unwrap();
    std::thread::sleep(Duration::from_millis(2_100));
    client.send_to(b"a Renew", socket.local_addr()).unwrap();
    let (handler, _seen, _) = echo();
    let interfaces = Arc::new(InterfaceTable::default());
    let server = serve_on(socket, interfaces, Waker::new().unwrap(), handler);
    assert_eq!(receive(&client).0, b"a Renew");
    server.thread.stop().unwrap();
    let counts = server.stats.counts();
    assert_eq!((counts.datagrams_too_old, counts.datagrams_handled), (1, 1));
}

/// Sends `replies` in one round, and returns the datagrams that arrive.
fn send_burst(replies: &[Vec<u8>], source: Option<Ipv6Addr>) -> Vec<Vec<u8>> {
    let socket = ServerSocket::open(&loopback_any_port()).unwrap();
    let stats = PacketStats::default();
    let relay = client(Ipv6Addr::LOCALHOST);
    let path = ReplyPath {
        destination: SocketAddrV6::new(
            Ipv6Addr::LOCALHOST,
            relay.local_addr().unwrap().port(),
            0,
            0,
        ),
        interface_index: 0,
        source,
    };

    let mut round = Round::new();
    for reply in replies {
        assert!(round.out.push(reply, path));
    }
    std::thread::scope(|scope| {
        let mut senders = Senders::start(&socket, &stats, 0, scope).unwrap();
        senders.send(&mut round, SendLimit::NONE, false);
    });

    assert_eq!(stats.counts().replies_sent, replies.len() as u64);
    replies.iter().map(|_| receive(&relay).0).collect()
}

#[test]
fn a_burst_to_a_relay_arrives_as_separate_datagrams() {
    let reply = |number: u8, len: usize| [vec![RELAY_REPLY], vec![number; len]].concat();
    let mixed = Vec::from_iter((0..100).map(|number| reply(number, 90 + usize::from(number / 47))));
    // The kernel refuses these as segments, because together they exceed a datagram.
    let long = Vec::from_iter((0..4).map(|number| reply(number, 17_000)));

    for source in [None, Some(Ipv6Addr::LOCALHOST)] {
        assert_eq!(send_burst(&mixed, source), mixed);
        assert_eq!(send_burst(&long, source), long);
    }
}
