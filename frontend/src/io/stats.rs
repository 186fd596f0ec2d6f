//! Counters of the packet thread. Only that thread and its senders write them; anybody may read them, without a guaranteed order
//! between them.
//!
//! Owns the counts of datagrams. The engine counts why messages were dropped. All counters start at zero with the
//! process.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use leasehold_proto::histogram::Histogram;
use leasehold_proto::time::LocalTime;
use nix::errno::Errno;

macro_rules! counters {
    ($($(#[doc = $doc:literal])+ $name:ident,)+) => {
        /// The live counters, shared with the packet thread.
        #[derive(Debug, Default)]
        pub struct PacketStats {
            $(pub(super) $name: AtomicU64,)+
            /// Locked when a reply could not be sent, and once a second by the log.
            failures: Mutex<BTreeMap<(i32, bool), u64>>,
            /// Locked once in a round that has replies.
            answer_times: Mutex<Histogram>,
        }

        /// The counters as read at one moment.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct PacketCounts {
            $($(#[doc = $doc])+ pub $name: u64,)+
        }

        impl PacketStats {
            /// Reads all counters. Each value is right, but they are not from the same moment.
            #[must_use]
            pub fn counts(&self) -> PacketCounts {
                PacketCounts { $($name: self.$name.load(Ordering::Relaxed),)+ }
            }
        }
    };
}

counters! {
    /// Calls of receive that brought datagrams.
    batches_received,
    /// Datagrams handed to the handler.
    datagrams_handled,
    /// Datagrams that waited in the admission queue, because more came in than could be handled at once.
    datagrams_queued,
    /// Datagrams dropped because the admission queue was full: the lowest rank and the longest queue first.
    datagrams_shed_full,
    /// Datagrams dropped because they had waited too long in the admission queue.
    datagrams_shed_stale,
    /// Datagrams dropped because they had waited in the socket while this process did not run.
    datagrams_too_old,
    /// Datagrams in the admission queue that were replaced by a newer copy of the same message.
    datagrams_superseded,
    /// Datagrams dropped because they were longer than a receive buffer.
    datagrams_truncated,
    /// Datagrams dropped because they had no packet information or no IPv6 source.
    datagrams_without_packet_info,
    /// Multicast datagrams dropped because this socket did not join their group on the interface that received them.
    /// Another process did, and Linux does not tell the two apart.
    datagrams_not_joined,
    /// Unicast datagrams from an interface that is not in the configuration. They are handled all the same, since they
    /// may come from relays.
    datagrams_on_unlisted_interfaces,
    /// Datagrams that the kernel dropped because the receive buffer was full.
    datagrams_dropped_by_kernel,
    /// Failed calls of receive.
    receive_errors,
    /// Replies handed to the kernel.
    replies_sent,
    /// Replies that did not fit into the outbox.
    replies_refused,
    /// Replies dropped because the limit for sending them was over (R4).
    replies_withheld,
    /// Replies that the kernel refused: the neighbour table is full, there is no route, the source address is gone, or
    /// the reply is too long. [`PacketStats::send_failures`] has them by reason.
    replies_failed,
    /// Replies dropped because the send buffer stayed full. It also holds replies that wait until the kernel has found
    /// a neighbour.
    replies_blocked,
    /// Rounds whose replies were given to another thread.
    rounds_given_to_senders,
    /// Wake-ups by other threads.
    wakeups,
}

/// Replies that the kernel refused for one reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SendFailures {
    /// What the kernel said.
    pub errno: Errno,
    /// Whether the source address was set, because the messages had been sent to that unicast address.
    pub from_chosen_address: bool,
    /// How many there were.
    pub count: u64,
}

impl PacketStats {
    /// Replies that the kernel refused, by reason: their sum is `replies_failed`.
    #[must_use]
    pub fn send_failures(&self) -> Vec<SendFailures> {
        let failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        let each = failures.iter().map(|((errno, from_chosen_address), count)| SendFailures {
            errno: Errno::from_raw(*errno),
            from_chosen_address: *from_chosen_address,
            count: *count,
        });
        each.collect()
    }

    /// The times from the kernel's receipt of a datagram until its reply was handed to the kernel. Replies that were kept
    /// for a later round are left out.
    #[must_use]
    pub fn answer_times(&self) -> Histogram {
        self.answer_times.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Counts the times of datagrams that were answered at `now`, by when each of them came.
    pub(super) fn answered(&self, now: LocalTime, came: &[LocalTime]) {
        let mut times = self.answer_times.lock().unwrap_or_else(PoisonError::into_inner);
        came.iter().for_each(|came| times.add(now.saturating_since(*came)));
    }

    /// Counts a reply that the kernel refused.
    #[cold]
    pub(super) fn send_failed(&self, errno: Errno, from_chosen_address: bool) {
        add(&self.replies_failed, 1);
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        *failures.entry((errno as i32, from_chosen_address)).or_default() += 1;
    }
}

/// Adds to a counter; a `usize` always fits.
pub(super) fn add(counter: &AtomicU64, count: usize) {
    if count > 0 {
        counter.fetch_add(count as u64, Ordering::Relaxed);
    }
}

/// Sets a counter that is kept elsewhere.
pub(super) fn store(counter: &AtomicU64, value: u64) {
    counter.store(value, Ordering::Relaxed);
}
