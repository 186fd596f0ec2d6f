//! Which clients get a Reconfigure, and which partner sends it.

use super::{
    advance, bind_client, direct, fixture, fixture_with, partner_lease, reconfigure_network,
    request_reconfigure, with_reconf_accept,
};
use crate::codec::wire::msg;
use crate::engine::exchange::tests::Msg;
use crate::engine::exchange::tests::fixture::{ADDRESSES, LAN};
use crate::engine::exchange::tests::message::{DUID, OTHER_DUID};
use leasehold_proto::reconfigure::{ReconfigureMessage, ReconfigureScope};
use leasehold_proto::types::{Duid, LinkId, PoolId};
use leasehold_proto::v1;

// Covers SV-401.
#[test]
fn only_targeted_accepting_clients_are_reconfigured() {
    let target = [
        (ReconfigureScope::Client(Duid::new(DUID).unwrap()), 1),
        (ReconfigureScope::Client(Duid::new(OTHER_DUID).unwrap()), 0),
        (ReconfigureScope::Link(LAN), 1),
        (ReconfigureScope::Link(LinkId(2)), 0),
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

// Covers SV-401.
#[test]
fn request_without_accept_opts_client_out() {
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

// Covers SV-401.
#[test]
fn one_reconfigure_per_client_until_leases_end() {
    let mut fx = fixture();
    let answer = fx
        .send(with_reconf_accept(Msg::request().na(1, &[]).pd(1, &[])))
        .expect("a Reply");
    let address = answer.na().one();
    let delegated = answer.pd().one();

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

// Covers SV-401.
#[test]
fn preferred_responder_sends_reconfigure() {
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

// Covers SV-401.
#[test]
fn reconfigure_survives_concurrent_failover() {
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
