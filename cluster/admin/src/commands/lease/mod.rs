//! `leasehold lease`: shows, reserves, frees or quarantines one lease.

pub(super) mod quarantine;
pub(crate) mod view;

use std::net::Ipv6Addr;

use clap::Subcommand;
use leasehold_client::StoreAccess;
use leasehold_client::lease::reserve;
use leasehold_client::selectors::{parse_lease, parse_with_length};
use leasehold_common::exit::Failure;
use leasehold_proto::v1;

use crate::confirm;
use crate::options::GlobalOptions;
use quarantine::QuarantineAction;
use view::LeaseRow;

#[derive(Debug, Subcommand)]
pub(crate) enum LeaseAction {
    #[command(flatten)]
    Quarantine(QuarantineAction),
    /// Reserve an active lease for its client.
    ///
    /// The client keeps its address or prefix. If it already has a host reservation, the lease is added to that.
    Reserve {
        /// Leased address or delegated prefix.
        #[arg(value_parser = parse_lease)]
        address: Ipv6Addr,
        /// Name of a new reservation [default: derived from the client's name or DUID].
        #[arg(long)]
        name: Option<String>,
    },
    /// Forcibly free a lease (risks a duplicate assignment).
    ///
    /// Ends the lease as if its client had released it. Use this for a lease that would otherwise never
    /// become free, such as an infinite lease known to a frontend that is permanently lost.
    ///
    /// If the client is still using the address, the address may be assigned twice. `lease end` does not have
    /// this risk.
    Free {
        /// Leased address or delegated prefix.
        #[arg(value_parser = parse_with_length)]
        address: (Ipv6Addr, u32),
        /// Confirm that no client is using the address (required without a terminal).
        #[arg(long)]
        i_made_sure: bool,
    },
}

pub(super) async fn show(
    global: &GlobalOptions,
    access: &StoreAccess,
    address: Option<Ipv6Addr>,
) -> Result<String, Failure> {
    let address = address.unwrap_or(Ipv6Addr::UNSPECIFIED);
    let request = v1::FindLeaseRequest {
        stale: global.stale,
        address: address.octets().to_vec(),
    };
    let response = access
        .call(async |mut store| store.find_lease(request.clone()).await)
        .await?;
    global.render(&LeaseRow::new(&response), |lease| {
        view::format_details(lease, global.wide)
    })
}

pub(super) async fn run_reserve(
    global: &GlobalOptions,
    access: &StoreAccess,
    address: Ipv6Addr,
    name: Option<String>,
) -> Result<String, Failure> {
    let request = v1::FindLeaseRequest {
        stale: false,
        address: address.octets().to_vec(),
    };
    let lease = access
        .call(async |mut store| store.find_lease(request.clone()).await)
        .await?;
    let (name, response) = reserve(access, lease, name).await?;
    super::hosts::change::report(global, access, name, response).await
}

pub(super) async fn free(
    global: &GlobalOptions,
    access: &StoreAccess,
    (address, prefix_length): (Ipv6Addr, u32),
    i_made_sure: bool,
) -> Result<String, Failure> {
    if !i_made_sure {
        let effect = format!("free {address} for assignment to another client");
        let risk = format!(
            "If a client is still using {address}, the address may be assigned twice. Make sure that \
             it is not in use"
        );
        confirm::safety_override(&global.store, &effect, &risk)?;
    }
    let request = v1::FreeLeaseRequest {
        address: address.octets().to_vec(),
        prefix_length,
    };
    let response = access
        .call(async |mut store| store.free_lease(request.clone()).await)
        .await?;
    global.render(&LeaseRow::new(&response), |lease| {
        view::format_details(lease, global.wide)
    })
}
