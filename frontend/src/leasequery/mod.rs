//! Leasequery over UDP (RFC 5007), Bulk Leasequery (RFC 5460) and Active Leasequery (RFC 7653).
//!
//! Answers come from the store's committed leases, so they are the same on every frontend and include the partner's
//! clients (LQ-15). The service is read-only and runs on its own thread. `query` and `answer` implement the wire
//! format; `udp`, `tcp` and `active` query the store.

mod active;
mod answer;
mod connection;
mod handler;
mod query;
mod tcp;
#[cfg(test)]
mod tests;
mod tls;
mod udp;

pub use handler::{LeasequeryConfig, LeasequeryCounts, QueryOutcome};
pub(crate) use udp::UdpQueries;

use std::net::SocketAddrV6;
use std::sync::Arc;

use connection::ConnectionLimit;
use handler::Handler;
use leasehold_proto::types::FrontendId;
use leasehold_proto_grpc::feed::Feed;
use leasehold_proto_grpc::tls::Security;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::io::Waker;

/// The running service. Stops on drop.
#[derive(Debug)]
pub(crate) struct Leasequery {
    runtime: Option<Runtime>,
    pub(crate) counts: Arc<LeasequeryCounts>,
}

impl Leasequery {
    /// Starts the service on the frontend's address. The returned [`UdpQueries`] belongs on the packet thread.
    pub(crate) fn start(
        config: LeasequeryConfig,
        frontend: FrontendId,
        address: SocketAddrV6,
        stores: &[String],
        security: &Security,
        waker: Waker,
    ) -> Result<(Self, UdpQueries), String> {
        // Each connection loads the TLS files again. Loading them here reports a mistake at startup.
        if let Some(files) = &config.tls {
            tls::acceptor(files)?;
        }

        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("leasequery")
            .enable_all()
            .build();
        let runtime =
            runtime.map_err(|error| format!("cannot start the leasequery thread: {error}"))?;
        let handle = runtime.handle().clone();
        let service = Self {
            runtime: Some(runtime),
            counts: Arc::default(),
        };

        let _guard = handle.enter();
        let feed = Feed::new(stores, security).map_err(|error| error.to_string())?;
        let (network_tx, network) = watch::channel(None);
        let limit = ConnectionLimit::new(config.connections);
        let handler = Arc::new(Handler {
            config,
            frontend,
            feed,
            limit,
            network,
            counts: Arc::clone(&service.counts),
        });

        if handler.config.bulk {
            let listener = tcp::listen(address)
                .map_err(|error| format!("cannot listen on TCP {address}: {error}"))?;
            handle.spawn(tcp::serve(listener, Arc::clone(&handler)));
        }

        Ok((
            service,
            UdpQueries::new(handler, handle.clone(), network_tx, waker),
        ))
    }
}

impl Drop for Leasequery {
    fn drop(&mut self) {
        // An ordinary drop would panic inside another runtime.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
