//! The receiving half of a round: reads and filters datagrams, and passes them to [`PacketHandler::handle`].
//!
//! A partial batch means that the socket is empty, so it goes straight to the handler. A full batch indicates a
//! backlog, so the socket is first drained, up to a limit, into the [`OverloadQueue`]. A Renew is then neither
//! delayed nor dropped by the kernel because of ten thousand Solicits ahead of it. Without a queue, datagrams are
//! handled in arrival order.
//!
//! Invariant: each round receives and handles a bounded number of datagrams, so wake-ups, timers and the send
//! deadline (R4) are honoured under any load.

use std::collections::VecDeque;
use std::net::{Ipv6Addr, SocketAddrV6};
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use leasehold_frontend_core::engine::overload::{Arrival, Bounds, OverloadQueue, is_too_old};
use leasehold_proto::time::LocalTime;
use nix::errno::Errno;

use super::clock;
use super::handler::PacketHandler;
use super::interface_table::{InterfaceTable, SlotFinder};
use super::receive::{BATCH_LEN, Received, RecvBatch};
use super::senders::Round;
use super::socket::ServerSocket;
use super::stats::{PacketStats, add, store};

/// Consecutive receive errors after which the socket is considered broken. Transient errors (memory, ICMP) clear
/// sooner.
const RECEIVE_ERRORS_MAX: u32 = 1_000;

/// Maximum batches received per round under overload. Receiving a datagram costs a fifth as much as answering it, so
/// with [`HANDLED_PER_ROUND`], answering keeps 40% of the time under any load, and the socket drains at about 400,000
/// datagrams/s. Beyond that, the kernel drops datagrams regardless of priority.
const BATCHES_PER_ROUND_MAX: usize = 32;

/// Maximum datagrams handled per round under overload. Their answers are sent together, after about 2 ms.
const HANDLED_PER_ROUND: usize = 4 * BATCH_LEN;

/// Metadata stored with a queued datagram.
#[derive(Clone, Copy, Debug)]
struct Envelope {
    source: SocketAddrV6,
    destination: Ipv6Addr,
    interface_index: u32,
    arrival_time: LocalTime,
}

struct Source {
    socket: Arc<ServerSocket>,
    /// The kernel's wrapping drop counter, as last reported.
    kernel_drops: u32,
}

/// The receiving half of the loop.
pub(super) struct Receiver<'a> {
    socket: &'a Arc<ServerSocket>,
    /// That socket and those of the VRFs. They are read in turn.
    sources: VecDeque<Source>,
    interfaces: &'a InterfaceTable,
    stats: &'a PacketStats,
    batch: RecvBatch,
    finder: SlotFinder,
    queue: Option<OverloadQueue<Envelope>>,
    consecutive_errors: u32,
}

impl<'a> Receiver<'a> {
    pub(super) fn new(
        socket: &'a Arc<ServerSocket>,
        interfaces: &'a InterfaceTable,
        stats: &'a PacketStats,
        overload_queue: Option<([u8; 16], Bounds)>,
    ) -> Self {
        Self {
            socket,
            interfaces,
            stats,
            batch: RecvBatch::new(),
            finder: SlotFinder::default(),
            queue: overload_queue.map(|(key, bounds)| OverloadQueue::new(key, bounds)),
            consecutive_errors: 0,
            sources: VecDeque::new(),
        }
    }

    /// Catches up with the interface monitor, and returns the sockets to wait for.
    pub(super) fn sockets(&mut self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.refresh();
        self.sources.iter().map(|source| source.socket.fd())
    }

    fn refresh(&mut self) {
        if !self.finder.refresh(self.interfaces) {
            return;
        }

        let old = std::mem::take(&mut self.sources);
        for socket in self
            .interfaces
            .vrf_sockets()
            .into_values()
            .chain([Arc::clone(self.socket)])
        {
            let known = old
                .iter()
                .find(|source| Arc::ptr_eq(&source.socket, &socket));
            self.sources.push_back(Source {
                kernel_drops: known.map_or(0, |known| known.kernel_drops),
                socket,
            });
        }
    }

    /// Whether the overload queue is non-empty.
    pub(super) fn has_backlog(&self) -> bool {
        self.queue.as_ref().is_some_and(|queue| !queue.is_empty())
    }

    /// Receives and handles one round of datagrams. Returns whether the socket may have more.
    pub(super) fn round<H: PacketHandler>(
        &mut self,
        handler: &mut H,
        round: &mut Round,
    ) -> Result<bool, Errno> {
        let mut received = self.receive()?;
        let stats = self.stats;
        let now = clock::now();

        // Without a backlog, or without a queue, the batch is handled in arrival order.
        let Some(queue) = self
            .queue
            .as_mut()
            .filter(|queue| received == BATCH_LEN || !queue.is_empty())
        else {
            let mut handled = 0;
            filter_batch(stats, &self.finder, &self.batch, |packet| {
                handled += 1;
                let replies = round.out.len();
                handler.handle(now, packet, &mut round.out);
                if round.out.len() > replies {
                    round.arrival_times.push(arrival_time(now, packet));
                }
            });
            add(&stats.datagrams_handled, handled);
            return Ok(self.may_have_more(received));
        };

        // Drain the socket into the queue, so that urgent datagrams can overtake the others.
        enqueue(stats, &self.finder, &self.batch, queue);
        for _ in 1..BATCHES_PER_ROUND_MAX {
            if received < BATCH_LEN {
                break;
            }
            received = self.receive()?;
            if let Some(queue) = &mut self.queue {
                enqueue(stats, &self.finder, &self.batch, queue);
            }
        }

        self.handle_queued(handler, round);
        Ok(self.may_have_more(received))
    }

