//! Decides whether a frontend's last session says anything about a cluster's data (R11).
//!
//! The detection of data loss, the election and `leasehold recover` all ask [`weigh`], so they cannot disagree.

use leasehold_model::session::PreviousSession;
use leasehold_proto::types::ClusterId;

/// What a cluster knows that bears on one frontend's session. The default knows nothing, and so dismisses nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Context {
    /// `None` if the node has not applied it. After a crash, a young cluster's ID may be only in the log.
    pub cluster: Option<ClusterId>,
    pub incarnation: u32,
    /// The session belongs to a cluster that this one was restored to replace.
    pub is_predecessor: bool,
    /// The cluster has a network that does not list the frontend.
    pub is_unlisted: bool,
    /// The cluster has pools, and none overlaps the session's addresses.
    pub has_other_pools: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The session may be this cluster's, whose log must then reach the session's index.
    Own,
    /// Clients may hold leases from another cluster, which this one knows nothing about.
    OtherCluster,
    /// The session's cluster had nothing to lose, or a restore has accounted for it.
    Settled,
    /// The session belongs to another site.
    Unrelated,
}

/// `session` comes from a running process, or from the files of a restarted one.
#[must_use]
pub fn weigh(session: &PreviousSession, context: &Context) -> Verdict {
    // Even an unlisted frontend counts here, because a reverted store may have lost the network that lists it.
    if session.cluster.is_none() || context.cluster.is_none_or(|id| id == session.cluster) {
        return Verdict::Own;
    }
    if context.is_predecessor || session.network_version == 0 {
        return Verdict::Settled;
    }
    if context.is_unlisted {
        return Verdict::Unrelated;
    }

    // A running process always counts, because it would discard the only copy of its leases to join this cluster.
    if !session.is_from_disk() {
        return Verdict::OtherCluster;
    }

    // A restore waits for the leases of earlier clusters, even those of which it found no trace.
    if u32::from(session.epoch.incarnation()) < context.incarnation {
        Verdict::Settled
    } else if context.has_other_pools {
        Verdict::Unrelated
    } else {
        Verdict::OtherCluster
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::{OtherCluster, Own, Settled, Unrelated};
    use super::*;
    use leasehold_proto::types::{Epoch, FrontendId};

    // Covers R11.
    #[test]
    fn verdicts_for_running_and_restarted_frontends() {
        type Change = fn(&mut PreviousSession, &mut Context);
        let cases: [(Change, [Verdict; 2]); 9] = [
            (|_, _| {}, [OtherCluster; 2]),
            (|_, c| c.cluster = None, [Own; 2]),
            (|s, _| s.cluster = ClusterId(1), [Own; 2]),
            (
                |s, c| (s.cluster, c.is_unlisted) = (ClusterId(1), true),
                [Own; 2],
            ),
            (|s, _| s.network_version = 0, [Settled; 2]),
            (
                |_, c| (c.is_predecessor, c.is_unlisted) = (true, true),
                [Settled; 2],
            ),
            (|_, c| c.is_unlisted = true, [Unrelated; 2]),
            (|_, c| c.has_other_pools = true, [OtherCluster, Unrelated]),
            (|_, c| c.incarnation = 2, [OtherCluster, Settled]),
        ];

        for (change, expected) in cases {
            let mut restarted = PreviousSession {
                cluster: ClusterId(2),
                epoch: Epoch::new(1, 1),
                network_version: 1,
                ..PreviousSession::default()
            };
            let mut context = Context {
                cluster: Some(ClusterId(1)),
                incarnation: 1,
                ..Context::default()
            };
            change(&mut restarted, &mut context);

            let running = PreviousSession {
                frontends: vec![FrontendId::new("fe-a").unwrap()],
                ..restarted.clone()
            };
            assert_eq!(
                [&running, &restarted].map(|session| weigh(session, &context)),
                expected,
                "{context:?}"
            );
        }
    }
}
