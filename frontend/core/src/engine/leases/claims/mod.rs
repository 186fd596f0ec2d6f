//! R7: clients' claims to leases that have no record here.
//!
//! A claim becomes an `adoption` or an `inquiry`, depending on who owns the range. Both share one rate limit, and a
//! client is answered once all its claims are decided, and any `referral` of a new lease is complete.

mod adoption;
mod inquiry;
mod referral;
mod unknown;

pub(super) use adoption::ClaimedLease;

use super::api::{IaRef, LeaseRequest, Notification, Owner};
use super::limits::claim_exceeds_limits;
use super::session::Session;
use super::table::LeaseTable;
use adoption::{Adoptions, is_returning};
use inquiry::{INQUIRIES_MAX, Inquiries, InquiryState, Stage};
use leasehold_model::session::{Inquiry, ToStore};
use leasehold_proto::lease::LeaseUpdate;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{BindingKey, Duid, Epoch, LinkId, Prefix};
use std::time::Duration;
use unknown::UnknownRenewals;

/// How long the result of an inquiry or referral is awaited, and how long it stays valid. Matches the time for which
/// messages are held.
const INQUIRY_TTL: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct Claims {
    pub(super) adoptions: Adoptions,
    pub(super) inquiries: Inquiries,
    pub(super) unknown: UnknownRenewals,
}

impl Claims {
    /// R7: requests adoption of a lease that this IA claims, in any of these cases:
    ///
    /// - The lease has no record, and its range is closed or owned by another session, which may have promised the
    ///   lease without reporting it.
    /// - This IA's lease has ended but is not free yet. Either it expired, and another session may have extended it
    ///   before seeing the expiry, or the client released it and has come back.
    /// - This IA's lease is free, and its range has no owner.
    /// - It is another client's unconfirmed lease. The store refuses, but records the dispute (R11).
    ///
    /// Returns whether a request for this IA is now outstanding. The result arrives as [`Notification::Decided`].
    pub(super) fn adopt(
        &mut self,
        session: &Session,
        table: &LeaseTable,
        now: LocalTime,
        claim: ClaimedLease<'_>,
    ) -> bool {
        let ClaimedLease { ia, prefix, .. } = claim;
        if let Some(claimant) = self.adoptions.outstanding.get(&prefix) {
            return IaRef::of(claimant) == ia;
        }

        if needs_owner(session, table, prefix) {
            return false;
        }

        let is_returning = is_returning(table.records(), ia, prefix);
        let has_room = if is_returning {
            self.adoptions.has_room_for_return()
        } else {
            self.has_room(now)
        };
        if !has_room || !is_adoption_enabled() {
            return false;
        }

        let Some(update) = self.adoptions.adoption(session, table, now, claim) else {
            return false;
        };
        if !is_returning {
            self.adoptions.spend_token();
        }

        self.adoptions.enqueue(update);
        // Any earlier inquiry went to a partner that is now down.
        self.inquiries.cancel(prefix);
        true
    }

    /// Sends an inquiry about a lease that this IA claims. If `wanted` is set and the client is within its limits,
    /// the range's owner may assign the lease if it is free.
    ///
    /// Returns whether an inquiry for this IA is now outstanding. The result arrives as [`Notification::Decided`].
    pub(super) fn inquire(
        &mut self,
        session: &Session,
        table: &LeaseTable,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        wanted: Option<&LeaseRequest<'_>>,
    ) -> bool {
        if let Some(state) = self.inquiries.by_prefix.get(&prefix) {
            return IaRef::of(&state.binding) == ia && state.stage == Stage::Pending;
        }
        if !session.is_in_service() || !session.is_loaded() || !session.is_connected() {
            return false;
        }

        let is_returning = is_returning(table.records(), ia, prefix);
        if is_returning && self.inquiries.outstanding() >= INQUIRIES_MAX {
            // The client's retransmission tries again.
            return true;
        }
        if !is_returning && !self.try_claim(now) {
            return false;
        }

        let Some(pool) = table.network().pool_of(prefix).map(|pool| pool.id) else {
            return false;
        };
        let Some(binding) = table.records().binding_key(ia) else {
            return false;
        };
        let may_assign = wanted.is_some_and(|wanted| {
            !claim_exceeds_limits(table.network(), table.records(), ia, wanted)
        });

        let state = InquiryState {
            binding: binding.clone(),
            since: now,
            stage: Stage::Pending,
        };
        self.inquiries.by_prefix.insert(prefix, state);

        let inquiry = Inquiry {
            binding,
            prefix,
            pool,
            may_assign,
            is_returning,
            extra: ia.line.and(wanted).and_then(|wanted| wanted.extra.cloned()),
            requester: Epoch::NONE,
        };
        self.inquiries.to_send.push(ToStore::Inquire(inquiry));
        self.inquiries.wants_batch = true;
        true
    }

