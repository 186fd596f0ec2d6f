//! The allocate and reply steps of a message: builds its [`Context`], plans the response, selects options and encodes it.
//!
//! The message is held instead if planning says that it must [`Wait`]. A Reply that must wait for a commit is queued as
//! pending.

use super::trace_event::LeasesBefore;
use super::trigger::{Disposition, Trigger};
use super::{Handler, trace_event};
use crate::codec::wire::opt;
use crate::codec::{Discard, MessageKind, TemporaryIa};
use crate::engine::exchange::admit::classes::{
    Classes, ClientProfile, Environment, Leased, classify, lifetimes_of, name_by_rule,
    preference_of, value_of,
};
use crate::engine::exchange::allocate::context::Context;
use crate::engine::exchange::allocate::outcome::{Outcome, Wait};
use crate::engine::exchange::allocate::plan::{IaAnswer, Plan};
use crate::engine::exchange::allocate::{names, plan_response, pools_with_leases};
use crate::engine::exchange::config::options::OptionSet;
use crate::engine::exchange::config::topology::LinkAndServer;
use crate::engine::exchange::message::Sender;
use crate::engine::exchange::reply::pending::ReplyMeta;
use crate::engine::exchange::reply::{encode, legacy};
use crate::engine::exchange::responder::attempt::Attempt;
use crate::engine::exchange::responder::hold_queue::WaitReason;
use crate::engine::exchange::responder::rule::{Deferral, HoldReason};
use crate::engine::exchange::responder::selection::{Claim, Selection, other_servers};
use crate::engine::leases::{Leases, NoLease, ReplyEffects};
use leasehold_model::network::auto::configured_name;
use smallvec::SmallVec;
use std::cell::{Cell, OnceCell};

/// Maximum claims to unrecorded leases per message (R7). An honest client has one address and one prefix.
const CLAIMS_PER_MESSAGE: u8 = 2;

/// A message to answer and its sender's details, independent of the relationship.
#[derive(Clone, Copy)]
struct Inbound<'a, 'm> {
    sender: Sender<'a, 'm>,
    profile: &'a ClientProfile,
    temporary: &'a [TemporaryIa<'m>],
    trigger: Trigger<'a>,
    attempt: Attempt,
    partner_assigns: bool,
}

impl<'e> Handler<'e> {
    /// Answers a message, or holds it until it can be answered.
    pub(super) fn answer(
        &mut self,
        claimed: Claim<'_>,
        sender: Sender<'_, '_>,
        profile: &ClientProfile,
        trigger: Trigger<'_>,
    ) -> Result<Disposition, Discard> {
        let Claim {
            at,
            went_unanswered,
            ..
        } = claimed;

        let mut outcome = self.reply(claimed, sender, profile, trigger);
        if let Outcome::Wait(wait) = outcome {
            if self.hold_for(wait, claimed, sender, trigger) {
                return Ok(match wait {
                    Wait::Range(pools) => Disposition::AwaitingRange(pools),
                    Wait::Decision | Wait::Replay => Disposition::MessageHeld,
                });
            }

            // If the message cannot be held, answer it with what is known now.
            let timed_out = match wait {
                Wait::Range(_) => Trigger::RangeTimeout { is_decided: true },
                Wait::Decision => Trigger::Undecided,
                Wait::Replay => return Err(wait.discard_reason()),
            };
            outcome = self.reply(claimed, sender, profile, timed_out);
        }

        let handled = match outcome {
            Outcome::Reply(handled) => handled,
            Outcome::Wait(wait) => return Err(wait.discard_reason()),
            Outcome::Discard(reason) => return Err(reason),
        };

        // Count only messages that this frontend could answer; otherwise the partner may have had a good reason for
        // its silence. Refusals do not count, because a refused client retries whether or not it was answered.
        if went_unanswered && !matches!(handled, Disposition::Answered { refuses: true, .. }) {
            self.exchange.link_traffic.count_unanswered(at.link_id());
        }
        Ok(handled)
    }

