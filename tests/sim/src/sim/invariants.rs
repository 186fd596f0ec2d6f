//! Conditions besides the oracle's invariant, checked whenever they could be violated.
//!
//! Every computed Reply obeys R3's limit and names configured pools. Every answer to a batch is about committed leases.
//! A client loses no lease without a reason (stability). Now and then, the replicas are compared and the machine's own
//! invariants are checked. The measure is the store's reference machine, which applies what is committed.

use super::clock::{Nanos, secs};
use super::oracle::Holder;
use super::report::Kind;
use super::sabotaged::Sabotage;
use super::world::World;
use leasehold_frontend::codec::reply::{ServerMessage, ServerMessageKind, unwrap_relay_reply};
use leasehold_frontend::codec::wire::msg;
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::pool::Pool;
use leasehold_proto::session::{BatchOutcome, SessionBatch, UpdateRefusal};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{IaKind, LogIndex, Prefix};
use leasehold_store_core::machine::{Machine, invariants};
use rand::Rng;
use std::time::Duration;

/// The client's message inside any relay levels.
fn payload_of(bytes: &[u8]) -> Option<&[u8]> {
    if bytes.first() == Some(&msg::RELAY_REPLY) {
        unwrap_relay_reply(bytes).ok().map(|r| r.payload)
    } else {
        Some(bytes)
    }
}

/// The latest end that a client was given for a lease: in true time, and by the frontend's upper bound of cluster
/// time.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Told {
    pub(super) until: Nanos,
    cluster_until: ClusterTime,
}

impl World {
    /// Checks a Reply as a frontend computed it: every lease is of a configured pool (PD-11, SV-321) and within R3's
    /// limit.
    pub(super) fn judge_reply(&mut self, slot: usize, bytes: &[u8]) {
        let payload = payload_of(bytes);
        if let Some(asking) = payload.filter(|p| p.first() == Some(&msg::RECONFIGURE)) {
            self.judge_asking(slot, asking);
            return;
        }
        let Some(message) = payload.and_then(|p| ServerMessage::decode(p).ok()) else {
            self.fail(format!("what frontend {slot} sends cannot be read"));
            return;
        };
        self.judge_key(slot, &message);
        if message.kind == ServerMessageKind::AddrRegReply {
            self.judge_registered(slot, &message);
        }
        if message.kind != ServerMessageKind::Reply {
            return;
        }
        let duid = message.client_id.unwrap_or_default().to_vec();
        let mut wrong = None;
        for ia in &message.ias {
            for lease in ia.leases().filter(|l| l.valid_secs > 0) {
                let Ok(prefix) = Prefix::new(lease.bits, u32::from(lease.len_bits)) else { continue };
                wrong = wrong.or_else(|| self.judge_given(slot, &duid, ia.iaid, prefix));
                wrong = wrong
                    .or_else(|| self.judge_lease(slot, &duid, ia.kind, ia.iaid, prefix, lease.valid_secs));
            }
        }
        if let Some(wrong) = wrong.filter(|_| !self.is_overridden(slot)) {
            self.fail(format!("frontend {slot} {wrong}"));
        }
    }

