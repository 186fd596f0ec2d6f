//! Plans the part of an import that cannot be applied row by row: renames, exchanges of addresses, and removals.

use std::collections::{BTreeMap, HashMap, HashSet};

use leasehold_model::host::{Host, HostClaims};
use leasehold_model::network::Network;
use prost::Message;

use super::row::PendingRow;

/// Changes that depend on each other, and are applied together or not at all.
#[derive(Default)]
pub(super) struct Group {
    pub(super) rows: Vec<PendingRow>,
    /// The hosts that the file lacks and whose client or address one of the rows takes.
    pub(super) removed: Vec<String>,
    /// The hosts that are removed without being renamed, or that are left with fewer addresses.
    pub(super) lost: Vec<String>,
}

impl Group {
    /// The number of hosts in its request.
    pub(super) fn len(&self) -> usize {
        self.rows.len() + self.removed.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.rows
            .iter()
            .map(|(row, _)| row.host.encoded_len())
            .sum()
    }
}

pub(super) struct Plan {
    pub(super) groups: Vec<Group>,
    /// The other hosts that the file lacks.
    pub(super) removed: Vec<String>,
}

impl Plan {
    /// `replaced` are the stored hosts that have the names of `rows`, `absent` those that a sync would remove, and
    /// `reduced` those from which it would take addresses.
    pub(super) fn new(
        rows: Vec<PendingRow>,
        replaced: &[Host],
        absent: &[&Host],
        reduced: &BTreeMap<String, Host>,
        network: &Network,
    ) -> Self {
        let mut claims = HostClaims::default();
        for host in replaced.iter().chain(absent.iter().copied()) {
            claims.add(host);
        }

        // Each row and each absent host is an element of `sets`: first the rows, then the absent
        // hosts.
        let row_names = rows.iter().map(|(row, _)| row.host.name.as_str());
        let absent_names = absent.iter().map(|host| host.name.as_str());
        let positions: HashMap<&str, usize> = row_names.chain(absent_names).zip(0..).collect();

        // A row must be applied together with each host whose client or address it takes.
        let mut sets = DisjointSets((0..rows.len() + absent.len()).collect());
        let mut renamed = HashSet::new();
        for host in network
            .check_hosts(rows.iter().map(|(row, _)| &*row.host))
            .iter()
            .flatten()
        {
            let owners = claims.overlapping(host).map(|(_, owner)| owner);
            for other in claims.with_client_of(host).chain(owners) {
                sets.join(
                    positions[host.name.as_str()],
                    positions[other.name.as_str()],
                );
            }

            // An old host is only renamed if its client keeps at least as many addresses.
            for old in claims.with_client_of(host) {
                if host.fixed.len() >= old.fixed.len() {
                    renamed.insert(&old.name);
                }
            }
        }

        let first_absent = rows.len();
        let mut groups = BTreeMap::<usize, Group>::new();
        for (at, (row, reason)) in rows.into_iter().enumerate() {
            let group = groups.entry(sets.root(at)).or_default();
            if reduced.contains_key(&row.host.name) {
                group.lost.push(row.host.name.clone());
            }
            group.rows.push((row, reason));
        }

        let mut removed = Vec::new();
        for (at, host) in (first_absent..).zip(absent) {
            let Some(group) = groups.get_mut(&sets.root(at)) else {
                removed.push(host.name.to_string());
                continue;
            };
            group.removed.push(host.name.to_string());
            if !renamed.contains(&host.name) {
                group.lost.push(host.name.to_string());
            }
        }

        Self {
            groups: groups.into_values().collect(),
            removed,
        }
    }

    /// The hosts that are removed without being renamed, or that are left with fewer addresses.
    pub(super) fn lost(&self) -> impl Iterator<Item = &String> {
        self.groups
            .iter()
            .flat_map(|group| &group.lost)
            .chain(&self.removed)
    }

    /// Like [`Self::lost`], with the old names of renamed hosts. Names may be repeated.
    pub(super) fn lost_or_renamed(&self) -> impl Iterator<Item = &String> {
        self.groups
            .iter()
            .flat_map(|group| &group.removed)
            .chain(self.lost())
    }
}

/// Union-find. Holds the parent of each element.
struct DisjointSets(Vec<usize>);

impl DisjointSets {
    fn root(&mut self, mut at: usize) -> usize {
        while self.0[at] != at {
            self.0[at] = self.0[self.0[at]];
            at = self.0[at];
        }
        at
    }

    fn join(&mut self, one: usize, other: usize) {
        let root = self.root(other);
        self.0[root] = self.root(one);
    }
}
