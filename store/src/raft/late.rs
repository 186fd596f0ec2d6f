//! A majority that answers late, as on machines that are short of processor time.
//!
//! openraft refuses entries once the leader's lease has run out. A leader that is refused sends its frontends away, and
//! their return costs more time than any entry. So entries wait for a moment instead.

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant, Raft};

use super::apply::ReplicatedStateMachine;
use super::config::Timing;
use super::replicated::Replicated;
use super::types::Types;

/// Whether the majority has been silent for so long that an entry may be refused, but not so long that it is lost.
pub(super) fn is_late<R: Replicated>(raft: &Raft<Types, ReplicatedStateMachine<R>>, timing: &Timing) -> bool {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    let is_alone = metrics.membership_config.membership().voter_ids().nth(1).is_none();
    // It begins before the lease ends, since an entry waits in Raft's queue before it is judged.
    let late = timing.lease() * 2 / 3..timing.silence * 2;
    !is_alone && metrics.last_quorum_acked.as_ref().is_some_and(|at| late.contains(&at.elapsed()))
}
