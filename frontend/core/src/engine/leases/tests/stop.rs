//! Clean shutdown.

use super::*;

#[test]
fn shutdown_reports_updates_then_returns_all_ranges() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    fx.leases.start_shutdown(fx.now());
    assert_eq!(fx.create(2), Err(NoLease::Unavailable));
    assert_eq!(fx.extend(1, prefix), None);
    let batches = fx.drain();
    assert!(batches.iter().all(|batch| !batch.closing));
    assert_eq!(
        batches
            .iter()
            .map(|batch| batch.updates.len())
            .sum::<usize>(),
        1
    );
    // No range is returned while any update is unacknowledged.
    assert!(fx.drain().is_empty());
    fx.answer_all();
    let closing = fx.drain().remove(0);
    assert!(closing.closing);
    assert_eq!(closing.returned.len(), 3);
    assert!(!fx.leases.is_stopped());
    fx.answer_all();
    assert!(fx.leases.is_stopped());
    assert!(fx.drain().is_empty());
}

#[test]
fn shutdown_without_session_is_immediate() {
    let mut fx = Fixture::new();
    fx.leases.start_shutdown(fx.now());
    assert!(fx.leases.is_stopped());
}

#[test]
fn closing_batch_applied_before_disconnect_completes_shutdown() {
    let mut fx = Fixture::ready();
    fx.leases.start_shutdown(fx.now());
    let closing = fx.drain().remove(0);
    fx.disconnect();
    fx.welcome(ME, false, closing.sequence.0);
    assert!(fx.leases.is_stopped());
}

#[test]
fn a_session_that_has_sent_its_closing_batch_no_longer_trusts_its_records() {
    let mut fx = Fixture::ready();
    fx.leases.start_shutdown(fx.now());
    assert!(fx.leases.is_autonomous(fx.now(), POOL));

    assert!(fx.drain().remove(0).closing);
    fx.disconnect();
    assert!(!fx.leases.is_autonomous(fx.now(), POOL));
}
