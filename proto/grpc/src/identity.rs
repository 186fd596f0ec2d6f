//! Certificate identities (`leasehold://CLUSTER/ROLE/NAME`) and role checks for gRPC handlers (RFC 7031 §8).
//!
//! Names in an [`Identity`] are validated, so they are safe to log and compare, and those of certificates also to use
//! in file names. `tls::listen` attaches the verified identity to each request. Requests that bypass it have no caller
//! and are always refused.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use tonic::{Request, Status};

/// Scheme and separator that every identity starts with.
const SCHEME: &str = "leasehold://";

/// The host name in every store node's certificate, for gRPC libraries that insist on checking one.
pub const STORE_HOST_NAME: &str = "leasehold-store";

/// The names that `init` gives to the first store node and to the admin profile.
pub const FIRST_STORE: &str = "store-1";
pub const FIRST_ADMIN: &str = "admin";

/// Longest cluster or node name, in bytes.
pub const MAX_NAME_LENGTH: usize = 63;

/// Longest name of a proxy's user, in bytes. Any email address fits.
const MAX_USER_LENGTH: usize = 254;

/// The permissions that a certificate grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    Store,
    Frontend,
    /// Full access.
    Admin,
    /// Routine operations. Cannot change the network or the store, or override a safety rule.
    Operator,
    /// Read-only access.
    Viewer,
    /// Reads the current leases and the network, for `leasehold routes`.
    Routes,
}

impl Role {
    /// All roles, in display order.
    pub const ALL: [Self; 6] = [
        Self::Store,
        Self::Frontend,
        Self::Admin,
        Self::Operator,
        Self::Viewer,
        Self::Routes,
    ];
    /// The roles of everyone but nodes.
    pub const USERS: [Self; 4] = [Self::Admin, Self::Operator, Self::Viewer, Self::Routes];
    /// Roles with read access.
    pub const READERS: [Self; 3] = [Self::Admin, Self::Operator, Self::Viewer];
    /// Roles that may perform routine operations.
    pub const OPERATORS: [Self; 2] = [Self::Admin, Self::Operator];

    #[must_use]
    pub const fn is_node(self) -> bool {
        matches!(self, Self::Store | Self::Frontend)
    }

    /// The role's name in identities and on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Store => "store",
            Self::Frontend => "frontend",
            Self::Admin => "admin",
            Self::Operator => "operator",
            Self::Viewer => "viewer",
            Self::Routes => "routes",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Role {
    type Err = IdentityError;

    fn from_str(text: &str) -> Result<Self, IdentityError> {
        Self::ALL
            .into_iter()
            .find(|role| role.as_str() == text)
            .ok_or_else(|| IdentityError::UnknownRole {
                given: text.to_owned(),
            })
    }
}

/// An invalid, missing or unexpected identity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    #[error("invalid identity `{given}`: expected leasehold://CLUSTER/ROLE/NAME")]
    Malformed { given: String },
    #[error("unknown role `{given}`: expected store, frontend, admin, operator, viewer or routes")]
    UnknownRole { given: String },
    #[error("invalid {what} `{given}`: use 1 to 63 lowercase letters, digits, `-` or `.`")]
    BadName {
        /// Such as `cluster name`.
        what: &'static str,
        given: String,
    },
    #[error(
        "invalid user name: use 1 to 254 bytes of letters, digits, spaces and ASCII punctuation"
    )]
    BadUser,
    #[error("cannot parse the certificate: {detail}")]
    Unreadable { detail: String },
    #[error("the certificate has no leasehold:// identity; issue one with `leasehold certs issue`")]
    Missing,
    #[error(
        "the certificate has more than one leasehold:// identity; issue one certificate per node"
    )]
    Ambiguous,
    #[error("{peer} belongs to cluster `{theirs}`, but this is cluster `{ours}`")]
    WrongCluster {
        ours: String,
        theirs: String,
        peer: String,
    },
    #[error("connected to {found}, but expected {wanted}")]
    UnexpectedServer {
        /// The expected identity. `*` stands for any name.
        wanted: String,
        found: String,
    },
}

/// The identity of a node or user within a cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Identity {
    cluster: String,
    role: Role,
    name: String,
}

impl Identity {
    /// Creates an identity, validating `cluster` and `name` with [`check_name`].
    pub fn new(
        cluster: impl Into<String>,
        role: Role,
        name: impl Into<String>,
    ) -> Result<Self, IdentityError> {
        let cluster = cluster.into();
        let name = name.into();
        check_name("cluster name", &cluster)?;
        check_name(if role.is_node() { "node name" } else { "name" }, &name)?;

        Ok(Self {
            cluster,
            role,
            name,
        })
    }

