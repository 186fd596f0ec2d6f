//! Cross-checks server messages against an independent decoder, dhcproto.
//!
//! Leasehold's servers and clients share a codec, so a bug in it could go unnoticed on both sides. Messages that
//! dhcproto 0.15 mishandles are skipped: those with options that it splits incorrectly, and those with misplaced
//! nested options, on which it recurses without limit.

use dhcproto::v6::{self, DhcpOption, DhcpOptions, MessageType, OptionCode};
use dhcproto::{Decodable, Decoder};
use leasehold_frontend_core::codec::ia::{IaKind, IaLease};
use leasehold_frontend_core::codec::options::Options;
use leasehold_frontend_core::codec::reply::{ServerIa, ServerMessage, ServerMessageKind, Status};
use leasehold_frontend_core::codec::wire::opt;

/// Options that dhcproto may misparse at any nesting level.
const MISPARSED: [u16; 7] = [
    opt::RELAY_MESSAGE,
    opt::AUTH,
    opt::USER_CLASS,
    opt::VENDOR_CLASS,
    opt::VENDOR_OPTS,
    opt::NTP_SERVER,
    opt::CLIENT_ARCH_TYPE,
];
const IAS: [u16; 3] = [opt::IA_NA, opt::IA_TA, opt::IA_PD];
const LEASES: [u16; 2] = [opt::IA_ADDR, opt::IA_PREFIX];

/// Whether to check the response with this sequence number. Checking all of a long run would slow the generator. The
/// interval is prime, so that it does not always fall on one message type.
pub(crate) fn is_sampled(response: u64) -> bool {
    response <= 10_000 || response.is_multiple_of(61)
}

/// Whether dhcproto decodes the same message. Returns `true` for skipped messages.
pub(crate) fn agrees(bytes: &[u8], message: &ServerMessage<'_>) -> bool {
    if !is_comparable(message) {
        return true;
    }

    let kind = match message.kind {
        ServerMessageKind::Advertise => MessageType::Advertise,
        ServerMessageKind::Reply => MessageType::Reply,
        // dhcproto does not support this type.
        ServerMessageKind::AddrRegReply => return true,
    };
    let Ok(other) = v6::Message::decode(&mut Decoder::new(bytes)) else {
        return false;
    };

    let options = other.opts();
    let duid = |code| match options.get(code) {
        Some(DhcpOption::ClientId(duid) | DhcpOption::ServerId(duid)) => Some(duid.as_slice()),
        _ => None,
    };
    let is_ia = |option: &&DhcpOption| matches!(option, DhcpOption::IANA(_) | DhcpOption::IAPD(_));
    other.msg_type() == kind
        && other.xid() == message.transaction_id.0
        && duid(OptionCode::ClientId) == message.client_id
        && duid(OptionCode::ServerId) == message.server_id
        && options.get(OptionCode::RapidCommit).is_some() == message.rapid_commit
        && status(options) == message.status.map(|status| status.code)
        && options.iter().filter(is_ia).count() == message.ias.len()
        && message
            .ias
            .iter()
            .all(|ia| options.iter().any(|option| is_same_ia(option, ia)))
}

fn is_comparable(message: &ServerMessage<'_>) -> bool {
    let leases = |ia: &ServerIa<'_>| {
        ia.leases()
            .all(|lease| is_supported(lease.options, &[&IAS, &LEASES]))
    };
    is_supported(message.options, &[&LEASES])
        && message
            .ias
            .iter()
            .all(|ia| is_supported(ia.options, &[&IAS]) && leases(ia))
}

/// Whether dhcproto parses all these options correctly. `misplaced` lists the codes that are invalid at this level.
fn is_supported(options: Options<'_>, misplaced: &[&[u16]]) -> bool {
    options.into_iter().all(|option| {
        let is_status_truncated = option.code == opt::STATUS_CODE && option.data.len() < 2;
        !is_status_truncated
            && !MISPARSED.contains(&option.code)
            && !misplaced.iter().any(|codes| codes.contains(&option.code))
    })
}

