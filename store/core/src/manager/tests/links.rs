//! Link failure detection: FO-206 (RFC 7031 §4.7) and the replacement for FO-708.

use super::world::{World, id, name};
use crate::manager::{ConnectionId, LinkDownReason};
use leasehold_model::session::{FromStore, InterfaceHealth, LinkReport, Liveness};
use leasehold_proto::types::{Epoch, LinkId};
use proptest::prelude::*;
use std::time::Duration;

const MS: fn(u64) -> Duration = Duration::from_millis;

fn interface(link: &str, carrier: bool) -> InterfaceHealth {
    InterfaceHealth {
        name: format!("to-{link}"),
        link: link.into(),
        present: true,
        carrier,
        packets_seen: 0,
        errors: 0,
        open_to_clients: false,
    }
}

fn report(link: LinkId, received: u64, unanswered: u64) -> LinkReport {
    LinkReport {
        link,
        received,
        unanswered,
    }
}

/// Takes the liveness updates about one frontend that were sent to a connection.
fn updates(w: &mut World, to: ConnectionId, of: &str) -> Vec<Liveness> {
    let messages = w.take(to);
    let updates = messages.into_iter().filter_map(|m| match m {
        FromStore::Liveness(l) if l.frontend == name(of) => Some(l),
        _ => None,
    });
    updates.collect()
}

fn downs(updates: &[Liveness]) -> Vec<bool> {
    updates.iter().map(|l| !l.links_down.is_empty()).collect()
}

/// Two serving partners, connected long enough for link failure detection to apply.
struct Pair {
    w: World,
    a: Epoch,
    b: Epoch,
    link: LinkId,
}

impl Pair {
    fn new() -> Self {
        let mut w = World::new();
        let a = w.open(id(1), "fe-a");
        let b = w.open(id(2), "fe-b");
        let link = w.link();
        let mut pair = Self { w, a, b, link };
        for _ in 0..15 {
            pair.beat(None, None);
        }
        pair.w.take(id(1));
        pair.w.take(id(2));
        pair
    }

    /// Advances 200 ms and sends both heartbeats, each with optional `(received, unanswered)` counts for the link.
    fn beat(&mut self, a: Option<(u64, u64)>, b: Option<(u64, u64)>) {
        self.w.advance(MS(200));
        let link = self.link;
        for (connection, epoch, counts) in [(1, self.a, a), (2, self.b, b)] {
            self.w.heartbeat_with(id(connection), epoch, |h| {
                h.dirty_leases = 0;
                h.links.extend(
                    counts.map(|(received, unanswered)| report(link, received, unanswered)),
                );
            });
        }
    }

    fn carrier(&mut self, connection: u64, on: bool) {
        let epoch = if connection == 1 { self.a } else { self.b };
        self.w.heartbeat_with(id(connection), epoch, |h| {
            h.dirty_leases = 0;
            h.interfaces = vec![interface("lan", on)];
        });
    }

    fn reason(&self, of: &str) -> Option<LinkDownReason> {
        self.w
            .hub
            .links()
            .find(|d| d.frontend == name(of))
            .map(|d| d.reason)
    }

    /// Sends heartbeats that report nothing until the mark is removed. Returns how long that took, in milliseconds.
    fn until_up(&mut self, of: &str) -> u64 {
        for beats in 0..4000 {
            if self.reason(of).is_none() {
                return beats * 200;
            }
            self.beat(None, None);
        }
        panic!("the mark on {of} was never cleared");
    }
}

// Covers FO-206.
#[test]
fn carrier_loss_marks_link_down_and_notifies_both_partners() {
    let mut p = Pair::new();
    p.carrier(1, true);
    p.carrier(1, false);
    assert_eq!(p.reason("fe-a"), Some(LinkDownReason::NoCarrier));
    let link = p.link;
    for to in [id(1), id(2)] {
        let updates = updates(&mut p.w, to, "fe-a");
        let last = updates.last().expect("a liveness update");
        assert!(last.live && last.links_down == [link], "{last:?}");
    }
    assert!(
        p.w.hub
            .liveness()
            .any(|(f, live)| f == name("fe-a") && live),
        "the frontend stays live"
    );
}

