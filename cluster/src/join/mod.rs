//! `leasehold join`: exchanges a token for a certificate, and writes the node file or profile.
//!
//! The store does the rest: it adds a frontend to the network, and admits a store node once that is running.

mod arguments;
mod destination;
mod local_admin;
mod machine;
mod settings;

use std::net::Ipv6Addr;
use std::path::Path;

use leasehold_client::Contexts;
use leasehold_client::network::active_network;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::{output, progress, runtime};
use leasehold_config::PACKAGE_DIR;
use leasehold_frontend::io::InterfaceName;
use leasehold_model::network::Network;
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::{Identity, Role};
use leasehold_proto_grpc::tls;
use leasehold_proto_grpc::token::Token;

use crate::config::StoreFile;
use crate::setup::address::own_host_names;
use crate::setup::node_files::NodeFiles;
use crate::setup::services::{self, open_profile, shell_quote, wait_for};
pub(crate) use arguments::JoinCommand;
use destination::Destination;

pub(crate) fn run(command: &JoinCommand) -> Result<(), Failure> {
    if command.local_admin {
        let dir = command.dir.as_deref().unwrap_or(Path::new(PACKAGE_DIR));
        return output::print(local_admin::install(dir)?);
    }

    let tokens = command.tokens()?;
    if command.start {
        services::require_systemd()?;
    }
    tokens.iter().try_for_each(|token| run_with(command, token))
}

fn run_with(command: &JoinCommand, token: &Token) -> Result<(), Failure> {
    let role = token.role;
    let dir = match &command.dir {
        Some(dir) => dir.clone(),
        None if role.is_node() => PACKAGE_DIR.into(),
        None => Contexts::for_user()?.profile_dir(&token.ca_hash),
    };
    let to = Destination::open(dir, token)?;

    let file = to.file(role);
    let is_new = !file.exists();
    let is_repeated = to.is_complete();
    let done = if is_repeated {
        format!(
            "Nothing was changed, because this token was already used here. To change settings, edit {}. An expired \
             or revoked certificate needs a new token.",
            file.display()
        )
    } else {
        to.check_replaceable()?;
        join(command, &to)?;
        match is_new {
            true => format!("Wrote {}.", file.display()),
            false => "The key and certificate were replaced; no restart is needed.".to_owned(),
        }
    };
    to.remove_staging();

    let identity = to
        .material(role)
        .map_err(Failure::other)?
        .identity()
        .clone();
    output::print(format!(
        "Joined cluster `{}` as {role} `{}`. {done}",
        identity.cluster(),
        identity.name()
    ))?;

    let keeps_admin = is_repeated && to.file(Role::Admin).exists();
    if role == Role::Store && !keeps_admin && !local_admin::has_other_admin(&to.dir) {
        // The node itself works without it.
        match local_admin::install(&to.dir) {
            Ok(message) => output::print(message)?,
            Err(failure) => output::eprint(format_args!(
                "warning: no admin profile was written: {failure}\nFix that, then run `leasehold join --local-admin`."
            )),
        }
    }

    if command.start {
        start(&to, &identity)
    } else if is_new || !role.is_node() {
        output::print(format!(
            "\nNext:\n  {}",
            next_step(command, &to, &identity)?
        ))
    } else {
        Ok(())
    }
}

/// Uses the token and writes the files.
fn join(command: &JoinCommand, to: &Destination<'_>) -> Result<(), Failure> {
    let role = to.token.role;
    let file = to.file(role);
    let address = match role {
        Role::Store if file.exists() => {
            StoreFile::load(&file)
                .map_err(|e| Failure::new(ExitKind::Configuration, e))?
                .process
                .advertise
        }
        Role::Store => machine::store_address(command.address.clone(), &to.token.store)?,
        _ => String::new(),
    };

    let joined = redeem(command, to, &address)?;
    let v1::ClusterFiles {
        members: mut stores,
        crl,
        ..
    } = joined.cluster_files.clone().unwrap_or_default();
    if role == Role::Store {
        stores.retain(|node| node.name != joined.name);
        stores.push(v1::StoreMember {
            name: joined.name.clone(),
            address: address.clone(),
        });
    }

    let is_packaged = to.dir == Path::new(PACKAGE_DIR);
    // Nodes in other directories often share a machine, where their metrics ports would clash.
    let metrics = command
        .metrics
        .or(is_packaged.then_some(Ipv6Addr::LOCALHOST.into()));
    let texts = NodeFiles {
        cluster: &joined.cluster,
        stores: &stores,
        metrics,
        http: command.http.unwrap_or_default(),
        is_packaged,
        has_crl: !crl.is_empty(),
        bootstrap_until: None,
    };

    if !joined.viewer_certificate.is_empty() {
        to.install(Role::Viewer, &joined, &texts.profile(Role::Viewer))?;
    }
    if file.exists() {
        return to.install(role, &joined, "");
    }

    let text = match role {
        Role::Store => {
            if let Some(hint) = texts.http.login_hint(&address) {
                output::eprint(hint);
            }
            let defaults = texts.store(&joined.name, &address);
            settings::adopt(&defaults, joined.settings.as_ref(), role, &file)?
        }
        Role::Frontend => {
            let defaults = frontend_file(command, to, &texts, &joined.name)?;
            settings::adopt(&defaults, joined.settings.as_ref(), role, &file)?
        }
        _ => texts.profile(role),
    };
    to.install(role, &joined, &text)?;

    if let Some(settings) = &joined.settings {
        settings::report_remaining_steps(settings, role, &file);
    }
    Ok(())
}

