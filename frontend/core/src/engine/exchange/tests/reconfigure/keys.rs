//! Reconfigure keys and replay values: who gets a key, what it depends on, and that it stays secret.

use super::{
    SECRET, advance, bind_client, fixture, fixture_with, key_in, reconfigure_network,
    with_reconf_accept,
};
use crate::codec::wire::{msg, opt};
use crate::engine::exchange::tests::fixture::{EPOCH, SERVER_DUID, network, validated};
use crate::engine::exchange::tests::message::{DUID, OTHER_DUID};
use crate::engine::exchange::tests::{Fixture, Msg};
use leasehold_model::network::Network;
use leasehold_model::session::{FromStore, StoreEvent, Welcome};
use leasehold_proto::reconfigure::{
    ReconfigureCommand, ReconfigureMessage, ReconfigureScope, ReconfigureSecret, replay_for_command,
};
use leasehold_proto::types::{ClusterId, Duid, Epoch, LogIndex, UpdateSeq};
use std::sync::Arc;
use std::time::Duration;

// Covers SV-307, SV-401.
#[test]
fn key_is_sent_for_request_rapid_commit_and_information_request() {
    let mut wire = reconfigure_network();
    wire.links[0].rapid_commit = true;
    let mut fx = fixture_with("fe-a", wire);

    let advertise = fx
        .send(with_reconf_accept(Msg::solicit().na(1, &[])))
        .expect("an Advertise");
    assert!(
        advertise.option(opt::RECONF_ACCEPT).is_some() && advertise.option(opt::AUTH).is_none()
    );

    let request = fx
        .send(with_reconf_accept(Msg::request().na(1, &[])))
        .expect("a Reply");
    let (_, key) = key_in(&request).expect("a key");

    let address = request.na().one().ip().to_string();
    let renew = fx
        .send(with_reconf_accept(Msg::renew().na(1, &[&address])))
        .expect("a Reply");
    assert!(renew.option(opt::RECONF_ACCEPT).is_some() && renew.option(opt::AUTH).is_none());

    for message in [
        Msg::of(msg::INFORMATION_REQUEST),
        Msg::solicit().rapid_commit().na(2, &[]),
        Msg::request().na(1, &[&address]),
    ] {
        let answer = fx
            .send(with_reconf_accept(message.clone()))
            .expect("a Reply");
        assert_eq!(
            key_in(&answer).map(|(_, key)| key),
            Some(key),
            "{message:?}"
        );
        let without_accept = fx.send(message).expect("a Reply");
        assert!(
            without_accept.option(opt::RECONF_ACCEPT).is_none()
                && without_accept.option(opt::AUTH).is_none()
        );
    }

    let anonymous = with_reconf_accept(Msg::bare(msg::INFORMATION_REQUEST));
    assert!(
        fx.send(anonymous)
            .expect("a Reply")
            .option(opt::AUTH)
            .is_none(),
        "a key requires a Client Identifier"
    );
}

#[test]
fn a_renewal_brings_the_key_of_a_replaced_secret() {
    let mut fx = fixture();
    let request = with_reconf_accept(Msg::request().na(1, &[]));
    let bound = fx.send(request.clone()).expect("a Reply");
    let (_, old_key) = key_in(&bound).expect("a key");

    let command = ReconfigureCommand {
        scope: ReconfigureScope::Client(Duid::new(OTHER_DUID).unwrap()),
        message: ReconfigureMessage::Renew,
        number: 3,
        replay: 0,
    };
    fx.event(StoreEvent::Reconfigure(Arc::new(command)));
    let (old_replay, _) = key_in(&fx.send(request.clone()).expect("a Reply")).expect("a key");

    let secret = ReconfigureSecret::new(SECRET).successor([1; 32]);
    fx.event(StoreEvent::ReconfigureSecret(secret));
    let address = bound.na().one().ip().to_string();
    let renewed = fx.send(with_reconf_accept(Msg::renew().na(1, &[&address])));
    let (replay, key) = key_in(&renewed.expect("a Reply")).expect("a key");

    assert!(key != old_key && replay >= old_replay);
    assert_eq!(key_in(&fx.send(request).expect("a Reply")).unwrap().1, key);
}

// Covers SV-307.
#[test]
fn no_key_if_disabled_or_secret_is_missing() {
    let mut without_secret = Fixture::with("fe-a", reconfigure_network());
    for fx in [&mut fixture_with("fe-a", network()), &mut without_secret] {
        for message in [Msg::solicit().na(1, &[]), Msg::request().na(1, &[])] {
            let answer = fx.send(with_reconf_accept(message)).expect("an answer");
            assert!(
                answer.option(opt::RECONF_ACCEPT).is_none() && answer.option(opt::AUTH).is_none()
            );
        }
    }
}

