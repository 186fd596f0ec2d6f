//! Formats of log entries and rows: which are read, and that entries of an earlier release do what they did.

use super::lab::{Lab, address, applying, network};
use crate::machine::{
    Command, CommandBatch, CommandError, FORMAT_FIRST, FORMAT_VERSION, FormatError, Machine, NetworkRefusal,
    Outcome,
};
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::network::fill_defaults;
use leasehold_proto::session::RangeRequest;
use leasehold_proto::v1;
use prost::Message;
use std::sync::Arc;

#[test]
fn formats_before_the_first_release_and_after_this_one_are_refused() {
    for (format, error) in [
        (0, FormatError::Unreleased(0)),
        (FORMAT_FIRST - 1, FormatError::Unreleased(FORMAT_FIRST - 1)),
        (FORMAT_VERSION + 1, FormatError::Newer(FORMAT_VERSION + 1)),
    ] {
        let batch = v1::CommandBatch { format_version: format, ..Default::default() };
        assert_eq!(CommandBatch::decode(&batch.encode_to_vec()), Err(CommandError::Format(error)));
        let row = v1::ClusterRow { format_version: format, ..Default::default() };
        let refused = Machine::from_rows(&mut [(vec![1], row.encode_to_vec())].into_iter()).unwrap_err();
        assert_eq!(refused.detail, error.to_string());
    }
}

#[test]
fn what_is_refused_by_now_applies_where_it_was_taken_before_and_cannot_be_proposed_again() {
    let mut lab = Lab::new();
    // Two links with the same selector, which an earlier release accepted.
    let mut wire = network();
    let selector = v1::LinkSelector { interface_id: b"port 7".to_vec(), ..Default::default() };
    wire.links[0].selectors = vec![selector.clone()];
    wire.links.push(v1::Link { name: "b".into(), selectors: vec![selector], ..Default::default() });
    assert_eq!(lab.configure(&wire).outcomes, [Outcome::NetworkApplied { version: 2 }]);
    let rows: Vec<_> = lab.machine.rows().collect();
    let restored = Machine::from_rows(&mut rows.clone().into_iter()).unwrap();
    assert_eq!(restored.rows().collect::<Vec<_>>(), rows);
    fill_defaults(&mut wire);
    let NetworkRefusal::Invalid(lines) = restored.check_network(&wire).unwrap_err() else { panic!() };
    assert!(lines.len() == 1 && lines[0].contains("port 7"), "{lines:?}");
    wire.links[1].selectors.clear();
    assert_eq!(restored.check_network(&wire), Ok(()));
}

/// Takes a pool out by an entry of format `out`, and puts it back by one of format `back`. Returns whether an address
/// that it had granted is adopted then.
fn is_adopted_after(out: u32, back: u32) -> bool {
    let mut lab = Lab::new();
    let (a, b) = (lab.open("a"), lab.open("b"));
    lab.grant(a, 2);
    let mut elsewhere = network();
    elsewhere.pools[0].name = "other".into();
    elsewhere.pools[0].first[14] = 1;
    elsewhere.pools[0].last[14] = 1;
    elsewhere.relationships[0].pools = vec!["other".into()];
    lab.promise(a, address(0x11), 1).unwrap();
    lab.apply_as(out, vec![applying(elsewhere)]);
    for epoch in [a, b] {
        let mut batch = lab.batch(epoch);
        batch.acked_index = lab.index();
        lab.apply_as(out, vec![Command::Session(Arc::new(batch))]);
    }
    assert_eq!(
        lab.machine.rows().filter(|(key, _)| key[0] == 12).count(),
        1,
        "the pool's addresses are noted"
    );
    lab.apply_as(back, vec![applying(network())]);
    let pool = lab.pool();
    for _ in 0..3 {
        lab.pass(100);
        lab.acknowledge(a);
        lab.acknowledge(b);
    }
    let state = lab.machine.lease(address(0x11)).map(|lease| lease.state);
    assert!(matches!(state, None | Some(LeaseState::Free)), "it has run out: {state:?}");
    let mut batch = lab.batch(a);
    batch.requests.push(RangeRequest::new(pool, 4));
    lab.apply_as(back, vec![Command::Session(Arc::new(batch))]);
    let claim = lab.update(UpdateKind::Adopt, address(0x11), 1);
    lab.tell(b, claim).is_ok()
}

#[test]
fn r7_what_a_pool_granted_that_was_taken_out_is_not_adopted_whichever_release_did_it() {
    for (out, back) in [(2, 2), (2, 3), (3, 2), (3, 3)] {
        assert!(!is_adopted_after(out, back), "format {out}, then {back}");
    }
}
