//! Reconfigure: keys, client selection, message contents and retransmission (SV-401 to SV-407, SV-307, SEC-07).

use super::fixture::{Sink, network};
use super::{Fixture, Msg, relayed};
use crate::codec::reply::unwrap_relay_reply;
use crate::codec::wire::{msg, opt};
use crate::engine::ReplyTo;
use crate::engine::exchange::tests::fixture::{ADDRESSES, EPOCH, LAN, ip, prefix};
use crate::engine::exchange::tests::message::{DUID, OTHER_DUID, Response, SentOptions};
use hmac::{Hmac, Mac};
use leasehold_model::network::Network;
use leasehold_model::session::{FromStore, StoreEvent, ToStore, Welcome};
use leasehold_proto::lease::{LeaseExtra, LeaseState, RelayData};
use leasehold_proto::reconfigure::{
    ReconfigureCommand, ReconfigureMessage, ReconfigureScope, ReconfigureSecret, replay_for_command,
};
use leasehold_proto::types::{ClusterId, Duid, Epoch, IaKind, LogIndex, PoolId, UpdateSeq};
use leasehold_proto::v1;
use md5::Md5;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const SECRET: [u8; 32] = [0xa5; 32];

/// [`network`] with Reconfigure on `lan`.
fn reconfigure_network() -> v1::Network {
    let mut wire = network();
    wire.links[0].reconfigure = true;
    wire
}

fn fixture_with(me: &str, wire: v1::Network) -> Fixture {
    let mut fx = Fixture::with(me, wire);
    fx.event(StoreEvent::ReconfigureSecret(ReconfigureSecret::new(
        SECRET,
    )));
    fx
}

fn fixture() -> Fixture {
    fixture_with("fe-a", reconfigure_network())
}

fn with_reconf_accept(message: Msg) -> Msg {
    message.opt(opt::RECONF_ACCEPT, &[])
}

/// Parses an RKAP Authentication option into (replay value, type, key or digest).
fn rkap(data: &[u8]) -> (u64, u8, [u8; 16]) {
    assert_eq!(data.len(), 28);
    assert_eq!(data[..3], [3, 1, 0], "RKAP, HMAC-MD5, a counter");
    (
        u64::from_be_bytes(data[3..11].try_into().unwrap()),
        data[11],
        data[12..].try_into().unwrap(),
    )
}

/// The replay value and key in an answer.
fn key_in(answer: &Response) -> Option<(u64, [u8; 16])> {
    let (replay, kind, key) = rkap(answer.option(opt::AUTH)?);
    assert_eq!(kind, 1, "a key");
    assert!(answer.option(opt::RECONF_ACCEPT).is_some());
    Some((replay, key))
}

/// A decoded Reconfigure with its relay levels.
#[derive(Debug)]
struct SentReconfigure {
    to: ReplyTo,
    /// Link-addresses and options of relay levels, outermost first.
    levels: Vec<(String, SentOptions)>,
    message: Vec<u8>,
    options: SentOptions,
}

impl SentReconfigure {
    fn decode(to: ReplyTo, bytes: &[u8]) -> Self {
        let (mut levels, mut message) = (Vec::new(), bytes);
        if bytes[0] == msg::RELAY_REPLY {
            let relay = unwrap_relay_reply(bytes).expect("a valid Relay-reply");
            message = relay.payload;
            for level in &relay.levels {
                let others = level
                    .options
                    .iter()
                    .filter(|o| o.code != opt::RELAY_MESSAGE);
                let others = others.map(|o| (o.code, o.data.to_vec())).collect();
                levels.push((level.header.link_address.to_string(), others));
            }
        }
        let (mut options, mut rest) = (Vec::new(), &message[4..]);
        while let [c0, c1, l0, l1, data @ ..] = rest {
            let (data, after) = data.split_at(usize::from(u16::from_be_bytes([*l0, *l1])));
            options.push((u16::from_be_bytes([*c0, *c1]), data.to_vec()));
            rest = after;
        }
        Self {
            to,
            levels,
            message: message.to_vec(),
            options,
        }
    }

    fn option(&self, code: u16) -> &[u8] {
        &self
            .options
            .iter()
            .find(|(c, _)| *c == code)
            .expect("the option")
            .1
    }

