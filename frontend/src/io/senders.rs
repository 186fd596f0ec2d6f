//! The sending half of a round, and the threads that take it over in an overload.
//!
//! Sending costs as much as receiving and deciding together, and needs nothing of the engine. So while more datagrams
//! wait, the packet thread gives the replies of a round to another thread, and goes on with the next round.
//!
//! Invariants: the packet thread never waits for a sender, and sends by itself if all are busy. Whoever sends checks the
//! round's [`SendLimit`] with fresh clocks before each system call (R4). Each reply is tried once. Rounds may overtake
//! each other, as datagrams may on any network. Buffers go round, so in steady state nothing is allocated.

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
use super::packet_loop::{PacketLoop, PacketLoopError};
use super::send::SendBatch;
use super::stats::{PacketStats, add};

/// How long a full send buffer may delay a round. Why: this is far below the guard's part for sending (R4), and far
/// above what a working interface needs to empty the buffer.
const SEND_WAIT_MAX: Duration = Duration::from_millis(20);

/// How many rounds may be away for each sender: one that is being sent, and the next.
const ROUNDS_PER_SENDER: usize = 2;

/// Until when the replies of a round may be given to the kernel (R4).
#[derive(Clone, Copy, Debug)]
pub struct SendLimit {
    /// From this moment on they are dropped. [`LocalTime::ZERO`] also withdraws the earlier rounds that still wait: the
    /// handler has learned that it cannot trust its clock.
    pub before: LocalTime,
    /// They are dropped, too, if the clocks have moved apart since this reading. Then the machine may have paused, which
    /// the monotonic clock need not show.
    pub clocks: Option<ClockPair>,
}

impl SendLimit {
    /// For datagrams that promise nothing.
    pub const NONE: Self = Self { before: LocalTime::NEVER, clocks: None };

    fn is_kept(&self) -> bool {
        let now = ClockPair::sample();
        now.local < self.before
            && self.clocks.is_none_or(|earlier| now.drift_since(&earlier) <= PAUSE_SUSPECTED_AFTER)
    }
}

/// The replies of one round.
#[derive(Debug)]
pub(super) struct Round {
    pub(super) out: Outbox,
    /// When each datagram came that got a reply.
    pub(super) came: Vec<LocalTime>,
    limit: SendLimit,
    /// How many withdrawals there were before this round.
    withdrawals: u64,
    sent_at: LocalTime,
}

impl Round {
    pub(super) fn new() -> Self {
        Self {
            out: Outbox::new(),
            came: Vec::new(),
            limit: SendLimit::NONE,
            withdrawals: 0,
            sent_at: LocalTime::ZERO,
        }
    }

