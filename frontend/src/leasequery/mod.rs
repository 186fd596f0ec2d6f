//! Leasequery over UDP (RFC 5007), Bulk Leasequery (RFC 5460) and Active Leasequery (RFC 7653).
//!
//! Answers come from the store's committed leases, so they are the same on every frontend and include the partner's
//! clients (LQ-15). The service is read-only and runs on its own thread. `query` and `answer` implement the wire
//! format; `udp`, `tcp` and `active` query the store.

mod active;
mod answer;
mod query;
mod tcp;
#[cfg(test)]
mod tests;
mod tls;
mod udp;

use std::net::{Ipv6Addr, SocketAddrV6};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use leasehold_proto::network::Network;
use leasehold_proto::types::{Duid, FrontendId, Prefix};
use leasehold_proto_grpc::feed::Feed;
use leasehold_proto_grpc::tls::{Security, TlsFiles};
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::io::Waker;
pub(crate) use udp::UdpQueries;

/// Leasequery settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeasequeryConfig {
    /// The allowed addresses of requestors and their relays.
    pub allow: Vec<Prefix>,
    /// Whether queries are answered on TCP.
    pub bulk: bool,
    /// Whether changes are streamed. Requires `bulk`, and either `tls` or `insecure`.
    pub active: bool,
    /// Whether an active leasequery is answered without TLS.
    pub insecure: bool,
    /// Maximum concurrent TCP connections.
    pub connections: usize,
    /// Option codes never sent to requestors.
    pub withheld: Vec<u16>,
    /// The certificate presented to requestors, and the CA that verifies theirs.
    pub tls: Option<TlsFiles>,
}

/// The outcome of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QueryOutcome {
    /// Answered with data or a status code.
    Answered,
    /// The sender is not in `allow`, or has no valid certificate.
    NotAllowed,
    /// Malformed, or addressed to another server.
    Discarded,
    /// Too many pending queries or connections.
    Overload,
    /// The store was unreachable.
    NoStore,
}

impl QueryOutcome {
    /// All outcomes with their metric labels.
    pub const LABELS: [(Self, &'static str); 5] = [
        (Self::Answered, "answered"),
        (Self::NotAllowed, "not_allowed"),
        (Self::Discarded, "discarded"),
        (Self::Overload, "overload"),
        (Self::NoStore, "no_store"),
    ];
}

/// Query counts by outcome.
#[derive(Debug, Default)]
pub struct LeasequeryCounts([AtomicU64; QueryOutcome::LABELS.len()]);

impl LeasequeryCounts {
    #[must_use]
    pub fn get(&self, outcome: QueryOutcome) -> u64 {
        self.0[outcome as usize].load(Ordering::Relaxed)
    }
}

/// State shared by all queries.
#[derive(Debug)]
struct Handler {
    config: LeasequeryConfig,
    frontend: FrontendId,
    feed: Feed,
    network: watch::Receiver<Option<Arc<Network>>>,
    counts: Arc<LeasequeryCounts>,
}

impl Handler {
    fn allows(&self, address: Ipv6Addr) -> bool {
        self.config.allow.iter().any(|allowed| allowed.contains(Prefix::address(address.to_bits())))
    }

    /// Counts a query. Failures are logged whenever their count reaches a power of two.
    fn count(&self, outcome: QueryOutcome, from: Ipv6Addr, reason: impl std::fmt::Display) {
        let count = self.counts.0[outcome as usize].fetch_add(1, Ordering::Relaxed) + 1;
        if outcome != QueryOutcome::Answered && count.is_power_of_two() {
            // Log reference: A leasequery was dropped. If the requestor is yours, fix the reported cause.
            // Repeats are logged at a decreasing rate.
            tracing::warn!(
                event = "leasequery_unanswered",
                count,
                "dropped a leasequery from {from}: {reason}"
            );
        }
    }

    /// The server DUID to answer with, or `None` if none of this frontend's relationships matches.
    fn server_duid(&self, requested: Option<&[u8]>) -> Option<Duid> {
        let network = self.network.borrow();
        let ours = network
            .as_ref()?
            .relationships
            .iter()
            .filter(|relationship| relationship.has_partner(&self.frontend));
        ours.map(|relationship| &relationship.server_duid)
            .find(|duid| requested.is_none_or(|requested| duid.as_bytes() == requested))
            .cloned()
    }
}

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
        (frontend, address): (FrontendId, SocketAddrV6),
        (stores, security): (&[String], &Security),
        waker: Waker,
    ) -> Result<(Self, UdpQueries), String> {
        config.tls.as_ref().map(tls::acceptor).transpose()?;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("leasequery")
            .enable_all()
            .build();
        let runtime = runtime.map_err(|error| format!("cannot start the leasequery thread: {error}"))?;
        let handle = runtime.handle().clone();
        let service = Self { runtime: Some(runtime), counts: Arc::default() };
        let _guard = handle.enter();
        let feed = Feed::new(stores, security).map_err(|error| error.to_string())?;
        let (network_tx, network) = watch::channel(None);
        let handler =
            Arc::new(Handler { config, frontend, feed, network, counts: Arc::clone(&service.counts) });
        if handler.config.bulk {
            let listener =
                tcp::listen(address).map_err(|error| format!("cannot listen on TCP {address}: {error}"))?;
            handle.spawn(tcp::serve(listener, Arc::clone(&handler)));
        }
        Ok((service, UdpQueries::new(handler, handle.clone(), network_tx, waker)))
    }
}

impl Drop for Leasequery {
    fn drop(&mut self) {
        // An ordinary drop would panic inside another runtime.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// The fallback base time, used when the store provides none.
fn unix_secs() -> u64 {
    crate::io::clock::wall_time().as_secs()
}
