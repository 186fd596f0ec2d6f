//! Encodes leasequery responses (LQ-04, LQ-05, LQ-07; RFC 5007 §4.4, RFC 5460 §5.2).

use leasehold_model::options::encode_name;
use leasehold_proto::convert;
use leasehold_proto::types::{Duid, Prefix};
use leasehold_proto::v1::{self, HeldLease};

use super::query::{EPOCH_SECS, Query, Status};
use leasehold_frontend_core::codec::wire::{msg, opt};
use leasehold_frontend_core::codec::{EncodeError, LeaseTimes, RelayChain, Writer};

/// Maximum leases per Client Data option, so that it fits any message even with relay data and a name.
pub(super) const LEASES_MAX: usize = 1024;
/// Relay options that a requestor can request. The innermost relay's value wins.
const RELAY_OPTIONS: [u16; 5] = [
    opt::INTERFACE_ID,
    opt::REMOTE_ID,
    opt::SUBSCRIBER_ID,
    opt::RELAY_ID,
    opt::CLIENT_LINKLAYER_ADDR,
];

/// A response's body.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Content<'c> {
    pub(super) status: Option<Status>,
    /// The base time, in seconds since 1970.
    pub(super) unix_secs: u64,
    /// The leases of one client on one link.
    pub(super) client: &'c [HeldLease],
    /// The addresses of the links on which the client has leases.
    pub(super) links: &'c [u8],
}

/// Writes the messages that answer one query.
#[derive(Debug)]
pub(super) struct ResponseEncoder<'a> {
    pub(super) query: &'a Query<'a>,
    pub(super) server: Duid,
    pub(super) withheld: &'a [u16],
}

/// Groups adjacent leases by link and client.
pub(super) fn clients(leases: &[HeldLease]) -> impl Iterator<Item = &[HeldLease]> {
    leases
        .chunk_by(|one, other| (&one.link, &one.duid) == (&other.link, &other.duid))
        .flat_map(|all| all.chunks(LEASES_MAX))
}

/// Drops expired leases. In a query by address, drops them all unless a valid lease covers that address.
pub(super) fn retain_valid(leases: &mut Vec<HeldLease>, selection: &v1::LeaseSelection) {
    leases.retain(|lease| lease.valid_left_secs > 0);

    if let Some(v1::lease_selection::By::Address(bytes)) = &selection.by {
        let address = convert::address(bytes, "address").map(Prefix::address);
        let covers_address = |lease: &HeldLease| {
            prefix_of(lease)
                .zip(address.as_ref().ok())
                .is_some_and(|(prefix, address)| prefix.contains(*address))
        };
        if !leases.iter().any(covers_address) {
            leases.clear();
        }
    }
}

fn prefix_of(lease: &HeldLease) -> Option<Prefix> {
    convert::prefix(lease.prefix.as_ref()?).ok()
}

impl ResponseEncoder<'_> {
    pub(super) fn write(
        &self,
        kind: u8,
        content: Content<'_>,
        out: &mut Writer<'_>,
    ) -> Result<(), EncodeError> {
        out.message(kind, self.query.transaction_id)?;
        if kind == msg::LEASEQUERY_REPLY {
            out.option(opt::SERVER_ID, self.server.as_bytes())?;
            out.option(opt::CLIENT_ID, self.query.requestor)?;
        }
        if let Some((code, text)) = content.status {
            out.status_code(code, text)?;
        }
        if self.query.requests_option(opt::LQ_BASE_TIME) {
            let secs =
                u32::try_from(content.unix_secs.saturating_sub(EPOCH_SECS)).unwrap_or(u32::MAX);
            out.option(opt::LQ_BASE_TIME, &secs.to_be_bytes())?;
        }
        if !content.links.is_empty() {
            out.option(opt::LQ_CLIENT_LINK, content.links)?;
        }

        // The lease with the most recent contact provides the client's DUID, last transaction time
        // and relay data.
        let Some(latest) = content.client.iter().min_by_key(|lease| lease.silent_secs) else {
            return Ok(());
        };
        out.begin_option(opt::CLIENT_DATA)?;
        out.option(opt::CLIENT_ID, &latest.duid)?;

        for lease in content.client {
            let Some(prefix) = prefix_of(lease) else {
                continue;
            };
            let times = LeaseTimes {
                preferred_secs: lease.preferred_left_secs,
                valid_secs: lease.valid_left_secs,
            };
            match lease.kind() {
                v1::IaKind::Pd => out.ia_prefix(prefix.bits(), prefix.len_bits(), times)?,
                _ => out.ia_address(prefix.bits(), times)?,
            }
        }
        out.option(opt::CLT_TIME, &latest.silent_secs.to_be_bytes())?;

        if self.includes_option(opt::CLIENT_FQDN)
            && let Some(name) = content.client.iter().find_map(|lease| lease.name.as_ref())
            && let Ok(encoded) = encode_name(&name.fqdn)
        {
            out.option(
                opt::CLIENT_FQDN,
                &[&name.flags.to_be_bytes()[3..], &encoded].concat(),
            )?;
        }
        if let Some(relay) = &latest.relay {
            self.write_relays(relay, out)?;
        }
        out.end_option()
    }

    fn includes_option(&self, code: u16) -> bool {
        self.query.requests_option(code) && !self.withheld.contains(&code)
    }

    fn write_relays(&self, relay: &v1::RelayData, out: &mut Writer<'_>) -> Result<(), EncodeError> {
        let Ok(chain) = RelayChain::decode_stored(&relay.relay_chain) else {
            return Ok(());
        };
        let levels = chain.levels();

        for code in RELAY_OPTIONS
            .into_iter()
            .filter(|code| self.includes_option(*code))
        {
            if let Some(data) = levels
                .iter()
                .rev()
                .find_map(|level| level.options.first(code))
            {
                out.option(code, data)?;
            }
        }

        // A stored lease may lack the relay's address.
        let source = <[u8; 16]>::try_from(&relay.source_address[..]).unwrap_or_default();
        if !self.includes_option(opt::LQ_RELAY_DATA) {
            return Ok(());
        }

        // Rebuild the nested Relay-forward messages, without the client's message and the withheld
        // options.
        out.begin_option(opt::LQ_RELAY_DATA)?;
        out.raw(&source)?;
        for (depth, level) in levels.iter().enumerate() {
            if depth > 0 {
                out.begin_option(opt::RELAY_MESSAGE)?;
            }
            out.relay_header(msg::RELAY_FORWARD, &level.header)?;
            for option in level.options.iter() {
                if option.code != opt::RELAY_MESSAGE && !self.withheld.contains(&option.code) {
                    out.option(option.code, option.data)?;
                }
            }
        }
        for _ in levels {
            out.end_option()?;
        }
        Ok(())
    }
}
