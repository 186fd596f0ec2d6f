//! Client traces: each message of the traced client, with the decision and its reason, and nothing about other
//! clients.

use super::fixture::{ADDRESSES, CLIENT, MULTICAST, network};
use super::message::{DUID, OTHER_DUID};
use super::{Fixture, Msg, relayed};
use crate::codec::wire::{msg, opt};
use leasehold_model::session::{FromStore, ToStore};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::trace::{TraceFilter, TraceReport, TracedClient};
use leasehold_proto::types::Duid;
use leasehold_proto::v1;

fn filter(id: u64, client: TracedClient) -> TraceFilter {
    TraceFilter { id, client }
}

fn duid(bytes: &[u8]) -> TracedClient {
    TracedClient::Duid(Duid::new(bytes).expect("a DUID"))
}

fn peer(text: &str) -> TracedClient {
    TracedClient::Peer(super::fixture::ip(text).to_bits())
}

/// Starts these traces.
fn traced(mut fx: Fixture, filters: Vec<TraceFilter>) -> Fixture {
    fx.apply(FromStore::Traces(filters));
    reports(&mut fx);
    fx
}

/// The trace reports since the last call.
fn reports(fx: &mut Fixture) -> Vec<TraceReport> {
    fx.drain();
    let (reports, others) = std::mem::take(&mut fx.to_store)
        .into_iter()
        .partition::<Vec<_>, _>(|message| matches!(message, ToStore::Trace(_)));
    fx.to_store = others;
    reports
        .into_iter()
        .filter_map(|m| {
            if let ToStore::Trace(report) = m {
                Some(report)
            } else {
                None
            }
        })
        .collect()
}

fn events(fx: &mut Fixture) -> Vec<v1::TraceEvent> {
    let events: Vec<v1::TraceEvent> = reports(fx)
        .into_iter()
        .flat_map(|report| report.events)
        .collect();
    let notes = events.iter().flat_map(|event| &event.notes);
    let with_rule_ids = notes
        .filter(|note| note.split([' ', ',', ':']).any(is_rule_id))
        .collect::<Vec<_>>();
    assert!(
        with_rule_ids.is_empty(),
        "operators do not know our rules by their ids: {with_rule_ids:?}"
    );
    events
}

/// Whether a word is the id of a rule, such as R7 or SEC-02.
fn is_rule_id(word: &str) -> bool {
    let (letters, digits) = word.split_at(
        word.find(|c: char| !c.is_ascii_uppercase())
            .unwrap_or(word.len()),
    );
    let digits = digits.strip_prefix('-').unwrap_or(digits);
    !letters.is_empty() && !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit())
}

fn single_event(fx: &mut Fixture) -> v1::TraceEvent {
    let mut events = events(fx);
    assert_eq!(events.len(), 1, "{events:?}");
    events.remove(0)
}

fn decision(event: &v1::TraceEvent) -> (&str, &str) {
    (&event.decision, &event.reason)
}

#[test]
fn traces_link_cause_leases_and_options() {
    let mut fx = traced(Fixture::new(), vec![filter(3, duid(DUID))]);
    fx.send(Msg::solicit().na(1, &[]).pd(2, &[]).oro(&[23, 24, 31]))
        .expect("an Advertise");
    let event = single_event(&mut fx);
    assert_eq!(
        (
            event.traces.as_slice(),
            event.number,
            event.occasion.as_str()
        ),
        (&[3][..], 1, "arrived")
    );
    assert_eq!((event.interface.as_str(), event.source.len()), ("eth0", 16));
    assert_eq!(
        (event.message.as_str(), event.duid.as_slice()),
        ("solicit", DUID)
    );
    assert_eq!(event.requested_options, [23, 24, 31]);
    assert_eq!(
        (event.link.as_str(), event.link_by.as_str()),
        ("lan", "interface")
    );
    assert_eq!(
        (event.relationship.as_str(), decision(&event)),
        ("r1", ("answered", "bucket"))
    );
    assert_eq!(
        (event.answer.as_str(), event.text.is_empty()),
        ("advertise", false)
    );
    assert!(event.cluster_ms_at_most > 0);
    let requested: Vec<_> = event.asked.iter().map(|ia| (ia.kind, ia.iaid)).collect();
    assert_eq!(requested, [(1, 1), (2, 2)]);
    let leases: Vec<_> = event.answered.iter().flat_map(|ia| &ia.leases).collect();
    let trace: Vec<_> = leases
        .iter()
        .map(|l| (l.pool.as_str(), l.what.as_str(), l.range.as_str()))
        .collect();
    assert_eq!(trace, [("a1", "offered", "own"), ("p1", "offered", "own")]);
    assert_eq!(
        (leases[0].preferred_secs, leases[0].valid_secs),
        (3000, 4000)
    );
    assert_eq!(
        (event.answered[0].t1_secs, event.answered[0].t2_secs),
        (1500, 2400)
    );
    assert_eq!(
        (event.options_sent.as_slice(), event.options_left_out.len()),
        (&[23, 24][..], 0)
    );
}

