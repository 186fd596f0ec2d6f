//! Calls every RPC with every role and compares the results with the table in the docs.

use super::api_tokens;
use super::ca::TestCa;
use super::cluster::{Cluster, network};
use leasehold_proto::v1;
use leasehold_proto_grpc::forward::{OnBehalfOf, StoreChannel};
use leasehold_proto_grpc::identity::Role;
use prost::Message;
use std::collections::BTreeMap;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Code, Request, Status};

const TABLE: &str = include_str!("../../../docs/reference/permissions.md");

/// The parts of a descriptor set needed to list the RPCs.
#[derive(Message)]
struct Files {
    #[prost(message, repeated, tag = "1")]
    files: Vec<File>,
}

#[derive(Message)]
struct File {
    #[prost(string, tag = "2")]
    package: String,
    #[prost(message, repeated, tag = "6")]
    services: Vec<Service>,
}

#[derive(Message)]
struct Service {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    methods: Vec<Method>,
}

#[derive(Message)]
struct Method {
    #[prost(string, tag = "1")]
    name: String,
}

/// Passes messages through as raw bytes.
#[derive(Debug, Default, Clone, Copy)]
struct RawCodec;

impl Codec for RawCodec {
    type Encode = Vec<u8>;
    type Decode = Vec<u8>;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for RawCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, item: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        bytes::BufMut::put_slice(buffer, &item);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, Status> {
        let mut bytes = vec![0; bytes::Buf::remaining(buffer)];
        bytes::Buf::copy_to_slice(buffer, &mut bytes);
        Ok(Some(bytes))
    }
}

/// Every call as `Service/Method`, with its path.
fn calls() -> BTreeMap<String, String> {
    let set = Files::decode(leasehold_proto::DESCRIPTORS).unwrap();
    let services = set
        .files
        .iter()
        .flat_map(|f| f.services.iter().map(move |s| (&f.package, s)));
    let methods = services.flat_map(|(package, s)| {
        s.methods.iter().map(move |m| {
            (
                format!("{}/{}", s.name, m.name),
                format!("/{package}.{}/{}", s.name, m.name),
            )
        })
    });
    methods.collect()
}

/// The table in the docs: the roles that may make each call.
fn table() -> BTreeMap<String, Vec<Role>> {
    let rows = TABLE
        .lines()
        .filter(|line| line.starts_with("| `") && line.contains("/"));
    let rows = rows.filter_map(|line| {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let [_, call, store, frontend, admin, operator, viewer, routes, _] = cells[..] else {
            return None;
        };
        let cells = [store, frontend, admin, operator, viewer, routes];
        let allowed = Role::ALL
            .into_iter()
            .zip(cells)
            .filter(|(_, cell)| *cell == "yes")
            .map(|(role, _)| role);
        Some((call.trim_matches('`').to_owned(), allowed.collect()))
    });
    rows.collect()
}

fn direct(cluster: &Cluster, node: &str, role: Role) -> StoreChannel {
    // The store knows a caller of this name, so only the role decides.
    let name = match role {
        Role::Store => "s2",
        Role::Frontend => "fe-a",
        Role::Admin | Role::Operator | Role::Viewer | Role::Routes => "somebody",
    };
    StoreChannel::new(cluster.channel(node, role, name), OnBehalfOf::default())
}

/// Whether a call with an empty message passes the role check.
async fn is_allowed(channel: StoreChannel, path: &str) -> bool {
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.unwrap();
    let request = Request::new(tokio_stream::iter([Vec::new()]));
    let response = match client
        .streaming(request, PathAndQuery::try_from(path).unwrap(), RawCodec)
        .await
    {
        Ok(response) => response.into_inner().message().await,
        Err(status) => Err(status),
    };
    match response {
        Err(status) => {
            assert_ne!(status.code(), Code::Unimplemented, "{path}: {status}");
            assert_ne!(status.code(), Code::Unauthenticated, "{path}: {status}");
            status.code() != Code::PermissionDenied
        }
        // A session is refused with a message rather than a status.
        Ok(Some(bytes)) if path.ends_with("/Session") => {
            let message = v1::StoreMessage::decode(&bytes[..]).unwrap();
            let Some(v1::store_message::Body::Refused(refused)) = message.body else {
                panic!("{message:?}")
            };
            refused.reason != i32::from(v1::RefusalReason::Forbidden)
        }
        Ok(_) => true,
    }
}

// Covers FO-305.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn every_rpc_enforces_the_documented_roles() {
    let calls = calls();
    let table = table();
    assert!(calls.len() >= 23, "{calls:?}");
    let known: Vec<&String> = table.keys().collect();
    assert_eq!(
        calls.keys().collect::<Vec<_>>(),
        known,
        "docs/reference/permissions.md has a row for each call"
    );

    let cluster = Cluster::start(Some(TestCa::new())).await;
    cluster.apply_network(network()).await;
    let leader = cluster.leader().await;
    let channels = Role::ALL.map(|role| (role, direct(&cluster, &leader, role)));

    for (call, path) in &calls {
        for (role, channel) in &channels {
            assert_eq!(
                is_allowed(channel.clone(), path).await,
                table[call].contains(role),
                "{call} as {role}"
            );
        }
    }

    for role in Role::READERS {
        let (token, _) = api_tokens::create(&cluster, role).await;
        let channel = cluster.forward(&leader, Role::Store, &token);
        for (call, path) in &calls {
            let is_direct_only = [
                "Recovery/",
                "Credentials/Renew",
                "Credentials/InstallSigner",
            ]
            .iter()
            .any(|prefix| call.starts_with(prefix));
            let expected = table[call].contains(&role) && !is_direct_only;
            assert_eq!(
                is_allowed(channel.clone(), path).await,
                expected,
                "{call} with a token for {role}"
            );
        }
        for by in Role::ALL {
            let is_accepted =
                is_allowed(cluster.forward(&leader, by, &token), &calls["Admin/Status"]).await;
            assert_eq!(is_accepted, by == Role::Store, "forwarded by {by}");
        }
    }

    cluster.stop().await;
}
