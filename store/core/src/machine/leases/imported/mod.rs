//! Imports leases assigned by another server.
//!
//! Like an adopted lease (R7), an imported lease is recorded regardless of who owns its range. If the owner has
//! assigned the address meanwhile, its update reveals the conflict (R8).

mod check;

use crate::machine::Machine;
use crate::machine::outcome::{Applied, Audience, Outcome};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::session::StoreEvent;
use leasehold_proto::types::{Epoch, Prefix};
use leasehold_proto::v1::{self, ImportChange};
use std::sync::Arc;

/// The action to take for an imported lease.
enum Import {
    Record(Lease),
    /// The flag is whether the client is known to be the reserved host.
    Fixed(Lease, bool),
    EndOfFixed(Prefix),
    Nothing(ImportChange),
}

fn result(action: &Result<Import, String>) -> v1::ImportResult {
    let (change, refusal) = match action {
        Ok(Import::Record(Lease { state: LeaseState::Expired, .. })) => {
            (ImportChange::Withdrawn, String::new())
        }
        Ok(Import::Record(_)) => (ImportChange::Taken, String::new()),
        Ok(Import::Fixed(_, true)) => (ImportChange::Fixed, String::new()),
        Ok(Import::Fixed(_, false)) => (ImportChange::PerhapsFixed, String::new()),
        Ok(Import::EndOfFixed(_)) => (ImportChange::Withdrawn, String::new()),
        Ok(Import::Nothing(change)) => (*change, String::new()),
        Err(reason) => (ImportChange::Refused, reason.clone()),
    };
    v1::ImportResult { change: change.into(), refusal }
}

impl Machine {
    pub(in crate::machine) fn import_leases(
        &mut self,
        import: &v1::ImportLeases,
        out: &mut Applied,
    ) -> Outcome {
        let import_one = |raw| {
            let action = self.check_import(raw, import.replace);
            let result = result(&action);
            match action {
                Ok(Import::Record(lease)) => self.put_imported(lease, out),
                Ok(Import::Fixed(lease, _)) => {
                    let displaced =
                        self.leases.get(&lease.prefix).filter(|old| old.binding.duid != lease.binding.duid);
                    if let Some(ended) = displaced.and_then(|old| self.expired_record(old)) {
                        self.put_imported(ended, out);
                    }
                    self.import_fixed(lease, out);
                }
                Ok(Import::EndOfFixed(prefix)) => self.end_imported_fixed(prefix, out),
                Ok(Import::Nothing(_)) | Err(_) => {}
            }
            result
        };
        Outcome::Imported(import.leases.iter().map(import_one).collect())
    }

    /// Dry run: returns the results without importing.
    #[must_use]
    pub fn try_import(&self, import: &v1::ImportLeases) -> Vec<v1::ImportResult> {
        import.leases.iter().map(|raw| result(&self.check_import(raw, import.replace))).collect()
    }

    fn put_imported(&mut self, lease: Lease, out: &mut Applied) {
        if let Some(state) = self.pools.get(&lease.pool) {
            out.emit(
                Audience::Relationship(state.pool.relationship),
                StoreEvent::Lease(Arc::new(lease.clone())),
            );
        }
        let is_displaced = |old: &&Arc<Lease>| old.binding != lease.binding;
        if let Some(old) = self.leases.get(&lease.prefix).filter(is_displaced).cloned() {
            let ended = Lease { state: LeaseState::PendingFree, epoch: Epoch::NONE, ..Lease::clone(&old) };
            self.record_lease_change(Some(old), &ended);
        }
        if lease.state != LeaseState::Expired {
            self.wait_for_imported(lease.prefix, out);
        }
        self.end_registrations_in(&lease, out);
        self.put_lease(lease);
    }

    /// The record that ends a lease now. It is freed under R2, so unreported promises still count.
    fn expired_record(&self, old: &Lease) -> Option<Lease> {
        let mut ended = Lease { state: LeaseState::Expired, state_since: self.time, ..old.clone() };
        self.stamp(&mut ended, Epoch::NONE);
        matches!(old.state, LeaseState::Active | LeaseState::Abandoned).then_some(ended)
    }
}
