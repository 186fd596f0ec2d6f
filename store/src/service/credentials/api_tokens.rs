//! Creates API tokens, and the console sessions that derive from them.

use leasehold_proto::v1::{self, change_credentials::Change};
use leasehold_proto_grpc::forward::Principal;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::token::{api_token, id_of, sha256};
use tonic::Status;

use super::{CredentialsService, invalid, unix_secs};

const TTL_SECS_MAX: u32 = 3650 * 86_400;
const SESSION_SECS_MAX: u32 = 8 * 3600;

impl CredentialsService {
    pub(super) async fn create_api_token(
        &self,
        args: &v1::CreateTokenRequest,
        info: v1::TokenInfo,
    ) -> Result<v1::CreateTokenAnswer, Status> {
        if !Role::READERS.contains(&self.identity(&args.role, &args.name)?.role()) {
            return Err(invalid(
                "an API token must have the role admin, operator or viewer",
            ));
        }
        if !(1..=TTL_SECS_MAX).contains(&args.ttl_secs) {
            return Err(invalid(
                "an API token must be valid for between 1 second and 3650 days",
            ));
        }
        if args.uses != 0 || args.certificate_secs != 0 {
            return Err(invalid(
                "`uses` and `certificate_secs` apply only to join tokens: omit them",
            ));
        }

        self.issue(info, "").await
    }

    pub(super) async fn log_in(
        &self,
        caller: Option<&Principal>,
        ttl_secs: u32,
    ) -> Result<v1::CreateTokenAnswer, Status> {
        let Some(Principal {
            identity,
            expires_unix_secs,
            token: Some(parent),
            session: None,
            is_proxy_user: false,
            ..
        }) = caller
        else {
            return Err(Status::failed_precondition(
                "only an API token can open a session",
            ));
        };

        let ttl_secs = match ttl_secs {
            0 => SESSION_SECS_MAX,
            1..=SESSION_SECS_MAX => ttl_secs,
            _ => return Err(invalid("a session can last at most 8 hours")),
        };

        let info = v1::TokenInfo {
            role: identity.role().to_string(),
            name: identity.name().to_owned(),
            expires_unix_secs: (unix_secs() + i64::from(ttl_secs)).min(*expires_unix_secs),
            ..Default::default()
        };
        let session = self.issue(info, parent).await?;
        // Not in the audit log, where a viewer's logins could displace every other record.
        tracing::info!(event = "console_login", %identity, token = parent, "console session opened");
        Ok(session)
    }

    pub(super) async fn log_out(&self, caller: &Principal) -> Result<(), Status> {
        let Some(id) = &caller.session else {
            return Ok(());
        };
        if caller.is_confirmed {
            return self.delete(id).await.map(drop);
        }

        self.memory.end_session(id, caller.expires_unix_secs);
        self.memory.save().await.map_err(|error| {
            Status::failed_precondition(format!(
                "the store has no leader, and this node cannot record the end of the session in {error}"
            ))
        })
    }

    async fn issue(
        &self,
        info: v1::TokenInfo,
        parent: &str,
    ) -> Result<v1::CreateTokenAnswer, Status> {
        self.admin.prepare_write().await?;

        let mut secret = [0; 32];
        getrandom::fill(&mut secret).map_err(|error| Status::internal(error.to_string()))?;
        let hash = sha256(&secret);

        let info = Some(v1::TokenInfo {
            id: id_of(&hash),
            api: true,
            ..info
        });
        let row = v1::TokenRow {
            hash: hash.to_vec(),
            info: info.clone(),
            parent: parent.to_owned(),
        };

        self.commit(Change::CreateToken(row)).await?;
        Ok(v1::CreateTokenAnswer {
            token: api_token(&secret),
            info,
            note: String::new(),
        })
    }
}
