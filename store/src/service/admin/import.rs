//! Takes leases that another server gave. The machine judges each.

use super::super::replica::lock;
use super::hosts::bounded;
use super::{AdminService, words};
use leasehold_proto::v1::{self, ImportChange};
use leasehold_store_core::machine::{Command, HOSTS_AT_ONCE, Outcome};
use tonic::Status;

impl AdminService {
    pub(super) async fn import_some_leases(
        &self,
        request: v1::ImportLeasesRequest,
        by: &str,
    ) -> Result<v1::ImportLeasesAnswer, Status> {
        bounded(request.leases.len(), &request)?;
        self.lead(words::no_quorum).await?;
        self.need_present_release()?;
        let import = v1::ImportLeases { leases: request.leases, replace: request.replace };
        if request.dry_run {
            return Ok(v1::ImportLeasesAnswer { results: lock(&self.replica).machine.try_import(&import) });
        }
        let results = match self.propose(Command::ImportLeases(import)).await? {
            Outcome::Imported(results) => results,
            other => return Err(words::unexpected(&other)),
        };
        let taken = results.iter().filter(|result| result.change() == ImportChange::Taken).count();
        tracing::info!(event = "leases_imported", "{taken} leases imported {by}");
        // Only the last piece is an event, or a large import would push all else out of the journal.
        if results.len() < HOSTS_AT_ONCE {
            let what = if request.replace { "imported, in place of others" } else { "imported" };
            lock(&self.replica).note_event("leases", what, by, false);
        }
        Ok(v1::ImportLeasesAnswer { results })
    }
}
