//! Takes one message from its octets to its reply, in four steps. Each gives a value that the next ones need:
//!
//! 1. `locate`: the [`Location`], which names the client's link.
//! 2. `admit`: the [`Speaker`], its host and its classes, if it may speak there.
//! 3. `claim`: the logical server, and why this frontend answers for it. There is none if the message is parked.
//! 4. `answer`: what became of the message.
//!
//! Owns the order of these steps. Messages and Replies that wait are the business of `later`. Input: packets; output:
//! replies in the sink and counts. Invariant: a message gets at most one answer.

use super::classes::{Admitted, Sender, Standing, limits_of};
use super::link::{LocalNetwork, Location};
use super::turn::Speaker;
use super::{Exchange, access, host, legacy, link, reply, traced};
use crate::codec::wire::msg;
use crate::codec::{Discard, MessageKind, RelayChain, Writer, decode, validate, validate_sender};
use crate::engine::counters::Counters;
use crate::engine::leases::Leases;
use crate::engine::trace::TraceLog;
use crate::engine::{Cause, Packet, ReplySink, relays};
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::{FrontendId, LogIndex};

/// Why a message is handled now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Occasion<'t> {
    /// It has arrived.
    Arrived,
    /// It was left to this partner, and the store's word on the partners has changed. It is judged as if it had just
    /// arrived.
    JudgedAnew { left_to: &'t FrontendId, waits_for_sign: bool },
    /// It waited while this frontend caught up with its partner, which is done or has taken too long. It is judged as if
    /// it had just arrived.
    CaughtUp { seen_again: bool },
    /// A Release or Decline that was left to the partner for two seconds. If the number that sums up its leases
    /// (`claim`) is still this one, the partner did not act on it, and this frontend answers.
    Unhandled(u64),
    /// It waited for the store's answer about its client, which has come or has taken too long. This frontend answers
    /// it now.
    LookedUp,
    /// It waits for an answer about leases without a record (R7), and the one asked may be gone. This frontend is
    /// to answer it, and asks again.
    AskedAnew,
    /// That answer has come. This frontend replies, and asks nothing more.
    Decided,
    /// As `Decided`, but no answer came in time.
    Undecided,
    /// It came again, and nothing shows that the partner has answered it. The fields are those of
    /// [`Waiting::Sign`](super::parked::Waiting).
    NoSign { read: LogIndex, cause: Cause, went_unanswered: bool },
    /// A range was granted for which it waited. `is_decided`: as in [`Waiting::Range`](super::parked::Waiting).
    RangeCame { is_decided: bool },
    /// No range came in time, so it is answered with what there is.
    NoRange { is_decided: bool },
}

impl Occasion<'_> {
    /// Whether it is decided who has the leases without a record that the message claims (R7). Nobody is asked then.
    pub(super) const fn is_decided(self) -> bool {
        match self {
            Self::Decided | Self::Undecided => true,
            Self::RangeCame { is_decided } | Self::NoRange { is_decided } => is_decided,
            _ => false,
        }
    }
}

/// What became of a message that was not discarded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Handled {
    /// A reply of this type is in the sink. `refuses`: its client does not get all the leases that it asked for.
    Answered { message_type: u8, cause: Option<Cause>, refuses: bool },
    /// A copy is parked; it may have been there before.
    Parked,
    /// The Reply is held until the store has committed its leases.
    Held,
}

/// [`Exchange`] together with the network, leases, counters and sink that one call needs.
pub(in crate::engine) struct Desk<'e, S> {
    pub(in crate::engine) now: LocalTime,
    pub(in crate::engine) local: &'e LocalNetwork,
    pub(in crate::engine) exchange: &'e mut Exchange,
    pub(in crate::engine) leases: &'e mut Leases,
    pub(in crate::engine) counters: &'e mut Counters,
    /// Collects what somebody who traces the client is shown.
    pub(in crate::engine) trace: &'e mut TraceLog,
    pub(in crate::engine) replies: &'e mut S,
}

impl<'e, S: ReplySink> Desk<'e, S> {
    /// Answers, parks or discards one datagram, and counts the outcome.
    pub(in crate::engine) fn handle(&mut self, packet: &Packet<'_>) {
        self.counters.packets += 1;
        self.look_at(packet, Occasion::Arrived);
    }

    /// Handles a message and counts the outcome; `None` if it was discarded.
    pub(super) fn look_at(&mut self, packet: &Packet<'_>, occasion: Occasion<'_>) -> Option<Handled> {
        if self.trace.is_on() {
            traced::begin(self, packet, traced::occasion_word(&occasion));
        }
        match self.consider(packet, occasion) {
            Ok(handled) => {
                match handled {
                    Handled::Answered { message_type, cause, .. } => {
                        self.counters.answer(message_type, cause);
                        self.trace.answered(message_type, cause);
                    }
                    Handled::Parked | Handled::Held => self.trace.waiting(),
                }
                Some(handled)
            }
            Err(reason) => {
                self.counters.discard(reason);
                self.trace.discarded(reason);
                None
            }
        }
    }

