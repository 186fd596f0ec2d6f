//! R7: inquiries about an unrecorded lease that a client renews, in a range that is unowned or has a live owner.
//!
//! Only a range's owner knows what it has just promised, and only the store knows that nothing was promised in an
//! unowned range. The frontend therefore queries the store, which forwards the query to the owner. There are two sides:
//!
//! - The requester tracks its inquiries, and keeps the results as long as the messages that wait for them.
//! - The owner treats the client as its own (R1). If the lease is free, it assigns and reports it as usual, and the
//!   requester extends it on receiving the record (R5). Otherwise it sends a denial, which the requester may pass on
//!   to the client.
//!
//! A lease is withdrawn from a client only after such an authoritative denial; without a result, the client is sent
//! nothing. A denial applies only to the messages waiting for it, because the owner may assign the lease to the
//! client later. Inquiries share the limits of `adoption`.

use super::INQUIRY_TTL;
use super::referral::Referrals;
use leasehold_model::session::{Inquiry, ToStore};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{BindingKey, LinkId, Prefix};
use std::collections::BTreeMap;

/// The store drops further unanswered inquiries.
pub(super) const INQUIRIES_MAX: usize = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Pending,
    Denied,
}

#[derive(Debug)]
pub(super) struct InquiryState {
    pub(super) binding: BindingKey,
    /// When the inquiry was sent or denied.
    pub(super) since: LocalTime,
    pub(super) stage: Stage,
}

impl InquiryState {
    pub(super) fn belongs_to(&self, link: LinkId, duid: &[u8]) -> bool {
        self.binding.link == link && self.binding.duid.as_bytes() == duid
    }
}

/// The inquiries of one connection.
#[derive(Debug, Default)]
pub(in crate::engine::leases) struct Inquiries {
    pub(super) by_prefix: BTreeMap<Prefix, InquiryState>,
    pub(super) referrals: Referrals,
    pub(super) to_send: Vec<ToStore>,
    /// A batch must follow the inquiries, because the store responds only after committing it.
    pub(super) wants_batch: bool,
}

impl Inquiries {
    /// Drops all inquiries when the connection closes.
    pub(in crate::engine::leases) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Stops waiting for a result for this lease.
    pub(super) fn cancel(&mut self, prefix: Prefix) {
        self.by_prefix.remove(&prefix);
    }

    /// Ends a round: moves outgoing messages to `out` and drops expired inquiries.
    pub(in crate::engine::leases) fn drain(&mut self, now: LocalTime, out: &mut Vec<ToStore>) {
        out.append(&mut self.to_send);
        self.referrals.expire(now);
        self.by_prefix
            .retain(|_, state| state.since + INQUIRY_TTL > now);
    }

    pub(in crate::engine::leases) fn wants_batch(&self) -> bool {
        self.wants_batch
    }

    pub(in crate::engine::leases) fn on_batch_built(&mut self) {
        self.wants_batch = false;
    }

    /// Number of unanswered inquiries.
    pub(super) fn outstanding(&self) -> usize {
        self.by_prefix
            .values()
            .filter(|state| state.stage == Stage::Pending)
            .count()
    }

    /// Queues the denial of a partner's inquiry.
    pub(in crate::engine::leases) fn deny(&mut self, inquiry: Inquiry) {
        self.to_send.push(ToStore::Denied(inquiry));
    }
}
