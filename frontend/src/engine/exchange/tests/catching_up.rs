//! A frontend that was away reads what its partner did before it gives a first lease.

use super::fixed::{host, reserve};
use super::lab::{ADDRESSES, LAN, SERVER_DUID, checked, network, prefix};
use super::message::{DUID, relayed};
use super::{Lab, Msg};
use crate::codec::wire::{msg, opt};
use leasehold_proto::host::{Access, FixedBounds, Host, HostEvent, Reservation};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::session::{StoreEvent, ToStore};
use leasehold_proto::words::{IaKind, LogIndex, PoolId};
use std::time::Duration;

const OWN: &str = "2001:db8:1::1010";
const PARTNERS: &str = "2001:db8:1::1810";

fn request() -> Msg {
    Msg::request().na(1, &[OWN])
}

fn stand_still(lab: &mut Lab, ms: u64) {
    lab.now = lab.now + Duration::from_millis(ms);
    lab.engine.woke(lab.now);
}

fn gets_the_partners_lease(mut lab: Lab) {
    lab.lease(PARTNERS, DUID, 1, LeaseState::Active);
    let replies = lab.commit();
    assert_eq!((replies.len(), replies[0].na().one()), (1, prefix(PARTNERS)));
}

#[test]
fn a_request_that_waited_while_the_process_stood_still_gets_no_second_lease() {
    let mut lab = Lab::new();
    stand_still(&mut lab, 2000);
    assert!(lab.send(request()).is_none());
    gets_the_partners_lease(lab);
}

#[test]
fn a_request_that_the_partner_answered_just_before_the_link_came_back_gets_no_second_lease() {
    let mut lab = Lab::new();
    lab.service("fe-a", true, &[LAN], None);
    lab.commit();
    assert!(lab.send(request()).is_none());
    assert!(lab.liveness("fe-a", true).is_empty());
    gets_the_partners_lease(lab);
}

#[test]
fn a_request_that_the_partner_answered_just_before_this_frontend_came_back_gets_no_second_lease() {
    let mut lab = Lab::new();
    lab.liveness("fe-a", false);
    lab.commit();
    assert!(lab.send(request()).is_none());
    assert!(lab.liveness("fe-a", true).is_empty());
    // The partner's commit may come after this frontend's own, and after other news.
    assert!(lab.commit().is_empty() && lab.wait(40).is_empty());
    assert!(lab.service("fe-b", true, &[], Some(&[])).is_empty());
    lab.lease(PARTNERS, DUID, 1, LeaseState::Active);
    assert!(lab.wait(2000).is_empty());
    assert_eq!(lab.send(request()).expect("a Reply to the next copy").na().one(), prefix(PARTNERS));
}

#[test]
fn a_request_that_comes_with_the_clients_is_answered_if_the_partner_gives_no_sign() {
    let mut lab = Lab::new();
    lab.service("fe-a", false, &[], None);
    lab.commit();
    lab.liveness("fe-a", true);
    assert!(lab.send(request()).is_none() && lab.commit().is_empty());
    assert_eq!(lab.wait(200)[0].na().one(), prefix(OWN));
}

#[test]
fn a_short_delay_and_a_known_client_wait_for_nothing() {
    let mut lab = Lab::new();
    stand_still(&mut lab, 600);
    assert_eq!(lab.send(request()).expect("a Reply").na().one(), prefix(OWN));
    stand_still(&mut lab, 2000);
    assert_eq!(lab.send(Msg::renew().na(1, &[OWN])).expect("a Reply").na().one(), prefix(OWN));
}

#[test]
fn fo_904_a_silent_store_holds_clients_up_for_300_ms_and_no_reply_is_lost() {
    let mut lab = Lab::with_parked("fe-a", network(), 4096);
    stand_still(&mut lab, 2000);
    for client in 0..300_u16 {
        let duid = [DUID, &client.to_be_bytes()].concat();
        assert!(lab.send(Msg::bare(msg::REQUEST).client(&duid).server(SERVER_DUID).na(1, &[])).is_none());
    }
    assert!(lab.wait(299).is_empty());
    // A batch of replies is bounded, so they leave in several turns.
    assert_eq!((lab.wait(1).len(), lab.wait(1).len()), (256, 44));
}

