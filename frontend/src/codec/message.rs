//! Reads one client message, once, into the fields that the engine needs.
//!
//! Owns the message kinds that clients send, and the choice among repeats. The first instance of a singleton counts
//! (SV-109), and so does the first IA with an IAID (SV-110); later ones are counted and ignored. Does not judge whether
//! the message is valid for its kind (`validate`) or how it came (`relay`). Input: a client message from its type octet
//! to its end. The output borrows from it; nothing is allocated for up to four IAs. Invariant: every option fits its
//! container, and every option that is used has a legal length (SV-111). Octets after the last whole option are
//! ignored, unless they begin an option that is used. Source: RFC 9915 §8, §16, §21.

use smallvec::SmallVec;

use super::discard::Discard;
use super::ia::{Ia, IaKind, RegistrationOption, read_ia};
use super::options::{OptionBudget, Options, Oro, RawOption, take_option};
use super::validate::check_client_option;
use super::wire::{IAS_MAX, msg, opt};

/// The kinds of message that clients send and this server serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum MessageKind {
    /// Looks for servers.
    Solicit,
    /// Asks one server for leases.
    Request,
    /// Asks whether addresses still fit the link.
    Confirm,
    /// Extends leases at their server.
    Renew,
    /// Extends leases at any server.
    Rebind,
    /// Gives leases back.
    Release,
    /// Says that addresses are in use by somebody else.
    Decline,
    /// Asks for configuration without leases.
    InformationRequest,
    /// Registers an address that the client chose itself (RFC 9686).
    AddrRegInform,
}

impl MessageKind {
    /// Every kind, in index order.
    pub const ALL: [MessageKind; 9] = [
        MessageKind::Solicit,
        MessageKind::Request,
        MessageKind::Confirm,
        MessageKind::Renew,
        MessageKind::Rebind,
        MessageKind::Release,
        MessageKind::Decline,
        MessageKind::InformationRequest,
        MessageKind::AddrRegInform,
    ];

    /// The kind of a message type octet.
    ///
    /// Errors: why a message of any other type is dropped (SV-108, tests/requirements.md#messages-that-are-discarded).
    pub const fn from_wire(kind: u8) -> Result<Self, Discard> {
        match kind {
            msg::SOLICIT => Ok(MessageKind::Solicit),
            msg::REQUEST => Ok(MessageKind::Request),
            msg::CONFIRM => Ok(MessageKind::Confirm),
            msg::RENEW => Ok(MessageKind::Renew),
            msg::REBIND => Ok(MessageKind::Rebind),
            msg::RELEASE => Ok(MessageKind::Release),
            msg::DECLINE => Ok(MessageKind::Decline),
            msg::INFORMATION_REQUEST => Ok(MessageKind::InformationRequest),
            msg::ADDR_REG_INFORM => Ok(MessageKind::AddrRegInform),
            msg::ADVERTISE
            | msg::REPLY
            | msg::RECONFIGURE
            | msg::RELAY_REPLY
            | msg::LEASEQUERY_REPLY
            | msg::ADDR_REG_REPLY => Err(Discard::ServerMessage),
            0 => Err(Discard::UnknownMessage),
            other if other <= msg::HIGHEST_ASSIGNED => Err(Discard::UnsupportedMessage),
            _ => Err(Discard::UnknownMessage),
        }
    }

    /// The message type octet.
    pub const fn to_wire(self) -> u8 {
        match self {
            MessageKind::Solicit => msg::SOLICIT,
            MessageKind::Request => msg::REQUEST,
            MessageKind::Confirm => msg::CONFIRM,
            MessageKind::Renew => msg::RENEW,
            MessageKind::Rebind => msg::REBIND,
            MessageKind::Release => msg::RELEASE,
            MessageKind::Decline => msg::DECLINE,
            MessageKind::InformationRequest => msg::INFORMATION_REQUEST,
            MessageKind::AddrRegInform => msg::ADDR_REG_INFORM,
        }
    }

