//! Decoding of server messages and Relay-replies (RFC 9915 §18.2.10, §21).
//!
//! The simulation, tests and load generator use this to check servers; it plays no part in answering clients. Leases
//! and IAs are returned exactly as sent, including host bits and duplicates. Because the input comes from the
//! network, the codec's usual limits apply.

use smallvec::SmallVec;

use super::discard::Discard;
use super::ia::{IaKind, IaLease, Leases, Timers, read_ia};
use super::message::TransactionId;
use super::options::{OptionBudget, Options, take_option};
use super::relay::RelayHeader;
use super::wire::{IAS_MAX, RELAY_LEVELS_MAX, msg, opt};

/// The server message types that can be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ServerMessageKind {
    Advertise,
    Reply,
    AddrRegReply,
}

/// A Status Code option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status<'a> {
    /// Usually one of [`super::wire::status`].
    pub code: u16,
    /// Human-readable message. Should be UTF-8, but is not validated.
    pub text: &'a [u8],
}

/// The first Status Code among `options`; `None` means Success (SV-206).
fn status_of<'a>(options: &Options<'a>) -> Option<Status<'a>> {
    let (code, text) = options.first(opt::STATUS_CODE)?.split_first_chunk::<2>()?;
    Some(Status {
        code: u16::from_be_bytes(*code),
        text,
    })
}

/// One IA of a server's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServerIa<'a> {
    pub kind: IaKind,
    pub iaid: u32,
    pub timers: Timers,
    /// Status of the IA; `None` means Success.
    pub status: Option<Status<'a>>,
    /// All options inside the IA.
    pub options: Options<'a>,
}

impl<'a> ServerIa<'a> {
    /// The leases in wire order, exactly as sent.
    pub fn leases(&self) -> Leases<'a> {
        Leases::as_sent(self.kind, self.options)
    }
}

impl<'a> IaLease<'a> {
    /// Status of this lease; `None` means Success.
    pub fn status(&self) -> Option<Status<'a>> {
        status_of(&self.options)
    }
}

/// An Advertise, a Reply or an Addr-reg-reply.
#[derive(Clone, Debug)]
pub struct ServerMessage<'a> {
    pub kind: ServerMessageKind,
    pub transaction_id: TransactionId,
    pub client_id: Option<&'a [u8]>,
    pub server_id: Option<&'a [u8]>,
    /// Preference; absent means 0.
    pub preference: Option<u8>,
    /// Whether the Reply answers a Solicit by Rapid Commit.
    pub rapid_commit: bool,
    /// Status of the whole message; `None` means Success.
    pub status: Option<Status<'a>>,
    /// The IAs in wire order, at most [`IAS_MAX`]. Duplicates are kept so that tests can detect them.
    pub ias: SmallVec<ServerIa<'a>, 4>,
    /// All options as received.
    pub options: Options<'a>,
}

impl<'a> ServerMessage<'a> {
    /// Decodes a server message. Unwrap any Relay-reply first.
    ///
    /// Fails if the message is malformed, has another type or exceeds a limit in [`super::wire`].
    pub fn decode(bytes: &'a [u8]) -> Result<Self, Discard> {
        let (&[kind, x0, x1, x2], body) = bytes
            .split_first_chunk::<4>()
            .ok_or(Discard::TruncatedHeader)?;
        let kind = match kind {
            msg::ADVERTISE => ServerMessageKind::Advertise,
            msg::REPLY => ServerMessageKind::Reply,
            msg::ADDR_REG_REPLY => ServerMessageKind::AddrRegReply,
            _ => return Err(Discard::UnsupportedMessage),
        };

        let mut budget = OptionBudget::new();
        let mut ias: SmallVec<ServerIa<'a>, 4> = SmallVec::new();
        let mut rest = body;
        while let Some(option) = take_option(&mut rest, &mut budget)? {
            let kind = match option.code {
                opt::IA_NA => IaKind::Na,
                opt::IA_PD => IaKind::Pd,
                opt::PREFERENCE if option.data.len() != 1 => return Err(Discard::BadOptionLength),
                opt::STATUS_CODE if option.data.len() < 2 => return Err(Discard::BadOptionLength),
                _ => continue,
            };

            if ias.len() == IAS_MAX {
                return Err(Discard::TooManyIas);
            }
            let parts = read_ia(kind, option.data, &mut budget)?;
            ias.push(ServerIa {
                kind,
                iaid: parts.iaid,
                timers: parts.timers,
                status: status_of(&parts.options),
                options: parts.options,
            });
        }

        let options = Options::new_unchecked(body);
        Ok(ServerMessage {
            kind,
            transaction_id: TransactionId([x0, x1, x2]),
            client_id: options.first(opt::CLIENT_ID),
            server_id: options.first(opt::SERVER_ID),
            preference: options
                .first(opt::PREFERENCE)
                .and_then(|data| data.first().copied()),
            rapid_commit: options.first(opt::RAPID_COMMIT).is_some(),
            status: status_of(&options),
            ias,
            options,
        })
    }
}

/// One Relay-reply level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplyLevel<'a> {
    pub header: RelayHeader,
    /// All options of the level, its Relay Message included.
    pub options: Options<'a>,
}

/// A Relay-reply, unwrapped down to the message for the client.
#[derive(Clone, Debug)]
pub struct RelayReply<'a> {
    /// The levels, outermost first: at least one, at most [`RELAY_LEVELS_MAX`].
    pub levels: SmallVec<ReplyLevel<'a>, 2>,
    /// The message for the client; see [`ServerMessage::decode`].
    pub payload: &'a [u8],
}

/// Unwraps all levels of a Relay-reply.
///
/// Fails if the message is malformed, has another type or exceeds a limit in [`super::wire`].
pub fn unwrap_relay_reply(bytes: &[u8]) -> Result<RelayReply<'_>, Discard> {
    let &first = bytes.first().ok_or(Discard::TruncatedHeader)?;
    if first != msg::RELAY_REPLY {
        return Err(Discard::UnsupportedMessage);
    }

    let mut budget = OptionBudget::new();
    let mut reply = RelayReply {
        levels: SmallVec::new(),
        payload: bytes,
    };
    while reply.payload.first() == Some(&msg::RELAY_REPLY) {
        if reply.levels.len() == RELAY_LEVELS_MAX {
            return Err(Discard::RelayTooDeep);
        }

        let (header, body) = RelayHeader::split(reply.payload).ok_or(Discard::TruncatedHeader)?;
        let options = Options::parse(body, &mut budget)?;
        reply.payload = options
            .first(opt::RELAY_MESSAGE)
            .ok_or(Discard::RelayWithoutMessage)?;
        reply.levels.push(ReplyLevel { header, options });
    }

    Ok(reply)
}
