//! Turns a datagram into at most one reply, in four steps:
//!
//! 1. `locate` finds the client's link ([`Location`]).
//! 2. `admit` finds the client's host and classes, and checks that it may use the link.
//! 3. `claim` selects the logical server and decides whether to answer or hold the message.
//! 4. `answer` builds the reply.
//!
//! `wakeup` resumes held messages and pending replies.

use super::classes::{ClientProfile, Environment, Sender, limits_of};
use super::link::{LocalNetwork, Location};
use super::responder::ClientIdentity;
use super::{Exchange, access, host, legacy, link, reply, trace_event};
use crate::codec::wire::msg;
use crate::codec::{Discard, MessageKind, RelayChain, Writer, decode, validate, validate_sender};
use crate::engine::counters::Counters;
use crate::engine::leases::Leases;
use crate::engine::trace::TraceLog;
use crate::engine::{Cause, Packet, ReplySink, relays};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{FrontendId, LogIndex};

/// Why a message is being handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Trigger<'t> {
    Arrived,
    /// It was deferred, and the status of a partner has changed. It is evaluated as if it had just arrived.
    StatusChanged {
        deferred_to: &'t FrontendId,
        awaits_update: bool,
    },
    /// Catching up with the partner has finished or timed out. It is evaluated as if it had just arrived.
    CaughtUp {
        retransmitted: bool,
    },
    /// A Release or Decline has been deferred for two seconds. If its leases still have this digest, the partner did
    /// not act on it, and this frontend answers.
    Unhandled(u64),
    /// The client lookup has finished or timed out, so this frontend answers now.
    LookedUp,
    /// Its claims (R7) must be repeated, because their recipient may be down.
    RetryClaims,
    /// Its claims are decided. This frontend replies without making more.
    Decided,
    /// Like `Decided`, but the claims timed out.
    Undecided,
    /// The wait for a binding update from the partner has ended. The fields are those of
    /// [`WaitReason::BindingUpdate`](super::hold_queue::WaitReason).
    UpdateWaitEnded {
        read: LogIndex,
        cause: Cause,
        went_unanswered: bool,
    },
    /// An awaited range was granted. For `is_decided`, see [`WaitReason::Range`](super::hold_queue::WaitReason).
    RangeGranted {
        is_decided: bool,
    },
    /// No range arrived in time, so it is answered with what is available.
    RangeTimeout {
        is_decided: bool,
    },
}

impl Trigger<'_> {
    /// Whether the message's claims to unrecorded leases (R7) are finished, so that no more are made.
    pub(super) const fn is_decided(self) -> bool {
        match self {
            Self::Decided | Self::Undecided => true,
            Self::RangeGranted { is_decided } | Self::RangeTimeout { is_decided } => is_decided,
            _ => false,
        }
    }
}

/// The outcome of a message that was not discarded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Disposition {
    /// A reply is in the sink. `refuses` is set if the client does not get every lease that it asked for.
    Answered { message_type: u8, cause: Option<Cause>, refuses: bool },
    /// The message, or an earlier copy of it, is held.
    MessageHeld,
    /// The Reply is waiting for the store to commit its leases.
    ReplyPending,
}

/// [`Exchange`] together with the network, leases, counters and sink that one call needs.
pub(in crate::engine) struct Handler<'e> {
    pub(in crate::engine) now: LocalTime,
    pub(in crate::engine) local: &'e LocalNetwork,
    pub(in crate::engine) exchange: &'e mut Exchange,
    pub(in crate::engine) leases: &'e mut Leases,
    pub(in crate::engine) counters: &'e mut Counters,
    /// Collects events for traced clients.
    pub(in crate::engine) trace: &'e mut TraceLog,
    pub(in crate::engine) replies: &'e mut dyn ReplySink,
}

impl<'e> Handler<'e> {
    /// Answers, holds or discards one datagram, and counts the outcome.
    pub(in crate::engine) fn handle(&mut self, packet: &Packet<'_>) {
        self.counters.packets += 1;
        self.process(packet, Trigger::Arrived);
    }

