//! Relays through which the leases on record were given.
//!
//! Owns the addresses of these relays. They are collected in one pass over the records after each load, in bounded
//! pieces. Does not decide which relays may speak: `engine::relays` does. It accepts these relays even if the
//! frontend's file does not list their interface. Invariant: a packet alone cannot put a relay into this list, since
//! only clients behind an accepted relay get leases.

use super::Leases;
use super::records::Record;
use std::collections::BTreeSet;

/// At most this many records are read in one call. Why: at some 50 ns each, packets wait for less than a millisecond.
const RECORDS_PER_CALL: u32 = 16_384;
/// At most this many relays are kept. This is more than frontend and store remember of the relays that they hear.
const RELAYS_MAX: usize = 4096;

/// The relays that the pass has found, and how far it has come.
#[derive(Debug, Default)]
pub(super) struct RelaysOnRecord {
    found: BTreeSet<u128>,
    /// The number of the next record to be looked at.
    at: u32,
    /// All records of one load were read.
    is_complete: bool,
}

impl RelaysOnRecord {
    fn take(&mut self, record: &Record) {
        let relay = record.extra().and_then(|extra| extra.relay()).and_then(|relay| relay.relay_source);
        if let Some((address, _)) = relay
            && self.found.len() < RELAYS_MAX
        {
            self.found.insert(address.to_bits());
        }
    }
}

impl Leases {
    /// Reads the next records, a bounded number, and collects their relays. Returns whether there is more to do soon.
    pub fn look_for_relays(&mut self) -> bool {
        let end = self.records.end();
        if !self.is_loaded() || self.relays_on_record.is_complete && self.relays_on_record.at >= end {
            return false;
        }
        let to = self.relays_on_record.at.saturating_add(RECORDS_PER_CALL).min(end);
        for record in (self.relays_on_record.at..to).filter_map(|at| self.records.get(at)) {
            self.relays_on_record.take(record);
        }
        self.relays_on_record.at = to;
        self.relays_on_record.is_complete |= to == end;
        to < end
    }

    /// Begins the pass again, because other records will come. The relays that were found stay.
    pub(super) fn look_for_relays_anew(&mut self) {
        self.relays_on_record.at = 0;
    }

    /// Whether a lease on record was given through the relay at this address, as far as the records were read. Until
    /// the pass is complete, such a relay is not accepted. Otherwise a lease given meanwhile through a relay that
    /// nobody named would make that relay accepted for good.
    #[must_use]
    pub fn has_served_through(&self, relay: u128) -> bool {
        self.relays_on_record.found.contains(&relay)
    }

    /// Whether all records of a load were read.
    #[must_use]
    pub fn knows_relays(&self) -> bool {
        self.relays_on_record.is_complete
    }
}
