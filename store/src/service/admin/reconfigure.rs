//! Handles operators' requests to send Reconfigure to clients.
//!
//! Also generates the cluster's secret when a configuration first needs one, and replaces it on request. The secret goes into a command and
//! nowhere else (SEC-07).

use leasehold_proto::reconfigure::{ReconfigureMessage, ReconfigureScope, ReconfigureSecret};
use leasehold_proto::types::Duid;
use leasehold_proto::v1;
use leasehold_proto::v1::reconfigure_request::Whom;
use leasehold_store_core::machine::{Command, Outcome};
use tonic::Status;

use super::scan::Filter;
use super::{AdminService, errors, leases};

fn random_bytes() -> Result<[u8; ReconfigureSecret::LEN], Status> {
    let mut bytes = [0; ReconfigureSecret::LEN];
    getrandom::fill(&mut bytes).map_err(|error| {
        Status::unavailable(format!(
            "cannot get random numbers for Reconfigure keys: {error}"
        ))
    })?;
    Ok(bytes)
}

impl AdminService {
    /// Generates and stores the cluster's secret if a link needs it and there is none.
    pub(super) async fn ensure_secret(&self, network: &v1::Network) -> Result<(), Status> {
        let has_secret = self.replica.lock().machine.reconfigure_secret().is_some();
        if has_secret || !network.links.iter().any(|link| link.reconfigure) {
            return Ok(());
        }

        self.store_secret(ReconfigureSecret::new(random_bytes()?))
            .await
    }

    pub(super) async fn replace_secret(
        &self,
    ) -> Result<v1::ReplaceReconfigureSecretAnswer, Status> {
        self.prepare_write().await?;
        self.require_upgraded()?;

        let old = self.replica.lock().machine.reconfigure_secret().cloned();
        if let Some(old) = &old {
            self.store_secret(old.successor(random_bytes()?)).await?;
        }
        Ok(v1::ReplaceReconfigureSecretAnswer {
            changed: old.is_some(),
        })
    }

    /// Also succeeds if a concurrent request has stored another.
    async fn store_secret(&self, secret: ReconfigureSecret) -> Result<(), Status> {
        match self.propose(Command::InitSecret(secret)).await? {
            Outcome::SecretKept { .. } => Ok(()),
            other => Err(errors::unexpected(&other)),
        }
    }

    pub(super) async fn handle_reconfigure(
        &self,
        request: &v1::ReconfigureRequest,
        by: &str,
    ) -> Result<v1::ReconfigureAnswer, Status> {
        let message = ReconfigureMessage::try_from(request.message).map_err(|_| {
            Status::invalid_argument(
                "the message type must be renew, rebind or information-request",
            )
        })?;

        self.require_leader(errors::no_quorum).await?;
        let (target, subject) = self.resolve_target(request)?;

        let mut filter = v1::ListLeasesRequest {
            state: v1::LeaseState::Active.into(),
            ..Default::default()
        };
        match &request.whom {
            Some(Whom::Duid(duid)) => filter.duid.clone_from(duid),
            Some(Whom::Link(link)) => filter.link.clone_from(link),
            Some(Whom::Pool(pool)) => filter.pool.clone_from(pool),
            Some(Whom::Everyone(_)) | None => {}
        }
        let filter = Filter::of(&filter, &self.replica.lock().machine)?;
        let leases = leases::count_reconfigurable(&self.replica, filter).await;

        match self
            .propose(Command::Reconfigure { target, message })
            .await?
        {
            Outcome::ReconfigureRequested { number } => {
                let what = format!("asked for {}", errors::message(message));
                self.replica.lock().record_event(&subject, &what, by, false);
                Ok(v1::ReconfigureAnswer { number, leases })
            }
            Outcome::ReconfigureRefused(refusal) => {
                Err(Status::failed_precondition(refusal.to_string()))
            }
            other => Err(errors::unexpected(&other)),
        }
    }

    /// Resolves the clients that a request targets, with a description.
    fn resolve_target(
        &self,
        request: &v1::ReconfigureRequest,
    ) -> Result<(ReconfigureScope, String), Status> {
        let replica = self.replica.lock();
        let network = replica.machine.network();
        match &request.whom {
            None | Some(Whom::Everyone(false)) => Err(Status::invalid_argument(
                "specify a client, a link, a pool, or all clients",
            )),
            Some(Whom::Everyone(true)) => {
                Ok((ReconfigureScope::Everyone, "all clients".to_owned()))
            }
            Some(Whom::Duid(bytes)) => {
                let duid = Duid::new(bytes).map_err(|e| Status::invalid_argument(e.to_string()))?;
                Ok((ReconfigureScope::Client(duid), "a client".to_owned()))
            }
            Some(Whom::Link(name)) => {
                let link = network.and_then(|n| n.links.iter().find(|l| l.name == *name));
                let link = link.ok_or_else(|| errors::unknown_link(network, name))?;
                if !link.reconfigure {
                    let reason = format!("`reconfigure` is not enabled on link `{name}`");
                    return Err(Status::failed_precondition(reason));
                }
                Ok((
                    ReconfigureScope::Link(link.id),
                    format!("clients of link {name}"),
                ))
            }
            Some(Whom::Pool(name)) => {
                let pool = network.and_then(|n| n.pools.iter().find(|p| p.name == *name));
                let pool = pool.ok_or_else(|| errors::unknown_pool(network, name))?;
                Ok((
                    ReconfigureScope::Pool(pool.id),
                    format!("clients of pool {name}"),
                ))
            }
        }
    }
}
