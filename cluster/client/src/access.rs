//! The store client, with failover between nodes.
//!
//! Tries the configured nodes in order and follows up to [`REDIRECTS_MAX`] redirects to the leader. Any node may
//! serve a read, because reads are linearizable unless stale ones are requested. Unreachable addresses are recorded
//! even if another node responds, or a typo would go unnoticed until the other nodes fail.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use leasehold_common::progress;
use leasehold_config::PACKAGE_DIR;
use leasehold_proto::v1;
use leasehold_proto_grpc::connections::Connections;
use leasehold_proto_grpc::feed::Feed;
use leasehold_proto_grpc::forward::{Forwarded, OnBehalfOf, StoreChannel};
use leasehold_proto_grpc::members;
use leasehold_proto_grpc::services::admin_client::AdminClient;
use leasehold_proto_grpc::tls::{
    CONNECT_TIMEOUT, Connector, ExpectedServer, Security, TlsError, channel, connector,
};
use leasehold_proto_grpc::unavailable::LEADER_METADATA;
use parking_lot::{Mutex, MutexGuard};
use tokio::task::JoinSet;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::dialer::{DialHistory, Dialer, HEAD_START, connect};
use super::election::RetryState;
use super::error::{AdminError, FailedAttempt};

/// Timeout for one RPC to one node.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum redirects per call. An election may change the leader once or twice meanwhile.
const REDIRECTS_MAX: usize = 4;

/// How long a command keeps retrying during an election.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a command waits for store nodes that are starting.
const START_TIMEOUT: Duration = Duration::from_secs(5);
const ELECTION_PAUSE: Duration = Duration::from_millis(200);

