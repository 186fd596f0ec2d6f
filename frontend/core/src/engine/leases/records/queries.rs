//! Questions about clients and their leases that the records alone can answer.

use super::Records;
use super::clients::{ClientRef, Subset};
use super::record::Record;
use crate::engine::leases::api::{IaRef, KnownLease};
use leasehold_model::host::{Access, Reservation};
use leasehold_proto::lease::{Confirmation, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{BindingKey, Duid, LinkId, LogIndex, Prefix};
use smallvec::SmallVec;

impl Records {
    /// A keyed hash of a client on a link, for [`IaRef`]s and held messages. Stable for the life of the process.
    pub(crate) fn client_hash(&self, link: LinkId, duid: &[u8]) -> u64 {
        self.key().client(link, duid)
    }

    /// Builds an IA's binding key, sharing the DUID's allocation if the client is known.
    pub(in crate::engine::leases) fn binding_key(&self, ia: IaRef<'_>) -> Option<BindingKey> {
        let duid = self.shared_duid(ia).or_else(|| Duid::new(ia.duid).ok())?;
        Some(BindingKey {
            link: ia.link,
            duid,
            kind: ia.kind,
            iaid: ia.iaid,
        })
    }

    /// Replaces the contents of `out` with the IA's leases, sorted by prefix: at most 64 held and 16 free ones. A
    /// free lease was last held by this IA and may be reassigned at any time.
    pub(crate) fn leases_of(&self, ia: IaRef<'_>, out: &mut SmallVec<KnownLease, 2>) {
        out.clear();
        for record in self.held(ia).chain(self.free(ia)) {
            out.push(KnownLease {
                is_reserved: self.is_reserved(record.prefix()),
                ..record.known()
            });
        }
        out.sort_unstable_by_key(|known| known.prefix);
    }

    /// A client's Active leases on a link, with their bindings. Reads at most 64, newest first. `client_hash`
    /// comes from [`Records::client_hash`].
    pub(crate) fn leases_of_client(
        &self,
        link: LinkId,
        duid: &[u8],
        client_hash: u64,
    ) -> impl Iterator<Item = (&BindingKey, KnownLease)> {
        let held = self.of_client(
            ClientRef {
                link,
                duid,
                hash: client_hash,
            },
            Subset::Held,
        );
        held.filter(|record| record.state() == LeaseState::Active)
            .map(|record| (&record.binding, record.known()))
    }

    /// The current or most recent binding of an address or prefix, and the state of its lease.
    pub(crate) fn binding_and_state(&self, prefix: Prefix) -> Option<(&BindingKey, LeaseState)> {
        let record = self.of(prefix)?;
        let state = match record.state() {
            // The store has already ended the lease, and this session's pending Decline does not stop it from being
            // freed. Once the earlier end is acknowledged, another client may get the address.
            LeaseState::Abandoned if record.store_state().awaits_freeing() => record.store_state(),
            state => state,
        };
        Some((&record.binding, state))
    }

    /// Whether a lease of one of these IAs has changed after log index `read`, in the store or locally.
    pub(crate) fn has_changed_since<'a>(
        &self,
        mut ias: impl Iterator<Item = IaRef<'a>>,
        read: LogIndex,
    ) -> bool {
        ias.any(|ia| {
            self.held(ia)
                .any(|record| record.version() > read || !record.is_synced())
        })
    }

    /// Whether the IA is the current or most recent owner of this address or prefix.
    pub(crate) fn has_record_of(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        self.find(prefix).is_some_and(|at| self.belongs(at, ia))
    }

    /// Whether an IA has an Active lease.
    pub(crate) fn has_lease(&self, ia: IaRef<'_>) -> bool {
        self.held(ia)
            .any(|record| record.state() == LeaseState::Active)
    }

    /// Whether a lease of this IA has ended, and the store may revive it.
    pub(crate) fn has_ended(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        let at = self.find(prefix).filter(|at| self.belongs(*at, ia));
        at.and_then(|at| self.get(at))
            .is_some_and(|r| r.state().is_revivable() && r.confirmation().is_confirmed())
    }

    /// Whether a lease of this IA has ended, and only the store can revive it.
    pub(crate) fn has_ended_in_store(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        self.has_ended(ia, prefix) && !self.of(prefix).is_some_and(Record::is_release_unreported)
    }

    pub(crate) fn reservation(&self, prefix: Prefix) -> Option<&Reservation> {
        self.reservations.get(prefix)
    }

    /// The prefixes that a host keeps while its enlarged prefix waits (R10).
    pub(crate) fn kept_within(&self, larger: Prefix) -> impl Iterator<Item = Prefix> {
        self.reservations
            .get(larger)
            .filter(|larger| larger.access == Access::Nobody)
            .into_iter()
            .flat_map(|larger| self.reservations.within(larger.prefix))
            .filter(|kept| kept.host.is_some())
            .map(|kept| kept.prefix)
    }

    /// Whether a reservation is restricted to a line, or its last fixed lease is another client's.
    pub(crate) fn is_fixed_for_other(&self, prefix: Prefix, duid: &[u8]) -> bool {
        let Some(reservation) = self.reservations.get(prefix) else {
            return false;
        };
        reservation.holder.is_some()
            || reservation
                .lease
                .as_ref()
                .is_some_and(|lease| lease.binding.duid.as_bytes() != duid)
    }

    /// The IA's most recent lease, if it is free and the IA has no other.
    pub(crate) fn last_freed(&self, ia: IaRef<'_>) -> Option<KnownLease> {
        let last = self
            .free(ia)
            .map(Record::known)
            .max_by_key(KnownLease::recency)?;
        self.held(ia).next().is_none().then_some(last)
    }

    /// R11: the confirmation of the reservation of this address or prefix, or else of its lease.
    pub(crate) fn confirmation_of(&self, prefix: Prefix) -> Confirmation {
        if let Some(reservation) = self.reservations.get(prefix) {
            return reservation.confirmation;
        }
        self.of(prefix)
            .map(Record::confirmation)
            .unwrap_or_default()
    }

    /// R11: whether this client's claim starts a dispute about another client's unconfirmed lease.
    pub(crate) fn is_disputed_by(&self, duid: &[u8], prefix: Prefix) -> bool {
        match self.reservations.get(prefix) {
            Some(reservation) => reservation.lease_disputed_by(duid).is_some(),
            None => self
                .binding_and_state(prefix)
                .is_some_and(|lease| self.confirmation_of(prefix).is_disputed_by(duid, lease)),
        }
    }

    /// When the client was last seen. `None` unless it is an Active lease of this IA.
    pub(crate) fn last_contact(&self, ia: IaRef<'_>, prefix: Prefix) -> Option<ClusterTime> {
        let at = self.find(prefix).filter(|at| self.belongs(*at, ia))?;
        let record = self.get(at).filter(|r| r.state() == LeaseState::Active)?;
        Some(record.contact())
    }

    /// Whether any address of a lease is reserved.
    #[inline]
    pub(crate) fn is_reserved(&self, prefix: Prefix) -> bool {
        self.reservations.overlap(prefix)
    }

    /// Whether this DUID may use the reservation. The caller must have matched the client to its host.
    pub(crate) fn is_open_to(&self, prefix: Prefix, duid: &[u8]) -> bool {
        self.reservations
            .get(prefix)
            .is_some_and(|reservation| match &reservation.access {
                Access::Open => true,
                Access::Only(only) => only.as_bytes() == duid,
                Access::Paused(_) | Access::Nobody => false,
            })
    }

    /// Whether this client has a recorded fixed lease that it may keep.
    pub(crate) fn has_fixed(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        let lease = self
            .reservations
            .get(prefix)
            .and_then(|reservation| reservation.lease.as_ref());
        lease.is_some_and(|lease| {
            lease.state == LeaseState::Active && lease.binding.duid.as_bytes() == ia.duid
        }) && self.is_open_to(prefix, ia.duid)
    }
}