    /// A user whom this identity vouches for, with at most its own role. The name is often an email address.
    pub(crate) fn user(&self, name: &str, role: Role) -> Result<Self, IdentityError> {
        let is_allowed = |c: char| c.is_alphanumeric() || c.is_ascii_graphic() || c == ' ';
        if !(1..=MAX_USER_LENGTH).contains(&name.len()) || !name.chars().all(is_allowed) {
            return Err(IdentityError::BadUser);
        }

        let role = match (self.role, role) {
            (Role::Admin, Role::Admin) => Role::Admin,
            (Role::Admin | Role::Operator, Role::Admin | Role::Operator) => Role::Operator,
            _ => Role::Viewer,
        };
        Ok(Self {
            cluster: self.cluster.clone(),
            role,
            name: name.to_owned(),
        })
    }

    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    #[must_use]
    pub const fn role(&self) -> Role {
        self.role
    }

    /// The name, unique within the cluster and role.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The identity of the viewer profile on this node's machine.
    #[must_use]
    pub fn viewer(&self) -> Self {
        let mut name = format!("{}.{}", self.role, self.name);
        name.truncate(MAX_NAME_LENGTH);
        Self {
            cluster: self.cluster.clone(),
            role: Role::Viewer,
            name,
        }
    }

    /// The identity of the admin profile on this store node's machine.
    #[must_use]
    pub fn local_admin(&self) -> Self {
        Self {
            role: Role::Admin,
            ..self.viewer()
        }
    }

    /// The node that a certificate belongs to and is revoked with, unless it is a user's.
    ///
    /// `init` gives the first machine the profile `admin`. With an offline CA, that does not renew, and is kept elsewhere.
    #[must_use]
    pub fn machine(&self, renews: bool) -> Option<Self> {
        match (self.role, self.name.as_str()) {
            (Role::Store | Role::Frontend, _) => Some(self.clone()),
            (Role::Admin, FIRST_ADMIN) if renews => {
                Self::new(self.cluster.as_str(), Role::Store, FIRST_STORE).ok()
            }
            _ => self.node(),
        }
    }

    /// The node that this viewer or local administrator is named after.
    #[must_use]
    pub fn node(&self) -> Option<Self> {
        let (role, name) = self.name.split_once('.')?;
        let role = role.parse().ok()?;
        match (self.role, role) {
            (Role::Viewer, Role::Store | Role::Frontend) | (Role::Admin, Role::Store) => {
                Self::new(self.cluster.as_str(), role, name).ok()
            }
            _ => None,
        }
    }
}

/// Checks that a name consists of 1 to 63 lowercase letters, digits, `-` or `.`. `what` labels the name in the error.
pub fn check_name(what: &'static str, name: &str) -> Result<(), IdentityError> {
    let is_allowed = |byte: u8| {
        byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'-' | b'.')
    };
    if (1..=MAX_NAME_LENGTH).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(());
    }

    Err(IdentityError::BadName {
        what,
        given: name.to_owned(),
    })
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}/{}/{}", self.cluster, self.role, self.name)
    }
}

impl FromStr for Identity {
    type Err = IdentityError;

    fn from_str(text: &str) -> Result<Self, IdentityError> {
        let malformed = || IdentityError::Malformed {
            given: text.to_owned(),
        };
        let mut parts = text.strip_prefix(SCHEME).ok_or_else(malformed)?.split('/');
        let (Some(cluster), Some(role), Some(name), None) =
            (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err(malformed());
        };

        Self::new(cluster, role.parse()?, name)
    }
}

/// Extracts the identity from a certificate's URI names, ignoring other schemes. There must be exactly one.
pub fn identity_from_uris<'a>(
    uris: impl IntoIterator<Item = &'a str>,
) -> Result<Identity, IdentityError> {
    let mut ours = uris.into_iter().filter(|uri| uri.starts_with(SCHEME));
    let first = ours.next().ok_or(IdentityError::Missing)?;
    if ours.next().is_some() {
        return Err(IdentityError::Ambiguous);
    }
    first.parse()
}

/// The peer at the other end of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Caller {
    /// The peer presented a certificate signed by a trusted CA.
    Authenticated(Arc<Identity>),
    /// A plaintext loopback connection (`insecure_loopback = true`). The peer may be any local process, and
    /// deliberately passes every role check.
    InsecureLoopback,
}

impl Caller {
    /// The verified identity, or `None` on a plaintext connection.
    #[must_use]
    pub fn identity(&self) -> Option<&Identity> {
        match self {
            Self::Authenticated(identity) => Some(identity),
            Self::InsecureLoopback => None,
        }
    }

    /// Returns `PermissionDenied` unless the caller has this role and name, which prevents one node from
    /// impersonating another. Always passes on a plaintext connection.
    pub fn require_self(&self, role: Role, name: &str) -> Result<(), Status> {
        match self.identity() {
            Some(identity) if identity.role() != role || identity.name() != name => {
                Err(Status::permission_denied(format!(
                    "{identity} may not act as {role} `{name}`; use that node's own certificate"
                )))
            }
            _ => Ok(()),
        }
    }
}

/// The data that `tls::listen` attaches to each request of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerInfo {
    pub address: SocketAddr,
    pub caller: Caller,
    /// The certificate's serial number, or `None` on a plaintext connection.
    pub serial: Option<Arc<str>>,
    /// The verified certificates, leaf first. Empty on a plaintext connection.
    pub chain: Arc<[CertificateDer<'static>]>,
}

