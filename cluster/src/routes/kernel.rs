//! Installs routes in the Linux routing table with iproute2's `ip`. BIRD and FRR can import them from there.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::net::Ipv6Addr;
use std::process::Stdio;

use leasehold_config::parse_prefix_or_address;
use leasehold_proto::types::Prefix;
use serde::Deserialize;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use super::table::{Change, Hop};

/// The routes that this command owns, identified by table and protocol number.
#[derive(Debug)]
pub(super) struct Kernel {
    table: u32,
    protocol: u8,
    /// The next hop towards each relay that is not on-link. Linux does not resolve gateways recursively.
    gateways: BTreeMap<Ipv6Addr, Hop>,
    spared: Spared,
}

/// The installed routes that may be newer than the leases, and that a reconciliation must therefore leave alone.
#[derive(Debug)]
enum Spared {
    All,
    Only(BTreeSet<Prefix>),
}

/// A dedicated metric keeps these routes from replacing others, and lets static routes take precedence.
const METRIC: u32 = 2048;

const MAIN_TABLE: u32 = libc::RT_TABLE_MAIN as u32;

/// A route, or one path of a multipath route.
#[derive(Default, Deserialize)]
#[serde(default)]
struct KernelRoute {
    dst: String,
    gateway: Option<Ipv6Addr>,
    dev: Option<String>,
    metric: u32,
    flags: Vec<String>,
    nexthops: Vec<KernelRoute>,
}

impl KernelRoute {
    /// The first usable gateway.
    fn hop(&self) -> Option<Hop> {
        let is_up = !self
            .flags
            .iter()
            .any(|flag| flag == "dead" || flag == "linkdown");
        if is_up && let Some(via) = self.gateway {
            return Some(Hop {
                via,
                interface: self.dev.clone(),
            });
        }
        self.nexthops.iter().find_map(Self::hop)
    }
}

/// Lists the preferred route for each destination, except the default route.
async fn list(selector: &str) -> Result<BTreeMap<Prefix, KernelRoute>, String> {
    let arguments: Vec<_> = ["-json", "route", "show"]
        .into_iter()
        .chain(selector.split(' '))
        .collect();
    let mut listed = match ip(&arguments, String::new()).await {
        // `ip` reports this only in its message. `LC_ALL=C` keeps that in English.
        Err(reason) if reason.contains("table does not exist") => Vec::new(),
        listed => serde_json::from_slice::<Vec<KernelRoute>>(&listed?)
            .map_err(|error| format!("cannot parse the output of `ip -json`: {error}"))?,
    };

    // The route with the lowest metric comes last, and so replaces the others in the map.
    listed.sort_by_key(|route| std::cmp::Reverse(route.metric));
    Ok(listed
        .into_iter()
        .filter_map(|route| Some((parse_prefix_or_address(&route.dst).ok()?, route)))
        .collect())
}

async fn ip(arguments: &[&str], input: String) -> Result<Vec<u8>, String> {
    let mut command = Command::new("ip");
    command
        .arg("-6")
        .args(arguments)
        .env("LC_ALL", "C")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| format!("cannot run `ip`: {error}; install iproute2"))?;

    let stdin = child.stdin.take();
    let write = async move {
        if let Some(mut stdin) = stdin {
            // If `ip` exits early, its stderr has the reason.
            stdin.write_all(input.as_bytes()).await.ok();
        }
    };
    let ((), output) = tokio::join!(write, child.wait_with_output());
    let output = output.map_err(|error| format!("`ip`: {error}"))?;

    if output.status.success() {
        return Ok(output.stdout);
    }
    Err(String::from_utf8_lossy(&output.stderr)
        .lines()
        .take(2)
        .collect::<Vec<_>>()
        .join(" "))
}

/// Names the route in an error of `ip -batch`, which ends with `Command failed -:LINE`.
fn describe_failure(reason: String, changes: &[Change]) -> String {
    let line = reason
        .rsplit_once("-:")
        .and_then(|(_, line)| line.trim().parse::<usize>().ok());
    let change = line.and_then(|line| changes.get(line.checked_sub(1)?));

    if let Some((prefix, Some(hop))) = change
        && let Some((cause, _)) = reason.split_once(" Command failed")
    {
        return format!("{prefix} via {}: {cause}", hop.via);
    }
    reason
}

impl Kernel {
    pub(super) fn new(table: Option<u32>, protocol: u8) -> Self {
        Self {
            table: table.unwrap_or(MAIN_TABLE),
            protocol,
            gateways: BTreeMap::new(),
            spared: Spared::Only(BTreeSet::new()),
        }
    }

    /// Prepares for routes from a new snapshot. If that is incomplete, it only adds to the installed ones.
    pub(super) fn start_over(&mut self, is_incomplete: bool) {
        self.spared = if is_incomplete {
            Spared::All
        } else {
            Spared::Only(BTreeSet::new())
        };
    }

