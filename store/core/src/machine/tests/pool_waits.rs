//! R11: after a restore, each pool has its own wait.

use super::fixture::{Fixture, VALID_SECS, address, bits, network};
use super::restore::{restore_with, wait_secs};
use super::unconfirmed::aged;
use crate::machine::{
    Command, FORMAT_VERSION, Outcome, OverrideRefusal, RestoreOptions, STEP_MAX, Vouch,
};
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::{Confirmation, LeaseState, UpdateKind};
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;

const LONG_SECS: u32 = 100 * VALID_SECS;

/// A pool like the default one, from `first` to `last` on its link.
fn pool(name: &str, first: u16, last: u16, valid_lifetime_secs: u32) -> v1::Pool {
    let [first, last] = [first, last].map(|n| address(n).bits().to_be_bytes().to_vec());
    v1::Pool {
        name: name.into(),
        first,
        last,
        valid_lifetime_secs,
        ..network().pools.remove(0)
    }
}

fn short() -> v1::Pool {
    pool("short", 0x10, 0x1f, VALID_SECS)
}

fn long() -> v1::Pool {
    pool("long", 0x20, 0x2f, LONG_SECS)
}

fn site(pools: &[v1::Pool]) -> v1::Network {
    let mut network = v1::Network {
        pools: pools.to_vec(),
        ..network()
    };
    network.relationships[0].pools = pools.iter().map(|pool| pool.name.clone()).collect();
    network
}

/// A cluster with a lease at 0x10.
fn cluster(pools: &[v1::Pool]) -> Fixture {
    let mut fx = Fixture::new();
    fx.configure(&site(pools));
    let a = fx.open("a");
    fx.grant(a, 1);
    fx.promise(a, address(0x10), 1).unwrap();
    fx
}

fn restored(pools: &[v1::Pool]) -> Fixture {
    restore_with(&cluster(pools), aged(100))
}

/// The pools that grant a range to a new session after a restart.
#[track_caller]
fn open_pools(fx: &Fixture) -> Vec<String> {
    let mut fx = fx.restarted();
    let a = fx.open("a");
    let network = fx.machine.network().unwrap().clone();

    let mut open = Vec::new();
    for pool in &network.pools {
        let grants = fx
            .request(a, pool.id, 1)
            .iter()
            .any(|(_, event)| matches!(event, StoreEvent::Range(_)));
        assert_eq!(
            grants,
            !fx.machine.held_pools().contains_key(pool.name.as_str()),
            "{}",
            pool.name
        );
        if grants {
            open.push(pool.name.clone());
        }
    }
    open
}

fn open(
    fx: &mut Fixture,
    names: &[&str],
    unused: &[&str],
) -> Result<Option<Prefix>, OverrideRefusal> {
    let [names, unused] =
        [names, unused].map(|list| list.iter().map(|name| (*name).to_owned()).collect());
    match fx
        .apply(vec![Command::OpenPools(v1::OpenPools { names, unused })])
        .outcomes
        .pop()
    {
        Some(Outcome::Overridden(result)) => result,
        other => panic!("{other:?}"),
    }
}

// Covers R11.
#[test]
fn a_pool_and_its_leases_wait_only_for_its_own_lifetimes() {
    let mut fx = restored(&[short(), long()]);
    fx.advance(wait_secs() - 5);
    assert_eq!(
        (open_pools(&fx).len(), fx.state(address(0x10))),
        (0, LeaseState::Active)
    );
    assert!(
        fx.machine
            .next_due()
            .is_some_and(|due| due.saturating_since(fx.now()).as_secs() < 10)
    );
    fx.advance(10);
    assert_eq!(
        (open_pools(&fx), fx.state(address(0x10))),
        (vec!["short".into()], LeaseState::Free)
    );
    fx.advance(LONG_SECS.into());
    assert_eq!(open_pools(&fx), ["short", "long"]);
}