#[test]
fn a_step_of_the_clock_hands_clients_over_only_if_the_store_is_slow() {
    let gives_up = |lab: &Lab| lab.to_store.iter().any(|m| matches!(m, ToStore::Heartbeat(h) if !h.serving));
    let mut lab = Lab::new();
    lab.engine.clock_jumped(lab.now);
    assert!(lab.send(request()).is_none());
    lab.wait(250);
    assert!(!gives_up(&lab));
    assert_eq!(lab.commit()[0].na().one(), prefix(OWN));
    lab.engine.clock_jumped(lab.now);
    lab.wait(300);
    assert!(gives_up(&lab));
}

#[test]
fn a_sign_that_came_while_the_process_stood_still_is_read_first() {
    let mut lab = Lab::new();
    assert!(lab.send(Msg::request().na(1, &[PARTNERS]).elapsed_ms(1500)).is_none());
    stand_still(&mut lab, 1000);
    assert!(lab.wait(0).is_empty());
    gets_the_partners_lease(lab);
}

#[test]
fn the_renewal_of_a_fixed_lease_does_not_wait() {
    let mut lab = Lab::new();
    let host = host(DUID, &[OWN]);
    reserve(&mut lab, &host, &Access::Open);
    let reservation = Reservation {
        prefix: prefix(OWN),
        host: Some(Host::try_from(&host).unwrap().key),
        access: Access::Open,
        since: LogIndex(5),
        bounds: FixedBounds::from_wire(100_000, 4000),
        lease: Some(lab.lease_record(prefix(OWN), PoolId(0), IaKind::Na, DUID, 1, LeaseState::Active).into()),
    };
    lab.event(StoreEvent::Host(HostEvent::Reservation(reservation.into())));
    lab.commit();
    stand_still(&mut lab, 2000);
    assert_eq!(lab.send(Msg::renew().na(1, &[OWN])).expect("a Reply").na().one(), prefix(OWN));
}

#[test]
fn nothing_is_offered_before_the_partner_can_know_that_this_frontend_is_back() {
    let mut lab = Lab::new();
    stand_still(&mut lab, 2000);
    assert!(lab.send(Msg::solicit().na(1, &[OWN])).is_none());
    assert_eq!(lab.commit()[0].na().one(), prefix(OWN));
}

#[test]
fn a_message_that_came_again_is_not_left_to_the_partner_once_more() {
    let mut lab = Lab::with("fe-b", network());
    assert!(lab.send(Msg::solicit().na(1, &[])).is_none());
    stand_still(&mut lab, 1000);
    assert!(lab.send(Msg::solicit().na(1, &[])).is_none());
    assert_eq!(lab.commit().len(), 1);
}

#[test]
fn a_message_whose_link_gets_another_number_while_it_waits_is_answered_once() {
    let mut lab = Lab::new();
    stand_still(&mut lab, 2000);
    let request = Msg::request().na(1, &[PARTNERS]).elapsed_ms(1500);
    assert!(lab.send_relayed(&relayed("2001:db8:1::1", &[], request)).is_none());
    let mut wire = network();
    wire.version = 2;
    (wire.links[0].id, wire.links[1].id) = (7, 8);
    lab.event(StoreEvent::Network(checked(wire)));
    let mut answers = lab.commit().len();
    assert_eq!(lab.engine.status(lab.now).parked_messages, 1, "it waits for a sign");
    for _ in 0..30 {
        answers += lab.wait(100).len();
    }
    assert_eq!((answers, lab.engine.status(lab.now).parked_messages), (1, 0));
}

