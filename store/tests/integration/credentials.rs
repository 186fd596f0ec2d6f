//! Join tokens, renewal and revocation in the store.

use super::ca::{TestCa, write};
use super::cluster::{Cluster, TIMEOUT, network, until};
use leasehold_proto::v1;
use leasehold_proto_grpc::forward::Credential;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::process::unix_ms;
use leasehold_proto_grpc::services::credentials_client::CredentialsClient;
use leasehold_proto_grpc::signer::{Signer, new_key, signing_request};
use leasehold_proto_grpc::tls::{
    self, ExpectedServer, Material, Security, TlsFiles, certificate_info,
};
use leasehold_proto_grpc::token::{Token, sha256};
use leasehold_store::{RestoreFrom, export};
use leasehold_store_raft::rocks::DiskLimits;
use rcgen::KeyPair;
use tonic::transport::Channel;
use tonic::{Response, Status};

const HOUR: i64 = 3600;

/// The nodes share a directory, and therefore the signer's file.
async fn start() -> (Cluster, String) {
    let ca = TestCa::new();
    let request = v1::InstallSignerRequest {
        signer: ca.signer(),
        ..Default::default()
    };
    let cluster = Cluster::start(Some(ca)).await;
    cluster.apply_network(network()).await;
    admin(&cluster, async |mut store| {
        store.install_signer(request.clone()).await
    })
    .await;
    (cluster, request.signer)
}

pub(crate) async fn admin<T>(
    cluster: &Cluster,
    call: impl AsyncFn(CredentialsClient<Channel>) -> Result<Response<T>, Status>,
) -> T {
    cluster
        .admin(async |_| {
            call(CredentialsClient::new(cluster.channel(
                &cluster.leader().await,
                Role::Admin,
                "root",
            )))
            .await
        })
        .await
}

async fn token(cluster: &Cluster, role: &str, name: &str) -> Token {
    let request = v1::CreateTokenRequest {
        role: role.into(),
        name: name.into(),
        ttl_secs: 600,
        uses: 1,
        certificate_secs: 3600,
        ..Default::default()
    };
    admin(cluster, async |mut store| {
        store.create_token(request.clone()).await
    })
    .await
    .token
    .parse()
    .unwrap()
}

async fn join(token: &Token, name: &str, key: &KeyPair) -> Result<v1::Joined, Status> {
    let csr = signing_request(key).unwrap();
    let role = token.role.to_string();
    let address = "[::1]:1".to_owned();
    let request = v1::JoinRequest {
        role,
        name: name.into(),
        viewer_csr: csr.clone(),
        csr,
        address,
        ..Default::default()
    };
    tls::join(token, request).await
}

async fn expect_refusal(token: &Token, name: &str, why: &str) {
    let status = join(token, name, &new_key().unwrap()).await.unwrap_err();
    assert!(status.message().contains(why), "{status}");
}

fn save(cluster: &Cluster, label: &str, certificate: &str, key: &KeyPair) -> TlsFiles {
    let files = cluster
        .ca
        .as_ref()
        .unwrap()
        .issue("berlin", Role::Viewer, label);
    write(&files.cert, certificate);
    write(&files.key, &key.serialize_pem());
    files
}

/// Replaces a certificate with one that was signed `secs` ago for an hour.
fn age(files: &TlsFiles, signer: &str, secs: i64) {
    let material = Material::load(files).unwrap();
    let old = certificate_info(&material.certificates()[0]).unwrap();
    let then = (unix_ms() / 1000).cast_signed() - secs;
    let signer = Signer::parse(signer, material.cas()).unwrap();
    write(
        &files.cert,
        &signer
            .sign(
                &old.identity,
                &old.hosts,
                &old.public_key,
                &old.origin,
                then,
                HOUR,
            )
            .unwrap(),
    );
}

fn client(cluster: &Cluster, node: &str, files: &TlsFiles) -> CredentialsClient<Channel> {
    let security = Security::open(files.clone()).unwrap();
    CredentialsClient::new(
        tls::channel(
            &cluster.address(node),
            &security,
            ExpectedServer::any_store("berlin"),
        )
        .unwrap(),
    )
}

async fn renew(cluster: &Cluster, node: &str, files: &TlsFiles) -> v1::RenewAnswer {
    client(cluster, node, files)
        .renew(v1::RenewRequest {})
        .await
        .unwrap()
        .into_inner()
}

