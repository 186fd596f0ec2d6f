//! The checks of a store node or a frontend on this machine, by its file. They need neither the process nor a profile.

pub(super) mod disk;
mod links;
mod port;
pub(super) mod reach;
mod session;

use std::path::Path;

use leasehold_proto::identity::Role;
use leasehold_proto::tls::{ExpectedServer, Security, SecurityConfig};
use leasehold_store::service::StoreConfig;

use super::certificate;
use super::report::{Check, Report, Verdict, finding};
use crate::commands::frontend_status;
use crate::config::{AnyConfig, FrontendFile};
use port::{Holder, Port};

/// Makes all checks of the node with this file.
pub(super) async fn examine(file: &Path, report: &mut Report) {
    let shown = file.display().to_string();
    let verdict = match AnyConfig::load(file) {
        Ok(AnyConfig::Store(store)) => return store_node(file, &store.process, report).await,
        Ok(AnyConfig::Frontend(config)) => return frontend(file, &config, report).await,
        Ok(_) => finding(
            "not a store node or frontend file",
            "specify a file with a [store] or [frontend] table; pass a profile with -c",
        ),
        Err(_)
            if std::fs::File::open(file).is_err_and(|e| e.kind() == std::io::ErrorKind::PermissionDenied) =>
        {
            Verdict::Unchecked("permission denied; run this as root, or as the node's user".to_owned())
        }
        Err(errors) => {
            finding(errors.to_string(), format!("edit it until `leasehold config check {shown}` passes"))
        }
    };
    report.add(&shown, Check::File, vec![verdict]);
}

async fn store_node(file: &Path, config: &StoreConfig, report: &mut Report) {
    let name = &config.name;
    let security = certificates(&config.security, (&config.cluster, Role::Store, name), report);
    let port = Port { role: Role::Store, address: config.listen, file };
    let holder = port.holder();
    report.add(name, Check::Port, port.judge(&holder));
    let measured = disk::gather(&config.data_dir).await;
    report.add(name, Check::Disk, disk::judge(&measured, &config.data_dir, config.timing.write_allowed()));
    // A node that runs must also be found at the address that the others know it by.
    let nodes = config.nodes.iter().filter(|node| node.name != *name || holder == Holder::Own);
    let nodes = nodes.map(|node| (node.address.as_str(), ExpectedServer::store(&config.cluster, &node.name)));
    report.add(name, Check::Reach, reach::examine(security.as_ref(), nodes.collect()).await);
}

async fn frontend(file: &Path, config: &FrontendFile, report: &mut Report) {
    let name = config.name.as_str();
    let security = certificates(&config.security, (&config.cluster, Role::Frontend, name), report);
    let budget = match &config.status_socket {
        Some(socket) => Some(frontend_status::ask(socket).await),
        None => None,
    };
    let port = Port { role: Role::Frontend, address: config.listen.into(), file };
    let holder = port.holder();
    let mut of_port = port.judge(&holder);
    of_port.extend(links::judge_port(config));
    report.add(name, Check::Port, of_port);
    report.add(name, Check::Process, session::judge(budget.as_ref(), &holder));
    if !config.interfaces.is_empty() {
        let interfaces = links::gather(&config.interfaces);
        report.add(name, Check::Interfaces, links::judge_states(&interfaces));
        report.add(name, Check::Groups, links::judge_groups(&interfaces, holder == Holder::Own));
    }
    // Only clients without a relay take places in the table.
    if config.interfaces.iter().any(|interface| interface.link.is_some()) {
        report.add(name, Check::Neighbours, vec![links::judge_neighbours(links::neighbours())]);
    }
    let nodes =
        config.store.iter().map(|address| (address.as_str(), ExpectedServer::any_store(&config.cluster)));
    report.add(name, Check::Reach, reach::examine(security.as_ref(), nodes.collect()).await);
}

/// Checks a node's certificates, and returns them if they can be loaded.
fn certificates(
    config: &SecurityConfig,
    (cluster, role, name): (&str, Role, &str),
    report: &mut Report,
) -> Option<Security> {
    let security = config.open();
    let verdicts = match (&security, config) {
        (Err(error), _) => vec![certificate::unusable(error)],
        (Ok(security), SecurityConfig::Tls(files)) => {
            let wanted = format!("leasehold://{cluster}/{role}/{name}");
            let loaded = certificate::gather(security, Some(files));
            loaded.map(|loaded| certificate::judge(&loaded, Some(&wanted))).unwrap_or_default()
        }
        (Ok(_), SecurityConfig::InsecureLoopback) => vec![finding(
            "`insecure_loopback` lets any local user impersonate a node or an administrator",
            "in production, replace it with the [tls] table that `leasehold certs issue` prints",
        )],
    };
    report.add(name, Check::Certificates, verdicts);
    security.ok()
}
