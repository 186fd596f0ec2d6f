//! The `Credentials` gRPC service and the join exchange.
//!
//! Tokens and revocations are replicated, so they need the leader. Renewal needs only this node's signer.

mod api_tokens;
mod join;
mod listing;
mod memory;
mod owners;
mod renewal;
mod rotation;
mod tokens;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use leasehold_proto::v1::{self, change_credentials::Change};
use leasehold_proto_grpc::connections::Connections;
use leasehold_proto_grpc::files;
use leasehold_proto_grpc::forward::Principal;
use leasehold_proto_grpc::identity::{Identity, PeerInfo, Role, require_role};
use leasehold_proto_grpc::services::credentials_client::CredentialsClient;
use leasehold_proto_grpc::services::credentials_server::Credentials;
use leasehold_proto_grpc::signer::{SIGNER_FILE, Signer};
use leasehold_proto_grpc::tls::{self, JoinCall, MutualTls, Security};
use leasehold_store_core::credentials::merge;
use leasehold_store_core::machine::{Command, CredentialRefusal, Outcome};
use prost::Message;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::admin::{AdminService, RemovedFrontend};
use super::audit::{AuditedCall, authorize};
use crate::clock::unix_secs;
pub(crate) use memory::Memory;
pub(crate) use owners::Owner;

type RpcResult<T> = Result<Response<T>, Status>;

const ADMIN: &[Role] = &[Role::Admin];

#[derive(Clone)]
pub(crate) struct CredentialsService {
    pub(crate) admin: Arc<AdminService>,
    pub(crate) security: Security,
    pub(crate) memory: Arc<Memory>,
    pub(crate) connections: Connections,
}

#[tonic::async_trait]
impl Credentials for CredentialsService {
    async fn create_token(
        &self,
        request: Request<v1::CreateTokenRequest>,
    ) -> RpcResult<v1::CreateTokenAnswer> {
        let args = request.get_ref();
        let mut call = self.audited(&request, format!("{} {}", args.role, args.name).trim_end())?;
        let is_signed_in = principal(&request)
            .is_some_and(|caller| caller.session.is_some() || caller.is_proxy_user);
        let result = if is_signed_in {
            // The new token would outlast the session, or the user's account at the proxy.
            Err(Status::permission_denied(
                "a console session cannot create tokens: use an API token or a certificate",
            ))
        } else if args.api {
            self.create_api_token(args, self.new_token(&request, &call))
                .await
        } else {
            self.create(&request, self.new_token(&request, &call)).await
        };

        if let Ok(v1::CreateTokenAnswer {
            info: Some(info), ..
        }) = &result
        {
            let kind = if info.api { "API token" } else { "token" };
            call.record.subject = format!("{kind} {} for {}", info.id, call.record.subject);
        }
        call.end(result)
    }

    async fn list_tokens(
        &self,
        request: Request<v1::ListTokensRequest>,
    ) -> RpcResult<v1::ListTokensAnswer> {
        authorize(&self.admin.replica, &request, ADMIN, "")?;
        self.admin.ensure_current(request.get_ref().stale).await?;

        let replica = self.admin.replica.lock();
        let now = unix_secs();
        let tokens = replica
            .machine
            .tokens()
            .iter()
            .filter(|row| row.parent.is_empty());
        let tokens = tokens.filter_map(|row| row.info.clone());
        let tokens = tokens
            .filter(|token| now < token.expires_unix_secs)
            .collect();
        Ok(Response::new(v1::ListTokensAnswer { tokens }))
    }

