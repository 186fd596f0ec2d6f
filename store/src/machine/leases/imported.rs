//! Leases that another server gave, and that an operator brings.
//!
//! The store records an imported lease no matter which frontend owns its range, as it does an adopted lease (R7). If that
//! frontend has promised the address meanwhile, two servers have given it away. Its update then shows the conflict (R8).

use crate::machine::Machine;
use crate::machine::outcome::{Applied, Audience, Outcome};
use leasehold_proto::convert::{self, ConvertError};
use leasehold_proto::host::{Access, HostKey};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::pool::Pool;
use leasehold_proto::session::StoreEvent;
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::v1::{self, ImportChange};
use leasehold_proto::words::{BindingKey, Duid, Epoch, IaKind, Iaid, LogIndex, PoolId, Prefix, UpdateSeq};
use std::sync::Arc;
use std::time::Duration;

/// Two imports of one lease give ends that differ by the time for which each was under way.
const SAME_END: Duration = Duration::from_secs(5);

const ANOTHERS: &str =
    "the store has it for another client, or as ended here: if the file is newer, use --replace";

enum Import {
    Record(Lease),
    /// And whether its client is the host for certain.
    Fixed(Lease, bool),
    EndOfFixed(Prefix),
    Nothing(ImportChange),
}

fn result(judged: &Result<Import, String>) -> v1::ImportResult {
    let (change, refusal) = match judged {
        Ok(Import::Record(Lease { state: LeaseState::Expired, .. })) => (ImportChange::Ended, String::new()),
        Ok(Import::Record(_)) => (ImportChange::Taken, String::new()),
        Ok(Import::Fixed(_, true)) => (ImportChange::Fixed, String::new()),
        Ok(Import::Fixed(_, false)) => (ImportChange::PerhapsFixed, String::new()),
        Ok(Import::EndOfFixed(_)) => (ImportChange::Ended, String::new()),
        Ok(Import::Nothing(change)) => (*change, String::new()),
        Err(why) => (ImportChange::Refused, why.clone()),
    };
    v1::ImportResult { change: change.into(), refusal }
}

/// Whether an earlier import brought a lease, and no frontend has told of it since.
fn is_of_import(lease: &Lease) -> bool {
    lease.epoch.is_none() && lease.others_version == LogIndex(0) && lease.born > LogIndex(0)
}