// Covers SV-402.
#[test]
fn key_depends_on_client_but_not_frontend() {
    let (_, key) = bind_client(&mut fixture());
    let mut wire = reconfigure_network();
    wire.relationships[0].primary = "fe-b".into();
    wire.relationships[0].secondary = "fe-a".into();
    assert_eq!(bind_client(&mut fixture_with("fe-b", wire)).1, key);
    let other = Msg::bare(msg::REQUEST)
        .client(OTHER_DUID)
        .server(SERVER_DUID)
        .na(1, &[]);
    let answer = fixture().send(with_reconf_accept(other)).expect("a Reply");
    assert_ne!(key_in(&answer).expect("a key").1, key);
}

// Covers SEC-07.
#[test]
fn debug_output_omits_secret_and_keys() {
    let mut fx = fixture();
    let notifications = format!("{:?}", fx.engine.notifications());
    let (_, key) = bind_client(&mut fx);
    let output = format!(
        "{notifications} {:?} {:?}",
        fx.engine.status(fx.now),
        fx.engine.counters()
    );
    assert!(
        notifications.contains("ReconfigureSecret"),
        "{notifications}"
    );
    for secret in [&SECRET[..8], &key[..8]] {
        let numbers = format!("{secret:?}");
        let digits: String = secret.iter().map(|byte| format!("{byte:02x}")).collect();
        assert!(
            !output.contains(numbers.trim_matches(['[', ']'])) && !output.contains(&digits),
            "{output}"
        );
    }
}

// Covers SV-405.
#[test]
fn replay_values_increase_across_replies_and_reconfigures() {
    let mut fx = fixture();
    let information = || with_reconf_accept(Msg::of(msg::INFORMATION_REQUEST));
    let (address, key) = bind_client(&mut fx);
    let mut seen = Vec::new();
    for number in 1..4 {
        let answer = fx.send(information()).expect("a Reply");
        seen.push(key_in(&answer).expect("a key").0);
        fx.now = fx.now + Duration::from_millis(1);
        let replay = replay_for_command(0, number, fx.cluster_now());
        let target = ReconfigureScope::Client(Duid::new(DUID).unwrap());
        let message = ReconfigureMessage::InformationRequest;
        fx.event(StoreEvent::Reconfigure(Arc::new(ReconfigureCommand {
            scope: target,
            message,
            number,
            replay,
        })));
        let sent = advance(&mut fx, 50);
        assert_eq!(sent.len(), 1, "{sent:?}");
        seen.push(sent[0].1.verify(key));
    }
    let answer = fx
        .send(with_reconf_accept(Msg::request().na(1, &[&address])))
        .expect("a Reply");
    seen.push(key_in(&answer).expect("a key").0);
    assert!(seen.windows(2).all(|w| w[0] < w[1]), "{seen:?}");
}

// Covers SV-405.
#[test]
fn a_cluster_without_a_secret_starts_counting_requests_again() {
    let mut fx = fixture();
    for (reconfigure_secret, reconfigure_commands) in
        [(Some(ReconfigureSecret::new(SECRET)), 9), (None, 0)]
    {
        fx.apply(FromStore::Welcome(Welcome {
            cluster: ClusterId(1),
            epoch: Epoch::new(0, EPOCH),
            index: LogIndex(fx.index),
            resumed: true,
            applied_sequence: UpdateSeq(0),
            network: Some(validated(reconfigure_network())),
            supersedes: Epoch::NONE,
            draining: false,
            reconfigure_secret,
            reconfigure_commands,
            hosts_follow: false,
            applied_nonce: 0,
        }));
    }
    fx.event(StoreEvent::ReconfigureSecret(ReconfigureSecret::new(
        SECRET,
    )));

    let answer = fx.send(with_reconf_accept(Msg::of(msg::INFORMATION_REQUEST)));
    let (replay, _) = key_in(&answer.expect("a Reply")).expect("a key");
    assert!(
        replay < replay_for_command(0, 1, fx.cluster_now()),
        "{replay}"
    );
}

// Covers SV-405.
#[test]
fn replay_value_continues_from_welcome() {
    let network: Arc<Network> = validated(reconfigure_network());
    let mut fx = fixture();
    let (_, key) = bind_client(&mut fx);
    fx.apply(FromStore::Welcome(Welcome {
        cluster: ClusterId(1),
        epoch: Epoch::new(0, EPOCH),
        index: LogIndex(fx.index),
        resumed: true,
        applied_sequence: UpdateSeq(0),
        network: Some(network),
        supersedes: Epoch::NONE,
        draining: false,
        reconfigure_secret: Some(ReconfigureSecret::new(SECRET)),
        reconfigure_commands: 9,
        hosts_follow: false,
        applied_nonce: 0,
    }));
    let answer = fx
        .send(with_reconf_accept(Msg::of(msg::INFORMATION_REQUEST)))
        .expect("a Reply");
    let (replay, same) = key_in(&answer).expect("a key");
    assert_eq!(same, key);
    assert!(
        replay > replay_for_command(0, 9, fx.cluster_now()),
        "{replay}"
    );
}
