//! Exchanges tokens for certificates. A certificate is signed only after the token's use has been committed.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use leasehold_proto::v1::{self, change_credentials::Change};
use leasehold_proto_grpc::identity::{Identity, Role};
use leasehold_proto_grpc::signer::{add_host_names, hosts_of, requested_key};
use leasehold_proto_grpc::tls::{JoinCall, Origin};
use leasehold_proto_grpc::token::sha256;
use leasehold_store_core::machine::CredentialRefusal;
use tokio::sync::mpsc;
use tonic::Status;

use super::{CredentialsService, invalid, refused, unix_secs};
use crate::service::admin::shared_settings;
use crate::service::audit::JoinAudit;
use crate::service::members;

/// Limits unauthenticated callers to 50 requests per second.
const PAUSE: Duration = Duration::from_millis(20);
/// A node's viewer profile may rarely get a chance to renew.
const VIEWER_SECS: i64 = 365 * 86_400;

impl CredentialsService {
    /// Handles one request at a time.
    pub(crate) async fn serve_joins(self, mut calls: mpsc::Receiver<JoinCall>) {
        while let Some(JoinCall {
            request,
            peer,
            reply,
        }) = calls.recv().await
        {
            if !reply.is_closed() {
                reply.send(self.join(&request, peer).await).ok();
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    async fn join(
        &self,
        request: &v1::JoinRequest,
        peer: SocketAddr,
    ) -> Result<v1::Joined, Status> {
        if !request.old_chain.is_empty() {
            return self.rejoin(&request.old_chain);
        }

        self.admin.prepare_write().await?;
        let hash = sha256(&request.secret);
        let token = self
            .admin
            .replica
            .lock()
            .machine
            .tokens()
            .iter()
            .find(|row| row.hash == hash)
            .cloned();
        let id = token.and_then(|row| row.info).map(|info| info.id);

        let mut audit = JoinAudit::new(&self.admin.replica, peer, id.as_deref());
        let result = self.redeem(request, &mut audit).await;
        audit.end(result.as_ref().err());
        result
    }

    /// Checks everything that can fail before it uses up the token.
    async fn redeem(
        &self,
        request: &v1::JoinRequest,
        audit: &mut JoinAudit<'_>,
    ) -> Result<v1::Joined, Status> {
        let key_of = |csr: &[u8]| {
            requested_key(csr).ok_or_else(|| invalid("invalid certificate signing request"))
        };
        let key = key_of(&request.csr)?;
        let mut holder = v1::HolderRow {
            role: request.role.clone(),
            token_hash: sha256(&request.secret).to_vec(),
            key_hash: sha256(&key).to_vec(),
            ..Default::default()
        };
        let (identity, lifetime_secs) = self.grant(&holder, &request.name)?;
        let role = identity.role();
        let name = identity.name();
        holder.name = name.to_owned();

        if role == Role::Store {
            holder.address = members::node(name, &request.address)?.address;
            self.check_store_node(name, &holder.address)?;
        }

        let viewer = if role.is_node() && !request.viewer_csr.is_empty() {
            // A truncated name would detach the viewer from its node's revocation.
            if identity.viewer().node().as_ref() != Some(&identity) {
                return Err(invalid(
                    "the node's name is too long: use at most 54 characters",
                ));
            }
            Some((identity.viewer(), key_of(&request.viewer_csr)?))
        } else {
            None
        };
        let signer = self.signer()?;
        let cluster_files = self.cluster_files()?;

        audit.start(&identity);
        self.commit(Change::Join(holder.clone())).await?;

        let stored = self
            .admin
            .replica
            .lock()
            .machine
            .joined(role.as_str(), name)
            .cloned();
        let stored = stored
            .filter(|stored| stored.key_hash == holder.key_hash)
            .ok_or_else(|| refused(CredentialRefusal::Used))?;
        let origin = Origin::of_key(&key, stored.since_unix_secs);

        if role == Role::Frontend {
            // The token is used up, so the caller must keep its key and retry.
            self.admin
                .enlist_frontend(&identity)
                .await
                .map_err(|status| Status::unavailable(status.message()))?;
        }

        let mut hosts = hosts_of(&request.address);
        add_host_names(&mut hosts, &request.host_names);
        let sign = |identity: &Identity, key: &[u8], lifetime_secs| {
            signer
                .sign(identity, &hosts, key, &origin, unix_secs(), lifetime_secs)
                .inspect(|chain| self.memory.add_signed(chain, true))
                .map_err(|error| Status::failed_precondition(error.to_string()))
        };

        Ok(v1::Joined {
            settings: self.settings_for(role),
            cluster: self.admin.cluster.clone(),
            name: name.to_owned(),
            certificate: sign(&identity, &key, lifetime_secs)?,
            viewer_certificate: viewer
                .map(|(viewer, key)| sign(&viewer, &key, VIEWER_SECS))
                .transpose()?
                .unwrap_or_default(),
            signer: if role == Role::Store {
                signer.text.clone()
            } else {
                String::new()
            },
            cluster_files: Some(cluster_files),
            ..Default::default()
        })
    }

    /// Prefers this node's settings for a store node, and those of a connected frontend for a frontend.
    fn settings_for(&self, role: Role) -> Option<v1::SharedSettings> {
        match role {
            Role::Store => {
                let nodes = self.admin.node.processes();
                let own = self.admin.replica.lock().node_file.settings.clone();
                let others = nodes.values().flat_map(|process| &process.settings);
                shared_settings::for_new_node(own.iter().chain(others))
            }
            Role::Frontend => {
                let replica = self.admin.replica.lock();
                let mut frontends = Vec::from_iter(&replica.frontend_processes);
                frontends.sort_by_key(|(name, _)| !replica.manager.is_connected(name));
                let reports = frontends
                    .into_iter()
                    .flat_map(|(_, process)| &process.settings);
                shared_settings::for_new_node(reports)
            }
            Role::Admin | Role::Operator | Role::Viewer | Role::Routes => None,
        }
    }

    /// Refuses a store node whose name or address belongs to another member.
    fn check_store_node(&self, name: &str, address: &str) -> Result<(), Status> {
        // Joining would revoke that node's certificate, which can cost the quorum.
        let members = self.admin.node.metrics_now().members;
        let mut running = members
            .iter()
            .filter(|m| m.is_reachable() || m.node.name == self.admin.name);
        if let Some(other) = running.find(|m| m.node.name == name && m.node.address != address) {
            return Err(invalid(format!(
                "{name} is running at {}; stop it first, or add a node with a token that has no name",
                other.node.address
            )));
        }

        if let Some(other) = self
            .members()
            .iter()
            .find(|m| m.address == address && m.name != name)
        {
            return Err(invalid(format!(
                "{0} is the address of {1}; to replace that node, use a token created with `--name {1}`",
                other.address, other.name
            )));
        }
        Ok(())
    }

    /// The identity and certificate lifetime that a token grants.
    fn grant(&self, holder: &v1::HolderRow, wanted: &str) -> Result<(Identity, i64), Status> {
        let (bound, lifetime_secs) = {
            let machine = &self.admin.replica.lock().machine;
            let (token, earlier) = machine.check_token(holder, unix_secs()).map_err(refused)?;
            (
                earlier.map_or(&token.name, |earlier| &earlier.name).clone(),
                i64::from(token.certificate_secs),
            )
        };

        if !bound.is_empty() {
            if !wanted.is_empty() && wanted != bound {
                return Err(refused(CredentialRefusal::WrongName(bound)));
            }
            return Ok((self.identity(&holder.role, &bound)?, lifetime_secs));
        }

        let role = holder.role.parse::<Role>().map_err(invalid)?;
        let taken = self.names_in_use(role);
        let name = if wanted.is_empty() {
            unused_name(role, &taken)
        } else {
            wanted.to_owned()
        };

        let identity = self.identity(&holder.role, &name)?;
        if taken.contains(&name) || identity.node().is_some() {
            return Err(refused(CredentialRefusal::NameTaken(name)));
        }
        Ok((identity, lifetime_secs))
    }
}

/// Continues the names that `leasehold init` uses.
fn unused_name(role: Role, taken: &BTreeSet<String>) -> String {
    if role == Role::Frontend {
        for letter in 'a'..='z' {
            let name = format!("fe-{letter}");
            if !taken.contains(&name) {
                return name;
            }
        }
    }
    let mut numbered = (1..=taken.len() + 1).map(|number| format!("{role}-{number}"));
    numbered
        .find(|name| !taken.contains(name))
        .unwrap_or_default()
}
