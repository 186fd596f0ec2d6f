//! Decides whether this frontend answers a message now. If not, the message is parked.
//!
//! Owns the third step of a message. It chooses the logical server, gathers what [`decide`] needs to know of both
//! partners (`turn`), and parks messages: those that the partner is to answer, and those whose client has to be looked
//! up in the store first.
//!
//! A Release or Decline is parked with a number that sums up the leases which it would end. While the number stays the
//! same, no partner has told the store anything about them: the partner may hear no clients although the store calls it
//! live (RFC 7031 §4.7). The number is keyed by a secret and means nothing outside this process.

use super::classes::Sender;
use super::context::names;
use super::desk::{Desk, Occasion};
use super::link::Location;
use super::parked::{Parking, Waiting};
use super::pools::{LinkAt, RelationshipAt, Topology};
use super::traced;
use super::turn::{Answer, Speaker, Turn, choose_server, decide};
use crate::codec::{ClientMessage, Discard, IaKind, MessageKind};
use crate::engine::leases::{IaRef, Service};
use crate::engine::{Cause, Packet, ReplySink};
use leasehold_proto::network::{BucketMode, Relationship};
use leasehold_proto::words::{Iaid, LinkId};
use std::hash::Hasher as _;
use std::time::Duration;

/// A copy of a message that comes within this time of the first one took another path; the client did not send it
/// again. Why: the first retransmission comes 0.9 s after the message at the earliest (RFC 9915 §15).
pub(super) const COPY_WITHIN: Duration = Duration::from_millis(250);

/// The highest Elapsed Time: that, or longer.
const ELAPSED_MS_MAX: u32 = 655_350;

/// The link and the logical server to which a message belongs.
#[derive(Clone, Copy)]
pub(super) struct LinkAndServer<'t> {
    pub(super) topology: &'t Topology,
    pub(super) link: LinkAt,
    pub(super) server: RelationshipAt,
}

impl<'t> LinkAndServer<'t> {
    pub(super) fn relationship(&self) -> &'t Relationship {
        self.topology.relationship(self.server)
    }

    pub(super) fn link_id(&self) -> LinkId {
        self.topology.link(self.link).id
    }
}

/// A message that this frontend answers now.
pub(super) struct Claimed<'t> {
    pub(super) at: LinkAndServer<'t>,
    /// The key by which a repeated message is recognized.
    pub(super) key: u64,
    /// Why this frontend answers; `None` if that was decided when the message was parked.
    pub(super) cause: Option<Cause>,
    /// The partner should have answered before.
    pub(super) went_unanswered: bool,
}

