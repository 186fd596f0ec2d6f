//! Reads the state of the machine's interfaces.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::num::NonZeroU32;

use nix::net::if_::InterfaceFlags;

use super::interface_table::{InterfaceConfig, InterfaceState};
use super::vrfs;

/// A snapshot of the kernel's interface state. Unreadable parts are empty.
pub(super) struct KernelView {
    pub(super) flags: BTreeMap<String, InterfaceFlags>,
    pub(super) addresses: BTreeMap<String, Vec<Ipv6Addr>>,
    /// Errors and drops, received and sent, by interface.
    pub(super) errors: BTreeMap<String, (u64, u64)>,
    /// Interfaces with a usable link-local address.
    link_local: BTreeSet<u32>,
    pub(super) vrfs: BTreeMap<u32, NonZeroU32>,
    /// Joined groups by interface index, or `None` if unreadable.
    pub(super) memberships: Option<BTreeSet<(u32, Ipv6Addr)>>,
}

impl KernelView {
    pub(super) fn read() -> Self {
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
            vrfs: vrfs::members().unwrap_or_default(),
            addresses,
            errors: errors.lines().filter_map(parse_device_line).collect(),
            memberships: memberships
                .map(|text| text.lines().filter_map(parse_membership_line).collect()),
        }
    }

    pub(super) fn state(
        &self,
        config: &InterfaceConfig,
        index: Option<NonZeroU32>,
    ) -> InterfaceState {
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
