//! `leasehold lease end`, `quarantine` and `unquarantine`.

use std::net::Ipv6Addr;

use clap::Subcommand;
use leasehold_client::StoreAccess;
use leasehold_client::lease::{end, parse_quarantine_ms, quarantine, unquarantine};
use leasehold_client::selectors::parse_lease;
use leasehold_common::exit::Failure;

use super::render;
use crate::options::GlobalOptions;

#[derive(Debug, Subcommand)]
pub(crate) enum QuarantineAction {
    /// End a lease.
    ///
    /// The client is assigned a different lease at its next Renew. The address is not reassigned until the
    /// old lease's lifetime has expired, but its DNS records and route are removed immediately.
    End {
        /// Leased address or delegated prefix.
        #[arg(value_parser = parse_lease)]
        address: Ipv6Addr,
    },
    /// End a lease and keep its address out of use for a time.
    Quarantine {
        /// Leased address or delegated prefix.
        #[arg(value_parser = parse_lease)]
        address: Ipv6Addr,
        /// Length of the quarantine, such as 7d, or `ever` [default: the pool's decline_quarantine].
        #[arg(long = "for", value_name = "DURATION", value_parser = parse_quarantine_ms)]
        for_ms: Option<u64>,
    },
    /// Release a quarantined or declined address from quarantine.
    ///
    /// Unless its client declined it, the address stays quarantined until the old lease has expired.
    Unquarantine {
        /// Leased address or delegated prefix.
        #[arg(value_parser = parse_lease)]
        address: Ipv6Addr,
    },
}

pub(crate) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    action: &QuarantineAction,
) -> Result<String, Failure> {
    let info = match *action {
        QuarantineAction::End { address } => end(access, address).await?,
        QuarantineAction::Quarantine { address, for_ms } => {
            quarantine(access, address, for_ms).await?
        }
        QuarantineAction::Unquarantine { address } => unquarantine(access, address).await?,
    };
    render(global, &info)
}
