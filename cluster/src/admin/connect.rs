//! Finding a store node that answers.
//!
//! Asks the given nodes in turn. When a node names the leader, the leader is asked next, at most [`FOLLOWED_MAX`]
//! times. A call to one node ends after [`CALL_TIMEOUT`]. Any node may answer a read, since reads are linearizable
//! unless stale ones are asked for. Addresses that cannot be reached are noted even if another node answers: otherwise
//! a typing error would show only when the other nodes are down.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error as _;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use leasehold_proto::feed::Feed;
use leasehold_proto::tls::{ExpectedServer, Security, TlsError, channel, connector, endpoint};
use leasehold_proto::v1::admin_client::AdminClient;
use tokio::task::JoinSet;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::election::Signs;
use crate::progress;

/// How long one node may take to answer.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// How often one call follows a node's word on who leads: an election may change that once or twice meanwhile.
pub const FOLLOWED_MAX: usize = 4;

/// How long a command waits for an election, and how often it asks meanwhile.
const ELECTION_PATIENCE: Duration = Duration::from_secs(8);
const ELECTION_PAUSE: Duration = Duration::from_millis(200);

/// The metadata key in which a node names the leader's address.
pub const LEADER_METADATA: &str = "leasehold-leader";

/// Why the store did not do what it was asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// No node could be reached.
    #[error("cannot reach any store node:\n{}", tried.join("\n"))]
    Unreachable {
        /// Each address with its reason.
        tried: Vec<String>,
    },
    /// Nodes were reached, but none could do it now.
    #[error("the store is unavailable:\n{}", tried.join("\n"))]
    Unable {
        /// Each address with its reason.
        tried: Vec<String>,
    },
    /// A node refused.
    #[error("refused by {address}: {message}")]
    Refused {
        /// The node's address.
        address: String,
        /// Its reason.
        message: String,
    },
    /// What was asked for is not there.
    #[error("{message}")]
    NotFound {
        /// What is not there, in words.
        message: String,
    },
}

/// The longest answer that is accepted, in octets. A configuration may have 8 MiB, and a list of ranges more.
const ANSWER_LEN_MAX: usize = 64 << 20;

/// Where the store is and how to connect to it.
#[derive(Clone, Debug)]
pub struct StoreAccess {
    addresses: Vec<String>,
    security: Security,
    /// Given addresses that could not be reached, and why.
    silent: Arc<Mutex<BTreeMap<String, String>>>,
    /// The node that answered last, if this access stays with it.
    last: Option<Arc<Mutex<Option<Connected>>>>,
    /// Whether calls wait for an election, and show on a terminal that they last.
    is_for_a_command: bool,
}

/// An address, and the connection to it.
type Connected = (String, Channel);

impl StoreAccess {
    /// Access to the store whose nodes are at these addresses, at least one.
    #[must_use]
    pub fn new(addresses: Vec<String>, security: Security) -> Self {
        Self { addresses, security, silent: Arc::default(), last: None, is_for_a_command: false }
    }

    /// For callers that do not try again by themselves.
    pub(super) fn for_a_command(self) -> Self {
        Self { is_for_a_command: true, ..self }
    }

    /// A copy for many calls in a row: it stays connected to the node that answered last, and asks that node first.
    pub(crate) fn staying(&self) -> Self {
        Self { last: Some(Arc::default()), ..self.clone() }
    }

    /// The client of the service `Leases` at the same nodes. Must be called within a tokio runtime.
    pub(crate) fn feed(&self) -> Result<Feed, TlsError> {
        Feed::new(&self.addresses, &self.security)
    }

    /// The addresses that it was given.
    pub(crate) fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// How it connects.
    pub(crate) fn security(&self) -> &Security {
        &self.security
    }

    /// Who may answer. In plain text nobody has an identity, and none is expected.
    pub(crate) fn expected(&self) -> ExpectedServer {
        let cluster = self.security.identity().map(|own| own.cluster().to_owned()).unwrap_or_default();
        ExpectedServer::any_store(cluster)
    }

    fn client(&self, address: &str) -> Result<Channel, String> {
        channel(address, &self.security, self.expected()).map_err(|error| error.to_string())
    }

    /// A copy that asks these nodes, too.
    pub(super) fn with_more(&self, more: impl Iterator<Item = String>) -> Self {
        let more = more.filter(|address| !self.addresses.contains(address));
        Self::new(self.addresses.iter().cloned().chain(more).collect(), self.security.clone())
    }

