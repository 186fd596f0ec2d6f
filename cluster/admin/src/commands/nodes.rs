//! `leasehold nodes`: lists or changes the store's membership.
//!
//! Each RPC advances a change by one step and is safe to repeat, so a command repeats it until the change is
//! complete, even across an election.

use clap::Subcommand;
use comfy_table::Table;
use leasehold_client::json::Wire;
use leasehold_client::{AdminError, Poller, StoreAccess, retry_during_election};
use leasehold_common::exit::Failure;
use leasehold_common::output;
use leasehold_common::table::{dash_if_empty, table, yes_no};
use leasehold_config::address::peer_address;
use leasehold_proto::v1;
use leasehold_proto_grpc::forward::StoreChannel;
use leasehold_proto_grpc::services::members_client::MembersClient;
use tonic::{Response, Status};

use crate::confirm;
use crate::hints::hint_if;
use crate::options::GlobalOptions;

const BRIEF_COLUMNS: usize = 5;

#[derive(Debug, Subcommand)]
pub(crate) enum NodeAction {
    /// Add a store node.
    ///
    /// Start the new node with an empty data directory first. It joins as a learner, receives a copy of the
    /// data, and becomes a voter once it has caught up.
    Add {
        /// Node name, as in its certificate.
        name: String,
        /// Address of the new node (HOST:PORT), as in its node file.
        #[arg(value_parser = peer_address)]
        address: String,
        /// Keep the node as a non-voting learner until you run `promote`.
        #[arg(long)]
        learner: bool,
    },
    /// Promote a learner to a voter once it has caught up.
    Promote {
        /// Node name.
        name: String,
    },
    /// Remove a store node permanently.
    ///
    /// The node does not need to be running. If it is running, it shuts down. Its data directory cannot be
    /// reused.
    Remove {
        /// Node name.
        name: String,
        /// Skip the confirmation prompt (shown only in a terminal).
        #[arg(long)]
        yes: bool,
    },
    /// Replace a failed store node.
    ///
    /// Start the new node with an empty data directory first. The old node's data directory cannot be reused.
    Replace {
        /// Name of the node to replace.
        name: String,
        /// Address of the new node (HOST:PORT), as in its node file.
        #[arg(value_parser = peer_address)]
        address: String,
        /// Name of the new node [default: the old node's name].
        #[arg(long, value_name = "NAME")]
        with: Option<String>,
        /// Skip the confirmation prompt (shown only in a terminal).
        #[arg(long)]
        yes: bool,
    },
    /// Change the address of a store node.
    ///
    /// Start the node at the new address first, with its existing data directory.
    Move {
        /// Node name.
        name: String,
        /// New address (HOST:PORT), as in the node file.
        #[arg(value_parser = peer_address)]
        address: String,
    },
    /// Transfer leadership to a store node.
    Lead {
        /// Node name.
        name: String,
    },
}

pub(super) async fn run(
    global: &GlobalOptions,
    configured: &StoreAccess,
    action: &NodeAction,
) -> Result<String, Failure> {
    // Use all members, since the nodes in the profile may be the ones being removed.
    let request = v1::ListStoreNodesRequest { stale: true };
    let before = configured
        .call(async |mut store| store.list_store_nodes(request).await)
        .await?
        .nodes;
    let access = &configured.with_nodes(before.iter().map(|node| node.address.clone()));

    let (outcome, mut change) = carry_out(access, action).await?;
    if !matches!(action, NodeAction::Lead { .. }) && !configured.is_renewing() {
        let unlisted = unlisted_warning(configured.addresses(), &change.nodes);
        change.warnings.extend(unlisted);
    }
    for warning in &change.warnings {
        output::eprint(format_args!("warning: {warning}"));
    }

    global.render(&Wire(change), |Wire(change)| {
        let already = if change.changed {
            ""
        } else {
            " (no change needed)"
        };
        let nodes = global.layout(&rows(&change.nodes), BRIEF_COLUMNS);
        format!("{outcome}{already}\n{nodes}")
    })
}

