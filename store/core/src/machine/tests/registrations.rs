//! SV-381: address registration (RFC 9686).

use super::fixture::{Fixture, address, bits, network};
use crate::machine::{
    Applied, Audience, Bootstrap, Command, FORMAT_VERSION, Machine, Outcome, RestoreOptions,
};
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::{LeaseExtra, LeaseState, RelayData, UpdateKind};
use leasehold_proto::registration::{LEGACY_LIFETIME_MAX, Registration, RegistrationUpdate};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, Duid, Epoch, IaKind, LinkId, Prefix};
use leasehold_proto::v1;
use std::sync::Arc;
use std::time::Duration;

/// Two partners on a link with address registration enabled.
fn setup() -> (Fixture, Epoch, Epoch) {
    let mut fx = Fixture::new();
    let mut network = network();
    network.links[0].register_addresses = true;
    fx.configure(&network);
    let a = fx.open("a");
    let b = fx.open("b");
    (fx, a, b)
}

fn update(fx: &Fixture, last: u16, client: u8, secs: u64) -> RegistrationUpdate {
    RegistrationUpdate {
        address: address(last).bits(),
        link: fx.machine.network().unwrap().links[0].id,
        duid: Duid::new(&[0, 3, 0, 1, client]).unwrap(),
        valid_until: if secs == 0 {
            ClusterTime::ZERO
        } else {
            fx.now() + Duration::from_secs(secs)
        },
        extra: None,
        unix_secs: 0,
    }
}

fn report(fx: &mut Fixture, epoch: Epoch, last: u16, client: u8, secs: u64) -> Applied {
    let update = update(fx, last, client, secs);
    report_update(fx, epoch, update)
}

fn report_update(fx: &mut Fixture, epoch: Epoch, update: RegistrationUpdate) -> Applied {
    let mut batch = fx.batch(epoch);
    batch.registrations.push(update);
    fx.send(batch).1
}

/// The registration events and their recipients.
fn emitted(applied: &Applied) -> Vec<(Audience, Arc<Registration>)> {
    let events = applied.events.iter().filter_map(|e| match &e.event {
        StoreEvent::Registration(r) => Some((e.audience, Arc::clone(r))),
        _ => None,
    });
    events.collect()
}

fn is_registered(fx: &Fixture, last: u16) -> bool {
    fx.machine.registration(address(last).bits()).is_some()
}

// Covers SV-381.
#[test]
fn registration_is_recorded_broadcast_and_expires() {
    let (mut fx, a, _) = setup();
    let relationship = fx.machine.network().unwrap().relationships[0].id;
    let applied = report(&mut fx, a, 0x99, 1, 100);
    let emitted = emitted(&applied);
    let [(Audience::Relationship(audience), registration)] = &emitted[..] else {
        panic!("{emitted:?}")
    };
    assert_eq!(*audience, relationship, "the reporter is notified too");
    assert_eq!(registration.duid.as_bytes(), [0, 3, 0, 1, 1]);
    assert_eq!((registration.epoch, registration.version), (a, fx.index()));
    assert_eq!(
        registration.valid_until,
        fx.now() + Duration::from_secs(100)
    );
    assert_eq!(fx.machine.next_due().unwrap(), registration.valid_until);
    fx.advance(99);
    assert!(is_registered(&fx, 0x99));
    let events = fx.advance(1);
    assert!(!is_registered(&fx, 0x99));
    let over = |e: &StoreEvent| matches!(e, StoreEvent::Registration(r) if r.has_ended());
    assert_eq!(events.iter().filter(|e| over(e)).count(), 1, "{events:?}");
}

