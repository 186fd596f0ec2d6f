//! Tests of `Admin.Trace` over gRPC: delivery to frontends, events returned to the caller, and termination.

use super::ca::TestCa;
use super::cluster::{Cluster, network, redirect_address};
use super::frontend::Frontend;
use leasehold_model::session::ToStore;
use leasehold_proto::trace::TraceReport;
use leasehold_proto::v1;
use leasehold_proto::v1::trace_answer::Body;
use leasehold_proto::v1::traced_client::Client;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::services::admin_client::AdminClient;
use tonic::{Code, Streaming};

fn request(client: Client, span_ms: u64) -> v1::TraceRequest {
    v1::TraceRequest {
        client: Some(v1::TracedClient {
            client: Some(client),
        }),
        span_ms,
    }
}

fn long_request(client: u8) -> v1::TraceRequest {
    request(Client::Duid(vec![0, 1, client]), 600_000)
}

async fn start_trace(cluster: &Cluster, client: u8) -> Streaming<v1::TraceAnswer> {
    cluster
        .admin(async |mut admin| admin.trace(long_request(client)).await)
        .await
}

async fn next(stream: &mut Streaming<v1::TraceAnswer>) -> Body {
    stream
        .message()
        .await
        .unwrap()
        .expect("the trace is still running")
        .body
        .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn trace_streams_frontend_events_until_caller_disconnects() {
    let cluster = Cluster::start(None).await;
    cluster.apply_network(network()).await;
    let mut a = Frontend::new("fe-a");
    let mut b = Frontend::new("fe-b");
    a.ready(&cluster).await;

    let mut caller = start_trace(&cluster, 7).await;
    let Body::Started(started) = next(&mut caller).await else {
        panic!("trace did not start")
    };
    assert_eq!(
        (started.node, started.frontends),
        (cluster.leader().await, vec!["fe-a".to_owned()])
    );

    a.until(&cluster, "the trace", |f| f.traces.len() == 1)
        .await;
    b.until(&cluster, "the trace, connecting later", |f| {
        f.traces.len() == 1
    })
    .await;

    let id = a.traces[0].id;
    let seen = v1::TraceEvent {
        traces: vec![id],
        number: 3,
        text: "why".into(),
        ..Default::default()
    };
    let report = TraceReport {
        in_force: vec![id],
        dropped: 2,
        events: vec![seen.clone()],
    };
    b.send_message(&ToStore::Trace(report)).await;
    assert!(matches!(next(&mut caller).await, Body::Listening(l) if l.frontend == "fe-b"));
    assert_eq!(
        next(&mut caller).await,
        Body::Event(v1::TraceEvent {
            frontend: "fe-b".into(),
            ..seen
        })
    );
    assert!(
        matches!(next(&mut caller).await, Body::Dropped(d) if (d.by.as_str(), d.events) == ("fe-b", 2))
    );

    drop(caller);
    a.until(&cluster, "the withdrawal", |f| f.traces.is_empty())
        .await;
    b.until(&cluster, "the withdrawal", |f| f.traces.is_empty())
        .await;

    // A trace ends when its duration has elapsed.
    let short = request(Client::Peer(vec![0; 16]), 1);
    let mut caller = cluster
        .admin(async |mut admin| admin.trace(short.clone()).await)
        .await;
    while caller.message().await.unwrap().is_some() {}

    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn sec_trace_is_authorised_bounded_and_leader_only() {
    let cluster = Cluster::start(Some(TestCa::new())).await;
    let leader = cluster.leader().await;
    let mut unauthorised = AdminClient::new(cluster.channel(&leader, Role::Frontend, "fe-a"));
    assert_eq!(
        unauthorised
            .trace(long_request(1))
            .await
            .unwrap_err()
            .code(),
        Code::PermissionDenied
    );
    let mut admin = cluster.admin_at(&leader);
    for invalid in [
        v1::TraceRequest {
            client: None,
            span_ms: 1,
        },
        request(Client::Duid(vec![1]), 1000),
        request(Client::Duid(vec![0, 1, 2]), 0),
        request(Client::Duid(vec![0, 1, 2]), 25 * 3_600_000),
    ] {
        assert_eq!(
            admin.trace(invalid).await.unwrap_err().code(),
            Code::InvalidArgument
        );
    }
    let follower = cluster
        .nodes
        .iter()
        .find(|n| n.name != leader)
        .unwrap()
        .name
        .clone();
    let refused = cluster
        .admin_at(&follower)
        .trace(long_request(1))
        .await
        .unwrap_err();
    assert_eq!(redirect_address(&refused), Some(cluster.address(&leader)));
    let mut callers = Vec::new();
    let mut viewer = AdminClient::new(cluster.channel(&leader, Role::Viewer, "eve"));
    for client in 0..8 {
        callers.push(
            viewer
                .trace(long_request(client))
                .await
                .unwrap()
                .into_inner(),
        );
    }
    assert_eq!(
        admin.trace(long_request(9)).await.unwrap_err().code(),
        Code::ResourceExhausted
    );
    callers.pop();
    // The trace ends once the node notices that its stream has closed.
    let again = loop {
        match admin.trace(long_request(9)).await {
            Ok(stream) => break stream.into_inner(),
            Err(status) => assert_eq!(status.code(), Code::ResourceExhausted),
        }
        tokio::task::yield_now().await;
    };
    callers.push(again);
    // All traces end with the leader's term.
    let mut cluster = cluster;
    cluster.kill(&leader).await;
    for mut caller in callers {
        let ended = loop {
            match caller.message().await {
                Ok(Some(_)) => {}
                Ok(None) => panic!("trace ended without an error"),
                Err(status) => break status,
            }
        };
        assert!(
            matches!(
                ended.code(),
                Code::Unavailable | Code::Unknown | Code::Cancelled
            ),
            "{ended}"
        );
    }
    cluster.stop().await;
}
