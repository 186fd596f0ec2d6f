//! Shared state of the configured interfaces, written by the interface monitor and read by the packet thread and
//! heartbeats.
//!
//! The monitor replaces the whole list after each scan, and increments the generation if anything but a counter has
//! changed. Readers cache the list, so handling a datagram takes no lock.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use leasehold_proto::time::LocalTime;
use parking_lot::Mutex;

use super::socket::ServerSocket;
use super::socket::{ALL_RELAYS_AND_SERVERS, ALL_SERVERS};

/// One interface of the node's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterfaceConfig {
    /// The name shown by `ip link`, or a pattern. The interface need not exist yet.
    pub name: String,
    /// Clients are on its link: join ff02::1:2 there (SV-101).
    pub clients: bool,
    /// Relays may use site- or link-scoped multicast: join ff05::1:3 and ff02::1:2 (SV-101).
    pub site: bool,
}

impl InterfaceConfig {
    /// Whether multicast to this group is accepted from this interface.
    #[must_use]
    pub(crate) fn accepts_group(&self, group: &Ipv6Addr) -> bool {
        ((self.clients || self.site) && *group == ALL_RELAYS_AND_SERVERS)
            || (self.site && *group == ALL_SERVERS)
    }
}

/// Whether an interface can serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InterfaceState {
    /// No interface has this name.
    Absent,
    /// Administratively down.
    Down,
    /// Up, but with no carrier or with its lower layer down.
    NoCarrier,
    /// A running client interface that cannot send answers, because its link-local address is missing, tentative or a
    /// duplicate.
    NoLinkLocal,
    Up,
}

/// An interface's status for heartbeats. Datagrams are counted since process start, and errors since the interface
/// was created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterfaceHealth {
    /// The settings, with the interface's own name. A pattern remains only if it matches nothing.
    pub config: InterfaceConfig,
    /// The position of the matching entry in the configuration.
    pub entry: usize,
    /// The interface's addresses when it was last up.
    pub addresses: Vec<Ipv6Addr>,
    /// `None` if the interface does not exist.
    pub index: Option<NonZeroU32>,
    /// The index of the VRF that it belongs to.
    pub vrf: Option<NonZeroU32>,
    pub state: InterfaceState,
    /// Whether it can receive: all required multicast groups are joined, and its VRF has a socket.
    pub joined: bool,
    /// A human-readable description of any problem.
    pub problem: Option<String>,
    pub datagrams_received: u64,
    /// Receive errors and drops.
    pub errors_received: u64,
    /// Transmit errors and drops.
    pub errors_sent: u64,
}

impl InterfaceHealth {
    /// Whether clients on it can be served: up, running, groups joined.
    #[must_use]
    pub fn can_serve(&self) -> bool {
        self.state == InterfaceState::Up && self.joined
    }
}

#[derive(Debug, Default)]
pub struct InterfaceTable {
    slots: Mutex<Arc<[Slot]>>,
    machine: Mutex<Machine>,
    generation: AtomicU64,
}

/// What a scan finds besides the configured interfaces.
#[derive(Clone, Debug, Default)]
pub(super) struct Machine {
    pub(super) addresses: Vec<Ipv6Addr>,
    /// By the index of their VRF.
    pub(super) vrf_sockets: BTreeMap<NonZeroU32, Arc<ServerSocket>>,
}

#[derive(Clone, Debug)]
pub(super) struct Slot {
    pub(super) health: InterfaceHealth,
    /// Carried over from scan to scan.
    pub(super) datagrams_received: Arc<AtomicU64>,
    /// When the interface stops being listed, unless it exists or has its own entry.
    pub(super) listed_until: LocalTime,
}

impl InterfaceTable {
    /// Incremented whenever an index, address, state or membership changes.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// The health of all interfaces, in the order of configuration. Takes a lock: not for the packet path.
    #[must_use]
    pub fn health(&self) -> Vec<InterfaceHealth> {
        let health = |slot: &Slot| InterfaceHealth {
            datagrams_received: slot.datagrams_received.load(Ordering::Relaxed),
            ..slot.health.clone()
        };
        self.slots().iter().map(health).collect()
    }

    pub(super) fn slots(&self) -> Arc<[Slot]> {
        Arc::clone(&self.slots.lock())
    }

    /// The addresses of all interfaces, configured or not, except link-local ones.
    #[must_use]
    pub fn own_addresses(&self) -> Vec<Ipv6Addr> {
        self.machine.lock().addresses.clone()
    }

    pub(super) fn vrf_sockets(&self) -> BTreeMap<NonZeroU32, Arc<ServerSocket>> {
        self.machine.lock().vrf_sockets.clone()
    }

    pub(super) fn replace(&self, slots: Arc<[Slot]>, machine: Machine, changed: bool) {
        *self.machine.lock() = machine;
        *self.slots.lock() = slots;
        self.generation.fetch_add(changed.into(), Ordering::AcqRel);
    }
}

/// A thread-local copy of the table, for lookups by interface index.
#[derive(Default)]
pub(super) struct SlotFinder {
    generation: Option<u64>,
    /// Sorted by index.
    slots: Vec<Slot>,
}

impl SlotFinder {
    /// Rebuilds the copy if the table has changed. Returns whether it has.
    pub(super) fn refresh(&mut self, table: &InterfaceTable) -> bool {
        let generation = table.generation();
        let has_changed = self.generation.replace(generation) != Some(generation);
        if has_changed {
            self.slots = table.slots().to_vec();
            self.slots.sort_unstable_by_key(|slot| slot.health.index);
        }
        has_changed
    }

    /// The slot of an interface, if it is a configured one.
    pub(super) fn find(&self, interface_index: u32) -> Option<&Slot> {
        let index = Some(NonZeroU32::new(interface_index)?);
        let position = self
            .slots
            .binary_search_by_key(&index, |slot| slot.health.index)
            .ok()?;
        self.slots.get(position)
    }
}
