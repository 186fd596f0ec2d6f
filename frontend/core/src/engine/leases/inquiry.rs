//! R7: inquiries about an unrecorded lease that a client renews, in a range that is unowned or has a live owner.
//!
//! Only a range's owner knows what it has just promised, and only the store knows that nothing was promised in an
//! unowned range. The frontend therefore queries the store, which forwards the query to the owner. Both sides are
//! implemented here:
//!
//! - The requester tracks its inquiries, and keeps the results as long as the messages that wait for them.
//! - The owner treats the client as its own (R1). If the lease is free, it assigns and reports it as usual, and the
//!   requester extends it on receiving the record (R5). Otherwise it sends a denial, which the requester may pass on
//!   to the client.
//!
//! A lease is withdrawn from a client only after such an authoritative denial; without a result, the client is sent
//! nothing. A denial applies only to the messages waiting for it, because the owner may assign the lease to the
//! client later. Inquiries share the limits of `adoption`.

use super::{IaRef, LeaseRequest, Leases, Notification, Owner};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::session::{Inquiry, ToStore};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{BindingKey, Epoch, LinkId, Prefix};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a result is awaited, and how long it stays valid. Matches the time for which messages are held.
const INQUIRY_TTL: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Pending,
    Denied,
    /// Denied, and the client has no other open inquiry. Its held messages are answered in this round, or once a
    /// range is granted.
    Decided,
}

#[derive(Debug)]
struct InquiryState {
    binding: BindingKey,
    /// When the inquiry was sent or denied.
    since: LocalTime,
    stage: Stage,
}

impl InquiryState {
    fn belongs_to(&self, link: LinkId, duid: &[u8]) -> bool {
        self.binding.link == link && self.binding.duid.as_bytes() == duid
    }
}

/// The inquiries of one connection.
#[derive(Debug, Default)]
pub(super) struct Inquiries {
    by_prefix: BTreeMap<Prefix, InquiryState>,
    to_send: Vec<ToStore>,
    /// A batch must follow the inquiries, because the store responds only after committing it.
    wants_batch: bool,
}

impl Inquiries {
    /// Drops all inquiries when the connection closes.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Stops waiting for a result for this lease.
    pub(super) fn cancel(&mut self, prefix: Prefix) {
        self.by_prefix.remove(&prefix);
    }

    /// Ends a round: moves outgoing messages to `out` and drops expired inquiries.
    pub(super) fn drain(&mut self, now: LocalTime, out: &mut Vec<ToStore>) {
        out.append(&mut self.to_send);
        self.by_prefix.retain(|_, state| state.since + INQUIRY_TTL > now);
    }

    pub(super) fn wants_batch(&self) -> bool {
        self.wants_batch
    }

    pub(super) fn on_batch_built(&mut self) {
        self.wants_batch = false;
    }

    /// Number of unanswered inquiries.
    pub(super) fn outstanding(&self) -> usize {
        self.by_prefix.values().filter(|state| state.stage == Stage::Pending).count()
    }
}

impl Leases {
    /// Sends an inquiry about a lease that this IA claims. If `wanted` is set and the client is within its limits,
    /// the range's owner may assign the lease if it is free.
    ///
    /// Returns whether an inquiry for this IA is now outstanding. The result arrives as [`Notification::Decided`].
    pub fn inquire(
        &mut self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        wanted: Option<&LeaseRequest<'_>>,
    ) -> bool {
        if let Some(state) = self.inquiries.by_prefix.get(&prefix) {
            return IaRef::of(&state.binding) == ia && state.stage == Stage::Pending;
        }
        if !self.session.is_in_service() || !self.is_loaded() || !self.is_connected() || !self.try_claim(now)
        {
            return false;
        }
        let Some(pool) = self.network.pool_of(prefix).map(|pool| pool.id) else { return false };
        let Some(binding) = self.binding_key(ia) else { return false };
        let may_assign = wanted.is_some_and(|wanted| !self.claim_exceeds_limits(ia, wanted));
        let state = InquiryState { binding: binding.clone(), since: now, stage: Stage::Pending };
        self.inquiries.by_prefix.insert(prefix, state);
        let inquiry = Inquiry { binding, prefix, pool, may_assign, requester: Epoch::NONE };
        self.inquiries.to_send.push(ToStore::Inquire(inquiry));
        self.inquiries.wants_batch = true;
        true
    }

