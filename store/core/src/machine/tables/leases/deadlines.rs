//! The timers of leases: one deadline per record, and a queue with only the earliest of each group of records.
//!
//! Postponing a deadline, as every renewal does, leaves the queue alone. The group is requeued when its turn comes.

use super::slab::{RecordId, Slab};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::Prefix;
use std::collections::BTreeSet;

const GROUP_LEN: u32 = 64;

/// The address breaks ties, so that the order is the same on every replica.
type Due = (ClusterTime, Prefix);

#[derive(Debug)]
struct Group {
    deadlines: [ClusterTime; GROUP_LEN as usize],
    /// Its position in the queue, which is not after any of its leases.
    queued: Option<Due>,
}

#[derive(Debug, Default)]
pub(super) struct Deadlines {
    groups: Vec<Group>,
    queue: BTreeSet<(Due, u32)>,
}

impl Deadlines {
    /// Sets a record's deadline, which must be `NEVER` when the record is removed.
    pub(super) fn set(&mut self, id: RecordId, prefix: Prefix, deadline: ClusterTime) {
        let number = id / GROUP_LEN;
        while self.groups.len() <= number as usize {
            self.groups.push(Group {
                deadlines: [ClusterTime::NEVER; GROUP_LEN as usize],
                queued: None,
            });
        }

        let group = &mut self.groups[number as usize];
        let old = std::mem::replace(&mut group.deadlines[(id % GROUP_LEN) as usize], deadline);
        if deadline < old
            && group
                .queued
                .is_none_or(|queued| (deadline, prefix) < queued)
        {
            self.requeue(number, Some((deadline, prefix)));
        }
    }

    fn requeue(&mut self, number: u32, due: Option<Due>) {
        if let Some(old) = std::mem::replace(&mut self.groups[number as usize].queued, due) {
            self.queue.remove(&(old, number));
        }
        self.queue.extend(due.map(|due| (due, number)));
    }

    /// No deadline is earlier than this.
    pub(super) fn earliest(&self) -> Option<ClusterTime> {
        self.queue.first().map(|((deadline, _), _)| *deadline)
    }

    /// The lease with the earliest deadline, if that has come.
    pub(super) fn first_due(&mut self, now: ClusterTime, records: &Slab) -> Option<Due> {
        loop {
            let &(queued, number) = self
                .queue
                .first()
                .filter(|((deadline, _), _)| *deadline <= now)?;

            let deadlines = &self.groups[number as usize].deadlines;
            let earliest = deadlines
                .iter()
                .min()
                .filter(|deadline| **deadline != ClusterTime::NEVER);
            let tied = deadlines
                .iter()
                .zip(number * GROUP_LEN..)
                .filter(|(at, _)| Some(*at) == earliest);
            let actual = tied
                .map(|(deadline, id)| (*deadline, records[id].prefix))
                .min();

            // If the group's first deadline was postponed since it was queued, another group may
            // come before it.
            if actual == Some(queued) {
                return actual;
            }
            self.requeue(number, actual);
        }
    }
}