    /// Holds a message, if possible. Returns whether it is held.
    fn hold_for(
        &mut self,
        wait: Wait,
        Claim { at, key, .. }: Claim<'_>,
        sender: Sender<'_, '_>,
        trigger: Trigger<'_>,
    ) -> bool {
        match (wait, trigger) {
            // Already held for this reason. The caller puts it back with its original arrival time, so that the total
            // wait does not grow.
            (Wait::Range(_), Trigger::RangeGranted { .. })
            | (Wait::Decision | Wait::Replay, Trigger::RetryClaims) => true,
            (Wait::Range(pools), _) => self.hold(
                key,
                WaitReason::Range {
                    pools,
                    is_decided: trigger.is_decided(),
                },
                sender.packet,
            ),
            (Wait::Decision, _) => {
                let is_held = self.hold_for_decision(at, key, sender);
                if is_held && let Some(duid) = sender.message.client_id {
                    self.trace.update(|event| {
                        trace_event::claims(event, self.leases, at.link_id(), duid)
                    });
                }
                is_held
            }
            (
                Wait::Replay,
                Trigger::Arrived
                | Trigger::Deferred {
                    deferral:
                        Deferral {
                            hold: HoldReason::CatchUp,
                            ..
                        },
                    ..
                },
            ) => self.hold_for_decision(at, key, sender),
            // It has waited for something else already.
            (Wait::Replay, _) => false,
        }
    }

    /// Holds a message until its client's claims are decided. Returns whether it is held.
    fn hold_for_decision(
        &mut self,
        at: LinkAndServer<'_>,
        key: u64,
        sender: Sender<'_, '_>,
    ) -> bool {
        let Some(duid) = sender.message.client_id else {
            return false;
        };

        let client = self.leases.records().client_hash(at.link_id(), duid);
        self.hold(key, WaitReason::Decision(client), sender.packet)
    }

    /// Plans the response, and sends it if there is one.
    fn reply(
        &mut self,
        claimed: Claim<'_>,
        sender: Sender<'_, '_>,
        profile: &ClientProfile,
        trigger: Trigger<'_>,
    ) -> Outcome<Disposition> {
        let Claim { at, attempt, .. } = claimed;
        let Sender {
            message, packet, ..
        } = sender;

        let obeys_rfc_8415 = at.topology.network().legacy;
        let temporary = if obeys_rfc_8415 {
            match legacy::temporary_ias(message) {
                Ok(temporary) => temporary,
                Err(reason) => return Outcome::Discard(reason),
            }
        } else {
            SmallVec::new()
        };

        let inbound = Inbound {
            sender,
            profile,
            temporary: &temporary,
            trigger,
            attempt,
            partner_assigns: claimed.partner_assigns,
        };
        let mut cx = self.context(at, inbound);

        // Do not record leases for a response that could not be sent (SV-113).
        let records_leases = message.kind == MessageKind::Request || message.rapid_commit;
        if records_leases && !encode::has_room(&cx, packet.bytes.len(), self.replies.begin()) {
            return Outcome::Discard(Discard::ReplyTooLong);
        }

        let before = self
            .trace
            .event()
            .is_some()
            .then(|| trace_event::before(&cx, self.leases));

        let mut effects = ReplyEffects::default();
        let mut plan = match plan_response(&cx, self.leases, &mut effects) {
            Outcome::Reply(plan) => plan,
            Outcome::Wait(wait) => return Outcome::Wait(wait),
            // A message with only IA_TAs is answered even if the reply has no other content.
            Outcome::Discard(Discard::NothingToSay)
                if message.ias.is_empty() && !temporary.is_empty() =>
            {
                Plan::reply()
            }
            Outcome::Discard(reason) => return Outcome::Discard(reason),
        };

        // A client that receives NoPrefixAvail may not ask again for minutes, but it retransmits within seconds.
        if plan.retry_soon && effects.is_grant_pending() {
            return Outcome::Discard(Discard::RangesDry);
        }

        let is_partial = plan.retry_soon || effects.has_skipped_pool();
        if is_partial && !plan.assigns_nothing() && self.withholds_partial(&cx, at, attempt) {
            return Outcome::Discard(Discard::RangesDry);
        }

        // Plan and context are large. They are replaced only for the rare client that another relationship serves.
        if message.kind == MessageKind::Solicit
            && (plan.assigns_nothing() || may_change_server(&cx, self.leases, &plan))
        {
            match self.try_other_servers(at, inbound, served_ias(&plan), &mut effects) {
                Outcome::Reply(Some((others_plan, others_cx))) => {
                    plan = others_plan;
                    cx = others_cx;
                }
                Outcome::Reply(None)
                    if !cx.is_retransmission && may_be_served_elsewhere(at, inbound) =>
                {
                    return Outcome::Discard(Discard::NotOurs);
                }
                Outcome::Reply(None) => {}
                Outcome::Wait(wait) => return Outcome::Wait(wait),
                Outcome::Discard(reason) => return Outcome::Discard(reason),
            }
        }

        if plan
            .ias
            .iter()
            .any(|ia| ia.refusal == Some(NoLease::TooMany))
            && let Some(ia) = message.ias.first()
        {
            self.leases.record_refusal(cx.ia_ref(ia));
        }

        self.send_reply(claimed, profile, &mut cx, &mut plan, &effects, before)
            .into()
    }