    /// The given addresses that could not be reached so far, each with the reason.
    #[must_use]
    pub fn silent(&self) -> BTreeMap<String, String> {
        self.silent.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn note_silent(&self, address: &str, why: String) {
        if self.addresses.iter().any(|given| given == address) {
            self.silent.lock().unwrap_or_else(PoisonError::into_inner).insert(address.to_owned(), why);
        }
    }

    /// Connects to every given address, all at once, and notes those that cannot be reached.
    pub async fn try_all(&self) {
        let mut attempts = JoinSet::new();
        for address in &self.addresses {
            let (address, connector) = (address.clone(), connector(&self.security, self.expected()));
            attempts.spawn(async move {
                let failed = match endpoint(&address) {
                    Ok(endpoint) => endpoint.connect_with_connector(connector).await.err().map(|e| cause(&e)),
                    Err(error) => Some(error.to_string()),
                };
                (address, failed)
            });
        }
        while let Some(done) = attempts.join_next().await {
            if let Ok((address, Some(why))) = done {
                self.note_silent(&address, why);
            }
        }
    }

    /// Makes one call, at whichever node answers it.
    ///
    /// # Errors
    /// When no node answers, or one refuses.
    pub async fn call<T>(
        &self,
        ask: impl AsyncFn(AdminClient<Channel>) -> Result<Response<T>, Status>,
    ) -> Result<T, AdminError> {
        let admin = |channel| AdminClient::new(channel).max_decoding_message_size(ANSWER_LEN_MAX);
        self.call_on(async |channel| ask(admin(channel)).await).await
    }

    /// As [`StoreAccess::call`], for any service of the store.
    pub(super) async fn call_on<T>(
        &self,
        ask: impl AsyncFn(Channel) -> Result<Response<T>, Status>,
    ) -> Result<T, AdminError> {
        let began = Instant::now();
        // On the heap, since commands hold many calls in one future.
        let rounds = Box::pin(async {
            loop {
                let mut signs = Signs::default();
                let answer = self.round(&ask, &mut signs).await;
                let may_wait = self.is_for_a_command && began.elapsed() < ELECTION_PATIENCE;
                if answer.is_ok() || !may_wait || !signs.allow_another_round() {
                    return answer;
                }
                drop(answer);
                tokio::time::sleep(ELECTION_PAUSE).await;
            }
        });
        // Whoever makes many calls in a row shows the progress of them all.
        if self.is_for_a_command && self.last.is_none() {
            progress::waiting("waiting for the store", rounds).await
        } else {
            rounds.await
        }
    }

    /// Asks each node once, and the leaders that they name.
    async fn round<T>(
        &self,
        ask: &impl AsyncFn(Channel) -> Result<Response<T>, Status>,
        signs: &mut Signs,
    ) -> Result<T, AdminError> {
        // Each address, and which node named it as the leader's, if one did.
        let mut next: VecDeque<(String, Option<String>)> =
            self.addresses.iter().map(|address| (address.clone(), None)).collect();
        let last = || self.last.as_ref().map(|last| last.lock().unwrap_or_else(PoisonError::into_inner));
        let mut connected = last().and_then(|mut last| last.take()).map(|(address, client)| {
            next.push_front((address, None));
            client
        });
        let mut tried = Vec::new();
        let mut followed = 0;
        let mut any_reached = false;
        while let Some((address, named_by)) = next.pop_front() {
            let shown = match &named_by {
                Some(by) => format!("  {address} (leader address reported by {by})"),
                None => format!("  {address}"),
            };
            let client = match connected.take().map_or_else(|| self.client(&address), Ok) {
                Ok(client) => client,
                Err(message) => {
                    tried.push(format!("{shown}: {message}"));
                    self.note_silent(&address, message);
                    continue;
                }
            };
            let status = match tokio::time::timeout(CALL_TIMEOUT, ask(client.clone())).await {
                Ok(Ok(answer)) => {
                    if let Some(mut last) = last() {
                        *last = Some((address, client));
                    }
                    return Ok(answer.into_inner());
                }
                Ok(Err(status)) => status,
                Err(_) => {
                    Status::deadline_exceeded(format!("no response within {} s", CALL_TIMEOUT.as_secs()))
                }
            };
            let leader = leader_of(&status);
            if leader.is_some() {
                signs.note_referral();
            } else {
                signs.note(&status);
            }
            match leader {
                Some(leader) if followed < FOLLOWED_MAX => {
                    followed += 1;
                    // This node answered, even if the leader that it names does not.
                    any_reached = true;
                    next.push_front((leader, Some(address)));
                }
                _ if is_passing(status.code()) => {
                    // A status from a node has no source. One that was made on this side has.
                    let is_silent = status.source().is_some() || status.code() == Code::DeadlineExceeded;
                    if is_silent {
                        self.note_silent(&address, status.message().to_owned());
                    }
                    any_reached |= !is_silent;
                    tried.push(format!("{shown}: {}", status.message()));
                }
                _ if status.code() == Code::NotFound => {
                    return Err(AdminError::NotFound { message: status.message().to_owned() });
                }
                _ if status.code() == Code::Unimplemented => {
                    let message =
                        "the node runs an older release that does not support this request; upgrade it \
                         first"
                            .to_owned();
                    return Err(AdminError::Refused { address, message });
                }
                _ => return Err(AdminError::Refused { address, message: status.message().to_owned() }),
            }
        }
        Err(if any_reached { AdminError::Unable { tried } } else { AdminError::Unreachable { tried } })
    }
}

/// Whether another node, or the same one a moment later, may succeed.
fn is_passing(code: Code) -> bool {
    matches!(code, Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown)
}

/// The innermost cause, which says what happened.
fn cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), cause)
}

fn leader_of(status: &Status) -> Option<String> {
    if !matches!(status.code(), Code::FailedPrecondition | Code::Unavailable) {
        return None;
    }
    let leader = status.metadata().get(LEADER_METADATA)?.to_str().ok()?;
    (!leader.is_empty()).then(|| leader.to_owned())
}
