//! The last step of a message: what the client is told.
//!
//! Owns the way from a claimed message to its reply: its [`Context`], the plan that the module of its type fills, the
//! options, and the octets. A message is parked instead if the possible giver of a lease is to be asked first (R7).
//! A Reply that has to wait for the commit is held.

use super::claim::{Claimed, LinkAndServer};
use super::classes::{Admitted, Classes, Sender, Standing, lifetimes_of, name_by_rule, preference_of};
use super::context::Context;
use super::desk::{Desk, Handled, Occasion};
use super::held::ReplyTerms;
use super::options::OptionSet;
use super::parked::Waiting;
use super::plan::{IaAnswer, Plan};
use super::second_best::{may_change_server, served};
use super::turn::other_servers;
use super::{
    confirm, decline, fixed, legacy, names, rebind, register, release, renew, reply, request, solicit, traced,
};
use crate::codec::wire::opt;
use crate::codec::{Discard, MessageKind, TemporaryIa};
use crate::engine::leases::{Leases, NoLease};
use crate::engine::{Cause, ReplySink};
use leasehold_proto::network::auto::written_name;
use leasehold_proto::time::Lifetime;
use leasehold_proto::words::{BindingKey, PoolId};
use smallvec::SmallVec;
use std::cell::{Cell, OnceCell};

/// For one message, the store is asked about at most this many leases without a record (R7). Why two: an honest client
/// has an address and a prefix.
const CLAIMS_PER_MESSAGE: u8 = 2;

/// A message that is to be answered, with what is known of its sender. The relationship is not chosen yet.
#[derive(Clone, Copy)]
struct Question<'a, 'm> {
    sender: Sender<'a, 'm>,
    admitted: &'a Admitted,
    temporary: &'a [TemporaryIa<'m>],
    occasion: Occasion<'a>,
}

