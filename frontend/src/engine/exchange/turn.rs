//! Who answers a message: which logical server of the link, and which of the server's two partners
//! (docs/design/failover.md#which-partner-answers, SV-133, FO-908, RFC 7031 §4.7).
//!
//! The logical server follows from message and configuration alone. The Server ID names it if there is one. For a
//! Rebind, the pools decide in which its leases lie. Otherwise clients are spread over the relationships of the link,
//! and the other relationships join in once the client has waited.
//!
//! Between partners, [`decide`] is the one place that decides between answering now and leaving a message to the
//! partner. It depends on its arguments alone, not on leases, links or time. Both partners must compute the same
//! buckets, so the hashes are keyed by what both know: the relationship's server DUID, or a constant. Invariant
//! (FO-910): take two partners that were told the same and both hear the same message early. If at least one of them is
//! live, they do not both park the message, and only one of them decides [`Answer::Now`].

use super::context::names;
use super::pools::{LinkAt, RelationshipAt, Topology};
use crate::codec::{ClientMessage, Discard, MessageKind, RelayChain};
use crate::engine::leases::Service;
use crate::engine::{Cause, Packet};
use leasehold_proto::network::{Answering, BucketMode, Relationship};
use leasehold_proto::pool::Pool;
use leasehold_proto::words::{FrontendId, Prefix};
use siphasher::sip::SipHasher24;

/// Number of buckets. Why a power of two that fits an octet: the bucket is the low octet of the hash.
const BUCKETS: u64 = 256;
/// Key of the spread over relationships. It is a constant, since the relationships of one link share nothing else. It
/// need not be secret: a client that picks its DUID to choose a bucket chooses only its own server.
const SPREAD_KEY: (u64, u64) = (0x6c65_6173_6568_6f6c, 0x6420_7370_7265_6164);

/// The identity of a client in the choice among servers and partners: its DUID, or its address if it has sent none.
#[derive(Debug, Clone, Copy)]
pub(super) struct Speaker<'a> {
    duid: Option<&'a [u8]>,
    address: [u8; 16],
    /// The hash of its link and its octets, under a secret key.
    pub(super) hash: u64,
}

impl<'a> Speaker<'a> {
    /// Finds who sent a message. The address is the innermost peer-address, or the source of a direct message.
    /// `hash` is the one by which its leases are found.
    pub(super) fn new(
        message: &ClientMessage<'a>,
        relay: Option<&RelayChain<'_>>,
        packet: &Packet<'_>,
        hash: impl FnOnce(&[u8]) -> u64,
    ) -> Self {
        let address = relay.map_or(packet.source, |chain| chain.innermost().header.peer_address);
        let mut speaker = Self { duid: message.client_id, address: address.octets(), hash: 0 };
        speaker.hash = hash(speaker.octets());
        speaker
    }

    /// The octets that are hashed for this client.
    pub(super) fn octets(&self) -> &[u8] {
        self.duid.unwrap_or(&self.address)
    }
}

/// The relationship of this frontend to which a message is addressed.
///
/// Errors: the message is for another server, or another relationship of the link goes first.
pub(super) fn choose_server(
    topology: &Topology,
    message: &ClientMessage<'_>,
    link: LinkAt,
    speaker: &Speaker<'_>,
    is_reserved: impl Fn(Prefix) -> bool,
) -> Result<RelationshipAt, Discard> {
    if let Some(server_duid) = message.server_id {
        return topology.mine_with_duid(server_duid).ok_or(Discard::OtherServer);
    }
    let count = topology.relationships_on(link);
    if message.kind == MessageKind::Rebind && count > 1 {
        // Leases from another link do not count: the client's server on this link withdraws them.
        let is_here = |pool: &&Pool| pool.link == topology.link(link).id;
        // Nor do reserved ones, which any server may have given.
        let named = message.ias.iter().flat_map(names).filter(|prefix| !is_reserved(*prefix));
        let mut pools = named.filter_map(|prefix| topology.pool_of(prefix)).filter(is_here).peekable();
        if pools.peek().is_some() {
            // The leases show which server gave them. No other server answers this Rebind.
            return pools.find_map(|pool| topology.mine_of_pool(pool.id)).ok_or(Discard::NotOurs);
        }
    }
    let first = spread(speaker.octets(), count);
    for turn in 0..count {
        let Some(at) = topology.relationship_on(link, (first + turn) % count) else { continue };
        if topology.is_mine(at) {
            let waited = message.elapsed_ms() > topology.relationship(at).takeover_after_ms;
            return if turn == 0 || waited { Ok(at) } else { Err(Discard::NotOurs) };
        }
    }
    Err(Discard::NotOurs)
}

