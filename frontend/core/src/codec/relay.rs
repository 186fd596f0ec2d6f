//! Relay-forward decoding (RFC 9915 §9, §19; RFC 4994; RFC 6939; RFC 8357).
//!
//! Levels are unwrapped iteratively, outermost first, up to a limit (SV-175). This yields the addresses and options
//! needed to select a link and to answer. The hop-count is copied unchecked, because relays enforce its limit.
//!
//! dhcproto 0.15 parses every Relay Message as another relay level, which garbles a relayed Solicit. It also leaves
//! options 37, 38, 53, 79 and 135 unparsed.

use std::net::Ipv6Addr;

use smallvec::SmallVec;

use super::discard::Discard;
use super::options::{OptionBudget, Options, Oro, take_option};
use super::wire::{RELAY_HEADER_LEN, RELAY_LEVELS_MAX, SERVER_PORT, msg, opt};

/// The hardware type at the start of a Client Link-Layer Address option, in bytes.
const HARDWARE_TYPE_LEN: usize = 2;
/// The enterprise number at the start of a Remote-Id, in bytes.
const REMOTE_ID_LEN_MIN: usize = 4;

/// The fixed part of a relay message without its type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RelayHeader {
    /// The number of relays before this one. Copied into the answer.
    pub hop_count: u8,
    /// An address on the client's link; `::` means "look at another level" (SV-152).
    pub link_address: Ipv6Addr,
    /// Where this level's message came from: the client at the innermost level, else another relay.
    pub peer_address: Ipv6Addr,
}

impl RelayHeader {
    /// Like [`Self::split`], but returns only the header.
    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        Self::split(bytes).map(|(header, _)| header)
    }

    /// Splits a relay message into its header and options, without checking the type. Returns `None` if the header is
    /// truncated.
    pub(super) fn split(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (header, body) = bytes.split_at_checked(RELAY_HEADER_LEN)?;
        let (&hop_count, addresses) = header.get(1..)?.split_first()?;
        let (link_address, rest) = addresses.split_first_chunk::<16>()?;
        let peer_address = rest.first_chunk::<16>()?;

        let header = RelayHeader {
            hop_count,
            link_address: Ipv6Addr::from(*link_address),
            peer_address: Ipv6Addr::from(*peer_address),
        };
        Some((header, body))
    }
}

/// One Relay-forward level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RelayLevel<'a> {
    pub header: RelayHeader,
    /// Interface-Id, opaque; copied into the answer (SV-172).
    pub interface_id: Option<&'a [u8]>,
    /// Relay Source Port: 0, or the downstream relay's port. Copied into the answer (SV-173).
    pub relay_source_port: Option<u16>,
    /// The options to echo to the relay (SV-174). Empty if absent.
    pub echo_request: Oro<'a>,
    /// Remote-Id, including its enterprise number. At least 4 bytes.
    pub remote_id: Option<&'a [u8]>,
    /// Subscriber-Id, opaque.
    pub subscriber_id: Option<&'a [u8]>,
    /// DUID of the relay, opaque.
    pub relay_id: Option<&'a [u8]>,
    /// Options that the relay supplies for the client (RFC 6422); empty if there are none.
    pub supplied: Options<'a>,
    /// All options of the level as received, its Relay Message included.
    pub options: Options<'a>,
}

/// The Relay-forward levels around one client message: at least one, at most [`RELAY_LEVELS_MAX`].
#[derive(Clone, Debug)]
pub struct RelayChain<'a> {
    levels: SmallVec<RelayLevel<'a>, 2>,
    client_link_layer: Option<&'a [u8]>,
    payload: &'a [u8],
    repeated_options: u16,
}

impl<'a> RelayChain<'a> {
    /// Unwraps all levels of a datagram that begins with a Relay-forward.
    pub fn decode(bytes: &'a [u8], budget: &mut OptionBudget) -> Result<Self, Discard> {
        let mut chain = Self::new(bytes);
        while chain.has_level()? {
            chain.payload = chain
                .unwrap_level(budget)?
                .ok_or(Discard::RelayWithoutMessage)?;
        }
        Ok(chain)
    }

    /// Decodes a chain stored in a lease record, whose innermost level has no Relay Message (RFC 5007 §4.1.2.4).
    pub fn decode_stored(bytes: &'a [u8]) -> Result<Self, Discard> {
        let mut budget = OptionBudget::new();
        let mut chain = Self::new(bytes);
        while chain.has_level()? {
            chain.payload = chain.unwrap_level(&mut budget)?.unwrap_or_default();
        }

        if chain.levels.is_empty() {
            Err(Discard::RelayWithoutMessage)
        } else {
            Ok(chain)
        }
    }

    /// A chain with no levels unwrapped yet.
    fn new(payload: &'a [u8]) -> Self {
        Self {
            levels: SmallVec::new(),
            client_link_layer: None,
            payload,
            repeated_options: 0,
        }
    }

