//! Prefix delegation: PD-01 to PD-07, PD-12, PD-13, PD-15. See `pd_exclude` for Prefix Exclude and `removed_pools`
//! for PD-14.

use super::fixture::{PREFIXES, network, pool, prefix};
use super::message::{DUID, OTHER_DUID};
use super::{Fixture, Msg, relayed};
use crate::codec::wire::{msg, opt, status};
use leasehold_model::session::ToStore;
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::types::{PoolId, Prefix};
use leasehold_proto::v1;

/// Prefixes `2001:db8:4000::/48` to `2001:db8:400f::/48`, all ours.
const SHORT: PoolId = PoolId(3);
/// Prefixes `2001:db8:6000::/60` to `2001:db8:6000:ff0::/60`, all ours.
const LONG: PoolId = PoolId(4);

/// Pools of /56, /48 and /60, in this order.
fn three_lengths() -> Fixture {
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
    fx.grant(SHORT, 0);
    fx.grant(LONG, 0);
    fx
}

fn inside(outer: &str, inner: Prefix) -> bool {
    prefix(outer).contains(inner)
}

// Covers PD-01.
#[test]
fn binding_is_keyed_by_client_ia_type_and_iaid() {
    let mut fx = Fixture::new();
    let first = fx
        .send(Msg::request().pd(1, &[]))
        .expect("a Reply")
        .pd()
        .one();
    let second = fx
        .send(Msg::request().pd(2, &[]))
        .expect("a Reply")
        .pd()
        .one();
    let other = Msg::bare(msg::REQUEST)
        .client(OTHER_DUID)
        .server(super::fixture::SERVER_DUID);
    let third = fx.send(other.pd(1, &[])).expect("a Reply").pd().one();
    assert!(first != second && first != third && second != third);
    // An IA_NA with the same IAID is a different IA.
    let both = fx
        .send(Msg::request().na(1, &[]).pd(1, &[]))
        .expect("a Reply");
    assert_eq!(both.pd().one(), first);
    assert!(both.na().one().is_address());
    assert_eq!(
        fx.send(Msg::request().pd(2, &[]))
            .expect("a Reply")
            .pd()
            .one(),
        second
    );
}

// Covers PD-02.
#[test]
fn prefix_has_zero_host_bits_and_configured_lifetimes() {
    let mut fx = Fixture::new();
    let reply = fx.send(Msg::request().pd(1, &[])).expect("a Reply");
    let assigned = reply.pd().one();
    assert_eq!((assigned.len_bits(), assigned.bits() << 56), (56, 0));
    assert_eq!(
        reply.pd().lifetimes_of(&assigned.to_string()),
        Some((3000, 4000))
    );
}

// Covers PD-03.
#[test]
fn several_prefixes_of_an_ia_pd_are_kept_as_a_set() {
    let mut fx = Fixture::new();
    fx.lease("2001:db8:8000:8000::/56", DUID, 1, LeaseState::Active);
    fx.lease("2001:db8:8000:8100::/56", DUID, 1, LeaseState::Active);
    let both = ["2001:db8:8000:8000::/56", "2001:db8:8000:8100::/56"];
    for message in [
        Msg::request().pd(1, &[]),
        Msg::renew().pd(1, &both),
        Msg::rebind().pd(1, &both),
    ] {
        let reply = fx.send(message).expect("a Reply");
        for listed in both {
            assert_eq!(
                reply.pd().lifetimes_of(listed),
                Some((3000, 4000)),
                "{listed}"
            );
        }
        assert_eq!(reply.pd().leases.len(), 2);
    }
}

// Covers PD-03.
#[test]
fn ia_pds_get_adjacent_prefixes_up_to_client_limit() {
    let mut fx = Fixture::new();
    let mut message = Msg::request();
    for iaid in 0..9 {
        message = message.pd(iaid, &[]);
    }
    let reply = fx.send(message).expect("a Reply");
    let mut assigned: Vec<u128> = reply.ias[..8]
        .iter()
        .map(|ia| ia.one().bits() >> 72)
        .collect();
    assert_eq!(
        reply.ias[8].status,
        Some(status::NO_PREFIX_AVAIL),
        "the ninth is above the default"
    );
    assigned.sort_unstable();
    assigned.dedup();
    assert_eq!(assigned.len(), 8);
    // There may be one gap, where a range of 16 ends.
    let gaps = assigned
        .windows(2)
        .filter(|pair| pair[1] - pair[0] != 1)
        .count();
    assert!(gaps <= 1, "{assigned:x?}");
}