    fn client(&self) -> Vec<u8> {
        self.option(opt::CLIENT_ID).to_vec()
    }

    /// Verifies the digest with `key` and returns the replay value.
    fn verify(&self, key: [u8; 16]) -> u64 {
        let (replay, kind, digest) = rkap(self.option(opt::AUTH));
        assert_eq!(kind, 2, "a digest");
        let at = self
            .message
            .windows(16)
            .position(|w| w == digest)
            .expect("the digest is in the message");
        let mut zeroed = self.message.clone();
        zeroed[at..at + 16].fill(0);
        let mut mac: Hmac<Md5> = Mac::new_from_slice(&key).unwrap();
        mac.update(&zeroed);
        mac.verify_slice(&digest)
            .expect("the digest of the whole message");
        replay
    }
}

/// Advances time in 50 ms steps. Returns each message sent, with its offset in milliseconds.
fn advance(fx: &mut Fixture, ms: u64) -> Vec<(u64, SentReconfigure)> {
    let mut sent = Vec::new();
    for elapsed_ms in (0..=ms).step_by(50) {
        if elapsed_ms > 0 {
            fx.now = fx.now + Duration::from_millis(50);
        }
        let mut sink = Sink::default();
        fx.engine.begin_batch(fx.now);
        fx.engine.tick(fx.now, &mut sink);
        fx.drain();
        sent.extend(
            sink.sent
                .iter()
                .map(|(to, bytes)| (elapsed_ms, SentReconfigure::decode(*to, bytes))),
        );
    }
    sent
}

/// Delivers the store's first Reconfigure request and returns its replay value.
fn request_reconfigure(
    fx: &mut Fixture,
    target: ReconfigureScope,
    message: ReconfigureMessage,
) -> u64 {
    let replay = replay_for_command(0, 1, fx.cluster_now());
    fx.event(StoreEvent::Reconfigure(Arc::new(ReconfigureCommand {
        scope: target,
        message,
        number: 1,
        replay,
    })));
    replay
}

/// Assigns a lease to the default client and returns its address and key.
fn bind_client(fx: &mut Fixture) -> (String, [u8; 16]) {
    let answer = fx
        .send(with_reconf_accept(Msg::request().na(1, &[])))
        .expect("a Reply");
    (
        answer.na().one().ip().to_string(),
        key_in(&answer).expect("a key").1,
    )
}

/// Delivers a lease assigned by another session.
fn partner_lease(fx: &mut Fixture, address: &str, client: &[u8], extra: Option<LeaseExtra>) {
    let mut lease = fx.lease_record(
        prefix(address),
        ADDRESSES,
        IaKind::Na,
        client,
        1,
        LeaseState::Active,
    );
    lease.extra = extra;
    fx.event(StoreEvent::Lease(Arc::new(lease)));
}

fn direct() -> Option<LeaseExtra> {
    let relay = RelayData {
        peer_address: ip("fe80::c"),
        relay_chain: &[],
        relay_source: None,
    };
    Some(LeaseExtra::new(Some(relay), true, None))
}