    /// Whether to withhold a partial response, so that the partner can try to serve the whole message.
    fn withholds_partial(
        &mut self,
        cx: &Context<'_, '_>,
        at: LinkAndServer<'_>,
        attempt: Attempt,
    ) -> bool {
        let relay = cx.relay.map(|_| cx.packet.source.to_bits());
        let selection = Selection {
            attempt,
            ..Selection::new(self.leases, at, cx.duid, relay)
        };

        self.exchange.deferred_clients.withholds(
            self.now,
            self.leases,
            &selection,
            cx.client_hash,
            cx.message,
        )
    }

    /// Chooses the name and the options, and encodes the reply. Queues it if it must wait for a commit.
    fn send_reply(
        &mut self,
        Claim { at, cause, .. }: Claim<'_>,
        profile: &ClientProfile,
        cx: &mut Context<'_, '_>,
        plan: &mut Plan,
        effects: &ReplyEffects,
        before: Option<LeasesBefore>,
    ) -> Result<Disposition, Discard> {
        let sender = cx.sender();
        let Sender {
            message,
            relay,
            packet,
        } = sender;

        let late_classes = at
            .topology
            .classes
            .needs_pools
            .then(|| self.classes_by_pools(cx, plan, sender, profile));
        let classes = late_classes.as_ref().unwrap_or(&profile.classes);
        cx.preference =
            preference_of(at.topology.network(), classes).unwrap_or(cx.relationship.preference);

        if names::is_applicable(cx) {
            let environment = self.environment(cx, None);
            let by_rule = name_by_rule(sender, &environment, classes);
            cx.name = names::choose(cx, plan, by_rule.as_deref()).map(Box::new);
            names::record_name(cx, self.leases, plan);
        }

        let pools = || pools_with_leases(cx, self.leases, plan);
        let host_options = cx
            .host
            .map(|host| &host.settings().options)
            .filter(|own| !own.is_empty());
        let host_options = host_options.map(|own| OptionSet::new(own, at.topology.network()));

        let computed;
        let mut options = at
            .topology
            .options
            .of(at.link, classes, host_options.as_ref(), pools);
        if options.iter().any(|set| set.has_computed()) {
            computed = self.compute_options(cx, plan, classes, &options);
            options = computed.iter().collect();
        }

        self.record_response(cx, plan);
        let out = self.replies.begin();
        let written = encode::write_truncated(plan, cx, &options, out);
        let omitted = written.map_err(|_| Discard::ReplyTooLong)?;
        self.counters.options_omitted += omitted.len() as u64;
        if let Some(before) = before {
            self.trace.update(|event| {
                trace_event::answer(
                    event,
                    &before,
                    plan,
                    cx,
                    self.leases,
                    out.as_slice(),
                    omitted.as_slice(),
                )
            });
        }

        let to = encode::reply_to(packet, relay);
        if relay.is_some() && cx.link.reconfigure {
            self.exchange.reconfigures.record_relay(to);
        }

        // If too many Replies are pending already, this one is sent without waiting.
        if let Some(wait) = effects.commit_wait() {
            let mut meta = ReplyMeta::new(self.now, to, wait, plan, cx.duid, cause);
            meta.traced = self.trace.mark();
            if self.exchange.pending.push(out, meta) {
                self.counters.commit_waits += 1;
                self.trace.update(trace_event::pending_reply);
                return Ok(Disposition::ReplyPending);
            }
            self.counters.commit_waits_skipped += 1;
        }
        self.replies.commit(to);

        let refuses = match message.kind {
            // A client that is offered less than it wants keeps soliciting.
            MessageKind::Solicit => !plan.ias.iter().all(IaAnswer::has_live),
            MessageKind::Request => plan.assigns_nothing(),
            _ => plan.retry_soon,
        };

        Ok(Disposition::Answered {
            message_type: plan.message_type,
            cause,
            refuses,
        })
    }

