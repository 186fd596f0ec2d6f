//! Leases that another server gave, and that an operator brings.
//!
//! They get their records whoever owns their ranges, as adopted leases do (R7). If the owner has promised the address
//! meanwhile, two servers have given it away, and its update shows the conflict (R8).

use crate::machine::Machine;
use crate::machine::network::PoolState;
use crate::machine::outcome::{Applied, Audience, Outcome};
use leasehold_proto::convert::{self, ConvertError};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::session::StoreEvent;
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::v1::{self, ImportChange};
use leasehold_proto::words::{BindingKey, Duid, Epoch, IaKind, Iaid, LogIndex, Prefix};
use std::sync::Arc;
use std::time::Duration;

/// Two imports of one lease give ends that differ by the time for which each was under way.
const SAME_END: Duration = Duration::from_secs(5);

enum Import {
    Record(Lease),
    Nothing(ImportChange),
}

fn result(judged: &Result<Import, String>) -> v1::ImportResult {
    let (change, refusal) = match judged {
        Ok(Import::Record(_)) => (ImportChange::Taken, String::new()),
        Ok(Import::Nothing(change)) => (*change, String::new()),
        Err(why) => (ImportChange::Refused, why.clone()),
    };
    v1::ImportResult { change: change.into(), refusal }
}

fn read(raw: &v1::ImportedLease) -> Result<(Prefix, IaKind, Duid), ConvertError> {
    let prefix = convert::prefix(raw.prefix.as_ref().ok_or(ConvertError::Missing("prefix"))?)?;
    Ok((prefix, raw.kind.try_into()?, Duid::new(&raw.duid)?))
}

impl Machine {
    pub(in crate::machine) fn import_leases(
        &mut self,
        import: &v1::ImportLeases,
        out: &mut Applied,
    ) -> Outcome {
        let one = |raw| {
            let judged = self.judge_import(raw, import.replace);
            let result = result(&judged);
            if let Ok(Import::Record(lease)) = judged {
                self.take_imported(lease, out);
            }
            result
        };
        Outcome::Imported(import.leases.iter().map(one).collect())
    }

    /// What would become of these leases.
    #[must_use]
    pub fn try_import(&self, import: &v1::ImportLeases) -> Vec<v1::ImportResult> {
        import.leases.iter().map(|raw| result(&self.judge_import(raw, import.replace))).collect()
    }

    fn take_imported(&mut self, lease: Lease, out: &mut Applied) {
        if let Some(state) = self.pools.get(&lease.pool) {
            out.tell(
                Audience::Relationship(state.pool.relationship),
                StoreEvent::Lease(Arc::new(lease.clone())),
            );
        }
        let is_displaced = |old: &&Arc<Lease>| old.binding != lease.binding;
        if let Some(old) = self.leases.get(&lease.prefix).filter(is_displaced).cloned() {
            let ended = Lease { state: LeaseState::PendingFree, epoch: Epoch::NONE, ..Lease::clone(&old) };
            self.list_lease(Some(old), &ended);
        }
        self.wait_for_imported(lease.prefix, out);
        self.end_registrations_in(&lease, out);
        self.put_lease(lease);
    }

