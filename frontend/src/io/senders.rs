//! The sending half of a round, with worker threads for overload.
//!
//! Sending costs as much as receiving and handling combined, and does not need the engine. During a backlog, the
//! packet thread therefore offloads each round's replies and starts the next round.
//!
//! Invariants: the packet thread never waits for a worker, and sends inline if all are busy. The sending thread
//! checks the round's [`SendLimit`] against fresh clock readings before each system call (R4). Each reply is
//! attempted once. Rounds may be reordered, as on any network. Buffers are recycled, so nothing is allocated in
//! steady state.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::thread::{Builder, Scope};
use std::time::Duration;

use leasehold_proto::time::LocalTime;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};

use super::clock::{self, ClockPair, PAUSE_SUSPECTED_AFTER};
use super::outbox::Outbox;
use super::send::SendBatch;
use super::socket::ServerSocket;
use super::stats::{PacketStats, add};

/// How long to wait if the send buffer is full. Far below the `send` part of the safety margin (R4), and far above
/// what a working interface needs to drain the buffer.
const SEND_WAIT_MAX: Duration = Duration::from_millis(20);

/// Rounds in flight per worker: one being sent and one queued.
const ROUNDS_PER_SENDER: usize = 2;

/// The deadline for passing a round's replies to the kernel (R4).
#[derive(Clone, Copy, Debug)]
pub struct SendLimit {
    /// Replies are dropped from this time on. [`LocalTime::ZERO`] means that the handler cannot trust its clock, and
    /// also cancels earlier rounds that are still queued.
    pub before: LocalTime,
    /// Replies are also dropped if the clocks have drifted since this sample, because the monotonic clock may not
    /// reflect a machine pause.
    pub clocks: Option<ClockPair>,
}

impl SendLimit {
    /// For datagrams that promise nothing.
    pub const NONE: Self = Self {
        before: LocalTime::NEVER,
        clocks: None,
    };

    fn allows_send(&self) -> bool {
        let now = ClockPair::sample();
        now.local < self.before
            && self
                .clocks
                .is_none_or(|earlier| now.drift_since(&earlier) <= PAUSE_SUSPECTED_AFTER)
    }
}

/// The replies of one round.
#[derive(Debug)]
pub(super) struct Round {
    pub(super) out: Outbox,
    /// The arrival time of each answered datagram.
    pub(super) arrival_times: Vec<LocalTime>,
    limit: SendLimit,
    /// The cancellation count when this round was submitted.
    cancellations: u64,
    sent_at: LocalTime,
}

impl Round {
    pub(super) fn new() -> Self {
        Self {
            out: Outbox::new(),
            arrival_times: Vec::new(),
            limit: SendLimit::NONE,
            cancellations: 0,
            sent_at: LocalTime::ZERO,
        }
    }

    /// Sends the replies, counting failures by reason.
    fn send(
        &mut self,
        socket: &ServerSocket,
        stats: &PacketStats,
        batch: &mut SendBatch,
        cancellations: &AtomicU64,
    ) {
        let out = &self.out;
        let mut position = 0;
        let mut may_wait = true;
        let mut may_segment = true;

        // Terminates because, except on EINTR, each iteration advances, or uses up the single wait or retry.
        while position < out.len() {
            // Checked before every system call, because the thread may have stalled since the
            // previous one (R4).
            if cancellations.load(Ordering::Acquire) != self.cancellations
                || !self.limit.allows_send()
            {
                add(&stats.replies_withheld, out.len() - position);
                break;
            }

            match batch.send(socket, out, position, may_segment) {
                Ok(sent) => {
                    // The kernel should send at least one reply or fail. Advance regardless, to rule out an infinite
                    // loop.
                    add(&stats.replies_sent, sent);
                    position += sent.max(1);
                }
                Err(Errno::EINTR) => {}
                Err(Errno::EAGAIN) if may_wait => {
                    may_wait = false;
                    let mut fds = [PollFd::new(socket.fd(), PollFlags::POLLOUT)];
                    // Ignore the result: the next send shows whether there is space.
                    let _ = ppoll(&mut fds, Some(SEND_WAIT_MAX.into()), None);
                }
                Err(Errno::EAGAIN) => {
                    add(&stats.replies_blocked, out.len() - position);
                    break;
                }
                // Segments cannot be fragmented, and IPsec and some interfaces refuse them.
                Err(_) if may_segment => may_segment = false,
                Err(errno) => {
                    // The error is about the first reply only.
                    let path = out.iter_from(position).next().map(|(_, path)| path);
                    stats.send_failed(errno, path.is_some_and(|path| path.source.is_some()));
                    position += 1;
                }
            }
        }

        self.sent_at = clock::now();
    }

    /// Records a sent round's metrics and clears it. Runs on the packet thread, so that workers never hold the
    /// histogram lock.
    fn finish(&mut self, stats: &PacketStats) {
        if !self.arrival_times.is_empty() {
            stats.record_latencies(self.sent_at, &self.arrival_times);
            self.arrival_times.clear();
        }
        add(
            &stats.replies_refused,
            usize::try_from(self.out.take_refused()).unwrap_or(usize::MAX),
        );
        self.out.clear();
    }
}

