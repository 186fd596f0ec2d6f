//! R7: requests that the store adopt an unrecorded lease that a client is renewing, or return its previous one.
//!
//! Adoptions are limited to one per address. Those of unrecorded leases, which any client can invent, are also limited
//! to [`OUTSTANDING_MAX`] in total, and by a token bucket shared by all clients. Adoptions travel in the session's
//! batches but are not promises, because no Reply has been sent. They are therefore dropped when the session ends, and
//! have no local record until the store accepts them.
//! `Notification::Decided` signals the result.
//!
//! Nothing is requested while disconnected. `inquiry` handles ranges that are unowned or have a live owner.

use crate::engine::leases::api::{IaRef, LeaseRequest, LimitCorrection, Owner};
use crate::engine::leases::limits::claim_exceeds_limits;
use crate::engine::leases::records::Records;
use crate::engine::leases::session::Session;
use crate::engine::leases::table::LeaseTable;
use leasehold_proto::lease::{LeaseExtra, LeaseUpdate, UpdateKind};
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::{BindingKey, LinkId, LogIndex, Prefix};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// At most this many adoptions are queued or in flight.
const OUTSTANDING_MAX: usize = 256;
/// The same for clients that get their own lease back. After an access router restarts, all its clients do at once.
const RETURNS_MAX: usize = 4096;
/// Sustained rate and burst size. A crash loses the leases promised within one round trip to the store, which is a
/// few hundred. More claims than that are an attack on the log.
const PER_SECOND: u64 = 200;
const BURST: u64 = 400;
/// Tokens are counted in thousandths, so that each millisecond adds a whole number of them.
const TOKEN: u64 = 1000;

/// A lease that an IA claims, and the details to record if it is adopted.
pub(in crate::engine::leases) struct ClaimedLease<'a> {
    pub(in crate::engine::leases) ia: IaRef<'a>,
    pub(in crate::engine::leases) prefix: Prefix,
    pub(in crate::engine::leases) lifetimes: LifetimeHint,
    pub(in crate::engine::leases) extra: Option<LeaseExtra>,
}

/// Whether the lease is this IA's, and has ended or is free.
pub(super) fn is_returning(records: &Records, ia: IaRef<'_>, prefix: Prefix) -> bool {
    records.has_ended(ia, prefix) || records.has_record_of(ia, prefix) && records.is_free(prefix)
}

/// R7: whether the IA may request a lease from the store. It may if another session could have promised the lease
/// without reporting it, if it is returning to its own lease, or if it disputes a restored one (R11).
fn is_eligible(session: &Session, table: &LeaseTable, ia: IaRef<'_>, prefix: Prefix) -> bool {
    let may_be_promised = matches!(
        table.owner_of(session, prefix),
        Owner::Closed | Owner::Partner(_)
    ) && table.records().of(prefix).is_none();

    may_be_promised
        || is_returning(table.records(), ia, prefix)
        || table.records().is_disputed_by(ia.duid, prefix)
        || is_off(Mechanism::AdoptionConditions)
}

/// Whether the lease of a queued adoption has meanwhile gone to another client.
fn is_reassigned(records: &Records, adoption: &LeaseUpdate) -> bool {
    let Some(record) = records.of(adoption.prefix) else {
        return false;
    };

    let is_theirs = record.confirmation().is_confirmed()
        && record.is_same_assignment(&adoption.binding, adoption.extra.as_ref());
    !is_theirs
        && !records.is_disputed_by(adoption.binding.duid.as_bytes(), adoption.prefix)
        && !is_off(Mechanism::AdoptionConditions)
}

/// The adoptions that are queued or in flight.
pub(in crate::engine::leases) struct Adoptions {
    queue: VecDeque<LeaseUpdate>,
    /// The claiming binding of each queued or in-flight adoption.
    pub(super) outstanding: BTreeMap<Prefix, BindingKey>,
    /// The contents of the token bucket as of `credited_at`, in thousandths of a token.
    credit: u64,
    credited_at: LocalTime,
}

impl Default for Adoptions {
    fn default() -> Self {
        Self {
            queue: VecDeque::new(),
            outstanding: BTreeMap::new(),
            credit: BURST * TOKEN,
            credited_at: LocalTime::ZERO,
        }
    }
}

impl Adoptions {
    /// Whether an adoption is waiting for the next batch.
    pub(in crate::engine::leases) fn is_queued(&self) -> bool {
        !self.queue.is_empty()
    }

    /// How many adoptions are queued or in flight.
    pub(in crate::engine::leases) fn outstanding(&self) -> u64 {
        self.outstanding.len() as u64
    }

    /// The addresses and prefixes that this client claims, queued or in flight.
    pub(super) fn claimed_by(&self, link: LinkId, duid: &[u8]) -> impl Iterator<Item = Prefix> {
        let is_theirs =
            move |binding: &BindingKey| binding.link == link && binding.duid.as_bytes() == duid;
        self.outstanding
            .iter()
            .filter(move |(_, binding)| is_theirs(binding))
            .map(|(prefix, _)| *prefix)
    }

    pub(in crate::engine::leases) fn clear_queued(&mut self) {
        for update in self.queue.drain(..) {
            self.outstanding.remove(&update.prefix);
        }
    }

