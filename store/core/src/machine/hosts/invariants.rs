//! Invariants of hosts and reservations.

use super::record::ReservationRecord;
use crate::machine::Machine;
use leasehold_proto::host::Access;

impl Machine {
    /// Returns a description of the first violation.
    pub(in crate::machine) fn check_hosts(&self) -> Result<(), String> {
        self.hosts.check()?;
        self.reservations.check()?;
        for host in self.hosts.values().chain(self.network.iter().flat_map(|network| &network.hosts)) {
            if self.host_named(&host.name) != Some(host) || self.host_with(&host.key) != Some(host) {
                return Err(format!("host `{}` is not found by its name and its key", host.name));
            }
            let host_of = |prefix| self.reservation(prefix)?.host.as_ref();
            if let Some(prefix) = host.fixed.iter().find(|prefix| host_of(**prefix) != Some(&host.key)) {
                return Err(format!("{prefix} is not reserved for host `{}`", host.name));
            }
        }
        self.reservations.iter().try_for_each(|(prefix, record)| {
            self.reservation_fault(record)
                .map_or(Ok(()), |fault| Err(format!("the reservation of {prefix} {fault}")))
        })
    }

    fn reservation_fault(&self, record: &ReservationRecord) -> Option<&'static str> {
        let (shared, waits) = (&record.shared, record.wait.is_some());
        let Some(key) = &shared.host else {
            return (!waits || shared.access != Access::Nobody).then_some("has no host, and does not end");
        };
        let access_valid = match shared.access {
            Access::Nobody => waits,
            Access::Open => !waits && (key.is_port() || record.assigned_since.is_some()),
            Access::Only(_) => (waits || key.is_port()) && record.assigned_since.is_some(),
            Access::Paused(_) => waits && key.is_port(),
        };
        let others =
            || self.reservations.overlapping(shared.prefix).filter(|r| r.shared.prefix != shared.prefix);
        let faults = [
            (!access_valid, "has an access that does not fit its state"),
            (
                self.host_with(key).is_none_or(|host| !host.fixed.contains(&shared.prefix)),
                "is not its host's",
            ),
            (others().any(|other| other.shared.host.is_some()), "overlaps with one that does not end"),
            (!waits && others().any(|other| other.shared.lease.is_some()), "overlaps with a fixed lease"),
            (
                !waits && self.pool_lease_obstacles(shared.prefix).next().is_some(),
                "overlaps with a lease of a pool",
            ),
        ];
        faults.into_iter().find_map(|(violated, fault)| violated.then_some(fault))
    }
}
