//! Turns a datagram into at most one reply. `run_steps` lists the steps: the first two are here, `select` chooses
//! the responder, and `answer` allocates and replies.

use super::trigger::{Disposition, Trigger};
use super::{Handler, trace_event};
use crate::codec::wire::msg;
use crate::codec::{
    ClientMessage, Discard, MessageKind, Writer, decode, validate, validate_sender,
};
use crate::engine::exchange::admit::classes::{ClientProfile, Environment, classify, limits_of};
use crate::engine::exchange::admit::lookup::{self, Admission};
use crate::engine::exchange::admit::{access, host, line};
use crate::engine::exchange::locate::{self, Location};
use crate::engine::exchange::message::{Sender, listed_prefixes};
use crate::engine::exchange::reply::{encode, legacy};
use crate::engine::exchange::responder::attempt::message_key;
use crate::engine::exchange::responder::hold_queue::WaitReason;
use crate::engine::exchange::responder::selection::ClientIdentity;
use crate::engine::packet::Packet;
use crate::engine::relays;
use leasehold_model::host::Host;
use leasehold_model::network::Link;
use leasehold_proto::v1;
use leasehold_proto::v1::{LookupOutcome, UnservedReason};
use std::sync::Arc;

impl<'e> Handler<'e> {
    /// Answers, holds or discards one datagram, and counts the outcome.
    pub(crate) fn handle(&mut self, packet: &Packet<'_>) {
        self.counters.packets += 1;
        self.process(packet, Trigger::Arrived);
    }

    /// Handles a message and counts the outcome; `None` if it was discarded.
    pub(super) fn process(
        &mut self,
        packet: &Packet<'_>,
        trigger: Trigger<'_>,
    ) -> Option<Disposition> {
        if self.trace.is_enabled() {
            trace_event::start(self, packet, trace_event::trigger_code(&trigger));
        }

        match self.try_process(packet, trigger) {
            Ok(handled) => {
                match handled {
                    Disposition::Answered {
                        message_type,
                        cause,
                        ..
                    } => {
                        self.counters.record_answer(message_type, cause);
                        self.trace.answered(message_type, cause);
                    }
                    Disposition::MessageHeld
                    | Disposition::AwaitingRange(_)
                    | Disposition::ReplyPending => self.trace.waiting(),
                }
                Some(handled)
            }
            Err(reason) => {
                self.counters.record_discard(reason);
                self.trace.discarded(reason);
                None
            }
        }
    }

    fn try_process(
        &mut self,
        packet: &Packet<'_>,
        trigger: Trigger<'_>,
    ) -> Result<Disposition, Discard> {
        let decoded =
            decode(packet.bytes).inspect_err(|discard| self.record_malformed(packet, *discard))?;
        if trigger == Trigger::Arrived {
            self.counters.record_received(&decoded);
        }

        let message = &decoded.message;
        let relay = decoded.relay.as_ref();

        // If a direct client's MAC address is unknown, its fixed lease may have recorded it.
        let packet = match (relay, packet.link_layer) {
            (None, None) => &Packet {
                link_layer: host::recorded_mac(self.leases, message),
                ..*packet
            },
            _ => packet,
        };
        let sender = Sender {
            message,
            relay,
            packet,
        };

        // A step that refuses the client notes the details in a reused buffer. They include an outside system's text,
        // which the result could carry only by allocating for each message of a flood.
        self.exchange.unserved.current.reason = UnservedReason::Unspecified;
        let outcome = self.run_steps(sender, trigger);
        self.record_silence(sender, trigger, outcome);
        outcome
    }

    fn run_steps(
        &mut self,
        sender: Sender<'_, '_>,
        trigger: Trigger<'_>,
    ) -> Result<Disposition, Discard> {
        let Sender {
            message,
            relay,
            packet,
        } = sender;

        // Until the store has sent the network, only messages that involve no lease are answered.
        let has_only_saved_network =
            self.leases.network().is_none() && self.local.topology().is_some();
        if has_only_saved_network
            && !matches!(
                message.kind,
                MessageKind::InformationRequest | MessageKind::Confirm
            )
        {
            return Err(Discard::NoConfiguration);
        }

        if relay.is_none() && !packet.destination.is_multicast() {
            return self.answer_unicast(sender, trigger);
        }

        validate(message)?;
        validate_sender(message, sender.peer_address())?;

        let location = self.locate(sender, trigger)?;

        let line = location
            .link()
            .identify_by
            .as_deref()
            .and_then(|setting| line::of_sender(setting, sender));
        let mut identity = ClientIdentity::new(message, relay, packet, |client| {
            self.leases
                .records()
                .client_hash(location.link().id, client)
        });
        identity.line = line.as_ref();

        if trigger == Trigger::Arrived {
            self.exchange
                .unanswered
                .record_order(identity.hash, message, self.now);
        }

        let Some(profile) = self.admit(location, sender, &identity, trigger)? else {
            return Ok(Disposition::MessageHeld);
        };

        let outcome = match self.select(location, sender, &identity, &profile, trigger) {
            Ok(Some(claim)) => self.answer(claim, sender, &profile, trigger),
            Ok(None) => Ok(Disposition::MessageHeld),
            Err(reason) => Err(reason),
        };

        if let (Err(discard), Some(host)) = (outcome, &profile.host) {
            self.note_host_discard(host, message, discard);
        }
        self.record_attempt(identity.hash, message, trigger, outcome);
        outcome
    }