    /// R3: a lease may end at most MCLT after the latest end that was ever acknowledged for this holding. Committed
    /// cluster time is a lower bound of the real one, so no correct promise exceeds this limit. The rest of an earlier
    /// promise may be given again, whatever became of the pool. This rest is measured by cluster time, which stands
    /// still without a leader.
    fn judge_lease(
        &mut self,
        slot: usize,
        duid: &[u8],
        kind: IaKind,
        iaid: u32,
        prefix: Prefix,
        valid_secs: u32,
    ) -> Option<String> {
        let endless = valid_secs == u32::MAX;
        let said = (prefix, duid.to_vec(), iaid);
        let until = if endless { Nanos::MAX } else { self.now + secs(u64::from(valid_secs)) };
        let front = &self.fronts[slot];
        let machine = &self.store.reference;
        let now_at_least = machine.time();
        let valid = if endless { Duration::MAX } else { Duration::from_secs(u64::from(valid_secs)) };
        // The frontend may have computed the Reply by its bound from before it last read from the store, or by its
        // present one.
        let bound = front.engine.cluster_time_at_most(front.clock.local(self.now));
        let computed = bound.max(front.bound_before).unwrap_or(now_at_least);
        let known = self.told.get(&said).copied().unwrap_or_default();
        let told =
            Told { until: until.max(known.until), cluster_until: known.cluster_until.max(computed + valid) };
        self.told.insert(said, told);
        if let Some(bound) = bound
            && self.plan.sabotage == Sabotage::None
            && bound + front.behind + Duration::from_millis(1) < now_at_least
        {
            return Some(format!("takes cluster time for {bound:?} at most, and it is {now_at_least:?}"));
        }
        if self.is_fixed(slot, duid, prefix, valid) {
            self.counts.fixed_promises += 1;
            return None;
        }
        if until <= known.until || bound.unwrap_or(now_at_least) + valid <= known.cluster_until {
            return None;
        }
        let record = machine.lease(prefix).filter(|l| {
            let theirs = &l.binding;
            theirs.duid.as_bytes() == duid && theirs.kind == kind && theirs.iaid.0 == iaid
        });
        // The time that is left by the record, and by the latest end ever acknowledged for this holding.
        let left = record.map_or(Duration::ZERO, |r| r.valid_until.saturating_since(now_at_least));
        let ever = self.acknowledged.get(&(prefix, duid.to_vec(), iaid)).copied().unwrap_or_default();
        let acknowledged = ever.saturating_since(now_at_least);
        // The present configuration of the frontend, or one that it had when it computed the Reply.
        let networks = front.networks_before.iter().chain(front.engine.network());
        let fits = |p: &&Pool| p.kind == kind && p.range_of(prefix).is_some();
        let pools: Vec<&Pool> = networks.clone().filter_map(|n| n.pools.iter().find(fits)).collect();
        // A Reply that waited for its commit may have been computed earlier by this time.
        let held = |p: &Pool| Duration::from_millis(u64::from(p.commit_wait_ms));
        let promised = |p: &&Pool| acknowledged.saturating_add(p.mclt.span()).min(p.valid.span()) + held(p);
        let lead = pools.iter().map(promised).max();
        // If a clock stood still for a moment, it is behind until the store answers again. The guard covers that.
        let slack = front.behind;
        let lead = lead.map(|l| l.saturating_add(slack));
        // What is left of one lease waits too, for the commit of another one in the same Reply.
        let waited = networks.flat_map(|n| &n.pools).map(held).max().filter(|_| record.is_some());
        let left = left.saturating_add(slack + waited.unwrap_or_default());
        match lead {
            None if valid > left => Some(format!("leases {prefix}, which is in no pool of that kind")),
            Some(lead) if valid > lead.max(left) => Some(format!(
                "promises {prefix} for {valid_secs} s, more than R3's bound of {:.3} s",
                lead.max(left).as_secs_f64()
            )),
            _ => None,
        }
    }

