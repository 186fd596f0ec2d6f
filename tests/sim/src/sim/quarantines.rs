//! Operators end leases, put them into quarantine and lift quarantines, at any moment.
//!
//! The oracle makes no exception for these orders: a client that has not heard of one still holds its lease. An order
//! excuses only that its own client loses that lease. The orders have a random generator of their own, and
//! [`Plan::draw`] has none, so other runs are the same as without this module.

use super::clock::secs;
use super::plan::{Plan, Step};
use super::world::{World, note};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{Duid, Prefix};
use leasehold_store_core::machine::{Command, QuarantineAct, QuarantineOrder};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use std::collections::BTreeMap;

/// Makes this random generator different from all others of the same seed.
const STREAM: u64 = 0x7175_6172;

/// What a run remembers of the orders that the store carried out.
#[derive(Default)]
pub(super) struct Quarantines {
    /// The client whose lease an order was last about, until another client gets the address.
    taken_from: BTreeMap<Prefix, Duid>,
    /// Until when an address must stay in quarantine.
    held_until: BTreeMap<Prefix, ClusterTime>,
}

impl Plan {
    /// The same, with operators who end leases and order quarantines as long as faults last.
    #[must_use]
    pub fn with_quarantines(mut self) -> Self {
        let mut rng = SmallRng::seed_from_u64(self.seed ^ STREAM);
        let gap = secs(rng.random_range(5..40));
        let mut at = secs(5);
        while at < self.faults_for {
            self.script.push((at, Step::Quarantine { seed: rng.random() }));
            // Some orders follow each other at once, even in one log entry.
            at += rng.random_range(0..gap * 2) >> [0, 0, 0, 5, 30][rng.random_range(0..5)];
        }
        self
    }
}

impl World {
    /// An operator gives an order about a lease as it is now. It may be another by the time that a leader takes it.
    pub(super) fn order_quarantine(&mut self, seed: u64) {
        let mut rng = SmallRng::seed_from_u64(seed);
        let act = match rng.random_range(0..10) {
            0..3 => QuarantineAct::End,
            3..6 => QuarantineAct::Hold(rng.random_range(1..300_000)),
            6 => QuarantineAct::Hold(u64::MAX),
            _ => QuarantineAct::Lift,
        };
        // Most orders fit the state of their lease.
        let fitting = if act == QuarantineAct::Lift { LeaseState::Abandoned } else { LeaseState::Active };
        let any = rng.random_bool(0.3);
        let records = self.held_before.keys().filter_map(|prefix| self.store.reference.lease(*prefix));
        let leases: Vec<_> = records.filter(|lease| any || lease.state == fitting).collect();
        if let Some(order) = leases.choose(&mut rng).map(|lease| order_about(lease, act)) {
            self.ask(order);
        }
    }

    /// Lifts the quarantines that operators have ordered.
    pub(super) fn lift_quarantines(&mut self) {
        let held =
            self.quarantines.held_until.keys().filter_map(|prefix| self.store.reference.lease(*prefix));
        let held = held.filter(|lease| lease.state == LeaseState::Abandoned);
        let orders: Vec<Command> = held.map(|lease| order_about(lease, QuarantineAct::Lift)).collect();
        orders.into_iter().for_each(|order| self.ask(order));
    }

    /// Notes what the store did with an order.
    pub(super) fn note_quarantine(&mut self, order: &QuarantineOrder, is_done: bool) {
        note!(self, "  {:?} of {}: {}", order.act, order.prefix, if is_done { "done" } else { "refused" });
        if !is_done {
            self.counts.lease_orders_refused += 1;
            return;
        }
        self.quarantines.taken_from.insert(order.prefix, order.binding.duid.clone());
        match order.act {
            QuarantineAct::End => self.counts.leases_ended += 1,
            QuarantineAct::Hold(ms) => {
                self.counts.quarantines += 1;
                let until = self.store.reference.time().as_millis().saturating_add(ms);
                self.quarantines.held_until.insert(order.prefix, ClusterTime::from_millis(until));
            }
            QuarantineAct::Lift => {
                self.counts.quarantines_lifted += 1;
                self.quarantines.held_until.remove(&order.prefix);
            }
        }
    }

    /// Checks after an entry that no quarantine has ended before its time, unless its pool has changed.
    pub(super) fn judge_quarantines(&mut self) {
        if self.store.leader.is_none() {
            // A cluster is being founded anew, and may not have all rows yet.
            return;
        }
        let now = self.store.reference.time();
        for (prefix, until) in std::mem::take(&mut self.quarantines.held_until) {
            let state = self.store.reference.lease(prefix).map(|lease| lease.state);
            if state == Some(LeaseState::Abandoned) {
                self.quarantines.held_until.insert(prefix, until);
            } else if now >= until {
                self.counts.quarantines_served += 1;
            } else if state.is_some() || !self.is_unsettled(prefix) {
                self.fail(format!("{prefix} is {state:?} at {now:?}, and in quarantine until {until:?}"));
            }
        }
    }

    /// Whether an operator has taken this lease from this client.
    pub(super) fn is_taken_from(&self, client: usize, prefix: Prefix) -> bool {
        self.quarantines
            .taken_from
            .get(&prefix)
            .is_some_and(|duid| duid.as_bytes() == self.clients[client].duid)
    }

    /// Notes that a client has got a lease which it did not have.
    pub(super) fn note_new_holder(&mut self, client: usize, prefix: Prefix) {
        if !self.is_taken_from(client, prefix) && self.quarantines.taken_from.remove(&prefix).is_some() {
            self.counts.reused_after_an_order += 1;
        }
    }
}

fn order_about(lease: &Lease, act: QuarantineAct) -> Command {
    Command::Quarantine(QuarantineOrder { prefix: lease.prefix, binding: lease.binding.clone(), act })
}
