//! Recognises the first two exceptions in docs/reference/limitations.md#after-data-loss: an empty or reverted store
//! admits a frontend before any witness of the loss has reached it.
//!
//! Only the addresses that such a process answers for are excused, and only if it has not read the report of the loss.

use crate::sim::clock::{Nanos, ms};
use crate::sim::oracle::Promiser;
use crate::sim::world::{World, trace};
use leasehold_model::session::Hello;
use leasehold_proto::types::{LogIndex, Prefix};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// How long a new leader waits for witnesses (R11), less clock drift.
const HEAD_START: Nanos = ms(2490);

/// What has reached the store since the latest loss.
#[derive(Default)]
pub(super) struct Contact {
    first_elected_at: Option<Nanos>,
    has_witness: bool,
}

#[derive(Default)]
pub(super) struct Exceptions {
    /// The processes that were admitted too early, with the `history` of the store that admitted them.
    misled: BTreeMap<Promiser, usize>,
    /// The restored clusters that take such a process for a survivor, by `history`, and when the leases of the real
    /// survivors have run out.
    successors: BTreeMap<usize, Nanos>,
    /// For each `history`, the entry that first reported a loss.
    reported_at: BTreeMap<usize, LogIndex>,
    /// Each `history` that the operator has recovered with `--reverted`.
    pub(super) known_reverted: BTreeSet<usize>,
    /// Each `history` of which the latest restore knows only from frontends: it is newer than the restored data, and older
    /// than the store that the operator saw.
    pub(super) forgotten: Range<usize>,
    /// The addresses in their Replies, and when the consequences have run out.
    affected: BTreeMap<Prefix, Nanos>,
}

impl World {
    pub(in crate::sim) fn record_election(&mut self) {
        self.disasters
            .contact
            .first_elected_at
            .get_or_insert(self.now);
    }

    pub(in crate::sim) fn record_hello(&mut self, node: usize, slot: usize, hello: &Hello) {
        self.disasters
            .hellos
            .insert(hello.frontend.clone(), hello.previous.as_deref().cloned());

        let saved = hello.predecessor.position.as_deref();
        self.disasters
            .saved
            .insert(hello.frontend.clone(), saved.cloned());

        let machine = &self.store.reference;
        let is_disk_ahead = saved.is_some_and(|saved| {
            if saved.cluster == machine.cluster_id() {
                saved.index > machine.applied()
            } else {
                // Only an empty cluster has never been restored, and yet is not the first.
                machine.newest_epoch().incarnation() == 1
                    && saved.network_version > 0
                    && machine.is_configured(&hello.frontend)
            }
        });

        if self.store.leader == Some(node) && (self.is_witness(slot) || is_disk_ahead) {
            self.record_witness();
        }
    }

    /// Evidence of the loss has reached the leader or its voters.
    pub(in crate::sim) fn record_witness(&mut self) {
        self.disasters.contact.has_witness = true;
    }

    pub(super) fn record_report(&mut self) {
        self.disasters
            .exceptions
            .reported_at
            .entry(self.store.history)
            .or_insert(self.store.reference.applied());
    }

    /// The store sends a Welcome.
    pub(in crate::sim) fn record_admission(&mut self, slot: usize) {
        let was_misled = self.is_misled(slot);
        let before = self.fronts[slot].answered.history;
        let disasters = &mut self.disasters;

        // A restore can know that this handover proves nothing only if the loss was noticed, and that has not been lost too.
        let exceptions = &disasters.exceptions;
        let was_noticed = exceptions.reported_at.contains_key(&before)
            || exceptions.known_reverted.contains(&before);
        let is_known = was_noticed && !exceptions.forgotten.contains(&before);
        if was_misled && before != self.store.history && !is_known {
            disasters
                .exceptions
                .successors
                .insert(self.store.history, self.now + self.plan.settling_for);
        }

        // The leader waits only for the frontends that its network lists.
        let listed = self
            .store
            .reference
            .network()
            .map(|network| network.listed_frontends());
        let is_awaited = |id| {
            listed.as_ref().is_none_or(|listed| listed.contains(id))
                && !disasters.hellos.contains_key(id)
        };
        let has_waited = disasters
            .contact
            .first_elected_at
            .is_some_and(|at| self.now >= at + HEAD_START)
            || !self.fronts.iter().any(|front| is_awaited(&front.id));
        let is_unnoticed = disasters.loss.is_some() && self.store.reference.data_loss().is_empty();
        if is_unnoticed && has_waited && !disasters.contact.has_witness {
            disasters
                .exceptions
                .misled
                .insert((slot, self.fronts[slot].generation), self.store.history);
            self.counts.admitted_before_witness += 1;
            trace!(self, "frontend {slot} is admitted before any witness");
        }
    }

    /// Whether a process's session stems from such an admission, and it has not read of the loss.
    pub(in crate::sim) fn is_misled(&self, slot: usize) -> bool {
        let front = &self.fronts[slot];
        let exceptions = &self.disasters.exceptions;
        let history = front.answered.history;
        let is_in_successor = exceptions
            .successors
            .get(&history)
            .is_some_and(|until| self.now < *until);
        (is_in_successor || exceptions.misled.get(&(slot, front.generation)) == Some(&history))
            && exceptions
                .reported_at
                .get(&history)
                .is_none_or(|index| front.claims.read < *index)
    }

    /// A Reply assigns, extends or withdraws a lease.
    pub(in crate::sim) fn record_answer_for(&mut self, slot: usize, prefix: Prefix) {
        if self.is_misled(slot) {
            self.disasters
                .exceptions
                .affected
                .insert(prefix, self.now + self.plan.settling_for);
        }
    }

    pub(in crate::sim) fn is_affected_by_unnoticed_loss(&self, prefix: Prefix) -> bool {
        let mut affected = self.disasters.exceptions.affected.iter();
        affected.any(|(other, until)| self.now < *until && other.overlaps(prefix))
    }
}
