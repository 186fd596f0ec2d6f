//! The warnings shown with the cluster's status, one sentence per problem.
//!
//! Only the leader receives heartbeats, so other nodes can warn only about store nodes.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_model::network::Network;
use leasehold_model::session::InterfaceHealth;
use leasehold_proto::types::{FrontendId, LinkId};
use leasehold_proto::v1::{Warning, WarningCode};
use leasehold_store_core::machine::{Machine, PoolFill, SessionView};
use leasehold_store_core::manager::{NEARLY_FULL_PERCENT, PartnerStatus};
use leasehold_store_raft::NodeMetrics;

use super::view::{Processes, is_reachable, relationships};
use super::{errors, processes};
use crate::replica::Replica;

/// Maximum number of pools or frontends listed individually.
const NAMES_SHOWN: usize = 10;

/// Returns all warnings, most important first. `older` lists the store nodes that are not upgraded yet.
pub(super) fn all(
    replica: &Replica,
    metrics: &NodeMetrics,
    nodes: &Processes,
    older: &[String],
) -> Vec<Warning> {
    let lost = data_loss(
        &replica.machine,
        replica.machine.network().map(AsRef::as_ref),
    );
    let mut warnings = coded(WarningCode::DataLoss, lost);
    warnings.extend(coded(
        WarningCode::DataLoss,
        metrics.rival.as_deref().map(errors::split_brain),
    ));
    warnings.extend(coded(
        WarningCode::NodesUnreachable,
        unreachable_nodes(metrics),
    ));
    warnings.extend(coded(
        WarningCode::ElectionBlocked,
        metrics.blocked.as_ref().map(ToString::to_string),
    ));

    if replica.manager.is_leading() {
        // After data loss, frontends are refused on purpose, and must not be restarted.
        if replica.machine.data_loss().is_empty() {
            warnings.extend(coded(
                WarningCode::RelationshipDown,
                unserved_relationships(replica),
            ));
        }
        warnings.extend(coded(WarningCode::LinkDown, unserved_links(replica)));
        warnings.extend(full_pools(replica));
        warnings.extend(coded(WarningCode::DnsUpdatesFailing, dns_failures(replica)));
        warnings.extend(replica.hook_warnings());
        warnings.extend(replica.lookup_warnings());
        warnings.extend(coded(
            WarningCode::DuplicateFrontend,
            duplicate_frontends(replica),
        ));
        warnings.extend(coded(
            WarningCode::RelaysUnrestricted,
            open_interfaces(replica),
        ));

        if let Some(network) = replica.machine.network() {
            warnings.extend(coded(
                WarningCode::UnknownLink,
                unknown_links(replica, network),
            ));
            // A spare link is no reason to report the cluster as unhealthy, unless there is no other.
            let unselectable = unselectable_links(replica, network);
            if unselectable.len() == network.links.len() {
                warnings.extend(coded(
                    WarningCode::UnknownLink,
                    unselectable.into_iter().take(1),
                ));
            }
        }
        if !older.is_empty() {
            warnings.push(Warning::new(
                WarningCode::UpgradeIncomplete,
                errors::older_members(older),
            ));
        }
    }

    warnings.extend(processes::warnings(replica, nodes));
    if replica.time() < replica.machine.grants_held_until() {
        // The restore has accounted for these leases, and another would only restart the wait.
        warnings.retain(|warning| warning.code() != WarningCode::UnknownLeases);
    }
    warnings
}

fn coded(code: WarningCode, texts: impl IntoIterator<Item = String>) -> Vec<Warning> {
    texts
        .into_iter()
        .map(|text| Warning::new(code, text))
        .collect()
}

