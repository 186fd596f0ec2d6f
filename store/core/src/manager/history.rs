//! Ring buffer of the events that some session has yet to acknowledge, bounded by entry count and event count.
//!
//! Every node fills it, so a reconnecting session can resume its stream on any leader.

use crate::machine::Event;
use leasehold_model::network::Network;
use leasehold_model::session::StoreEvent;
use leasehold_proto::types::LogIndex;
use std::collections::VecDeque;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct History {
    entries_max: usize,
    events_max: usize,
    entries: VecDeque<Entry>,
    events: usize,
    /// Every entry above this index is in the ring. None until the first entry.
    floor: Option<LogIndex>,
}

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) index: LogIndex,
    pub(super) events: Arc<[Event]>,
    /// The previous configuration, if this entry changed it.
    before: Option<Option<Arc<Network>>>,
}

impl History {
    pub(super) fn new(entries_max: usize, events_max: usize) -> Self {
        Self {
            entries_max,
            events_max,
            entries: VecDeque::new(),
            events: 0,
            floor: None,
        }
    }

    /// Drops all entries. Called when the whole state has been replaced.
    pub(super) fn clear(&mut self) {
        self.entries.clear();
        self.events = 0;
        self.floor = None;
    }

    /// Marks entries up to `index` as unavailable, unless the floor is already set.
    pub(super) fn init_floor(&mut self, index: LogIndex) {
        self.floor.get_or_insert(index);
    }

    /// Adds an entry. `before` is the configuration that preceded it.
    pub(super) fn push(
        &mut self,
        index: LogIndex,
        events: &Arc<[Event]>,
        before: Option<&Arc<Network>>,
    ) {
        self.init_floor(LogIndex(index.0.saturating_sub(1)));
        if events.is_empty() {
            return;
        }

        let changes_network = events
            .iter()
            .any(|e| matches!(e.event, StoreEvent::Network(_)));
        let before = changes_network.then(|| before.cloned());
        self.events = self.events.saturating_add(events.len());
        self.entries.push_back(Entry {
            index,
            events: Arc::clone(events),
            before,
        });
    }

    /// Drops the entries up to `acknowledged`, and more if the ring exceeds its limits.
    pub(super) fn trim(&mut self, acknowledged: LogIndex) {
        while self
            .entries
            .front()
            .is_some_and(|oldest| oldest.index <= acknowledged)
            || self.entries.len() > self.entries_max
            || self.events > self.events_max
        {
            let Some(evicted) = self.entries.pop_front() else {
                break;
            };
            self.events = self.events.saturating_sub(evicted.events.len());
            self.floor = Some(evicted.index);
        }
    }

    /// Whether every entry above `index` is still in the ring.
    pub(super) fn reaches_back_to(&self, index: LogIndex) -> bool {
        self.floor.is_some_and(|floor| floor <= index)
    }

    /// The entries above `index`, oldest first.
    pub(super) fn above(&self, index: LogIndex) -> impl Iterator<Item = &Entry> {
        let from = self.entries.partition_point(|e| e.index <= index);
        self.entries.range(from..)
    }

    /// The configuration as of `index`, given the current one.
    pub(super) fn network_at(
        &self,
        index: LogIndex,
        current: Option<&Arc<Network>>,
    ) -> Option<Arc<Network>> {
        match self.above(index).find_map(|e| e.before.as_ref()) {
            Some(before) => before.clone(),
            None => current.cloned(),
        }
    }
}
