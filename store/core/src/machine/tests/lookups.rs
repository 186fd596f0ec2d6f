//! The leader's decisions about lookups, on a link whose clients are identified by their Interface-Id.

use super::fixture::{Fixture, address, network};
use crate::lookups::{LookupResult, RecentResults, Removals, Resolution, Verdict, answer};
use crate::machine::{Command, Outcome};
use leasehold_model::identity::Identity;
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
    query_of_subscriber(duid, peer, relay, relay)
}

/// The query of `query(1, 1, 1)`, as a second relay of the same line forwards it.
fn redundant_copy() -> v1::HostQuery {
    query_of_subscriber(1, 1, 2, 1)
}

fn query_of_subscriber(duid: u8, peer: u8, relay: u8, subscriber: u8) -> v1::HostQuery {
    let options = [0, 18, 0, 1, 1, 0, 38, 0, 1, subscriber];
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
    AnswerKeys::of_client(link, Identity::of_query(query)).unwrap()
}

fn stored(fx: &Fixture, query: &v1::HostQuery) -> Option<Prefix> {
    Some(fx.machine.answer(&keys(fx, query))?.fixed[0])
}

/// The system gives these addresses to the client, and then to each further client that it is asked about.
fn look_up(fx: &mut Fixture, query: &v1::HostQuery, addresses: &[u16]) -> LookupResult {
    let mut addresses = addresses.iter();
    let result = resolve(fx, &mut Removals::default(), query, |_| {
        accepted(*addresses.next().unwrap())
    });
    assert_eq!(addresses.next(), None);
    result
}

/// The RADIUS user is named after the address.
fn accepted(at: u16) -> Verdict {
    let mut host = v1::Host {
        fixed: vec![address(at).into()],
        ..Default::default()
    };
    let user = host
        .answer
        .get_or_insert_default()
        .radius
        .get_or_insert_default();
    user.login.get_or_insert_default().name = at.to_be_bytes().into();
    Verdict::Accepted(Box::new(host))
}

