//! What a Reconfigure contains, the path it takes, and what a lease records about that path.

use super::{
    advance, bind_client, direct, fixture, fixture_with, key_in, request_reconfigure,
    with_reconf_accept,
};
use crate::codec::wire::{msg, opt};
use crate::engine::exchange::tests::fixture::{LAN, SERVER_DUID, ip, network};
use crate::engine::exchange::tests::message::DUID;
use crate::engine::exchange::tests::{Fixture, Msg, relayed};
use leasehold_model::session::ToStore;
use leasehold_proto::reconfigure::{ReconfigureMessage, ReconfigureScope};

// Covers SV-403, SV-404.
#[test]
fn reconfigure_has_exact_options_and_valid_digest() {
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
        assert_eq!(reconfigure.option(opt::SERVER_ID), SERVER_DUID);
        assert_eq!(reconfigure.option(opt::RECONF_MSG), [code]);
        assert_eq!(reconfigure.verify(key), replay);
        assert_eq!(reconfigure.to.address, ip("fe80::c"), "to the client alone");
        assert_eq!(
            (reconfigure.to.port, reconfigure.to.interface_index),
            (546, 1)
        );
    }
}

// Covers SV-406.
#[test]
fn reconfigure_follows_relay_path() {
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
    assert_eq!(reconfigure.to.source, Some(ip("2001:db8:ff::2")));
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

// Covers SV-406.
#[test]
fn client_address_is_recorded_only_when_needed() {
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

// Covers SV-401, LQ-07.
#[test]
fn removal_of_key_or_relay_is_reported() {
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
