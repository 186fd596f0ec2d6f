//! Network configuration: versions, ids and pool generations.

use super::fixture::{Fixture, address, network, network_command};
use crate::machine::{Bootstrap, Command, FORMAT_FIRST, NetworkRefusal, Outcome};
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::ClusterId;

// Covers FO-113.
#[test]
fn configuration_is_versioned_and_broadcast() {
    let mut fx = Fixture::new();
    let expecting = |version: u64| match network_command(network()) {
        Command::ApplyNetwork { network, about, .. } => Command::ApplyNetwork {
            expected_version: version,
            network,
            about,
        },
        other => other,
    };
    let applied = fx.apply(vec![expecting(7)]);
    let refusal = NetworkRefusal::Version {
        expected: 7,
        current: 1,
    };
    assert_eq!(applied.outcomes, [Outcome::NetworkRefused(refusal)]);
    let applied = fx.apply(vec![expecting(1)]);
    assert_eq!(applied.outcomes, [Outcome::NetworkApplied { version: 2 }]);
    assert!(
        applied
            .events
            .iter()
            .any(|e| matches!(&e.event, StoreEvent::Network(n) if n.version == 2))
    );
}

#[test]
fn an_inconsistent_configuration_leaves_no_trace() {
    let mut fx = Fixture::new();
    let rows: Vec<_> = fx.machine.rows().filter(|(key, _)| key[0] != 1).collect();
    let mut bad = network();
    bad.links.push(leasehold_proto::v1::Link {
        name: "new".into(),
        ..Default::default()
    });
    bad.pools[0].link = "nowhere".into();
    let applied = fx.configure(&bad);
    assert!(matches!(
        &applied.outcomes[..],
        [Outcome::NetworkRefused(NetworkRefusal::Invalid(_))]
    ));
    assert_eq!(
        fx.machine
            .rows()
            .filter(|(key, _)| key[0] != 1)
            .collect::<Vec<_>>(),
        rows
    );
}

/// Some clients reject other types or truncate longer DUIDs.
// Covers SV-105.
#[test]
fn server_duid_is_type_ll_except_in_first_release_entries() {
    let duid = |fx: &Fixture| {
        fx.machine.network().unwrap().relationships[0]
            .server_duid
            .as_bytes()
            .to_vec()
    };
    let fx = Fixture::new();
    let generated = duid(&fx);
    assert_eq!((generated.len(), &generated[..4]), (10, &[0, 3, 0, 1][..]));
    assert_eq!(
        generated[4] & 3,
        2,
        "a locally administered unicast address"
    );
    let mut old = Fixture::empty(fx.now());
    let bootstrap = Bootstrap {
        id: ClusterId(1),
        cluster: "test".into(),
        incarnation: 1,
        server_duid_seed: [7; 16],
        restored: None,
    };
    old.apply_as(FORMAT_FIRST, vec![Command::Bootstrap(bootstrap)]);
    old.apply_as(FORMAT_FIRST, vec![network_command(network())]);
    assert_eq!((duid(&old).len(), &duid(&old)[..2]), (18, &[0, 4][..]));
    // An existing relationship keeps the DUID that its clients know.
    let before = duid(&old);
    old.configure(&network());
    assert_eq!(duid(&old), before);
}

// Covers FO-908.
#[test]
fn ids_and_server_duids_are_stable_by_name() {
    let mut fx = Fixture::new();
    let before = fx.machine.network().unwrap().clone();
    let mut longer = network();
    longer.pools[0].valid_lifetime_secs *= 2;
    longer.links.insert(
        0,
        leasehold_proto::v1::Link {
            name: "first".into(),
            ..Default::default()
        },
    );
    fx.configure(&longer);
    let after = fx.machine.network().unwrap();
    assert_eq!(after.pools[0].id, before.pools[0].id);
    assert_eq!(after.links[1].id, before.links[0].id);
    assert_ne!(after.links[0].id, before.links[0].id);
    assert_eq!(
        after.relationships[0].server_duid,
        before.relationships[0].server_duid
    );
}

#[test]
fn an_entry_without_defaults_is_refused() {
    let mut fx = Fixture::new();
    let applied = fx.apply(vec![Command::ApplyNetwork {
        expected_version: 0,
        network: Box::new(network()),
        about: Default::default(),
    }]);
    let [Outcome::NetworkRefused(NetworkRefusal::Invalid(lines))] = &applied.outcomes[..] else {
        panic!("{:?}", applied.outcomes)
    };
    assert!(
        lines.iter().any(|l| l.contains("takeover_after")),
        "{lines:?}"
    );
}

// Covers FO-102.
#[test]
fn a_pool_in_two_relationships_is_refused_and_nothing_changes() {
    let mut fx = Fixture::new();
    let mut twice = network();
    let second = leasehold_proto::v1::Relationship {
        name: "cd".into(),
        ..twice.relationships[0].clone()
    };
    twice.relationships.push(second);
    let applied = fx.configure(&twice);
    let [Outcome::NetworkRefused(NetworkRefusal::Invalid(lines))] = &applied.outcomes[..] else {
        panic!("{:?}", applied.outcomes)
    };
    assert!(
        lines[0].contains("is already in another relationship"),
        "{lines:?}"
    );
    assert_eq!(fx.machine.network().unwrap().version, 1);
}

#[test]
fn new_generation_grants_nothing_that_the_old_one_holds() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    fx.grant(a, 1);
    fx.grant(b, 1);
    fx.promise(a, address(0x10), 1).unwrap();
    let old = fx.pool();

    let mut resized = network();
    resized.pools[0].range_bits = Some(1);
    fx.configure(&resized);
    assert_ne!(fx.pool(), old);
    assert_eq!(
        fx.state(address(0x10)),
        LeaseState::Active,
        "no lease is deleted"
    );

    // Ranges of the old generation are still owned by sessions that have not read the configuration.
    let granted = fx.grant(b, 8);
    assert!(!granted.iter().any(|r| r.index < 4), "{granted:?}");

    fx.acknowledge(a);
    fx.acknowledge(b);
    // The lease has migrated to the new generation, and the old one is deleted.
    let granted = fx.grant(b, 8);
    assert_eq!(
        granted.iter().map(|r| r.index).collect::<Vec<_>>(),
        [0, 1, 2, 3]
    );
    assert!(fx.machine.pool(old).is_none());
    assert_eq!(fx.state(address(0x10)), LeaseState::Active);
}
