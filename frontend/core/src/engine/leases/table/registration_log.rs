//! A bounded buffer of address registration outcomes for the log (RFC 9686 §4.2.1).
//!
//! Entries do not identify the client (SEC-08). The store can do so while the registration lasts, whereas others may
//! retain a log for longer.

use leasehold_proto::types::LinkId;

/// Capacity of the buffer, which is drained once a second. Stops a flooding host from filling the log.
const ENTRIES_MAX: usize = 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegistrationOutcome {
    /// The address was not registered before.
    Registered,
    /// Replaced another client's registration.
    TakenOver,
    /// Dropped: the address is leased.
    Leased,
    /// Dropped: the address does not belong to the link.
    OffLink,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RegistrationLogEntry {
    pub outcome: RegistrationOutcome,
    pub address: u128,
    pub link: LinkId,
}

#[derive(Debug, Default)]
pub(crate) struct RegistrationLog {
    entries: Vec<RegistrationLogEntry>,
    dropped: u64,
}

impl RegistrationLog {
    pub(crate) fn push(&mut self, outcome: RegistrationOutcome, address: u128, link: LinkId) {
        if self.entries.len() < ENTRIES_MAX {
            self.entries.push(RegistrationLogEntry {
                outcome,
                address,
                link,
            });
        } else {
            self.dropped += 1;
        }
    }

    /// Takes the buffered entries and the number dropped because the buffer was full.
    pub(crate) fn take(&mut self) -> (Vec<RegistrationLogEntry>, u64) {
        let RegistrationLog { entries, dropped } = std::mem::take(self);
        (entries, dropped)
    }
}
