//! The replica under Raft: an entry or an export that cannot be used stops the node, and rows restore the whole state.

use super::config::{StartError, StoreConfig};
use super::export::{self, Export};
use super::founding::RestoreFrom;
use super::node::{StopReason, StoreProcess};
use super::replica::{Replica, lock};
use crate::raft::{NodeAddress, NodeConfig, NodeRole, OnDamage, RaftNode, Replicated, Timing, connector};
use crate::rocks::DiskLimits;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::tls::{Security, SecurityConfig};
use leasehold_proto::v1;
use leasehold_store_core::hub::HubSettings;
use leasehold_store_core::machine::{Command, CommandBatch, FORMAT_VERSION, Found};
use leasehold_store_core::row::Row;
use prost::Message;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;

fn replica() -> Replica {
    Replica::new(HubSettings::default(), Arc::new(Notify::new()))
}

fn founding() -> Vec<u8> {
    let found = Found { cluster: "berlin".into(), incarnation: 1, server_duid_seed: [3; 16], restored: None };
    let open = Command::OpenSession {
        frontend: leasehold_proto::words::FrontendId::new("fe-a").unwrap(),
        host: None,
    };
    let commands = vec![Command::Found(found), open];
    CommandBatch::new(ClusterTime::from_millis(5), commands).encode()
}

#[test]
fn rows_bring_the_machine_back() {
    let mut first = replica();
    let applied = first.apply(1, 1, &founding());
    assert_eq!(applied.outcome.len(), 2);
    let mut second = replica();
    second.replace(
        Replica::load(
            &mut applied
                .rows
                .iter()
                .map(|(key, value)| Row { key: key.to_vec(), value: value.map(<[u8]>::to_vec) }),
        )
        .unwrap(),
    );
    assert_eq!(second.machine.cluster(), Some(("berlin", 1)));
    assert!(second.machine.rows().eq(first.machine.rows()));
    let strange = Row { key: vec![99], value: Some(vec![1]) };
    assert_eq!(Replica::load(&mut std::iter::once(strange)).err().unwrap().key, vec![99]);
}

#[tokio::test]
async fn an_entry_of_a_newer_program_stops_the_node_and_is_not_counted_as_applied() {
    let folder = tempfile::tempdir().unwrap();
    let address = NodeAddress { name: "a".into(), address: "127.0.0.1:1".into() };
    let config = NodeConfig::new("berlin", "a", vec![address], folder.path().to_owned());
    let holder = Arc::new(Mutex::new(replica()));
    let mut broken = lock(&holder).broken();
    let connector = connector("berlin".into(), Security::InsecureLoopback);
    let node = RaftNode::start(config, connector, Arc::clone(&holder)).await.unwrap();
    let patience = Duration::from_secs(60);
    let mut metrics = node.metrics();
    tokio::time::timeout(patience, metrics.wait_for(|m| m.role == NodeRole::Leader)).await.unwrap().unwrap();
    node.propose(founding().into()).await.unwrap();
    let before = lock(&holder).machine.applied();

    let newer = v1::CommandBatch { format_version: FORMAT_VERSION + 1, stamp_ms: 9, ..Default::default() };
    assert!(node.propose(newer.encode_to_vec().into()).await.is_err());
    let reason = tokio::time::timeout(patience, broken.wait_for(Option::is_some)).await.unwrap().unwrap();
    let reason = reason.clone().unwrap();
    assert!(reason.contains("newer than the supported format") && reason.contains("upgrade"), "{reason}");
    assert!(node.propose(founding().into()).await.is_err(), "nothing later is applied");
    assert_eq!(lock(&holder).machine.applied(), before);
    tokio::time::timeout(patience, node.stopped().wait_for(Option::is_some)).await.unwrap().unwrap();
    node.shutdown().await;
}

#[tokio::test]
async fn fo_907_an_export_that_cannot_be_used_is_told_before_anything_starts_and_later_ends_the_node() {
    let folder = tempfile::tempdir().unwrap();
    let (data_dir, file) = (folder.path().join("data"), folder.path().join("export"));
    let config = StoreConfig {
        dns_keys: None,
        cluster: "berlin".into(),
        name: "a".into(),
        data_dir: data_dir.clone(),
        listen: "127.0.0.1:0".parse().unwrap(),
        advertise: "127.0.0.1:1".into(),
        nodes: vec![NodeAddress { name: "a".into(), address: "127.0.0.1:1".into() }],
        security: SecurityConfig::InsecureLoopback,
        timing: Timing::default(),
        on_damage: OnDamage::Refuse,
        limits: DiskLimits::default(),
        history: None,
        restore: Some(RestoreFrom { file: file.clone(), ..RestoreFrom::default() }),
    };
    let header = |cluster: &str| v1::ExportHeader {
        cluster: cluster.into(),
        incarnation: 1,
        server_duid_seed: vec![3; 16],
        ..Default::default()
    };
    let refused = async |words: &str| {
        let error = StoreProcess::start(config.clone()).await.unwrap_err();
        assert!(matches!(error, StartError::Export(_)), "{error}");
        assert!(error.to_string().contains(words) && !data_dir.exists(), "{error}");
    };
    refused("/export: No such file").await;
    std::fs::write(&file, "something else").unwrap();
    refused("/export: not a backup or export").await;
    export::write(&Export { header: header("paris"), rows: Vec::new() }, &file).unwrap();
    refused("from cluster `paris`").await;

    // A row that only the machine can judge.
    export::write(&Export { header: header("berlin"), rows: vec![(vec![99], vec![1])] }, &file).unwrap();
    let running = StoreProcess::start(config.clone()).await.unwrap();
    let reason = tokio::time::timeout(Duration::from_secs(60), running.wait()).await.unwrap();
    let StopReason::Failed(reason) = reason else { panic!("{reason:?}") };
    assert!(reason.starts_with("cannot restore the cluster: row [63]"), "{reason}");
    running.shutdown().await;
    // The option may stay in a unit's file after the export was deleted.
    std::fs::remove_file(&file).unwrap();
    config.check_export().unwrap();
}