#[test]
fn traces_new_extended_withdrawn_and_released_leases() {
    let mut fx = traced(Fixture::new(), vec![filter(1, duid(DUID))]);
    let address = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    let what = |event: &v1::TraceEvent| event.answered[0].leases[0].what.clone();
    assert_eq!(what(&single_event(&mut fx)), "new");
    fx.commit();
    reports(&mut fx);
    fx.send(Msg::renew().na(1, &[&address])).expect("a Reply");
    let event = single_event(&mut fx);
    assert_eq!(
        (what(&event).as_str(), event.answer.as_str()),
        ("extended", "reply")
    );
    fx.send(Msg::renew().xid([7, 7, 7]).na(2, &["2001:db8:2::9"]))
        .expect("a Reply");
    let trace = single_event(&mut fx);
    let withdrawn = trace.answered[0]
        .leases
        .iter()
        .find(|l| l.what == "withdrawn")
        .expect("off link");
    assert_eq!((withdrawn.valid_secs, withdrawn.pool.as_str()), (0, ""));
    fx.send(Msg::to_server(msg::RELEASE).na(1, &[&address]))
        .expect("a Reply");
    let notes = single_event(&mut fx).notes;
    assert!(
        notes
            .iter()
            .any(|note| note.contains("changed from ACTIVE to RELEASED")),
        "{notes:?}"
    );
}

// Covers R5.
#[test]
fn traces_extension_on_behalf_of_partner() {
    let mut fx = traced(Fixture::new(), vec![filter(1, duid(DUID))]);
    fx.lease("2001:db8:1::1810", DUID, 1, LeaseState::Active);
    fx.send(Msg::renew().na(1, &["2001:db8:1::1810"]))
        .expect("a Reply");
    let event = single_event(&mut fx);
    assert_eq!(event.answered[0].leases[0].range, "fe-b");
    assert!(
        event
            .notes
            .iter()
            .any(|note| note.starts_with("2001:db8:1::1810 was extended on behalf of")),
        "{:?}",
        event.notes
    );
}

#[test]
fn traces_held_message_and_its_outcome() {
    let mut fx = traced(
        Fixture::with("fe-b", network()),
        vec![filter(1, duid(DUID))],
    );
    assert!(fx.send(Msg::solicit().na(1, &[])).is_none());
    let held = single_event(&mut fx);
    assert_eq!(decision(&held), ("kept", "partner"));
    assert!(
        held.text.contains("fe-a") && held.notes[0].starts_with("bucket "),
        "{held:?}"
    );
    assert_eq!(fx.liveness("fe-a", false).len(), 1);
    let answered = single_event(&mut fx);
    assert_eq!(
        (answered.follows, answered.occasion.as_str()),
        (held.number, "judged-anew")
    );
    assert_eq!(decision(&answered), ("answered", "partner_down"));
    // The same for a message that the partner answers.
    fx.liveness("fe-a", true);
    assert!(fx.send(Msg::solicit().xid([8, 8, 8]).na(1, &[])).is_none());
    let held = single_event(&mut fx);
    assert!(fx.wait(2000).is_empty());
    let dropped = single_event(&mut fx);
    assert_eq!(
        (dropped.follows, decision(&dropped)),
        (held.number, ("discarded", "not_ours"))
    );
    assert_eq!(dropped.occasion, "partner-had-two-seconds");
}

#[test]
fn traces_pending_reply_when_queued_and_when_sent() {
    let mut wire = network();
    wire.pools[0].commit_wait_ms = 200;
    let mut fx = Fixture::with("fe-a", wire);
    fx.commit();
    let mut fx = traced(fx, vec![filter(1, duid(DUID))]);
    assert!(fx.send(Msg::request().na(1, &[])).is_none());
    let pending = single_event(&mut fx);
    assert_eq!(
        (decision(&pending), pending.answered[0].leases.len()),
        (("kept", "commit"), 1)
    );
    assert_eq!(fx.wait(200).len(), 1);
    let sent = single_event(&mut fx);
    assert_eq!(
        (sent.follows, decision(&sent)),
        (pending.number, ("sent", "waited-out"))
    );
    assert_eq!((sent.traces, sent.duid.as_slice()), (vec![1], DUID));
}