/// Returns the outcome in words too.
async fn carry_out(
    access: &StoreAccess,
    action: &NodeAction,
) -> Result<(String, v1::MemberChange), Failure> {
    Ok(match action {
        NodeAction::Add {
            name,
            address,
            learner,
        } => {
            let change = add(access, name, address, *learner).await?;
            let is_learner = change
                .nodes
                .iter()
                .any(|node| node.name == *name && node.role == "learner");
            let role = if is_learner { "learner" } else { "voter" };
            (format!("{name} is a {role}"), change)
        }
        NodeAction::Promote { name } => {
            (format!("{name} is a voter"), promote(access, name).await?)
        }
        NodeAction::Remove { name, yes } => (
            format!("{name} is removed"),
            remove(access, name, *yes).await?,
        ),
        NodeAction::Replace {
            name,
            address,
            with,
            yes,
        } => {
            let new_name = with.as_ref().unwrap_or(name);
            let change = replace(access, name, new_name, address, *yes).await?;
            (
                format!("{name} is replaced by {new_name} at {address}"),
                change,
            )
        }
        NodeAction::Move { name, address } => {
            let request = v1::MoveMemberRequest {
                name: name.clone(),
                address: address.clone(),
            };
            let change = complete(access, async |mut store| {
                store.move_member(request.clone()).await
            })
            .await?;
            (format!("{name} is at {address}"), change)
        }
        NodeAction::Lead { name } => (
            format!("{name} is the leader"),
            transfer_leadership(access, name).await?,
        ),
    })
}

async fn add(
    access: &StoreAccess,
    name: &str,
    address: &str,
    as_learner: bool,
) -> Result<v1::MemberChange, Failure> {
    let request = v1::AddMemberRequest {
        name: name.to_owned(),
        address: address.to_owned(),
    };
    let added = complete(access, async |mut store| {
        store.add_member(request.clone()).await
    })
    .await?;
    if as_learner {
        return Ok(added);
    }

    let promoted = promote(access, name).await.map_err(|failure| Failure {
        message: format!(
            "{failure}\n{name} is still a learner; run this command again or remove the node"
        ),
        ..failure
    })?;
    Ok(v1::MemberChange {
        changed: added.changed || promoted.changed,
        ..promoted
    })
}

async fn remove(access: &StoreAccess, name: &str, yes: bool) -> Result<v1::MemberChange, Failure> {
    let request = |dry_run| v1::RemoveMemberRequest {
        name: name.to_owned(),
        dry_run,
    };
    let plan = check(access, async |mut store| {
        store.remove_member(request(true)).await
    })
    .await?;
    if plan.changed {
        confirm::plan(&removal_plan(name, &plan.nodes), yes)?;
    }

    complete(access, async |mut store| {
        store.remove_member(request(false)).await
    })
    .await
}

async fn replace(
    access: &StoreAccess,
    name: &str,
    new_name: &str,
    address: &str,
    yes: bool,
) -> Result<v1::MemberChange, Failure> {
    let request = |dry_run| v1::ReplaceMemberRequest {
        name: name.to_owned(),
        new_name: new_name.to_owned(),
        address: address.to_owned(),
        dry_run,
    };
    let planned = check(access, async |mut store| {
        store.replace_member(request(true)).await
    })
    .await?;
    if planned.changed {
        let plan = format!(
            "{new_name} at {address} will receive a copy of the data and replace {name}. The old data \
             directory of {name} cannot be reused."
        );
        confirm::plan(&plan, yes)?;
    }

    complete(access, async |mut store| {
        store.replace_member(request(false)).await
    })
    .await
}

async fn transfer_leadership(
    access: &StoreAccess,
    name: &str,
) -> Result<v1::MemberChange, Failure> {
    let request = v1::MoveLeadershipRequest {
        name: name.to_owned(),
    };
    complete(access, async |mut store| {
        store.move_leadership(request.clone()).await
    })
    .await
}

async fn promote(access: &StoreAccess, name: &str) -> Result<v1::MemberChange, Failure> {
    let request = v1::PromoteMemberRequest {
        name: name.to_owned(),
    };
    complete(access, async |mut store| {
        store.promote_member(request.clone()).await
    })
    .await
}

type ChangeResult = Result<Response<v1::MemberChange>, Status>;

