//! Checks the credentials of HTTP clients, and makes such a client the caller of the RPCs forwarded for it.

use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::v1;
use leasehold_proto_grpc::connections::Connections;
use leasehold_proto_grpc::forward::{Credential, Forwarded, Principal, until_revoked};
use leasehold_proto_grpc::identity::{Caller, Identity, PeerInfo, Role};
use leasehold_proto_grpc::services::credentials_client::CredentialsClient;
use leasehold_proto_grpc::tls::{CertificateDer, Security, certificate_info};
use leasehold_store_raft::RaftNode;
use tokio::time::{sleep, timeout};
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::service::Routes;
use tonic::{Code, Status};
use tower::ServiceExt;

use super::audit::call_name;
use crate::clock;
use crate::replica::Replica;

/// The services and RPCs that accept a forwarded caller.
const FORWARDABLE: [&str; 9] = [
    "Admin/",
    "Leases/",
    "Members/",
    "Credentials/CreateToken",
    "Credentials/ListTokens",
    "Credentials/RevokeToken",
    "Credentials/RevokeCertificates",
    "Credentials/CreateSession",
    "Credentials/DeleteSession",
];
/// How long a node waits for the leader's view of a token before it uses its own.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the credential of an open stream is checked.
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A chain travels in a header, and an oversized header would close a connection that other clients share.
const CHAIN_BYTES_MAX: usize = 8192;

pub(crate) struct Authenticator {
    node: RaftNode<Replica>,
    cluster: String,
    security: Security,
    connections: Connections,
}

