//! The nemesis's network configuration and the operator's edits to it. No edit removes an address from the pools, so
//! a client may lose a lease only if it is reserved for another client or replaced by a fixed lease.

use std::net::Ipv6Addr;

use leasehold_proto::types::Prefix;
use rand::RngExt;

use super::provider::Provider;

/// The network file has this many hosts, and the store up to as many.
pub(super) const HOSTS: u16 = 8;
/// The lookup gives this many lines a fixed address.
pub(super) const ANSWERS: u16 = 30;

/// The address reserved for a host. Even-numbered ones are inside the visitors' pool.
pub(super) fn reservable(host: u16) -> Prefix {
    Prefix::address(Ipv6Addr::new(0x2001, 0xdb8, 2, 0, 1, 0, host % 2, 3 * host).to_bits())
}

/// The address in one of the lookup's answers. All are outside the pools.
pub(super) fn answered(answer: u16) -> Prefix {
    reservable(2 * (HOSTS + answer) + 1)
}

pub(super) fn is_outside_pools(lease: Prefix) -> bool {
    (0..HOSTS + ANSWERS).any(|n| reservable(2 * n + 1) == lease)
}

pub(super) fn is_reservable(lease: Prefix) -> bool {
    (0..2 * HOSTS).any(|host| reservable(host) == lease) || is_outside_pools(lease)
}

/// A randomly chosen configuration, including later edits.
#[derive(Clone, Copy, Debug)]
pub(super) struct RandomNetwork {
    pub(super) provider: Provider,
    is_balanced: bool,
    /// Prefix lengths of the pools on the link `lan`.
    address_bits: u8,
    prefix_bits: u8,
    name: u32,
    /// Each edit rotates the addresses of the file's hosts by one.
    edits: u16,
    range_size: u32,
    autonomy_secs: u32,
    flight_secs: u32,
}

/// One edit of the network file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Edit {
    /// Extends the address pool upwards and the prefix pool downwards.
    Doubled,
    Renamed,
    RangeSize,
    Buckets,
    /// Autonomy, MCLT and `[timing]`.
    Times,
}

impl Edit {
    pub(super) const ALL: [Self; 5] = [
        Self::Doubled,
        Self::Renamed,
        Self::RangeSize,
        Self::Buckets,
        Self::Times,
    ];
}

impl RandomNetwork {
    pub(super) fn draw(rng: &mut impl RngExt, provider: Provider) -> Self {
        Self {
            provider,
            is_balanced: rng.random(),
            address_bits: if rng.random() { 96 } else { 113 },
            prefix_bits: 44,
            name: 0,
            edits: 0,
            range_size: 2,
            autonomy_secs: 60,
            flight_secs: 5,
        }
    }

    pub(super) fn edit(&mut self, edit: Edit) {
        self.edits += 1;
        match edit {
            Edit::Doubled => {
                self.address_bits -= 1;
                self.prefix_bits -= 1;
            }
            Edit::Renamed => self.name += 1,
            Edit::RangeSize => self.range_size = if self.range_size == 2 { 4 } else { 2 },
            Edit::Buckets => self.is_balanced = !self.is_balanced,
            Edit::Times => {
                (self.autonomy_secs, self.flight_secs) = if self.flight_secs == 5 {
                    (40, 2)
                } else {
                    (60, 5)
                };
            }
        }
    }

    /// The network file. The visitors' pool is small and has short lifetimes, so its addresses are reused often.
    pub(super) fn text(&self) -> String {
        let Self {
            address_bits,
            prefix_bits,
            name,
            range_size,
            autonomy_secs,
            flight_secs,
            ..
        } = *self;
        let buckets = if self.is_balanced {
            "load-balancing"
        } else {
            "hot-standby"
        };
        let first = 0xffff_u16 << (48 - prefix_bits);
        let times = format!(
            "autonomy = \"{autonomy_secs}s\"\nmclt = \"{}s\"",
            2 * autonomy_secs
        );
        let host = |n: u16| {
            let address = reservable((n + self.edits) % HOSTS);
            let mut table = format!("[[host]]\nname = \"file-{n}\"\naddresses = [\"{address}\"]\n");
            for (key, value) in self.provider.host_keys(u32::from(18 * n)) {
                table += &format!("{key} = \"{value}\"\n");
            }
            table
        };
        let link_keys = self.provider.link_keys();
        let hosts: String = (0..HOSTS).map(host).collect();
        format!(
            r#"
timing = {{ flight = "{flight_secs}s" }}
lifetimes = {{ preferred = "16s", valid = "120s" }}
link = [{{ name = "lan", prefixes = ["2001:db8:1::/64"] }}, {{ name = "far", prefixes = ["2001:db8:2::/64"]{link_keys} }}]
class = [{{ name = "guests" }}]

[[relationship]]
name = "pair"
primary = "fe-a"
secondary = "fe-b"
pools = ["addresses-{name}", "prefixes-{name}", "visitors-{name}"]
buckets = "{buckets}"

[[pool]]
name = "addresses-{name}"
link = "lan"
addresses = "2001:db8:1:0:1::/{address_bits}"
{times}

[[pool]]
name = "prefixes-{name}"
link = "lan"
prefixes = "2001:db8:{first:x}::/{prefix_bits}"
delegated_length = 56
range_size = {}
{times}

[[pool]]
name = "visitors-{name}"
link = "far"
addresses = "2001:db8:2:0:1::/122"
range_size = {range_size}
preferred_lifetime = "4s"
valid_lifetime = "8s"
mclt = "5s"
autonomy = "{autonomy_secs}s"
decline_quarantine = "3s"
affinity = "0s"

{hosts}"#,
            8 * range_size
        )
    }
}