#[test]
fn a_frontend_that_comes_back_reads_what_it_missed_before_it_withdraws_a_lease() {
    let (mut lab, fixed) = (Lab::new(), "2001:db8:1::90");
    lab.commit();
    lab.engine.disconnected(lab.now);
    assert!(lab.send(Msg::renew().na(1, &[fixed])).is_none());
    assert!(lab.resume().is_empty() && lab.liveness("fe-b", false).is_empty());
    reserve(&mut lab, &host(DUID, &[fixed]), &Access::Open);
    let replies = lab.commit();
    assert_eq!((replies.len(), replies[0].na().one()), (1, prefix(fixed)));
}

#[test]
fn cut_off_a_frontend_leaves_a_first_copy_to_its_partner_if_that_may_know_more() {
    let added = "2001:db8:77::1";
    let messages: [&dyn Fn() -> Msg; 4] = [
        &|| Msg::renew().na(1, &[OWN]).na(2, &[PARTNERS]),
        &|| Msg::bare(msg::REBIND).client(DUID).na(1, &[OWN]).na(2, &[PARTNERS]),
        &|| Msg::bare(msg::CONFIRM).client(DUID).na(1, &[added]),
        &|| Msg::request().xid([7, 7, 7]).na(1, &[added]),
    ];
    // Some clients always say that no time has passed.
    for ((number, message), elapsed) in messages.into_iter().enumerate().flat_map(|m| [(m, 1000), (m, 0)]) {
        let mut lab = Lab::new();
        lab.send(request()).expect("a Reply");
        lab.engine.disconnected(lab.now);
        assert!(lab.send(message()).is_none() && lab.wait(1000).is_empty(), "message {number}");
        assert!(
            lab.send(if elapsed > 0 { message().elapsed_ms(elapsed) } else { message() }).is_some(),
            "message {number}, sent again"
        );
        assert!(lab.wait(2000).is_empty(), "message {number} is answered once");
    }
}

#[test]
fn cut_off_a_frontend_leaves_first_copies_however_many_there_are() {
    let mut lab = Lab::new();
    lab.engine.disconnected(lab.now);
    for client in 0..17_000_u16 {
        let duid = [DUID, &client.to_be_bytes()].concat();
        assert!(
            lab.send(Msg::bare(msg::CONFIRM).client(&duid).na(1, &["2001:db8:77::1"])).is_none(),
            "{client}"
        );
    }
    let confirm = || Msg::bare(msg::CONFIRM).client(DUID).na(1, &["2001:db8:77::1"]);
    assert!(lab.send(confirm()).is_none() && lab.wait(1000).is_empty());
    assert!(lab.send(confirm()).is_some(), "the second copy of a client whose Elapsed Time stays 0");
}

/// The partner was cut off from the store and served the client. This frontend reads of that after its socket.
#[test]
fn what_a_cut_off_partner_served_while_the_process_stood_still_is_left_to_it() {
    for (rapid_commit, loses_connection) in [(false, false), (true, false), (false, true)] {
        let mut wire = network();
        wire.links[0].rapid_commit = true;
        let mut lab = Lab::with("fe-a", wire);
        lab.range(ADDRESSES, 8, Some("fe-b"), false);
        stand_still(&mut lab, 2000);
        let solicit = Msg::solicit().na(1, &[]);
        assert!(lab.send(if rapid_commit { solicit.opt(opt::RAPID_COMMIT, &[]) } else { solicit }).is_none());
        assert!(lab.send(Msg::request().na(1, &[PARTNERS])).is_none());
        let mut answers = Vec::new();
        if loses_connection {
            lab.engine.disconnected(lab.now);
            answers.extend(lab.resume());
        }
        answers.extend(lab.liveness("fe-b", false));
        answers.extend(lab.commit());
        answers.extend(lab.wait(2000));
        assert_eq!(answers.len(), 0, "{rapid_commit} {loses_connection}");
        lab.wait(5000);
        assert!(
            lab.send(Msg::request().na(1, &[PARTNERS]).elapsed_ms(7000)).is_some(),
            "the partner is dead"
        );
    }
}
