//! The receiving half of a round: takes datagrams out of the socket and gives them to the handler in the right order.
//!
//! Owns the receive buffers, the removal of datagrams that no handler should see, and the use of the admission queue.
//! Does not know what a datagram says: [`Admission`] reads its type, and the handler reads the rest. In: the socket.
//! Out: calls of [`PacketHandler::handle`], counters.
//!
//! A batch that is not full has emptied the socket, and goes straight to the handler. After a full batch more
//! datagrams wait. Then the socket is emptied into the queue, up to a limit, before anything is handled. So a Renew at
//! the end need not wait behind ten thousand Solicits, and the kernel does not drop it because of them. Invariants: a
//! round receives and handles a bounded number of datagrams, so wake-ups, deadlines and the time limit for sending
//! (R4) are kept however much comes in. Without an admission queue, datagrams are handled in the order of arrival.

use std::net::{Ipv6Addr, SocketAddrV6};
use std::sync::atomic::Ordering;
use std::time::Duration;

use leasehold_proto::time::LocalTime;
use nix::errno::Errno;

use super::clock;
use super::interface_table::SlotFinder;
use super::packet_loop::{PacketHandler, PacketLoop, PacketLoopError};
use super::receive::{BATCH_LEN, Received, RecvBatch};
use super::senders::Round;
use super::stats::{PacketStats, add, store};
use crate::engine::admission::{Admission, Arrival, is_too_old};

/// After this many receive errors in a row the socket counts as broken. Passing errors (memory, an ICMP error) end
/// sooner.
const RECEIVE_ERRORS_MAX: u32 = 1_000;

/// At most this many batches are received in one round of an overload. Why 32: receiving a datagram costs a fifth of
/// an answer. So with [`HANDLED_PER_ROUND`], answers keep two fifths of the time whatever comes in, and the socket is
/// emptied at some 400,000 datagrams a second. What overflows there is lost without regard to rank.
const BATCHES_PER_ROUND_MAX: usize = 32;

/// At most this many datagrams are handled in one round of an overload. Their answers wait for each other, about two
/// milliseconds.
const HANDLED_PER_ROUND: usize = 4 * BATCH_LEN;

/// What the queue returns together with a datagram.
#[derive(Clone, Copy, Debug)]
struct Envelope {
    source: SocketAddrV6,
    destination: Ipv6Addr,
    interface_index: u32,
    came: LocalTime,
}

/// The receiving half of the loop.
pub(super) struct Receiver<'a> {
    parts: &'a PacketLoop,
    batch: RecvBatch,
    finder: SlotFinder,
    queue: Option<Admission<Envelope>>,
    errors_in_a_row: u32,
    kernel_drops: u32,
}

impl<'a> Receiver<'a> {
    pub(super) fn new(parts: &'a PacketLoop) -> Self {
        Self {
            parts,
            batch: RecvBatch::new(),
            finder: SlotFinder::new(),
            queue: parts.admission.map(|(key, bounds)| Admission::new(key, bounds)),
            errors_in_a_row: 0,
            kernel_drops: 0,
        }
    }

    /// Whether datagrams wait in the queue, whatever the socket holds.
    pub(super) fn is_behind(&self) -> bool {
        self.queue.as_ref().is_some_and(|queue| !queue.is_empty())
    }

    /// Receives and handles as many datagrams as one round may. Returns whether the socket may hold more.
    pub(super) fn round<H: PacketHandler>(
        &mut self,
        handler: &mut H,
        round: &mut Round,
    ) -> Result<bool, PacketLoopError> {
        let mut received = self.receive()?;
        let stats = &self.parts.stats;
        let now = clock::now();
        let Some(queue) = self.queue.as_mut().filter(|queue| received == BATCH_LEN || !queue.is_empty())
        else {
            let mut handled = 0;
            sift(self.parts, &self.finder, &self.batch, |packet| {
                handled += 1;
                let replies = round.out.len();
                handler.handle(now, packet, &mut round.out);
                round.came.extend((round.out.len() > replies).then(|| came(now, packet)));
            });
            add(&stats.datagrams_handled, handled);
            return Ok(received == BATCH_LEN);
        };
        enqueue(self.parts, &self.finder, &self.batch, queue);
        for _ in 1..BATCHES_PER_ROUND_MAX {
            if received < BATCH_LEN {
                break;
            }
            received = self.receive()?;
            if let Some(queue) = &mut self.queue {
                enqueue(self.parts, &self.finder, &self.batch, queue);
            }
        }
        self.hand_over(handler, round);
        Ok(received == BATCH_LEN)
    }

