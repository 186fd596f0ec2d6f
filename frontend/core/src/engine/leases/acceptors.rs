//! Lookup of leases whose clients accept Reconfigure and have a key (SV-401).

use super::Leases;
use super::records::Record;
use leasehold_proto::host::Reservation;
use leasehold_proto::lease::{LeaseExtra, LeaseState, RelayData};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{BindingKey, Epoch, PoolId, Prefix};

/// An Active lease whose client can be sent a Reconfigure.
#[derive(Debug, Clone, Copy)]
pub struct Acceptor<'a> {
    pub prefix: Prefix,
    /// The pool generation of the lease; 0 for a fixed lease.
    pub pool: PoolId,
    pub binding: &'a BindingKey,
    /// The relay path of the client's last message.
    pub relay: RelayData<'a>,
    /// The client's last contact about this lease.
    pub contact: ClusterTime,
    /// The store has not acknowledged the latest promise. With `commit_wait`, its Reply may still be pending.
    pub is_unreported: bool,
}

impl Leases {
    /// The session for which record indexes are valid. They change between sessions.
    #[must_use]
    pub fn records_epoch(&self) -> Epoch {
        self.session.epoch()
    }

    /// Exclusive upper bound of the indexes for [`Leases::acceptor_at`]. Fixed leases come last.
    #[must_use]
    pub fn records_end(&self) -> u32 {
        self.records.end() + self.records.reservations.end()
    }

    /// The lease at this index, if its client can be sent a Reconfigure.
    #[must_use]
    pub fn acceptor_at(&self, at: u32) -> Option<Acceptor<'_>> {
        if let Some(at) = at.checked_sub(self.records.end()) {
            return fixed_acceptor(self.records.reservations.at(at)?);
        }
        let record: &Record = self.records.get(at)?;
        let extra = record.extra().filter(|extra| extra.reconfigure())?;
        if record.state() != LeaseState::Active {
            return None;
        }
        Some(Acceptor {
            prefix: record.prefix(),
            pool: record.pool(),
            binding: self.records.binding_of(at)?,
            relay: extra.relay()?,
            contact: record.contact(),
            is_unreported: self.has_pending_promise(at),
        })
    }

    /// Like [`Leases::acceptor_at`], but by address or prefix.
    #[must_use]
    pub fn acceptor(&self, prefix: Prefix) -> Option<Acceptor<'_>> {
        let fixed = self.records.reservations.get(prefix).and_then(fixed_acceptor);
        fixed.or_else(|| self.acceptor_at(self.records.find(prefix)?))
    }

    #[must_use]
    pub fn extra_of(&self, prefix: Prefix) -> Option<&LeaseExtra> {
        self.extra_of_fixed(prefix).or_else(|| self.records.of(prefix)?.extra())
    }

    /// Whether this process should send Reconfigures: all leases are loaded, and no newer session of this frontend is
    /// sending them.
    #[must_use]
    pub fn sends_reconfigures(&self) -> bool {
        self.is_loaded() && self.session.may_reconfigure()
    }
}

fn fixed_acceptor(reservation: &Reservation) -> Option<Acceptor<'_>> {
    let lease = reservation.lease.as_deref().filter(|lease| lease.state == LeaseState::Active)?;
    let relay = lease.extra.as_ref().filter(|extra| extra.reconfigure())?.relay()?;
    Some(Acceptor {
        prefix: lease.prefix,
        pool: lease.pool,
        binding: &lease.binding,
        relay,
        contact: lease.client_last_contact,
        is_unreported: false,
    })
}
