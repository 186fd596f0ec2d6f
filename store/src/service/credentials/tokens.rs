//! Creates join tokens, and deletes tokens of any kind. Only the hash of a secret is stored.

use std::ops::RangeInclusive;

use leasehold_proto::v1::{self, change_credentials::Change};
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::token::{Token, sha256};
use tonic::{Request, Status};

use super::{CredentialsService, Owner, invalid};

const TTL_SECS: RangeInclusive<u32> = 1..=365 * 86_400;
const USES: RangeInclusive<u32> = 1..=1000;
const CERTIFICATE_SECS: RangeInclusive<u32> = 2..=3650 * 86_400;

fn check_limits(args: &v1::CreateTokenRequest) -> Result<(), Status> {
    if !TTL_SECS.contains(&args.ttl_secs) {
        return Err(invalid(
            "a token must be valid for between 1 second and 365 days",
        ));
    }
    if !USES.contains(&args.uses) {
        return Err(invalid("a token must have between 1 and 1000 uses"));
    }
    if !args.name.is_empty() && args.uses != 1 {
        return Err(invalid("a token for a specific name can have only one use"));
    }
    if !CERTIFICATE_SECS.contains(&args.certificate_secs) {
        return Err(invalid(
            "the certificate lifetime must be between 2 seconds and 3650 days",
        ));
    }
    Ok(())
}

impl CredentialsService {
    pub(super) async fn create(
        &self,
        request: &Request<v1::CreateTokenRequest>,
        info: v1::TokenInfo,
    ) -> Result<v1::CreateTokenAnswer, Status> {
        let args = request.get_ref();
        let role: Role = args.role.parse().map_err(invalid)?;
        let name = (!args.name.is_empty()).then(|| args.name.clone());
        if let Some(name) = &name {
            self.identity(&args.role, name)?;
        }

        check_limits(args)?;

        self.admin.prepare_write().await?;
        self.signer()?;
        if role == Role::Routes {
            self.admin.require_upgraded()?;
        }
        if args.replaces {
            if !role.is_node() {
                return Err(invalid("only a node can be replaced"));
            }
            let lost = Owner::Machine(self.identity(&args.role, &args.name)?);
            lost.forbid_own(request)?;
            self.end_access(lost).await?;
        }

        let ca_hash = self
            .tls()?
            .current()
            .ca_hash()
            .ok_or_else(|| Status::internal("cannot find this node's CA"))?;

        // `join` tries them in order, and this node is known to be up.
        let mut members = self.members();
        members.sort_by_key(|member| member.name != self.admin.name);
        let store = members.into_iter().map(|member| member.address).collect();
        let mut token = Token {
            role,
            name,
            store,
            ca_hash,
            secret: [0; 16],
        };
        getrandom::fill(&mut token.secret).map_err(|error| Status::internal(error.to_string()))?;

        let info = Some(v1::TokenInfo {
            id: token.id(),
            uses_left: args.uses,
            certificate_secs: args.certificate_secs,
            ..info
        });
        let hash = sha256(&token.secret).to_vec();
        self.commit(Change::CreateToken(v1::TokenRow {
            hash,
            info: info.clone(),
            parent: String::new(),
        }))
        .await?;
        Ok(v1::CreateTokenAnswer {
            token: token.to_string(),
            info,
            note: self.note(&token).unwrap_or_default(),
        })
    }

    fn note(&self, token: &Token) -> Option<String> {
        if let Some(name) = &token.name {
            let is_known = self.names_in_use(token.role).contains(name);
            return is_known.then(|| {
                format!(
                    "Joining revokes any earlier certificates of {} {name}.",
                    token.role
                )
            });
        }

        if token.role != Role::Frontend {
            return None;
        }

        let machine = &self.admin.replica.lock().machine;
        let mut absent = machine.configured_frontends();
        for session in machine.sessions() {
            absent.remove(session.frontend.as_str());
        }
        let name = absent.first()?;
        Some(format!(
            "This token adds a new frontend. To set up the configured frontend {name}, add --name {name}."
        ))
    }

    pub(super) async fn delete(&self, id: &str) -> Result<v1::RevokeTokenAnswer, Status> {
        self.admin.prepare_write().await?;
        let has_id = |row: &v1::TokenRow| row.info.as_ref().is_some_and(|info| info.id == id);
        if !self
            .admin
            .replica
            .lock()
            .machine
            .tokens()
            .iter()
            .any(has_id)
        {
            return Err(Status::not_found(
                "no token has that ID; see `leasehold token list`",
            ));
        }

        self.commit(Change::RevokeToken(id.to_owned())).await?;
        Ok(v1::RevokeTokenAnswer {})
    }
}
