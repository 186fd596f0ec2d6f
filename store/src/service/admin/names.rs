//! Lists the DNS names of leases and retries their updates.

use std::collections::BTreeMap;
use std::ops::Bound;

use leasehold_proto::convert;
use leasehold_proto::v1::{self, UpdateState};
use leasehold_store_core::machine::{Command, NAMES_PER_BATCH, Outcome};
use tonic::Status;

use super::{AdminService, errors};
use crate::replica::Replica;

/// Maximum number of rows scanned per lock acquisition.
const SCAN_LIMIT: usize = 8192;

pub(super) fn page(
    replica: &Replica,
    request: &v1::ListNamesRequest,
) -> Result<v1::ListNamesAnswer, Status> {
    let read = |bytes: &[u8], field| {
        let address = (!bytes.is_empty()).then(|| convert::address(bytes, field));
        address
            .transpose()
            .map_err(|error| Status::invalid_argument(error.to_string()))
    };
    let only = read(&request.address, "address")?;
    let after = read(&request.after, "after")?;

    let from = only
        .map(Bound::Included)
        .or(after.map(Bound::Excluded))
        .unwrap_or(Bound::Unbounded);
    let rows: Vec<_> = replica
        .machine
        .names_from(from)
        .take(if only.is_some() { 1 } else { SCAN_LIMIT })
        .collect();

    let fqdn = request.fqdn.trim_end_matches('.');
    let is_wanted = |row: &&&v1::NameRow| {
        (!request.unfinished || row.state() != UpdateState::Done)
            && (fqdn.is_empty() || row.fqdn.eq_ignore_ascii_case(fqdn))
            && (only.is_none() || row.address == request.address)
    };
    let zone = |(zone, problem)| v1::ZoneUpdate {
        zone,
        state: UpdateState::Waiting.into(),
        problem,
        old_fqdn: String::new(),
    };
    Ok(v1::ListNamesAnswer {
        names: rows
            .iter()
            .filter(is_wanted)
            .map(|row| (*row).clone())
            .collect(),
        next: rows
            .get(SCAN_LIMIT - 1)
            .map(|row| row.address.clone())
            .unwrap_or_default(),
        zones: replica.stalled_zones().into_iter().map(zone).collect(),
    })
}

impl Replica {
    /// The zones whose pending updates are blocked, each with its error.
    pub(super) fn stalled_zones(&self) -> BTreeMap<String, String> {
        let mut zones = self.dns.problems.lock().clone();
        zones.retain(|zone, _| self.machine.pending_names(zone).next().is_some());
        zones
    }
}

impl AdminService {
    pub(super) async fn handle_repeat_names(
        &self,
        request: v1::RepeatNames,
        by: &str,
    ) -> Result<v1::RepeatNamesAnswer, Status> {
        if request.addresses.len() > NAMES_PER_BATCH {
            return Err(Status::invalid_argument(format!(
                "a request can contain at most {NAMES_PER_BATCH} addresses"
            )));
        }

        self.require_leader(errors::no_quorum).await?;

        let what = if request.forget {
            "removals given up"
        } else {
            "updates repeated"
        };
        let is_last = request.addresses.len() < NAMES_PER_BATCH;
        let changed = match self.propose(Command::RetryNames(request)).await? {
            Outcome::Names(changed) => changed,
            other => return Err(errors::unexpected(&other)),
        };

        if is_last && changed > 0 {
            self.replica.lock().record_event("names", what, by, false);
        }
        Ok(v1::RepeatNamesAnswer { changed })
    }
}
