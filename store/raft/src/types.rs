//! The openraft type configuration.

use std::any::Any;
use std::fmt;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::config::NodeAddress;

/// What a normal entry carries. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<u8>", into = "Vec<u8>")]
pub(crate) struct Payload(pub(crate) Bytes);

impl From<Vec<u8>> for Payload {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes.into())
    }
}

impl From<Payload> for Vec<u8> {
    fn from(payload: Payload) -> Self {
        payload.0.into()
    }
}

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "payload of {} bytes", self.0.len())
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Carries an entry's outcome to its proposer, which takes it at most once. openraft requires a single shareable,
/// serialisable type, but the outcome never leaves the process. Hence the box, the mutex and the skip.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ApplyResponse {
    #[serde(skip)]
    outcome: Mutex<Option<Box<dyn Any + Send>>>,
}

impl ApplyResponse {
    pub(crate) fn of<O: Send + 'static>(outcome: O) -> Self {
        Self {
            outcome: Mutex::new(Some(Box::new(outcome))),
        }
    }

    /// Returns the outcome, if there is one of type `O`.
    pub(crate) fn take<O: Send + 'static>(self) -> Option<O> {
        let boxed = self.outcome.into_inner()?;
        boxed.downcast().ok().map(|outcome| *outcome)
    }
}

openraft::declare_raft_types!(
    pub(crate) Types:
        D = Payload,
        R = ApplyResponse,
        NodeId = u64,
        Node = NodeAddress,
        // The standard leader ID allows one leader per term, so term and index identify one entry.
        Term = u64,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = crate::clock::RaftRuntime,
);

pub(crate) type CommittedLeaderId = openraft::type_config::alias::CommittedLeaderIdOf<Types>;
pub(crate) type LogId = openraft::type_config::alias::LogIdOf<Types>;
pub(crate) type Vote = openraft::type_config::alias::VoteOf<Types>;
pub(crate) type Entry = openraft::type_config::alias::EntryOf<Types>;
pub(crate) type EntryPayload = openraft::type_config::alias::PayloadOf<Types>;
pub(crate) type Membership = openraft::Membership<u64, NodeAddress>;
pub(crate) type StoredMembership = openraft::type_config::alias::StoredMembershipOf<Types>;
pub(crate) type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<Types>;
