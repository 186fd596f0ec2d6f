//! A deterministic simulation of all clients returning at once, with RFC 9915 retransmission timers and a fixed-rate
//! server. It compares a plain socket buffer with the overload queue.
//!
//! `leasehold bench avalanche` measures real processes.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use super::*;

const CLIENTS: u32 = 20_000;
/// All clients send their first message within this time.
const WINDOW_MS: u32 = 200;
/// Server capacity. The initial arrival rate is twenty times higher.
const HANDLED_PER_MS: usize = 5;
/// Socket buffer capacities in datagrams: typical, and effectively unlimited.
const SMALL_SOCKET_LEN: usize = 4_000;
const HUGE_SOCKET_LEN: usize = 1_000_000;
/// Smaller than the burst, so the queue has to shed.
const QUEUE: Bounds = Bounds {
    messages_max: 12_000,
    bytes_max: 1 << 30,
};

/// The response that an unbound client is waiting for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    Extension,
    Offer,
    Lease,
}

struct Client {
    expects: Option<Expected>,
    transaction: u32,
    timeout_ms: u64,
    /// The retransmission deadline.
    timer_ms: u64,
}

enum Buffer {
    Socket {
        waiting: VecDeque<Tag>,
        len_max: usize,
    },
    Queue(Box<OverloadQueue<Tag>>),
}

impl Buffer {
    fn offer(&mut self, now: LocalTime, tag: Tag) {
        match self {
            Self::Socket { waiting, len_max } if waiting.len() < *len_max => waiting.push_back(tag),
            Self::Socket { .. } => {}
            Self::Queue(queue) => {
                let client = tag.2 >> 8;
                let bytes = relayed(client, &message(tag.1, tag.2, 0));
                let sender = relay(u16::try_from(client % 7).unwrap());
                queue.offer(
                    now,
                    &Arrival {
                        bytes: &bytes,
                        sender,
                        interface_index: 1,
                    },
                    tag,
                );
            }
        }
    }

    fn take(&mut self, now: LocalTime) -> Option<Tag> {
        match self {
            Self::Socket { waiting, .. } => waiting.pop_front(),
            Self::Queue(queue) => take(queue, now),
        }
    }
}

struct Outcome {
    renewals_done_ms: u64,
    all_done_ms: u64,
    handled: u64,
    useful: u64,
}