// Covers R11.
#[test]
fn a_pool_waits_for_the_longest_lifetime_that_a_class_may_request() {
    let lifetimes = Some(v1::Lifetimes {
        valid_max_secs: LONG_SECS,
        ..Default::default()
    });
    let mut fx = restored(&[
        v1::Pool {
            lifetimes,
            ..short()
        },
        pool("other", 0x30, 0x3f, VALID_SECS),
    ]);
    fx.advance(wait_secs());
    assert_eq!(open_pools(&fx), ["other"]);
}

// Covers R11.
#[test]
fn a_pool_added_later_has_its_own_wait_unless_it_takes_over_addresses() {
    for same_network in [false, true] {
        let mut fx = restore_with(
            &cluster(&[short(), long()]),
            RestoreOptions {
                same_network,
                ..aged(1)
            },
        );
        fx.configure(&site(&[short()]));
        fx.advance(100);
        fx.configure(&site(&[
            short(),
            pool("moved", 0x2f, 0x3f, VALID_SECS),
            pool("new", 0x40, 0x4f, VALID_SECS),
        ]));
        assert_eq!(open_pools(&fx).len(), 0);
        fx.advance(wait_secs() - 100);
        assert_eq!(open_pools(&fx), ["short", "new"]);
    }
}

// Covers R11.
#[test]
fn a_pool_that_was_retired_before_the_backup_still_counts() {
    let mut old = cluster(&[pool("former", 0x10, 0x1f, LONG_SECS)]);
    old.configure(&site(&[
        pool("pool", 0x18, 0x2f, VALID_SECS),
        pool("other", 0x30, 0x3f, VALID_SECS),
    ]));
    let mut fx = restore_with(&old, aged(1));
    fx.advance(wait_secs());
    assert_eq!(open_pools(&fx), ["other"]);
}

// Covers R11.
#[test]
fn a_very_large_pool_added_later_waits_only_where_prefixes_were_delegated() {
    let bytes = |text| bits(text).to_be_bytes().to_vec();
    let first = bytes("2001:db8:2::");
    let last = bytes("2001:db8:2:ff::");
    let prefixes = v1::Pool {
        kind: v1::IaKind::Pd.into(),
        length_bits: 64,
        first,
        last,
        ..long()
    };
    let mut fx = restored(&[short(), prefixes]);

    let whole = |name, subnet: &str| {
        let prefix: Prefix = subnet.parse().unwrap();
        let [first, last] =
            [prefix.bits(), prefix.last_bits()].map(|bits| bits.to_be_bytes().to_vec());
        v1::Pool {
            first,
            last,
            range_bits: None,
            ..pool(name, 0, 0, VALID_SECS)
        }
    };
    let subnets = [
        ("grown", "2001:db8:1::/64"),
        ("delegated", "2001:db8:2:7::/64"),
        ("new", "2001:db8:3::/64"),
    ];
    let mut network = site(&subnets.map(|(name, subnet)| whole(name, subnet)));
    network.links[0].prefixes = subnets
        .map(|(_, subnet)| subnet.parse::<Prefix>().unwrap().into())
        .into();

    fx.configure(&network);
    assert_eq!(open_pools(&fx), ["grown", "new"]);
}

// Covers R11.
#[test]
fn one_pool_is_opened_for_good_but_not_for_the_next_restore() {
    let mut fx = restored(&[short(), long()]);
    let until = fx.machine.held_pools()["long"];
    assert_eq!(
        open(&mut fx, &["short", "typo"], &[]),
        Err(OverrideRefusal::UnknownPool("typo".into()))
    );
    assert_eq!(open_pools(&fx).len(), 0);
    assert_eq!(open(&mut fx, &["short"], &[]), Ok(None));
    assert_eq!(
        fx.lease(address(0x10)).confirmation,
        Confirmation::Confirmed
    );
    fx.configure(&site(&[pool("short", 0x10, 0x1f, 2 * VALID_SECS), long()]));
    assert_eq!(
        (open_pools(&fx), fx.machine.held_pools()["long"]),
        (vec!["short".into()], until)
    );
    fx.advance(100);
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
    assert_eq!(open_pools(&restore_with(&fx, aged(1))).len(), 0);
}

