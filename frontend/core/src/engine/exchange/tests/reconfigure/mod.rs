//! Reconfigure (SV-401 to SV-407, SV-307, SEC-07). This module has the helpers that its tests share.

mod delivery;
mod keys;
mod recipients;
mod timing;

use super::fixture::{ADDRESSES, Sink, ip, network, prefix};
use super::message::{Response, SentOptions};
use super::{Fixture, Msg};
use crate::codec::reply::unwrap_relay_reply;
use crate::codec::wire::{msg, opt};
use crate::engine::ReplyTo;
use hmac::{Hmac, KeyInit, Mac};
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::{LeaseExtra, LeaseState, RelayData};
use leasehold_proto::reconfigure::{
    ReconfigureCommand, ReconfigureMessage, ReconfigureScope, ReconfigureSecret, replay_for_command,
};
use leasehold_proto::types::IaKind;
use leasehold_proto::v1;
use md5::Md5;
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
        let mut levels = Vec::new();
        let mut message = bytes;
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

        let mut options = Vec::new();
        let mut rest = &message[4..];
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
        let mut mac = Hmac::<Md5>::new_from_slice(&key).unwrap();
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
