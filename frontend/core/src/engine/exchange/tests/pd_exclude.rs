//! Prefix Exclude: PD-08, PD-09, PD-10.

use super::fixture::{network, pool, prefix, validated};
use super::message::Response;
use super::{Fixture, Msg};
use crate::codec::wire::{msg, opt, status};
use leasehold_model::session::{StoreEvent, ToStore};
use leasehold_proto::lease::UpdateKind;
use leasehold_proto::types::PoolId;
use leasehold_proto::v1;

/// The example option from RFC 6603 §4.2, including its header.
const VECTOR: [u8; 6] = [0x00, 0x43, 0x00, 0x02, 0x40, 0x78];
const DELEGATED: &str = "2001:db8:dead:bee0::/59";

/// One pool with the prefix from RFC 6603's example, and one without an exclusion.
fn fixture() -> Fixture {
    let mut wire = network();
    let mut excluding = pool(
        "p59",
        "lan",
        v1::IaKind::Pd,
        ("2001:db8:dead:bee0::", "2001:db8:dead:bee0::"),
        59,
        0,
    );
    excluding.exclude = Some(v1::PrefixExclude {
        length_bits: 64,
        subnet: 0xf,
    });
    wire.pools.push(excluding);
    wire.relationships[0].pools.push("p59".into());
    let mut fx = Fixture::with("fe-a", wire);
    fx.grant(PoolId(3), 0);
    fx
}

/// The options inside the first IAPREFIX of the first IA_PD.
fn iaprefix_options(answer: &Response) -> Vec<u8> {
    let ia = answer.option(opt::IA_PD).expect("an IA_PD");
    // IAID, T1, T2; code, length; lifetimes, length, prefix.
    let length = usize::from(u16::from_be_bytes([ia[14], ia[15]]));
    ia[16 + 25..16 + length].to_vec()
}

/// A Release of the prefix with these options inside its IAPREFIX.
fn release(options: &[u8]) -> Msg {
    let mut data = vec![0; 12];
    data[3] = 1;
    data.extend(opt::IA_PREFIX.to_be_bytes());
    data.extend(
        u16::try_from(25 + options.len())
            .expect("short")
            .to_be_bytes(),
    );
    data.extend([0, 0, 0, 77, 0, 0, 0, 88, 59]);
    data.extend(prefix(DELEGATED).ip().octets());
    data.extend(options);
    Msg::to_server(msg::RELEASE).opt(opt::IA_PD, &data)
}

fn is_released(fx: &mut Fixture) -> bool {
    fx.drain();
    fx.to_store.iter().any(|message| match message {
        ToStore::Batch(batch) => batch.updates.iter().any(|u| u.kind == UpdateKind::Release),
        _ => false,
    })
}

// Covers PD-08, PD-09.
#[test]
fn requested_exclusion_is_nested_in_iaprefix() {
    let mut fx = fixture();
    for message in [Msg::solicit(), Msg::request(), Msg::renew(), Msg::rebind()] {
        let answer = fx
            .send(message.oro(&[opt::PD_EXCLUDE]).pd(1, &[DELEGATED]))
            .expect("an answer");
        assert_eq!(answer.pd().one(), prefix(DELEGATED));
        assert_eq!(iaprefix_options(&answer), VECTOR);
        assert!(answer.option(opt::PD_EXCLUDE).is_none(), "nowhere else");
    }
}

/// A client that does not know the option would use the excluded part inside its site.
// Covers PD-08.
#[test]
fn client_without_support_gets_prefix_without_exclusion() {
    let mut fx = fixture();
    for message in [Msg::solicit(), Msg::request(), Msg::renew()] {
        for hint in [DELEGATED, "::/59", "::/0"] {
            let answer = fx
                .send(message.clone().oro(&[23]).pd(1, &[hint]))
                .expect("an answer");
            let assigned = answer
                .pd()
                .leases
                .iter()
                .find(|(_, _, valid)| *valid > 0)
                .expect("a prefix")
                .0;
            assert!(
                prefix("2001:db8:8000::/48").contains(assigned),
                "{hint}: {assigned}"
            );
        }
    }
}

