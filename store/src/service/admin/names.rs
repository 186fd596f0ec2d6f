//! Lists the names of leases in the DNS, and has their updates sent again.

use super::super::replica::{Replica, lock};
use super::{AdminService, words};
use leasehold_proto::convert;
use leasehold_proto::v1::{self, UpdateState};
use leasehold_store_core::machine::{Command, NAMES_AT_ONCE, Outcome};
use std::ops::Bound;
use tonic::Status;

/// The most rows that are looked at while the lock is held once.
const PIECE_LOOKED_AT: usize = 8192;

pub(super) fn piece(
    replica: &Replica,
    request: &v1::ListNamesRequest,
) -> Result<v1::ListNamesAnswer, Status> {
    let read = |octets: &[u8], field| {
        let address = (!octets.is_empty()).then(|| convert::address(octets, field));
        address.transpose().map_err(|error| Status::invalid_argument(error.to_string()))
    };
    let (only, after) = (read(&request.address, "address")?, read(&request.after, "after")?);
    let from = only.map(Bound::Included).or(after.map(Bound::Excluded)).unwrap_or(Bound::Unbounded);
    let rows: Vec<_> =
        replica.machine.names_from(from).take(if only.is_some() { 1 } else { PIECE_LOOKED_AT }).collect();
    let fqdn = request.fqdn.trim_end_matches('.');
    let is_wanted = |row: &&&v1::NameRow| {
        (!request.unfinished || row.state() != UpdateState::Done)
            && (fqdn.is_empty() || row.fqdn.eq_ignore_ascii_case(fqdn))
            && (only.is_none() || row.address == request.address)
    };
    let zone = |(zone, problem): (&String, &String)| v1::ZoneUpdate {
        zone: zone.clone(),
        state: UpdateState::Waiting.into(),
        problem: problem.clone(),
        old_fqdn: String::new(),
    };
    Ok(v1::ListNamesAnswer {
        names: rows.iter().filter(is_wanted).map(|row| (*row).clone()).collect(),
        next: rows.get(PIECE_LOOKED_AT - 1).map(|row| row.address.clone()).unwrap_or_default(),
        zones: replica.zones_held_up().map(zone).collect(),
    })
}

impl Replica {
    /// The zones whose updates wait because of a problem, each with that problem.
    pub(super) fn zones_held_up(&self) -> impl Iterator<Item = (&String, &String)> {
        self.zone_problems.iter().filter(|(zone, _)| self.machine.names_waiting_for(zone).next().is_some())
    }
}

impl AdminService {
    pub(super) async fn repeat_some_names(
        &self,
        order: v1::RepeatNames,
        by: &str,
    ) -> Result<v1::RepeatNamesAnswer, Status> {
        if order.addresses.len() > NAMES_AT_ONCE {
            return Err(Status::invalid_argument(format!(
                "a request can contain at most {NAMES_AT_ONCE} addresses"
            )));
        }
        self.lead(words::no_quorum).await?;
        self.need_present_release()?;
        let (what, is_last) = (
            if order.forget { "removals given up" } else { "updates repeated" },
            order.addresses.len() < NAMES_AT_ONCE,
        );
        let changed = match self.propose(Command::RepeatNames(order)).await? {
            Outcome::Names(changed) => changed,
            other => return Err(words::unexpected(&other)),
        };
        if is_last && changed > 0 {
            lock(&self.replica).note_event("names", what, by, false);
        }
        Ok(v1::RepeatNamesAnswer { changed })
    }
}