// Covers FO-206.
#[test]
fn link_recovers_after_hold_down() {
    let mut p = Pair::new();
    p.carrier(1, true);
    p.carrier(1, false);
    for _ in 0..20 {
        p.w.advance(MS(200));
        p.carrier(1, false);
    }
    p.w.take(id(2));
    assert_eq!(p.until_up("fe-a"), 5000);
    assert_eq!(downs(&updates(&mut p.w, id(2), "fe-a")), [false]);
}

// Covers FO-206.
#[test]
fn hold_down_doubles_up_to_limit_and_resets_when_stable() {
    let mut p = Pair::new();
    p.carrier(1, true);
    let mut holds = Vec::new();
    for _ in 0..9 {
        p.carrier(1, false);
        p.carrier(1, true);
        holds.push(p.until_up("fe-a") / 1000);
    }
    assert_eq!(holds, [5, 10, 20, 40, 80, 160, 300, 300, 300]);
    for _ in 0..3000 {
        p.beat(None, None);
    }
    p.carrier(1, false);
    assert_eq!(p.until_up("fe-a"), 5000);
}

#[test]
fn first_carrier_needs_no_hold_down() {
    let mut p = Pair::new();
    p.carrier(1, false);
    assert_eq!(p.reason("fe-a"), Some(LinkDownReason::NoCarrier));
    p.carrier(1, true);
    assert_eq!(p.reason("fe-a"), None);
    p.carrier(1, false);
    p.carrier(1, true);
    assert!(p.reason("fe-a").is_some(), "from then on it is held down");
}

#[test]
fn link_is_up_while_any_interface_is_usable() {
    let mut p = Pair::new();
    let a = p.a;
    let send_carriers = |p: &mut Pair, carriers: [bool; 2]| {
        p.w.heartbeat_with(id(1), a, |h| {
            h.interfaces = carriers.map(|on| interface("lan", on)).to_vec();
            h.interfaces.push(interface("", true));
        });
    };
    send_carriers(&mut p, [true, false]);
    assert_eq!(p.reason("fe-a"), None);
    send_carriers(&mut p, [false, false]);
    assert_eq!(p.reason("fe-a"), Some(LinkDownReason::NoCarrier));
    // The partner's only interface is for relays. It serves the link while that interface is usable.
    let b = p.b;
    p.w.heartbeat_with(id(2), b, |h| h.interfaces = vec![interface("", true)]);
    assert_eq!(p.reason("fe-b"), None);
    p.w.heartbeat_with(id(2), b, |h| h.interfaces = vec![interface("", false)]);
    assert_eq!(p.reason("fe-b"), Some(LinkDownReason::NoCarrier));
}

// Covers FO-206.
#[test]
fn deaf_frontend_is_marked_when_clients_go_unanswered() {
    let mut p = Pair::new();
    p.beat(None, Some((3, 1)));
    assert_eq!(p.reason("fe-a"), None, "one report may be a lost packet");
    p.beat(None, Some((3, 1)));
    assert_eq!(p.reason("fe-a"), Some(LinkDownReason::Deaf));
    assert_eq!(p.reason("fe-b"), None);
    // The link stays down while only the partner receives client messages.
    for _ in 0..100 {
        p.beat(None, Some((2, 0)));
    }
    assert_eq!(p.reason("fe-a"), Some(LinkDownReason::Deaf));
    p.beat(Some((1, 0)), Some((2, 0)));
    let mut beats = 0;
    while p.reason("fe-a").is_some() {
        p.beat(Some((2, 0)), Some((2, 0)));
        beats += 1;
        assert!(beats < 100, "the link should recover once traffic returns");
    }
    assert_eq!(beats, 24, "the hold-down starts one heartbeat earlier");
}

// Covers FO-206.
#[test]
fn renewals_ten_seconds_apart_reveal_deaf_frontend() {
    let mut p = Pair::new();
    p.beat(None, Some((1, 1)));
    for _ in 0..49 {
        p.beat(None, None);
    }
    assert_eq!(p.reason("fe-a"), None);
    p.beat(None, Some((1, 1)));
    assert_eq!(p.reason("fe-a"), Some(LinkDownReason::Deaf));
}

