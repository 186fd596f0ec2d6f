//! Applies a session's update to the store's record: R1, R2, R3, R5, R7, and R4's rejection of late updates.
//!
//! Mirrors the real machine (`machine/rules/leases`).

use super::config::Sabotage;
use super::milestone::Milestone;
use super::state::{Kind, Lease, LeaseState, Range, Refusal, Update, World};
use super::store::{Rules, number};

impl World {
    pub(super) fn apply_update(
        &mut self,
        rules: Rules<'_>,
        s: usize,
        address: usize,
        update: &Update,
    ) -> Result<(), Refusal> {
        if self.is_fenced(rules, s, address, update) && !rules.has(Sabotage::FullyExpiredNotFenced)
        {
            return Err(Refusal::Fenced);
        }
        let record = self.leases[address];
        match (update.kind, record) {
            (Kind::Promise, None) => self.create(s, address, update),
            (Kind::Promise, Some(record)) if record.state == LeaseState::Free => {
                if record.client != update.client {
                    rules.milestones.record(Milestone::Reused);
                }
                self.create(s, address, update)
            }
            (Kind::Promise, Some(record)) => self.extend(rules, s, address, update, record),
            (Kind::Release, None) => Err(Refusal::UnknownLease),
            (Kind::Release, Some(record)) => self.release(rules, s, address, update, record),
            (Kind::Adopt, record) => self.adopt(rules, s, address, update, record.is_some()),
        }
    }

    /// R4: whether the session has fully expired, so that the update must be ignored. An acknowledgement for a
    /// different assignment does not prolong this session's promises.
    pub(super) fn is_fenced(
        &self,
        rules: Rules<'_>,
        s: usize,
        address: usize,
        update: &Update,
    ) -> bool {
        let same_assignment = self.leases[address].filter(|r| r.client == update.client);
        rules.is_fully_expired(
            self.time,
            &self.sessions[s],
            same_assignment.map_or(0, |r| r.acked_until),
        )
    }

    /// R1: a new assignment is accepted only if this session owns the range, which may be closed.
    fn create(&mut self, s: usize, address: usize, update: &Update) -> Result<(), Refusal> {
        if self.ranges[address].owner != Some(number(s)) {
            return Err(Refusal::NotGranted);
        }
        self.leases[address] = Some(self.new_lease(s, update));
        self.emit_lease(address, self.readers() & !(1 << s));
        Ok(())
    }

    fn new_lease(&self, s: usize, update: &Update) -> Lease {
        Lease {
            client: update.client,
            state: LeaseState::Active,
            valid_until: update.valid_until,
            acked_until: update.ack_until,
            by: Some(number(s)),
            version: self.index,
            others_version: 0,
            skips: 0,
        }
    }

    /// R5, R3 and R2: a promise for an address that is already assigned.
    fn extend(
        &mut self,
        rules: Rules<'_>,
        s: usize,
        address: usize,
        update: &Update,
        record: Lease,
    ) -> Result<(), Refusal> {
        if record.client != update.client {
            return Err(Refusal::OtherClient);
        }

        let mut lease = record;
        lease.valid_until = if rules.has(Sabotage::ExpiryLowered) {
            update.valid_until
        } else {
            lease.valid_until.max(update.valid_until)
        };
        lease.acked_until = if rules.has(Sabotage::AckLowered) {
            update.ack_until
        } else {
            lease.acked_until.max(update.ack_until)
        };
        self.stamp(&mut lease, Some(number(s)));

        let revived = record.state != LeaseState::Active && !rules.has(Sabotage::NotRevived);
        let mut readers = self.readers();
        if revived {
            lease.state = LeaseState::Active;
            lease.skips = 0;
            rules.milestones.record(Milestone::Revived);
        } else {
            readers &= !(1 << s);
        }
        if self.ranges[address].owner != Some(number(s)) {
            rules.milestones.record(Milestone::PartnerExtended);
        }

        self.leases[address] = Some(lease);
        self.emit_lease(address, readers);
        Ok(())
    }

    /// R2: a Release is refused if another session has changed the record since the version on which the Release is
    /// based.
    fn release(
        &mut self,
        rules: Rules<'_>,
        s: usize,
        address: usize,
        update: &Update,
        record: Lease,
    ) -> Result<(), Refusal> {
        let by_others = if record.by == Some(number(s)) {
            record.others_version
        } else {
            record.version
        };
        let is_stale = by_others > update.base && !rules.has(Sabotage::StaleReleaseAccepted);
        if record.client != update.client || is_stale {
            self.emit_lease(address, self.readers() & (1 << s));
            return Err(if is_stale {
                Refusal::ChangedSince
            } else {
                Refusal::OtherClient
            });
        }
        match record.state {
            LeaseState::Free => return Err(Refusal::UnknownLease),
            LeaseState::Active => {
                let skips = self.skipped_by(rules, update);
                let mut lease = Lease {
                    state: LeaseState::Released,
                    skips,
                    ..record
                };
                self.stamp(&mut lease, Some(number(s)));
                self.leases[address] = Some(lease);
            }
            LeaseState::Expired | LeaseState::Released => {}
        }
        self.emit_lease(address, self.readers());
        Ok(())
    }

    /// R7: adopts a lease only if the address never had a record, another session owns its range, and the range was
    /// never taken back from a session that did not close cleanly.
    fn adopt(
        &mut self,
        rules: Rules<'_>,
        s: usize,
        address: usize,
        update: &Update,
        has_record: bool,
    ) -> Result<(), Refusal> {
        let Range {
            owner,
            closed,
            unclean,
        } = self.ranges[address];
        let is_others = owner.is_some_and(|o| o != number(s) || closed);
        let was_held = has_record && !rules.has(Sabotage::AdoptedAfterRecord);
        let is_held = self.leases[address].is_some_and(|l| l.state != LeaseState::Free);
        let is_unclean = unclean && !rules.has(Sabotage::AdoptedUnclean);
        if !is_others || was_held || is_held || is_unclean {
            return Err(Refusal::NotAdopted);
        }
        rules.milestones.record(Milestone::Adopted);
        self.leases[address] = Some(self.new_lease(s, update));
        self.emit_lease(address, self.readers());
        Ok(())
    }
}
