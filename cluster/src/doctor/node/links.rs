//! Checks a frontend's networking: interfaces, multicast groups, port 547 and the kernel's neighbour table.

use leasehold_frontend::io::interfaces::{Inspection, inspect};
use leasehold_frontend::io::neighbours::{self, NeighboursMax};
use leasehold_frontend::io::socket::SERVER_PORT;
use leasehold_frontend::io::{InterfaceConfig, InterfaceState};
use leasehold_frontend::process::FrontendInterface;

use crate::config::FrontendFile;
use crate::doctor::report::{Verdict, finding};

pub(super) const RESTART: &str =
    "`systemctl restart leasehold-frontend`, but only while the store is reachable";

pub(super) fn gather(configured: &[FrontendInterface]) -> Vec<Inspection> {
    let entry = |configured: &FrontendInterface| InterfaceConfig {
        name: configured.name.clone(),
        clients: configured.link.is_some(),
        site: configured.relays,
    };
    // The names were validated when the file was loaded.
    inspect(&configured.iter().map(entry).collect::<Vec<_>>()).unwrap_or_default()
}

pub(super) fn check_port(config: &FrontendFile) -> Option<Verdict> {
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

pub(super) fn check_states(interfaces: &[Inspection]) -> Vec<Verdict> {
    interfaces.iter().map(check_state).collect()
}

fn check_state(Inspection { name, state, .. }: &Inspection) -> Verdict {
    match state {
        InterfaceState::Up => Verdict::Pass(format!("{name} is up")),
        InterfaceState::Absent => finding(
            format!("there is no interface {name}"),
            format!(
                "create it, or correct the name under [[interface]] (see `ip link`) and run {RESTART}"
            ),
        ),
        InterfaceState::Down => finding(
            format!("{name} is down"),
            format!("run `ip link set dev {name} up`"),
        ),
        InterfaceState::NoCarrier => finding(
            format!("{name} has no carrier"),
            format!(
                "check the cable and the switch port until `ip link show dev {name}` shows LOWER_UP"
            ),
        ),
        InterfaceState::NoLinkLocal => finding(
            format!("{name} has no usable link-local address, so responses cannot be sent on it"),
            format!(
                "run `sysctl net/ipv6/conf/{name}/disable_ipv6=0`. If `ip -6 address show dev {name}` then shows no fe80:: address, or one that is `dadfailed`, add another"
            ),
        ),
    }
}

/// Skipped unless the frontend is known to be running, because the memberships could belong to another process.
pub(super) fn check_groups(interfaces: &[Inspection], is_running: bool) -> Vec<Verdict> {
    if !is_running {
        return vec![Verdict::Unchecked(
            "the frontend does not appear to be running".to_owned(),
        )];
    }
    interfaces.iter().map(check_joined).collect()
}

fn check_joined(interface: &Inspection) -> Verdict {
    let name = &interface.name;
    match interface.missing.as_deref() {
        _ if interface.state != InterfaceState::Up => {
            Verdict::Unchecked(format!("{name} is not usable"))
        }
        None => Verdict::Unchecked(format!("cannot list the multicast groups of {name}")),
        Some([]) => Verdict::Pass(format!("joined on {name}")),
        Some(missing) => finding(
            format!(
                "the frontend has not joined {} on {name}, so it receives no multicast there",
                missing
                    .iter()
                    .map(ToString::to_string)
                    .collect::<Vec<_>>()
                    .join(" and ")
            ),
            format!(
                "if its file has changed since it started, run {RESTART}. Otherwise look for \
                 `interface_down` in its log"
            ),
        ),
    }
}

/// Statistics of the kernel's IPv6 neighbour table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Neighbours {
    max: u64,
    entries: u64,
    /// Number of overflows since boot.
    overflows: u64,
}

/// Returns `None` outside the initial network namespace.
pub(super) fn neighbours() -> Option<Neighbours> {
    let NeighboursMax::Known(max) = NeighboursMax::read().ok()? else {
        return None;
    };
    parse_neighbours(
        &std::fs::read_to_string("/proc/thread-self/net/stat/ndisc_cache").ok()?,
        max,
    )
}

/// Parses a header followed by one line of hexadecimal counters per CPU. `entries` is the same on every line.
fn parse_neighbours(table: &str, max: u64) -> Option<Neighbours> {
    Some(Neighbours {
        max,
        entries: *column(table, "entries")?.first()?,
        overflows: column(table, "table_fulls")?.iter().sum(),
    })
}

/// The values under one heading of such a table.
fn column(table: &str, name: &str) -> Option<Vec<u64>> {
    let mut lines = table.lines();
    let at = lines
        .next()?
        .split_ascii_whitespace()
        .position(|head| head == name)?;
    lines
        .map(|line| u64::from_str_radix(line.split_ascii_whitespace().nth(at)?, 16).ok())
        .collect()
}

pub(super) fn check_neighbours(table: Option<Neighbours>) -> Verdict {
    let Some(Neighbours {
        max,
        entries,
        overflows,
    }) = table
    else {
        return Verdict::Unchecked(format!(
            "the neighbour table cannot be read in this network namespace. For more than 1024 clients, {} \
             on the host",
            neighbours::REMEDY
        ));
    };

    let usage = format!("{entries} of {max} neighbour table entries are in use");
    // Enlarging the table does not reset the overflow counter, so use it only while the table has its default size.
    let has_overflowed = overflows > 0 && NeighboursMax::Known(max).warning().is_some();
    if !has_overflowed && entries < max - max / 4 {
        return Verdict::Pass(usage);
    }

    let larger = max.saturating_mul(4).max(16_384);
    finding(
        format!(
            "{usage}, and the table has overflowed {overflows} times. Clients without an entry get no \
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
    use crate::doctor::report::render;

    #[test]
    fn reports_nearly_full_or_overflowed_neighbour_table() {
        let check = |entries: u64, overflows: u64, max| {
            let table = format!(
                "entries allocs table_fulls\n{entries:08x} 0 0\n{entries:08x} ff {overflows:08x}\n"
            );
            render(vec![check_neighbours(parse_neighbours(&table, max))])
        };
        assert!(check(767, 0, 1024).starts_with("ok") && check(900, 12, 16_384).starts_with("ok"));
        assert!(check(768, 0, 1024).contains("gc_thresh3=16384"));
        assert!(check(3, 26, 1024).contains("overflowed 26 times"));
        assert!(check(16_000, 0, 16_384).contains("gc_thresh3=65536"));
        assert!(
            render(vec![check_neighbours(parse_neighbours("", 1024))]).starts_with("not checked")
        );
        let is_readable = matches!(NeighboursMax::read(), Ok(NeighboursMax::Known(_)));
        assert_eq!(
            neighbours().is_some(),
            is_readable,
            "the real kernel table should parse"
        );
    }
}
