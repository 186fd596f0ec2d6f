//! Frontends that the configuration does not name: they do not get it, and are let in once it names them.

use super::world::{World, id, network};
use leasehold_proto::session::{FromStore, RefusalReason, StoreEvent};

/// Checks that a connection got no configuration. Returns the text with which it was refused, if it was.
fn sent_away(messages: &[FromStore]) -> Option<String> {
    let tells = |m: &FromStore| match m {
        FromStore::Welcome(w) => w.network.is_some() || w.reconfigure_secret.is_some(),
        FromStore::Entry(e) => e.events.iter().any(|e| matches!(e, StoreEvent::Network(_))),
        _ => false,
    };
    assert!(!messages.iter().any(tells), "{messages:?}");
    messages.iter().find_map(|m| match m {
        FromStore::Refused(r) if r.reason == RefusalReason::Forbidden => Some(r.detail.clone()),
        _ => None,
    })
}

#[test]
fn fo_301_a_frontend_that_is_not_named_gets_no_configuration_and_is_let_in_when_it_is() {
    let mut w = World::new();
    w.hello(id(1), "fe-x", None);
    w.commit();
    let words = sent_away(&w.take(id(1))).unwrap();
    assert!(words.contains("`fe-x` is not in the network configuration") && w.is_closed(id(1)), "{words}");
    w.apply_network(network("fe-a", "fe-x"));
    w.open(id(2), "fe-x");
}

#[test]
fn fo_301_who_waits_for_the_first_configuration_gets_it_only_if_named_there() {
    let mut w = World::unconfigured();
    for (n, name) in [(1, "fe-a"), (2, "fe-x")] {
        w.hello(id(n), name, None);
        w.commit();
        w.turns();
        assert!(w.welcome(id(n)).network.is_none());
        w.take(id(n));
    }
    // The third is about to open its session.
    w.hello(id(3), "fe-y", None);
    w.apply_network(network("fe-a", "fe-b"));
    assert!(sent_away(&w.take(id(2))).is_some() && w.is_closed(id(2)));
    assert!(sent_away(&w.take(id(3))).is_some() && w.is_closed(id(3)));
    let told = w.take(id(1));
    assert!(told.iter().any(|m| matches!(m, FromStore::Entry(_))) && !w.is_closed(id(1)));
}

#[test]
fn r4_who_left_is_heard_until_it_has_told_all_and_then_sent_away() {
    let mut w = World::new();
    let b = w.open(id(2), "fe-b");
    w.request_range(id(2), b, 1);
    let update = w.promise(3);
    w.apply_network(network("fe-a", ""));
    assert!(!w.is_closed(id(2)), "it is to read that it left");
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
    assert!(sent_away(&w.take(id(3))).is_some() && w.is_closed(id(3)));
    w.hello(id(4), "fe-b", Some((b, read)));
    assert!(sent_away(&w.take(id(4))).is_some());
}
