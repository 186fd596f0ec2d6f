//! Reconfigure state (RFC 9915 §18.3.11): the key derivation secret, and the number and replay value of each request
//! (SV-405). Each frontend sends Reconfigure to the clients that it would answer.
//!
//! The secret is set only once. It appears only in the cluster row and in session streams (SEC-07).

use super::Machine;
use super::outcome::{Applied, Audience, Outcome};
use leasehold_proto::reconfigure::{
    ReconfigureCommand, ReconfigureMessage, ReconfigureScope, ReconfigureSecret, replay_for_command,
};
use leasehold_proto::session::StoreEvent;
use std::sync::Arc;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Reconfigure {
    pub(super) secret: Option<ReconfigureSecret>,
    /// The number of requests since bootstrap.
    pub(super) requests: u64,
}

/// Why a Reconfigure request was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReconfigureRefusal {
    /// No link ever had `reconfigure`, so no client has a key.
    #[error("no client has a Reconfigure key: `reconfigure` has never been enabled on a link")]
    NoKeys,
    /// The configuration has no such link or pool.
    #[error("the link or pool has been removed from the configuration")]
    Unknown,
}

impl Machine {
    /// Stores a secret if there is none yet. A stored one is never replaced, because clients have keys that were
    /// derived from it.
    ///
    /// Rotation would require keeping both secrets and recording in each lease which one applies, because a client
    /// that only renews never receives a new key.
    pub(super) fn init_secret(&mut self, secret: &ReconfigureSecret, out: &mut Applied) -> Outcome {
        if self.cluster.is_none() {
            return Outcome::NotBootstrapped;
        }
        let kept = self.reconfigure.secret.is_none();
        if kept {
            self.reconfigure.secret = Some(secret.clone());
            out.emit(Audience::Everyone, StoreEvent::ReconfigureSecret(secret.clone()));
        }
        Outcome::SecretKept { kept }
    }

    /// Numbers a Reconfigure request and sends it to the sessions that may know the targeted clients.
    pub(super) fn request_reconfigure(
        &mut self,
        target: &ReconfigureScope,
        message: ReconfigureMessage,
        out: &mut Applied,
    ) -> Outcome {
        let Some(incarnation) = self.cluster.as_ref().map(|c| c.incarnation) else {
            return Outcome::NotBootstrapped;
        };
        if self.reconfigure.secret.is_none() {
            return Outcome::ReconfigureRefused(ReconfigureRefusal::NoKeys);
        }
        let has_link = |id| self.network.as_ref().is_some_and(|n| n.link(id).is_some());
        let audience = match target {
            ReconfigureScope::Client(_) | ReconfigureScope::Everyone => Some(Audience::Everyone),
            ReconfigureScope::Link(id) => has_link(*id).then_some(Audience::Everyone),
            ReconfigureScope::Pool(id) => {
                self.pools.get(id).map(|state| Audience::Relationship(state.pool.relationship))
            }
        };
        let Some(audience) = audience else {
            return Outcome::ReconfigureRefused(ReconfigureRefusal::Unknown);
        };
        self.reconfigure.requests += 1;
        let number = self.reconfigure.requests;
        let replay = replay_for_command(incarnation, number, self.time);
        let request = ReconfigureCommand { scope: target.clone(), message, number, replay };
        out.emit(audience, StoreEvent::Reconfigure(Arc::new(request)));
        Outcome::ReconfigureRequested { number }
    }

    /// The secret from which clients' keys are derived. None until a link needs it.
    #[must_use]
    pub fn reconfigure_secret(&self) -> Option<&ReconfigureSecret> {
        self.reconfigure.secret.as_ref()
    }

    /// The number of Reconfigure requests since bootstrap.
    #[must_use]
    pub fn reconfigure_requests(&self) -> u64 {
        self.reconfigure.requests
    }
}