    /// Stops sparing the route of a prefix whose lease has just changed.
    pub(super) fn confirm(&mut self, prefix: Prefix) {
        if let Spared::Only(prefixes) = &mut self.spared {
            prefixes.remove(&prefix);
        }
    }

    fn on_link<'h>(&'h self, hop: &'h Hop) -> &'h Hop {
        if hop.interface.is_some() {
            return hop;
        }
        self.gateways.get(&hop.via).unwrap_or(hop)
    }

    /// Looks up the relays in this command's table, then in the main table. The default route is ignored, because it
    /// would send the traffic of an unreachable relay back upstream.
    async fn resolve_relays(&mut self, desired: &BTreeMap<Prefix, Hop>) -> Result<(), String> {
        let mut tables = vec![list(&format!("table {}", self.table)).await?];
        // Ignore this command's own routes.
        tables[0].retain(|prefix, route| route.metric != METRIC || !desired.contains_key(prefix));
        if self.table != MAIN_TABLE {
            tables.push(list("table main").await?);
        }

        // The longest matching prefix wins.
        let gateway = |relay: Ipv6Addr| {
            let covering = (1..=128)
                .rev()
                .filter_map(|bits| Prefix::containing(relay.to_bits(), bits).ok());
            let route = tables
                .iter()
                .find_map(|table| covering.clone().find_map(|prefix| table.get(&prefix)));
            Some((relay, route?.hop()?))
        };

        let relays: BTreeSet<_> = desired
            .values()
            .filter(|hop| hop.interface.is_none())
            .map(|hop| hop.via)
            .collect();
        self.gateways = relays.into_iter().filter_map(gateway).collect();
        Ok(())
    }

    /// Applies all changes, even if some fail. The error describes the first rejected route.
    pub(super) async fn apply(&self, changes: &[Change]) -> Result<(), String> {
        let Self {
            table, protocol, ..
        } = self;
        let mut lines = String::new();
        for (prefix, hop) in changes {
            let (verb, next_hop) = match hop.as_ref().map(|hop| self.on_link(hop)) {
                Some(Hop {
                    via,
                    interface: Some(name),
                }) => ("replace", format!("via {via} dev {name} ")),
                Some(Hop { via, .. }) => ("replace", format!("via {via} ")),
                None => ("del", String::new()),
            };
            // Writing into a String cannot fail.
            let _ = writeln!(
                lines,
                "route {verb} {prefix} {next_hop}table {table} proto {protocol} metric {METRIC}"
            );
        }

        if changes.is_empty() {
            return Ok(());
        }
        ip(&["-force", "-batch", "-"], lines)
            .await
            .map(drop)
            .map_err(|reason| describe_failure(reason, changes))
    }

    /// Makes the kernel's routes match `desired`. The kernel drops routes when their interface goes down.
    pub(super) async fn reconcile(
        &mut self,
        desired: &BTreeMap<Prefix, Hop>,
    ) -> Result<(), String> {
        // Avoid reading a whole routing table while all relays are on-link.
        if self.gateways.is_empty() && self.install(desired).await.is_ok() {
            return Ok(());
        }
        self.resolve_relays(desired).await?;
        self.install(desired).await
    }

    async fn installed(&self) -> Result<BTreeMap<Prefix, KernelRoute>, String> {
        list(&format!(
            "table {} proto {} metric {METRIC}",
            self.table, self.protocol
        ))
        .await
    }

    /// The interface of each installed route.
    pub(super) async fn interfaces(&self) -> Result<Vec<(Prefix, String)>, String> {
        let routes = self.installed().await?.into_iter();
        Ok(routes
            .filter_map(|(prefix, route)| Some((prefix, route.dev?)))
            .collect())
    }

    async fn install(&mut self, desired: &BTreeMap<Prefix, Hop>) -> Result<(), String> {
        let installed = self.installed().await?;
        let is_installed = |prefix, hop: &Hop| {
            installed.get(prefix).is_some_and(|route| {
                route.gateway == Some(hop.via)
                    && (hop.interface.is_none() || hop.interface == route.dev)
            })
        };

        let missing = desired
            .iter()
            .filter(|(prefix, hop)| !is_installed(*prefix, self.on_link(hop)))
            .map(|(prefix, hop)| (*prefix, Some(hop.clone())));
        let stale = installed
            .keys()
            .filter(|prefix| !desired.contains_key(prefix))
            .map(|prefix| (*prefix, None));

        let is_spared = |(prefix, _): &Change| match &self.spared {
            Spared::All => installed.contains_key(prefix),
            Spared::Only(prefixes) => installed.contains_key(prefix) && prefixes.contains(prefix),
        };
        let (spared, changes): (Vec<_>, Vec<_>) = missing.chain(stale).partition(is_spared);

        self.spared = Spared::Only(spared.into_iter().map(|(prefix, _)| prefix).collect());
        self.apply(&changes).await
    }
}
