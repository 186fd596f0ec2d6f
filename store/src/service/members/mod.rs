//! The `Members` gRPC service: authorises, validates and journals membership changes, which Raft carries out.
//!
//! Once started, a step runs to completion and records its event, even if the caller disconnects.

mod messages;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::v1;
use leasehold_proto_grpc::identity::{Identity, Role, check_name};
use leasehold_proto_grpc::services::members_server::Members;
use leasehold_proto_grpc::tls;
use leasehold_proto_grpc::unavailable::Unavailable;
use leasehold_store_core::machine::Command;
use leasehold_store_raft::{Change, ChangeError, MemberMetrics, NodeAddress, RaftNode};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tonic::{Request, Response, Status};

use super::admin::{AdminService, view};
use super::audit::{AuditedCall, authorize};
use super::credentials::{CredentialsService, Owner};
use crate::replica::Replica;

/// Maximum length of a DNS name plus port.
const ADDRESS_LEN_MAX: usize = 260;

/// How long a removed node may take to notice that, and exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);
const EXIT_POLL: Duration = Duration::from_millis(200);

type ChangeResult = Result<Response<v1::MemberChange>, Status>;

#[derive(Clone)]
pub(crate) struct MembersService {
    pub(crate) admin: Arc<AdminService>,
    pub(crate) credentials: CredentialsService,
}

const ADMIN: &[Role] = &[Role::Admin];

#[tonic::async_trait]
impl Members for MembersService {
    async fn add_member(&self, request: Request<v1::AddMemberRequest>) -> ChangeResult {
        let args = request.get_ref();
        self.handle(
            &request,
            ADMIN,
            node(&args.name, &args.address).map(Change::Add),
            false,
        )
        .await
    }

    async fn promote_member(&self, request: Request<v1::PromoteMemberRequest>) -> ChangeResult {
        self.handle(
            &request,
            ADMIN,
            name(&request.get_ref().name).map(Change::Promote),
            false,
        )
        .await
    }

    async fn remove_member(&self, request: Request<v1::RemoveMemberRequest>) -> ChangeResult {
        let args = request.get_ref();
        self.handle(
            &request,
            ADMIN,
            name(&args.name).map(Change::Remove),
            args.dry_run,
        )
        .await
    }

    async fn replace_member(&self, request: Request<v1::ReplaceMemberRequest>) -> ChangeResult {
        let args = request.get_ref();
        let new_name = if args.new_name.is_empty() {
            &args.name
        } else {
            &args.new_name
        };
        let change = name(&args.name)
            .and_then(|old| Ok(Change::Replace(old, node(new_name, &args.address)?)));
        self.handle(&request, ADMIN, change, args.dry_run).await
    }

    async fn move_member(&self, request: Request<v1::MoveMemberRequest>) -> ChangeResult {
        let args = request.get_ref();
        self.handle(
            &request,
            ADMIN,
            node(&args.name, &args.address).map(Change::Move),
            false,
        )
        .await
    }

    async fn move_leadership(&self, request: Request<v1::MoveLeadershipRequest>) -> ChangeResult {
        self.handle(
            &request,
            &Role::OPERATORS,
            name(&request.get_ref().name).map(Change::Lead),
            false,
        )
        .await
    }
}

impl MembersService {
    async fn handle<T>(
        &self,
        request: &Request<T>,
        roles: &[Role],
        change: Result<Change, Status>,
        dry_run: bool,
    ) -> ChangeResult {
        let subject = change.as_ref().map(messages::subject).unwrap_or_default();
        if dry_run {
            authorize(&self.admin.replica, request, roles, &subject)?;
            return self.step(&change?, None).await.map(Response::new);
        }

        let call = AuditedCall::start(&self.admin.replica, request, roles, &subject)?;
        let change = match change {
            Ok(change) => change,
            Err(malformed) => return call.end(Err(malformed)),
        };

        let service = self.clone();
        let step = tokio::spawn(async move {
            match service.step(&change, Some(&call)).await {
                Ok(response) if !response.waits_for.is_empty() => {
                    call.expect_retry();
                    Ok(Response::new(response))
                }
                result => call.end(result),
            }
        });
        step.await.map_err(|_| {
            Unavailable::OutcomeUnknown
                .status("requests are refused while this store node stops: try another node")
        })?
    }

