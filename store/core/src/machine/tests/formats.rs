//! Supported log and row formats, and backward compatibility of older entries.

use super::fixture::{Fixture, address, network, network_command};
use crate::machine::tables::RowKey;
use crate::machine::{
    Command, CommandBatch, CommandError, FORMAT_FIRST, FORMAT_VERSION, FormatError, Machine,
    NetworkRefusal, Outcome,
};
use leasehold_model::network::fill_defaults;
use leasehold_model::session::RangeRequest;
use leasehold_proto::lease::{LeaseState, UpdateKind};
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
        let batch = v1::CommandBatch {
            format_version: format,
            ..Default::default()
        };
        assert_eq!(
            CommandBatch::decode(&batch.encode_to_vec()),
            Err(CommandError::Format(error))
        );
        let row = v1::ClusterRow {
            format_version: format,
            ..Default::default()
        };
        let refused =
            Machine::from_rows(&mut [(vec![1], row.encode_to_vec())].into_iter()).unwrap_err();
        assert_eq!(refused.detail, error.to_string());
    }
}

#[test]
fn formerly_valid_configuration_still_applies_but_cannot_be_proposed() {
    let mut fx = Fixture::new();
    // Two links with the same selector, which an earlier release accepted.
    let mut wire = network();
    let selector = v1::LinkSelector {
        interface_id: b"port 7".to_vec(),
        ..Default::default()
    };
    wire.links[0].selectors = vec![selector.clone()];
    wire.links.push(v1::Link {
        name: "b".into(),
        selectors: vec![selector],
        ..Default::default()
    });
    assert_eq!(
        fx.configure(&wire).outcomes,
        [Outcome::NetworkApplied { version: 2 }]
    );
    let rows: Vec<_> = fx.machine.rows().collect();
    let restored = Machine::from_rows(&mut rows.clone().into_iter()).unwrap();
    assert_eq!(restored.rows().collect::<Vec<_>>(), rows);
    fill_defaults(&mut wire);
    let NetworkRefusal::Invalid(lines) = restored.check_network(&wire).unwrap_err() else {
        panic!()
    };
    assert!(lines.len() == 1 && lines[0].contains("port 7"), "{lines:?}");
    wire.links[1].selectors.clear();
    assert_eq!(restored.check_network(&wire), Ok(()));
}

/// Removes a pool in format `remove_format` and adds it again in `add_format`. Returns whether a previously granted
/// address is then adopted.
fn is_adopted_after(remove_format: u32, add_format: u32) -> bool {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    fx.grant(a, 2);

    let mut elsewhere = network();
    elsewhere.pools[0].name = "other".into();
    elsewhere.pools[0].first[14] = 1;
    elsewhere.pools[0].last[14] = 1;
    elsewhere.relationships[0].pools = vec!["other".into()];
    fx.promise(a, address(0x11), 1).unwrap();
    fx.apply_as(remove_format, vec![network_command(elsewhere)]);

    for epoch in [a, b] {
        let mut batch = fx.batch(epoch);
        batch.acked_index = fx.index();
        fx.apply_as(remove_format, vec![Command::Session(Arc::new(batch))]);
    }
    assert_eq!(
        fx.machine.rows().filter(|(key, _)| key[0] == 12).count(),
        1,
        "the pool's addresses are recorded"
    );

    fx.apply_as(add_format, vec![network_command(network())]);
    let pool = fx.pool();
    for _ in 0..3 {
        fx.advance(100);
        fx.acknowledge(a);
        fx.acknowledge(b);
    }
    let state = fx.machine.lease(address(0x11)).map(|lease| lease.state);
    assert!(
        matches!(state, None | Some(LeaseState::Free)),
        "it has run out: {state:?}"
    );

    let mut batch = fx.batch(a);
    batch.requests.push(RangeRequest::new(pool, 4));
    fx.apply_as(add_format, vec![Command::Session(Arc::new(batch))]);
    let claim = fx.update(UpdateKind::Adopt, address(0x11), 1);
    fx.report(b, claim).is_ok()
}

// Covers R7.
#[test]
fn grants_of_removed_pool_are_not_adopted_in_any_format() {
    for (out, back) in [(2, 2), (2, 3), (3, 2), (3, 3)] {
        assert!(!is_adopted_after(out, back), "format {out}, then {back}");
    }
}

#[test]
fn time_of_the_last_batch_is_stored_for_superseded_sessions_since_format_3() {
    for (format, is_superseded, is_stored) in [(2, true, false), (3, false, false), (3, true, true)]
    {
        let mut fx = Fixture::new();
        fx.format = format;
        let a = fx.open("a");
        if is_superseded {
            fx.open("a");
        }
        fx.wait(5);
        fx.acknowledge(a);
        let (_, row) = fx
            .machine
            .rows()
            .find(|(key, _)| *key == RowKey::Session(a).encode())
            .unwrap();
        let stored = v1::SessionRow::decode(&row[..]).unwrap().told_at_ms;
        assert_eq!(stored == fx.now().as_millis(), is_stored, "format {format}");
    }
}
