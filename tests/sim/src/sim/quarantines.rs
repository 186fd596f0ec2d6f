//! Operators end leases and impose or lift quarantines at random times.
//!
//! The oracle makes no exception for these requests: a client that is unaware of one still holds its lease. A request
//! excuses only the loss of that lease by that client. The requests use a separate RNG and are not part of
//! [`Plan::draw`], so other runs are unaffected.

use super::clock::secs;
use super::plan::{Plan, Step};
use super::world::{World, trace};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Duid, Prefix};
use leasehold_store_core::machine::{Command, QuarantineAction, QuarantineRequest};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;

/// Separates this RNG stream from others with the same seed.
const STREAM: u64 = 0x7175_6172;

/// The effects of the requests that the store has applied.
#[derive(Default)]
pub(super) struct Quarantines {
    /// The client affected by the last request for each address, until another client gets it.
    revoked_from: BTreeMap<Prefix, Duid>,
    /// Until when an address must stay in quarantine.
    held_until: BTreeMap<Prefix, ClusterTime>,
}

impl Quarantines {
    /// A disaster may lose any request.
    pub(super) fn forget_deadlines(&mut self) {
        self.held_until.clear();
    }
}

impl Plan {
    /// Adds requests to end and quarantine leases throughout the fault phase.
    #[must_use]
    pub fn with_quarantines(mut self) -> Self {
        let mut rng = SmallRng::seed_from_u64(self.seed ^ STREAM);
        let gap = secs(rng.random_range(5..40));
        let mut at = secs(5);
        while at < self.faults_for {
            self.script
                .push((at, Step::Quarantine { seed: rng.random() }));
            // Some requests come back to back, even within one log entry.
            at += rng.random_range(0..gap * 2) >> [0, 0, 0, 5, 30][rng.random_range(0..5)];
        }
        self
    }
}

impl World {
    /// Submits a request about a current lease, which may change before a leader applies it.
    pub(super) fn request_quarantine(&mut self, seed: u64) {
        let mut rng = SmallRng::seed_from_u64(seed);
        let action = match rng.random_range(0..10) {
            0..3 => QuarantineAction::End,
            3..6 => QuarantineAction::Hold(rng.random_range(1..300_000)),
            6 => QuarantineAction::Hold(u64::MAX),
            _ => QuarantineAction::Lift,
        };
        // Most requests are valid for their lease's state.
        let expected_state = if action == QuarantineAction::Lift {
            LeaseState::Abandoned
        } else {
            LeaseState::Active
        };
        let any = rng.random_bool(0.3);
        let records = self
            .last_clients
            .keys()
            .filter_map(|prefix| self.store.reference.lease(*prefix));
        let leases: Vec<_> = records
            .filter(|lease| any || lease.state == expected_state)
            .collect();
        if let Some(request) = leases
            .choose(&mut rng)
            .map(|lease| quarantine_command(lease, action))
        {
            self.submit(request);
        }
    }

    /// Lifts all operator-imposed quarantines.
    pub(super) fn lift_quarantines(&mut self) {
        let held = self
            .quarantines
            .held_until
            .keys()
            .filter_map(|prefix| self.store.reference.lease(*prefix));
        let held = held.filter(|lease| lease.state == LeaseState::Abandoned);
        let requests: Vec<Command> = held
            .map(|lease| quarantine_command(&lease, QuarantineAction::Lift))
            .collect();
        for request in requests {
            self.submit(request);
        }
    }

    /// Records the outcome of a request.
    pub(super) fn record_quarantine(&mut self, request: &QuarantineRequest, is_done: bool) {
        trace!(
            self,
            "  {:?} of {}: {}",
            request.action,
            request.prefix,
            if is_done { "done" } else { "refused" }
        );
        if !is_done {
            self.counts.lease_commands_refused += 1;
            return;
        }
        self.quarantines
            .revoked_from
            .insert(request.prefix, request.binding.duid.clone());
        match request.action {
            QuarantineAction::End => self.counts.leases_ended += 1,
            QuarantineAction::Hold(ms) => {
                self.counts.quarantines += 1;
                let until = self.store.reference.time().as_millis().saturating_add(ms);
                self.quarantines
                    .held_until
                    .insert(request.prefix, ClusterTime::from_millis(until));
            }
            QuarantineAction::Lift => {
                self.counts.quarantines_lifted += 1;
                self.quarantines.held_until.remove(&request.prefix);
            }
        }
    }

    /// Checks after each entry that no quarantine has ended early, unless its pool has changed.
    pub(super) fn check_quarantines(&mut self) {
        if self.store.leader.is_none() {
            // A cluster that is being restored may not have all rows yet.
            return;
        }
        let now = self.store.reference.time();
        for (prefix, until) in std::mem::take(&mut self.quarantines.held_until) {
            let state = self.store.reference.lease(prefix).map(|lease| lease.state);
            if state == Some(LeaseState::Abandoned) {
                self.quarantines.held_until.insert(prefix, until);
            } else if now >= until {
                self.counts.quarantines_completed += 1;
            } else if state.is_some() || !self.is_unsettled(prefix) {
                self.fail(format!(
                    "{prefix} is {state:?} at {now:?}, and in quarantine until {until:?}"
                ));
            }
        }
    }

    /// Whether an operator has revoked this client's lease.
    pub(super) fn is_revoked_from(&self, client: usize, prefix: Prefix) -> bool {
        self.quarantines
            .revoked_from
            .get(&prefix)
            .is_some_and(|duid| duid.as_bytes() == self.clients[client].duid)
    }

    /// Records that a client has obtained a new lease.
    pub(super) fn record_new_owner(&mut self, client: usize, prefix: Prefix) {
        if !self.is_revoked_from(client, prefix)
            && self.quarantines.revoked_from.remove(&prefix).is_some()
        {
            self.counts.reused_after_command += 1;
        }
    }
}

fn quarantine_command(lease: &Lease, action: QuarantineAction) -> Command {
    Command::Quarantine(QuarantineRequest {
        prefix: lease.prefix,
        binding: lease.binding.clone(),
        action,
    })
}