// Covers PD-04.
#[test]
fn hint_selects_exact_or_next_shorter_length() {
    for (hint, length) in [
        ("::/48", 48),
        ("::/56", 56),
        ("::/60", 60),
        ("::/64", 60),
        ("::/57", 56),
        ("::/50", 48),
    ] {
        let mut fx = three_lengths();
        let offered = fx
            .send(Msg::solicit().pd(1, &[hint]))
            .expect("an Advertise")
            .pd()
            .one();
        assert_eq!(offered.len_bits(), length, "{hint}");
        let assigned = fx
            .send(Msg::request().pd(1, &[hint]))
            .expect("a Reply")
            .pd()
            .one();
        assert_eq!(assigned, offered, "{hint}");
    }
}

// Covers PD-04.
#[test]
fn length_hint_overrides_current_or_previous_prefix() {
    let mut fx = three_lengths();
    fx.lease("2001:db8:8000:200::/56", DUID, 1, LeaseState::Free);
    let offered = fx
        .send(Msg::solicit().pd(1, &[]))
        .expect("an Advertise")
        .pd()
        .one();
    assert_eq!(
        offered,
        prefix("2001:db8:8000:200::/56"),
        "previous prefix without a hint"
    );
    let offered = fx
        .send(Msg::solicit().pd(1, &["::/48"]))
        .expect("an Advertise")
        .pd()
        .one();
    assert_eq!(offered.len_bits(), 48);
    let offered = fx
        .send(Msg::solicit().pd(1, &["::/56"]))
        .expect("an Advertise")
        .pd()
        .one();
    assert_eq!(
        offered,
        prefix("2001:db8:8000:200::/56"),
        "previous prefix of that length"
    );

    let leased = fx
        .send(Msg::request().pd(7, &["::/56"]))
        .expect("a Reply")
        .pd()
        .one();
    let offered = fx
        .send(Msg::solicit().pd(7, &["::/48"]))
        .expect("an Advertise")
        .pd()
        .one();
    assert_eq!((leased.len_bits(), offered.len_bits()), (56, 48));
    // The client requests the prefix that was advertised.
    let reply = fx
        .send(Msg::request().pd(7, &[&offered.to_string()]))
        .expect("a Reply");
    assert_eq!(reply.pd().one(), offered);
    let again = fx
        .send(Msg::request().pd(7, &[&offered.to_string()]))
        .expect("a Reply");
    assert_eq!(again.pd().one(), offered, "assigned only once");
    let other = fx.send(Msg::request().pd(7, &["::/56"])).expect("a Reply");
    assert_eq!(other.pd().one(), leased);
}

// Covers PD-04.
#[test]
fn length_hint_overrides_released_prefix() {
    let mut fx = three_lengths();
    let leased = fx
        .send(Msg::request().pd(1, &["::/56"]))
        .expect("a Reply")
        .pd()
        .one();
    fx.commit();
    fx.send(Msg::to_server(msg::RELEASE).pd(1, &[&leased.to_string()]))
        .expect("a Reply");
    for (hint, length) in [("::/48", 48), ("::/59", 56), ("::/64", 60)] {
        let offered = fx
            .send(Msg::solicit().pd(1, &[hint]))
            .expect("an Advertise")
            .pd()
            .one();
        assert_eq!(offered.len_bits(), length, "{hint}");
        assert_eq!(offered == leased, length == 56, "{hint}");
    }
}

// Covers PD-04.
#[test]
fn client_without_hint_gets_its_latest_prefix() {
    let mut fx = three_lengths();
    fx.send(Msg::request().pd(1, &["::/56"])).expect("a Reply");
    fx.wait(1000);
    let last = fx
        .send(Msg::request().pd(1, &["::/60"]))
        .expect("a Reply")
        .pd()
        .one();
    fx.wait(1000);
    for message in [Msg::solicit(), Msg::request()] {
        assert_eq!(
            fx.send(message.pd(1, &[])).expect("an answer").pd().one(),
            last
        );
    }
}

// Covers PD-04.
#[test]
fn unsatisfiable_hint_keeps_current_prefix() {
    let mut fx = Fixture::new();
    let leased = fx
        .send(Msg::request().pd(1, &[]))
        .expect("a Reply")
        .pd()
        .one();
    assert_eq!(
        fx.send(Msg::request().pd(1, &["::/48"]))
            .expect("a Reply")
            .pd()
            .one(),
        leased
    );
}

