//! API tokens, console sessions, and calls that a store node forwards for them.

use super::ca::TestCa;
use super::cluster::{Cluster, TIMEOUT, network, redirect_address};
use super::credentials::admin;
use leasehold_proto::v1;
use leasehold_proto_grpc::forward::{Credential, StoreChannel};
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::services::admin_client::AdminClient;
use leasehold_proto_grpc::services::credentials_client::CredentialsClient;
use leasehold_store::{RestoreFrom, export};
use leasehold_store_raft::rocks::DiskLimits;
use tonic::{Code, Response, Status, Streaming};

fn request(role: Role, ttl_secs: u32) -> v1::CreateTokenRequest {
    v1::CreateTokenRequest {
        api: true,
        name: "netbox".into(),
        role: role.to_string(),
        ttl_secs,
        ..Default::default()
    }
}

/// Returns the token and its ID.
pub(crate) async fn create(cluster: &Cluster, role: Role) -> (Credential, String) {
    let created = admin(cluster, async |mut store| {
        store.create_token(request(role, 600)).await
    })
    .await;
    (
        Credential::token(&created.token).unwrap(),
        created.info.unwrap().id,
    )
}

/// Calls the leader on behalf of `caller`, retrying during elections.
async fn call<T>(
    cluster: &Cluster,
    caller: &Credential,
    rpc: impl AsyncFn(CredentialsClient<StoreChannel>) -> Result<Response<T>, Status>,
) -> Result<T, Code> {
    let attempt = async |_| match rpc(CredentialsClient::new(cluster.forward(
        &cluster.leader().await,
        Role::Store,
        caller,
    )))
    .await
    {
        Err(status)
            if status.code() == Code::Unavailable || redirect_address(&status).is_some() =>
        {
            Err(status)
        }
        result => Ok(Response::new(
            result
                .map(Response::into_inner)
                .map_err(|status| status.code()),
        )),
    };
    cluster.admin(attempt).await
}

async fn log_in(cluster: &Cluster, token: &Credential, ttl_secs: u32) -> Result<Credential, Code> {
    let request = v1::CreateSessionRequest { ttl_secs };
    let session = call(cluster, token, async |mut store| {
        store.create_session(request).await
    })
    .await?;
    Ok(Credential::token(&session.token).unwrap())
}

/// Checks each node without waiting for replication.
async fn assert_accepted(cluster: &Cluster, caller: &Credential, expected: bool) {
    for (name, node) in &cluster.running {
        let local = node.authenticate()(caller.clone()).await.err();
        let mut store = AdminClient::new(cluster.forward(name, Role::Store, caller));
        for error in [
            local,
            store.status(v1::StatusRequest { stale: true }).await.err(),
        ] {
            assert_eq!(
                error.as_ref().map(Status::code),
                (!expected).then_some(Code::Unauthenticated),
                "{name}: {error:?}"
            );
        }
    }
}

async fn watch_follower(
    cluster: &Cluster,
    caller: &Credential,
) -> Result<Streaming<v1::EventPiece>, Status> {
    let leader = cluster.leader().await;
    let follower = cluster
        .running
        .keys()
        .find(|name| **name != leader)
        .unwrap();
    let mut store = AdminClient::new(cluster.forward(follower, Role::Store, caller));
    store
        .watch_events(v1::WatchEventsRequest::default())
        .await
        .map(Response::into_inner)
}