// Covers FO-206.
#[test]
fn mute_frontend_is_marked_but_packet_loss_is_tolerated() {
    let mut p = Pair::new();
    for _ in 0..50 {
        // Packet loss causes one retransmission in ten messages.
        p.beat(Some((20, 0)), Some((20, 2)));
    }
    assert_eq!(p.reason("fe-a"), None);
    for _ in 0..20 {
        p.beat(Some((10, 0)), Some((10, 5)));
    }
    assert_eq!(p.reason("fe-a"), Some(LinkDownReason::Mute));
    let mut few = Pair::new();
    for _ in 0..3 {
        few.beat(Some((1, 0)), Some((1, 1)));
        for _ in 0..20 {
            few.beat(Some((1, 0)), Some((1, 0)));
        }
    }
    assert_eq!(
        few.reason("fe-a"),
        None,
        "one client in trouble is no fault of the server"
    );
}

#[test]
fn down_or_newly_connected_partner_is_not_suspected() {
    let mut w = World::new();
    let a = w.open(id(1), "fe-a");
    let b = w.open(id(2), "fe-b");
    let link = w.link();

    for _ in 0..2 {
        w.advance(MS(200));
        w.heartbeat_with(id(2), b, |h| h.links.push(report(link, 2, 2)));
        w.heartbeat(id(1), a);
    }
    assert_eq!(w.hub.links().count(), 0, "too early to expect traffic");

    w.disconnect(id(1));
    for _ in 0..20 {
        w.advance(MS(200));
        w.heartbeat_with(id(2), b, |h| {
            h.dirty_leases = 0;
            h.links.push(report(link, 2, 2));
            h.links.push(report(LinkId(99), 2, 2));
        });
    }
    assert_eq!(w.hub.links().count(), 0);
}

#[test]
fn both_partners_can_be_marked_down_on_one_link() {
    let mut p = Pair::new();
    for connection in [1, 2] {
        p.carrier(connection, true);
        p.carrier(connection, false);
    }
    for to in [id(1), id(2)] {
        let messages = p.w.take(to);
        for of in ["fe-a", "fe-b"] {
            let last = messages.iter().rev().find_map(|m| match m {
                FromStore::Liveness(l) if l.frontend == name(of) => Some(l.links_down.len()),
                _ => None,
            });
            // The frontend's responder rule then excludes neither partner.
            assert_eq!(last, Some(1));
        }
    }
}

#[test]
fn new_leader_presumes_links_up_until_next_heartbeat() {
    let mut p = Pair::new();
    p.carrier(1, true);
    p.carrier(1, false);
    p.w.heartbeat_with(id(2), p.b, |h| h.relays_seen = vec![7]);
    p.w.hub.become_follower(None);
    p.w.collect();
    p.w.lead();
    assert_eq!(p.w.hub.links().count(), 0);
    let position = p.w.machine.applied();
    p.w.hello(id(3), "fe-a", Some((p.a, position)));
    p.w.hello(id(4), "fe-b", Some((p.b, position)));
    let of_a = updates(&mut p.w, id(4), "fe-a");
    assert!(
        of_a.iter()
            .all(|l| l.live && l.links_down.is_empty() && l.relays_seen.is_none()),
        "{of_a:?}"
    );
    let a = p.a;
    p.w.heartbeat_with(id(3), a, |h| h.interfaces = vec![interface("lan", false)]);
    assert_eq!(
        downs(&updates(&mut p.w, id(4), "fe-a")),
        [true],
        "the first heartbeat marks it down again"
    );
}

#[test]
fn relay_lists_are_sent_to_both_partners_and_after_welcome() {
    let mut p = Pair::new();
    let a = p.a;
    let b = p.b;
    let report_relays = |p: &mut Pair, relays: &[u128]| {
        p.w.advance(MS(200));
        p.w.heartbeat_with(id(1), a, |h| h.relays_seen = relays.to_vec());
        p.w.heartbeat(id(2), b);
    };

    for _ in 0..4 {
        report_relays(&mut p, &[9, 7]);
    }
    for to in [id(1), id(2)] {
        let told = updates(&mut p.w, to, "fe-a");
        assert_eq!(told.len(), 1, "once: {told:?}");
        assert_eq!(told[0].relays_seen.as_deref(), Some([7, 9].as_slice()));
    }

    report_relays(&mut p, &[9]);
    let silent = updates(&mut p.w, id(2), "fe-a");
    assert_eq!(
        silent[0].relays_seen.as_deref(),
        Some([9].as_slice()),
        "announced immediately"
    );

    p.w.disconnect(id(2));
    p.w.hello(id(5), "fe-b", None);
    p.w.commit();
    let welcomed = updates(&mut p.w, id(5), "fe-a");
    assert_eq!(welcomed[0].relays_seen.as_deref(), Some([9].as_slice()));
    assert!(
        !updates(&mut p.w, id(1), "fe-b").is_empty(),
        "the disconnect is announced"
    );
}