fn status(options: &DhcpOptions) -> Option<u16> {
    match options.get(OptionCode::StatusCode) {
        Some(DhcpOption::StatusCode(status)) => Some(status.status.into()),
        _ => None,
    }
}

fn is_same_ia(option: &DhcpOption, ia: &ServerIa<'_>) -> bool {
    let (kind, iaid, t1, t2, options) = match option {
        DhcpOption::IANA(other) => (IaKind::Na, other.id, other.t1, other.t2, &other.opts),
        DhcpOption::IAPD(other) => (IaKind::Pd, other.id, other.t1, other.t2, &other.opts),
        _ => return false,
    };

    let is_lease =
        |option: &&DhcpOption| matches!(option, DhcpOption::IAAddr(_) | DhcpOption::IAPrefix(_));
    (kind, iaid, t1, t2) == (ia.kind, ia.iaid, ia.timers.t1_secs, ia.timers.t2_secs)
        && status(options) == ia.status.map(|status| status.code)
        && options.iter().filter(is_lease).count() == ia.leases().count()
        && ia
            .leases()
            .all(|lease| options.iter().any(|option| is_same_lease(option, &lease)))
}

fn is_same_lease(option: &DhcpOption, lease: &IaLease<'_>) -> bool {
    let (address, len_bits, preferred, valid, options) = match option {
        DhcpOption::IAAddr(other) => (
            other.addr,
            128,
            other.preferred_life,
            other.valid_life,
            &other.opts,
        ),
        DhcpOption::IAPrefix(other) => (
            other.prefix_ip,
            other.prefix_len,
            other.preferred_lifetime,
            other.valid_lifetime,
            &other.opts,
        ),
        _ => return false,
    };
    (address.to_bits(), len_bits, preferred, valid)
        == (
            lease.bits,
            lease.len_bits,
            lease.preferred_secs,
            lease.valid_secs,
        )
        && status(options) == lease.status().map(|status: Status<'_>| status.code)
}

#[cfg(test)]
mod tests {
    use leasehold_frontend_core::codec::encode::Writer;
    use leasehold_frontend_core::codec::ia::{LeaseTimes, Timers};
    use leasehold_frontend_core::codec::message::TransactionId;
    use leasehold_frontend_core::codec::wire::msg;

    use super::*;

    fn reply() -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut out = Writer::new(&mut bytes, 1232);
        out.message(msg::REPLY, TransactionId([1, 2, 3])).unwrap();
        out.option(opt::CLIENT_ID, &[0, 3, 0, 1]).unwrap();
        out.option(opt::SERVER_ID, &[0, 3, 0, 2]).unwrap();
        out.begin_ia(
            IaKind::Na,
            7,
            Timers {
                t1_secs: 10,
                t2_secs: 20,
            },
        )
        .unwrap();
        out.ia_address(
            1 << 64,
            LeaseTimes {
                preferred_secs: 30,
                valid_secs: 40,
            },
        )
        .unwrap();
        out.ia_address(
            2 << 64,
            LeaseTimes {
                preferred_secs: 0,
                valid_secs: 0,
            },
        )
        .unwrap();
        out.end_option().unwrap();
        out.begin_ia(IaKind::Pd, 7, Timers::default()).unwrap();
        out.status_code(6, "none").unwrap();
        out.end_option().unwrap();
        bytes
    }

    #[test]
    fn decoders_agree_only_on_identical_messages() {
        let bytes = reply();
        let message = ServerMessage::decode(&bytes).unwrap();
        assert!(agrees(&bytes, &message));
        // Changing any byte outside the status text must be detected.
        let text = bytes.len() - "none".len();
        for at in 0..text {
            let mut other = bytes.clone();
            other[at] ^= 1;
            assert!(!agrees(&other, &message), "byte {at}");
        }
    }

    #[test]
    fn skips_messages_that_dhcproto_misparses() {
        let mut bytes = reply();
        // Vendor options of enterprise 9 with a code that means something else in DHCPv6.
        bytes.extend([0, 17, 0, 9, 0, 0, 0, 9, 0, 5, 0, 1, 1]);
        let message = ServerMessage::decode(&bytes).unwrap();
        assert!(agrees(&bytes, &message));
    }
}
