//! Parses Leasequery and ActiveLeasequery messages (LQ-01, LQ-03; RFC 5007 §4.1, §4.2.1; RFC 5460 §5.3; RFC 7653 §6).

use leasehold_proto::v1::LeaseSelection;
use leasehold_proto::v1::lease_selection::By;

use leasehold_frontend_core::codec::options::OptionBudget;
use leasehold_frontend_core::codec::wire::{DUID_LEN_MAX, DUID_LEN_MIN, msg, opt, status};
use leasehold_frontend_core::codec::{Options, TransactionId};

/// The DHCPv6 epoch, 2000-01-01, in Unix seconds.
pub(super) const EPOCH_SECS: u64 = 946_684_800;

const BY_ADDRESS: u8 = 1;
const BY_CLIENT_ID: u8 = 2;
const BY_RELAY_ID: u8 = 3;
const BY_LINK_ADDRESS: u8 = 4;
const BY_REMOTE_ID: u8 = 5;

/// A status code and its text.
pub(super) type Status = (u16, &'static str);

#[derive(Debug)]
pub(super) struct Query<'m> {
    pub(super) transaction_id: TransactionId,
    pub(super) requestor: &'m [u8],
    pub(super) server_id: Option<&'m [u8]>,
    /// The requested leases, or the status with which to refuse the query.
    pub(super) selection: Result<LeaseSelection, Status>,
    /// The period that the requestor is interested in, if it is limited.
    pub(super) start_unix_secs: Option<u64>,
    pub(super) end_unix_secs: Option<u64>,
    /// The Option Requests at the top level and inside the query option.
    requests: [&'m [u8]; 2],
}

impl<'m> Query<'m> {
    /// Returns `None` if the message must be discarded.
    pub(super) fn parse(bytes: &'m [u8], is_on_tcp: bool) -> Option<Self> {
        let (&[kind, ref id @ ..], rest) = bytes.split_first_chunk::<4>()?;
        let mut budget = OptionBudget::new();
        let options = Options::parse(rest, &mut budget).ok()?;
        let requestor = options.first(opt::CLIENT_ID).filter(|duid| is_duid(duid))?;

        let query = options.first(opt::LQ_QUERY);
        let is_active = kind == msg::ACTIVE_LEASEQUERY && is_on_tcp;
        if !is_active && (kind != msg::LEASEQUERY || query.is_none()) {
            return None;
        }

        // The query option holds a query type, a link-address and further options.
        let parts = query.and_then(|query| {
            let ([query_type, link @ ..], rest) = query.split_first_chunk::<17>()?;
            Some((*query_type, link, Options::parse(rest, &mut budget).ok()?))
        });

        // RFC 7653 does not specify whether the times and Option Request go at the top level or inside the query.
        let both = [
            options,
            parts
                .map(|(.., query_options)| query_options)
                .unwrap_or_default(),
        ];
        let [start, end] = [opt::LQ_START_TIME, opt::LQ_END_TIME]
            .map(|code| both.iter().find_map(|options| options.first(code)));

        let selection = match parts {
            _ if [start, end].iter().flatten().any(|time| time.len() != 4) => {
                Err(malformed("a time option must be 4 bytes long"))
            }
            _ if is_active && end.is_some() => {
                Err(malformed("an active leasequery must not have an end time"))
            }
            Some((query_type, link, query_options)) => {
                selection(query_type, link, query_options, is_on_tcp)
            }
            None if query.is_some() => Err(malformed("malformed query option")),
            None => Ok(LeaseSelection::default()),
        };

        Some(Self {
            transaction_id: TransactionId(*id),
            requestor,
            server_id: options.first(opt::SERVER_ID),
            selection,
            start_unix_secs: start.and_then(parse_time),
            end_unix_secs: end.and_then(parse_time),
            requests: both.map(|options| options.first(opt::ORO).unwrap_or_default()),
        })
    }

    pub(super) fn requests_option(&self, code: u16) -> bool {
        self.requests
            .iter()
            .any(|codes| codes.as_chunks::<2>().0.contains(&code.to_be_bytes()))
    }
}

/// Converts a time option, which counts from the DHCPv6 epoch, to Unix seconds.
fn parse_time(data: &[u8]) -> Option<u64> {
    let secs = u32::from_be_bytes(data.try_into().ok()?);
    Some(u64::from(secs) + EPOCH_SECS)
}

fn is_duid(bytes: &[u8]) -> bool {
    (DUID_LEN_MIN..=DUID_LEN_MAX).contains(&bytes.len())
}

fn malformed(reason: &'static str) -> Status {
    (status::MALFORMED_QUERY, reason)
}

fn selection(
    query_type: u8,
    link: &[u8; 16],
    query_options: Options<'_>,
    is_on_tcp: bool,
) -> Result<LeaseSelection, Status> {
    let link_address = if *link == [0; 16] {
        Vec::new()
    } else {
        link.to_vec()
    };
    let required = |code, is_valid: fn(&[u8]) -> bool, reason| {
        query_options
            .first(code)
            .filter(|data| is_valid(data))
            .map(<[u8]>::to_vec)
            .ok_or(malformed(reason))
    };

    let by = match query_type {
        BY_ADDRESS => {
            let option = required(
                opt::IA_ADDR,
                |data| data.len() >= 24,
                "missing or invalid IA Address",
            )?;
            Some(By::Address(option[..16].to_vec()))
        }
        BY_CLIENT_ID => Some(By::Duid(required(
            opt::CLIENT_ID,
            is_duid,
            "missing or invalid Client ID in the query",
        )?)),
        BY_RELAY_ID..=BY_REMOTE_ID if !is_on_tcp => {
            return Err((status::NOT_ALLOWED, "this query type requires TCP"));
        }
        BY_RELAY_ID => Some(By::RelayId(required(
            opt::RELAY_ID,
            |data| !data.is_empty(),
            "missing or empty Relay-Id",
        )?)),
        BY_LINK_ADDRESS if link_address.is_empty() => {
            return Err(malformed("missing link-address"));
        }
        BY_LINK_ADDRESS => None,
        BY_REMOTE_ID => Some(By::RemoteId(required(
            opt::REMOTE_ID,
            |data| data.len() >= 4,
            "missing or invalid Remote-Id",
        )?)),
        _ => {
            return Err((
                status::UNKNOWN_QUERY_TYPE,
                "only query types 1 to 5 are supported",
            ));
        }
    };

    Ok(LeaseSelection {
        by,
        link_address,
        only_prefixes: false,
    })
}
