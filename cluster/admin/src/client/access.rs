//! The store client, with failover between nodes.
//!
//! Tries the configured nodes in order and follows up to [`REDIRECTS_MAX`] redirects to the leader. Any node may
//! serve a read, because reads are linearizable unless stale ones are requested. Unreachable addresses are recorded
//! even if another node responds, or a typo would go unnoticed until the other nodes fail.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error as _;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use leasehold_common::progress;
use leasehold_config::PACKAGE_DIR;
use leasehold_proto_grpc::connections::Connections;
use leasehold_proto_grpc::feed::Feed;
use leasehold_proto_grpc::forward::{Forwarded, OnBehalfOf, StoreChannel};
use leasehold_proto_grpc::members;
use leasehold_proto_grpc::services::admin_client::AdminClient;
use leasehold_proto_grpc::tls::{ExpectedServer, Security, TlsError, channel, connector, endpoint};
use leasehold_proto_grpc::unavailable::LEADER_METADATA;
use tokio::task::JoinSet;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::election::RetryState;
use super::error::AdminError;

/// Timeout for one RPC to one node.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum redirects per call. An election may change the leader once or twice meanwhile.
const REDIRECTS_MAX: usize = 4;

/// How long a command keeps retrying during an election.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a command waits for store nodes that are starting.
const START_TIMEOUT: Duration = Duration::from_secs(5);
const ELECTION_PAUSE: Duration = Duration::from_millis(200);

/// In bytes. A configuration can be 8 MiB, and a range list larger.
const RESPONSE_LEN_MAX: usize = 64 << 20;

/// A client for the store's admin services.
#[derive(Clone, Debug)]
pub struct StoreAccess {
    addresses: Vec<String>,
    security: Security,
    /// The error for each unreachable configured address.
    unreachable: Arc<Mutex<BTreeMap<String, String>>>,
    /// The last node that responded, if this client is sticky.
    last: Option<Arc<Mutex<Option<Connection>>>>,
    waits_for_election: bool,
    /// Until this time, calls are also retried if the nodes seem to be starting.
    start_deadline: Option<Instant>,
    uses_learned_members: bool,
    /// Set if this client serves HTTP requests.
    shared: Option<Connections>,
    shared_by_streams: Option<Connections>,
    caller: OnBehalfOf,
}

type Connection = (String, Channel);

impl StoreAccess {
    /// `addresses` must not be empty.
    #[must_use]
    pub fn new(addresses: Vec<String>, security: Security) -> Self {
        Self {
            addresses,
            security,
            unreachable: Arc::default(),
            last: None,
            waits_for_election: false,
            start_deadline: None,
            uses_learned_members: false,
            shared: None,
            shared_by_streams: None,
            caller: OnBehalfOf::default(),
        }
    }

    /// Enables retries during elections, for callers without their own retry loop.
    pub(super) fn interactive(self) -> Self {
        Self { waits_for_election: true, ..self }
    }

    /// Whether this client belongs to a command, which may print.
    pub(crate) fn is_interactive(&self) -> bool {
        self.waits_for_election && self.shared.is_none()
    }

    /// Allows for a store that was started just before this command.
    #[must_use]
    pub fn wait_for_start(self) -> Self {
        Self { start_deadline: Some(Instant::now() + START_TIMEOUT), ..self }
    }

    /// Falls back to the store nodes that this client has learned of.
    #[must_use]
    pub fn with_learned_members(self) -> Self {
        Self { uses_learned_members: true, ..self }
    }

    /// Returns a client for a series of calls. It reuses the connection to the last node that responded.
    pub fn sticky(&self) -> Self {
        Self { last: Some(Arc::default()), ..self.clone() }
    }

    /// Returns a client for a process that serves HTTP requests, which from now on shows no spinners. Its clones
    /// share one connection per node, and retry during elections.
    #[must_use]
    pub fn shared(self) -> Self {
        progress::hide_spinners();
        let connections = || Some(Connections::new(&self.security));
        Self { shared: connections(), shared_by_streams: connections(), ..self.interactive() }
    }

    /// Returns a client for long-lived calls, which would otherwise use up a shared connection's concurrent calls.
    #[must_use]
    pub fn for_streams(&self) -> Self {
        Self { shared: self.shared_by_streams.clone(), last: None, ..self.clone() }
    }

    /// Returns a client whose calls are authorised and audited as `client`'s. Requires a store node's certificate.
    #[must_use]
    pub fn on_behalf_of(&self, client: &Forwarded) -> Self {
        Self { caller: client.into(), unreachable: Arc::default(), ..self.clone() }
    }

