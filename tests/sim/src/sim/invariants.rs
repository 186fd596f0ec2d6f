//! Invariants beyond the oracle's, checked wherever they could be violated.
//!
//! Every computed Reply respects R3 and uses configured pools. Batch acknowledgements cover only committed leases. No
//! client loses a lease without cause (stability). Periodically, replicas are compared and the machine's own
//! invariants are checked. The source of truth is the reference machine, which applies every committed entry.

use super::clock::{Nanos, secs};
use super::oracle::Owner;
use super::report::Kind;
use super::sabotage::Sabotage;
use super::world::World;
use leasehold_frontend_core::codec::reply::{ServerMessage, ServerMessageKind, unwrap_relay_reply};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_model::pool::Pool;
use leasehold_model::session::{BatchOutcome, SessionBatch, UpdateRefusal};
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{IaKind, LogIndex, Prefix};
use leasehold_store_core::machine::{Machine, invariants};
use rand::RngExt;
use std::time::Duration;

/// The client's message inside any relay levels.
fn payload_of(bytes: &[u8]) -> Option<&[u8]> {
    if bytes.first() == Some(&msg::RELAY_REPLY) {
        unwrap_relay_reply(bytes).ok().map(|r| r.payload)
    } else {
        Some(bytes)
    }
}

/// The latest expiry promised for a lease, in true time and by the frontend's upper bound on cluster time.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct PromisedExpiry {
    pub(super) until: Nanos,
    cluster_until: ClusterTime,
}

impl World {
    /// Identifies an assignment for the checks of R3. On a line, it passes from one router to the next.
    pub(super) fn assignment_key(
        &self,
        prefix: Prefix,
        duid: &[u8],
        iaid: u32,
    ) -> (Prefix, Vec<u8>, u32) {
        let duid = if self.plan.has_lines() { &[] } else { duid };
        (prefix, duid.to_vec(), iaid)
    }

    /// Checks a computed Reply: every lease must be in a configured pool (PD-11, SV-321) and within R3's limit.
    pub(super) fn check_reply(&mut self, slot: usize, bytes: &[u8]) {
        let payload = payload_of(bytes);
        if let Some(reconfigure) = payload.filter(|p| p.first() == Some(&msg::RECONFIGURE)) {
            self.check_reconfigure(slot, reconfigure);
            return;
        }
        let Some(message) = payload.and_then(|p| ServerMessage::decode(p).ok()) else {
            self.fail(format!("frontend {slot} sent a malformed message"));
            return;
        };
        self.check_key(slot, &message);
        if message.kind == ServerMessageKind::AddrRegReply {
            self.check_registration_reply(slot, &message);
        }
        if message.kind != ServerMessageKind::Reply {
            return;
        }
        let duid = message.client_id.unwrap_or_default().to_vec();
        let mut violation = None;
        for ia in &message.ias {
            for lease in ia.leases() {
                let Ok(prefix) = Prefix::new(lease.bits, u32::from(lease.len_bits)) else {
                    continue;
                };
                self.record_answer_for(slot, prefix);
                if lease.valid_secs == 0 {
                    continue;
                }
                if self.plan.has_lines() {
                    self.record_reply_time(slot, prefix, &duid);
                }
                violation =
                    violation.or_else(|| self.check_not_registered(slot, &duid, ia.iaid, prefix));
                violation = violation.or_else(|| {
                    self.check_lease(slot, &duid, ia.kind, ia.iaid, prefix, lease.valid_secs)
                });
            }
        }
        if let Some(violation) = violation
            && !self.is_overridden(slot)
        {
            self.fail(format!("frontend {slot} {violation}"));
        }
    }