// Covers SV-381.
#[test]
fn a_refresh_extends_and_only_its_client_ends_a_registration() {
    let (mut fx, a, b) = setup();
    report(&mut fx, a, 0x99, 1, 100);
    let since = fx.now();
    fx.advance(50);
    report(&mut fx, b, 0x99, 1, 100);
    // `a` reports an earlier message late.
    report(&mut fx, a, 0x99, 1, 10);
    let known = fx.machine.registration(address(0x99).bits()).unwrap();
    assert_eq!(
        (known.since, known.valid_until),
        (since, fx.now() + Duration::from_secs(100))
    );
    // Another client cannot end the registration; the session is sent the store's record instead. It can register the
    // address for itself, because the latest report wins.
    let applied = report(&mut fx, a, 0x99, 2, 0);
    assert!(
        matches!(&emitted(&applied)[..], [(Audience::Session(to), r)] if *to == a && !r.has_ended())
    );
    report(&mut fx, a, 0x99, 2, 30);
    let known = fx.machine.registration(address(0x99).bits()).unwrap();
    assert_eq!(
        (known.duid.as_bytes()[4], known.valid_until),
        (2, fx.now() + Duration::from_secs(30))
    );
    let applied = report(&mut fx, b, 0x99, 2, 0);
    assert!(matches!(&emitted(&applied)[..], [(Audience::Relationship(_), r)] if r.has_ended()));
    assert!(!is_registered(&fx, 0x99));
}

// Covers SV-381.
#[test]
fn registration_lasts_for_its_reported_lifetime() {
    let (mut fx, a, _) = setup();
    let mut infinite = update(&fx, 0x99, 1, 1);
    infinite.valid_until = ClusterTime::NEVER;
    report_update(&mut fx, a, infinite.clone());
    fx.advance(400 * 86_400);
    assert!(is_registered(&fx, 0x99));
    // A shorter time counts if the same session reported the longer one, since it reports in order.
    let b = fx.open("b");
    report(&mut fx, b, 0x99, 1, 100);
    assert_eq!(
        fx.machine
            .registration(infinite.address)
            .unwrap()
            .valid_until,
        ClusterTime::NEVER
    );
    report(&mut fx, b, 0x99, 1, 100);
    fx.advance(100);
    assert!(!is_registered(&fx, 0x99));
    // An entry of format 2 bounds the time.
    let mut batch = fx.batch(b);
    batch.registrations.push(infinite.clone());
    fx.apply_as(2, vec![Command::Session(Arc::new(batch))]);
    let until = fx
        .machine
        .registration(infinite.address)
        .unwrap()
        .valid_until;
    assert_eq!(until, fx.now() + LEGACY_LIFETIME_MAX);
}

// Covers SV-381.
#[test]
fn a_client_may_register_addresses_in_the_prefix_that_it_was_delegated() {
    let mut fx = Fixture::new();
    let mut network = network();
    network.links[0].register_addresses = true;
    let mut prefixes = network.pools[0].clone();
    prefixes.name = "prefixes".into();
    prefixes.kind = v1::IaKind::Pd.into();
    prefixes.first = bits("2001:db8:8000::").to_be_bytes().to_vec();
    prefixes.last = bits("2001:db8:8000:f00::").to_be_bytes().to_vec();
    prefixes.length_bits = 56;
    network.pools.push(prefixes);
    network.relationships[0].pools.push("prefixes".into());
    fx.configure(&network);

    let a = fx.open("a");
    let pool = fx
        .machine
        .network()
        .unwrap()
        .pools
        .iter()
        .find(|p| p.name == "prefixes")
        .unwrap()
        .id;
    fx.request(a, pool, 4);
    let prefix: Prefix = "2001:db8:8000:100::/56".parse().unwrap();

    let promise = |fx: &mut Fixture, client| {
        let mut update = fx.update(UpdateKind::Promise, prefix, client);
        update.pool = pool;
        update.binding.kind = IaKind::Pd;
        fx.report(a, update)
    };
    let register = |fx: &mut Fixture, client| {
        let mut inside = update(fx, 0, client, 100_000);
        inside.address = bits("2001:db8:8000:100::7");
        let address = inside.address;
        report_update(fx, a, inside);
        fx.machine
            .registration(address)
            .map(|r| r.duid.as_bytes()[4])
    };

    assert_eq!(register(&mut fx, 1), None, "neither delegated nor on-link");
    promise(&mut fx, 1).unwrap();
    assert_eq!(register(&mut fx, 2), None);
    assert_eq!(register(&mut fx, 1), Some(1));
    promise(&mut fx, 1).unwrap();
    assert_eq!(register(&mut fx, 2), Some(1), "a renewal changes nothing");

    // Once the prefix is free, its former client's registration in it ends.
    let mut release = fx.update(UpdateKind::Release, prefix, 1);
    release.pool = pool;
    release.binding.kind = IaKind::Pd;
    release.base_version = fx.index();
    fx.report(a, release).unwrap();
    assert_eq!(register(&mut fx, 2), Some(1), "not free yet");
    fx.acknowledge(a);
    assert!(
        fx.machine
            .registration(bits("2001:db8:8000:100::7"))
            .is_none()
    );
}

