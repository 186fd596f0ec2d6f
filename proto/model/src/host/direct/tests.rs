//! Compares the codec with prost.

use super::*;
use leasehold_proto::v1::host_event::Body;

/// A host with the fields that are selected by the bits of `mask`.
fn host(mask: u32) -> v1::Host {
    let count = |bit: u32| usize::from(mask >> bit & 1 == 1);
    let prefixes = |count| vec![v1::Prefix::from(Prefix::address(mask.into())); count];
    let option = v1::DhcpOption {
        code: 23,
        data: vec![1; 16],
        forced: true,
    };
    v1::Host {
        relay: Vec::new(),
        name: "printer".repeat(count(0)),
        duid: vec![2; 14 * count(1)],
        options: (count(2) > 0).then(|| v1::DhcpOptions {
            options: vec![option],
            ..Default::default()
        }),
        link: "lan".repeat(count(3)),
        link_layer: vec![3; 8 * count(4)],
        interface_id: vec![4; 130 * count(5)],
        remote_id: vec![5; 6 * count(6)],
        subscriber_id: vec![6; count(7)],
        fixed: prefixes(count(8) + count(9)),
        hostname: "a.example".repeat(count(10)),
        preferred_lifetime_secs: mask & 1 << 11,
        valid_lifetime_secs: mask & 1 << 12,
        classes: vec!["office".into(); count(13) + count(14)],
        iaid: (mask >> 29 == 4).then_some(0),
        other_link_layers: vec![vec![7; 8]; usize::from(mask >> 29 == 5) * count(4)],
        suffixes: prefixes(usize::from(mask >> 29 == 6)),
        resolved: prefixes(usize::from(mask >> 29 >= 6)),
        identify_by: "remote_id".repeat(usize::from(mask >> 28 == 8)),
        description: "order 7".repeat(usize::from(mask >> 28 == 9)),
        inventory: "netbox".repeat(usize::from(mask >> 28 == 10)),
        answer: (mask >> 28 == 11).then(|| {
            Box::new(v1::HostAnswer {
                since_ms: 1,
                ..Default::default()
            })
        }),
    }
}

fn reservation(mask: u32) -> v1::Reservation {
    use v1::reservation::Access::{OnlyDuid, Open, PausedDuid};

    let prefix = Some(v1::Prefix::from(Prefix::address(mask.into())));
    let duid = vec![1; 10];
    let binding = Some(v1::BindingKey {
        link: 1,
        duid: duid.clone(),
        kind: 1,
        iaid: mask,
    });
    let lease = v1::Lease {
        prefix: prefix.clone(),
        binding,
        state: 1,
        ..Default::default()
    };

    v1::Reservation {
        holder: None,
        prefix,
        host_key: vec![8; mask as usize & 64],
        access: [Open(true), OnlyDuid(duid.clone()), PausedDuid(duid)]
            .into_iter()
            .nth(mask as usize % 4),
        since: (mask & 1 << 20).into(),
        autonomy_ms: [0, 1500, u64::MAX][mask as usize % 3],
        valid_secs_max: mask & 1 << 21,
        lease: (mask & 4 != 0).then_some(lease),
        confirmation: (mask & 8 != 0).into(),
    }
}

fn masks() -> impl Iterator<Item = u32> {
    (0..).map(|n: u32| n.wrapping_mul(0x9e37_79b9))
}

fn encoded_events(mask: u32) -> [Vec<u8>; 4] {
    let ended = Body::ReservationEnded(Prefix::address(mask.into()).into());
    [
        Body::Host(host(mask)),
        Body::Reservation(reservation(mask)),
        Body::HostRemoved(vec![9]),
        ended,
    ]
    .map(|body| v1::HostEvent { body: Some(body) }.encode_to_vec())
}

fn with_prost(bytes: &[u8]) -> Option<HostEvent> {
    HostEvent::try_from(&v1::HostEvent::decode(bytes).ok()?).ok()
}

#[test]
fn reads_and_writes_the_same_bytes_as_prost() {
    for bytes in masks().take(500).flat_map(encoded_events) {
        let event = HostEvent::decode(&bytes).unwrap();
        assert_eq!(event.encode_to_vec(), bytes);
        assert_eq!(Some(event), with_prost(&bytes));
    }
}

#[test]
fn common_records_do_not_need_prost() {
    for mask in masks().take(100) {
        assert!(Host::decode_fast(&host(mask >> 1).encode_to_vec()).is_some());
        assert_eq!(
            Reservation::decode_fast(&reservation(mask).encode_to_vec()).is_some(),
            mask % 4 != 2
        );
    }
}

#[test]
fn damaged_input_is_read_as_prost_reads_it() {
    for bytes in masks().take(16).flat_map(encoded_events) {
        for (at, flipped) in
            (0..bytes.len()).flat_map(|at| [1, 8, 0x80].map(|flipped| (at, flipped)))
        {
            let mut damaged = bytes.clone();
            damaged[at] ^= flipped;
            assert_eq!(
                HostEvent::decode(&damaged).ok(),
                with_prost(&damaged),
                "{damaged:02x?}"
            );
        }
    }
}
