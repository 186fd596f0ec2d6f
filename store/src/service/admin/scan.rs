//! Finds and filters leases, both from pools and fixed.

use std::sync::Arc;

use leasehold_model::search::{Field, Identifiers, Needle};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::trace::LINK_LAYER_LEN_MAX;
use leasehold_proto::types::{Duid, LinkId, Prefix};
use leasehold_proto::{convert, v1};
use leasehold_store_core::machine::{Machine, RecordKey};
use tonic::Status;

use super::{errors, view};
use crate::replica::Replica;
use crate::search::leases_above;

/// Maximum number of records scanned per lock acquisition.
pub(super) const SCAN_LIMIT: usize = 8192;

/// Reads the leases that match a filter in prefix order. The caller releases the lock between chunks.
pub(super) struct Scan {
    pub(super) filter: Filter,
    /// Where the next chunk resumes.
    after: Option<Prefix>,
    is_finished: bool,
}

impl Scan {
    pub(super) fn new(filter: Filter) -> Self {
        Self {
            after: filter.after,
            filter,
            is_finished: false,
        }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.is_finished
    }

    pub(super) fn has_passed(&self, prefix: Prefix) -> bool {
        self.is_finished || Some(prefix) <= self.after
    }

    /// Reads up to `len` records, and passes the matching leases to `visit`.
    pub(super) fn read_chunk(
        &mut self,
        replica: &Replica,
        len: usize,
        mut visit: impl FnMut(Arc<Lease>),
    ) {
        // Skip the blocks that the search index rules out.
        if let Some(term) = self.filter.term() {
            let after = RecordKey::Lease(self.after.unwrap_or(Prefix::address(0)));
            let Some(RecordKey::Lease(after)) = replica.search_index.skip(after, &[term]) else {
                self.is_finished = true;
                return;
            };
            self.after = Some(after);
        }

        let mut scanned = 0;
        for (prefix, lease) in leases_above(&replica.machine, self.after).take(len) {
            scanned += 1;
            self.after = Some(prefix);
            if let Some(lease) = lease
                && self.filter.matches(&lease, &replica.machine)
            {
                visit(lease);
            }
        }
        self.is_finished = scanned < len;
    }
}

#[derive(Debug, Clone)]
pub(super) struct Filter {
    link: Option<LinkId>,
    pool: Option<String>,
    duid: Option<Duid>,
    mac: Option<Needle>,
    state: Option<LeaseState>,
    kind: v1::IaKind,
    is_ended: bool,
    after: Option<Prefix>,
    pub(super) limit: usize,
}

impl Filter {
    /// Fails with `NotFound` for an unknown link or pool, and `InvalidArgument` for an invalid value.
    pub(super) fn of(request: &v1::ListLeasesRequest, machine: &Machine) -> Result<Self, Status> {
        let link = link_filter(machine, &request.link)?;
        let pool = match request.pool.as_str() {
            "" => None,
            // By name, so that older generations of the pool are listed too.
            name if view::has_pool(machine, name) => Some(name.to_owned()),
            name => return Err(errors::unknown_pool(machine.network(), name)),
        };
        let duid = match request.duid.as_slice() {
            [] => None,
            bytes => Some(Duid::new(bytes).map_err(|e| Status::invalid_argument(e.to_string()))?),
        };
        let state = match request.state {
            0 => None,
            number => {
                let unknown =
                    |_| Status::invalid_argument(format!("{number} is not a valid lease state"));
                Some(LeaseState::try_from(number).map_err(unknown)?)
            }
        };
        let kind = v1::IaKind::try_from(request.kind).map_err(|_| {
            Status::invalid_argument(format!("{} is not a valid lease kind", request.kind))
        })?;
        let limit = if request.limit == 0 {
            usize::MAX
        } else {
            request.limit as usize
        };
        let mac = (!request.mac.is_empty())
            .then(|| mac_needle(&request.mac))
            .transpose()?;
        let after = request.after.as_ref().map(convert::prefix).transpose();
        let after = after.map_err(|error| Status::invalid_argument(error.to_string()))?;

        Ok(Self {
            link,
            pool,
            duid,
            mac,
            state,
            kind,
            is_ended: request.ended,
            after,
            limit,
        })
    }

    /// A term under which every matching lease is indexed.
    fn term(&self) -> Option<&[u8]> {
        let duid = self
            .duid
            .as_ref()
            .filter(|duid| !duid.looks_like_link_layer());
        duid.map(Duid::as_bytes)
            .or(self.mac.as_ref().map(Needle::bytes))
    }

    pub(super) fn matches(&self, lease: &Lease, machine: &Machine) -> bool {
        self.link.is_none_or(|link| lease.binding.link == link)
            && self.after.is_none_or(|after| lease.prefix > after)
            && self.state.is_none_or(|state| lease.state == state)
            && !(self.is_ended && lease.state == LeaseState::Active)
            && (self.kind == v1::IaKind::Unspecified || self.kind == lease.binding.kind.into())
            && self
                .duid
                .as_ref()
                .is_none_or(|duid| matches_client(&lease.binding.duid, duid))
            && self
                .mac
                .as_ref()
                .is_none_or(|mac| mac.matches_exactly(&Identifiers::of_lease(lease)))
            && self.pool.as_ref().is_none_or(|p| {
                machine
                    .pool(lease.pool)
                    .is_some_and(|pool| view::matches_pool(&pool.name, p))
            })
    }
}

/// Resolves a request's link name, which is empty for all links.
pub(super) fn link_filter(machine: &Machine, name: &str) -> Result<Option<LinkId>, Status> {
    if name.is_empty() {
        return Ok(None);
    }

    let network = machine.network();
    match network.and_then(|network| {
        network
            .links
            .iter()
            .find(|link| link.name.eq_ignore_ascii_case(name))
    }) {
        Some(link) => Ok(Some(link.id)),
        None => Err(errors::unknown_link(network, name)),
    }
}

pub(super) fn mac_needle(mac: &[u8]) -> Result<Needle, Status> {
    if !(1..=LINK_LAYER_LEN_MAX).contains(&mac.len()) {
        return Err(Status::invalid_argument(format!(
            "`mac` must be 1 to {LINK_LAYER_LEN_MAX} bytes long"
        )));
    }
    Ok(Needle::only(Field::Mac, mac))
}

/// A hardware address also matches, since most DUIDs end with one.
fn matches_client(client: &Duid, wanted: &Duid) -> bool {
    client == wanted
        || wanted.looks_like_link_layer() && client.as_bytes().ends_with(wanted.as_bytes())
}

/// Finds the lease that contains an address. A fixed lease takes precedence, since it is newer than any pool record
/// there.
pub(super) fn lease_covering(machine: &Machine, address: u128) -> Option<Arc<Lease>> {
    let fixed = machine
        .reservations_at(Prefix::address(address))
        .find_map(|r| machine.fixed_lease(r));
    fixed.or_else(|| machine.lease_covering(address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_kind_is_refused_instead_of_matching_every_lease() {
        let request = v1::ListLeasesRequest {
            kind: 99,
            ..Default::default()
        };

        let refusal = Filter::of(&request, &Machine::default()).unwrap_err();
        assert_eq!(refusal.code(), tonic::Code::InvalidArgument);
    }
}