// Covers R11.
#[test]
fn only_a_pool_whose_addresses_were_not_in_use_can_be_declared_unused() {
    let mut fx = restored(&[short(), long()]);
    fx.configure(&site(&[
        short(),
        pool("moved", 0x2f, 0x3f, VALID_SECS),
        pool("new", 0x40, 0x4f, VALID_SECS),
    ]));
    for name in ["short", "moved"] {
        assert_eq!(
            open(&mut fx, &[], &[name]),
            Err(OverrideRefusal::PoolWasUsed(name.into()))
        );
    }
    assert_eq!(open(&mut fx, &[], &["new"]), Ok(None));
    assert_eq!(open_pools(&fx), ["new"]);
}

// Covers R11.
#[test]
fn a_clipped_range_does_not_grow_over_addresses_that_are_waiting() {
    let mut fx = restored(&[
        pool("short", 0x10, 0x11, VALID_SECS),
        pool("long", 0x12, 0x1f, LONG_SECS),
    ]);
    open(&mut fx, &["short"], &[]).unwrap();
    let a = fx.open("a");
    assert_eq!(fx.grant(a, 1).len(), 1);
    fx.configure(&site(&[pool("short", 0x10, 0x11, VALID_SECS)]));
    fx.acknowledge(a);
    fx.configure(&site(&[short()]));
    assert!(fx.promise(a, address(0x13), 2).is_err());
}

// Covers R11.
#[test]
fn a_second_restore_inherits_each_wait() {
    let mut fx = restored(&[short(), long()]);
    fx.configure(&site(&[short(), pool("moved", 0x20, 0x2f, VALID_SECS)]));
    let mut fx = restore_with(&fx, aged(1));
    fx.advance(wait_secs());
    assert_eq!(open_pools(&fx), ["short"]);
}

// Covers R11.
#[test]
fn a_wait_of_format_4_keeps_its_length_through_an_upgrade_or_a_restore() {
    let mut old = cluster(&[short(), long()]);
    old.format = 4;
    let mut fx = restore_with(&old, aged(1));
    assert!(
        fx.machine.rows().all(|(key, _)| key != [39]),
        "older nodes can load every row"
    );
    let until = fx.machine.grants_held_until();
    fx.format = FORMAT_VERSION;
    for mut fx in [restore_with(&fx, aged(1)), fx] {
        fx.configure(&site(&[short(), long()]));
        fx.advance(wait_secs());
        assert_eq!(fx.machine.held_pools()["short"], until);
        open(&mut fx, &["short"], &[]).unwrap();
        assert_eq!(open_pools(&fx), ["short"]);
    }
}

// Covers R11.
#[test]
fn trusting_renewals_later_reaches_every_lease_in_bounded_steps() {
    let mut old = cluster(&[v1::Pool {
        range_bits: Some(12),
        ..pool("short", 0x10, 0xfff, VALID_SECS)
    }]);
    let a = old.machine.sessions().next().unwrap().epoch;
    let mut batch = old.batch(a);
    batch.updates = (0x11..0x1000)
        .map(|n| old.update(UpdateKind::Promise, address(n), 2))
        .collect();
    batch
        .updates
        .iter_mut()
        .zip(0..)
        .for_each(|(update, iaid)| update.binding.iaid.0 = iaid);
    old.send(batch);

    let mut fx = restore_with(&old, aged(100));
    let until = fx.machine.grants_held_until();
    let mut after = None;
    for expected in [
        Some(address(0x10 + u16::try_from(STEP_MAX).unwrap() - 1)),
        None,
    ] {
        assert_eq!(
            fx.lease(address(0xfff)).confirmation,
            Confirmation::Outdated
        );
        let applied = fx.apply(vec![Command::Vouch(Vouch {
            trust_renewals: true,
            same_network: false,
            after,
        })]);
        assert_eq!(applied.outcomes, [Outcome::Overridden(Ok(expected))]);
        after = expected;
    }

    assert!((0x10..0x1000).all(|n| fx.lease(address(n)).confirmation == Confirmation::Restored));
    assert_eq!(fx.machine.grants_held_until(), until);
}