    /// Handles a message and counts the outcome; `None` if it was discarded.
    pub(super) fn process(&mut self, packet: &Packet<'_>, trigger: Trigger<'_>) -> Option<Disposition> {
        if self.trace.is_enabled() {
            trace_event::start(self, packet, trace_event::trigger_code(&trigger));
        }
        match self.try_process(packet, trigger) {
            Ok(handled) => {
                match handled {
                    Disposition::Answered { message_type, cause, .. } => {
                        self.counters.record_answer(message_type, cause);
                        self.trace.answered(message_type, cause);
                    }
                    Disposition::MessageHeld | Disposition::ReplyPending => self.trace.waiting(),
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

    fn try_process(&mut self, packet: &Packet<'_>, trigger: Trigger<'_>) -> Result<Disposition, Discard> {
        let decoded = decode(packet.bytes)?;
        if trigger == Trigger::Arrived {
            self.counters.record_received(&decoded);
        }
        let (message, relay) = (&decoded.message, decoded.relay.as_ref());
        let sender = Sender { message, relay, packet };
        if relay.is_none() && !packet.destination.is_multicast() {
            return self.answer_unicast(sender);
        }
        validate(message)?;
        validate_sender(message, relay.map_or(packet.source, RelayChain::client_address))?;
        let location = self.locate(sender, trigger)?;
        let identity = ClientIdentity::new(message, relay, packet, |client| {
            self.leases.client_hash(location.link().id, client)
        });
        let profile = self.admit(location, sender, &identity, trigger)?;
        match self.claim(location, sender, &identity, trigger)? {
            Some(claimed) => self.answer(claimed, sender, &profile, trigger),
            None => Ok(Disposition::MessageHeld),
        }
    }

    /// Finds the link from which a message came. A relayed message must come from an accepted relay.
    fn locate(&mut self, sender: Sender<'_, '_>, trigger: Trigger<'_>) -> Result<Location<'e>, Discard> {
        let Sender { message, relay, packet } = sender;
        let local = self.local;
        let topology = local.topology().ok_or(Discard::NoConfiguration)?;
        if relay.is_some() {
            relays::check(topology.network(), local.interfaces(), self.leases, packet)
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
        let (link, by) = link::choose(topology, received_on, packet, relay).ok_or(no_link)?;
        let location = Location { topology, link };
        self.trace.update(|event| trace_event::link(event, location.link(), by));
        if trigger == Trigger::Arrived {
            self.exchange.link_traffic.count_received(location.link().id);
        }
        Ok(location)
    }

    /// Checks that the client is served on the link and has not sent too many messages (SEC-01, SEC-10). Returns its
    /// host and classes.
    fn admit(
        &mut self,
        location: Location<'_>,
        sender: Sender<'_, '_>,
        identity: &ClientIdentity<'_>,
        trigger: Trigger<'_>,
    ) -> Result<ClientProfile, Discard> {
        let topology = location.topology;
        let host = host::find(self.leases, location.link(), sender)?;
        if let Some(host) = &host {
            self.trace.update(|event| trace_event::host(event, &host.name));
        }
        let (network, link, interfaces) = (topology.network(), location.link(), self.local.interfaces());
        let environment = Environment { network, interfaces, link, host: host.as_deref(), leased: None };
        let classes = topology.classes.classify(sender, environment, self.trace.event())?;
        let limits = limits_of(network, link, &classes);
        self.trace.update(|event| trace_event::classes(event, network, &classes));
        access::check_client(topology, location.link, &classes, sender.message)?;
        if trigger == Trigger::Arrived {
            let exchange = &mut *self.exchange;
            access::check_rate(
                &mut exchange.rates,
                exchange.message_hash,
                self.now,
                (link.id, limits.as_ref().unwrap_or(&link.limits)),
                sender,
                identity.hash,
            )?;
        }
        Ok(ClientProfile { host, classes, limits, client_hash: identity.hash })
    }

    /// Drops a unicast message or answers it with UseMulticast (SV-134, SV-135). The usual admission checks apply.
    fn answer_unicast(&mut self, sender: Sender<'_, '_>) -> Result<Disposition, Discard> {
        let Sender { message, packet, .. } = sender;
        let topology = self.local.topology().ok_or(Discard::UnicastDestination)?;
        let server_duid = legacy::unicast_server_duid(topology, message)?;
        let received_on = self.local.link_of(packet.interface_index);
        let (link, by) = link::choose(topology, received_on, packet, None).ok_or(Discard::NoLink)?;
        let location = Location { topology, link };
        self.trace.update(|event| trace_event::link(event, location.link(), by));
        let identity = ClientIdentity::new(message, None, packet, |client| {
            self.leases.client_hash(location.link().id, client)
        });
        self.admit(location, sender, &identity, Trigger::Arrived)?;
        let mut out = Writer::new(self.replies.begin(), reply::PAYLOAD_LEN_MAX);
        legacy::write_use_multicast(message, server_duid, &mut out).map_err(|_| Discard::ReplyTooLong)?;
        self.replies.commit(reply::reply_to(packet, None));
        Ok(Disposition::Answered { message_type: msg::REPLY, cause: None, refuses: false })
    }
}