async fn assert_ends(stream: Result<Streaming<v1::EventPiece>, Status>) {
    let read = async {
        let mut stream = stream?;
        while stream.message().await?.is_some() {}
        Ok::<_, Status>(())
    };
    let status = tokio::time::timeout(TIMEOUT, read)
        .await
        .unwrap()
        .unwrap_err();
    assert_eq!(status.code(), Code::Unauthenticated, "{status}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn credentials_end_on_every_node_and_stream() {
    let mut cluster = Cluster::start(Some(TestCa::new())).await;
    cluster.apply_network(network()).await;
    let (token, id) = create(&cluster, Role::Admin).await;
    assert_accepted(&cluster, &token, true).await;
    let valid = request(Role::Viewer, 60);
    for invalid in [
        request(Role::Store, 60),
        request(Role::Viewer, 0),
        v1::CreateTokenRequest {
            name: String::new(),
            ..valid.clone()
        },
        v1::CreateTokenRequest {
            uses: 1,
            ..valid.clone()
        },
    ] {
        let result = call(&cluster, &token, async |mut store| {
            store.create_token(invalid.clone()).await
        })
        .await;
        assert_eq!(result, Err(Code::InvalidArgument), "{invalid:?}");
    }

    // A session cannot extend itself. It ends by logout, by expiry, or with its token.
    let session = log_in(&cluster, &token, 0).await.unwrap();
    assert_eq!(
        log_in(&cluster, &session, 0).await,
        Err(Code::FailedPrecondition)
    );
    let result = call(&cluster, &session, async |mut store| {
        store.create_token(valid.clone()).await
    })
    .await;
    assert_eq!(result, Err(Code::PermissionDenied));
    let listed = admin(&cluster, async |mut store| {
        store.list_tokens(v1::ListTokensRequest::default()).await
    })
    .await;
    let principal = cluster.running["s1"].authenticate()(session.clone())
        .await
        .unwrap();
    let expiries: Vec<_> = listed
        .tokens
        .iter()
        .map(|token| token.expires_unix_secs)
        .collect();
    assert_eq!(expiries, [principal.expires_unix_secs]);
    let other = log_in(&cluster, &token, 0).await.unwrap();
    call(&cluster, &other, async |mut store| {
        store.delete_session(v1::DeleteSessionRequest {}).await
    })
    .await
    .unwrap();
    assert_accepted(&cluster, &other, false).await;
    assert_ends(watch_follower(&cluster, &log_in(&cluster, &token, 2).await.unwrap()).await).await;
    let stream = watch_follower(&cluster, &session).await.unwrap();
    let revoke = v1::RevokeTokenRequest { id: id.clone() };
    call(&cluster, &session, async |mut store| {
        store.revoke_token(revoke.clone()).await
    })
    .await
    .unwrap();
    assert_accepted(&cluster, &token, false).await;
    assert_accepted(&cluster, &session, false).await;
    assert_ends(Ok(stream)).await;

    let audit = cluster
        .admin(async |mut store| store.list_audit(v1::ListAuditRequest::default()).await)
        .await;
    let mut records = audit.records.into_iter().filter_map(|info| info.record);
    let record = records
        .find(|record| record.call == "Credentials/RevokeToken")
        .unwrap();
    assert_eq!(
        [
            record.role,
            record.name,
            record.token,
            record.certificate,
            record.from
        ],
        ["admin", "netbox", &id, "", "[::1]:9"]
    );

    let certificate = |role| {
        Credential::Certificate(
            cluster
                .security(role, "ben")
                .material()
                .unwrap()
                .certificates()
                .into(),
        )
    };
    assert_accepted(&cluster, &certificate(Role::Frontend), false).await;
    let stream = watch_follower(&cluster, &certificate(Role::Viewer))
        .await
        .unwrap();
    let revoke = v1::RevokeCertificatesRequest {
        role: "viewer".into(),
        name: "ben".into(),
    };
    admin(&cluster, async |mut store| {
        store.revoke_certificates(revoke.clone()).await
    })
    .await;
    assert_ends(Ok(stream)).await;

    // A token works without quorum, but not after a restore on new machines, which may have lost its revocation.
    let (kept, id) = create(&cluster, Role::Viewer).await;
    let last = cluster.leader().await;
    for name in ["s1", "s2", "s3"].into_iter().filter(|name| *name != last) {
        cluster.kill(name).await;
    }
    assert_accepted(&cluster, &kept, true).await;
    cluster.kill(&last).await;
    let file = cluster.dir.path().join("export");
    export::export(
        &cluster.dir.path().join(last),
        &DiskLimits::default(),
        &file,
    )
    .unwrap();
    assert!(String::from_utf8_lossy(&std::fs::read(&file).unwrap()).contains(&id));
    cluster.ca.as_ref().unwrap().lose_saved_credentials();
    let restored = Cluster::start_from(
        cluster.ca.take(),
        Some(RestoreFrom {
            file,
            ..Default::default()
        }),
    )
    .await;
    assert_eq!(
        log_in(&restored, &kept, 0).await,
        Err(Code::Unauthenticated)
    );
    restored.stop().await;
}