#[test]
fn traces_waits_for_lookup_and_adoption() {
    let mut fx = Fixture::loading("fe-a", network());
    fx.commit();
    fx.grant(ADDRESSES, 0);
    let mut fx = traced(fx, vec![filter(1, duid(DUID))]);
    assert!(fx.send(Msg::renew().na(1, &["2001:db8:1::1810"])).is_none());
    assert_eq!(decision(&single_event(&mut fx)), ("kept", "look-up"));
    let mut fx = Fixture::new();
    fx.liveness("fe-b", false);
    let mut fx = traced(fx, vec![filter(1, duid(DUID))]);
    assert!(fx.send(Msg::renew().na(1, &["2001:db8:1::1c10"])).is_none());
    let event = single_event(&mut fx);
    assert_eq!(decision(&event), ("kept", "decision"));
    assert_eq!(
        event.text,
        "requesting adoption of 2001:db8:1::1c10 from the store"
    );
    let mut fx = traced(Fixture::new(), vec![filter(1, duid(DUID))]);
    assert!(
        fx.send(
            Msg::renew()
                .na(1, &["2001:db8:1::1810"])
                .na(2, &["2001:db8:1::1e10"])
        )
        .is_none()
    );
    let expected = "checking whether fe-b, which owns the range, assigned 2001:db8:1::1810; \
                 checking with the store whether any frontend could have assigned 2001:db8:1::1e10";
    assert_eq!(single_event(&mut fx).text, expected);
    assert!(fx.wait(2000).is_empty());
    assert_eq!(
        decision(&single_event(&mut fx)),
        ("discarded", "unrecorded_lease")
    );
}

#[test]
fn traces_discard_reason_and_matches_malformed_message_by_sender() {
    let mut fx = traced(
        Fixture::new(),
        vec![filter(1, duid(DUID)), filter(2, peer(CLIENT))],
    );
    assert!(
        fx.send(Msg::bare(msg::RENEW).client(DUID).na(1, &[]))
            .is_none()
    );
    let event = single_event(&mut fx);
    assert_eq!(
        (decision(&event), event.traces.as_slice()),
        (("discarded", "no_server_id"), &[1, 2][..])
    );
    assert_eq!(event.text, "the Server Identifier is missing");
    let mut cut = Msg::solicit().na(1, &[]).as_ref().to_vec();
    cut.pop();
    assert!(fx.send(&cut).is_none());
    let event = single_event(&mut fx);
    assert_eq!(
        (decision(&event), event.traces.as_slice()),
        (("discarded", "truncated_option"), &[2][..])
    );
    assert_eq!((event.message.as_str(), event.duid.len()), ("solicit", 0));
    assert!(fx.send([200, 1, 2, 3]).is_none());
    assert_eq!(single_event(&mut fx).message, "type 200");
    // A malformed relayed message is matched by its innermost peer-address.
    let whole = relayed("2001:db8:1::1", &[], Msg::solicit().na(1, &[]));
    fx.send_relayed(&whole).expect("a Relay-reply");
    let client = events(&mut fx)[0].relays[0].peer_address.clone();
    let client = TracedClient::Peer(u128::from_be_bytes(client.try_into().expect("16 bytes")));
    let mut fx = traced(fx, vec![filter(4, client)]);
    assert!(
        fx.send_relayed(&relayed("2001:db8:1::1", &[], &cut))
            .is_none()
    );
    assert_eq!(single_event(&mut fx).traces, [4]);
}