    /// R3: a lease may end at most one MCLT after the latest time ever acknowledged for this assignment. Committed
    /// cluster time is a lower bound on the real one, so no correct promise exceeds this limit. The remainder of an
    /// earlier promise may be repeated even if the pool has changed. It is measured in cluster time, which pauses
    /// without a leader.
    fn check_lease(
        &mut self,
        slot: usize,
        duid: &[u8],
        kind: IaKind,
        iaid: u32,
        prefix: Prefix,
        valid_secs: u32,
    ) -> Option<String> {
        let is_infinite = valid_secs == u32::MAX;
        let key = self.assignment_key(prefix, duid, iaid);
        let until = if is_infinite {
            Nanos::MAX
        } else {
            self.now + secs(u64::from(valid_secs))
        };
        let front = &self.fronts[slot];
        let machine = &self.store.reference;
        let now_at_least = machine.time();
        let valid = if is_infinite {
            Duration::MAX
        } else {
            Duration::from_secs(u64::from(valid_secs))
        };
        // The Reply may have been computed with the current bound or the one before the last store message.
        let bound = front
            .engine
            .cluster_time_at_most(front.clock.local(self.now));
        let computed = bound.max(front.bound_before).unwrap_or(now_at_least);
        let known = self.promised.get(&key).copied().unwrap_or_default();
        let latest = PromisedExpiry {
            until: until.max(known.until),
            cluster_until: known.cluster_until.max(computed + valid),
        };
        self.promised.insert(key.clone(), latest);
        if !self.shares_history(slot) {
            return None;
        }
        if let Some(bound) = bound
            && self.plan.sabotage == Sabotage::None
            && bound + front.clock_lag + Duration::from_millis(1) < now_at_least
        {
            return Some(format!(
                "bounds cluster time by {bound:?}, but it is {now_at_least:?}"
            ));
        }
        if self.is_fixed(slot, duid, prefix, valid) {
            self.counts.fixed_promises += 1;
            return None;
        }
        if until <= known.until || bound.unwrap_or(now_at_least) + valid <= known.cluster_until {
            return None;
        }
        let record = machine.lease(prefix).filter(|l| {
            let binding = &l.binding;
            binding.kind == kind
                && self.assignment_key(prefix, binding.duid.as_bytes(), binding.iaid.0) == key
        });
        // Remaining time according to the record, and according to the highest acknowledgement for this assignment.
        let left = record.as_ref().map_or(Duration::ZERO, |r| {
            r.valid_until.saturating_since(now_at_least)
        });
        let highest_acked = self.acknowledged.get(&key).copied().unwrap_or_default();
        // A handover can raise the acknowledged time without an update.
        let highest_acked = record
            .as_ref()
            .map_or(highest_acked, |r| r.acked_until.max(highest_acked));
        let acknowledged = highest_acked.saturating_since(now_at_least);
        // The Reply may have been computed under the current configuration or an earlier one.
        let networks = front
            .networks_before
            .iter()
            .map(|(network, _)| network)
            .chain(front.engine.network());
        let contains_lease = |p: &&Pool| p.kind == kind && p.range_of(prefix).is_some();
        let pools: Vec<&Pool> = networks
            .clone()
            .filter_map(|n| n.pools.iter().find(contains_lease))
            .collect();
        // A pending reply may have been computed up to `commit_wait` earlier.
        let commit_wait = |p: &Pool| Duration::from_millis(u64::from(p.commit_wait_ms));
        let promised = |p: &&Pool| {
            acknowledged
                .saturating_add(p.mclt.as_duration())
                .min(p.valid.as_duration())
                + commit_wait(p)
        };
        let lead = pools.iter().map(promised).max();
        // A briefly paused clock lags until the store next responds. The safety margin covers this.
        let slack = front.clock_lag;
        let lead = lead.map(|l| l.saturating_add(slack));
        // A remaining lifetime can also be delayed by the commit of another lease in the same Reply.
        let waited = if record.is_some() {
            networks.flat_map(|n| &n.pools).map(commit_wait).max()
        } else {
            None
        };
        let left = left.saturating_add(slack + waited.unwrap_or_default());
        match lead {
            None if valid > left => {
                Some(format!("leases {prefix}, which is in no pool of that kind"))
            }
            Some(lead) if valid > lead.max(left) => Some(format!(
                "promises {prefix} for {valid_secs} s, more than R3's bound of {:.3} s",
                lead.max(left).as_secs_f64()
            )),
            _ => None,
        }
    }

    /// Checks that the updates acknowledged for a batch are on the reference machine and on every node that has
    /// applied `index`.
    pub(super) fn check_outcome(
        &mut self,
        slot: usize,
        batch: &SessionBatch,
        outcome: &BatchOutcome,
        index: LogIndex,
    ) {
        if !self.shares_history(slot) {
            // This response from the lost cluster was in flight during the restore.
            return;
        }
        let nodes = self.store.nodes.iter().filter(|n| n.up).map(|n| &n.machine);
        let machines: Vec<&Machine> = nodes
            .chain(std::iter::once(&self.store.reference))
            .filter(|m| m.applied() >= index)
            .collect();
        let is_refused = |prefix| outcome.refused.iter().any(|r| r.prefix == prefix);
        let mut lost = None;
        for update in batch.updates.iter().filter(|u| !is_refused(u.prefix)) {
            for machine in &machines {
                if machine.pool(update.pool).is_none() {
                    // The pool was removed or is a new generation, so its old leases are gone.
                    continue;
                }
                let kept = machine.lease(update.prefix).is_some_and(|lease| {
                    // A later entry, or the lease's end in the same entry, may have changed the record again.
                    lease.version > index
                        || (lease.version == index && lease.state == LeaseState::Free)
                        || ((lease.binding == update.binding || self.plan.has_lines())
                            && (update.kind != UpdateKind::Promise
                                || lease.acked_until >= update.ack_until))
                });
                let is_forgotten = self
                    .forgotten_at
                    .get(&update.prefix)
                    .is_some_and(|at| *at >= index);
                if !kept && !is_forgotten {
                    lost = Some(format!(
                        "{:?} of {} was acknowledged as of index {index} and is not in the store",
                        update.kind, update.prefix
                    ));
                }
            }
        }
        for refused in outcome
            .refused
            .iter()
            .filter(|r| r.refusal == UpdateRefusal::OtherClient)
        {
            let promised = batch
                .updates
                .iter()
                .any(|u| u.prefix == refused.prefix && u.kind == UpdateKind::Promise);
            if promised && !self.is_overridden(slot) {
                lost = Some(format!(
                    "R8: a promise of {} was refused because another client holds it",
                    refused.prefix
                ));
            }
        }
        if index.0 > self.store.log.len() as u64 {
            lost = Some(format!(
                "index {index} was acknowledged and is not committed"
            ));
        }
        if let Some(lost) = lost {
            self.fail(lost);
        }
    }

