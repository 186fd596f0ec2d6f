//! Monitors interfaces as they appear and disappear, and keeps their multicast groups joined.
//!
//! The monitor scans the interfaces when the kernel announces a change, and updates the [`InterfaceTable`]. Each change
//! is logged and wakes the packet thread. It uses socket calls and `/proc/thread-self/net`, which reflect the process's
//! network namespace; `/sys/class/net` reflects the namespace that mounted it.
//!
//! A group counts as joined only if the monitor joined it on the current index and the kernel still lists it. An
//! interface on which IPv6 is disabled and re-enabled keeps its index but loses its groups.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::num::NonZeroU32;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use leasehold_proto::time::LocalTime;
use nix::net::if_::if_nametoindex;
use nix::poll::{PollFd, PollFlags, ppoll};

use super::clock;
use super::interface_name::InterfaceName;
use super::interface_table::{
    InterfaceConfig, InterfaceHealth, InterfaceState, InterfaceTable, Machine, Slot,
};
use super::kernel_view::KernelView;
use super::memberships::Memberships;
use super::netlink::Netlink;
use super::socket::{ALL_RELAYS_AND_SERVERS, ALL_SERVERS, ServerSocket, SocketError, errno};
use super::waker::Waker;

/// The shortest time between scans. Carrier loss must cause failover as quickly as a frontend failure does (FO-206).
pub const SCAN_PERIOD: Duration = Duration::from_millis(200);

/// The longest time between scans, which also refresh the error counters and retry failed joins.
const IDLE_PERIOD: Duration = Duration::from_secs(30);

/// How long a deleted interface stays listed if only a pattern matched it. This gives the store time to move its link
/// to the partner.
const ABSENT_LISTED_FOR: Duration = Duration::from_secs(60);

/// The interface monitor. Call [`InterfaceMonitor::scan`] periodically, or spawn it as a thread.
#[derive(Debug)]
pub struct InterfaceMonitor {
    socket: Arc<ServerSocket>,
    table: Arc<InterfaceTable>,
    waker: Waker,
    entries: Vec<InterfaceConfig>,
    /// The parsed name of each entry.
    names: Vec<InterfaceName>,
    changes: Netlink,
    memberships: Memberships,
    vrf_sockets: BTreeMap<NonZeroU32, Arc<ServerSocket>>,
}

impl InterfaceMonitor {
    /// Creates the monitor and scans once, so that existing interfaces are joined on return. Missing interfaces and
    /// failed joins are recorded in the table and retried.
    ///
    /// Fails if a name is invalid, or if multicast is required but the socket is bound to one address.
    pub fn start(
        socket: Arc<ServerSocket>,
        interfaces: Vec<InterfaceConfig>,
        waker: Waker,
    ) -> Result<Self, SocketError> {
        let local = socket.local_addr();
        if let Some(multicast) = interfaces
            .iter()
            .find(|i| (i.clients || i.site) && !local.ip().is_unspecified())
        {
            return Err(SocketError::MulticastNeedsAnyAddress {
                interface: multicast.name.clone(),
                local,
            });
        }

        let names = parse_names(&interfaces)?;
        let changes = Netlink::watch_interfaces().map_err(|error| SocketError::System {
            operation: "opening a netlink socket",
            errno: errno(&error),
        })?;
        let mut monitor = Self {
            socket,
            table: Arc::default(),
            waker,
            entries: interfaces,
            names,
            changes,
            memberships: Memberships::default(),
            vrf_sockets: BTreeMap::new(),
        };
        monitor.scan();
        Ok(monitor)
    }

    #[must_use]
    pub fn table(&self) -> Arc<InterfaceTable> {
        Arc::clone(&self.table)
    }

    /// Scans all interfaces, joins the groups that are missing, and returns whether anything changed. It makes some
    /// system calls but never blocks on the network.
    pub fn scan(&mut self) -> bool {
        self.changes.discard_changes();
        let now = clock::now();
        let view = KernelView::read();
        let previous = self.table.slots();
        let previous: BTreeMap<&str, &Slot> = previous
            .iter()
            .map(|slot| (slot.health.config.name.as_str(), slot))
            .collect();

        // An interface that was deleted recently stays listed, so that it is reported as absent.
        let recent = previous
            .iter()
            .filter(|(_, slot)| slot.health.index.is_some() || now < slot.listed_until)
            .map(|(name, _)| *name);
        let selected = expand(
            &self.entries,
            &self.names,
            view.flags.keys().map(String::as_str).chain(recent),
        );

        let mut changed = selected.len() != previous.len();
        let mut slots = Vec::new();
        for (entry, config) in selected {
            let old = previous.get(config.name.as_str()).copied();
            let slot = self.scan_one(&view, entry, config, old);

            let old = old.map(|old| &old.health);
            let new = &slot.health;
            if old.is_none_or(|old| {
                (old.index, old.vrf, old.state, &old.problem)
                    != (new.index, new.vrf, new.state, &new.problem)
            }) {
                changed = true;
                log_state(new);
            }
            changed |= old.is_some_and(|old| old.addresses != new.addresses);
            slots.push(slot);
        }

        let vrfs: BTreeSet<_> = slots.iter().filter_map(|slot| slot.health.vrf).collect();
        self.vrf_sockets.retain(|vrf, _| vrfs.contains(vrf));

        let addresses = view.addresses.into_values().flatten();
        let machine = Machine {
            addresses: addresses
                .filter(|address| !address.is_unicast_link_local())
                .collect(),
            vrf_sockets: self.vrf_sockets.clone(),
        };
        changed |= machine.addresses != self.table.own_addresses();

        self.table.replace(slots.into(), machine, changed);
        if changed {
            self.waker.wake();
        }
        changed
    }

