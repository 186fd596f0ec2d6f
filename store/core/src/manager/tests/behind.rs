//! Tests for sessions that are ahead of the node, and for the scope of lookups.

use super::world::{World, id, network, with_standalone};
use leasehold_model::session::{FromStore, ToStore};
use leasehold_proto::types::{Epoch, LogIndex};

/// If a stale leader resumed the session, the frontend would forget acknowledgements from the new leader, which may
/// also have opened the session.
// Covers FO-905.
#[test]
fn stale_leader_neither_resumes_nor_refuses_a_session_that_is_ahead() {
    let mut w = World::new();
    let a = w.open(id(1), "fe-a");
    w.disconnect(id(1));
    let ahead = LogIndex(w.machine.applied().0 + 1);
    for (n, resume) in [(2, (a, ahead)), (3, (Epoch(a.0 + 1), w.machine.applied()))] {
        w.hello(id(n), "fe-a", Some(resume));
        w.lose_proposals();
        assert!(w.is_closed(id(n)) && w.take(id(n)).is_empty());
    }
    w.apply(Vec::new());
    w.hello(id(4), "fe-a", Some((a, ahead)));
    assert!(
        w.welcome(id(4)).resumed,
        "resumes once the node has caught up"
    );
}

/// The requester receives no updates for other relationships' leases, so they would go stale.
#[test]
fn lookup_returns_only_leases_of_own_relationships() {
    let mut w = World::new();
    w.apply_network(with_standalone(network("fe-a", "fe-b"), "fe-c"));
    let a = w.open(id(1), "fe-a");
    w.open(id(2), "fe-b");
    w.request_range(id(1), a, 1);

    let update = w.promise(3);
    let link = update.binding.link;
    let duid = update.binding.duid.clone();
    w.batch(id(1), a, 2, |batch| batch.updates.push(update));
    w.commit();

    w.open(id(3), "fe-c");
    w.take(id(2));

    let mut leases_for = |n| {
        w.send(
            id(n),
            ToStore::FetchClient {
                link,
                duid: duid.clone(),
            },
        );
        let answers = w.take(id(n)).into_iter().find_map(|m| match m {
            FromStore::ClientLeases { leases, .. } => Some(leases.len()),
            _ => None,
        });
        answers.expect("a lookup response")
    };
    assert_eq!((leases_for(2), leases_for(3)), (1, 0));
}
