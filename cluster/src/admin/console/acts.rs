//! What the page's buttons do. The overrides are not among them: these need `--i-made-sure` on the command line.

use std::net::Ipv6Addr;

use leasehold_proto::v1;
use serde::Deserialize;
use serde_json::{Value, json};

use super::client::duid_of;
use super::search::lease_at;
use super::{Console, other, unclear};
use crate::admin::quarantine::{QuarantineAction, parse_for};
use crate::admin::{hex, members, parse_duid};
use crate::exit::Failure;

#[derive(Deserialize)]
#[serde(tag = "act", rename_all = "snake_case")]
pub(super) enum Act {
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
    /// `span` as `--for` takes it; empty for the pool's own.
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

/// Answers with what the operator should know besides that it was done.
pub(super) async fn act(console: &Console, act: Act) -> Result<Value, Failure> {
    let access = &console.access;
    let warnings = match act {
        Act::Drain { frontend, on } => {
            let request = v1::DrainFrontendRequest { frontend, on };
            access.call(async |mut store| store.drain_frontend(request.clone()).await).await?.warnings
        }
        Act::Lead { node } => members::lead(access, &node).await?.warnings,
        Act::End { address, duid } => {
            need_holder(console, address, &duid).await?;
            change(console, QuarantineAction::End { address }).await?
        }
        Act::Quarantine { address, span, duid } => {
            need_holder(console, address, &duid).await?;
            let for_ms = (!span.is_empty()).then(|| parse_for(&span)).transpose().map_err(unclear)?;
            change(console, QuarantineAction::Quarantine { address, for_ms }).await?
        }
        Act::Unquarantine { address } => change(console, QuarantineAction::Unquarantine { address }).await?,
        Act::Renew { duid } => {
            let whom =
                v1::reconfigure_request::Whom::Duid(parse_duid(&duid).map_err(unclear)?.as_bytes().to_vec());
            let request =
                v1::ReconfigureRequest { whom: Some(whom), message: v1::ReconfigureMessage::Renew.into() };
            let answer = access.call(async |mut store| store.reconfigure(request.clone()).await).await?;
            Vec::from_iter(
                (answer.leases == 0)
                    .then(|| "The client has no lease for which it accepted Reconfigure.".to_owned()),
            )
        }
    };
    Ok(json!({ "warnings": warnings }))
}

/// The page may be old, and the address another client's by now.
async fn need_holder(console: &Console, address: Ipv6Addr, duid: &str) -> Result<(), Failure> {
    match lease_at(console, &address.octets()).await? {
        Some(info) if hex(duid_of(&info)) != duid => {
            Err(other(format!("{address} has since been assigned to another client; nothing was changed")))
        }
        _ => Ok(()),
    }
}

async fn change(console: &Console, action: QuarantineAction) -> Result<Vec<String>, Failure> {
    action.send(&console.access).await?;
    Ok(Vec::new())
}