// Covers PD-04.
#[test]
fn next_shorter_length_overrides_current_prefix() {
    // Pools of /60, /56 and /48.
    for (current, hint, expected_len) in [
        ("::/60", "::/59", 56),
        ("::/60", "::/57", 56),
        ("::/60", "::/55", 48),
        ("::/48", "::/57", 56),
        ("::/56", "::/59", 56),
        ("::/48", "::/128", 60),
        // No pool has prefixes this large.
        ("::/56", "::/40", 56),
    ] {
        let mut fx = three_lengths();
        let leased = fx
            .send(Msg::request().pd(1, &[current]))
            .expect("a Reply")
            .pd()
            .one();
        let offered = fx
            .send(Msg::solicit().pd(1, &[hint]))
            .expect("an Advertise")
            .pd()
            .one();
        assert_eq!(
            offered.len_bits(),
            expected_len,
            "has {current}, asks for {hint}"
        );
        assert_eq!(
            offered == leased,
            leased.len_bits() == expected_len,
            "has {current}, asks for {hint}"
        );
        let assigned = fx
            .send(Msg::request().pd(1, &[hint]))
            .expect("a Reply")
            .pd()
            .one();
        assert_eq!(assigned, offered, "has {current}, asks for {hint}");
    }
}

// Covers PD-05.
#[test]
fn listed_current_prefix_overrides_length_hint() {
    for hint in ["::/48", "::/56", "::/59", "::/60"] {
        let mut fx = three_lengths();
        let leased = fx
            .send(Msg::request().pd(1, &["::/60"]))
            .expect("a Reply")
            .pd()
            .one()
            .to_string();
        // RFC 8168 §3.1: in either order.
        for listed in [[leased.as_str(), hint], [hint, leased.as_str()]] {
            for message in [Msg::solicit(), Msg::request(), Msg::renew(), Msg::rebind()] {
                let answer = fx.send(message.pd(1, &listed)).expect("an answer");
                assert_eq!(answer.pd().one().to_string(), leased, "{hint}");
            }
        }
    }
}

// Covers PD-05.
#[test]
fn listed_free_prefix_overrides_length_hint_and_current_prefix() {
    let mut fx = three_lengths();
    fx.send(Msg::request().pd(1, &["::/60"])).expect("a Reply");
    let free = "2001:db8:8000:700::/56";
    for message in [Msg::solicit(), Msg::request()] {
        let answer = fx.send(message.pd(1, &[free, "::/48"])).expect("an answer");
        assert_eq!(answer.pd().one(), prefix(free));
    }
    // The prefix is now taken, so another client gets its length hint.
    let other = || {
        Msg::bare(msg::REQUEST)
            .client(OTHER_DUID)
            .server(super::fixture::SERVER_DUID)
    };
    fx.send(other().pd(1, &["::/60"])).expect("a Reply");
    let assigned = fx
        .send(other().pd(1, &[free, "::/48"]))
        .expect("a Reply")
        .pd()
        .one();
    assert_eq!(assigned.len_bits(), 48);
}

// Covers PD-04.
#[test]
fn each_ia_pd_follows_its_own_hint() {
    let mut fx = three_lengths();
    let message = || {
        Msg::request()
            .pd(1, &["::/60"])
            .pd(2, &["::/56"])
            .pd(3, &[])
    };
    let first = fx.send(message()).expect("a Reply");
    let lengths: Vec<u8> = first.ias.iter().map(|ia| ia.one().len_bits()).collect();
    assert_eq!(lengths, [60, 56, 56]);
    let leased = first.ias[0].one().to_string();
    let again = Msg::request()
        .pd(1, &[&leased, "::/48"])
        .pd(2, &["::/55"])
        .pd(3, &["::/64"]);
    let lengths: Vec<u8> = fx
        .send(again)
        .expect("a Reply")
        .ias
        .iter()
        .map(|ia| ia.one().len_bits())
        .collect();
    assert_eq!(lengths, [60, 48, 60]);
}