// Covers SV-381.
#[test]
fn a_leased_address_is_not_registered_until_it_is_free() {
    let (mut fx, a, b) = setup();
    fx.grant(a, 1);
    fx.promise(a, address(0x10), 1).unwrap();
    let refused = |fx: &mut Fixture, session| {
        // The client that has leased the address cannot register it either.
        for client in [1, 2] {
            let applied = report(fx, session, 0x10, client, 100);
            assert!(
                matches!(&emitted(&applied)[..], [(Audience::Session(to), r)] if *to == session && r.has_ended())
            );
        }
        assert!(!is_registered(fx, 0x10));
    };
    refused(&mut fx, b);
    let mut release = fx.update(UpdateKind::Release, address(0x10), 1);
    release.base_version = fx.index();
    fx.report(a, release).unwrap();
    refused(&mut fx, b);
    fx.acknowledge(a);
    fx.acknowledge(b);
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
    report(&mut fx, b, 0x10, 2, 100);
    assert!(is_registered(&fx, 0x10));
    assert_eq!(fx.machine.counters().registrations_refused, 4);
}

// Covers SV-381.
#[test]
fn concurrent_lease_ends_registration() {
    let (mut fx, a, b) = setup();
    fx.grant(a, 1);
    report(&mut fx, b, 0x10, 2, 100);
    let applied = fx.promise(a, address(0x10), 1).unwrap();
    assert!(matches!(&emitted(&applied)[..], [(Audience::Relationship(_), r)] if r.has_ended()));
    assert!(!is_registered(&fx, 0x10));
    assert_eq!(fx.state(address(0x10)), LeaseState::Active);
    // A lease also takes precedence within one batch.
    let mut batch = fx.batch(a);
    batch.registrations.push(update(&fx, 0x11, 2, 100));
    batch
        .updates
        .push(fx.update(UpdateKind::Promise, address(0x11), 1));
    assert!(fx.send(batch).0.refused.is_empty());
    assert!(!is_registered(&fx, 0x11));
}

// Covers SV-381.
#[test]
fn registration_requires_an_enabled_link() {
    let (mut fx, a, _) = setup();
    let mut elsewhere = update(&fx, 0x99, 1, 100);
    elsewhere.address = "2001:db8:2::1"
        .parse::<std::net::Ipv6Addr>()
        .unwrap()
        .to_bits();
    let mut unknown = update(&fx, 0x99, 1, 100);
    unknown.link = LinkId(99);
    for update in [elsewhere, unknown] {
        let address = update.address;
        let applied = report_update(&mut fx, a, update);
        assert!(matches!(&emitted(&applied)[..], [(Audience::Session(_), r)] if r.has_ended()));
        assert!(fx.machine.registration(address).is_none());
    }
    // A frontend with no pool on the link cannot register addresses there.
    let stranger = fx.open("stranger");
    report(&mut fx, stranger, 0x99, 1, 100);
    assert!(!is_registered(&fx, 0x99));
    report(&mut fx, a, 0x99, 1, 100);
    fx.configure(&network());
    report(&mut fx, a, 0x98, 1, 100);
    assert!(!is_registered(&fx, 0x98), "registration is disabled");
    assert!(
        !is_registered(&fx, 0x99),
        "existing registrations have ended"
    );
}

// Covers SV-381.
#[test]
fn addresses_are_registered_on_a_link_without_pools() {
    let mut fx = Fixture::new();
    let mut network = network();
    network.links[0].register_addresses = true;
    network.pools.clear();
    network
        .relationships
        .iter_mut()
        .for_each(|r| r.pools.clear());
    fx.configure(&network);

    let a = fx.open("a");
    let applied = report(&mut fx, a, 0x99, 1, 100);
    assert!(is_registered(&fx, 0x99));
    assert!(matches!(
        emitted(&applied)[..],
        [(Audience::Relationship(_), _)]
    ));
}

