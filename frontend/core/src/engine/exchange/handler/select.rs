//! The responder step: chooses the logical server, applies the responder rule and holds messages that must wait.

use super::trigger::Trigger;
use super::{Handler, trace_event};
use crate::codec::{ClientMessage, Discard, MessageKind};
use crate::engine::exchange::admit::classes::ClientProfile;
use crate::engine::exchange::admit::line;
use crate::engine::exchange::config::topology::LinkAndServer;
use crate::engine::exchange::locate::Location;
use crate::engine::exchange::message::Sender;
use crate::engine::exchange::responder::attempt::{Attempt, message_key};
use crate::engine::exchange::responder::hold_queue::{HoldOutcome, WaitReason};
use crate::engine::exchange::responder::offers::{Incoming, offered_by};
use crate::engine::exchange::responder::rule::{
    Deferral, HoldReason, Rule, Verdict, partner_assigns,
};
use crate::engine::exchange::responder::selection::{
    Claim, ClientIdentity, Decision, Selection, choose_server, decide,
};
use crate::engine::packet::Packet;
use leasehold_model::host::Host;
use leasehold_model::network::Link;

impl Handler<'_> {
    /// Decides whether to answer a message now. Returns `None` if it is held instead.
    pub(super) fn select<'t>(
        &mut self,
        location: Location<'t>,
        sender: Sender<'_, '_>,
        identity: &ClientIdentity<'_>,
        profile: &ClientProfile,
        trigger: Trigger<'_>,
    ) -> Result<Option<Claim<'t>>, Discard> {
        let Sender {
            message,
            relay,
            packet,
        } = sender;
        let now = self.now;
        let is_new = trigger == Trigger::Arrived;
        let key = message_key(identity.hash, message);

        let is_deferred = matches!(trigger, Trigger::Deferred { .. });
        if !is_new
            && self
                .exchange
                .unanswered
                .is_obsolete(identity.hash, message, is_deferred)
        {
            return Err(Discard::NotOurs);
        }

        let attempt = self
            .exchange
            .unanswered
            .attempt(key, message, is_new.then_some(now));

        // The clients of one host share a server and a bucket, so that one frontend decides which of them gets its
        // addresses (R10).
        let host = profile.host.as_deref();
        let shared_host = host.filter(|host| may_have_several_clients(location.link(), host));
        let client = shared_host.map_or(identity.bytes(), |host| host.key.as_bytes());

        let at = self.server_for(location, message, identity, host, shared_host, attempt)?;

        let line = profile.line.as_ref();
        let mut selection = Selection::new(
            self.leases,
            at,
            client,
            relay.map(|_| packet.source.to_bits()),
        );
        selection.attempt = attempt;
        // For a shared host, the range's owner is ignored at first. It would otherwise decide too, before it
        // has seen its partner's choice.
        if shared_host.is_none() || attempt.is_retransmission(at.relationship()) {
            selection.offered = offered_by(self.leases, at, selection.partner, message, line);
        }

        let mut claim = Claim {
            at,
            key,
            attempt,
            cause: None,
            went_unanswered: false,
            partner_assigns: partner_assigns(self.leases, &selection, message.kind),
        };

        let (held, expired) = match trigger {
            Trigger::Arrived | Trigger::Admitted => {
                self.note_reconfigure_response(at, message);
                (None, false)
            }
            Trigger::Deferred { deferral, expired } => (Some(deferral), expired),
            // The message has passed the rule, and then waited for the store.
            _ => {
                // A takeover is counted as one, even if it waited for a referral.
                if claim.partner_assigns
                    && let Decision::Answer(cause) = decide(&selection)
                {
                    claim.cause = Some(cause);
                }
                return Ok(Some(claim));
            }
        };

        let leases = &*self.leases;
        selection.is_line_ambiguous =
            line::is_ambiguous(leases, location.link(), sender, host, line);
        let incoming = Incoming {
            message,
            client: identity.hash,
            is_new,
        };
        selection.offered_while_interrupted = self
            .exchange
            .partner_offers
            .is_offered_while_interrupted(now, leases, at, incoming, line, &selection);

        let rule = Rule {
            now,
            leases,
            at,
            message,
            selection: &selection,
        };
        let (hold, cause) = match rule.evaluate(held, expired) {
            Verdict::Answer(cause) => (None, Some(cause)),
            Verdict::Delay(hold, cause) => (Some(hold), Some(cause)),
            Verdict::Defer => (Some(HoldReason::Standby), None),
            Verdict::Drop => {
                self.exchange.unanswered.forget(key);
                return Err(Discard::NotOurs);
            }
        };
        claim.went_unanswered = cause.is_some_and(|cause| rule.partner_missed(cause));

        if let Some(hold) = hold
            && self.hold_for_partner(&claim, hold, held, &selection, client, packet)
        {
            return Ok(None);
        }

        // If there was no room to hold the message, it is answered now, unless it is the partner's.
        claim.cause = Some(cause.ok_or(Discard::NotOurs)?);
        if self.hold_for_fetch(&claim, message, packet) {
            return Ok(None);
        }

        // This answer also covers any earlier copy.
        self.exchange.hold_queue.remove(key);
        Ok(Some(claim))
    }

    /// Chooses the logical server. `shared_host` is the client's host, if other clients may match it too.
    fn server_for<'t>(
        &mut self,
        Location { topology, link }: Location<'t>,
        message: &ClientMessage<'_>,
        identity: &ClientIdentity<'_>,
        host: Option<&Host>,
        shared_host: Option<&Host>,
        attempt: Attempt,
    ) -> Result<LinkAndServer<'t>, Discard> {
        // For the clients of a shared host, and for a client that may have waited for its lookup, Elapsed Time
        // alone does not make another relationship answer.
        let stays_with_server = shared_host.is_some() || host.and_then(Host::answer).is_some();
        let delay = if stays_with_server && !attempt.was_seen_before() {
            Attempt::default()
        } else {
            attempt
        };

        // Without lines, the DUID also selects the server that sends a fixed lease's Reconfigures.
        let server_key = match shared_host {
            Some(host) if identity.line.is_some() => host.key.as_bytes(),
            _ => identity.bytes(),
        };
        let is_reserved = |lease| self.leases.records().is_reserved(lease);
        let server = choose_server(topology, message, link, server_key, delay, is_reserved)?;

        let at = LinkAndServer {
            topology,
            link,
            server,
        };
        self.trace
            .update(|event| trace_event::server(event, at.relationship()));
        Ok(at)
    }

    /// Tells the sender of Reconfigures about a message, which may be the one that it asked for.
    fn note_reconfigure_response(&mut self, at: LinkAndServer<'_>, message: &ClientMessage<'_>) {
        let was_awaited = self.exchange.reconfigures.on_message(
            self.exchange.message_hash,
            at.relationship().id,
            at.link_id(),
            message,
        );
        self.counters.reconfigures_answered += u64::from(was_awaited);
    }

    /// Holds a message as the responder rule demands. `held` is the hold from which it was resumed. Returns whether it,
    /// or an earlier copy, is waiting.
    fn hold_for_partner(
        &mut self,
        Claim { at, key, .. }: &Claim<'_>,
        hold: HoldReason,
        held: Option<&Deferral>,
        selection: &Selection<'_>,
        client: &[u8],
        packet: &Packet<'_>,
    ) -> bool {
        if hold == HoldReason::Standby {
            let bucket = || at.topology.bucket_key(at.server).bucket(client);
            self.trace
                .note(|| format!("bucket {}: the partner is preferred and is up", bucket()));
        }

        // Neither a further copy nor a status change prolongs a hold.
        let is_running = match self.exchange.hold_queue.find(*key) {
            Some((_, WaitReason::Partner(earlier))) if earlier.hold == hold => true,
            // The waiting copy may be the one that shows the line's leases.
            Some((_, WaitReason::Range { .. } | WaitReason::Decision(_)))
                if selection.is_line_ambiguous =>
            {
                true
            }
            Some(_) => hold == HoldReason::Standby,
            None => held.is_some_and(|held| held.hold == hold),
        };

        let deferral = Deferral {
            hold,
            partner: selection.partner.cloned(),
            link: at.link_id(),
            read: self.leases.session().events_read(),
        };
        is_running || self.hold(*key, WaitReason::Partner(deferral), packet)
    }

    /// Fetches an unknown client from the store while leases are loading. Returns whether the message is held for the
    /// result.
    fn hold_for_fetch(
        &mut self,
        Claim { at, key, .. }: &Claim<'_>,
        message: &ClientMessage<'_>,
        packet: &Packet<'_>,
    ) -> bool {
        let needs_leases = match message.kind {
            MessageKind::Confirm | MessageKind::AddrRegInform => false,
            // The options in its answer depend on the client's leases.
            MessageKind::InformationRequest => at.topology.options.has_pool_options(),
            _ => true,
        };
        let Some(duid) = message.client_id else {
            return false;
        };

        if !needs_leases || self.leases.session().is_loaded() {
            return false;
        }

        let link = at.link_id();
        if !self.leases.awaits_fetch(link, duid) {
            return false;
        }

        if matches!(
            self.exchange.hold_queue.find(*key),
            Some((_, WaitReason::Fetch(_)))
        ) {
            return true;
        }

        let client = self.leases.records().client_hash(link, duid);
        self.hold(*key, WaitReason::Fetch(client), packet)
    }

    /// Holds a message. Returns whether there was room.
    pub(super) fn hold(&mut self, key: u64, waiting: WaitReason, packet: &Packet<'_>) -> bool {
        self.trace
            .update(|event| trace_event::wait_reason(event, &waiting));

        match self
            .exchange
            .hold_queue
            .hold(self.now, key, waiting, packet)
        {
            HoldOutcome::Refused => return false,
            HoldOutcome::EvictedOldest => self.counters.held_dropped += 1,
            HoldOutcome::Stored => {}
        }
        self.counters.held += 1;
        true
    }
}

/// Whether a host has several interfaces, or can match routers on lines with different identifiers.
fn may_have_several_clients(link: &Link, host: &Host) -> bool {
    let spans_lines = link.identify_by.is_some() && link.line_setting_of(host).is_none();
    host.key.has_several_link_layers() || spans_lines && !host.fixed.is_empty()
}
