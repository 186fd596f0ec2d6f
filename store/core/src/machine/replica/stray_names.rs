//! Identifies DNS records that a lost cluster left behind, for which the restored one has no rows.

use super::Machine;
use crate::machine::rules::names::is_unconfirmed;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::Prefix;
use std::time::Duration;

/// How long the search continues after the wait, which leaves time to allow zone transfers.
const SEARCH_PERIOD: Duration = Duration::from_secs(7 * 86_400);

impl Machine {
    /// Whether the zones should be searched for stray records.
    #[must_use]
    pub fn may_have_stray_names(&self, now_unix_ms: u64) -> bool {
        let wait_ends = self.cluster.lost_cluster.succession.accepts_until;
        wait_ends > ClusterTime::ZERO
            && self.time().saturating_since(wait_ends) < SEARCH_PERIOD
            && self.data_loss().is_empty()
            && !self.is_receiving_handover(now_unix_ms)
    }

    /// Whether leases of a lost cluster may still be valid.
    #[must_use]
    pub fn old_promises_may_hold(&self) -> bool {
        self.cluster.old_promises_may_hold()
    }

    /// Whether clients may hold leases that were lost with a cluster or with this one's data.
    #[must_use]
    pub fn may_lack_leases(&self) -> bool {
        self.cluster.grants_are_held() || !self.data_loss().is_empty()
    }

    /// Whether an AAAA record is for one of this cluster's addresses, and provably belongs to no lease. `is_owner`
    /// checks a DUID against the name's DHCID.
    #[must_use]
    pub fn is_stray_name(
        &self,
        address: u128,
        fqdn: &str,
        is_owner: impl Fn(&[u8]) -> bool,
    ) -> bool {
        let cluster = &self.cluster;
        let prefix = Prefix::address(address);
        let row = self.dns.get(&address);
        if row.is_some_and(|row| row.fqdn == fqdn) || self.registration(address).is_some() {
            return false;
        }

        // Until the lost cluster's leases at this address are known or have run out, the record may
        // belong to one.
        let is_accounted_for =
            !cluster.grants_are_held() && !cluster.is_closed_by_old_cluster(address, address);
        let is_stale = match self.held_lease(prefix) {
            Some(lease) => {
                let name = lease.extra.as_ref().and_then(|extra| extra.name());
                // Unless the store maintains its AAAA record, the client or an earlier server may have added one.
                name.is_none_or(|name| name.fqdn != fqdn)
                    && (row.is_some_and(|row| row.forward.is_some())
                        || !is_owner(lease.binding.duid.as_bytes()))
                    && (is_accounted_for
                        || !is_unconfirmed(&self.leases, &self.reservations, prefix))
            }
            None => is_accounted_for,
        };

        is_stale && self.publishes_names_for(prefix)
    }

    fn publishes_names_for(&self, prefix: Prefix) -> bool {
        let Some(network) = &self.cluster.network else {
            return false;
        };

        let mut pools = self.pools.overlapping(prefix.bits(), prefix.last_bits());
        let is_assignable =
            self.reservation(prefix).is_some() || pools.any(|pool| pool.offers(prefix));
        is_assignable
            && network.links.iter().any(|link| {
                link.names.as_ref().is_some_and(|names| names.updates())
                    && link.prefixes.iter().any(|on_link| on_link.contains(prefix))
            })
    }
}
