//! Answers that are worse than what the partner, or another server of the link, may have
//! (docs/design/failover.md#ranges-and-free-addresses).
//!
//! After a crash, and while the store is out of reach, a frontend gets no more ranges. It may then lack one of a client's
//! leases, or have it only in a later pool, while its partner has a reserve.

use super::claim::{COPY_WITHIN, LinkAndServer, message_key};
use super::classes::Sender;
use super::context::Context;
use super::desk::Desk;
use super::plan::Plan;
use super::turn::is_mine;
use crate::codec::{ClientMessage, Discard, MessageKind};
use crate::engine::leases::{Leases, NoLease, Service};
use crate::engine::{Cause, ReplySink};
use hashbrown::HashMap;
use leasehold_proto::network::Answering;
use leasehold_proto::time::LocalTime;
use std::time::Duration;

/// How long a Solicit is left to the partner. It comes again after about one second, and after three (RFC 9915 §15). The
/// partner answers the first of these.
const SOLICITS_LEFT: Duration = Duration::from_millis(2500);
/// The same for a renewal, which comes again after some ten seconds, and after thirty.
const RENEWALS_LEFT: Duration = Duration::from_secs(20);
/// Renewals, and Solicits whose Elapsed Time stays 0, are left to the partner once in this time.
const ONCE_IN: Duration = Duration::from_secs(300);
/// Further clients get what there is.
const CLIENTS_MAX: usize = 16_384;

/// Since when clients have been left to the partner, by their hashes.
#[derive(Debug, Default)]
pub(super) struct LeftClients {
    since: HashMap<u64, LocalTime>,
    next_sweep: LocalTime,
}

impl LeftClients {
    fn waited(&mut self, now: LocalTime, mut client: u64, message: &ClientMessage<'_>) -> Duration {
        // A client that counts its time is left to the partner at each of its starts. It may have its leases there.
        if message.kind == MessageKind::Solicit && message.elapsed_ms() > 0 {
            self.since.remove(&client);
            client ^= message.transaction_id.0.iter().fold(1, |id, octet| id << 8 | u64::from(*octet));
        }
        if now >= self.next_sweep {
            self.since.retain(|_, since| now < *since + ONCE_IN);
            self.next_sweep = now + RENEWALS_LEFT;
        }
        if self.since.len() >= CLIENTS_MAX && !self.since.contains_key(&client) {
            return Duration::MAX;
        }
        now.saturating_since(*self.since.entry(client).or_insert(now))
    }
}

impl<S: ReplySink> Desk<'_, S> {
    /// Whether this frontend holds its second-best answer back. Only the one whose turn it is does, so the other answers.
    #[cold]
    pub(super) fn leaves_to_partner(
        &mut self,
        at: LinkAndServer<'_>,
        sender: Sender<'_, '_>,
        client: u64,
    ) -> bool {
        let Sender { message, relay, packet } = sender;
        let patience = match message.kind {
            MessageKind::Solicit => SOLICITS_LEFT,
            // Without the store nobody knows whether the partner lives, and the client has a lease to lose.
            MessageKind::Renew | MessageKind::Rebind if self.leases.is_connected() => RENEWALS_LEFT,
            _ => return false,
        };
        let turn =
            self.turn_of(at, message.client_id.unwrap_or_default(), relay.map(|_| packet.source.to_bits()));
        turn.partner.is_some()
            && turn.partners == Service::FULL
            && turn.relationship.answering != Answering::Any
            && is_mine(&turn)
            && Duration::from_millis(message.elapsed_ms().into()) < patience
            && self.exchange.left_clients.waited(self.now, client, message) < patience
    }

    /// Whether a message is a first copy that a partner can answer. Some clients always send an Elapsed Time of 0, so
    /// the copies that were left are noted.
    #[cold]
    pub(super) fn is_first_copy(&self, cx: &Context<'_, '_>, cause: Option<Cause>) -> bool {
        let left_at = self.exchange.first_copies.get(message_key(cx.client_hash, cx.message));
        let came_again = !cx.was_parked && left_at.is_some_and(|at| self.now >= *at + COPY_WITHIN);
        cx.relationship.secondary.is_some()
            && cx.message.elapsed_ms() == 0
            && cause != Some(Cause::SeenAgain)
            && !came_again
    }

    /// Notes that the first copy of a message was left to the partner.
    #[cold]
    pub(super) fn note_first_copy(&mut self, cx: &Context<'_, '_>) {
        let key = message_key(cx.client_hash, cx.message);
        if self.exchange.first_copies.get(key).is_none() {
            self.exchange.first_copies.note(key, self.now);
        }
    }

    /// Whether a partial offer is still held back for another server. Some clients always send an Elapsed Time of 0.
    pub(super) fn may_still_wait(
        &mut self,
        at: LinkAndServer<'_>,
        client: u64,
        message: &ClientMessage<'_>,
    ) -> bool {
        self.exchange.left_clients.waited(self.now, client, message).as_millis()
            <= at.relationship().takeover_after_ms.into()
    }
}

/// How many IAs get a lease.
pub(super) fn served(plan: &Plan) -> usize {
    plan.ias.iter().filter(|ia| ia.has_live()).count()
}

/// Whether a pool of this server is used up for one IA, and the client would lose no lease by going to another server.
///
/// Limitation: a router whose shard has no addresses left gets only a prefix if it already has a lease from this
/// server, uses Rapid Commit, or no server has both.
pub(super) fn may_change_server(cx: &Context<'_, '_>, leases: &Leases, plan: &Plan) -> bool {
    !cx.sole_server
        && plan.ias.iter().any(|ia| ia.refusal == Some(NoLease::Dry))
        && !leases
            .leases_of_client(cx.link.id, cx.duid, cx.client_hash)
            .any(|(_, lease)| cx.answers_for(&lease))
}

/// For an answer that rests on not knowing a lease or a prefix of the link.
///
/// Errors: this frontend is cut off, and it is the client's first copy. The partner may know more, and its Reply must not
/// lose a race against this one. The next copy is answered.
pub(super) fn leave_first_copy(cx: &Context<'_, '_>) -> Result<(), Discard> {
    if cx.leaves_first_copy { Err(Discard::UnrecordedLease) } else { Ok(()) }
}
