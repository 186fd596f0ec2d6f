//! Leases that another server gave, and that an operator brings.
//!
//! The store records an imported lease no matter which frontend owns its range, as it does an adopted lease (R7). If that
//! frontend has promised the address meanwhile, two servers have given it away. Its update then shows the conflict (R8).

mod judging;

use crate::machine::Machine;
use crate::machine::outcome::{Applied, Audience, Outcome};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::session::StoreEvent;
use leasehold_proto::v1::{self, ImportChange};
use leasehold_proto::words::{Epoch, Prefix};
use std::sync::Arc;

/// What is to be done with an imported lease.
enum Import {
    Record(Lease),
    /// And whether its client is the host for certain.
    Fixed(Lease, bool),
    EndOfFixed(Prefix),
    Nothing(ImportChange),
}

fn result(judged: &Result<Import, String>) -> v1::ImportResult {
    let (change, refusal) = match judged {
        Ok(Import::Record(Lease { state: LeaseState::Expired, .. })) => {
            (ImportChange::Withdrawn, String::new())
        }
        Ok(Import::Record(_)) => (ImportChange::Taken, String::new()),
        Ok(Import::Fixed(_, true)) => (ImportChange::Fixed, String::new()),
        Ok(Import::Fixed(_, false)) => (ImportChange::PerhapsFixed, String::new()),
        Ok(Import::EndOfFixed(_)) => (ImportChange::Withdrawn, String::new()),
        Ok(Import::Nothing(change)) => (*change, String::new()),
        Err(why) => (ImportChange::Refused, why.clone()),
    };
    v1::ImportResult { change: change.into(), refusal }
}

impl Machine {
    pub(in crate::machine) fn import_leases(
        &mut self,
        import: &v1::ImportLeases,
        out: &mut Applied,
    ) -> Outcome {
        let one = |raw| {
            let judged = self.judge_import(raw, import.replace);
            let result = result(&judged);
            match judged {
                Ok(Import::Record(lease)) => self.take_imported(lease, out),
                Ok(Import::Fixed(lease, _)) => {
                    let of_other =
                        self.leases.get(&lease.prefix).filter(|old| old.binding.duid != lease.binding.duid);
                    if let Some(ended) = of_other.and_then(|old| self.ended(old)) {
                        self.take_imported(ended, out);
                    }
                    self.take_imported_fixed(lease, out);
                }
                Ok(Import::EndOfFixed(prefix)) => self.end_imported_fixed(prefix, out),
                Ok(Import::Nothing(_)) | Err(_) => {}
            }
            result
        };
        Outcome::Imported(import.leases.iter().map(one).collect())
    }

    /// What would become of these leases.
    #[must_use]
    pub fn try_import(&self, import: &v1::ImportLeases) -> Vec<v1::ImportResult> {
        import.leases.iter().map(|raw| result(&self.judge_import(raw, import.replace))).collect()
    }

    fn take_imported(&mut self, lease: Lease, out: &mut Applied) {
        if let Some(state) = self.pools.get(&lease.pool) {
            out.tell(
                Audience::Relationship(state.pool.relationship),
                StoreEvent::Lease(Arc::new(lease.clone())),
            );
        }
        let is_displaced = |old: &&Arc<Lease>| old.binding != lease.binding;
        if let Some(old) = self.leases.get(&lease.prefix).filter(is_displaced).cloned() {
            let ended = Lease { state: LeaseState::PendingFree, epoch: Epoch::NONE, ..Lease::clone(&old) };
            self.list_lease(Some(old), &ended);
        }
        if lease.state != LeaseState::Expired {
            self.wait_for_imported(lease.prefix, out);
        }
        self.end_registrations_in(&lease, out);
        self.put_lease(lease);
    }

    /// The record with which a lease ends now. It becomes free by R2, so a promise that is not told yet still counts.
    fn ended(&self, old: &Lease) -> Option<Lease> {
        let mut ended = Lease { state: LeaseState::Expired, state_since: self.time, ..old.clone() };
        self.stamp(&mut ended, Epoch::NONE);
        matches!(old.state, LeaseState::Active | LeaseState::Abandoned).then_some(ended)
    }
}
