//! Shared state of the configured interfaces, written by the interface monitor and read by the packet thread and
//! heartbeats.
//!
//! Every configured interface has a fixed slot, even if it does not exist yet. Reading an index or counting a
//! datagram takes no lock. The generation is incremented after every change of index, state or membership, so readers
//! can cache those.

use std::net::Ipv6Addr;
use std::num::NonZeroU32;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use super::socket::{ALL_RELAYS_AND_SERVERS, ALL_SERVERS, SocketError};

/// One interface of the node's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterfaceConfig {
    /// The name shown by `ip link`. The interface need not exist yet.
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
#[repr(u8)]
pub enum InterfaceState {
    /// No interface has this name.
    Absent = 0,
    /// Administratively down.
    Down = 1,
    /// Up, but with no carrier or with its lower layer down.
    NoCarrier = 2,
    /// A running client interface that cannot send answers, because its link-local address is missing, tentative or a
    /// duplicate.
    NoLinkLocal = 3,
    Up = 4,
}

/// An interface's status for heartbeats. Datagrams are counted since process start, and errors since the interface
/// was created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterfaceHealth {
    pub config: InterfaceConfig,
    /// `None` if the interface does not exist.
    pub index: Option<NonZeroU32>,
    pub state: InterfaceState,
    /// Whether all required multicast groups are joined.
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

#[derive(Debug)]
pub struct InterfaceTable {
    slots: Box<[Slot]>,
    generation: AtomicU64,
}

#[derive(Debug)]
pub(super) struct Slot {
    pub(super) config: InterfaceConfig,
    /// 0 while the interface is absent.
    index: AtomicU32,
    state: AtomicU8,
    joined: AtomicBool,
    problem: Mutex<Option<String>>,
    pub(super) datagrams_received: AtomicU64,
    errors_received: AtomicU64,
    errors_sent: AtomicU64,
}

/// The result of scanning one interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ScanResult {
    pub(super) index: Option<NonZeroU32>,
    pub(super) state: InterfaceState,
    pub(super) joined: bool,
    pub(super) problem: Option<String>,
    pub(super) errors_received: u64,
    pub(super) errors_sent: u64,
}

impl InterfaceTable {
    /// Creates a table with all interfaces absent. Fails if a name is invalid or duplicated.
    pub fn new(interfaces: Vec<InterfaceConfig>) -> Result<Self, SocketError> {
        for (position, interface) in interfaces.iter().enumerate() {
            let name = &interface.name;
            let well_formed =
                (1..=15).contains(&name.len()) && !name.contains(|c: char| c == '/' || c.is_whitespace());
            if !well_formed || name == "." || name == ".." {
                return Err(SocketError::BadInterfaceName { name: name.clone() });
            }
            if interfaces[..position].iter().any(|earlier| earlier.name == *name) {
                return Err(SocketError::DuplicateInterface { name: name.clone() });
            }
        }
        let slots = interfaces.into_iter().map(Slot::new).collect();
        Ok(Self { slots, generation: AtomicU64::new(0) })
    }

    /// Incremented whenever an index, state or membership changes.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// All interfaces with the index of those that exist, in the order of configuration.
    pub fn all(&self) -> impl Iterator<Item = (Option<NonZeroU32>, &InterfaceConfig)> {
        self.slots.iter().map(|slot| (slot.index(), &slot.config))
    }

    /// The health of all interfaces, in the order of configuration. Takes locks: not for the packet path.
    #[must_use]
    pub fn health(&self) -> Vec<InterfaceHealth> {
        self.slots.iter().map(Slot::health).collect()
    }

    pub(super) fn slots(&self) -> &[Slot] {
        &self.slots
    }

    /// Records what a scan found. Returns whether index, state, membership or problem have changed.
    pub(super) fn record(&self, slot: &Slot, result: ScanResult) -> bool {
        let index = result.index.map_or(0, NonZeroU32::get);
        let changed = [
            slot.index.swap(index, Ordering::AcqRel) != index,
            slot.state.swap(result.state as u8, Ordering::AcqRel) != result.state as u8,
            slot.joined.swap(result.joined, Ordering::AcqRel) != result.joined,
        ];
        slot.errors_received.store(result.errors_received, Ordering::Relaxed);
        slot.errors_sent.store(result.errors_sent, Ordering::Relaxed);
        let mut problem = slot.problem.lock().unwrap_or_else(PoisonError::into_inner);
        let problem_changed = *problem != result.problem;
        *problem = result.problem;
        drop(problem);
        if changed.contains(&true) {
            self.generation.fetch_add(1, Ordering::AcqRel);
        }
        problem_changed || changed.contains(&true)
    }
}

impl Slot {
    fn new(config: InterfaceConfig) -> Self {
        Self {
            config,
            index: AtomicU32::new(0),
            state: AtomicU8::new(InterfaceState::Absent as u8),
            joined: AtomicBool::new(false),
            problem: Mutex::new(None),
            datagrams_received: AtomicU64::new(0),
            errors_received: AtomicU64::new(0),
            errors_sent: AtomicU64::new(0),
        }
    }

    pub(super) fn index(&self) -> Option<NonZeroU32> {
        NonZeroU32::new(self.index.load(Ordering::Acquire))
    }

    fn health(&self) -> InterfaceHealth {
        InterfaceHealth {
            config: self.config.clone(),
            index: self.index(),
            state: match self.state.load(Ordering::Acquire) {
                1 => InterfaceState::Down,
                2 => InterfaceState::NoCarrier,
                3 => InterfaceState::NoLinkLocal,
                4 => InterfaceState::Up,
                _ => InterfaceState::Absent,
            },
            joined: self.joined.load(Ordering::Acquire),
            problem: self.problem.lock().unwrap_or_else(PoisonError::into_inner).clone(),
            datagrams_received: self.datagrams_received.load(Ordering::Relaxed),
            errors_received: self.errors_received.load(Ordering::Relaxed),
            errors_sent: self.errors_sent.load(Ordering::Relaxed),
        }
    }
}

/// A thread-local cache that maps interface indexes to slots without touching shared memory.
pub(super) struct SlotFinder {
    generation: Option<u64>,
    /// Sorted by index.
    slots: Vec<(u32, usize)>,
}

impl SlotFinder {
    pub(super) fn new() -> Self {
        Self { generation: None, slots: Vec::new() }
    }

    /// Rebuilds the cache if the table has changed.
    pub(super) fn refresh(&mut self, table: &InterfaceTable) {
        let generation = table.generation();
        if self.generation == Some(generation) {
            return;
        }
        self.generation = Some(generation);
        self.slots.clear();
        let slots = table.slots().iter().enumerate();
        self.slots.extend(slots.filter_map(|(position, slot)| Some((slot.index()?.get(), position))));
        self.slots.sort_unstable();
    }

    /// The slot of an interface, if it is a configured one.
    pub(super) fn find<'t>(&self, table: &'t InterfaceTable, interface_index: u32) -> Option<&'t Slot> {
        let found = self.slots.binary_search_by_key(&interface_index, |(index, _)| *index).ok()?;
        table.slots().get(self.slots[found].1)
    }
}
