//! Reconfigure, from the administrator's call to the frontends' streams.

use super::cluster::{Cluster, network};
use super::frontend::Frontend;
use leasehold_proto::reconfigure::{ReconfigureMessage, ReconfigureScope};
use leasehold_proto::v1;
use leasehold_proto::v1::reconfigure_request::Whom;
use tonic::Code;

// Covers SV-401, SV-405, SEC-07.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn reconfigure_reaches_frontends_without_leaking_the_secret() {
    let cluster = Cluster::start(None).await;
    let leader = cluster.leader().await;
    let mut admin = cluster.admin_at(&leader);
    let request = |target: Whom, message: v1::ReconfigureMessage| v1::ReconfigureRequest {
        whom: Some(target),
        message: message.into(),
    };
    cluster.apply_network(network()).await;
    let refused = admin
        .reconfigure(request(Whom::Everyone(true), v1::ReconfigureMessage::Renew))
        .await
        .unwrap_err();
    assert_eq!(
        refused.code(),
        Code::FailedPrecondition,
        "no client has a key: {}",
        refused.message()
    );

    let mut a = Frontend::new("fe-a");
    a.ready(&cluster).await;
    assert!(a.secret.is_none());
    let mut enabled = network();
    enabled.links[0].reconfigure = true;
    cluster.apply_network(enabled.clone()).await;
    a.until(&cluster, "the secret arrives on the stream", |f| {
        f.secret.is_some()
    })
    .await;
    // Another configuration does not change the secret.
    cluster
        .apply_network(v1::Network {
            legacy: true,
            ..enabled
        })
        .await;
    let mut b = Frontend::new("fe-b");
    b.ready(&cluster).await;
    assert_eq!(b.secret, a.secret, "the Welcome includes it");

    let first = admin
        .reconfigure(request(
            Whom::Link("lan".into()),
            v1::ReconfigureMessage::InformationRequest,
        ))
        .await;
    assert_eq!(
        first.unwrap().into_inner(),
        v1::ReconfigureAnswer {
            number: 1,
            leases: 0
        }
    );
    let second = admin
        .reconfigure(request(
            Whom::Duid(vec![0, 1, 2]),
            v1::ReconfigureMessage::Rebind,
        ))
        .await;
    assert_eq!(second.unwrap().into_inner().number, 2);
    for frontend in [&mut a, &mut b] {
        frontend
            .until(&cluster, "both requests", |f| f.reconfigures.len() == 2)
            .await;
        let [first, second] = &frontend.reconfigures[..] else {
            panic!("{:?}", frontend.reconfigures)
        };
        assert_eq!(first.message, ReconfigureMessage::InformationRequest);
        assert!(
            matches!(first.scope, ReconfigureScope::Link(_)),
            "{first:?}"
        );
        assert!(
            matches!(&second.scope, ReconfigureScope::Client(duid) if duid.as_bytes() == [0, 1, 2])
        );
        assert!(
            second.replay > first.replay && first.replay > 1 << 48,
            "incarnation 1: {first:?}"
        );
    }

    for (invalid, code) in [
        (
            request(Whom::Link("none".into()), v1::ReconfigureMessage::Renew),
            Code::NotFound,
        ),
        (
            request(Whom::Pool("none".into()), v1::ReconfigureMessage::Renew),
            Code::NotFound,
        ),
        (
            request(Whom::Duid(vec![0]), v1::ReconfigureMessage::Renew),
            Code::InvalidArgument,
        ),
        (
            request(Whom::Everyone(true), v1::ReconfigureMessage::Unspecified),
            Code::InvalidArgument,
        ),
        (
            v1::ReconfigureRequest {
                whom: None,
                message: 5,
            },
            Code::InvalidArgument,
        ),
    ] {
        let refused = admin.reconfigure(invalid.clone()).await.unwrap_err();
        assert_eq!(refused.code(), code, "{invalid:?}: {}", refused.message());
    }

    // The secret must not appear in any encoded admin response.
    let mut readable: Vec<u8> = Vec::new();
    let mut read = |bytes: Vec<u8>| readable.extend(bytes);
    use prost::Message;
    read(
        admin
            .status(v1::StatusRequest::default())
            .await
            .unwrap()
            .into_inner()
            .encode_to_vec(),
    );
    read(
        admin
            .show_network(v1::ShowNetworkRequest::default())
            .await
            .unwrap()
            .into_inner()
            .encode_to_vec(),
    );
    read(
        admin
            .list_events(v1::ListEventsRequest::default())
            .await
            .unwrap()
            .into_inner()
            .encode_to_vec(),
    );
    read(
        admin
            .list_frontends(v1::ListFrontendsRequest::default())
            .await
            .unwrap()
            .into_inner()
            .encode_to_vec(),
    );
    read(
        admin
            .list_pools(v1::ListPoolsRequest::default())
            .await
            .unwrap()
            .into_inner()
            .encode_to_vec(),
    );
    let secret = a.secret.clone().expect("the secret was received");
    assert!(
        readable.len() > 100
            && !readable
                .windows(8)
                .any(|bytes| bytes == &secret.expose()[..8])
    );
    cluster.stop().await;
}
