//! When a Reconfigure is sent: retransmission and what stops it, pacing, and its order relative to Replies.

use super::{
    SentReconfigure, advance, bind_client, direct, fixture, fixture_with, partner_lease,
    reconfigure_network, request_reconfigure, with_reconf_accept,
};
use crate::codec::wire::msg;
use crate::engine::exchange::tests::Msg;
use crate::engine::exchange::tests::fixture::{EPOCH, network, validated};
use crate::engine::exchange::tests::message::OTHER_DUID;
use leasehold_model::session::{FromStore, StoreEvent, Welcome};
use leasehold_proto::reconfigure::{ReconfigureMessage, ReconfigureScope};
use leasehold_proto::types::{ClusterId, Epoch, LogIndex, UpdateSeq};
use std::collections::BTreeSet;

// Covers SV-407.
#[test]
fn reconfigure_is_sent_eight_times_with_backoff() {
    let mut fx = fixture();
    bind_client(&mut fx);
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Everyone,
        ReconfigureMessage::Renew,
    );
    let sent: Vec<u64> = advance(&mut fx, 600_000)
        .iter()
        .map(|(at, _)| at / 1000)
        .collect();
    assert_eq!(sent, [0, 2, 6, 14, 30, 62, 126, 254]);
    let counters = fx.engine.counters();
    assert_eq!(
        (counters.reconfigures_sent, counters.reconfigures_unanswered),
        (8, 1)
    );
    assert!(fx.engine.exchange.reconfigures.clients.is_empty());
}

// Covers SV-407.
#[test]
fn only_requested_message_type_stops_retransmission() {
    let mut fx = fixture();
    let (address, _) = bind_client(&mut fx);
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Everyone,
        ReconfigureMessage::Rebind,
    );
    assert_eq!(advance(&mut fx, 1000).len(), 1);
    fx.send(Msg::of(msg::INFORMATION_REQUEST)).expect("a Reply");
    fx.send(Msg::renew().na(1, &[&address])).expect("a Reply");
    assert_eq!(advance(&mut fx, 2000).len(), 1, "still retransmitting");
    fx.send(Msg::rebind().na(1, &[&address])).expect("a Reply");
    assert_eq!(advance(&mut fx, 600_000).len(), 0);
    let counters = fx.engine.counters();
    assert_eq!(
        (
            counters.reconfigures_answered,
            counters.reconfigures_unanswered
        ),
        (1, 0)
    );
}

// Covers SV-407.
#[test]
fn renewal_at_partner_stops_retransmission() {
    let mut fx = fixture();
    partner_lease(&mut fx, "2001:db8:1::1810", OTHER_DUID, direct());
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Everyone,
        ReconfigureMessage::Renew,
    );
    assert_eq!(advance(&mut fx, 1000).len(), 1);
    partner_lease(&mut fx, "2001:db8:1::1810", OTHER_DUID, direct());
    assert_eq!(advance(&mut fx, 600_000).len(), 0);
    assert_eq!(fx.engine.counters().reconfigures_answered, 1);
}

// Covers SV-401.
#[test]
fn disabling_reconfigure_stops_retransmission() {
    let mut fx = fixture();
    bind_client(&mut fx);
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Everyone,
        ReconfigureMessage::Renew,
    );
    assert_eq!(advance(&mut fx, 1000).len(), 1);
    let mut wire = network();
    wire.version = 2;
    fx.event(StoreEvent::Network(validated(wire)));
    assert_eq!(advance(&mut fx, 600_000).len(), 0);
}

// Covers SV-407.
#[test]
fn reconfigures_are_paced_and_not_duplicated() {
    let mut fx = fixture();
    for n in 0..120u8 {
        let address = format!("2001:db8:1::18{n:02x}");
        partner_lease(&mut fx, &address, &[0, 3, 0, 1, 2, 0, 0, 0, 1, n], direct());
    }
    fx.liveness("fe-b", false);
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Everyone,
        ReconfigureMessage::InformationRequest,
    );
    let sent = advance(&mut fx, 1000);
    let counts = [0, 50, 100, 150].map(|at| sent.iter().filter(|(when, _)| *when == at).count());
    assert_eq!(counts, [50, 50, 20, 0]);
    let mut clients: Vec<_> = sent
        .iter()
        .map(|(_, reconfigure)| reconfigure.client())
        .collect();
    clients.sort();
    clients.dedup();
    assert_eq!(clients.len(), 120);
    assert!(
        fx.engine.next_deadline().is_some(),
        "retransmissions are scheduled"
    );
}

// Covers SV-407.
#[test]
fn remaining_clients_are_reconfigured_after_reordered_reload() {
    let mut fx = fixture();
    let clients: Vec<(String, Vec<u8>)> = (0..60u8)
        .map(|n| (format!("2001:db8:1::18{n:02x}"), vec![0, 3, 0, 1, 9, n]))
        .collect();
    for (address, client) in &clients {
        partner_lease(&mut fx, address, client, direct());
    }

    request_reconfigure(
        &mut fx,
        ReconfigureScope::Everyone,
        ReconfigureMessage::Renew,
    );
    let mut recipients: BTreeSet<Vec<u8>> = advance(&mut fx, 0)
        .iter()
        .map(|(_, reconfigure)| reconfigure.client())
        .collect();
    assert_eq!(recipients.len(), 50, "one batch");

    fx.engine.disconnected(fx.now);
    fx.engine.connected(fx.now);
    fx.drain();
    fx.apply(FromStore::Welcome(Welcome {
        cluster: ClusterId(1),
        epoch: Epoch(EPOCH + 1),
        index: LogIndex(fx.index),
        resumed: false,
        applied_sequence: UpdateSeq(0),
        network: None,
        supersedes: Epoch::NONE,
        draining: false,
        reconfigure_secret: None,
        reconfigure_commands: 1,
        hosts_follow: false,
        applied_nonce: 0,
    }));
    for (address, client) in clients.iter().rev() {
        partner_lease(&mut fx, address, client, direct());
    }
    fx.load_done();

    recipients.extend(
        advance(&mut fx, 1000)
            .iter()
            .map(|(_, reconfigure)| reconfigure.client()),
    );
    assert_eq!(recipients.len(), 60);
}

/// Regression test (soak seed 1795452413103).
// Covers SV-401, FO-903.
#[test]
fn reconfigure_follows_pending_reply() {
    let mut wire = reconfigure_network();
    wire.pools[0].commit_wait_ms = 200;
    let mut fx = fixture_with("fe-a", wire);
    assert!(
        fx.send(with_reconf_accept(Msg::request().na(1, &[])))
            .is_none(),
        "its Reply waits"
    );
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Everyone,
        ReconfigureMessage::Renew,
    );
    let sent = advance(&mut fx, 2500);
    let types = |sent: &[(u64, SentReconfigure)]| {
        sent.iter().map(|(_, s)| s.message[0]).collect::<Vec<_>>()
    };
    assert_eq!(types(&sent), [msg::REPLY, msg::RECONFIGURE]);

    // The lease is committed before the Reconfigure request arrives, but the Reply is still pending.
    let mut wire = reconfigure_network();
    wire.pools[0].commit_wait_ms = 200;
    let mut fx = fixture_with("fe-a", wire);
    assert!(
        fx.send(with_reconf_accept(Msg::request().na(1, &[])))
            .is_none()
    );
    fx.commit();
    request_reconfigure(
        &mut fx,
        ReconfigureScope::Everyone,
        ReconfigureMessage::Renew,
    );
    assert_eq!(types(&advance(&mut fx, 0)), [msg::REPLY, msg::RECONFIGURE]);
}
