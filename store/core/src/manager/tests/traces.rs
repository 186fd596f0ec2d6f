//! Distribution of traces, routing of their events, and their limits.

use super::world::{World, id, name};
use crate::manager::{TraceId, TraceOutput, TraceRefusal};
use leasehold_model::session::{FromStore, ToStore};
use leasehold_proto::trace::{TRACES_MAX, TraceReport, TracedClient};
use leasehold_proto::v1;

fn client(n: u128) -> TracedClient {
    TracedClient::Peer(n)
}

/// Takes the trace lists sent to a connection, as ids.
fn sent_traces(w: &mut World, connection: u64) -> Vec<Vec<u64>> {
    let messages = w.take(id(connection));
    let lists = messages.iter().filter_map(|m| match m {
        FromStore::Traces(list) => Some(list.iter().map(|t| t.id).collect()),
        _ => None,
    });
    lists.collect()
}

fn event(traces: &[u64]) -> v1::TraceEvent {
    v1::TraceEvent {
        traces: traces.to_vec(),
        frontend: "somebody-else".into(),
        ..Default::default()
    }
}

fn report(w: &mut World, connection: u64, report: TraceReport) -> Vec<TraceOutput> {
    w.send(id(connection), ToStore::Trace(report));
    let mut out = Vec::new();
    w.hub.drain_trace_output(&mut out);
    out
}

#[test]
fn trace_start_and_end_reach_current_and_later_frontends() {
    let mut w = World::new();
    w.open(id(1), "fe-a");
    let one = w.hub.start_trace(client(1)).unwrap();
    w.collect();
    assert_eq!(sent_traces(&mut w, 1), [[one.0]]);
    w.hello(id(2), "fe-b", None);
    w.commit();
    assert_eq!(sent_traces(&mut w, 2), [[one.0]], "with its welcome");
    let two = w.hub.start_trace(client(2)).unwrap();
    w.collect();
    assert_eq!(sent_traces(&mut w, 1), [[one.0, two.0]]);
    assert_eq!(
        w.hub.connected().into_iter().collect::<Vec<_>>(),
        [name("fe-a"), name("fe-b")]
    );
    w.hub.end_trace(one);
    w.hub.end_trace(one);
    w.collect();
    assert_eq!(
        (sent_traces(&mut w, 1), sent_traces(&mut w, 2).pop()),
        (vec![vec![two.0]], Some(vec![two.0])),
        "once"
    );
    w.hub.end_trace(two);
    w.collect();
    assert_eq!(sent_traces(&mut w, 1), [[0; 0]]);
    // With no active trace, a new connection receives no trace list.
    w.hello(id(3), "fe-b", None);
    w.commit();
    assert!(sent_traces(&mut w, 3).is_empty());
    assert!(w.pending.is_empty(), "traces bypass the log");
}

#[test]
fn events_are_filtered_by_trace_and_labelled_by_connection() {
    let mut w = World::new();
    w.open(id(1), "fe-a");
    let one = w.hub.start_trace(client(1)).unwrap();
    let two = w.hub.start_trace(client(2)).unwrap();

    let active = vec![one.0, two.0, 99];
    let first = TraceReport {
        in_force: active.clone(),
        ..TraceReport::default()
    };
    let fe_a = || name("fe-a");
    assert_eq!(
        report(&mut w, 1, first.clone()),
        [
            TraceOutput::Listening(one, fe_a()),
            TraceOutput::Listening(two, fe_a())
        ]
    );
    assert_eq!(report(&mut w, 1, first.clone()), [], "reported once");

    let events = vec![event(&[one.0, 99]), event(&[99]), event(&[])];
    let output = report(
        &mut w,
        1,
        TraceReport {
            in_force: active.clone(),
            dropped: 5,
            events,
        },
    );
    let mut expected = event(&[one.0]);
    expected.frontend = "fe-a".into();
    assert_eq!(
        output,
        [
            TraceOutput::Event(Box::new(expected)),
            TraceOutput::Dropped(one, fe_a(), 5),
            TraceOutput::Dropped(two, fe_a(), 5)
        ]
    );

    let deduplicated = report(
        &mut w,
        1,
        TraceReport {
            events: vec![event(&[one.0; 500])],
            ..TraceReport::default()
        },
    );
    let [TraceOutput::Event(once)] = &deduplicated[..] else {
        panic!("{deduplicated:?}")
    };
    assert_eq!(once.traces, [one.0], "trace ids are deduplicated");

    let many = vec![event(&[one.0]); 300];
    let output = report(
        &mut w,
        1,
        TraceReport {
            in_force: vec![one.0],
            dropped: 0,
            events: many,
        },
    );
    assert_eq!(output.len(), 257);
    assert_eq!(output.last(), Some(&TraceOutput::Dropped(one, fe_a(), 44)));

    // After reconnecting, the frontend is reported as listening again.
    w.disconnect(id(1));
    w.open(id(2), "fe-a");
    assert_eq!(report(&mut w, 2, first).len(), 2);
}

#[test]
fn sec_traces_are_limited_leader_only_and_end_with_the_term() {
    let mut w = World::new();
    w.open(id(1), "fe-a");
    let ids: Vec<TraceId> = (0..TRACES_MAX as u128)
        .map(|n| w.hub.start_trace(client(n)).unwrap())
        .collect();
    assert_eq!(w.hub.start_trace(client(99)), Err(TraceRefusal::TooMany));
    w.hub.end_trace(ids[0]);
    assert!(w.hub.start_trace(client(99)).is_ok(), "one trace has ended");
    w.hub.become_follower(None);
    w.collect();
    assert_eq!(w.hub.start_trace(client(1)), Err(TraceRefusal::NotLeading));
    w.lead();
    let again = w.hub.start_trace(client(1)).unwrap();
    assert!(!ids.contains(&again), "a number is never used twice");
    w.hello(id(5), "fe-b", None);
    w.commit();
    assert_eq!(
        sent_traces(&mut w, 5),
        [[again.0]],
        "the previous term's traces have ended"
    );
}
