//! Frontends that are not in the configuration are refused until they are added.

use super::world::{World, id, network};
use leasehold_model::session::{FromStore, RefusalReason, StoreEvent};

/// Asserts that no configuration was sent, and returns the refusal message, if any.
fn refusal(messages: &[FromStore]) -> Option<String> {
    let leaks_config = |m: &FromStore| match m {
        FromStore::Welcome(w) => w.network.is_some() || w.reconfigure_secret.is_some(),
        FromStore::Entry(e) => e.events.iter().any(|e| matches!(e, StoreEvent::Network(_))),
        _ => false,
    };
    assert!(!messages.iter().any(leaks_config), "{messages:?}");
    messages.iter().find_map(|m| match m {
        FromStore::Refused(r) if r.reason == RefusalReason::Forbidden => Some(r.detail.clone()),
        _ => None,
    })
}

// Covers FO-301.
#[test]
fn unknown_frontend_is_refused_until_configured() {
    let mut w = World::new();
    w.hello(id(1), "fe-x", None);
    w.commit();
    let detail = refusal(&w.take(id(1))).unwrap();
    assert!(
        detail.contains("`fe-x` is not in the network configuration") && w.is_closed(id(1)),
        "{detail}"
    );
    w.apply_network(network("fe-a", "fe-x"));
    w.open(id(2), "fe-x");
}

// Covers FO-301.
#[test]
fn first_configuration_is_sent_only_to_listed_frontends() {
    let mut w = World::unconfigured();
    for (n, name) in [(1, "fe-a"), (2, "fe-x")] {
        w.hello(id(n), name, None);
        w.commit();
        w.tick_until_idle();
        assert!(w.welcome(id(n)).network.is_none());
        w.take(id(n));
    }
    // The third is about to open its session.
    w.hello(id(3), "fe-y", None);
    w.apply_network(network("fe-a", "fe-b"));
    assert!(refusal(&w.take(id(2))).is_some() && w.is_closed(id(2)));
    assert!(refusal(&w.take(id(3))).is_some() && w.is_closed(id(3)));
    let received = w.take(id(1));
    assert!(received.iter().any(|m| matches!(m, FromStore::Entry(_))) && !w.is_closed(id(1)));
}

// Covers R4.
#[test]
fn removed_frontend_is_refused_after_reporting_its_leases() {
    let mut w = World::new();
    let b = w.open(id(2), "fe-b");
    w.request_range(id(2), b, 1);
    let update = w.promise(3);
    w.apply_network(network("fe-a", ""));
    assert!(!w.is_closed(id(2)), "it must receive its removal");
    w.take(id(2));
    // A reconnect meanwhile changes nothing.
    let position = w.machine.applied();
    w.disconnect(id(2));
    w.hello(id(3), "fe-b", Some((b, position)));
    w.batch(id(3), b, 2, |batch| batch.updates.push(update));
    w.commit();
    assert!(w.machine.lease(World::address(3)).is_some());
    w.heartbeat(id(3), b);
    assert!(!w.is_closed(id(3)));
    w.take(id(3));
    let read = w.machine.applied();
    w.batch(id(3), b, 3, |batch| batch.acked_index = read);
    w.commit();
    w.take(id(3));
    w.heartbeat(id(3), b);
    assert!(refusal(&w.take(id(3))).is_some() && w.is_closed(id(3)));
    w.hello(id(4), "fe-b", Some((b, read)));
    assert!(refusal(&w.take(id(4))).is_some());
}