    /// Returns a `Leases` service client for the same nodes. Requires a tokio runtime.
    pub fn feed(&self) -> Result<Feed, TlsError> {
        let connections = self.shared.clone().unwrap_or_else(|| Connections::new(&self.security));
        Feed::over(&self.addresses, connections, self.caller.clone())
    }

    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// The addresses to try, starting with the configured ones.
    pub fn known_addresses(&self) -> Vec<String> {
        if self.uses_learned_members {
            members::addresses(&self.addresses, &self.security)
        } else {
            self.addresses.clone()
        }
    }

    /// Whether the store renews this client's certificate.
    pub(crate) fn is_renewing(&self) -> bool {
        self.security.material().is_some_and(|material| material.renew_at_unix_secs().is_some())
    }

    pub fn security(&self) -> &Security {
        &self.security
    }

    /// The required server identity. Not checked without TLS.
    pub fn expected_server(&self) -> ExpectedServer {
        let cluster = self.security.identity().map(|own| own.cluster().to_owned()).unwrap_or_default();
        ExpectedServer::any_store(cluster)
    }

    fn client(&self, address: &str) -> Result<Channel, String> {
        let channel = match &self.shared {
            Some(connections) => connections.get(address),
            None => channel(address, &self.security, self.expected_server()),
        };
        channel.map_err(|error| error.to_string())
    }

    /// Returns a client that also tries these nodes.
    pub(crate) fn with_nodes(&self, more: impl Iterator<Item = String>) -> Self {
        let more = more.filter(|address| !self.addresses.contains(address));
        let access = Self::new(self.addresses.iter().cloned().chain(more).collect(), self.security.clone());
        Self { shared: self.shared.clone(), caller: self.caller.clone(), ..access }
    }

