//! Packet I/O: the UDP socket, batched receive and send, the packet thread, interface monitoring and the crate's only
//! clock (addresses and ports: RFC 9915 §7.1, §7.2).
//!
//! Datagrams are opaque here. A [`PacketHandler`] interprets them, and the engine's `overload` orders
//! them under overload.
//!
//! Invariants: packets cause no allocation in steady state. Every queue is bounded and every overflow is counted. A
//! single thread calls the handler, so answering a packet needs no lock.

pub mod clock;
mod handler;
mod interface_name;
mod interface_table;
pub mod interfaces;
mod kernel_view;
pub(crate) mod link_layer;
mod memberships;
pub mod neighbours;
pub mod netlink;
pub(crate) mod outbox;
pub mod packet_loop;
mod pause;
pub mod receive;
mod receiver;
mod scheduler;
mod send;
mod senders;
pub mod socket;
mod stats;
mod sys;
mod vrfs;
mod waker;

#[cfg(test)]
mod tests;

pub use handler::PacketHandler;
pub use interface_name::InterfaceName;
pub use interface_table::{InterfaceConfig, InterfaceHealth, InterfaceState, InterfaceTable};
pub use interfaces::{InterfaceMonitor, InterfaceMonitorThread};
pub use outbox::{Outbox, ReplyPath};
pub use packet_loop::{PacketLoop, PacketLoopError, PacketThread};
pub use receive::Received;
pub use senders::SendLimit;
pub use socket::{ServerSocket, SocketConfig, SocketError};
pub use stats::{PacketCounts, PacketStats, SendFailures};
pub use waker::Waker;
