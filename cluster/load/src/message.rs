//! Client messages and DUIDs for the load generator (RFC 9915 §11.3, §18.2, §21).

use dhcproto::v6::{
    self, DhcpOption, DhcpOptions, IAAddr, IANA, IAPD, IAPrefix, MessageType, ORO, OptionCode,
};
use dhcproto::{Encodable, Encoder};
use leasehold_frontend_core::codec::encode::{EncodeError, Writer};
use leasehold_frontend_core::codec::ia::IaKind;
use leasehold_frontend_core::codec::message::{MessageKind, TransactionId};
use leasehold_frontend_core::codec::wire::opt;
use leasehold_proto::types::Prefix;

use crate::oracle::ClientNumber;

/// Length of a generated DUID, in bytes.
pub const DUID_LEN: usize = 14;

/// DUID-EN with the enterprise number for documentation (RFC 5612), so that no real client has the same DUID.
const DUID_PREFIX: [u8; 6] = [0, 2, 0, 0, 0x7e, 0xd9];

/// Maximum message length in bytes, including the relay encapsulation.
pub const MESSAGE_LEN_MAX: usize = 1_232;

/// A generated DUID-EN, containing the run number and the client number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientDuid([u8; DUID_LEN]);

impl ClientDuid {
    #[must_use]
    pub fn new(run: u32, client: ClientNumber) -> Self {
        let mut bytes = [0; DUID_LEN];
        bytes[..6].copy_from_slice(&DUID_PREFIX);
        bytes[6..10].copy_from_slice(&run.to_be_bytes());
        bytes[10..].copy_from_slice(&client.to_be_bytes());
        Self(bytes)
    }

    /// Extracts the client number, if the DUID belongs to this run.
    #[must_use]
    pub fn client_of(run: u32, duid: &[u8]) -> Option<ClientNumber> {
        let number = duid.get(10..).and_then(|bytes| bytes.try_into().ok()).map(u32::from_be_bytes)?;
        (Self::new(run, number).0 == duid).then_some(number)
    }

    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct OutgoingIa<'a> {
    pub(crate) kind: IaKind,
    pub(crate) iaid: u32,
    pub(crate) leases: &'a [Prefix],
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Message<'a> {
    pub(crate) kind: MessageKind,
    pub(crate) transaction: TransactionId,
    pub(crate) client: &'a ClientDuid,
    pub(crate) server: Option<&'a [u8]>,
    pub(crate) elapsed_centisecs: u16,
    pub(crate) rapid_commit: bool,
}

/// Writes a message with dhcproto, so that our servers are tested with another implementation's encoding.
pub(crate) fn write<'a>(
    out: &mut Writer<'_>,
    message: &Message<'_>,
    ias: impl Iterator<Item = OutgoingIa<'a>>,
) -> Result<(), EncodeError> {
    let mut options = vec![
        DhcpOption::ClientId(message.client.as_bytes().to_vec()),
        // In hundredths of a second, although dhcproto's documentation says milliseconds.
        DhcpOption::ElapsedTime(message.elapsed_centisecs),
    ];
    options.extend(message.server.map(|server| DhcpOption::ServerId(server.to_vec())));
    let requested: &[u16] = match message.kind {
        MessageKind::Solicit | MessageKind::Request => &[opt::DNS_SERVERS, opt::DOMAIN_LIST, opt::SOL_MAX_RT],
        MessageKind::Renew | MessageKind::Rebind => &[opt::DNS_SERVERS, opt::DOMAIN_LIST],
        _ => &[],
    };
    if !requested.is_empty() {
        options
            .push(DhcpOption::ORO(ORO { opts: requested.iter().copied().map(OptionCode::from).collect() }));
    }
    options.extend(message.rapid_commit.then_some(DhcpOption::RapidCommit));
    options.extend(ias.map(ia_option));
    let kind = MessageType::from(message.kind.to_wire());
    let mut written = v6::Message::new_with_id(kind, message.transaction.0);
    written.set_opts(options.into_iter().collect());
    let mut bytes = Vec::with_capacity(256);
    let too_long = |_| EncodeError::MessageTooLong { limit_bytes: MESSAGE_LEN_MAX };
    written.encode(&mut Encoder::new(&mut bytes)).map_err(too_long)?;
    out.raw(&bytes)
}

/// Builds an IA option. All times are 0, so the server chooses them.
fn ia_option(ia: OutgoingIa<'_>) -> DhcpOption {
    let (id, t1, t2) = (ia.iaid, 0, 0);
    let none = DhcpOptions::new;
    let addresses = ia.leases.iter().map(|lease| {
        DhcpOption::IAAddr(IAAddr { addr: lease.ip(), preferred_life: 0, valid_life: 0, opts: none() })
    });
    let prefixes = ia.leases.iter().map(|lease| {
        DhcpOption::IAPrefix(IAPrefix {
            preferred_lifetime: 0,
            valid_lifetime: 0,
            prefix_len: lease.len_bits(),
            prefix_ip: lease.ip(),
            opts: none(),
        })
    });
    match ia.kind {
        IaKind::Na => DhcpOption::IANA(IANA { id, t1, t2, opts: addresses.collect() }),
        IaKind::Pd => DhcpOption::IAPD(IAPD { id, t1, t2, opts: prefixes.collect() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duid_identifies_client_only_within_its_run() {
        let duid = ClientDuid::new(7, 123_456);
        assert_eq!(ClientDuid::client_of(7, duid.as_bytes()), Some(123_456));
        assert_eq!(ClientDuid::client_of(8, duid.as_bytes()), None);
        assert_eq!(ClientDuid::client_of(7, &[0; 14]), None);
        assert_eq!(ClientDuid::client_of(7, &[0; 3]), None);
    }
}
