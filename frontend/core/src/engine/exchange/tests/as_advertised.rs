//! SV-303: a Request gets exactly what was advertised, regardless of the client's hints and its current or released
//! leases.

use super::adoption::{batches, commit_batches};
use super::fixture::{network, pool};
use super::{Fixture, Msg, Response};
use crate::codec::IaKind;
use crate::codec::wire::msg;
use leasehold_proto::types::PoolId;
use leasehold_proto::v1;
use proptest::prelude::*;
use std::collections::BTreeMap;

const HINTS: [&[&str]; 2] = [
    &["2001:db8:1::1042", "2001:db8:1::1043", "2001:db8:1::1810"],
    &[
        "::/48",
        "::/56",
        "::/60",
        "::/64",
        "2001:db8:8000:700::/56",
        "2001:db8:4001::/48",
    ],
];

/// The leases of each IA, as text.
type Leases = BTreeMap<(bool, u32), Vec<String>>;

/// The contents of one requested IA: optionally its current or last leases, and some of [`HINTS`].
#[derive(Debug, Clone)]
struct IaRequest {
    is_pd: bool,
    iaid: u32,
    lists_own: bool,
    hints: Vec<usize>,
}

fn ia_request() -> impl Strategy<Value = IaRequest> {
    let hints = prop::collection::vec(0usize..12, 0..3);
    (any::<bool>(), 0u32..3, any::<bool>(), hints).prop_map(|(is_pd, iaid, lists_own, hints)| {
        IaRequest {
            is_pd,
            iaid,
            lists_own,
            hints,
        }
    })
}

fn with_ias(message: Msg, ias: &Leases) -> Msg {
    ias.iter()
        .fold(message, |message, ((is_pd, iaid), leases)| {
            let leases: Vec<_> = leases.iter().map(String::as_str).collect();
            if *is_pd {
                message.pd(*iaid, &leases)
            } else {
                message.na(*iaid, &leases)
            }
        })
}

fn leases_in(answer: &Response) -> Leases {
    let live = answer.ias.iter().map(|ia| {
        let leases = ia
            .leases
            .iter()
            .filter(|lease| lease.2 > 0)
            .map(|lease| lease.0.to_string());
        ((ia.kind == IaKind::Pd, ia.iaid), leases.collect())
    });
    live.collect()
}

/// Sends a message and approves any adoptions that it triggers.
fn answer(fx: &mut Fixture, message: &Msg) -> Option<Response> {
    fx.send(message).or_else(|| {
        let sent = batches(fx);
        commit_batches(fx, &sent, true).into_iter().next()
    })
}

fn fixture() -> Fixture {
    let mut wire = network();
    wire.pools.push(pool(
        "p48",
        "lan",
        v1::IaKind::Pd,
        ("2001:db8:4000::", "2001:db8:400f::"),
        48,
        4,
    ));
    wire.pools.push(pool(
        "p60",
        "lan",
        v1::IaKind::Pd,
        ("2001:db8:6000::", "2001:db8:6000:ff0::"),
        60,
        8,
    ));
    wire.relationships[0]
        .pools
        .extend(["p48".into(), "p60".into()]);
    let mut fx = Fixture::with("fe-a", wire);
    fx.grant(PoolId(3), 0);
    fx.grant(PoolId(4), 0);
    fx.commit();
    fx
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    // Covers SV-303.
    #[test]
    fn a_request_gets_what_was_advertised(
        steps in prop::collection::vec((prop::collection::vec(ia_request(), 1..5), any::<u8>()), 1..6)
    ) {
        let mut fx = fixture();
        let mut last = Leases::new();
        for (number, (ia_requests, released)) in (0u8..).zip(steps) {
            let mut requested = Leases::new();
            for ia_request in ia_requests {
                let ia = (ia_request.is_pd, ia_request.iaid);
                let own = match last.get(&ia) {
                    Some(own) if ia_request.lists_own => own.clone(),
                    _ => Vec::new(),
                };
                let all = HINTS[usize::from(ia_request.is_pd)];
                let others = ia_request.hints.iter().map(|n| all[n % all.len()].to_owned());
                requested.insert(ia, own.into_iter().chain(others).collect());
            }
            let solicit = with_ias(Msg::solicit().xid([1, 0, number]), &requested);
            let Some(offered) = answer(&mut fx, &solicit).map(|answer| leases_in(&answer)) else { continue };
            fx.wait(1_000);
            let request = with_ias(Msg::request().xid([2, 0, number]), &offered);
            let assigned = answer(&mut fx, &request).map(|answer| leases_in(&answer));
            prop_assert_eq!(assigned.as_ref(), Some(&offered), "asked for {:?}, had {:?}", requested, last);
            fx.commit();
            last.extend(offered.clone());
            let to_release = offered.into_iter().enumerate().filter(|(n, _)| released >> n & 1 == 1);
            let to_release: Leases = to_release.map(|(_, ia)| ia).filter(|(_, leases)| !leases.is_empty()).collect();
            if !to_release.is_empty() {
                let release = with_ias(Msg::to_server(msg::RELEASE).xid([3, 0, number]), &to_release);
                prop_assert!(fx.send(&release).is_some());
            }
            fx.wait(4_000);
            fx.commit();
        }
    }
}