    /// Remembers a message that is not answered, so that its retransmission is recognised. `client` is the client's
    /// keyed hash.
    fn record_attempt(
        &mut self,
        client: u64,
        message: &ClientMessage<'_>,
        trigger: Trigger<'_>,
        outcome: Result<Disposition, Discard>,
    ) {
        let key = message_key(client, message);
        match outcome {
            Ok(Disposition::Answered { .. } | Disposition::ReplyPending) => {
                self.exchange.unanswered.forget(key)
            }
            // R11: a cluster that replaces a lost one by mistake has new server DUIDs, so the clients
            // of the lost one appear to renew with another server.
            Err(Discard::OtherServer) if message.kind == MessageKind::Renew => {
                if let Some(prefix) = message.ias.iter().flat_map(listed_prefixes).next() {
                    self.leases.record_unclaimed(self.now, prefix);
                }
            }
            Err(Discard::OtherServer) => {}
            _ if trigger == Trigger::Arrived => {
                self.exchange.unanswered.record(client, message, self.now)
            }
            _ => {}
        }
    }

    /// Finds the link from which a message came. A relayed message must come from an accepted relay.
    fn locate(
        &mut self,
        sender: Sender<'_, '_>,
        trigger: Trigger<'_>,
    ) -> Result<Location<'e>, Discard> {
        let Sender {
            message,
            relay,
            packet,
        } = sender;
        let local = self.local;
        let topology = local.topology().ok_or(Discard::NoConfiguration)?;

        if relay.is_some() {
            relays::check(topology.network(), local, self.leases, packet)
                .map_err(|_| Discard::RelayNotAllowed)?;
            // Count only accepted relays: this count marks the relay as seen here, which the partner uses to select
            // the responder.
            self.counters.relayed += u64::from(trigger == Trigger::Arrived);
        }

        let no_link = match message.kind {
            MessageKind::Confirm => Discard::UnknownLinkConfirm,
            _ => Discard::NoLink,
        };
        let received_on = local.link_of(packet.interface_index);
        let (link, by) = locate::choose(topology, received_on, packet, relay).ok_or(no_link)?;
        let location = Location { topology, link };
        self.trace
            .update(|event| trace_event::link(event, location.link(), by));

