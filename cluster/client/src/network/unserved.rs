//! Finds leases that no running frontend would serve under a new network, as when frontends' names are misspelt.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_model::network::Network;
use leasehold_model::network::auto::configured_name;
use leasehold_proto::types::LinkId;
use leasehold_proto::v1;

use crate::{AdminError, StoreAccess};

/// Returns a warning for each relationship or link whose clients would have no server.
pub(super) async fn check(
    access: &StoreAccess,
    old: &Network,
    new: &Network,
) -> Result<Vec<String>, AdminError> {
    let request = v1::ListFrontendsRequest::default();
    let sessions = access
        .call(async |mut store| store.list_frontends(request).await)
        .await?
        .frontends;

    // Listing thousands of pools takes a busy store seconds, so do it only if their leases could matter.
    if lines(old, new, &sessions, &|_| 1).is_empty() {
        return Ok(Vec::new());
    }

    let request = v1::ListPoolsRequest::default();
    let pools = access
        .call(async |mut store| store.list_pools(request.clone()).await)
        .await?
        .pools;

    let mut active = BTreeMap::<&str, u64>::new();
    for pool in &pools {
        let count = pool
            .leases
            .iter()
            .find(|count| count.state() == v1::LeaseState::Active);
        *active.entry(configured_name(&pool.name)).or_default() +=
            count.map_or(0, |count| count.count);
    }

    Ok(lines(old, new, &sessions, &|pool| {
        active.get(pool).copied().unwrap_or(0)
    }))
}

/// Maps the name of each pool to its relationship. Pools under `[auto]` have none.
fn relationships_by_pool(network: &v1::Network) -> BTreeMap<&str, &v1::Relationship> {
    let mut by_pool = BTreeMap::new();
    for relationship in &network.relationships {
        for pool in &relationship.pools {
            by_pool.insert(pool.as_str(), relationship);
        }
    }
    by_pool
}

/// `active_in` counts the active leases of the old pool with that name.
fn lines(
    old: &Network,
    new: &Network,
    sessions: &[v1::FrontendInfo],
    active_in: &dyn Fn(&str) -> u64,
) -> Vec<String> {
    let running = running_frontends(old.to_wire(), sessions);
    let wire = new.to_wire();
    let served_before = relationships_by_pool(old.to_wire());
    let served_now = relationships_by_pool(wire);

    // Each relationship, and then `[auto]`, which has no name.
    let mut servers: Vec<(Option<&str>, Vec<&str>)> = Vec::new();
    for r in &wire.relationships {
        let mut partners = vec![r.primary.as_str(), r.secondary.as_str()];
        partners.retain(|name| !name.is_empty());
        servers.push((Some(r.name.as_str()), partners));
    }
    if let Some(auto) = &wire.auto {
        servers.push((None, auto.frontends.iter().map(String::as_str).collect()));
    }

    let mut lines = Vec::new();
    for (relationship, frontends) in servers {
        if frontends.iter().any(|name| running.contains(name)) {
            continue;
        }

        // Pools are matched by their addresses, since their names may have changed.
        let mut successors = Vec::new();
        for pool in &new.pools {
            if served_now.get(pool.name.as_str()).map(|r| r.name.as_str()) == relationship {
                successors.push((pool.geometry.first_bits(), pool.geometry.last_bits()));
            }
        }
        successors.sort_unstable();

        let leases = moved_leases(old, &served_before, &successors, &frontends, active_in);
        if leases > 0 {
            let subject = match relationship {
                Some(name) => format!("relationship {name}"),
                None => "auto".to_owned(),
            };
            let names = frontends.join(", ");
            lines.push(format!(
                "{subject}: clients will have no server ({leases} leases) because none of its frontends \
                 ({names}) is serving; check the names or start a frontend"
            ));
        }
    }

    lines.extend(restricted_links(old, new, active_in));
    lines
}

/// The frontends that are serving, or that may start to once a network names them.
fn running_frontends<'s>(
    active: &v1::Network,
    sessions: &'s [v1::FrontendInfo],
) -> BTreeSet<&'s str> {
    let mut running = BTreeSet::new();
    for session in sessions {
        let name = &session.name;
        let is_configured = active
            .relationships
            .iter()
            .any(|r| r.primary == *name || r.secondary == *name)
            || active.auto.iter().any(|auto| auto.frontends.contains(name));
        // The store rejects frontends missing from the active configuration, so they may be running although they
        // appear down.
        let may_be_up = session.live || !is_configured;
        let is_leaving =
            session.draining || session.closed || session.ended || session.declared_down;

        if session.current && may_be_up && !is_leaving {
            running.insert(name.as_str());
        }
    }
    running
}

