//! What the frontends' Hellos, as the nodes have kept them, say about a node's cluster.

use leasehold_model::session::{PreviousSession, SavedPosition};
use leasehold_proto::types::ClusterId;
use leasehold_proto::v1;

use super::survey::Node;
use crate::evidence::{Context, Verdict, weigh};

/// The session of the running process, or else the one that an earlier process saved.
pub(super) fn last_session(hello: &v1::Hello) -> Option<PreviousSession> {
    match &hello.previous {
        Some(running) => running.try_into().ok(),
        None => SavedPosition::try_from(hello.saved.as_deref()?)
            .ok()
            .map(Into::into),
    }
}

impl Node {
    pub(super) fn hello_of(&self, frontend: &str) -> Option<&v1::SeenHello> {
        self.info.hellos.iter().find(|seen| {
            let hello = seen.hello.as_ref();
            hello.is_some_and(|hello| hello.frontend == frontend)
        })
    }

    /// Evaluates a frontend's session as this node itself does.
    pub(super) fn weigh(&self, frontend: &str, session: &PreviousSession) -> Verdict {
        let seen = self.hello_of(frontend);
        let state = self.state();
        let context = Context {
            cluster: Some(ClusterId(state.cluster_id)).filter(|id| !id.is_none()),
            incarnation: state.incarnation,
            is_predecessor: self.info.predecessors.contains(&session.cluster.0),
            is_unlisted: seen.is_some_and(|seen| seen.unlisted),
            has_other_pools: seen.is_some_and(|seen| seen.other_pools),
        };
        weigh(session, &context)
    }

    /// Whether a frontend shows that this node lacks data.
    pub(super) fn is_behind(&self, hello: &v1::Hello) -> bool {
        last_session(hello).is_some_and(|session| match self.weigh(&hello.frontend, &session) {
            Verdict::Own => session.index.0 > self.state().last_index,
            Verdict::OtherCluster => true,
            Verdict::Settled | Verdict::Unrelated => false,
        })
    }
}
