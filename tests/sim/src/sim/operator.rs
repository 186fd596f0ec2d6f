//! Simulated operators, who declare frontends down, withdraw declarations, drain frontends and change the
//! configuration at bad times.
//!
//! Commands are queued until there is a leader. As in the real service, a frontend cannot be declared down while the
//! leader considers it live. Processes declared down while running are tracked, because the override excuses their
//! promises. The operator reverts everything after the faults end.

use super::changes::bound;
use super::clock::{Nanos, secs};
use super::oracle::Promiser;
use super::plan::{Operator, Plan};
use super::world::{World, trace};
use leasehold_proto::types::{Epoch, FrontendId, Prefix};
use leasehold_proto::v1;
use leasehold_store_core::machine::{Command, NetworkRefusal, Outcome, accept_network};
use std::collections::BTreeSet;

/// How long an operator retries a refused declaration.
const TIMEOUT: Nanos = secs(30);
/// Interval between attempts to revert the operator's changes.
const REVERT_INTERVAL: Nanos = secs(3);

/// The properties that define a pool generation.
#[derive(Debug, PartialEq, Eq)]
struct PoolShape {
    /// Its relationship, or its number of shards.
    servers: Result<String, u32>,
    /// Its first and last address.
    bounds: (u128, u128),
    range_bits: Option<u32>,
}

impl PoolShape {
    fn all_of(network: &v1::Network) -> Vec<Self> {
        let shape = |pool: &v1::Pool| {
            let listed = network
                .relationships
                .iter()
                .find(|r| r.pools.contains(&pool.name));
            let shards = network.auto.as_ref().map_or(0, |auto| auto.shards);
            Self {
                servers: listed.map(|r| r.name.clone()).ok_or(shards),
                bounds: (
                    bound(&pool.first),
                    bound(&pool.last) | ((1u128 << (128 - pool.length_bits)) - 1),
                ),
                range_bits: pool.range_bits,
            }
        };
        network.pools.iter().map(shape).collect()
    }

    /// Finds an overlapping pool with the same servers.
    fn successor<'s>(&self, candidates: &'s [Self]) -> Option<&'s Self> {
        let overlaps =
            |other: &Self| other.bounds.0 <= self.bounds.1 && self.bounds.0 <= other.bounds.1;
        candidates
            .iter()
            .find(|other| other.servers == self.servers && overlaps(other))
    }
}

/// Pending operator commands and the effects of past ones.
pub(super) struct Operators {
    /// The most recently requested configuration.
    pub(super) network: v1::Network,
    /// The most recently applied configuration.
    active: Option<v1::Network>,
    /// Commands not yet proposed, each with its deadline.
    pub(super) pending: Vec<(Nanos, Command)>,
    /// Each difference that was proposed, with the command for the whole network that it stands for.
    differences: Vec<(Command, Command)>,
    /// Processes declared down while still running.
    pub(super) overridden: BTreeSet<Promiser>,
    /// Address ranges of pools that were removed, repartitioned or moved. Some frontends may not have their leases.
    unsettled: Vec<(u128, u128)>,
    /// The subset that no pool of the same frontends covers any more, so its leases may be withdrawn.
    retired: Vec<(u128, u128)>,
    revert_at: Nanos,
    /// When the leader next checks for an `[auto]` step.
    spread_at: Nanos,
}

impl Operators {
    pub(super) fn new(plan: &Plan) -> Self {
        Self {
            network: plan.network.clone(),
            active: None,
            pending: Vec::new(),
            differences: Vec::new(),
            overridden: BTreeSet::new(),
            unsettled: Vec::new(),
            retired: Vec::new(),
            revert_at: 0,
            spread_at: 0,
        }
    }
}

impl World {
    /// Queues a command until there is a leader.
    pub(super) fn submit(&mut self, command: Command) {
        let until = self.now + TIMEOUT;
        self.operator.pending.push((until, command));
    }

