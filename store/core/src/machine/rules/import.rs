//! Decides what to do with a lease that another server assigned, without changing state.
//!
//! Like an adopted lease (R7), an imported lease is recorded regardless of who owns its range. If the owner has
//! assigned the address meanwhile, its update reveals the conflict (R8).

use super::leases::writer::stamp;
use crate::machine::tables::{Cluster, LeaseTable, PoolTable, ReservationTable, SessionTable};
use leasehold_model::host::{Access, HostKey, Reservation};
use leasehold_model::line::{Line, levels_of};
use leasehold_model::network::{Link, Network};
use leasehold_model::pool::Pool;
use leasehold_proto::convert::{self, ConvertError};
use leasehold_proto::lease::{Confirmation, Lease, LeaseExtra, LeaseState, RelayData};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::types::{
    BindingKey, Duid, Epoch, IaKind, Iaid, LinkId, LogIndex, PoolId, Prefix, UpdateSeq,
};
use leasehold_proto::v1::{self, ImportChange};
use std::sync::Arc;
use std::time::Duration;

/// Repeated imports of one lease yield expiry times that differ by the request latency.
const EXPIRY_TOLERANCE: Duration = Duration::from_secs(5);

/// The longest relay chain that frontends record, in bytes.
const CHAIN_LEN_MAX: usize = 2048;

/// Why a lease cannot be imported.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ImportRefusal {
    #[error(transparent)]
    Invalid(#[from] ConvertError),
    #[error("there is no network configuration yet: apply one first")]
    NoNetwork,
    #[error(
        "not in any pool or host reservation: import the hosts first, set the link's `lookup`, or add a pool with `renew_only`"
    )]
    OutsidePools,
    #[error(
        "already assigned to another client, or ended in this cluster: if the file is newer, use --replace"
    )]
    AlreadyAssigned,
    #[error("reserved for another client: remove the reservation until this lease expires")]
    Reserved,
    #[error(
        "a frontend may already have assigned it to its reserved host: stop the frontends, or use --replace"
    )]
    PossiblyAssigned,
    #[error("overlaps a lease of a removed pool: wait until that lease is freed")]
    OverlapsRemovedPool,
    #[error(
        "a frontend may already have assigned a part of it from a pool: stop the frontends, or use --replace"
    )]
    PossiblyInUse,
}

/// The action to take for an imported lease.
pub(crate) enum Import {
    Record(Lease),
    Fixed {
        lease: Lease,
        /// The client is known to be the reserved host.
        is_known_host: bool,
    },
    /// A fixed lease whose host a lookup has yet to supply.
    WithoutHost {
        lease: Lease,
        /// The lease belongs to its line.
        is_by_line: bool,
    },
    EndOfFixed(Prefix),
    Nothing(ImportChange),
}

pub(crate) fn import_result(action: &Result<Import, ImportRefusal>) -> v1::ImportResult {
    let (change, refusal) = match action {
        Ok(Import::Record(Lease {
            state: LeaseState::Expired,
            ..
        })) => (ImportChange::Withdrawn, String::new()),
        Ok(Import::Record(_) | Import::WithoutHost { .. }) => (ImportChange::Taken, String::new()),
        Ok(Import::Fixed {
            is_known_host: true,
            ..
        }) => (ImportChange::Fixed, String::new()),
        Ok(Import::Fixed { .. }) => (ImportChange::PerhapsFixed, String::new()),
        Ok(Import::EndOfFixed(_)) => (ImportChange::Withdrawn, String::new()),
        Ok(Import::Nothing(change)) => (*change, String::new()),
        Err(reason) => (ImportChange::Refused, reason.to_string()),
    };
    v1::ImportResult {
        change: change.into(),
        refusal,
    }
}

/// An unexpired lease from the other server.
struct Candidate<'r> {
    raw: &'r v1::ImportedLease,
    prefix: Prefix,
    kind: IaKind,
    duid: Duid,
    /// Whether it overrides the store's record.
    replace: bool,
}

impl<'r> Candidate<'r> {
    fn from_wire(raw: &'r v1::ImportedLease, replace: bool) -> Result<Self, ConvertError> {
        let prefix = convert::prefix(raw.prefix.as_ref().ok_or(ConvertError::Missing("prefix"))?)?;
        Ok(Self {
            raw,
            prefix,
            kind: raw.kind.try_into()?,
            duid: Duid::new(&raw.duid)?,
            replace,
        })
    }