    /// Gives as many datagrams from the queue to the handler as one round may.
    fn hand_over<H: PacketHandler>(&mut self, handler: &mut H, round: &mut Round) {
        let Some(queue) = &mut self.queue else { return };
        let stats = &self.parts.stats;
        // Read the clock again: the time for sending the answers starts here, not before so many datagrams were
        // received.
        let now = clock::now();
        let mut handled = 0;
        while handled < HANDLED_PER_ROUND
            && let Some((bytes, envelope)) = queue.take(now)
        {
            handled += 1;
            let Envelope { source, destination, interface_index, came } = *envelope;
            let age = Duration::ZERO;
            let packet = Received { bytes, source, destination, interface_index, age, truncated: false };
            let replies = round.out.len();
            handler.handle(now, &packet, &mut round.out);
            round.came.extend((round.out.len() > replies).then_some(came));
        }
        add(&stats.datagrams_handled, handled);
        let shed = queue.shed();
        store(&stats.datagrams_shed_full, shed.full);
        store(&stats.datagrams_shed_stale, shed.stale);
        store(&stats.datagrams_superseded, shed.superseded);
    }

    /// Receives one batch; returns how many datagrams came.
    fn receive(&mut self) -> Result<usize, PacketLoopError> {
        let stats = &self.parts.stats;
        let received = match self.batch.receive(&self.parts.socket) {
            Ok(received) => received,
            Err(errno) => {
                add(&stats.receive_errors, 1);
                self.errors_in_a_row += 1;
                return self.judge_error(errno);
            }
        };
        self.errors_in_a_row = 0;
        if received > 0 {
            add(&stats.batches_received, 1);
            let kernel_drops = self.batch.kernel_drops();
            add(&stats.datagrams_dropped_by_kernel, kernel_drops.wrapping_sub(self.kernel_drops) as usize);
            self.kernel_drops = kernel_drops;
            self.finder.refresh(&self.parts.interfaces);
        }
        Ok(received)
    }

    fn judge_error(&self, errno: Errno) -> Result<usize, PacketLoopError> {
        if self.errors_in_a_row >= RECEIVE_ERRORS_MAX { Err(PacketLoopError::Receive(errno)) } else { Ok(0) }
    }
}

/// When the kernel received a datagram.
fn came(now: LocalTime, packet: &Received<'_>) -> LocalTime {
    LocalTime::ZERO + now.saturating_since(LocalTime::ZERO).saturating_sub(packet.age)
}

/// Puts a batch into the queue.
fn enqueue(parts: &PacketLoop, finder: &SlotFinder, batch: &RecvBatch, queue: &mut Admission<Envelope>) {
    let now = clock::now();
    let mut queued = 0;
    sift(parts, finder, batch, |packet| {
        queued += 1;
        let Received { bytes, source, destination, interface_index, .. } = *packet;
        let arrival = Arrival { bytes, sender: *source.ip(), interface_index };
        queue.offer(
            now,
            &arrival,
            Envelope { source, destination, interface_index, came: came(now, packet) },
        );
    });
    add(&parts.stats.datagrams_queued, queued);
}

/// Passes on the datagrams of a batch that a handler should see, and counts the others by reason.
fn sift(parts: &PacketLoop, finder: &SlotFinder, batch: &RecvBatch, mut pass_on: impl FnMut(&Received<'_>)) {
    let stats: &PacketStats = &parts.stats;
    let (mut truncated, mut without_info, mut unlisted, mut not_joined, mut too_old) = (0, 0, 0, 0, 0);
    for packet in batch.iter() {
        let Some(packet) = packet else {
            without_info += 1;
            continue;
        };
        let slot = finder.find(&parts.interfaces, packet.interface_index);
        let multicast = packet.destination.is_multicast();
        if multicast && !slot.is_some_and(|slot| slot.config.hears(&packet.destination)) {
            not_joined += 1;
            continue;
        }
        match slot {
            // Only this thread writes the counter, so no atomic read-modify-write is needed.
            Some(slot) => {
                let seen = slot.datagrams_received.load(Ordering::Relaxed);
                slot.datagrams_received.store(seen.wrapping_add(1), Ordering::Relaxed);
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
        pass_on(&packet);
    }
    add(&stats.datagrams_too_old, too_old);
    add(&stats.datagrams_truncated, truncated);
    add(&stats.datagrams_without_packet_info, without_info);
    add(&stats.datagrams_not_joined, not_joined);
    add(&stats.datagrams_on_unlisted_interfaces, unlisted);
}
