//! Follows the interfaces of a router that has one for each subscriber, such as PPPoE sessions or VLANs.
//!
//! A lease names the interface on which its client was heard. That name may since have passed to another subscriber's
//! session, which must not get the traffic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leasehold_frontend_core::engine::Interface;
use leasehold_proto::convert;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1::HeldLease;
use nix::net::if_::if_nametoindex;

use super::attached::{Attachment, has_wildcard};

/// A lease that changes within this time after its client was heard shows that the client is on the interface now.
const RECENT: Duration = Duration::from_secs(10);
/// The store's clock and this machine's may disagree about a duration by this much.
const CLOCK_TOLERANCE: Duration = Duration::from_millis(500);

/// One incarnation of an interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Device {
    pub(super) index: u32,
    /// It delivers packets to its peer whatever their next hop is.
    pub(super) is_point_to_point: bool,
}

/// Looks up an interface of this machine. Listing all of them would be slow with thousands.
pub(super) fn system_device(name: &str) -> Option<Device> {
    let index = if_nametoindex(name).ok()?;
    let flags = std::fs::read_to_string(format!("/sys/class/net/{name}/flags")).unwrap_or_default();
    let flags = i32::from_str_radix(flags.trim().trim_start_matches("0x"), 16).unwrap_or_default();
    Some(Device {
        index,
        is_point_to_point: flags & libc::IFF_POINTOPOINT != 0,
    })
}

#[derive(Debug)]
struct Heard {
    lease: HeldLease,
    /// When the client was last heard, in Unix milliseconds.
    at_ms: u64,
    /// What the interface was then, or `None` if that one was already gone when the lease arrived.
    device: Option<Device>,
}

#[derive(Debug, Default)]
struct Subscriber {
    device: Option<Device>,
    leases: BTreeMap<Prefix, Heard>,
}

#[derive(Debug, Default)]
pub(super) struct Subscribers {
    patterns: Vec<Attachment>,
    by_interface: BTreeMap<String, Subscriber>,
    interfaces: BTreeMap<Prefix, String>,
    /// The devices that an earlier run routed to. A route disappears with its device, so these sessions have lasted.
    inherited: BTreeMap<Prefix, Device>,
}

/// The time since a client was heard. Nodes of the previous release send only `silent_secs`.
pub(super) fn silence(lease: &HeldLease) -> Duration {
    Duration::from_secs(lease.silent_secs.into()).max(Duration::from_millis(lease.silent_ms))
}

/// Whether a client was last heard before its interface came up, and so in an earlier session. There is no allowance for
/// drift, because a missing route is better than one to another subscriber.
fn predates(lease: &HeldLease, uptime: Duration) -> bool {
    silence(lease) > uptime + CLOCK_TOLERANCE
}

fn prefix_of(lease: &HeldLease) -> Option<Prefix> {
    convert::prefix(lease.prefix.as_ref()?).ok()
}

impl Subscribers {
    pub(super) fn new(arguments: &[Attachment]) -> Self {
        let patterns = arguments
            .iter()
            .filter(|argument| has_wildcard(argument))
            .cloned()
            .collect();
        Self {
            patterns,
            ..Self::default()
        }
    }

    /// Notes a route that was in the kernel at startup.
    pub(super) fn inherit(
        &mut self,
        prefix: Prefix,
        name: &str,
        device_of: impl Fn(&str) -> Option<Device>,
    ) {
        if self
            .patterns
            .iter()
            .any(|(_, pattern)| pattern.matches(name))
            && let Some(device) = device_of(name)
        {
            self.inherited.insert(prefix, device);
        }
    }

