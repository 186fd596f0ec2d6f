//! Decides whether an RPC that found no leader is safe to retry.

use std::error::Error;
use std::io;

use leasehold_proto_grpc::tls;
use leasehold_proto_grpc::unavailable::Unavailable;
use tonic::{Code, ConnectError, Status};

/// Summarises the errors from one pass over the nodes.
#[derive(Debug, Default)]
pub(super) struct RetryState {
    no_leader: bool,
    /// A node is not listening, or cannot serve requests yet.
    not_ready: bool,
    handshake_failed: bool,
    /// The request was refused, or may have taken effect.
    pub(super) must_not_retry: bool,
}

impl RetryState {
    pub(super) fn record_redirect(&mut self) {
        self.no_leader = true;
    }

    /// Records an error response or a transport failure.
    pub(super) fn record_error(&mut self, status: &Status) {
        // If no connection was made, the request was never sent and cannot have taken effect.
        let mut causes = std::iter::successors(status.source(), |cause| (*cause).source());
        if causes.any(|cause| cause.is::<ConnectError>()) {
            match causes.find_map(|cause| cause.downcast_ref()) {
                Some(tls::ConnectError::Tcp { source, .. }) => {
                    self.not_ready |= source.kind() == io::ErrorKind::ConnectionRefused;
                }
                Some(tls::ConnectError::Handshake { .. }) => self.handshake_failed = true,
                _ => {}
            }
            return;
        }

        // Only local errors have a source. An interrupted RPC may have taken effect, and a refusal is final.
        let is_answer = status.source().is_none() && status.code() == Code::Unavailable;
        let reason = Unavailable::of(status);
        self.must_not_retry |= !is_answer || reason == Some(Unavailable::OutcomeUnknown);
        self.no_leader |= reason == Some(Unavailable::Election);
        self.not_ready |= is_answer;
    }

    /// Whether the errors are those of a store that is starting, and the request definitely had no effect.
    pub(super) fn may_be_starting(&self) -> bool {
        self.not_ready && !self.handshake_failed && !self.must_not_retry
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
    fn refused_connection_suggests_a_starting_store_but_missing_route_does_not() {
        for (kind, waits) in [
            (io::ErrorKind::ConnectionRefused, true),
            (io::ErrorKind::NetworkUnreachable, false),
        ] {
            let error = tls::ConnectError::Tcp {
                address: "[::1]:1".parse().unwrap(),
                source: kind.into(),
            };
            let mut state = RetryState::default();
            state.record_error(&Status::from_error(Box::new(ConnectError(error.into()))));
            assert_eq!(state.may_be_starting(), waits);
        }
    }

    #[test]
    fn retries_only_during_election_and_without_side_effects() {
        let retries = |errors: &[&Status]| {
            let mut state = RetryState::default();
            for status in errors {
                state.record_error(status);
            }
            state.should_retry()
        };
        let election = Unavailable::Election.status("no store node leads");
        let dead = Status::from_error(Box::new(ConnectError("refused".into())));
        let no_quorum =
            Status::unavailable("1 of 3 store nodes answers, 2 are needed; missing: a, b");
        assert!(retries(&[&dead, &election, &no_quorum]));
        assert!(!retries(&[&dead, &no_quorum]));
        for blocker in [
            Unavailable::OutcomeUnknown.status("the change may still be applied"),
            Status::permission_denied("role viewer may not do this"),
            Status::deadline_exceeded("no answer within 10 s"),
            Status::from_error(Box::new(io::Error::from(io::ErrorKind::ConnectionReset))),
        ] {
            assert!(!retries(&[&blocker, &election]), "{blocker}");
        }
    }
}