    /// Stability: a valid lease is not withdrawn on renewal, unless the client once declined it or a reservation or
    /// operator action explains it.
    pub(super) fn check_withdrawn(
        &mut self,
        slot: usize,
        client: usize,
        ia: (IaKind, u32),
        prefixes: &[Prefix],
        how: &str,
    ) {
        let mut violations = Vec::new();
        let owner = Owner {
            client: self.identity(client),
            kind: ia.0,
            iaid: ia.1,
        };
        for prefix in prefixes {
            let declined = self.clients[client].declined.contains(prefix);
            let Some(by) = self.oracle.promiser(self.now, owner, *prefix) else {
                continue;
            };
            let overridden = self.is_overridden(slot) || self.operator.overridden.contains(&by);
            if self.is_revoked_from(client, *prefix) {
                self.counts.withdrawn_by_command += 1;
                continue;
            }
            if self.is_affected_by_unnoticed_loss(*prefix) {
                self.counts.withdrawn_after_unnoticed_loss += 1;
                continue;
            }
            if self.was_never_handed_over(client, by, *prefix) {
                self.counts.extensions_lost_in_handover += 1;
                continue;
            }
            if declined
                || overridden
                || self.is_retired(*prefix)
                || self.reservation_explains(slot, client, *prefix)
            {
                continue;
            }
            let record = self.store.reference.lease(*prefix).map_or_else(
                || "without a record".to_owned(),
                |l| {
                    format!(
                        "recorded as {} of client {:?}",
                        l.state.name(),
                        l.binding.duid
                    )
                },
            );
            violations.push(format!("{prefix}, {record},"));
        }
        if !violations.is_empty() {
            self.fail_as(
                Kind::Stability,
                format!(
                    "client {client} holds {} and was {how}",
                    violations.join(" ")
                ),
            );
        }
    }

    /// Stability: long after the faults have ended, a client that renews does not lose its lease.
    pub(super) fn check_silence(&mut self, client: usize, lost: &[(IaKind, u32, Prefix)]) {
        let settled = self
            .healed_at
            .is_some_and(|at| self.now > at + self.plan.settling_for);
        if (settled || self.plan.never_silent)
            && !self.is_shared(client)
            && self.is_customer(client)
        {
            self.fail_as(
                Kind::Stability,
                format!("client {client} renewed {lost:?} and nobody answered"),
            );
        }
    }

    /// Checks the invariants of both cores, and that the machine's rows contain its whole state.
    pub(super) fn check_reference(&mut self) {
        if let Err(error) = invariants::check(&self.store.reference) {
            self.fail(format!("machine: {error}"));
        }
        for slot in 0..self.fronts.len() {
            if let Err(violation) = self.fronts[slot].engine.check_invariants() {
                self.fail(format!("frontend {slot}: {violation}"));
            }
        }
        if self.rng.random_bool(0.05) {
            self.compare_replicas();
        }
    }

    /// Checks that the reference machine equals every replica at the same index, and a machine rebuilt from its rows.
    pub(super) fn compare_replicas(&mut self) {
        let reference: Vec<(Vec<u8>, Vec<u8>)> = self.store.reference.rows().collect();
        let index = self.store.reference.applied();
        let mut violation = None;
        for (number, node) in self.store.nodes.iter().enumerate() {
            if node.up && node.machine.applied() == index {
                self.counts.replicas_compared += 1;
                if !node.machine.rows().eq(reference.iter().cloned()) {
                    violation = Some(format!(
                        "store node {number} differs from the reference at index {index}"
                    ));
                }
            }
        }
        match Machine::from_rows(&mut reference.iter().cloned()) {
            Ok(rebuilt) if rebuilt.rows().eq(reference.iter().cloned()) => {
                if let Err(error) = invariants::check(&rebuilt) {
                    violation = Some(format!("machine rebuilt from its rows: {error}"));
                }
            }
            Ok(_) => {
                violation = Some(format!(
                    "rows at index {index} do not rebuild to themselves"
                ))
            }
            Err(error) => {
                violation = Some(format!("rows at index {index} cannot be read: {error}"))
            }
        }
        if let Some(violation) = violation {
            self.fail(violation);
        }
    }
}