fn redeem(
    command: &JoinCommand,
    to: &Destination<'_>,
    address: &str,
) -> Result<v1::Joined, Failure> {
    let request = v1::JoinRequest {
        role: to.token.role.to_string(),
        name: command.name.clone().unwrap_or_default(),
        csr: to.signing_request(to.token.role)?,
        viewer_csr: if to.needs_viewer() {
            to.signing_request(Role::Viewer)?
        } else {
            Vec::new()
        },
        address: address.to_owned(),
        host_names: if to.token.role == Role::Store {
            own_host_names(address)
        } else {
            Vec::new()
        },
        ..Default::default()
    };

    let exchange = progress::with_spinner("waiting for the store", tls::join(to.token, request));
    runtime()?.block_on(exchange).map_err(|status| {
        // The token may have been used, so keep the keys for another attempt.
        if status.code() == tonic::Code::Unavailable {
            return Failure::new(ExitKind::Unreachable, status.message());
        }
        to.discard_unused_keys();
        Failure::new(ExitKind::Refused, status.message())
    })
}

/// Chooses the interfaces from the active network, and reports what the frontend will serve.
fn frontend_file(
    command: &JoinCommand,
    to: &Destination<'_>,
    texts: &NodeFiles<'_>,
    name: &str,
) -> Result<String, Failure> {
    let profile = to.file(Role::Viewer);
    let access = open_profile(&profile)?.wait_for_start();
    let network = runtime()?.block_on(active_network(&access)).map_err(|error| {
        let remedy = "If that profile is obsolete, delete it and its directory. Then run this command again.";
        Failure::new(ExitKind::Unreachable, format!("{}: {error}\n{remedy}", profile.display()))
    })?;
    let network = network.and_then(|network| Network::from_wire(&network).ok());

    let attached =
        machine::attached_interfaces(command, network.as_ref().map_or(&[][..], |n| &n.links[..]));
    let relayed = command.relay_interface.as_ref().map(InterfaceName::as_str);

    let mut served: Vec<String> = attached
        .iter()
        .map(|(interface, _)| format!("clients on {interface}"))
        .collect();
    served.push(match relayed {
        Some(interface) => format!("relays on {interface}"),
        None if attached.is_empty() => "only relays".to_owned(),
        None => "but no relays".to_owned(),
    });
    output::eprint(format_args!(
        "{name} will serve {}. To change this, edit [[interface]] in its node file.",
        served.join(", ")
    ));

    if network.is_some_and(|network| {
        network
            .listed_frontends()
            .iter()
            .all(|other| other.as_str() != name)
    }) {
        output::eprint(format_args!(
            "warning: every relationship already has two frontends, so {name} is idle until you add it to the \
             network file"
        ));
    }
    Ok(texts.frontend(name, &attached, relayed))
}

fn next_step(
    command: &JoinCommand,
    to: &Destination<'_>,
    identity: &Identity,
) -> Result<String, Failure> {
    let role = identity.role();
    let file = to.file(role);
    let quoted = shell_quote(&file.display().to_string());
    let example = if role == Role::Routes {
        "routes --once"
    } else {
        "status"
    };
    Ok(if role.is_node() && to.dir == Path::new(PACKAGE_DIR) {
        format!("systemctl enable --now leasehold-{role}")
    } else if role.is_node() {
        format!("leasehold {role} -c {quoted} &")
    } else if command.dir.is_some() {
        format!("leasehold -c {quoted} {example}")
    } else {
        match Contexts::for_user()?.adopt(identity.cluster(), &file)? {
            name if Contexts::selected()?.as_ref() == Some(&name) => format!("leasehold {example}"),
            name => format!("leasehold --context {name} {example}"),
        }
    })
}

fn start(to: &Destination<'_>, identity: &Identity) -> Result<(), Failure> {
    let unit = format!("leasehold-{}", identity.role());
    let name = identity.name();
    let failed = |what: &str| {
        Failure::other(format!(
            "{name} {what}; check `journalctl -u {unit}` and `leasehold doctor`"
        ))
    };

    if !services::enable(&[unit.as_str()]) {
        return Err(failed("failed to start"));
    }
    let access = open_profile(&to.file(Role::Viewer))?;

    if identity.role() == Role::Frontend {
        let is_up = wait_for(async || {
            let request = v1::ListFrontendsRequest {
                stale: false,
                latest: false,
            };
            let all = access
                .call(async |mut store| store.list_frontends(request).await)
                .await
                .ok()?;
            all.frontends
                .into_iter()
                .find(|found| found.name == name && found.current && found.live)
        });
        is_up.ok_or_else(|| failed("is running, but has not connected to the store yet"))?;
        return output::print(format!("{name} is up."));
    }

    let voters = wait_for(async || {
        let request = v1::ListStoreNodesRequest { stale: false };
        let all = access
            .call(async |mut store| store.list_store_nodes(request).await)
            .await
            .ok()?;
        let voters: Vec<_> = all
            .nodes
            .into_iter()
            .filter(|node| node.role != "learner")
            .collect();
        voters
            .iter()
            .any(|node| node.name == name && node.reachable)
            .then_some(voters.len())
    });
    let voters = voters.ok_or_else(|| {
        failed("is not a voter yet: it is still catching up, or the leader cannot reach it")
    })?;

    let advice = if voters.is_multiple_of(2) {
        " Add another, because an even number adds no fault tolerance."
    } else {
        ""
    };
    output::print(format!(
        "{name} is one of {voters} voting store nodes.{advice}"
    ))
}
