//! What became of addresses that clients chose themselves, for the log (RFC 9686 §4.2.1).
//!
//! Owns a bounded list of notes, which is emptied now and then. The notes name no client (SEC-08). As long as a
//! registration lasts, the store can tell who has the address; a log may be kept by others for longer.

use super::Leases;
use leasehold_proto::words::LinkId;

/// At most this many notes are kept until they are taken, which is once a second. So a host that floods cannot fill
/// the log.
const NOTES_MAX: usize = 20;

/// What became of a registration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegistrationOutcome {
    /// Nobody had registered the address before.
    Registered,
    /// Another client had registered it; the new registration replaces that one.
    TakenOver,
    /// Dropped: the address is leased.
    Leased,
    /// Dropped: the address does not belong to the link.
    OffLink,
}

/// One registration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RegistrationNote {
    /// What became of it.
    pub outcome: RegistrationOutcome,
    /// The registered address.
    pub address: u128,
    /// The link of the client.
    pub link: LinkId,
}

/// The notes that were not taken yet.
#[derive(Debug, Default)]
pub(super) struct RegistrationNotes {
    notes: Vec<RegistrationNote>,
    left_out: u64,
}

impl Leases {
    /// Notes what became of a registration.
    pub fn note_registration(&mut self, outcome: RegistrationOutcome, address: u128, link: LinkId) {
        let RegistrationNotes { notes, left_out } = &mut self.registration_notes;
        if notes.len() < NOTES_MAX {
            notes.push(RegistrationNote { outcome, address, link });
        } else {
            *left_out += 1;
        }
    }

    /// The notes since the last call, and how many more did not fit.
    pub fn take_registration_notes(&mut self) -> (Vec<RegistrationNote>, u64) {
        let RegistrationNotes { notes, left_out } = std::mem::take(&mut self.registration_notes);
        (notes, left_out)
    }
}
