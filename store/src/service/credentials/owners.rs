//! Ends the access of users and machines.
//!
//! A user is a name, in any role, and owns the certificates and tokens of that name and the tokens that they created. A
//! machine is a node, and owns its certificate, its profiles and the join tokens that those created. The API tokens
//! that it created stay valid, because they are meant for others, who should not lose access when a machine fails.

use std::fmt;
use std::time::Duration;

use leasehold_proto::types::FrontendId;
use leasehold_proto::v1::{self, change_credentials::Change};
use leasehold_proto_grpc::forward::Principal;
use leasehold_proto_grpc::identity::{Identity, PeerInfo, Role, check_name};
use leasehold_proto_grpc::tls::certificate_info;
use leasehold_store_core::credentials::belongs_to_user;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tonic::{Request, Status};

use super::{CredentialsService, invalid, unix_secs};
use crate::service::admin::RemovedFrontend;

/// How long a frontend that has left the network may take to acknowledge that.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(50);

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    User(String),
    Machine(Identity),
}

impl Owner {
    pub(super) fn of_certificate(identity: &Identity, renews: bool) -> Self {
        match identity.machine(renews) {
            Some(node) => Self::Machine(node),
            None => Self::User(identity.name().to_owned()),
        }
    }

    pub(super) fn name(&self) -> &str {
        match self {
            Self::User(name) => name,
            Self::Machine(node) => node.name(),
        }
    }

    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::User(_) => "user",
            Self::Machine(node) => node.role().as_str(),
        }
    }

    fn roles(&self) -> Vec<Role> {
        match self {
            Self::User(_) => Role::USERS.into(),
            Self::Machine(node) => vec![node.role()],
        }
    }

    fn owns(&self, token: &v1::TokenInfo) -> bool {
        match self {
            Self::User(name) => belongs_to_user(token, name),
            Self::Machine(node) => {
                let is_named = token.role == node.role().as_str() && token.name == node.name();
                let creator = Identity::new(node.cluster(), Role::Admin, token.created_by.as_str());
                let is_creator = creator.is_ok_and(|who| who.machine(true).as_ref() == Some(node));
                !token.api && (is_named || is_creator)
            }
        }
    }

    /// Refuses a request with which its caller would lock themselves out.
    pub(super) fn forbid_own<T>(&self, request: &Request<T>) -> Result<(), Status> {
        let Some(peer) = request.extensions().get::<PeerInfo>() else {
            return Ok(());
        };
        let Some(caller) = peer.caller.identity() else {
            return Ok(());
        };

        let principal = request.extensions().get::<Principal>();
        let certificate = peer
            .chain
            .first()
            .and_then(|der| certificate_info(der).ok());
        let is_own = match self {
            Self::User(name) => {
                caller.name() == name || principal.is_some_and(|who| who.delegated_by == *name)
            }
            Self::Machine(_) => {
                certificate.is_some_and(|info| Self::of_certificate(caller, info.renews) == *self)
            }
        };
        if !is_own {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "you cannot revoke your own access, which belongs to {self}: use another administrator's profile, \
             such as admin.toml on another store machine"
        )))
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind(), self.name())
    }
}

impl CredentialsService {
    /// Finds out whom a request means, and whether the store knows them.
    pub(super) fn find_owner(&self, role: &str, name: &str) -> Result<(Owner, bool), Status> {
        // An empty name would match every token that lacks one of the fields.
        check_name("name", name).map_err(invalid)?;
        let owner_in = |role: Role| -> Result<Owner, Status> {
            let identity = self.identity(role.as_str(), name)?;
            Ok(match role.is_node() {
                true => Owner::Machine(identity),
                false => Owner::User(name.to_owned()),
            })
        };

        let roles = Role::ALL
            .into_iter()
            .filter(|role| self.names_in_use(*role).contains(name));
        let mut known = roles.map(owner_in).collect::<Result<Vec<_>, _>>()?;
        if !self.tokens_of(&Owner::User(name.to_owned())).is_empty() {
            known.push(Owner::User(name.to_owned()));
        }
        known.dedup();

        if role.is_empty() {
            if let Some(node) = self.identity(Role::Viewer.as_str(), name)?.node() {
                return Err(Status::failed_precondition(format!(
                    "{name} is a profile of the machine of {0}: remove {0}, or join it again with a token for that \
                     name, which replaces its profiles",
                    node.name()
                )));
            }
            return match (known.pop(), known.pop()) {
                (Some(owner), None) => Ok((owner, true)),
                (Some(one), Some(other)) => Err(Status::failed_precondition(format!(
                    "both {other} and {one} exist: specify the role"
                ))),
                (None, _) => Err(Status::not_found(format!(
                    "the store knows no user or node `{name}`; see `leasehold access`. To revoke a certificate \
                     from the offline CA that was never used, specify its role"
                ))),
            };
        }

        let owner = owner_in(self.identity(role, name)?.role())?;
        let is_known = known.contains(&owner);
        if !is_known
            && let Some(role) = Role::ALL
                .into_iter()
                .find(|role| self.names_in_use(*role).contains(name))
        {
            return Err(Status::not_found(format!(
                "{name} has the role {role}: use `--role {role}`"
            )));
        }
        Ok((owner, is_known))
    }

