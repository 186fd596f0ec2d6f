//! Lookup of leases whose clients accept Reconfigure and have a key (SV-401).

use super::LeaseTable;
use crate::engine::leases::api::Acceptor;
use crate::engine::leases::records::Record;
use leasehold_model::host::Reservation;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::Prefix;

fn fixed_acceptor(reservation: &Reservation) -> Option<Acceptor<'_>> {
    let lease = reservation
        .lease
        .as_deref()
        .filter(|lease| lease.state == LeaseState::Active)?;
    let extra = lease
        .extra
        .as_ref()
        .filter(|extra| extra.reconfigure() && extra.relay().is_some())?;

    Some(Acceptor {
        prefix: lease.prefix,
        pool: lease.pool,
        binding: &lease.binding,
        extra: extra.clone(),
        contact: lease.client_last_contact,
        is_unreported: false,
    })
}

impl LeaseTable {
    /// Exclusive upper bound of the indexes for [`LeaseTable::acceptor_at`]. Fixed leases come last.
    pub(crate) fn records_end(&self) -> u32 {
        self.records.end() + self.records.reservations.end()
    }

    /// The lease at this index, if its client can be sent a Reconfigure.
    pub(crate) fn acceptor_at(&self, at: u32) -> Option<Acceptor<'_>> {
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
            extra: Some(extra.unpack()).filter(|extra| extra.relay().is_some())?,
            contact: record.contact(),
            is_unreported: self.dirty.has_pending_promise(&self.records, at),
        })
    }

    /// Like [`LeaseTable::acceptor_at`], but by address or prefix.
    pub(crate) fn acceptor(&self, prefix: Prefix) -> Option<Acceptor<'_>> {
        let fixed = self
            .records
            .reservations
            .get(prefix)
            .and_then(fixed_acceptor);
        fixed.or_else(|| self.acceptor_at(self.records.find(prefix)?))
    }
}