    /// Each reply is sent, or counted by the reason why not.
    fn send(&mut self, parts: &PacketLoop, batch: &mut SendBatch, withdrawals: &AtomicU64) {
        let (stats, out) = (&parts.stats, &self.out);
        let mut position = 0;
        let mut may_wait = true;
        // The loop ends: each pass moves on by at least one reply or uses up the one wait, except after interrupting
        // signals.
        while position < out.len() {
            if withdrawals.load(Ordering::Acquire) != self.withdrawals || !self.limit.is_kept() {
                add(&stats.replies_withheld, out.len() - position);
                break;
            }
            match batch.send(&parts.socket, out, position) {
                Ok(sent) => {
                    // The kernel sends at least one reply or reports an error. If it ever did neither, this must not
                    // loop for ever.
                    add(&stats.replies_sent, sent);
                    position += sent.max(1);
                }
                Err(Errno::EINTR) => {}
                Err(Errno::EAGAIN) if may_wait => {
                    may_wait = false;
                    let mut socket = [PollFd::new(parts.socket.fd(), PollFlags::POLLOUT)];
                    // The result does not matter, since the next attempt to send shows whether there is room.
                    let _ = ppoll(&mut socket, Some(SEND_WAIT_MAX.into()), None);
                }
                Err(Errno::EAGAIN) => {
                    add(&stats.replies_blocked, out.len() - position);
                    break;
                }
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

    /// Counts and empties a round that was sent. The packet thread does this, so no sender holds the histogram's lock.
    fn finish(&mut self, stats: &PacketStats) {
        if !self.came.is_empty() {
            stats.answered(self.sent_at, &self.came);
            self.came.clear();
        }
        add(&stats.replies_refused, usize::try_from(self.out.take_refused()).unwrap_or(usize::MAX));
        self.out.clear();
    }
}

/// The packet thread's ways to send. When it is dropped, the threads send what they have, and end.
pub(super) struct Senders<'a> {
    parts: &'a PacketLoop,
    own_batch: SendBatch,
    /// They take turns: the list is rotated.
    threads: Vec<SyncSender<Round>>,
    sent: Receiver<Round>,
    spare: Vec<Round>,
    withdrawals: Arc<AtomicU64>,
}

impl<'a> Senders<'a> {
    pub(super) fn start(parts: &'a PacketLoop, scope: &'a Scope<'a, '_>) -> Result<Self, PacketLoopError> {
        let rounds = ROUNDS_PER_SENDER * usize::from(parts.send_threads);
        let (give_back, sent) = sync_channel(rounds);
        let withdrawals = Arc::new(AtomicU64::new(0));
        let start = |_| {
            let (thread, given) = sync_channel::<Round>(ROUNDS_PER_SENDER);
            let (give_back, withdrawals) = (give_back.clone(), Arc::clone(&withdrawals));
            let work = move || {
                let mut batch = SendBatch::new();
                for mut round in given {
                    round.send(parts, &mut batch, &withdrawals);
                    // There is room for all rounds. After the packet thread's end nobody needs them.
                    let _ = give_back.send(round);
                }
            };
            Builder::new().name("sender".to_owned()).spawn_scoped(scope, work).map(|_| thread)
        };
        let threads = (0..parts.send_threads).map(start).collect::<Result<_, _>>();
        let threads = threads.map_err(|error| PacketLoopError::start(&error))?;
        let spare = std::iter::repeat_with(Round::new).take(rounds).collect();
        Ok(Self { parts, own_batch: SendBatch::new(), threads, sent, spare, withdrawals })
    }

    /// Has the replies of a round sent, and leaves an empty round. Another thread is woken only if `more_waits`:
    /// otherwise the packet thread has time, and the replies would be later.
    pub(super) fn send(&mut self, round: &mut Round, limit: SendLimit, more_waits: bool) {
        for mut sent in self.sent.try_iter() {
            sent.finish(&self.parts.stats);
            self.spare.push(sent);
        }
        if limit.before == LocalTime::ZERO {
            self.withdrawals.fetch_add(1, Ordering::Release);
        }
        (round.limit, round.withdrawals) = (limit, self.withdrawals.load(Ordering::Relaxed));
        if more_waits && !round.out.is_empty() && self.give_away(round) {
            return add(&self.parts.stats.rounds_given_to_senders, 1);
        }
        round.send(self.parts, &mut self.own_batch, &self.withdrawals);
        round.finish(&self.parts.stats);
    }

    /// Returns whether a thread has taken the round.
    fn give_away(&mut self, round: &mut Round) -> bool {
        let Some(spare) = self.spare.pop() else { return false };
        let mut full = std::mem::replace(round, spare);
        for _ in 0..self.threads.len() {
            self.threads.rotate_left(1);
            match self.threads[0].try_send(full) {
                Ok(()) => return true,
                Err(TrySendError::Full(back) | TrySendError::Disconnected(back)) => full = back,
            }
        }
        self.spare.push(std::mem::replace(round, full));
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::{InterfaceTable, ReplyPath, ServerSocket, SocketConfig, Waker};

    #[test]
    fn r4_a_round_that_waits_for_a_sender_is_dropped_once_the_clock_is_in_doubt() {
        let config = SocketConfig { local: "[::1]:0".parse().unwrap(), ..SocketConfig::default() };
        let parts = PacketLoop {
            socket: Arc::new(ServerSocket::open(&config).unwrap()),
            interfaces: Arc::new(InterfaceTable::new(Vec::new()).unwrap()),
            waker: Waker::new().unwrap(),
            stats: Arc::default(),
            admission: None,
            send_threads: 0,
        };
        let path = ReplyPath { destination: parts.socket.local_addr(), interface_index: 0, source: None };
        std::thread::scope(|scope| {
            // The test is the sender, so it decides how long the rounds wait.
            let (thread, waiting) = sync_channel(2);
            let (threads, spare) = (vec![thread], vec![Round::new(), Round::new()]);
            let mut senders = Senders { threads, spare, ..Senders::start(&parts, scope).unwrap() };
            let mut round = Round::new();
            let in_doubt = SendLimit { before: LocalTime::ZERO, clocks: None };
            for (replies, limit) in [(1, SendLimit::NONE), (0, in_doubt), (2, SendLimit::NONE)] {
                (0..replies).for_each(|_| assert!(round.out.push(b"reply", path)));
                senders.send(&mut round, limit, true);
            }
            for mut round in waiting.try_iter() {
                round.send(&parts, &mut SendBatch::new(), &senders.withdrawals);
            }
        });
        let counts = parts.stats.counts();
        assert_eq!((counts.replies_withheld, counts.replies_sent), (1, 2));
    }
}