impl<S: ReplySink> Desk<'_, S> {
    /// Answers a message, or parks it until it is decided who has the leases that it claims.
    pub(super) fn answer(
        &mut self,
        claimed: Claimed<'_>,
        sender: Sender<'_, '_>,
        admitted: &Admitted,
        occasion: Occasion<'_>,
    ) -> Result<Handled, Discard> {
        let Claimed { at, key, cause, went_unanswered } = claimed;
        let mut outcome = self.reply(at, sender, admitted, cause, occasion);
        let waits = match (outcome, sender.message.client_id) {
            // The message was parked for this reason before. The caller parks it again with its first arrival time, so
            // that its total wait does not grow.
            (Err(Discard::AdoptionPending), _) if occasion == Occasion::AskedAnew => true,
            (Err(Discard::UnrecordedLease), _) if occasion == Occasion::AskedAnew => {
                !self.leases.has_read_what_it_missed()
            }
            (Err(Discard::RangePending), _) if matches!(occasion, Occasion::RangeCame { .. }) => true,
            (Err(Discard::AdoptionPending), Some(duid)) => {
                let client = self.leases.client_hash(at.link_id(), duid);
                let is_parked = self.park(key, Waiting::Decision(client), sender.packet);
                if is_parked {
                    self.trace.tell(|event| traced::asked(event, self.leases, at.link_id(), duid));
                }
                is_parked
            }
            // The store may be back before the client retransmits.
            (Err(Discard::UnrecordedLease), Some(duid))
                if matches!(occasion, Occasion::Arrived | Occasion::CaughtUp { .. })
                    && !self.leases.has_read_what_it_missed() =>
            {
                let client = self.leases.client_hash(at.link_id(), duid);
                self.park(key, Waiting::Decision(client), sender.packet)
            }
            (Err(Discard::RangePending), _) => {
                let pools = self.leases.awaited_ranges();
                self.park(key, Waiting::Range { pools, is_decided: occasion.is_decided() }, sender.packet)
            }
            _ => false,
        };
        if waits {
            return Ok(Handled::Parked);
        }
        // If there is no room to park the message, it is answered with what is known now.
        match outcome {
            Err(Discard::AdoptionPending) => {
                outcome = self.reply(at, sender, admitted, cause, Occasion::Undecided);
            }
            Err(Discard::RangePending) => {
                outcome = self.reply(at, sender, admitted, cause, Occasion::NoRange { is_decided: true });
            }
            _ => {}
        }
        let handled = outcome?;
        // Counted only if this frontend gave an answer: if it has none either, the partner may have been silent for a
        // good reason. A refusal does not count, since a refused client asks again however often it is answered.
        if went_unanswered && !matches!(handled, Handled::Answered { refuses: true, .. }) {
            self.exchange.heard.unanswered(at.link_id());
        }
        Ok(handled)
    }

    /// Plans and writes the reply. One that has to wait for the commit is held.
    fn reply(
        &mut self,
        at: LinkAndServer<'_>,
        sender: Sender<'_, '_>,
        admitted: &Admitted,
        cause: Option<Cause>,
        occasion: Occasion<'_>,
    ) -> Result<Handled, Discard> {
        let Sender { message, relay, packet } = sender;
        let obeys_rfc_8415 = at.topology.network().legacy;
        let temporary = if obeys_rfc_8415 { legacy::temporary_ias(message)? } else { SmallVec::new() };
        let question = Question { sender, admitted, temporary: &temporary, occasion };
        let mut cx = self.context(at, question);
        let records = message.kind == MessageKind::Request || message.rapid_commit;
        if records && !reply::has_room(&cx, packet.bytes.len(), self.replies.begin()) {
            return Err(Discard::ReplyTooLong);
        }
        self.leases.reply_begin();
        let before = self.trace.event().is_some().then(|| traced::before(&cx, self.leases));
        cx.leaves_first_copy = !self.leases.has_read_what_it_missed() && self.is_first_copy(&cx, cause);
        let planned = plan(&cx, self.leases);
        if cx.leaves_first_copy && matches!(planned, Err(Discard::UnrecordedLease)) {
            self.note_first_copy(&cx);
        }
        if self.leases.awaited_ranges() != [None; 2] {
            return Err(Discard::RangePending);
        }
        let mut plan = match planned {
            Ok(plan) => plan,
            // A message with nothing but IA_TAs is answered even if the answer says nothing else.
            Err(Discard::NothingToSay) if message.ias.is_empty() && !temporary.is_empty() => Plan::reply(),
            Err(reason) => return Err(reason),
        };
        let is_second_best = plan.is_to_ask_soon || self.leases.has_passed_pool();
        if is_second_best && !plan.gives_nothing() && self.leaves_to_partner(at, sender, cx.client_hash) {
            return Err(Discard::RangesDry);
        }
        // Plan and context are large. They are replaced only for the rare client that another relationship serves.
        if message.kind == MessageKind::Solicit
            && (plan.gives_nothing() || may_change_server(&cx, self.leases, &plan))
        {
            if let Some((others_plan, others_cx)) = self.ask_others(at, question, served(&plan))? {
                plan = others_plan;
                cx = others_cx;
            } else if may_be_served_elsewhere(at, question)
                && (plan.gives_nothing() || self.may_still_wait(at, cx.client_hash, message))
            {
                return Err(Discard::NotOurs);
            }
        }
        if plan.ias.iter().any(|ia| ia.refusal == Some(NoLease::TooMany))
            && let Some(ia) = message.ias.first()
        {
            self.leases.note_refused(cx.ia_ref(ia));
        }
        let with_late =
            at.topology.classes.needs_pools.then(|| self.classes_by_pools(&cx, &plan, sender, admitted));
        let classes = with_late.as_ref().unwrap_or(&admitted.classes);
        cx.preference = preference_of(at.topology.network(), classes).unwrap_or(cx.relationship.preference);
        if names::may_have_one(&cx) {
            let (network, interfaces) = (at.topology.network(), self.local.interfaces());
            let standing = Standing { network, interfaces, link: cx.link, host: cx.host, leased: None };
            cx.name =
                names::choose(&cx, &plan, name_by_rule(sender, &standing, classes).as_deref()).map(Box::new);
            names::note(&cx, self.leases, &plan);
        }
        let pools = || pools_with_leases(&cx, self.leases, &plan);
        let of_host =
            cx.host.map(|host| &host.settings().options).filter(|own| !own.is_empty()).map(OptionSet::of);
        let options = at.topology.options.of(at.link, classes, of_host.as_ref(), pools);
        let out = self.replies.begin();
        let written = reply::write_what_fits(&mut plan, &cx, &options, out);
        let left_out = written.map_err(|_| Discard::ReplyTooLong)?;
        self.counters.options_left_out += left_out.len() as u64;
        if let Some(before) = before {
            let written = (out.as_slice(), left_out.as_slice());
            self.trace.tell(|event| traced::answer(event, &before, &plan, &cx, self.leases, written));
        }
        let to = reply::reply_to(packet, relay);
        if let Some(wait) = self.leases.reply_commit_wait() {
            let mut terms = ReplyTerms::new(self.now, to, wait, &plan, cx.duid, cause);
            terms.traced = self.trace.mark();
            if self.exchange.held.hold(out, terms) {
                self.counters.held += 1;
                self.trace.tell(traced::held);
                return Ok(Handled::Held);
            }
            self.counters.held_no_room += 1;
        }
        self.replies.commit(to);
        let refuses = match message.kind {
            // A client that is offered less than it wants keeps soliciting.
            MessageKind::Solicit => !plan.ias.iter().all(IaAnswer::has_live),
            MessageKind::Request => plan.gives_nothing(),
            _ => plan.is_to_ask_soon,
        };
        Ok(Handled::Answered { message_type: plan.message_type, cause, refuses })
    }

    /// The client's classes, with those that ask for the pools of its leases. These leases are on record by now, so a
    /// message that costs too much is answered without such classes.
    fn classes_by_pools(
        &mut self,
        cx: &Context<'_, '_>,
        plan: &Plan,
        sender: Sender<'_, '_>,
        admitted: &Admitted,
    ) -> Classes {
        let network = cx.topology.network();
        let pools = pools_with_leases(cx, self.leases, plan).into_iter().filter_map(|id| network.pool(id));
        let pools: SmallVec<[&str; 4]> = pools.map(|pool| written_name(&pool.name)).collect();
        let (interfaces, leased) = (self.local.interfaces(), Some((&admitted.classes[..], &pools[..])));
        let standing = Standing { network, interfaces, link: cx.link, host: cx.host, leased };
        cx.topology
            .classes
            .of(sender, standing, self.trace.event())
            .unwrap_or_else(|_| admitted.classes.clone())
    }

    /// Tries this frontend's other relationships on the link, when the client's first one has too few leases for it.
    /// Returns the plan that serves the most IAs, if it serves more than `most`. Errors: there is no lease now, but one
    /// of the relationships may have one soon.
    #[cold]
    fn ask_others<'a, 'm>(
        &mut self,
        at: LinkAndServer<'a>,
        question: Question<'a, 'm>,
        mut most: usize,
    ) -> Result<Option<(Plan, Context<'a, 'm>)>, Discard> {
        let (mut best, mut may_have_presently) = (None, false);
        for server in other_servers(at.topology, at.link, at.server) {
            let other = LinkAndServer { server, ..at };
            let cx = self.context(other, question);
            let planned = plan(&cx, self.leases);
            if self.leases.awaited_ranges() != [None; 2] {
                return Err(Discard::RangePending);
            }
            match planned {
                Ok(plan) if served(&plan) > most => {
                    let name = &other.relationship().name;
                    self.trace.note(|| {
                        format!(
                            "relationship {} cannot serve every IA; {name} can serve more",
                            at.relationship().name
                        )
                    });
                    self.trace.tell(|event| traced::server(event, other.relationship()));
                    most = served(&plan);
                    if !may_change_server(&cx, self.leases, &plan) {
                        return Ok(Some((plan, cx)));
                    }
                    best = Some((plan, cx));
                }
                outcome => may_have_presently |= matches!(outcome, Err(Discard::RangesDry)),
            }
        }
        if may_have_presently && most == 0 { Err(Discard::RangesDry) } else { Ok(best) }
    }

    #[inline]
    fn context<'a, 'm>(&self, at: LinkAndServer<'a>, question: Question<'a, 'm>) -> Context<'a, 'm> {
        let Question { sender: Sender { message, relay, packet }, admitted, temporary, occasion } = question;
        let duid = message.client_id.unwrap_or_default();
        let link = at.topology.link(at.link);
        Context {
            now: self.now,
            message,
            relay,
            temporary,
            topology: at.topology,
            link,
            relationship: at.relationship(),
            pools: at
                .topology
                .pools(at.link, at.server)
                .open_to(&admitted.classes, || message.oro.contains(opt::PD_EXCLUDE)),
            lifetimes: lifetimes_of(at.topology.network(), admitted),
            host: admitted.host.as_deref(),
            limits: admitted.limits.as_ref(),
            preference: 0,
            name: None,
            sole_server: at.topology.relationships_on(at.link) == 1,
            duid,
            client_hash: admitted.client_hash,
            source: (packet.source, packet.source_port),
            reconfigure: self.exchange.reconfigures.offer(
                message,
                link,
                at.relationship(),
                self.leases.incarnation(),
                || self.leases.cluster_time_at_most(self.now),
            ),
            extra: OnceCell::new(),
            extra_noted: OnceCell::new(),
            names_ours: OnceCell::new(),
            may_wait: !matches!(occasion, Occasion::NoRange { .. } | Occasion::Undecided),
            claims_left: Cell::new((!occasion.is_decided()).then_some(CLAIMS_PER_MESSAGE)),
            nothing_left: Default::default(),
            was_parked: occasion != Occasion::Arrived,
            leaves_first_copy: false,
        }
    }
}