    /// The name used in metrics and logs: snake_case, stable.
    pub const fn name(self) -> &'static str {
        match self {
            MessageKind::Solicit => "solicit",
            MessageKind::Request => "request",
            MessageKind::Confirm => "confirm",
            MessageKind::Renew => "renew",
            MessageKind::Rebind => "rebind",
            MessageKind::Release => "release",
            MessageKind::Decline => "decline",
            MessageKind::InformationRequest => "information_request",
            MessageKind::AddrRegInform => "addr_reg_inform",
        }
    }

    /// Position in [`MessageKind::ALL`].
    pub const fn index(self) -> usize {
        self as usize
    }
}

/// The number by which a client matches answers to its message; three octets, copied unchanged (SV-201).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TransactionId(pub [u8; 3]);

/// A client message with a valid structure. The lengths of repeated and ignored options were checked too.
#[derive(Clone, Debug)]
pub struct ClientMessage<'a> {
    /// What the client wants.
    pub kind: MessageKind,
    /// Copied into the answer.
    pub transaction_id: TransactionId,
    /// The client's DUID, opaque, 3..=130 octets (SV-106).
    pub client_id: Option<&'a [u8]>,
    /// The DUID of the server to which the client sends, opaque, 3..=130 octets.
    pub server_id: Option<&'a [u8]>,
    /// How long the client has been trying, in 1/100 s. 0 if the client does not say; 0xffff means that long or
    /// longer.
    pub elapsed_centisecs: u16,
    /// Options that the client asks for; empty if it asks for none.
    pub oro: Oro<'a>,
    /// Whether the client accepts a Reply to its Solicit.
    pub rapid_commit: bool,
    /// Whether the client accepts Reconfigure.
    pub reconfigure_accept: bool,
    /// The IAs in wire order: at most [`IAS_MAX`], each (kind, IAID) once. IA_TA is left out (V-01); a server that
    /// obeys RFC 8415 calls [`ClientMessage::temporary_ias`].
    pub ias: SmallVec<[Ia<'a>; 4]>,
    /// The address in an Addr-reg-inform, if the message has exactly one.
    pub registration: Option<RegistrationOption<'a>>,
    /// Singleton options that were ignored as repeats (SV-109).
    pub repeated_options: u16,
    /// IAs that were ignored as repeats of an IAID of the same kind (SV-110).
    pub repeated_iaids: u16,
    /// All options as received. Use it for options without a field here: User Class, Vendor Class, Client FQDN, … For
    /// a singleton take the first instance: `options.first(code)`. The content of these options was not checked.
    pub options: Options<'a>,
}

impl<'a> ClientMessage<'a> {
    /// Reads one client message that fills `bytes`.
    pub(super) fn decode(bytes: &'a [u8], budget: &mut OptionBudget) -> Result<Self, Discard> {
        let (&kind, rest) = bytes.split_first().ok_or(Discard::TruncatedHeader)?;
        let kind = MessageKind::from_wire(kind)?;
        let (transaction_id, body) = rest.split_first_chunk::<3>().ok_or(Discard::TruncatedHeader)?;
        let mut message = ClientMessage {
            kind,
            transaction_id: TransactionId(*transaction_id),
            client_id: None,
            server_id: None,
            elapsed_centisecs: 0,
            oro: Oro::default(),
            rapid_commit: false,
            reconfigure_accept: false,
            ias: SmallVec::new(),
            registration: None,
            repeated_options: 0,
            repeated_iaids: 0,
            options: Options::default(),
        };
        let mut singletons_seen: u128 = 0;
        let mut addresses_told = 0;
        let mut rest = body;
        loop {
            let option = match take_option(&mut rest, budget) {
                Ok(Some(option)) => option,
                Ok(None) => break,
                // Some versions of dhcpcd send more octets than they have written.
                Err(Discard::TruncatedOption) if !begins_known_option(rest) => break,
                Err(reason) => return Err(reason),
            };
            check_client_option(option)?;
            match option.code {
                opt::IA_NA => message.take_ia(IaKind::Na, option.data, budget)?,
                opt::IA_PD => message.take_ia(IaKind::Pd, option.data, budget)?,
                opt::IA_ADDR if kind == MessageKind::AddrRegInform => {
                    addresses_told += 1;
                    let told = RegistrationOption::read(option.data, budget)?;
                    message.registration = Some(told).filter(|_| addresses_told == 1);
                }
                code if is_singleton(code) => {
                    let bit = 1u128 << (code & 127);
                    if singletons_seen & bit == 0 {
                        singletons_seen |= bit;
                        message.take_singleton(option)?;
                    } else {
                        message.repeated_options = message.repeated_options.saturating_add(1);
                    }
                }
                _ => {}
            }
        }
        message.options = Options::walked(&body[..body.len() - rest.len()]);
        Ok(message)
    }

