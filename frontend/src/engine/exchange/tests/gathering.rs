//! Updates are gathered into larger batches when many come, and are never held back for long.

use super::lab::network;
use super::{Lab, Msg};
use crate::engine::Limits;
use leasehold_proto::session::ToStore;
use std::time::Duration;

fn lab(commit_wait_ms: u32, updates_per_batch_max: usize) -> Lab {
    let mut wire = network();
    wire.pools[0].commit_wait_ms = commit_wait_ms;
    wire.limits = Some(leasehold_proto::v1::Limits {
        leases_per_client: Some(100),
        messages_per_client: Some(0),
        ..Default::default()
    });
    let mut lab = Lab::with_limits("fe-a", wire, Limits { updates_per_batch_max, ..Limits::in_service() });
    lab.commit();
    lab
}

fn request(lab: &mut Lab, iaids: std::ops::Range<u32>) {
    for iaid in iaids {
        lab.send(Msg::request().na(iaid, &[]));
    }
}

/// How many updates each batch has that the store has not answered.
fn batches(lab: &Lab) -> Vec<usize> {
    let batches = lab
        .to_store
        .iter()
        .filter_map(|sent| if let ToStore::Batch(batch) = sent { Some(batch) } else { None });
    batches.map(|batch| batch.updates.len()).filter(|updates| *updates > 0).collect()
}

#[test]
fn the_first_update_is_told_at_once_and_later_ones_within_25_ms() {
    let mut lab = lab(0, 1024);
    request(&mut lab, 0..61);
    assert_eq!(batches(&lab), [1]);
    assert_eq!(lab.engine.next_deadline(), Some(lab.now + Duration::from_micros(500)));
    lab.wait(1);
    request(&mut lab, 61..64);
    lab.wait(24);
    assert_eq!(batches(&lab), [1, 60]);
    lab.wait(1);
    assert_eq!(batches(&lab), [1, 60, 3]);
}

#[test]
fn what_is_gathered_is_told_when_the_partner_may_take_over() {
    for commit_wait_ms in [0, 200] {
        let mut lab = lab(commit_wait_ms, 1024);
        request(&mut lab, 0..3);
        assert_eq!(batches(&lab), [1]);
        lab.liveness("fe-b", true);
        assert_eq!(batches(&lab), [1, 2]);
    }
}

#[test]
fn a_full_batch_does_not_wait() {
    let mut lab = lab(0, 4);
    request(&mut lab, 0..10);
    assert_eq!(batches(&lab), [1, 4, 4]);
}

#[test]
fn fo_903_updates_for_which_replies_wait_go_with_the_next_answer_or_after_5_ms() {
    let mut lab = lab(200, 1024);
    request(&mut lab, 0..10);
    assert_eq!(batches(&lab), [1]);
    lab.wait(5);
    request(&mut lab, 10..12);
    assert_eq!(batches(&lab), [1, 9]);
    let answered = lab.commit().len() + lab.wait(0).len();
    assert_eq!(answered, 12, "though no more time has passed");
}
