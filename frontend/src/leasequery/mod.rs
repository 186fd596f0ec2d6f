//! Leasequery: by UDP (RFC 5007), in bulk (RFC 5460) and active (RFC 7653).
//!
//! Answers come from the store's committed leases, so every frontend gives the same, also of its partner's clients
//! (LQ-15). It runs on a thread of its own, and changes no lease. `query` reads and `answer` writes the messages; `udp`,
//! `tcp` and `active` ask the store.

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

use leasehold_proto::feed::Feed;
use leasehold_proto::network::Network;
use leasehold_proto::tls::{Security, TlsFiles};
use leasehold_proto::words::{Duid, FrontendId, Prefix};
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::io::Waker;
pub(crate) use udp::Datagrams;

/// Who may ask, and how.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeasequeryConfig {
    /// The addresses of requestors, and of the relays through which they ask.
    pub allow: Vec<Prefix>,
    /// Whether queries are answered on TCP.
    pub bulk: bool,
    /// Whether changes are streamed. It needs `bulk`, and `tls` or `insecure`.
    pub active: bool,
    /// Whether an active leasequery is answered without TLS.
    pub insecure: bool,
    /// The most TCP connections.
    pub connections: usize,
    /// Codes of options that no requestor gets.
    pub withheld: Vec<u16>,
    /// The frontend's certificate for requestors, and their authority.
    pub tls: Option<TlsFiles>,
}

/// What became of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// It got its answer, or a status.
    Answered,
    /// Its sender is not in `allow`, or has no acceptable certificate.
    NotAllowed,
    /// It cannot be read, or is meant for another server.
    Discarded,
    /// Too many queries or connections were there.
    Overload,
    /// No store node answered.
    NoStore,
}

impl Fate {
    /// All of them, each with its name in metrics.
    pub const NAMED: [(Self, &'static str); 5] = [
        (Self::Answered, "answered"),
        (Self::NotAllowed, "not_allowed"),
        (Self::Discarded, "discarded"),
        (Self::Overload, "overload"),
        (Self::NoStore, "no_store"),
    ];
}

/// How many queries have met each fate.
#[derive(Debug, Default)]
pub struct LeasequeryCounts([AtomicU64; Fate::NAMED.len()]);

impl LeasequeryCounts {
    /// The count of one fate.
    #[must_use]
    pub fn of(&self, fate: Fate) -> u64 {
        self.0[fate as usize].load(Ordering::Relaxed)
    }
}

/// What all queries share.
#[derive(Debug)]
struct Desk {
    config: LeasequeryConfig,
    frontend: FrontendId,
    feed: Feed,
    network: watch::Receiver<Option<Arc<Network>>>,
    counts: Arc<LeasequeryCounts>,
}

impl Desk {
    fn allows(&self, address: Ipv6Addr) -> bool {
        self.config.allow.iter().any(|allowed| allowed.contains(Prefix::address(address.to_bits())))
    }

    /// Counts a query. The first of each kind that is not answered is logged, and then ever fewer.
    fn count(&self, fate: Fate, from: Ipv6Addr, why: impl std::fmt::Display) {
        let count = self.counts.0[fate as usize].fetch_add(1, Ordering::Relaxed) + 1;
        if fate != Fate::Answered && count.is_power_of_two() {
            // Log reference: A leasequery was dropped. If the requestor is yours, fix the reported cause.
            // Repeats are logged at a decreasing rate.
            tracing::warn!(event = "leasequery_unanswered", count, "dropped a leasequery from {from}: {why}");
        }
    }

    /// The DUID with which this frontend answers. `None` if the query names a server that this frontend is no part of.
    fn server_duid(&self, named: Option<&[u8]>) -> Option<Duid> {
        let network = self.network.borrow();
        let ours = network
            .as_ref()?
            .relationships
            .iter()
            .filter(|relationship| relationship.has_partner(&self.frontend));
        ours.map(|relationship| &relationship.server_duid)
            .find(|duid| named.is_none_or(|named| duid.as_bytes() == named))
            .cloned()
    }
}

/// The running service. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Leasequery {
    runtime: Option<Runtime>,
    pub(crate) counts: Arc<LeasequeryCounts>,
}

impl Leasequery {
    /// Starts the service at a frontend's address. The packet thread gets the [`Datagrams`].
    pub(crate) fn start(
        config: LeasequeryConfig,
        (frontend, address): (FrontendId, SocketAddrV6),
        (stores, security): (&[String], &Security),
        waker: Waker,
    ) -> Result<(Self, Datagrams), String> {
        config.tls.as_ref().map(tls::acceptor).transpose()?;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("leasequery")
            .enable_all()
            .build();
        let runtime = runtime.map_err(|error| format!("cannot start the leasequery thread: {error}"))?;
        let handle = runtime.handle().clone();
        let service = Self { runtime: Some(runtime), counts: Arc::default() };
        let _inside = handle.enter();
        let feed = Feed::new(stores, security).map_err(|error| error.to_string())?;
        let (networks, network) = watch::channel(None);
        let desk = Arc::new(Desk { config, frontend, feed, network, counts: Arc::clone(&service.counts) });
        if desk.config.bulk {
            let listener =
                tcp::listen(address).map_err(|error| format!("cannot listen on TCP {address}: {error}"))?;
            handle.spawn(tcp::serve(listener, Arc::clone(&desk)));
        }
        Ok((service, Datagrams::new(desk, handle.clone(), networks, waker)))
    }
}

impl Drop for Leasequery {
    fn drop(&mut self) {
        // An ordinary drop would panic inside another runtime.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// The base time of a message for which the store has told none.
fn unix_secs() -> u64 {
    crate::io::clock::wall_for_people().as_secs()
}
