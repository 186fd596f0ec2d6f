//! The gRPC service that changes the store's members.
//!
//! Owns: permissions, checking names and addresses, and the events of the journal. Does not know: the steps of a change
//! and when one is refused (`raft`). Invariant: a step that was begun ends, and leaves its event, also if the caller
//! goes away.

mod words;

use std::net::SocketAddr;
use std::sync::Arc;

use leasehold_proto::identity::{Role, check_name};
use leasehold_proto::unavailable::Unavailable;
use leasehold_proto::v1::members_server::Members;
use leasehold_proto::{tls, v1};
use tonic::{Request, Response, Status};

use super::admin::{AdminService, view};
use super::audit::{Audited, allow};
use super::replica::{Replica, lock};
use crate::raft::{Change, NodeAddress, RaftNode, Unfinished};
use leasehold_store_core::machine::{Command, FORMAT_VERSION};

/// The longest address: a name of the DNS, and a port.
const ADDRESS_LEN_MAX: usize = 260;

type Answer = Result<Response<v1::MemberChange>, Status>;

/// The service.
#[derive(Clone)]
pub(super) struct MembersService {
    pub(super) admin: Arc<AdminService>,
}

const ADMIN: &[Role] = &[Role::Admin];

#[tonic::async_trait]
impl Members for MembersService {
    async fn add_member(&self, request: Request<v1::AddMemberRequest>) -> Answer {
        let asked = request.get_ref();
        self.answer(&request, ADMIN, node(&asked.name, &asked.address).map(Change::Add), false).await
    }

    async fn promote_member(&self, request: Request<v1::PromoteMemberRequest>) -> Answer {
        self.answer(&request, ADMIN, name(&request.get_ref().name).map(Change::Promote), false).await
    }

    async fn remove_member(&self, request: Request<v1::RemoveMemberRequest>) -> Answer {
        let asked = request.get_ref();
        self.answer(&request, ADMIN, name(&asked.name).map(Change::Remove), asked.dry_run).await
    }

    async fn replace_member(&self, request: Request<v1::ReplaceMemberRequest>) -> Answer {
        let asked = request.get_ref();
        let new_name = if asked.new_name.is_empty() { &asked.name } else { &asked.new_name };
        let change =
            name(&asked.name).and_then(|old| Ok(Change::Replace(old, node(new_name, &asked.address)?)));
        self.answer(&request, ADMIN, change, asked.dry_run).await
    }

    async fn move_member(&self, request: Request<v1::MoveMemberRequest>) -> Answer {
        let asked = request.get_ref();
        self.answer(&request, ADMIN, node(&asked.name, &asked.address).map(Change::Move), false).await
    }

    async fn move_leadership(&self, request: Request<v1::MoveLeadershipRequest>) -> Answer {
        self.answer(&request, &Role::OPERATING, name(&request.get_ref().name).map(Change::Lead), false).await
    }
}

impl MembersService {
    async fn answer<T>(
        &self,
        request: &Request<T>,
        roles: &[Role],
        change: Result<Change, Status>,
        dry_run: bool,
    ) -> Answer {
        let subject = change.as_ref().map(words::subject).unwrap_or_default();
        if dry_run {
            allow(&self.admin.replica, request, roles, &subject)?;
            return self.step(&change?, true, "").await.map(Response::new);
        }
        let call = Audited::begin(&self.admin.replica, request, roles, &subject)?;
        let change = match change {
            Ok(change) => change,
            Err(malformed) => return call.end(Err(malformed)),
        };
        let service = self.clone();
        let step = tokio::spawn(async move {
            match service.step(&change, false, &call.by).await {
                Ok(answer) if !answer.waits_for.is_empty() => {
                    call.goes_on();
                    Ok(Response::new(answer))
                }
                result => call.end(result),
            }
        });
        step.await.map_err(|_| {
            Unavailable::OutcomeUnknown
                .status("requests are refused while this store node stops: try another node")
        })?
    }

    async fn step(&self, change: &Change, dry_run: bool, by: &str) -> Result<v1::MemberChange, Status> {
        let node = &self.admin.node;
        self.admin.lead_to_change().await?;
        self.need_present_release(change)?;
        if !dry_run {
            // A change of members is no command, so its record in the audit must be committed first.
            self.commit_notes().await?;
        }
        // A leader that has handed over can note nothing, so this event comes first.
        let is_handover = matches!(change, Change::Lead(_));
        let (changed, mut result) = node.change_members(change, dry_run || is_handover).await;
        if changed
            && !dry_run
            && let Some((subject, what)) = words::event(change, &result)
        {
            lock(&self.admin.replica).note_event(subject, &what, by, false);
            // The change stands even if this fails.
            let _ = self.commit_notes().await;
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
        let mut nodes = view::store_nodes(&node.metrics_now(), &node.processes());
        // After a handover this node has just heard its successor, though its last calls as leader were broken off.
        nodes.iter_mut().for_each(|node| node.reachable |= node.role == "leader");
        let warnings = words::warnings(&nodes);
        Ok(v1::MemberChange { changed, waits_for, nodes, warnings })
    }

    /// Waits until the events and calls that were noted are committed. Older releases stop at a command for that.
    async fn commit_notes(&self) -> Result<(), Status> {
        if lock(&self.admin.replica).machine.format() == FORMAT_VERSION {
            self.admin.propose(Command::NoteEvents(Vec::new())).await?;
        }
        Ok(())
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
            "membership cannot be changed until all store nodes run this release: upgrade or start {}",
            older.join(", ")
        )))
    }
}

/// Leaves an event for each node that joins without a call, for as long as this node runs.
pub(super) async fn note_joins(node: RaftNode<Replica>) {
    let mut joined = node.joined();
    while joined.changed().await.is_ok() {
        let name = joined.borrow_and_update().clone();
        lock(node.holder()).note_event(&name, "votes", "joined with an empty data directory", false);
    }
}

fn name(name: &str) -> Result<String, Status> {
    if name.len() > ADDRESS_LEN_MAX {
        return Err(Status::invalid_argument("the node's name is too long"));
    }
    check_name("node name", name).map_err(|error| Status::invalid_argument(error.to_string()))?;
    Ok(name.to_owned())
}

fn node(node_name: &str, address: &str) -> Result<NodeAddress, Status> {
    let name = name(node_name)?;
    if address.len() > ADDRESS_LEN_MAX {
        return Err(Status::invalid_argument("the node's address is too long"));
    }
    tls::endpoint(address).map_err(|error| Status::invalid_argument(error.to_string()))?;
    if address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified()) {
        return Err(Status::invalid_argument(format!(
            "{address} is a wildcard address: specify the address that other nodes use to reach {name}"
        )));
    }
    Ok(NodeAddress { name, address: address.to_owned() })
}
