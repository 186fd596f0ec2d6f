//! Collects the addresses of the relays through which recorded leases were assigned, in an incremental scan after
//! each load.
//!
//! `engine::relays` accepts these relays even if the node file does not list their interface. A packet alone cannot
//! add a relay, because only clients behind an accepted relay get leases.

use super::records::{Record, Records};
use super::session::Session;
use leasehold_proto::lease::StoredExtra;
use std::collections::BTreeSet;

/// At about 50 ns per record, one call delays packets by less than a millisecond.
const RECORDS_PER_CALL: u32 = 16_384;
/// Exceeds the number of recently seen relays that frontends and the store track.
const RELAYS_MAX: usize = 4096;

/// The relays found so far, and the scan's progress.
#[derive(Debug, Default)]
pub(crate) struct KnownRelays {
    found: BTreeSet<u128>,
    /// Index of the next record to scan.
    at: u32,
    /// All records of a load have been scanned.
    is_complete: bool,
}

impl KnownRelays {
    fn add(&mut self, record: &Record) {
        if let Some(address) = record.extra().and_then(StoredExtra::relay_address)
            && self.found.len() < RELAYS_MAX
        {
            self.found.insert(address.to_bits());
        }
    }

    /// Scans a bounded number of records for relays. Returns whether more remain.
    pub(super) fn scan(&mut self, session: &Session, records: &Records) -> bool {
        let end = records.end();
        if !session.is_loaded() || self.is_complete && self.at >= end {
            return false;
        }

        let to = self.at.saturating_add(RECORDS_PER_CALL).min(end);
        for record in (self.at..to).filter_map(|at| records.get(at)) {
            self.add(record);
        }

        self.at = to;
        self.is_complete |= to == end;
        to < end
    }

    /// Restarts the scan because the records are being replaced. Keeps the relays already found.
    pub(super) fn restart(&mut self) {
        self.at = 0;
    }

    /// Whether the scan has found a lease assigned through this relay. Unknown relays are not accepted provisionally
    /// during the scan, because a lease assigned through one would make it accepted permanently.
    pub(crate) fn has_served_through(&self, relay: u128) -> bool {
        self.found.contains(&relay)
    }

    /// Whether all records of a load have been scanned.
    pub(crate) fn knows_relays(&self) -> bool {
        self.is_complete
    }
}
