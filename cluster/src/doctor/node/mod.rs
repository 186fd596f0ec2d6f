//! Checks a local store node or frontend using its node file. Needs neither a running process nor a profile.

pub(super) mod disk;
mod https;
mod links;
mod port;
pub(super) mod reach;
mod session;

use std::path::Path;

use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::tls::{ExpectedServer, Security, SecurityConfig};

use super::certificate;
use super::report::{Check, Report, Verdict, finding};
use crate::commands::frontend_status;
use crate::config::{AnyConfig, FrontendFile, StoreFile};
use port::{Port, PortOwner};

/// Runs all checks for the node that `file` configures.
pub(super) async fn check(file: &Path, report: &mut Report) {
    let label = file.display().to_string();
    let verdict = match AnyConfig::load(file) {
        Ok(AnyConfig::Store(store)) => return check_store_node(file, &store, report).await,
        Ok(AnyConfig::Frontend(config)) => return check_frontend(file, &config, report).await,
        Ok(_) => finding(
            "not a store node or frontend file",
            "specify a file with a [store] or [frontend] table; pass a profile with -c",
        ),
        Err(_)
            if std::fs::File::open(file)
                .is_err_and(|e| e.kind() == std::io::ErrorKind::PermissionDenied) =>
        {
            Verdict::Unchecked(
                "permission denied; run this as root, or as the node's user".to_owned(),
            )
        }
        Err(errors) => finding(
            errors.to_string(),
            format!("edit it until `leasehold config check {label}` passes"),
        ),
    };
    report.add(&label, Check::File, vec![verdict]);
}

async fn check_store_node(file: &Path, store: &StoreFile, report: &mut Report) {
    let config = &store.process;
    let name = &config.name;
    let security = check_certificates(
        &config.security,
        (&config.cluster, Role::Store, name),
        report,
    );

    let port = Port {
        role: Role::Store,
        address: config.listen,
        file,
    };
    let owner = port.owner();
    let mut port_verdicts = port.check(&owner);
    if let Some(http) = &store.http {
        let port = Port {
            address: http.listen,
            ..port
        };
        match port.owner() {
            // Report a stopped node only once.
            PortOwner::Unbound if owner != PortOwner::ThisNode => {}
            http_owner => port_verdicts.extend(port.check(&http_owner)),
        }
        port_verdicts.extend(https::check(http, security.as_ref()));
    }
    report.add(name, Check::Port, port_verdicts);

    let measurement = disk::gather(&config.data_dir).await;
    report.add(
        name,
        Check::Disk,
        disk::check(
            &measurement,
            &config.data_dir,
            config.timing.max_write_latency(),
        ),
    );

    // A running node must also be reachable at the address that its peers use.
    let nodes = config
        .nodes
        .iter()
        .filter(|node| node.name != *name || owner == PortOwner::ThisNode);
    let nodes = nodes.map(|node| {
        (
            node.address.as_str(),
            ExpectedServer::store(&config.cluster, &node.name),
        )
    });
    report.add(
        name,
        Check::Reach,
        reach::check(security.as_ref(), nodes.collect()).await,
    );
}

async fn check_frontend(file: &Path, config: &FrontendFile, report: &mut Report) {
    let name = config.name.as_str();
    let security = check_certificates(
        &config.security,
        (&config.cluster, Role::Frontend, name),
        report,
    );

    let budget = match &config.status_socket {
        Some(socket) => Some(frontend_status::query(socket).await),
        None => None,
    };

    let port = Port {
        role: Role::Frontend,
        address: config.listen.into(),
        file,
    };
    let owner = port.owner();
    let mut port_verdicts = port.check(&owner);
    port_verdicts.extend(links::check_port(config));
    report.add(name, Check::Port, port_verdicts);

    report.add(
        name,
        Check::Process,
        session::check(budget.as_ref(), &owner),
    );

    if !config.interfaces.is_empty() {
        let interfaces = links::gather(&config.interfaces);
        report.add(name, Check::Interfaces, links::check_states(&interfaces));
        report.add(
            name,
            Check::Groups,
            links::check_groups(&interfaces, owner == PortOwner::ThisNode),
        );
    }

    // Only directly attached clients use neighbour table entries.
    if config
        .interfaces
        .iter()
        .any(|interface| interface.link.is_some())
    {
        report.add(
            name,
            Check::Neighbours,
            vec![links::check_neighbours(links::neighbours())],
        );
    }

    let nodes = config
        .store
        .iter()
        .map(|address| (address.as_str(), ExpectedServer::any_store(&config.cluster)));
    report.add(
        name,
        Check::Reach,
        reach::check(security.as_ref(), nodes.collect()).await,
    );
}

/// Checks a node's certificates, and returns them if they can be loaded.
fn check_certificates(
    config: &SecurityConfig,
    (cluster, role, name): (&str, Role, &str),
    report: &mut Report,
) -> Option<Security> {
    let security = config.open();
    let verdicts = match (&security, config) {
        (Err(error), _) => vec![certificate::unusable(error)],
        (Ok(security), SecurityConfig::Tls(files)) => {
            let expected_identity = format!("leasehold://{cluster}/{role}/{name}");
            let loaded = certificate::gather(security, Some(files));
            loaded
                .map(|loaded| certificate::check(&loaded, Some(&expected_identity)))
                .unwrap_or_default()
        }
        (Ok(_), SecurityConfig::InsecureLoopback) => vec![finding(
            "`insecure_loopback` lets any local user impersonate a node or an administrator",
            "in production, replace it with the [tls] table that `leasehold certs issue --dir \
             CA_DIR --role ROLE --name NAME` prints",
        )],
    };

    report.add(name, Check::Certificates, verdicts);
    security.ok()
}
