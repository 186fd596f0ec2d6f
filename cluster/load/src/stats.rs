//! The counters of the load generator, and a live view of them.
//!
//! The packet thread owns the counters. It copies them to [`Progress`], which any thread may read. Durations are in
//! microseconds in histograms, and in milliseconds in the live view.

use std::collections::BTreeMap;
use std::net::SocketAddrV6;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use hdrhistogram::Histogram;
use leasehold_frontend_core::codec::message::MessageKind;
use serde::Serialize;

use crate::validation::Fault;

/// A kind of exchange: one message and its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exchange {
    /// Solicit and Advertise.
    Offer,
    /// Solicit and Reply (Rapid Commit).
    RapidCommit,
    /// Request and Reply.
    Request,
    /// Renew and Reply.
    Renew,
    /// Rebind and Reply.
    Rebind,
    /// Release and Reply.
    Release,
}

impl Exchange {
    pub const ALL: [Self; 6] = [
        Self::Offer,
        Self::RapidCommit,
        Self::Request,
        Self::Renew,
        Self::Rebind,
        Self::Release,
    ];

    /// The stable name used in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Offer => "solicit_advertise",
            Self::RapidCommit => "solicit_reply",
            Self::Request => "request_reply",
            Self::Renew => "renew_reply",
            Self::Rebind => "rebind_reply",
            Self::Release => "release_reply",
        }
    }

    /// The exchange that ends with a Reply to this kind of message.
    pub(crate) const fn for_reply_to(kind: MessageKind) -> Self {
        match kind {
            MessageKind::Solicit => Self::RapidCommit,
            MessageKind::Renew => Self::Renew,
            MessageKind::Rebind => Self::Rebind,
            MessageKind::Release => Self::Release,
            _ => Self::Request,
        }
    }
}

/// Histograms saturate at one hour. The true maximum is tracked separately.
const DURATION_MAX_US: u64 = 3_600_000_000;

/// How many examples of each kind of error are kept.
pub(crate) const EXAMPLES_MAX: usize = 10;

/// A histogram of durations, with their exact maximum.
#[derive(Clone, Debug)]
pub(crate) struct DurationHistogram {
    pub(crate) histogram: Histogram<u64>,
    pub(crate) longest: Duration,
}

impl DurationHistogram {
    pub(crate) fn new() -> Self {
        let histogram = Histogram::new_with_bounds(1, DURATION_MAX_US, 3)
            .expect("the bounds are in order, the precision is 0 to 5");
        Self {
            histogram,
            longest: Duration::ZERO,
        }
    }

    pub(crate) fn record(&mut self, duration: Duration) {
        self.longest = self.longest.max(duration);
        self.histogram
            .saturating_record(u64::try_from(duration.as_micros()).unwrap_or(DURATION_MAX_US));
    }
}

/// All counters of a run.
#[derive(Debug)]
pub(crate) struct Stats {
    pub(crate) exchanges: [DurationHistogram; Exchange::ALL.len()],
    pub(crate) new_lease: DurationHistogram,
    pub(crate) renewal: DurationHistogram,
    pub(crate) sent: u64,
    pub(crate) retransmissions: BTreeMap<&'static str, u64>,
    pub(crate) received: u64,
    pub(crate) late: u64,
    pub(crate) discards: BTreeMap<&'static str, u64>,
    pub(crate) refused: BTreeMap<u16, u64>,
    pub(crate) lost: u64,
    pub(crate) expired: u64,
    pub(crate) faults: BTreeMap<Fault, u64>,
    pub(crate) fault_examples: Vec<String>,
    pub(crate) duplicates: u64,
    pub(crate) duplicate_examples: Vec<String>,
}

impl Stats {
    pub(crate) fn new() -> Self {
        Self {
            exchanges: std::array::from_fn(|_| DurationHistogram::new()),
            new_lease: DurationHistogram::new(),
            renewal: DurationHistogram::new(),
            sent: 0,
            retransmissions: BTreeMap::new(),
            received: 0,
            late: 0,
            discards: BTreeMap::new(),
            refused: BTreeMap::new(),
            lost: 0,
            expired: 0,
            faults: BTreeMap::new(),
            fault_examples: Vec::new(),
            duplicates: 0,
            duplicate_examples: Vec::new(),
        }
    }

    pub(crate) fn record_exchange(&mut self, exchange: Exchange, latency: Duration) {
        self.exchanges[exchange as usize].record(latency);
    }