    /// The link of a lease outside the pools, if anything shows it.
    fn link_in<'n>(&self, network: &'n Network) -> Option<&'n Link> {
        if self.prefix.is_address() {
            return network.link_at(self.prefix);
        }
        if let Some(pool) = network.pools_at(self.prefix).next() {
            return network.link(pool.link);
        }

        let chain = self.raw.relay.as_ref().map(|relay| &relay.relay_chain[..]);
        let link_address = levels_of(chain.unwrap_or_default())
            .iter()
            .map(|level| u128::from_be_bytes(level.link_address))
            .rfind(|address| *address != 0);
        link_address
            .and_then(|address| network.link_at(Prefix::address(address)))
            .or_else(|| network.link_named(&self.raw.link))
    }

    fn binding(&self, link: LinkId) -> BindingKey {
        BindingKey {
            link,
            duid: self.duid.clone(),
            kind: self.kind,
            iaid: Iaid(self.raw.iaid),
        }
    }
}

/// Whether a lease was imported and no frontend has updated it since.
fn is_untouched_import(lease: &Lease) -> bool {
    lease.epoch.is_none() && lease.others_version == LogIndex(0) && lease.created > LogIndex(0)
}

/// The tables that an imported lease is checked against.
pub(crate) struct ImportChecker<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) sessions: &'a SessionTable,
    pub(crate) pools: &'a PoolTable,
    pub(crate) leases: &'a LeaseTable,
    pub(crate) reservations: &'a ReservationTable,
}

