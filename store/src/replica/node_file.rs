//! How the hooks and lookups in this node's file differ from the cluster's. Without a warning, that would show only after
//! an election.

use std::collections::BTreeSet;

use leasehold_proto::v1::{self, Warning, WarningCode};
use leasehold_store_core::machine::{FORMAT_HOOKS, FORMAT_LOOKUPS, FORMAT_REQUEST_EVENTS};

use super::Replica;

/// The settings that a cluster with this log format can store.
pub(crate) fn in_format(settings: &v1::HookSettings, format: u32) -> v1::HookSettings {
    v1::HookSettings {
        kea: settings.kea && format >= FORMAT_REQUEST_EVENTS,
        ..settings.clone()
    }
}

impl Replica {
    pub(crate) fn has_own_hook(&self, name: &str) -> bool {
        self.own_hooks.iter().any(|own| own.name == name)
    }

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
            if !self.has_own_hook(name) {
                missing.push((WarningCode::HookMisconfigured, format!("hook {name}")));
            }
        }
        for name in self.lookups_in_use() {
            if !self.lookups.contains_key(name) {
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
        if self.reload_failed {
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
        let format = self.machine.format();
        for own in &self.own_hooks {
            let problem = match self.machine.hooks().named(&own.name) {
                Some((_, hook)) if hook.settings == in_format(own, format) => continue,
                Some(_) => "has other filters or another queue size than on the leader",
                None if format
                    < if own.accounting {
                        FORMAT_LOOKUPS
                    } else {
                        FORMAT_HOOKS
                    } =>
                {
                    "is inactive until all store nodes are upgraded"
                }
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