    /// Does what is necessary to receive on an interface.
    fn listen(
        &mut self,
        view: &KernelView,
        config: &InterfaceConfig,
        index: NonZeroU32,
        was_joined: bool,
    ) -> Result<(), SocketError> {
        if let Some(vrf) = view.vrfs.get(&index.get())
            && !self.vrf_sockets.contains_key(vrf)
        {
            self.vrf_sockets
                .insert(*vrf, Arc::new(self.socket.open_in_vrf(*vrf)?));
        }

        for group in groups(config) {
            let listed = view.memberships.as_ref();
            if was_joined && listed.is_none_or(|listed| listed.contains(&(index.get(), group))) {
                continue;
            }

            self.memberships
                .join(group, index.get())
                .map_err(|errno| SocketError::Join {
                    interface: config.name.clone(),
                    group,
                    errno,
                })?;
        }
        Ok(())
    }

    fn scan_one(
        &mut self,
        view: &KernelView,
        entry: usize,
        config: InterfaceConfig,
        old: Option<&Slot>,
    ) -> Slot {
        let index = index_of(&config.name);
        if let Some(stale) = old
            .and_then(|old| old.health.index)
            .filter(|old| Some(*old) != index)
        {
            // Memberships on a removed interface stay attached to the socket and count towards its limit.
            for group in groups(&config) {
                self.memberships.leave(group, stale.get());
            }
        }

        let was_joined = old.is_some_and(|old| old.health.joined && old.health.index == index);
        let membership = index.map(|index| self.listen(view, &config, index, was_joined));
        let joined = membership == Some(Ok(()));

        let state = view.state(&config, index);
        let problem = membership
            .and_then(Result::err)
            .map(|error| error.to_string())
            .or_else(|| problem(state, &config.name));

        // An interface loses its addresses when it goes down, but its link must still be reported.
        let addresses = match old {
            Some(old) if state != InterfaceState::Up => old.health.addresses.clone(),
            _ => view
                .addresses
                .get(&config.name)
                .cloned()
                .unwrap_or_default(),
        };
        let (errors_received, errors_sent) =
            view.errors.get(&config.name).copied().unwrap_or_default();

        Slot {
            health: InterfaceHealth {
                config,
                entry,
                addresses,
                index,
                vrf: index.and_then(|index| view.vrfs.get(&index.get()).copied()),
                state,
                joined,
                problem,
                datagrams_received: 0,
                errors_received,
                errors_sent,
            },
            datagrams_received: old
                .map(|old| Arc::clone(&old.datagrams_received))
                .unwrap_or_default(),
            listed_until: match old {
                Some(old) if old.health.index.is_some() => clock::now() + ABSENT_LISTED_FOR,
                Some(old) => old.listed_until,
                None => LocalTime::ZERO,
            },
        }
    }

    /// Scans after each change until `stop` is stopped.
    fn run(mut self, period: Duration, stop: &Waker) {
        while !stop.is_stopping() {
            let started = clock::now();
            self.scan();

            // On an access router, thousands of interfaces keep changing. Scans then take a fifth of a core at most.
            let took = clock::now().saturating_since(started);
            wait([stop.fd()], period.max(4 * took));
            wait([stop.fd(), self.changes.as_fd()], IDLE_PERIOD);
        }
    }

    /// Spawns a thread that scans at most once per `period`, until the handle is dropped.
    ///
    /// Fails with [`SocketError::System`] if the thread cannot be started.
    pub fn spawn(self, period: Duration) -> Result<InterfaceMonitorThread, SocketError> {
        let stop = Waker::new()?;
        let stopped = stop.clone();
        let thread = std::thread::Builder::new()
            .name("interfaces".to_owned())
            .spawn(move || self.run(period, &stopped));
        let thread = thread.map_err(|e| SocketError::System {
            operation: "starting the interface monitor thread",
            errno: errno(&e),
        })?;
        Ok(InterfaceMonitorThread {
            stop,
            thread: Some(thread),
        })
    }
}

