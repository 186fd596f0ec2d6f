//! How the hooks and lookups in this node's file differ from the cluster's. Without a warning, that would show only after
//! an election.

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
}

impl Replica {
    pub(crate) fn hooks_in_use(&self) -> Vec<&str> {
        self.machine
            .hooks()
            .iter()
            .map(|(_, hook)| hook.settings.name.as_str())
            .collect()
    }

    pub(crate) fn lookups_in_use(&self) -> BTreeSet<&str> {
        let links = self
            .machine
            .network()
            .into_iter()
            .flat_map(|network| &network.links);
        links
            .filter_map(|link| Some(link.lookup.as_ref()?.name.as_str()))
            .collect()
    }

    fn missing(&self) -> Vec<(WarningCode, String)> {
        let mut missing = Vec::new();
        for name in self.hooks_in_use() {
            if self.node_file.hook(name).is_none() {
                missing.push((WarningCode::HookMisconfigured, format!("hook {name}")));
            }
        }

        for name in self.lookups_in_use() {
            if !self.node_file.lookups.contains_key(name) {
                missing.push((WarningCode::LookupMisconfigured, format!("lookup {name}")));
            }
        }
        missing
    }

    /// `None` on a node that has just joined, and has no state to compare with.
    pub(crate) fn missing_integrations(&self) -> Option<Vec<String>> {
        self.machine.network()?;
        Some(self.missing().into_iter().map(|(_, name)| name).collect())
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

        for own in &self.node_file.hooks {
            let own = &own.settings;
            let problem = match self.machine.hooks().named(&own.name) {
                Some((_, hook)) if hook.settings == *own => continue,
                Some(_) => "has other filters or another queue size than on the leader",
                None => "is inactive because it is missing from the leader's file",
            };
            warnings.push(Warning::new(
                WarningCode::HookMisconfigured,
                format!("hook {} {problem}", own.name),
            ));
        }
        warnings
    }
}
