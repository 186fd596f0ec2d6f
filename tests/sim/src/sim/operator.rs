//! What operators do at bad moments: declare frontends down and withdraw that, drain them, change the configuration.
//!
//! Their commands wait here for a leader. A declaration is refused while the leader hears the frontend, as in the real
//! service. Processes that were declared down while they lived are remembered: the override explains what they
//! promised, so that is judged separately. After the faults have ended, the operator restores everything.

use super::changes::bound;
use super::clock::{Nanos, secs};
use super::oracle::Promiser;
use super::plan::{Operator, Plan};
use super::world::{World, note};
use leasehold_proto::v1;
use leasehold_proto::words::{Epoch, FrontendId, Prefix};
use leasehold_store_core::machine::{Command, Outcome};
use std::collections::BTreeSet;

/// How long an operator waits until a declaration is not refused.
const PATIENCE: Nanos = secs(30);
/// Time between two attempts to restore things.
const AGAIN: Nanos = secs(3);

/// The properties that make a pool generation.
#[derive(Debug, PartialEq, Eq)]
struct Shape {
    /// Its relationship, or the number of shards into which it is cut.
    servers: Result<String, u32>,
    /// Its first and last address.
    span: (u128, u128),
    range_bits: Option<u32>,
}

impl Shape {
    fn all_of(network: &v1::Network) -> Vec<Self> {
        let shape = |pool: &v1::Pool| {
            let listed = network.relationships.iter().find(|r| r.pools.contains(&pool.name));
            let shards = network.auto.as_ref().map_or(0, |auto| auto.shards);
            Self {
                servers: listed.map(|r| r.name.clone()).ok_or(shards),
                span: (bound(&pool.first), bound(&pool.last) | ((1u128 << (128 - pool.length_bits)) - 1)),
                range_bits: pool.range_bits,
            }
        };
        network.pools.iter().map(shape).collect()
    }

    /// The pool among these that has some of the same addresses, and the same servers.
    fn heir<'s>(&self, among: &'s [Self]) -> Option<&'s Self> {
        let overlaps = |other: &Self| other.span.0 <= self.span.1 && self.span.0 <= other.span.1;
        among.iter().find(|other| other.servers == self.servers && overlaps(other))
    }
}

/// What operators want, and what they did.
pub(super) struct Operators {
    /// The configuration that was last asked for.
    pub(super) network: v1::Network,
    /// The configuration that the store last took.
    in_force: Option<v1::Network>,
    /// Commands that were not proposed yet, each with the time at which it is dropped.
    waiting: Vec<(Nanos, Command)>,
    /// Processes that were declared down although they lived.
    pub(super) overridden: BTreeSet<Promiser>,
    /// Addresses of pools that were removed, cut anew or moved. Not every frontend knows their leases.
    unsettled: Vec<(u128, u128)>,
    /// Those of them whose leases need not last: no pool of the same frontends offers them any more.
    given_up: Vec<(u128, u128)>,
    again_at: Nanos,
    /// When the leader next looks for a step of `[auto]`.
    spread_at: Nanos,
}

impl Operators {
    pub(super) fn new(plan: &Plan) -> Self {
        Self {
            network: plan.network.clone(),
            in_force: None,
            waiting: Vec::new(),
            overridden: BTreeSet::new(),
            unsettled: Vec::new(),
            given_up: Vec::new(),
            again_at: 0,
            spread_at: 0,
        }
    }
}

impl World {
    /// Queues a command until there is a leader.
    pub(super) fn ask(&mut self, command: Command) {
        let until = self.now + PATIENCE;
        self.operator.waiting.push((until, command));
    }

    /// The leader takes the operators' waiting commands.
    pub(super) fn operate(&mut self, node: usize) {
        if self.store.leader != Some(node) {
            return;
        }
        if self.healed_at.is_some() && self.now >= self.operator.again_at {
            self.operator.again_at = self.now + AGAIN;
            self.put_back();
        }
        if self.now >= self.operator.spread_at {
            self.operator.spread_at = self.now + secs(1);
            if self.store.nodes[node].machine.respread_wanted() {
                self.propose(node, None, Command::Respread);
            }
        }
        for (until, command) in std::mem::take(&mut self.operator.waiting) {
            if self.may_ask_now(node, &command) {
                self.propose(node, None, command);
            } else if until > self.now {
                self.operator.waiting.push((until, command));
            }
        }
    }

    /// Whether a command may be sent now. The service refuses to declare down a frontend that is heard, and a careful
    /// operator checks that its process is gone.
    fn may_ask_now(&self, node: usize, command: &Command) -> bool {
        let Command::DeclareDown { frontend, .. } = command else { return true };
        let is_heard = self.store.nodes[node].hub.liveness().any(|(f, live)| f == *frontend && live);
        let runs = self.fronts.iter().any(|f| f.id == *frontend && f.up);
        !is_heard && (self.plan.operator == Operator::Mistaken || !runs)
    }

