//! Whether a call that found no leader may be made again.

use std::error::Error;

use leasehold_proto::unavailable::Unavailable;
use tonic::{Code, ConnectError, Status};

/// What one round over the nodes has met.
#[derive(Debug, Default)]
pub(super) struct Signs {
    no_leader: bool,
    is_barred: bool,
}

impl Signs {
    /// A node named another as the leader.
    pub(super) fn note_referral(&mut self) {
        self.no_leader = true;
    }

    /// A node did not do it, or was not heard.
    pub(super) fn note(&mut self, status: &Status) {
        let mut causes = std::iter::successors(status.source(), |cause| (*cause).source());
        if causes.any(|cause| cause.is::<ConnectError>()) {
            return;
        }
        // A status from a node has no source. If the call broke off, the node may have acted on it. A refusal is final.
        let is_answer = status.source().is_none() && status.code() == Code::Unavailable;
        let reason = Unavailable::of(status);
        self.is_barred |= !is_answer || reason == Some(Unavailable::OutcomeUnknown);
        self.no_leader |= reason == Some(Unavailable::Election);
    }

    /// Whether an election seems under way, and nothing was done for certain.
    pub(super) fn allow_another_round(&self) -> bool {
        self.no_leader && !self.is_barred
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_made_again_only_in_an_election_and_if_nothing_was_done() {
        let again = |met: &[&Status]| {
            let mut signs = Signs::default();
            met.iter().for_each(|status| signs.note(status));
            signs.allow_another_round()
        };
        // These are the texts of 0.2.0, which sends no codes.
        let election = Status::unavailable("no store node leads at the moment: try again in a second");
        let dead = Status::from_error(Box::new(ConnectError("refused".into())));
        let no_quorum = Status::unavailable("1 of 3 store nodes answers, 2 are needed; missing: a, b");
        assert!(again(&[&dead, &election, &no_quorum]));
        assert!(!again(&[&dead, &no_quorum]));
        for doubt in [
            Status::unavailable("whether this was done is not known: look before asking again"),
            Status::unavailable("this store node stops (it was asked to): ask another one"),
            Status::permission_denied("role viewer may not do this"),
            Status::deadline_exceeded("no answer within 10 s"),
            Status::from_error(Box::new(std::io::Error::from(std::io::ErrorKind::ConnectionReset))),
        ] {
            assert!(!again(&[&doubt, &election]), "{doubt}");
        }
    }
}
