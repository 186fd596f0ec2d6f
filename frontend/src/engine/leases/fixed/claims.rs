//! Claims: clients on a port that wait for the store to decide whether they get the port's reservation.
//!
//! Partners cannot decide this by themselves: each might choose another client.

use crate::engine::leases::{IaRef, Leases, News};
use leasehold_proto::host::Access;
use leasehold_proto::lease::{LeaseUpdate, UpdateKind};
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::{Duid, LinkId, Prefix};
use std::collections::BTreeMap;
use std::time::Duration;

/// At most this many claims are remembered. A client beyond the limit is answered when it retransmits.
const CLAIMS_MAX: usize = 4096;
/// How long a claim is remembered: the longest time that a message stays parked.
const AWAITED_FOR: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Claims {
    awaited: BTreeMap<(Duid, Prefix), (LinkId, LocalTime)>,
    next_sweep: LocalTime,
}

impl Claims {
    /// Ends a claim. Returns news if it was the client's last one.
    pub(super) fn decided(&mut self, duid: &Duid, prefix: Prefix) -> Option<News> {
        let key = (duid.clone(), prefix);
        let (link, _) = self.awaited.remove(&key)?;
        let neighbours = [self.awaited.range(..&key).next_back(), self.awaited.range(&key..).next()];
        let has_more = neighbours.into_iter().flatten().any(|((other, _), _)| other == duid);
        (!has_more).then_some(News::Decided { link, duid: key.0 })
    }

    fn add(&mut self, now: LocalTime, claim: &LeaseUpdate) {
        if now >= self.next_sweep {
            self.awaited.retain(|_, (_, until)| now < *until);
            self.next_sweep = now + AWAITED_FOR;
        }
        if self.awaited.len() < CLAIMS_MAX {
            self.awaited
                .insert((claim.binding.duid.clone(), claim.prefix), (claim.binding.link, now + AWAITED_FOR));
        }
    }
}

impl Leases {
    /// Asks the store to let a client have a port's reservation. Returns whether an answer is to be expected.
    pub fn claim_fixed(&mut self, now: LocalTime, ia: IaRef<'_>, prefix: Prefix) -> bool {
        let may_ask = self.is_connected() && self.session.may_return_ranges();
        let Some(claim) = self.fixed_update(now, UpdateKind::Adopt, ia, prefix).filter(|_| may_ask) else {
            return false;
        };
        self.fixed.claims.add(now, &claim);
        self.fixed.untold.add(claim);
        true
    }

    /// Decides the claims among these answered updates, unless sessions have to acknowledge the change first.
    pub(in crate::engine::leases) fn fixed_answered(
        &mut self,
        updates: &[LeaseUpdate],
        news: &mut Vec<News>,
    ) {
        for claim in updates.iter().filter(|update| update.kind == UpdateKind::Adopt) {
            let access = self.records.reservations.get(claim.prefix).map(|reservation| &reservation.access);
            if !matches!(access, Some(Access::Paused(_))) {
                news.extend(self.fixed.claims.decided(&claim.binding.duid, claim.prefix));
            }
        }
    }
}
