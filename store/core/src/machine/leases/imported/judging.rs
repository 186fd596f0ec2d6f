//! Judges an imported lease against the pools, the reservations and the leases on record. Changes nothing.

use super::Import;
use crate::machine::Machine;
use leasehold_proto::convert::{self, ConvertError};
use leasehold_proto::host::{Access, Reservation};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::pool::Pool;
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::v1::{self, ImportChange};
use leasehold_proto::words::{
    BindingKey, Duid, Epoch, IaKind, Iaid, LinkId, LogIndex, PoolId, Prefix, UpdateSeq,
};
use std::sync::Arc;
use std::time::Duration;

/// Two imports of one lease give ends that differ by the time for which each was under way.
const SAME_END: Duration = Duration::from_secs(5);

const ANOTHERS: &str =
    "already assigned to another client, or ended in this cluster: if the file is newer, use --replace";

/// A lease of the other server that has not ended.
struct Brought<'r> {
    raw: &'r v1::ImportedLease,
    prefix: Prefix,
    kind: IaKind,
    duid: Duid,
    /// The operator says that it counts more than what the store has.
    replace: bool,
}

impl<'r> Brought<'r> {
    fn read(raw: &'r v1::ImportedLease, replace: bool) -> Result<Self, ConvertError> {
        let prefix = convert::prefix(raw.prefix.as_ref().ok_or(ConvertError::Missing("prefix"))?)?;
        Ok(Self { raw, prefix, kind: raw.kind.try_into()?, duid: Duid::new(&raw.duid)?, replace })
    }

    fn binding(&self, link: LinkId) -> BindingKey {
        BindingKey { link, duid: self.duid.clone(), kind: self.kind, iaid: Iaid(self.raw.iaid) }
    }
}

/// Whether an earlier import brought a lease, and no frontend has told of it since.
fn is_of_import(lease: &Lease) -> bool {
    lease.epoch.is_none() && lease.others_version == LogIndex(0) && lease.born > LogIndex(0)
}

impl Machine {
    pub(super) fn judge_import(&self, raw: &v1::ImportedLease, replace: bool) -> Result<Import, String> {
        if raw.left_secs == 0 {
            return Ok(self.judge_end(raw));
        }
        let brought = Brought::read(raw, replace).map_err(|error| error.to_string())?;
        let prefix = brought.prefix;
        let network = self.network.as_ref().filter(|_| self.cluster.is_some());
        let network = network.ok_or("there is no network configuration yet: apply one first")?;
        let mut pools = network.pools_at(prefix).filter_map(|pool| self.pools.get(&pool.id));
        let home = pools.find(|state| state.pool.kind == brought.kind && state.offers(prefix));
        if let Some(reserved) = self.reservations_at(prefix).next()
            && let Some(import) = self.judge_reserved(&brought, reserved, home.is_some())?
        {
            return Ok(import);
        }
        let home = home.ok_or(
            "not in any pool or host reservation: import the hosts first, or add a pool with `renew_only`",
        )?;
        let mut lease = self.imported(raw, prefix, brought.binding(home.pool.link), Some(&home.pool));
        if let Some(own) = self.fixed_leases_at(prefix).find(|given| given.binding.duid == brought.duid) {
            // It takes the place of its client's fixed lease, and must not end before that (R2).
            lease.valid_until = lease.valid_until.max(own.valid_until);
        }
        Ok(self.judge_in_pool(&brought, lease)?)
    }

    fn lasts(&self, lease: &Lease) -> bool {
        lease.state == LeaseState::Active && self.time < lease.valid_until
    }

    /// The fixed leases that overlap with a prefix and last.
    fn fixed_leases_at(&self, prefix: Prefix) -> impl Iterator<Item = &Arc<Lease>> {
        self.reservations_at(prefix)
            .filter_map(|reserved| reserved.lease.as_ref())
            .filter(|lease| self.lasts(lease))
    }

