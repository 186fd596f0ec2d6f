//! The validated cluster-wide network configuration (FO-113): links, pools, relationships and options.
//!
//! [`Network::from_wire`] validates any configuration, and [`Network::accept`] adds stricter rules for new ones.
//! Errors identify the item and field, so that the CLI can point to the line in the file.
//!
//! A stored network has explicit values throughout: [`fill_defaults`] supplies them and [`check_complete`] verifies
//! them. [`auto::expand`] turns an `[auto]` section into concrete relationships. [`keys`] describes the network
//! file's keys.

pub mod auto;
mod check;
mod clients;
mod defaults;
mod hosts;
mod indexes;
pub mod keys;
mod limits;
pub mod names;
mod options;

pub use crate::v1::{Answering, BucketMode, ClientField};
pub(crate) use check::option_values;
pub use check::{Item, NetworkError, stored_pool};
pub use clients::{Class, ClientTest, LinkSelector};
pub use defaults::{check_complete, complete, fill_defaults, fill_implicit_defaults};
pub use hosts::FixedTerms;
pub use limits::Limits;
pub use options::{OptionValue, Options};

use crate::host::Host;
use crate::lifetimes::Timing;
use crate::pool::Pool;
use crate::types::{Duid, FrontendId, LinkId, PoolId, Prefix, RelationshipId};
use crate::v1;
use indexes::Indexes;
use std::sync::Arc;

/// A validated configuration. Links, pools and relationships are in file order.
#[derive(Debug, Clone, PartialEq)]
pub struct Network {
    /// Incremented for each applied configuration. 0 if never applied.
    pub version: u64,
    /// All links, at least one.
    pub links: Vec<Link>,
    pub pools: Vec<Pool>,
    pub relationships: Vec<Relationship>,
    /// Options for every link.
    pub options: Options,
    /// Client classes. Their order decides precedence for options and lifetimes.
    pub classes: Vec<Class>,
    /// Host reservations from the network file. The store may have others.
    pub hosts: Vec<Arc<Host>>,
    /// Sources from which Relay-forwards are accepted; empty: all (SEC-04).
    pub relays: Vec<Prefix>,
    /// Codes of options that relays may supply to clients (SV-176), sorted.
    pub relay_supplied: Vec<u16>,
    /// Whether IA_TA and unicast are answered as in RFC 8415 (SV-135).
    pub legacy: bool,
    /// Maximum IPv6 packet size that options may fill. Identifiers, status codes and leases may exceed it (SV-113).
    pub answer_bytes: u16,
    /// Inputs to the R4 safety margin.
    pub timing: Timing,
    /// Set if the store creates the relationships, in which case unassigned pools have relationship id 0. Always
    /// `None` in the expanded network that frontends receive.
    pub auto: Option<Auto>,
    indexes: Indexes,
    wire: v1::Network,
}

impl Eq for Network {}

/// The frontends among which the store chooses partners.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Auto {
    /// The listed frontends, drained ones included.
    pub frontends: Vec<FrontendId>,
    /// Number of shards per pool. Each shard belongs to one logical server.
    pub shards: u32,
}

/// A network segment with clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    pub id: LinkId,
    pub name: String,
    /// On-link prefixes. They decide which link a client is on (SV-152, SV-154), and whether an address is right for
    /// that link (SV-321).
    pub prefixes: Vec<Prefix>,
    /// Whether Rapid Commit is answered (SV-302).
    pub rapid_commit: bool,
    /// Options of this link. They take precedence over the global ones (OP-05).
    pub options: Options,
    /// Matched against relay data when no link-address identifies the link (SV-153).
    pub selectors: Vec<LinkSelector>,
    /// Names of the classes whose members are served here; empty: all clients are.
    pub classes: Vec<String>,
    /// Resource limits for this link's clients.
    pub limits: Limits,
    /// Whether clients that accept Reconfigure are given a key (SV-307, SV-401).
    pub reconfigure: bool,
    /// Whether a Solicit without Reconfigure Accept gets no answer (SV-301).
    pub require_reconfigure_accept: bool,
    /// Whether clients may register self-generated addresses (RFC 9686).
    pub register_addresses: bool,
    /// Whether other DHCPv6 servers serve this link too. Then a lease that is unknown here may be theirs (SV-343).
    pub other_servers: bool,
    /// Client naming policy. If `None`, only host reservations receive names.
    pub names: Option<Arc<names::Names>>,
}

impl Link {
    /// Whether an address is outside all on-link prefixes. Always false for delegated prefixes, and on a link without
    /// configured prefixes.
    #[must_use]
    #[inline]
    pub fn is_off_link(&self, prefix: Prefix) -> bool {
        prefix.is_address()
            && !self.prefixes.is_empty()
            && !self.prefixes.iter().any(|on_link| on_link.contains(prefix))
    }
}

/// One logical DHCP server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Relationship {
    pub id: RelationshipId,
    pub name: String,
    /// The server DUID that both partners use (FO-908).
    pub server_duid: Duid,
    pub primary: FrontendId,
    /// `None` for a standalone primary (FO-204, FO-213).
    pub secondary: Option<FrontendId>,
    pub pools: Vec<PoolId>,
    /// How buckets are divided.
    pub buckets: BucketMode,
    /// Which partner answers a message.
    pub answering: Answering,
    /// A partner answers for the other one if the Elapsed Time option is at least this, in milliseconds.
    pub takeover_after_ms: u32,
    /// The value of the Preference option. If it is 0, the option is not sent (SV-306).
    pub preference: u8,
}

impl Relationship {
    /// Whether a frontend is one of its partners.
    #[must_use]
    pub fn has_partner(&self, frontend: &FrontendId) -> bool {
        self.primary == *frontend || self.secondary.as_ref() == Some(frontend)
    }

    /// The partner of `frontend`, if any.
    #[must_use]
    pub fn partner_of(&self, frontend: &FrontendId) -> Option<&FrontendId> {
        if self.primary == *frontend {
            self.secondary.as_ref()
        } else if self.secondary.as_ref() == Some(frontend) {
            Some(&self.primary)
        } else {
            None
        }
    }
}

impl Network {
    /// Validates a configuration. Items with id 0 are numbered by position, so a file can be checked before it is
    /// applied.
    ///
    /// # Errors
    /// Returns every inconsistency, in item order.
    pub fn from_wire(wire: &v1::Network) -> Result<Self, Vec<NetworkError>> {
        check::check(wire)
    }

    /// Validates a proposed configuration and returns every error.
    ///
    /// This is stricter than [`Self::from_wire`]: a release may reject new input that earlier releases accepted, but
    /// must keep running a configuration that is already active.
    pub fn accept(wire: &v1::Network) -> Result<Self, Vec<NetworkError>> {
        check::check_new(wire)
    }

    /// Warns about options that clients ignore and expressions that can never match.
    #[must_use]
    pub fn warnings(&self) -> Vec<NetworkError> {
        check::warnings(self)
    }

    /// The Protobuf form, as sent and stored.
    #[must_use]
    pub fn to_wire(&self) -> &v1::Network {
        &self.wire
    }

    #[must_use]
    pub fn link(&self, id: LinkId) -> Option<&Link> {
        self.links.get(*self.indexes.links.get(&id)?)
    }

    #[must_use]
    pub fn pool(&self, id: PoolId) -> Option<&Pool> {
        self.pools.get(*self.indexes.pools.get(&id)?)
    }

    #[must_use]
    pub fn relationship(&self, id: RelationshipId) -> Option<&Relationship> {
        self.relationships.get(*self.indexes.relationships.get(&id)?)
    }
}