    /// A dry run has no `call`.
    async fn step(
        &self,
        change: &Change,
        call: Option<&AuditedCall>,
    ) -> Result<v1::MemberChange, Status> {
        let node = &self.admin.node;
        let dry_run = call.is_none();
        self.admin.prepare_write().await?;
        if !dry_run {
            // A membership change is not a command, so its audit record must be committed first.
            self.flush_records().await?;
            self.cancel_join(change).await?;
        }

        // A former leader cannot record events, so record this one and the call's result before the handover.
        let before = node.metrics_now().members;
        let is_handover = matches!(change, Change::Lead(_));
        let (changed, mut result) = node.change_members(change, dry_run || is_handover).await;
        if changed
            && let Some(call) = call
            && let Some((subject, what)) = messages::event(change, &result)
        {
            self.admin
                .replica
                .lock()
                .record_event(subject, &what, &call.by, false);
            if is_handover {
                call.predict("done");
            }
            // The change remains in effect even if this fails.
            let _ = self.flush_records().await;
        }

        if let Some(call) = call
            && is_handover
            && changed
        {
            (_, result) = node.change_members(change, false).await;
            if result.is_err() {
                call.predict("");
            }
        }

        let waits_for = match result {
            Ok(()) => String::new(),
            Err(ChangeError::Pending(what)) => what,
            Err(ChangeError::UnknownMember(why)) => return Err(Status::not_found(why)),
            Err(ChangeError::Refused(why)) => return Err(Status::failed_precondition(why)),
            Err(ChangeError::Undecided(why)) => {
                self.admin.prepare_write().await?;
                return Err(Status::unavailable(format!("{why}: try again")));
            }
        };

        if let Some(call) = call.filter(|_| waits_for.is_empty()) {
            self.end_access(change, &before, call.caller.identity())
                .await?;
        }

        let mut nodes = view::store_nodes(&node.metrics_now(), &node.processes());
        // After a handover, the new leader has just made contact, although this node's last RPCs to it were aborted.
        for node in &mut nodes {
            node.reachable |= node.role == "leader";
        }
        let warnings = messages::warnings(&nodes);
        Ok(v1::MemberChange {
            changed,
            waits_for,
            nodes,
            warnings,
        })
    }

    /// Revokes the credentials of a machine that has left. A replacement with the same name may use the same certificate.
    async fn end_access(
        &self,
        change: &Change,
        before: &[MemberMetrics],
        caller: Option<&Identity>,
    ) -> Result<(), Status> {
        let name = match change {
            Change::Remove(name) => name,
            Change::Replace(name, new) if new.name != *name => name,
            _ => return Ok(()),
        };
        let node = self.credentials.identity(Role::Store.as_str(), name)?;
        let member = before.iter().find(|member| member.node.name == *name);
        if self.credentials.security.files().is_none()
            || member.is_none() && self.credentials.has_left(&node)
        {
            return Ok(());
        }

        // It needs its certificate to learn that it was removed.
        if let Some(member) = member.filter(|member| member.is_reachable()) {
            timeout(EXIT_TIMEOUT, wait_for_exit(&member.node.address))
                .await
                .ok();
        }

        // The revocation would close that machine's connection before it has the response.
        let is_own = caller.and_then(|who| who.machine(true)).as_ref() == Some(&node);
        let ending = self.credentials.end_access(Owner::Machine(node));
        if !is_own {
            ending.await?;
        }
        Ok(())
    }

    /// Keeps a node that joined by token from being admitted again after its removal.
    async fn cancel_join(&self, change: &Change) -> Result<(), Status> {
        let (Change::Remove(name) | Change::Replace(name, _)) = change else {
            return Ok(());
        };

        let role = Role::Store.to_string();
        if self
            .admin
            .replica
            .lock()
            .machine
            .joined(&role, name)
            .is_some()
        {
            let holder = v1::HolderRow {
                role,
                name: name.clone(),
                ..Default::default()
            };
            let change = Some(v1::change_credentials::Change::Leave(holder));
            self.admin
                .propose(Command::Credentials(Box::new(v1::ChangeCredentials {
                    unix_secs: 0,
                    change,
                })))
                .await?;
        }
        Ok(())
    }

    /// Waits until pending events and audit records are committed.
    async fn flush_records(&self) -> Result<(), Status> {
        self.admin
            .propose(Command::RecordEvents(Vec::new()))
            .await?;
        Ok(())
    }
}

async fn wait_for_exit(address: &str) {
    while TcpStream::connect(address).await.is_ok() {
        sleep(EXIT_POLL).await;
    }
}

/// Records an event for each node that joins automatically.
pub(crate) async fn record_joins(node: RaftNode<Replica>) {
    let mut joined = node.joined();
    while joined.changed().await.is_ok() {
        let name = joined.borrow_and_update().clone();
        node.replica().lock().record_event(
            &name,
            "votes",
            "has joined or returned, and caught up",
            false,
        );
    }
}

fn name(name: &str) -> Result<String, Status> {
    if name.len() > ADDRESS_LEN_MAX {
        return Err(Status::invalid_argument("the node's name is too long"));
    }
    check_name("node name", name).map_err(|error| Status::invalid_argument(error.to_string()))?;
    Ok(name.to_owned())
}

pub(super) fn node(node_name: &str, address: &str) -> Result<NodeAddress, Status> {
    let name = name(node_name)?;
    if address.len() > ADDRESS_LEN_MAX {
        return Err(Status::invalid_argument("the node's address is too long"));
    }

    tls::endpoint(address).map_err(|error| Status::invalid_argument(error.to_string()))?;
    if address
        .parse::<SocketAddr>()
        .is_ok_and(|address| address.ip().is_unspecified())
    {
        return Err(Status::invalid_argument(format!(
            "{address} is a wildcard address: specify the address that other nodes use to reach {name}"
        )));
    }

    Ok(NodeAddress {
        name,
        address: address.to_owned(),
    })
}
