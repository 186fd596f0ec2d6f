//! Decides when to confirm the witness and when to claim it, and reports how that went.

use std::time::{Duration, Instant};

use leasehold_proto_grpc::timer::next_tick;
use leasehold_store_core::witness::{Refusal, Witness};
use leasehold_store_raft::{NodeRole, Pair, RaftNode};
use tokio::sync::Mutex;

use super::environment::NodeEnvironment;
use super::objects::Objects;
use super::{WitnessConfig, WitnessError};
use crate::config::StoreConfig;
use crate::replica::Replica;

/// A node or witness that goes back by less than this is not noticed.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(10);
/// The first delay after a failure. It grows, because each request to a bucket costs money.
const RETRY_DELAY: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a pair is without a quorum before a node claims. A restart of the partner takes less, and running frontends
/// have reported their positions by then.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(4);
/// The two nodes need a few attempts to find each other's markers.
const PROBLEM_DELAY: Duration = Duration::from_secs(5);

#[derive(Default)]
struct Health {
    is_ready: bool,
    /// The last failure, and when the failures began.
    failure: Option<(String, Instant)>,
    is_logged: bool,
}

pub(crate) struct WitnessTask {
    node: RaftNode<Replica>,
    location: String,
    witness: Mutex<Witness<NodeEnvironment>>,
    health: parking_lot::Mutex<Health>,
}

impl WitnessTask {
    pub(crate) fn open(
        witness: &WitnessConfig,
        config: &StoreConfig,
        node: &RaftNode<Replica>,
    ) -> Result<Self, WitnessError> {
        let objects = Objects::open(witness)?;
        let environment = NodeEnvironment::new(objects, node.clone(), &config.data_dir);
        let record = environment.load();
        let name = config.name.clone();

        Ok(Self {
            node: node.clone(),
            location: witness.location(),
            witness: Mutex::new(Witness::new(environment, name, node.raft_id(), record)),
            health: parking_lot::Mutex::default(),
        })
    }

    /// Whether this node could take over now.
    pub(crate) fn is_ready(&self) -> bool {
        self.health.lock().is_ready
    }

    pub(crate) fn problem(&self) -> Option<String> {
        let health = self.health.lock();
        let (why, _) = health.failure.as_ref().filter(|_| health.is_logged)?;
        Some(self.describe(why))
    }

    pub(crate) fn describe(&self, why: &str) -> String {
        format!("the witness {} grants no takeover: {why}", self.location)
    }

    /// Keeps the witness confirmed, and returns once the pair has been without a quorum for a while.
    pub(crate) async fn wait_for_outage(&self) -> Pair {
        tokio::select! {
            pair = self.watch_quorum() => pair,
            never = self.maintain() => match never {},
        }
    }

    async fn watch_quorum(&self) -> Pair {
        let mut since = Instant::now();
        loop {
            next_tick(POLL_INTERVAL).await;
            match self.node.pair().filter(|pair| !pair.has_quorum) {
                Some(pair) if since.elapsed() >= QUORUM_TIMEOUT => return pair,
                Some(_) => {}
                None => since = Instant::now(),
            }
        }
    }

    async fn maintain(&self) -> std::convert::Infallible {
        let mut last_id = None;
        let mut due = Instant::now();
        let mut delay = RETRY_DELAY;

        loop {
            next_tick(POLL_INTERVAL).await;
            let pair = self.node.pair();
            let id = pair.as_ref().map(|pair| pair.id.clone());
            if id != last_id {
                self.health.lock().is_ready = false;
                delay = RETRY_DELAY;
            } else if Instant::now() < due {
                continue;
            }

            let result = match &pair {
                Some(pair) if pair.has_quorum => self.confirm(pair).await,
                Some(_) => continue,
                None if self.node.settled_voters().is_empty() => continue,
                None => self.leave().await,
            };
            last_id = id;
            due = Instant::now() + result.as_ref().map_or(delay, |()| CONFIRM_INTERVAL);
            delay = match result {
                Ok(()) => RETRY_DELAY,
                Err(_) => (delay * 5 / 4).min(CONFIRM_INTERVAL),
            };
        }
    }

    async fn confirm(&self, pair: &Pair) -> Result<(), Refusal> {
        let result = self.witness.lock().await.confirm(&pair.id).await;
        let is_leader = self.node.metrics_now().role == NodeRole::Leader;
        if is_leader && matches!(result, Err(Refusal::Claimed(_))) {
            self.node.renew_pair().await;
        }

        match &result {
            Ok(()) => self.record_ready(),
            Err(refusal) => self.record_failure(refusal.to_string()),
        }
        result
    }

    async fn leave(&self) -> Result<(), Refusal> {
        *self.health.lock() = Health::default();

        let is_only_voter = self
            .node
            .settled_voters()
            .into_iter()
            .eq([self.node.raft_id()]);
        Ok(self.witness.lock().await.leave(is_only_voter).await?)
    }

    /// See [`Witness::claim`] and [`Witness::claim_if_possible`].
    pub(crate) async fn claim(&self, pair: &Pair, is_optional: bool) -> Result<(), Refusal> {
        let mut witness = self.witness.lock().await;
        if is_optional {
            witness.claim_if_possible(&pair.id).await
        } else {
            witness.claim(&pair.id).await
        }
    }

    fn record_ready(&self) {
        let mut health = self.health.lock();
        if !health.is_ready {
            tracing::info!(
                event = "witness_confirmed",
                "the witness {} is confirmed; this node takes over if the other fails",
                self.location
            );
        }
        *health = Health {
            is_ready: true,
            ..Health::default()
        };
    }

    pub(crate) fn record_failure(&self, why: String) {
        let mut health = self.health.lock();
        let since = health
            .failure
            .take()
            .map_or_else(Instant::now, |(_, at)| at);

        if !health.is_logged && since.elapsed() >= PROBLEM_DELAY {
            health.is_logged = true;
            health.is_ready = false;
            // Log reference: The node cannot take over by itself, for the reason in the message. The store works as
            // without a witness. See docs/guides/two-machines.md.
            tracing::warn!(event = "witness_failing", "{}", self.describe(&why));
        }
        health.failure = Some((why, since));
    }
}
