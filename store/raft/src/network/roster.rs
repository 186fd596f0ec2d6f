//! The known store nodes and their addresses, merged from the node file, the membership and peers' reports.
//!
//! The roster is saved in the data directory, because membership changes do not update the node file and the
//! membership forgets removed nodes. It never decides who votes. If it is lost, only the node file applies.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use leasehold_proto::v1;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use crate::config::{NodeAddress, NodeConfig};
use crate::rocks::ROSTER;

/// How long a caller is remembered. A leader calls several times a second.
const CALLER_TTL: Duration = Duration::from_secs(5);

/// The part that survives restarts and `--rejoin`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct SavedRoster {
    /// The incarnation that saw `members`, and the log index of that membership.
    raft_id: u64,
    index: u64,
    /// The addresses in the committed membership, by name.
    members: BTreeMap<String, String>,
    /// Names that have ever been removed. Being listed in the node file does not readmit them.
    removed: BTreeSet<String>,
    /// Members that lost their vote in a takeover, and get it back even if they are not listed.
    demoted: BTreeSet<String>,
    /// Addresses in the node file from which their nodes have moved, by name.
    outdated: BTreeMap<String, String>,
    /// Members' previous addresses, by name. One may be written to the node file while this node is running, and be
    /// stale by the next start.
    former: BTreeMap<String, BTreeSet<String>>,
}

#[derive(Debug, Default)]
struct State {
    saved: SavedRoster,
    /// Members reported in the latest probe responses.
    reported: BTreeMap<String, String>,
    /// Nodes that called while this one was not a member.
    callers: BTreeMap<String, (String, Instant)>,
    /// Observed addresses that differ from the expected ones.
    observed: BTreeMap<String, String>,
}

#[derive(Debug)]
pub(crate) struct Roster {
    own: String,
    listed: BTreeMap<String, String>,
    state: Mutex<State>,
    /// Held while the file is written.
    file: Mutex<PathBuf>,
}

impl Roster {
    /// Loads the saved roster, ignoring a missing or unreadable file.
    pub(crate) fn open(config: &NodeConfig) -> Self {
        let file = config.data_dir.join(ROSTER);
        let saved = fs::read(&file)
            .ok()
            .and_then(|text| serde_json::from_slice(&text).ok());
        Self {
            own: config.name.clone(),
            listed: config
                .members
                .iter()
                .map(|node| (node.name.clone(), node.address.clone()))
                .collect(),
            state: Mutex::new(State {
                saved: saved.unwrap_or_default(),
                ..State::default()
            }),
            file: Mutex::new(file),
        }
    }

    /// Writes the file. Blocks.
    pub(crate) fn save(&self) -> io::Result<()> {
        let path = self.file.lock();
        let text = serde_json::to_vec_pretty(&self.state().saved)?;

        let temp = path.with_extension("next");
        let mut file = File::create(&temp)?;
        file.write_all(&text)?;
        file.sync_all()?;
        fs::rename(&temp, &*path)
    }

    /// The cluster size, as far as it is known before startup.
    pub(crate) fn size(&self) -> usize {
        self.listed.len().max(self.state().saved.members.len())
    }

    /// All other nodes that may be members.
    pub(crate) fn others(&self) -> Vec<NodeAddress> {
        let mut all = {
            let state = self.state();
            let mut all = state.reported.clone();
            all.extend(state.saved.members.clone());
            all.extend(
                state
                    .callers
                    .iter()
                    .map(|(name, (address, _))| (name.clone(), address.clone())),
            );
            all
        };

        all.extend(self.listed.clone());
        all.remove(&self.own);
        all.into_iter()
            .map(|(name, address)| self.resolve(&NodeAddress { name, address }))
            .collect()
    }

    /// Whether a node is listed, or a known node has reported it as a member.
    pub(crate) fn recognises(&self, name: &str) -> bool {
        self.listed.contains_key(name) || self.state().reported.contains_key(name)
    }

    /// Returns the node with its current address, preferring the last observed one.
    pub(crate) fn resolve(&self, node: &NodeAddress) -> NodeAddress {
        let observed = self.state().observed.get(&node.name).cloned();
        let address = observed.or_else(|| self.address_of(&node.name));
        NodeAddress {
            name: node.name.clone(),
            address: address.unwrap_or_else(|| node.address.clone()),
        }
    }

    /// A node's expected address. The node file overrides the membership, since a node behind NAT has several
    /// addresses.
    pub(crate) fn address_of(&self, name: &str) -> Option<String> {
        let state = self.state();
        let SavedRoster {
            outdated, former, ..
        } = &state.saved;
        let is_stale = |at| {
            outdated.get(name) == Some(at) || former.get(name).is_some_and(|all| all.contains(at))
        };

        let listed = self.listed.get(name).filter(|listed| !is_stale(*listed));
        let called = state.callers.get(name).map(|(address, _)| address);
        listed
            .or(called)
            .or_else(|| state.saved.members.get(name))
            .cloned()
    }

    /// A member's address in the membership, if the node file overrides it.
    pub(crate) fn overridden_address(&self, name: &str) -> Option<String> {
        let member = self.state().saved.members.get(name).cloned();
        member.filter(|address| Some(address) != self.address_of(name).as_ref())
    }

