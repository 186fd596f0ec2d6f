//! Datagram counters since process start. The engine counts its own discards.
//!
//! Only the packet thread and its senders write them. Any thread may read them, with no ordering between counters.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use leasehold_proto::histogram::Histogram;
use leasehold_proto::time::LocalTime;
use nix::errno::Errno;
use parking_lot::Mutex;

macro_rules! counters {
    ($($(#[doc = $doc:literal])* $name:ident,)+) => {
        /// The live counters, shared with the packet thread.
        #[derive(Debug, Default)]
        pub struct PacketStats {
            $(pub(super) $name: AtomicU64,)+
            /// Locked when a reply could not be sent, and once a second by the log.
            failures: Mutex<BTreeMap<(i32, bool), u64>>,
            /// Locked once in a round that has replies.
            answer_times: Mutex<Histogram>,
        }

        /// A snapshot of the counters.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct PacketCounts {
            $($(#[doc = $doc])* pub $name: u64,)+
        }

        impl PacketStats {
            /// Reads all counters. The snapshot is not atomic.
            #[must_use]
            pub fn counts(&self) -> PacketCounts {
                PacketCounts { $($name: self.$name.load(Ordering::Relaxed),)+ }
            }
        }
    };
}

counters! {
    /// Receive calls that returned datagrams.
    batches_received,
    /// Datagrams handed to the handler.
    datagrams_handled,
    /// Datagrams that went through the overload queue.
    datagrams_queued,
    /// Datagrams dropped from the full overload queue, lowest class and longest queue first.
    datagrams_shed_full,
    /// Datagrams dropped because they had waited too long in the overload queue.
    datagrams_shed_stale,
    /// Datagrams dropped because they aged in the socket while the process was stalled.
    datagrams_too_old,
    /// Queued datagrams replaced by a retransmission.
    datagrams_superseded,
    /// Datagrams dropped because they were longer than a receive buffer.
    datagrams_truncated,
    /// Datagrams dropped because they had no packet information or no IPv6 source.
    datagrams_without_packet_info,
    /// Multicast datagrams dropped because only another process had joined their group on the receiving interface.
    /// Linux delivers these to both.
    datagrams_not_joined,
    /// Unicast datagrams from unconfigured interfaces. They are still handled, because they may come from relays.
    datagrams_on_unlisted_interfaces,
    /// Datagrams that the kernel dropped because the receive buffer was full.
    datagrams_dropped_by_kernel,
    receive_errors,
    /// Replies handed to the kernel.
    replies_sent,
    /// Replies that did not fit into the outbox.
    replies_refused,
    /// Replies dropped for missing their send deadline (R4).
    replies_withheld,
    /// Replies that the kernel refused: the neighbour table is full, there is no route, the source address is gone, or
    /// the reply is too long. [`PacketStats::send_failures`] has them by reason.
    replies_failed,
    /// Replies dropped because the send buffer stayed full. Replies awaiting neighbour discovery also occupy that
    /// buffer.
    replies_blocked,
    /// Rounds sent by a worker thread.
    rounds_given_to_senders,
    /// Wake-ups by other threads.
    wakeups,
}

/// Replies that the kernel refused for one reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SendFailures {
    pub errno: Errno,
    /// Whether the replies had an explicit source address, because the requests were unicast.
    pub explicit_source: bool,
    pub count: u64,
}

impl PacketStats {
    /// Replies that the kernel refused, by reason: their sum is `replies_failed`.
    #[must_use]
    pub(crate) fn send_failures(&self) -> Vec<SendFailures> {
        let failures = self.failures.lock();
        let each = failures
            .iter()
            .map(|((errno, explicit_source), count)| SendFailures {
                errno: Errno::from_raw(*errno),
                explicit_source: *explicit_source,
                count: *count,
            });
        each.collect()
    }

    /// Latency from the kernel receiving a datagram to its reply being passed to the kernel. Excludes replies sent in
    /// a later round.
    #[must_use]
    pub fn answer_times(&self) -> Histogram {
        self.answer_times.lock().clone()
    }

    /// Records the latency of datagrams answered at `now`.
    pub(super) fn record_latencies(&self, now: LocalTime, arrived: &[LocalTime]) {
        let mut times = self.answer_times.lock();
        for at in arrived {
            times.add(now.saturating_since(*at));
        }
    }

    /// Counts a reply that the kernel refused.
    #[cold]
    pub(super) fn send_failed(&self, errno: Errno, explicit_source: bool) {
        add(&self.replies_failed, 1);
        let mut failures = self.failures.lock();
        *failures.entry((errno as i32, explicit_source)).or_default() += 1;
    }
}

/// Adds to a counter; a `usize` always fits.
pub(super) fn add(counter: &AtomicU64, count: usize) {
    if count > 0 {
        counter.fetch_add(count as u64, Ordering::Relaxed);
    }
}

/// Publishes a counter that is maintained elsewhere.
pub(super) fn store(counter: &AtomicU64, value: u64) {
    counter.store(value, Ordering::Relaxed);
}
