//! R7 for a range that is a live partner's, or nobody's: a client renews a lease of which nobody has a record, and the
//! frontend asks those who can have promised it.
//!
//! Only the owner of a range knows what it promised a moment ago. If a range has no owner, only the store knows that
//! nobody promised anything there. So the frontend asks the store, and the store asks the owner.
//!
//! Owns both sides of this:
//!
//! - As the asker: which leases were asked about. The answers are kept for as long as the messages that wait for them.
//! - As the owner: the answer. The owner treats the client as one of its own (R1). If nobody has the lease, the owner
//!   gives it to the client and tells the store as always; the asker then reads the record and extends it (R5).
//!   Otherwise the owner denies the lease, and the asker may tell the client so.
//!
//! A client is told to stop using a lease only if the answer comes from somebody who can know. Without such an answer
//! the client is told nothing. A denial counts only for the messages that wait for it, since the owner may give the
//! lease to the client later. Shares the limits of `adoption`.

use super::{IaRef, Leases, News, Owner, Wanted};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::session::{Inquiry, ToStore};
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::{BindingKey, Epoch, LinkId, Prefix};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long an answer counts, and how long it is waited for. This is as long as messages are kept.
const GOOD_FOR: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Asked,
    Denied,
    /// Denied, and the client has no other open question. The messages that waited are answered in this round, or once
    /// a range has come.
    Decided,
}

#[derive(Debug)]
struct AskedLease {
    binding: BindingKey,
    /// When the lease was asked about, or denied.
    since: LocalTime,
    stage: Stage,
}

impl AskedLease {
    fn is_of(&self, link: LinkId, duid: &[u8]) -> bool {
        self.binding.link == link && self.binding.duid.as_bytes() == duid
    }
}

/// The questions and answers on one connection.
#[derive(Debug, Default)]
pub(super) struct Inquiries {
    asked: BTreeMap<Prefix, AskedLease>,
    to_send: Vec<ToStore>,
    /// A batch must follow the questions: the store answers once it has committed that batch.
    wants_batch: bool,
}

impl Inquiries {
    /// Drops everything, because the connection is gone.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Stops waiting for an answer about this lease.
    pub(super) fn forget(&mut self, prefix: Prefix) {
        self.asked.remove(&prefix);
    }

    /// Ends a round: moves the messages for the store to `out`, and drops answers that are too old.
    pub(super) fn drain(&mut self, now: LocalTime, out: &mut Vec<ToStore>) {
        out.append(&mut self.to_send);
        self.asked.retain(|_, asked| asked.since + GOOD_FOR > now);
    }

    /// Whether a batch must follow the questions.
    pub(super) fn wants_batch(&self) -> bool {
        self.wants_batch
    }

    /// Notes that this batch was made.
    pub(super) fn batch_made(&mut self) {
        self.wants_batch = false;
    }

    /// How many questions are not answered yet.
    pub(super) fn outstanding(&self) -> usize {
        self.asked.values().filter(|asked| asked.stage == Stage::Asked).count()
    }
}

impl Leases {
    /// Asks who can have promised a lease that this IA claims. With `wanted`, the owner may give the lease if nobody
    /// has it, unless the client has too many. Returns whether an answer is to be expected: it is asked now, or was
    /// asked before for the same IA. The answer is [`News::Decided`].
    pub fn inquire(
        &mut self,
        now: LocalTime,
        ia: IaRef<'_>,
        prefix: Prefix,
        wanted: Option<&Wanted<'_>>,
    ) -> bool {
        if let Some(asked) = self.inquiries.asked.get(&prefix) {
            return IaRef::of(&asked.binding) == ia && asked.stage == Stage::Asked;
        }
        if !self.session.is_in_service() || !self.is_loaded() || !self.is_connected() || !self.may_claim(now)
        {
            return false;
        }
        let Some(pool) = self.network.pool_of(prefix).map(|pool| pool.id) else { return false };
        let Some(binding) = self.binding_key(ia) else { return false };
        let may_give = wanted.is_some_and(|wanted| !self.has_too_many(ia, wanted));
        let asked = AskedLease { binding: binding.clone(), since: now, stage: Stage::Asked };
        self.inquiries.asked.insert(prefix, asked);
        let inquiry = Inquiry { binding, prefix, pool, may_give, asker: Epoch::NONE };
        self.inquiries.to_send.push(ToStore::Inquire(inquiry));
        self.inquiries.wants_batch = true;
        true
    }

