//! The `Credentials` gRPC service and the join exchange.
//!
//! Tokens and revocations are replicated, so they need the leader. Renewal needs only this node's signer.

mod api_tokens;
mod join;
mod renewal;
mod tokens;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use leasehold_proto::v1::{self, change_credentials::Change};
use leasehold_proto_grpc::files;
use leasehold_proto_grpc::forward::Principal;
use leasehold_proto_grpc::identity::{Identity, PeerInfo, Role, require_role};
use leasehold_proto_grpc::services::credentials_server::Credentials;
use leasehold_proto_grpc::signer::{SIGNER_FILE, Signer};
use leasehold_proto_grpc::text;
use leasehold_proto_grpc::tls::{MutualTls, Security};
use leasehold_store_core::machine::{Command, CredentialRefusal, Outcome};
use tonic::{Request, Response, Status};

use super::admin::AdminService;
use super::audit::{AuditedCall, authorize};
use super::authenticate::{find_token, unix_secs};

type RpcResult<T> = Result<Response<T>, Status>;

const ADMIN: &[Role] = &[Role::Admin];

#[derive(Clone)]
pub(crate) struct CredentialsService {
    pub(crate) admin: Arc<AdminService>,
    pub(crate) security: Security,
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
            self.create_api_token(args, &call.record.name).await
        } else {
            self.create(args, &call.record.name).await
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
        if let Some(id) = principal(&request).and_then(|caller| caller.session.as_ref()) {
            self.delete(id).await?;
        }
        Ok(Response::new(v1::RevokeTokenAnswer {}))
    }

    async fn check_token(
        &self,
        request: Request<v1::CheckTokenRequest>,
    ) -> RpcResult<v1::CheckTokenAnswer> {
        require_role(&request, &[Role::Store])?;
        // Anyone can cause this call, so an established leader answers without a round of heartbeats.
        let is_leading = self.admin.replica.lock().clock.is_some();
        self.admin.ensure_current(is_leading).await?;
        let found = find_token(&self.admin.replica.lock(), &request.get_ref().hash);
        found
            .map(Response::new)
            .map_err(|status| Status::not_found(status.message()))
    }

    async fn revoke_certificates(
        &self,
        request: Request<v1::RevokeCertificatesRequest>,
    ) -> RpcResult<v1::RevokeCertificatesAnswer> {
        let args = request.get_ref();
        let call = self.audited(&request, &format!("{} {}", args.role, args.name))?;
        let caller = if call.record.token.is_empty() {
            call.caller.identity()
        } else {
            None
        };
        call.end(self.revoke(args, caller).await)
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
        call.end(self.install(request.into_inner().signer).await)
    }
}

impl CredentialsService {
    fn audited<T>(&self, request: &Request<T>, subject: &str) -> Result<AuditedCall, Status> {
        AuditedCall::start(&self.admin.replica, request, ADMIN, subject)
    }

    async fn install(&self, text: String) -> Result<v1::InstallSignerAnswer, Status> {
        Signer::parse(&text, self.tls()?.current().cas())
            .map_err(|why| Status::invalid_argument(format!("invalid signer: {why}")))?;
        save(self.signer_file()?, text).await?;
        Ok(v1::InstallSignerAnswer {})
    }

    async fn revoke(
        &self,
        args: &v1::RevokeCertificatesRequest,
        caller: Option<&Identity>,
    ) -> Result<v1::RevokeCertificatesAnswer, Status> {
        self.tls()?;
        let identity = self.identity(&args.role, &args.name)?;
        let name = &args.name;
        if caller == Some(&identity) {
            return Err(Status::failed_precondition(
                "you cannot revoke your own certificate: use another administrator's profile",
            ));
        }

        self.admin.prepare_write().await?;
        if identity.role() == Role::Store
            && self.members().iter().any(|member| member.name == *name)
        {
            return Err(Status::failed_precondition(format!(
                "{name} is a member of the store: run `leasehold nodes remove {name}` first"
            )));
        }

        let known = self.names_in_use(identity.role()).contains(name);
        if !known
            && let Some(role) = Role::ALL
                .into_iter()
                .find(|role| self.names_in_use(*role).contains(name))
        {
            return Err(Status::not_found(format!(
                "{name} has the role {role}: use `--role {role}`"
            )));
        }

        let holder = v1::HolderRow {
            role: args.role.clone(),
            name: name.clone(),
            ..Default::default()
        };
        self.commit(Change::Revoke(holder)).await?;
        Ok(v1::RevokeCertificatesAnswer { known })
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

        self.enforce_revocations();
        match outcome {
            Outcome::Credentials(result) => result.map_err(refused),
            _ => Err(Status::unavailable(
                "the cluster is still being bootstrapped: try again",
            )),
        }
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

    fn identity(&self, role: &str, name: &str) -> Result<Identity, Status> {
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
        let machine = &self.admin.replica.lock().machine;
        let holders = machine
            .holders()
            .iter()
            .filter(|holder| holder.role == role.as_str());
        let mut names: BTreeSet<String> = holders.map(|holder| holder.name.clone()).collect();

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
            Role::Admin | Role::Operator | Role::Viewer => {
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

/// Reads a PEM file without any key that an operator has bundled with it.
fn read_public(path: &Path) -> Result<String, Status> {
    let text = text::read_lossy(path)
        .map_err(|error| Status::unavailable(format!("cannot read {}: {error}", path.display())))?;
    let items = text
        .split("-----BEGIN ")
        .skip(1)
        .filter(|item| !item.contains("PRIVATE KEY"));
    Ok(items.map(|item| format!("-----BEGIN {item}")).collect())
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

fn invalid(why: impl ToString) -> Status {
    Status::invalid_argument(why.to_string())
}

fn refused(why: CredentialRefusal) -> Status {
    Status::failed_precondition(why.to_string())
}
