//! Generates the links, pools and relationships of each flavour.
//!
//! Lifetimes, MCLT and autonomy are short, so that expiry, freeing, full session expiry and reuse happen within
//! minutes; the rules do not depend on scale. There is one link for direct clients and one for relayed clients.

use super::client::{Attachment, ClientPlan};
use super::plan::Flavour;
use leasehold_proto::v1;
use rand::RngExt;
use rand::rngs::SmallRng;
use std::net::Ipv6Addr;
use std::time::Duration;

/// Lifetimes, MCLT and autonomy of one run.
pub(super) struct Durations {
    preferred_secs: u32,
    valid_secs: u32,
    pub(super) mclt_secs: u32,
    /// `None`: unlimited.
    autonomy_secs: Option<u32>,
    prefix_autonomy_secs: u32,
    quarantine_secs: u32,
    commit_wait_ms: u32,
}

impl Durations {
    pub(super) fn draw(rng: &mut SmallRng, flavour: Flavour) -> Self {
        let finite_secs = rng.random_range(60..300);
        let valid_secs = if flavour == Flavour::Infinite {
            u32::MAX
        } else {
            finite_secs
        };
        let mclt_secs = if flavour == Flavour::Large {
            valid_secs
        } else {
            rng.random_range(20..=60)
        };
        let autonomy_secs = rng.random_range(60..300);
        Self {
            preferred_secs: rng.random_range(finite_secs / 2..=finite_secs),
            valid_secs,
            mclt_secs,
            autonomy_secs: (flavour != Flavour::Unlimited).then_some(autonomy_secs),
            prefix_autonomy_secs: rng.random_range(40..200),
            quarantine_secs: rng.random_range(30..120),
            commit_wait_ms: if flavour == Flavour::CommitWait {
                rng.random_range(5..500)
            } else {
                0
            },
        }
    }

    /// The time after which every promise has ended, including unreported ones from an unreachable frontend.
    pub(super) fn settling(&self) -> Duration {
        let autonomy = self
            .autonomy_secs
            .unwrap_or(300)
            .max(self.prefix_autonomy_secs);
        let valid_secs = if self.valid_secs == u32::MAX {
            300
        } else {
            self.valid_secs
        };
        Duration::from_secs(
            u64::from(autonomy + 2 * self.mclt_secs + 3 * valid_secs + self.quarantine_secs) + 60,
        )
    }
}

/// Names of a flavour's frontends.
pub(super) fn frontends(flavour: Flavour) -> Vec<&'static str> {
    let count = match flavour {
        Flavour::Three | Flavour::Alone | Flavour::Auto => 3,
        Flavour::Shared | Flavour::Pairs => 4,
        Flavour::Crowd => 5,
        _ => 2,
    };
    ["fe-a", "fe-b", "fe-c", "fe-d", "fe-e"][..count].to_vec()
}

/// Name, primary and secondary (empty: none) of each relationship of a flavour.
fn partners(flavour: Flavour) -> &'static [(&'static str, &'static str, &'static str)] {
    match flavour {
        Flavour::Three => &[("one", "fe-a", "fe-b"), ("two", "fe-b", "fe-c")],
        Flavour::Alone => &[("one", "fe-a", "fe-b"), ("two", "fe-c", "")],
        Flavour::Shared => &[
            ("one", "fe-a", "fe-d"),
            ("two", "fe-b", "fe-d"),
            ("three", "fe-c", "fe-d"),
        ],
        Flavour::Pairs => &[("one", "fe-a", "fe-b"), ("two", "fe-c", "fe-d")],
        Flavour::Crowd => &[
            ("one", "fe-a", "fe-b"),
            ("two", "fe-c", "fe-d"),
            ("three", "fe-e", "fe-a"),
        ],
        _ => &[("one", "fe-a", "fe-b")],
    }
}

/// The number of IAs of one kind that a link's clients request.
fn demand(clients: &[ClientPlan], direct: bool, ia_count: impl Fn(&ClientPlan) -> u8) -> u32 {
    let is_on_link = |c: &&ClientPlan| (c.attachment == Attachment::Direct) == direct;
    clients
        .iter()
        .filter(is_on_link)
        .map(|c| u32::from(ia_count(c)))
        .sum()
}