    async fn revoke_token(
        &self,
        request: Request<v1::RevokeTokenRequest>,
    ) -> RpcResult<v1::RevokeTokenAnswer> {
        let id = &request.get_ref().id;
        // Keeps a secret that was passed by mistake out of the audit log.
        let shown = if id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            id
        } else {
            "(invalid ID)"
        };
        let call = self.audited(&request, &format!("token {shown}"))?;
        call.end(self.delete(id).await)
    }

    async fn create_session(
        &self,
        request: Request<v1::CreateSessionRequest>,
    ) -> RpcResult<v1::CreateTokenAnswer> {
        require_role(&request, &Role::READERS)?;
        self.log_in(principal(&request), request.get_ref().ttl_secs)
            .await
            .map(Response::new)
    }

    async fn delete_session(
        &self,
        request: Request<v1::DeleteSessionRequest>,
    ) -> RpcResult<v1::RevokeTokenAnswer> {
        require_role(&request, &Role::READERS)?;
        if let Some(caller) = principal(&request) {
            self.log_out(caller).await?;
        }
        Ok(Response::new(v1::RevokeTokenAnswer {}))
    }

    async fn check_token(
        &self,
        request: Request<v1::CheckTokenRequest>,
    ) -> RpcResult<v1::CheckTokenAnswer> {
        require_role(&request, &[Role::Store])?;
        // Anyone can cause this call, so an established leader answers without a round of heartbeats.
        self.admin.ensure_current(self.admin.is_leading()).await?;
        self.find_token(&request.get_ref().hash)
            .map(Response::new)
            .map_err(|status| Status::not_found(status.message()))
    }

    async fn list_access(
        &self,
        request: Request<v1::ListAccessRequest>,
    ) -> RpcResult<v1::ListAccessAnswer> {
        authorize(&self.admin.replica, &request, ADMIN, "")?;
        self.admin.ensure_current(request.get_ref().stale).await?;
        let credentials = self.list_credentials()?;
        Ok(Response::new(v1::ListAccessAnswer { credentials }))
    }

    async fn merge_credentials(
        &self,
        request: Request<v1::MergeCredentialsRequest>,
    ) -> RpcResult<v1::MergeCredentialsAnswer> {
        // A node that is not a member yet must not be able to add a token.
        let caller = require_role(&request, &[Role::Store])?;
        let is_member = |who: &Identity| {
            self.members()
                .iter()
                .any(|member| member.name == who.name())
        };
        if !caller.identity().is_none_or(is_member) {
            return Err(Status::failed_precondition(
                "the caller is not a member of the store",
            ));
        }

        let row =
            v1::CredentialsRow::decode(&request.get_ref().credentials[..]).map_err(invalid)?;
        self.merge(row).await?;
        Ok(Response::new(v1::MergeCredentialsAnswer {}))
    }

    async fn revoke_certificates(
        &self,
        request: Request<v1::RevokeCertificatesRequest>,
    ) -> RpcResult<v1::RevokeCertificatesAnswer> {
        let args = request.get_ref();
        let call = self.audited(
            &request,
            format!("{} {}", args.role, args.name).trim_start(),
        )?;
        call.end(self.revoke(&request).await)
    }

    async fn renew(&self, request: Request<v1::RenewRequest>) -> RpcResult<v1::RenewAnswer> {
        require_role(&request, &Role::ALL)?;
        let mut answer = v1::RenewAnswer {
            cluster_files: Some(self.cluster_files()?),
            ..Default::default()
        };
        if let Some(peer) = request.extensions().get::<PeerInfo>() {
            match self.renew_if_due(&peer.chain) {
                Ok(renewed) => answer.certificate = renewed.unwrap_or_default(),
                Err(refusal) => answer.refusal = refusal.message().to_owned(),
            }
        }
        Ok(Response::new(answer))
    }

    async fn install_signer(
        &self,
        request: Request<v1::InstallSignerRequest>,
    ) -> RpcResult<v1::InstallSignerAnswer> {
        let call = self.audited(&request, &self.admin.name)?;
        call.end(self.install(request.into_inner()).await)
    }
}

impl CredentialsService {
    pub(crate) fn spawn_tasks(
        &self,
        joins: mpsc::Receiver<JoinCall>,
        removed_frontends: mpsc::Receiver<RemovedFrontend>,
    ) -> [JoinHandle<()>; 4] {
        [
            tokio::spawn(self.clone().serve_joins(joins)),
            tokio::spawn(self.clone().maintain()),
            tokio::spawn(self.clone().remember()),
            tokio::spawn(self.clone().revoke_removed(removed_frontends)),
        ]
    }