    /// Human-readable descriptions of a client's outstanding adoptions, inquiries and referrals.
    pub(super) fn describe_claims(
        &self,
        session: &Session,
        table: &LeaseTable,
        link: LinkId,
        duid: &[u8],
    ) -> Vec<String> {
        let adopted = self.adoptions.claimed_by(link, duid);
        let adopted =
            adopted.map(|prefix| format!("requesting adoption of {prefix} from the store"));

        let inquiries = self.inquiries.by_prefix.iter();
        let inquiries = inquiries
            .filter(|(_, state)| state.stage == Stage::Pending && state.belongs_to(link, duid));
        let inquiries = inquiries.map(|(prefix, _)| match table.owner_of(session, *prefix) {
            Owner::Partner(partner) => {
                format!("checking whether {partner}, which owns the range, assigned {prefix}")
            }
            _ => {
                format!("checking with the store whether any frontend could have assigned {prefix}")
            }
        });

        let client = Duid::new(duid).ok();
        let referred = client
            .iter()
            .flat_map(|duid| self.inquiries.referrals.pending(link, duid))
            .map(|prefix| format!("leaving the new lease to the partner, which owns {prefix}"));

        adopted.chain(inquiries).chain(referred).collect()
    }

    /// Whether the limits allow another claim to an unrecorded lease.
    fn has_room(&mut self, now: LocalTime) -> bool {
        self.adoptions.has_room(now, self.inquiries.outstanding())
    }

    /// Consumes a token if the limits allow another claim.
    fn try_claim(&mut self, now: LocalTime) -> bool {
        let allowed = self.has_room(now) && is_adoption_enabled();
        if allowed {
            self.adoptions.spend_token();
        }
        allowed
    }

    /// Whether the range's owner or the store has denied promising this unrecorded lease to the IA.
    pub(crate) fn is_denied(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        let state = self.inquiries.by_prefix.get(&prefix);
        state.is_some_and(|state| state.stage == Stage::Denied && IaRef::of(&state.binding) == ia)
    }

    /// Completes an adoption that the store has decided.
    pub(super) fn settle_adoption(
        &mut self,
        update: &LeaseUpdate,
        notifications: &mut Vec<Notification>,
    ) {
        self.adoptions.outstanding.remove(&update.prefix);
        self.notify_if_decided(&update.binding, notifications);
    }

    pub(super) fn apply_denial(
        &mut self,
        now: LocalTime,
        inquiry: &Inquiry,
        notifications: &mut Vec<Notification>,
    ) {
        let Some(state) = self.inquiries.by_prefix.get_mut(&inquiry.prefix) else {
            return;
        };
        if state.binding != inquiry.binding || state.stage != Stage::Pending {
            return;
        }

        state.stage = Stage::Denied;
        state.since = now;
        self.notify_if_decided(&inquiry.binding, notifications);
    }

    /// Resolves any inquiry about a lease that now has a record.
    pub(super) fn resolve_inquiry(
        &mut self,
        prefix: Prefix,
        notifications: &mut Vec<Notification>,
    ) {
        if let Some(state) = self.inquiries.by_prefix.remove(&prefix) {
            self.notify_if_decided(&state.binding, notifications);
        }
    }

    /// Emits [`Notification::Decided`] unless the client has another outstanding inquiry, adoption or referral.
    fn notify_if_decided(&self, binding: &BindingKey, notifications: &mut Vec<Notification>) {
        let link = binding.link;
        let duid = &binding.duid;

        let is_waiting = self
            .adoptions
            .claimed_by(link, duid.as_bytes())
            .chain(self.inquiries.referrals.pending(link, duid))
            .next()
            .is_some();
        let mut inquiries = self.inquiries.by_prefix.values();
        let is_inquiring = inquiries
            .any(|state| state.stage == Stage::Pending && state.belongs_to(link, duid.as_bytes()));
        if is_waiting || is_inquiring {
            return;
        }

        notifications.push(Notification::Decided {
            link,
            duid: duid.clone(),
        });
    }
}

/// R7: whether a lease is free and its range has an owner. Only the owner can return it, because it may be assigning
/// the address to another client.
fn needs_owner(session: &Session, table: &LeaseTable, prefix: Prefix) -> bool {
    let has_owner = table.owner_of(session, prefix) != Owner::Nobody;
    let is_freed = table.records().of(prefix).is_some() && table.records().is_free(prefix);
    is_freed
        && has_owner
        && !is_off(Mechanism::ReturnNeedsOwner)
        && !is_off(Mechanism::AdoptionConditions)
}

/// True unless the simulation has disabled R7.
fn is_adoption_enabled() -> bool {
    !is_off(Mechanism::Adoption)
}