    /// Whether the owner or the store has said that this lease without a record was not promised to this IA.
    #[must_use]
    pub fn is_denied(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        let asked = self.inquiries.asked.get(&prefix);
        asked.is_some_and(|asked| asked.stage != Stage::Asked && IaRef::of(&asked.binding) == ia)
    }

    /// For people: who is being asked about the leases that a client claims. Empty if nobody is.
    #[must_use]
    pub fn asked_about(&self, link: LinkId, duid: &[u8]) -> Vec<String> {
        let adopted = self.adoptions.claimed_by(link, duid);
        let adopted = adopted.map(|prefix| format!("requesting adoption of {prefix} from the store"));
        let asked = self.inquiries.asked.iter();
        let asked = asked.filter(|(_, asked)| asked.stage == Stage::Asked && asked.is_of(link, duid));
        let asked = asked.map(|(prefix, _)| match self.owner_of(*prefix) {
            Owner::Partner(partner) => {
                format!("checking whether {partner}, which owns the range, assigned {prefix}")
            }
            _ => format!("checking with the store whether any frontend could have assigned {prefix}"),
        });
        adopted.chain(asked).collect()
    }

    /// Answers a partner's question about a lease in a range of this session.
    pub(super) fn answer_inquiry(&mut self, now: LocalTime, inquiry: Inquiry) {
        let Inquiry { ref binding, prefix, pool, may_give, .. } = inquiry;
        let ia = IaRef::of(binding);
        // Without all leases, the range and autonomy, this session knows no more than the asker.
        if !self.is_loaded() || self.owner_of(prefix) != Owner::Me || !self.is_autonomous(now, pool) {
            return;
        }
        let is_free = self.records.of(prefix).is_none_or(|record| record.state() == LeaseState::Free);
        let is_theirs = self.records.find(prefix).is_some_and(|at| self.records.belongs(at, ia));
        if !is_free && is_theirs {
            // The partner will read the record in its stream, or has read it already.
            return;
        }
        if is_free && may_give && self.may_extend(now) {
            let pools = [pool];
            let wanted = Wanted { hint: Some(prefix), ..Wanted::of(&pools) };
            let gives_it = self.offer(now, ia, &wanted).is_ok_and(|given| given.prefix == prefix);
            if gives_it && self.create(now, ia, &wanted).is_ok() {
                return;
            }
        }
        self.inquiries.to_send.push(ToStore::Denied(inquiry));
    }

    /// Takes the answer that the lease is not the client's.
    pub(super) fn take_denial(&mut self, now: LocalTime, inquiry: &Inquiry, news: &mut Vec<News>) {
        let asked = self.inquiries.asked.get_mut(&inquiry.prefix);
        let is_waited_for =
            |asked: &&mut AskedLease| asked.binding == inquiry.binding && asked.stage == Stage::Asked;
        let Some(asked) = asked.filter(is_waited_for) else { return };
        (asked.stage, asked.since) = (Stage::Denied, now);
        self.note_decided(&inquiry.binding, news);
    }

    /// A lease is on record now. If it was asked about, this answers the question.
    pub(super) fn note_recorded(&mut self, prefix: Prefix, news: &mut Vec<News>) {
        if let Some(asked) = self.inquiries.asked.remove(&prefix) {
            self.note_decided(&asked.binding, news);
        }
    }

    /// One question about a client's leases is decided. If no other is open, its message can be answered.
    pub(super) fn note_decided(&mut self, binding: &BindingKey, news: &mut Vec<News>) {
        let (link, duid) = (binding.link, &binding.duid);
        let is_adopting = self.adoptions.claimed_by(link, duid.as_bytes()).next().is_some();
        let asked = self.inquiries.asked.values_mut();
        let mut theirs: Vec<&mut AskedLease> =
            asked.filter(|asked| asked.is_of(link, duid.as_bytes())).collect();
        if is_adopting || theirs.iter().any(|asked| asked.stage == Stage::Asked) {
            return;
        }
        theirs.iter_mut().for_each(|asked| asked.stage = Stage::Decided);
        news.push(News::Decided { link, duid: duid.clone() });
    }
}
