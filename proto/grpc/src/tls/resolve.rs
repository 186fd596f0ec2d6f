//! Resolves the store nodes' host names, and falls back on their last known addresses while DNS fails.
//!
//! A failover opens new connections, and DNS may have failed together with the leader. An outdated address is safe to
//! try, because a server is identified by its certificate.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::error::ConnectError;

/// How long a query may run before earlier addresses are used. A new leader has to connect within an election timeout.
const FALLBACK_DELAY: Duration = Duration::from_millis(100);

/// The shortest interval between queries that no connection is waiting for.
const PREFETCH_INTERVAL: Duration = Duration::from_secs(10);

/// The interval for a name that has never resolved. A container's name appears only when it starts.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Shared by the whole process, so that each connection benefits from the others' queries.
static RESOLVER: Resolver = Resolver::new(|address| Ok(address.to_socket_addrs()?.collect()));

/// Resolves `address` (`HOST:PORT`) in the background, so that a later connection can do without DNS. It is cheap to
/// call often.
pub fn prefetch(address: &str) {
    if address.parse::<SocketAddr>().is_err() {
        RESOLVER.start_query(address, PREFETCH_INTERVAL);
    }
}

/// Returns the socket addresses of `address` (`HOST:PORT` or `[IPV6]:PORT`).
pub(super) async fn resolve(address: &str) -> Result<Vec<SocketAddr>, ConnectError> {
    match address.parse() {
        Ok(literal) => Ok(vec![literal]),
        Err(_) => RESOLVER.resolve(address).await,
    }
}

/// A blocking DNS query.
type Query = fn(&str) -> io::Result<Vec<SocketAddr>>;

struct Resolver {
    query: Query,
    hosts: Mutex<BTreeMap<String, watch::Sender<Host>>>,
}

#[derive(Default)]
struct Host {
    /// The result of the last query that succeeded.
    addresses: Vec<SocketAddr>,
    /// Set if the last query failed.
    error: Option<String>,
    queried_at: Option<Instant>,
    is_pending: bool,
}

impl Resolver {
    const fn new(query: Query) -> Self {
        Self {
            query,
            hosts: Mutex::new(BTreeMap::new()),
        }
    }

    async fn resolve(&self, address: &str) -> Result<Vec<SocketAddr>, ConnectError> {
        let mut host = self.start_query(address, Duration::ZERO);

        let has_fallback = !host.borrow().addresses.is_empty();
        let age = host.borrow().queried_at.map(|at| at.elapsed());
        let delay = FALLBACK_DELAY.saturating_sub(age.unwrap_or_default());
        let finished = async { drop(host.wait_for(|host| !host.is_pending).await) };
        if has_fallback {
            let _ = tokio::time::timeout(delay, finished).await;
        } else {
            finished.await;
        }

        let host = host.borrow();
        match &host.error {
            Some(error) if host.addresses.is_empty() => Err(ConnectError::Resolve {
                address: address.to_owned(),
                detail: error.clone(),
            }),
            _ => Ok(host.addresses.clone()),
        }
    }

    /// Starts a query, unless the last one started less than `interval` ago or is still running. Queries cannot be
    /// cancelled, so they would otherwise pile up while DNS is silent.
    fn start_query(&self, address: &str, interval: Duration) -> watch::Receiver<Host> {
        let host = self
            .hosts
            .lock()
            .entry(address.to_owned())
            .or_default()
            .clone();

        let is_due = host.send_if_modified(|host| {
            let interval = if host.addresses.is_empty() {
                interval.min(RETRY_INTERVAL)
            } else {
                interval
            };
            if host.is_pending || host.queried_at.is_some_and(|at| at.elapsed() < interval) {
                return false;
            }

            host.is_pending = true;
            host.queried_at = Some(Instant::now());
            true
        });

        if is_due {
            let query = self.query;
            let shared = host.clone();
            let owned = address.to_owned();
            // A runtime that shuts down would wait for a query in its blocking pool.
            let spawned = std::thread::Builder::new()
                .name("resolver".to_owned())
                .spawn(move || finish_query(&shared, &owned, query(&owned)));
            if let Err(error) = spawned {
                finish_query(&host, address, Err(error));
            }
        }
        host.subscribe()
    }
}