// Covers SV-381.
#[test]
fn resent_batch_does_not_register_again() {
    let (mut fx, a, _) = setup();
    let mut batch = fx.batch(a);
    batch.registrations.push(update(&fx, 0x99, 1, 100));
    let again = Command::Session(Arc::new(batch.clone()));
    fx.send(batch);
    report(&mut fx, a, 0x99, 1, 0);
    let applied = fx.apply(vec![again]);
    assert!(matches!(
        applied.outcomes[..],
        [Outcome::BatchRepeated { .. }]
    ));
    assert!(!is_registered(&fx, 0x99));
}

// Covers SV-381.
#[test]
fn registrations_survive_restart_and_restore() {
    let (mut fx, a, _) = setup();
    report(&mut fx, a, 0x99, 1, 100);
    report(&mut fx, a, 0x98, 1, 50);
    let rows: Vec<_> = fx.machine.rows().collect();
    fx.machine = Machine::from_rows(&mut rows.clone().into_iter()).unwrap();
    assert!(fx.machine.rows().eq(rows.clone()));
    fx.advance(50);
    assert_eq!(
        (is_registered(&fx, 0x98), is_registered(&fx, 0x99)),
        (false, true),
        "the timers were rebuilt"
    );

    let mut new = Fixture::empty(fx.now());
    new.apply(vec![Command::RestoreRows {
        first: true,
        rows: crate::machine::OldRows(fx.machine.rows().collect()),
    }]);
    let restored = Some(RestoreOptions::default());
    let bootstrap = Bootstrap {
        id: ClusterId(2),
        cluster: "test".into(),
        incarnation: 2,
        server_duid_seed: [7; 16],
        restored,
    };
    assert_eq!(
        new.apply(vec![Command::Bootstrap(bootstrap)]).outcomes,
        [Outcome::Bootstrapped]
    );
    assert!(is_registered(&new, 0x99));
    new.advance(50);
    assert!(!is_registered(&new, 0x99));
}

// Covers SV-381.
#[test]
fn row_from_newer_release_is_refused() {
    let (mut fx, a, _) = setup();
    report(&mut fx, a, 0x99, 1, 100);
    let mut rows: Vec<_> = fx.machine.rows().collect();
    // The first field of the row is its version.
    let (_, value) = rows.iter_mut().find(|(key, _)| key[0] == 11).unwrap();
    assert_eq!((value[0], u32::from(value[1])), (8, FORMAT_VERSION));
    value[1] += 1;
    let error = Machine::from_rows(&mut rows.into_iter()).unwrap_err();
    assert!(
        error
            .to_string()
            .contains(&format!("format {}", FORMAT_VERSION + 1)),
        "{error}"
    );
}

// Covers SEC-01.
#[test]
fn repeated_refreshes_do_not_leak_timers() {
    let (mut fx, a, _) = setup();
    let before = fx.machine.timer_count();
    for n in 0..50 {
        report(&mut fx, a, 0x99, 1, 1000 + n);
    }
    // Two clients take the address from each other.
    for n in 0..50 {
        report(&mut fx, a, 0x99, (n % 2) as u8 + 1, 2000 - n);
    }
    assert_eq!(
        fx.machine.timer_count(),
        before + 1,
        "one timer per registration"
    );
    report(&mut fx, a, 0x99, 2, 0);
    assert!(!is_registered(&fx, 0x99));
    assert_eq!(fx.machine.timer_count(), before);
}

// Covers SV-381.
#[test]
fn history_records_registrations_and_their_ends() {
    use v1::ChangeKind::{Ended, Expired, Registered, Released, Renewed};
    let (mut fx, a, _) = setup();
    for (client, secs) in [(1, 100), (1, 101), (1, 1000), (2, 100), (2, 0), (3, 100)] {
        report(&mut fx, a, 0x99, client, secs);
    }
    fx.advance(100);
    assert_eq!(
        fx.take_changes(),
        [
            Registered, Renewed, Ended, Registered, Released, Registered, Expired
        ]
    );
}

