//! Detects a quorum that responds late, for example on machines short of CPU.
//!
//! openraft refuses proposals once the leader lease has expired. The leader then disconnects its frontends, and
//! reconnecting takes longer than any entry, so proposals are briefly delayed instead.

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant, Raft};

use super::apply::ReplicatedStateMachine;
use super::config::Timing;
use super::replicated::Replicated;
use super::types::Types;

/// Whether the last quorum acknowledgement is old enough for a proposal to be refused, but not old enough for quorum
/// to be lost.
pub(super) fn is_late<R: Replicated>(raft: &Raft<Types, ReplicatedStateMachine<R>>, timing: &Timing) -> bool {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    let is_alone = metrics.membership_config.membership().voter_ids().nth(1).is_none();
    // The window starts before the lease ends, since a proposal waits in Raft's queue before it is checked.
    let late = timing.lease() * 2 / 3..timing.silence * 2;
    !is_alone && metrics.last_quorum_acked.as_ref().is_some_and(|at| late.contains(&at.elapsed()))
}
