//! Canonicalises states, merging those that differ only by symmetry or in details with no further effect.
//!
//! Indexes and versions become ranks, past times become 0, and fields that are never read again are cleared. Among
//! permutations of clients and addresses, the smallest state is chosen. This is sound because every rule is symmetric
//! in both.

use super::config::{Config, Sabotage};
use super::state::{ADDRESSES, CLIENTS, Event, Lease, LeaseState, Session, World};
use super::working_set::WorkingSet;
use smallvec::SmallVec;
use std::cmp::Ordering;

impl World {
    /// Returns the canonical form of this state.
    pub(super) fn canonical(mut self, config: &Config) -> Self {
        self.clear_irrelevant(config);
        self.rank();
        if config.addresses > 1 {
            let mut other = self.clone();
            other.swap_addresses();
            return self
                .with_clients_in_order()
                .min(other.with_clients_in_order());
        }
        self.with_clients_in_order()
    }

    fn with_clients_in_order(mut self) -> Self {
        match self.client_signature(0).cmp(&self.client_signature(1)) {
            Ordering::Less => self,
            Ordering::Greater => {
                self.swap_clients();
                self
            }
            // The signatures tie, so compare the full states.
            Ordering::Equal => {
                let mut other = self.clone();
                other.swap_clients();
                self.min(other)
            }
        }
    }

    /// A cheap summary of a client, independent of its number. The two clients rarely have the same one.
    fn client_signature(&self, client: u8) -> ([u8; ADDRESSES], u32) {
        let leases = self
            .leases
            .iter()
            .map(|l| l.is_some_and(|l| l.client == client));
        let processes = self.sessions.iter().filter_map(|s| s.process.as_ref());
        let records = processes.flat_map(|p| p.records.iter());
        let known = records.map(|r| r.as_ref().is_some_and(|r| r.client == client));
        let marks = leases
            .chain(known)
            .fold(0, |marks, bit| marks << 1 | u32::from(bit));
        (self.held_until[usize::from(client)], marks)
    }

    /// Clears past times and fields that are never read again.
    fn clear_irrelevant(&mut self, config: &Config) {
        let now = self.now;
        let time = self.time;
        let zero_if_expired = |until: u8| {
            if until + config.packet_delay <= time {
                0
            } else {
                until
            }
        };
        let zero_if_past = |until: u8| if until <= time { 0 } else { until };
        let clear_lease = |lease: &mut Lease, acked_matters: bool| {
            if lease.state != LeaseState::Active {
                lease.valid_until = zero_if_expired(lease.valid_until);
            }
            if !acked_matters {
                lease.acked_until = zero_if_past(lease.acked_until);
            }
        };

        // `acked_until` matters if it is later than the end of any session's autonomy, because it then delays that
        // session's full expiry. This includes sessions opened later.
        let provable = if config.proofs || config.working_set {
            time
        } else {
            time + config.autonomy
        };
        let end_of = |s: &Session| {
            (s.extended_at + config.autonomy).min(s.autonomy_ended_at.unwrap_or(provable))
        };
        let earliest = self
            .sessions
            .iter()
            .filter(|s| !s.closed)
            .map(end_of)
            .fold(provable, u8::min);
        for lease in self.leases.iter_mut().flatten() {
            let matters = lease.acked_until > earliest;
            clear_lease(lease, matters);
        }

        for entry in &mut self.log {
            if let Event::Lease { lease, .. } = &mut entry.event {
                clear_lease(lease, false);
                lease.skips = 0;
            }
        }

        for held in self.held_until.iter_mut().flatten() {
            *held = if *held > now { *held } else { 0 };
        }

        for session in &mut self.sessions {
            if session.closed {
                session.extended_at = 0;
                session.acked = 0;
                session.autonomy_ended_at = None;
            }
            session.clear_irrelevant_files(config);
            let has_process = session.process.is_some();
            for batch in &mut session.sent {
                if batch.applied && !config.duplicates {
                    batch.acked = 0;
                    for update in batch.updates.iter_mut().flatten() {
                        update.valid_until = 0;
                        update.base = 0;
                        update.skips = 0;
                    }
                }
                if !has_process {
                    batch.sent_at = 0;
                }
            }

            let Some(process) = session.process.as_mut() else {
                continue;
            };
            if process.deadline <= now && !config.has(Sabotage::LeadPastDeadline) {
                process.deadline = 0;
            }
            for from in process.skips_from.iter_mut().flatten() {
                *from = if *from > now { *from } else { 0 };
            }
            for record in process.records.iter_mut().flatten() {
                record.release_due = record.release_due.filter(|due| *due > now);
                record.acked_until = zero_if_past(record.acked_until);
                record.valid_until = zero_if_expired(record.valid_until);
            }
        }
    }

    /// Replaces versions with ranks, and rounds each stream position down to the latest version that awaits
    /// acknowledgement.
    fn rank(&mut self) {
        let mut points: SmallVec<u8, 24> = SmallVec::new();
        self.for_each_version(&mut |v| points.push(*v));
        points.push(0);
        points.sort_unstable();
        points.dedup();
        let awaited: SmallVec<u8, ADDRESSES> = self
            .leases
            .iter()
            .flatten()
            .filter(|l| l.state.awaits_freeing())
            .map(|l| l.version)
            .collect();
        let position = |v: u8| {
            awaited
                .iter()
                .copied()
                .filter(|a| *a <= v)
                .max()
                .unwrap_or(0)
        };
        for session in &mut self.sessions {
            session.acked = position(session.acked);
            for batch in &mut session.sent {
                batch.acked = position(batch.acked);
            }
            if let Some(process) = session.process.as_mut() {
                process.read = position(process.read);
            }
        }
        let rank = |v: u8| super::store::number(points.partition_point(|p| *p < v));
        if let Some((_, batch)) = self.copy.as_mut() {
            batch.acked = position(batch.acked);
            batch.acked = rank(batch.acked);
        }
        for session in &mut self.sessions {
            session.acked = rank(session.acked);
            for batch in &mut session.sent {
                batch.acked = rank(batch.acked);
            }
            if let Some(process) = session.process.as_mut() {
                process.read = rank(process.read);
            }
        }
        self.for_each_version(&mut |v| *v = rank(*v));
        self.index = super::store::number(points.len());
    }

