//! Tracks how much of the local log is synced, so that applying entries can wait for it.
//!
//! Other nodes can commit an entry before it is on this node's disk. If it reached the state database first and the
//! disk then failed, the database would be ahead of the log, which looks like a loss of acknowledged entries.

use std::io;
use std::sync::Arc;

use tokio::sync::watch;

use crate::stop::Stop;

/// The index before which all entries are on disk. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Synced {
    next: Arc<watch::Sender<u64>>,
    stop: Stop,
}

impl Synced {
    /// Starts with nothing synced. `stop` aborts all waits.
    pub(crate) fn new(stop: Stop) -> Self {
        Self {
            next: Arc::new(watch::Sender::new(0)),
            stop,
        }
    }

    /// Records that the entries before `next` are on disk.
    pub(crate) fn raise(&self, next: u64) {
        self.next.send_if_modified(|current| {
            let advanced = *current < next;
            *current = (*current).max(next);
            advanced
        });
    }

    /// Records that the entries from `next` on were removed.
    pub(crate) fn lower(&self, next: u64) {
        self.next
            .send_modify(|current| *current = (*current).min(next));
    }

    pub(crate) fn next_index(&self) -> u64 {
        *self.next.borrow()
    }

    /// Waits until an entry is on disk. Fails if the node stops first.
    pub(crate) async fn wait_for(&self, index: u64) -> io::Result<()> {
        if index < self.next_index() {
            return Ok(());
        }

        let mut next = self.next.subscribe();
        let mut stopping = self.stop.subscribe();
        tokio::select! {
            biased;
            result = next.wait_for(|next| index < *next) => result.map(drop).map_err(io::Error::other),
            _ = stopping.wait_for(Option::is_some) => {
                Err(io::Error::other(format!("shutting down before entry {index} was synced to disk")))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn waits_until_synced_or_stopped() {
        let stop = Stop::new();
        let synced = Synced::new(stop.clone());
        synced.raise(5);
        synced.wait_for(4).await.unwrap();
        let waiting = tokio::spawn({
            let synced = synced.clone();
            async move { synced.wait_for(7).await }
        });
        synced.raise(7);
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished());
        synced.raise(8);
        waiting.await.unwrap().unwrap();
        synced.lower(6);
        synced.raise(3);
        assert_eq!(synced.next_index(), 6);
        stop.trigger("the disk is full");
        assert!(synced.wait_for(6).await.is_err());
        synced.wait_for(5).await.unwrap();
    }
}
