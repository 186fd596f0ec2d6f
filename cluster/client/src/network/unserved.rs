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
        .call(async |mut store| store.list_pools(request).await)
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
    // The store rejects frontends missing from the active configuration, so they may be running although they appear
    // down.
    let before = old.to_wire();
    let is_unconfigured = |name: &String| {
        !before
            .relationships
            .iter()
            .any(|r| r.primary == *name || r.secondary == *name)
            && !before.auto.iter().any(|auto| auto.frontends.contains(name))
    };
    let open = sessions.iter().filter(|s| {
        s.current
            && (s.live || is_unconfigured(&s.name))
            && !(s.draining || s.closed || s.ended || s.declared_down)
    });
    let running: BTreeSet<&str> = open.map(|session| session.name.as_str()).collect();
    let wire = new.to_wire();
    let (served_before, served_now) = (relationships_by_pool(before), relationships_by_pool(wire));
    let line = |subject: &str, frontends: Vec<&str>, relationship: Option<&str>| {
        if frontends.iter().any(|name| running.contains(name)) {
            return None;
        }
        // Pools are matched by their addresses, since their names may have changed.
        let mut successors = Vec::new();
        for pool in &new.pools {
            if served_now.get(pool.name.as_str()).map(|r| r.name.as_str()) == relationship {
                successors.push((pool.geometry.first_bits(), pool.geometry.last_bits()));
            }
        }
        successors.sort_unstable();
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
        let names = frontends.join(", ");
        (leases > 0).then(|| {
            format!(
                "{subject}: clients will have no server ({leases} leases) because none of its frontends \
                 ({names}) is serving; check the names or start a frontend"
            )
        })
    };
    let configured = wire.relationships.iter().filter_map(|r| {
        let partners = [r.primary.as_str(), &r.secondary]
            .into_iter()
            .filter(|name| !name.is_empty());
        line(
            &format!("relationship {}", r.name),
            partners.collect(),
            Some(&r.name),
        )
    });
    let auto = wire.auto.as_ref().and_then(|auto| {
        line(
            "auto",
            auto.frontends.iter().map(String::as_str).collect(),
            None,
        )
    });
    let mut active_on_link = BTreeMap::<LinkId, u64>::new();
    for pool in &old.pools {
        *active_on_link.entry(pool.link).or_default() += active_in(&pool.name);
    }
    let restricted = new
        .links
        .iter()
        .filter(|link| !link.classes.is_empty())
        .filter_map(|link| {
            let was = old.link_named(&link.name)?;
            let admits_fewer = was.classes.is_empty()
                || was
                    .classes
                    .iter()
                    .any(|class| !link.classes.contains(class));
            if !admits_fewer {
                return None;
            }
            let leases = *active_on_link.get(&was.id)?;
            (leases > 0).then(|| {
            format!(
                "link {}: clients outside its classes can no longer renew (up to {leases} leases)",
                link.name
            )
        })
        });
    configured.chain(auto).chain(restricted).collect()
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