/// Describes the evidence of data loss, if any, and its effect on the pools of `network`.
pub(super) fn data_loss(machine: &Machine, network: Option<&Network>) -> Option<String> {
    let frontends: BTreeSet<&str> = machine
        .data_loss()
        .iter()
        .map(|loss| loss.frontend.as_str())
        .collect();
    if frontends.is_empty() {
        return None;
    }

    let frontends = abridged(&Vec::from_iter(frontends));
    let problem = if machine.is_rolled_back() {
        format!(
            "it was rolled back, and is missing changes that {frontends} received, so it refuses all frontends"
        )
    } else {
        let pools = network.iter().flat_map(|network| &network.pools);
        let held: Vec<&str> = pools
            .filter(|pool| machine.has_lost_leases_in(pool))
            .map(|pool| pool.name.as_str())
            .collect();
        let held = if held.is_empty() {
            String::new()
        } else {
            format!(" ({})", abridged(&held))
        };
        format!(
            "{frontends} served another cluster, whose leases may still be in use, so nothing is granted from \
             that cluster's pools{held}"
        )
    };
    Some(format!(
        "the store has lost data: {problem}. Leave the frontends running and run `leasehold recover`"
    ))
}

fn abridged(names: &[&str]) -> String {
    match names.split_at_checked(NAMES_SHOWN) {
        Some((shown, rest)) if !rest.is_empty() => {
            format!("{} and {} more", shown.join(", "), rest.len())
        }
        _ => names.join(", "),
    }
}

/// Describes each relationship that has no live frontend.
fn unserved_relationships(replica: &Replica) -> Vec<String> {
    let is_draining = |name: &str| {
        replica
            .machine
            .draining()
            .any(|frontend| frontend.as_str() == name)
    };
    let statuses = replica.partner_statuses();
    let may_serve = |name: &str| {
        FrontendId::new(name).is_ok_and(|f| statuses.get(&f) == Some(&PartnerStatus::Unreachable))
    };

    let mut texts = Vec::new();
    for r in relationships(replica) {
        if r.primary_live || r.secondary_live {
            continue;
        }
        if may_serve(&r.primary) || may_serve(&r.secondary) {
            texts.push(format!(
                "no frontend of relationship {} is sending heartbeats: {}. Run `leasehold \
                 frontend-status` on their machines before you restart them",
                r.name, r.reason
            ));
        } else {
            // A drained frontend still renews.
            let clients = if is_draining(&r.primary) || is_draining(&r.secondary) {
                "new clients"
            } else {
                "clients"
            };
            texts.push(format!(
                "no frontend serves the {clients} of relationship {}: {}",
                r.name, r.reason
            ));
        }
    }
    texts
}

fn dns_failures(replica: &Replica) -> Vec<String> {
    let mut texts = Vec::new();
    for (zone, problem) in replica.stalled_zones() {
        texts.push(format!(
            "DNS updates for zone {zone} are stalled: {problem}"
        ));
    }
    let refused = replica.machine.name_counts().refused;
    if refused > 0 {
        texts.push(format!(
            "DNS servers refused updates for {refused} names: see `leasehold names --unfinished`"
        ));
    }
    texts
}

/// Warns about unreachable voters, since another failure may cost quorum.
fn unreachable_nodes(metrics: &NodeMetrics) -> Option<String> {
    // After a takeover, the only other copy of the data is on a learner.
    let has_one_voter = metrics.members.iter().filter(|member| member.voter).count() == 1;
    let voters = metrics
        .members
        .iter()
        .filter(|member| member.voter || has_one_voter);
    let down = voters
        .clone()
        .filter(|member| !is_reachable(metrics, member));
    let names: Vec<&str> = down.map(|member| member.node.name.as_str()).collect();
    let verb = if names.len() == 1 { "is" } else { "are" };
    (!names.is_empty()).then(|| {
        format!(
            "{} of {} store nodes {verb} unreachable: {}",
            names.len(),
            voters.count(),
            names.join(", ")
        )
    })
}

