//! Selects the logical server, and the partner within it, that answers a message
//! (docs/design/failover.md#which-partner-answers, SV-133, FO-908, RFC 7031 §4.7).
//!
//! The server depends only on the message and the configuration: the Server ID if present, or the pools of the
//! addresses in a Rebind or a registration. Otherwise clients are spread over the link's relationships, and the others
//! join in once the client has waited.
//!
//! Both partners must compute the same buckets, so hashes are keyed by the server DUID or a constant.
//!
//! Invariant (FO-910): suppose that both partners have the same status reports and receive a first transmission. If
//! both are live, exactly one decides [`Decision::Answer`].

use super::attempt::Attempt;
use crate::codec::{ClientMessage, Discard, MessageKind, RelayChain};
use crate::engine::counters::Cause;
use crate::engine::exchange::config::position::{LinkAt, RelationshipAt};
use crate::engine::exchange::config::topology::{LinkAndServer, Topology};
use crate::engine::exchange::message::listed_prefixes;
use crate::engine::leases::{Leases, ServiceStatus};
use crate::engine::packet::Packet;
use leasehold_model::line::Line;
use leasehold_model::network::{Answering, BucketMode, Relationship};
use leasehold_model::pool::Pool;
use leasehold_proto::types::{FrontendId, Prefix};
use siphasher::sip::SipHasher24;

/// Hash key for spreading clients over relationships. It is a constant, because a link's relationships share nothing
/// else. It need not be secret: a client that crafts its DUID only chooses its own server.
const SPREAD_KEY: (u64, u64) = (0x6c65_6173_6568_6f6c, 0x6420_7370_7265_6164);

/// A client's identity for responder selection: its line, its DUID, or its address if it sent neither.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClientIdentity<'a> {
    pub(crate) line: Option<&'a Line>,
    duid: Option<&'a [u8]>,
    address: [u8; 16],
    /// Keyed hash of the link and the DUID or address.
    pub(crate) hash: u64,
}

impl<'a> ClientIdentity<'a> {
    /// The address is the innermost peer-address, or the source of a direct message. `hash` computes the hash used
    /// for lease lookups.
    pub(crate) fn new(
        message: &ClientMessage<'a>,
        relay: Option<&RelayChain<'_>>,
        packet: &Packet<'_>,
        hash: impl FnOnce(&[u8]) -> u64,
    ) -> Self {
        let address = relay.map_or(packet.source, |chain| chain.innermost().header.peer_address);
        let mut identity = Self {
            line: None,
            duid: message.client_id,
            address: address.octets(),
            hash: 0,
        };
        identity.hash = hash(identity.bytes());
        identity
    }

    /// The bytes to hash for this client.
    pub(crate) fn bytes(&self) -> &[u8] {
        match self.line {
            // Without the scope, because the partners may hear the line through different relays.
            Some(line) => &line.value,
            None => self.duid.unwrap_or(&self.address),
        }
    }
}

/// Selects which of this frontend's relationships handles a message. Fails if it is for another server, or another
/// relationship on the link has priority.
pub(crate) fn choose_server(
    topology: &Topology,
    message: &ClientMessage<'_>,
    link: LinkAt,
    client: &[u8],
    attempt: Attempt,
    is_reserved: impl Fn(Prefix) -> bool,
) -> Result<RelationshipAt, Discard> {
    if let Some(server_duid) = message.server_id {
        return topology
            .own_server_with_duid(server_duid)
            .ok_or(Discard::OtherServer);
    }

    let count = topology.relationships_on(link);
    if message.kind == MessageKind::Rebind && count > 1 {
        // Leases from another link do not count: the client's server on this link withdraws them.
        let is_on_link = |pool: &&Pool| pool.link == topology.link(link).id;
        // Reserved leases do not count either, because any server may have assigned them.
        let listed = message
            .ias
            .iter()
            .flat_map(listed_prefixes)
            .filter(|prefix| !is_reserved(*prefix));
        let mut pools = listed
            .filter_map(|prefix| topology.pool_of(prefix))
            .filter(is_on_link)
            .peekable();

        if pools.peek().is_some() {
            // Only the server that assigned the leases answers this Rebind.
            return pools
                .find_map(|pool| topology.own_server_of_pool(pool.id))
                .ok_or(Discard::NotOurs);
        }
    }

    // The other servers cannot tell whether the address is leased.
    if let Some(registration) = message.registration
        && let Some(pool) = topology.network().pool_containing(registration.address)
        && pool.link == topology.link(link).id
    {
        return topology.own_server_of_pool(pool.id).ok_or(Discard::NotOurs);
    }

    let first = spread(client, count);
    for rank in 0..count {
        let Some(at) = topology.relationship_on(link, (first + rank) % count) else {
            continue;
        };
        if topology.is_own(at) {
            // Relationships share no binding updates, so joining on a merely delayed copy would cause second leases.
            let waited = attempt.is_late(topology.relationship(at));
            return if rank == 0 || waited {
                Ok(at)
            } else {
                Err(Discard::NotOurs)
            };
        }
    }

    Err(Discard::NotOurs)
}

