//! Decides whether an RPC that found no leader is safe to retry.

use std::error::Error;

use leasehold_proto_grpc::unavailable::Unavailable;
use tonic::{Code, ConnectError, Status};

/// Summarises the errors from one pass over the nodes.
#[derive(Debug, Default)]
pub(super) struct RetryState {
    no_leader: bool,
    must_not_retry: bool,
}

impl RetryState {
    pub(super) fn record_redirect(&mut self) {
        self.no_leader = true;
    }

    /// Records an error response or a transport failure.
    pub(super) fn record_error(&mut self, status: &Status) {
        let mut causes = std::iter::successors(status.source(), |cause| (*cause).source());
        if causes.any(|cause| cause.is::<ConnectError>()) {
            return;
        }
        // Only local errors have a source. An interrupted RPC may have taken effect, and a refusal is final.
        let is_answer = status.source().is_none() && status.code() == Code::Unavailable;
        let reason = Unavailable::of(status);
        self.must_not_retry |= !is_answer || reason == Some(Unavailable::OutcomeUnknown);
        self.no_leader |= reason == Some(Unavailable::Election);
    }

    /// Whether an election appears to be in progress and the request definitely had no effect.
    pub(super) fn should_retry(&self) -> bool {
        self.no_leader && !self.must_not_retry
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_only_during_election_and_without_side_effects() {
        let retries = |errors: &[&Status]| {
            let mut state = RetryState::default();
            errors.iter().for_each(|status| state.record_error(status));
            state.should_retry()
        };
        // These are the texts of 0.2.0, which sends no codes.
        let election = Status::unavailable("no store node leads at the moment: try again in a second");
        let dead = Status::from_error(Box::new(ConnectError("refused".into())));
        let no_quorum = Status::unavailable("1 of 3 store nodes answers, 2 are needed; missing: a, b");
        assert!(retries(&[&dead, &election, &no_quorum]));
        assert!(!retries(&[&dead, &no_quorum]));
        for blocker in [
            Status::unavailable("whether this was done is not known: look before asking again"),
            Status::unavailable("this store node stops (it was asked to): ask another one"),
            Status::permission_denied("role viewer may not do this"),
            Status::deadline_exceeded("no answer within 10 s"),
            Status::from_error(Box::new(std::io::Error::from(std::io::ErrorKind::ConnectionReset))),
        ] {
            assert!(!retries(&[&blocker, &election]), "{blocker}");
        }
    }
}