    /// Includes a join token with uses left, which its user could present again under another name.
    fn tokens_of(&self, owner: &Owner) -> Vec<v1::TokenInfo> {
        let machine = &self.admin.replica.lock().machine;
        let roles = owner.roles();
        let holders = roles
            .iter()
            .filter_map(|role| machine.joined(role.as_str(), owner.name()));
        let used: Vec<_> = holders.map(|holder| &holder.token_hash).collect();

        let now = unix_secs();
        let tokens = machine.tokens().iter().filter(|row| row.parent.is_empty());
        let owned = tokens.filter_map(|row| {
            let info = row.info.as_ref()?;
            let is_usable = now < info.expires_unix_secs && (info.api || info.uses_left > 0);
            (is_usable && (owner.owns(info) || used.contains(&&row.hash))).then(|| info.clone())
        });
        owned.collect()
    }

    /// Whether the node's certificates were revoked, and it has not joined since.
    pub(crate) fn has_left(&self, node: &Identity) -> bool {
        self.memory.row().holders.iter().any(|holder| {
            holder.role == node.role().as_str()
                && holder.name == node.name()
                && holder.key_hash.is_empty()
                && holder.revoked_before_unix_secs == holder.since_unix_secs
        })
    }

    /// Leader only: revokes all credentials of an owner, and returns the tokens.
    ///
    /// That takes several entries, so it starts at once, and goes on if the result is dropped.
    pub(crate) fn end_access(
        &self,
        owner: Owner,
    ) -> impl Future<Output = Result<Vec<v1::TokenInfo>, Status>> + use<> {
        let service = self.clone();
        let task = tokio::spawn(async move { service.revoke_all(&owner).await });
        async {
            task.await
                .map_err(|error| Status::unavailable(error.to_string()))?
        }
    }

    pub(crate) async fn revoke_removed(self, mut frontends: mpsc::Receiver<RemovedFrontend>) {
        while let Some(RemovedFrontend { name, reply }) = frontends.recv().await {
            let result = match self.identity(Role::Frontend.as_str(), &name) {
                Ok(node) => self.revoke_all(&Owner::Machine(node)).await.map(drop),
                // No certificate can have such a name.
                Err(_) => Ok(()),
            };
            reply.send(result).ok();
        }
    }

    async fn revoke_all(&self, owner: &Owner) -> Result<Vec<v1::TokenInfo>, Status> {
        if let Owner::Machine(node) = owner {
            self.prepare_leaving(node).await?;
        }

        let mut revoked = self.revoke_tokens(owner).await?;
        if self.security.files().is_none() {
            return Ok(revoked);
        }

        for role in owner.roles() {
            let holder = v1::HolderRow {
                role: role.to_string(),
                name: owner.name().to_owned(),
                ..Default::default()
            };
            self.commit(Change::Revoke(holder)).await?;
        }

        // The revocation covers the current second. It must not cover a certificate that is issued next.
        sleep(Duration::from_millis(1000 - crate::clock::unix_ms() % 1000)).await;
        revoked.extend(self.revoke_tokens(owner).await?);
        Ok(revoked)
    }

    async fn revoke_tokens(&self, owner: &Owner) -> Result<Vec<v1::TokenInfo>, Status> {
        let tokens = self.tokens_of(owner);
        for token in &tokens {
            self.commit(Change::RevokeToken(token.id.clone())).await?;
        }
        Ok(tokens)
    }

    async fn prepare_leaving(&self, node: &Identity) -> Result<(), Status> {
        let name = node.name();
        if node.role() == Role::Store {
            // Cutting off a member that is running can cost the quorum.
            let members = self.admin.node.metrics_now().members;
            let mut running = members.iter().filter(|member| member.is_reachable());
            if name == self.admin.name || running.any(|member| member.node.name == name) {
                return Err(Status::failed_precondition(format!(
                    "{name} is a member of the store: run `leasehold nodes remove {name}` instead"
                )));
            }
            return Ok(());
        }

        // Until it has acknowledged its removal, its leases would have to expire before they are reused.
        let deadline = Instant::now() + LEAVE_TIMEOUT;
        while Instant::now() < deadline && self.is_leaving(name) {
            sleep(POLL).await;
        }
        Ok(())
    }

    fn is_leaving(&self, frontend: &str) -> bool {
        let Ok(frontend) = FrontendId::new(frontend) else {
            return false;
        };
        let replica = self.admin.replica.lock();
        let machine = &replica.machine;
        !machine.is_configured(&frontend)
            && replica.manager.is_connected(&frontend)
            && machine.sessions().any(|session| {
                session.frontend == frontend && machine.admits(&frontend, session.epoch)
            })
    }
}