    /// The option sets with the values that their computed options have for this message.
    #[cold]
    fn compute_options(
        &mut self,
        cx: &Context<'_, '_>,
        plan: &Plan,
        classes: &Classes,
        sets: &[&OptionSet],
    ) -> Vec<OptionSet> {
        let pools = pool_names(cx, self.leases, plan);
        let leased = Leased {
            classes: &classes[..],
            pools: &pools[..],
        };
        let environment = self.environment(cx, Some(leased));

        let evaluate = |expression: &_| value_of(expression, cx.sender(), &environment, classes);
        cx.topology
            .options
            .compute(sets, cx.message.oro, evaluate, |name| {
                self.counters.options_invalid += 1;
                self.trace.note(|| {
                    format!("option {name} is omitted: its expression has an invalid result")
                });
            })
    }

    /// The client's classes, including those that depend on the pools of its leases. The leases are already recorded,
    /// so if evaluation is too costly, the message is answered without those classes.
    fn classes_by_pools(
        &mut self,
        cx: &Context<'_, '_>,
        plan: &Plan,
        sender: Sender<'_, '_>,
        profile: &ClientProfile,
    ) -> Classes {
        let pools = pool_names(cx, self.leases, plan);
        let leased = Leased {
            classes: &profile.classes[..],
            pools: &pools[..],
        };
        let environment = self.environment(cx, Some(leased));

        classify(
            &cx.topology.classes,
            sender,
            environment,
            self.trace.event(),
        )
        .unwrap_or_else(|_| profile.classes.clone())
    }

    /// The inputs for evaluating expressions once a response is planned.
    fn environment<'a>(&self, cx: &Context<'a, '_>, leased: Option<Leased<'a>>) -> Environment<'a>
    where
        'e: 'a,
    {
        Environment {
            network: cx.topology.network(),
            interfaces: self.local.interfaces(),
            link: cx.link,
            host: cx.host,
            listed: &[],
            leased,
        }
    }

    /// Tries this frontend's other relationships on the link when the first has too few leases. Returns the plan that
    /// serves the most IAs, if that exceeds `most`.
    ///
    /// The message waits if one of them awaits a range. It is discarded if no lease is available now, but one of them may
    /// have one soon.
    #[cold]
    fn try_other_servers<'a, 'm>(
        &mut self,
        at: LinkAndServer<'a>,
        inbound: Inbound<'a, 'm>,
        mut most: usize,
        effects: &mut ReplyEffects,
    ) -> Outcome<Option<(Plan, Context<'a, 'm>)>>
    where
        'e: 'a,
    {
        let mut best = None;
        let mut may_have_soon = false;
        for server in other_servers(at.topology, at.link, at.server) {
            let other = LinkAndServer { server, ..at };
            let cx = self.context(other, inbound);

            match plan_response(&cx, self.leases, effects) {
                Outcome::Reply(plan) if served_ias(&plan) > most => {
                    let name = &other.relationship().name;
                    self.trace.note(|| {
                        format!(
                            "relationship {} cannot serve every IA; {name} can serve more",
                            at.relationship().name
                        )
                    });
                    self.trace
                        .update(|event| trace_event::server(event, other.relationship()));

                    most = served_ias(&plan);
                    if !may_change_server(&cx, self.leases, &plan) {
                        return Outcome::Reply(Some((plan, cx)));
                    }
                    best = Some((plan, cx));
                }
                Outcome::Wait(Wait::Range(pools)) => return Outcome::Wait(Wait::Range(pools)),
                Outcome::Discard(Discard::RangesDry) => may_have_soon = true,
                Outcome::Reply(_) | Outcome::Wait(_) | Outcome::Discard(_) => {}
            }
        }

        if may_have_soon && most == 0 {
            Outcome::Discard(Discard::RangesDry)
        } else {
            Outcome::Reply(best)
        }
    }

    #[inline]
    fn context<'a, 'm>(&self, at: LinkAndServer<'a>, inbound: Inbound<'a, 'm>) -> Context<'a, 'm>
    where
        'e: 'a,
    {
        let Inbound {
            sender:
                Sender {
                    message,
                    relay,
                    packet,
                },
            profile,
            temporary,
            trigger,
            attempt,
            partner_assigns,
        } = inbound;

        let duid = message.client_id.unwrap_or_default();
        let link = at.topology.link(at.link);
        Context {
            now: self.now,
            message,
            relay,
            packet,
            temporary,
            topology: at.topology,
            link,
            relationship: at.relationship(),
            pools: at
                .topology
                .pools(at.link, at.server)
                .open_to(&profile.classes, || message.oro.contains(opt::PD_EXCLUDE))
                .behind(relay, link)
                .restricted_by(profile.host.as_deref(), at.topology.network(), link),
            lifetimes: lifetimes_of(at.topology.network(), profile),
            host: profile.host.as_deref(),
            limits: profile.limits.as_ref(),
            preference: 0,
            name: None,
            sole_server: at.topology.relationships_on(at.link) == 1,
            duid,
            client_hash: profile.client_hash,
            line: profile.line.as_ref(),
            device: profile.device.as_ref(),
            local: self.local,
            reconfigure: self.exchange.reconfigures.offer(
                message,
                link,
                at.relationship(),
                self.leases.session().epoch().incarnation(),
                || self.leases.session().cluster_time_at_most(self.now),
            ),
            extra: OnceCell::new(),
            extra_with_key: OnceCell::new(),
            lists_own_lease: OnceCell::new(),
            may_wait: !matches!(trigger, Trigger::RangeTimeout { .. } | Trigger::Undecided),
            claims_left: Cell::new((!trigger.is_decided()).then_some(CLAIMS_PER_MESSAGE)),
            refusals: Default::default(),
            partner_assigns,
            is_referred: Cell::new(false),
            was_held: trigger != Trigger::Arrived,
            is_retransmission: attempt.is_retransmission(at.relationship()),
            may_be_stale: !self.leases.session().is_replay_complete(),
        }
    }
}

