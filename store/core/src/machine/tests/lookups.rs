//! The leader's decisions about lookups, on a link whose clients are identified by their Interface-Id.

use super::fixture::{Fixture, address, network};
use crate::lookups::{LookupResult, RecentResults, Resolution, Verdict, answer};
use crate::machine::{Command, Outcome};
use leasehold_model::lookup::AnswerKeys;
use leasehold_proto::lease::{LeaseExtra, LeaseUpdate, RelayData, UpdateKind};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{PoolId, Prefix};
use leasehold_proto::v1::{self, LookupOutcome};
use std::net::Ipv6Addr;

fn site(identify_by: &str) -> Fixture {
    let mut network = network();
    network.links[0].identify_by = identify_by.into();
    network.links[0].lookup = "crm".into();
    let mut fx = Fixture::new();
    fx.configure(&network);
    fx
}

/// A router with this DUID and link-local address, on the first port of a relay.
fn query(duid: u8, peer: u8, relay: u8) -> v1::HostQuery {
    let options = [0, 18, 0, 1, 1, 0, 38, 0, 1, relay];
    let relay_chain = [&[12, 0][..], &[relay; 16], &[peer; 16], &options].concat();
    let relay = RelayData {
        peer_address: Ipv6Addr::from([peer; 16]),
        relay_chain: &relay_chain,
        relay_source: Some((Ipv6Addr::LOCALHOST, 547)),
    };
    v1::HostQuery {
        link: network().links[0].name.clone(),
        duid: vec![0, 3, 0, 1, duid],
        relay: Some(relay.into()),
        ..Default::default()
    }
}

fn keys(fx: &Fixture, query: &v1::HostQuery) -> AnswerKeys {
    let link = &fx.machine.network().unwrap().links[0];
    AnswerKeys::of_client(link, &query.duid, query.relay_data()).unwrap()
}

fn stored(fx: &Fixture, query: &v1::HostQuery) -> Option<Prefix> {
    Some(fx.machine.answer(&keys(fx, query))?.fixed[0])
}

/// The system gives these addresses to the client, and then to each further client that it is asked about.
fn look_up(fx: &mut Fixture, query: &v1::HostQuery, addresses: &[u16]) -> LookupResult {
    let mut resolution = Resolution::new("crm", query.clone());
    for at in addresses {
        assert!(resolution.next_query().is_some());
        let host = v1::Host {
            fixed: vec![address(*at).into()],
            ..Default::default()
        };
        resolution.receive(&fx.machine, fx.now(), Verdict::Accepted(Box::new(host)));
    }
    assert_eq!(resolution.next_query(), None);

    let command = Command::ChangeAnswers(resolution.change().unwrap_or_default());
    let Outcome::Answers(results) = fx.apply(vec![command]).outcomes.remove(0) else {
        panic!("the change is not applied")
    };
    resolution.finish(&fx.machine, Some(results)).remove(0).1
}

#[test]
fn routers_with_one_duid_neither_share_nor_take_each_others_answers() {
    let mut fx = site("interface_id");
    let first = query(1, 1, 1);
    let twin = query(1, 2, 2);
    look_up(&mut fx, &first, &[0x100]);
    assert_eq!(stored(&fx, &twin), None);
    assert_eq!(
        stored(&fx, &query(1, 1, 2)),
        Some(address(0x100)),
        "a redundant relay"
    );

    assert_eq!(
        look_up(&mut fx, &twin, &[0x100, 0x100]).outcome,
        LookupOutcome::Invalid
    );
    assert_eq!(stored(&fx, &first), Some(address(0x100)));
}

#[test]
fn two_lines_swap_their_addresses_in_one_commit() {
    let mut fx = site("interface_id");
    let lines = [query(1, 1, 1), query(2, 2, 2)];
    look_up(&mut fx, &lines[0], &[0x100]);
    look_up(&mut fx, &lines[1], &[0x200]);

    assert_eq!(
        look_up(&mut fx, &lines[0], &[0x200, 0x100]).outcome,
        LookupOutcome::Accepted
    );
    assert_eq!(
        lines.map(|line| stored(&fx, &line).unwrap()),
        [address(0x200), address(0x100)]
    );
}

#[test]
fn a_second_router_on_a_line_gets_its_own_lookup() {
    for setting in ["interface_id", "subscriber_id"] {
        let mut fx = site(setting);
        let routers = [query(1, 1, 1), query(2, 2, 1)];
        let result = look_up(&mut fx, &routers[0], &[0x100]);
        let mut recent = RecentResults::default();
        recent.record(
            keys(&fx, &routers[0]).pending(&routers[0].duid),
            &result,
            LocalTime::ZERO,
        );

        let is_known = routers.map(|router| {
            recent
                .result_for(&fx.machine, &router, &keys(&fx, &router), LocalTime::ZERO)
                .is_some()
        });
        assert_eq!(is_known, [true, false], "{setting}");
    }
}

#[test]
fn a_router_behind_redundant_relays_has_one_answer() {
    let mut fx = site("interface_id");
    look_up(&mut fx, &query(1, 1, 1), &[0x100]);
    look_up(&mut fx, &query(1, 1, 2), &[0x200]);
    assert_eq!(answer::after(&fx.machine, answer::NAME_PREFIX).count(), 1);
    assert_eq!(stored(&fx, &query(1, 1, 1)), Some(address(0x200)));
}

#[test]
fn a_replacement_is_accepted_through_the_relay_that_the_lease_records() {
    let mut fx = site("interface_id");
    let session = fx.open("a");
    look_up(&mut fx, &query(1, 1, 1), &[0x100]);

    let mut batch = fx.batch(session);
    batch.fixed.push(LeaseUpdate {
        pool: PoolId(0),
        base_version: fx.machine.reservation(address(0x100)).unwrap().since,
        extra: Some(LeaseExtra::new(query(1, 1, 2).relay_data(), false, None)),
        ..fx.update(UpdateKind::Promise, address(0x100), 1)
    });
    fx.send(batch);

    assert_eq!(
        look_up(&mut fx, &query(2, 2, 3), &[0x100, 0x100]).outcome,
        LookupOutcome::Invalid
    );
    assert_eq!(
        look_up(&mut fx, &query(2, 2, 2), &[0x100]).outcome,
        LookupOutcome::Accepted
    );
}
