//! Sign-on through a reverse proxy, which names a user and the user's groups in headers.

use axum::http::{HeaderMap, StatusCode};
use leasehold_proto_grpc::forward::{Authenticate, Credential, Principal};
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::token::api_token_hash;
use serde::Serialize;
use tonic::Code;

use crate::problem::Problem;

/// Not `Authorization`, with which a node without `[http.proxy]` would give every visitor the token's own role.
pub(super) const TOKEN_HEADER: &str = "Leasehold-Proxy-Token";

/// The `[http.proxy]` table of a store node's file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ProxyConfig {
    /// A name rather than an ID, so that the token can be replaced without a restart.
    pub token_name: String,
    pub user_header: String,
    pub groups_header: String,
    pub admin_groups: Vec<String>,
    pub operator_groups: Vec<String>,
    pub viewer_groups: Vec<String>,
}

impl ProxyConfig {
    /// Checks the proxy's token, and only then reads whom it names.
    pub(super) async fn identify(
        &self,
        headers: &HeaderMap,
        authenticate: &Authenticate,
    ) -> Result<(Credential, Principal), Problem> {
        let token = api_token_hash(text(headers, TOKEN_HEADER)?)
            .map_err(|error| refused(&format!("invalid {TOKEN_HEADER} header: {error}")))?;
        let proxy = match authenticate(Credential::Token(token)).await {
            Ok(principal) if self.owns(&principal) => principal,
            Err(status) if status.code() != Code::Unauthenticated => return Err(status.into()),
            _ => {
                return Err(refused(
                    "the proxy's token is unknown, revoked or expired, or its name is not `token_name` under \
                     [http.proxy]; create another with `leasehold token create --api`",
                ));
            }
        };

        let user = text(headers, &self.user_header)?.to_owned();
        let Some(role) = self.role_of(value(headers, &self.groups_header)?) else {
            let detail = format!(
                "{user} is in no group that has a role; ask an administrator to compare the proxy's {} header \
                 with the groups under [http.proxy]",
                self.groups_header
            );
            return Err(Problem::from_code(Code::PermissionDenied, detail));
        };

        let principal = proxy
            .vouch_for(&user, role)
            .map_err(|status| refused(status.message()))?;
        Ok((Credential::Proxy { token, user, role }, principal))
    }

    /// Whether the principal presented the proxy's token.
    fn owns(&self, principal: &Principal) -> bool {
        principal.token.is_some()
            && principal.session.is_none()
            && principal.identity.name() == self.token_name
    }

    /// The highest role of any group. Compares bytes, because unrelated groups may be in any encoding.
    fn role_of(&self, groups: &[u8]) -> Option<Role> {
        for (role, names) in [
            (Role::Admin, &self.admin_groups),
            (Role::Operator, &self.operator_groups),
            (Role::Viewer, &self.viewer_groups),
        ] {
            for group in groups.split(|byte| *byte == b',') {
                if names
                    .iter()
                    .any(|name| name.as_bytes() == group.trim_ascii())
                {
                    return Some(role);
                }
            }
        }
        None
    }
}

/// Empty if the header is absent. If it is repeated, one of the values may be the visitor's own.
fn value<'h>(headers: &'h HeaderMap, name: &str) -> Result<&'h [u8], Problem> {
    let mut values = headers.get_all(name).iter();
    match (values.next(), values.next()) {
        (None, _) => Ok(&[]),
        (Some(value), None) => Ok(value.as_bytes()),
        _ => Err(refused(&format!(
            "the {name} header is repeated; the proxy must replace it, not add to it"
        ))),
    }
}

fn text<'h>(headers: &'h HeaderMap, name: &str) -> Result<&'h str, Problem> {
    match str::from_utf8(value(headers, name)?) {
        Ok(text) if !text.is_empty() => Ok(text),
        _ => Err(refused(&format!(
            "the {name} header is missing, empty or not UTF-8; correct the proxy's configuration"
        ))),
    }
}

pub(super) fn refused(detail: &str) -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, "proxy_refused", detail)
}