    /// Proposes the pending commands if `node` is the leader.
    pub(super) fn propose_pending(&mut self, node: usize) {
        if self.store.leader != Some(node) {
            return;
        }
        if self.healed_at.is_some() && self.now >= self.operator.revert_at {
            self.operator.revert_at = self.now + REVERT_INTERVAL;
            self.revert_changes();
        }
        self.run_lookups(node);
        if self.now >= self.operator.spread_at {
            self.operator.spread_at = self.now + secs(1);
            if self.store.nodes[node].machine.needs_rebalance() {
                self.propose(node, None, Command::Rebalance);
            }
        }
        for (until, command) in std::mem::take(&mut self.operator.pending) {
            if self.may_propose_now(node, &command) && !self.needs_lost_data(&command) {
                if let (Command::ApplyNetwork { .. }, Some(secret)) = (&command, self.plan.secret())
                    && self.store.reference.reconfigure_secret().is_none()
                {
                    self.propose(node, None, Command::InitSecret(secret));
                }
                let command = self.as_leader_proposes(node, command);
                self.propose(node, None, command);
            } else if until > self.now {
                self.operator.pending.push((until, command));
            }
        }
    }

    /// Turns a network into its difference from the active one, as the service does.
    fn as_leader_proposes(&mut self, node: usize, command: Command) -> Command {
        let Command::ApplyNetwork { network, .. } = &command else {
            return command;
        };

        let view = self.store.nodes[node].machine.network_view();
        let accepted = accept_network(&view, *network.clone());
        match accepted.map(|accepted| accepted.to_command(0, Default::default())) {
            Ok(change @ Command::ChangeNetwork { .. }) => {
                self.operator.differences.push((change.clone(), command));
                change
            }
            _ => command,
        }
    }

    /// Treats the outcome of a difference as that of the whole network.
    fn record_difference_outcome(&mut self, change: &Command, outcome: &Outcome) {
        if let Outcome::NetworkRefused(NetworkRefusal::Version { .. }) = outcome {
            // The service would have waited for the earlier change.
            return self.submit_network();
        }

        let mut sent = self.operator.differences.iter().rev();
        if let Some((_, whole)) = sent.find(|(known, _)| known == change) {
            self.record_operator_outcome(&whole.clone(), outcome);
        }
    }

    /// The service refuses to declare a live frontend down, and a careful operator also checks that its process has
    /// stopped.
    fn may_propose_now(&self, node: usize, command: &Command) -> bool {
        let Command::DeclareDown { frontend, .. } = command else {
            return true;
        };
        let is_live = self.store.nodes[node]
            .manager
            .liveness()
            .any(|(f, live)| f == *frontend && live);
        let is_running = self.fronts.iter().any(|f| f.id == *frontend && f.up);
        !is_live && (self.plan.operator == Operator::Mistaken || !is_running)
    }

    fn revert_changes(&mut self) {
        if self.operator.active.as_ref() != Some(&self.plan.network)
            || self.store.reference.network().is_none()
        {
            self.operator.network = self.plan.network.clone();
            let network = self.plan.network.clone();
            self.submit(Command::ApplyNetwork {
                expected_version: 0,
                network: Box::new(network),
                about: Default::default(),
            });
        }
        let drained: Vec<FrontendId> = self.store.reference.draining().cloned().collect();
        for frontend in drained {
            self.submit(Command::Drain {
                frontend,
                on: false,
            });
        }
        self.lift_quarantines();
    }

