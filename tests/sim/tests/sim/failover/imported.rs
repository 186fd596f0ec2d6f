//! Routers whose leases were imported with relay data, or from outside the pools.

use super::lookups::look_up;
use super::{BOTH, TIMEOUT, assert_renews, boot, router, secs};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_sim::pair::{Client, Pair, Relay, network};
use leasehold_store_core::machine::Command;
use std::net::Ipv6Addr;

const PSEUDO_DUID: &[u8] = b"\0\0p1";
/// Unlike an Interface-Id alone, this names a line without the relay's source address.
const PORT_AND_LINK: &str = "relay6[0].option[18].hex + relay6[0].linkaddr";

/// A site to which a lease on port `p1` has been imported. Its router has since changed its link-local address.
fn migrated(identify_by: &str, lookup: &str, duid: &[u8], prefix: Prefix) -> Pair {
    let mut wire = network(0, 4096);
    wire.links[0].identify_by = identify_by.into();
    wire.links[0].lookup = lookup.into();
    let mut pair = Pair::serving(wire, &BOTH);

    let [link, peer] = ["2001:db8:1::1", "fe80::dead"]
        .map(|text| text.parse::<Ipv6Addr>().expect("an address").octets());
    let lease = v1::ImportedLease {
        prefix: Some(prefix.into()),
        kind: v1::IaKind::Pd.into(),
        duid: duid.to_vec(),
        iaid: router(1, "p1").iaid,
        valid_lifetime_secs: 500,
        left_secs: 500,
        relay: Some(v1::RelayData {
            peer_address: peer.to_vec(),
            relay_chain: [&[12, 0][..], &link, &peer, &[0, 18, 0, 2], b"p1"].concat(),
            ..Default::default()
        }),
        ..Default::default()
    };
    pair.command(Command::ImportLeases(v1::ImportLeases {
        leases: vec![lease],
        replace: false,
    }));
    pair.advance(secs(2));
    pair
}

fn pooled() -> Prefix {
    "2001:db8:8000:9990::/60".parse().expect("a prefix")
}

fn outside() -> Prefix {
    "2001:db8:e00::/56".parse().expect("a prefix")
}

/// Each `identify_by` with the DUID under which Kea may have recorded the first router.
fn identities() -> [(&'static str, Vec<u8>); 4] {
    let duid = router(1, "p1").duid;
    [
        ("", duid.clone()),
        ("interface_id", duid.clone()),
        (PORT_AND_LINK, duid),
        ("interface_id", PSEUDO_DUID.to_vec()),
    ]
}

fn assert_rebinds(pair: &mut Pair, client: &mut Client, prefix: Prefix) {
    client.leases = vec![(prefix.kind(), prefix)];
    let reply = client
        .exchange(pair, msg::REBIND, TIMEOUT)
        .expect("a Reply");
    assert_eq!(reply.lease(), Some(prefix));

    pair.advance(secs(2));
    assert_renews(pair, client);
}

#[test]
fn a_router_keeps_its_prefix_however_lines_are_identified() {
    for (identify_by, duid) in identities() {
        let mut pair = migrated(identify_by, "", &duid, pooled());
        assert!(pair.lease(pooled()).unwrap().extra.is_some());
        assert_rebinds(&mut pair, &mut router(1, "p1"), pooled());

        let replacement = boot(&mut pair, &mut router(2, "p1"));
        assert_eq!(replacement == pooled(), !identify_by.is_empty());
    }
}

#[test]
fn relay_data_gives_a_prefix_only_to_a_router_that_is_certainly_on_its_line() {
    for identify_by in ["interface_id", PORT_AND_LINK] {
        let mut pair = migrated(identify_by, "", &router(1, "p1").duid, pooled());
        let mut stranger = router(2, "p1");
        stranger.relays = vec![Relay::new(2, "p1")];
        assert_ne!(boot(&mut pair, &mut stranger), pooled());

        let replacement = boot(&mut pair, &mut router(3, "p1"));
        assert_eq!(replacement == pooled(), identify_by == PORT_AND_LINK);
    }
}

#[test]
fn a_router_keeps_a_prefix_outside_the_pools_that_its_answer_confirms() {
    for (identify_by, duid) in identities() {
        let mut pair = migrated(identify_by, "crm", &duid, outside());
        let mut own = router(1, "p1");
        own.leases.push((outside().kind(), outside()));
        look_up(&mut pair, &mut own, msg::REBIND, outside());

        let replies = pair.take_replies();
        assert!(!replies.is_empty());
        for reply in replies {
            // The valid lifetime and the length precede the prefix.
            let is_extended =
                |part: &[u8]| part[..4] != [0; 4] && part[5..] == outside().ip().octets();
            assert!(reply.bytes.windows(21).any(is_extended), "{identify_by}");
        }
        assert_rebinds(&mut pair, &mut own, outside());
    }
}

// Covers R10.
#[test]
fn another_clients_answer_waits_for_a_lease_outside_the_pools() {
    let overlapping = [
        "2001:db8:e00::/48",
        "2001:db8:e00::/56",
        "2001:db8:e00:10::/60",
    ];
    for (identify_by, duid) in identities() {
        for answer in overlapping.map(|text| text.parse().unwrap()) {
            let mut pair = migrated(identify_by, "crm", &duid, outside());
            let mut other = router(2, "p2");
            look_up(&mut pair, &mut other, msg::SOLICIT, answer);

            for _ in 0..2 {
                pair.advance(secs(220));
                assert_ne!(boot(&mut pair, &mut other), answer, "{identify_by}");
            }

            pair.advance(secs(100));
            assert_eq!(boot(&mut pair, &mut other), answer, "{identify_by}");
        }
    }
}

#[test]
fn the_holder_of_a_prefix_wins_against_an_earlier_answer_that_names_it() {
    for (identify_by, duid) in identities() {
        let mut pair = migrated(identify_by, "crm", &duid, outside());
        look_up(&mut pair, &mut router(2, "p2"), msg::SOLICIT, outside());

        let mut own = router(1, "p1");
        look_up(&mut pair, &mut own, msg::SOLICIT, outside());
        assert_rebinds(&mut pair, &mut own, outside());
    }
}
