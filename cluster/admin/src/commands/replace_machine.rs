//! `leasehold replace-machine`: declares a lost machine's frontend down, and prints the `join` for its replacement.
//!
//! The operator names both processes. The store does not know which share a machine, and a wrong guess could declare
//! a frontend down that is still serving. The old store node stays a member until the new one has caught up.

use clap::Args;
use leasehold_client::health::Snapshot;
use leasehold_client::{AdminError, StoreAccess};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Role;
use serde::Serialize;

use super::token::{self, parse_secs};
use super::{frontend, pools};
use crate::confirm;
use crate::options::GlobalOptions;

/// More interfaces than this probably come from a pattern, which heartbeats do not show.
const INTERFACES_MAX: usize = 8;

#[derive(Args, Debug)]
pub(crate) struct ReplaceArguments {
    /// Names of the store node and the frontend that ran on the machine, or of the only one.
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
    /// Confirm that the machine is off or cannot reach any client (required without a terminal).
    #[arg(long)]
    i_made_sure: bool,
    /// How long the printed command is valid.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = parse_secs)]
    ttl: u32,
    /// Lifetime of the certificates, which are renewed halfway through.
    #[arg(long, value_name = "DURATION", default_value = "365d", value_parser = parse_secs)]
    cert_lifetime: u32,
}

#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error(
        "there is no store node or frontend `{0}`; see `leasehold nodes` and `leasehold frontends`. To add a machine, \
         use `leasehold token create`"
    )]
    Unknown(String),
    #[error(
        "{0} `{1}` is still in contact with the store; stop it, or wait a few seconds if it has just failed"
    )]
    Running(Role, String),
    #[error(
        "name at most one store node and one frontend, and repeat the command for each machine"
    )]
    SeveralMachines,
}

#[derive(Default, Serialize)]
struct Machine<'a> {
    node: Option<&'a str>,
    frontend: Option<&'a str>,
}

#[derive(Serialize)]
struct ReplacementView<'a> {
    #[serde(flatten)]
    machine: Machine<'a>,
    /// Epochs of the sessions that were declared down.
    sessions: Vec<u64>,
    store_token: Option<String>,
    frontend_token: Option<String>,
    /// Both of them, as arguments for `join`.
    tokens: Vec<String>,
    /// To be run on the new machine.
    command: String,
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    arguments: &ReplaceArguments,
) -> Result<String, Failure> {
    let cluster = Snapshot::fetch_with(access, v1::ListPoolsRequest::default())
        .await
        .map_err(with_quorum_advice)?;
    let machine =
        identify(&cluster, &arguments.names).map_err(|why| Failure::new(ExitKind::Refused, why))?;

    if !arguments.i_made_sure {
        confirm::safety_override(
            &global.store,
            &format!(
                "declare the machine of {} lost",
                arguments.names.join(" and ")
            ),
            "If it is still running and is only disconnected from the store, an address may be assigned twice. Make \
             sure that it is off or cannot reach any client",
        )?;
    }

    // Tokens come first, so that nothing changes on a site that cannot issue them.
    let store_token = create_token(access, arguments, Role::Store, machine.node).await?;
    let frontend_token = create_token(access, arguments, Role::Frontend, machine.frontend).await?;
    let tokens = Vec::from_iter(store_token.iter().chain(&frontend_token).cloned());

    let mut sessions = Vec::new();
    let mut options = String::new();
    if let Some(name) = machine.frontend {
        sessions = declare_down(access, &cluster, name).await?;
        options = interface_options(&cluster, name).unwrap_or_default();
    } else {
        warn_of_down_frontends(&cluster);
    }

    output::eprint("Revoked the old machine's certificates and profiles.");
    if machine.node.is_some() {
        output::eprint(
            "If its disk may be in other hands, run `leasehold certs rotate` once it is replaced.",
        );
    }

    output::eprint("Run this on the new machine, and keep it secret:");
    let view = ReplacementView {
        command: format!("leasehold join {}{options} --start", tokens.join(" ")),
        machine,
        sessions,
        store_token,
        frontend_token,
        tokens,
    };
    global.render(&view, |view| view.command.clone())
}

/// Revokes the process with this name, if the machine had one, and returns a token for its replacement.
async fn create_token(
    access: &StoreAccess,
    arguments: &ReplaceArguments,
    role: Role,
    name: Option<&str>,
) -> Result<Option<String>, AdminError> {
    let Some(name) = name else {
        return Ok(None);
    };

    let request = v1::CreateTokenRequest {
        role: role.to_string(),
        name: name.to_owned(),
        ttl_secs: arguments.ttl,
        uses: 1,
        certificate_secs: arguments.cert_lifetime,
        api: false,
        replaces: true,
    };
    Ok(Some(token::create(access, &request).await?.token))
}

