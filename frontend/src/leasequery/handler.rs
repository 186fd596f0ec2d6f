//! The settings, access checks and counters that all transports share.

use std::net::Ipv6Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use leasehold_model::network::Network;
use leasehold_proto::types::{Duid, FrontendId, Prefix};
use leasehold_proto_grpc::feed::Feed;
use leasehold_proto_grpc::tls::TlsFiles;
use tokio::sync::watch;

use super::connection::ConnectionLimit;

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
pub(super) struct Handler {
    pub(super) config: LeasequeryConfig,
    pub(super) frontend: FrontendId,
    pub(super) feed: Feed,
    pub(super) limit: ConnectionLimit,
    pub(super) network: watch::Receiver<Option<Arc<Network>>>,
    pub(super) counts: Arc<LeasequeryCounts>,
}

impl Handler {
    pub(super) fn allows(&self, address: Ipv6Addr) -> bool {
        self.config
            .allow
            .iter()
            .any(|allowed| allowed.contains(Prefix::address(address.to_bits())))
    }

    /// Counts a query. Failures are logged whenever their count reaches a power of two.
    pub(super) fn count(
        &self,
        outcome: QueryOutcome,
        from: Ipv6Addr,
        reason: impl std::fmt::Display,
    ) {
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
    pub(super) fn server_duid(&self, requested: Option<&[u8]>) -> Option<Duid> {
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