/// SplitMix64.
fn random(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut z = *state;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

fn run(mut buffer: Buffer, seed: u64) -> Outcome {
    let mut state = seed;
    let mut clients: Vec<Client> = (0..CLIENTS)
        .map(|_| Client {
            expects: None,
            transaction: 0,
            timeout_ms: 0,
            timer_ms: 0,
        })
        .collect();
    // Each client's next transmission, ordered by time.
    let mut timers: BTreeSet<(u64, u32)> = BTreeSet::new();
    for number in 0..CLIENTS {
        timers.insert((random(&mut state) % u64::from(WINDOW_MS), number));
    }
    let mut outcome = Outcome {
        renewals_done_ms: 0,
        all_done_ms: 0,
        handled: 0,
        useful: 0,
    };
    let mut bound = 0;
    for ms in 0..120_000 {
        let now = NOW + Duration::from_millis(ms);
        let send = |client: &mut Client,
                    number: u32,
                    state: &mut u64,
                    buffer: &mut Buffer,
                    is_retry: bool| {
            let (kind, first_ms) = match client.expects {
                Some(Expected::Extension) => (msg::RENEW, 10_000),
                Some(Expected::Lease) => (msg::REQUEST, 1_000),
                _ => (msg::SOLICIT, 1_000),
            };
            let nominal = if is_retry {
                client.timeout_ms * 2
            } else {
                first_ms
            };
            client.timeout_ms = nominal * (900 + random(state) % 201) / 1_000;
            // The transaction ID encodes the client number and an 8-bit counter, to route the answer.
            buffer.offer(now, (0, kind, number << 8 | client.transaction));
            client.timer_ms = ms + client.timeout_ms;
            (client.timer_ms, number)
        };
        while let Some((at, number)) = timers.first().copied()
            && at <= ms
        {
            timers.pop_first();
            let client = &mut clients[number as usize];
            let is_retry = client.expects.is_some();
            if !is_retry {
                client.expects = Some(if number % 2 == 0 {
                    Expected::Extension
                } else {
                    Expected::Offer
                });
            }
            timers.insert(send(client, number, &mut state, &mut buffer, is_retry));
        }
        for _ in 0..HANDLED_PER_MS {
            let Some((_, _, xid)) = buffer.take(now) else {
                break;
            };
            outcome.handled += 1;
            let number = xid >> 8;
            let client = &mut clients[number as usize];
            if client.expects.is_none() || client.transaction != xid & 0xff {
                continue;
            }
            outcome.useful += 1;
            timers.remove(&(client.timer_ms, number));
            client.transaction += 1;
            match client.expects {
                Some(Expected::Offer) => {
                    client.expects = Some(Expected::Lease);
                    timers.insert(send(client, number, &mut state, &mut buffer, false));
                }
                expects => {
                    if expects == Some(Expected::Extension) {
                        outcome.renewals_done_ms = ms;
                    }
                    client.expects = None;
                    bound += 1;
                }
            }
        }
        if bound == CLIENTS {
            outcome.all_done_ms = ms;
            return outcome;
        }
    }
    panic!("seed {seed}: {bound} of {CLIENTS} clients are bound after two minutes");
}

fn run_with_socket(len_max: usize, seed: u64) -> Outcome {
    run(
        Buffer::Socket {
            waiting: VecDeque::new(),
            len_max,
        },
        seed,
    )
}

fn run_with_queue(seed: u64) -> Outcome {
    run(
        Buffer::Queue(Box::new(OverloadQueue::new(KEY, QUEUE))),
        seed,
    )
}

// Covers SEC-01.
#[test]
#[expect(clippy::disallowed_macros, reason = "prints a table of results")]
fn overload_queue_clears_avalanche_faster_with_little_wasted_work() {
    // Lower bounds on messages and time: half the clients renew, and half need a Solicit and a Request.
    let needed = u64::from(CLIENTS) * 3 / 2;
    let min_ms = needed / HANDLED_PER_MS as u64;
    for seed in 1..=3 {
        let small = run_with_socket(SMALL_SOCKET_LEN, seed);
        let huge = run_with_socket(HUGE_SOCKET_LEN, seed);
        let queued = run_with_queue(seed);
        for (label, outcome) in [
            ("small buffer", &small),
            ("huge buffer", &huge),
            ("overload_queue", &queued),
        ] {
            println!(
                "seed {seed}, {label}: renewals done after {} ms, all after {} ms; {} handled, {} useful",
                outcome.renewals_done_ms, outcome.all_done_ms, outcome.handled, outcome.useful
            );
        }
        // Renewals alone take two seconds. A sixteenth of the work in that time is for other messages.
        assert!(queued.renewals_done_ms < 2_300, "seed {seed}");
        assert!(
            small.renewals_done_ms > 9_000,
            "seed {seed}: a lost Renew waits for its timer"
        );
        assert!(
            huge.renewals_done_ms > queued.renewals_done_ms,
            "seed {seed}"
        );
        assert!(
            queued.all_done_ms < small.all_done_ms && queued.all_done_ms < huge.all_done_ms,
            "seed {seed}"
        );
        // Throughput holds up: almost no work is wasted and the server is rarely idle. An unlimited buffer does
        // worse, because every retransmission is answered.
        assert_eq!(queued.useful, needed, "seed {seed}");
        assert!(queued.handled <= needed + needed / 100, "seed {seed}");
        assert!(
            queued.all_done_ms <= min_ms + min_ms / 10,
            "seed {seed}: the minimum is {min_ms} ms"
        );
        assert!(huge.handled > needed + needed / 10, "seed {seed}");
    }
}