#[test]
fn history_records_shortened_moved_and_restored_registrations() {
    use v1::ChangeKind::{Registered, Renewed};
    let (mut fx, a, _) = setup();
    for secs in [200, 201, 3] {
        report(&mut fx, a, 0x900, 1, secs);
    }
    let relay = Some(RelayData {
        peer_address: 9.into(),
        relay_chain: &[],
        relay_source: Some((1.into(), 547)),
    });
    let extra = Some(LeaseExtra::new(relay, false, None));
    let moved = RegistrationUpdate {
        extra,
        ..update(&fx, 0x900, 1, 100)
    };
    report_update(&mut fx, a, moved.clone());
    assert_eq!(fx.take_changes(), [Registered, Renewed, Renewed]);
    assert_eq!(
        fx.machine.registration(moved.address).unwrap().extra,
        moved.extra
    );

    let mut new = super::restore::restore_with(
        &fx,
        RestoreOptions {
            without_waiting: true,
            ..RestoreOptions::default()
        },
    );
    let a = new.open("a");
    report_update(&mut new, a, moved.clone());
    report_update(&mut new, a, moved);
    assert_eq!(new.take_changes(), [Renewed]);
}

#[test]
fn registered_addresses_fill_their_pool() {
    let (mut fx, a, _) = setup();
    fx.grant(a, 1);
    fx.promise(a, address(0x10), 9).unwrap();
    for last in [0x11, 0x12, 0xffff] {
        report(&mut fx, a, last, 1, 200);
    }
    let mut pools = crate::manager::FullPools::default();
    pools.count(&fx.machine);
    assert_eq!(pools.fills(&fx.machine).next().unwrap().used, 3);
}

#[test]
fn a_large_pool_is_counted_in_several_passes() {
    let mut network = network();
    network.links[0].register_addresses = true;
    network.pools[0].first = bits("2001:db8:1::").to_be_bytes().to_vec();
    network.pools[0].last = bits("2001:db8:1:0:ffff::").to_be_bytes().to_vec();
    network.pools[0].range_bits = None;
    network.hosts = Vec::from_iter((1..=9000_u16).map(|number| v1::Host {
        name: format!("host-{number}"),
        duid: [[0, 3], [0, 1], number.to_be_bytes()].concat(),
        fixed: vec![address(2 * number).into()],
        ..Default::default()
    }));
    let mut fx = Fixture::new();
    fx.configure(&network);
    let a = fx.open("a");
    for last in [3, 4, 0xffff] {
        report(&mut fx, a, last, 1, 200);
    }

    let mut pools = crate::manager::FullPools::default();
    for _ in 0..2 {
        assert!(!pools.count(&fx.machine));
        assert!(pools.count(&fx.machine));
        assert_eq!(pools.fills(&fx.machine).next().unwrap().used, 9002);
    }
}

#[test]
fn the_addresses_of_servers_and_relays_count_as_set_aside() {
    let mut network = network();
    network.options = Some(v1::DhcpOptions {
        options: vec![v1::DhcpOption {
            code: 23,
            data: address(0x11).bits().to_be_bytes().to_vec(),
            forced: false,
        }],
        ..Default::default()
    });
    let mut fx = Fixture::new();
    fx.configure(&network);

    let mut pools = crate::manager::FullPools::default();
    let reported = [0x11, 0x12, 0x99].map(|last| address(last).bits());
    pools.update_skipped(&fx.machine, reported.into_iter());
    pools.count(&fx.machine);
    assert_eq!(pools.set_aside(fx.pool()), 2);
}

#[test]
fn a_late_report_has_the_time_of_its_frontend() {
    let (mut fx, a, _) = setup();
    fx.unix_ms = 100_000;
    for (unix_secs, lifetime_secs) in [(10, 100), (20, 0), (99, 100)] {
        let update = RegistrationUpdate {
            unix_secs,
            ..update(&fx, 0x99, 1, lifetime_secs)
        };
        report_update(&mut fx, a, update);
    }

    let times = Vec::from_iter(fx.changes.iter().map(|change| change.made_unix_ms));
    assert_eq!(times, [10_000, 20_000, 0]);
}