/// Returns the caller's verified identity, or `None` if the request is plaintext or bypassed `tls::listen`. For
/// authorisation use [`require_role`], which distinguishes the two cases.
#[must_use]
pub fn caller<T>(request: &Request<T>) -> Option<&Identity> {
    request
        .extensions()
        .get::<PeerInfo>()
        .and_then(|peer| peer.caller.identity())
}

/// Authorises a request by the caller's role. Always passes on plaintext loopback.
///
/// # Errors
/// `Unauthenticated` if the request bypassed `tls::listen`, or `PermissionDenied` if the role is not allowed.
pub fn require_role<T>(request: &Request<T>, allowed: &[Role]) -> Result<Caller, Status> {
    let Some(peer) = request.extensions().get::<PeerInfo>() else {
        return Err(Status::unauthenticated(
            "the connection is not authenticated",
        ));
    };

    match peer.caller.identity() {
        Some(identity) if !allowed.contains(&identity.role()) => {
            let roles: Vec<&str> = allowed.iter().map(|role| role.as_str()).collect();
            Err(Status::permission_denied(format!(
                "permission denied for {identity}: requires the role {}",
                roles.join(" or ")
            )))
        }
        _ => Ok(peer.caller.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(caller: Option<Caller>) -> Request<()> {
        let mut request = Request::new(());
        if let Some(caller) = caller {
            let address = "[::1]:9".parse().unwrap();
            request.extensions_mut().insert(PeerInfo {
                address,
                caller,
                serial: None,
                chain: [].into(),
            });
        }
        request
    }

    fn authenticated(role: Role, name: &str) -> Caller {
        Caller::Authenticated(Arc::new(Identity::new("berlin", role, name).unwrap()))
    }

    #[test]
    fn identity_round_trips_through_string() {
        for role in Role::ALL {
            let identity = Identity::new("berlin", role, "node-1.a").unwrap();
            assert_eq!(identity.to_string().parse::<Identity>().unwrap(), identity);
        }
        assert_eq!(
            Identity::new("c", Role::Frontend, "a").unwrap().to_string(),
            "leasehold://c/frontend/a"
        );
    }

    #[test]
    fn invalid_names_are_refused() {
        let long = "a".repeat(MAX_NAME_LENGTH + 1);
        for bad in ["", "A", "a b", "a_b", "ü", "a/b", "*", long.as_str()] {
            assert!(
                matches!(
                    Identity::new("c", Role::Store, bad),
                    Err(IdentityError::BadName { .. })
                ),
                "{bad}"
            );
            assert!(
                matches!(
                    Identity::new(bad, Role::Store, "n"),
                    Err(IdentityError::BadName { .. })
                ),
                "{bad}"
            );
        }
        assert!(Identity::new("c", Role::Store, "a".repeat(MAX_NAME_LENGTH)).is_ok());
    }

    #[test]
    fn malformed_identities_are_refused() {
        for bad in [
            "",
            "http://c/store/n",
            "leasehold://c/store",
            "leasehold://c/store/n/",
            "leasehold:/c/store/n",
        ] {
            assert!(
                matches!(
                    bad.parse::<Identity>(),
                    Err(IdentityError::Malformed { .. })
                ),
                "{bad}"
            );
        }
        assert!(matches!(
            "leasehold://c/king/n".parse::<Identity>(),
            Err(IdentityError::UnknownRole { .. })
        ));
        assert_eq!(
            identity_from_uris(["https://x"]),
            Err(IdentityError::Missing)
        );
        assert_eq!(
            identity_from_uris(["leasehold://c/store/a", "leasehold://c/store/b"]),
            Err(IdentityError::Ambiguous)
        );
    }

    // Covers FO-301.
    #[test]
    fn wrong_role_is_refused_with_reason() {
        let admin = request(Some(authenticated(Role::Admin, "eve")));
        assert_eq!(caller(&admin).unwrap().name(), "eve");
        assert!(require_role(&admin, &[Role::Admin, Role::Viewer]).is_ok());
        let refused = require_role(&admin, &[Role::Store]).unwrap_err();
        assert_eq!(refused.code(), tonic::Code::PermissionDenied);
        assert!(
            refused.message().contains("admin/eve") && refused.message().contains("store"),
            "{refused}"
        );
    }

    #[test]
    fn plaintext_passes_but_missing_peer_info_is_refused() {
        let plain = request(Some(Caller::InsecureLoopback));
        assert_eq!(caller(&plain), None);
        assert!(
            require_role(&plain, &[Role::Store])
                .unwrap()
                .require_self(Role::Store, "x")
                .is_ok()
        );
        assert_eq!(
            require_role(&request(None), &[Role::Store])
                .unwrap_err()
                .code(),
            tonic::Code::Unauthenticated
        );
    }

    #[test]
    fn a_frontend_acts_only_as_itself() {
        let frontend = authenticated(Role::Frontend, "fe-a");
        assert!(frontend.require_self(Role::Frontend, "fe-a").is_ok());
        assert!(frontend.require_self(Role::Frontend, "fe-b").is_err());
        assert!(frontend.require_self(Role::Store, "fe-a").is_err());
    }
}
