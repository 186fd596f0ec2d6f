//! Limits the incoming streams per caller and kind.
//!
//! At the limit, a new stream cancels the oldest, which is most likely left over from a broken connection.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// What a stream is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StreamKind {
    /// Log entries and heartbeats.
    Append,
    /// A snapshot.
    Snapshot,
}

impl StreamKind {
    const fn limit(self) -> usize {
        match self {
            // One for entries, one for heartbeats, and the rest for reconnections.
            Self::Append => 16,
            Self::Snapshot => 1,
        }
    }
}

#[derive(Debug, Default)]
struct Open {
    /// The number of the latest slot.
    last_number: u64,
    /// The number and token of each slot, oldest first, by caller and kind.
    streams: BTreeMap<(String, StreamKind), Vec<(u64, CancellationToken)>>,
}

/// The open streams of a node; clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Slots {
    open: Arc<Mutex<Open>>,
}

/// A stream's slot, released on drop.
#[derive(Debug)]
pub(crate) struct Slot {
    slots: Slots,
    key: (String, StreamKind),
    number: u64,
    /// Cancelled when the stream has to end.
    pub(crate) cancel: CancellationToken,
}

impl Slots {
    pub(crate) fn acquire(&self, caller: &str, kind: StreamKind) -> Slot {
        let mut guard = self.open.lock();
        guard.last_number += 1;
        let number = guard.last_number;
        let key = (caller.to_owned(), kind);
        let cancel = CancellationToken::new();

        let streams = guard.streams.entry(key.clone()).or_default();
        if streams.len() >= kind.limit() {
            let (_, oldest) = streams.remove(0);
            oldest.cancel();
        }
        streams.push((number, cancel.clone()));

        Slot {
            slots: self.clone(),
            key,
            number,
            cancel,
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut guard = self.slots.open.lock();
        let Some(streams) = guard.streams.get_mut(&self.key) else {
            return;
        };
        streams.retain(|(number, _)| *number != self.number);
        if streams.is_empty() {
            guard.streams.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stream_limit_per_caller_cancels_the_oldest() {
        let slots = Slots::default();
        let mut taken: Vec<Slot> = (0..StreamKind::Append.limit())
            .map(|_| slots.acquire("b", StreamKind::Append))
            .collect();
        assert!(taken.iter().all(|slot| !slot.cancel.is_cancelled()));
        // An ended stream frees its slot. Each caller and kind has a separate limit.
        drop(taken.remove(3));
        taken.push(slots.acquire("b", StreamKind::Append));
        let other = slots.acquire("c", StreamKind::Append);
        let snapshot = slots.acquire("b", StreamKind::Snapshot);
        assert!(taken.iter().all(|slot| !slot.cancel.is_cancelled()));
        let newest = slots.acquire("b", StreamKind::Append);
        assert!(taken[0].cancel.is_cancelled() && !taken[1].cancel.is_cancelled());
        let again = slots.acquire("b", StreamKind::Snapshot);
        assert!(snapshot.cancel.is_cancelled() && !again.cancel.is_cancelled());
        drop((taken, other, snapshot, again, newest));
        assert!(slots.open.lock().streams.is_empty());
    }
}