        if trigger == Trigger::Arrived {
            self.exchange
                .link_traffic
                .count_received(location.link().id);
        }
        Ok(location)
    }

    /// Checks that the client is served on the link and has not sent too many messages (SEC-01, SEC-10). Returns its
    /// host and classes, or `None` if the message is held for a lookup.
    fn admit(
        &mut self,
        location: Location<'_>,
        sender: Sender<'_, '_>,
        identity: &ClientIdentity<'_>,
        trigger: Trigger<'_>,
    ) -> Result<Option<ClientProfile>, Discard> {
        if self.hold_while_starting(location.link(), sender, identity, trigger)? {
            return Ok(None);
        }

        let topology = location.topology;
        let iaids = sender.message.ias.iter().map(|ia| ia.iaid);
        let host = host::find(self.leases, location.link(), sender, identity.line, iaids)?;
        let (host, listed, query) =
            match self.apply_lookup(location, sender, identity, host, trigger)? {
                Admission::Serve(host, listed) => (host, listed, None),
                Admission::Ask(tag) => (None, &[][..], Some(tag)),
            };
        if let Some(host) = &host {
            self.trace
                .update(|event| trace_event::host(event, &host.name));
        }

        let network = topology.network();
        let link = location.link();
        let interfaces = self.local.interfaces();
        let environment = Environment {
            network,
            interfaces,
            link,
            host: host.as_deref(),
            listed,
            leased: None,
        };
        let classes = classify(&topology.classes, sender, environment, self.trace.event())?;
        let limits = limits_of(network, link, &classes);
        self.trace
            .update(|event| trace_event::classes(event, network, &classes));

        // A client that must be looked up is checked later, because the answer may add the class that
        // the link requires.
        if query.is_none() {
            access::check_client(topology, location.link, &classes, sender.message)
                .inspect_err(|_| self.note_not_allowed(location, &classes))?;
        }

        if trigger == Trigger::Arrived {
            let exchange = &mut *self.exchange;
            access::check_rate(
                &mut exchange.rates,
                exchange.message_hash,
                self.now,
                link.id,
                limits.as_ref().unwrap_or(&link.limits),
                sender,
                identity.hash,
            )?;
        }

        let line = match identity.line {
            Some(line) => line::find_leases(self.leases, link, sender, host.as_deref(), line)?,
            None => None,
        };

        if let Some(tag) = query {
            // Of the copies from redundant relays, the one that shows the line's leases must wait for the answer.
            let is_ambiguous = line.as_ref().is_some_and(|line| line.is_ambiguous);
            let describe = || lookup::query(network, link, sender, &classes);
            self.await_lookup(link, tag, describe, sender, is_ambiguous)?;
            return Ok(None);
        }

        Ok(Some(ClientProfile {
            line,
            device: link.identify_by.is_some().then(|| line::device_of(sender)),
            host,
            classes,
            limits,
            client_hash: identity.hash,
        }))
    }

    /// Sends a query and holds the message for its result. With `yields`, a copy that is waiting already stays instead.
    fn await_lookup(
        &mut self,
        link: &Link,
        tag: v1::QueryTag,
        describe: impl FnOnce() -> v1::HostQuery,
        sender: Sender<'_, '_>,
        yields: bool,
    ) -> Result<(), Discard> {
        let waiting = self.exchange.hold_queue.find(tag.message);
        let keeps_copy = yields && matches!(waiting, Some((_, WaitReason::Answer)));

        if self.exchange.queries.ask(self.now, link.id, tag, describe)
            && (keeps_copy || self.hold(tag.message, WaitReason::Answer, sender.packet))
        {
            return Ok(());
        }

        let name = link.lookup.as_ref().map_or("", |lookup| &lookup.name);
        let unserved = &mut self.exchange.unserved.current;
        unserved.set_lookup(name, tag.message, LookupOutcome::Unspecified, "");
        Err(Discard::LookupPending)
    }

    /// Applies the link's lookup, unless the client has a reservation or addresses another server.
    #[inline]
    fn apply_lookup<'t>(
        &mut self,
        Location { topology, link }: Location<'t>,
        sender: Sender<'_, '_>,
        identity: &ClientIdentity<'_>,
        host: Option<Arc<Host>>,
        trigger: Trigger<'_>,
    ) -> Result<Admission<'t>, Discard> {
        let link = topology.link(link);
        let Some(lookup) = &link.lookup else {
            return Ok(Admission::Serve(host, &[]));
        };
        if let Some(own) = &host
            && !line::is_host_of_another(self.leases, self.now, link, sender, own)
        {
            return Ok(Admission::Serve(host, &[]));
        }

        if sender
            .message
            .server_id
            .is_some_and(|duid| topology.own_server_with_duid(duid).is_none())
        {
            return Ok(Admission::Serve(None, &[]));
        }

        let key = message_key(identity.hash, sender.message);
        let client = lookup::Client {
            link,
            sender,
            line: identity.line,
            key,
            is_new: trigger == Trigger::Arrived,
        };
        self.exchange
            .queries
            .admit(self.now, self.leases, lookup, &client, |outcome, reason| {
                self.exchange
                    .unserved
                    .current
                    .set_lookup(&lookup.name, key, outcome, reason);
                self.trace
                    .note(|| trace_event::lookup_note(&lookup.name, outcome, reason));
            })
    }

    /// Drops a unicast message or answers it with UseMulticast (SV-134, SV-135). The usual admission checks apply.
    fn answer_unicast(
        &mut self,
        sender: Sender<'_, '_>,
        trigger: Trigger<'_>,
    ) -> Result<Disposition, Discard> {
        let Sender {
            message, packet, ..
        } = sender;
        let topology = self.local.topology().ok_or(Discard::UnicastDestination)?;
        let server_duid = legacy::unicast_server_duid(topology, message)?;

        let received_on = self.local.link_of(packet.interface_index);
        let (link, by) =
            locate::choose(topology, received_on, packet, None).ok_or(Discard::NoLink)?;
        let location = Location { topology, link };
        self.trace
            .update(|event| trace_event::link(event, location.link(), by));

        let identity = ClientIdentity::new(message, None, packet, |client| {
            self.leases
                .records()
                .client_hash(location.link().id, client)
        });
        if self.admit(location, sender, &identity, trigger)?.is_none() {
            return Ok(Disposition::MessageHeld);
        }

        let mut out = Writer::new(self.replies.begin(), encode::PAYLOAD_LEN_MAX);
        legacy::write_use_multicast(message, server_duid, &mut out)
            .map_err(|_| Discard::ReplyTooLong)?;
        self.replies.commit(encode::reply_to(packet, None));
        Ok(Disposition::Answered {
            message_type: msg::REPLY,
            cause: None,
            refuses: false,
        })
    }
}