    fn put_back(&mut self) {
        if self.operator.in_force.as_ref() != Some(&self.plan.network) {
            self.operator.network = self.plan.network.clone();
            let network = self.plan.network.clone();
            self.ask(Command::ApplyNetwork {
                expected_version: 0,
                network: Box::new(network),
                about: Default::default(),
            });
        }
        let drained: Vec<FrontendId> = self.store.reference.draining().cloned().collect();
        drained.into_iter().for_each(|frontend| self.ask(Command::Drain { frontend, on: false }));
        self.lift_quarantines();
    }

    /// Notes the result of an operator's command.
    pub(super) fn operated(&mut self, command: &Command, outcome: &Outcome) {
        match (command, outcome) {
            (Command::ApplyNetwork { network, .. }, Outcome::NetworkApplied { .. }) => {
                self.counts.configurations += 1;
                self.note_unsettled(network);
                self.operator.in_force = Some(network.as_ref().clone());
            }
            (Command::ApplyNetwork { .. }, Outcome::NetworkRefused(refusal))
                if refusal.to_string().contains("` in the network file: ") =>
            {
                // A host clashes with one of the store, so the operator gives that edit up.
                self.counts.host_files_refused += 1;
                self.set_hosts_of_file(self.operator.in_force.iter().flat_map(|n| n.hosts.clone()).collect());
            }
            (Command::ApplyNetwork { .. }, Outcome::NetworkRefused(refusal)) => {
                self.fail(format!("a configuration was refused: {refusal}"));
            }
            (Command::DeclareDown { frontend, .. }, Outcome::Declared(epochs)) => {
                self.counts.declared_down += 1;
                note!(self, "{frontend} is declared down");
                self.note_overridden(frontend, epochs);
            }
            (Command::DeclareDown { .. } | Command::WithdrawDown { .. }, Outcome::DeclareRefused(_)) => {
                self.counts.declarations_refused += 1;
            }
            (Command::WithdrawDown { frontend }, Outcome::Declared(_)) => {
                self.counts.withdrawn += 1;
                note!(self, "{frontend} is declared down no more");
                // Nothing followed from the declaration, so everything is judged as if it had not been made.
                let slots: Vec<usize> =
                    (0..self.fronts.len()).filter(|s| self.fronts[*s].id == *frontend).collect();
                self.operator.overridden.retain(|(slot, _)| !slots.contains(slot));
            }
            (Command::ImportLeases(import), Outcome::Imported(results)) => {
                self.note_imported(results, import)
            }
            (Command::Quarantine(order), Outcome::Quarantined(done)) => self.note_quarantine(order, *done),
            (Command::Drain { .. }, Outcome::Drained { changed: true }) => self.counts.drains += 1,
            (Command::Respread, Outcome::Respread(Some(_))) => self.counts.auto_steps += 1,
            _ => {}
        }
    }

    /// Remembers which of the declared sessions have a living process: these were declared down wrongly.
    fn note_overridden(&mut self, frontend: &FrontendId, epochs: &[Epoch]) {
        for (slot, front) in self.fronts.iter().enumerate() {
            if front.id == *frontend && front.up && epochs.contains(&front.session) {
                self.counts.declared_though_alive += 1;
                self.operator.overridden.insert((slot, front.life));
            }
        }
    }

    /// Notes pools that have changed. The leases of the old pool end, and frontends that do not know the new pool yet
    /// know nothing of its leases.
    fn note_unsettled(&mut self, new: &v1::Network) {
        let Some(old) = &self.operator.in_force else { return };
        let (before, after) = (Shape::all_of(old), Shape::all_of(new));
        for shape in after.iter().filter(|s| !before.contains(s)) {
            self.operator.unsettled.push(shape.span);
            if shape.heir(&before).is_none() {
                self.operator.given_up.push(shape.span);
            }
        }
        for shape in before.iter().filter(|s| !after.contains(s)) {
            self.operator.unsettled.push(shape.span);
            let (first, last) = shape.span;
            match shape.heir(&after).map(|heir| heir.span) {
                Some((from, to)) => {
                    let ends = [(first, from - 1), (to + 1, last)];
                    self.operator.given_up.extend(ends.into_iter().filter(|(first, last)| first <= last));
                }
                None => self.operator.given_up.push(shape.span),
            }
        }
    }

    /// Whether the pool of this lease has changed, and not everything has settled since.
    pub(super) fn is_unsettled(&self, prefix: Prefix) -> bool {
        self.is_among(&self.operator.unsettled, prefix)
    }

    /// Whether this lease need not last, because a change has taken its address from the pools.
    pub(super) fn is_given_up(&self, prefix: Prefix) -> bool {
        self.is_among(&self.operator.given_up, prefix)
    }

    fn is_among(&self, spans: &[(u128, u128)], prefix: Prefix) -> bool {
        let settled = self.healed_at.is_some_and(|at| self.now > at + self.plan.settling_for);
        let inside = |(first, last): &(u128, u128)| *first <= prefix.last_bits() && prefix.bits() <= *last;
        !settled && spans.iter().any(inside)
    }

    /// Whether a process was declared down although it lived.
    pub(super) fn is_overridden(&self, slot: usize) -> bool {
        self.operator.overridden.contains(&(slot, self.fronts[slot].life))
    }
}
