//! Monitors interfaces as they appear and disappear, and keeps their multicast groups joined.
//!
//! The monitor polls the kernel about five times per second and updates the [`InterfaceTable`]. Each change is logged
//! and wakes the packet thread. It uses socket calls and `/proc/thread-self/net`, which reflect the process's network
//! namespace; `/sys/class/net` reflects the namespace that mounted it.
//!
//! A group counts as joined only if this socket joined it on the current index and the kernel still lists it. An
//! interface on which IPv6 is disabled and re-enabled keeps its index but loses its groups.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

use nix::net::if_::{InterfaceFlags, if_nametoindex};

use super::interface_name::InterfaceName;
use super::interface_table::{
    InterfaceConfig, InterfaceHealth, InterfaceState, InterfaceTable, Slot,
};
use super::socket::{ALL_RELAYS_AND_SERVERS, ALL_SERVERS, ServerSocket, SocketError};
use super::waker::Waker;

/// Short enough that carrier loss causes failover as quickly as a frontend failure does (FO-206). A scan takes well
/// under a millisecond.
pub const SCAN_PERIOD: Duration = Duration::from_millis(200);

/// How many scans a deleted interface stays listed for if only a pattern matched it. This gives the store time to move
/// its link to the partner.
const ABSENT_SCANS_MAX: u32 = 300;

/// The interface monitor. Call [`InterfaceMonitor::scan`] periodically, or spawn it as a thread.
#[derive(Debug)]
pub struct InterfaceMonitor {
    socket: Arc<ServerSocket>,
    table: Arc<InterfaceTable>,
    waker: Waker,
    entries: Vec<InterfaceConfig>,
    /// The parsed name of each entry.
    names: Vec<InterfaceName>,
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
        let mut monitor = Self {
            socket,
            table: Arc::default(),
            waker,
            entries: interfaces,
            names,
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
        let view = KernelView::read();
        let previous = self.table.slots();
        let previous: BTreeMap<&str, &Slot> = previous
            .iter()
            .map(|slot| (slot.health.config.name.as_str(), slot))
            .collect();

        // An interface that was deleted recently stays listed, so that it is reported as absent.
        let recent = previous
            .iter()
            .filter(|(_, slot)| slot.absent_scans < ABSENT_SCANS_MAX)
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
                (old.index, old.state, &old.problem) != (new.index, new.state, &new.problem)
            }) {
                changed = true;
                log_state(new);
            }
            changed |= old.is_some_and(|old| old.addresses != new.addresses);
            slots.push(slot);
        }

        self.table.replace(slots.into(), changed);
        if changed {
            self.waker.wake();
        }
        changed
    }

    fn scan_one(
        &self,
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
                self.socket.leave(&group, stale.get());
            }
        }

        let was_joined = old.is_some_and(|old| old.health.joined && old.health.index == index);
        let membership = index.map(|index| {
            join_all(
                &self.socket,
                &config,
                index,
                was_joined,
                view.memberships.as_ref(),
            )
        });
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
            absent_scans: match index {
                Some(_) => 0,
                None => old.map_or(ABSENT_SCANS_MAX, |old| old.absent_scans.saturating_add(1)),
            },
        }
    }

    /// Spawns a thread that scans every `period` until the handle is dropped.
    ///
    /// Fails with [`SocketError::System`] if the thread cannot be started.
    pub fn spawn(mut self, period: Duration) -> Result<InterfaceMonitorThread, SocketError> {
        let (stop, stopped) = mpsc::channel::<()>();
        let thread = std::thread::Builder::new()
            .name("interfaces".to_owned())
            .spawn(move || {
                while let Err(RecvTimeoutError::Timeout) = stopped.recv_timeout(period) {
                    self.scan();
                }
            });

        let thread = thread.map_err(|e| SocketError::System {
            operation: "starting the interface monitor thread",
            errno: nix::errno::Errno::from_raw(e.raw_os_error().unwrap_or(0)),
        })?;
        Ok(InterfaceMonitorThread {
            stop: Some(stop),
            thread: Some(thread),
        })
    }
}