// Covers PD-08.
#[test]
fn client_without_support_can_only_renew_if_all_pools_exclude() {
    let mut wire = network();
    wire.pools[1].exclude = Some(v1::PrefixExclude {
        length_bits: 64,
        subnet: 0,
    });
    let mut fx = Fixture::with("fe-a", wire);
    for message in [Msg::solicit(), Msg::request()] {
        let answer = fx.send(message.pd(1, &[])).expect("an answer");
        assert_eq!(answer.pd().status, Some(status::NO_PREFIX_AVAIL));
    }
    let leased = fx
        .send(Msg::request().oro(&[opt::PD_EXCLUDE]).pd(1, &[]))
        .expect("a Reply")
        .pd()
        .one();
    let renewed = fx
        .send(Msg::renew().pd(1, &[&leased.to_string()]))
        .expect("a Reply");
    assert_eq!(
        (renewed.pd().one(), iaprefix_options(&renewed)),
        (leased, vec![])
    );
}

/// After a firmware change, the router would use the excluded part inside its site.
// Covers PD-08.
#[test]
fn client_that_drops_support_gets_another_prefix() {
    let mut fx = fixture();
    fx.send(Msg::request().oro(&[opt::PD_EXCLUDE]).pd(1, &[DELEGATED]))
        .expect("a Reply");
    let offered = fx
        .send(Msg::solicit().pd(1, &[]))
        .expect("an Advertise")
        .pd()
        .one();
    assert!(prefix("2001:db8:8000::/48").contains(offered), "{offered}");
    let assigned = fx
        .send(Msg::request().pd(1, &[&offered.to_string()]))
        .expect("a Reply")
        .pd()
        .one();
    assert_eq!(assigned, offered);
}

// Covers PD-08.
#[test]
fn option_is_omitted_for_plain_and_withdrawn_prefixes() {
    let mut fx = fixture();
    let answer = fx
        .send(Msg::request().oro(&[opt::PD_EXCLUDE]).pd(2, &["::/56"]))
        .expect("a Reply");
    assert_eq!(
        (answer.pd().one().len_bits(), iaprefix_options(&answer)),
        (56, vec![])
    );
    // If the prefix is another client's, it is withdrawn.
    fx.send(Msg::request().oro(&[opt::PD_EXCLUDE]).pd(1, &[DELEGATED]))
        .expect("a Reply");
    let other = Msg::bare(msg::RENEW)
        .client(super::message::OTHER_DUID)
        .server(super::fixture::SERVER_DUID);
    let answer = fx
        .send_and_wait(other.oro(&[opt::PD_EXCLUDE]).pd(1, &[DELEGATED]))
        .expect("a Reply");
    assert_eq!(answer.pd().lifetimes_of(DELEGATED), Some((0, 0)));
    assert!(
        !answer
            .option(opt::IA_PD)
            .expect("an IA_PD")
            .windows(6)
            .any(|bytes| bytes == VECTOR)
    );
}

// Covers PD-10.
#[test]
fn release_with_wrong_exclusion_gets_no_binding() {
    for wrong in [
        [0x00, 0x43, 0x00, 0x02, 0x40, 0x70],
        [0, 0x43, 0, 2, 0x3f, 0x78],
    ] {
        let mut fx = fixture();
        fx.send(Msg::request().oro(&[opt::PD_EXCLUDE]).pd(1, &[DELEGATED]))
            .expect("a Reply");
        let reply = fx.send(release(&wrong)).expect("a Reply");
        assert_eq!(
            (reply.status, reply.pd().status),
            (Some(status::SUCCESS), Some(status::NO_BINDING))
        );
        assert!(!is_released(&mut fx), "{wrong:x?}");
    }
}

// Covers PD-10.
#[test]
fn release_with_matching_or_no_exclusion_succeeds() {
    // The last two are malformed and treated as absent. dhcpcd 10.0.2 sends the first of those.
    for accepted in [&VECTOR[..], &[], &[0, 0x43, 0, 0], &[0, 0x43, 0, 1, 0x40]] {
        let mut fx = fixture();
        fx.send(Msg::request().oro(&[opt::PD_EXCLUDE]).pd(1, &[DELEGATED]))
            .expect("a Reply");
        let reply = fx.send(release(accepted)).expect("a Reply");
        assert_eq!((reply.status, reply.ias.len()), (Some(status::SUCCESS), 0));
        assert!(is_released(&mut fx));
    }
}

// Covers PD-10, PD-14.
#[test]
fn exclusion_of_removed_pool_is_not_checked() {
    let mut fx = fixture();
    fx.send(Msg::request().oro(&[opt::PD_EXCLUDE]).pd(1, &[DELEGATED]))
        .expect("a Reply");
    fx.commit();
    let mut wire = network();
    wire.version = 2;
    fx.event(StoreEvent::Network(validated(wire)));
    let reply = fx.send(release(&VECTOR)).expect("a Reply");
    assert_eq!((reply.status, reply.ias.len()), (Some(status::SUCCESS), 0));
    assert!(is_released(&mut fx));
}
