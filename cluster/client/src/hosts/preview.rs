//! `hosts import --dry-run`: applies the import to an in-memory copy of the store's hosts, with the store's own rules.
//!
//! The copy has no leases, so the store is asked about those. Everything that the preview shows or relies on is hashed
//! to the ID of its plan.

use std::collections::BTreeMap;

use leasehold_common::bytes::hex;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output::sanitize;
use leasehold_config::{HostNotation, host_cell};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, LogIndex};
use leasehold_proto::v1::{self, HostChange, HostRefusal};
use leasehold_proto_grpc::digest::host_digest;
use leasehold_store_core::machine::{
    Bootstrap, Command, CommandBatch, HOSTS_PER_COMMAND, Machine, Outcome,
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;
use sha2::{Digest, Sha256};
use tonic::Code;

use super::change::Changes;
use super::columns::COLUMNS;
use super::list;
use super::row::Row;
use super::steps::{self, Step};
use super::sync::HeldRemovals;
use crate::{AdminError, StoreAccess};

const PLAN_ID_BYTES: usize = 12;

/// A host that would be added, changed or removed.
#[derive(Serialize, JsonSchema)]
pub struct Difference {
    pub(super) line: Option<usize>,
    name: String,
    change: &'static str,
    fields: Vec<Field>,
    /// If lease loss is allowed, a lease that the change takes from its client.
    lease_loss: Option<String>,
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
        let loss = self
            .lease_loss
            .as_ref()
            .map(|loss| format!(" ({loss})"))
            .unwrap_or_default();
        sanitize(&format!(
            "{} {}{colon}{}{loss}",
            self.change,
            self.name,
            fields.join(", ")
        ))
    }
}

/// What the store's leases mean for a request, by position in it.
#[derive(Default)]
struct LeaseCheck {
    refused: BTreeMap<usize, v1::HostResult>,
    allowed_losses: BTreeMap<usize, String>,
}

pub(super) struct Preview<'a> {
    access: &'a StoreAccess,
    machine: Machine,
    notation: HostNotation,
    hash: Sha256,
    pub(super) differences: Vec<Difference>,
    /// `None` unless the plan is to be applied.
    pub(super) steps: Option<Vec<Step>>,
    /// Set if a store node runs a release that cannot check leases.
    pub(super) lacks_lease_check: bool,
}

