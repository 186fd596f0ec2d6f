//! Host reservations on a link shared with other relationships or DHCP servers.

use super::fixed::{host, reserve};
use super::fixture::{OTHER_SERVER_DUID, network, options, prefix};
use super::message::DUID;
use super::{Fixture, Msg};
use crate::codec::wire::{msg, opt};
use leasehold_model::host::Access;
use leasehold_proto::v1;

const FIXED: &str = "2001:db8:8000:100::/56";
const FOREIGN: &str = "2001:db8:77::/56";

fn with_router(wire: v1::Network, fixed: &str, access: &Access) -> Fixture {
    let mut fx = Fixture::with("fe-a", wire);
    reserve(&mut fx, &host(DUID, &[fixed]), access);
    fx.commit();
    fx
}

// Covers SV-344.
#[test]
fn host_rebind_does_not_withdraw_foreign_lease() {
    let mut fx = with_router(network(), FIXED, &Access::Open);
    let reply = fx.send(Msg::rebind().pd(1, &[FOREIGN])).expect("a Reply");
    assert_eq!(
        (reply.pd().one(), reply.pd().lifetimes_of(FOREIGN)),
        (prefix(FIXED), None)
    );
    let reply = fx.send(Msg::renew().pd(1, &[FOREIGN])).expect("a Reply");
    assert_eq!(
        reply.pd().lifetimes_of(FOREIGN),
        Some((0, 0)),
        "a Renew implies that this server assigned it"
    );
}

// Covers SV-343.
#[test]
fn host_rebind_for_another_server_is_ignored() {
    let mut wire = network();
    wire.links[0].other_servers = true;
    wire.links[0].rapid_commit = false;
    let outside = "2001:db8:78::/56";
    let mut fx = with_router(wire, outside, &Access::Open);

    assert!(fx.send_and_wait(Msg::rebind().pd(1, &[FOREIGN])).is_none());
    assert!(
        fx.send_and_wait(Msg::rebind().na(1, &["2001:db8:1::5"]).pd(1, &[]))
            .is_none()
    );
    assert_eq!(
        fx.send(Msg::rebind().pd(1, &[outside]))
            .expect("a Reply")
            .pd()
            .one(),
        prefix(outside)
    );
}

// Covers OP-05.
#[test]
fn fixed_lease_gets_pool_options_from_any_relationship() {
    let mut own = network();
    own.pools[1].options = options(&[(64, b"\x04aftr\x07example\0")]);
    let mut others = own.clone();
    let name = others.pools[1].name.clone();
    others.relationships[0].pools.retain(|pool| *pool != name);
    others.relationships.push(v1::Relationship {
        name: "far".into(),
        primary: "fe-c".into(),
        pools: vec![name],
        server_duid: OTHER_SERVER_DUID.to_vec(),
        ..Default::default()
    });
    let has_aftr = |fx: &mut Fixture, message: Msg| {
        let reply = fx.send(message.oro(&[opt::AFTR_NAME])).expect("a Reply");
        reply
            .options
            .iter()
            .any(|(code, _)| *code == opt::AFTR_NAME)
    };
    for wire in [own, others] {
        for fixed in [FIXED, "2001:db8:8000::/52"] {
            let mut fx = with_router(wire.clone(), fixed, &Access::Open);
            assert!(has_aftr(&mut fx, Msg::request().pd(1, &[])));
            assert!(has_aftr(&mut fx, Msg::request().na(1, &[])));
            assert!(has_aftr(&mut fx, Msg::to_server(msg::INFORMATION_REQUEST)));
        }
        let mut waiting = with_router(wire, FIXED, &Access::Nobody);
        assert!(!has_aftr(
            &mut waiting,
            Msg::to_server(msg::INFORMATION_REQUEST)
        ));
    }
}
