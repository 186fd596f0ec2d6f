//! Calls that a store node makes on behalf of an HTTP client. The node that handles such a call checks the client's
//! credential again, and authorises and audits the call as the client's.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use hyper::body::{Body, Bytes, Frame};
use leasehold_proto::v1::{ForwardedCaller, ProxyUser};
use prost::Message;
use rustls::pki_types::CertificateDer;
use tonic::codegen::BoxFuture;
use tonic::codegen::http::HeaderMap;
use tonic::metadata::{BinaryMetadataValue, MetadataMap};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::identity::{Identity, Role};
use crate::token::api_token_hash;

const METADATA_KEY: &str = "leasehold-caller-bin";

/// Why a sign-on proxy's token is refused as a bearer token.
pub const PROXY_TOKEN_ONLY: &str = "this is the proxy's token, which works only in the Leasehold-Proxy-Token header; \
     for other uses, create a token with another name";

/// What an HTTP client presented.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credential {
    /// The hash of an API token or a session token.
    Token([u8; 32]),
    /// A chain that the TLS handshake has verified, leaf first.
    Certificate(Arc<[CertificateDer<'static>]>),
    /// The hash of a reverse proxy's API token, the user it has signed in, and the role of that user's groups.
    Proxy {
        token: [u8; 32],
        user: String,
        role: Role,
    },
}

impl Credential {
    /// Fails with `Unauthenticated` unless the text has the form of an API token.
    pub fn token(text: &str) -> Result<Self, Status> {
        api_token_hash(text)
            .map(Self::Token)
            .map_err(|error| Status::unauthenticated(error.to_string()))
    }
}

/// The owner of a valid [`Credential`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    pub identity: Identity,
    pub expires_unix_secs: i64,
    /// The certificate's serial number.
    pub serial: Option<String>,
    /// The ID of the API token, also for its sessions.
    pub token: Option<String>,
    /// The session's ID.
    pub session: Option<String>,
    /// Whether `identity` is a user of the proxy that owns `token`.
    pub is_proxy_user: bool,
    /// Whether `token` belongs to a sign-on proxy, and so is good only for vouching for users.
    pub is_proxy_token: bool,
    /// The administrator who created `token`, or the first token of the chain that led to it.
    pub delegated_by: String,
    /// False if no leader has said that `token` is still valid.
    pub is_confirmed: bool,
}

impl Principal {
    /// The user that this proxy has signed in. The proxy's own role caps `role`.
    pub fn vouch_for(self, user: &str, role: Role) -> Result<Self, Status> {
        let identity = self
            .identity
            .user(user, role)
            .map_err(|error| Status::unauthenticated(error.to_string()))?;
        Ok(Self {
            identity,
            is_proxy_user: true,
            ..self
        })
    }
}

/// Checks a credential. Fails with `Unauthenticated`, or with `Unavailable` if the node cannot tell yet.
pub type Authenticate = Arc<dyn Fn(Credential) -> BoxFuture<Principal, Status> + Send + Sync>;

/// The client for which a call is made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forwarded {
    pub credential: Credential,
    pub address: SocketAddr,
}

impl Forwarded {
    /// Returns `None` if the call is the sender's own.
    pub fn from_headers(headers: &HeaderMap) -> Result<Option<Self>, Status> {
        if !headers.contains_key(METADATA_KEY) {
            return Ok(None);
        }

        Self::parse(headers)
            .map(Some)
            .ok_or_else(|| Status::unauthenticated(format!("invalid {METADATA_KEY} metadata")))
    }

    fn parse(headers: &HeaderMap) -> Option<Self> {
        let bytes = MetadataMap::from_headers(headers.clone())
            .get_bin(METADATA_KEY)?
            .to_bytes()
            .ok()?;
        let ForwardedCaller {
            token_hash,
            chain,
            address,
            proxy_user,
        } = ForwardedCaller::decode(bytes).ok()?;

        let credential = if let Some(user) = proxy_user {
            Credential::Proxy {
                token: user.token_hash.try_into().ok()?,
                user: user.name,
                role: user.role.parse().ok()?,
            }
        } else if chain.is_empty() {
            Credential::Token(token_hash.try_into().ok()?)
        } else {
            Credential::Certificate(chain.into_iter().map(CertificateDer::from).collect())
        };
        Some(Self {
            credential,
            address: address.parse().ok()?,
        })
    }
}

/// A connection to a store node, whose calls may be made on behalf of a client.
pub type StoreChannel = InterceptedService<Channel, OnBehalfOf>;

/// Names a client in each call's metadata. The default names nobody.
#[derive(Clone, Debug, Default)]
pub struct OnBehalfOf(Option<BinaryMetadataValue>);

impl From<&Forwarded> for OnBehalfOf {
    fn from(client: &Forwarded) -> Self {
        let mut caller = ForwardedCaller {
            address: client.address.to_string(),
            ..Default::default()
        };
        match &client.credential {
            Credential::Token(hash) => caller.token_hash = hash.to_vec(),
            Credential::Proxy { token, user, role } => {
                caller.proxy_user = Some(ProxyUser {
                    token_hash: token.to_vec(),
                    name: user.clone(),
                    role: role.to_string(),
                });
            }
            Credential::Certificate(chain) => {
                caller.chain = chain.iter().map(|der| der.to_vec()).collect()
            }
        }

        let mut value = BinaryMetadataValue::from_bytes(&caller.encode_to_vec());
        value.set_sensitive(true);
        Self(Some(value))
    }
}

impl Interceptor for OnBehalfOf {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(value) = &self.0 {
            request
                .metadata_mut()
                .insert_bin(METADATA_KEY, value.clone());
        }
        Ok(request)
    }
}

/// Ends a response early with the status that `revoked` returns.
pub fn until_revoked(
    body: tonic::body::Body,
    revoked: impl Future<Output = Status> + Send + 'static,
) -> tonic::body::Body {
    tonic::body::Body::new(UntilRevoked(Some((body, Box::pin(revoked)))))
}

struct UntilRevoked<F>(Option<(tonic::body::Body, Pin<Box<F>>)>);

impl<F: Future<Output = Status>> Body for UntilRevoked<F> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Some((body, revoked)) = &mut self.0 else {
            return Poll::Ready(None);
        };
        let Poll::Ready(status) = revoked.as_mut().poll(cx) else {
            return Pin::new(body).poll_frame(cx);
        };

        self.0 = None;
        let mut trailers = HeaderMap::new();
        Poll::Ready(Some(
            status
                .add_header(&mut trailers)
                .map(|()| Frame::trailers(trailers)),
        ))
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(|(body, _)| body.is_end_stream())
    }
}