#[test]
fn sv_307_sv_401_key_is_sent_for_request_rapid_commit_and_information_request() {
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
fn sv_307_no_key_if_disabled_or_secret_is_missing() {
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

#[test]
fn sv_402_key_depends_on_client_but_not_frontend() {
    let (_, key) = bind_client(&mut fixture());
    let mut wire = reconfigure_network();
    wire.relationships[0].primary = "fe-b".into();
    wire.relationships[0].secondary = "fe-a".into();
    assert_eq!(bind_client(&mut fixture_with("fe-b", wire)).1, key);
    let other = Msg::bare(msg::REQUEST)
        .client(OTHER_DUID)
        .server(super::fixture::SERVER_DUID)
        .na(1, &[]);
    let answer = fixture().send(with_reconf_accept(other)).expect("a Reply");
    assert_ne!(key_in(&answer).expect("a key").1, key);
}

#[test]
fn sv_403_sv_404_reconfigure_has_exact_options_and_valid_digest() {
    for (message, code) in [
        (ReconfigureMessage::Renew, 5),
        (ReconfigureMessage::Rebind, 6),
        (ReconfigureMessage::InformationRequest, 11),
    ] {
        let mut fx = fixture();
        let (_, key) = bind_client(&mut fx);
        let replay = request_reconfigure(&mut fx, ReconfigureScope::Everyone, message);
        let sent = advance(&mut fx, 0);
        let [(0, reconfigure)] = &sent[..] else {
            panic!("{sent:?}")
        };
        assert_eq!(reconfigure.message[..4], [msg::RECONFIGURE, 0, 0, 0]);
        let mut codes: Vec<u16> = reconfigure.options.iter().map(|(code, _)| *code).collect();
        codes.sort_unstable();
        assert_eq!(
            codes,
            [opt::CLIENT_ID, opt::SERVER_ID, opt::AUTH, opt::RECONF_MSG]
        );
        assert_eq!(reconfigure.option(opt::CLIENT_ID), DUID);
        assert_eq!(
            reconfigure.option(opt::SERVER_ID),
            super::fixture::SERVER_DUID
        );
        assert_eq!(reconfigure.option(opt::RECONF_MSG), [code]);
        assert_eq!(reconfigure.verify(key), replay);
        assert_eq!(reconfigure.to.address, ip("fe80::c"), "to the client alone");
        assert_eq!(
            (reconfigure.to.port, reconfigure.to.interface_index),
            (546, 1)
        );
    }
}

#[test]
fn sv_405_trap_11_replay_values_increase_across_replies_and_reconfigures() {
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

#[test]
fn sv_406_reconfigure_follows_relay_path() {
    let mut fx = fixture();
    fx.to_store.clear();
    let inner = relayed(
        "2001:db8:1::1",
        &[
            (opt::INTERFACE_ID, b"in"),
            (opt::RELAY_SOURCE_PORT, &[0, 0]),
        ],
        with_reconf_accept(Msg::request().na(1, &[])),
    );
    let outer = relayed(
        "::",
        &[
            (opt::INTERFACE_ID, b"out"),
            (opt::RELAY_SOURCE_PORT, &[0x12, 0x34]),
        ],
        inner,
    );
    let reply = fx
        .send_on(3, "2001:db8:ff::1", 6000, "2001:db8:ff::2", &outer)
        .expect("a Relay-reply");
    let (_, key) = key_in(&reply).expect("a key");
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Link(LAN),
        ReconfigureMessage::Renew,
    );
    let sent = advance(&mut fx, 0);
    let [(_, reconfigure)] = &sent[..] else {
        panic!("{sent:?}")
    };
    reconfigure.verify(key);
    assert_eq!(
        (reconfigure.to.address, reconfigure.to.port),
        (ip("2001:db8:ff::1"), 6000)
    );
    let levels: Vec<_> = reply
        .levels
        .iter()
        .map(|(header, options)| (header.link_address.to_string(), options.clone()))
        .collect();
    assert_eq!(reconfigure.levels, levels, "same path as the Reply");

    // Port 547, unless the relay requested another (SV-103).
    let mut fx = fixture();
    let message = relayed(
        "2001:db8:1::1",
        &[],
        with_reconf_accept(Msg::request().na(1, &[])),
    );
    fx.send_on(3, "2001:db8:ff::1", 6000, "2001:db8:ff::2", &message)
        .expect("a Relay-reply");
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Link(LAN),
        ReconfigureMessage::Renew,
    );
    assert_eq!(advance(&mut fx, 0)[0].1.to.port, 547);
}

#[test]
fn sv_406_client_address_is_recorded_only_when_needed() {
    let extra_of = |fx: &mut Fixture, accepts: bool| {
        fx.to_store.clear();
        let request = Msg::request().na(1, &[]);
        fx.send(if accepts {
            with_reconf_accept(request)
        } else {
            request
        })
        .expect("a Reply");
        let promise = fx.to_store.iter().find_map(|message| match message {
            ToStore::Batch(batch) => batch.updates.first(),
            _ => None,
        });
        promise.expect("a promise").extra.clone()
    };
    assert_eq!(extra_of(&mut fixture(), true), direct());
    assert_eq!(
        extra_of(&mut fixture(), false),
        None,
        "a direct client's record stays small"
    );
    assert_eq!(extra_of(&mut fixture_with("fe-a", network()), true), None);
}

#[test]
fn sv_401_lq_07_removal_of_key_or_relay_is_reported() {
    for was_relayed in [true, false] {
        let mut fx = fixture();
        if was_relayed {
            fx.send_relayed(&relayed("2001:db8:1::1", &[], Msg::request().na(1, &[])))
                .expect("a Relay-reply");
        } else {
            bind_client(&mut fx);
        }
        advance(&mut fx, 3000);
        fx.to_store.clear();
        fx.send(Msg::request().xid([9, 9, 9]).na(1, &[]))
            .expect("a Reply");
        let reported = fx.to_store.iter().find_map(|message| match message {
            ToStore::Batch(batch) => batch.updates.first()?.extra.clone(),
            _ => None,
        });
        // Empty fields would not reach the store.
        assert_eq!(
            reported,
            direct().map(|extra| extra.without_key()),
            "was relayed: {was_relayed}"
        );
    }
}

#[test]
fn sv_407_reconfigure_is_sent_eight_times_with_backoff() {
    let mut fx = fixture();
    bind_client(&mut fx);
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Everyone,
        ReconfigureMessage::Renew,
    );
    let sent: Vec<u64> = advance(&mut fx, 600_000)
        .iter()
        .map(|(at, _)| at / 1000)
        .collect();
    assert_eq!(sent, [0, 2, 6, 14, 30, 62, 126, 254]);
    let counters = fx.engine.counters();
    assert_eq!(
        (counters.reconfigures_sent, counters.reconfigures_unanswered),
        (8, 1)
    );
    assert!(fx.engine.exchange.reconfigures.clients.is_empty());
}

