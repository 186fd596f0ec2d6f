//! Leases whose clients accepted Reconfigure and were given a key (SV-401), and how these clients are reached.
//!
//! Owns only this look-up. Does not decide who is sent a Reconfigure, and when.

use super::Leases;
use super::records::Record;
use leasehold_proto::host::Reservation;
use leasehold_proto::lease::{LeaseExtra, LeaseState, RelayData};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{BindingKey, Epoch, PoolId, Prefix};

/// An Active lease whose client can be sent a Reconfigure.
#[derive(Debug, Clone, Copy)]
pub struct Acceptor<'a> {
    /// What is leased.
    pub prefix: Prefix,
    /// The pool generation of the lease; 0 for a fixed lease.
    pub pool: PoolId,
    /// The binding that holds the lease.
    pub binding: &'a BindingKey,
    /// How its client was last reached.
    pub relay: RelayData<'a>,
    /// When the client was last heard about this lease.
    pub contact: ClusterTime,
    /// The store does not know the latest promise of this lease yet. If Replies of the pool wait for the commit, that
    /// Reply may still be waiting.
    pub is_untold: bool,
}

impl Leases {
    /// The session in which the records have their present numbers. In another session the same leases have other
    /// numbers.
    #[must_use]
    pub fn records_epoch(&self) -> Epoch {
        self.session.epoch()
    }

    /// One above the highest number of a record, for [`Leases::acceptor_at`]. Fixed leases come last.
    #[must_use]
    pub fn records_end(&self) -> u32 {
        self.records.end() + self.records.reservations.end()
    }

    /// The record with this number, if its client can be sent a Reconfigure.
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
            is_untold: self.has_own_promise(at),
        })
    }

    /// As [`Leases::acceptor_at`], for a lease by its address or prefix.
    #[must_use]
    pub fn acceptor(&self, prefix: Prefix) -> Option<Acceptor<'_>> {
        let fixed = self.records.reservations.get(prefix).and_then(fixed_acceptor);
        fixed.or_else(|| self.acceptor_at(self.records.find(prefix)?))
    }

    /// The rare fields of a lease, if it has any.
    #[must_use]
    pub fn extra_of(&self, prefix: Prefix) -> Option<&LeaseExtra> {
        self.extra_of_fixed(prefix).or_else(|| self.records.of(prefix)?.extra())
    }

    /// Whether this process is to send Reconfigures: it knows all leases, and no newer session of its frontend sends
    /// them.
    #[must_use]
    pub fn asks_clients(&self) -> bool {
        self.is_loaded() && self.session.may_ask_clients()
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
        is_untold: false,
    })
}