    /// Whether the range's owner or the store has denied promising this unrecorded lease to the IA.
    #[must_use]
    pub fn is_denied(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        let state = self.inquiries.by_prefix.get(&prefix);
        state.is_some_and(|state| state.stage != Stage::Pending && IaRef::of(&state.binding) == ia)
    }

    /// Human-readable descriptions of a client's outstanding adoptions and inquiries.
    #[must_use]
    pub fn describe_claims(&self, link: LinkId, duid: &[u8]) -> Vec<String> {
        let adopted = self.adoptions.claimed_by(link, duid);
        let adopted = adopted.map(|prefix| format!("requesting adoption of {prefix} from the store"));
        let inquiries = self.inquiries.by_prefix.iter();
        let inquiries = inquiries
            .filter(|(_, inquiries)| inquiries.stage == Stage::Pending && inquiries.belongs_to(link, duid));
        let inquiries = inquiries.map(|(prefix, _)| match self.owner_of(*prefix) {
            Owner::Partner(partner) => {
                format!("checking whether {partner}, which owns the range, assigned {prefix}")
            }
            _ => format!("checking with the store whether any frontend could have assigned {prefix}"),
        });
        adopted.chain(inquiries).collect()
    }

    /// Answers a partner's inquiry about a lease in one of this session's ranges.
    pub(super) fn answer_inquiry(&mut self, now: LocalTime, inquiry: Inquiry) {
        let Inquiry { ref binding, prefix, pool, may_assign, .. } = inquiry;
        let ia = IaRef::of(binding);
        // An authoritative answer requires a complete load, ownership of the range, and autonomy.
        if !self.is_loaded() || self.owner_of(prefix) != Owner::Me || !self.is_autonomous(now, pool) {
            return;
        }
        let is_free = self.records.of(prefix).is_none_or(|record| record.state() == LeaseState::Free);
        let is_theirs = self.records.find(prefix).is_some_and(|at| self.records.belongs(at, ia));
        if !is_free && is_theirs {
            // The partner gets the record through its event stream.
            return;
        }
        if is_free && may_assign && self.may_extend(now) {
            let pools = [pool];
            let wanted = LeaseRequest { hint: Some(prefix), ..LeaseRequest::of(&pools) };
            let is_assignable = self.offer(now, ia, &wanted).is_ok_and(|terms| terms.prefix == prefix);
            if is_assignable && self.create(now, ia, &wanted).is_ok() {
                return;
            }
        }
        self.inquiries.to_send.push(ToStore::Denied(inquiry));
    }

    pub(super) fn apply_denial(
        &mut self,
        now: LocalTime,
        inquiry: &Inquiry,
        notifications: &mut Vec<Notification>,
    ) {
        let state = self.inquiries.by_prefix.get_mut(&inquiry.prefix);
        let is_pending =
            |state: &&mut InquiryState| state.binding == inquiry.binding && state.stage == Stage::Pending;
        let Some(state) = state.filter(is_pending) else { return };
        (state.stage, state.since) = (Stage::Denied, now);
        self.notify_if_decided(&inquiry.binding, notifications);
    }

    /// Resolves any inquiry about a lease that now has a record.
    pub(super) fn resolve_inquiry(&mut self, prefix: Prefix, notifications: &mut Vec<Notification>) {
        if let Some(state) = self.inquiries.by_prefix.remove(&prefix) {
            self.notify_if_decided(&state.binding, notifications);
        }
    }

    /// Emits [`Notification::Decided`] unless the client has another outstanding inquiry or adoption.
    pub(super) fn notify_if_decided(&mut self, binding: &BindingKey, notifications: &mut Vec<Notification>) {
        let (link, duid) = (binding.link, &binding.duid);
        let is_adopting = self.adoptions.claimed_by(link, duid.as_bytes()).next().is_some();
        let states = self.inquiries.by_prefix.values_mut();
        let mut theirs: Vec<&mut InquiryState> =
            states.filter(|states| states.belongs_to(link, duid.as_bytes())).collect();
        if is_adopting || theirs.iter().any(|states| states.stage == Stage::Pending) {
            return;
        }
        theirs.iter_mut().for_each(|states| states.stage = Stage::Decided);
        notifications.push(Notification::Decided { link, duid: duid.clone() });
    }
}
