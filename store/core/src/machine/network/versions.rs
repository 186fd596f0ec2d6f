//! Retains the configurations that operators applied, for `admin network history` and related commands, and detects
//! concurrent changes.
//!
//! Automatic changes (`rebalance`) also increment the version, but are not retained.

use super::rebalance::clear_ids;
use crate::machine::Machine;
use crate::machine::command::FORMAT_VERSIONS_KEPT;
use crate::machine::outcome::NetworkRefusal;
use leasehold_proto::v1;
use prost::Message;

const VERSIONS_MAX: usize = 100;
/// Maximum total size of the retained versions. The latest, at most 8 MiB, is always retained.
const BYTES_MAX: usize = 16 << 20;

impl Machine {
    /// Saves the configuration just applied, dropping the oldest versions beyond the limits.
    pub(super) fn save_version(&mut self, about: v1::VersionNote) {
        if self.format < FORMAT_VERSIONS_KEPT {
            return;
        }
        let Some(mut network) = self.written_network() else { return };
        clear_ids(&mut network);
        let row = v1::VersionRow { about: Some(about), network: network.encode_to_vec() };
        self.versions.insert(network.version, row);
        let mut bytes: usize = self.versions.values().map(Message::encoded_len).sum();
        while self.versions.len() > VERSIONS_MAX || bytes > BYTES_MAX && self.versions.len() > 1 {
            let Some(oldest) = self.versions.keys().next().copied() else { break };
            bytes -= self.versions.remove(&oldest).map_or(0, |row| row.encoded_len());
        }
    }

    /// Saves the current configuration, without an author, if an older format retained none. Operators can then roll
    /// back their first change.
    pub(in crate::machine) fn save_initial_version(&mut self) {
        if self.versions.is_empty() {
            self.save_version(v1::VersionNote::default());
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
