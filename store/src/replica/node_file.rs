//! Which of the cluster's hooks and lookups this node lacks. Without a warning, that would show only after an election.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use leasehold_proto::v1::{self, Warning, WarningCode};
use parking_lot::Mutex;

use super::Replica;
use super::lookups::SharedQueue;

/// The hooks and lookups in this node's file.
#[derive(Default)]
pub(crate) struct NodeFile {
    pub(crate) hooks: Vec<Arc<OwnHook>>,
    pub(crate) lookups: BTreeMap<String, SharedQueue>,
    pub(crate) settings: Option<v1::SharedSettings>,
    /// The file could not be loaded at the last request.
    pub(crate) reload_failed: bool,
}

/// What a hook's worker shares with the rest of the node.
#[derive(Default)]
pub(crate) struct OwnHook {
    pub(crate) settings: v1::HookSettings,
    /// Leader only: the last error, while events are being retried.
    pub(crate) problem: Mutex<Option<String>>,
}

impl NodeFile {
    pub(crate) fn hook(&self, name: &str) -> Option<&Arc<OwnHook>> {
        self.hooks.iter().find(|own| own.settings.name == name)
    }

    /// The titles of the tables that are in the file, but off.
    fn lacking_files(&self) -> impl Iterator<Item = String> {
        let tables = self
            .settings
            .iter()
            .flat_map(v1::SharedSettings::lacking_files);
        tables.map(v1::SharedTable::title)
    }
}

impl Replica {
    fn lookups_in_use(&self) -> BTreeSet<&str> {
        let links = self
            .machine
            .network()
            .into_iter()
            .flat_map(|network| &network.links);
        links
            .filter_map(|link| Some(link.lookup.as_ref()?.name.as_str()))
            .collect()
    }

    /// What the cluster uses, and this node's file has no table for.
    fn missing(&self) -> Vec<(WarningCode, String)> {
        let mut missing = Vec::new();
        for (_, hook) in self.machine.hooks().iter() {
            let name = &hook.settings.name;
            if self.node_file.hook(name).is_none() {
                missing.push((WarningCode::HookMisconfigured, format!("hook {name}")));
            }
        }

        for name in self.lookups_in_use() {
            if !self.node_file.lookups.contains_key(name) {
                missing.push((WarningCode::LookupMisconfigured, format!("lookup {name}")));
            }
        }

        missing.retain(|(_, name)| self.node_file.lacking_files().all(|title| title != *name));
        missing
    }

    /// `None` on a node that has just joined, and has no state to compare with.
    pub(crate) fn missing_integrations(&self) -> Option<Vec<String>> {
        self.machine.network()?;
        let names = self.missing().into_iter().map(|(_, name)| name);
        Some(names.chain(self.node_file.lacking_files()).collect())
    }

    pub(crate) fn node_file_warnings(&self) -> Vec<Warning> {
        let mut warnings = Vec::new();
        if self.node_file.reload_failed {
            // The error may quote the file, so only the log has it.
            let text = "the node file could not be reloaded, so the previous hooks and lookups are still in use; see \
                        this node's log";
            warnings.push(Warning::new(
                WarningCode::HookMisconfigured,
                text.to_owned(),
            ));
        }

        if self.machine.network().is_none() {
            return warnings;
        }

        for (code, name) in self.missing() {
            warnings.push(Warning::new(
                code,
                format!("{name} is missing from this node's file"),
            ));
        }
        warnings
    }
}
