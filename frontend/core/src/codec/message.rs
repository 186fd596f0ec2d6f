//! Single-pass decoding of client messages (RFC 9915 §8, §16, §21).
//!
//! The first instance of a singleton option wins (SV-109), as does the first IA with a given IAID (SV-110).
//! Duplicates are counted and ignored. The result borrows from the input and does not allocate for up to four IAs.
//! Per-type rules are checked in `validate`.
//!
//! Invariant: every option fits its container, and every option that is used has a legal length (SV-111). Trailing
//! bytes are ignored unless they start an option that is used.

use smallvec::SmallVec;

use super::discard::Discard;
use super::ia::{Ia, IaKind, RegistrationOption, read_ia};
use super::option_lengths::check_client_option;
use super::options::{OptionBudget, Options, Oro, RawOption, take_option};
use super::wire::{IAS_MAX, msg, opt};

/// The client message types that this server handles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum MessageKind {
    Solicit,
    Request,
    Confirm,
    Renew,
    Rebind,
    Release,
    Decline,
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

    /// Parses a message type. For any other type, returns the reason to discard it (SV-108,
    /// tests/requirements.md#messages-that-are-discarded).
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

    /// The stable snake_case name used in metrics and logs.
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

/// Matches an answer to its request. Copied unchanged (SV-201).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TransactionId(pub [u8; 3]);

/// A well-formed client message. The lengths of duplicate and ignored options are validated too.
#[derive(Clone, Debug)]
pub struct ClientMessage<'a> {
    pub kind: MessageKind,
    pub transaction_id: TransactionId,
    /// Opaque DUID of 3..=130 bytes (SV-106).
    pub client_id: Option<&'a [u8]>,
    /// Opaque DUID of 3..=130 bytes.
    pub server_id: Option<&'a [u8]>,
    /// Elapsed Time. 0 if absent; saturates at 0xffff.
    pub elapsed_centisecs: u16,
    /// Option Request. Empty if absent.
    pub oro: Oro<'a>,
    /// Whether the client accepts a Reply to its Solicit.
    pub rapid_commit: bool,
    /// Whether the client accepts Reconfigure.
    pub reconfigure_accept: bool,
    /// Whether `options` includes Client FQDN.
    pub has_fqdn: bool,
    /// The IAs in wire order: at most [`IAS_MAX`], unique by (kind, IAID). IA_TA is omitted (V-01); use
    /// [`ClientMessage::temporary_ias`] for RFC 8415 compatibility.
    pub ias: SmallVec<Ia<'a>, 4>,
    /// The address in an Addr-reg-inform, if the message has exactly one.
    pub registration: Option<RegistrationOption<'a>>,
    /// The number of duplicate singleton options ignored (SV-109).
    pub repeated_options: u16,
    /// The number of IAs ignored because of a duplicate (kind, IAID) (SV-110).
    pub repeated_iaids: u16,
    /// All options as received, including those without a field here (User Class, Vendor Class, Client FQDN, …),
    /// whose contents are not validated. Use `options.first(code)` for singletons.
    pub options: Options<'a>,
}

