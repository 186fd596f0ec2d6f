//! Limits how many stored answers one lookup removes without an operator, and remembers the removals that it holds back.
//!
//! This is only in the leader's memory. A new leader finds the same refusals when it refreshes the answers.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use leasehold_model::host::{Host, HostName};
use leasehold_proto::time::ClusterTime;

use crate::machine::Machine;

/// One in this many answers may be removed in a period, and always at least [`REMOVALS_MIN`].
const ANSWERS_PER_REMOVAL: usize = 20;
const REMOVALS_MIN: usize = 5;
const PERIOD: Duration = Duration::from_secs(3600);
/// How often one of the held clients is looked up again, to notice that the system has been repaired.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Removals {
    /// The number of removals in the period that ends at `counted_until`.
    count: usize,
    counted_until: ClusterTime,

    held: BTreeSet<HostName>,
    last_retried: Option<HostName>,
    retry_at: ClusterTime,

    /// The answers for which an operator accepts the system's next response.
    confirmed: BTreeSet<HostName>,
    /// Those of them that have yet to be asked for.
    unasked: Vec<HostName>,
}

impl Removals {
    #[must_use]
    pub fn held(&self) -> usize {
        self.held.len()
    }

    /// Lets the next response for one answer apply unchecked. The caller looks it up.
    pub fn confirm(&mut self, name: HostName) {
        self.confirmed.insert(name);
    }

    /// Has the held answers looked up again and the responses applied unchecked. Returns their number.
    pub fn confirm_held(&mut self) -> usize {
        let count = self.held.len();
        self.unasked.extend(self.held.iter().cloned());
        self.confirmed.append(&mut self.held);
        self.count = 0;
        count
    }

    /// The next answer to look up again, if one is due.
    pub fn next_retry<'m>(
        &mut self,
        machine: &'m Machine,
        now: ClusterTime,
    ) -> Option<&'m Arc<Host>> {
        while let Some(name) = self.unasked.pop().or_else(|| self.next_held(now)) {
            if let Some(host) = machine.host_named(&name) {
                return Some(host);
            }
            self.settle(&name);
        }
        None
    }

    fn next_held(&mut self, now: ClusterTime) -> Option<HostName> {
        if now < self.retry_at {
            return None;
        }
        self.retry_at = now + RETRY_INTERVAL;

        let after = self
            .last_retried
            .take()
            .map_or(Bound::Unbounded, Bound::Excluded);
        let mut names = self.held.range((after, Bound::Unbounded)).chain(&self.held);
        self.last_retried = names.next().cloned();
        self.last_retried.clone()
    }

    pub(super) fn is_held(&self, name: &HostName) -> bool {
        self.held.contains(name)
    }

    /// Uses up an answer's confirmation, and returns whether it had one.
    pub(super) fn take_confirmation(&mut self, name: &HostName) -> bool {
        self.confirmed.remove(name)
    }

    /// Counts a removal, unless there have been too many for a lookup with this many answers.
    pub(super) fn admit(&mut self, answers: usize, now: ClusterTime) -> bool {
        if self.counted_until <= now {
            self.count = 0;
            self.counted_until = now + PERIOD;
        }

        if self.count < REMOVALS_MIN.max(answers / ANSWERS_PER_REMOVAL) {
            self.count += 1;
            return true;
        }

        // A lasting fault must not get a new allowance in each period.
        self.counted_until = now + PERIOD;
        false
    }

    pub(super) fn hold(&mut self, name: HostName) {
        self.held.insert(name);
    }

    /// Records that an answer has been renewed or removed.
    pub(super) fn settle(&mut self, name: &HostName) {
        self.confirmed.remove(name);
        if self.held.remove(name) {
            self.retry_at = ClusterTime::ZERO;
        }
    }
}
