//! A change that is logged as a difference has the same result as the whole network, and as its preview.

use super::fixture::{Fixture, bits, frontend, network};
use crate::machine::{Command, Outcome, accept_network};
use leasehold_model::network::{Network, complete};
use leasehold_proto::types::{Epoch, Prefix};
use leasehold_proto::v1;
use proptest::prelude::*;

/// A link with one pool. Each field takes few values, so that a change leaves most items as they are.
#[derive(Debug, Clone)]
struct Site {
    name: u8,
    subnet: u8,
    pool_name: u8,
    last: u8,
    range_bits: u32,
    lifetime_secs: u32,
    is_on_second_pair: bool,
}

#[derive(Debug, Clone)]
enum Step {
    /// Adds a site at a position, and removes those with its name or subnet.
    Insert(usize, Site),
    Remove(usize),
    Swap(usize, usize),
    Resize(usize, u8),
    SetLifetime(usize, u32),
    ToggleAuto,
    Grant,
    Acknowledge,
    Advance(u64),
}

fn site() -> impl Strategy<Value = Site> {
    let names = (0..6u8, 0..6u8, 0..2u8);
    let pool = (15..48u8, 0..3u32, 600..602u32, any::<bool>());
    (names, pool).prop_map(
        |((name, subnet, pool_name), (last, range_bits, lifetime_secs, is_on_second_pair))| Site {
            name,
            subnet,
            pool_name,
            last,
            range_bits,
            lifetime_secs,
            is_on_second_pair,
        },
    )
}

fn step() -> impl Strategy<Value = Step> {
    let position = || 0..6usize;
    prop_oneof![
        6 => (position(), site()).prop_map(|(at, site)| Step::Insert(at, site)),
        1 => position().prop_map(Step::Remove),
        1 => (position(), position()).prop_map(|(a, b)| Step::Swap(a, b)),
        2 => (position(), 15..48u8).prop_map(|(at, last)| Step::Resize(at, last)),
        2 => (position(), 500..700u32).prop_map(|(at, secs)| Step::SetLifetime(at, secs)),
        1 => Just(Step::ToggleAuto),
        3 => Just(Step::Grant),
        2 => Just(Step::Acknowledge),
        1 => (1..700u64).prop_map(Step::Advance),
    ]
}

#[derive(Default)]
struct File {
    sites: Vec<Site>,
    has_auto: bool,
}

impl File {
    fn edit(&mut self, step: Step) {
        let len = self.sites.len();
        match step {
            Step::Insert(at, new) => {
                self.sites
                    .retain(|old| old.name != new.name && old.subnet != new.subnet);
                self.sites.insert(at.min(self.sites.len()), new);
            }
            Step::Remove(at) if len > 1 => drop(self.sites.remove(at % len)),
            Step::Swap(a, b) if len > 0 => self.sites.swap(a % len, b % len),
            Step::Resize(at, last) if len > 0 => self.sites[at % len].last = last,
            Step::SetLifetime(at, secs) if len > 0 => self.sites[at % len].lifetime_secs = secs,
            Step::ToggleAuto => self.has_auto ^= true,
            _ => {}
        }
    }

    fn to_wire(&self) -> v1::Network {
        let template = network();
        let mut wire = v1::Network::default();
        let mut pairs = [("ab", "a", "b"), ("ba", "b", "a")].map(|(name, primary, secondary)| {
            v1::Relationship {
                name: name.into(),
                primary: primary.into(),
                secondary: secondary.into(),
                ..Default::default()
            }
        });

        for site in &self.sites {
            let subnet = format!("2001:db8:{}::", site.subnet + 1);
            let link = v1::Link {
                name: format!("link-{}", site.name),
                prefixes: vec![format!("{subnet}/64").parse::<Prefix>().unwrap().into()],
                ..Default::default()
            };
            let pool = v1::Pool {
                name: format!("pool-{}-{}", site.name, site.pool_name),
                link: link.name.clone(),
                first: (bits(&subnet) + 0x100).to_be_bytes().to_vec(),
                last: (bits(&subnet) + 0x100 + u128::from(site.last))
                    .to_be_bytes()
                    .to_vec(),
                range_bits: Some(site.range_bits),
                valid_lifetime_secs: site.lifetime_secs,
                ..template.pools[0].clone()
            };
            pairs[usize::from(site.is_on_second_pair)]
                .pools
                .push(pool.name.clone());
            wire.links.push(link);
            wire.pools.push(pool);
        }

        if self.has_auto {
            wire.auto = Some(v1::Auto {
                frontends: vec!["a".into(), "b".into()],
                shards: 2,
                ..Default::default()
            });
        } else {
            wire.relationships
                .extend(pairs.into_iter().filter(|pair| !pair.pools.is_empty()));
        }
        wire
    }
}

/// A pool that grows into addresses that are still held gets another id than planned.
fn without_pool_ids(network: &Network) -> v1::Network {
    let mut wire = network.to_wire().clone();
    wire.pools.iter_mut().for_each(|pool| pool.id = 0);
    wire
}

