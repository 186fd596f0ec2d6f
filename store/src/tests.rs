//! Tests of the replica under Raft: reloading from rows, entry size, and stopping on an unusable entry or export.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::ClusterId;
use leasehold_proto::v1;
use leasehold_proto_grpc::tls::{Security, SecurityConfig};
use leasehold_store_core::machine::{Bootstrap, Command, CommandBatch, FORMAT_VERSION, Machine};
use leasehold_store_core::manager::ManagerSettings;
use leasehold_store_formats::export::{self, Export};
use leasehold_store_raft::rocks::DiskLimits;
use leasehold_store_raft::{
    NodeAddress, NodeConfig, NodeRole, OnDamage, RaftNode, Replicated, TimedLock, Timing, connector,
};
use prost::Message;
use tokio::sync::{Notify, mpsc, oneshot, watch};

use crate::config::{StartError, StoreConfig};
use crate::leader::Leader;
use crate::node::{StopReason, StoreProcess};
use crate::proposal::AdminCommand;
use crate::replica::Replica;
use crate::restore_file::RestoreFrom;

fn replica() -> Replica {
    Replica::new(ManagerSettings::default(), Arc::new(Notify::new()))
}

fn single_node(data_dir: &Path) -> StoreConfig {
    StoreConfig {
        backup: None,
        witness: None,
        dns_keys: None,
        hooks: Vec::new(),
        lookups: None,
        proxy_token_name: None,
        shared_settings: None,
        bootstrap: true,
        bootstrap_until_unix_secs: None,
        cluster: "berlin".into(),
        name: "a".into(),
        data_dir: data_dir.to_owned(),
        listen: "127.0.0.1:0".parse().unwrap(),
        advertise: "127.0.0.1:1".into(),
        nodes: vec![NodeAddress {
            name: "a".into(),
            address: "127.0.0.1:1".into(),
        }],
        security: SecurityConfig::InsecureLoopback,
        timing: Timing::default(),
        on_damage: OnDamage::Refuse,
        limits: DiskLimits::default(),
        history: None,
        restore: None,
    }
}

fn bootstrap_entry() -> Vec<u8> {
    let params = Bootstrap {
        id: ClusterId(1),
        cluster: "berlin".into(),
        incarnation: 1,
        server_duid_seed: [3; 16],
        restored: None,
    };
    let open = Command::OpenSession {
        frontend: leasehold_proto::types::FrontendId::new("fe-a").unwrap(),
        host: None,
        working_set: None,
    };
    let commands = vec![Command::Bootstrap(params), open];
    CommandBatch::new(ClusterTime::from_millis(5), commands).encode()
}

fn prepared_bootstrap() -> <Replica as Replicated>::Entry {
    Replica::prepare(&bootstrap_entry(), &TimedLock::new(replica()))
}

#[test]
fn machine_reloads_from_rows() {
    let mut first = replica();
    let applied = first.apply(1, 1, &mut prepared_bootstrap());
    assert_eq!(applied.outcome.len(), 2);
    let mut second = replica();
    let mut machine = Machine::default();
    for (key, value) in applied
        .rows
        .iter()
        .filter_map(|(key, value)| Some((key, value?)))
    {
        Replica::load(&mut machine, key, value).unwrap();
    }
    Replica::finish_loading(&mut machine);
    second.replace(machine);
    assert_eq!(second.machine.cluster(), Some(("berlin", 1)));
    assert!(second.machine.rows().eq(first.machine.rows()));
    assert_eq!(
        Replica::load(&mut Machine::default(), &[99], &[1])
            .unwrap_err()
            .key,
        vec![99]
    );
}

#[test]
fn records_are_neither_unloaded_during_a_read_nor_read_while_unloaded() {
    let mut replica = replica();
    replica.apply(1, 1, &mut prepared_bootstrap());
    let reading = replica.keep_records().unwrap();
    assert!(replica.unload().is_none());
    drop(reading);
    assert!(replica.unload().is_some());
    assert!(replica.keep_records().is_err());
    assert_eq!(
        replica.machine.cluster(),
        Some(("berlin", 1)),
        "the node must not look new"
    );
    replica.replace(Machine::default());
    assert!(replica.keep_records().is_ok());
}

