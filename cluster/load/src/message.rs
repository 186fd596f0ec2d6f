//! Client messages and DUIDs for the load generator (RFC 9915 §11.3, §18.2, §21).

use leasehold_frontend_core::codec::encode::{EncodeError, Writer};
use leasehold_frontend_core::codec::ia::{IaKind, LeaseTimes, Timers};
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
        let number = duid
            .get(10..)
            .and_then(|bytes| bytes.try_into().ok())
            .map(u32::from_be_bytes)?;
        (Self::new(run, number).0 == duid).then_some(number)
    }

    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct OutgoingIa<L> {
    pub(crate) kind: IaKind,
    pub(crate) iaid: u32,
    pub(crate) leases: L,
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

/// Writes a message. All times in it are 0, so the server chooses them.
pub(crate) fn write<L: IntoIterator<Item = Prefix>>(
    out: &mut Writer<'_>,
    message: &Message<'_>,
    ias: impl IntoIterator<Item = OutgoingIa<L>>,
) -> Result<(), EncodeError> {
    out.message(message.kind.to_wire(), message.transaction)?;
    out.option(opt::CLIENT_ID, message.client.as_bytes())?;
    if let Some(server) = message.server {
        out.option(opt::SERVER_ID, server)?;
    }

    let times = LeaseTimes {
        preferred_secs: 0,
        valid_secs: 0,
    };
    for ia in ias {
        out.begin_ia(
            ia.kind,
            ia.iaid,
            Timers {
                t1_secs: 0,
                t2_secs: 0,
            },
        )?;
        for lease in ia.leases {
            match ia.kind {
                IaKind::Na => out.ia_address(lease.bits(), times)?,
                IaKind::Pd => out.ia_prefix(lease.bits(), lease.len_bits(), times)?,
            }
        }
        out.end_option()?;
    }

    let requested: &[u16] = match message.kind {
        MessageKind::Solicit | MessageKind::Request => {
            &[opt::DNS_SERVERS, opt::DOMAIN_LIST, opt::SOL_MAX_RT]
        }
        MessageKind::Renew | MessageKind::Rebind => &[opt::DNS_SERVERS, opt::DOMAIN_LIST],
        _ => &[],
    };
    if !requested.is_empty() {
        out.code_list(opt::ORO, requested)?;
    }
    out.option_u16(opt::ELAPSED_TIME, message.elapsed_centisecs)?;
    if message.rapid_commit {
        out.option(opt::RAPID_COMMIT, &[])?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use dhcproto::Decodable as _;
    use dhcproto::v6::{self, DhcpOption, DhcpOptions, IAAddr, IANA, IAPD, IAPrefix, ORO};

    /// Our servers share the codec, so they would not notice its mistakes.
    #[test]
    fn another_implementation_reads_the_same_message() {
        let client = ClientDuid::new(1, 2);
        let prefix = "2001:db8:f00::/56".parse::<Prefix>().unwrap();
        let message = Message {
            kind: MessageKind::Renew,
            transaction: TransactionId([1, 2, 3]),
            client: &client,
            server: Some(b"server"),
            elapsed_centisecs: 300,
            rapid_commit: true,
        };
        let ias = [(IaKind::Na, Prefix::address(7)), (IaKind::Pd, prefix)];
        let ias = ias.map(|(kind, lease)| OutgoingIa {
            kind,
            iaid: 9,
            leases: [lease],
        });
        let mut bytes = Vec::new();
        write(&mut Writer::new(&mut bytes, MESSAGE_LEN_MAX), &message, ias).unwrap();

        let one = |option| DhcpOptions::from_iter([option]);
        let address = IAAddr {
            addr: 7.into(),
            preferred_life: 0,
            valid_life: 0,
            opts: DhcpOptions::new(),
        };
        let prefix = IAPrefix {
            preferred_lifetime: 0,
            valid_lifetime: 0,
            prefix_len: 56,
            prefix_ip: prefix.ip(),
            opts: DhcpOptions::new(),
        };
        let mut expected = v6::Message::new_with_id(v6::MessageType::Renew, [1, 2, 3]);
        expected.set_opts(DhcpOptions::from_iter([
            DhcpOption::ClientId(client.as_bytes().to_vec()),
            DhcpOption::ServerId(b"server".to_vec()),
            DhcpOption::IANA(IANA {
                id: 9,
                t1: 0,
                t2: 0,
                opts: one(DhcpOption::IAAddr(address)),
            }),
            DhcpOption::IAPD(IAPD {
                id: 9,
                t1: 0,
                t2: 0,
                opts: one(DhcpOption::IAPrefix(prefix)),
            }),
            DhcpOption::ORO(ORO {
                opts: vec![23.into(), 24.into()],
            }),
            DhcpOption::ElapsedTime(300),
            DhcpOption::RapidCommit,
        ]));
        assert_eq!(v6::Message::from_bytes(&bytes).unwrap(), expected);
    }

    #[test]
    fn duid_identifies_client_only_within_its_run() {
        let duid = ClientDuid::new(7, 123_456);
        assert_eq!(ClientDuid::client_of(7, duid.as_bytes()), Some(123_456));
        assert_eq!(ClientDuid::client_of(8, duid.as_bytes()), None);
        assert_eq!(ClientDuid::client_of(7, &[0; 14]), None);
        assert_eq!(ClientDuid::client_of(7, &[0; 3]), None);
    }
}
