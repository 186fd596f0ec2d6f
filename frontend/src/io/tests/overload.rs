//! The packet thread with a socket backlog, over loopback. Tests queue at most 500 datagrams, to fit an unprivileged
//! receive buffer.

use std::collections::BTreeSet;

use super::*;
use leasehold_frontend_core::codec::wire::msg;
use leasehold_frontend_core::engine::overload::{Class, class_of};

/// Records what it handles, by round. After the first datagram it waits until the test opens the gate.
struct Recorder {
    gate: Receiver<()>,
    gated: bool,
    round: Vec<Vec<u8>>,
    rounds: Sender<Vec<Vec<u8>>>,
}

impl PacketHandler for Recorder {
    fn handle(&mut self, _: LocalTime, packet: &Received<'_>, _: &mut Outbox) {
        self.round.push(packet.bytes.to_vec());
    }

    fn tick(&mut self, _: LocalTime, _: &mut Outbox) {
        if !self.round.is_empty() {
            // The test may have ended.
            let _ = self.rounds.send(std::mem::take(&mut self.round));
        }
        if std::mem::take(&mut self.gated) {
            // Meanwhile the socket fills up.
            self.gate
                .recv_timeout(TIMEOUT)
                .expect("the test opens the gate");
        }
    }

    fn send_limit(&self) -> SendLimit {
        SendLimit::NONE
    }

    fn next_deadline(&self) -> Option<LocalTime> {
        None
    }
}

/// A message with `number` as its transaction ID.
fn message(kind: u8, number: u32) -> Vec<u8> {
    let [_, a, b, c] = number.to_be_bytes();
    vec![kind, a, b, c]
}

/// Queues all datagrams in the socket, then returns them grouped by the round that handled them.
fn run_backlog(overload_queue: bool, datagrams: &[Vec<u8>]) -> (Vec<Vec<Vec<u8>>>, PacketCounts) {
    let (open, gate) = channel();
    let (rounds, rounds_rx) = channel();
    let handler = Recorder {
        gate,
        gated: true,
        round: Vec::new(),
        rounds,
    };

    let socket = Arc::new(ServerSocket::open(&loopback_any_port()).unwrap());
    let table = Arc::new(InterfaceTable::default());
    let waker = Waker::new().unwrap();
    let overload_queue = overload_queue.then(|| ([7; 16], Bounds::default()));
    let server = serve_with(socket, table, waker, handler, overload_queue);
    let client = client(Ipv6Addr::LOCALHOST);

    // The tick after the first datagram blocks on the gate.
    client.send_to(b"first", server.address).unwrap();
    assert_eq!(
        rounds_rx.recv_timeout(TIMEOUT).unwrap(),
        [b"first".to_vec()]
    );

    for bytes in datagrams {
        assert_eq!(client.send_to(bytes, server.address).unwrap(), bytes.len());
    }
    open.send(()).unwrap();

    let sent = datagrams.len() as u64 + 1;
    wait_until("each datagram is handled, or superseded", || {
        let counts = server.stats.counts();
        counts.datagrams_handled + counts.datagrams_superseded == sent
    });

    server.thread.stop().unwrap();
    (rounds_rx.try_iter().collect(), server.stats.counts())
}

/// Solicits, then as many Requests, then as many Renews.
fn three_classes(each: u32) -> Vec<Vec<u8>> {
    let kinds = [msg::SOLICIT, msg::REQUEST, msg::RENEW];
    kinds
        .into_iter()
        .flat_map(|kind| (0..each).map(move |number| message(kind, number)))
        .collect()
}

// Covers SEC-01.
#[test]
fn overload_backlog_is_handled_by_priority_in_bounded_rounds() {
    const EACH: u32 = 150;
    let datagrams = three_classes(EACH);
    let (rounds, counts) = run_backlog(true, &datagrams);
    let all: Vec<Vec<u8>> = rounds.concat();
    assert_eq!(
        all.iter().collect::<BTreeSet<_>>(),
        datagrams.iter().collect(),
        "each once, none lost"
    );
    // Renews were sent last, behind 300 others, and all are received before any is handled. Except for the sixteenth
    // that goes to lower classes, Renews are handled first.
    let position = |class| {
        let positions = all
            .iter()
            .enumerate()
            .filter(|(_, bytes)| class_of(bytes) == class);
        positions.map(|(at, _)| at).max().unwrap()
    };
    let last_renew = position(Class::Extending);
    assert!(
        last_renew < 165,
        "the last Renew was handled as number {last_renew}"
    );
    assert!(
        last_renew < position(Class::Requesting)
            && position(Class::Requesting) < position(Class::Soliciting)
    );
    let lens: Vec<usize> = rounds.iter().map(Vec::len).collect();
    assert!(
        lens.iter().all(|len| *len <= 256) && lens.len() >= 2,
        "{lens:?}"
    );
    assert_eq!(counts.datagrams_queued, u64::from(3 * EACH));
    assert_eq!(
        (
            counts.datagrams_shed_full,
            counts.datagrams_shed_stale,
            counts.datagrams_superseded
        ),
        (0, 0, 0)
    );
}

// Covers SEC-01.
#[test]
fn overload_without_queue_keeps_arrival_order() {
    let datagrams = three_classes(100);
    let (rounds, counts) = run_backlog(false, &datagrams);
    assert_eq!(rounds.concat(), datagrams);
    assert_eq!(counts.datagrams_queued, 0);
}

// Covers SEC-01.
#[test]
fn overload_copies_of_one_message_are_handled_once() {
    let mut datagrams = three_classes(80);
    let distinct = datagrams.len();
    datagrams.extend(three_classes(80));
    let (rounds, counts) = run_backlog(true, &datagrams);
    let all = rounds.concat();
    assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), distinct);
    // One round receives everything before any of it is handled.
    assert_eq!(
        (all.len(), counts.datagrams_superseded),
        (distinct, distinct as u64)
    );
}

#[test]
fn a_few_datagrams_are_handled_without_the_queue() {
    let datagrams: Vec<_> = (0..40)
        .map(|number| message(msg::SOLICIT, number))
        .collect();
    let (rounds, counts) = run_backlog(true, &datagrams);
    assert_eq!(rounds.concat(), datagrams);
    assert_eq!(counts.datagrams_queued, 0);
}