fn with_quorum_advice(error: AdminError) -> Failure {
    let is_unavailable = matches!(error, AdminError::Unavailable { .. });
    let mut failure = Failure::from(error);
    if is_unavailable {
        failure.message += "\nIf the store has no quorum without that machine, run `leasehold recover --lost NODE` first.";
    }
    failure
}

/// Finds the named processes, which must be down. A name that has both roles stands for both.
fn identify<'a>(cluster: &Snapshot, names: &'a [String]) -> Result<Machine<'a>, Refusal> {
    let mut machine = Machine::default();
    for name in names {
        // The `_is_up` values are `None` if no process of that role has the name, and `Some(true)`
        // if any such process is up.
        let nodes = cluster.nodes.iter().filter(|node| node.name == *name);
        let node_is_up = nodes.map(|node| node.reachable).max();
        let sessions = cluster.frontends.iter().filter(|s| s.name == *name);
        let frontend_is_up = sessions.map(is_up).max();
        if node_is_up.or(frontend_is_up).is_none() {
            return Err(Refusal::Unknown(name.clone()));
        }

        for (role, is_up, found) in [
            (Role::Store, node_is_up, &mut machine.node),
            (Role::Frontend, frontend_is_up, &mut machine.frontend),
        ] {
            match is_up {
                Some(true) => return Err(Refusal::Running(role, name.clone())),
                Some(false) if found.is_some_and(|other| other != name) => {
                    return Err(Refusal::SeveralMachines);
                }
                Some(false) => *found = Some(name),
                None => {}
            }
        }
    }
    Ok(machine)
}

/// Includes frontends that have not had time to connect to a new leader.
fn is_up(session: &v1::FrontendInfo) -> bool {
    session.live || session.heard == Some(true)
}

/// Whether declaring the session down would have an effect.
fn is_undeclared(session: &v1::FrontendInfo) -> bool {
    !session.closed && !session.declared_down && (session.current || session.ranges_closed > 0)
}

async fn declare_down(
    access: &StoreAccess,
    cluster: &Snapshot,
    name: &str,
) -> Result<Vec<u64>, Failure> {
    if !cluster
        .frontends
        .iter()
        .any(|s| s.name == name && is_undeclared(s))
    {
        return Ok(Vec::new());
    }

    let epochs = frontend::declare_down(access, name, false).await?.epochs;

    let withheld = cluster.pools.iter().flat_map(|pool| &pool.withheld);
    let until = withheld
        .filter(|space| space.frontend == name)
        .map(|space| space.until_if_declared_ms)
        .max();
    let reopens = until.map(|ms| {
        let when = pools::when(ms, cluster.status.cluster_time_ms);
        format!(" Its last range reopens {when}.")
    });
    output::eprint(format_args!(
        "Declared {name} down.{}",
        reopens.unwrap_or_default()
    ));

    Ok(epochs)
}

fn warn_of_down_frontends(cluster: &Snapshot) {
    for session in cluster
        .frontends
        .iter()
        .filter(|s| s.current && !is_up(s) && is_undeclared(s))
    {
        output::eprint(format_args!(
            "warning: {} is down too; if it ran on that machine, repeat this command with both names",
            session.name
        ));
    }
}

/// The options that give a frontend its partner's interfaces. Its own were lost with its node file.
fn interface_options(cluster: &Snapshot, name: &str) -> Option<String> {
    let is_partner = |other: &str| {
        cluster.status.relationships.iter().any(|r| {
            let pair = [r.primary.as_str(), r.secondary.as_str()];
            pair.contains(&name) && pair.contains(&other)
        })
    };
    let partner = cluster
        .frontends
        .iter()
        .find(|s| s.current && is_up(s) && is_partner(&s.name))?;
    let clients = &partner.client_interfaces;
    let relays = &partner.relay_interfaces;

    // Another process reported these names, and they end up in a root shell.
    let is_plain = |name: &String| {
        !name.starts_with('-')
            && name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
    };
    if clients.len() > INTERFACES_MAX
        || relays.len() > 1
        || !clients.iter().chain(relays).all(is_plain)
    {
        output::eprint(format_args!(
            "warning: after joining, compare [[interface]] in the node files of {name} and {}",
            partner.name
        ));
        return None;
    }

    let clients = clients.iter().map(|name| format!(" --interface {name}"));
    let relays = relays
        .iter()
        .map(|name| format!(" --relay-interface {name}"));
    let options: String = clients.chain(relays).collect();
    if !options.is_empty() {
        output::eprint(format_args!(
            "The interfaces below are those of {}; change them if they differ.",
            partner.name
        ));
    }
    Some(options)
}
