//! The interface between the packet thread and the code that interprets datagrams.

use leasehold_proto::time::LocalTime;

use super::outbox::Outbox;
use super::receive::Received;
use super::senders::SendLimit;

/// Callbacks from the packet thread, implemented by the engine's owner.
pub trait PacketHandler: Send {
    /// A server's thread preempts others when a packet arrives, and reads at intervals while it answers none. In a load
    /// generator, both would distort the measurement.
    const IS_SERVER: bool = false;

    /// Handles an untruncated datagram, writing any replies to `out`.
    fn handle(&mut self, now: LocalTime, packet: &Received<'_>, out: &mut Outbox);

    /// Called before sending: after each batch, on each wake-up and deadline, and sometimes spuriously. The handler
    /// applies session messages and forwards pending updates here.
    fn tick(&mut self, now: LocalTime, out: &mut Outbox);

    /// The send deadline for this round's replies, queried after `tick`. Late replies are dropped and counted.
    fn send_limit(&self) -> SendLimit;

    /// When `tick` must next be called if no packet arrives. A time in the past means immediately.
    fn next_deadline(&self) -> Option<LocalTime>;
}