impl<'a> ClientMessage<'a> {
    pub(super) fn decode(bytes: &'a [u8], budget: &mut OptionBudget) -> Result<Self, Discard> {
        let (&kind, rest) = bytes.split_first().ok_or(Discard::TruncatedHeader)?;
        let kind = MessageKind::from_wire(kind)?;
        let (transaction_id, body) = rest
            .split_first_chunk::<3>()
            .ok_or(Discard::TruncatedHeader)?;

        let mut message = ClientMessage {
            kind,
            transaction_id: TransactionId(*transaction_id),
            client_id: None,
            server_id: None,
            elapsed_centisecs: 0,
            oro: Oro::default(),
            rapid_commit: false,
            reconfigure_accept: false,
            has_fqdn: false,
            ias: SmallVec::new(),
            registration: None,
            repeated_options: 0,
            repeated_iaids: 0,
            options: Options::default(),
        };

        // One bit for each singleton option code that has appeared.
        let mut singletons_seen: u128 = 0;
        let mut address_count = 0;
        let mut rest = body;
        loop {
            let option = match take_option(&mut rest, budget) {
                Ok(Some(option)) => option,
                Ok(None) => break,
                // Some versions of dhcpcd send trailing garbage.
                Err(Discard::TruncatedOption) if !starts_known_option(rest) => break,
                Err(reason) => return Err(reason),
            };
            check_client_option(option)?;

            match option.code {
                opt::IA_NA => message.add_ia(IaKind::Na, option.data, budget)?,
                opt::IA_PD => message.add_ia(IaKind::Pd, option.data, budget)?,
                opt::IA_ADDR if kind == MessageKind::AddrRegInform => {
                    address_count += 1;
                    let registration = RegistrationOption::read(option.data, budget)?;

                    // With several addresses, none is kept, so that `validate` rejects the message.
                    message.registration = if address_count == 1 {
                        Some(registration)
                    } else {
                        None
                    };
                }
                code if is_singleton(code) => {
                    let bit = 1u128 << (code & 127);
                    if singletons_seen & bit == 0 {
                        singletons_seen |= bit;
                        message.set_singleton(option)?;
                    } else {
                        message.repeated_options = message.repeated_options.saturating_add(1);
                    }
                }
                _ => {}
            }
        }

        message.options = Options::new_unchecked(&body[..body.len() - rest.len()]);
        Ok(message)
    }

    /// Elapsed Time in milliseconds. Saturates at 655.35 s.
    pub fn elapsed_ms(&self) -> u32 {
        u32::from(self.elapsed_centisecs) * 10
    }

    /// The IAs of one kind, in wire order.
    pub fn ias_of(&self, kind: IaKind) -> impl Iterator<Item = &Ia<'a>> {
        self.ias.iter().filter(move |ia| ia.kind == kind)
    }

    fn set_singleton(&mut self, option: RawOption<'a>) -> Result<(), Discard> {
        match option.code {
            opt::CLIENT_ID => self.client_id = Some(option.data),
            opt::SERVER_ID => self.server_id = Some(option.data),
            opt::ORO => self.oro = Oro::read(option.data)?,
            opt::RAPID_COMMIT => self.rapid_commit = true,
            opt::RECONF_ACCEPT => self.reconfigure_accept = true,
            opt::CLIENT_FQDN => self.has_fqdn = true,
            opt::ELAPSED_TIME => {
                let bytes = option
                    .data
                    .first_chunk::<2>()
                    .ok_or(Discard::BadOptionLength)?;
                self.elapsed_centisecs = u16::from_be_bytes(*bytes);
            }
            _ => {}
        }
        Ok(())
    }

    fn add_ia(
        &mut self,
        kind: IaKind,
        data: &'a [u8],
        budget: &mut OptionBudget,
    ) -> Result<(), Discard> {
        let parts = read_ia(kind, data, budget)?;

        if self
            .ias
            .iter()
            .any(|ia| ia.kind == kind && ia.iaid == parts.iaid)
        {
            self.repeated_iaids = self.repeated_iaids.saturating_add(1);
        } else if self.ias.len() == IAS_MAX {
            return Err(Discard::TooManyIas);
        } else {
            self.ias.push(Ia {
                kind,
                iaid: parts.iaid,
                options: parts.options,
            });
        }
        Ok(())
    }
}

/// Whether duplicates of this option in a client message are ignored and counted (SV-109).
///
/// Only known options can be singletons, and all their codes are below 128.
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

/// Whether `bytes` is a truncated instance of an option that the server uses.
fn starts_known_option(bytes: &[u8]) -> bool {
    let Some(&[high, low, _, _]) = bytes.first_chunk() else {
        return false;
    };

    let code = u16::from_be_bytes([high, low]);
    is_singleton(code)
        || matches!(
            code,
            opt::IA_NA | opt::IA_PD | opt::IA_ADDR | opt::VENDOR_CLASS | opt::VENDOR_OPTS
        )
}