// Covers SV-152, SV-156.
#[test]
fn traces_relays_and_matches_link_layer_address() {
    let mac = [2, 0, 0x5e, 0x10, 0, 1];
    let mut fx = traced(
        Fixture::new(),
        vec![filter(1, TracedClient::LinkLayer(mac.to_vec()))],
    );
    let option = [&[0, 1][..], &mac].concat();
    let relay = [
        (opt::INTERFACE_ID, &b"\x1b[2J"[..]),
        (opt::CLIENT_LINKLAYER_ADDR, &option),
    ];
    fx.send_relayed(&relayed("2001:db8:1::1", &relay, Msg::solicit().na(1, &[])))
        .expect("a Relay-reply");
    let event = single_event(&mut fx);
    assert_eq!(
        (event.link_layer.as_slice(), event.link_by.as_str()),
        (&mac[..], "link-address")
    );
    assert_eq!(
        (event.relays.len(), event.relays[0].interface_id.as_slice()),
        (1, &b"\x1b[2J"[..])
    );
    assert_eq!(
        event.options_sent.len(),
        0,
        "codes of the client's message, not of the relay's"
    );
    let selected = relayed(
        "::",
        &[(opt::INTERFACE_ID, b"port-7"), relay[1]],
        Msg::solicit().na(1, &[]),
    );
    fx.send_relayed(&selected);
    let event = single_event(&mut fx);
    assert_eq!(
        (event.link.as_str(), event.link_by.as_str()),
        ("wan", "selector")
    );
    fx.send(Msg::solicit().xid([5, 5, 5]).na(1, &[]))
        .expect("an Advertise");
    assert!(
        events(&mut fx).is_empty(),
        "neither a relay nor the DUID has this address"
    );
    let mut fx = traced(
        Fixture::new(),
        vec![filter(1, TracedClient::LinkLayer(DUID[4..].to_vec()))],
    );
    fx.send(Msg::solicit().na(1, &[])).expect("an Advertise");
    assert_eq!(single_event(&mut fx).traces, [1], "the DUID holds it");
}

#[test]
fn no_events_without_matching_filter_or_connection() {
    let mut fx = Fixture::new();
    fx.send(Msg::solicit().na(1, &[])).expect("an Advertise");
    assert!(reports(&mut fx).is_empty(), "no active trace");
    fx.apply(FromStore::Traces(vec![filter(1, duid(OTHER_DUID))]));
    let acks = reports(&mut fx);
    assert_eq!(
        acks,
        [TraceReport {
            in_force: vec![1],
            ..TraceReport::default()
        }],
        "acknowledged once"
    );
    fx.send(Msg::solicit().xid([2, 2, 2]).na(1, &[]))
        .expect("an Advertise");
    assert!(reports(&mut fx).is_empty(), "another client");
    fx.apply(FromStore::Traces(vec![filter(1, duid(DUID))]));
    fx.apply(FromStore::Traces(vec![]));
    fx.to_store.clear();
    fx.send(Msg::solicit().xid([3, 3, 3]).na(1, &[]))
        .expect("an Advertise");
    assert!(reports(&mut fx).is_empty(), "withdrawn");
    fx.apply(FromStore::Traces(vec![filter(1, duid(DUID))]));
    fx.to_store.clear();
    fx.engine.disconnected(fx.now);
    fx.send(Msg::solicit().xid([4, 4, 4]).na(1, &[]))
        .expect("an Advertise");
    assert!(reports(&mut fx).is_empty(), "disconnected");
}

// Covers SEC-06.
#[test]
fn events_are_limited_and_drops_are_counted() {
    let mut fx = traced(Fixture::new(), vec![filter(1, duid(DUID))]);
    let flood = |fx: &mut Fixture, count: u16| {
        for n in 0..count {
            let [hi, lo] = n.to_be_bytes();
            fx.send(Msg::solicit().xid([1, hi, lo]).na(1, &[]));
        }
        let reports = reports(fx);
        (
            reports.iter().map(|r| r.events.len()).sum::<usize>(),
            reports.iter().map(|r| r.dropped).sum::<u64>(),
        )
    };
    assert_eq!(flood(&mut fx, 150), (100, 50));
    fx.wait(999);
    assert_eq!(flood(&mut fx, 1), (0, 1));
    fx.wait(1);
    assert_eq!(flood(&mut fx, 3), (3, 0), "the next second has room again");
    let filters = (1..=20).map(|id| filter(id, duid(DUID))).collect();
    let mut fx = traced(Fixture::new(), filters);
    fx.send(Msg::solicit().na(1, &[])).expect("an Advertise");
    assert_eq!(single_event(&mut fx).traces.len(), 8);
    // Long relay options are truncated.
    let long = vec![7; 1000];
    let mut fx = traced(fx, vec![filter(1, peer("fe80::c"))]);
    let bytes = relayed(
        "::",
        &[(opt::INTERFACE_ID, &long)],
        Msg::solicit().na(1, &[]),
    );
    fx.send_on(1, CLIENT, 546, MULTICAST, &bytes);
    assert_eq!(single_event(&mut fx).relays[0].interface_id.len(), 256);
}

