//! Ordering, resending and acknowledgement in the session's batch sequence.

use super::*;

#[test]
fn order_an_ack_never_overtakes_an_update() {
    let mut fx = Fixture::ready();
    // More dirty leases than fit in one batch, then an event that needs this session's acknowledgement.
    for n in 0..2500u32 {
        let key = BindingKey {
            iaid: Iaid(n),
            duid: Duid::new(&n.to_be_bytes()).unwrap(),
            ..binding(1, IaKind::Na)
        };
        fx.leases
            .create(
                fx.now(),
                IaRef::of(&key),
                &LeaseRequest::of(&[LARGE]),
                &mut ReplyEffects::default(),
            )
            .unwrap();
    }
    let expired = fx.record(address(200), 9, LeaseState::Expired, ClusterTime::ZERO);
    fx.lease(&expired);
    let event = LogIndex(fx.index);
    let mut reported = 0;
    for _ in 0..5 {
        for batch in fx.drain() {
            reported += batch.updates.len();
            assert!(batch.updates.len() <= 1024);
            assert_eq!(
                batch.acked_index >= event,
                reported >= 2500,
                "{reported} reported, {} acked",
                batch.acked_index
            );
        }
    }
    assert_eq!(reported, 2500);
}

#[test]
fn order_dirty_lease_keeps_queue_position() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    let expired = fx.record(address(200), 9, LeaseState::Expired, ClusterTime::ZERO);
    fx.lease(&expired);
    fx.extend(1, prefix).unwrap();
    let batch = fx.drain().remove(0);
    assert_eq!(
        (batch.updates.len(), batch.acked_index),
        (1, LogIndex(fx.index))
    );
}

// Covers FO-811.
#[test]
fn eight_batches_are_in_flight_at_most() {
    let mut fx = Fixture::ready();
    for client in 0..12 {
        fx.create(client).unwrap();
        fx.drain();
    }
    assert_eq!(fx.batches.len(), 8);
    // There is no deadline for a batch that cannot be sent.
    fx.ms += 150;
    assert!(fx.leases.next_deadline().unwrap() > fx.now());
    fx.answer(&[]);
    assert_eq!(fx.drain().remove(0).updates.len(), 4);
}

// Covers FO-909.
#[test]
fn batch_is_resent_unchanged() {
    let mut fx = Fixture::ready();
    fx.create(1).unwrap();
    fx.drain();
    let prefix = fx.create(2).unwrap().prefix;
    fx.drain();
    let sent: Vec<SessionBatch> = fx.batches.drain(..).map(|batch| (*batch).clone()).collect();
    fx.disconnect();
    // Changes made while disconnected go into later batches.
    fx.extend(2, prefix).unwrap();
    fx.create(3).unwrap();
    fx.connect();
    let hello = fx.hellos.last().unwrap();
    assert_eq!(
        (hello.resume_epoch, hello.resume_index, hello.loaded),
        (ME, LogIndex(fx.index), true)
    );
    fx.welcome(ME, true, sent[0].sequence.0 - 1);
    let resent = fx.drain();
    assert_eq!(*resent[0], sent[0]);
    assert_eq!(*resent[1], sent[1]);
    assert_eq!(
        (resent[2].sequence, resent[2].updates.len()),
        (sent[1].sequence.next(), 2)
    );
}

// Covers FO-909.
#[test]
fn duplicate_outcome_is_ignored() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    let batch = fx.drain().remove(0);
    fx.answer(&[]);
    let acked = fx.known(1, prefix).acked_until;
    let resent = fx.outcome(
        batch.sequence,
        true,
        &[(prefix, UpdateRefusal::OtherClient)],
    );
    fx.entry(vec![resent]);
    assert_eq!(fx.known(1, prefix).acked_until, acked);
    assert!(fx.leases.status(fx.now()).refused.is_empty());
}

#[test]
fn batch_outcome_alone_is_not_acknowledged() {
    let mut fx = Fixture::ready();
    fx.create(1).unwrap();
    fx.drain();
    fx.answer_all();
    for _ in 0..100 {
        fx.ms += 50;
        assert!(fx.drain().is_empty());
    }
    // Neither is a freed lease, nor an extension by the partner.
    let free = fx.record(address(200), 9, LeaseState::Free, ClusterTime::ZERO);
    fx.lease(&free);
    let active = fx.record(address(201), 9, LeaseState::Active, ClusterTime::ZERO);
    fx.lease(&active);
    fx.ms += 50;
    assert!(fx.drain().is_empty());
    // An event for which the store waits is acknowledged, once, and at most every 100 ms.
    let expired = fx.record(address(202), 9, LeaseState::Expired, ClusterTime::ZERO);
    fx.lease(&expired);
    assert_eq!(fx.drain().remove(0).acked_index, LogIndex(fx.index));
    fx.answer_all();
    fx.lease(&expired);
    fx.ms += 50;
    assert!(fx.drain().is_empty());
    let due = fx.leases.next_deadline().unwrap();
    assert!(due <= fx.now() + std::time::Duration::from_millis(50));
    fx.ms += 50;
    assert_eq!(fx.drain().remove(0).acked_index, LogIndex(fx.index));
    fx.answer_all();
    fx.ms += 150;
    assert!(fx.drain().is_empty());
}

#[test]
fn heartbeats_report_dirty_count_every_200_ms() {
    let mut fx = Fixture::ready();
    fx.others.clear();
    fx.create(1).unwrap();
    for _ in 0..10 {
        fx.ms += 100;
        fx.drain();
    }
    let beats: Vec<_> = fx
        .others
        .iter()
        .filter_map(|m| {
            if let ToStore::Heartbeat(h) = m {
                Some(h)
            } else {
                None
            }
        })
        .collect();
    assert_eq!(beats.len(), 5);
    assert_eq!(
        (
            beats[4].dirty_leases,
            beats[4].epoch,
            beats[4].network_version
        ),
        (1, ME, 1)
    );
}

#[test]
fn nothing_but_hello_is_sent_before_welcome() {
    let mut fx = Fixture::ready();
    fx.create(1).unwrap();
    fx.disconnect();
    fx.others.clear();
    fx.ms += 60_000;
    fx.connect();
    assert!(fx.batches.is_empty() && fx.others.is_empty());
    assert_eq!(fx.leases.next_deadline(), None);
}

// Covers R2.
#[test]
fn release_carries_base_version() {
    let mut fx = Fixture::ready();
    let record = fx.record(address(200), 9, LeaseState::Active, ClusterTime::ZERO);
    fx.lease(&record);
    let version = LogIndex(fx.index);
    assert!(fx.release(9, address(200)));
    let update = fx.drain()[0].updates[0].clone();
    assert_eq!(update.base_version, version);
    // The session's own updates change the version too.
    let mine = fx.create(1).unwrap().prefix;
    fx.settle();
    let version = LogIndex(fx.index);
    fx.release(1, mine);
    assert!(fx.drain()[0].updates[0].base_version <= version);
}