    /// Calls `f` on every stored entry index.
    fn for_each_version(&mut self, f: &mut dyn FnMut(&mut u8)) {
        let visit_lease = |lease: &mut Lease, f: &mut dyn FnMut(&mut u8)| {
            f(&mut lease.version);
            f(&mut lease.others_version);
        };
        for lease in self.leases.iter_mut().flatten() {
            visit_lease(lease, f);
        }
        for entry in &mut self.log {
            f(&mut entry.index);
            if let Event::Lease { lease, .. } = &mut entry.event {
                visit_lease(lease, f);
            }
        }
        let copied = self.copy.as_mut().map(|(_, batch)| batch);
        let batches = self.sessions.iter_mut().flat_map(Session::batches_mut);
        for update in batches
            .chain(copied)
            .flat_map(|b| b.updates.iter_mut().flatten())
        {
            f(&mut update.base);
        }
        let processes = self.sessions.iter_mut().filter_map(|s| s.process.as_mut());
        for record in processes.flat_map(|p| p.records.iter_mut().flatten()) {
            f(&mut record.version);
            if let Some(dirty) = record.dirty.as_mut() {
                f(&mut dirty.base);
            }
        }
    }

    fn swap_clients(&mut self) {
        let other = |client: &mut u8| *client = 1 - *client;
        self.held_until.swap(0, CLIENTS - 1);
        self.ever_held.swap(0, CLIENTS - 1);
        for lease in self.leases.iter_mut().flatten() {
            other(&mut lease.client);
        }
        for entry in &mut self.log {
            if let Event::Lease { lease, .. } = &mut entry.event {
                other(&mut lease.client);
            }
        }
        let copied = self.copy.as_mut().map(|(_, batch)| batch);
        let batches = self.sessions.iter_mut().flat_map(Session::batches_mut);
        for update in batches
            .chain(copied)
            .flat_map(|b| b.updates.iter_mut().flatten())
        {
            other(&mut update.client);
        }
        for process in self.sessions.iter_mut().filter_map(|s| s.process.as_mut()) {
            for record in process.records.iter_mut().flatten() {
                other(&mut record.client);
            }
            for client in process.claims.iter_mut().flatten() {
                other(client);
            }
        }
    }

    fn swap_addresses(&mut self) {
        let other = |address: &mut u8| *address = 1 - *address;
        self.ranges.swap(0, 1);
        self.leases.swap(0, 1);
        for held in &mut self.held_until {
            held.swap(0, 1);
        }
        for held in &mut self.ever_held {
            held.swap(0, 1);
        }
        for entry in &mut self.log {
            match &mut entry.event {
                Event::Lease { address, .. } | Event::Range { address, .. } => other(address),
                Event::Outcome { refused, .. } => refused.swap(0, 1),
                Event::Superseded | Event::Death { .. } => {}
            }
        }
        let copied = self.copy.as_mut().map(|(_, batch)| batch);
        for batch in self
            .sessions
            .iter_mut()
            .flat_map(Session::batches_mut)
            .chain(copied)
        {
            batch.updates.swap(0, 1);
            if let Some(address) = &mut batch.wants {
                other(address);
            }
        }
        for process in self.sessions.iter_mut().filter_map(|s| s.process.as_mut()) {
            process.owns.swap(0, 1);
            process.records.swap(0, 1);
            process.claims.swap(0, 1);
        }
        for set in self
            .sessions
            .iter_mut()
            .filter_map(|s| s.working_set.as_mut())
        {
            set.added_for.swap(0, 1);
            set.synced.ranges.swap(0, 1);
            if let Some(listing) = &mut set.writing {
                listing.ranges.swap(0, 1);
            }
        }
    }
}

impl Session {
    /// Discards files that nothing will read, and counts versions of the working set from the synced one.
    fn clear_irrelevant_files(&mut self, config: &Config) {
        if self.process.is_none() {
            if self.closed
                || self
                    .journal
                    .as_ref()
                    .is_some_and(|journal| !journal.is_usable(config.sabotage))
            {
                self.journal = None;
            }
            if let Some(journal) = self.journal.as_mut() {
                journal.failed = None;
            }
            if self.superseded || self.closed {
                self.working_set = None;
                for batch in &mut self.sent {
                    batch.version = 0;
                }
            }
        }
        let Some(set) = self.working_set.as_mut() else {
            return;
        };
        if self.process.is_none() {
            *set = WorkingSet {
                required: set.required,
                synced: set.synced,
                ..WorkingSet::default()
            };
        }
        let synced = set.synced.version;
        let rebase = |version: &mut u8| *version = version.saturating_sub(synced);
        rebase(&mut set.required);
        rebase(&mut set.answered);
        rebase(&mut set.synced.version);
        if let Some(listing) = &mut set.writing {
            rebase(&mut listing.version);
        }
        for version in set.added_for.iter_mut().flatten() {
            rebase(version);
        }
        for batch in &mut self.sent {
            rebase(&mut batch.version);
        }
    }
}
