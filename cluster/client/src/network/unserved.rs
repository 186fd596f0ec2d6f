//! Finds leases that no running frontend would serve under a new network, as when frontends' names are misspelt.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::network::Network;
use leasehold_proto::v1;

use crate::{AdminError, StoreAccess};

/// Returns a warning for each relationship or link whose clients would have no server.
pub(super) async fn check(
    access: &StoreAccess,
    old: &Network,
    new: &Network,
) -> Result<Vec<String>, AdminError> {
    let frontends =
        access.call(async |mut store| store.list_frontends(v1::ListFrontendsRequest::default()).await).await;
    let pools = access.call(async |mut store| store.list_pools(v1::ListPoolsRequest::default()).await).await;
    Ok(lines(old, new, &frontends?.frontends, &pools?.pools))
}

fn lines(old: &Network, new: &Network, sessions: &[v1::FrontendInfo], pools: &[v1::PoolInfo]) -> Vec<String> {
    // The store rejects frontends missing from the active configuration, so they may be running although they appear
    // down.
    let before = old.to_wire();
    let is_unconfigured = |name: &String| {
        !before.relationships.iter().any(|r| r.primary == *name || r.secondary == *name)
            && !before.auto.iter().any(|auto| auto.frontends.contains(name))
    };
    let open = sessions.iter().filter(|s| {
        s.current
            && (s.live || is_unconfigured(&s.name))
            && !(s.draining || s.closed || s.ended || s.declared_down)
    });
    let running: BTreeSet<&str> = open.map(|session| session.name.as_str()).collect();
    let mut active = BTreeMap::<&str, u64>::new();
    for pool in pools {
        let base_name = leasehold_proto::network::auto::configured_name(&pool.name);
        let count = pool.leases.iter().find(|count| count.state() == v1::LeaseState::Active);
        *active.entry(base_name).or_default() += count.map_or(0, |count| count.count);
    }
    let line = |subject: &str, frontends: Vec<&str>, has_pool: &dyn Fn(&String) -> bool| {
        if frontends.iter().any(|name| running.contains(name)) {
            return None;
        }
        // Pools are matched by their addresses, since their names may have changed.
        let successors: Vec<_> = new.pools.iter().filter(|pool| has_pool(&pool.name)).collect();
        // If a pool keeps its frontends, their outage is not caused by this change.
        let is_kept = |name: &String| name.is_empty() || frontends.contains(&name.as_str());
        let keeps_frontends =
            |pool: &String| match before.relationships.iter().find(|r| r.pools.contains(pool)) {
                Some(r) => is_kept(&r.primary) && is_kept(&r.secondary),
                None => before.auto.iter().flat_map(|auto| &auto.frontends).all(is_kept),
            };
        let moved = old.pools.iter().filter(|old| {
            successors.iter().any(|new| new.geometry.overlaps(&old.geometry)) && !keeps_frontends(&old.name)
        });
        let leases: u64 = moved.filter_map(|pool| active.get(pool.name.as_str())).sum();
        let names = frontends.join(", ");
        (leases > 0).then(|| {
            format!(
                "{subject}: clients will have no server ({leases} leases) because none of its frontends \
                 ({names}) is serving; check the names or start a frontend"
            )
        })
    };
    let wire = new.to_wire();
    let configured = wire.relationships.iter().filter_map(|r| {
        let partners = [r.primary.as_str(), &r.secondary].into_iter().filter(|name| !name.is_empty());
        line(&format!("relationship {}", r.name), partners.collect(), &|pool| r.pools.contains(pool))
    });
    let is_auto_pool = |pool: &String| wire.relationships.iter().all(|r| !r.pools.contains(pool));
    let auto = wire
        .auto
        .as_ref()
        .and_then(|auto| line("auto", auto.frontends.iter().map(String::as_str).collect(), &is_auto_pool));
    let restricted = new.links.iter().filter(|link| !link.classes.is_empty()).filter_map(|link| {
        let was = old.link_named(&link.name)?;
        let admits_fewer =
            was.classes.is_empty() || was.classes.iter().any(|class| !link.classes.contains(class));
        let pools = old.pools.iter().filter(|pool| admits_fewer && pool.link == was.id);
        let leases: u64 = pools.filter_map(|pool| active.get(pool.name.as_str())).sum();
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
            NetworkConfig::check_text("n", &text).unwrap().config.network
        };
        let pair = |second| {
            format!(
                "relationship = [{{ name = 'r', primary = 'fa', secondary = '{second}', pools = ['q'] }}]"
            )
        };
        let warning = |servers: &str, count| {
            let session =
                v1::FrontendInfo { name: "fe-b".into(), current: true, live: true, ..Default::default() };
            let crashed = v1::FrontendInfo { name: "fa".into(), live: false, ..session.clone() };
            let drained = v1::FrontendInfo { name: "fb".into(), draining: true, ..session.clone() };
            let leases = vec![v1::StateCount { state: v1::LeaseState::Active.into(), count }];
            let pool = v1::PoolInfo { name: "p#0".into(), leases, ..Default::default() };
            lines(
                &network("p", "auto.frontends = ['fe-b', 'fa']"),
                &network("q", servers),
                &[session, crashed, drained],
                &[pool],
            )
            .concat()
        };
        assert!(
            warning(&pair("fb"), 7).starts_with("relationship r: clients will have no server (7 leases)")
        );
        assert!(warning("auto.frontends = ['fb']", 7).starts_with("auto: clients will have no server"));
        let leases = vec![v1::StateCount { state: v1::LeaseState::Active.into(), count: 7 }];
        let (same, pool) =
            (network("q", &pair("fb")), v1::PoolInfo { name: "q".into(), leases, ..Default::default() });
        assert!(lines(&same, &same, &[], &[pool]).is_empty(), "the frontends were already down");
        assert_eq!(warning(&pair("fe-b"), 7) + &warning(&pair("fb"), 0), "");
    }
}