fn resolve(
    fx: &mut Fixture,
    removals: &mut Removals,
    query: &v1::HostQuery,
    mut system: impl FnMut(&v1::HostQuery) -> Verdict,
) -> LookupResult {
    let mut resolution = Resolution::new("crm", query.clone());
    while let Some(verdict) = resolution.next_query().map(&mut system) {
        resolution.receive(&fx.machine, removals, fx.now(), verdict);
    }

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
        stored(&fx, &redundant_copy()),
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
    look_up(&mut fx, &redundant_copy(), &[0x200]);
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

/// Thirty subscribers with stored answers.
struct Provider {
    fx: Fixture,
    removals: Removals,
}

fn healthy(query: &v1::HostQuery) -> Verdict {
    accepted(0x100 + u16::from(query.duid[4]))
}

fn suspending(count: u8) -> impl Fn(&v1::HostQuery) -> Verdict {
    move |query| {
        if query.duid[4] <= count {
            Verdict::Refused
        } else {
            healthy(query)
        }
    }
}

impl Provider {
    fn new(identify_by: &str) -> Self {
        let mut provider = Self {
            fx: site(identify_by),
            removals: Removals::default(),
        };
        assert_eq!(provider.refresh(healthy), 30);
        provider
    }

    fn ask(
        &mut self,
        query: &v1::HostQuery,
        system: impl FnMut(&v1::HostQuery) -> Verdict,
    ) -> LookupOutcome {
        resolve(&mut self.fx, &mut self.removals, query, system).outcome
    }

    /// Returns the number of reserved addresses.
    fn refresh(&mut self, system: impl Fn(&v1::HostQuery) -> Verdict) -> usize {
        for number in 1..=30 {
            self.ask(&query(number, number, number), &system);
        }
        answer::after(&self.fx.machine, answer::NAME_PREFIX)
            .map(|host| host.fixed.len())
            .sum()
    }
}

#[test]
fn a_system_that_refuses_everybody_removes_nothing() {
    let mut site = Provider::new("subscriber_id");
    assert_eq!(site.refresh(|_| Verdict::Refused), 30);
    assert_eq!(site.refresh(|_| Verdict::Unknown), 30);
    assert_eq!(site.removals.held(), 30);

    assert_eq!(
        site.ask(&query(99, 99, 1), |_| Verdict::Refused),
        LookupOutcome::Failed
    );
    assert_eq!(
        site.ask(&query(99, 99, 99), |_| Verdict::Refused),
        LookupOutcome::Refused
    );

    assert_eq!(site.refresh(healthy), 30);
    assert_eq!(site.removals.held(), 0);
}

#[test]
fn the_last_refusal_of_an_outage_removes_nothing() {
    let mut site = Provider::new("");
    let mut first = Some(Verdict::Refused);
    let outcome = site.ask(&query(1, 1, 1), |query| {
        first.take().unwrap_or(healthy(query))
    });
    assert_eq!(outcome, LookupOutcome::Accepted);
}

#[test]
fn a_few_suspensions_apply_at_once_and_many_wait_for_the_operator() {
    let mut site = Provider::new("");
    assert_eq!(site.refresh(suspending(2)), 28);
    for _ in 0..4 {
        assert_eq!(site.refresh(suspending(15)), 25);
        site.fx.advance(3000);
    }

    assert_eq!(site.removals.confirm_held(), 10);
    assert_eq!(site.refresh(suspending(14)), 16);
    assert_eq!(
        site.refresh(|_| Verdict::Refused),
        16,
        "a confirmation applies once"
    );
}

#[test]
fn a_system_that_omits_all_addresses_renumbers_nobody() {
    assert_eq!(
        Provider::new("").refresh(|_| Verdict::Accepted(Box::default())),
        30
    );
}

#[test]
fn a_system_that_omits_one_of_two_addresses_renumbers_only_a_few_clients() {
    let with_second_after = |first: u8| {
        move |query: &v1::HostQuery| {
            let number = query.duid[4];
            let second = if number > first { 0x180 } else { 0x100 };
            let fixed = [0x100, second].map(|base| address(base + u16::from(number)).into());
            Verdict::Accepted(Box::new(v1::Host {
                fixed: fixed.into(),
                ..Default::default()
            }))
        }
    };
    let mut site = Provider::new("");
    assert_eq!(site.refresh(with_second_after(0)), 60);

    assert_eq!(site.refresh(with_second_after(30)), 60);
    assert_eq!(site.removals.held(), 30);

    assert_eq!(site.refresh(with_second_after(0)), 60);
    assert_eq!(site.refresh(with_second_after(2)), 58);
    assert_eq!(site.removals.held(), 0);
}

#[test]
fn many_suspensions_through_a_class_wait_for_the_operator() {
    let mut site = Provider::new("");
    let mut network = site.fx.machine.network().unwrap().to_wire().clone();
    network.classes.push(v1::Class {
        name: "suspended".into(),
        drop: true,
        ..Default::default()
    });
    site.fx.configure(&network);

    let suspend = |query: &v1::HostQuery| {
        let mut verdict = healthy(query);
        if let Verdict::Accepted(host) = &mut verdict {
            host.classes.push("suspended".into());
        }
        verdict
    };
    let suspended = |site: &Provider| {
        answer::after(&site.fx.machine, answer::NAME_PREFIX)
            .filter(|host| !host.settings().classes.is_empty())
            .count()
    };
    site.refresh(suspend);
    assert_eq!((suspended(&site), site.removals.held()), (5, 25));

    site.removals.confirm_held();
    site.refresh(suspend);
    assert_eq!((suspended(&site), site.removals.held()), (30, 0));

    site.refresh(healthy);
    assert_eq!(suspended(&site), 0, "reinstating clients has no limit");
}

#[test]
fn a_session_limit_refuses_only_other_subscribers() {
    for (what, client, expected) in [
        ("a refresh", query(1, 1, 1), Some(0x101)),
        ("a replacement", query(99, 99, 1), Some(0x101)),
        ("a move", query(1, 1, 99), Some(0x101)),
        ("a second login", query(99, 99, 99), None),
    ] {
        let mut site = Provider::new("subscriber_id");
        let outcome = site.ask(&client, |_| Verdict::LoggedIn(vec![1, 1]));
        assert_eq!(
            outcome == LookupOutcome::Accepted,
            expected.is_some(),
            "{what}"
        );
        assert_eq!(stored(&site.fx, &client), expected.map(address), "{what}");
    }
}

#[test]
fn answers_follow_a_change_of_identify_by() {
    let Provider { mut fx, .. } = Provider::new("");
    for setting in ["interface_id", "subscriber_id", ""] {
        let mut network = fx.machine.network().unwrap().to_wire().clone();
        network.links[0].identify_by = setting.into();
        fx.configure(&network);

        let answers = answer::after(&fx.machine, answer::NAME_PREFIX)
            .cloned()
            .collect();
        let invalid = answer::invalid_in(fx.machine.network().unwrap(), answers);
        fx.apply(vec![Command::ChangeAnswers(answer::replace_invalid(
            &fx.machine,
            &invalid,
        ))]);

        assert_eq!(answer::after(&fx.machine, answer::NAME_PREFIX).count(), 30);
        assert_eq!(
            stored(&fx, &query(7, 7, 7)),
            Some(address(0x107)),
            "{setting}"
        );
    }
}

#[test]
fn a_new_duid_takes_over_a_reservation_only_with_the_same_mac_address_and_port() {
    let device = |duid, mac, port| v1::HostQuery {
        mac: vec![mac; 6],
        ..query(duid, duid, port)
    };
    let mut fx = site("");
    look_up(&mut fx, &device(1, 1, 1), &[0x100]);
    let since = fx.machine.reservation(address(0x100)).unwrap().since;

    for stranger in [device(2, 2, 1), device(2, 1, 2)] {
        assert_eq!(
            look_up(&mut fx, &stranger, &[0x100, 0x100]).outcome,
            LookupOutcome::Invalid
        );
    }

    assert_eq!(
        look_up(&mut fx, &device(2, 1, 1), &[0x100]).outcome,
        LookupOutcome::Accepted
    );
    assert_eq!(stored(&fx, &device(1, 1, 1)), None);
    assert_eq!(
        fx.machine.reservation(address(0x100)).unwrap().since,
        since,
        "it has not waited"
    );
}
