//! Reconfigure: an operator tells the frontends to ask clients for a message.
//!
//! Owns drawing the cluster's secret when a configuration needs one for the first time, and looking up names. Does not
//! know keys, and which frontend asks which client. The secret goes into a command and nowhere else (SEC-07).

use super::super::replica::lock;
use super::{AdminService, leases, words};
use leasehold_proto::reconfigure::{ReconfigureMessage, ReconfigureSecret, ReconfigureWhom};
use leasehold_proto::v1;
use leasehold_proto::v1::reconfigure_request::Whom;
use leasehold_proto::words::Duid;
use leasehold_store_core::machine::{Command, Outcome};
use tonic::Status;

impl AdminService {
    /// Draws and stores the cluster's secret before a link needs it.
    pub(super) async fn provide_secret(&self, network: &v1::Network) -> Result<(), Status> {
        let has_one = lock(&self.replica).machine.reconfigure_secret().is_some();
        if has_one || !network.links.iter().any(|link| link.reconfigure) {
            return Ok(());
        }
        let mut octets = [0; ReconfigureSecret::LEN];
        getrandom::fill(&mut octets).map_err(|error| {
            Status::unavailable(format!("cannot get random numbers for Reconfigure keys: {error}"))
        })?;
        match self.propose(Command::KeepSecret(ReconfigureSecret::new(octets))).await? {
            Outcome::SecretKept { .. } => Ok(()),
            other => Err(words::unexpected(&other)),
        }
    }

    pub(super) async fn order_reconfigure(
        &self,
        request: &v1::ReconfigureRequest,
        by: &str,
    ) -> Result<v1::ReconfigureAnswer, Status> {
        let message = ReconfigureMessage::try_from(request.message).map_err(|_| {
            Status::invalid_argument("the message type must be renew, rebind or information-request")
        })?;
        self.lead(words::no_quorum).await?;
        let (whom, subject) = self.whom(request)?;
        let mut filter = v1::ListLeasesRequest { state: v1::LeaseState::Active.into(), ..Default::default() };
        match &request.whom {
            Some(Whom::Duid(duid)) => filter.duid.clone_from(duid),
            Some(Whom::Link(link)) => filter.link.clone_from(link),
            Some(Whom::Pool(pool)) => filter.pool.clone_from(pool),
            Some(Whom::Everyone(_)) | None => {}
        }
        let filter = leases::Filter::of(&filter, &lock(&self.replica).machine)?;
        let leases = leases::count_reconfigurable(&self.replica, &filter).await;
        match self.propose(Command::Reconfigure { whom, message }).await? {
            Outcome::ReconfigureOrdered { number } => {
                let what = format!("asked for {}", words::message(message));
                lock(&self.replica).note_event(&subject, &what, by, false);
                Ok(v1::ReconfigureAnswer { number, leases })
            }
            Outcome::ReconfigureRefused(refusal) => Err(Status::failed_precondition(refusal.to_string())),
            other => Err(words::unexpected(&other)),
        }
    }

    /// The clients that a request means, and a text that describes them.
    fn whom(&self, request: &v1::ReconfigureRequest) -> Result<(ReconfigureWhom, String), Status> {
        let replica = lock(&self.replica);
        let network = replica.machine.network();
        match &request.whom {
            None | Some(Whom::Everyone(false)) => {
                Err(Status::invalid_argument("specify a client, a link, a pool, or all clients"))
            }
            Some(Whom::Everyone(true)) => Ok((ReconfigureWhom::Everyone, "all clients".to_owned())),
            Some(Whom::Duid(octets)) => {
                let duid = Duid::new(octets).map_err(|e| Status::invalid_argument(e.to_string()))?;
                Ok((ReconfigureWhom::Client(duid), "a client".to_owned()))
            }
            Some(Whom::Link(name)) => {
                let link = network.and_then(|n| n.links.iter().find(|l| l.name == *name));
                let link = link.ok_or_else(|| words::unknown_link(network, name))?;
                if !link.reconfigure {
                    let reason = format!("`reconfigure` is not enabled on link `{name}`");
                    return Err(Status::failed_precondition(reason));
                }
                Ok((ReconfigureWhom::Link(link.id), format!("clients of link {name}")))
            }
            Some(Whom::Pool(name)) => {
                let pool = network.and_then(|n| n.pools.iter().find(|p| p.name == *name));
                let pool = pool.ok_or_else(|| words::unknown_pool(network, name))?;
                Ok((ReconfigureWhom::Pool(pool.id), format!("clients of pool {name}")))
            }
        }
    }
}