    fn audited<T>(&self, request: &Request<T>, subject: &str) -> Result<AuditedCall, Status> {
        AuditedCall::start(&self.admin.replica, request, ADMIN, subject)
    }

    /// The properties that a token gets from the request that creates it.
    fn new_token(
        &self,
        request: &Request<v1::CreateTokenRequest>,
        call: &AuditedCall,
    ) -> v1::TokenInfo {
        let args = request.get_ref();
        let mut info = v1::TokenInfo {
            role: args.role.clone(),
            name: args.name.clone(),
            expires_unix_secs: unix_secs() + i64::from(args.ttl_secs),
            created_by: call.record.name.clone(),
            ..Default::default()
        };

        if self.admin.replica.lock().machine.merges_credentials() {
            info.created_unix_secs = unix_secs();
            info.delegated_by =
                principal(request).map_or_else(String::new, |caller| caller.delegated_by.clone());
        }
        info
    }

    async fn revoke(
        &self,
        request: &Request<v1::RevokeCertificatesRequest>,
    ) -> Result<v1::RevokeCertificatesAnswer, Status> {
        let args = request.get_ref();
        self.admin.prepare_write().await?;
        let (owner, known) = self.find_owner(&args.role, &args.name)?;
        owner.forbid_own(request)?;

        Ok(v1::RevokeCertificatesAnswer {
            known,
            kind: owner.kind().to_owned(),
            tokens: self.end_access(owner).await?,
        })
    }

    /// Leader only: commits what a node remembers, if any of it is new.
    async fn merge(&self, remembered: v1::CredentialsRow) -> Result<(), Status> {
        self.admin.prepare_write().await?;
        let own = {
            let machine = &self.admin.replica.lock().machine;
            machine
                .merges_credentials()
                .then(|| machine.credentials().clone())
        };
        let Some(own) = own else { return Ok(()) };

        let mut merged = own.clone();
        merge(&mut merged, &remembered, unix_secs());
        if merged == own {
            return Ok(());
        }
        self.commit(Change::Merge(remembered)).await
    }

    /// Looks up an API token or a session in this node's state.
    pub(super) fn find_token(&self, hash: &[u8]) -> Result<v1::CheckTokenAnswer, Status> {
        let row = {
            let machine = &self.admin.replica.lock().machine;
            if machine.cluster().is_none() {
                return Err(Status::unavailable(
                    "this node has not joined a cluster yet",
                ));
            }
            machine.api_token(hash, unix_secs()).cloned()
        };

        let row = row.ok_or_else(unknown_token)?;
        let name = row.info.as_ref().map(|info| &info.name);
        Ok(v1::CheckTokenAnswer {
            is_proxy: name.is_some_and(|name| self.memory.row().proxies.contains(name)),
            info: row.info,
            parent: row.parent,
        })
    }

    async fn commit(&self, change: Change) -> Result<(), Status> {
        let command = v1::ChangeCredentials {
            unix_secs: unix_secs(),
            change: Some(change),
        };
        let outcome = self
            .admin
            .propose(Command::Credentials(Box::new(command)))
            .await?;

        self.memory.update();
        // `maintain` retries, and logs the error.
        self.memory.save().await.ok();
        match outcome {
            Outcome::Credentials(result) => result.map_err(refused),
            _ => Err(Status::unavailable(
                "the cluster is still being bootstrapped: try again",
            )),
        }
    }

    pub(super) fn leader(&self) -> Option<CredentialsClient<Channel>> {
        let address = self.admin.node.metrics_now().leader?.address;
        self.connections
            .get(&address)
            .ok()
            .map(CredentialsClient::new)
    }

    fn tls(&self) -> Result<&MutualTls, Status> {
        match &self.security {
            Security::Mutual(tls) => Ok(tls),
            Security::InsecureLoopback => Err(Status::failed_precondition(
                "this cluster does not use certificates: configure [tls] first",
            )),
        }
    }

    fn signer_file(&self) -> Result<PathBuf, Status> {
        Ok(self.tls()?.files().cert.with_file_name(SIGNER_FILE))
    }