/// Counts the leases of the old pools that overlap `successors`, and that `frontends` take over from other frontends.
/// `successors` has the first and last address of each new pool, in order.
fn moved_leases(
    old: &Network,
    served_before: &BTreeMap<&str, &v1::Relationship>,
    successors: &[(u128, u128)],
    frontends: &[&str],
    active_in: &dyn Fn(&str) -> u64,
) -> u64 {
    let before = old.to_wire();
    let is_kept = |name: &String| name.is_empty() || frontends.contains(&name.as_str());

    let mut leases = 0;
    for pool in &old.pools {
        let next = successors.partition_point(|(_, last)| *last < pool.geometry.first_bits());
        let has_successor = successors
            .get(next)
            .is_some_and(|(first, _)| *first <= pool.geometry.last_bits());

        // If a pool keeps its frontends, their outage is not caused by this change.
        let keeps_frontends = match served_before.get(pool.name.as_str()) {
            Some(r) => is_kept(&r.primary) && is_kept(&r.secondary),
            None => before
                .auto
                .iter()
                .flat_map(|auto| &auto.frontends)
                .all(is_kept),
        };

        if has_successor && !keeps_frontends {
            leases += active_in(&pool.name);
        }
    }
    leases
}

/// A warning for each link that has leases and would serve fewer classes of clients.
fn restricted_links(old: &Network, new: &Network, active_in: &dyn Fn(&str) -> u64) -> Vec<String> {
    let mut active_on_link = BTreeMap::<LinkId, u64>::new();
    for pool in &old.pools {
        *active_on_link.entry(pool.link).or_default() += active_in(&pool.name);
    }

    let mut lines = Vec::new();
    for link in new.links.iter().filter(|link| !link.classes.is_empty()) {
        let Some(was) = old.link_named(&link.name) else {
            continue;
        };

        let admits_fewer = was.classes.is_empty()
            || was
                .classes
                .iter()
                .any(|class| !link.classes.contains(class));
        let leases = active_on_link.get(&was.id).copied().unwrap_or(0);
        if admits_fewer && leases > 0 {
            lines.push(format!(
                "link {}: clients outside its classes can no longer renew (up to {leases} leases)",
                link.name
            ));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_config::NetworkConfig;

    #[test]
    fn warns_about_leases_without_running_frontend() {
        let network = |pool: &str, servers: &str| {
            let text = format!(
                "link = [{{ name = 'lan', prefixes = ['2001:db8::/64'] }}]\n\
                 pool = [{{ name = '{pool}', link = 'lan', addresses = '2001:db8::/64' }}]\n{servers}"
            );
            NetworkConfig::check_text("n", &text)
                .unwrap()
                .config
                .network
        };
        let pair = |second| {
            format!(
                "relationship = [{{ name = 'r', primary = 'fa', secondary = '{second}', pools = ['q'] }}]"
            )
        };
        let warning = |servers: &str, count: u64| {
            let session = v1::FrontendInfo {
                name: "fe-b".into(),
                current: true,
                live: true,
                ..Default::default()
            };
            let crashed = v1::FrontendInfo {
                name: "fa".into(),
                live: false,
                ..session.clone()
            };
            let drained = v1::FrontendInfo {
                name: "fb".into(),
                draining: true,
                ..session.clone()
            };
            lines(
                &network("p", "auto.frontends = ['fe-b', 'fa']"),
                &network("q", servers),
                &[session, crashed, drained],
                &|pool| if pool == "p" { count } else { 0 },
            )
            .concat()
        };
        assert!(
            warning(&pair("fb"), 7)
                .starts_with("relationship r: clients will have no server (7 leases)")
        );
        assert!(
            warning("auto.frontends = ['fb']", 7).starts_with("auto: clients will have no server")
        );
        let same = network("q", &pair("fb"));
        assert!(
            lines(&same, &same, &[], &|_| 7).is_empty(),
            "the frontends were already down"
        );
        assert_eq!(warning(&pair("fe-b"), 7) + &warning(&pair("fb"), 0), "");
    }
}
