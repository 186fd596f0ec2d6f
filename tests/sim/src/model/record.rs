//! A process's record of an address, including its dirty and in-flight updates.
//!
//! Mirrors the real engine (`engine/leases/table/outcome` and `merge`): an acknowledgement raises `acked_until`,
//! and a refusal reverts to the store's record.

use super::state::{Dirty, Kind, Lease, LeaseState, Record, Refusal, Update};

impl Record {
    pub(super) fn from_lease(lease: &Lease) -> Self {
        Self {
            client: lease.client,
            state: lease.state,
            store_state: Some(lease.state),
            valid_until: lease.valid_until,
            acked_until: lease.acked_until,
            version: lease.version,
            in_flight: 0,
            promises_in_flight: 0,
            dirty: None,
            release_due: None,
        }
    }

    pub(super) fn has_own_promise(&self) -> bool {
        self.promises_in_flight > 0 || self.dirty.is_some_and(|d| d.kind == Kind::Promise)
    }

    pub(super) fn has_own_end(&self) -> bool {
        self.in_flight > self.promises_in_flight
            || self.dirty.is_some_and(|d| d.kind == Kind::Release)
    }

    pub(super) fn next_update(&mut self) -> Option<Update> {
        let dirty = self.dirty?;
        self.in_flight += 1;
        self.promises_in_flight += u8::from(dirty.kind == Kind::Promise);
        self.dirty = dirty.then_release.then_some(Dirty {
            kind: Kind::Release,
            then_release: false,
            ack_until: 0,
            ..dirty
        });
        Some(Update {
            kind: dirty.kind,
            client: self.client,
            valid_until: self.valid_until,
            ack_until: dirty.ack_until,
            base: dirty.base,
            skips: dirty.skips,
        })
    }

    pub(super) fn on_accepted(&mut self, update: &Update, index: u8) {
        if self.version > index {
            self.revert_to_store();
            return;
        }
        self.version = index;
        if update.kind == Kind::Promise {
            self.store_state = Some(LeaseState::Active);
            if self.state != LeaseState::Free {
                self.acked_until = self.acked_until.max(update.ack_until);
            }
        } else {
            self.store_state = Some(LeaseState::Released);
        }
    }

    /// Handles a refused update. Returns whether the record must be removed.
    pub(super) fn on_refused(&mut self, kind: Kind, reason: Refusal) -> bool {
        if kind == Kind::Promise {
            self.dirty = None;
        }
        if self.promises_in_flight > 0 {
            return false;
        }
        if self.version > 0 {
            self.revert_to_store();
            return false;
        }
        if reason == Refusal::OtherClient {
            // Block the address until the store's record has been read.
            self.state = LeaseState::Expired;
            return false;
        }
        self.in_flight == 0 && self.dirty.is_none()
    }

    pub(super) fn revert_to_store(&mut self) {
        if self.dirty.is_none()
            && self.promises_in_flight == 0
            && let Some(state) = self.store_state
        {
            self.state = state;
        }
    }
}