    pub(crate) fn discard(&mut self, reason: &'static str) {
        *self.discards.entry(reason).or_default() += 1;
    }

    pub(crate) fn exchanges_done(&self) -> u64 {
        self.exchanges
            .iter()
            .map(|durations| durations.histogram.len())
            .sum()
    }
}

/// Responses per server, counting only the first response to each message. Only configured servers are tracked, to
/// bound memory.
#[derive(Debug, Default)]
pub(crate) struct ResponseCounts(BTreeMap<SocketAddrV6, AtomicU64>);

impl ResponseCounts {
    pub(crate) fn new(servers: &[SocketAddrV6]) -> Self {
        Self(
            servers
                .iter()
                .map(|server| (*server, AtomicU64::new(0)))
                .collect(),
        )
    }

    pub(crate) fn count(&self, source: SocketAddrV6) {
        // Ignore the scope ID, which may be set on only one side.
        let is_source =
            |server: &SocketAddrV6| (server.ip(), server.port()) == (source.ip(), source.port());
        if let Some((_, responses)) = self.0.iter().find(|(server, _)| is_source(server)) {
            responses.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn reset(&self) {
        for responses in self.0.values() {
            responses.store(0, Ordering::Relaxed);
        }
    }

    pub(crate) fn by_server(&self) -> BTreeMap<SocketAddrV6, u64> {
        self.0
            .iter()
            .map(|(server, responses)| (*server, responses.load(Ordering::Relaxed)))
            .collect()
    }
}

macro_rules! progress {
    ($($(#[doc = $doc:literal])+ $name:ident,)+) => {
        /// The live view of a run. The thread that runs the clients updates it.
        #[derive(Debug, Default)]
        pub struct Progress {
            $(pub(super) $name: AtomicU64,)+
            pub(super) finished: AtomicBool,
            pub(super) stop: AtomicBool,
            pub(super) shares: ResponseCounts,
        }

        /// A copy of the live counters.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
        pub struct Snapshot {
            $($(#[doc = $doc])+ pub $name: u64,)+
        }

        impl Progress {
            /// Reads all counters. The snapshot is not atomic.
            #[must_use]
            pub fn snapshot(&self) -> Snapshot {
                Snapshot { $($name: self.$name.load(Ordering::Relaxed),)+ }
            }

            pub(super) fn show(&self, snapshot: &Snapshot) {
                $(self.$name.store(snapshot.$name, Ordering::Relaxed);)+
            }
        }
    };
}

progress! {
    /// Milliseconds since the first message.
    elapsed_ms,
    /// Messages answered, of any kind.
    exchanges,
    /// New leases, with or without Rapid Commit.
    leases_given,
    /// Renews and Rebinds that extended the leases.
    renewals_answered,
    /// Releases answered.
    releases_answered,
    /// Retransmissions.
    retransmissions,
    /// Clients that hold leases and have no request outstanding.
    clients_bound,
    /// Clients awaiting a response.
    clients_waiting,
    /// The longest current wait for a new lease.
    waiting_new_lease_ms,
    /// The same for renewals.
    waiting_renewal_ms,
    /// The longest wait for a new lease in the whole run, answered or not.
    longest_new_lease_ms,
    /// The same for renewals.
    longest_renewal_ms,
    /// Leases that a server revoked or did not recognise.
    leases_lost,
    /// Leases that expired without being extended.
    leases_expired,
    /// Responses with an error status.
    refusals,
    /// Invalid responses.
    wrong_answers,
    /// Assignments of a lease that another client held.
    double_promises,
}

/// Percentiles of durations, in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Percentiles {
    /// Number of samples.
    pub count: u64,
    pub p50_us: u64,
    pub p90_us: u64,
    pub p99_us: u64,
    pub p99_9_us: u64,
    pub max_us: u64,
}

impl Percentiles {
    pub(crate) fn from_histogram(durations: &DurationHistogram) -> Self {
        let at = |quantile: f64| durations.histogram.value_at_quantile(quantile);
        Self {
            count: durations.histogram.len(),
            p50_us: at(0.5),
            p90_us: at(0.9),
            p99_us: at(0.99),
            p99_9_us: at(0.999),
            max_us: u64::try_from(durations.longest.as_micros()).unwrap_or(u64::MAX),
        }
    }
}
