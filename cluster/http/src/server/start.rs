//! The two ways to run the server.

use std::convert::Infallible;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use leasehold_client::StoreAccess;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_proto_grpc::forward::Authenticate;
use leasehold_proto_grpc::tls::{Https, HttpsFiles, Security};
use serde::Serialize;
use tokio::net::TcpListener;

use super::browser::Files;
use super::callers::Callers;
use super::gate::{Gate, IsReady};
use super::limits::Rate;
use super::listener::{Server, Stats};
use super::proxy::ProxyConfig;

/// Handlers share code with the commands, which run on the main thread's stack.
const STACK_BYTES: usize = 8 << 20;

/// The `[http]` table of a store node's file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct HttpConfig {
    pub listen: SocketAddr,
    /// Presented instead of the node's certificate.
    #[serde(flatten)]
    pub certificate: Option<HttpsFiles>,
    /// For each caller. Must not be 0.
    pub requests_per_second: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy: Option<ProxyConfig>,
}

/// A running store node.
pub struct Node {
    /// Where it listens for gRPC.
    pub address: SocketAddr,
    pub security: Security,
    pub authenticate: Authenticate,
    pub is_ready: IsReady,
}

impl Node {
    /// Serves HTTPS until the process ends. It has its own thread, so that requests cannot occupy Raft's.
    pub fn serve(mut self, config: HttpConfig, files: Files) -> Result<Arc<Stats>, Failure> {
        let Security::Mutual(own) = &self.security else {
            return Err(Failure::new(ExitKind::Configuration, "[http] needs [tls]"));
        };
        let tls = Https::open(Arc::clone(own), config.certificate).map_err(Failure::other)?;
        let name = own.current().identity().cluster().to_owned();

        // The gateway calls its own node, through loopback if that listens on all addresses.
        if self.address.ip().is_unspecified() {
            let is_ipv4 = self.address.is_ipv4();
            self.address.set_ip(if is_ipv4 {
                Ipv4Addr::LOCALHOST.into()
            } else {
                Ipv6Addr::LOCALHOST.into()
            });
        }
        let access = StoreAccess::new(vec![self.address.to_string()], self.security).shared();
        let callers = Callers::Cluster {
            name,
            authenticate: self.authenticate,
            proxy: config.proxy,
        };

        let failed = |error| {
            let remedy = "choose another address or port for `listen` under [http]";
            Failure::other(format!(
                "cannot serve HTTPS on {}: {error}; {remedy}",
                config.listen
            ))
        };
        let socket = std::net::TcpListener::bind(config.listen).map_err(failed)?;
        // The default backlog of 128 overflows when many clients connect at once.
        socket2::SockRef::from(&socket)
            .listen(1024)
            .and_then(|()| socket.set_nonblocking(true))
            .map_err(failed)?;

        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime
            .enable_all()
            .thread_stack_size(STACK_BYTES)
            .build()
            .map_err(failed)?;
        let listener = {
            let _context = runtime.enter();
            TcpListener::from_std(socket).map_err(failed)?
        };

        let stats = Arc::<Stats>::default();
        let shared = Arc::clone(&stats);
        let serve = move || {
            let gate = Gate::new(
                access,
                callers,
                Rate::new(config.requests_per_second),
                files,
                self.is_ready,
            );
            let server = Server::new(gate, Some(tls), stats);
            runtime.block_on(server.run(listener))
        };

        std::thread::Builder::new()
            .name("http".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(serve)
            .map_err(failed)?;
        tracing::info!(event = "http_listening", address = %config.listen, "serving the HTTP API and the console");
        Ok(shared)
    }
}

/// A user's profile, served to that user's browser.
pub struct Local {
    pub access: StoreAccess,
    /// Describes the profile.
    pub source: String,
    /// The bearer token that requests must have.
    pub key: String,
}

impl Local {
    /// Serves plain HTTP on a loopback listener. Needs a current-thread runtime.
    pub async fn serve(self, listener: TcpListener, files: Files) -> Infallible {
        let callers = Callers::Profile {
            key: self.key,
            source: self.source,
        };
        let gate = Gate::new(
            self.access,
            callers,
            Rate::new(u32::MAX),
            files,
            Arc::new(|| true),
        );
        let server = Server::new(gate, None, Arc::default());
        server.run(listener).await
    }
}
