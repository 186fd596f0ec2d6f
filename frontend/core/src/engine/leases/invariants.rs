//! Checks that the lease table's records, indexes, update queue and ranges agree. Only a bug can make them differ.
//!
//! Tests check the whole table. A running frontend checks a small part on each scan and keeps serving, because a
//! restart would close its ranges.

use super::records::Record;
use super::table::LeaseTable;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::{Epoch, PoolId, Prefix};

/// Each check takes a few hash lookups, so a step delays packets by about a tenth of a millisecond.
const RECORDS_PER_STEP: u32 = 256;

/// An inconsistency in a frontend's lease table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    #[error("the lease {0} cannot be found by its address")]
    NotIndexed(Prefix),
    #[error("the lease {0} cannot be found by its client")]
    NotIndexedByClient(Prefix),
    #[error("the update of lease {0} is missing from the queue")]
    UpdateLost(Prefix),
    #[error("{0} is leased, but its range lists it as free")]
    ListedAsFree(Prefix),
    #[error("the update queue has an entry that no lease refers to, or a wrong length")]
    StrayUpdate,
    #[error("pool {0} assigns from a range that this session does not own")]
    ForeignRange(PoolId),
    #[error("the totals of pool {0} differ from the sum of its ranges")]
    WrongTotals(PoolId),
}

/// Checks everything, in time proportional to the size of the table.
pub(super) fn check_all(table: &LeaseTable, me: Epoch) -> Result<(), Violation> {
    let mut dirty = 0;
    for at in 0..table.records().end() {
        if let Some(record) = table.records().get(at) {
            check_record(table, at, record)?;
            dirty += usize::from(record.dirty_at() != 0);
        }
    }
    if table.dirty().len() != dirty || table.dirty().records().count() != dirty {
        return Err(Violation::StrayUpdate);
    }

    for (id, pool) in table.ranges().pools() {
        if !table.ranges().assigns_only_from_own(id, me) {
            return Err(Violation::ForeignRange(id));
        }
        if !pool.has_correct_totals() {
            return Err(Violation::WrongTotals(id));
        }
    }

    Ok(())
}

fn check_record(table: &LeaseTable, at: u32, record: &Record) -> Result<(), Violation> {
    let prefix = record.prefix();
    if !table.records().is_indexed(at, prefix) {
        return Err(Violation::NotIndexed(prefix));
    }
    if !table.records().is_indexed_by_client(at, record) {
        return Err(Violation::NotIndexedByClient(prefix));
    }
    if record.dirty_at() != 0 && table.dirty().record_at(record.dirty_at()) != Some(at) {
        return Err(Violation::UpdateLost(prefix));
    }

    // During a reload, a fresh range can be newer than a record that the load will drop.
    if record.state() != LeaseState::Free
        && !table.records().is_unconfirmed(at)
        && let Some(pool) = table.ranges().pool(record.pool())
        && pool.lists_as_free(prefix)
    {
        return Err(Violation::ListedAsFree(prefix));
    }
    Ok(())
}

/// The violations that a running frontend has found.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Violations {
    /// One that persists is counted on every pass.
    pub count: u64,
    pub first: Option<Violation>,
}

/// Checks the records in turn.
#[derive(Debug, Default)]
pub(super) struct Checker {
    next: u32,
    pub(super) found: Violations,
}

impl Checker {
    pub(super) fn step(&mut self, table: &LeaseTable) {
        let end = table.records().end();
        let from = if self.next < end { self.next } else { 0 };
        self.next = from.saturating_add(RECORDS_PER_STEP).min(end);

        for at in from..self.next {
            if let Some(record) = table.records().get(at)
                && let Err(violation) = check_record(table, at, record)
            {
                self.found.count += 1;
                self.found.first.get_or_insert(violation);
            }
        }
    }
}