impl<S: ReplySink> Desk<'_, S> {
    /// Finds the logical server to which a message is addressed, and whether this frontend answers for it now. `None`:
    /// not now, and a copy is parked.
    pub(super) fn claim<'t>(
        &mut self,
        Location { topology, link }: Location<'t>,
        Sender { message, relay, packet }: Sender<'_, '_>,
        speaker: &Speaker<'_>,
        occasion: Occasion<'_>,
    ) -> Result<Option<Claimed<'t>>, Discard> {
        let server = choose_server(topology, message, link, speaker, |lease| self.leases.is_reserved(lease))?;
        let at = LinkAndServer { topology, link, server };
        self.trace.tell(|event| traced::server(event, at.relationship()));
        if occasion == Occasion::Arrived {
            let (hash, relationship) = (self.exchange.message_hash, at.relationship().id);
            let was_asked = self.exchange.reconfigures.heard(hash, relationship, at.link_id(), message);
            self.counters.reconfigures_answered += u64::from(was_asked);
        }
        let mut claimed =
            Claimed { at, key: message_key(speaker.hash, message), cause: None, went_unanswered: false };
        match occasion {
            Occasion::LookedUp
            | Occasion::AskedAnew
            | Occasion::Decided
            | Occasion::Undecided
            | Occasion::RangeCame { .. }
            | Occasion::NoRange { .. } => {}
            Occasion::NoSign { read, cause, went_unanswered } => {
                // The partner's Reply may not get out. So this frontend answers too if no IA can get a second lease by
                // that: the partner gave this client less than it asked for.
                if self.partner_has_answered(at.link_id(), message, read)
                    && !self.may_get_two_leases(at, message)
                {
                    return Err(Discard::NotOurs);
                }
                (claimed.cause, claimed.went_unanswered) = (Some(cause), went_unanswered);
                if self.waits_to_catch_up(&claimed, message, packet)
                    || self.waits_for_look_up(&claimed, message, packet)
                {
                    return Ok(None);
                }
            }
            Occasion::Unhandled(before) => {
                if self.leases_to_end(at.link_id(), message) != Some(before) {
                    return Err(Discard::NotOurs);
                }
                (claimed.cause, claimed.went_unanswered) = (Some(Cause::Unhandled), true);
            }
            Occasion::Arrived | Occasion::CaughtUp { .. } | Occasion::JudgedAnew { .. } => {
                let is_left = matches!(occasion, Occasion::JudgedAnew { .. });
                let relay = relay.map(|_| packet.source.to_bits());
                let mut turn = self.turn_of(at, speaker.octets(), relay);
                let apart_since = self.leases.apart_since(self.now, turn.partner);
                turn.offered = self.offered_by(at, turn.partner, message);
                turn.offered_apart = self.is_offered_apart(
                    at,
                    (message, speaker.hash, occasion == Occasion::Arrived),
                    (turn.offered, apart_since),
                );
                turn.elapsed_ms = message.elapsed_ms();
                turn.seen_again = match self.exchange.parked.find(claimed.key) {
                    Some((since, Waiting::Partner { .. })) => self.now.saturating_since(since) >= COPY_WITHIN,
                    _ => occasion == Occasion::CaughtUp { seen_again: true },
                };
                if let Occasion::JudgedAnew { left_to, .. } = occasion
                    && turn.partner != Some(left_to)
                {
                    // The frontend to which the message was left may have dropped it. Its successor dropped it too,
                    // since it was not yet a partner then.
                    turn.partners.is_live = false;
                }
                match decide(&turn) {
                    Answer::Now(why) => claimed.cause = Some(why),
                    Answer::Park if is_left => return Ok(None),
                    Answer::Park => {
                        let bucket = turn.bucket;
                        self.trace.note(|| format!("bucket {bucket}: the partner is preferred and is up"));
                        return self.leave_to_partner(&claimed, packet, message).map(|()| None);
                    }
                }
                claimed.went_unanswered = came_again(&turn, &claimed, message);
                let waits_for_sign = matches!(occasion, Occasion::JudgedAnew { waits_for_sign: true, .. });
                if let Some(cause) = claimed.cause
                    && (waits_for_sign || self.is_in_doubt(&turn, cause, message))
                    && apart_since.is_none()
                    && self.may_get_two_leases(at, message)
                {
                    let waits_on = is_left && matches!(cause, Cause::Elapsed | Cause::SeenAgain)
                        || waits_for_sign
                        || matches!(self.exchange.parked.find(claimed.key), Some((_, Waiting::Sign { .. })));
                    if waits_on || self.wait_for_sign(&claimed, cause, (message, packet)) {
                        return Ok(None);
                    }
                }
                if !matches!(occasion, Occasion::CaughtUp { .. })
                    && self.waits_to_catch_up(&claimed, message, packet)
                {
                    return Ok(None);
                }
                if self.waits_for_look_up(&claimed, message, packet) {
                    return Ok(None);
                }
            }
        }
        // The same message may have been left to the partner a second ago. This answer serves for both copies.
        self.exchange.parked.forget(claimed.key);
        Ok(Some(claimed))
    }

    /// What decides which partner serves a client, as far as it does not depend on a message. `relay`: the source
    /// address of the datagram, if a relay sent it.
    pub(super) fn turn_of<'t>(&self, at: LinkAndServer<'t>, client: &[u8], relay: Option<u128>) -> Turn<'t> {
        let (relationship, link) = (at.relationship(), at.link_id());
        let partner = relationship.partner_of(self.leases.frontend());
        // In hot standby all buckets are the primary's, so the hash is spared.
        let needs_bucket = relationship.buckets == BucketMode::LoadBalancing || self.trace.is_on();
        Turn {
            relationship,
            partner,
            mine: self.leases.own_service(link, relay),
            partners: partner.map_or(Service::FULL, |partner| self.leases.service_of(partner, link, relay)),
            bucket: if needs_bucket { at.topology.bucket_key(at.server).bucket(client) } else { 0 },
            offered: None,
            offered_apart: false,
            elapsed_ms: 0,
            seen_again: false,
        }
    }

    /// Parks a message in case the partner turns out not to be live, or not to know yet that it is the partner. If a
    /// copy is parked already, nothing changes, so the copy keeps its age.
    fn leave_to_partner(
        &mut self,
        claimed: &Claimed<'_>,
        packet: &Packet<'_>,
        message: &ClientMessage<'_>,
    ) -> Result<(), Discard> {
        let Claimed { at, key, .. } = claimed;
        if self.exchange.parked.find(*key).is_some() {
            return Ok(());
        }
        if matches!(message.kind, MessageKind::Renew | MessageKind::Rebind)
            && self.exchange.newcomers.has(self.now, at.relationship().id)
            && self.leases.is_connected()
            && self.wait_for_sign(claimed, Cause::NewPartner, (message, packet))
        {
            return Ok(());
        }
        let partner = at.relationship().partner_of(self.leases.frontend()).ok_or(Discard::NotOurs)?;
        let (partner, link) = (partner.clone(), at.link_id());
        let to_end = self.leases_to_end(link, message);
        let is_parked = self.park(*key, Waiting::Partner { partner, link, to_end }, packet);
        if is_parked { Ok(()) } else { Err(Discard::NotOurs) }
    }

    /// While the leases are loading, a client that is not known yet is looked up in the store first. Returns whether
    /// the message waits for that.
    fn waits_for_look_up(
        &mut self,
        Claimed { at, key, .. }: &Claimed<'_>,
        message: &ClientMessage<'_>,
        packet: &Packet<'_>,
    ) -> bool {
        let about_leases = match message.kind {
            MessageKind::Confirm | MessageKind::AddrRegInform => false,
            // The options in its answer depend on the client's leases.
            MessageKind::InformationRequest => at.topology.options.has_of_pools(),
            _ => true,
        };
        let (Some(duid), link) = (message.client_id, at.link_id()) else { return false };
        if !about_leases || self.leases.is_loaded() {
            return false;
        }
        if !self.leases.lookup_pending_or_request(self.now, link, duid) {
            return false;
        }
        if matches!(self.exchange.parked.find(*key), Some((_, Waiting::LookUp(_)))) {
            return true;
        }
        let client = self.leases.client_hash(link, duid);
        self.park(*key, Waiting::LookUp(client), packet)
    }

    /// Parks a message; returns whether there was room.
    pub(super) fn park(&mut self, key: u64, waiting: Waiting, packet: &Packet<'_>) -> bool {
        self.trace.tell(|event| traced::waits(event, &waiting));
        match self.exchange.parked.park(self.now, key, waiting, packet) {
            Parking::Refused => return false,
            Parking::ParkedForOldest => self.counters.parked_dropped += 1,
            Parking::Parked => {}
        }
        self.counters.parked += 1;
        true
    }

    /// Sums up the Active leases that a Release or Decline would end, in one number. `None` for messages of other
    /// kinds, or if there are no such leases.
    fn leases_to_end(&self, link: LinkId, message: &ClientMessage<'_>) -> Option<u64> {
        let ends = |kind: IaKind| match message.kind {
            MessageKind::Release => true,
            MessageKind::Decline => kind == IaKind::Na,
            _ => false,
        };
        let duid = message.client_id?;
        let mut hash = self.exchange.message_hash;
        let mut any = false;
        for ia in message.ias.iter().filter(|ia| ends(ia.kind)) {
            let name =
                IaRef { link, duid, kind: ia.kind, iaid: Iaid(ia.iaid), client_hash: None, limits: None };
            for prefix in names(ia) {
                let Some((version, valid_until)) = self.leases.version_of(name, prefix) else { continue };
                any = true;
                hash.write(&prefix.bits().to_be_bytes());
                hash.write(&[prefix.len_bits()]);
                hash.write(&version.0.to_be_bytes());
                hash.write(&valid_until.as_millis().to_be_bytes());
            }
        }
        any.then(|| hash.finish())
    }
}

/// Whether a message shows that the partner left the client unanswered: it came again, and the partner hears the relay.
/// The Elapsed Time of a message to this server shows it as well, since a Renew comes again only after ten seconds.
/// Some clients always give the highest value, which says nothing.
fn came_again(turn: &Turn<'_>, Claimed { cause, .. }: &Claimed<'_>, message: &ClientMessage<'_>) -> bool {
    let says_so = message.server_id.is_some() && turn.elapsed_ms < ELAPSED_MS_MAX;
    let came_again = match cause {
        Some(Cause::SeenAgain) => true,
        Some(Cause::Elapsed) => turn.seen_again || says_so,
        _ => false,
    };
    came_again && turn.partners.hears_relay
}

/// A key by which a repeated message is recognized: same client, same kind, same transaction. `client`: the client's
/// hash under a secret key, so that nobody can make the messages of two clients look alike.
pub(super) fn message_key(client: u64, message: &ClientMessage<'_>) -> u64 {
    let [x0, x1, x2] = message.transaction_id.0;
    client ^ u64::from(u32::from_be_bytes([message.kind.to_wire(), x0, x1, x2]))
}
