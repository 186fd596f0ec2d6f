//! The configuration of a store node, and the errors that keep it from starting.

use super::dns::{Keys, KeysError};
use super::export::ExportError;
use super::founding::{RestoreFrom, read_export};
use crate::history::{HistoryConfig, HistoryError};
use crate::raft::{self, NodeAddress, NodeConfig, OnDamage};
use crate::rocks::DiskLimits;
use leasehold_proto::identity::{Identity, IdentityError, Role};
use leasehold_proto::tls::{Security, SecurityConfig, TlsError};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The whole configuration of a store node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreConfig {
    /// The cluster's name, as in all certificates.
    pub cluster: String,
    /// This node's name, which is in its certificate and in `nodes`.
    pub name: String,
    /// The data folder. No other node may use it.
    pub data_dir: PathBuf,
    /// Where it listens.
    pub listen: SocketAddr,
    /// The address at which other nodes, frontends and administrators reach it: `HOST:PORT` or `[IPV6]:PORT`.
    pub advertise: String,
    /// All store nodes, this one included. The first founds the cluster.
    pub nodes: Vec<NodeAddress>,
    /// How connections are protected.
    pub security: SecurityConfig,
    /// How fast store nodes notice that another one is silent.
    pub timing: raft::Timing,
    /// What to do when the log on disk is damaged.
    pub on_damage: OnDamage,
    /// Limits on the memory of the databases.
    pub limits: DiskLimits,
    /// Whether the node keeps a history.
    pub history: Option<HistoryConfig>,
    /// The file with the keys that sign DNS updates.
    pub dns_keys: Option<PathBuf>,
    /// Found a blank cluster from the export of an old one, whose quorum is lost for good.
    pub restore: Option<RestoreFrom>,
}

/// Why a store node does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A name is not valid.
    #[error(transparent)]
    Name(#[from] IdentityError),
    /// The certificate belongs to another process.
    #[error(
        "the certificate is {found}, but this node is configured as {wanted}: use that node's certificate, or correct the configuration"
    )]
    WrongCertificate {
        /// The name in the configuration.
        wanted: String,
        /// The name in the certificate.
        found: String,
    },
    /// The node cannot listen on its address.
    #[error("cannot listen on {address}: {detail}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// What the system says.
        detail: String,
    },
    /// The export from which the cluster is to be founded cannot be used.
    #[error("cannot restore the cluster: {0}")]
    Export(#[from] ExportError),
    /// The keys for DNS updates cannot be read.
    #[error(transparent)]
    DnsKeys(#[from] KeysError),
    /// The history cannot be opened.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// Configuration, disk or Raft.
    #[error(transparent)]
    Raft(#[from] raft::StartError),
    /// The gRPC service descriptors built into this program cannot be read.
    #[error("cannot set up gRPC reflection: {0}")]
    Descriptors(String),
}

impl StartError {
    /// The error for an address on which the node cannot listen, with advice on what to do.
    pub(super) fn listen(address: SocketAddr, error: &io::Error) -> Self {
        let remedy = match error.kind() {
            io::ErrorKind::AddrInUse => {
                "the port is in use: stop the other process (find it with `ss -ltnp`), or choose another \
                 port for `listen`"
            }
            io::ErrorKind::AddrNotAvailable => {
                "no interface of this machine has that address: correct `listen`, or use [::] for all \
                 addresses"
            }
            io::ErrorKind::PermissionDenied => {
                "ports below 1024 need CAP_NET_BIND_SERVICE: choose a higher one for `listen`"
            }
            _ => return Self::Listen { address, detail: error.to_string() },
        };
        Self::Listen { address, detail: remedy.to_owned() }
    }
}

impl StoreConfig {
    /// For Raft: a node's own address is the one it advertises.
    pub(super) fn raft(&self) -> NodeConfig {
        let members = self.nodes.iter().map(|node| {
            let own = node.name == self.name;
            let address = if own { self.advertise.clone() } else { node.address.clone() };
            NodeAddress { name: node.name.clone(), address }
        });
        let mut config = NodeConfig::new(&self.cluster, &self.name, members.collect(), self.data_dir.clone());
        config.timing = self.timing;
        config.on_damage = self.on_damage;
        config.limits = self.limits;
        config
    }

    /// Reads the export from which the cluster is to be founded, if there is one. So an unusable file is reported
    /// before anything starts. A node that has a log belongs to a cluster already, and needs no export.
    pub(super) fn check_export(&self) -> Result<(), StartError> {
        if let Some(from) = self.restore.as_ref().filter(|_| !self.data_dir.join("log").exists()) {
            read_export(&from.file, &self.cluster)?;
        }
        Ok(())
    }

    /// Reads the keys for DNS updates, if there is such a file.
    ///
    /// # Errors
    /// The node would not start with it.
    pub fn check_dns_keys(&self) -> Result<(), KeysError> {
        self.dns_keys.as_deref().map_or(Ok(()), |file| Keys::read(file).map(drop))
    }

    /// Opens the certificates, and checks that they belong to this node.
    pub(super) fn open_security(&self) -> Result<Security, StartError> {
        let wanted = Identity::new(self.cluster.clone(), Role::Store, self.name.clone())?;
        let security = self.security.open()?;
        match security.identity() {
            Some(found) if found != wanted => {
                Err(StartError::WrongCertificate { wanted: wanted.to_string(), found: found.to_string() })
            }
            _ => Ok(security),
        }
    }
}
