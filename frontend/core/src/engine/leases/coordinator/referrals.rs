//! Both sides of a referral (docs/design/failover.md#which-partner-assigns).

use super::Leases;
use crate::engine::leases::api::{IaRef, LeaseRequest, Owner};
use crate::engine::leases::effects::ReplyEffects;
use crate::engine::leases::limits::new_lease_exceeds_limits;
use leasehold_model::session::{Inquiry, Referral};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{Epoch, FrontendId, PoolId, Prefix};

impl Leases {
    /// Leaves an IA's new lease to the partner, which may have assigned one already. Returns whether the message must
    /// wait. If not, the partner has nothing to add, and this frontend may assign the lease.
    #[cold]
    pub(crate) fn refer(
        &mut self,
        now: LocalTime,
        partner: &FrontendId,
        ia: IaRef<'_>,
        wanted: &LeaseRequest<'_>,
    ) -> bool {
        if new_lease_exceeds_limits(self.table.network(), self.table.records(), ia, wanted) {
            return false;
        }
        let Some(referral) = self.referral(partner, ia, wanted) else {
            return false;
        };

        if self.can_refer() {
            self.claims.refer(now, referral)
        } else {
            // The partner cannot be asked. A lease that the client names in the partner's range may be its own.
            referral.is_hint
        }
    }

    /// Whether the store would forward a referral.
    pub(crate) fn can_refer(&self) -> bool {
        self.session.is_connected() && self.session.is_loaded()
    }

    /// `None` if the partner has no range from which it could have served the IA.
    fn referral(
        &self,
        partner: &FrontendId,
        ia: IaRef<'_>,
        wanted: &LeaseRequest<'_>,
    ) -> Option<Referral> {
        let hint = wanted
            .hint
            .filter(|hint| self.owner_of(*hint) == Owner::Partner(partner));
        let prefix = hint.or_else(|| {
            wanted
                .pools
                .iter()
                .find_map(|pool| self.any_prefix_of(partner, *pool))
        })?;
        let pool = self.table.network().pool_of(prefix)?.id;

        // The partner only reports if this frontend may be able to do better: honour the hint, or use an earlier pool.
        let may_assign = match wanted.hint {
            Some(_) => hint.is_some() && wanted.pools.contains(&pool),
            None => wanted.pools.first() == Some(&pool),
        };

        Some(Referral {
            inquiry: Inquiry {
                binding: self.table.records().binding_key(ia)?,
                prefix,
                pool,
                may_assign,
                is_returning: false,
                extra: wanted.extra.cloned(),
                requester: Epoch::NONE,
            },
            is_hint: hint.is_some(),
            is_complete: false,
        })
    }

    fn any_prefix_of(&self, partner: &FrontendId, pool: PoolId) -> Option<Prefix> {
        let geometry = &self.table.network().pool(pool)?.geometry;
        let range = self.table.ranges().last_open_of(partner, pool)?;
        let (first, _) = geometry.slots_of(range.index)?;
        Some(geometry.prefix_at(first))
    }

    /// Assigns a lease for the partner if the IA needs one, and responds once the IA's leases are committed.
    pub(super) fn answer_referral(&mut self, now: LocalTime, mut referral: Referral) {
        let inquiry = &referral.inquiry;
        let ia = IaRef::of(&inquiry.binding);

        if inquiry.may_assign
            && !self.has_unreported(ia)
            && !self.has_lease_like(ia, inquiry.prefix)
        {
            let pools = [inquiry.pool];
            let wanted = LeaseRequest {
                hint: referral.is_hint.then_some(inquiry.prefix),
                extra: inquiry.extra.as_ref(),
                ..LeaseRequest::of(&pools)
            };

            // The partner sends the Reply.
            let mut effects = ReplyEffects::default();
            match self.create(now, ia, &wanted, &mut effects) {
                Ok(_) => self.session.stop_gathering(),
                Err(_) if effects.awaits_range(ia.kind) => {
                    return self.claims.postpone_referral(referral);
                }
                Err(_) => {}
            }
        }

        if self.has_unreported(ia) {
            referral.inquiry.may_assign = false;
            self.claims.postpone_referral(referral);
        } else {
            self.claims.send_completion(referral);
        }
    }

    pub(super) fn answer_postponed_referrals(&mut self, now: LocalTime) {
        for referral in self.claims.take_postponed_referrals() {
            self.answer_referral(now, referral);
        }
    }

    fn has_unreported(&self, ia: IaRef<'_>) -> bool {
        self.table
            .records()
            .held(ia)
            .any(|record| !record.is_synced())
    }

    /// A prefix of another length does not count, because the client may be asking to replace it (PD-04).
    fn has_lease_like(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        self.table.records().held(ia).any(|record| {
            record.state() == LeaseState::Active && record.prefix().len_bits() == prefix.len_bits()
        })
    }
}
