//! Imports leases from another server. The machine validates each one.

use leasehold_proto::v1::{self, ImportChange};
use leasehold_store_core::machine::{Command, HOSTS_PER_COMMAND, Outcome};
use tonic::Status;

use super::limits::check_size;
use super::{AdminService, errors};

impl AdminService {
    pub(super) async fn handle_import(
        &self,
        request: v1::ImportLeasesRequest,
        by: &str,
    ) -> Result<v1::ImportLeasesAnswer, Status> {
        check_size(request.leases.len(), &request)?;
        self.require_leader(errors::no_quorum).await?;

        let import = v1::ImportLeases {
            leases: request.leases,
            replace: request.replace,
        };
        if request.dry_run {
            return Ok(v1::ImportLeasesAnswer {
                results: self.replica.lock().machine.try_import(&import),
            });
        }

        let results = match self.propose(Command::ImportLeases(import)).await? {
            Outcome::Imported(results) => results,
            other => return Err(errors::unexpected(&other)),
        };

        let imported = results
            .iter()
            .filter(|result| result.change() == ImportChange::Taken)
            .count();
        tracing::info!(event = "leases_imported", "{imported} leases imported {by}");

        // Record an event only for the last batch, so that a large import does not flood the event log.
        if results.len() < HOSTS_PER_COMMAND {
            let what = if request.replace {
                "imported, in place of others"
            } else {
                "imported"
            };
            self.replica.lock().record_event("leases", what, by, false);
        }
        Ok(v1::ImportLeasesAnswer { results })
    }
}
