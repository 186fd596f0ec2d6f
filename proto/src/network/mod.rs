//! The one network configuration (FO-113), checked: links, pools, relationships, options.
//!
//! [`Network::from_wire`] checks a network and refuses an inconsistent one. Its errors name the item and the field. So
//! the command line can show the line of the file, and the store can refuse by itself. [`Network::accept`] is stricter,
//! and is for newly written networks. [`fill_defaults`] writes all defaults out, so that a stored network has every
//! value. [`check_complete`] refuses a network without some value. A network as written may leave relationships to the
//! store, and [`auto::expand`] makes it concrete. [`keys`] lists the keys of the network file. Nothing here reads
//! files.

pub mod auto;
mod check;
mod clients;
mod defaults;
mod hosts;
pub mod keys;
mod limits;
pub mod names;
mod options;
mod positions;

pub use crate::v1::{Answering, BucketMode, ClientField};
pub(crate) use check::option_values;
pub use check::{Item, NetworkError, stored_pool};
pub use clients::{Class, ClientTest, LinkSelector};
pub use defaults::{check_complete, complete, fill_defaults, spell_out};
pub use hosts::FixedTerms;
pub use limits::Limits;
pub use options::{OptionValue, Options};

use crate::host::Host;
use crate::lifetimes::Timing;
use crate::pool::Pool;
use crate::v1;
use crate::words::{Duid, FrontendId, LinkId, PoolId, Prefix, RelationshipId};
use positions::Positions;
use std::sync::Arc;

/// A checked configuration. Links, pools and relationships stand in the order of the file.
#[derive(Debug, Clone, PartialEq)]
pub struct Network {
    /// The version, which grows by one with each configuration that is applied. 0: never applied.
    pub version: u64,
    /// All links, at least one.
    pub links: Vec<Link>,
    /// All pools.
    pub pools: Vec<Pool>,
    /// All relationships.
    pub relationships: Vec<Relationship>,
    /// Options for every link.
    pub options: Options,
    /// Classes of clients. If several classes set an option or a lifetime, the order decides.
    pub classes: Vec<Class>,
    /// Single clients. The store has more, which are not part of the network.
    pub hosts: Vec<Arc<Host>>,
    /// Sources from which Relay-forwards are accepted; empty: all (SEC-04).
    pub relays: Vec<Prefix>,
    /// Codes of options that relays may supply to clients (SV-176), sorted.
    pub relay_supplied: Vec<u16>,
    /// Whether IA_TA and unicast are answered as in RFC 8415 (SV-135).
    pub legacy: bool,
    /// The longest IPv6 packet that options may fill, in octets. Identifiers, status and leases may need more (SV-113).
    pub answer_octets: u16,
    /// R4's allowances.
    pub timing: Timing,
    /// Set in a network as written that leaves relationships to the store. Its pools without a relationship have
    /// relationship number 0. A concrete network, as frontends get it, has no `auto`.
    pub auto: Option<Auto>,
    positions: Positions,
    wire: v1::Network,
}

impl Eq for Network {}

/// The frontends among which the store chooses partners.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Auto {
    /// The listed frontends, drained ones included.
    pub frontends: Vec<FrontendId>,
    /// The number of parts into which each pool is cut. Each part belongs to one logical server.
    pub shards: u32,
}

/// The network a client sits on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    /// Its number.
    pub id: LinkId,
    /// Its name.
    pub name: String,
    /// On-link prefixes. They decide which link a client is on (SV-152, SV-154), and whether an address is right for
    /// that link (SV-321).
    pub prefixes: Vec<Prefix>,
    /// Whether Rapid Commit is answered (SV-302).
    pub rapid_commit: bool,
    /// Options of this link. They take precedence over the global ones (OP-05).
    pub options: Options,
    /// Selectors for this link, which are compared with what relays say. They are used if no link-address decides
    /// (SV-153).
    pub selectors: Vec<LinkSelector>,
    /// Names of the classes whose members are served here; empty: all clients are.
    pub classes: Vec<String>,
    /// Limits on the cost of this link's clients.
    pub limits: Limits,
    /// Whether clients that accept Reconfigure are given a key (SV-307, SV-401).
    pub reconfigure: bool,
    /// Whether a Solicit without Reconfigure Accept gets no answer (SV-301).
    pub require_reconfigure_accept: bool,
    /// Whether clients may register addresses of their own (RFC 9686).
    pub register_addresses: bool,
    /// Whether other DHCPv6 servers serve this link too. Then a lease that is unknown here may be theirs (SV-343).
    pub other_servers: bool,
    /// Which names its clients are told. `None`: only hosts are told one.
    pub names: Option<Arc<names::Names>>,
}

impl Link {
    /// Whether an address lies outside all on-link prefixes. Delegated prefixes are never wrong in this sense, and
    /// nothing is on a link without configured prefixes.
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
    /// Its number.
    pub id: RelationshipId,
    /// Its name.
    pub name: String,
    /// The server DUID that both partners use (FO-908).
    pub server_duid: Duid,
    /// The primary.
    pub primary: FrontendId,
    /// The secondary. None: the primary stands alone (FO-204, FO-213).
    pub secondary: Option<FrontendId>,
    /// Its pools.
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

    /// The other partner of a partner, if there is one.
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
    /// Checks a configuration that came from a file, a command or a disk. An item without a number (0) gets its place
    /// as its number. This makes it possible to check a file that was never applied.
    ///
    /// # Errors
    /// Every inconsistency found, in the order of the items.
    pub fn from_wire(wire: &v1::Network) -> Result<Self, Vec<NetworkError>> {
        check::check(wire)
    }

    /// Checks a configuration that somebody wants to put in force. It has to keep more rules than one that is in force
    /// already: later releases may refuse what earlier ones accepted, but must go on with it where it is in force.
    ///
    /// # Errors
    /// Every inconsistency found.
    pub fn accept(wire: &v1::Network) -> Result<Self, Vec<NetworkError>> {
        check::check_new(wire)
    }

    /// Warnings for the author of the configuration: options that clients ignore, and tests that never hold.
    #[must_use]
    pub fn warnings(&self) -> Vec<NetworkError> {
        check::warnings(self)
    }

    /// The Protobuf form, for the network and the disk.
    #[must_use]
    pub fn to_wire(&self) -> &v1::Network {
        &self.wire
    }

    /// A link by number.
    #[must_use]
    pub fn link(&self, id: LinkId) -> Option<&Link> {
        self.links.get(*self.positions.links.get(&id)?)
    }

    /// A pool generation by number.
    #[must_use]
    pub fn pool(&self, id: PoolId) -> Option<&Pool> {
        self.pools.get(*self.positions.pools.get(&id)?)
    }

    /// A relationship by number.
    #[must_use]
    pub fn relationship(&self, id: RelationshipId) -> Option<&Relationship> {
        self.relationships.get(*self.positions.relationships.get(&id)?)
    }
}
