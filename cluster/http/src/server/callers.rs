//! Finds out who sent a request. The store checks the credential again, and alone decides what it permits.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use axum::http::header::{AUTHORIZATION, COOKIE};
use axum::http::{HeaderMap, StatusCode};
use leasehold_client::StoreAccess;
use leasehold_proto_grpc::forward::{Authenticate, Credential, Forwarded, PROXY_TOKEN_ONLY};
use leasehold_proto_grpc::identity::{Identity, Role};
use leasehold_proto_grpc::tls::CertificateDer;
use schemars::JsonSchema;
use serde::Serialize;
use sha2::{Digest, Sha256};

use super::limits::Permit;
use super::proxy::{ProxyConfig, TOKEN_HEADER, refused};
use crate::problem::Problem;

/// The other end of a connection.
pub(super) struct Peer {
    pub(super) address: SocketAddr,
    /// The verified client certificate, if there is one.
    pub(super) chain: OnceLock<Arc<[CertificateDer<'static>]>>,
    /// Once this is set, new connections cannot displace this one.
    pub(super) protected: OnceLock<Permit>,
}

/// How the caller was authenticated. `profile` means through `leasehold console`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum LoginMethod {
    Token,
    Session,
    Certificate,
    Profile,
    Proxy,
}

/// The sender of a request.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub(super) struct Caller {
    pub(super) name: String,
    pub(super) role: &'static str,
    pub(super) cluster: String,
    pub(super) method: LoginMethod,
    /// When the credential expires, in RFC 3339 format.
    pub(super) expires: Option<String>,
    /// The profile that `leasehold console` uses.
    source: Option<String>,
}

impl Caller {
    /// Without TLS there is no identity, and everything is permitted.
    fn new(identity: Option<&Identity>, method: LoginMethod) -> Self {
        Self {
            name: identity.map_or("", Identity::name).to_owned(),
            role: identity.map_or(Role::Admin, Identity::role).as_str(),
            cluster: identity.map_or("", Identity::cluster).to_owned(),
            method,
            expires: None,
            source: None,
        }
    }

    /// Callers with the same role and name share their limits.
    pub(super) fn label(&self) -> String {
        format!("{} `{}`", self.role, self.name)
    }
}

/// The callers that a server accepts.
pub(super) enum Callers {
    /// The holders of a cluster's tokens and certificates.
    Cluster {
        name: String,
        authenticate: Authenticate,
        proxy: Option<ProxyConfig>,
    },
    /// Whoever has the key acts as the profile. It is not a cookie, because browsers send those to every port.
    Profile { key: String, source: String },
}

impl Callers {
    /// Returns the caller, and a client that acts for it.
    pub(super) async fn identify(
        &self,
        headers: &HeaderMap,
        peer: &Peer,
        access: &StoreAccess,
    ) -> Result<(Caller, StoreAccess), Problem> {
        match self {
            Self::Cluster {
                name,
                authenticate,
                proxy,
            } => {
                let (credential, principal) = if headers.contains_key(TOKEN_HEADER) {
                    let Some(proxy) = proxy else {
                        return Err(refused(
                            "sign-on through a proxy is off; add [http.proxy] to this store node's file and restart it",
                        ));
                    };
                    proxy.identify(headers, authenticate).await?
                } else {
                    let credential = own_credential(headers, peer, name)?;
                    let principal = authenticate(credential.clone()).await?;
                    // A proxy that is set up this way would give every visitor its own role.
                    if principal.is_proxy_token {
                        return Err(refused(PROXY_TOKEN_ONLY));
                    }
                    (credential, principal)
                };

                let method = match credential {
                    Credential::Certificate(_) => LoginMethod::Certificate,
                    Credential::Token(_) if principal.session.is_some() => LoginMethod::Session,
                    Credential::Token(_) => LoginMethod::Token,
                    Credential::Proxy { .. } => LoginMethod::Proxy,
                };

                let expires = rfc_3339(principal.expires_unix_secs);
                let caller = Caller {
                    expires,
                    ..Caller::new(Some(&principal.identity), method)
                };
                let forwarded = Forwarded {
                    credential,
                    address: peer.address,
                };
                Ok((caller, access.on_behalf_of(&forwarded)))
            }
            // The time taken to compare hashes reveals nothing about the key.
            Self::Profile { key, source }
                if bearer(headers)?.map(Sha256::digest) == Some(Sha256::digest(key)) =>
            {
                let identity = access.security().identity();
                let caller = Caller {
                    source: Some(source.clone()),
                    ..Caller::new(identity.as_ref(), LoginMethod::Profile)
                };
                Ok((caller, access.clone()))
            }
            Self::Profile { .. } => Err(unauthenticated(
                "open the link printed by `leasehold console`; the access key is missing or invalid",
            )),
        }
    }
}

/// The token, session or certificate of a caller who has not signed in at a proxy.
fn own_credential(headers: &HeaderMap, peer: &Peer, cluster: &str) -> Result<Credential, Problem> {
    if let Some(token) = bearer(headers)?.or_else(|| cookie(headers, cluster)) {
        return Ok(Credential::token(token)?);
    }

    match peer.chain.get() {
        Some(chain) => Ok(Credential::Certificate(Arc::clone(chain))),
        None => Err(unauthenticated(
            "send `Authorization: Bearer TOKEN` or a client certificate; an administrator can create a token with \
             `leasehold token create --api`",
        )),
    }
}

pub(super) fn rfc_3339(unix_secs: i64) -> Option<String> {
    jiff::Timestamp::from_second(unix_secs)
        .ok()
        .map(|time| time.to_string())
}

/// The prefix keeps other hosts of the domain from setting the cookie.
pub(super) fn cookie_name(cluster: &str) -> String {
    format!("__Host-leasehold-{cluster}")
}

fn cookie<'h>(headers: &'h HeaderMap, cluster: &str) -> Option<&'h str> {
    let start = cookie_name(cluster) + "=";
    // Split the bytes, because other applications' cookies may not be ASCII.
    let mut pairs = headers
        .get_all(COOKIE)
        .iter()
        .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    pairs.find_map(|pair| str::from_utf8(pair).ok()?.trim().strip_prefix(&start))
}

fn bearer(headers: &HeaderMap) -> Result<Option<&str>, Problem> {
    let Some(value) = headers.get(AUTHORIZATION) else {
        return Ok(None);
    };
    match value.to_str().ok().and_then(|text| text.split_once(' ')) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Ok(Some(token.trim())),
        _ => Err(unauthenticated(
            "invalid Authorization header: expected `Bearer TOKEN`",
        )),
    }
}

fn unauthenticated(detail: &str) -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, "unauthenticated", detail)
}
