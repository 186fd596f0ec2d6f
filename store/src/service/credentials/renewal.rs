//! Renews certificates, including this node's own, and keeps the files beside it up to date.
//!
//! Renewal uses local state, so that nodes whose certificates have all expired can regain quorum. A node that has
//! missed a revocation does no harm, because the renewed certificate keeps its revoked origin.

use std::time::{Duration, Instant};

use leasehold_proto::types::FrontendId;
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::{Identity, Role};
use leasehold_proto_grpc::members;
use leasehold_proto_grpc::timer::next_tick;
use leasehold_proto_grpc::tls::{
    CertificateDer, CertificateInfo, Material, certificate_info, root_subject, with_keys_of,
};
use prost::Message;
use tokio::time::timeout;
use tonic::Status;

use super::{CredentialsService, invalid, save, unix_secs};

const INTERVAL: Duration = Duration::from_millis(500);
const MERGE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often an unchanged member list is compared with its file, in case a write failed.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);

impl CredentialsService {
    pub(crate) async fn maintain(self) {
        let mut last_error = None;
        let mut saved = Vec::new();
        let mut saved_at = Instant::now();
        while let Ok(tls) = self.tls() {
            let cert = tls.files().cert.clone();
            let current = self.members();
            if current != saved || saved_at.elapsed() > SAVE_INTERVAL {
                saved.clone_from(&current);
                saved_at = Instant::now();
                tokio::task::spawn_blocking(move || members::save(&cert, &current))
                    .await
                    .ok();
            }

            let error = self
                .renew_own()
                .await
                .err()
                .map(|status| status.message().to_owned());
            if error != last_error
                && let Some(error) = error.as_deref()
            {
                // Log reference: A store node cannot renew its own certificate, and keeps trying. Fix the problem
                // given in `error` before the certificate expires.
                tracing::warn!(
                    event = "self_renewal_failed",
                    error,
                    "cannot renew this node's certificate"
                );
            }
            last_error = error;
            next_tick(INTERVAL).await;
        }
    }

    /// Keeps this node's copy of the credentials and the cluster's equal.
    pub(crate) async fn remember(self) {
        let mut has_warned = false;
        loop {
            if let Some(own) = self.security.material() {
                self.memory
                    .add_caller(&own.facts().serial, own.certificates());
            }
            let has_news = self.memory.update();

            let saved = self.memory.save().await;
            if !has_warned && let Err(error) = &saved {
                // Log reference: The node cannot keep its copy of the revocations and tokens, so a restore would undo
                // revocations. Let the node write to the directory of its certificate.
                tracing::warn!(event = "credentials_not_saved", %error, "cannot save the credentials");
            }
            has_warned = saved.is_err();

            if has_news {
                // The next round tries again.
                timeout(MERGE_TIMEOUT, self.tell_leader()).await.ok();
            }
            next_tick(INTERVAL).await;
        }
    }

    async fn tell_leader(&self) -> Option<()> {
        let row = self.memory.row().clone();
        if self.admin.is_leading() {
            return self.merge(row).await.ok();
        }

        let request = v1::MergeCredentialsRequest {
            credentials: row.encode_to_vec(),
        };
        self.leader()?.merge_credentials(request).await.ok()?;
        Some(())
    }

    async fn renew_own(&self) -> Result<(), Status> {
        let tls = self.tls()?;
        let own = tls.current();
        let Some(renewed) = self.renew_if_due(own.certificates())? else {
            return Ok(());
        };

        // An operator may be halfway through replacing the key and certificate.
        if Material::load(tls.files()).map_err(invalid)?.certificates() != own.certificates() {
            return Ok(());
        }
        let cert = &tls.files().cert;
        save(cert.clone(), with_keys_of(cert, &renewed).map_err(invalid)?).await
    }

    /// Returns a new chain with the same identity, key and lifetime. It is due halfway through that lifetime, or when
    /// the signer belongs to a newer CA.
    pub(super) fn renew_if_due(
        &self,
        chain: &[CertificateDer<'static>],
    ) -> Result<Option<String>, Status> {
        let Some(first) = chain.first() else {
            return Ok(None);
        };

        let old = certificate_info(first).map_err(invalid)?;
        let now = unix_secs();
        // A user's offline certificate may be meant to grant temporary access.
        if !(old.renews || old.identity.role().is_node() && self.signer_file()?.exists()) {
            return Ok(None);
        }

        let own = self.tls()?.current();
        let age = |ca: Option<String>| {
            own.trusted()
                .iter()
                .position(|trusted| Some(trusted) == ca.as_ref())
        };
        let has_newer_ca = own.trusted().len() > 1
            && age(self.signer().ok().map(|signer| signer.ca)) > age(root_subject(chain));
        // If the start is in the future, it may be this clock that is wrong, and the new certificate already expired.
        // Only this node can repair that. It takes the risk because HTTPS clients do not accept a certificate early.
        let is_own_and_early = now < old.not_before_unix_secs && old.identity == *own.identity();
        if now < old.halfway_unix_secs() && !is_own_and_early && !has_newer_ca {
            return Ok(None);
        }

        if let Some(why) = own.distrust_reason(chain) {
            return Err(Status::failed_precondition(why));
        }
        let is_own = old.public_key == own.facts().public_key;
        if has_newer_ca && !is_own && !self.is_authentic(&old.identity, &old.public_key) {
            return Err(Status::failed_precondition(
                "the CA is being replaced, and this certificate comes neither from a join nor from the CA \
                 directory: join again with a new token",
            ));
        }
        self.sign_again(&old).map(Some)
    }

    pub(super) fn sign_again(&self, old: &CertificateInfo) -> Result<String, Status> {
        self.require_member(&old.identity.node().unwrap_or_else(|| old.identity.clone()))?;

        let signed = self.signer()?.sign(
            &old.identity,
            &old.hosts,
            &old.public_key,
            &old.origin,
            unix_secs(),
            old.lifetime_secs(),
        );
        signed
            .inspect(|chain| self.memory.add_signed(chain, false))
            .map_err(|error| Status::failed_precondition(error.to_string()))
    }

    /// Refuses removed nodes. A store without data cannot tell, and accepts them so that it can be recovered.
    fn require_member(&self, identity: &Identity) -> Result<(), Status> {
        let role = identity.role();
        let name = identity.name();
        let is_member = match role {
            Role::Store => {
                let members = self.members();
                members.is_empty() || members.iter().any(|member| member.name == name)
            }
            Role::Frontend => FrontendId::new(name)
                .is_ok_and(|id| self.admin.replica.lock().machine.is_configured(&id)),
            Role::Admin | Role::Operator | Role::Viewer | Role::Routes => true,
        };
        if is_member {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "{role} {name} is not part of the cluster: add it again, or stop it"
        )))
    }
}