/// In bytes. A configuration can be 16 MiB, and a list of pools larger.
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
    history: DialHistory,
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
            history: DialHistory::default(),
            waits_for_election: false,
            start_deadline: None,
            uses_learned_members: false,
            shared: None,
            shared_by_streams: None,
            caller: OnBehalfOf::default(),
        }
    }

    /// Enables retries during elections, for callers without their own retry loop.
    #[must_use]
    pub fn interactive(self) -> Self {
        Self {
            waits_for_election: true,
            ..self
        }
    }

    /// Whether this client belongs to a command, which may print.
    pub(crate) fn is_interactive(&self) -> bool {
        self.waits_for_election && self.shared.is_none()
    }

    /// Allows for a store that was started just before this command.
    #[must_use]
    pub fn wait_for_start(self) -> Self {
        Self {
            start_deadline: Some(Instant::now() + START_TIMEOUT),
            ..self
        }
    }

    /// Falls back to the store nodes that this client has learned of.
    #[must_use]
    pub fn with_learned_members(self) -> Self {
        Self {
            uses_learned_members: true,
            ..self
        }
    }

    /// Returns a client for a series of calls. It reuses the connection to the last node that responded.
    pub fn sticky(&self) -> Self {
        Self {
            last: Some(Arc::default()),
            ..self.clone()
        }
    }

    /// Returns a client for a process that serves HTTP requests, which from now on shows no spinners. Its clones
    /// share one connection per node, and retry during elections.
    #[must_use]
    pub fn shared(self) -> Self {
        progress::hide_spinners();
        let connections = || Some(Connections::new(&self.security));
        Self {
            shared: connections(),
            shared_by_streams: connections(),
            ..self.interactive()
        }
    }

    /// Returns a client for long-lived calls, which would otherwise use up a shared connection's concurrent calls.
    #[must_use]
    pub fn for_streams(&self) -> Self {
        Self {
            shared: self.shared_by_streams.clone(),
            last: None,
            ..self.clone()
        }
    }

    /// Returns a client whose calls are authorised and audited as `client`'s. Requires a store node's certificate.
    #[must_use]
    pub fn on_behalf_of(&self, client: &Forwarded) -> Self {
        Self {
            caller: client.into(),
            unreachable: Arc::default(),
            ..self.clone()
        }
    }

    /// Returns a `Leases` service client for the same nodes. Requires a tokio runtime.
    pub fn feed(&self) -> Result<Feed, TlsError> {
        let connections = self
            .shared
            .clone()
            .unwrap_or_else(|| Connections::new(&self.security));
        let addresses = self.history.silent_last(self.addresses.clone());
        Feed::over(&addresses, connections, self.caller.clone())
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
    pub fn is_renewing(&self) -> bool {
        self.security
            .material()
            .is_some_and(|material| material.renew_at_unix_secs().is_some())
    }

    pub fn security(&self) -> &Security {
        &self.security
    }

    /// The required server identity. Not checked without TLS.
    pub fn expected_server(&self) -> ExpectedServer {
        let cluster = self
            .security
            .identity()
            .map(|own| own.cluster().to_owned())
            .unwrap_or_default();
        ExpectedServer::any_store(cluster)
    }

    fn connector(&self) -> Connector {
        connector(&self.security, self.expected_server())
    }

    pub(crate) fn dialer(&self) -> Dialer {
        Dialer::new(
            self.known_addresses(),
            self.connector(),
            self.history.clone(),
        )
    }

    fn client(&self, address: &str) -> Result<Channel, String> {
        let channel = match &self.shared {
            Some(connections) => connections.get(address),
            None => channel(address, &self.security, self.expected_server()),
        };
        channel.map_err(|error| error.to_string())
    }

    /// Returns a client that also tries these nodes.
    #[must_use]
    pub fn with_nodes(&self, more: impl Iterator<Item = String>) -> Self {
        let more = more.filter(|address| !self.addresses.contains(address));
        let access = Self::new(
            self.addresses.iter().cloned().chain(more).collect(),
            self.security.clone(),
        );
        Self {
            history: self.history.clone(),
            shared: self.shared.clone(),
            caller: self.caller.clone(),
            ..access
        }
    }

    /// The configured addresses found unreachable so far, with their errors.
    #[must_use]
    pub fn unreachable(&self) -> BTreeMap<String, String> {
        self.unreachable.lock().clone()
    }

    fn record_unreachable(&self, address: &str, why: String) {
        if self.addresses.iter().any(|given| given == address) {
            self.unreachable.lock().insert(address.to_owned(), why);
        }
    }

    /// Connects to all configured addresses concurrently and records the unreachable ones.
    pub async fn probe_all(&self) {
        let start = Instant::now();
        let request = v1::ListStoreNodesRequest { stale: false };
        let without_retries = self.with_nodes(self.known_addresses().into_iter());
        let members = without_retries
            .call(async |mut store| store.list_store_nodes(request).await)
            .await;
        let members = members.unwrap_or_default().nodes;
        let short_timeout = CONNECT_TIMEOUT.min(HEAD_START + start.elapsed() * 2);

        let mut attempts = JoinSet::new();
        for address in self.addresses.iter().cloned() {
            // Only a node that the store can reach is worth a long wait.
            let is_up = members
                .iter()
                .any(|node| node.reachable && node.address == address);
            let timeout = if is_up {
                CONNECT_TIMEOUT
            } else {
                short_timeout
            };
            let connector = self.connector().with_timeout(timeout);
            attempts.spawn(async move {
                let failed = connect(&address, connector).await.err();
                (address, failed.map(|status| root_cause(&status)))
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
        self.call_on(async |channel| rpc(admin(channel)).await)
            .await
    }

    /// Like [`StoreAccess::call`], for any of the store's services.
    pub async fn call_on<T>(
        &self,
        rpc: impl AsyncFn(StoreChannel) -> Result<Response<T>, Status>,
    ) -> Result<T, AdminError> {
        // Boxed, because a command's future may contain many calls.
        let rounds = Box::pin(self.try_nodes(&rpc));

        // Users of a sticky client show their own progress.
        if self.is_interactive() && self.last.is_none() {
            progress::with_spinner("waiting for the store", rounds).await
        } else {
            rounds.await
        }
    }

    /// This is compiled once for every call site, so all decisions belong in [`Failover`].
    async fn try_nodes<T>(
        &self,
        rpc: &impl AsyncFn(StoreChannel) -> Result<Response<T>, Status>,
    ) -> Result<T, AdminError> {
        let mut failover = Failover::new(self);
        loop {
            let target = failover.next_target().await?;
            let call = rpc(StoreChannel::new(
                target.channel.clone(),
                self.caller.clone(),
            ));

            match tokio::time::timeout(CALL_TIMEOUT, call).await {
                Ok(Ok(response)) => {
                    failover.record_success(target);
                    return Ok(response.into_inner());
                }
                Ok(Err(status)) => {
                    failover.record_failure(target.address, target.redirected_by, &status)
                }
                Err(_) => failover.record_timeout(target),
            }
        }
    }

    /// Locks the connection to the last node that responded. `None` unless this client is sticky.
    fn lock_last(&self) -> Option<MutexGuard<'_, Option<Connection>>> {
        self.last.as_ref().map(|last| last.lock())
    }

    fn refusal(&self, address: &str, status: &Status) -> AdminError {
        let code = status.code();
        let why = status.message();
        let message = match code {
            Code::NotFound => {
                return AdminError::NotFound {
                    message: why.to_owned(),
                };
            }
            Code::Unimplemented => format!(
                "refused by {address}: the node runs an older release that does not support this request; \
                 upgrade it first"
            ),
            // An HTTP client chose neither the node nor a profile.
            _ if self.shared.is_some() => why.to_owned(),
            Code::PermissionDenied => format!(
                "refused by {address}: {why}\nSelect another profile with -c FILE or --context NAME, or run \
                 the command as root on a machine that has {PACKAGE_DIR}/admin.toml. On a store node with a signing \
                 key, `leasehold join --local-admin` writes that file."
            ),
            _ => format!("refused by {address}: {why}"),
        };
        AdminError::Refused { message, code }
    }
}

/// The node for one attempt.
struct Target {
    address: String,
    redirected_by: Option<String>,
    channel: Channel,
}

/// One pass over the nodes, which tries each once and follows redirects.
#[derive(Default)]
struct Round {
    /// Each address, with the node that redirected to it, if any.
    next: VecDeque<(String, Option<String>)>,
    /// Provides the addresses after those, unless the client shares its connections.
    dialer: Option<Dialer>,
    /// A sticky client's connection to the first address.
    connected: Option<Channel>,
    tried: Vec<FailedAttempt>,
    redirects: usize,
    any_reached: bool,
    /// Ends the round early.
    refusal: Option<AdminError>,
    retry: RetryState,
}

impl Round {
    fn new(access: &StoreAccess) -> Self {
        let mut round = Self::default();
        if access.shared.is_some() {
            let addresses = access.known_addresses().into_iter();
            round.next = addresses.map(|address| (address, None)).collect();
        } else {
            round.dialer = Some(access.dialer());
        }

        if let Some((address, channel)) = access.lock_last().and_then(|last| last.clone()) {
            round.next.push_front((address, None));
            round.connected = Some(channel);
        }
        round
    }

    fn take_error(&mut self) -> AdminError {
        if let Some(refusal) = self.refusal.take() {
            return refusal;
        }

        let tried = std::mem::take(&mut self.tried);
        let is_outcome_unknown = self.retry.must_not_retry;
        if self.any_reached {
            AdminError::Unavailable {
                tried,
                is_outcome_unknown,
            }
        } else {
            AdminError::Unreachable {
                tried,
                is_outcome_unknown,
            }
        }
    }
}

/// Chooses the nodes for one call and handles their failures. Repeats the round during an election or a start.
struct Failover<'a> {
    access: &'a StoreAccess,
    start: Instant,
    round: Round,
}

impl<'a> Failover<'a> {
    fn new(access: &'a StoreAccess) -> Self {
        Self {
            access,
            start: Instant::now(),
            round: Round::new(access),
        }
    }

    /// Returns the next node to try, or the call's error if there is none.
    async fn next_target(&mut self) -> Result<Target, AdminError> {
        loop {
            if let Some(target) = self.next_in_round().await {
                return Ok(target);
            }
            if !self.should_wait() {
                return Err(self.round.take_error());
            }

            self.access.unreachable.lock().clear();
            tokio::time::sleep(ELECTION_PAUSE).await;
            self.round = Round::new(self.access);
        }
    }

    async fn next_in_round(&mut self) -> Option<Target> {
        if self.round.refusal.is_some() {
            return None;
        }

        // Redirects and existing connections come first.
        while let Some((address, redirected_by)) = self.round.next.pop_front() {
            let channel = match self.round.connected.take() {
                Some(channel) => Ok(channel),
                None => self.access.client(&address),
            };
            match channel {
                Ok(channel) => {
                    return Some(Target {
                        address,
                        redirected_by,
                        channel,
                    });
                }
                Err(why) => {
                    self.access.record_unreachable(&address, why.clone());
                    self.round.tried.push(FailedAttempt {
                        node: address,
                        redirected_by,
                        why,
                    });
                }
            }
        }

        // The dialer connects to the remaining nodes.
        loop {
            match self.round.dialer.as_mut()?.next().await? {
                (address, Ok(channel)) => {
                    return Some(Target {
                        address,
                        redirected_by: None,
                        channel,
                    });
                }
                (address, Err(status)) => self.record_failure(address, None, &status),
            }
        }
    }

    fn should_wait(&self) -> bool {
        let may_wait = self.access.waits_for_election && self.start.elapsed() < ELECTION_TIMEOUT;
        let is_early = self
            .access
            .start_deadline
            .is_some_and(|deadline| Instant::now() < deadline);
        (may_wait && self.round.retry.should_retry())
            || (is_early && self.round.retry.may_be_starting())
    }

    fn record_success(&self, target: Target) {
        if let Some(mut last) = self.access.lock_last() {
            *last = Some((target.address, target.channel));
        }
    }

    fn record_timeout(&mut self, target: Target) {
        let status =
            Status::deadline_exceeded(format!("no response within {} s", CALL_TIMEOUT.as_secs()));
        self.record_failure(target.address, target.redirected_by, &status);
    }

    fn record_failure(&mut self, address: String, redirected_by: Option<String>, status: &Status) {
        let access = self.access;
        let round = &mut self.round;
        let leader = leader_of(status);
        let should_move_on = leader.is_some() || is_transient(status.code());

        // A sticky client must not start its next call at this node.
        if should_move_on && let Some(mut last) = access.lock_last() {
            last.take_if(|(known, _)| *known == address);
        }

        if leader.is_some() {
            round.retry.record_redirect();
        } else {
            round.retry.record_error(status);
        }

        match leader {
            Some(leader) if round.redirects < REDIRECTS_MAX => {
                round.redirects += 1;
                // This node responded, even if the leader turns out to be unreachable.
                round.any_reached = true;
                round.next.push_front((leader, Some(address)));
            }
            _ if should_move_on => {
                let why = status.message().to_owned();
                // Only locally generated statuses have a source.
                let is_unreachable =
                    status.source().is_some() || status.code() == Code::DeadlineExceeded;
                if is_unreachable {
                    access.record_unreachable(&address, why.clone());
                }

                round.any_reached |= !is_unreachable;
                round.tried.push(FailedAttempt {
                    node: address,
                    redirected_by,
                    why,
                });
            }
            _ => round.refusal = Some(access.refusal(&address, status)),
        }
    }
}

/// Whether another node, or the same one a moment later, may succeed.
fn is_transient(code: Code) -> bool {
    matches!(
        code,
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown
    )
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