/// Links that a live frontend is not serving. If its partner is not serving them either, their clients get no
/// response.
fn unserved_links(replica: &Replica) -> Vec<String> {
    let Some(network) = replica.machine.network() else {
        return Vec::new();
    };
    let statuses = replica.partner_statuses();
    let down: BTreeMap<(FrontendId, LinkId), String> = replica
        .manager
        .links()
        .map(|down| ((down.frontend, down.link), down.reason.to_string()))
        .collect();

    let mut warnings = Vec::new();
    for link in down.keys().map(|(_, link)| *link).collect::<BTreeSet<_>>() {
        for relationship in replica.manager.relationships_on(link) {
            let partners = || std::iter::once(&relationship.primary).chain(&relationship.secondary);
            let reasons = partners().filter_map(|f| Some((f, down.get(&(f.clone(), link))?)));
            let reasons: Vec<String> = reasons
                .map(|(f, reason)| format!("{f}: {reason}"))
                .collect();
            if reasons.is_empty() {
                continue;
            }

            let serves = |f: &&FrontendId| {
                statuses.get(*f) == Some(&PartnerStatus::Serving)
                    && !down.contains_key(&((*f).clone(), link))
            };
            let who = match partners().find(serves) {
                Some(alone) => format!("only {alone} serves"),
                None => "no frontend serves".to_owned(),
            };
            let name = network.link(link).map_or("", |link| link.name.as_str());
            warnings.push(format!(
                "{who} the clients on link {name}: {}",
                reasons.join("; ")
            ));
        }
    }
    warnings
}

/// Pools that are full or nearly full, unless others stand in for them.
fn full_pools(replica: &Replica) -> Vec<Warning> {
    let fills = || replica.full_pools.fills(&replica.machine);
    let tight = fills().filter(|pool| pool.reaches(NEARLY_FULL_PERCENT));
    let groups = replica.machine.pool_groups(tight.map(|pool| pool.id));
    if groups.is_empty() {
        return Vec::new();
    }

    let fills = || fills().filter(|pool| groups.contains_key(&pool.id));
    let with_room: BTreeSet<_> = fills()
        .filter(|pool| !pool.reaches(NEARLY_FULL_PERCENT))
        .map(|pool| groups.get(&pool.id))
        .collect();

    let full = fills().filter(|pool| !with_room.contains(&groups.get(&pool.id)));
    let mut full: Vec<Warning> = full
        .map(|PoolFill { name, used, slots, .. }| {
            let text = format!(
                "pool {name} is full or nearly full: {used} of {slots} are leased, reserved or waiting to \
                 be freed. Enlarge the pool or shorten its lifetimes"
            );
            Warning { subject: name.to_owned(), ..Warning::new(WarningCode::PoolFull, text) }
        })
        .collect();

    full.sort_by(|a, b| a.subject.cmp(&b.subject));
    if full.len() > NAMES_SHOWN {
        let more = full.len() - NAMES_SHOWN;
        full.truncate(NAMES_SHOWN);
        let text = format!("{more} more pools are full or nearly full: see `leasehold pools`");
        full.push(Warning::new(WarningCode::PoolFull, text));
    }
    full
}

/// Frontends that run as two processes at once.
fn duplicate_frontends(replica: &Replica) -> impl Iterator<Item = String> {
    let has_heartbeat =
        |session: &SessionView| replica.manager.heartbeat_of(session.epoch).is_some();
    let sessions: Vec<SessionView> = replica.machine.sessions().filter(has_heartbeat).collect();
    let current: Vec<FrontendId> = sessions
        .iter()
        .filter(|s| s.current)
        .map(|s| s.frontend.clone())
        .collect();
    let older = sessions
        .into_iter()
        .filter(move |s| !s.current && !s.closed && current.contains(&s.frontend));
    older.map(|session| {
        format!(
            "two processes run under the name {}, and only the last to claim it assigns new leases. Stop the \
             other, or give it its own name and certificate",
            session.frontend
        )
    })
}

/// The interfaces of frontends with a recent heartbeat.
fn interfaces(replica: &Replica) -> impl Iterator<Item = (FrontendId, &InterfaceHealth)> {
    let current = replica.machine.sessions().filter(|session| session.current);
    let heartbeats = current.filter_map(|session| {
        Some((
            session.frontend,
            replica.manager.heartbeat_of(session.epoch)?,
        ))
    });
    heartbeats.flat_map(|(frontend, heartbeat)| {
        heartbeat
            .interfaces
            .iter()
            .map(move |i| (frontend.clone(), i))
    })
}