    /// Overrides a node's expected address, or clears the override with `None`. Returns whether anything changed.
    pub(crate) fn set_observed(&self, name: &str, address: Option<&str>) -> bool {
        let observed = &mut self.state().observed;
        let before = match address {
            Some(address) => observed.insert(name.to_owned(), address.to_owned()),
            None => observed.remove(name),
        };
        before.as_deref() != address
    }

    /// Records a node that called while this one is not a member.
    pub(crate) fn record_caller(&self, name: &str, address: &str) {
        if !address.is_empty() && name != self.own {
            self.state()
                .callers
                .insert(name.to_owned(), (address.to_owned(), Instant::now()));
        }
    }

    /// Names that have ever been removed.
    pub(crate) fn removed(&self) -> BTreeSet<String> {
        self.state().saved.removed.clone()
    }

    pub(crate) fn record_demoted(&self, name: &str) {
        self.state().saved.demoted.insert(name.to_owned());
    }

    pub(crate) fn was_demoted(&self, name: &str) -> bool {
        self.state().saved.demoted.contains(name)
    }

    /// Merges the members reported by other nodes. Returns whether the roster must be saved.
    pub(crate) fn merge_reports(&self, responses: &[&v1::RaftProbeAnswer]) -> bool {
        let mut state = self.state();
        let members = responses
            .iter()
            .flat_map(|response| &response.membership)
            .flat_map(|all| &all.members);
        let members: BTreeMap<_, _> = members
            .map(|m| (m.name.clone(), m.address.clone()))
            .collect();
        if !members.is_empty() {
            state.reported = members;
        }

        let before = state.saved.removed.len();
        state.saved.removed.extend(
            responses
                .iter()
                .flat_map(|response| response.removed.iter().cloned()),
        );
        state.saved.removed.len() > before
    }

    /// Applies a committed membership that includes this incarnation. Returns whether the roster must be saved.
    pub(crate) fn apply_membership(
        &self,
        raft_id: u64,
        index: u64,
        members: BTreeMap<String, String>,
    ) -> bool {
        let mut state = self.state();
        let State {
            saved,
            reported,
            callers,
            observed,
        } = &mut *state;

        // Raft replays earlier memberships after a restart.
        if saved.raft_id == raft_id && index <= saved.index {
            return false;
        }

        // Remember the addresses that are no longer current.
        for (name, address) in saved
            .members
            .iter()
            .filter(|(name, address)| members.get(*name) != Some(*address))
        {
            saved
                .former
                .entry(name.clone())
                .or_default()
                .insert(address.clone());
        }

        for name in saved
            .members
            .keys()
            .filter(|name| !members.contains_key(*name))
        {
            saved.removed.insert(name.clone());
            saved.demoted.remove(name);
            reported.remove(name);
            observed.remove(name);
        }

        // A member that has moved, or has been added again, is no longer at the address in the node
        // file.
        for (name, address) in members.iter().filter(|(name, _)| **name != self.own) {
            let has_moved = match saved.members.get(name) {
                Some(before) => before != address,
                None => saved.removed.contains(name),
            };
            if has_moved {
                observed.remove(name);
                saved.outdated.extend(
                    self.listed
                        .get(name)
                        .map(|listed| (name.clone(), listed.clone())),
                );
            }
        }

        callers.clear();
        saved.raft_id = raft_id;
        saved.index = index;
        saved.members = members;
        true
    }

    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        state.callers.retain(|_, (_, at)| at.elapsed() < CALLER_TTL);
        state
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moves_and_removals_persist_and_an_edited_node_file_wins() {
        let dir = tempfile::tempdir().unwrap();
        let node = |name: &str, address: &str| NodeAddress {
            name: name.into(),
            address: address.into(),
        };
        let open = |b: &str| {
            let listed = vec![node("a", "a:1"), node("b", b), node("c", "c:1")];
            Roster::open(&NodeConfig::new("home", "a", listed, dir.path().to_owned()))
        };
        let members = |all: &[(&str, &str)]| {
            all.iter()
                .map(|(name, at)| ((*name).into(), (*at).into()))
                .collect()
        };
        let roster = open("b:1");
        assert!(roster.apply_membership(
            7,
            1,
            members(&[("a", "a:1"), ("b", "private:1"), ("c", "c:1")])
        ));
        assert_eq!(roster.address_of("b").unwrap(), "b:1", "it is behind NAT");
        assert!(roster.apply_membership(
            7,
            9,
            members(&[("a", "a:1"), ("b", "b:2"), ("d", "d:1")])
        ));
        roster.save().unwrap();

        let roster = open("b:1");
        assert!(
            !roster.apply_membership(7, 1, members(&[("a", "a:1")])),
            "an earlier membership, read again"
        );
        assert_eq!(roster.removed(), BTreeSet::from(["c".to_owned()]));
        assert_eq!(
            roster.others(),
            [node("b", "b:2"), node("c", "c:1"), node("d", "d:1")]
        );
        assert_eq!(open("b:3").address_of("b").unwrap(), "b:3");

        // The node file is updated while the node runs. Then b moves again, and this node restarts.
        assert!(roster.apply_membership(
            7,
            12,
            members(&[("a", "a:1"), ("b", "b:4"), ("d", "d:1")])
        ));
        roster.save().unwrap();
        assert_eq!(open("b:2").address_of("b").unwrap(), "b:4");
    }
}
