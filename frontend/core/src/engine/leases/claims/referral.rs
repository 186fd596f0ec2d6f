//! The state of referrals, with which a frontend leaves a client's new lease to its partner
//! (docs/design/failover.md#which-partner-assigns). `coordinator/referrals` has the steps of both sides.

use super::{Claims, INQUIRY_TTL};
use crate::engine::leases::api::Notification;
use leasehold_model::session::{Referral, ToStore};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{BindingKey, Duid, IaKind, Iaid, LinkId, Prefix};
use std::collections::BTreeMap;

/// The limit in each direction. Further clients are referred when they retransmit.
const REFERRALS_MAX: usize = 1024;

#[derive(Debug)]
struct Sent {
    prefix: Prefix,
    expires: LocalTime,
    is_complete: bool,
}

/// The referrals of one connection.
#[derive(Debug, Default)]
pub(super) struct Referrals {
    sent: BTreeMap<BindingKey, Sent>,
    /// None of `sent` expires earlier.
    next_expiry: LocalTime,
    /// The partner's referrals that wait for a commit or for the working set.
    postponed: BTreeMap<BindingKey, Referral>,
}

impl Referrals {
    pub(super) fn expire(&mut self, now: LocalTime) {
        if now < self.next_expiry {
            return;
        }

        self.sent.retain(|_, sent| now < sent.expires);
        let expiries = self.sent.values().map(|sent| sent.expires);
        self.next_expiry = expiries.fold(now + INQUIRY_TTL, Ord::min);
    }

    /// The prefixes named in a client's incomplete referrals.
    pub(super) fn pending(&self, link: LinkId, duid: &Duid) -> impl Iterator<Item = Prefix> {
        let first = BindingKey {
            link,
            duid: duid.clone(),
            kind: IaKind::Na,
            iaid: Iaid(0),
        };
        self.sent
            .range(first..)
            .take_while(move |(binding, _)| binding.link == link && binding.duid == *duid)
            .filter(|(_, sent)| !sent.is_complete)
            .map(|(_, sent)| sent.prefix)
    }
}

impl Claims {
    /// Sends a referral, unless the IA has a recent one. Returns whether its message must wait.
    pub(in crate::engine::leases) fn refer(&mut self, now: LocalTime, referral: Referral) -> bool {
        let all = &mut self.inquiries.referrals.sent;
        if let Some(sent) = all.get(&referral.inquiry.binding) {
            return !sent.is_complete;
        }

        if all.len() < REFERRALS_MAX {
            let sent = Sent {
                prefix: referral.inquiry.prefix,
                expires: now + INQUIRY_TTL,
                is_complete: false,
            };
            all.insert(referral.inquiry.binding.clone(), sent);
            self.inquiries.to_send.push(ToStore::Referral(referral));
        }
        true
    }

    /// Lets this frontend assign whatever the IA still lacks.
    pub(in crate::engine::leases) fn complete_referral(
        &mut self,
        now: LocalTime,
        binding: &BindingKey,
        notifications: &mut Vec<Notification>,
    ) {
        if let Some(sent) = self.inquiries.referrals.sent.get_mut(binding)
            && !sent.is_complete
        {
            sent.is_complete = true;
            sent.expires = now + INQUIRY_TTL;
            self.notify_if_decided(binding, notifications);
        }
    }

    pub(in crate::engine::leases) fn send_completion(&mut self, mut referral: Referral) {
        referral.is_complete = true;
        self.inquiries.to_send.push(ToStore::Referral(referral));
    }

    pub(in crate::engine::leases) fn postpone_referral(&mut self, referral: Referral) {
        let postponed = &mut self.inquiries.referrals.postponed;
        if postponed.len() < REFERRALS_MAX {
            postponed.insert(referral.inquiry.binding.clone(), referral);
        }
    }

    pub(in crate::engine::leases) fn take_postponed_referrals(
        &mut self,
    ) -> impl Iterator<Item = Referral> + use<> {
        std::mem::take(&mut self.inquiries.referrals.postponed).into_values()
    }
}
