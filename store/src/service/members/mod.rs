//! The gRPC service that changes the store's members.
//!
//! Owns: permissions, checking names and addresses, and the events of the journal. Does not know: the steps of a change
//! and when one is refused (`raft`). Invariant: a step that was begun ends, and leaves its event, also if the caller
//! goes away.

mod words;

use std::net::SocketAddr;
use std::sync::Arc;

use leasehold_proto::identity::{Role, check_name, require_role};
use leasehold_proto::v1::members_server::Members;
use leasehold_proto::{tls, v1};
use tonic::{Request, Response, Status};

use super::admin::{AdminService, operator, view};
use super::replica::{Replica, lock};
use crate::machine::{Command, FORMAT_VERSION};
use crate::raft::{Change, NodeAddress, RaftNode, Unfinished};

/// The longest address: a name of the DNS, and a port.
const ADDRESS_LEN_MAX: usize = 260;

type Answer = Result<Response<v1::MemberChange>, Status>;

/// The service.
#[derive(Clone)]
pub(super) struct MembersService {
    pub(super) admin: Arc<AdminService>,
}

#[tonic::async_trait]
impl Members for MembersService {
    async fn add_member(&self, request: Request<v1::AddMemberRequest>) -> Answer {
        let by = operator(&require_role(&request, &[Role::Admin])?);
        let asked = request.into_inner();
        self.answer(Change::Add(node(asked.name, asked.address)?), false, by).await
    }

    async fn promote_member(&self, request: Request<v1::PromoteMemberRequest>) -> Answer {
        let by = operator(&require_role(&request, &[Role::Admin])?);
        self.answer(Change::Promote(name(request.into_inner().name)?), false, by).await
    }

    async fn remove_member(&self, request: Request<v1::RemoveMemberRequest>) -> Answer {
        let by = operator(&require_role(&request, &[Role::Admin])?);
        let asked = request.into_inner();
        self.answer(Change::Remove(name(asked.name)?), asked.dry_run, by).await
    }

    async fn replace_member(&self, request: Request<v1::ReplaceMemberRequest>) -> Answer {
        let by = operator(&require_role(&request, &[Role::Admin])?);
        let asked = request.into_inner();
        let new_name = if asked.new_name.is_empty() { asked.name.clone() } else { asked.new_name };
        let change = Change::Replace(name(asked.name)?, node(new_name, asked.address)?);
        self.answer(change, asked.dry_run, by).await
    }

    async fn move_member(&self, request: Request<v1::MoveMemberRequest>) -> Answer {
        let by = operator(&require_role(&request, &[Role::Admin])?);
        let asked = request.into_inner();
        self.answer(Change::Move(node(asked.name, asked.address)?), false, by).await
    }

    async fn move_leadership(&self, request: Request<v1::MoveLeadershipRequest>) -> Answer {
        let by = operator(&require_role(&request, &[Role::Admin])?);
        self.answer(Change::Lead(name(request.into_inner().name)?), false, by).await
    }
}

impl MembersService {
    async fn answer(&self, change: Change, dry_run: bool, by: String) -> Answer {
        let service = self.clone();
        let step = tokio::spawn(async move { service.step(&change, dry_run, &by).await });
        step.await.map_err(|_| Status::unavailable("this store node stops: ask another one"))?
    }

    async fn step(&self, change: &Change, dry_run: bool, by: &str) -> Answer {
        let node = &self.admin.node;
        self.admin.lead_to_change().await?;
        self.need_present_release(change)?;
        // A leader that has handed over can note nothing, so this event comes first.
        let is_handover = matches!(change, Change::Lead(_));
        let (changed, mut result) = node.change_members(change, dry_run || is_handover).await;
        if changed
            && !dry_run
            && let Some((subject, what)) = words::event(change, &result)
        {
            lock(&self.admin.replica).note_event(subject, &what, by, false);
            // Events go into the log before a command that comes after them. The change stands even if this fails.
            let _ = self.admin.propose(Command::NoteEvents(Vec::new())).await;
        }
        if is_handover && changed {
            (_, result) = node.change_members(change, false).await;
        }
        let waits_for = match result {
            Ok(()) => String::new(),
            Err(Unfinished::Waits(what)) => what,
            Err(Unfinished::Unknown(why)) => return Err(Status::not_found(why)),
            Err(Unfinished::Refused(why)) => return Err(Status::failed_precondition(why)),
            Err(Unfinished::Undecided(why)) => {
                self.admin.lead_to_change().await?;
                return Err(Status::unavailable(format!("{why}: try again")));
            }
        };
        let nodes = view::store_nodes(&node.metrics_now(), &node.processes());
        let warnings = words::warnings(&nodes);
        Ok(Response::new(v1::MemberChange { changed, waits_for, nodes, warnings }))
    }

    /// A node of an older release knows only the nodes on its list, and would let a removed one in again.
    fn need_present_release(&self, change: &Change) -> Result<(), Status> {
        if matches!(change, Change::Lead(_)) || lock(&self.admin.replica).machine.format() == FORMAT_VERSION {
            return Ok(());
        }
        let mut older = self.admin.node.older_members();
        older.retain(|name| !matches!(change, Change::Remove(leaving) if leaving == name));
        if older.is_empty() {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "the members cannot be changed until all store nodes run this release: upgrade or start {}",
            older.join(", ")
        )))
    }
}

/// Leaves an event for each node that joins without a call, for as long as this node runs.
pub(super) async fn note_joins(node: RaftNode<Replica>) {
    let mut joined = node.joined();
    while joined.changed().await.is_ok() {
        let name = joined.borrow_and_update().clone();
        lock(node.holder()).note_event(&name, "votes", "it was started with an empty data folder", false);
    }
}

fn name(name: String) -> Result<String, Status> {
    if name.len() > ADDRESS_LEN_MAX {
        return Err(Status::invalid_argument("the node's name is too long"));
    }
    check_name("node name", &name).map_err(|error| Status::invalid_argument(error.to_string()))?;
    Ok(name)
}

fn node(node_name: String, address: String) -> Result<NodeAddress, Status> {
    let name = name(node_name)?;
    if address.len() > ADDRESS_LEN_MAX {
        return Err(Status::invalid_argument("the node's address is too long"));
    }
    tls::endpoint(&address).map_err(|error| Status::invalid_argument(error.to_string()))?;
    if address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified()) {
        return Err(Status::invalid_argument(format!(
            "{address} is an address to listen on: give the one at which the other nodes reach {name}"
        )));
    }
    Ok(NodeAddress { name, address })
}