/// Returns whether the network was applied.
fn configure_both(whole: &mut Fixture, changed: &mut Fixture, mut wire: v1::Network) -> bool {
    let Ok(accepted) = accept_network(&changed.machine.network_view(), wire.clone()) else {
        return false;
    };
    let active = whole.machine.active_network().map(|it| it.to_written());
    complete(&mut wire, active.as_ref());
    let expected = whole.configure(&wire);

    let command = accepted.to_command(0, Default::default());
    assert!(matches!(command, Command::ChangeNetwork { .. }));
    let applied = changed.apply(vec![command]);

    assert_eq!(applied.outcomes, expected.outcomes);
    assert_eq!(applied.events, expected.events);
    assert_eq!(
        without_pool_ids(changed.machine.network().unwrap()),
        without_pool_ids(accepted.planned())
    );
    matches!(applied.outcomes[..], [Outcome::NetworkApplied { .. }])
}

fn use_network(fx: &mut Fixture, epochs: [Epoch; 2], step: &Step) {
    let pools = Vec::from_iter(
        fx.machine
            .network()
            .unwrap()
            .pools
            .iter()
            .map(|pool| pool.id),
    );
    match step {
        Step::Grant => pools
            .into_iter()
            .for_each(|pool| drop(fx.request(epochs[0], pool, 2))),
        Step::Acknowledge => epochs
            .into_iter()
            .for_each(|epoch| drop(fx.acknowledge(epoch))),
        Step::Advance(secs) => epochs
            .into_iter()
            .for_each(|epoch| fx.advance_with(epoch, *secs / 10)),
        _ => {}
    }
}

proptest! {
    #[test]
    fn difference_equals_the_whole_network(first in site(), steps in prop::collection::vec(step(), 1..25)) {
        let mut whole = Fixture::new();
        let epochs = [whole.open("a"), whole.open("b")];
        let mut changed = whole.restarted();
        whole.installs_everything = true;
        let mut file = File::default();
        file.edit(Step::Insert(0, first));
        prop_assert!(configure_both(&mut whole, &mut changed, file.to_wire()));

        for step in steps {
            if matches!(step, Step::Grant | Step::Acknowledge | Step::Advance(_)) {
                use_network(&mut whole, epochs, &step);
                use_network(&mut changed, epochs, &step);
            } else {
                file.edit(step);
                configure_both(&mut whole, &mut changed, file.to_wire());
            }
            prop_assert!(changed.machine.rows().eq(whole.machine.rows()));
            prop_assert_eq!(changed.machine.next_due(), whole.machine.next_due());
        }
    }
}

#[test]
fn difference_from_another_version_is_refused() {
    let mut fx = Fixture::new();
    let mut wire = network();
    wire.pools[0].valid_lifetime_secs += 1;
    let accepted = accept_network(&fx.machine.network_view(), wire).unwrap();
    let change = accepted.to_command(0, Default::default());

    let outcomes = fx.apply(vec![change.clone(), change]).outcomes;
    assert!(
        matches!(
            outcomes[..],
            [
                Outcome::NetworkApplied { version: 2 },
                Outcome::NetworkRefused(_)
            ]
        ),
        "{outcomes:?}"
    );
}

#[test]
fn whole_network_is_logged_while_the_cluster_is_in_format_6() {
    let mut fx = Fixture::in_format(6);
    let accepted = accept_network(&fx.machine.network_view(), network()).unwrap();
    let command = accepted.to_command(0, Default::default());

    assert!(matches!(command, Command::ApplyNetwork { .. }));
    assert_eq!(
        fx.apply(vec![command]).outcomes,
        [Outcome::NetworkApplied { version: 2 }]
    );
}

#[test]
fn preview_refuses_the_duid_that_another_relationship_keeps() {
    let fx = Fixture::new();
    let kept = &fx.machine.network().unwrap().relationships[0].server_duid;
    let mut wire = network();
    wire.relationships.push(v1::Relationship {
        name: "other".into(),
        primary: "c".into(),
        server_duid: kept.as_bytes().to_vec(),
        ..Default::default()
    });

    let refusal = accept_network(&fx.machine.network_view(), wire).unwrap_err();
    assert!(refusal.to_string().contains("server_duid"), "{refusal}");
}

#[test]
fn plan_is_made_again_after_an_earlier_command_drains_a_frontend() {
    let mut fx = Fixture::new();
    let mut file = File {
        has_auto: true,
        ..File::default()
    };
    file.sites.push(Site {
        name: 0,
        subnet: 0,
        pool_name: 0,
        last: 40,
        range_bits: 0,
        lifetime_secs: 600,
        is_on_second_pair: false,
    });
    let accepted = accept_network(&fx.machine.network_view(), file.to_wire()).unwrap();
    let b = frontend("b");
    let has_b = |network: &Network| network.relationships.iter().any(|it| it.has_partner(&b));
    assert!(has_b(accepted.planned()));

    let drain = Command::Drain {
        frontend: b.clone(),
        on: true,
    };
    fx.apply(vec![drain, accepted.to_command(0, Default::default())]);
    let network = fx.machine.network().unwrap();
    assert_eq!(network.version, accepted.planned().version);
    assert!(!has_b(network));
}