impl<'a> Preview<'a> {
    pub(super) async fn load(
        access: &'a StoreAccess,
        network: v1::Network,
        hosts_max: usize,
        keeps_steps: bool,
    ) -> Result<Self, Failure> {
        let notation = HostNotation::new(&network.definitions);
        let mut preview = Self {
            access,
            machine: Machine::default(),
            notation,
            hash: Sha256::new(),
            differences: Vec::new(),
            steps: keeps_steps.then(Vec::new),
            lacks_lease_check: false,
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

    /// Returns the response that the store would send, and records the differences.
    pub(super) async fn put(
        &mut self,
        rows: &[&Row],
        request: &v1::PutHostsRequest,
    ) -> Result<v1::ChangeHostsAnswer, AdminError> {
        let LeaseCheck {
            refused,
            allowed_losses,
        } = self.check_leases(request).await?;

        let results = if !request.atomic {
            let hosts = without_refused(&request.hosts, &refused);
            self.change(
                Command::PutHosts {
                    hosts,
                    replace: true,
                },
                refused,
            )
        } else if refused.is_empty() {
            let change = v1::ReplaceHosts {
                put: request.hosts.clone(),
                remove: request.remove.clone(),
            };
            self.change(Command::ReplaceHosts(change), refused)
        } else {
            v1::HostResult::aborted(rows.len() + request.remove.len(), refused)
        };
        Ok(self.record(rows, request, results, allowed_losses))
    }

    /// Like [`Self::put`], for a removal.
    pub(super) async fn remove(
        &mut self,
        request: &v1::RemoveHostsRequest,
    ) -> Result<v1::ChangeHostsAnswer, AdminError> {
        let request = v1::PutHostsRequest {
            remove: request.names.clone(),
            expected_digests: request.expected_digests.clone(),
            refuse_lease_loss: request.refuse_lease_loss,
            replace: true,
            atomic: true,
            ..Default::default()
        };
        let LeaseCheck {
            refused,
            allowed_losses,
        } = self.check_leases(&request).await?;

        let names = without_refused(&request.remove, &refused);
        let results = self.change(Command::RemoveHosts(names), refused);
        Ok(self.record(&[], &request, results, allowed_losses))
    }

    /// The ID of the plan, once the whole file has been previewed.
    pub(super) fn plan_id(&self, totals: &Changes, held: Option<&HeldRemovals>) -> String {
        let held = held.map(|held| &held.names);
        let rest = json!([totals, held]).to_string();
        hex(&self.hash.clone().chain_update(rest).finalize()[..PLAN_ID_BYTES])
    }

    async fn check_leases(
        &mut self,
        request: &v1::PutHostsRequest,
    ) -> Result<LeaseCheck, AdminError> {
        let strict = v1::PutHostsRequest {
            refuse_lease_loss: true,
            ..request.clone()
        };
        let answer = self
            .access
            .call(async |mut store| store.check_hosts(strict.clone()).await)
            .await;
        let results = match answer {
            Err(error) if error.code() == Code::Unimplemented => {
                self.lacks_lease_check = true;
                Vec::new()
            }
            answer => answer?.results,
        };

        let mut check = LeaseCheck::default();
        for (at, result) in results.into_iter().enumerate() {
            if result.cause() == HostRefusal::LeaseLoss && !request.refuse_lease_loss {
                // The advice after the semicolon has been followed.
                let loss = result.refusal.split(';').next().unwrap_or_default();
                check.allowed_losses.insert(at, loss.to_owned());
            } else if result.change() == HostChange::Refused {
                check.refused.insert(at, result);
            }
        }
        Ok(check)
    }

    /// Applies a command from which the `refused` hosts were left out, and returns the results of all hosts.
    fn change(
        &mut self,
        command: Command,
        refused: BTreeMap<usize, v1::HostResult>,
    ) -> Vec<v1::HostResult> {
        let Some(Outcome::Hosts(mut results)) = self.apply(command) else {
            return Vec::new();
        };
        for (at, result) in refused {
            results.insert(at, result);
        }
        results
    }

    fn record(
        &mut self,
        rows: &[&Row],
        request: &v1::PutHostsRequest,
        results: Vec<v1::HostResult>,
        mut losses: BTreeMap<usize, String>,
    ) -> v1::ChangeHostsAnswer {
        let names = rows.iter().map(|row| &row.host.name).chain(&request.remove);
        let mut step = Step::default();
        for (at, (name, result)) in names.zip(&results).enumerate() {
            let change = match result.change() {
                HostChange::Added => Some("add"),
                HostChange::Changed => Some("change"),
                HostChange::Removed => Some("remove"),
                HostChange::Unchanged => None,
                HostChange::Refused | HostChange::Unspecified => continue,
            };

            let digest = request.expected_digests[at].clone();
            let new = self
                .machine
                .host_named(name)
                .map(|host| v1::Host::from(&**host));
            let lease_loss = losses.remove(&at);
            let basis = json!([
                name,
                hex(&digest),
                hex(&host_digest(new.as_ref())),
                lease_loss
            ]);
            self.hash.update(basis.to_string());

            let Some(change) = change else { continue };
            let row = rows.get(at);
            let fields = match row {
                Some(row) => {
                    step.put.push(((*row.host).clone(), digest));
                    self.changed_fields(row.stored.as_deref().cloned(), new)
                }
                None => {
                    step.remove.push((name.clone(), digest));
                    Vec::new()
                }
            };
            self.differences.push(Difference {
                line: row.and_then(|row| row.line),
                name: name.clone(),
                change,
                fields,
                lease_loss,
            });
        }

        if let Some(steps) = &mut self.steps {
            steps::append(steps, step);
        }
        v1::ChangeHostsAnswer {
            results,
            waiting: Vec::new(),
        }
    }

    fn changed_fields(&self, old: Option<v1::Host>, new: Option<v1::Host>) -> Vec<Field> {
        let values = [old, new].map(|host| {
            host.map(|host| self.notation.values(host))
                .unwrap_or_default()
        });

        let mut fields = Vec::new();
        for (key, _) in COLUMNS {
            let [old, new] = values.each_ref().map(|values| {
                let (_, value) = values.iter().find(|(known, _)| *known == key)?;
                Some(host_cell(key, value))
            });
            if old != new && key != "name" {
                fields.push(Field { key, old, new });
            }
        }
        fields
    }
}

fn without_refused<T: Clone>(items: &[T], refused: &BTreeMap<usize, v1::HostResult>) -> Vec<T> {
    let numbered = items.iter().enumerate();
    numbered
        .filter(|(at, _)| !refused.contains_key(at))
        .map(|(_, item)| item.clone())
        .collect()
}