// Covers PD-05.
#[test]
fn prefix_hint_falls_back_to_length_then_policy() {
    let mut fx = three_lengths();
    let assigned = fx
        .send(Msg::request().pd(1, &["2001:db8:8000:700::/56"]))
        .expect("a Reply")
        .pd()
        .one();
    assert_eq!(assigned, prefix("2001:db8:8000:700::/56"));
    // The prefix is taken, so the IA's length hint applies.
    let other = Msg::bare(msg::REQUEST)
        .client(OTHER_DUID)
        .server(super::fixture::SERVER_DUID);
    let message = other.clone().pd(1, &["2001:db8:8000:700::/56", "::/48"]);
    assert_eq!(fx.send(message).expect("a Reply").pd().one().len_bits(), 48);
    // The prefix is taken and there is no length, so the client gets another prefix of that pool.
    let assigned = fx
        .send(other.pd(2, &["2001:db8:8000:700::/56"]))
        .expect("a Reply")
        .pd()
        .one();
    assert!(inside("2001:db8:8000::/48", assigned) && assigned != prefix("2001:db8:8000:700::/56"));
    // `::/0` is not a hint, so the first pool is used.
    let assigned = fx
        .send(Msg::request().pd(9, &["::/0"]))
        .expect("a Reply")
        .pd()
        .one();
    assert_eq!(assigned.len_bits(), 56);
}

/// A router that comes from another server requests its old prefix without a separate length hint.
// Covers PD-05.
#[test]
fn foreign_prefix_acts_as_length_hint() {
    for message in [Msg::solicit(), Msg::request(), Msg::renew(), Msg::rebind()] {
        for length in [48, 56, 60] {
            let mut fx = three_lengths();
            let old = format!("2001:db8:9900::/{length}");
            let answer = fx.send(message.clone().pd(1, &[&old])).expect("an answer");
            let assigned = answer
                .pd()
                .leases
                .iter()
                .find(|(_, _, valid)| *valid > 0)
                .expect("a prefix")
                .0;
            assert_eq!(assigned.len_bits(), length, "{message:?}");
        }
    }
}

// Covers PD-06.
#[test]
fn renewal_ignores_length_hint() {
    let mut fx = three_lengths();
    let leased = fx
        .send(Msg::request().pd(1, &[]))
        .expect("a Reply")
        .pd()
        .one()
        .to_string();
    fx.commit();
    for message in [Msg::renew(), Msg::rebind()] {
        let reply = fx
            .send(message.pd(1, &[&leased, "::/48"]))
            .expect("a Reply");
        assert_eq!(reply.pd().one().to_string(), leased);
        assert_eq!(reply.pd().lifetimes_of(&leased), Some((3000, 4000)));
    }
}

// Covers PD-07.
#[test]
fn a_hint_is_not_remembered() {
    let mut fx = three_lengths();
    let hinted = fx
        .send(Msg::solicit().pd(1, &["::/60"]))
        .expect("an Advertise")
        .pd()
        .one();
    let plain = fx
        .send(Msg::request().pd(1, &[]))
        .expect("a Reply")
        .pd()
        .one();
    assert_eq!((hinted.len_bits(), plain.len_bits()), (60, 56));
}

// Covers PD-12.
#[test]
fn ias_are_answered_independently() {
    let mut fx = Fixture::loading("fe-a", network());
    fx.load_done();
    fx.pool_exhausted(super::fixture::ADDRESSES);
    for range_index in 0..4 {
        fx.grant(PREFIXES, range_index);
    }
    for message in [Msg::solicit(), Msg::request(), Msg::renew()] {
        let answer = fx.send(message.na(1, &[]).pd(1, &[])).expect("an answer");
        assert_eq!(answer.na().status, Some(status::NO_ADDRS_AVAIL));
        assert!(inside("2001:db8:8000::/48", answer.pd().one()));
    }
    let mut fx = Fixture::loading("fe-a", network());
    fx.load_done();
    fx.pool_exhausted(PREFIXES);
    fx.grant(super::fixture::ADDRESSES, 0);
    for message in [Msg::solicit(), Msg::request(), Msg::renew()] {
        let answer = fx.send(message.na(1, &[]).pd(1, &[])).expect("an answer");
        assert_eq!(answer.pd().status, Some(status::NO_PREFIX_AVAIL));
        assert!(answer.na().one().is_address());
    }
}

/// Requests a prefix through a relay with the link-address `relay`.
fn request_via(fx: &mut Fixture, relay: &str, client: u8) -> Prefix {
    let duid = [0, 3, 0, 1, 2, 0, 0, 0, 7, client];
    let message = Msg::bare(msg::REQUEST)
        .client(&duid)
        .server(super::fixture::SERVER_DUID)
        .pd(1, &[]);
    let wrapped = relayed(relay, &[(opt::INTERFACE_ID, b"port-1")], message);
    fx.send_relayed(&wrapped).expect("a Reply").pd().one()
}