    /// Passes up to [`HANDLED_PER_ROUND`] queued datagrams to the handler.
    fn handle_queued<H: PacketHandler>(&mut self, handler: &mut H, round: &mut Round) {
        let Some(queue) = &mut self.queue else { return };
        let stats = self.stats;

        // Re-read the clock, so that the time spent receiving does not count against the send deadline.
        let now = clock::now();
        let mut handled = 0;
        while handled < HANDLED_PER_ROUND
            && let Some((bytes, envelope)) = queue.take(now)
        {
            handled += 1;
            let Envelope {
                source,
                destination,
                interface_index,
                arrival_time,
            } = *envelope;
            let packet = Received {
                bytes,
                source,
                destination,
                interface_index,
                age: Duration::ZERO,
                truncated: false,
            };

            let replies = round.out.len();
            handler.handle(now, &packet, &mut round.out);
            if round.out.len() > replies {
                round.arrival_times.push(arrival_time);
            }
        }

        add(&stats.datagrams_handled, handled);
        let shed = queue.shed();
        store(&stats.datagrams_shed_full, shed.full);
        store(&stats.datagrams_shed_stale, shed.stale);
        store(&stats.datagrams_superseded, shed.superseded);
    }

    /// Receives one batch from the next socket that has any datagrams, and returns its size.
    fn receive(&mut self) -> Result<usize, Errno> {
        self.refresh();
        for _ in 0..self.sources.len() {
            self.sources.rotate_left(1);
            let received = self.receive_from_first()?;
            if received > 0 {
                return Ok(received);
            }
        }
        Ok(0)
    }

    fn receive_from_first(&mut self) -> Result<usize, Errno> {
        let stats = self.stats;
        let source = &mut self.sources[0];
        let received = match self.batch.receive(&source.socket) {
            Ok(received) => received,
            Err(errno) => {
                add(&stats.receive_errors, 1);
                self.consecutive_errors += 1;
                return self.check_error_limit(errno);
            }
        };
        self.consecutive_errors = 0;

        if received > 0 {
            add(&stats.batches_received, 1);
        }
        if let Some(drops) = self.batch.kernel_drops() {
            let before = std::mem::replace(&mut source.kernel_drops, drops);
            add(
                &stats.datagrams_dropped_by_kernel,
                drops.wrapping_sub(before) as usize,
            );
        }
        Ok(received)
    }

    /// Whether to read again without waiting. A partial batch shows only that its own socket is empty.
    fn may_have_more(&self, received: usize) -> bool {
        received == BATCH_LEN || received > 0 && self.sources.len() > 1
    }

    fn check_error_limit(&self, errno: Errno) -> Result<usize, Errno> {
        if self.consecutive_errors >= RECEIVE_ERRORS_MAX {
            Err(errno)
        } else {
            Ok(0)
        }
    }
}

/// When the kernel received a datagram.
fn arrival_time(now: LocalTime, packet: &Received<'_>) -> LocalTime {
    LocalTime::ZERO
        + now
            .saturating_since(LocalTime::ZERO)
            .saturating_sub(packet.age)
}

fn enqueue(
    stats: &PacketStats,
    finder: &SlotFinder,
    batch: &RecvBatch,
    queue: &mut OverloadQueue<Envelope>,
) {
    let now = clock::now();
    let mut queued = 0;
    filter_batch(stats, finder, batch, |packet| {
        queued += 1;
        let Received {
            bytes,
            source,
            destination,
            interface_index,
            ..
        } = *packet;
        let arrival = Arrival {
            bytes,
            sender: *source.ip(),
            interface_index,
        };
        queue.offer(
            now,
            &arrival,
            Envelope {
                source,
                destination,
                interface_index,
                arrival_time: arrival_time(now, packet),
            },
        );
    });
    add(&stats.datagrams_queued, queued);
}

/// Calls `deliver` for each acceptable datagram in the batch, and counts the others by reason.
fn filter_batch(
    stats: &PacketStats,
    finder: &SlotFinder,
    batch: &RecvBatch,
    mut deliver: impl FnMut(&Received<'_>),
) {
    let mut truncated = 0;
    let mut without_info = 0;
    let mut unlisted = 0;
    let mut not_joined = 0;
    let mut too_old = 0;

    for packet in batch.iter() {
        let Some(packet) = packet else {
            without_info += 1;
            continue;
        };

        // Linux also delivers multicast from interfaces on which only another process has joined the group.
        let slot = finder.find(packet.interface_index);
        let multicast = packet.destination.is_multicast();
        if multicast
            && !slot.is_some_and(|slot| slot.health.config.accepts_group(&packet.destination))
        {
            not_joined += 1;
            continue;
        }

        match slot {
            // Only this thread writes the counter, so no atomic read-modify-write is needed.
            Some(slot) => {
                let seen = slot.datagrams_received.load(Ordering::Relaxed);
                slot.datagrams_received
                    .store(seen.wrapping_add(1), Ordering::Relaxed);
            }
            None => unlisted += 1,
        }

        if packet.truncated {
            truncated += 1;
            continue;
        }
        if is_too_old(packet.age) {
            too_old += 1;
            continue;
        }
        deliver(&packet);
    }

    add(&stats.datagrams_too_old, too_old);
    add(&stats.datagrams_truncated, truncated);
    add(&stats.datagrams_without_packet_info, without_info);
    add(&stats.datagrams_not_joined, not_joined);
    add(&stats.datagrams_on_unlisted_interfaces, unlisted);
}
