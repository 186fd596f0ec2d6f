//! Keeps routes installed in the Linux routing table. BIRD and FRR can import them from there.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::Ipv6Addr;

use leasehold_frontend::io::netlink::Netlink;
use leasehold_proto::types::Prefix;

use super::netlink::{self, Owner, Route};
use super::table::{Change, Hop};

/// The routes that this command owns.
#[derive(Debug)]
pub(super) struct Kernel {
    owner: Owner,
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

/// Runs blocking calls, of which there may be one for each of a million routes.
async fn in_background<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| error.to_string())?
}

async fn list(
    is_wanted: impl Fn(Owner) -> bool + Send + 'static,
) -> Result<BTreeMap<Prefix, Route>, String> {
    in_background(|| {
        netlink::list(is_wanted)
            .map_err(|error| format!("cannot read the kernel's routes: {error}"))
    })
    .await
}

/// Applies all changes, even if some fail. The error describes the first rejected route.
fn apply_all(owner: Owner, changes: &[Change]) -> Result<(), String> {
    let mut socket =
        Netlink::open().map_err(|error| format!("cannot open a netlink socket: {error}"))?;

    let mut result = Ok(());
    for change in changes {
        let applied = netlink::change(&mut socket, owner, change);
        result = result.and_then(|()| {
            applied.map_err(|error| match change {
                (prefix, Some(hop)) if error.kind() == ErrorKind::HostUnreachable => {
                    format!("{prefix} via {}: {error}; add a route to the relay other than the default route", hop.via)
                }
                (prefix, Some(hop)) => format!("{prefix} via {}: {error}", hop.via),
                (prefix, None) => format!("{prefix}: {error}"),
            })
        });
    }
    result
}

impl Kernel {
    pub(super) fn new(table: Option<u32>, protocol: u8) -> Self {
        Self {
            owner: Owner {
                table: table.unwrap_or(MAIN_TABLE),
                protocol,
                metric: METRIC,
            },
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
        let own = self.owner;
        let mut tables = vec![list(move |owner| owner.table == own.table && owner != own).await?];
        if own.table != MAIN_TABLE {
            tables.push(list(|owner| owner.table == MAIN_TABLE).await?);
        }

        // The longest matching prefix wins.
        let gateway = |relay: Ipv6Addr| {
            let covering = (1..=128)
                .rev()
                .filter_map(|bits| Prefix::containing(relay.to_bits(), bits).ok());
            let route = tables
                .iter()
                .find_map(|table| covering.clone().find_map(|prefix| table.get(&prefix)));
            Some((relay, route.filter(|route| route.is_up)?.hop.clone()?))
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
        let resolve =
            |(prefix, hop): &Change| (*prefix, hop.as_ref().map(|hop| self.on_link(hop).clone()));
        let changes = Vec::from_iter(changes.iter().map(resolve));
        let owner = self.owner;
        in_background(move || apply_all(owner, &changes)).await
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

    async fn installed(&self) -> Result<BTreeMap<Prefix, Route>, String> {
        let own = self.owner;
        list(move |owner| owner == own).await
    }

    /// The interface of each installed route.
    pub(super) async fn interfaces(&self) -> Result<Vec<(Prefix, String)>, String> {
        let routes = self.installed().await?.into_iter();
        Ok(routes
            .filter_map(|(prefix, route)| Some((prefix, route.hop?.interface?)))
            .collect())
    }

    async fn install(&mut self, desired: &BTreeMap<Prefix, Hop>) -> Result<(), String> {
        let installed = self.installed().await?;
        let is_installed = |prefix, hop: &Hop| {
            let found = installed.get(prefix).and_then(|route| route.hop.as_ref());
            found.is_some_and(|found| {
                found.via == hop.via
                    && (hop.interface.is_none() || hop.interface == found.interface)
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