/// A handle to the monitor thread. Dropping it stops the thread after the current scan.
#[derive(Debug)]
pub struct InterfaceMonitorThread {
    stop: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for InterfaceMonitorThread {
    fn drop(&mut self) {
        drop(self.stop.take());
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

fn join_all(
    socket: &ServerSocket,
    config: &InterfaceConfig,
    index: NonZeroU32,
    was_joined: bool,
    listed: Option<&BTreeSet<(u32, Ipv6Addr)>>,
) -> Result<(), SocketError> {
    for group in groups(config) {
        let is_member = listed.is_none_or(|listed| listed.contains(&(index.get(), group)));
        if was_joined && is_member {
            continue;
        }

        // If the kernel has dropped a membership, the socket must leave the group first. Otherwise joining fails with
        // "already a member".
        socket.leave(&group, index.get());
        if let Err(errno) = socket.join(&group, index.get()) {
            return Err(SocketError::Join {
                interface: config.name.clone(),
                group,
                errno,
            });
        }
    }
    Ok(())
}

/// A snapshot of the kernel's interface state. Unreadable parts are empty.
struct KernelView {
    flags: BTreeMap<String, InterfaceFlags>,
    addresses: BTreeMap<String, Vec<Ipv6Addr>>,
    /// Errors and drops, received and sent, by interface.
    errors: BTreeMap<String, (u64, u64)>,
    /// Interfaces with a usable link-local address.
    link_local: BTreeSet<u32>,
    /// Joined groups by interface index, or `None` if unreadable.
    memberships: Option<BTreeSet<(u32, Ipv6Addr)>>,
}

impl KernelView {
    fn read() -> Self {
        let mut flags = BTreeMap::new();
        let mut addresses = BTreeMap::<_, Vec<_>>::new();
        // IPv4 addresses can have labels such as `eth0:1`, which a pattern must not mistake for interfaces.
        for found in nix::ifaddrs::getifaddrs()
            .into_iter()
            .flatten()
            .filter(|found| !found.interface_name.contains(':'))
        {
            let address = found
                .address
                .and_then(|address| Some(address.as_sockaddr_in6()?.ip()));
            addresses
                .entry(found.interface_name.clone())
                .or_default()
                .extend(address);
            flags.insert(found.interface_name, found.flags);
        }

        let errors = std::fs::read_to_string("/proc/thread-self/net/dev").unwrap_or_default();
        let memberships = std::fs::read_to_string("/proc/thread-self/net/igmp6").ok();
        let link_local =
            std::fs::read_to_string("/proc/thread-self/net/if_inet6").unwrap_or_default();
        Self {
            link_local: link_local
                .lines()
                .filter_map(parse_link_local_line)
                .collect(),
            flags,
            addresses,
            errors: errors.lines().filter_map(parse_device_line).collect(),
            memberships: memberships
                .map(|text| text.lines().filter_map(parse_membership_line).collect()),
        }
    }

    fn state(&self, config: &InterfaceConfig, index: Option<NonZeroU32>) -> InterfaceState {
        let Some(index) = index else {
            return InterfaceState::Absent;
        };
        match self
            .flags
            .get(config.name.split(':').next().unwrap_or_default())
        {
            // The interface appeared between the two queries. The next scan will pick it up.
            None => InterfaceState::Down,
            Some(flags) if !flags.contains(InterfaceFlags::IFF_UP) => InterfaceState::Down,
            Some(flags) if !flags.contains(InterfaceFlags::IFF_RUNNING) => {
                InterfaceState::NoCarrier
            }
            Some(_) if config.clients && !self.link_local.contains(&index.get()) => {
                InterfaceState::NoLinkLocal
            }
            Some(_) => InterfaceState::Up,
        }
    }
}

/// Reads a line of `net/if_inet6`, all hexadecimal except the name: `address index prefix-length scope flags name`.
/// Returns the index if the address is link-local and neither tentative nor a duplicate.
pub(super) fn parse_link_local_line(line: &str) -> Option<u32> {
    let mut fields = line.split_ascii_whitespace();
    let address = Ipv6Addr::from_bits(u128::from_str_radix(fields.next()?, 16).ok()?);
    let index = u32::from_str_radix(fields.next()?, 16).ok()?;
    let flags = u32::from_str_radix(fields.nth(2)?, 16).ok()?;
    let usable = flags & (libc::IFA_F_TENTATIVE | libc::IFA_F_DADFAILED) == 0;
    (usable && address.is_unicast_link_local()).then_some(index)
}

/// Reads a line of `net/dev`: `name: bytes packets errs drop fifo frame compressed multicast`, followed by eight
/// numbers for sending. Returns the name, and the sum of `errs` and `drop` for receiving and for sending.
pub(super) fn parse_device_line(line: &str) -> Option<(String, (u64, u64))> {
    let (name, numbers) = line.rsplit_once(':')?;
    let numbers: Vec<u64> = numbers
        .split_ascii_whitespace()
        .map_while(|n| n.parse().ok())
        .collect();
    let sum = |errs: usize| Some(numbers.get(errs)?.saturating_add(*numbers.get(errs + 1)?));
    Some((name.trim().to_owned(), (sum(2)?, sum(10)?)))
}

/// A line of `net/igmp6`: `index name group users flags timer`, the group as 32 hexadecimal digits.
pub(super) fn parse_membership_line(line: &str) -> Option<(u32, Ipv6Addr)> {
    let mut fields = line.split_ascii_whitespace();
    let index = fields.next()?.parse().ok()?;
    let group = u128::from_str_radix(fields.nth(1)?, 16).ok()?;
    Some((index, Ipv6Addr::from_bits(group)))
}