/// Interfaces on which clients can impersonate a relay.
fn open_interfaces(replica: &Replica) -> Vec<String> {
    let open = interfaces(replica).filter(|(_, interface)| interface.open_to_clients);
    let mut open: Vec<String> = open
        .map(|(frontend, interface)| {
            format!(
                "{frontend}: any host on interface {} can impersonate a relay and obtain or release \
                 leases on any link. Use a separate interface for relays, or list them under [server] \
                 relays in the network file",
                interface.name
            )
        })
        .collect();
    open.sort();
    open
}

/// Interfaces whose link is not in the configuration.
pub(super) fn unknown_links(replica: &Replica, network: &Network) -> Vec<String> {
    let is_unknown = |interface: &InterfaceHealth| {
        !interface.link.is_empty() && network.link_named(&interface.link).is_none()
    };

    // Frontends report an interface with a mistyped link a second time, with the link that was probably intended.
    let mut seen = BTreeSet::new();
    let unknown = interfaces(replica)
        .filter(|(frontend, interface)| seen.insert((frontend.clone(), interface.name.as_str())))
        .filter(|(_, interface)| is_unknown(interface));
    let mut unknown: Vec<String> = unknown
        .map(|(frontend, InterfaceHealth { name, link, .. })| {
            if link == "*" {
                return format!(
                    "{frontend}: interface {name} has no address on any link, so its clients are not served. \
                     Add an address, or specify its `link` in the frontend's file"
                );
            }
            format!(
                "{frontend}: interface {name} has `link = \"{link}\"`, but the network has no link of \
                 this name, so its clients are not served. Correct the frontend's file or the network \
                 file"
            )
        })
        .collect();
    unknown.sort();
    unknown
}

/// Links that neither a relay nor an interface can select. Empty until a frontend has reported its interfaces.
pub(super) fn unselectable_links(replica: &Replica, network: &Network) -> Vec<String> {
    if replica
        .machine
        .sessions()
        .all(|session| replica.manager.heartbeat_of(session.epoch).is_none())
    {
        return Vec::new();
    }

    let attached: BTreeSet<&String> = interfaces(replica)
        .map(|(_, interface)| &interface.link)
        .collect();
    let direct = network
        .links
        .iter()
        .filter(|link| link.prefixes.is_empty() && link.selectors.is_empty());
    let warning = |name| {
        format!(
            "no message can select link {name}: it has neither `prefixes` nor `select`, and no running \
             frontend has an [[interface]] on it"
        )
    };
    direct
        .map(|link| &link.name)
        .filter(|name| !attached.contains(name))
        .map(warning)
        .collect()
}

/// Warns about relationships in which no other frontend serves while this one is drained.
pub(super) fn for_drain(replica: &Replica, frontend: &FrontendId) -> Vec<String> {
    let statuses = replica.partner_statuses();
    let serves = |other: &FrontendId| statuses.get(other) == Some(&PartnerStatus::Serving);
    let relationships = replica
        .machine
        .network()
        .into_iter()
        .flat_map(|n| n.relationships.iter());
    let unserved = relationships
        .filter(|r| r.has_partner(frontend) && !r.partner_of(frontend).is_some_and(serves));
    unserved
        .map(|r| {
            format!(
                "no other frontend serves relationship {}: new clients will get no lease until a partner is \
             up or you run `leasehold frontend undrain {frontend}`",
                r.name
            )
        })
        .collect()
}

/// Warns if an undrained frontend is not in the configuration.
pub(super) fn for_undrain(replica: &Replica, frontend: &FrontendId) -> Vec<String> {
    let is_unlisted =
        replica.machine.network().is_some() && !replica.machine.is_configured(frontend);
    if !is_unlisted {
        return Vec::new();
    }
    vec![format!(
        "{frontend} is not in the network configuration and serves no clients: add it to a \
         [[relationship]] or to [auto]"
    )]
}
