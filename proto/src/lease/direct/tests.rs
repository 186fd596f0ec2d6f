//! Differential tests of the direct codec against prost.

use super::*;
use crate::types::Prefix;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;

/// Numbers of every bit length, biased towards 0.
fn number() -> impl Strategy<Value = u64> {
    (any::<u64>(), 0..80u32).prop_map(|(bits, shift)| bits.checked_shr(shift).unwrap_or(0))
}

fn short() -> impl Strategy<Value = u32> {
    number().prop_map(|number| u32::try_from(number).unwrap_or(u32::MAX))
}

prop_compose! {
    fn relay()(
        peer in 0..2u8,
        chain_len in prop_oneof![0..140usize, select(&[0, 2048, 20_000])],
        source in option::of((any::<[u8; 16]>(), select(&[0, 547, 65_535]))),
    ) -> v1::RelayData {
        let (source_address, source_port) = source.map(|(address, port)| (address.to_vec(), port)).unwrap_or_default();
        v1::RelayData { peer_address: vec![peer; 16], relay_chain: vec![1; chain_len], source_address, source_port }
    }
}

prop_compose! {
    // Lists every field, so that adding one causes a compile error here.
    fn messages()(
        long in vec(number(), 10), interface in select(&["", "ppp0"]), short in vec(short(), 5), bits: u128, len in 0..=128u32,
        duid in vec(any::<u8>(), 3..=130), (ia, state, kind, confirmation) in (1..=2, 1..=8, 1..=4, 0..=4),
        relay in option::of(relay()), reconfigure: bool, name in option::of((select(&[0, 9, 253]), 0..2u32)),
    ) -> (v1::Lease, v1::LeaseUpdate) {
        let prefix = Some(Prefix::containing(bits, len).unwrap().into());
        let binding = Some(v1::BindingKey { link: short[0], duid, kind: ia, iaid: short[1] });
        let name = name.map(|(len, flags)| v1::NameState { fqdn: "n".repeat(len), flags, dns_state: flags });
        let pool = short[2];
        let preferred_lifetime_secs = short[3];
        let valid_lifetime_secs = short[4];
        let lease = v1::Lease {
            prefix, pool, binding, state, preferred_lifetime_secs, valid_lifetime_secs, relay, reconfigure, name,
            state_since_ms: long[0], valid_until_ms: long[1], acked_until_ms: long[2], client_last_contact_ms: long[3],
            contact_unix_ms: long[1],
            epoch: long[4], version: long[5], others_version: long[6], born: long[7], client_interface: long[8],
            confirmation, first_binding_id: long[9], server_interface: interface.to_owned(),
        };
        let v1::Lease { prefix, binding, relay, name, .. } = lease.clone();
        let update = v1::LeaseUpdate {
            kind, prefix, pool, binding, preferred_lifetime_secs, valid_lifetime_secs, relay, reconfigure, name,
            valid_until_ms: long[0], ack_until_ms: long[1], client_last_contact_ms: long[2], base_version: long[3],
            client_interface: long[8], first_binding_id: long[9], server_interface: interface.to_owned(),
            requested: long[3] % 2 == 1, unix_secs: valid_lifetime_secs, contact_unix_ms: long[0],
        };
        (lease, update)
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, rng_seed: RngSeed::Fixed(18), ..ProptestConfig::default() })]

    #[test]
    fn encoding_matches_prost((raw_lease, raw_update) in messages()) {
        let lease = Lease::try_from(&raw_lease).unwrap();
        let bytes = raw_lease.encode_to_vec();
        prop_assert_eq!(&lease.encode_to_vec(), &bytes);
        prop_assert_eq!(Lease::decode_fast(&bytes), Some(lease));
        let update = LeaseUpdate::try_from(&raw_update).unwrap();
        let bytes = raw_update.encode_to_vec();
        prop_assert_eq!(encode_each(&[update.clone(), update.clone()], LeaseUpdate::encode), vec![bytes.clone(); 2]);
        prop_assert_eq!(LeaseUpdate::decode_fast(&bytes), Some(update));
    }

    // Covers FO-110.
    #[test]
    fn mutated_input_decodes_like_prost(
        (lease, update) in messages(),
        places in vec(any::<(Index, u8)>(), 8),
    ) {
        let changed = |whole: Vec<u8>| {
            // Duplicated fields, and the unknown field 1000.
            let mut all = vec![whole.repeat(2), [&whole[..], &[0xc0, 0x3e, 7]].concat()];
            for (place, byte) in &places {
                let (before, after) = whole.split_at(place.index(whole.len()));
                all.extend([before.to_vec(), [after, before].concat(), [before, &[*byte], &after[1..]].concat()]);
            }
            all
        };
        for bytes in changed(lease.encode_to_vec()) {
            let expected = decode_with_prost::<v1::Lease>(&bytes, "lease").and_then(|raw| Lease::try_from(&raw));
            prop_assert_eq!(Lease::decode(&bytes), expected);
        }
        for bytes in changed(update.encode_to_vec()) {
            let expected = decode_with_prost::<v1::LeaseUpdate>(&bytes, "update").and_then(|raw| LeaseUpdate::try_from(&raw));
            prop_assert_eq!(LeaseUpdate::decode(&bytes), expected);
        }
    }
}