/// Whether a relationship on the link that does not include this frontend has pools for this client, and has not had
/// its turn yet (`turn`). A client that is refused now may give up before then.
#[cold]
fn may_be_served_elsewhere(at: LinkAndServer<'_>, question: Question<'_, '_>) -> bool {
    let Question { sender: Sender { message, .. }, admitted, .. } = question;
    let topology = at.topology;
    let servers =
        (0..topology.relationships_on(at.link)).filter_map(|n| topology.relationship_on(at.link, n));
    let has_pools = |server| {
        let pools = topology.pools(at.link, server);
        let open = pools.open_to(&admitted.classes, || message.oro.contains(opt::PD_EXCLUDE));
        message.ias.iter().any(|ia| !open.in_order(ia.kind, None, None).is_empty())
    };
    message.elapsed_ms() <= at.relationship().takeover_after_ms
        && servers.filter(|server| !topology.is_mine(*server)).any(has_pools)
}

/// Has the module of the message's type fill the plan.
fn plan(cx: &Context<'_, '_>, leases: &mut Leases) -> Result<Plan, Discard> {
    match cx.message.kind {
        MessageKind::Solicit => solicit::answer(cx, leases),
        MessageKind::Request => request::answer(cx, leases),
        MessageKind::Renew => renew::answer(cx, leases),
        MessageKind::Rebind => rebind::answer(cx, leases),
        MessageKind::Release => release::answer(cx, leases),
        MessageKind::Decline => decline::answer(cx, leases),
        MessageKind::Confirm => confirm::answer(cx),
        // The answer holds nothing but the options asked for, so it is given even past the end of autonomy (SV-351,
        // FO-911).
        MessageKind::InformationRequest => Ok(Plan::reply()),
        MessageKind::AddrRegInform => register::answer(cx, leases),
    }
}