    /// Reads the file on each use, so that replacing or deleting it needs no restart.
    fn signer(&self) -> Result<Signer, Status> {
        let loaded = Signer::load(&self.signer_file()?, self.tls()?.current().cas())
            .map_err(|error| error.to_string());
        let missing =
            "it has no signing key; run `leasehold certs signer` on the machine that has the CA";
        loaded
            .and_then(|signer| signer.ok_or_else(|| missing.to_owned()))
            .map_err(|why| {
                Status::failed_precondition(format!(
                    "store node {} cannot sign certificates: {why}",
                    self.admin.name
                ))
            })
    }

    pub(crate) fn identity(&self, role: &str, name: &str) -> Result<Identity, Status> {
        role.parse::<Role>()
            .and_then(|role| Identity::new(self.admin.cluster.as_str(), role, name))
            .map_err(invalid)
    }

    fn members(&self) -> Vec<v1::StoreMember> {
        // A node that rejoins is briefly a member twice.
        let members = self.admin.node.metrics_now().members.into_iter();
        let members: BTreeSet<_> = members
            .map(|member| (member.node.name, member.node.address))
            .collect();
        members
            .into_iter()
            .map(|(name, address)| v1::StoreMember { name, address })
            .collect()
    }

    fn cluster_files(&self) -> Result<v1::ClusterFiles, Status> {
        let mut answer = v1::ClusterFiles {
            members: self.members(),
            ..Default::default()
        };
        if let Ok(tls) = self.tls() {
            answer.ca = read_public(&tls.files().ca)?;
            answer.crl = tls
                .files()
                .crl
                .as_deref()
                .map(read_public)
                .transpose()?
                .unwrap_or_default();
        }
        Ok(answer)
    }

    /// Includes the names that the store has only seen, since their certificates may have been issued offline.
    fn names_in_use(&self, role: Role) -> BTreeSet<String> {
        let members = self.members();
        let seen = self.memory.row().certificates.clone();
        let machine = &self.admin.replica.lock().machine;
        let holders = machine
            .holders()
            .iter()
            .filter(|holder| holder.role == role.as_str());
        let mut names: BTreeSet<String> = holders.map(|holder| holder.name.clone()).collect();
        let seen = seen.into_iter().filter(|row| row.role == role.as_str());
        names.extend(seen.map(|row| row.name));

        match role {
            Role::Store => names.extend(members.into_iter().map(|member| member.name)),
            Role::Frontend => {
                names.extend(
                    machine
                        .sessions()
                        .map(|session| session.frontend.as_str().to_owned()),
                );
                names.extend(machine.configured_frontends());
            }
            Role::Admin | Role::Operator | Role::Viewer | Role::Routes => {
                let calls = machine
                    .audit_after(0)
                    .filter(|(_, call)| call.role == role.as_str() && call.token.is_empty());
                names.extend(calls.map(|(_, call)| call.name.clone()));
            }
        }
        names
    }
}

/// The HTTP client, if the call was forwarded.
fn principal<T>(request: &Request<T>) -> Option<&Principal> {
    request.extensions().get()
}

fn read_public(path: &Path) -> Result<String, Status> {
    tls::read_public(path)
        .map_err(|error| Status::unavailable(format!("cannot read {}: {error}", path.display())))
}

async fn save(path: PathBuf, text: String) -> Result<(), Status> {
    let write = move || {
        files::replace(&path, &text).map_err(|error| {
            Status::failed_precondition(format!(
                "cannot write {}: {error}; the store node needs write access to that directory",
                path.display()
            ))
        })
    };
    tokio::task::spawn_blocking(write)
        .await
        .map_err(|error| Status::internal(error.to_string()))?
}

pub(super) fn unknown_token() -> Status {
    Status::unauthenticated(
        "the token or session is unknown, revoked or expired: log in again, or create a token with \
         `leasehold token create --api`",
    )
}

fn invalid(why: impl ToString) -> Status {
    Status::invalid_argument(why.to_string())
}

fn refused(why: CredentialRefusal) -> Status {
    Status::failed_precondition(why.to_string())
}