#[test]
fn sv_407_only_requested_message_type_stops_retransmission() {
    let mut fx = fixture();
    let (address, _) = bind_client(&mut fx);
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Everyone,
        ReconfigureMessage::Rebind,
    );
    assert_eq!(advance(&mut fx, 1000).len(), 1);
    fx.send(Msg::of(msg::INFORMATION_REQUEST)).expect("a Reply");
    fx.send(Msg::renew().na(1, &[&address])).expect("a Reply");
    assert_eq!(advance(&mut fx, 2000).len(), 1, "still retransmitting");
    fx.send(Msg::rebind().na(1, &[&address])).expect("a Reply");
    assert_eq!(advance(&mut fx, 600_000).len(), 0);
    let counters = fx.engine.counters();
    assert_eq!(
        (
            counters.reconfigures_answered,
            counters.reconfigures_unanswered
        ),
        (1, 0)
    );
}

#[test]
fn sv_407_renewal_at_partner_stops_retransmission() {
    let mut fx = fixture();
    partner_lease(&mut fx, "2001:db8:1::1810", OTHER_DUID, direct());
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Everyone,
        ReconfigureMessage::Renew,
    );
    assert_eq!(advance(&mut fx, 1000).len(), 1);
    partner_lease(&mut fx, "2001:db8:1::1810", OTHER_DUID, direct());
    assert_eq!(advance(&mut fx, 600_000).len(), 0);
    assert_eq!(fx.engine.counters().reconfigures_answered, 1);
}

#[test]
fn sv_401_only_targeted_accepting_clients_are_reconfigured() {
    let target = [
        (ReconfigureScope::Client(Duid::new(DUID).unwrap()), 1),
        (ReconfigureScope::Client(Duid::new(OTHER_DUID).unwrap()), 0),
        (ReconfigureScope::Link(LAN), 1),
        (ReconfigureScope::Link(leasehold_proto::types::LinkId(2)), 0),
        (ReconfigureScope::Pool(ADDRESSES), 1),
        (ReconfigureScope::Pool(PoolId(2)), 0),
    ];
    for (target, count) in target {
        let mut fx = fixture();
        bind_client(&mut fx);
        partner_lease(&mut fx, "2001:db8:1::1810", OTHER_DUID, None);
        request_reconfigure(&mut fx, target.clone(), ReconfigureMessage::Renew);
        assert_eq!(advance(&mut fx, 100).len(), count, "{target:?}");
    }
}

