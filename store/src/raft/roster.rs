//! The store nodes that this one knows, and where they are.
//!
//! Owns: the order in which the node's own list, the membership and the word of others count; a small file in the data
//! folder. Why a file: the list is not edited when administrators change the members, and the membership forgets who
//! has left. Does not know: how nodes are called (`channels`). Invariant: nothing here decides who votes. If the file is
//! lost, only the list counts again.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use leasehold_proto::v1;
use serde::{Deserialize, Serialize};

use super::config::{NodeAddress, NodeConfig};

/// For how long a node that called is remembered. A leader calls several times a second.
const CALLER_KEPT: Duration = Duration::from_secs(5);

/// What outlives the process, and `--rejoin`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Kept {
    /// The incarnation that saw `members`, and the log index of that membership.
    raft_id: u64,
    index: u64,
    /// The addresses in the committed membership, by name.
    members: BTreeMap<String, String>,
    /// Names that were removed at some time. The list does not let them in again.
    removed: BTreeSet<String>,
    /// Addresses of the list that their nodes have left, by name.
    outdated: BTreeMap<String, String>,
    /// Addresses that members have had, by name. The list may get one of them while the node runs, and be read later.
    former: BTreeMap<String, BTreeSet<String>>,
}

#[derive(Debug, Default)]
struct Known {
    kept: Kept,
    /// Members that other nodes named in their last answers.
    heard_of: BTreeMap<String, String>,
    /// Nodes that called while this one was no member.
    callers: BTreeMap<String, (String, Instant)>,
    /// Addresses at which nodes were found, where this node knew others.
    found: BTreeMap<String, String>,
}

/// The nodes that this one knows.
#[derive(Debug)]
pub(crate) struct Roster {
    own: String,
    listed: BTreeMap<String, String>,
    known: Mutex<Known>,
    /// Held while the file is written.
    file: Mutex<PathBuf>,
}

impl Roster {
    /// Reads the file, if there is one that can be read.
    pub(crate) fn open(config: &NodeConfig) -> Self {
        let file = config.data_dir.join("members.json");
        let kept = fs::read(&file).ok().and_then(|text| serde_json::from_slice(&text).ok());
        Self {
            own: config.name.clone(),
            listed: config.members.iter().map(|node| (node.name.clone(), node.address.clone())).collect(),
            known: Mutex::new(Known { kept: kept.unwrap_or_default(), ..Known::default() }),
            file: Mutex::new(file),
        }
    }

    /// Writes the file. Blocks.
    pub(crate) fn save(&self) -> io::Result<()> {
        let path = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        let text = serde_json::to_vec_pretty(&self.known().kept)?;
        let draft = path.with_extension("next");
        let mut file = File::create(&draft)?;
        file.write_all(&text)?;
        file.sync_all()?;
        fs::rename(&draft, &*path)
    }

    /// How many nodes the cluster has, as far as this one knows before it starts.
    pub(crate) fn size(&self) -> usize {
        self.listed.len().max(self.known().kept.members.len())
    }

    /// All other nodes that may be members.
    pub(crate) fn others(&self) -> Vec<NodeAddress> {
        let mut all = {
            let known = self.known();
            let mut all = known.heard_of.clone();
            all.extend(known.kept.members.clone());
            all.extend(known.callers.iter().map(|(name, (address, _))| (name.clone(), address.clone())));
            all
        };
        all.extend(self.listed.clone());
        all.remove(&self.own);
        all.into_iter().map(|(name, address)| self.place(&NodeAddress { name, address })).collect()
    }

    /// Whether a node is listed, or a known node has named it as a member.
    pub(crate) fn vouches_for(&self, name: &str) -> bool {
        self.listed.contains_key(name) || self.known().heard_of.contains_key(name)
    }

    /// The present address of a node. Where it was found last counts first.
    pub(crate) fn place(&self, node: &NodeAddress) -> NodeAddress {
        let found = self.known().found.get(&node.name).cloned();
        let address = found.or_else(|| self.address_of(&node.name));
        NodeAddress { name: node.name.clone(), address: address.unwrap_or_else(|| node.address.clone()) }
    }

    /// Where a node should be. The list counts before the membership, since a node behind NAT has several addresses.
    pub(crate) fn address_of(&self, name: &str) -> Option<String> {
        let known = self.known();
        let Kept { outdated, former, .. } = &known.kept;
        let is_left =
            |at| outdated.get(name) == Some(at) || former.get(name).is_some_and(|all| all.contains(at));
        let listed = self.listed.get(name).filter(|listed| !is_left(*listed));
        let called = known.callers.get(name).map(|(address, _)| address);
        listed.or(called).or_else(|| known.kept.members.get(name)).cloned()
    }

