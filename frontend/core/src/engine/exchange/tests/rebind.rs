//! Rebind: SV-341 to SV-344.

use super::fixture::{ADDRESSES, OTHER_SERVER_DUID, network, pool, prefix};
use super::message::{DUID, OTHER_DUID};
use super::{Fixture, Msg};
use crate::codec::Discard;
use crate::codec::wire::status;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::v1;

/// A frontend on a link that other DHCPv6 servers serve too.
fn with_other_servers(rapid_commit: bool) -> Fixture {
    let mut wire = network();
    wire.links[0].rapid_commit = rapid_commit;
    wire.links[0].other_servers = true;
    Fixture::with("fe-a", wire)
}

/// On-link, but outside our pools.
const FOREIGN_ADDRESS: &str = "2001:db8:1::9999";
const FOREIGN_PREFIX: &str = "2001:db8:aaaa::/56";

// Covers SV-341.
#[test]
fn a_known_ia_is_answered_as_in_a_renew() {
    let mut fx = Fixture::new();
    fx.lease("2001:db8:1::1810", DUID, 1, LeaseState::Active);
    let reply = fx
        .send(Msg::rebind().na(1, &["2001:db8:1::1810", "2001:db8:77::1"]))
        .expect("a Reply");
    assert_eq!(
        reply.na().lifetimes_of("2001:db8:1::1810"),
        Some((3000, 4000))
    );
    assert_eq!(reply.na().lifetimes_of("2001:db8:77::1"), Some((0, 0)));
}

// Covers SV-342.
#[test]
fn unknown_off_link_address_is_withdrawn() {
    let mut fx = Fixture::new();
    let reply = fx
        .send(Msg::rebind().na(1, &["2001:db8:77::1"]))
        .expect("a Reply");
    assert_eq!(reply.na().lifetimes_of("2001:db8:77::1"), Some((0, 0)));
    assert_eq!(reply.na().status, None, "NotOnLink is not for a Rebind");
}

// Covers SV-343.
#[test]
fn sole_server_creates_bindings() {
    for client in [
        Msg::rebind().na(1, &["2001:db8:1::1042"]),
        Msg::rebind().na(1, &[]),
    ] {
        let reply = Fixture::new().send(client).expect("a Reply");
        reply.na().one();
    }
    let reply = Fixture::new()
        .send(Msg::rebind().na(1, &["2001:db8:1::1042"]))
        .expect("a Reply");
    assert_eq!(
        reply.na().one(),
        prefix("2001:db8:1::1042"),
        "as it had it before"
    );
}

/// What ISC's `dhclient -N` followed by `dhclient -N -P` sends.
// Covers SV-343, SV-335.
#[test]
fn a_client_with_an_address_gets_a_prefix_by_its_rebind() {
    let mut fx = Fixture::new();
    let leased = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    let reply = fx
        .send(Msg::rebind().na(1, &[&leased]).pd(1, &[]))
        .expect("a Reply");
    assert_eq!(reply.na().one().to_string(), leased);
    let delegated = reply.pd().one();
    let again = fx
        .send(Msg::rebind().xid([7, 7, 7]).na(1, &[&leased]).pd(1, &[]))
        .expect("a Reply");
    assert_eq!(again.pd().one(), delegated, "its Reply was lost");
    // Several IAs, one with a hint.
    let hinted = "2001:db8:8000:300::/56";
    let more = Msg::rebind()
        .xid([8, 8, 8])
        .na(1, &[&leased])
        .na(2, &[])
        .pd(2, &[hinted]);
    let reply = fx.send(more).expect("a Reply");
    assert_eq!(reply.ias.len(), 3);
    assert!(
        reply
            .ias
            .iter()
            .all(|ia| ia.leases.len() == 1 && ia.status.is_none()),
        "{reply:?}"
    );
    assert_eq!(reply.pd().one(), prefix(hinted));
}

// Covers SV-334, SV-343.
#[test]
fn exhaustion_status_is_inside_ia() {
    let mut fx = Fixture::loading("fe-a", network());
    fx.load_done();
    fx.pool_exhausted(ADDRESSES);
    let reply = fx.send(Msg::rebind().na(1, &[])).expect("a Reply");
    assert_eq!(reply.na().status, Some(status::NO_ADDRS_AVAIL));
}

// Covers SV-344.
#[test]
fn on_link_lease_outside_pools_is_not_withdrawn() {
    let mut fx = Fixture::new();
    let reply = fx
        .send(
            Msg::rebind()
                .na(1, &[FOREIGN_ADDRESS])
                .pd(2, &[FOREIGN_PREFIX]),
        )
        .expect("a Reply");
    assert_ne!(
        reply.na().one(),
        prefix(FOREIGN_ADDRESS),
        "a new lease; the foreign one is omitted"
    );
    assert_ne!(reply.pd().one(), prefix(FOREIGN_PREFIX));
    // The same IA also lists one of our leases.
    let mut fx = Fixture::new();
    fx.lease("2001:db8:1::1810", DUID, 1, LeaseState::Active);
    let reply = fx
        .send(Msg::rebind().na(1, &["2001:db8:1::1810", FOREIGN_ADDRESS]))
        .expect("a Reply");
    assert_eq!(reply.na().one(), prefix("2001:db8:1::1810"));
    // A Renew claims that this server assigned the lease.
    for (kind, lease) in [("na", FOREIGN_ADDRESS), ("pd", FOREIGN_PREFIX)] {
        let message = if kind == "na" {
            Msg::renew().na(1, &[lease])
        } else {
            Msg::renew().pd(1, &[lease])
        };
        let reply = Fixture::new().send(message).expect("a Reply");
        assert_eq!(reply.ias[0].lifetimes_of(lease), Some((0, 0)), "SV-332");
        assert_eq!(
            reply.ias[0]
                .leases
                .iter()
                .filter(|(_, _, valid)| *valid > 0)
                .count(),
            1
        );
    }
}

