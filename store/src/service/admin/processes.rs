//! Self-reported process information, and warnings about reported problems and mixed releases.

use leasehold_proto::process::PREVIOUS_RELEASE;
use leasehold_proto::process::release_order;
use leasehold_proto::types::FrontendId;
use leasehold_proto::v1::{HeardProcess, ProcessInfo, Warning, WarningCode};
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::process::unix_ms;

use super::errors::name_list;
use super::shared_settings;
use super::view::Processes;
use crate::replica::Replica;

fn reachable_frontends(replica: &Replica) -> Processes {
    let reachable = replica
        .frontend_processes
        .iter()
        .filter(|(name, _)| replica.manager.is_connected(name));
    reachable
        .map(|(name, process)| (name.to_string(), process.clone()))
        .collect()
}

/// Lists the store nodes and reachable frontends. The clock of this node, `own`, is read here, because a hung disk
/// can delay its own report.
pub(super) fn reachable(replica: &Replica, mut nodes: Processes, own: &str) -> Vec<HeardProcess> {
    if let Some(own) = nodes.get_mut(own) {
        own.unix_ms = unix_ms();
    }

    let with_role = |role: Role, processes: Processes| {
        processes.into_iter().map(move |(name, info)| HeardProcess {
            role: role.to_string(),
            name,
            // Viewers may not see the paths, servers and digests in the settings.
            info: Some(ProcessInfo {
                settings: None,
                ..info
            }),
        })
    };
    with_role(Role::Store, nodes)
        .chain(with_role(Role::Frontend, reachable_frontends(replica)))
        .collect()
}

/// Warnings about the store nodes and reachable frontends.
pub(super) fn warnings(replica: &Replica, nodes: &Processes) -> Vec<Warning> {
    let frontends = reachable_frontends(replica);
    let all = nodes.iter().chain(&frontends);
    let problems = all.flat_map(|(name, process)| {
        process.coded_problems.iter().map(move |p| Warning {
            code: p.code,
            subject: name.clone(),
            text: format!("{name}: {}", p.text),
        })
    });

    let mixed = mixed_releases(nodes, &frontends)
        .map(|text| Warning::new(WarningCode::UpgradeIncomplete, text));
    problems
        .chain(shared_settings::warnings(nodes))
        .chain(shared_settings::warnings(&frontends))
        .chain(mixed)
        .chain(outdated_frontends(replica))
        .collect()
}

/// One warning for each frontend that is refused for its release.
fn outdated_frontends(replica: &Replica) -> impl Iterator<Item = Warning> {
    let is_missing = |name: &&FrontendId| {
        replica.machine.is_configured(name) && !replica.manager.is_connected(name)
    };
    replica
        .outdated_frontends
        .iter()
        .filter(is_missing)
        .map(|name| Warning {
            code: WarningCode::ReleaseUnsupported.into(),
            subject: name.to_string(),
            text: format!("{name} is refused because it runs a release before {PREVIOUS_RELEASE}"),
        })
}

/// Advises what to upgrade next if the processes run different releases.
fn mixed_releases(nodes: &Processes, frontends: &Processes) -> Option<String> {
    let versions = nodes
        .values()
        .chain(frontends.values())
        .map(|process| &process.version);
    let newest = versions.max_by_key(|version| release_order(version))?;

    let behind = |processes: &Processes| {
        let older = processes
            .iter()
            .filter(|(_, process)| !process.version.is_empty() && process.version != *newest);
        older
            .map(|(name, process)| format!("{name} ({})", process.version))
            .collect::<Vec<_>>()
    };
    let join = |names: &[String]| name_list(&names.iter().map(String::as_str).collect::<Vec<_>>());

    let old_nodes = behind(nodes);
    let old_frontends = behind(frontends);
    if old_nodes.is_empty() {
        let next = || {
            format!(
                "not all frontends run {newest}: upgrade {}, one at a time",
                join(&old_frontends)
            )
        };
        return (!old_frontends.is_empty()).then(next);
    }

    let advice = if old_frontends.len() < frontends.len() {
        "A frontend is newer than these nodes and may be rejected: upgrade the nodes before any other \
         frontend"
    } else {
        "Upgrade them before any frontend"
    };
    Some(format!(
        "not all store nodes run {newest}: {}. {advice}",
        join(&old_nodes)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mixed_release_warning_names_what_to_upgrade_next() {
        let of = |name: &str, versions: [&str; 2]| -> Processes {
            let process = |version: &str| ProcessInfo {
                version: version.to_owned(),
                ..Default::default()
            };
            (1..)
                .zip(versions)
                .map(|(n, version)| (format!("{name}{n}"), process(version)))
                .collect()
        };
        let advice = |nodes, frontends| {
            mixed_releases(&of("s", nodes), &of("f", frontends)).unwrap_or_default()
        };

        let old = "0.9.0";
        let new = "0.10.0";
        assert_eq!(advice([old, old], [old, old]), "");
        assert_eq!(
            advice([new, old], [old, old]),
            "not all store nodes run 0.10.0: s2 (0.9.0). Upgrade them before any frontend"
        );
        assert!(advice([old, old], [new, old]).contains("A frontend is newer than these nodes"));
        assert_eq!(
            advice([new, new], [new, old]),
            "not all frontends run 0.10.0: upgrade f2 (0.9.0), one at a time"
        );
    }
}