    /// Notes that a node is not where it should be, or with `None` that it is. Returns whether this is news.
    pub(crate) fn found(&self, name: &str, address: Option<&str>) -> bool {
        let found = &mut self.known().found;
        let before = match address {
            Some(address) => found.insert(name.to_owned(), address.to_owned()),
            None => found.remove(name),
        };
        before.as_deref() != address
    }

    /// Notes a node that has called this one, which is no member.
    pub(crate) fn called_by(&self, name: &str, address: &str) {
        if !address.is_empty() && name != self.own {
            self.known().callers.insert(name.to_owned(), (address.to_owned(), Instant::now()));
        }
    }

    /// The names that were removed at some time.
    pub(crate) fn removed(&self) -> BTreeSet<String> {
        self.known().kept.removed.clone()
    }

    /// Takes what other nodes say of the members. Returns whether the file must be written.
    pub(crate) fn hear(&self, answers: &[&v1::RaftProbeAnswer]) -> bool {
        let mut known = self.known();
        let members = answers.iter().flat_map(|answer| &answer.membership).flat_map(|all| &all.members);
        let members: BTreeMap<_, _> = members.map(|m| (m.name.clone(), m.address.clone())).collect();
        if !members.is_empty() {
            known.heard_of = members;
        }
        let before = known.kept.removed.len();
        known.kept.removed.extend(answers.iter().flat_map(|answer| answer.removed.iter().cloned()));
        known.kept.removed.len() > before
    }

    /// Takes a committed membership in which this incarnation has a place. Returns whether the file must be written.
    pub(crate) fn follow(&self, raft_id: u64, index: u64, members: BTreeMap<String, String>) -> bool {
        let mut known = self.known();
        let Known { kept, heard_of, callers, found } = &mut *known;
        // After a start, Raft goes through earlier memberships again.
        if kept.raft_id == raft_id && index <= kept.index {
            return false;
        }
        for (name, address) in
            kept.members.iter().filter(|(name, address)| members.get(*name) != Some(*address))
        {
            kept.former.entry(name.clone()).or_default().insert(address.clone());
        }
        for name in kept.members.keys().filter(|name| !members.contains_key(*name)) {
            kept.removed.insert(name.clone());
            heard_of.remove(name);
            found.remove(name);
        }
        for (name, address) in members.iter().filter(|(name, _)| **name != self.own) {
            let is_new_place = match kept.members.get(name) {
                Some(before) => before != address,
                None => kept.removed.contains(name),
            };
            if is_new_place {
                found.remove(name);
                kept.outdated.extend(self.listed.get(name).map(|listed| (name.clone(), listed.clone())));
            }
        }
        callers.clear();
        (kept.raft_id, kept.index, kept.members) = (raft_id, index, members);
        true
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.callers.retain(|_, (_, at)| at.elapsed() < CALLER_KEPT);
        known
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moves_and_removals_outlive_the_process_and_an_edited_list_counts_again() {
        let folder = tempfile::tempdir().unwrap();
        let node = |name: &str, address: &str| NodeAddress { name: name.into(), address: address.into() };
        let open = |b: &str| {
            let listed = vec![node("a", "a:1"), node("b", b), node("c", "c:1")];
            Roster::open(&NodeConfig::new("home", "a", listed, folder.path().to_owned()))
        };
        let members =
            |all: &[(&str, &str)]| all.iter().map(|(name, at)| ((*name).into(), (*at).into())).collect();
        let roster = open("b:1");
        assert!(roster.follow(7, 1, members(&[("a", "a:1"), ("b", "private:1"), ("c", "c:1")])));
        assert_eq!(roster.address_of("b").unwrap(), "b:1", "it is behind NAT");
        assert!(roster.follow(7, 9, members(&[("a", "a:1"), ("b", "b:2"), ("d", "d:1")])));
        roster.save().unwrap();

        let roster = open("b:1");
        assert!(!roster.follow(7, 1, members(&[("a", "a:1")])), "an earlier membership, read again");
        assert_eq!(roster.removed(), BTreeSet::from(["c".to_owned()]));
        assert_eq!(roster.others(), [node("b", "b:2"), node("c", "c:1"), node("d", "d:1")]);
        assert_eq!(open("b:3").address_of("b").unwrap(), "b:3");

        // The list is brought up to date while the node runs. Then b moves again, and this node restarts.
        assert!(roster.follow(7, 12, members(&[("a", "a:1"), ("b", "b:4"), ("d", "d:1")])));
        roster.save().unwrap();
        assert_eq!(open("b:2").address_of("b").unwrap(), "b:4");
    }
}
