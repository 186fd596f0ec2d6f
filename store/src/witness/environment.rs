//! Connects the witness's rules to its objects, the other node and the data directory.

use std::path::{Path, PathBuf};

use leasehold_proto::v1::RaftWitnessReport;
use leasehold_proto_grpc::files::replace;
use leasehold_store_core::witness::{Environment, IoError, Marker, Partner, Record};
use leasehold_store_raft::RaftNode;

use super::objects::Objects;
use crate::replica::Replica;

pub(super) struct NodeEnvironment {
    objects: Objects,
    node: RaftNode<Replica>,
    /// Holds the Raft ID and the [`Record`], on one line.
    file: PathBuf,
}

impl NodeEnvironment {
    pub(super) fn new(objects: Objects, node: RaftNode<Replica>, data_dir: &Path) -> Self {
        Self {
            objects,
            node,
            file: data_dir.join("witness"),
        }
    }

    /// Without a record, the node only has to confirm the witness again. That of an earlier incarnation is ignored.
    pub(super) fn load(&self) -> Option<Record> {
        let text = std::fs::read_to_string(&self.file).ok()?;
        let [raft_id, pair, name, token] = Vec::from_iter(text.split_whitespace())[..] else {
            return None;
        };

        (raft_id == self.node.raft_id().to_string()).then(|| Record {
            pair: pair.to_owned(),
            marker: Marker {
                name: name.to_owned(),
                token: token.to_owned(),
            },
        })
    }
}

impl Environment for NodeEnvironment {
    async fn create(&mut self, name: &str, text: &str) -> Result<bool, IoError> {
        self.objects.create(name, text).await
    }

    async fn read(&mut self, name: &str) -> Result<Option<String>, IoError> {
        self.objects.read(name).await
    }

    async fn delete(&mut self, name: &str) -> Result<(), IoError> {
        self.objects.delete(name).await
    }

    async fn ask_partner(&mut self, pair: &str) -> Option<Partner> {
        let pair = self.node.pair().filter(|current| current.id == pair)?;
        let answer = self.node.ask_partner(&pair).await?;
        Some(Partner {
            is_caught_up: answer.is_caught_up,
            report: answer.witness,
        })
    }

    fn report(&mut self, report: RaftWitnessReport) {
        self.node.report_witness(report);
    }

    async fn save(&mut self, record: &Record) -> Result<(), IoError> {
        let file = self.file.clone();
        let Marker { name, token } = &record.marker;
        let text = format!("{} {} {name} {token}\n", self.node.raft_id(), record.pair);

        let written = tokio::task::spawn_blocking(move || replace(&file, text)).await;
        written
            .unwrap_or_else(|error| Err(error.into()))
            .map_err(|error| IoError(format!("cannot write {}: {error}", self.file.display())))
    }

    fn random(&mut self) -> u64 {
        getrandom::u64().unwrap_or_else(|_| crate::clock::unix_ms())
    }
}