impl ImportChecker<'_> {
    pub(crate) fn check(
        &self,
        raw: &v1::ImportedLease,
        replace: bool,
    ) -> Result<Import, ImportRefusal> {
        if raw.left_secs == 0 {
            return Ok(self.check_ended_import(raw));
        }

        let candidate = Candidate::from_wire(raw, replace)?;
        let prefix = candidate.prefix;
        let network = self
            .cluster
            .active_network()
            .ok_or(ImportRefusal::NoNetwork)?;
        let mut pools = network
            .pools_at(prefix)
            .filter_map(|pool| self.pools.get(&pool.id));
        let home = pools.find(|state| state.pool.kind == candidate.kind && state.offers(prefix));
        if home.is_none()
            && let Some(link) = self.lookup_link(&candidate, network)
        {
            return self.check_import_without_host(&candidate, network, link);
        }

        if let Some(reserved) = self.reservations.at(prefix).next()
            && let Some(import) =
                self.check_reserved_import(&candidate, reserved, home.is_some())?
        {
            return Ok(import);
        }

        let home = home.ok_or(ImportRefusal::OutsidePools)?;
        let mut lease = self.imported_lease(
            raw,
            prefix,
            candidate.binding(home.pool.link),
            Some(&home.pool),
        );
        if let Some(own) = self
            .fixed_leases_at(prefix)
            .find(|fixed| fixed.binding.duid == candidate.duid)
        {
            // It replaces the client's fixed lease, so it must not end earlier (R2).
            lease.valid_until = lease.valid_until.max(own.valid_until);
        }

        self.check_pool_import(&candidate, lease)
    }

    /// The link whose lookup may have assigned a lease for which there is no pool or host.
    fn lookup_link<'n>(&self, candidate: &Candidate<'_>, network: &'n Network) -> Option<&'n Link> {
        let prefix = candidate.prefix;
        let has_host = self
            .reservations
            .at(prefix)
            .any(|reserved| reserved.host.is_some());
        if !self.cluster.format.imports_subscribers()
            || has_host
            || candidate.raw.declined
            || candidate.kind != prefix.kind()
        {
            return None;
        }

        let link = match candidate.link_in(network) {
            Some(link) => link,
            None if prefix.is_address() => return None,
            // The lease moves to the right link at its first renewal.
            None => network.links.iter().find(|link| link.lookup.is_some())?,
        };
        (link.lookup.is_some() && network.reservation_error(Some(link), prefix).is_none())
            .then_some(link)
    }

    fn check_import_without_host(
        &self,
        candidate: &Candidate<'_>,
        network: &Network,
        link: &Link,
    ) -> Result<Import, ImportRefusal> {
        let prefix = candidate.prefix;
        let lease = self.imported_lease(candidate.raw, prefix, candidate.binding(link.id), None);
        let is_own = |old: &Lease| old.binding.duid == candidate.duid;

        let is_known = self.fixed_leases_at(prefix).any(|old| {
            is_own(old)
                && old.prefix == prefix
                && lease.valid_until <= old.valid_until + EXPIRY_TOLERANCE
        });
        if is_known {
            return Ok(Import::Nothing(ImportChange::Known));
        }

        if !candidate.replace {
            let has_pool_lease = self
                .leases
                .overlapping(prefix)
                .any(|old| old.state != LeaseState::Free && !is_own(&old));
            let has_fixed_lease = self
                .fixed_leases_at(prefix)
                .any(|old| !is_own(old) && !self.is_outdated(old, lease.valid_until));
            if has_pool_lease || has_fixed_lease {
                return Err(ImportRefusal::AlreadyAssigned);
            }
            if network.pools_at(prefix).next().is_some() && !self.knows_all_promises() {
                return Err(ImportRefusal::PossiblyInUse);
            }
        }

        // A line exists only on its link. If that is a guess, a real DUID is the better identifier.
        let is_by_line = link.identify_by.is_some()
            && (candidate.link_in(network).is_some()
                || Line::of_pseudo_duid(candidate.duid.as_bytes()).is_some());
        Ok(Import::WithoutHost { lease, is_by_line })
    }

    fn is_unexpired(&self, lease: &Lease) -> bool {
        lease.state == LeaseState::Active && self.cluster.time < lease.valid_until
    }

    /// The unexpired fixed leases that overlap `prefix`.
    fn fixed_leases_at(&self, prefix: Prefix) -> impl Iterator<Item = &Arc<Lease>> {
        self.reservations
            .at(prefix)
            .filter_map(|reserved| reserved.lease.as_ref())
            .filter(|lease| self.is_unexpired(lease))
    }

    /// Checks a lease that overlaps a reservation. `None` means that it becomes a pool lease, which the reservation
    /// waits for.
    fn check_reserved_import(
        &self,
        candidate: &Candidate<'_>,
        reserved: &Reservation,
        is_in_pool: bool,
    ) -> Result<Option<Import>, ImportRefusal> {
        let &Candidate {
            raw,
            prefix,
            ref duid,
            replace,
            ..
        } = candidate;
        let ends = self
            .cluster
            .time
            .after_lifetime(Lifetime::from_wire(raw.left_secs));
        let pool_lease = self
            .leases
            .get(&prefix)
            .filter(|old| self.is_unexpired(old) || old.state == LeaseState::Abandoned);
        let mut others = self
            .fixed_leases_at(prefix)
            .chain(&pool_lease)
            .filter(|old| old.binding.duid != *duid);

        // A disconnected frontend may have extended another client's apparently expired lease (R2).
        let is_in_doubt = !self.knows_all_promises()
            && matches!(&reserved.access, Access::Only(last) | Access::Paused(last) if last != duid);
        if !replace && (is_in_doubt || !others.all(|old| self.is_outdated(old, ends))) {
            return Err(ImportRefusal::AlreadyAssigned);
        }

        let own = self
            .fixed_leases_at(prefix)
            .find(|fixed| fixed.prefix == prefix && fixed.binding.duid == *duid);

        let may_be_fixed = reserved.prefix == prefix && !raw.declined;
        let key = if may_be_fixed {
            reserved.host.as_ref()
        } else {
            None
        };
        let key = key.filter(|key| key.iaid().is_none_or(|iaid| iaid == raw.iaid));
        let matches_host = match key {
            Some(key) if self.names_line_of(duid, key) => Some(true),
            Some(key) => key.matches(duid, &raw.hardware_address),
            None => Some(false),
        };

        // The lease of a roaming host moves to the right link at its first renewal.
        let link = key
            .zip(self.cluster.network.as_ref())
            .and_then(|(key, network)| match key.link() {
                "" => network.links.first(),
                name => network.link_named(name),
            });

        // If it is unknown whether the client is the host, keep it as a pool lease. If it is the
        // host, it is still served meanwhile.
        let counts_as_host = matches_host.unwrap_or(own.is_some() || !is_in_pool);
        if counts_as_host && let Some(link) = link {
            let lease = self.imported_lease(raw, prefix, candidate.binding(link.id), None);
            return Ok(Some(Import::Fixed {
                lease,
                is_known_host: matches_host.is_some(),
            }));
        }

        // The reservation is ending, and waits for this lease.
        if let Some(own) = own
            && reserved.host.is_none()
        {
            if raw.declined || ends <= own.valid_until + EXPIRY_TOLERANCE {
                return Ok(Some(Import::Nothing(ImportChange::Known)));
            }
            let lease = self.imported_lease(raw, prefix, own.binding.clone(), None);
            return Ok(Some(Import::Fixed {
                lease,
                is_known_host: true,
            }));
        }

        if !is_in_pool {
            return Err(ImportRefusal::Reserved);
        }

        // R10: a frontend may have given the address to its host without having reported that.
        let is_open_to_others = match &reserved.access {
            Access::Nobody => false,
            Access::Only(only) => only != duid || pool_lease.is_none(),
            Access::Open | Access::Paused(_) => true,
        };
        if is_open_to_others && !replace && !self.knows_all_promises() {
            return Err(ImportRefusal::PossiblyAssigned);
        }
        Ok(None)
    }

    /// Whether Kea made this pseudo-DUID from the relay option by which the host is known.
    fn names_line_of(&self, duid: &Duid, key: &HostKey) -> bool {
        let Some(line) = Line::of_pseudo_duid(duid.as_bytes()) else {
            return false;
        };

        self.cluster.format.has_lines()
            && key.is_port()
            && key.fields()[1..].contains(&&line.value[..])
    }

    /// Checks a new pool lease against the existing record.
    fn check_pool_import(
        &self,
        candidate: &Candidate<'_>,
        lease: Lease,
    ) -> Result<Import, ImportRefusal> {
        let &Candidate {
            raw,
            prefix,
            replace,
            ..
        } = candidate;
        let Some(old) = &self.leases.overlapping(prefix).next() else {
            return Ok(Import::Record(lease));
        };
        if old.prefix != prefix || old.pool != lease.pool {
            return Err(ImportRefusal::OverlapsRemovedPool);
        }

        let adds_relay_data =
            is_untouched_import(old) && old.extra.is_none() && lease.extra.is_some();
        let is_same = old.binding == lease.binding && old.state == lease.state && !adds_relay_data;
        let is_declined = raw.declined && old.state == LeaseState::Abandoned;
        if is_declined || (is_same && lease.valid_until <= old.valid_until + EXPIRY_TOLERANCE) {
            return Ok(Import::Nothing(ImportChange::Known));
        }

        if old.binding == lease.binding
            && !raw.declined
            && old.state != LeaseState::Free
            && (replace || matches!(old.state, LeaseState::Active | LeaseState::Expired))
        {
            return Ok(Import::Record(self.merge_extension(old, &lease)));
        }

        // A disconnected frontend may have extended a lease that has ended but is not yet free (R2).
        let ends = if raw.declined {
            ClusterTime::NEVER
        } else {
            lease.valid_until
        };
        let is_replaceable = match old.state {
            // Frontends have leased it before, and may have done so again.
            LeaseState::Free => is_untouched_import(old) || self.knows_all_promises(),
            _ => self.is_outdated(old, ends),
        };

        if !is_replaceable && !replace {
            return Err(ImportRefusal::AlreadyAssigned);
        }
        Ok(Import::Record(lease))
    }

    /// Merges an extension by the other server into the record. Times never decrease (R2).
    fn merge_extension(&self, old: &Lease, new: &Lease) -> Lease {
        let mut merged = Lease {
            state: new.state,
            state_since: if old.state == new.state {
                old.state_since
            } else {
                self.cluster.time
            },
            valid_until: new.valid_until.max(old.valid_until),
            preferred: new.preferred,
            valid: new.valid.max(old.valid),
            acked_until: new.acked_until.max(old.acked_until),
            client_last_contact: old.client_last_contact.max(new.client_last_contact),
            ..old.clone()
        };
        if new.client_last_contact > old.client_last_contact {
            merged.contact_unix_ms = 0;
        }
        if is_untouched_import(old) && new.extra.is_some() {
            merged.extra.clone_from(&new.extra);
        }
        stamp(self.cluster, &mut merged, Epoch::NONE);
        merged
    }

    /// Checks a lease that has ended on the other server.
    fn check_ended_import(&self, raw: &v1::ImportedLease) -> Import {
        let prefix = raw
            .prefix
            .as_ref()
            .and_then(|prefix| convert::prefix(prefix).ok());

        // Other servers keep no client for a declined address.
        let is_zero = |duid: &[u8]| duid.iter().all(|byte| *byte == 0);
        let is_match = |old: &&Arc<Lease>| {
            let duid = old.binding.duid.as_bytes();
            is_untouched_import(old) && (duid == raw.duid || is_zero(duid) && is_zero(&raw.duid))
        };

        let fixed = prefix
            .and_then(|prefix| self.reservations.shared(prefix)?.lease.as_ref())
            .filter(is_match);
        if let Some(fixed) =
            fixed.filter(|fixed| fixed.state == LeaseState::Active && self.knows_all_promises())
        {
            return Import::EndOfFixed(fixed.prefix);
        }

        let old = prefix.and_then(|prefix| self.leases.get(&prefix));
        old.as_ref()
            .filter(is_match)
            .and_then(|old| expired_record(self.cluster, old))
            .map_or(Import::Nothing(ImportChange::Ended), Import::Record)
    }

    /// Whether an imported lease ending at `ends` supersedes another client's record.
    fn is_outdated(&self, old: &Lease, ends: ClusterTime) -> bool {
        is_untouched_import(old)
            && (ends >= old.valid_until || old.state != LeaseState::Active)
            && self.knows_all_promises()
    }

    /// Whether no frontend can have made a promise that the store does not know.
    fn knows_all_promises(&self) -> bool {
        self.sessions
            .values()
            .all(|session| session.closed || session.applied_sequence == UpdateSeq(0))
            && !self.cluster.old_promises_may_hold()
    }

    fn imported_lease(
        &self,
        raw: &v1::ImportedLease,
        prefix: Prefix,
        binding: BindingKey,
        pool: Option<&Pool>,
    ) -> Lease {
        // dhcpd keeps declined addresses indefinitely.
        let limit = match pool {
            Some(pool) if raw.declined => Lifetime::from_duration_floor(pool.decline_quarantine),
            _ => Lifetime::INFINITE,
        };
        let remaining = Lifetime::from_wire(raw.left_secs).min(limit);
        let valid = Lifetime::from_wire(raw.valid_lifetime_secs)
            .min(limit)
            .max(remaining);
        let age_ms = u64::from(valid.to_wire() - remaining.to_wire()) * 1000;

        Lease {
            prefix,
            pool: pool.map_or(PoolId(0), |pool| pool.id),
            binding,
            state: if raw.declined {
                LeaseState::Abandoned
            } else {
                LeaseState::Active
            },
            state_since: self.cluster.time,
            valid_until: self.cluster.time.after_lifetime(remaining),
            preferred: Lifetime::from_wire(raw.preferred_lifetime_secs).min(valid),
            valid,
            // A single distant `acked_until` would delay the full expiry of every crashed session.
            acked_until: pool.map_or(ClusterTime::ZERO, |pool| {
                self.cluster.time.after_lifetime(remaining.min(pool.valid))
            }),
            contact_unix_ms: 0,
            client_last_contact: ClusterTime::from_millis(
                self.cluster.time.as_millis().saturating_sub(age_ms),
            ),
            epoch: Epoch::NONE,
            version: self.cluster.applied,
            others_version: LogIndex(0),
            confirmation: Confirmation::Confirmed,
            created: self.cluster.applied,
            extra: self.imported_extra(raw),
        }
    }

    /// Unusable relay data is left out, because refusing the lease would leave its address unprotected.
    fn imported_extra(&self, raw: &v1::ImportedLease) -> Option<LeaseExtra> {
        if !self.cluster.format.imports_subscribers() || raw.declined {
            return None;
        }

        let relay = RelayData {
            relay_source: None,
            ..RelayData::try_from(raw.relay.as_ref()?).ok()?
        };
        (1..=CHAIN_LEN_MAX)
            .contains(&relay.relay_chain.len())
            .then(|| LeaseExtra::new(Some(relay), false, None))
    }
}

/// The record that ends a lease now. It is freed under R2, so unreported promises still count.
pub(crate) fn expired_record(cluster: &Cluster, old: &Lease) -> Option<Lease> {
    let mut ended = Lease {
        state: LeaseState::Expired,
        state_since: cluster.time,
        ..old.clone()
    };
    stamp(cluster, &mut ended, Epoch::NONE);
    matches!(old.state, LeaseState::Active | LeaseState::Abandoned).then_some(ended)
}