    /// Records the outcome of an operator command.
    pub(super) fn record_operator_outcome(&mut self, command: &Command, outcome: &Outcome) {
        match (command, outcome) {
            (Command::ChangeNetwork { .. }, _) => self.record_difference_outcome(command, outcome),
            (Command::ApplyNetwork { network, .. }, Outcome::NetworkApplied { .. }) => {
                self.counts.configurations += 1;
                self.record_unsettled(network);
                self.operator.active = Some(network.as_ref().clone());
            }
            (Command::ApplyNetwork { .. }, Outcome::NetworkRefused(refusal))
                if refusal.to_string().contains("` in the network file: ") =>
            {
                // A host conflicts with one in the store, so the operator abandons the edit.
                self.counts.host_files_refused += 1;
                self.set_file_hosts(
                    self.operator
                        .active
                        .iter()
                        .flat_map(|n| n.hosts.clone())
                        .collect(),
                );
            }
            (Command::ApplyNetwork { .. }, Outcome::NetworkRefused(refusal)) => {
                self.fail(format!("a configuration was refused: {refusal}"));
            }
            (Command::DeclareDown { frontend, .. }, Outcome::Declared(epochs)) => {
                self.counts.declared_down += 1;
                trace!(self, "{frontend} is declared down");
                self.record_overridden(frontend, epochs);
            }
            (
                Command::DeclareDown { .. } | Command::WithdrawDown { .. },
                Outcome::DeclareRefused(_),
            ) => {
                self.counts.declarations_refused += 1;
            }
            (Command::WithdrawDown { frontend }, Outcome::Declared(_)) => {
                self.counts.declarations_withdrawn += 1;
                trace!(self, "{frontend} is no longer declared down");
                // The declaration had no effect, so it excuses nothing.
                let slots: Vec<usize> = (0..self.fronts.len())
                    .filter(|s| self.fronts[*s].id == *frontend)
                    .collect();
                self.operator
                    .overridden
                    .retain(|(slot, _)| !slots.contains(slot));
            }
            (Command::ImportLeases(import), Outcome::Imported(results)) => {
                self.record_imported(results, import)
            }
            (Command::ChangeAnswers(change), _) => self.record_answers(change, outcome),
            (Command::Quarantine(request), Outcome::Quarantined(done)) => {
                self.record_quarantine(request, *done)
            }
            (Command::Drain { .. }, Outcome::Drained { changed: true }) => self.counts.drains += 1,
            (Command::Rebalance, Outcome::Rebalanced(Some(_))) => self.counts.auto_steps += 1,
            _ => {}
        }
    }

    /// Records a configuration that came from restored data or a handover.
    pub(super) fn record_restored_network(&mut self) {
        if let Some(active) = self.store.reference.active_network() {
            let network = active.to_written();
            self.record_unsettled(&network);
            self.operator.active = Some(network);
        }
    }

    /// Records the sessions that were wrongly declared down while their process was running.
    fn record_overridden(&mut self, frontend: &FrontendId, epochs: &[Epoch]) {
        for (slot, front) in self.fronts.iter().enumerate() {
            if front.id == *frontend && front.up && epochs.contains(&front.session) {
                self.counts.declared_down_while_running += 1;
                self.operator.overridden.insert((slot, front.generation));
            }
        }
    }

    /// Records changed pools. The old pool's leases end, and frontends do not see the new pool's leases until they
    /// have its configuration.
    fn record_unsettled(&mut self, new: &v1::Network) {
        let Some(old) = &self.operator.active else {
            return;
        };
        let before = PoolShape::all_of(old);
        let after = PoolShape::all_of(new);
        for shape in after.iter().filter(|s| !before.contains(s)) {
            self.operator.unsettled.push(shape.bounds);
            if shape.successor(&before).is_none() {
                self.operator.retired.push(shape.bounds);
            }
        }
        for shape in before.iter().filter(|s| !after.contains(s)) {
            self.operator.unsettled.push(shape.bounds);
            let (first, last) = shape.bounds;
            match shape.successor(&after).map(|successor| successor.bounds) {
                Some((from, to)) => {
                    let ends = [(first, from - 1), (to + 1, last)];
                    self.operator
                        .retired
                        .extend(ends.into_iter().filter(|(first, last)| first <= last));
                }
                None => self.operator.retired.push(shape.bounds),
            }
        }
    }

    /// Whether this lease's pool has changed and the run has not yet settled.
    pub(super) fn is_unsettled(&self, prefix: Prefix) -> bool {
        self.is_unsettled_in(&self.operator.unsettled, prefix)
    }

    /// Whether this lease may be withdrawn because a change removed its address from the pools.
    pub(super) fn is_retired(&self, prefix: Prefix) -> bool {
        self.is_unsettled_in(&self.operator.retired, prefix)
    }

    fn is_unsettled_in(&self, ranges: &[(u128, u128)], prefix: Prefix) -> bool {
        let settled = self
            .healed_at
            .is_some_and(|at| self.now > at + self.plan.settling_for);
        let inside =
            |(first, last): &(u128, u128)| *first <= prefix.last_bits() && prefix.bits() <= *last;
        !settled && ranges.iter().any(inside)
    }

    /// Whether a process was declared down while running.
    pub(super) fn is_overridden(&self, slot: usize) -> bool {
        self.operator
            .overridden
            .contains(&(slot, self.fronts[slot].generation))
    }
}