async fn until_revoked(mut client: CredentialsClient<Channel>) {
    let refused = async {
        while !client
            .renew(v1::RenewRequest {})
            .await
            .is_err_and(|status| status.message().contains("revoked"))
        {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, refused).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_token_is_used_once_despite_races_elections_and_restores() {
    let (mut cluster, signer) = start().await;
    let first = token(&cluster, "frontend", "").await;
    let spare = token(&cluster, "admin", "").await;
    let store = token(&cluster, "store", "").await;
    for (token, name) in [(&first, "fe-a"), (&spare, "root"), (&store, "s1")] {
        expect_refusal(token, name, "is taken").await;
    }
    let leader = cluster.leader().await;
    expect_refusal(&token(&cluster, "store", &leader).await, "", "is running").await;
    let request = v1::RevokeCertificatesRequest {
        role: "operator".into(),
        name: "fe-a".into(),
    };
    let revoke = async |mut store: CredentialsClient<Channel>| match store
        .revoke_certificates(request.clone())
        .await
    {
        Err(status) if status.code() == tonic::Code::NotFound => {
            Ok(Response::new(status.message().to_owned()))
        }
        other => other.map(|_| Response::new(String::new())),
    };
    assert!(admin(&cluster, revoke).await.contains("--role frontend"));
    expect_refusal(
        &Token {
            role: Role::Admin,
            ..first.clone()
        },
        "",
        "role frontend",
    )
    .await;
    let request = v1::RevokeTokenRequest { id: store.id() };
    admin(&cluster, async |mut store| {
        store.revoke_token(request.clone()).await
    })
    .await;
    expect_refusal(&store, "", "revoked").await;

    let keys = [(); 4].map(|()| new_key().unwrap());
    let results = futures::future::join_all(keys.iter().map(|key| join(&first, "", key))).await;
    assert_eq!(results.iter().flatten().count(), 1);
    let winner = &keys[results.iter().position(Result::is_ok).unwrap()];
    cluster.kill(&cluster.leader().await).await;
    let leader = cluster.leader().await;
    let as_api_token =
        cluster.running[&leader].authenticate()(Credential::Token(sha256(&spare.secret))).await;
    assert_eq!(
        as_api_token.unwrap_err().code(),
        tonic::Code::Unauthenticated
    );
    let retried = join(&first, "", winner).await.unwrap();
    assert_eq!(
        (retried.name.as_str(), retried.signer.as_str()),
        ("fe-c", "")
    );
    expect_refusal(&first, "fe-c", "already been used").await;
    let audit = cluster
        .admin(async |mut store| store.list_audit(v1::ListAuditRequest::default()).await)
        .await;
    let mut records = audit.records.into_iter().filter_map(|info| info.record);
    assert!(records.any(|record| record.name == first.id() && record.subject == "frontend fe-c"));

    while let Some((_, node)) = cluster.running.pop_first() {
        node.shutdown().await;
    }
    let file = cluster.dir.path().join("export");
    export::export(
        &cluster.dir.path().join(leader),
        &DiskLimits::default(),
        &file,
    )
    .unwrap();
    let bytes = std::fs::read(&file).unwrap();
    let contains = |part: &[u8]| bytes.windows(part.len()).any(|window| window == part);
    assert!(contains(spare.id().as_bytes()) && !contains(&spare.secret));
    assert!(
        !signer
            .lines()
            .filter(|line| line.len() > 16)
            .any(|line| contains(line.as_bytes()))
    );
    let restored = Cluster::start_from(
        cluster.ca.take(),
        Some(RestoreFrom {
            file,
            ..Default::default()
        }),
    )
    .await;
    expect_refusal(
        &Token {
            store: vec![restored.address("s1")],
            ..spare
        },
        "",
        "unknown",
    )
    .await;
    restored.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn revocation_covers_earlier_and_later_certificates() {
    let (cluster, signer) = start().await;
    let ca = cluster.ca.as_ref().unwrap();
    let key = new_key().unwrap();
    let offline = ca.issue("berlin", Role::Frontend, "fe-a");
    let named = token(&cluster, "frontend", "fe-a").await;
    expect_refusal(&named, "fe-b", "name fe-a").await;
    let joined = join(&named, "", &key).await.unwrap();
    until_revoked(client(&cluster, "s1", &offline)).await;

    let files = save(&cluster, "joined", &joined.certificate, &key);
    assert_eq!(
        renew(&cluster, "s2", &files).await.certificate,
        "",
        "not due yet"
    );
    age(&files, &signer, HOUR / 2);
    let renewed = save(
        &cluster,
        "renewed",
        &renew(&cluster, "s2", &files).await.certificate,
        &key,
    );
    let viewer = save(&cluster, "viewer", &joined.viewer_certificate, &key);
    let mut open = [("s1", files), ("s2", renewed), ("s3", viewer)]
        .map(|(node, files)| client(&cluster, node, &files));
    for client in &mut open {
        client.renew(v1::RenewRequest {}).await.unwrap();
    }
    let request = v1::RevokeCertificatesRequest {
        role: "frontend".into(),
        name: "fe-a".into(),
    };
    admin(&cluster, async |mut store| {
        store.revoke_certificates(request.clone()).await
    })
    .await;
    futures::future::join_all(open.map(until_revoked)).await;
    assert!(
        join(&named, "", &key).await.is_err(),
        "a retry must not undo a revocation"
    );
    let again = join(&token(&cluster, "frontend", "fe-a").await, "", &key)
        .await
        .unwrap();
    renew(
        &cluster,
        &cluster.leader().await,
        &save(&cluster, "again", &again.certificate, &key),
    )
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn members_renew_without_quorum() {
    let (mut cluster, signer) = start().await;
    let last = cluster.leader().await;
    for name in ["s1", "s2", "s3"].into_iter().filter(|name| *name != last) {
        cluster.kill(name).await;
    }
    let ca = cluster.ca.as_ref().unwrap();
    let own = ca.issue("berlin", Role::Store, &last);
    age(&own, &signer, 100 * HOUR);
    let is_valid =
        || Material::load(&own).unwrap().not_after_unix_secs() > (unix_ms() / 1000).cast_signed();
    until("the node to renew its expired certificate", is_valid).await;
    for (role, name, is_member) in [
        (Role::Frontend, "fe-a", true),
        (Role::Frontend, "fe-x", false),
        (Role::Store, "s9", false),
    ] {
        let files = ca.issue("berlin", role, name);
        age(&files, &signer, HOUR / 2);
        let answer = renew(&cluster, &last, &files).await;
        assert_eq!(
            (!answer.certificate.is_empty(), answer.refusal.is_empty()),
            (is_member, is_member),
            "{name}"
        );
    }
    cluster.stop().await;
}
