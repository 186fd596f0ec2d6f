//! `leasehold leases`: shows, reserves, frees or quarantines one lease.

pub(super) mod quarantine;
pub(crate) mod view;

use std::net::Ipv6Addr;

use clap::Subcommand;
use leasehold_client::StoreAccess;
use leasehold_client::lease::reserve;
use leasehold_client::selectors::{parse_lease, parse_with_length};
use leasehold_common::exit::Failure;
use leasehold_proto::v1;
use leasehold_store_formats::lease::ClientLease;

use super::leases::{self, LeaseFilter};
use crate::confirm;
use crate::options::{CommandKind, GlobalOptions};
use quarantine::QuarantineAction;

#[derive(Debug, Subcommand)]
pub(crate) enum LeaseAction {
    /// List leases (the default).
    List(LeaseFilter),
    /// Show one lease.
    Show {
        /// Leased address, delegated prefix, or any address within a delegated prefix.
        #[arg(value_parser = parse_lease)]
        address: Ipv6Addr,
    },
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

impl LeaseAction {
    pub(super) fn kind(&self) -> CommandKind {
        match self {
            Self::List(_) => CommandKind::List,
            Self::Show { .. } => CommandKind::Show,
            _ => CommandKind::Mutation,
        }
    }
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    action: &LeaseAction,
) -> Result<String, Failure> {
    match action {
        LeaseAction::List(filter) => leases::run(global, access, filter).await,
        LeaseAction::Show { address } => show(global, access, Some(*address)).await,
        LeaseAction::Quarantine(action) => quarantine::run(global, access, action).await,
        LeaseAction::Reserve { address, name } => {
            run_reserve(global, access, *address, name.clone()).await
        }
        LeaseAction::Free {
            address,
            i_made_sure,
        } => {
            let (address, prefix_length) = *address;
            free(global, access, address, prefix_length, *i_made_sure).await
        }
    }
}

fn render(global: &GlobalOptions, info: &v1::LeaseInfo) -> Result<String, Failure> {
    global.render(&ClientLease::from(info), |_| {
        view::format_details(info, global.wide)
    })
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
    render(global, &response)
}

async fn run_reserve(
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

async fn free(
    global: &GlobalOptions,
    access: &StoreAccess,
    address: Ipv6Addr,
    prefix_length: u32,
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
    render(global, &response)
}
