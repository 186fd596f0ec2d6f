//! Reconfigure: the write-once secret, request routing and monotonic replay values.

use super::fixture::{Fixture, address};
use crate::machine::{
    Applied, Audience, Bootstrap, Command, OldRows, Outcome, ReconfigureRefusal, RestoreOptions,
};
use leasehold_model::session::StoreEvent;
use leasehold_proto::reconfigure::{
    ReconfigureCommand, ReconfigureMessage, ReconfigureScope, ReconfigureSecret,
};
use leasehold_proto::types::{Duid, LinkId, PoolId};
use std::sync::Arc;

fn secret(byte: u8) -> ReconfigureSecret {
    ReconfigureSecret::new([byte; ReconfigureSecret::LEN])
}

fn with_secret() -> Fixture {
    let mut fx = Fixture::new();
    let applied = fx.apply(vec![Command::InitSecret(secret(1))]);
    assert_eq!(applied.outcomes, [Outcome::SecretKept { kept: true }]);
    fx
}

fn reconfigure(target: ReconfigureScope) -> Command {
    Command::Reconfigure {
        target,
        message: ReconfigureMessage::Renew,
    }
}

fn requests(applied: &Applied) -> Vec<(Audience, Arc<ReconfigureCommand>)> {
    let request = |e: &crate::machine::Event| match &e.event {
        StoreEvent::Reconfigure(request) => Some((e.audience, Arc::clone(request))),
        _ => None,
    };
    applied.events.iter().filter_map(request).collect()
}

/// Issues a request and returns its replay value.
fn replay(fx: &mut Fixture) -> u64 {
    requests(&fx.apply(vec![reconfigure(ReconfigureScope::Everyone)]))[0]
        .1
        .replay
}

// Covers SV-402.
#[test]
fn first_secret_is_kept_and_broadcast_once() {
    let mut fx = Fixture::new();
    assert!(fx.machine.reconfigure_secret().is_none());
    let applied = fx.apply(vec![
        Command::InitSecret(secret(1)),
        Command::InitSecret(secret(2)),
    ]);
    assert_eq!(
        applied.outcomes,
        [
            Outcome::SecretKept { kept: true },
            Outcome::SecretKept { kept: false }
        ]
    );
    let events: Vec<_> = applied
        .events
        .iter()
        .map(|e| (e.audience, e.event.clone()))
        .collect();
    assert_eq!(
        events,
        [(Audience::Everyone, StoreEvent::ReconfigureSecret(secret(1)))]
    );
    fx = fx.restarted();
    assert_eq!(fx.machine.reconfigure_secret(), Some(&secret(1)));
}

// Covers SV-401.
#[test]
fn requests_go_to_sessions_that_may_know_the_clients() {
    let mut fx = with_secret();
    let (pool, relationship) = {
        let network = fx.machine.network().unwrap();
        (network.pools[0].id, network.relationships[0].id)
    };
    let link = fx.machine.network().unwrap().links[0].id;
    let duid = Duid::new(&[0, 1, 2]).unwrap();
    for (target, audience) in [
        (ReconfigureScope::Everyone, Audience::Everyone),
        (ReconfigureScope::Client(duid), Audience::Everyone),
        (ReconfigureScope::Link(link), Audience::Everyone),
        (
            ReconfigureScope::Pool(pool),
            Audience::Relationship(relationship),
        ),
    ] {
        let applied = fx.apply(vec![reconfigure(target.clone())]);
        let [(to, request)] = &requests(&applied)[..] else {
            panic!("{applied:?}")
        };
        assert_eq!(
            (*to, &request.scope, request.message),
            (audience, &target, ReconfigureMessage::Renew)
        );
        assert_eq!(
            applied.outcomes,
            [Outcome::ReconfigureRequested {
                number: request.number
            }]
        );
    }
    for target in [
        ReconfigureScope::Link(LinkId(999)),
        ReconfigureScope::Pool(PoolId(999)),
    ] {
        let applied = fx.apply(vec![reconfigure(target)]);
        assert_eq!(
            applied.outcomes,
            [Outcome::ReconfigureRefused(ReconfigureRefusal::Unknown)]
        );
        assert!(applied.events.is_empty());
    }
    assert_eq!(
        fx.machine.reconfigure_requests(),
        4,
        "refused requests are not counted"
    );
}

// Covers SV-401.
#[test]
fn request_is_refused_without_a_secret() {
    let applied = Fixture::new().apply(vec![reconfigure(ReconfigureScope::Everyone)]);
    assert_eq!(
        applied.outcomes,
        [Outcome::ReconfigureRefused(ReconfigureRefusal::NoKeys)]
    );
    assert!(applied.events.is_empty());
}

// Covers SV-405.
#[test]
fn replay_values_rise_over_restarts_and_within_one_entry() {
    let mut fx = with_secret();
    let applied = fx.apply(vec![
        reconfigure(ReconfigureScope::Everyone),
        reconfigure(ReconfigureScope::Everyone),
    ]);
    let mut seen: Vec<u64> = requests(&applied)
        .iter()
        .map(|(_, request)| request.replay)
        .collect();
    for _ in 0..3 {
        fx = fx.restarted();
        seen.push(replay(&mut fx));
    }
    assert!(
        seen.len() == 5 && seen.windows(2).all(|w| w[0] < w[1]),
        "{seen:?}"
    );
}

// Covers SV-405.
#[test]
fn restored_cluster_keeps_secret_and_uses_higher_replay_values() {
    let mut old = with_secret();
    let exported: Vec<_> = old.machine.rows().collect();
    // The old cluster kept running after the export.
    let last = (0..20).map(|_| replay(&mut old)).max().unwrap();
    let mut new = Fixture::empty(old.now());
    new.apply(vec![Command::RestoreRows {
        first: true,
        rows: OldRows(exported),
    }]);
    let bootstrap = Bootstrap {
        id: leasehold_proto::types::ClusterId(2),
        cluster: "test".into(),
        incarnation: 2,
        server_duid_seed: [7; 16],
        restored: Some(RestoreOptions {
            without_waiting: true,
            ..RestoreOptions::default()
        }),
    };
    assert_eq!(
        new.apply(vec![Command::Bootstrap(bootstrap)]).outcomes,
        [Outcome::Bootstrapped]
    );
    assert_eq!(
        new.machine.reconfigure_secret(),
        Some(&secret(1)),
        "clients' keys remain valid"
    );
    assert!(replay(&mut new) > last);
}

// Covers SEC-07.
#[test]
fn the_secret_is_in_no_debug_output() {
    let mut fx = Fixture::new();
    let command = Command::InitSecret(secret(0xa5));
    let mut debug = format!("{command:?}");
    let applied = fx.apply(vec![command]);
    let session = fx.open("a");
    fx.grant(session, 1);
    fx.promise(session, address(0x10), 1).unwrap();
    let rows: Vec<_> = fx.machine.rows().collect();
    let restoring = Command::RestoreRows {
        first: true,
        rows: OldRows(rows),
    };
    debug += &format!(
        "{applied:?} {:?} {restoring:?} {:?}",
        fx.machine,
        fx.machine.session(session)
    );
    // 0xa5 is 165; three in a row do not occur by chance.
    for trace in ["165, 165, 165", "a5, a5, a5", "a5a5a5"] {
        assert!(!debug.contains(trace), "{trace}");
    }
    assert!(debug.contains("not shown"));
}
