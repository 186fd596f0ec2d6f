//! The operator's overrides after data loss (docs/guides/recovery.md#overrides).

use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_store_core::machine::{Command, Outcome, Vouch};
use tonic::Status;

use super::audit::summarize;
use super::{AdminService, errors};

/// Describes a request for the audit log and the event log.
pub(super) fn subject(request: &v1::OverrideWaitRequest) -> String {
    let mut options = Vec::new();
    for (option, pools) in [
        ("--open-pool", &request.open_pools),
        ("--unused-pool", &request.unused_pools),
    ] {
        if !pools.is_empty() {
            options.push(format!("{option} {}", summarize(pools, String::clone)));
        }
    }
    if request.same_network {
        options.push("--same-network".to_owned());
    }
    if request.trust_renewals {
        options.push("--trust-renewals".to_owned());
    }
    options.join(" ")
}

impl AdminService {
    pub(super) async fn accept_data_loss(
        &self,
        by: &str,
    ) -> Result<v1::SkipRecoveryAnswer, Status> {
        self.prepare_write().await?;

        match self.propose(Command::SkipRecovery).await? {
            Outcome::RecoverySkipped => {
                self.replica
                    .lock()
                    .record_event(&self.cluster, "recovery skipped", by, true);
                Ok(v1::SkipRecoveryAnswer {})
            }
            other => Err(errors::unexpected(&other)),
        }
    }

    pub(super) async fn apply_overrides(
        &self,
        request: &v1::OverrideWaitRequest,
        by: &str,
    ) -> Result<v1::OverrideWaitAnswer, Status> {
        let v1::OverrideWaitRequest {
            open_pools: names,
            unused_pools: unused,
            same_network,
            trust_renewals,
        } = request.clone();
        let opens = !names.is_empty() || !unused.is_empty();
        let vouches = same_network || trust_renewals;
        if !opens && !vouches {
            return Err(Status::invalid_argument("the request has no override"));
        }

        self.prepare_write().await?;

        // Each command handles part of the work, and its outcome says where the next one continues.
        let mut next = vouches.then_some(Vouch {
            same_network,
            trust_renewals,
            after: None,
        });
        while let Some(vouch) = next {
            let after = self.propose_override(Command::Vouch(vouch)).await?;
            next = after.map(|_| Vouch { after, ..vouch });
        }

        // Last, so that a refused request opens no pool.
        if opens {
            self.propose_override(Command::OpenPools(v1::OpenPools { names, unused }))
                .await?;
        }

        let reason = format!("{} {by}", subject(request));
        self.replica
            .lock()
            .record_event(&self.cluster, "wait overridden", &reason, true);
        Ok(v1::OverrideWaitAnswer {})
    }

    async fn propose_override(&self, command: Command) -> Result<Option<Prefix>, Status> {
        match self.propose(command).await? {
            Outcome::Overridden(result) => {
                result.map_err(|why| Status::failed_precondition(why.to_string()))
            }
            other => Err(errors::unexpected(&other)),
        }
    }
}
