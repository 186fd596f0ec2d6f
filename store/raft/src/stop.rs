//! The signal that a node must stop. The first reason is kept and never changed or cleared.

use std::sync::Arc;

use tokio::sync::watch;

/// Shared by all components that can fail fatally.
#[derive(Clone, Debug)]
pub(crate) struct Stop {
    sender: Arc<watch::Sender<Option<String>>>,
}

impl Stop {
    pub(crate) fn new() -> Self {
        Self {
            sender: Arc::new(watch::Sender::new(None)),
        }
    }

    /// Signals the stop, unless it has already been signalled.
    pub(crate) fn trigger(&self, reason: impl Into<String>) {
        let reason = reason.into();
        self.sender.send_if_modified(|current| {
            if current.is_some() {
                return false;
            }
            // Log reference: The node is shutting down after a fatal error, such as a full disk or damaged
            // data. Fix the cause shown in `reason` and restart the node. If its data is damaged, start it
            // with `--rejoin`.
            tracing::error!(event = "store_stops", %reason, "the store node is shutting down");
            *current = Some(reason);
            true
        });
    }

    pub(crate) fn reason(&self) -> Option<String> {
        self.sender.borrow().clone()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<String>> {
        self.sender.subscribe()
    }
}
