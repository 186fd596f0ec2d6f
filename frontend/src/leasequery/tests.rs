//! Query validation and per-second buffering. `tests/tests/integration/system/integrations` tests real frontends.

use leasehold_proto::v1::{HeldLease, LeasePiece};
use proptest::prelude::*;

use super::active::SecondBuffer;
use super::query::Query;

fn option(code: u16, data: &[u8]) -> Vec<u8> {
    [
        &code.to_be_bytes(),
        &u16::try_from(data.len()).unwrap().to_be_bytes(),
        data,
    ]
    .concat()
}

fn query(query_type: u8, inside: &[u8]) -> Vec<u8> {
    [
        &[14, 1, 2, 3][..],
        &option(1, &[0, 3, 9]),
        &option(44, &[&[query_type][..], &[0; 16], inside].concat()),
    ]
    .concat()
}

// Covers LQ-01, LQ-03.
#[test]
fn each_type_needs_its_option_and_three_need_tcp() {
    let status = |message: &[u8], is_on_tcp| {
        Query::parse(message, is_on_tcp)
            .unwrap()
            .selection
            .err()
            .map_or(0, |(code, _)| code)
    };
    for (query_type, inside, on_udp, on_tcp) in [
        (1, option(5, &[1; 24]), 0, 0),
        (1, option(5, &[1; 23]), 8, 8),
        (2, option(1, &[0, 3, 1]), 0, 0),
        (2, vec![], 8, 8),
        (2, vec![0], 8, 8),
        (3, option(53, &[0, 3, 1]), 10, 0),
        (3, vec![], 10, 8),
        (4, vec![], 10, 8),
        (5, option(37, &[0; 5]), 10, 0),
        (77, vec![], 7, 7),
    ] {
        let message = query(query_type, &inside);
        assert_eq!(
            (status(&message, false), status(&message, true)),
            (on_udp, on_tcp),
            "{query_type} {inside:?}"
        );
    }
    let whole = query(2, &[]);
    assert!(
        Query::parse(&whole[..11], true).is_none(),
        "it has no query"
    );
    assert!(
        Query::parse(&[&whole[..4], &whole[11..]].concat(), true).is_none(),
        "it has no Client ID"
    );
    assert_eq!(
        status(
            &[&[22], &whole[1..11], &option(102, &[0; 4])].concat(),
            true
        ),
        8
    );
}

// Covers LQ-14.
#[test]
fn changes_are_flushed_when_their_second_ends() {
    let mut second = SecondBuffer {
        unix_secs: 5,
        unsent: Vec::new(),
    };
    let mut push = |unix_ms, count| {
        let chunk = LeasePiece {
            unix_ms,
            leases: vec![HeldLease::default(); count],
            ..LeasePiece::default()
        };
        second
            .push(chunk)
            .map(|flushed| (flushed.unix_secs, flushed.unsent.concat().len()))
    };
    let sent = [(5100, 2), (5999, 1), (6000, 4), (9000, 0), (10_000, 0)]
        .map(|(unix_ms, count)| push(unix_ms, count));
    assert_eq!(sent, [None, None, Some((5, 3)), Some((6, 4)), None]);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_query_causes_a_panic(query_type in 0..7u8, code in prop::sample::select(vec![1u16, 5, 6, 37, 53, 101]), data: Vec<u8>, cut in 0..80usize) {
        let message = query(query_type, &option(code, &data));
        prop_assert!(Query::parse(&message, true).is_some());
        Query::parse(&message[..cut.min(message.len())], true).inspect(|query| assert_eq!(query.requestor, [0, 3, 9]));
    }
}