/// The relationship that answers the first Solicit of a client.
///
/// Limitation: this ignores existing leases. A client that solicits after its pool moved to another relationship is
/// offered a new lease, and the old one expires. Relationships do not exchange binding updates either, so a Rapid
/// Commit client whose Elapsed Time is always large gets a lease from each.
pub(crate) fn first_server(
    topology: &Topology,
    link: LinkAt,
    client: &[u8],
) -> Option<RelationshipAt> {
    topology.relationship_on(link, spread(client, topology.relationships_on(link)))
}

/// The other relationships of this frontend on a link, in the order in which they serve this client.
pub(crate) fn other_servers(
    topology: &Topology,
    link: LinkAt,
    server: RelationshipAt,
) -> impl Iterator<Item = RelationshipAt> {
    let count = topology.relationships_on(link);
    let own = (0..count)
        .position(|n| topology.relationship_on(link, n) == Some(server))
        .unwrap_or(0);
    let after =
        (1..count).filter_map(move |offset| topology.relationship_on(link, (own + offset) % count));
    after.filter(|at| topology.is_own(*at))
}

/// Which of `count` relationships of a link serves a client first; 0 when there is at most one.
fn spread(client: &[u8], count: usize) -> usize {
    let Ok(count) = u64::try_from(count) else {
        return 0;
    };
    if count < 2 {
        return 0;
    }

    let hash = SipHasher24::new_with_keys(SPREAD_KEY.0, SPREAD_KEY.1).hash(client);
    usize::try_from(hash % count).unwrap_or(0)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Answer now.
    Answer(Cause),
    /// Defer to the partner, and hold a copy in case it is not serving.
    Defer,
}

/// Which partner owns the ranges of the leases listed in a Request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OfferedBy {
    Me,
    Partner,
}

/// The inputs to responder selection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Selection<'a> {
    /// The relationship to which the message is addressed. This frontend is one of its partners.
    pub(crate) relationship: &'a Relationship,
    /// The other partner, if there is one.
    pub(crate) partner: Option<&'a FrontendId>,
    /// This frontend's status for the message, according to the leader.
    pub(crate) own_status: ServiceStatus,
    /// The partner's status. Unused if there is no partner.
    pub(crate) partner_status: ServiceStatus,
    /// The client's bucket.
    pub(crate) bucket: u8,
    /// Which partner owns the range of the requested address, or of a soliciting client's previous one.
    pub(crate) offered: Option<OfferedBy>,
    /// The partner made the offer during an interruption, so it is serving regardless of the store's view.
    pub(crate) offered_while_interrupted: bool,
    /// Another relay may forward the same message, and show that its line has leases.
    pub(crate) is_line_ambiguous: bool,
    pub(crate) attempt: Attempt,
}

impl<'a> Selection<'a> {
    /// The inputs to responder selection that do not depend on the message. `relay` is the datagram's source address
    /// if it was relayed.
    pub(crate) fn new(
        leases: &Leases,
        at: LinkAndServer<'a>,
        client: &[u8],
        relay: Option<u128>,
    ) -> Self {
        let relationship = at.relationship();
        let link = at.link_id();
        let partner = relationship.partner_of(leases.session().frontend());
        // In hot standby the primary owns all buckets, so skip the hash.
        let needs_bucket = relationship.buckets == BucketMode::LoadBalancing;

        Self {
            relationship,
            partner,
            own_status: leases.session().own_service(link, relay),
            partner_status: partner.map_or(ServiceStatus::HEALTHY, |partner| {
                leases.session().service_of(partner, link, relay)
            }),
            bucket: if needs_bucket {
                at.topology.bucket_key(at.server).bucket(client)
            } else {
                0
            },
            offered: None,
            offered_while_interrupted: false,
            is_line_ambiguous: false,
            attempt: Attempt::default(),
        }
    }
}

