//! What a frontend needs to hear and answer clients: interfaces, multicast groups, port 547, and places in the kernel's
//! table of neighbours.

use std::net::Ipv6Addr;

use leasehold_frontend::io::neighbours::{self, NeighboursMax};
use leasehold_frontend::io::socket::SERVER_PORT;
use leasehold_frontend::io::{InterfaceConfig, InterfaceState, interfaces};
use leasehold_frontend::process::FrontendInterface;

use crate::config::FrontendFile;
use crate::doctor::report::{Verdict, finding};

pub(super) const RESTART: &str =
    "`systemctl restart leasehold-frontend`, but only while the store is reachable";

/// An interface of the frontend's file, as the kernel has it.
pub(super) struct Interface {
    name: String,
    state: InterfaceState,
    /// The groups that are not joined there; `None` if the kernel does not say.
    missing: Option<Vec<Ipv6Addr>>,
}

pub(super) fn gather(listed: &[FrontendInterface]) -> Vec<Interface> {
    let look = |listed: &FrontendInterface| {
        let config = InterfaceConfig {
            name: listed.name.clone(),
            clients: listed.link.is_some(),
            site: listed.relays,
        };
        let (state, missing) = interfaces::look_at(&config);
        Interface { name: config.name, state, missing }
    };
    listed.iter().map(look).collect()
}

pub(super) fn judge_port(config: &FrontendFile) -> Option<Verdict> {
    (config.listen.port() != SERVER_PORT && !config.interfaces.is_empty()).then(|| {
        finding(
            format!(
                "`listen_port` is {}, but clients always send to port {SERVER_PORT}",
                config.listen.port()
            ),
            format!("remove `listen_port` from the file and run {RESTART}"),
        )
    })
}

pub(super) fn judge_states(interfaces: &[Interface]) -> Vec<Verdict> {
    let judge = |Interface { name, state, .. }: &Interface| match state {
        InterfaceState::Up => Verdict::Well(format!("{name} is up")),
        InterfaceState::Absent => finding(
            format!("there is no interface {name}"),
            format!("create it, or correct the name under [[interface]] (see `ip link`) and run {RESTART}"),
        ),
        InterfaceState::Down => {
            finding(format!("{name} is down"), format!("run `ip link set dev {name} up`"))
        }
        InterfaceState::NoCarrier => finding(
            format!("{name} has no carrier"),
            format!("check the cable and the switch port until `ip link show dev {name}` shows LOWER_UP"),
        ),
        InterfaceState::NoLinkLocal => finding(
            format!("{name} has no usable link-local address, so responses cannot be sent on it"),
            format!(
                "run `sysctl net/ipv6/conf/{name}/disable_ipv6=0`. If `ip -6 address show dev {name}` then shows no fe80:: address, or one that is `dadfailed`, add another"
            ),
        ),
    };
    interfaces.iter().map(judge).collect()
}

/// `runs`: whether the frontend is known to run. Otherwise a membership is that of another program.
pub(super) fn judge_groups(interfaces: &[Interface], runs: bool) -> Vec<Verdict> {
    if !runs {
        return vec![Verdict::Unchecked("the frontend does not appear to be running".to_owned())];
    }
    let judge = |Interface { name, state, missing }: &Interface| match missing.as_deref() {
        _ if *state != InterfaceState::Up => Verdict::Unchecked(format!("{name} is not usable")),
        None => Verdict::Unchecked(format!("cannot list the multicast groups of {name}")),
        Some([]) => Verdict::Well(format!("joined on {name}")),
        Some(missing) => finding(
            format!(
                "the frontend has not joined {} on {name}, so it receives no multicast there",
                missing.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and ")
            ),
            format!(
                "if its file has changed since it started, run {RESTART}. Otherwise look for \
                 `interface_down` in its log"
            ),
        ),
    };
    interfaces.iter().map(judge).collect()
}

/// The kernel's table of IPv6 neighbours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Neighbours {
    max: u64,
    entries: u64,
    /// How often it had no place, since the machine started.
    overflows: u64,
}

/// `None` in any but the machine's first network namespace.
pub(super) fn neighbours() -> Option<Neighbours> {
    let NeighboursMax::Known(max) = NeighboursMax::read().ok()? else { return None };
    read_neighbours(&std::fs::read_to_string("/proc/thread-self/net/stat/ndisc_cache").ok()?, max)
}

/// The table has a head, and a line of hexadecimal counts for each processor. All lines have the same `entries`.
fn read_neighbours(table: &str, max: u64) -> Option<Neighbours> {
    let column = |name: &str| -> Option<Vec<u64>> {
        let at = table.lines().next()?.split_ascii_whitespace().position(|head| head == name)?;
        table
            .lines()
            .skip(1)
            .map(|line| u64::from_str_radix(line.split_ascii_whitespace().nth(at)?, 16).ok())
            .collect()
    };
    Some(Neighbours {
        max,
        entries: *column("entries")?.first()?,
        overflows: column("table_fulls")?.iter().sum(),
    })
}

pub(super) fn judge_neighbours(table: Option<Neighbours>) -> Verdict {
    let Some(Neighbours { max, entries, overflows }) = table else {
        return Verdict::Unchecked(format!(
            "the neighbour table cannot be read in this network namespace. For more than 1024 clients, {} \
             on the host",
            neighbours::REMEDY
        ));
    };
    let taken = format!("{entries} of {max} neighbour table entries are in use");
    // The count of overflows outlasts their remedy, so it counts only while the table has its usual size.
    let has_overflowed = overflows > 0 && NeighboursMax::Known(max).words().is_some();
    if !has_overflowed && entries < max - max / 4 {
        return Verdict::Well(taken);
    }
    let larger = max.saturating_mul(4).max(16_384);
    finding(
        format!(
            "{taken}, and the table has overflowed {overflows} times. Clients without an entry get no \
         response"
        ),
        format!(
            "run `sysctl net.ipv6.neigh.default.gc_thresh2={} \
             net.ipv6.neigh.default.gc_thresh3={larger}`, and add both settings to \
             /etc/sysctl.d/90-leasehold.conf",
            larger / 2
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::report::told;

    #[test]
    fn a_table_of_neighbours_that_is_nearly_full_or_has_overflowed_is_a_finding() {
        let judged = |entries: u64, overflows: u64, max| {
            let table =
                format!("entries allocs table_fulls\n{entries:08x} 0 0\n{entries:08x} ff {overflows:08x}\n");
            told(vec![judge_neighbours(read_neighbours(&table, max))])
        };
        assert!(judged(767, 0, 1024).starts_with("ok") && judged(900, 12, 16_384).starts_with("ok"));
        assert!(judged(768, 0, 1024).contains("gc_thresh3=16384"));
        assert!(judged(3, 26, 1024).contains("overflowed 26 times"));
        assert!(judged(16_000, 0, 16_384).contains("gc_thresh3=65536"));
        assert!(told(vec![judge_neighbours(read_neighbours("", 1024))]).starts_with("not checked"));
        let is_readable = matches!(NeighboursMax::read(), Ok(NeighboursMax::Known(_)));
        assert_eq!(neighbours().is_some(), is_readable, "the kernel's own table is understood");
    }
}
