//! Single and chained relays of every program, each arrangement on its own links.
//!
//! [`arrange`] starts one of the [`ARRANGEMENTS`] and returns the bridge for its clients.
//!
//! The server sees all clients on one link, because every first-hop relay has a link-address in 2001:db8:2::/64. The
//! links between relays, 2001:db8:3:N::/64, are not configured on the server.
//!
//! Pitfalls:
//! - Downstream, `dhcrelay` listens on All_DHCP_Relay_Agents_and_Servers (ff02::1:2) but not All_DHCP_Servers
//!   (ff05::1:3), so a relay below it must send to the former.
//! - WIDE's `dhcp6relay` and `dibbler-relay` send to ff05::1:3 or to a single unicast address, so they need multicast
//!   to reach two servers.
//! - `dibbler-relay` reads `/etc/dibbler/relay.conf` and writes to `/var/lib/dibbler`.

use std::ffi::OsString;
use std::net::Ipv6Addr;
use std::time::Duration;

use anyhow::Result;

use super::daemon::{Daemon, PRIVATE_MOUNTS};
use super::lab::Lab;
use super::node::{Node, Side};
use super::relay::Upstream;
use crate::debian;

/// How long a relay may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// A relay program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelayProgram {
    /// ISC `dhcrelay -6`.
    Dhcrelay,
    /// `dibbler-relay`.
    Dibbler,
    /// WIDE's `dhcp6relay`.
    Wide,
}

/// One or two relays between clients and frontends.
#[derive(Clone, Copy, Debug)]
pub struct Arrangement {
    /// The program of all relays in the arrangement.
    pub program: RelayProgram,
    /// How many relays a message passes, 1 or 2.
    pub levels: u8,
    /// Whether each relay sends to unicast addresses of its servers instead of a multicast group.
    pub unicast: bool,
}

/// Every arrangement that is tried.
pub const ARRANGEMENTS: [Arrangement; 6] = [
    Arrangement {
        program: RelayProgram::Dhcrelay,
        levels: 1,
        unicast: true,
    },
    Arrangement {
        program: RelayProgram::Dhcrelay,
        levels: 1,
        unicast: false,
    },
    Arrangement {
        program: RelayProgram::Dhcrelay,
        levels: 2,
        unicast: true,
    },
    Arrangement {
        program: RelayProgram::Dhcrelay,
        levels: 2,
        unicast: false,
    },
    Arrangement {
        program: RelayProgram::Dibbler,
        levels: 1,
        unicast: false,
    },
    Arrangement {
        program: RelayProgram::Wide,
        levels: 1,
        unicast: false,
    },
];

impl Arrangement {
    /// The program's name, for tables.
    pub fn name(&self) -> &'static str {
        match self.program {
            RelayProgram::Dhcrelay => "dhcrelay -6",
            RelayProgram::Dibbler => "dibbler-relay",
            RelayProgram::Wide => "WIDE dhcp6relay",
        }
    }
}

/// The running relays of one arrangement; they end when this value is dropped.
#[derive(Debug)]
pub struct Relays<'lab> {
    /// The bridge to which their clients are connected.
    pub bridge: String,
    _running: Vec<Daemon<'lab>>,
}

/// Starts an arrangement. `number` must be unique within the lab and at most 99.
///
/// # Errors
///
/// If a program is unavailable or fails to start, or the links cannot be created.
pub fn arrange<'lab>(
    lab: &'lab Lab,
    number: u8,
    arrangement: &Arrangement,
) -> Result<Relays<'lab>> {
    let number = u16::from(number);
    let near = Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 1, number);
    let low = Ipv6Addr::new(0x2001, 0xdb8, 2, 0, 0, 0, 1, number);
    let between = |host| Ipv6Addr::new(0x2001, 0xdb8, 3, number, 0, 0, 0, host);
    let bridge = format!("low{number}");
    lab.add_bridge(&bridge)?;
    let servers = if arrangement.unicast {
        Upstream::Unicast(
            [Side::A, Side::B]
                .map(|side| lab.near_address(side))
                .to_vec(),
        )
    } else {
        Upstream::Servers
    };
    let mut running = Vec::new();
    if arrangement.levels == 1 {
        let node = lab.add_hop(("near", near), (&bridge, low))?;
        running.push(start_relay(lab, node, arrangement.program, &servers)?);
    } else {
        let middle = format!("mid{number}");
        lab.add_bridge(&middle)?;
        let upper = lab.add_hop(("near", near), (&middle, between(1)))?;
        running.push(start_relay(lab, upper, arrangement.program, &servers)?);
        let lower = lab.add_hop((&middle, between(2)), (&bridge, low))?;
        let above = if arrangement.unicast {
            Upstream::Unicast(vec![between(1)])
        } else {
            Upstream::RelayAgentsAndServers
        };
        running.push(start_relay(lab, lower, arrangement.program, &above)?);
    }
    Ok(Relays {
        bridge,
        _running: running,
    })
}

fn start_relay<'lab>(
    lab: &'lab Lab,
    node: Node,
    program: RelayProgram,
    upstream: &Upstream,
) -> Result<Daemon<'lab>> {
    let (daemon, ready) = match program {
        RelayProgram::Dhcrelay => {
            let mut argv = debian::program("dhcrelay")?.argv();
            argv.extend(["-6", "-d", "--no-pid", "-l", "down0"].map(OsString::from));
            for target in upstream.targets() {
                argv.extend(["-u".into(), target.into()]);
            }
            (
                Daemon::new(lab, node, "dhcrelay", "", argv)?,
                "Sending on   Socket/down0",
            )
        }
        RelayProgram::Dibbler => {
            let mut argv = debian::program("dibbler-relay")?.argv();
            argv.push("run".into());
            let daemon = Daemon::new(lab, node, "dibbler-relay", PRIVATE_MOUNTS, argv)?;
            let config = "log-level 8\nlog-mode full\niface up0 {\nserver multicast yes\n}\n\
                 iface down0 {\nclient multicast yes\ninterface-id 5555\n}\n";
            daemon.write("etc/dibbler/relay.conf", config)?;
            daemon.write("lib/dibbler/about", "what the relay keeps\n")?;
            (daemon, "Debug")
        }
        RelayProgram::Wide => {
            let mut argv = debian::program("dhcp6relay")?.argv();
            argv.extend(
                [
                    "-f",
                    "-D",
                    "-p",
                    "/run/dhcp6relay.pid",
                    "-r",
                    "up0",
                    "down0",
                ]
                .map(OsString::from),
            );
            (
                Daemon::new(lab, node, "dhcp6relay", PRIVATE_MOUNTS, argv)?,
                "",
            )
        }
    };
    let mut daemon = daemon;
    daemon.start()?;
    daemon.wait_output(ready, START_TIMEOUT)?;
    Ok(daemon)
}