/// Whether a relationship without this frontend has pools for the client. It answers a retransmission, but a client
/// that is refused now may not send one.
#[cold]
fn may_be_served_elsewhere(at: LinkAndServer<'_>, inbound: Inbound<'_, '_>) -> bool {
    let Inbound {
        sender: Sender { message, relay, .. },
        profile,
        ..
    } = inbound;

    let topology = at.topology;
    let link = topology.link(at.link);
    let servers = (0..topology.relationships_on(at.link))
        .filter_map(|n| topology.relationship_on(at.link, n));
    let has_pools = |server| {
        let pools = topology.pools(at.link, server);
        let open = pools.open_to(&profile.classes, || message.oro.contains(opt::PD_EXCLUDE));
        let open = open.behind(relay, link).restricted_by(
            profile.host.as_deref(),
            topology.network(),
            link,
        );
        message
            .ias
            .iter()
            .any(|ia| !open.in_order(ia.kind, None, None).is_empty())
    };

    servers
        .filter(|server| !topology.is_own(*server))
        .any(has_pools)
}

/// The names of the pools in which the client has leases.
fn pool_names<'a>(cx: &Context<'a, '_>, leases: &Leases, plan: &Plan) -> SmallVec<&'a str, 4> {
    let pools = pools_with_leases(cx, leases, plan)
        .into_iter()
        .filter_map(|id| cx.topology.network().pool(id));
    pools.map(|pool| configured_name(&pool.name)).collect()
}

/// How many IAs get a lease.
fn served_ias(plan: &Plan) -> usize {
    plan.ias.iter().filter(|ia| ia.has_live()).count()
}

/// Whether a pool of this server is used up for one IA, and the client would lose no lease by going to another server.
///
/// Limitation: a router whose shard has no addresses left gets only a prefix if it already has a lease from this
/// server, uses Rapid Commit, or no server has both.
fn may_change_server(cx: &Context<'_, '_>, leases: &Leases, plan: &Plan) -> bool {
    !cx.sole_server
        && plan
            .ias
            .iter()
            .any(|ia| ia.refusal == Some(NoLease::Exhausted))
        && !leases
            .records()
            .leases_of_client(cx.link.id, cx.duid, cx.client_hash)
            .any(|(_, lease)| cx.answers_for(&lease))
}
