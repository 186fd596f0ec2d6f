//! Answers to lookups, which yield to an operator's hosts.

use super::{Fixture, OUTSIDE, address, host};
use crate::machine::{Command, Outcome};
use leasehold_proto::v1::{self, HostChange};

fn answer(name: &str, client: u8, at: u16) -> v1::Host {
    v1::Host {
        answer: Some(Box::default()),
        ..host(name, client, at)
    }
}

fn change(fx: &mut Fixture, remove: &[&str], put: Vec<v1::Host>) -> Vec<HostChange> {
    let remove = remove.iter().map(|name| (*name).to_owned()).collect();
    match &fx
        .apply(vec![Command::ChangeAnswers(v1::ChangeAnswers {
            remove,
            put,
            ..Default::default()
        })])
        .outcomes[..]
    {
        [Outcome::Answers(results)] => results.iter().map(v1::HostResult::change).collect(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_answer_takes_nothing_from_another_host_or_answer() {
    let mut fx = Fixture::new();
    fx.put(host("local", 1, OUTSIDE)).unwrap();
    let answers = vec![
        answer("a", 2, OUTSIDE),
        answer("local", 3, OUTSIDE + 3),
        answer("b", 4, OUTSIDE + 4),
        answer("c", 5, OUTSIDE + 4),
    ];

    let added = HostChange::Added;
    let refused = HostChange::Refused;
    assert_eq!(
        change(&mut fx, &["local"], answers),
        [refused, refused, added, refused]
    );
    assert_eq!(
        *fx.machine.host_named("local").unwrap().fixed,
        [address(OUTSIDE)]
    );
}

/// A handover stores answers that no lookup has compared with the existing ones.
#[test]
fn an_answer_replaces_the_same_routers_answer_behind_another_relay() {
    let mut fx = Fixture::new();
    for (name, relay) in [("old", 1), ("new", 2)] {
        let mut host = answer(name, relay, OUTSIDE + u16::from(relay));
        host.answer.get_or_insert_default().alias = b"router".to_vec();
        assert_eq!(change(&mut fx, &[], vec![host]), [HostChange::Added]);
    }
    assert!(fx.machine.host_named("old").is_none());
}

#[test]
fn a_host_evicts_the_answers_with_its_key_or_address() {
    let mut fx = Fixture::new();
    change(
        &mut fx,
        &[],
        (1..=3)
            .map(|n| answer(&format!("a{n}"), n, OUTSIDE + u16::from(n)))
            .collect(),
    );
    assert_eq!(fx.put(host("local", 1, OUTSIDE + 2)), Ok(HostChange::Added));
    assert_eq!(
        ["a1", "a2", "a3"].map(|name| fx.machine.host_named(name).is_some()),
        [false, false, true]
    );
}