    fn judge_import(&self, raw: &v1::ImportedLease, replace: bool) -> Result<Import, String> {
        let (prefix, kind, duid) = read(raw).map_err(|error| error.to_string())?;
        let network = self.network.as_ref().filter(|_| self.cluster.is_some());
        let network = network.ok_or("there is no network yet: apply one first")?;
        let mut pools = network.pools_at(prefix).filter_map(|pool| self.pools.get(&pool.id));
        let home = pools.find(|state| state.pool.kind == kind && state.offers(prefix));
        if let Some(reserved) = self.reservations_at(prefix).next() {
            let key = reserved.host.as_ref().filter(|_| reserved.prefix == prefix && !raw.declined);
            let is_its = key.map_or(Some(false), |key| key.fits(&duid));
            let given = self.reservations_at(prefix).find_map(|reserved| reserved.lease.as_ref());
            // If the DUID does not tell whether it is the host's, the reservation waits for the lease of the pool. The host
            // is served meanwhile if the lease is its own.
            match (is_its, given) {
                (Some(true), _) => return Ok(Import::Nothing(ImportChange::Fixed)),
                (None, _) if given.map_or(home.is_none(), |given| given.binding.duid == duid) => {
                    return Ok(Import::Nothing(ImportChange::Fixed));
                }
                (_, None) if home.is_some() => {}
                _ => {
                    return Err(
                        "it is reserved for another client: take it from that host until this lease is over"
                            .to_owned(),
                    );
                }
            }
        }
        let home =
            home.ok_or("no pool has it: add one with `renew_only`, or its client gets another lease")?;
        let binding = BindingKey { link: home.pool.link, duid, kind, iaid: Iaid(raw.iaid) };
        let lease = self.imported(raw, prefix, binding, home);
        // Records do not overlap, so only the last one that begins before the end can be in the way.
        let last = self.leases.range(..=Prefix::address(prefix.last_bits())).next_back();
        let Some((_, old)) = last.filter(|(other, _)| other.overlaps(prefix)) else {
            return Ok(Import::Record(lease));
        };
        if (old.prefix, old.pool) != (prefix, lease.pool) {
            return Err(
                "a pool that was taken out still has a lease there: wait until that is free".to_owned()
            );
        }
        let is_same = (&old.binding, old.state) == (&lease.binding, lease.state);
        if is_same && lease.valid_until <= old.valid_until + SAME_END {
            return Ok(Import::Nothing(ImportChange::Known));
        }
        if old.binding == lease.binding
            && old.state != LeaseState::Free
            && (replace || old.state != LeaseState::Abandoned)
        {
            // It is the same holding, so its times are never lowered (R2).
            let (valid_until, valid) = (lease.valid_until.max(old.valid_until), lease.valid.max(old.valid));
            let acked_until = lease.acked_until.max(old.acked_until);
            let state_since = if is_same { old.state_since } else { self.time };
            let mut merged = Lease { valid_until, valid, acked_until, state_since, ..Lease::clone(old) };
            (merged.state, merged.preferred) = (lease.state, lease.preferred);
            merged.client_last_contact = old.client_last_contact.max(lease.client_last_contact);
            self.stamp(&mut merged, Epoch::NONE);
            return Ok(Import::Record(merged));
        }
        // What an earlier import brought, and no frontend has touched, is out of date by now.
        let is_of_import = old.epoch.is_none() && old.others_version == LogIndex(0) && old.born > LogIndex(0);
        if matches!(old.state, LeaseState::Active | LeaseState::Abandoned) && !is_of_import && !replace {
            return Err("a frontend has given it to another client, or it was declined: see `admin lease`, and --replace".to_owned());
        }
        Ok(Import::Record(lease))
    }

    fn imported(
        &self,
        raw: &v1::ImportedLease,
        prefix: Prefix,
        binding: BindingKey,
        home: &PoolState,
    ) -> Lease {
        let left = Lifetime::from_wire(raw.left_secs);
        let valid = Lifetime::from_wire(raw.valid_lifetime_secs).max(left);
        let age_ms = u64::from(valid.to_wire() - left.to_wire()) * 1000;
        Lease {
            prefix,
            pool: home.pool.id,
            binding,
            state: if raw.declined { LeaseState::Abandoned } else { LeaseState::Active },
            state_since: self.time,
            valid_until: self.time.after_lifetime(left),
            preferred: Lifetime::from_wire(raw.preferred_lifetime_secs).min(valid),
            valid,
            // One late `acked_until` would delay the moment at which any crashed session is dead for certain.
            acked_until: self.time.after_lifetime(left.min(home.pool.valid)),
            client_last_contact: ClusterTime::from_millis(self.time.as_millis().saturating_sub(age_ms)),
            epoch: Epoch::NONE,
            version: self.applied,
            others_version: LogIndex(0),
            born: self.applied,
            extra: None,
        }
    }
}