impl Authenticator {
    pub(crate) fn new(node: &RaftNode<Replica>, cluster: &str, security: &Security) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            cluster: cluster.to_owned(),
            security: security.clone(),
            connections: Connections::new(security),
        })
    }

    /// Passes a request to the services, as the forwarded caller if it names one.
    pub(crate) async fn serve(
        self: Arc<Self>,
        services: Routes,
        mut request: Request<Body>,
    ) -> Response<Body> {
        let credential = match self.replace_caller(&mut request).await {
            Ok(credential) => credential,
            Err(status) => return status.into_http(),
        };

        let Ok(response) = services.oneshot(request).await;
        let Some(credential) = credential else {
            return response;
        };
        response.map(|body| until_revoked(body, self.revoked(credential)))
    }

    async fn replace_caller(
        &self,
        request: &mut Request<Body>,
    ) -> Result<Option<Credential>, Status> {
        let Some(Forwarded {
            credential,
            address,
        }) = Forwarded::from_headers(request.headers())?
        else {
            return Ok(None);
        };

        let peer = request.extensions().get::<PeerInfo>();
        if peer.is_none_or(|peer| {
            peer.caller
                .identity()
                .is_some_and(|who| who.role() != Role::Store)
        }) {
            return Err(Status::permission_denied(
                "only a store node may call on behalf of someone else",
            ));
        }

        let call = call_name(request.uri()).unwrap_or_default();
        if !FORWARDABLE.iter().any(|prefix| call.starts_with(prefix)) {
            return Err(Status::permission_denied(
                "this RPC cannot be called on behalf of someone else",
            ));
        }

        let principal = self.check(&credential).await?;
        let caller = Caller::Authenticated(Arc::new(principal.identity.clone()));
        let serial = principal.serial.as_deref().map(Arc::from);
        request.extensions_mut().insert(PeerInfo {
            address,
            caller,
            serial,
            chain: [].into(),
        });
        request.extensions_mut().insert(principal);
        Ok(Some(credential))
    }

    /// Waits until the credential is no longer valid.
    async fn revoked(self: Arc<Self>, credential: Credential) -> Status {
        loop {
            sleep(RECHECK_INTERVAL).await;
            if let Err(status) = self.check(&credential).await {
                return status;
            }
        }
    }

    pub(crate) async fn check(&self, credential: &Credential) -> Result<Principal, Status> {
        match credential {
            Credential::Token(hash) => self.check_token(hash).await,
            Credential::Proxy { token, user, role } => {
                self.check_token(token).await?.vouch_for(user, *role)
            }
            Credential::Certificate(chain) => self.check_certificate(chain).map_err(|why| {
                Status::unauthenticated(format!("the client certificate is not accepted: {why}"))
            }),
        }
    }

    fn check_certificate(&self, chain: &[CertificateDer<'static>]) -> Result<Principal, String> {
        if chain
            .iter()
            .map(|der| der.len() + size_of::<u32>())
            .sum::<usize>()
            > CHAIN_BYTES_MAX
        {
            return Err(format!("its chain is longer than {CHAIN_BYTES_MAX} bytes"));
        }

        let material = self
            .security
            .material()
            .ok_or("this cluster does not use certificates")?;
        let info = certificate_info(chain.first().ok_or("it is empty")?)
            .map_err(|error| error.to_string())?;
        if let Some(why) = material.distrust_reason(chain) {
            return Err(why);
        }
        if info.not_after_unix_secs < unix_secs() {
            return Err("it has expired; renew it".to_owned());
        }
        if info.identity.role().is_node() || info.identity.cluster() != self.cluster {
            return Err(format!(
                "{} is not an admin, operator or viewer of this cluster",
                info.identity
            ));
        }

        Ok(Principal {
            identity: info.identity,
            expires_unix_secs: info.not_after_unix_secs,
            serial: Some(info.serial),
            token: None,
            session: None,
            is_proxy_user: false,
        })
    }

    /// Without a leader, local state decides, so that operators can still look at a cluster that has lost quorum.
    async fn check_token(&self, hash: &[u8]) -> Result<Principal, Status> {
        let v1::CheckTokenAnswer { info, parent } = match self.ask_leader(hash).await {
            Some(answer) => answer?,
            None => find_token(&self.node.replica().lock(), hash)?,
        };
        let v1::TokenInfo {
            id,
            role,
            name,
            expires_unix_secs,
            ..
        } = info.unwrap_or_default();

        let identity = (role
            .parse()
            .and_then(|role| Identity::new(self.cluster.as_str(), role, name)))
        .map_err(|error| Status::unauthenticated(error.to_string()))?;
        let (token, session) = if parent.is_empty() {
            (id, None)
        } else {
            (parent, Some(id))
        };
        Ok(Principal {
            identity,
            expires_unix_secs,
            serial: None,
            token: Some(token),
            session,
            is_proxy_user: false,
        })
    }

    /// A follower may not have applied a token's creation or revocation yet. Neither may a leader that is still
    /// taking over, which therefore asks itself.
    async fn ask_leader(&self, hash: &[u8]) -> Option<Result<v1::CheckTokenAnswer, Status>> {
        if self.node.replica().lock().clock.is_some() {
            return None;
        }

        let address = self.node.metrics_now().leader?.address;
        let mut leader = CredentialsClient::new(self.connections.get(&address).ok()?);
        let request = v1::CheckTokenRequest {
            hash: hash.to_vec(),
        };
        match timeout(LEADER_TIMEOUT, leader.check_token(request))
            .await
            .ok()?
        {
            Ok(response) => Some(Ok(response.into_inner())),
            Err(status) => (status.code() == Code::NotFound)
                .then(|| Err(Status::unauthenticated(status.message()))),
        }
    }
}

/// Looks up an API token or a session in this node's state.
pub(super) fn find_token(replica: &Replica, hash: &[u8]) -> Result<v1::CheckTokenAnswer, Status> {
    if replica.machine.cluster().is_none() {
        return Err(Status::unavailable(
            "this node has not joined a cluster yet",
        ));
    }

    let row = replica.machine.api_token(hash, unix_secs()).ok_or_else(|| {
        Status::unauthenticated(
            "the token or session is unknown, revoked or expired: log in again, or create a token with \
             `leasehold token create --api`",
        )
    })?;
    Ok(v1::CheckTokenAnswer {
        info: row.info.clone(),
        parent: row.parent.clone(),
    })
}

pub(super) fn unix_secs() -> i64 {
    (clock::unix_ms() / 1000).cast_signed()
}