#[tokio::test]
async fn a_burst_of_large_admin_commands_is_spread_over_entries() {
    let dir = tempfile::tempdir().unwrap();
    let config = single_node(dir.path());
    let raft = NodeConfig::new("berlin", "a", config.nodes.clone(), config.data_dir.clone());
    let connector = connector("berlin".into(), Security::InsecureLoopback);
    let node = RaftNode::start(raft, connector, Arc::new(TimedLock::new(replica())))
        .await
        .unwrap();

    let (commands, waiting) = mpsc::channel(48);
    let (sender, mut leading) = watch::channel(false);
    let leader =
        tokio::spawn(Leader::new(node.clone(), &config, Arc::default(), waiting, sender).run());
    tokio::time::timeout(Duration::from_secs(60), leading.wait_for(|leads| *leads))
        .await
        .unwrap()
        .unwrap();

    let writes = || node.disk().writes.counts.iter().sum::<u64>();
    let writes_before = writes();
    // Together they exceed the largest entry that Raft accepts.
    let outcomes = [(); 48].map(|()| {
        let (reply, outcome) = oneshot::channel();
        let command = Command::RemoveHosts(vec!["x".repeat(1 << 20)]);
        assert!(commands.try_send(AdminCommand { command, reply }).is_ok());
        outcome
    });
    for outcome in outcomes {
        outcome
            .await
            .unwrap()
            .unwrap_or_else(|error| panic!("{error}: {:?}", node.disk()));
    }

    // Raft may append the four entries in flight together. Larger writes could make the disk count as hung.
    assert!(writes() - writes_before >= 48 / 4, "{:?}", node.disk());

    leader.abort();
    node.shutdown().await;
}

#[tokio::test]
async fn entry_in_a_newer_format_stops_the_node_and_is_not_applied() {
    let dir = tempfile::tempdir().unwrap();
    let address = NodeAddress {
        name: "a".into(),
        address: "127.0.0.1:1".into(),
    };
    let config = NodeConfig::new("berlin", "a", vec![address], dir.path().to_owned());
    let shared = Arc::new(TimedLock::new(replica()));
    let mut fatal_error = shared.lock().fatal_error();
    let connector = connector("berlin".into(), Security::InsecureLoopback);
    let node = RaftNode::start(config, connector, Arc::clone(&shared))
        .await
        .unwrap();
    let timeout = Duration::from_secs(60);
    let mut metrics = node.metrics();
    tokio::time::timeout(timeout, metrics.wait_for(|m| m.role == NodeRole::Leader))
        .await
        .unwrap()
        .unwrap();
    node.propose(bootstrap_entry().into()).await.unwrap();
    let before = shared.lock().machine.applied();

    let newer = v1::CommandBatch {
        format_version: FORMAT_VERSION + 1,
        stamp_ms: 9,
        ..Default::default()
    };
    assert!(node.propose(newer.encode_to_vec().into()).await.is_err());
    let reason = tokio::time::timeout(timeout, fatal_error.wait_for(Option::is_some))
        .await
        .unwrap()
        .unwrap();
    let reason = reason.clone().unwrap();
    assert!(
        reason.contains("newer than the supported format") && reason.contains("upgrade"),
        "{reason}"
    );
    assert!(
        node.propose(bootstrap_entry().into()).await.is_err(),
        "nothing later is applied"
    );
    assert_eq!(shared.lock().machine.applied(), before);
    tokio::time::timeout(timeout, node.stopped().wait_for(Option::is_some))
        .await
        .unwrap()
        .unwrap();
    node.shutdown().await;
}

// Covers FO-907.
#[tokio::test]
async fn unusable_export_fails_startup_or_stops_the_node() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = dir.path().join("data");
    let file = dir.path().join("export");
    let config = StoreConfig {
        restore: Some(RestoreFrom {
            file: file.clone(),
            ..RestoreFrom::default()
        }),
        ..single_node(&data_dir)
    };
    let header = |cluster: &str| v1::ExportHeader {
        cluster: cluster.into(),
        incarnation: 1,
        server_duid_seed: vec![3; 16],
        ..Default::default()
    };
    let refused = async |expected: &str| {
        let error = StoreProcess::start(config.clone()).await.unwrap_err();
        assert!(matches!(error, StartError::Export(_)), "{error}");
        assert!(
            error.to_string().contains(expected) && !data_dir.exists(),
            "{error}"
        );
    };
    refused("/export: No such file").await;
    std::fs::write(&file, "something else").unwrap();
    refused("/export: not a backup or export").await;
    std::fs::remove_file(&file).unwrap();
    export::write(
        &Export {
            header: header("paris"),
            rows: Vec::new(),
        },
        &file,
    )
    .unwrap();
    refused("from cluster `paris`").await;

    // A row that only the machine can recognise as invalid.
    export::write(
        &Export {
            header: header("berlin"),
            rows: vec![(vec![99], vec![1])],
        },
        &file,
    )
    .unwrap();
    let running = StoreProcess::start(config.clone()).await.unwrap();
    let reason = tokio::time::timeout(Duration::from_secs(60), running.wait())
        .await
        .unwrap();
    let StopReason::Failed(reason) = reason else {
        panic!("{reason:?}")
    };
    assert!(
        reason.starts_with("cannot restore the cluster: row [63]"),
        "{reason}"
    );
    running.shutdown().await;
    // The flag may remain in a systemd unit after the export was deleted.
    std::fs::remove_file(&file).unwrap();
    crate::bootstrap::formation(&config).unwrap();
}