/// The relationship that answers the first Solicit of a client.
///
/// Limitation: this ignores existing leases. A client that solicits after its pool moved to another relationship is
/// offered a new lease, and the old one expires. Relationships do not exchange binding updates either, so a Rapid
/// Commit client whose Elapsed Time is always large gets a lease from each.
pub(super) fn first_server(topology: &Topology, link: LinkAt, client: &[u8]) -> Option<RelationshipAt> {
    topology.relationship_on(link, spread(client, topology.relationships_on(link)))
}

/// The other relationships of this frontend on a link, in the order in which they serve this client.
pub(super) fn other_servers(
    topology: &Topology,
    link: LinkAt,
    server: RelationshipAt,
) -> impl Iterator<Item = RelationshipAt> {
    let count = topology.relationships_on(link);
    let own = (0..count).position(|n| topology.relationship_on(link, n) == Some(server)).unwrap_or(0);
    let after = (1..count).filter_map(move |turn| topology.relationship_on(link, (own + turn) % count));
    after.filter(|at| topology.is_mine(*at))
}

/// Which of `count` relationships of a link serves a client first; 0 when there is at most one.
fn spread(client: &[u8], count: usize) -> usize {
    let Ok(count) = u64::try_from(count) else { return 0 };
    if count < 2 {
        return 0;
    }
    let hash = SipHasher24::new_with_keys(SPREAD_KEY.0, SPREAD_KEY.1).hash(client);
    usize::try_from(hash % count).unwrap_or(0)
}

/// Key of one relationship's buckets: the same on both partners, and stable for the life of the server DUID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::engine) struct BucketKey(u64, u64);

impl BucketKey {
    /// Derives the key from a server DUID.
    pub(in crate::engine) fn of_server(server_duid: &[u8]) -> Self {
        Self(
            SipHasher24::new_with_keys(0, 0).hash(server_duid),
            SipHasher24::new_with_keys(0, 1).hash(server_duid),
        )
    }

    /// The bucket of a client: by its DUID, or by its address when it has sent no DUID.
    pub(in crate::engine) fn bucket(self, client: &[u8]) -> u8 {
        let hash = SipHasher24::new_with_keys(self.0, self.1).hash(client) % BUCKETS;
        u8::try_from(hash).expect("a remainder of 256 fits an octet")
    }
}

/// What to do with a message of one of this frontend's relationships.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::engine) enum Answer {
    /// Answer it now.
    Now(Cause),
    /// Leave it to the partner, and keep a copy in case the partner turns out not to serve.
    Park,
}

/// Which of the two partners owns the ranges of the leases that a Request names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::engine) enum OfferedBy {
    /// This frontend.
    Me,
    /// Its partner.
    Partner,
}

