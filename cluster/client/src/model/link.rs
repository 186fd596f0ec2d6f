//! A link, and how well its clients are served.

use std::collections::BTreeMap;

use leasehold_model::network::auto::configured_name;
use leasehold_proto::v1;
use schemars::JsonSchema;
use serde::Serialize;

use super::pool::{count, in_use, merge_pools};
use crate::view::prefix_text;

/// As for the finding `pool_nearly_full`.
const NEARLY_FULL_PERCENT: u8 = 90;

/// A link, with the usage of its pools.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "LinkSummary")]
pub struct Link {
    pub name: String,
    /// Empty if it has none.
    pub description: String,
    pub prefixes: Vec<String>,
    /// The names of its pools.
    pub pools: Vec<String>,
    /// The number of addresses and prefixes in use in its pools.
    pub in_use: u64,
    /// The usage of its fullest pool, rounded down. Pools with the same delegated length and classes count as one.
    pub usage_percent: u8,
    /// The worst state of its pools. `degraded` means that only one of two partners serves the link, and `down` that
    /// neither does. It is `unknown` on any node but the leader.
    pub state: LinkState,
}

/// From the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LinkState {
    NoPools,
    Up,
    NearlyFull,
    Degraded,
    Full,
    Down,
    Unknown,
}

impl Link {
    /// All links, by name.
    #[must_use]
    pub fn all(
        network: &v1::Network,
        status: &v1::StatusAnswer,
        frontends: &[v1::FrontendInfo],
        pools: &[v1::PoolInfo],
    ) -> BTreeMap<String, Self> {
        let mut links = BTreeMap::new();
        for v1::Link {
            name,
            description,
            prefixes,
            ..
        } in &network.links
        {
            let prefixes = prefixes.iter().map(prefix_text).collect();
            links.insert(
                name.clone(),
                Self {
                    name: name.clone(),
                    description: description.clone(),
                    prefixes,
                    pools: Vec::new(),
                    in_use: 0,
                    usage_percent: 0,
                    state: LinkState::NoPools,
                },
            );
        }

        let merged = merge_pools(pools);
        let mut link_of = BTreeMap::new();
        // Pools that serve the same requests stand in for each other.
        let mut usage = BTreeMap::<_, (u128, u128)>::new();
        for pool in &network.pools {
            let Some(link) = links.get_mut(&pool.link) else {
                continue;
            };
            link_of.insert(pool.name.as_str(), pool.link.as_str());
            link.pools.push(pool.name.clone());

            let Some(info) = merged.get(pool.name.as_str()) else {
                continue;
            };
            link.in_use += u64::try_from(in_use(info)).unwrap_or(0);
            if !pool.renew_only {
                let (used, size) = usage
                    .entry((&pool.link, pool.length_bits, &pool.classes))
                    .or_insert((0, 0));
                *used += in_use(info);
                *size += count(&info.slots);
            }
        }

        for ((name, ..), (used, size)) in usage {
            links
                .entry(name.clone())
                .and_modify(|link| link.add_usage(used, size));
        }

        let relationships =
            BTreeMap::from_iter(status.relationships.iter().map(|pair| (&pair.name, pair)));
        for part in pools.iter().filter(|pool| !pool.retired) {
            if let Some(link) = link_of
                .get(configured_name(&part.name))
                .and_then(|name| links.get_mut(*name))
                && let Some(relationship) = relationships.get(&part.relationship)
            {
                link.state = link.state.max(service(&link.name, relationship, frontends));
            }
        }
        links
    }

    fn add_usage(&mut self, used: u128, size: u128) {
        let percent = u8::try_from((used * 100 / size.max(1)).min(100)).unwrap_or(100);
        self.usage_percent = self.usage_percent.max(percent);
        self.state = self.state.max(match percent {
            100 => LinkState::Full,
            NEARLY_FULL_PERCENT.. => LinkState::NearlyFull,
            _ => LinkState::Up,
        });
    }
}

fn service(
    link: &str,
    relationship: &v1::RelationshipStatus,
    frontends: &[v1::FrontendInfo],
) -> LinkState {
    let serves = |name: &str| {
        let is_this_link =
            |entry: &String| entry.split_once(':').is_some_and(|(name, _)| name == link);
        let mut sessions = frontends.iter().filter(|session| session.name == name);
        sessions.any(|session| {
            session.live && !session.draining && !session.links_down.iter().any(is_this_link)
        })
    };

    match (
        serves(&relationship.primary),
        serves(&relationship.secondary),
    ) {
        _ if relationship.state == "UNKNOWN" => LinkState::Unknown,
        (false, false) => LinkState::Down,
        (true, true) => LinkState::Up,
        _ if relationship.secondary.is_empty() => LinkState::Up,
        _ => LinkState::Degraded,
    }
}
