//! Clients renew leases of which nobody has a record, while all frontends and the store are live. Whoever can know the
//! lease is asked, and the answer takes milliseconds (R7, SV-334, SV-343).

use super::{BOTH, PATIENCE, frontend};
use leasehold_frontend::codec::IaKind;
use leasehold_frontend::codec::wire::msg;
use leasehold_proto::words::Prefix;
use leasehold_sim::pair::{Client, Pair, network};
use std::time::Duration;

/// Each message takes one step of 10 ms: to the store, to the owner, and back through the store.
const AT_ONCE: Duration = Duration::from_millis(100);

/// An address that was never leased, in a range of this frontend, or in a range without an owner.
fn unrecorded(pair: &Pair, owner: Option<&str>) -> Prefix {
    let pool = &pair.machine.network().expect("it is configured").pools[0];
    let owner_of = |slice| {
        let mut ranges = pair.machine.ranges();
        let range = ranges.find(|view| view.range.pool == pool.id && view.range.slice == slice);
        range.and_then(|view| view.owner).map(|(_, name)| name)
    };
    let last = pool.geometry.slice_of(pool.geometry.last_slot());
    let slice = (0..=last).rfind(|slice| owner_of(*slice) == owner.map(frontend)).expect("there is one");
    let (first, _) = pool.geometry.slots_of(slice).expect("a slice of the pool");
    (first..)
        .map(|slot| pool.geometry.prefix_at(slot))
        .find(|p| pair.lease(*p).is_none())
        .expect("one is free")
}

/// A client that knows the server, and claims to have this address.
fn claimant(pair: &mut Pair, number: u16, claimed: Prefix) -> Client {
    let mut client = Client::new(number);
    client.ask(pair, msg::SOLICIT, PATIENCE).expect("an Advertise");
    client.leases = vec![(IaKind::Na, claimed)];
    client
}

#[test]
fn sv_334_r7_who_owns_its_range_gives_it_whichever_partner_is_spoken_to() {
    let mut pair = Pair::serving(network(4096, 0), &BOTH);
    let mut number = 0;
    for owner in BOTH {
        for only in [None, Some("fe-a")] {
            for kind in [msg::RENEW, msg::REBIND] {
                number += 1;
                let claimed = unrecorded(&pair, Some(owner));
                let mut client = claimant(&mut pair, number, claimed);
                let said = client.ask_at(&mut pair, only, kind, PATIENCE).expect("a Reply");
                assert_eq!((said.lease(), said.leases.len()), (Some(claimed), 1), "of {owner}: {said:?}");
                assert!(said.after <= AT_ONCE && said.by == "fe-a", "{said:?}");
                assert!(
                    pair.lease(claimed).is_some_and(|lease| lease.binding.duid.as_bytes() == client.duid())
                );
            }
        }
    }
}

#[test]
fn sv_334_sv_344_a_client_keeps_an_address_of_a_range_that_nobody_has() {
    let mut pair = Pair::serving(network(4096, 0), &BOTH);
    for (number, kind) in [(1, msg::RENEW), (2, msg::REBIND)] {
        let claimed = unrecorded(&pair, None);
        let mut client = claimant(&mut pair, number, claimed);
        let said = client.ask(&mut pair, kind, PATIENCE).expect("a Reply");
        assert!(said.after <= AT_ONCE && said.leases.len() == 1, "{said:?}");
        assert_eq!(said.lease(), Some(claimed));
    }
}

#[test]
fn r7_a_standalone_frontend_asks_the_store_too() {
    let mut wire = network(4096, 0);
    wire.relationships[0].secondary.clear();
    let mut pair = Pair::serving(wire, &["fe-a"]);
    let claimed = unrecorded(&pair, None);
    let said = claimant(&mut pair, 1, claimed).ask(&mut pair, msg::RENEW, PATIENCE).expect("a Reply");
    assert!(said.after <= AT_ONCE && said.lease().is_some(), "{said:?}");
}

/// The owner dies while it is asked. Then the client is not told to stop, and the store adopts the lease.
#[test]
fn r7_fo_209_an_owner_that_dies_while_it_is_asked_leaves_the_client_its_lease() {
    let mut pair = Pair::serving(network(4096, 0), &BOTH);
    let claimed = unrecorded(&pair, Some("fe-b"));
    let mut client = claimant(&mut pair, 1, claimed);
    pair.stopped("fe-b", true);
    let said = client.ask(&mut pair, msg::RENEW, PATIENCE).expect("a Reply");
    assert_eq!((said.lease(), said.leases.len()), (Some(claimed), 1), "{said:?}");
    assert!(said.after < Duration::from_secs(2), "{said:?}");
}
