//! Applies an import's [`Plan`], once the whole file has been read. Removals come last.

use std::collections::{BTreeMap, VecDeque};

use leasehold_model::host::Host;
use leasehold_proto::v1::{self, HostChange, HostRefusal};
use leasehold_store_core::machine::HOSTS_PER_COMMAND;

use super::{CHUNK_BYTES, Import};
use crate::AdminError;
use crate::hosts::csv_file::HostReader;
use crate::hosts::plan::{Group, Plan};
use crate::hosts::sync::{Doubt, HeldRemovals};

impl Import<'_> {
    pub(super) async fn finish(
        &mut self,
        reader: &HostReader<'_>,
        text: &str,
    ) -> Result<(), AdminError> {
        let mut plan = self.plan();
        // Not even a confirmation lets a file without rows remove anything.
        if self.totals.accepted() == 0 && plan.groups.is_empty() {
            return Ok(());
        }

        // The store has refused these rows, and no other change would help them.
        for group in plan
            .groups
            .extract_if(.., |group| group.len() == 1 && group.lost.is_empty())
        {
            for (row, reason) in group.rows {
                self.refuse(row.line, &row.host.name, &reason);
            }
        }

        // Rows that only exchange addresses remove nothing, so they need no review.
        let exchanges = plan.groups.extract_if(.., |group| {
            group.removed.is_empty() && group.lost.is_empty()
        });
        self.apply_groups(exchanges.collect()).await?;

        if let Some(inventory) = &self.inventory
            && self.totals.refused_count == 0
        {
            self.held_removals = inventory.review(&plan, reader, text);
        }

        // Renames come first, then groups in which a host loses addresses, then plain removals.
        // A refusal in one step holds back the later ones.
        if self.may_remove() {
            let renames = plan.groups.extract_if(.., |group| group.lost.is_empty());
            self.apply_groups(renames.collect()).await?;
        }
        if self.may_remove() {
            self.apply_groups(std::mem::take(&mut plan.groups).into())
                .await?;
        }
        if self.may_remove() {
            return self.remove(&plan.removed).await;
        }

        if self.held_removals.is_none() {
            let remedy = |_: usize| "correct them and import again".to_owned();
            self.held_removals =
                HeldRemovals::new(&Doubt::RowsRefused, plan.lost_or_renamed(), remedy);
        }
        for (row, reason) in plan.groups.into_iter().flat_map(|group| group.rows) {
            self.refuse(
                row.line,
                &row.host.name,
                &format!("needs a removal that was held back: {reason}"),
            );
        }
        Ok(())
    }

    /// Nothing is removed after a refused row, since that row may describe any host that the file seems to lack.
    fn may_remove(&self) -> bool {
        self.held_removals.is_none() && self.totals.refused_count == 0
    }

    fn plan(&mut self) -> Plan {
        let mut rows = std::mem::take(&mut self.conflicts);
        rows.append(&mut self.reducing);
        rows.sort_by_key(|(row, _)| row.line);

        let stored = rows.iter().filter_map(|(row, _)| row.stored.as_deref());
        let replaced = Vec::from_iter(stored.flat_map(Host::try_from));

        let none = BTreeMap::new();
        let (absent, reduced) = match &self.inventory {
            Some(inventory) => (&inventory.absent, &inventory.reduced),
            None => (&none, &none),
        };
        Plan::new(
            rows,
            &replaced,
            &Vec::from_iter(absent.values()),
            reduced,
            self.network,
        )
    }

    /// Sends many groups in each atomic request. If a request fails, the groups that did not cause that are resent.
    async fn apply_groups(&mut self, mut groups: VecDeque<Group>) -> Result<(), AdminError> {
        while !groups.is_empty() {
            let batch = take_batch(&mut groups);
            if batch.is_empty()
                && let Some(group) = groups.pop_front()
            {
                let reason = format!(
                    "{} hosts depend on each other, which is too many for one change; move them in smaller groups",
                    group.len()
                );
                for (row, _) in group.rows {
                    self.refuse(row.line, &row.host.name, &reason);
                }
                continue;
            }

            let response = self.send_batch(&batch).await?;
            if !response.results.iter().any(is_at_fault) {
                self.totals.count(std::iter::repeat(()), response);
                continue;
            }

            // The results are those of all rows, followed by those of all removals.
            let row_count = batch.iter().map(|group| group.rows.len()).sum();
            let mut of_rows = response.results.iter();
            let mut of_removals = response.results.iter().skip(row_count);
            for group in batch {
                let mut results = Vec::from_iter(of_rows.by_ref().take(group.rows.len()));
                results.extend(of_removals.by_ref().take(group.removed.len()));
                if !self.refuse_group(&group, &results) {
                    groups.push_back(group);
                }
            }
        }
        Ok(())
    }

    async fn send_batch(&mut self, batch: &[Group]) -> Result<v1::ChangeHostsAnswer, AdminError> {
        let rows = Vec::from_iter(
            batch
                .iter()
                .flat_map(|group| &group.rows)
                .map(|(row, _)| row),
        );
        let mut request = v1::PutHostsRequest {
            atomic: true,
            remove: batch
                .iter()
                .flat_map(|group| group.removed.clone())
                .collect(),
            ..self.request(&rows)
        };
        request
            .expected_digests
            .extend(self.removal_digests(&request.remove));

        if let Some(preview) = &mut self.preview {
            return preview.put(&rows, &request).await;
        }
        self.access
            .call(async |mut store| store.put_hosts(request.clone()).await)
            .await
    }

    /// Refuses the rows of a group if one of its hosts is at fault, and returns whether it did.
    fn refuse_group(&mut self, group: &Group, results: &[&v1::HostResult]) -> bool {
        let names = group
            .rows
            .iter()
            .map(|(row, _)| &row.host.name)
            .chain(&group.removed);
        let Some((name, fault)) = names.zip(results).find(|(_, result)| is_at_fault(result)) else {
            return false;
        };

        let indirect = format!(
            "depends on a change to host `{name}` that was refused: {}",
            fault.refusal
        );
        for ((row, _), result) in group.rows.iter().zip(results) {
            let reason = if is_at_fault(result) {
                &result.refusal
            } else {
                &indirect
            };
            self.refuse(row.line, &row.host.name, reason);
        }
        true
    }

    /// Only a sync removes hosts.
    fn removal_digests(&self, names: &[String]) -> Vec<Vec<u8>> {
        let inventory = self.inventory.as_ref();
        inventory
            .map(|inventory| inventory.digests(names))
            .unwrap_or_default()
    }

    async fn remove(&mut self, names: &[String]) -> Result<(), AdminError> {
        for names in names.chunks(HOSTS_PER_COMMAND) {
            let request = v1::RemoveHostsRequest {
                names: names.to_vec(),
                expected: None,
                expected_digests: self.removal_digests(names),
                refuse_lease_loss: self.options.refuse_lease_loss,
            };
            let response = match &mut self.preview {
                Some(preview) => preview.remove(&request).await?,
                None => {
                    self.access
                        .call(async |mut store| store.remove_hosts(request.clone()).await)
                        .await?
                }
            };

            for (name, reason) in self.totals.count(names, response) {
                self.refuse(None, name, &format!("not removed: {reason}"));
            }
        }
        Ok(())
    }
}

fn is_at_fault(result: &v1::HostResult) -> bool {
    result.change() == HostChange::Refused && result.cause() != HostRefusal::Aborted
}

/// Takes as many groups as fit in one request.
fn take_batch(groups: &mut VecDeque<Group>) -> Vec<Group> {
    let mut batch = Vec::new();
    let mut hosts = 0;
    let mut bytes = 0;
    while let Some(group) = groups.front() {
        hosts += group.len();
        bytes += group.bytes();
        if hosts > HOSTS_PER_COMMAND || bytes > CHUNK_BYTES {
            break;
        }
        batch.extend(groups.pop_front());
    }
    batch
}
