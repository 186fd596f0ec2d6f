//! What the task that sends DNS updates shares with the rest of the node.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::Notify;

#[derive(Default)]
pub(crate) struct DnsState {
    /// Notified when updates are pending.
    pub(crate) wake: Notify,
    /// Leader only: the error that is stalling each zone's updates.
    pub(crate) problems: Mutex<BTreeMap<String, String>>,
}