    /// Judges a lease that overlaps with a reservation. `None`: it becomes a lease of its pool, and the reservation waits.
    fn judge_reserved(
        &self,
        brought: &Brought<'_>,
        reserved: &Reservation,
        is_in_pool: bool,
    ) -> Result<Option<Import>, &'static str> {
        let &Brought { raw, prefix, ref duid, replace, .. } = brought;
        let ends = self.time.after_lifetime(Lifetime::from_wire(raw.left_secs));
        let of_pool =
            self.leases.get(&prefix).filter(|old| self.lasts(old) || old.state == LeaseState::Abandoned);
        let mut others = self.fixed_leases_at(prefix).chain(of_pool).filter(|old| old.binding.duid != *duid);
        // A frontend that is cut off may have extended another client's lease that looks over (R2).
        let is_in_doubt = !self.knows_all_promises()
            && matches!(&reserved.access, Access::Only(last) | Access::Paused(last) if last != duid);
        if !replace && (is_in_doubt || !others.all(|old| self.is_outdated(old, ends))) {
            return Err(ANOTHERS);
        }
        let own =
            self.fixed_leases_at(prefix).find(|given| (given.prefix, &given.binding.duid) == (prefix, duid));
        let key = reserved.host.as_ref().filter(|_| reserved.prefix == prefix && !raw.declined);
        let is_hosts = key.map_or(Some(false), |key| key.fits(duid, &raw.hardware_address));
        let link = key.zip(self.network.as_ref()).and_then(|(key, network)| network.link_named(key.link()));
        let is_open_to_others = match &reserved.access {
            Access::Nobody => false,
            Access::Only(only) => only != duid || of_pool.is_none(),
            Access::Open | Access::Paused(_) => true,
        };
        // If nothing tells whether it is the host's, it stays in its pool. The host is served meanwhile if it is its own.
        if let Some(link) = link.filter(|_| is_hosts.unwrap_or(own.is_some() || !is_in_pool)) {
            let lease = self.imported(raw, prefix, brought.binding(link.id), None);
            Ok(Some(Import::Fixed(lease, is_hosts.is_some())))
        } else if let Some(own) = own.filter(|_| reserved.host.is_none()) {
            // The reservation is ending, and waits for this lease.
            Ok(Some(if raw.declined || ends <= own.valid_until + SAME_END {
                Import::Nothing(ImportChange::Known)
            } else {
                Import::Fixed(self.imported(raw, prefix, own.binding.clone(), None), true)
            }))
        } else if !is_in_pool {
            Err("reserved for another client: remove the reservation until this lease expires")
        } else if is_open_to_others && !replace && !self.knows_all_promises() {
            Err("a frontend may already have assigned it to its reserved host: stop the frontends, or use \
             --replace")
        } else {
            Ok(None)
        }
    }

    /// Judges the new record of a pool against the one that is there.
    fn judge_in_pool(&self, brought: &Brought<'_>, lease: Lease) -> Result<Import, &'static str> {
        let &Brought { raw, prefix, replace, .. } = brought;
        // Records do not overlap, so only the last one that begins before the end can be in the way.
        let last = self.leases.range(..=Prefix::address(prefix.last_bits())).next_back();
        let Some((_, old)) = last.filter(|(other, _)| other.overlaps(prefix)) else {
            return Ok(Import::Record(lease));
        };
        if (old.prefix, old.pool) != (prefix, lease.pool) {
            return Err("overlaps a lease of a removed pool: wait until that lease is freed");
        }
        let is_same = (&old.binding, old.state) == (&lease.binding, lease.state);
        let is_declined = raw.declined && old.state == LeaseState::Abandoned;
        if is_declined || is_same && lease.valid_until <= old.valid_until + SAME_END {
            return Ok(Import::Nothing(ImportChange::Known));
        }
        if old.binding == lease.binding
            && !raw.declined
            && old.state != LeaseState::Free
            && (replace || matches!(old.state, LeaseState::Active | LeaseState::Expired))
        {
            return Ok(Import::Record(self.prolonged(old, &lease)));
        }
        // A frontend that is cut off may have extended a lease that has ended and is not free (R2).
        let ends = if raw.declined { ClusterTime::NEVER } else { lease.valid_until };
        let gives_way = match old.state {
            // Frontends have leased it before, and may have done so again.
            LeaseState::Free => is_of_import(old) || self.knows_all_promises(),
            _ => self.is_outdated(old, ends),
        };
        if !gives_way && !replace {
            return Err(ANOTHERS);
        }
        Ok(Import::Record(lease))
    }

    /// The record of a holding that the other server has extended. Its times are never lowered (R2).
    fn prolonged(&self, old: &Lease, new: &Lease) -> Lease {
        let mut merged = Lease {
            state: new.state,
            state_since: if old.state == new.state { old.state_since } else { self.time },
            valid_until: new.valid_until.max(old.valid_until),
            preferred: new.preferred,
            valid: new.valid.max(old.valid),
            acked_until: new.acked_until.max(old.acked_until),
            client_last_contact: old.client_last_contact.max(new.client_last_contact),
            ..old.clone()
        };
        self.stamp(&mut merged, Epoch::NONE);
        merged
    }

    /// Judges a lease that has ended at the other server.
    fn judge_end(&self, raw: &v1::ImportedLease) -> Import {
        let prefix = raw.prefix.as_ref().and_then(|prefix| convert::prefix(prefix).ok());
        // Other servers keep no client for a declined address.
        let is_nobodys = |duid: &[u8]| duid.iter().all(|octet| *octet == 0);
        let is_it = |old: &&Arc<Lease>| {
            let duid = old.binding.duid.as_bytes();
            is_of_import(old) && (duid == raw.duid || is_nobodys(duid) && is_nobodys(&raw.duid))
        };
        let fixed = prefix.and_then(|prefix| self.reservation(prefix)?.lease.as_ref()).filter(is_it);
        if let Some(fixed) =
            fixed.filter(|fixed| fixed.state == LeaseState::Active && self.knows_all_promises())
        {
            return Import::EndOfFixed(fixed.prefix);
        }
        let old = prefix.and_then(|prefix| self.leases.get(&prefix)).filter(is_it);
        old.and_then(|old| self.ended(old)).map_or(Import::Nothing(ImportChange::Ended), Import::Record)
    }

    /// Whether the other server's word that a lease `ends` then outdates the record of another client.
    fn is_outdated(&self, old: &Lease, ends: ClusterTime) -> bool {
        is_of_import(old)
            && (ends >= old.valid_until || old.state != LeaseState::Active)
            && self.knows_all_promises()
    }

    /// Whether no frontend can have made a promise that the store does not know.
    fn knows_all_promises(&self) -> bool {
        self.sessions.values().all(|session| session.closed || session.applied_sequence == UpdateSeq(0))
            && !self.old_promises_may_hold()
    }

    fn imported(
        &self,
        raw: &v1::ImportedLease,
        prefix: Prefix,
        binding: BindingKey,
        pool: Option<&Pool>,
    ) -> Lease {
        // dhcpd keeps a declined address without an end.
        let most = pool
            .filter(|_| raw.declined)
            .map_or(Lifetime::INFINITE, |pool| Lifetime::from_span_floor(pool.decline_quarantine));
        let left = Lifetime::from_wire(raw.left_secs).min(most);
        let valid = Lifetime::from_wire(raw.valid_lifetime_secs).min(most).max(left);
        let age_ms = u64::from(valid.to_wire() - left.to_wire()) * 1000;
        Lease {
            prefix,
            pool: pool.map_or(PoolId(0), |pool| pool.id),
            binding,
            state: if raw.declined { LeaseState::Abandoned } else { LeaseState::Active },
            state_since: self.time,
            valid_until: self.time.after_lifetime(left),
            preferred: Lifetime::from_wire(raw.preferred_lifetime_secs).min(valid),
            valid,
            // One late `acked_until` would delay the moment at which any crashed session is dead for certain.
            acked_until: pool
                .map_or(ClusterTime::ZERO, |pool| self.time.after_lifetime(left.min(pool.valid))),
            client_last_contact: ClusterTime::from_millis(self.time.as_millis().saturating_sub(age_ms)),
            epoch: Epoch::NONE,
            version: self.applied,
            others_version: LogIndex(0),
            born: self.applied,
            extra: None,
        }
    }
}