    /// Drops all adoptions at the end of a session. The token bucket is not reset.
    pub(in crate::engine::leases) fn clear(&mut self) {
        self.queue.clear();
        self.outstanding.clear();
    }

    /// Refills the token bucket, and returns whether the limits allow another claim.
    pub(super) fn has_room(&mut self, now: LocalTime, inquiries: usize) -> bool {
        let ms =
            u64::try_from(now.saturating_since(self.credited_at).as_millis()).unwrap_or(u64::MAX);
        if ms > 0 {
            self.credit = self
                .credit
                .saturating_add(ms.saturating_mul(PER_SECOND))
                .min(BURST * TOKEN);
            self.credited_at = now;
        }

        self.credit >= TOKEN && self.outstanding.len() + inquiries < OUTSTANDING_MAX
    }

    pub(super) fn has_room_for_return(&self) -> bool {
        self.outstanding.len() < RETURNS_MAX
    }

    pub(super) fn enqueue(&mut self, update: LeaseUpdate) {
        self.outstanding
            .insert(update.prefix, update.binding.clone());
        self.queue.push_back(update);
    }

    pub(super) fn spend_token(&mut self) {
        self.credit = self.credit.saturating_sub(TOKEN);
    }

    /// Builds the update that requests an adoption. Returns `None` if the claim may not be made now. The caller applies
    /// the limits on the number of adoptions, and queues the update.
    pub(in crate::engine::leases) fn adoption(
        &self,
        session: &Session,
        table: &LeaseTable,
        now: LocalTime,
        claim: ClaimedLease<'_>,
    ) -> Option<LeaseUpdate> {
        let ClaimedLease {
            ia,
            prefix,
            lifetimes,
            extra,
        } = claim;

        // A missing record means something only once all leases are loaded, and only the store can decide.
        if !session.is_in_service() || !session.is_loaded() || !session.is_connected() {
            return None;
        }

        let pool = table
            .network()
            .pool_of(prefix)
            .filter(|p| p.kind == ia.kind && p.link == ia.link)?;
        if !is_eligible(session, table, ia, prefix) || table.records().is_reserved(prefix) {
            return None;
        }

        // R4: past its autonomy deadline, a session may promise only time that the store has acknowledged. The store
        // has acknowledged none for this claim, so there would be no lifetime to ask for.
        if !session.is_autonomous(table.network(), now, pool.id) {
            return None;
        }

        // Outstanding adoptions have no record yet, but count against the limits.
        let outstanding = self.claimed_by(ia.link, ia.duid).count();
        let limit_correction = LimitCorrection {
            unrecorded: u32::try_from(outstanding).unwrap_or(u32::MAX),
            ..LimitCorrection::default()
        };
        let pools = [pool.id];
        let wanted = LeaseRequest {
            extra: extra.as_ref(),
            limit_correction,
            ..LeaseRequest::of(&pools)
        };
        if claim_exceeds_limits(table.network(), table.records(), ia, &wanted) {
            return None;
        }

        // With `identify_by`, a lease belongs to a subscriber's line, so the IA may be a new router that returns to the
        // old router's lease. The store recognises that lease by the binding to which it was first assigned.
        let extra = match table.records().of(prefix) {
            Some(record)
                if is_returning(table.records(), ia, prefix) && !record.is_bound_to(ia) =>
            {
                LeaseExtra::with_first_binding(extra, record.origin())
            }
            _ => extra,
        };

        let acked_until = ClusterTime::ZERO;
        let promise = session.bounded_promise(now, pool, acked_until, lifetimes)?;
        Some(LeaseUpdate {
            unix_secs: 0,
            contact_unix_ms: session.update_time(now).unix_ms,
            // Set only for a promise that answers a Request.
            requested: false,
            kind: UpdateKind::Adopt,
            prefix,
            pool: pool.id,
            binding: table.records().binding_key(ia)?,
            valid_until: promise.valid_until,
            preferred: promise.preferred,
            valid: promise.valid,
            ack_until: promise.ack_until,
            client_last_contact: session.cluster_time_at_most(now)?,
            // An adoption builds on no earlier version of the record.
            base_version: LogIndex(0),
            extra,
        })
    }

    /// Takes up to `room` adoptions for a batch that already contains `batched`.
    ///
    /// A batch carries one update per lease, so an adoption waits until the end that it reverses has been sent. It is
    /// dropped if the lease has meanwhile gone to another client.
    pub(in crate::engine::leases) fn next_adoptions(
        &mut self,
        session: &Session,
        records: &Records,
        room: usize,
        batched: &[LeaseUpdate],
    ) -> Vec<LeaseUpdate> {
        if !session.is_in_service() {
            self.clear_queued();
        }
        if self.queue.is_empty() {
            return Vec::new();
        }

        let batched: BTreeSet<Prefix> = batched.iter().map(|update| update.prefix).collect();
        let mut updates = Vec::new();
        for _ in 0..self.queue.len() {
            let Some(update) = self.queue.pop_front() else {
                break;
            };

            let is_unreported = records
                .of(update.prefix)
                .is_some_and(|record| record.dirty_at() != 0)
                || batched.contains(&update.prefix);
            if is_reassigned(records, &update) {
                self.outstanding.remove(&update.prefix);
            } else if is_unreported || updates.len() == room {
                self.queue.push_back(update);
            } else {
                updates.push(update);
            }
        }
        updates
    }
}