    /// The configured addresses found unreachable so far, with their errors.
    #[must_use]
    pub fn unreachable(&self) -> BTreeMap<String, String> {
        self.unreachable.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn record_unreachable(&self, address: &str, why: String) {
        if self.addresses.iter().any(|given| given == address) {
            self.unreachable.lock().unwrap_or_else(PoisonError::into_inner).insert(address.to_owned(), why);
        }
    }

    /// Connects to all configured addresses concurrently and records the unreachable ones.
    pub(crate) async fn probe_all(&self) {
        let mut attempts = JoinSet::new();
        for address in &self.addresses {
            let (address, connector) = (address.clone(), connector(&self.security, self.expected_server()));
            attempts.spawn(async move {
                let failed = match endpoint(&address) {
                    Ok(endpoint) => {
                        endpoint.connect_with_connector(connector).await.err().map(|e| root_cause(&e))
                    }
                    Err(error) => Some(error.to_string()),
                };
                (address, failed)
            });
        }
        while let Some(done) = attempts.join_next().await {
            if let Ok((address, Some(why))) = done {
                self.record_unreachable(&address, why);
            }
        }
    }

    /// Sends an RPC to the first node that can handle it. Fails if none can, or if one refuses.
    pub async fn call<T>(
        &self,
        rpc: impl AsyncFn(AdminClient<StoreChannel>) -> Result<Response<T>, Status>,
    ) -> Result<T, AdminError> {
        let admin = |channel| AdminClient::new(channel).max_decoding_message_size(RESPONSE_LEN_MAX);
        self.call_on(async |channel| rpc(admin(channel)).await).await
    }

    /// Like [`StoreAccess::call`], for any of the store's services.
    pub async fn call_on<T>(
        &self,
        rpc: impl AsyncFn(StoreChannel) -> Result<Response<T>, Status>,
    ) -> Result<T, AdminError> {
        let start = Instant::now();
        // Boxed, because a command's future may contain many calls.
        let rounds = Box::pin(async {
            loop {
                let mut retry = RetryState::default();
                let response = self.try_nodes(&rpc, &mut retry).await;
                let may_wait = self.waits_for_election && start.elapsed() < ELECTION_TIMEOUT;
                let is_early = self.start_deadline.is_some_and(|deadline| Instant::now() < deadline);
                let should_wait = may_wait && retry.should_retry() || is_early && retry.may_be_starting();
                if response.is_ok() || !should_wait {
                    return response;
                }
                drop(response);
                self.unreachable.lock().unwrap_or_else(PoisonError::into_inner).clear();
                tokio::time::sleep(ELECTION_PAUSE).await;
            }
        });
        // Users of a sticky client show their own progress.
        if self.is_interactive() && self.last.is_none() {
            progress::with_spinner("waiting for the store", rounds).await
        } else {
            rounds.await
        }
    }

    /// Tries each node once, following redirects.
    async fn try_nodes<T>(
        &self,
        rpc: &impl AsyncFn(StoreChannel) -> Result<Response<T>, Status>,
        retry: &mut RetryState,
    ) -> Result<T, AdminError> {
        // Each address, with the node that redirected to it, if any.
        let mut next: VecDeque<(String, Option<String>)> =
            self.known_addresses().into_iter().map(|address| (address, None)).collect();
        let last = || self.last.as_ref().map(|last| last.lock().unwrap_or_else(PoisonError::into_inner));
        let mut connected = last().and_then(|last| last.clone()).map(|(address, client)| {
            next.push_front((address, None));
            client
        });
        let mut tried = Vec::new();
        let mut redirects = 0;
        let mut any_reached = false;
        while let Some((address, redirected_by)) = next.pop_front() {
            let label = match &redirected_by {
                Some(by) => format!("  {address} (leader address reported by {by})"),
                None => format!("  {address}"),
            };
            let client = match connected.take().map_or_else(|| self.client(&address), Ok) {
                Ok(client) => client,
                Err(message) => {
                    tried.push(format!("{label}: {message}"));
                    self.record_unreachable(&address, message);
                    continue;
                }
            };
            let call = rpc(StoreChannel::new(client.clone(), self.caller.clone()));
            let status = match tokio::time::timeout(CALL_TIMEOUT, call).await {
                Ok(Ok(response)) => {
                    if let Some(mut last) = last() {
                        *last = Some((address, client));
                    }
                    return Ok(response.into_inner());
                }
                Ok(Err(status)) => status,
                Err(_) => {
                    Status::deadline_exceeded(format!("no response within {} s", CALL_TIMEOUT.as_secs()))
                }
            };
            let leader = leader_of(&status);
            let should_move_on = leader.is_some() || is_transient(status.code());
            if let Some(mut last) = last() {
                last.take_if(|(known, _)| should_move_on && *known == address);
            }
            if leader.is_some() {
                retry.record_redirect();
            } else {
                retry.record_error(&status);
            }
            match leader {
                Some(leader) if redirects < REDIRECTS_MAX => {
                    redirects += 1;
                    // This node responded, even if the leader turns out to be unreachable.
                    any_reached = true;
                    next.push_front((leader, Some(address)));
                }
                _ if should_move_on => {
                    // Only locally generated statuses have a source.
                    let is_unreachable = status.source().is_some() || status.code() == Code::DeadlineExceeded;
                    if is_unreachable {
                        self.record_unreachable(&address, status.message().to_owned());
                    }
                    any_reached |= !is_unreachable;
                    tried.push(format!("{label}: {}", status.message()));
                }
                _ => return Err(self.refusal(&address, &status)),
            }
        }
        let is_outcome_unknown = retry.must_not_retry;
        Err(if any_reached {
            AdminError::Unavailable { tried, is_outcome_unknown }
        } else {
            AdminError::Unreachable { tried, is_outcome_unknown }
        })
    }

    fn refusal(&self, address: &str, status: &Status) -> AdminError {
        let (code, why) = (status.code(), status.message());
        let message = match code {
            Code::NotFound => return AdminError::NotFound { message: why.to_owned() },
            Code::Unimplemented => format!(
                "refused by {address}: the node runs an older release that does not support this request; \
                 upgrade it first"
            ),
            // An HTTP client chose neither the node nor a profile.
            _ if self.shared.is_some() => why.to_owned(),
            Code::PermissionDenied => format!(
                "refused by {address}: {why}\nSelect another profile with -c FILE or --context NAME, or run \
                 the command as root on the machine that has {PACKAGE_DIR}/admin.toml."
            ),
            _ => format!("refused by {address}: {why}"),
        };
        AdminError::Refused { message, code }
    }
}

/// Whether another node, or the same one a moment later, may succeed.
fn is_transient(code: Code) -> bool {
    matches!(code, Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown)
}

fn root_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

fn leader_of(status: &Status) -> Option<String> {
    if !matches!(status.code(), Code::FailedPrecondition | Code::Unavailable) {
        return None;
    }
    let leader = status.metadata().get(LEADER_METADATA)?.to_str().ok()?;
    (!leader.is_empty()).then(|| leader.to_owned())
}