    /// The interface that a lease names, if the arguments allow it. A relay can name it in its Interface-Id.
    pub(super) fn named_by<'l>(&self, lease: &'l HeldLease) -> Option<&'l str> {
        let name = match &lease.path {
            Some(path) => str::from_utf8(&path.interface_id).ok()?,
            None => &lease.server_interface,
        };

        // The name goes into commands for `ip`.
        let is_plain = !name.is_empty()
            && name
                .bytes()
                .all(|b| b.is_ascii_alphanumeric() || b"-_.@".contains(&b));
        let is_given = |(link, pattern): &Attachment| {
            (*link == lease.link || link == Interface::ANY_LINK) && pattern.matches(name)
        };
        (is_plain && self.patterns.iter().any(is_given)).then_some(name)
    }

    /// Whether the interface that a lease names still leads to its client.
    pub(super) fn is_connected(&self, name: &str, lease: &HeldLease) -> bool {
        let Some(subscriber) = self.by_interface.get(name) else {
            return false;
        };
        let Some(device) = subscriber.device else {
            return false;
        };
        let Some(own) = prefix_of(lease).and_then(|prefix| subscriber.leases.get(&prefix)) else {
            return false;
        };

        // Whether another client has been heard on this interface since.
        let is_followed = subscriber
            .leases
            .values()
            .any(|other| other.lease.duid != lease.duid && other.at_ms > own.at_ms);
        let is_same_device = own.device == Some(device);
        if device.is_point_to_point {
            is_same_device && !is_followed
        } else {
            // A VLAN can have several routers, and keeps them when it is created again.
            is_same_device || !is_followed
        }
    }

    /// Records changed leases, or all of them. Returns the other leases whose routes may have changed too.
    pub(super) fn update(
        &mut self,
        leases: &[HeldLease],
        is_snapshot: bool,
        unix_ms: u64,
        device_of: impl Fn(&str) -> Option<Device>,
        uptime_of: impl Fn(Device) -> Option<Duration>,
    ) -> Vec<HeldLease> {
        let changed: BTreeSet<Prefix> = leases.iter().filter_map(prefix_of).collect();
        let mut touched = BTreeSet::new();

        // A snapshot omits the leases that are gone.
        if is_snapshot {
            for prefix in Vec::from_iter(
                self.interfaces
                    .keys()
                    .copied()
                    .filter(|known| !changed.contains(known)),
            ) {
                touched.extend(self.remove(prefix).map(|(name, _)| name));
            }
        }

        for lease in leases {
            let Some(prefix) = prefix_of(lease) else {
                continue;
            };
            let before = self.remove(prefix);
            touched.extend(before.as_ref().map(|(name, _)| name.clone()));

            let Some(name) = self.named_by(lease) else {
                continue;
            };
            if lease.ended {
                continue;
            }

            let subscriber = self.by_interface.entry(name.to_owned()).or_default();
            subscriber.device = device_of(name);
            // An older contact shows the session only if the interface is older still.
            let shows_session = || {
                let session = subscriber.device.filter(|device| device.is_point_to_point);
                silence(lease) <= RECENT
                    || session
                        .and_then(&uptime_of)
                        .is_some_and(|uptime| silence(lease) + CLOCK_TOLERANCE < uptime)
            };
            let heard = match before {
                Some((old_name, old)) if old_name == name && !shows_session() => Heard {
                    lease: lease.clone(),
                    ..old
                },
                _ => {
                    let at_ms =
                        unix_ms.saturating_sub(silence(lease).as_secs().saturating_mul(1000));
                    let is_later_session = |device: Device| {
                        device.is_point_to_point
                            && self.inherited.get(&prefix) != Some(&device)
                            && uptime_of(device).is_some_and(|uptime| predates(lease, uptime))
                    };
                    Heard {
                        lease: lease.clone(),
                        at_ms,
                        device: subscriber
                            .device
                            .filter(|device| !is_later_session(*device)),
                    }
                }
            };

            subscriber.leases.insert(prefix, heard);
            self.interfaces.insert(prefix, name.to_owned());
            touched.insert(name.to_owned());
        }
        self.inherited.clear();

        let mut others = Vec::new();
        for name in touched {
            let Some(subscriber) = self.by_interface.get(&name) else {
                continue;
            };
            if subscriber.leases.is_empty() {
                self.by_interface.remove(&name);
                continue;
            }
            let unchanged = subscriber
                .leases
                .iter()
                .filter(|(prefix, _)| !changed.contains(prefix));
            others.extend(unchanged.map(|(_, heard)| heard.lease.clone()));
        }
        others
    }

    fn remove(&mut self, prefix: Prefix) -> Option<(String, Heard)> {
        let name = self.interfaces.remove(&prefix)?;
        let heard = self.by_interface.get_mut(&name)?.leases.remove(&prefix)?;
        Some((name, heard))
    }

    /// Returns the leases whose interfaces have come or gone.
    pub(super) fn scan(&mut self, device_of: impl Fn(&str) -> Option<Device>) -> Vec<HeldLease> {
        let mut leases = Vec::new();
        for (name, subscriber) in &mut self.by_interface {
            let device = device_of(name);
            if std::mem::replace(&mut subscriber.device, device) != device {
                leases.extend(subscriber.leases.values().map(|heard| heard.lease.clone()));
            }
        }
        leases
    }
}