    /// How long the client has been trying, in milliseconds; 655.35 s stands for that long or longer.
    pub fn elapsed_ms(&self) -> u32 {
        u32::from(self.elapsed_centisecs) * 10
    }

    /// The IAs of one kind, in wire order.
    pub fn ias_of(&self, kind: IaKind) -> impl Iterator<Item = &Ia<'a>> {
        self.ias.iter().filter(move |ia| ia.kind == kind)
    }

    fn take_singleton(&mut self, option: RawOption<'a>) -> Result<(), Discard> {
        match option.code {
            opt::CLIENT_ID => self.client_id = Some(option.data),
            opt::SERVER_ID => self.server_id = Some(option.data),
            opt::ORO => self.oro = Oro::read(option.data)?,
            opt::RAPID_COMMIT => self.rapid_commit = true,
            opt::RECONF_ACCEPT => self.reconfigure_accept = true,
            opt::ELAPSED_TIME => {
                let octets = option.data.first_chunk::<2>().ok_or(Discard::BadOptionLength)?;
                self.elapsed_centisecs = u16::from_be_bytes(*octets);
            }
            _ => {}
        }
        Ok(())
    }

    fn take_ia(&mut self, kind: IaKind, data: &'a [u8], budget: &mut OptionBudget) -> Result<(), Discard> {
        let parts = read_ia(kind, data, budget)?;
        if self.ias.iter().any(|ia| ia.kind == kind && ia.iaid == parts.iaid) {
            self.repeated_iaids = self.repeated_iaids.saturating_add(1);
        } else if self.ias.len() == IAS_MAX {
            return Err(Discard::TooManyIas);
        } else {
            self.ias.push(Ia { kind, iaid: parts.iaid, options: parts.options });
        }
        Ok(())
    }
}

/// Whether a repeat of this option in a client message is ignored and counted (SV-109).
///
/// Only options that are known here can be singletons. All of them have codes below 128.
const fn is_singleton(code: u16) -> bool {
    matches!(
        code,
        opt::CLIENT_ID
            | opt::SERVER_ID
            | opt::ORO
            | opt::PREFERENCE
            | opt::ELAPSED_TIME
            | opt::AUTH
            | opt::STATUS_CODE
            | opt::RAPID_COMMIT
            | opt::USER_CLASS
            | opt::RECONF_MSG
            | opt::RECONF_ACCEPT
            | opt::INFO_REFRESH_TIME
            | opt::CLIENT_FQDN
            | opt::CLIENT_ARCH_TYPE
            | opt::CLIENT_NII
            | opt::SOL_MAX_RT
            | opt::INF_MAX_RT
    )
}

/// Whether octets that are no whole option begin one that is read here.
fn begins_known_option(octets: &[u8]) -> bool {
    let Some(&[high, low, _, _]) = octets.first_chunk() else { return false };
    let code = u16::from_be_bytes([high, low]);
    is_singleton(code)
        || matches!(code, opt::IA_NA | opt::IA_PD | opt::IA_ADDR | opt::VENDOR_CLASS | opt::VENDOR_OPTS)
}