fn finish_query(host: &watch::Sender<Host>, address: &str, result: io::Result<Vec<SocketAddr>>) {
    let was_resolved = {
        let host = host.borrow();
        host.error.is_none() && !host.addresses.is_empty()
    };
    if was_resolved && let Err(error) = &result {
        // Log reference: A store node's host name no longer resolves. This process keeps using the last address, but
        // forgets it when it restarts. Check DNS, or add the name to `/etc/hosts`. This is expected while a store
        // node's container is stopped.
        tracing::warn!(
            event = "host_name_unresolved",
            "cannot resolve {address}, so its last known address is used: {error}"
        );
    }

    host.send_modify(|host| {
        host.is_pending = false;
        host.error = result.as_ref().err().map(ToString::to_string);
        if let Ok(addresses) = result {
            host.addresses = addresses;
        }
    });
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicU16, Ordering};

    use super::*;

    const NAME: &str = "store-1:7547";

    fn addresses(port: u16) -> Vec<SocketAddr> {
        vec![([127, 0, 0, 1], port).into()]
    }

    /// Resolves the name once its next query has finished, however long that takes.
    async fn resolve_after_query(resolver: &Resolver) -> Result<Vec<SocketAddr>, ConnectError> {
        let mut host = resolver.start_query(NAME, Duration::ZERO);
        drop(host.wait_for(|host| !host.is_pending).await);
        resolver.resolve(NAME).await
    }

    #[tokio::test]
    async fn the_last_address_is_used_only_while_queries_fail() {
        static PORT: AtomicU16 = AtomicU16::new(0);
        let resolver = Resolver::new(|_| match PORT.load(Ordering::SeqCst) {
            0 => Err(io::Error::other("no such name")),
            port => Ok(addresses(port)),
        });

        let error = resolver.resolve(NAME).await.unwrap_err();
        assert_eq!(
            error.to_string(),
            "cannot resolve store-1:7547: no such name"
        );

        for (answer, expected) in [(1, 1), (0, 1), (2, 2), (0, 2)] {
            PORT.store(answer, Ordering::SeqCst);
            let found = resolve_after_query(&resolver).await.unwrap();
            assert_eq!(found, addresses(expected));
        }
    }

    #[tokio::test]
    async fn callers_share_a_query_that_hangs_and_get_its_answer_later() {
        static QUERIES: AtomicU16 = AtomicU16::new(0);
        static ANSWER: Barrier = Barrier::new(2);
        let resolver = Resolver::new(|_| {
            let number = QUERIES.fetch_add(1, Ordering::SeqCst) + 1;
            if number == 2 {
                ANSWER.wait();
            }
            Ok(addresses(number.min(2)))
        });

        for _ in 0..5 {
            assert_eq!(resolver.resolve(NAME).await.unwrap(), addresses(1));
        }

        ANSWER.wait();
        assert_eq!(QUERIES.load(Ordering::SeqCst), 2);
        assert_eq!(resolve_after_query(&resolver).await.unwrap(), addresses(2));
    }

    #[tokio::test]
    async fn a_name_is_prefetched_once_per_interval() {
        static QUERIES: AtomicU16 = AtomicU16::new(0);
        let resolver = Resolver::new(|_| Ok(addresses(QUERIES.fetch_add(1, Ordering::SeqCst))));

        for _ in 0..3 {
            let mut host = resolver.start_query(NAME, Duration::MAX);
            drop(host.wait_for(|host| !host.is_pending).await);
        }
        assert_eq!(QUERIES.load(Ordering::SeqCst), 1);
    }
}
