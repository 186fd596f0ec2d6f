//! Assembles the gRPC services of a store node.

use std::sync::Arc;

use leasehold_proto_grpc::connections::Connections;
use leasehold_proto_grpc::feed::CHUNK_LEN_MAX;
use leasehold_proto_grpc::services::admin_server::AdminServer;
use leasehold_proto_grpc::services::credentials_server::CredentialsServer;
use leasehold_proto_grpc::services::frontend_session_server::FrontendSessionServer;
use leasehold_proto_grpc::services::leases_server::LeasesServer;
use leasehold_proto_grpc::services::members_server::MembersServer;
use leasehold_proto_grpc::services::recovery_server::RecoveryServer;
use leasehold_proto_grpc::tls::Security;
use leasehold_store_raft::{MAX_MESSAGE_BYTES, RaftNode};
use tokio::sync::{Semaphore, mpsc};
use tonic::service::Routes;
use tonic_health::server::HealthReporter;

use crate::config::{StartError, StoreConfig};
use crate::proposal::AdminCommand;
use crate::replica::Replica;
use crate::service::admin::{AdminService, RemovedFrontend};
use crate::service::credentials::{CredentialsService, Memory};
use crate::service::leases::LeasesService;
use crate::service::members::MembersService;
use crate::service::recovery::RecoveryService;
use crate::service::session::{MESSAGE_BYTES_MAX, SessionService};

/// Concurrency limit for history queries and, separately, for backups.
const DISK_READERS: usize = 2;
/// Maximum number of concurrent event and pool watches.
const WATCHES_MAX: usize = 256;

/// The routes of all services, and those services that also need a background task.
pub(super) struct Services {
    pub(super) routes: Routes,
    pub(super) credentials: CredentialsService,
    pub(super) removed_frontends: mpsc::Receiver<RemovedFrontend>,
    pub(super) leases: LeasesService,
    pub(super) recovery: Arc<RecoveryService>,
    pub(super) health: HealthReporter,
}

impl Services {
    /// `commands` leads to the leader task.
    pub(super) fn new(
        node: &RaftNode<Replica>,
        config: &StoreConfig,
        security: &Security,
        commands: mpsc::Sender<AdminCommand>,
        forms_cluster: bool,
    ) -> Result<Self, StartError> {
        let (removed_sender, removed_frontends) = mpsc::channel(1);
        let admin = Arc::new(AdminService {
            node: node.clone(),
            replica: Arc::clone(node.replica()),
            connector: leasehold_store_raft::connector(config.cluster.clone(), security.clone()),
            commands,
            applying: tokio::sync::Mutex::default(),
            changing_hosts: tokio::sync::Mutex::default(),
            name: config.name.clone(),
            cluster: config.cluster.clone(),
            history_reads: Arc::new(Semaphore::new(DISK_READERS)),
            backups: Arc::new(Semaphore::new(DISK_READERS)),
            watches: Arc::new(Semaphore::new(WATCHES_MAX)),
            lists: Arc::default(),
            removed_frontends: removed_sender,
        });
        let credentials = CredentialsService {
            admin: Arc::clone(&admin),
            security: security.clone(),
            memory: Memory::open(config, security, node.replica()),
            connections: Connections::new(security),
        };
        let members = MembersService {
            admin: Arc::clone(&admin),
            credentials: credentials.clone(),
        };

        let leases = LeasesService::new(node.clone());
        let session = SessionService::new(node.clone());
        let recovery = Arc::new(RecoveryService::new(
            node.clone(),
            config,
            Arc::clone(&session.hellos),
            Arc::clone(&credentials.memory),
            forms_cluster,
        )?);
        let (health, health_service) = tonic_health::server::health_reporter();

        let session = FrontendSessionServer::new(session)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        let admin = AdminServer::from_arc(admin)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        let routes = Routes::new(session)
            .add_service(CredentialsServer::new(credentials.clone()))
            .add_service(MembersServer::new(members))
            .add_service(admin)
            .add_service(LeasesServer::new(leases.clone()).max_encoding_message_size(CHUNK_LEN_MAX))
            .add_service(RecoveryServer::from_arc(Arc::clone(&recovery)))
            .add_service(node.service())
            .add_service(health_service);
        let routes =
            add_reflection(routes).map_err(|error| StartError::Descriptors(error.to_string()))?;

        Ok(Self {
            routes: routes.prepare(),
            credentials,
            removed_frontends,
            leases,
            recovery,
            health,
        })
    }
}

fn add_reflection(routes: Routes) -> Result<Routes, tonic_reflection::server::Error> {
    let builder = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(leasehold_proto::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    Ok(routes
        .add_service(builder().build_v1()?)
        // Python's library and older tools support only this version.
        .add_service(builder().build_v1alpha()?))
}
