//! The actions behind the page's buttons. Safety overrides are excluded: they require `--i-made-sure` on the command
//! line.

use std::net::Ipv6Addr;

use leasehold_admin::client::AdminError;
use leasehold_admin::commands::lease::{QuarantineAction, parse_quarantine_ms};
use leasehold_admin::commands::nodes;
use leasehold_admin::selectors::parse_duid;
use leasehold_common::bytes::hex;
use leasehold_common::exit::Failure;
use leasehold_proto::v1;
use serde::Deserialize;
use serde_json::{Value, json};

use super::client::duid_of;
use crate::server::state::Console;

#[derive(Deserialize)]
#[serde(tag = "act", rename_all = "snake_case")]
pub(crate) enum Action {
    Drain {
        frontend: String,
        on: bool,
    },
    Lead {
        node: String,
    },
    End {
        address: Ipv6Addr,
        duid: String,
    },
    /// `span` uses the syntax of `--for`; empty means the pool's default.
    Quarantine {
        address: Ipv6Addr,
        span: String,
        duid: String,
    },
    Unquarantine {
        address: Ipv6Addr,
    },
    Renew {
        duid: String,
    },
}

/// Performs the action and returns any warnings.
pub(crate) async fn perform(console: &Console, action: Action) -> Result<Value, Failure> {
    let access = &console.access;
    let warnings = match action {
        Action::Drain { frontend, on } => {
            let request = v1::DrainFrontendRequest { frontend, on };
            access.call(async |mut store| store.drain_frontend(request.clone()).await).await?.warnings
        }
        Action::Lead { node } => nodes::transfer_leadership(access, &node).await?.warnings,
        Action::End { address, duid } => {
            require_client(console, address, &duid).await?;
            change(console, QuarantineAction::End { address }).await?
        }
        Action::Quarantine { address, span, duid } => {
            require_client(console, address, &duid).await?;
            let for_ms =
                (!span.is_empty()).then(|| parse_quarantine_ms(&span)).transpose().map_err(Failure::usage)?;
            change(console, QuarantineAction::Quarantine { address, for_ms }).await?
        }
        Action::Unquarantine { address } => {
            change(console, QuarantineAction::Unquarantine { address }).await?
        }
        Action::Renew { duid } => {
            let whom = v1::reconfigure_request::Whom::Duid(
                parse_duid(&duid).map_err(Failure::usage)?.as_bytes().to_vec(),
            );
            let request =
                v1::ReconfigureRequest { whom: Some(whom), message: v1::ReconfigureMessage::Renew.into() };
            let response = access.call(async |mut store| store.reconfigure(request.clone()).await).await?;
            Vec::from_iter(
                (response.leases == 0)
                    .then(|| "The client has no lease for which it accepted Reconfigure.".to_owned()),
            )
        }
    };
    Ok(json!({ "warnings": warnings }))
}

/// Fails if the address has been assigned to another client since the page was loaded.
async fn require_client(console: &Console, address: Ipv6Addr, duid: &str) -> Result<(), Failure> {
    let request = v1::FindLeaseRequest { stale: console.stale(), address: address.octets().to_vec() };
    match console.access.call(async |mut store| store.find_lease(request.clone()).await).await {
        Ok(info) if hex(duid_of(&info)) != duid => Err(Failure::other(format!(
            "{address} has since been assigned to another client; nothing was changed"
        ))),
        Ok(_) | Err(AdminError::NotFound { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

async fn change(console: &Console, action: QuarantineAction) -> Result<Vec<String>, Failure> {
    action.send(&console.access).await?;
    Ok(Vec::new())
}
