//! Hosts on a link that other relationships or other services serve too.

use super::fixed::{host, reserve};
use super::lab::{OTHER_SERVER_DUID, network, options, prefix};
use super::message::DUID;
use super::{Lab, Msg};
use crate::codec::wire::{msg, opt};
use leasehold_proto::host::Access;
use leasehold_proto::v1;

const FIXED: &str = "2001:db8:8000:100::/56";
const FOREIGN: &str = "2001:db8:77::/56";

fn with_router(wire: v1::Network, fixed: &str, access: &Access) -> Lab {
    let mut lab = Lab::with("fe-a", wire);
    reserve(&mut lab, &host(DUID, &[fixed]), access);
    lab.commit();
    lab
}

#[test]
fn sv_344_a_hosts_rebind_withdraws_nothing_that_another_server_gave() {
    let mut lab = with_router(network(), FIXED, &Access::Open);
    let reply = lab.send(Msg::rebind().pd(1, &[FOREIGN])).expect("a Reply");
    assert_eq!((reply.pd().one(), reply.pd().lifetimes_of(FOREIGN)), (prefix(FIXED), None));
    let reply = lab.send(Msg::renew().pd(1, &[FOREIGN])).expect("a Reply");
    assert_eq!(reply.pd().lifetimes_of(FOREIGN), Some((0, 0)), "a Renew says that this server gave it");
}

#[test]
fn sv_343_a_host_that_rebinds_with_another_service_is_left_to_it() {
    let mut wire = network();
    (wire.links[0].other_servers, wire.links[0].rapid_commit) = (true, false);
    let outside = "2001:db8:78::/56";
    let mut lab = with_router(wire, outside, &Access::Open);
    assert!(lab.send_patiently(Msg::rebind().pd(1, &[FOREIGN])).is_none());
    assert!(lab.send_patiently(Msg::rebind().na(1, &["2001:db8:1::5"]).pd(1, &[])).is_none());
    assert_eq!(lab.send(Msg::rebind().pd(1, &[outside])).expect("a Reply").pd().one(), prefix(outside));
}

#[test]
fn op_05_a_fixed_lease_has_the_options_of_its_pool_whoever_serves_that() {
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
    let has_aftr = |lab: &mut Lab, message: Msg| {
        let reply = lab.send(message.oro(&[opt::AFTR_NAME])).expect("a Reply");
        reply.options.iter().any(|(code, _)| *code == opt::AFTR_NAME)
    };
    for wire in [own, others] {
        for fixed in [FIXED, "2001:db8:8000::/52"] {
            let mut lab = with_router(wire.clone(), fixed, &Access::Open);
            assert!(has_aftr(&mut lab, Msg::request().pd(1, &[])));
            assert!(has_aftr(&mut lab, Msg::request().na(1, &[])));
            assert!(has_aftr(&mut lab, Msg::to_server(msg::INFORMATION_REQUEST)));
        }
        let mut waiting = with_router(wire, FIXED, &Access::Nobody);
        assert!(!has_aftr(&mut waiting, Msg::to_server(msg::INFORMATION_REQUEST)));
    }
}