/// Whether a client with this hardware address is the host. `None` if that depends on more.
fn fits_hardware(key: &HostKey, address: &[u8]) -> Option<bool> {
    let [_, port @ .., link_layer, _] = key.fields();
    let is_same = link_layer.get(2..).filter(|_| !address.is_empty())? == address;
    (!is_same || port.iter().all(|field| field.is_empty())).then_some(is_same)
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
            match judged {
                Ok(Import::Record(lease)) => self.take_imported(lease, out),
                Ok(Import::Fixed(lease, _)) => {
                    let of_other =
                        self.leases.get(&lease.prefix).filter(|old| old.binding.duid != lease.binding.duid);
                    if let Some(ended) = of_other.and_then(|old| self.ended(old)) {
                        self.take_imported(ended, out);
                    }
                    self.take_imported_fixed(lease, out);
                }
                Ok(Import::EndOfFixed(prefix)) => self.end_imported_fixed(prefix, out),
                Ok(Import::Nothing(_)) | Err(_) => {}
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
        if lease.state != LeaseState::Expired {
            self.wait_for_imported(lease.prefix, out);
        }
        self.end_registrations_in(&lease, out);
        self.put_lease(lease);
    }

    /// The record with which a lease ends now. It becomes free by R2, so a promise that is not told yet still counts.
    fn ended(&self, old: &Lease) -> Option<Lease> {
        let mut ended = Lease { state: LeaseState::Expired, state_since: self.time, ..old.clone() };
        self.stamp(&mut ended, Epoch::NONE);
        matches!(old.state, LeaseState::Active | LeaseState::Abandoned).then_some(ended)
    }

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
        old.and_then(|old| self.ended(old)).map_or(Import::Nothing(ImportChange::Over), Import::Record)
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
    }

    fn judge_import(&self, raw: &v1::ImportedLease, replace: bool) -> Result<Import, String> {
        if raw.left_secs == 0 {
            return Ok(self.judge_end(raw));
        }
        let (prefix, kind, duid) = read(raw).map_err(|error| error.to_string())?;
        let network = self.network.as_ref().filter(|_| self.cluster.is_some());
        let network = network.ok_or("there is no network yet: apply one first")?;
        let mut pools = network.pools_at(prefix).filter_map(|pool| self.pools.get(&pool.id));
        let home = pools.find(|state| state.pool.kind == kind && state.offers(prefix));
        let binding = |link| BindingKey { link, duid: duid.clone(), kind, iaid: Iaid(raw.iaid) };
        let mut promised = ClusterTime::ZERO;
        if let Some(reserved) = self.reservations_at(prefix).next() {
            let key = reserved.host.as_ref().filter(|_| reserved.prefix == prefix && !raw.declined);
            let lasts = |old: &&Arc<Lease>| old.state == LeaseState::Active && self.time < old.valid_until;
            let given =
                self.reservations_at(prefix).find_map(|reserved| reserved.lease.as_ref().filter(lasts));
            let own = given.filter(|given| (given.prefix, &given.binding.duid) == (prefix, &duid));
            let ends = self.time.after_lifetime(Lifetime::from_wire(raw.left_secs));
            let of_pool =
                self.leases.get(&prefix).filter(|old| lasts(old) || old.state == LeaseState::Abandoned);
            let mut others = given.into_iter().chain(of_pool).filter(|old| old.binding.duid != duid);
            // A frontend that is cut off may have extended another client's lease that looks over (R2).
            let is_in_doubt = !self.knows_all_promises()
                && matches!(&reserved.access, Access::Only(last) | Access::Paused(last) if *last != duid);
            if !replace && (is_in_doubt || !others.all(|old| self.is_outdated(old, ends))) {
                return Err(ANOTHERS.to_owned());
            }
            // If nothing tells whether it is the host's, the reservation waits for the lease of the pool. The host is served
            // meanwhile if the lease is its own.
            let is_its = key.map_or(Some(false), |key| {
                key.fits(&duid).or_else(|| fits_hardware(key, &raw.hardware_address))
            });
            let link = key.and_then(|key| network.link_named(key.link()));
            if let Some(link) = link.filter(|_| is_its.unwrap_or(own.is_some() || home.is_none())) {
                return Ok(Import::Fixed(
                    self.imported(raw, prefix, binding(link.id), None),
                    is_its.is_some(),
                ));
            } else if let Some(own) = own.filter(|_| reserved.host.is_none()) {
                return Ok(if raw.declined || ends <= own.valid_until + SAME_END {
                    Import::Nothing(ImportChange::Known)
                } else {
                    Import::Fixed(self.imported(raw, prefix, own.binding.clone(), None), true)
                });
            } else if home.is_none() {
                return Err(
                    "it is reserved for another client: take it from that host until this lease is over"
                        .to_owned(),
                );
            } else if reserved.access != Access::Nobody && !replace && !self.knows_all_promises() {
                return Err("a frontend may have given it to its host: stop the frontends, or use --replace"
                    .to_owned());
            }
            promised = own.map_or(promised, |own| own.valid_until);
        }
        let home = home
            .ok_or("no pool and no host has it: import the hosts first, or add a pool with `renew_only`")?;
        let mut lease = self.imported(raw, prefix, binding(home.pool.link), Some(&home.pool));
        // It takes the place of its client's fixed lease, and must not end before that (R2).
        lease.valid_until = lease.valid_until.max(promised);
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
        let is_declined = raw.declined && old.state == LeaseState::Abandoned;
        if is_declined || is_same && lease.valid_until <= old.valid_until + SAME_END {
            return Ok(Import::Nothing(ImportChange::Known));
        }
        if old.binding == lease.binding
            && !raw.declined
            && old.state != LeaseState::Free
            && (replace || matches!(old.state, LeaseState::Active | LeaseState::Expired))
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
        // A frontend that is cut off may have extended a lease that has ended and is not free (R2).
        let ends = if raw.declined { ClusterTime::NEVER } else { lease.valid_until };
        if old.state != LeaseState::Free && !self.is_outdated(old, ends) && !replace {
            return Err(ANOTHERS.to_owned());
        }
        Ok(Import::Record(lease))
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