    /// Whether the payload is another relay level.
    fn has_level(&self) -> Result<bool, Discard> {
        let is_level = self.payload.first() == Some(&msg::RELAY_FORWARD);
        if is_level && self.levels.len() == RELAY_LEVELS_MAX {
            return Err(Discard::RelayTooDeep);
        }
        Ok(is_level)
    }

    /// Parses the level at the start of `payload` and returns its Relay Message.
    fn unwrap_level(&mut self, budget: &mut OptionBudget) -> Result<Option<&'a [u8]>, Discard> {
        let (header, body) = RelayHeader::split(self.payload).ok_or(Discard::TruncatedHeader)?;
        let mut level = RelayLevel {
            header,
            interface_id: None,
            relay_source_port: None,
            echo_request: Oro::default(),
            remote_id: None,
            subscriber_id: None,
            relay_id: None,
            supplied: Options::default(),
            options: Options::new_unchecked(body),
        };

        // Option 79 is valid only at the innermost level (SV-156), so each level overwrites the outer value.
        let mut client_link_layer = None;
        let mut payload = None;
        let mut echo_request = None;
        let mut supplied = None;
        let mut rest = body;
        while let Some(option) = take_option(&mut rest, budget)? {
            let data = option.data;
            let repeated = match option.code {
                opt::RELAY_MESSAGE => keep_first(&mut payload, data),
                opt::INTERFACE_ID => keep_first(&mut level.interface_id, data),
                opt::SUBSCRIBER_ID => keep_first(&mut level.subscriber_id, data),
                opt::RELAY_ID => keep_first(&mut level.relay_id, data),
                // A malformed option that only describes the client counts as absent.
                opt::REMOTE_ID if data.len() < REMOTE_ID_LEN_MIN => false,
                opt::REMOTE_ID => keep_first(&mut level.remote_id, data),
                opt::CLIENT_LINKLAYER_ADDR if data.len() < HARDWARE_TYPE_LEN => false,
                opt::CLIENT_LINKLAYER_ADDR => keep_first(&mut client_link_layer, data),
                opt::RELAY_SOURCE_PORT => {
                    let port: [u8; 2] = data.try_into().map_err(|_| Discard::BadOptionLength)?;
                    keep_first(&mut level.relay_source_port, u16::from_be_bytes(port))
                }
                opt::RSOO => keep_first(&mut supplied, Options::parse(data, budget)?),
                opt::ECHO_REQUEST => keep_first(&mut echo_request, Oro::read(data)?),
                _ => false,
            };
            self.repeated_options = self.repeated_options.saturating_add(u16::from(repeated));
        }

        level.echo_request = echo_request.unwrap_or_default();
        level.supplied = supplied.unwrap_or_default();
        self.client_link_layer = client_link_layer;
        self.levels.push(level);
        Ok(payload)
    }

    /// The levels, outermost (nearest the server) first; never empty.
    pub fn levels(&self) -> &[RelayLevel<'a>] {
        &self.levels
    }

    /// The level nearest the client; its peer-address is the client's.
    pub fn innermost(&self) -> &RelayLevel<'a> {
        self.levels
            .last()
            .expect("a decoded chain has at least one level")
    }

    /// The innermost peer-address.
    pub fn client_address(&self) -> Ipv6Addr {
        self.innermost().header.peer_address
    }

    /// The level nearest the server, whose relay the answer is sent to.
    pub fn outermost(&self) -> &RelayLevel<'a> {
        self.levels
            .first()
            .expect("a decoded chain has at least one level")
    }

    /// The innermost level whose link-address is not `::`. That address identifies the client's link (SV-152).
    pub fn link_level(&self) -> Option<&RelayLevel<'a>> {
        self.levels
            .iter()
            .rev()
            .find(|level| !level.header.link_address.is_unspecified())
    }

    /// Client Link-Layer Address of the innermost level: hardware type(2), address (SV-156).
    pub const fn client_link_layer(&self) -> Option<&'a [u8]> {
        self.client_link_layer
    }

    /// The client message inside all levels, as received.
    pub const fn payload(&self) -> &'a [u8] {
        self.payload
    }

    /// The number of duplicate singleton options ignored across all levels (SV-109).
    pub(crate) const fn repeated_options(&self) -> u16 {
        self.repeated_options
    }

    /// The Relay-reply's destination port: the packet's source port if the outermost level has a Relay Source Port
    /// option, otherwise 547 (SV-103, RFC 8357 §5.2).
    pub fn reply_port(&self, packet_source_port: u16) -> u16 {
        if self.outermost().relay_source_port.is_some() {
            packet_source_port
        } else {
            SERVER_PORT
        }
    }
}

/// Sets `slot` if it is empty. Returns whether `value` was a duplicate.
fn keep_first<T>(slot: &mut Option<T>, value: T) -> bool {
    if slot.is_some() {
        return true;
    }
    *slot = Some(value);
    false
}
