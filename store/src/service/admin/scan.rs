//! Finds and filters leases, both from pools and fixed.

use std::ops::Bound;
use std::sync::Arc;

use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::types::{Duid, LinkId, Prefix};
use leasehold_proto::v1;
use leasehold_store_core::machine::Machine;
use tonic::Status;

use super::{errors, view};

/// Maximum number of records scanned per lock acquisition.
pub(super) const SCAN_LIMIT: usize = 8192;

#[derive(Debug, Clone)]
pub(super) struct Filter {
    link: Option<LinkId>,
    pool: Option<String>,
    duid: Option<Duid>,
    state: Option<LeaseState>,
    pub(super) remaining: u64,
}

impl Filter {
    /// Fails with `NotFound` for an unknown link or pool, and `InvalidArgument` for an invalid value.
    pub(super) fn of(request: &v1::ListLeasesRequest, machine: &Machine) -> Result<Self, Status> {
        let link = match request.link.as_str() {
            "" => None,
            name => {
                let network = machine.network();
                let link = network.and_then(|n| n.links.iter().find(|l| l.name == name));
                Some(link.ok_or_else(|| errors::unknown_link(network, name))?.id)
            }
        };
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
                let unknown = |_| Status::invalid_argument(format!("{number} is not a valid lease state"));
                Some(LeaseState::try_from(number).map_err(unknown)?)
            }
        };
        let remaining = if request.limit == 0 { u64::MAX } else { u64::from(request.limit) };
        Ok(Self { link, pool, duid, state, remaining })
    }

    pub(super) fn matches(&self, lease: &Lease, machine: &Machine) -> bool {
        self.link.is_none_or(|link| lease.binding.link == link)
            && self.state.is_none_or(|state| lease.state == state)
            && self.duid.as_ref().is_none_or(|duid| matches_client(&lease.binding.duid, duid))
            && self.pool.as_ref().is_none_or(|p| {
                machine.pool(lease.pool).is_some_and(|pool| view::matches_pool(&pool.name, p))
            })
    }
}

/// A hardware address also matches, since most DUIDs end with one.
fn matches_client(client: &Duid, wanted: &Duid) -> bool {
    client == wanted || wanted.looks_like_link_layer() && client.as_bytes().ends_with(wanted.as_bytes())
}

/// Finds the lease that contains an address. A fixed lease takes precedence, since it is newer than any pool record
/// there.
pub(super) fn lease_covering(machine: &Machine, address: u128) -> Option<Arc<Lease>> {
    let fixed = machine.reservations_at(Prefix::address(address)).find_map(|r| machine.fixed_lease(r));
    fixed.or_else(|| machine.lease_covering(address).cloned())
}

/// Merges pool leases and fixed leases in prefix order. A reservation without a lease also yields an item, so that
/// callers can bound their scan.
pub(super) fn leases_above(
    machine: &Machine,
    after: Option<Prefix>,
) -> impl Iterator<Item = (Prefix, Option<Arc<Lease>>)> {
    let mut pool_leases = machine.leases_from(after.map_or(Bound::Unbounded, Bound::Excluded)).peekable();
    let mut reserved = machine.reservations_above(after).peekable();
    std::iter::from_fn(move || {
        let at = pool_leases
            .peek()
            .map(|l| l.prefix)
            .into_iter()
            .chain(reserved.peek().map(|r| r.prefix))
            .min()?;
        let pool_lease = pool_leases.next_if(|lease| lease.prefix == at);
        let fixed = reserved.next_if(|r| r.prefix == at).and_then(|r| machine.fixed_lease(r));
        Some((at, fixed.or_else(|| pool_lease.cloned())))
    })
}