#[test]
fn sv_401_request_without_accept_opts_client_out() {
    let mut fx = fixture();
    let (address, _) = bind_client(&mut fx);
    fx.send(Msg::renew().na(1, &[&address])).expect("a Reply");
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Everyone,
        ReconfigureMessage::Renew,
    );
    assert_eq!(advance(&mut fx, 100).len(), 1, "a Renew does not opt out");
    fx.send(Msg::request().na(1, &[&address])).expect("a Reply");
    assert_eq!(advance(&mut fx, 10_000).len(), 0);
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Everyone,
        ReconfigureMessage::Renew,
    );
    assert_eq!(advance(&mut fx, 10_000).len(), 0);
}

#[test]
fn sv_401_one_reconfigure_per_client_until_leases_end() {
    let mut fx = fixture();
    let answer = fx
        .send(with_reconf_accept(Msg::request().na(1, &[]).pd(1, &[])))
        .expect("a Reply");
    let (address, delegated) = (answer.na().one(), answer.pd().one());
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Everyone,
        ReconfigureMessage::Renew,
    );
    assert_eq!(advance(&mut fx, 1000).len(), 1);
    let release = Msg::to_server(msg::RELEASE).na(1, &[&address.ip().to_string()]);
    fx.send(release.pd(1, &[&delegated.to_string()]))
        .expect("a Reply");
    assert_eq!(advance(&mut fx, 600_000).len(), 0);
    assert_eq!(fx.engine.counters().reconfigures_ended, 1);
}

#[test]
fn sv_401_disabling_reconfigure_stops_retransmission() {
    let mut fx = fixture();
    bind_client(&mut fx);
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Everyone,
        ReconfigureMessage::Renew,
    );
    assert_eq!(advance(&mut fx, 1000).len(), 1);
    let mut wire = network();
    wire.version = 2;
    fx.event(StoreEvent::Network(super::fixture::validated(wire)));
    assert_eq!(advance(&mut fx, 600_000).len(), 0);
}

#[test]
fn sv_401_preferred_responder_sends_reconfigure() {
    let recipients = |me: &str, partner_live: bool, answering: v1::Answering| {
        let mut wire = reconfigure_network();
        wire.relationships[0].answering = answering.into();
        let mut fx = fixture_with(me, wire);
        partner_lease(&mut fx, "2001:db8:1::1e10", OTHER_DUID, direct());
        fx.liveness(me, true);
        fx.liveness(if me == "fe-a" { "fe-b" } else { "fe-a" }, partner_live);
        request_reconfigure(
            &mut fx,
            ReconfigureScope::Everyone,
            ReconfigureMessage::Renew,
        );
        advance(&mut fx, 100)
            .iter()
            .map(|(_, reconfigure)| reconfigure.client())
            .collect::<Vec<_>>()
    };
    for answering in [v1::Answering::Buckets, v1::Answering::Any] {
        let count =
            recipients("fe-a", true, answering).len() + recipients("fe-b", true, answering).len();
        assert_eq!(count, 1, "exactly one live partner");
        for alone in ["fe-a", "fe-b"] {
            assert_eq!(
                recipients(alone, false, answering),
                [OTHER_DUID],
                "{alone} alone"
            );
        }
    }
}

#[test]
fn sv_401_reconfigure_survives_concurrent_failover() {
    let sent_later = |fails_over: bool, renews: bool| {
        let mut fx = fixture_with("fe-b", reconfigure_network());
        partner_lease(&mut fx, "2001:db8:1::1e10", OTHER_DUID, direct());
        fx.liveness("fe-a", true);
        fx.liveness("fe-b", false);
        request_reconfigure(
            &mut fx,
            ReconfigureScope::Everyone,
            ReconfigureMessage::Renew,
        );
        assert_eq!(
            advance(&mut fx, 100).len(),
            0,
            "the partner is the preferred responder"
        );
        fx.liveness("fe-a", !fails_over);
        if renews {
            partner_lease(&mut fx, "2001:db8:1::1e10", OTHER_DUID, direct());
        }
        advance(&mut fx, 3000).len()
    };
    assert_eq!(
        [
            sent_later(true, false),
            sent_later(false, false),
            sent_later(true, true)
        ],
        [1, 0, 0]
    );
}