    fn consider(&mut self, packet: &Packet<'_>, occasion: Occasion<'_>) -> Result<Handled, Discard> {
        let decoded = decode(packet.bytes)?;
        if occasion == Occasion::Arrived {
            self.counters.receive(&decoded);
        }
        let (message, relay) = (&decoded.message, decoded.relay.as_ref());
        let sender = Sender { message, relay, packet };
        if relay.is_none() && !packet.destination.is_multicast() {
            return self.answer_unicast(sender);
        }
        validate(message)?;
        validate_sender(message, relay.map_or(packet.source, RelayChain::client_address))?;
        let location = self.locate(sender, occasion)?;
        let speaker = Speaker::new(message, relay, packet, |client| {
            self.leases.client_hash(location.link().id, client)
        });
        let admitted = self.admit(location, sender, &speaker, occasion)?;
        match self.claim(location, sender, &speaker, occasion)? {
            Some(claimed) => self.answer(claimed, sender, &admitted, occasion),
            None => Ok(Handled::Parked),
        }
    }

    /// Finds the link from which a message came. A relayed message must come from an accepted relay.
    fn locate(&mut self, sender: Sender<'_, '_>, occasion: Occasion<'_>) -> Result<Location<'e>, Discard> {
        let Sender { message, relay, packet } = sender;
        let local = self.local;
        let topology = local.topology().ok_or(Discard::NoConfiguration)?;
        if relay.is_some() {
            relays::judge(topology.network(), local.interfaces(), self.leases, packet)
                .map_err(|_| Discard::RelayNotAllowed)?;
            // Counted only after the check: this count tells the partner that the relay is heard here, and the partner
            // decides by it who answers.
            self.counters.relayed += u64::from(occasion == Occasion::Arrived);
        }
        let no_link = match message.kind {
            MessageKind::Confirm => Discard::UnknownLinkConfirm,
            _ => Discard::NoLink,
        };
        let received_on = local.link_of(packet.interface_index);
        let (link, by) = link::choose(topology, received_on, packet, relay).ok_or(no_link)?;
        let location = Location { topology, link };
        self.trace.tell(|event| traced::link(event, location.link(), by));
        if occasion == Occasion::Arrived {
            self.exchange.heard.heard(location.link().id);
        }
        Ok(location)
    }

    /// Checks that the client is served on the link and has not sent too many messages (SEC-01, SEC-10). Returns its
    /// host and classes.
    fn admit(
        &mut self,
        location: Location<'_>,
        sender: Sender<'_, '_>,
        speaker: &Speaker<'_>,
        occasion: Occasion<'_>,
    ) -> Result<Admitted, Discard> {
        let topology = location.topology;
        let host = host::find(self.leases, location.link(), sender)?;
        if let Some(host) = &host {
            self.trace.tell(|event| traced::host(event, &host.name));
        }
        let (network, link, interfaces) = (topology.network(), location.link(), self.local.interfaces());
        let standing = Standing { network, interfaces, link, host: host.as_deref(), leased: None };
        let classes = topology.classes.of(sender, standing, self.trace.event())?;
        let limits = limits_of(network, link, &classes);
        self.trace.tell(|event| traced::classes(event, network, &classes));
        access::check_client(topology, location.link, &classes, sender.message)?;
        if occasion == Occasion::Arrived {
            let exchange = &mut *self.exchange;
            access::check_rate(
                &mut exchange.rates,
                exchange.message_hash,
                self.now,
                (link.id, limits.as_ref().unwrap_or(&link.limits)),
                sender,
                speaker.hash,
            )?;
        }
        Ok(Admitted { host, classes, limits, client_hash: speaker.hash })
    }

    /// A message to this machine's own address is dropped, or answered with UseMulticast (SV-134, SV-135). A client
    /// that would get no other answer does not get this one either.
    fn answer_unicast(&mut self, sender: Sender<'_, '_>) -> Result<Handled, Discard> {
        let Sender { message, packet, .. } = sender;
        let topology = self.local.topology().ok_or(Discard::UnicastDestination)?;
        let server_duid = legacy::told_to_use_multicast(topology, message)?;
        let received_on = self.local.link_of(packet.interface_index);
        let (link, by) = link::choose(topology, received_on, packet, None).ok_or(Discard::NoLink)?;
        let location = Location { topology, link };
        self.trace.tell(|event| traced::link(event, location.link(), by));
        let speaker =
            Speaker::new(message, None, packet, |client| self.leases.client_hash(location.link().id, client));
        self.admit(location, sender, &speaker, Occasion::Arrived)?;
        let mut out = Writer::new(self.replies.begin(), reply::PAYLOAD_LEN_MAX);
        legacy::write_use_multicast(message, server_duid, &mut out).map_err(|_| Discard::ReplyTooLong)?;
        self.replies.commit(reply::reply_to(packet, None));
        Ok(Handled::Answered { message_type: msg::REPLY, cause: None, refuses: false })
    }
}