/// Sends rounds inline or through worker threads. On drop, the workers finish their rounds and exit.
pub(super) struct Senders<'a> {
    socket: &'a ServerSocket,
    stats: &'a PacketStats,
    own_batch: SendBatch,
    /// Rotated for round-robin dispatch.
    threads: Vec<SyncSender<Round>>,
    sent: Receiver<Round>,
    spare: Vec<Round>,
    cancellations: Arc<AtomicU64>,
}

impl<'a> Senders<'a> {
    pub(super) fn start(
        socket: &'a ServerSocket,
        stats: &'a PacketStats,
        workers: u8,
        scope: &'a Scope<'a, '_>,
    ) -> io::Result<Self> {
        let rounds = ROUNDS_PER_SENDER * usize::from(workers);
        let (sent_tx, sent) = sync_channel(rounds);
        let cancellations = Arc::new(AtomicU64::new(0));

        let mut threads = Vec::new();
        for _ in 0..workers {
            let (thread, rounds_rx) = sync_channel::<Round>(ROUNDS_PER_SENDER);
            let sent_tx = sent_tx.clone();
            let cancellations = Arc::clone(&cancellations);
            let work = move || {
                let mut batch = SendBatch::new();
                for mut round in rounds_rx {
                    round.send(socket, stats, &mut batch, &cancellations);
                    // Never blocks, because the channel fits all rounds. Fails only after the packet thread has
                    // exited.
                    let _ = sent_tx.send(round);
                }
            };
            Builder::new()
                .name("sender".to_owned())
                .spawn_scoped(scope, work)?;
            threads.push(thread);
        }

        let spare = std::iter::repeat_with(Round::new).take(rounds).collect();
        Ok(Self {
            socket,
            stats,
            own_batch: SendBatch::new(),
            threads,
            sent,
            spare,
            cancellations,
        })
    }

    /// Sends the replies and leaves `round` empty. Uses a worker only if `has_backlog`; otherwise sending inline has
    /// lower latency.
    pub(super) fn send(&mut self, round: &mut Round, limit: SendLimit, has_backlog: bool) {
        for mut sent in self.sent.try_iter() {
            sent.finish(self.stats);
            self.spare.push(sent);
        }

        // The handler no longer trusts its clock, so the deadlines of queued rounds cannot be
        // trusted either.
        if limit.before == LocalTime::ZERO {
            self.cancellations.fetch_add(1, Ordering::Release);
        }
        round.limit = limit;
        round.cancellations = self.cancellations.load(Ordering::Relaxed);

        if has_backlog && !round.out.is_empty() && self.try_offload(round) {
            add(&self.stats.rounds_given_to_senders, 1);
            return;
        }

        round.send(
            self.socket,
            self.stats,
            &mut self.own_batch,
            &self.cancellations,
        );
        round.finish(self.stats);
    }

    /// Returns whether a worker accepted the round.
    fn try_offload(&mut self, round: &mut Round) -> bool {
        let Some(spare) = self.spare.pop() else {
            return false;
        };

        let mut full = std::mem::replace(round, spare);
        for _ in 0..self.threads.len() {
            self.threads.rotate_left(1);
            match self.threads[0].try_send(full) {
                Ok(()) => return true,
                Err(TrySendError::Full(rejected) | TrySendError::Disconnected(rejected)) => {
                    full = rejected
                }
            }
        }

        // No worker has room, so the caller gets its round back.
        self.spare.push(std::mem::replace(round, full));
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::{ReplyPath, SocketConfig};

    // Covers R4.
    #[test]
    fn queued_round_is_dropped_when_clock_is_suspect() {
        let config = SocketConfig {
            local: "[::1]:0".parse().unwrap(),
            ..SocketConfig::default()
        };
        let socket = ServerSocket::open(&config).unwrap();
        let stats = PacketStats::default();
        let path = ReplyPath {
            destination: socket.local_addr(),
            interface_index: 0,
            source: None,
        };

        std::thread::scope(|scope| {
            // The test acts as the worker, to control how long rounds stay queued.
            let (thread, waiting) = sync_channel(2);
            let threads = vec![thread];
            let spare = vec![Round::new(), Round::new()];
            let mut senders = Senders {
                threads,
                spare,
                ..Senders::start(&socket, &stats, 0, scope).unwrap()
            };

            let mut round = Round::new();
            let cancel = SendLimit {
                before: LocalTime::ZERO,
                clocks: None,
            };
            for (replies, limit) in [(1, SendLimit::NONE), (0, cancel), (2, SendLimit::NONE)] {
                for _ in 0..replies {
                    assert!(round.out.push(b"reply", path));
                }
                senders.send(&mut round, limit, true);
            }

            for mut round in waiting.try_iter() {
                round.send(
                    &socket,
                    &stats,
                    &mut SendBatch::new(),
                    &senders.cancellations,
                );
            }
        });

        let counts = stats.counts();
        assert_eq!((counts.replies_withheld, counts.replies_sent), (1, 2));
    }
}
