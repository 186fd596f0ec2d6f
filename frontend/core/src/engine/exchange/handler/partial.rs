//! Withholds responses that the partner or another server on the link may improve on
//! (docs/design/failover.md#ranges-and-free-addresses).
//!
//! After a crash, and while the store is unreachable, a frontend gets no more ranges. It may then have no lease for
//! one of a client's IAs, or only one from a less preferred pool, while its partner still has a reserve.

use super::Handler;
use super::claim::{DUPLICATE_WINDOW, message_key};
use crate::codec::{ClientMessage, MessageKind};
use crate::engine::counters::Cause;
use crate::engine::exchange::allocate::context::Context;
use crate::engine::exchange::allocate::plan::Plan;
use crate::engine::exchange::config::topology::LinkAndServer;
use crate::engine::exchange::message::Sender;
use crate::engine::exchange::responder::deferred::{RENEWAL_DEFERRAL, SOLICIT_DEFERRAL};
use crate::engine::exchange::responder::selection::is_preferred;
use crate::engine::leases::{Leases, NoLease, ServiceStatus};
use leasehold_proto::network::Answering;
use std::time::Duration;

impl Handler<'_> {
    /// Whether to withhold a partial response. Only the preferred responder does so, which leaves the other partner
    /// to answer.
    #[cold]
    pub(super) fn should_defer_partial(
        &mut self,
        at: LinkAndServer<'_>,
        sender: Sender<'_, '_>,
        client: u64,
    ) -> bool {
        let Sender { message, relay, packet } = sender;
        let timeout = match message.kind {
            MessageKind::Solicit => SOLICIT_DEFERRAL,
            // Without the store, the partner's status is unknown, and the client has a lease to lose.
            MessageKind::Renew | MessageKind::Rebind if self.leases.session().is_connected() => {
                RENEWAL_DEFERRAL
            }
            _ => return false,
        };
        let selection = self.selection_for(
            at,
            message.client_id.unwrap_or_default(),
            relay.map(|_| packet.source.to_bits()),
        );
        selection.partner.is_some()
            && selection.partner_status == ServiceStatus::HEALTHY
            && selection.relationship.answering != Answering::Any
            && is_preferred(&selection)
            && Duration::from_millis(message.elapsed_ms().into()) < timeout
            && self.exchange.deferred_clients.waited(self.now, client, message) < timeout
    }

    /// Whether a message is a first transmission that a partner could answer. Deferred copies are tracked because
    /// some clients always send an Elapsed Time of 0.
    #[cold]
    pub(super) fn is_first_copy(&self, cx: &Context<'_, '_>, cause: Option<Cause>) -> bool {
        let deferred_at = self.exchange.first_copies.get(message_key(cx.client_hash, cx.message));
        let is_retransmission =
            !cx.was_held && deferred_at.is_some_and(|at| self.now >= *at + DUPLICATE_WINDOW);
        cx.relationship.secondary.is_some()
            && cx.message.elapsed_ms() == 0
            && cause != Some(Cause::Retransmitted)
            && !is_retransmission
    }

    /// Records that a message's first transmission was deferred.
    #[cold]
    pub(super) fn record_first_copy(&mut self, cx: &Context<'_, '_>) {
        let key = message_key(cx.client_hash, cx.message);
        if self.exchange.first_copies.get(key).is_none() {
            self.exchange.first_copies.insert(key, self.now);
        }
    }

    /// Whether to keep withholding a partial offer in favour of another server. Timed locally, because some clients
    /// always send an Elapsed Time of 0.
    pub(super) fn may_still_wait(
        &mut self,
        at: LinkAndServer<'_>,
        client: u64,
        message: &ClientMessage<'_>,
    ) -> bool {
        self.exchange.deferred_clients.waited(self.now, client, message).as_millis()
            <= at.relationship().takeover_after_ms.into()
    }
}

/// How many IAs get a lease.
pub(super) fn served_ias(plan: &Plan) -> usize {
    plan.ias.iter().filter(|ia| ia.has_live()).count()
}

/// Whether a pool of this server is used up for one IA, and the client would lose no lease by going to another server.
///
/// Limitation: a router whose shard has no addresses left gets only a prefix if it already has a lease from this
/// server, uses Rapid Commit, or no server has both.
pub(super) fn may_change_server(cx: &Context<'_, '_>, leases: &Leases, plan: &Plan) -> bool {
    !cx.sole_server
        && plan.ias.iter().any(|ia| ia.refusal == Some(NoLease::Exhausted))
        && !leases
            .records()
            .leases_of_client(cx.link.id, cx.duid, cx.client_hash)
            .any(|(_, lease)| cx.answers_for(&lease))
}
