//! Checks the credentials of HTTP clients, and makes such a client the caller of the RPCs forwarded for it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use leasehold_proto::v1;
use leasehold_proto_grpc::connections::Connections;
use leasehold_proto_grpc::forward::{
    Credential, Forwarded, PROXY_TOKEN_ONLY, Principal, until_revoked,
};
use leasehold_proto_grpc::identity::{Caller, PeerInfo, Role};
use leasehold_proto_grpc::tls::{CertificateDer, certificate_info};
use leasehold_proto_grpc::unavailable::Unavailable;
use tokio::time::{sleep, timeout};
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::service::Routes;
use tonic::{Code, Status};
use tower::ServiceExt;

use super::audit::call_name;
use super::credentials::{CredentialsService, unknown_token};
use crate::clock::unix_secs;

/// The services and RPCs that accept a forwarded caller.
const FORWARDABLE: [&str; 10] = [
    "Admin/",
    "Leases/",
    "Members/",
    "Credentials/CreateToken",
    "Credentials/ListTokens",
    "Credentials/ListAccess",
    "Credentials/RevokeToken",
    "Credentials/RevokeCertificates",
    "Credentials/CreateSession",
    "Credentials/DeleteSession",
];
/// What a token may still do while no leader can say whether it was revoked. These reveal nothing about clients.
const WITHOUT_LEADER: [&str; 5] = [
    "Admin/Status",
    "Admin/ListStoreNodes",
    "Admin/ListFrontends",
    "Admin/ListPools",
    "Credentials/DeleteSession",
];
/// How long an open stream continues without a leader, so that it survives an election.
const STREAM_GRACE: Duration = Duration::from_secs(5);
/// How long a node waits for the leader's view of a token before it uses its own.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the credential of an open stream is checked.
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A chain travels in a header, and an oversized header would close a connection that other clients share.
const CHAIN_BYTES_MAX: usize = 8192;

pub(crate) struct Authenticator {
    service: CredentialsService,
}

impl Authenticator {
    /// It gets its own connection to the leader.
    pub(crate) fn new(service: &CredentialsService) -> Arc<Self> {
        let service = CredentialsService {
            connections: Connections::new(&service.security),
            ..service.clone()
        };
        Arc::new(Self { service })
    }

    /// Passes a request to the services, as the forwarded caller if it names one.
    pub(crate) async fn serve(
        self: Arc<Self>,
        services: Routes,
        mut request: Request<Body>,
    ) -> Response<Body> {
        if let Some(peer) = request.extensions().get::<PeerInfo>()
            && let Some(serial) = &peer.serial
        {
            self.service.memory.add_caller(serial, &peer.chain);
        }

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
        if principal.is_proxy_token && !principal.is_proxy_user {
            return Err(Status::unauthenticated(PROXY_TOKEN_ONLY));
        }
        if !principal.is_confirmed && !WITHOUT_LEADER.contains(&call) {
            return Err(unconfirmed());
        }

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
        let mut confirmed_at = Instant::now();
        loop {
            sleep(RECHECK_INTERVAL).await;
            match self.check(&credential).await {
                Ok(principal) if principal.is_confirmed => confirmed_at = Instant::now(),
                Ok(_) if confirmed_at.elapsed() < STREAM_GRACE => {}
                Ok(_) => return unconfirmed(),
                Err(status) => return status,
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
            .service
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
        if !Role::READERS.contains(&info.identity.role())
            || info.identity.cluster() != self.service.admin.cluster
        {
            return Err(format!(
                "{} is not an admin, operator or viewer of this cluster",
                info.identity
            ));
        }

        self.service.memory.add_caller(&info.serial, chain);
        Ok(Principal {
            identity: info.identity,
            expires_unix_secs: info.not_after_unix_secs,
            serial: Some(info.serial),
            token: None,
            session: None,
            is_proxy_user: false,
            is_proxy_token: false,
            delegated_by: String::new(),
            is_confirmed: true,
        })
    }

    /// Without a leader, local state decides, so that operators can still see why a cluster has lost quorum.
    async fn check_token(&self, hash: &[u8]) -> Result<Principal, Status> {
        let from_leader = self.ask_leader(hash).await;
        let is_confirmed = from_leader.is_some();
        let answer = from_leader.unwrap_or_else(|| self.service.find_token(hash))?;
        let info = answer.info.unwrap_or_default();

        // The leader may not have heard of a logout on this node yet.
        if self.service.memory.is_token_revoked(&info.id) {
            return Err(unknown_token());
        }

        let identity = self
            .service
            .identity(&info.role, &info.name)
            .map_err(|status| Status::unauthenticated(status.message()))?;
        let (token, session) = if answer.parent.is_empty() {
            (info.id, None)
        } else {
            (answer.parent, Some(info.id))
        };
        let delegated_by = if info.delegated_by.is_empty() {
            info.created_by
        } else {
            info.delegated_by
        };
        Ok(Principal {
            identity,
            expires_unix_secs: info.expires_unix_secs,
            serial: None,
            token: Some(token),
            session,
            is_proxy_user: false,
            is_proxy_token: answer.is_proxy
                || self.service.memory.row().proxies.contains(&info.name),
            delegated_by,
            is_confirmed,
        })
    }

    /// A follower may not have applied a token's creation or revocation yet. Neither may a leader that is still
    /// taking over, which therefore asks itself.
    async fn ask_leader(&self, hash: &[u8]) -> Option<Result<v1::CheckTokenAnswer, Status>> {
        if self.service.admin.is_leading() {
            return Some(self.service.find_token(hash));
        }

        let mut leader = self.service.leader()?;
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

fn unconfirmed() -> Status {
    Unavailable::Election.status(
        "this node has no leader, so it cannot tell whether the token was revoked, and shows only status and \
         health: try again, or run `leasehold --stale` as root on a store machine",
    )
}