pub(super) fn draw_network(
    rng: &mut SmallRng,
    flavour: Flavour,
    durations: &Durations,
    clients: &[ClientPlan],
) -> v1::Network {
    let mut relationships: Vec<v1::Relationship> = partners(flavour)
        .iter()
        .map(|(name, primary, secondary)| relationship(name, primary, secondary))
        .collect();

    let mut pools = Vec::new();
    for (link, direct) in [("direct", true), ("relayed", false)] {
        let link_demand =
            |ia_count: fn(&ClientPlan) -> u8| demand(clients, direct, ia_count).max(1);
        let addresses = link_demand(|c| c.addresses);
        let prefixes = link_demand(|c| c.prefixes);
        let (addresses, prefixes) = match flavour {
            Flavour::Scarce => (
                (addresses * 2 / 3).clamp(2, 16),
                (prefixes * 2 / 3).clamp(2, 16),
            ),
            Flavour::Single => (1, 1),
            Flavour::Crowd => (addresses + 64, prefixes + 64),
            // Every shard must have room for all clients.
            Flavour::Auto => (addresses * 8 + 64, prefixes * 8 + 64),
            _ => (addresses * 4 + 16, prefixes * 4 + 16),
        };

        for (index, relationship) in (0u16..).zip(&mut relationships) {
            // In the flavour with three frontends and two relationships, both relationships serve one link.
            if flavour == Flavour::Three && !direct && index == 0 {
                continue;
            }
            let subnet = u16::from(!direct) + 1;
            let mut a = address_pool(link, subnet, 0x1000 + index * 0x1000, addresses, durations);
            let mut p = prefix_pool(
                link,
                (u16::from(!direct) * 8 + index + 1) * 0x400,
                prefixes,
                durations,
            );
            a.name = format!("{}-{}", a.name, relationship.name);
            p.name = format!("{}-{}", p.name, relationship.name);
            relationship.pools.extend([a.name.clone(), p.name.clone()]);
            pools.extend([a, p]);
        }
    }

    if flavour == Flavour::Large {
        for pool in pools
            .iter_mut()
            .filter(|p| p.kind == i32::from(v1::IaKind::Na))
        {
            let first =
                u128::from_be_bytes(pool.first.as_slice().try_into().expect("written above"));
            // The larger size has random ranges, even after it is shrunk.
            pool.last = (first + (1 << [40, 61][rng.random_range(0..2)]) - 1)
                .to_be_bytes()
                .to_vec();
        }
    }

    for pool in &mut pools {
        let small = flavour != Flavour::Large || pool.kind == i32::from(v1::IaKind::Pd);
        pool.range_bits = Some(match flavour {
            Flavour::Crowd => rng.random_range(2..=4),
            _ if small => rng.random_range(0..=2),
            _ => 6,
        });
    }

    for r in &mut relationships {
        r.buckets = match flavour {
            Flavour::Balanced | Flavour::Three | Flavour::Pairs | Flavour::Crowd => {
                v1::BucketMode::LoadBalancing.into()
            }
            _ => v1::BucketMode::HotStandby.into(),
        };
        r.answering = match flavour {
            Flavour::Any => v1::Answering::Any.into(),
            _ => v1::Answering::Buckets.into(),
        };
    }

    let auto = (flavour == Flavour::Auto).then(|| {
        relationships.clear();
        let frontends = frontends(flavour).into_iter().map(str::to_owned).collect();
        v1::Auto {
            frontends,
            shards: [2, 4][rng.random_range(0..2)],
            ..v1::Auto::default()
        }
    });

    v1::Network {
        auto,
        links: vec![link("direct", 1), link("relayed", 2)],
        pools,
        relationships,
        // For fixed leases on a link without a pool. With the defaults, their hosts would not renew before the run ends.
        lifetimes: Some(v1::Lifetimes {
            preferred_secs: durations.preferred_secs,
            valid_secs: durations.valid_secs,
            ..Default::default()
        }),
        timing: Some(v1::Timing {
            rho_ppm: 1000,
            flight_ms: 5000,
            send_ms: 1000,
        }),
        ..v1::Network::default()
    }
}

fn link(name: &str, number: u16) -> v1::Link {
    v1::Link {
        name: name.to_owned(),
        prefixes: vec![v1::Prefix {
            address: Ipv6Addr::new(0x2001, 0xdb8, number, 0, 0, 0, 0, 0)
                .octets()
                .to_vec(),
            length_bits: 64,
        }],
        rapid_commit: true,
        ..v1::Link::default()
    }
}

fn relationship(name: &str, primary: &str, secondary: &str) -> v1::Relationship {
    v1::Relationship {
        name: name.to_owned(),
        primary: primary.to_owned(),
        secondary: secondary.to_owned(),
        takeover_after_ms: 500,
        ..v1::Relationship::default()
    }
}

fn address_pool(link: &str, subnet: u16, host: u16, size: u32, durations: &Durations) -> v1::Pool {
    let first = Ipv6Addr::new(0x2001, 0xdb8, subnet, 0, 0, 0, 0, host).to_bits();
    v1::Pool {
        name: format!("addresses-{link}"),
        kind: v1::IaKind::Na.into(),
        first: first.to_be_bytes().to_vec(),
        last: (first + u128::from(size) - 1).to_be_bytes().to_vec(),
        length_bits: 128,
        autonomy_ms: durations
            .autonomy_secs
            .map_or(u64::MAX, |secs| u64::from(secs) * 1000),
        ..common(link, durations)
    }
}

fn prefix_pool(link: &str, number: u16, size: u32, durations: &Durations) -> v1::Pool {
    let first = Ipv6Addr::new(0x2001, 0xdb9, number, 0, 0, 0, 0, 0).to_bits();
    v1::Pool {
        name: format!("prefixes-{link}"),
        kind: v1::IaKind::Pd.into(),
        first: first.to_be_bytes().to_vec(),
        last: (first + (u128::from(size - 1) << 68))
            .to_be_bytes()
            .to_vec(),
        length_bits: 60,
        autonomy_ms: u64::from(durations.prefix_autonomy_secs) * 1000,
        ..common(link, durations)
    }
}

fn common(link: &str, durations: &Durations) -> v1::Pool {
    v1::Pool {
        link: link.to_owned(),
        preferred_lifetime_secs: durations.preferred_secs,
        valid_lifetime_secs: durations.valid_secs,
        mclt_secs: durations.mclt_secs,
        decline_quarantine_secs: durations.quarantine_secs,
        commit_wait_ms: durations.commit_wait_ms,
        ..v1::Pool::default()
    }
}