#[test]
fn sv_407_reconfigures_are_paced_and_not_duplicated() {
    let mut fx = fixture();
    for n in 0..120u8 {
        let address = format!("2001:db8:1::18{n:02x}");
        partner_lease(&mut fx, &address, &[0, 3, 0, 1, 2, 0, 0, 0, 1, n], direct());
    }
    fx.liveness("fe-b", false);
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Everyone,
        ReconfigureMessage::InformationRequest,
    );
    let sent = advance(&mut fx, 1000);
    let counts = [0, 50, 100, 150].map(|at| sent.iter().filter(|(when, _)| *when == at).count());
    assert_eq!(counts, [50, 50, 20, 0]);
    let mut clients: Vec<_> = sent
        .iter()
        .map(|(_, reconfigure)| reconfigure.client())
        .collect();
    clients.sort();
    clients.dedup();
    assert_eq!(clients.len(), 120);
    assert!(
        fx.engine.next_deadline().is_some(),
        "retransmissions are scheduled"
    );
}

#[test]
fn sec_07_debug_output_omits_secret_and_keys() {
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

#[test]
fn sv_405_replay_value_continues_from_welcome() {
    let network: Arc<Network> = super::fixture::validated(reconfigure_network());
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

#[test]
fn sv_407_remaining_clients_are_reconfigured_after_reordered_reload() {
    let mut fx = fixture();
    let clients: Vec<(String, Vec<u8>)> = (0..60u8)
        .map(|n| (format!("2001:db8:1::18{n:02x}"), vec![0, 3, 0, 1, 9, n]))
        .collect();
    for (address, client) in &clients {
        partner_lease(&mut fx, address, client, direct());
    }
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Everyone,
        ReconfigureMessage::Renew,
    );
    let mut recipients: BTreeSet<Vec<u8>> = advance(&mut fx, 0)
        .iter()
        .map(|(_, reconfigure)| reconfigure.client())
        .collect();
    assert_eq!(recipients.len(), 50, "one batch");
    fx.engine.disconnected(fx.now);
    fx.engine.connected(fx.now);
    fx.drain();
    fx.apply(FromStore::Welcome(Welcome {
        cluster: ClusterId(1),
        epoch: Epoch(EPOCH + 1),
        index: LogIndex(fx.index),
        resumed: false,
        applied_sequence: UpdateSeq(0),
        network: None,
        supersedes: Epoch::NONE,
        draining: false,
        reconfigure_secret: None,
        reconfigure_commands: 1,
        hosts_follow: false,
        applied_nonce: 0,
    }));
    for (address, client) in clients.iter().rev() {
        partner_lease(&mut fx, address, client, direct());
    }
    fx.load_done();
    recipients.extend(
        advance(&mut fx, 1000)
            .iter()
            .map(|(_, reconfigure)| reconfigure.client()),
    );
    assert_eq!(recipients.len(), 60);
}

/// Regression test (soak seed 1795452413103).
#[test]
fn sv_401_fo_903_reconfigure_follows_pending_reply() {
    let mut wire = reconfigure_network();
    wire.pools[0].commit_wait_ms = 200;
    let mut fx = fixture_with("fe-a", wire);
    assert!(
        fx.send(with_reconf_accept(Msg::request().na(1, &[])))
            .is_none(),
        "its Reply waits"
    );
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Everyone,
        ReconfigureMessage::Renew,
    );
    let sent = advance(&mut fx, 2500);
    let types = |sent: &[(u64, SentReconfigure)]| {
        sent.iter().map(|(_, s)| s.message[0]).collect::<Vec<_>>()
    };
    assert_eq!(types(&sent), [msg::REPLY, msg::RECONFIGURE]);
    // The lease is committed before the Reconfigure request arrives, but the Reply is still pending.
    let mut wire = reconfigure_network();
    wire.pools[0].commit_wait_ms = 200;
    let mut fx = fixture_with("fe-a", wire);
    assert!(
        fx.send(with_reconf_accept(Msg::request().na(1, &[])))
            .is_none()
    );
    fx.commit();
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Everyone,
        ReconfigureMessage::Renew,
    );
    assert_eq!(types(&advance(&mut fx, 0)), [msg::REPLY, msg::RECONFIGURE]);
}