// Covers PD-13.
#[test]
fn relayed_reply_is_identical_and_relay_path_is_stored() {
    let mut direct = Fixture::new();
    let expected = direct
        .send(Msg::request().pd(1, &["2001:db8:8000:100::/56"]))
        .expect("a Reply");
    let mut fx = Fixture::new();
    let wrapped = relayed(
        "2001:db8:1::1",
        &[(opt::INTERFACE_ID, b"port-1")],
        Msg::request().pd(1, &["2001:db8:8000:100::/56"]),
    );
    let reply = fx.send_relayed(&wrapped).expect("a Reply at once");
    assert_eq!(
        (&reply.ias, &reply.options),
        (&expected.ias, &expected.options)
    );
    fx.drain();
    let stored = fx.to_store.iter().find_map(|message| match message {
        ToStore::Batch(batch) => batch
            .updates
            .iter()
            .find(|u| u.kind == UpdateKind::Promise)
            .and_then(|u| u.extra.clone()),
        _ => None,
    });
    let relay = stored
        .as_ref()
        .and_then(|extra| extra.relay())
        .expect("relay data");
    assert_eq!(relay.peer_address, super::fixture::ip("fe80::c"));
    assert!(relay.relay_chain.windows(6).any(|bytes| bytes == b"port-1"));
}

// Covers PD-13.
#[test]
fn prefixes_behind_one_relay_come_from_the_same_ranges() {
    let mut fx = Fixture::new();
    // This frontend owns four ranges of 16 prefixes, a /52 each.
    let ranges = |fx: &mut Fixture, relay: &str, clients: std::ops::Range<u8>| {
        let mut used: Vec<u128> = clients
            .map(|n| request_via(fx, relay, n).bits() >> 76)
            .collect();
        used.sort_unstable();
        used.dedup();
        used
    };
    let one = ranges(&mut fx, "2001:db8:1::1", 0..12);
    assert_eq!(
        one.len(),
        1,
        "twelve of one relay fit into one range of sixteen"
    );
    let mut all = one.clone();
    for n in 2..10u8 {
        all.extend(ranges(
            &mut fx,
            &format!("2001:db8:1::{n}"),
            20 * n..20 * n + 4,
        ));
    }
    all.sort_unstable();
    all.dedup();
    assert!(all.len() >= 3, "relays are spread over ranges: {all:x?}");
    // If a range is full, the next one is used.
    assert!(ranges(&mut fx, "2001:db8:1::1", 12..20).len() <= 3);
}

// Covers PD-15, FO-602.
#[test]
fn released_prefix_is_reused_only_after_free_event() {
    let mut wire = network();
    wire.pools[1].last = super::fixture::ip("2001:db8:8000::").octets().to_vec();
    let mut fx = Fixture::loading("fe-a", wire);
    fx.load_done();
    fx.grant(PREFIXES, 0);
    let leased = fx
        .send(Msg::request().pd(1, &[]))
        .expect("a Reply")
        .pd()
        .one()
        .to_string();
    fx.commit();
    fx.send(Msg::to_server(msg::RELEASE).pd(1, &[&leased]))
        .expect("a Reply");
    fx.commit();
    fx.pool_exhausted(PREFIXES);
    let other = || {
        Msg::bare(msg::REQUEST)
            .client(OTHER_DUID)
            .server(super::fixture::SERVER_DUID)
            .pd(1, &[])
    };
    assert_eq!(
        fx.send(other()).expect("a Reply").pd().status,
        Some(status::NO_PREFIX_AVAIL)
    );
    fx.lease(&leased, DUID, 1, LeaseState::Free);
    assert_eq!(
        fx.send(other()).expect("a Reply").pd().one().to_string(),
        leased
    );
}

// Covers SV-303.
#[test]
fn reply_matches_advertise_with_prefix_and_length_hints() {
    let mut fx = three_lengths();
    fx.send(Msg::request().pd(1, &["::/56"])).expect("a Reply");
    let message = Msg::solicit().pd(1, &["2001:db8:8000:700::/56", "::/60"]);
    let offered = fx.send(message).expect("an Advertise").pd().one();
    let assigned = fx
        .send(Msg::request().pd(1, &[&offered.to_string()]))
        .expect("a Reply")
        .pd()
        .one();
    assert_eq!(assigned, offered);
}