/// Everything on which the decision depends.
#[derive(Debug, Clone, Copy)]
pub(in crate::engine) struct Turn<'a> {
    /// The relationship to which the message is addressed. This frontend is one of its partners.
    pub(in crate::engine) relationship: &'a Relationship,
    /// The other partner, if there is one.
    pub(in crate::engine) partner: Option<&'a FrontendId>,
    /// What the store's leader says of this frontend's service for this message.
    pub(in crate::engine) mine: Service,
    /// The same for the partner. Without a partner the value is not used.
    pub(in crate::engine) partners: Service,
    /// The client's bucket.
    pub(in crate::engine) bucket: u8,
    /// For a Request: which partner offered the requested address, if that is known.
    pub(in crate::engine) offered: Option<OfferedBy>,
    /// The partner made the offer after contact with it was lost. So it serves, whatever the store says.
    pub(in crate::engine) offered_apart: bool,
    /// The client's Elapsed Time, in milliseconds.
    pub(in crate::engine) elapsed_ms: u32,
    /// Whether the same message was left to the partner a while ago.
    pub(in crate::engine) seen_again: bool,
}

/// Decides whether this frontend answers. The order of the checks: first the cases without a choice between partners,
/// then whose turn it is, then the reasons to answer in the partner's place.
///
/// Limitation: this uses the partner's status when the message is read, not when it arrived. If the partner
/// restarts in between, the message is deferred to a process that never received it, and the client must
/// retransmit.
pub(in crate::engine) fn decide(turn: &Turn<'_>) -> Answer {
    if turn.partner.is_none() {
        return Answer::Now(Cause::Standalone);
    }
    if turn.relationship.answering == Answering::Any {
        return Answer::Now(Cause::Any);
    }
    if turn.offered_apart {
        return Answer::Park;
    }
    if let Some(cause) = my_turn(turn) {
        Answer::Now(cause)
    } else if turn.elapsed_ms > turn.relationship.takeover_after_ms {
        Answer::Now(Cause::Elapsed)
    } else if turn.seen_again {
        Answer::Now(Cause::SeenAgain)
    } else {
        Answer::Park
    }
}

/// Whether this frontend is the one to contact a client that has sent no message. It decides as [`decide`] does, but
/// with `answering = "any"` only one of the partners contacts the client.
pub(in crate::engine) fn is_mine(turn: &Turn<'_>) -> bool {
    turn.partner.is_none() || my_turn(turn).is_some()
}

/// Why it is this frontend's turn, or `None` if it is the partner's turn.
///
/// A message is never left to a partner that is not live. Next come the relay and the link: if only one partner hears
/// the relay, or only one serves the link, that one answers, since the other does not get the message at all. Then a
/// frontend that is not live itself leaves the message to its partner. If relay and link do not tell the partners
/// apart, the bucket decides.
fn my_turn(turn: &Turn<'_>) -> Option<Cause> {
    let (mine, partners) = (turn.mine, turn.partners);
    let by_rule = by_rule(turn);
    if !partners.is_live {
        return by_rule.or(Some(Cause::PartnerDown));
    }
    match (mine.hears_relay, partners.hears_relay) {
        (true, false) => return by_rule.or(Some(Cause::RelayUnheard)),
        (false, true) => return None,
        _ => {}
    }
    match (mine.is_link_up, partners.is_link_up) {
        (true, false) => by_rule.or(Some(Cause::PartnerLinkDown)),
        (false, true) => None,
        _ if !mine.is_live => None,
        _ => by_rule,
    }
}

/// Why a message is this frontend's to answer while both partners serve, or `None` if it is the partner's.
fn by_rule(turn: &Turn<'_>) -> Option<Cause> {
    match turn.offered {
        Some(OfferedBy::Me) => Some(Cause::RangeOwner),
        // If the partner that offered the address is not live, the bucket decides.
        Some(OfferedBy::Partner) if turn.partners.is_live => None,
        _ => (Some(bucket_owner(turn.relationship, turn.bucket)) != turn.partner).then_some(Cause::Bucket),
    }
}

/// The partner to which a bucket is assigned.
fn bucket_owner(relationship: &Relationship, bucket: u8) -> &FrontendId {
    match (relationship.buckets, &relationship.secondary) {
        (BucketMode::LoadBalancing, Some(secondary)) if bucket & 1 == 1 => secondary,
        _ => &relationship.primary,
    }
}