/// The pools from which a client has leases, each once, in no particular order: the options of these pools go into its
/// answer (OP-05).
///
/// These are the pools of the leases in the answer, and of the client's other leases. The others are in IAs that the
/// message does not name, or the client asks only for configuration. Without them an option would come and go with the
/// IAs that a message happens to name, and clients drop an option that is missing (OP-06).
fn pools_with_leases(cx: &Context<'_, '_>, leases: &Leases, plan: &Plan) -> SmallVec<[PoolId; 4]> {
    let mut pools = SmallVec::new();
    let mut add = |pool: PoolId| {
        if !pools.contains(&pool) {
            pools.push(pool);
        }
    };
    // Answers to these messages carry no options.
    if matches!(
        cx.message.kind,
        MessageKind::Confirm | MessageKind::Release | MessageKind::Decline | MessageKind::AddrRegInform
    ) {
        return pools;
    }
    let live = plan.ias.iter().flat_map(|ia| &ia.lines).filter(|line| line.valid > Lifetime::ZERO);
    live.filter_map(|line| leases.pool_of(line.prefix)).for_each(|pool| add(pool.id));
    fixed::pools(cx, leases, plan).for_each(&mut add);
    // For an IA that is answered, the answer lists its leases.
    let is_answered =
        |binding: &BindingKey| plan.ias.iter().any(|ia| (ia.kind, ia.iaid) == (binding.kind, binding.iaid.0));
    for (binding, lease) in leases.leases_of_client(cx.link.id, cx.duid, cx.client_hash) {
        if !is_answered(binding) && !cx.is_shut_out_of(lease.pool) {
            add(lease.pool);
        }
    }
    pools
}
