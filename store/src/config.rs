//! Store node configuration and startup errors.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use leasehold_proto::v1;
use leasehold_proto_grpc::identity::{Identity, IdentityError, Role};
use leasehold_proto_grpc::tls::{Security, SecurityConfig, TlsError};
use leasehold_store_formats::export::ExportError;
use leasehold_store_hooks::{HookConfig, LookupConfig, OpenError};
use leasehold_store_raft::rocks::DiskLimits;
use leasehold_store_raft::{Formation, NodeAddress, NodeConfig, OnDamage, Timing};

use crate::backup::BackupConfig;
use crate::dns::{Keys, KeysError};
use crate::history::{HistoryConfig, HistoryError};
use crate::restore_file::RestoreFrom;
use crate::witness::{WitnessConfig, WitnessError};

#[derive(Debug, Clone, PartialEq)]
pub struct StoreConfig {
    /// The cluster's name, as in all certificates.
    pub cluster: String,
    /// This node's name, which is in its certificate and in `nodes`.
    pub name: String,
    /// Must not be shared with another node.
    pub data_dir: PathBuf,
    pub listen: SocketAddr,
    /// The address at which other nodes, frontends and administrators reach it: `HOST:PORT` or `[IPV6]:PORT`.
    pub advertise: String,
    /// All store nodes, including this one. The first bootstraps the cluster.
    pub nodes: Vec<NodeAddress>,
    /// Whether empty nodes may bootstrap their first cluster without an administrator's request.
    pub bootstrap: bool,
    /// Until then, they may do so even if `bootstrap` is false.
    pub bootstrap_until_unix_secs: Option<i64>,
    pub security: SecurityConfig,
    pub timing: Timing,
    pub on_damage: OnDamage,
    pub limits: DiskLimits,
    /// `None` disables the lease history.
    pub history: Option<HistoryConfig>,
    /// `None` disables scheduled backups.
    pub backup: Option<BackupConfig>,
    /// `None` leaves a takeover to the operator.
    pub witness: Option<WitnessConfig>,
    /// The file with the keys that sign DNS updates.
    pub dns_keys: Option<PathBuf>,
    pub hooks: Vec<HookConfig>,
    pub lookups: Option<LookupsConfig>,
    /// The name of the sign-on proxy's token, which no node of the cluster then accepts for anything else.
    pub proxy_token_name: Option<String>,
    /// What the node reports of its file, for the leader to compare and to pass on to new nodes.
    pub shared_settings: Option<v1::SharedSettings>,
    /// Restores an empty cluster from the export of one that has permanently lost quorum.
    pub restore: Option<RestoreFrom>,
}

/// Reads a host in the notation of the HTTP API, given the network's option definitions.
pub type ReadHost = fn(&[u8], &[v1::OptionDefinition]) -> Result<v1::Host, String>;

#[derive(Debug, Clone)]
pub struct LookupsConfig {
    pub lookups: Vec<LookupConfig>,
    /// Passed in because the HTTP API depends on the store, not the other way round.
    pub read_host: ReadHost,
}

impl PartialEq for LookupsConfig {
    fn eq(&self, other: &Self) -> bool {
        self.lookups == other.lookups
    }
}

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Tls(#[from] TlsError),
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
    #[error("cannot listen on {address}: {detail}")]
    Listen { address: SocketAddr, detail: String },
    #[error("cannot restore the cluster: {0}")]
    Export(#[from] ExportError),
    #[error("cannot follow the recovery plan: {0}")]
    Plan(io::Error),
    #[error(transparent)]
    DnsKeys(#[from] KeysError),
    #[error(transparent)]
    Hook(#[from] OpenError),
    #[error(transparent)]
    Witness(#[from] WitnessError),
    #[error(transparent)]
    History(#[from] HistoryError),
    #[error(transparent)]
    Raft(#[from] leasehold_store_raft::StartError),
    /// The gRPC service descriptors built into this program cannot be read.
    #[error("cannot set up gRPC reflection: {0}")]
    Descriptors(String),
}

impl StartError {
    /// Builds a `Listen` error that suggests a remedy.
    pub(crate) fn listen(address: SocketAddr, error: &io::Error) -> Self {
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
            _ => {
                return Self::Listen {
                    address,
                    detail: error.to_string(),
                };
            }
        };
        Self::Listen {
            address,
            detail: remedy.to_owned(),
        }
    }
}

impl StoreConfig {
    /// Builds the Raft configuration, with `advertise` as this node's address.
    pub(crate) fn raft(&self, formation: Formation) -> NodeConfig {
        let members = self.nodes.iter().map(|node| {
            let own = node.name == self.name;
            let address = if own {
                self.advertise.clone()
            } else {
                node.address.clone()
            };
            NodeAddress {
                name: node.name.clone(),
                address,
            }
        });

        let mut config = NodeConfig::new(
            &self.cluster,
            &self.name,
            members.collect(),
            self.data_dir.clone(),
        );

        if let Formation::Planned { members, .. } = &formation {
            let is_unlisted =
                |member: &&NodeAddress| self.nodes.iter().all(|node| node.name != member.name);
            config
                .members
                .extend(members.iter().filter(is_unlisted).cloned());
        }

        config.formation = formation;
        config.timing = self.timing;
        config.on_damage = self.on_damage;
        config.limits = self.limits;
        config
    }

    /// Validates the DNS key file, if one is configured.
    pub fn check_dns_keys(&self) -> Result<(), KeysError> {
        self.dns_keys
            .as_deref()
            .map_or(Ok(()), |file| Keys::read(file).map(drop))
    }

    /// Opens the certificates, and checks that they belong to this node.
    pub(crate) fn open_security(&self) -> Result<Security, StartError> {
        let wanted = Identity::new(self.cluster.clone(), Role::Store, self.name.clone())?;
        let security = self.security.open()?;
        match security.identity() {
            Some(found) if found != wanted => Err(StartError::WrongCertificate {
                wanted: wanted.to_string(),
                found: found.to_string(),
            }),
            _ => Ok(security),
        }
    }
}
