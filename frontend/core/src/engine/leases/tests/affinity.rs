//! Checks affinity against a model: a kept slot goes to another client if and only if no other slot is free.

use super::*;
use proptest::prelude::*;
use std::collections::BTreeMap;

/// Not a multiple of `STEP_MS`, so that nothing expires exactly on a step.
const AFFINITY_SECS: u32 = 3 * 3600 + 1800;
const STEP_MS: u64 = HOUR;

#[derive(Debug, Clone, Copy, PartialEq)]
enum ModelSlot {
    Held(u8),
    /// When it was freed, and its last client.
    Freed(u64, u8),
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Request(u8),
    Free(u8),
    Advance,
    /// The range is returned and granted again, which forces a rescan.
    Regrant,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0u8..24).prop_map(Step::Request),
        5 => (0u8..24).prop_map(Step::Free),
        3 => Just(Step::Advance),
        1 => Just(Step::Regrant),
    ]
}

fn ready(allocator: v1::Allocator) -> Fixture {
    let mut fx = Fixture::ready();
    let network = network_with(|wire| {
        wire.version = 2;
        wire.pools[0].affinity_secs = Some(AFFINITY_SECS);
        wire.pools[0].allocator = allocator.into();
    });
    fx.entry(vec![StoreEvent::Network(network)]);
    fx.settle();
    fx
}

fn run(fx: &mut Fixture, steps: &[Step], in_order: bool) {
    let mut model: BTreeMap<Prefix, ModelSlot> = BTreeMap::new();
    let all = || (0..16).map(address);

    for step in steps {
        match *step {
            Step::Advance => {
                fx.ms += STEP_MS;
                fx.settle();
            }
            Step::Free(client) => {
                let held = model
                    .iter()
                    .find(|(_, slot)| **slot == ModelSlot::Held(client))
                    .map(|(p, _)| *p);
                if let Some(prefix) = held {
                    fx.settle();
                    let record = fx.record(prefix, client, LeaseState::Free, ClusterTime::ZERO);
                    fx.lease(&record);
                    model.insert(prefix, ModelSlot::Freed(fx.ms, client));
                }
            }
            Step::Regrant => {
                fx.settle();
                let revoked = fx.range(POOL, 0, PARTNER, false);
                let regranted = fx.range(POOL, 0, ME, false);
                fx.entry(vec![StoreEvent::Range(revoked)]);
                fx.entry(vec![StoreEvent::Range(regranted)]);
                fx.settle();
            }
            Step::Request(client) => {
                if model.values().any(|slot| *slot == ModelSlot::Held(client)) {
                    continue;
                }

                fx.settle();
                fx.leases.start_batch(fx.now());

                let is_kept = |prefix: &Prefix| match model.get(prefix) {
                    Some(ModelSlot::Freed(at, _)) => fx.ms < at + u64::from(AFFINITY_SECS) * 1000,
                    _ => false,
                };
                let is_held =
                    |prefix: &Prefix| matches!(model.get(prefix), Some(ModelSlot::Held(_)));
                let is_own = |prefix: &Prefix| matches!(model.get(prefix), Some(ModelSlot::Freed(_, last)) if *last == client);
                let own: Vec<Prefix> = all().filter(is_own).collect();
                let common: Vec<Prefix> = all().filter(|p| !is_held(p) && !is_kept(p)).collect();
                let kept: Vec<Prefix> = all().filter(is_kept).collect();
                let expected = [own, common, kept]
                    .into_iter()
                    .find(|of| !of.is_empty())
                    .unwrap_or_default();
                let is_new = !all().any(|p| is_own(&p));

                let key = binding(client, IaKind::Na);
                let offered = fx
                    .leases
                    .offer(
                        fx.now(),
                        IaRef::of(&key),
                        &LeaseRequest::of(&[POOL]),
                        &mut ReplyEffects::default(),
                    )
                    .ok();
                let assigned = fx.create(client).ok();
                assert_eq!(offered, assigned, "SV-303");

                match assigned {
                    Some(assigned) => {
                        assert!(
                            expected.contains(&assigned.prefix),
                            "{} is not in {expected:?}",
                            assigned.prefix
                        );
                        if in_order && is_new {
                            assert_eq!(Some(&assigned.prefix), expected.first());
                        }
                        model.insert(assigned.prefix, ModelSlot::Held(client));
                    }
                    None => assert!(expected.is_empty(), "{expected:?} was available"),
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn kept_slots_are_reassigned_only_as_last_resort(
        steps in proptest::collection::vec(step(), 1..80),
        in_order in any::<bool>(),
    ) {
        let allocator = if in_order { v1::Allocator::InOrder } else { v1::Allocator::Hashed };
        run(&mut ready(allocator), &steps, in_order);
    }
}

#[test]
fn kept_slots_are_free_slots() {
    let mut fx = ready(v1::Allocator::Hashed);
    let free = |fx: &Fixture| fx.leases.status(fx.now()).pools[0].slots_free;
    assert_eq!(free(&fx), 16);
    let prefix = fx.create(1).unwrap().prefix;
    fx.settle();
    assert_eq!(free(&fx), 15);
    let record = fx.record(prefix, 1, LeaseState::Free, ClusterTime::ZERO);
    fx.lease(&record);
    assert_eq!(free(&fx), 16);
    fx.ms += 4 * STEP_MS;
    fx.settle();
    assert_eq!(free(&fx), 16);
}