// Covers SV-343, SV-344.
#[test]
fn other_servers_leases_are_ignored() {
    for rapid_commit in [false, true] {
        let mut fx = with_other_servers(rapid_commit);
        assert!(
            fx.send(
                Msg::rebind()
                    .na(1, &[FOREIGN_ADDRESS])
                    .pd(2, &[FOREIGN_PREFIX])
            )
            .is_none()
        );
        assert_eq!(fx.discarded(Discard::AnothersLease), 1);
        let reply = fx
            .send(Msg::rebind().na(1, &["2001:db8:77::1"]))
            .expect("off-link");
        assert_eq!(reply.na().lifetimes_of("2001:db8:77::1"), Some((0, 0)));
    }
    // NoBinding would make the client leave the server that assigned its lease.
    assert!(
        with_other_servers(false)
            .send(Msg::rebind().na(1, &[FOREIGN_ADDRESS]).pd(2, &[]))
            .is_none()
    );
    let reply = with_other_servers(true)
        .send(Msg::rebind().na(1, &[FOREIGN_ADDRESS]).pd(2, &[]))
        .expect("a Reply");
    assert_eq!((reply.ias.len(), reply.pd().leases.len()), (1, 1));
}

// Covers SV-341, SV-342.
#[test]
fn prefix_of_another_link_is_always_withdrawn() {
    let mut wire = network();
    wire.pools.push(pool(
        "p2",
        "wan",
        v1::IaKind::Pd,
        ("2001:db8:9000::", "2001:db8:9000:ff00::"),
        56,
        4,
    ));
    wire.relationships.push(v1::Relationship {
        name: "r2".into(),
        server_duid: OTHER_SERVER_DUID.to_vec(),
        primary: "fe-c".into(),
        pools: vec!["p2".into()],
        ..v1::Relationship::default()
    });
    let moved = "2001:db8:9000:100::/56";
    let mut fx = Fixture::with("fe-a", wire.clone());
    let reply = fx.send(Msg::rebind().pd(1, &[moved])).expect("a Reply");
    assert_eq!(reply.pd().lifetimes_of(moved), Some((0, 0)));
    // The same with several relationships on the link, although the lease identifies none of them.
    wire.pools.push(pool(
        "a2",
        "lan",
        v1::IaKind::Na,
        ("2001:db8:1::3000", "2001:db8:1::3fff"),
        128,
        8,
    ));
    wire.relationships[1].pools.push("a2".into());
    let mut fx = Fixture::with("fe-a", wire);
    let late = Msg::rebind().elapsed_ms(6000).pd(1, &[moved]);
    assert_eq!(
        fx.send(late).expect("a Reply").pd().lifetimes_of(moved),
        Some((0, 0))
    );
}

// Covers SV-343.
#[test]
fn new_binding_on_shared_link_requires_rapid_commit() {
    let reply = with_other_servers(true)
        .send(Msg::rebind().na(1, &["2001:db8:1::1042"]))
        .expect("a Reply");
    assert_eq!(reply.na().one(), prefix("2001:db8:1::1042"));
    let mut fx = with_other_servers(false);
    let reply = fx
        .send(Msg::rebind().na(1, &["2001:db8:1::1042"]))
        .expect("a Reply");
    assert_eq!(reply.na().status, Some(status::NO_BINDING));
    assert!(
        reply.na().leases.is_empty(),
        "SV-344: not found is no reason for lifetimes 0"
    );
}

// Covers SV-344.
#[test]
fn no_answer_for_possibly_unreported_lease() {
    for mut fx in [
        Fixture::new(),
        with_other_servers(false),
        with_other_servers(true),
    ] {
        assert!(
            fx.send(Msg::rebind().na(1, &["2001:db8:1::1810"]))
                .is_none()
        );
        assert!(fx.wait(2000).is_empty(), "the store never adopts it");
        assert_eq!(fx.discarded(Discard::UnrecordedLease), 1);
    }
}

// Covers SV-343.
#[test]
fn disconnected_frontend_never_sends_no_binding() {
    let mut fx = with_other_servers(false);
    fx.engine.disconnected(fx.now);
    assert!(fx.send(Msg::rebind().na(1, &[])).is_none());
    assert_eq!(fx.discarded(Discard::NothingToSay), 1);
    // FO-904: a link's only server keeps assigning leases from its ranges.
    let mut fx = Fixture::new();
    fx.engine.disconnected(fx.now);
    fx.send(Msg::rebind().na(1, &[]))
        .expect("a Reply")
        .na()
        .one();
}

// Covers SV-341.
#[test]
fn another_clients_lease_is_withdrawn() {
    let mut fx = Fixture::new();
    fx.lease("2001:db8:1::1810", OTHER_DUID, 1, LeaseState::Active);
    let reply = fx
        .send(Msg::rebind().na(1, &["2001:db8:1::1810"]))
        .expect("a Reply");
    assert_eq!(reply.na().lifetimes_of("2001:db8:1::1810"), Some((0, 0)));
}

// Covers SV-342.
#[test]
fn a_rebind_without_an_ia_gets_no_answer() {
    let mut fx = Fixture::new();
    assert!(fx.send(Msg::rebind()).is_none());
    assert_eq!(fx.discarded(Discard::NothingToSay), 1);
}