// Covers SV-157, SEC-01.
#[test]
fn traces_classes_and_rate_limiting() {
    let mut wire = network();
    wire.classes = vec![v1::Class {
        name: "phones".into(),
        tests: vec![v1::ClientTest {
            field: v1::ClientField::Duid.into(),
            values: vec![DUID.to_vec()],
        }],
        ..v1::Class::default()
    }];
    let mut fx = traced(Fixture::with("fe-a", wire), vec![filter(1, duid(DUID))]);
    fx.send(Msg::solicit().na(1, &[])).expect("an Advertise");
    assert_eq!(single_event(&mut fx).notes, ["class phones"]);
    let answers = |n: u8| fx.send(Msg::solicit().xid([9, 9, n]).na(1, &[]));
    assert!(
        (0..90).map(answers).any(|answer| answer.is_none()),
        "its rate is bounded"
    );
    let last = events(&mut fx).pop().expect("the last of them");
    assert_eq!(decision(&last), ("discarded", "rate_limited"));
}

// Covers SV-157.
#[test]
fn traces_class_test_results_up_to_a_limit() {
    let class = |name: &str, test: &str| v1::Class {
        name: name.into(),
        test: test.into(),
        ..v1::Class::default()
    };
    let other = v1::ClientTest {
        field: v1::ClientField::UserClass.into(),
        values: vec![b"x".to_vec()],
    };
    let mut classes = vec![
        class("late", "pool('a1')"),
        class("asks", "known or pkt6.msgtype == 1"),
        v1::Class {
            tests: vec![other],
            ..class("keyed", "unknown")
        },
    ];
    let trace = |classes: &[v1::Class]| {
        let wire = v1::Network {
            classes: classes.to_vec(),
            ..network()
        };
        let mut fx = traced(Fixture::with("fe-a", wire), vec![filter(1, duid(DUID))]);
        fx.send(Msg::solicit().na(1, &[])).expect("an Advertise");
        single_event(&mut fx).tests
    };
    assert_eq!(
        trace(&classes),
        [
            "asks: yes, `known` is false; `pkt6.msgtype == 1` is true for 0x00000001",
            "keyed: no, its user_class matches none of the values",
            "late: yes, `pool('a1')` is true"
        ]
    );
    classes.extend((0..1000).map(|n| class(&format!("c{n}"), "known")));
    assert_eq!(
        trace(&classes).last().expect("traced"),
        "further classes are not shown"
    );
}

// Covers SV-305, SEC-02.
#[test]
fn traces_why_ia_is_refused() {
    let trace = |change: &dyn Fn(&mut v1::Network), message: Msg| {
        let mut wire = network();
        change(&mut wire);
        let mut fx = traced(Fixture::with("fe-a", wire), vec![filter(1, duid(DUID))]);
        fx.send(message).expect("an answer");
        events(&mut fx).pop().expect("traced").notes.join("; ")
    };
    let bound = |wire: &mut v1::Network| {
        wire.links[0].limits = Some(v1::Limits {
            leases_per_client: Some(1),
            ..v1::Limits::default()
        });
    };
    let notes = trace(&bound, Msg::request().na(1, &[]).na(2, &[]));
    assert!(notes.contains("IAID 2: the client, its port"), "{notes}");
    let no_prefixes = |wire: &mut v1::Network| {
        wire.pools.retain(|pool| pool.name != "p1");
        wire.relationships[0].pools.retain(|name| name != "p1");
    };
    let notes = trace(&no_prefixes, Msg::request().na(1, &[]).pd(2, &[]));
    assert!(notes.contains("IAID 2: no pool of this type"), "{notes}");
}

// Covers SEC-07.
#[test]
fn traces_option_codes_but_not_values() {
    let mut wire = network();
    wire.options
        .as_mut()
        .expect("options")
        .options
        .push(v1::DhcpOption {
            code: 17,
            data: [&[0, 0, 0, 9, 0, 1, 0, 9][..], b"swordfish"].concat(),
            forced: true,
        });
    let mut fx = traced(Fixture::with("fe-a", wire), vec![filter(1, duid(DUID))]);
    let answer = fx.send(Msg::solicit().na(1, &[])).expect("an Advertise");
    assert!(answer.option(17).is_some());
    let event = single_event(&mut fx);
    assert_eq!(event.options_sent, [17]);
    let written = format!("{event:?}");
    assert!(
        !written.contains("swordfish") && !written.contains("115, 119, 111"),
        "{written}"
    );
}
