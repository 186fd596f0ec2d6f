//! Sending on worker threads, over loopback.

use std::collections::BTreeSet;

use super::super::clock::{self, ClockPair};
use super::*;

/// More than one round, but small enough for an unprivileged receive buffer.
const COUNT: u16 = 400;

/// An echo handler with a fixed send limit.
struct LimitedEcho(Echo, SendLimit);

impl PacketHandler for LimitedEcho {
    fn handle(&mut self, now: LocalTime, packet: &Received<'_>, out: &mut Outbox) {
        self.0.handle(now, packet, out);
    }

    fn tick(&mut self, _: LocalTime, _: &mut Outbox) {}

    fn send_limit(&self) -> SendLimit {
        self.1
    }

    fn next_deadline(&self) -> Option<LocalTime> {
        None
    }
}

/// Fills the socket, then runs the packet thread until everything is handled. Returns the client and the counters.
fn run_burst(limit: SendLimit) -> (UdpSocket, PacketCounts) {
    let socket = Arc::new(ServerSocket::open(&loopback_any_port()).unwrap());
    let client = client(Ipv6Addr::LOCALHOST);
    socket2::SockRef::from(&client)
        .set_recv_buffer_size(1 << 20)
        .unwrap();
    for number in 0..COUNT {
        client
            .send_to(&number.to_be_bytes(), socket.local_addr())
            .unwrap();
    }
    let interfaces = Arc::new(InterfaceTable::default());
    let server = serve_with(
        socket,
        interfaces,
        Waker::new().unwrap(),
        LimitedEcho(echo().0, limit),
        None,
    );
    wait_until("all are handled", || {
        server.stats.counts().datagrams_handled == u64::from(COUNT)
    });
    server.thread.stop().unwrap();
    let counts = server.stats.counts();
    assert!(
        counts.rounds_given_to_senders >= 4,
        "two threads take two rounds each at once: {counts:?}"
    );
    (client, counts)
}

#[test]
fn workers_send_each_reply_once_before_stop() {
    let (client, counts) = run_burst(SendLimit {
        before: LocalTime::NEVER,
        clocks: Some(ClockPair::sample()),
    });
    assert_eq!(counts.replies_sent, u64::from(COUNT));
    let answered: BTreeSet<_> = (0..COUNT).map(|_| receive(&client).0).collect();
    assert_eq!(
        answered,
        (0..COUNT)
            .map(|number| number.to_be_bytes().to_vec())
            .collect()
    );
}

// Covers R4.
#[test]
fn no_thread_sends_after_deadline_or_machine_pause() {
    let now = ClockPair::sample();
    let before_a_pause = ClockPair {
        wall: now.wall - Duration::from_secs(5),
        ..now
    };
    for limit in [
        SendLimit {
            before: clock::now(),
            clocks: Some(now),
        },
        SendLimit {
            before: LocalTime::NEVER,
            clocks: Some(before_a_pause),
        },
    ] {
        let (_, counts) = run_burst(limit);
        assert_eq!(
            (counts.replies_sent, counts.replies_withheld),
            (0, u64::from(COUNT)),
            "{limit:?}"
        );
    }
}

#[test]
fn packet_thread_sends_inline_without_backlog() {
    let (handler, _seen, _) = echo();
    let server = serve(&loopback_any_port(), handler);
    let client = client(Ipv6Addr::LOCALHOST);
    client.send_to(b"alone", server.address).unwrap();
    assert_eq!(receive(&client).0, b"alone");
    server.thread.stop().unwrap();
    assert_eq!(server.stats.counts().rounds_given_to_senders, 0);
}