    /// Checks an answer to a batch: what it acknowledges is committed on the reference machine, and on every node that
    /// has applied as much.
    pub(super) fn judge_outcome(
        &mut self,
        slot: usize,
        batch: &SessionBatch,
        outcome: &BatchOutcome,
        index: LogIndex,
    ) {
        let incarnation = self.store.reference.cluster().map_or(1, |(_, incarnation)| incarnation);
        if batch.epoch.incarnation() < incarnation {
            // It is the answer of a cluster that is lost. It was on its way when the cluster was founded anew.
            return;
        }
        let nodes = self.store.nodes.iter().filter(|n| n.up).map(|n| &n.machine);
        let machines: Vec<&Machine> =
            nodes.chain(std::iter::once(&self.store.reference)).filter(|m| m.applied() >= index).collect();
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
                        || (lease.binding == update.binding
                            && (update.kind != UpdateKind::Promise || lease.acked_until >= update.ack_until))
                });
                let is_forgotten = self.forgotten_at.get(&update.prefix).is_some_and(|at| *at >= index);
                if !kept && !is_forgotten {
                    lost = Some(format!(
                        "{:?} of {} was acknowledged as of index {index} and is not in the store",
                        update.kind, update.prefix
                    ));
                }
            }
        }
        for refused in outcome.refused.iter().filter(|r| r.refusal == UpdateRefusal::OtherClient) {
            let promised =
                batch.updates.iter().any(|u| u.prefix == refused.prefix && u.kind == UpdateKind::Promise);
            if promised && !self.is_overridden(slot) {
                lost = Some(format!(
                    "R8: a promise of {} was refused, for another client holds it",
                    refused.prefix
                ));
            }
        }
        if index.0 > self.store.log.len() as u64 {
            lost = Some(format!("index {index} was acknowledged and is not committed"));
        }
        if let Some(lost) = lost {
            self.fail(lost);
        }
    }

    /// Stability: a client that renews valid leases is not told to stop using them, except for addresses that it once
    /// declined, and where a reservation or an operator's order explains it.
    pub(super) fn judge_withdrawn(
        &mut self,
        slot: usize,
        client: usize,
        ia: (IaKind, u32),
        prefixes: &[Prefix],
        how: &str,
    ) {
        let mut wrong = Vec::new();
        let holder = Holder { client: self.identity(client), kind: ia.0, iaid: ia.1 };
        for prefix in prefixes {
            let declined = self.clients[client].declined.contains(prefix);
            let Some(by) = self.oracle.promiser(self.now, holder, *prefix) else { continue };
            let overridden = self.is_overridden(slot) || self.operator.overridden.contains(&by);
            if self.is_taken_from(client, *prefix) {
                self.counts.withdrawn_by_order += 1;
                continue;
            }
            if declined
                || overridden
                || self.is_given_up(*prefix)
                || self.reservation_explains(slot, client, *prefix)
            {
                continue;
            }
            let record = self.store.reference.lease(*prefix).map_or_else(
                || "without a record".to_owned(),
                |l| format!("recorded as {} of client {:?}", l.state.name(), l.binding.duid),
            );
            wrong.push(format!("{prefix}, {record},"));
        }
        if !wrong.is_empty() {
            self.fail_as(Kind::Stability, format!("client {client} holds {} and was {how}", wrong.join(" ")));
        }
    }

    /// Stability: long after the faults have ended, a client that renews does not lose its lease.
    pub(super) fn judge_silence(&mut self, client: usize, lost: &[(IaKind, u32, Prefix)]) {
        let settled = self.healed_at.is_some_and(|at| self.now > at + self.plan.settling_for);
        if (settled || self.plan.never_silent) && !self.is_shared(client) {
            self.fail_as(Kind::Stability, format!("client {client} renewed {lost:?} and nobody answered"));
        }
    }

    /// Checks the machine's own invariants, and that its rows contain its whole state.
    pub(super) fn check_reference(&mut self) {
        if let Err(broken) = invariants::check(&self.store.reference) {
            self.fail(format!("machine: {broken}"));
        }
        if self.rng.random_bool(0.05) {
            self.compare_replicas();
        }
    }

    /// Checks that every replica which has applied as much as the reference machine is equal to it, and so is a
    /// machine rebuilt from the replica's rows.
    pub(super) fn compare_replicas(&mut self) {
        let reference: Vec<(Vec<u8>, Vec<u8>)> = self.store.reference.rows().collect();
        let index = self.store.reference.applied();
        let mut wrong = None;
        for (number, node) in self.store.nodes.iter().enumerate() {
            if node.up && node.machine.applied() == index {
                self.counts.replicas_compared += 1;
                if !node.machine.rows().eq(reference.iter().cloned()) {
                    wrong = Some(format!("store node {number} differs from the reference at index {index}"));
                }
            }
        }
        match Machine::from_rows(&mut reference.iter().cloned()) {
            Ok(rebuilt) if rebuilt.rows().eq(reference.iter().cloned()) => {
                if let Err(broken) = invariants::check(&rebuilt) {
                    wrong = Some(format!("machine rebuilt from its rows: {broken}"));
                }
            }
            Ok(_) => wrong = Some(format!("rows at index {index} do not rebuild to themselves")),
            Err(error) => wrong = Some(format!("rows at index {index} cannot be read: {error}")),
        }
        if let Some(wrong) = wrong {
            self.fail(wrong);
        }
    }
}
