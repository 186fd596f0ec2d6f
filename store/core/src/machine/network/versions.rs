//! The versions of the configuration that operators applied, for `admin network history` and related commands.
//!
//! Decides which versions are kept, and whether a change is based on the latest one. A change that the store makes by
//! itself (`spreading`) raises the version too, but is not kept: no operator would look for it. Does not know what
//! differs between two versions.

use super::spreading::clear_numbers;
use crate::machine::Machine;
use crate::machine::command::FORMAT_VERSIONS_KEPT;
use crate::machine::outcome::NetworkRefusal;
use leasehold_proto::v1;
use prost::Message;

/// The most versions that are kept.
const VERSIONS_MAX: usize = 100;
/// The most octets of all kept versions together. The latest version is always kept; it has at most 8 MiB.
const OCTETS_MAX: usize = 16 << 20;

impl Machine {
    /// Keeps the configuration that an operator has just put in force, and drops the oldest versions if there are too
    /// many.
    pub(super) fn keep_version(&mut self, about: v1::VersionNote) {
        if self.format < FORMAT_VERSIONS_KEPT {
            return;
        }
        let Some(mut network) = self.written_network() else { return };
        clear_numbers(&mut network);
        let row = v1::VersionRow { about: Some(about), network: network.encode_to_vec() };
        self.versions.insert(network.version, row);
        let mut octets: usize = self.versions.values().map(Message::encoded_len).sum();
        while self.versions.len() > VERSIONS_MAX || octets > OCTETS_MAX && self.versions.len() > 1 {
            let Some(oldest) = self.versions.keys().next().copied() else { break };
            octets -= self.versions.remove(&oldest).map_or(0, |row| row.encoded_len());
        }
    }

    /// Keeps the configuration in force if no version is kept yet, because an older format kept none. Operators can
    /// then go back to it after their first change. Who applied it is unknown.
    pub(in crate::machine) fn keep_unknown_version(&mut self) {
        if self.versions.is_empty() {
            self.keep_version(v1::VersionNote::default());
        }
    }

    /// Checks whether a change that is based on version `expected` may be applied. 0 accepts any version.
    ///
    /// # Errors
    /// When an operator has applied another one since, or there is no such version yet.
    pub fn check_expected(&self, expected: u64) -> Result<(), NetworkRefusal> {
        let current = self.network.as_ref().map_or(0, |n| n.version);
        let applied = self.versions.keys().next_back().copied().unwrap_or(current);
        if expected == 0 || (applied..=current).contains(&expected) {
            return Ok(());
        }
        Err(NetworkRefusal::Version { expected, current })
    }

    /// The kept versions by number, oldest first, each with who applied it.
    pub fn versions(&self) -> impl DoubleEndedIterator<Item = (u64, v1::VersionNote)> {
        self.versions.iter().map(|(number, row)| (*number, row.about.clone().unwrap_or_default()))
    }

    /// The configuration of a kept version, as it was written, with the server DUIDs of that time.
    #[must_use]
    pub fn version(&self, number: u64) -> Option<v1::Network> {
        v1::Network::decode(self.versions.get(&number)?.network.as_slice()).ok()
    }
}
