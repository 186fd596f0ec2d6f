//! `hosts import --dry-run`: applies the import to an in-memory copy of the store's hosts, with the store's own rules.

use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output::sanitize;
use leasehold_config::{HostNotation, host_cell};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, LogIndex};
use leasehold_proto::v1::{self, HostChange};
use leasehold_store_core::machine::{
    Bootstrap, Command, CommandBatch, HOSTS_PER_COMMAND, Machine, Outcome,
};
use schemars::JsonSchema;
use serde::Serialize;

use super::columns::COLUMNS;
use super::list;
use super::row::Row;
use crate::StoreAccess;

/// A host that would be added, changed or removed.
#[derive(Serialize, JsonSchema)]
pub struct Difference {
    pub(super) line: Option<usize>,
    name: String,
    change: &'static str,
    fields: Vec<Field>,
}

#[derive(Serialize, JsonSchema)]
struct Field {
    key: &'static str,
    old: Option<String>,
    new: Option<String>,
}

impl Difference {
    pub(super) fn text(&self) -> String {
        let field = |Field { key, old, new }: &Field| {
            let [old, new] = [old, new].map(|value| value.as_deref().unwrap_or("none"));
            if self.change == "add" {
                format!("{key} {new}")
            } else {
                format!("{key} {old} → {new}")
            }
        };

        let fields: Vec<String> = self.fields.iter().map(field).collect();
        let colon = if fields.is_empty() { "" } else { ": " };
        sanitize(&format!(
            "{} {}{colon}{}",
            self.change,
            self.name,
            fields.join(", ")
        ))
    }
}

pub(super) struct Preview {
    machine: Machine,
    notation: HostNotation,
    pub(super) differences: Vec<Difference>,
}

impl Preview {
    pub(super) async fn load(
        access: &StoreAccess,
        network: v1::Network,
        hosts_max: usize,
    ) -> Result<Self, Failure> {
        let notation = HostNotation::new(&network.definitions);
        let mut preview = Self {
            machine: Machine::default(),
            notation,
            differences: Vec::new(),
        };

        let cluster = "preview".into();
        preview.apply(Command::Bootstrap(Bootstrap {
            id: ClusterId(1),
            cluster,
            incarnation: 1,
            server_duid_seed: [0; 16],
            restored: None,
        }));

        let apply_network = Command::ApplyNetwork {
            expected_version: 0,
            network: Box::new(network),
            about: v1::VersionNote::default(),
        };
        if let Some(Outcome::NetworkRefused(why)) = preview.apply(apply_network) {
            return Err(Failure::other(format!(
                "cannot load the network configuration: {why}"
            )));
        }

        let mut hosts = Vec::new();
        let mut count = 0;
        let copy = |info: v1::HostInfo| {
            if info.source() != "store" {
                return true;
            }
            hosts.extend(info.host);
            if hosts.len() == HOSTS_PER_COMMAND {
                preview.apply(Command::PutHosts {
                    hosts: std::mem::take(&mut hosts),
                    replace: false,
                });
            }
            count += 1;
            count <= hosts_max
        };
        list::for_each(access, v1::ListHostsRequest::default(), copy).await?;

        if count > hosts_max {
            let message = format!(
                "the store has more than {hosts_max} host reservations; use `leasehold hosts import --dry-run`"
            );
            return Err(Failure::new(ExitKind::Refused, message));
        }

        preview.apply(Command::PutHosts {
            hosts,
            replace: false,
        });
        Ok(preview)
    }

    fn apply(&mut self, command: Command) -> Option<Outcome> {
        let index = LogIndex(self.machine.applied().0 + 1);
        self.machine
            .apply(index, &CommandBatch::new(ClusterTime::ZERO, vec![command]))
            .outcomes
            .pop()
    }

    /// Like [`Self::put`], for a removal.
    pub(super) fn remove(&mut self, names: &[String]) -> v1::ChangeHostsAnswer {
        let Some(Outcome::Hosts(results)) = self.apply(Command::RemoveHosts(names.to_vec())) else {
            return v1::ChangeHostsAnswer::default();
        };
        self.record_removals(names, &results);
        v1::ChangeHostsAnswer {
            results,
            waiting: Vec::new(),
        }
    }

    fn record_removals(&mut self, names: &[String], results: &[v1::HostResult]) {
        for (name, result) in names.iter().zip(results) {
            if result.change() == HostChange::Removed {
                self.differences.push(Difference {
                    line: None,
                    name: name.clone(),
                    change: "remove",
                    fields: Vec::new(),
                });
            }
        }
    }

    /// Returns the response that the store would send, and records the differences.
    pub(super) fn put(
        &mut self,
        rows: &[&Row],
        request: &v1::PutHostsRequest,
    ) -> v1::ChangeHostsAnswer {
        let before: Vec<_> = rows
            .iter()
            .map(|row| self.machine.host_named(&row.host.name).cloned())
            .collect();

        // As in the store, a row without an inventory keeps that of the host that it replaces.
        let mut hosts = request.hosts.clone();
        for (host, old) in hosts.iter_mut().zip(&before) {
            if let Some(old) = old
                && host.inventory.is_empty()
            {
                host.inventory.clone_from(&old.settings().inventory);
            }
        }

        let command = if request.atomic {
            Command::ReplaceHosts(v1::ReplaceHosts {
                put: hosts,
                remove: request.remove.clone(),
            })
        } else {
            Command::PutHosts {
                hosts,
                replace: true,
            }
        };
        let Some(Outcome::Hosts(results)) = self.apply(command) else {
            return v1::ChangeHostsAnswer::default();
        };

        self.record_removals(&request.remove, &results[rows.len()..]);
        for ((row, old), result) in rows.iter().zip(before).zip(&results) {
            let change = match result.change() {
                HostChange::Added => "add",
                HostChange::Changed => "change",
                _ => continue,
            };

            let values = [old.as_ref(), self.machine.host_named(&row.host.name)].map(|host| {
                host.map(|host| self.notation.values(host.as_ref().into()))
                    .unwrap_or_default()
            });
            let fields = COLUMNS.iter().filter_map(|&(key, _)| {
                let [old, new] = values.each_ref().map(|values| {
                    values
                        .iter()
                        .find(|(known, _)| *known == key)
                        .map(|(_, value)| host_cell(key, value))
                });
                (old != new && key != "name").then_some(Field { key, old, new })
            });

            self.differences.push(Difference {
                line: row.line,
                name: row.host.name.clone(),
                change,
                fields: fields.collect(),
            });
        }

        v1::ChangeHostsAnswer {
            results,
            waiting: Vec::new(),
        }
    }
}
