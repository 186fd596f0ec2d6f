//! R12: which journals and working sets the store accepts. `tests/sim` covers those that frontends really write.

use super::fixture::{Fixture, address, frontend};
use crate::machine::{Command, JournalOffer, Outcome, RangeStatus};
use leasehold_model::session::{FileAuthor, HostProof, JournalSummary, SessionBatch, WorkingSet};
use leasehold_proto::lease::UpdateKind;
use leasehold_proto::types::{ClusterId, Epoch, UpdateSeq};
use std::sync::Arc;

const HOST: HostProof = HostProof {
    boot_id: [1; 16],
    lock_id: [2; 16],
    generation: 7,
};
const RESTARTED: HostProof = HostProof {
    generation: 8,
    ..HOST
};
const REBOOTED: HostProof = HostProof {
    boot_id: [3; 16],
    generation: 1,
    ..HOST
};

/// A session of `a` that has sent one batch and owns two ranges.
fn crashed() -> (Fixture, FileAuthor) {
    let mut fx = Fixture::new();
    let epoch = fx.open_on("a", Some(HOST));
    assert_eq!(fx.grant(epoch, 2).len(), 2);
    (
        fx,
        FileAuthor {
            cluster: ClusterId(1),
            epoch,
            host: HOST,
        },
    )
}

fn count(fx: &Fixture, status: RangeStatus) -> usize {
    fx.machine
        .ranges()
        .filter(|range| range.status == status)
        .count()
}

/// Whether a journal without updates returns the ranges, after `change` has been made to the offer.
fn is_accepted(change: impl Fn(&mut JournalOffer)) -> bool {
    let (mut fx, author) = crashed();
    let journal = JournalSummary {
        author,
        last_batch: UpdateSeq(1),
        nonces: Vec::new(),
        is_sealed: false,
        partial_until: None,
    };
    let mut offer = JournalOffer {
        frontend: frontend("a"),
        host: RESTARTED,
        journal,
    };
    change(&mut offer);
    let batch = SessionBatch {
        epoch: author.epoch,
        sequence: UpdateSeq(2),
        closing: true,
        ..Default::default()
    };
    let applied = fx.apply(vec![Command::JournalBatch {
        offer: Box::new(offer),
        batch: Arc::new(batch),
    }]);
    let is_accepted = applied.outcomes != [Outcome::JournalRefused];
    assert_eq!(
        count(&fx, RangeStatus::Granted),
        if is_accepted { 0 } else { 2 }
    );
    is_accepted
}

// Covers R12.
#[test]
fn journal_needs_its_session_and_a_terminated_writer() {
    assert!(is_accepted(|_| {}));
    assert!(is_accepted(|offer| {
        offer.host = REBOOTED;
        offer.journal.is_sealed = true;
    }));
    assert!(!is_accepted(|offer| offer.host = REBOOTED));
    assert!(!is_accepted(|offer| offer.host = HOST));
    assert!(!is_accepted(|offer| offer.host.lock_id = [4; 16]));
    assert!(!is_accepted(|offer| offer.frontend = frontend("b")));
    assert!(!is_accepted(
        |offer| offer.journal.author.cluster = ClusterId(2)
    ));
    assert!(!is_accepted(|offer| offer.journal.author.epoch = Epoch(1)));
    assert!(!is_accepted(
        |offer| offer.journal.author.host.generation = 6
    ));
    assert!(!is_accepted(|offer| offer.journal.last_batch = UpdateSeq(0)));
    assert!(!is_accepted(|offer| offer.journal.last_batch = UpdateSeq(2)));
}

// Covers R12.
#[test]
fn working_set_reopens_the_other_ranges_since_format_5() {
    for (format, host, closed) in [
        (5, REBOOTED, 1),
        (5, RESTARTED, 1),
        (5, HOST, 2),
        (4, REBOOTED, 2),
    ] {
        let (mut fx, author) = crashed();
        let used = fx
            .machine
            .ranges()
            .find(|range| range.status == RangeStatus::Granted)
            .unwrap()
            .range;
        let working_set = Some(Box::new(WorkingSet {
            author,
            version: 1,
            ranges: vec![used],
        }));
        fx.apply_as(
            format,
            vec![Command::OpenSession {
                frontend: frontend("a"),
                host: Some(host),
                working_set,
            }],
        );
        assert_eq!(
            count(&fx, RangeStatus::Closed),
            closed,
            "format {format}, {host:?}"
        );
    }
}

// Covers R7, R12.
#[test]
fn a_reopened_range_allows_adoption() {
    let (mut fx, author) = crashed();
    let working_set = Some(Box::new(WorkingSet {
        author,
        version: 1,
        ranges: Vec::new(),
    }));
    fx.apply(vec![Command::OpenSession {
        frontend: frontend("a"),
        host: Some(REBOOTED),
        working_set,
    }]);

    let a = fx.open("a");
    let b = fx.open("b");
    assert_eq!(fx.grant(a, 4).len(), 4);
    let adopted = fx.report(b, fx.update(UpdateKind::Adopt, address(0x10), 1));
    assert_eq!(adopted.err(), None);
}

/// A machine that was reverted with its memory reuses the numbers of the batches that it has forgotten.
// Covers R12.
#[test]
fn journal_continues_only_from_the_batch_that_the_store_applied() {
    let (_, author) = crashed();
    let journal = JournalSummary {
        author,
        last_batch: UpdateSeq(2),
        nonces: vec![11, 22],
        is_sealed: false,
        partial_until: None,
    };

    assert!(journal.continues(UpdateSeq(1), 11));
    assert!(!journal.continues(UpdateSeq(1), 22));
    assert!(journal.continues(UpdateSeq(1), 0), "an unknown nonce");
}

#[test]
fn a_partial_journal_adds_leases_since_format_6_but_never_closes_its_session() {
    for (format, last, closing, is_applied) in [
        (6, 2, false, true),
        (5, 2, false, false),
        (6, 2, true, false),
        (6, 1, false, false),
    ] {
        let (mut fx, author) = crashed();
        let journal = JournalSummary {
            author,
            last_batch: UpdateSeq(1),
            nonces: Vec::new(),
            is_sealed: false,
            partial_until: Some(UpdateSeq(last)),
        };
        let offer = Box::new(JournalOffer {
            frontend: frontend("a"),
            host: REBOOTED,
            journal,
        });
        let batch = Arc::new(SessionBatch {
            epoch: author.epoch,
            sequence: UpdateSeq(2),
            updates: vec![fx.update(UpdateKind::Promise, address(0x10), 1)],
            closing,
            ..Default::default()
        });

        fx.apply_as(format, vec![Command::JournalBatch { offer, batch }]);
        assert_eq!(fx.machine.lease(address(0x10)).is_some(), is_applied);
        assert_eq!(count(&fx, RangeStatus::Granted), 2);
    }
}
