//! Turns the rows of a file into chunks of valid hosts, completed from the hosts that they replace.

use std::collections::HashMap;

use leasehold_proto::v1;
use leasehold_store_core::machine::HOSTS_PER_COMMAND;
use prost::Message;

use super::{CHUNK_BYTES, Import};
use crate::AdminError;
use crate::hosts::absent_columns::keep_fields;
use crate::hosts::row::Row;
use crate::hosts::sync::Effect;
use crate::hosts::unique_names::is_same_machine;

/// Reading shares its thread with the connection, and a dry run can be cancelled only when it yields.
const ROWS_PER_YIELD: usize = 50;

impl Import<'_> {
    /// Empty after the last row. Invalid rows are neither written to the Raft log nor kept for a retry.
    pub(super) async fn next_chunk(
        &mut self,
        rows: &mut impl Iterator<Item = (Row, Option<String>)>,
    ) -> Result<Vec<Row>, AdminError> {
        while self.ready.is_empty() {
            let read = self.read_rows(rows).await;
            if read.is_empty() {
                break;
            }
            let complete = self.complete(read).await?;
            self.validate(complete);
        }

        // The fields that they keep may have made the rows larger.
        let mut chunk = Vec::new();
        let mut bytes = 0;
        while chunk.len() < HOSTS_PER_COMMAND
            && bytes < CHUNK_BYTES
            && let Some(row) = self.ready.pop_front()
        {
            bytes += row.host.encoded_len();
            chunk.push(row);
        }
        self.bar.inc(chunk.len() as u64);
        Ok(chunk)
    }

    async fn read_rows(
        &mut self,
        rows: &mut impl Iterator<Item = (Row, Option<String>)>,
    ) -> Vec<Row> {
        let mut read = Vec::new();
        let mut bytes = 0;
        for (at, (row, error)) in rows.enumerate() {
            if at.is_multiple_of(ROWS_PER_YIELD) {
                tokio::task::yield_now().await;
            }
            if let Some(reason) = error {
                self.refuse(row.line, &row.host.name, &reason);
                continue;
            }
            bytes += row.host.encoded_len();
            read.push(row);
            if read.len() == HOSTS_PER_COMMAND || bytes >= CHUNK_BYTES {
                break;
            }
        }
        read
    }

    /// The store's hosts that have the names of the rows. `rows` must not be empty.
    async fn read_stored(
        &self,
        rows: &[Row],
    ) -> Result<HashMap<String, Box<v1::Host>>, AdminError> {
        let request = v1::ListHostsRequest {
            names: rows.iter().map(|row| row.host.name.clone()).collect(),
            sources: vec!["store".to_owned()],
            ..Default::default()
        };
        let answer = self
            .access
            .call(async |mut store| store.list_hosts(request.clone()).await)
            .await?;

        let hosts = answer.hosts.into_iter().filter_map(|info| info.host);
        Ok(hosts
            .map(|host| (host.name.clone(), Box::new(host)))
            .collect())
    }

    async fn complete(&mut self, rows: Vec<Row>) -> Result<Vec<Row>, AdminError> {
        let mut stored = self.read_stored(&rows).await?;

        let mut complete = Vec::with_capacity(rows.len());
        for mut row in rows {
            row.stored = stored.remove(&row.host.name);
            match (&row.stored, &self.inventory) {
                (Some(old), _)
                    if row.has_chosen_name && !is_same_machine(&row.host, old, self.network) =>
                {
                    let reason =
                        "another machine has just been given this name; import the file again";
                    self.refuse(row.line, &row.host.name, reason);
                    continue;
                }
                (Some(old), _) => keep_fields(&mut row.host, row.given, old, self.network),
                (None, Some(inventory)) if inventory.is_too_early_for_renames() => {
                    self.newly_named.push(row);
                    continue;
                }
                (None, Some(inventory)) => {
                    if let Some(old) = inventory.renamed_by(&row.host, self.network) {
                        keep_fields(&mut row.host, row.given, &old, self.network);
                    }
                }
                (None, None) => {}
            }
            complete.push(row);
        }
        Ok(complete)
    }

    fn validate(&mut self, rows: Vec<Row>) {
        let checked = self.network.check_hosts(rows.iter().map(|row| &*row.host));
        for (checked, mut row) in checked.into_iter().zip(rows) {
            let effect = match (checked, &mut self.inventory) {
                (Ok(host), Some(inventory)) => inventory.claim(&mut row, &host),
                (Ok(_), None) => Ok(Effect::Update),
                (Err(errors), _) => {
                    Err(Vec::from_iter(errors.iter().map(ToString::to_string)).join("; "))
                }
            };

            match effect {
                Ok(Effect::Update) => self.ready.push_back(row),
                Ok(Effect::Reduce) => self.reducing.push((
                    row,
                    "the host would have fewer addresses or prefixes".to_owned(),
                )),
                Err(reason) => self.refuse(row.line, &row.host.name, &reason),
            }
        }
    }
}