/// A handle to the monitor thread. Dropping it stops the thread after the current scan.
#[derive(Debug)]
pub struct InterfaceMonitorThread {
    stop: Waker,
    thread: Option<JoinHandle<()>>,
}

impl Drop for InterfaceMonitorThread {
    fn drop(&mut self) {
        self.stop.stop();
        if let Some(thread) = self.thread.take() {
            // The panic hook has already reported any panic.
            let _ = thread.join();
        }
    }
}

/// An interface as seen from outside the frontend process.
#[derive(Debug)]
pub struct Inspection {
    pub name: String,
    pub state: InterfaceState,
    /// The required groups that no process has joined. `None` if memberships cannot be read.
    pub missing: Option<Vec<Ipv6Addr>>,
}

/// Inspects the interfaces that these entries select. Fails if a name is invalid.
pub fn inspect(entries: &[InterfaceConfig]) -> Result<Vec<Inspection>, SocketError> {
    let view = KernelView::read();
    let names = parse_names(entries)?;
    let existing = view.flags.keys().map(String::as_str);

    let mut inspections = Vec::new();
    for (_, config) in expand(entries, &names, existing) {
        let index = index_of(&config.name);
        let missing = view.memberships.as_ref().map(|joined| {
            groups(&config)
                .filter(|group| index.is_none_or(|index| !joined.contains(&(index.get(), *group))))
                .collect()
        });
        inspections.push(Inspection {
            state: view.state(&config, index),
            name: config.name,
            missing,
        });
    }
    Ok(inspections)
}

fn parse_names(entries: &[InterfaceConfig]) -> Result<Vec<InterfaceName>, SocketError> {
    entries
        .iter()
        .map(|entry| entry.name.parse().map_err(SocketError::BadInterfaceName))
        .collect()
}

/// Pairs each interface with the position of its entry: the one with its exact name, or else the first matching
/// pattern. An entry that matches nothing is listed as it is, so that it is reported as absent.
fn expand<'n>(
    entries: &[InterfaceConfig],
    names: &'n [InterfaceName],
    existing: impl Iterator<Item = &'n str>,
) -> Vec<(usize, InterfaceConfig)> {
    let existing: BTreeSet<&str> = existing.collect();
    let mut taken: BTreeSet<&str> = names.iter().map(InterfaceName::as_str).collect();

    let mut selected = Vec::new();
    for (entry, (config, name)) in entries.iter().zip(names).enumerate() {
        let mut matching = existing
            .iter()
            .filter(|found| name.matches(found))
            .peekable();
        if !name.is_pattern() || matching.peek().is_none() {
            selected.push((entry, config.clone()));
            continue;
        }

        for &found in matching {
            if taken.insert(found) {
                let own = InterfaceConfig {
                    name: found.to_owned(),
                    ..*config
                };
                selected.push((entry, own));
            }
        }
    }
    selected
}

fn index_of(name: &str) -> Option<NonZeroU32> {
    if_nametoindex(name).ok().and_then(NonZeroU32::new)
}

fn problem(state: InterfaceState, name: &str) -> Option<String> {
    Some(match state {
        InterfaceState::Absent => {
            "no such interface (see `ip link`); it will be used as soon as it appears".to_owned()
        }
        InterfaceState::Down => format!("it is down; run `ip link set dev {name} up`"),
        InterfaceState::NoCarrier => "no carrier; check the cable and the switch port".to_owned(),
        InterfaceState::NoLinkLocal => format!(
            "no usable link-local address (missing, duplicate or tentative); see `ip -6 address show dev \
             {name}`"
        ),
        InterfaceState::Up => return None,
    })
}

fn log_state(health: &InterfaceHealth) {
    let InterfaceHealth {
        config, problem, ..
    } = health;
    match problem {
        Some(problem) => {
            // Log reference: An interface in the node file is unavailable. Bring it up or correct
            // its name. The frontend detects automatically when the interface comes back.
            tracing::warn!(
                event = "interface_down",
                "interface {} is unavailable: {problem}",
                config.name
            );
        }
        None => tracing::info!(event = "interface_up", "interface {} is up", config.name),
    }
}

fn groups(config: &InterfaceConfig) -> impl Iterator<Item = Ipv6Addr> + use<> {
    let wanted = [ALL_RELAYS_AND_SERVERS, ALL_SERVERS]
        .map(|group| config.accepts_group(&group).then_some(group));
    wanted.into_iter().flatten()
}

/// Waits until a descriptor is readable. Returning early only causes another scan.
fn wait<const N: usize>(fds: [BorrowedFd<'_>; N], timeout: Duration) {
    let mut fds = fds.map(|fd| PollFd::new(fd, PollFlags::POLLIN));
    let _ = ppoll(&mut fds, Some(timeout.into()), None);
}