/// Repeats a call until its change is complete.
async fn complete(
    access: &StoreAccess,
    rpc: impl AsyncFn(MembersClient<StoreChannel>) -> ChangeResult,
) -> Result<v1::MemberChange, Failure> {
    let poller = Poller::start();
    let mut changed = false;
    loop {
        let change = call(access, &rpc).await?;
        changed |= change.changed;
        if change.waits_for.is_empty() {
            return Ok(v1::MemberChange { changed, ..change });
        }
        poller.wait(&change.waits_for).await?;
    }
}

/// Repeats a dry run until it is known whether there is anything to change.
async fn check(
    access: &StoreAccess,
    rpc: impl AsyncFn(MembersClient<StoreChannel>) -> ChangeResult,
) -> Result<v1::MemberChange, Failure> {
    let poller = Poller::start();
    loop {
        let plan = call(access, &rpc).await?;
        if plan.changed || plan.waits_for.is_empty() {
            return Ok(plan);
        }
        poller.wait(&plan.waits_for).await?;
    }
}

async fn call(
    access: &StoreAccess,
    rpc: &impl AsyncFn(MembersClient<StoreChannel>) -> ChangeResult,
) -> Result<v1::MemberChange, AdminError> {
    retry_during_election(async || {
        access
            .call_on(async |channel| rpc(MembersClient::new(channel)).await)
            .await
    })
    .await
}

/// Describes the effect of removing a node.
fn removal_plan(name: &str, nodes: &[v1::StoreNodeInfo]) -> String {
    let is_leader = nodes
        .iter()
        .any(|node| node.name == name && node.role == "leader");
    let first = if is_leader {
        "transfer leadership, "
    } else {
        ""
    };

    let voters: Vec<_> = nodes
        .iter()
        .filter(|node| node.name != name && node.role != "learner")
        .collect();
    let spare = voters
        .iter()
        .filter(|node| node.reachable)
        .count()
        .saturating_sub(voters.len() / 2 + 1);
    let names: Vec<&str> = voters.iter().map(|node| node.name.as_str()).collect();
    format!(
        "{name} will {first}leave the store and shut down. Its data directory cannot be reused, and its machine's \
         certificate and profiles are revoked. Remaining voters: {}. The store can tolerate losing {spare} more of them.",
        names.join(", ")
    )
}

/// Warns if the profile omits some members. Profiles with offline certificates do not learn them.
fn unlisted_warning(configured: &[String], nodes: &[v1::StoreNodeInfo]) -> Option<String> {
    let all: Vec<&String> = nodes.iter().map(|node| &node.address).collect();
    all.iter()
        .any(|address| !configured.contains(address))
        .then(|| format!("update the list of store nodes in admin profiles: store = {all:?}"))
}

pub(super) async fn list(global: &GlobalOptions, access: &StoreAccess) -> Result<String, Failure> {
    let request = v1::ListStoreNodesRequest {
        stale: global.stale,
    };
    let response = access
        .call(async |mut store| store.list_store_nodes(request).await)
        .await?;

    let hint = "warning: the responding node has no leader, so this list may be out of date";
    hint_if(
        response.nodes.iter().all(|node| node.role != "leader"),
        Some(hint.to_owned()),
    );

    let mut nodes = response.nodes;
    if let Some(name) = global.selection.name() {
        // While a node is being replaced, two have its name.
        nodes.retain(|node| node.name.eq_ignore_ascii_case(name));
        nodes = Vec::from_iter(nodes.into_iter().max_by_key(|node| node.reachable));
    }
    global.render_messages(&nodes, |nodes| global.layout(&rows(nodes), BRIEF_COLUMNS))
}

fn rows(nodes: &[v1::StoreNodeInfo]) -> Table {
    let mut rows = table([
        "node",
        "address",
        "role",
        "reachable",
        "version",
        "raft id",
        "matched index",
    ]);
    for node in nodes {
        rows.add_row([
            node.name.clone(),
            node.address.clone(),
            node.role.clone(),
            yes_no(node.reachable),
            dash_if_empty(&node.version),
            node.raft_id.to_string(),
            node.matched_index.to_string(),
        ]);
    }
    rows
}