/// In the opposite order, both partners would answer the messages that they had deferred for the new relay.
// Covers FO-910.
#[test]
fn partner_status_is_sent_before_own_status() {
    let mut p = Pair::new();
    let a = p.a;
    let b = p.b;
    for _ in 0..4 {
        p.w.advance(MS(200));
        p.w.heartbeat_with(id(1), a, |h| h.relays_seen = vec![7]);
        p.w.heartbeat_with(id(2), b, |h| h.relays_seen = vec![7]);
    }

    for (to, order) in [(id(1), ["fe-b", "fe-a"]), (id(2), ["fe-a", "fe-b"])] {
        let messages = p.w.take(to);
        let updates = messages.iter().filter_map(|message| match message {
            FromStore::Liveness(status) if status.relays_seen == Some(vec![7]) => {
                Some(status.frontend.as_str())
            }
            _ => None,
        });
        assert_eq!(updates.collect::<Vec<_>>(), order);
    }
}

// Covers FO-708.
#[test]
fn links_are_down_while_frontend_does_not_report_leases() {
    let mut p = Pair::new();
    let a = p.a;
    let beat = |p: &mut Pair, dirty: u64| {
        p.w.advance(MS(200));
        p.w.heartbeat_with(id(1), a, |h| h.dirty_leases = dirty);
        p.w.heartbeat_with(id(2), p.b, |h| h.dirty_leases = 0);
    };
    for _ in 0..49 {
        beat(&mut p, 5);
    }
    assert_eq!(p.reason("fe-a"), None);
    beat(&mut p, 5);
    assert_eq!(p.reason("fe-a"), Some(LinkDownReason::NotDraining));
    assert_eq!(downs(&updates(&mut p.w, id(2), "fe-a")), [true]);
    // The frontend reports its backlog. The link stays down for the hold-down.
    p.w.batch(id(1), a, 1, |_| {});
    p.w.commit();
    beat(&mut p, 1);
    assert!(p.reason("fe-a").is_some());
    for _ in 0..25 {
        beat(&mut p, 0);
    }
    assert_eq!(p.reason("fe-a"), None);
}

// Covers FO-708.
#[test]
fn a_store_that_does_not_commit_is_not_held_against_the_frontend() {
    let mut p = Pair::new();
    let a = p.a;
    let b = p.b;
    p.w.batch(id(1), a, 1, |_| {});
    for _ in 0..100 {
        p.w.advance(MS(200));
        p.w.heartbeat_with(id(1), a, |h| h.dirty_leases = 5);
        p.w.heartbeat_with(id(2), b, |h| h.dirty_leases = 0);
    }
    assert_eq!(p.reason("fe-a"), None, "its batch is waiting for a quorum");
}

#[test]
fn marks_of_removed_frontend_are_dropped() {
    let mut p = Pair::new();
    p.carrier(2, true);
    p.carrier(2, false);
    assert!(p.reason("fe-b").is_some());
    p.w.apply_network(super::world::network("fe-a", "fe-c"));
    assert_eq!(p.reason("fe-b"), None);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, failure_persistence: None, ..ProptestConfig::default() })]

    /// An hour of random heartbeats. In the worst case there are six marks (5 + 10 + 20 + 40 + 80 + 160 s), then ten
    /// minutes without a mark, and so on: 24 in all. One more comes from an interface that has just started.
    // Covers FO-206.
    #[test]
    fn flapping_reports_cannot_flap_the_marks(
        seed in prop::collection::vec((any::<bool>(), 0u64..30, 0u64..30, 0u64..30, 0u64..200), 20..200),
    ) {
        let mut p = Pair::new();
        let mut beats = 0;
        let mut flips = 0;
        let mut was_down = false;

        for (carrier, received, partner_received, unanswered, quiet) in seed.iter().cycle() {
            p.carrier(1, *carrier);
            p.beat(Some((*received, 0)), Some((*partner_received, *unanswered)));
            for _ in 0..*quiet {
                p.beat(None, None);
            }
            beats += 1 + quiet;
            let is_down = p.reason("fe-a").is_some();
            flips += usize::from(is_down && !was_down);
            was_down = is_down;
            if beats >= 18_000 {
                break;
            }
        }

        prop_assert!(flips <= 25, "{flips} marks in an hour");
    }
}