/// Decides whether this frontend answers. Checks the cases without a choice, then the preferred responder, then the
/// reasons to take over.
///
/// Limitation: this uses the partner's status when the message is read, not when it arrived. If the partner restarts
/// in between, the message is deferred to a process that never received it, and the client must retransmit.
pub(crate) fn decide(selection: &Selection<'_>) -> Decision {
    if selection.partner.is_none() {
        return Decision::Answer(Cause::Standalone);
    }
    if selection.relationship.answering == Answering::Any {
        return Decision::Answer(Cause::Any);
    }
    if selection.offered_while_interrupted {
        return Decision::Defer;
    }

    if let Some(cause) = preference(selection) {
        Decision::Answer(cause)
    } else if selection.attempt.is_late(selection.relationship) {
        Decision::Answer(Cause::Elapsed)
    } else if selection.attempt.was_seen_before() {
        Decision::Answer(Cause::Retransmitted)
    } else {
        Decision::Defer
    }
}

/// Whether this frontend is the preferred responder, and so the one to initiate contact with a client. Unlike
/// [`decide`], selects only one partner even with `answering = "any"`.
pub(crate) fn is_preferred(selection: &Selection<'_>) -> bool {
    selection.partner.is_none() || preference(selection).is_some()
}

/// Why this frontend is the preferred responder; `None` if the partner is.
///
/// A partner that is down is never preferred. Next, if only one partner sees the relay or serves the link, it wins,
/// because the other does not receive the message. Then a frontend that is itself marked down defers. Otherwise the
/// default rule applies.
fn preference(selection: &Selection<'_>) -> Option<Cause> {
    let own_status = selection.own_status;
    let partner_status = selection.partner_status;
    let default_preference = default_preference(selection);

    if !partner_status.is_live {
        return default_preference.or(Some(Cause::PartnerDown));
    }

    match (own_status.sees_relay, partner_status.sees_relay) {
        (true, false) => return default_preference.or(Some(Cause::RelayUnseen)),
        (false, true) => return None,
        _ => {}
    }

    match (own_status.is_link_up, partner_status.is_link_up) {
        (true, false) => default_preference.or(Some(Cause::PartnerLinkDown)),
        (false, true) => None,
        _ if !own_status.is_live => None,
        _ => default_preference,
    }
}

/// Why this frontend is preferred when both partners are healthy; `None` if the partner is.
fn default_preference(selection: &Selection<'_>) -> Option<Cause> {
    match selection.offered {
        Some(OfferedBy::Me) => Some(Cause::RangeOwner),
        // If the partner that offered the address is not live, the bucket decides.
        Some(OfferedBy::Partner) if selection.partner_status.is_live => None,
        _ => (Some(bucket_owner(selection.relationship, selection.bucket)) != selection.partner)
            .then_some(Cause::Bucket),
    }
}

/// The partner to which a bucket is assigned.
fn bucket_owner(relationship: &Relationship, bucket: u8) -> &FrontendId {
    match (relationship.buckets, &relationship.secondary) {
        (BucketMode::LoadBalancing, Some(secondary)) if bucket & 1 == 1 => secondary,
        _ => &relationship.primary,
    }
}

/// A message that this frontend answers now.
#[derive(Clone, Copy)]
pub(crate) struct Claim<'t> {
    pub(crate) at: LinkAndServer<'t>,
    /// Identifies copies of the same message.
    pub(crate) key: u64,
    pub(crate) attempt: Attempt,
    /// Why this frontend answers; `None` if that was decided before the message was held.
    pub(crate) cause: Option<Cause>,
    /// The partner should already have answered.
    pub(crate) went_unanswered: bool,
    /// The partner chooses the client's new leases.
    pub(crate) partner_assigns: bool,
}
